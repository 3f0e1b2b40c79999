%% SPDX-License-Identifier: Apache-2.0
%% @doc The option `concurrency'.
-module(holt_entity_concurrency_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2]).
-import(holt_ct_local, [start/1, cast/2, stored_cast/3, received/1]).
-import(holt_ct_writer, [call/2, spawn_call/1, results/1]).

-define(E, holt_ct_entity).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        casts_and_alarms_take_turns,
        entity_asks_again_behind_the_others,
        continuation_keeps_the_place,
        call_waits_for_no_place,
        place_outlives_no_holder,
        handler_that_empties_its_mailbox_loses_no_place,
        lost_queue_loses_no_cast,
        waiting_entity_is_not_evicted,
        ticket_outlasts_a_long_wait
    ].

init_per_testcase(_Case, Config) -> holt_ct_local:set_up(Config).
end_per_testcase(_Case, _Config) -> holt_ct_local:tear_down().

%% The poller finds the waiting alarms due many times, which is no failure.
casts_and_alarms_take_turns(_Config) ->
    start(#{concurrency => 2, poll_ms => 10}),
    Holders = [hold(Id) || Id <- [x, y]],
    Work = [
        fun(Id) -> cast(Id, slow()) end,
        fun(Id) -> stored_cast({sender, Id}, Id, slow()) end,
        fun(Id) -> ok = call(Id, {set, on_alarm, slow()}), ok = call(Id, {alarm, 0}) end
    ],
    [begin Begin(Id), await_waiting(Id) end || {Id, Begin} <- lists:enumerate(Work ++ Work)],
    Next = fun(Id, [Oldest, Other]) ->
        Oldest ! go,
        {Id, Pid} = received(running),
        await_waiting(6 - Id),
        [Other, Pid]
    end,
    [Pid ! go || Pid <- lists:foldl(Next, Holders, lists:seq(1, 6))],
    ?assertEqual([], holt_entity:stuck(?E)).

entity_asks_again_behind_the_others(_Config) ->
    start(#{concurrency => 1}),
    Holder = hold(x),
    [stored_cast(Sender, busy, slow()) || Sender <- [a, b]],
    await_waiting(1),
    cast(quiet, slow()),
    await_waiting(2),
    Next = fun(_, Pid) -> Pid ! go, received(running) end,
    ?assertMatch({[busy, quiet, busy], _}, lists:mapfoldl(Next, Holder, [1, 2, 3])),
    holt_entity:whereis(?E, busy) ! go.

continuation_keeps_the_place(_Config) ->
    start(#{concurrency => 1}),
    Slow = slow(),
    cast(x, fun(State) -> {noreply, State#{changed => true}, {continue, Slow}} end),
    {x, Holder} = received(running),
    cast(y, {add, n}),
    await_waiting(1),
    Holder ! go,
    await_equal({ok, #{n => 1}}, fun() -> holt_entity:peek(?E, y) end).

%% The only place stays taken throughout.
call_waits_for_no_place(_Config) ->
    start(#{concurrency => 1}),
    Holder = hold(x),
    stored_cast(sender, a, {add, other}),
    await_waiting(1),
    ?assertEqual(#{}, call(a, get)),
    [cast(a, {add, own}) || _ <- lists:seq(1, 1000)],
    ?assertEqual(#{own => 1000}, call(a, get)),
    ok = call(b, {alarm, 0}),
    ?assertEqual(#{alarm => 1}, call(b, get)),
    Ask = fun(_From, State) -> {reply, call(a, get), State} end,
    ?assertEqual(#{own => 1000, other => 1}, call(sender, Ask)),
    Holder ! go.

place_outlives_no_holder(_Config) ->
    start(#{concurrency => 1}),
    Holder = hold(x),
    [begin cast(Id, slow()), await_waiting(N) end || {N, Id} <- [{1, stopped}, {2, crashes}]],
    [ok] = results([spawn_call(fun() -> holt_entity:stop(?E, stopped) end)]),
    %% The gauge counts the stopped process until the queue has taken its leave.
    _ = sys:get_state('holt.holt_ct_entity.places'),
    await_waiting(2),
    exit(Holder, kill),
    {stopped, Stopped} = received(running),
    Stopped ! go,
    {crashes, Crashing} = received(running),
    Crashing ! crash,
    {x, Repeated} = received(running),
    Repeated ! go.

handler_that_empties_its_mailbox_loses_no_place(_Config) ->
    start(#{concurrency => 1}),
    Holder = hold(x),
    stored_cast(sender, a, {add, n}),
    await_waiting(1),
    ok = call(a, fun(_From, State) ->
        Holder ! go,
        receive
            {holt_entity_places, _, _} -> {reply, ok, State}
        end
    end),
    cast(b, {add, n}),
    [await_equal({ok, #{n => 1}}, fun() -> holt_entity:peek(?E, Id) end) || Id <- [a, b]].

lost_queue_loses_no_cast(_Config) ->
    start(#{concurrency => 1}),
    Holder = hold(x),
    cast(y, {add, n}),
    await_waiting(1),
    exit(whereis('holt.holt_ct_entity.places'), kill),
    Holder ! go,
    await_equal({ok, #{n => 1}}, fun() -> holt_entity:peek(?E, y) end).

waiting_entity_is_not_evicted(_Config) ->
    start(#{concurrency => 1, max_active => 1}),
    Holder = hold(x),
    Ids = lists:seq(1, 5),
    [cast(Id, {add, n}) || Id <- Ids],
    await_waiting(5),
    Pids = [holt_entity:whereis(?E, Id) || Id <- Ids],
    [#{} = call(Id, get) || Id <- [a, b]],
    await_equal(undefined, fun() -> holt_entity:whereis(?E, a) end),
    ?assertEqual(Pids, [holt_entity:whereis(?E, Id) || Id <- Ids]),
    Holder ! go,
    await_waiting(0),
    await_equal(1, fun() -> holt_entity_names:count(holt_entity_config:find(?E), node()) end),
    ?assertEqual([#{n => 1} || _ <- Ids], [call(Id, get) || Id <- Ids]).

%% The cast seems to have waited for minutes, and the receipt of a later call has expired meanwhile.
ticket_outlasts_a_long_wait(_Config) ->
    start(#{concurrency => 1}),
    Holder = hold(x),
    1 = call(a, {add, n}),
    Send = fun(Operation, AgeMs) ->
        Ticket = {os:system_time(millisecond) - AgeMs, make_ref()},
        Deadline = holt_deadline:new(30000),
        Message = {holt_entity, Operation, Ticket, false, 30000, Deadline, [], none},
        gen_server:send_request(holt_entity:whereis(?E, a), Message)
    end,
    Cast = Send({casts, [{add, cast}]}, 300000),
    await_waiting(1),
    {reply, {ok, 2, _}} = gen_server:receive_response(Send({call, {add, n}}, 200000), 30000),
    3 = call(a, {add, n}),
    Holder ! go,
    ?assertMatch({reply, {ok, 1, _}}, gen_server:receive_response(Cast, 30000)).

%%--------------------------------------------------------------------
%% Helpers

slow() ->
    Me = self(),
    fun(State) ->
        Me ! {running, {holt_entity:id(), self()}},
        receive
            go -> {noreply, State#{done => true}};
            crash -> exit(crash)
        end
    end.

hold(Id) ->
    cast(Id, slow()),
    {Id, Pid} = received(running),
    Pid.

await_waiting(Count) ->
    Config = holt_entity_config:find(?E),
    await_equal(Count, fun() -> holt_entity_metrics:get(Config, entity_handler_queue) end).
