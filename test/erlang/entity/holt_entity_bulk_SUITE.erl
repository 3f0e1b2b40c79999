%% SPDX-License-Identifier: Apache-2.0
%% @doc One loop of casts to more entities than have couriers at once.
-module(holt_entity_bulk_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2, wait_until/1]).
-import(holt_ct_local, [cast/2, received/1]).
-import(holt_ct_writer, [start/1, call/2, spawn_call/1, results/1]).

-define(E, holt_ct_entity).
-define(COUNT, 3000).
%% The window has 512 slots.  A few rounds may pass before the store has a queue.
-define(COURIERS_MAX, 2048).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [
        loop_waits_for_the_store_without_processes,
        hung_entities_delay_no_later_cast,
        queues_without_a_courier_are_passed_on,
        entity_gives_back_its_heap_soon_after_one_request
    ] ++
        holt_ct:extended([
            loop_waits_for_the_end_of_an_outage,
            loop_reaches_active_entities_in_an_outage,
            stop_delivers_a_loop
        ]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(holt_ct_writer:db(Config)).

init_per_testcase(_Case, Config) -> holt_ct_writer:set_up([], Config).
end_per_testcase(_Case, _Config) -> holt_ct_writer:tear_down().

%% A call is behind its caller's cast, so that cast does not wait for its turn.
loop_waits_for_the_store_without_processes(_Config) ->
    start(#{}),
    holt_ct_writer:hold(),
    Me = self(),
    Loop = spawn_call(fun() ->
        cast_to_all({add, n}),
        Me ! {cast, all},
        holt_entity:call(?E, ?COUNT, get, 120000)
    end),
    all = received(cast),
    wait_until(fun() -> is_pid(holt_entity:whereis(?E, ?COUNT)) end),
    wait_until(fun is_pacer_at_the_store/0),
    ?assertMatch(Count when Count =< ?COURIERS_MAX, length(couriers())),
    holt_ct_writer:release_all(),
    ?assertEqual([#{n => 1}], results([Loop])),
    await_all_applied().

hung_entities_delay_no_later_cast(_Config) ->
    start(#{}),
    Me = self(),
    Hang = fun(State) ->
        Me ! {hanging, self()},
        receive
            go -> {noreply, State}
        end
    end,
    Ids = lists:seq(1, 1200),
    [cast(Id, Hang) || Id <- Ids],
    cast(last, {add, n}),
    await_equal({ok, #{n => 1}}, fun() -> holt_entity:peek(?E, last) end),
    [Pid ! go || Pid <- [received(hanging) || _ <- Ids]].

%% The type runs nowhere, so the window stays full.
queues_without_a_courier_are_passed_on(_Config) ->
    [ok = holt_outbox:send({holt_target_entity, {?E, Id}}, job) || Id <- lists:seq(1, 600)],
    ?assertEqual(600, length(holt_outbox:longest(holt_target_entity, 1000))),
    PassOn = {holt_recast, pass_on, 1},
    {module, _} = code:ensure_loaded(holt_recast),
    1 = erlang:trace_pattern(PassOn, true, []),
    1 = erlang:trace(whereis(holt_outbox), true, [call]),
    ok = application:stop(holt),
    1 = erlang:trace_pattern(PassOn, false, []),
    {ok, _} = application:ensure_all_started(holt),
    receive
        {trace, _, call, {_, pass_on, [Queues]}} ->
            ?assertEqual(600, length([Target || {Target, [_Cast]} <- Queues]))
    end.

entity_gives_back_its_heap_soon_after_one_request(_Config) ->
    start(#{}),
    Nap = {holt_entity_hibernation, nap, 1},
    {module, _} = code:ensure_loaded(holt_entity_hibernation),
    1 = erlang:trace_pattern(Nap, true, []),
    _ = erlang:trace(new_processes, true, [call]),
    try
        1 = call(a, {add, n}),
        receive
            {trace, _, call, {_, nap, [IdleMs]}} -> ?assertEqual(50, IdleMs)
        end
    after
        erlang:trace(new_processes, false, [call]),
        erlang:trace_pattern(Nap, false, [])
    end.

%% A cast that changes nothing needs no store.
loop_waits_for_the_end_of_an_outage(_Config) ->
    start(#{}),
    1 = call(active, {add, n}),
    begin_outage(),
    cast_to_all({add, n}),
    await_cast_without_change(active),
    ?assertMatch(Count when Count =< ?COURIERS_MAX, length(couriers())),
    ok = holt_ct_postgres:fault(none),
    await_all_applied().

%% More entities than the window has slots wait for the store, and the sender still reaches another.
loop_reaches_active_entities_in_an_outage(_Config) ->
    start(#{}),
    [#{} = call(Id, get) || Id <- [active | lists:seq(1, ?COUNT)]],
    begin_outage(),
    cast_to_all({add, n}),
    await_cast_without_change(active),
    ok = holt_ct_postgres:fault(none),
    await_all_applied().

stop_delivers_a_loop(_Config) ->
    start(#{}),
    cast_to_all({add, n}),
    ok = gen_server:stop('holt.holt_ct_entity.entities'),
    ?assertEqual([], holt_outbox:longest(holt_target_entity, 1)),
    start(#{}),
    await_all_applied().

begin_outage() ->
    ok = holt_ct_postgres:fault({through, fun(_Sql, _, _Run) -> {error, closed} end}),
    cast(first, {add, n}),
    holt_ct:wait_until(fun() -> holt_store_status:is_in_outage(holt_ct_writer:store()) end, 60000).

await_cast_without_change(Id) ->
    Me = self(),
    cast(Id, fun(State) ->
        Me ! {handled, Id},
        {noreply, State}
    end),
    Id = received(handled).

cast_to_all(Message) ->
    lists:foreach(fun(Id) -> cast(Id, Message) end, lists:seq(1, ?COUNT)).

await_all_applied() ->
    ok = holt_entity:await_casts(?E, 120000),
    ?assertEqual([#{n => 1}], lists:usort([call(Id, get) || Id <- lists:seq(1, ?COUNT)])).

couriers() ->
    IsCourier = {initial_call, {holt_outbox, courier, 3}},
    [Pid || Pid <- processes(), process_info(Pid, initial_call) =:= IsCourier].

is_pacer_at_the_store() ->
    IsThere = fun(Pid) ->
        case process_info(Pid, current_stacktrace) of
            {_, Stack} -> [Its || {holt_entity_pacer, await_jobs, _, _} = Its <- Stack] =/= [];
            undefined -> false
        end
    end,
    lists:any(IsThere, processes()).
