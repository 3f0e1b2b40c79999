%% SPDX-License-Identifier: Apache-2.0
%% @doc `delete' with `casts => discard'.
-module(holt_entity_erasure_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2]).
-import(holt_ct_local, [cast/2, stored_cast/3, received/1]).
-import(holt_ct_writer, [call/2, spawn_call/1, db/1, rows/1]).

-define(E, holt_ct_entity).
-define(DISCARD, #{casts => discard, timeout => 30000}).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [{group, map}, {group, postgres}, bad_use_is_explained | holt_ct:extended([{group, sqlite}])].

groups() ->
    Cases = [
        failing_casts_are_never_applied,
        attempt_that_waits_is_not_applied,
        busy_receiver_fails_it_until_it_is_repeated
    ],
    [{map, Cases}, {sqlite, Cases}, {postgres, Cases}].

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(db(Config)).

init_per_group(map, Config) -> [{options, #{store => holt_store_map}} | Config];
init_per_group(_Database, Config) -> Config.
end_per_group(_Group, _Config) -> ok.

init_per_testcase(_Case, Config) -> holt_ct_writer:set_up([], Config).
end_per_testcase(_Case, _Config) -> holt_ct_writer:tear_down().

%% One of the receivers is the sender itself, and one has a record of the stream.
failing_casts_are_never_applied(Config) ->
    start(Config, #{poll_ms => 50}),
    Subscribe = fun(State) -> true = is_pid(whereis(repaired)), {noreply, State#{email => x}} end,
    Receivers = [customer | lists:seq(1, 20)],
    ok = call(customer, fun(_From, State) ->
        cast(1, {add, n}),
        [cast(To, Subscribe) || To <- Receivers ++ Receivers],
        {reply, ok, State#{email => known}}
    end),
    wait_until(fun() -> length(holt_entity:stuck(?E)) =:= length(Receivers) end),
    ok = holt_entity:delete(?E, customer, ?DISCARD),
    true = register(repaired, self()),
    ?assertEqual({[1], none}, holt_entity:list(?E)),
    stored_cast(customer, 2, {add, n}),
    await_equal({ok, #{n => 1}}, fun() -> holt_entity:peek(?E, 2) end),
    ?assertEqual({#{n => 1}, #{}}, {call(1, get), call(3, get)}),
    [ok = holt_entity:delete(?E, Id, ?DISCARD) || Id <- [customer, 1, 2]],
    await_equal({[], 0}, fun() -> {holt_entity:stuck(?E), rows(Config)} end).

%% The attempt has passed its challenge, and is inside the receiver.
attempt_that_waits_is_not_applied(Config) ->
    start(Config, #{concurrency => 1}),
    Holder = hold(holder),
    stored_cast(customer, newsletter, {add, email}),
    Type = holt_entity_config:find(?E),
    await_equal(1, fun() -> holt_entity_metrics:get(Type, entity_handler_queue) end),
    ok = holt_entity:delete(?E, customer, ?DISCARD),
    Holder ! go,
    cast(newsletter, {add, later}),
    await_equal({ok, #{later => 1}}, fun() -> holt_entity:peek(?E, newsletter) end).

%% The other receiver does not wait for the busy one.
busy_receiver_fails_it_until_it_is_repeated(Config) ->
    start(Config, #{}),
    Holder = hold(newsletter),
    [stored_cast(customer, To, fun(_State) -> error(down) end) || To <- [newsletter, other]],
    Failing = fun() -> [Id || #{receiver := {_, Id}} <- holt_entity:stuck(?E)] end,
    await_equal([other], Failing),
    {Eraser, _} = spawn_call(fun() -> holt_entity:delete(?E, customer, ?DISCARD) end),
    await_equal([], Failing),
    exit(Eraser, kill),
    ?assertExit(
        {{not_discarded, {?E, newsletter}, timeout}, _},
        holt_entity:delete(?E, customer, #{casts => discard, timeout => 2000})
    ),
    ?assertEqual(error, holt_entity:peek(?E, customer)),
    Holder ! go,
    ok = holt_entity:delete(?E, customer, ?DISCARD),
    await_equal({[], 0}, fun() -> {holt_entity:stuck(?E), rows(Config)} end).

bad_use_is_explained(Config) ->
    ?assertError(badarg, holt_entity:delete(?E, a, #{casts => drop})),
    start(Config, #{}),
    ?assertError(badarg, holt_entity:delete(?E, self(), ?DISCARD)),
    ?assertError(badarg, holt_entity:delete(?E, a, #{cast => discard})),
    1 = call(a, {add, n}),
    Erase = fun(_From, State) -> {reply, catch holt_entity:delete(?E, a, ?DISCARD), State} end,
    {'EXIT', {badarg, Stack}} = call(a, Erase),
    #{3 := Text} = holt_error:format_error(badarg, Stack),
    ?assertNotEqual(nomatch, string:find(Text, "must be keep when an entity deletes itself")),
    ?assertEqual(2, call(a, {add, n})),
    ok = holt_entity:delete(?E, a, [{casts, keep}]),
    ?assertEqual(error, holt_entity:peek(?E, a)).

%%--------------------------------------------------------------------
%% Helpers

start(Config, Options) ->
    holt_ct_writer:start(maps:merge(proplists:get_value(options, Config, #{}), Options)).

hold(Id) ->
    Me = self(),
    cast(Id, fun(State) ->
        Me ! {running, self()},
        receive
            go -> {noreply, State}
        end
    end),
    received(running).
