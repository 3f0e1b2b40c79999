%% SPDX-License-Identifier: Apache-2.0
%% @doc Named alarms, and alarms that fail or wait for a turn.
-module(holt_entity_alarms_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2]).
-import(holt_ct_local, [received/1]).
-import(holt_ct_writer, [start/1, call/2, db/1, sql/2]).

-define(E, holt_ct_entity).
-define(HOUR, 3600000).
-define(WAKE, {holt_entity_alarms, wake, 3}).
-define(ANSWER, {holt_alarm_table, answered, 3}).
-define(PAGE, {holt_poller, ask, 3}).
-define(SWEEP, {holt_alarm_table, swept, 2}).

suite() ->
    [{timetrap, {minutes, 4}}].

all() ->
    cases() ++ holt_ct:extended([{group, sqlite}]).

groups() ->
    NeedPostgres = [
        failing_alarm_delays_no_other,
        distant_store_gets_more_wakes_at_once,
        no_turn_begins_while_the_store_fails,
        long_queue_is_cheap_and_holds_no_other_row
    ],
    [{sqlite, cases() -- NeedPostgres}].

cases() ->
    [
        alarms_are_set_replaced_and_cancelled,
        due_alarms_run_before_a_request_in_order,
        handler_cannot_hold_a_request_up_for_ever,
        waiting_messages_run_between_steps,
        call_behind_casts_waits_for_no_further_step,
        endless_casts_do_not_stop_a_job,
        job_outlasts_a_handler_that_empties_the_mailbox,
        failing_alarm_delays_no_other,
        restart_ends_the_pauses,
        killed_handler_gets_a_growing_pause,
        alarms_of_one_time_run_at_successive_polls,
        failing_alarm_is_listed_while_it_waits,
        waiting_work_is_left_alone,
        distant_store_gets_more_wakes_at_once,
        slow_handler_counts_against_the_window,
        pause_of_another_alarm_is_ignored,
        failing_alarm_is_retried_and_discarded,
        each_setting_has_its_own_request_id,
        named_alarm_prevents_expiry,
        no_turn_begins_while_the_store_fails,
        limits_are_explained,
        stored_row_keeps_its_format
    ] ++ holt_ct:extended([long_queue_is_cheap_and_holds_no_other_row]).

init_per_group(sqlite, Config) -> Config.
end_per_group(sqlite, _Config) -> ok.

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(db(Config)).

init_per_testcase(_Case, Config) -> holt_ct_writer:set_up([alarm_failure], Config).
end_per_testcase(_Case, _Config) -> holt_ct_writer:tear_down().

alarms_are_set_replaced_and_cancelled(_Config) ->
    start(#{}),
    At = now_ms() + ?HOUR,
    ok = act(a, [{alarm, Name, {at, At}} || Name <- [1, 1.0, {x, <<"y">>}, gone]]),
    ok = act(a, [{alarm, 1, {at, At + 1}}, {alarm, gone, cancel}, {alarm, ?HOUR}]),
    ok = holt_entity:stop(?E, a),
    ?assertEqual(#{1 => At + 1, 1.0 => At, {x, <<"y">>} => At}, alarms(a)),
    ?assertEqual(ok, holt_entity:fire_alarm(?E, a, 1)),
    ?assertEqual({error, no_alarm}, holt_entity:fire_alarm(?E, a, 1)),
    ?assertEqual(ok, holt_entity:fire_alarm(?E, a)),
    ?assertEqual({ok, #{fired => [1], alarm => 1}}, holt_entity:peek(?E, a)),
    ?assertEqual([1.0, {x, <<"y">>}], lists:sort(maps:keys(alarms(a)))),
    ok = holt_entity:delete(?E, a),
    ?assertEqual(#{}, alarms(a)).

%% A step lasts until the test ends it, so a message that waited for another would never run.
waiting_messages_run_between_steps(_Config) ->
    start(#{poll_ms => ?HOUR}),
    Pid = begin_job(a),
    Wake = fun() -> holt_target_entity:deliver({?E, a}, wake, 30000) end,
    _ = queued(Pid, Wake),
    Calls = [queued(Pid, fun() -> call(a, {add, n}) end) || _ <- lists:seq(1, 3)],
    Pid ! end_step,
    ?assertEqual([1, 2, 3], holt_ct_writer:results(Calls)),
    Pid = received(step),
    _ = queued(Pid, Wake),
    Stop = queued(Pid, fun() -> holt_entity:stop(?E, a) end),
    Pid ! end_step,
    ?assertEqual([ok], holt_ct_writer:results([Stop])).

%% Only the first batch is in the mailbox.  The rest after a step is at most as long as the step.
call_behind_casts_waits_for_no_further_step(_Config) ->
    start(#{}),
    Pid = begin_job(a),
    Cancel = holt_ct_writer:spawn_call(fun() ->
        [ok = holt_entity:cast(?E, a, {add, n}) || _ <- lists:seq(1, 300)],
        call(a, {alarm, cancel})
    end),
    await_equal([{{?E, a}, 300}], fun() -> holt_outbox:longest(holt_target_entity, 1) end),
    _ = erlang:send_after(2000, Pid, end_step),
    ?assertEqual([ok], holt_ct_writer:results([Cancel])),
    ?assertEqual(301, call(a, {add, n})).

endless_casts_do_not_stop_a_job(_Config) ->
    start(#{}),
    Pid = begin_job(a),
    {ok, Casts} = timer:apply_interval(5, holt_entity, cast, [?E, a, {add, n}]),
    _ = erlang:send_after(300, Pid, end_step),
    ?assertEqual(Pid, received(step)),
    {ok, cancel} = timer:cancel(Casts),
    Cancel = queued(Pid, fun() -> call(a, {alarm, cancel}) end),
    Pid ! end_step,
    ?assertEqual([ok], holt_ct_writer:results([Cancel])).

job_outlasts_a_handler_that_empties_the_mailbox(_Config) ->
    start(#{}),
    Pid = begin_job(a),
    Pid ! fun Empty(State) -> receive _ -> Empty(State) after 0 -> {noreply, State} end end,
    Pid ! end_step,
    ?assertEqual(Pid, received(step)),
    Cancel = queued(Pid, fun() -> call(a, {alarm, cancel}) end),
    Pid ! end_step,
    ?assertEqual([ok], holt_ct_writer:results([Cancel])).

begin_job(Id) ->
    Test = self(),
    Step = fun(State) ->
        Test ! {step, self()},
        receive
            end_step -> {noreply, State, {alarm, 0}}
        end
    end,
    ok = call(Id, {set, on_alarm, Step}),
    ok = call(Id, {alarm, 0}),
    received(step).

%% Returns when the request is in the entity's mailbox.
queued(Pid, Request) ->
    Test = self(),
    Call = holt_ct_writer:spawn_call(fun() -> Test ! {caller, self()}, Request() end),
    Caller = received(caller),
    wait_until(fun() ->
        {messages, Messages} = process_info(Pid, messages),
        lists:member(Caller, [From || {'$gen_call', {From, _}, _} <- Messages])
    end),
    Call.

%% The deadline is one that the reminder sets to a time which has passed.
due_alarms_run_before_a_request_in_order(_Config) ->
    start(#{poll_ms => ?HOUR}),
    At = now_ms() + 300,
    on_alarm(a, reminder, fun(State) -> {noreply, State, {alarm, deadline, {at, At + 3}}} end),
    ok = call(a, {set, on_alarm, fun(State) -> ?E:handle_alarm(unnamed, State) end}),
    ok = act(a, [
        {alarm, last, {at, At + 4}},
        {alarm, {at, At + 2}},
        {alarm, reminder, {at, At}},
        {alarm, later, ?HOUR}
    ]),
    ok = holt_entity:stop(?E, a),
    wait_until(fun() -> now_ms() > At + 4 end),
    ?assertMatch(#{fired := [reminder, unnamed, deadline, last]}, call(a, get)).

handler_cannot_hold_a_request_up_for_ever(_Config) ->
    start(#{}),
    on_alarm(a, again, fun(State) -> {noreply, State, {alarm, again, {at, 0}}} end),
    ok = act(a, [{alarm, again, 0}]),
    ?assertMatch(#{fired := [again | _]}, call(a, get)).

%% The entity is passive when the other alarm comes due, and the pause outlasts the test.
failing_alarm_delays_no_other(Config) ->
    start(#{poll_ms => 50}),
    on_alarm(a, bad, fun(_State) -> error(mail_server_down) end),
    ok = call(a, {set, poison, true}),
    ok = act(a, [{alarm, bad, ?HOUR}, {alarm, ?HOUR}]),
    Pid = holt_entity:whereis(?E, a),
    [?assertExit({{crashed, _}, _}, holt_entity:fire_alarm(?E, a, bad)) || _ <- lists:seq(1, 2)],
    ?assertEqual(Pid, holt_entity:whereis(?E, a)),
    ok = act(a, [{alarm, bad, 0}, {alarm, 0}]),
    [exhaust(a, Message) || Message <- [{alarm, bad}, alarm]],
    ok = act(a, [{alarm, good, 200}]),
    ok = holt_entity:stop(?E, a),
    wait_until(fun() -> fired(a) =:= [good] end),
    {ok, [[Due]]} = sql(Config, <<"SELECT due_ms FROM holt_store WHERE lease_until IS NULL">>),
    ?assert(Due < now_ms() + 60000),
    %% The poller has learnt of the pauses by now, and the next alarm is beyond the row's time.
    ok = holt_entity:stop(?E, a),
    wait_until(fun() -> is_pid(holt_entity:whereis(?E, a)) end),
    ok = act(a, [{alarm, later, 2200}]),
    ok = holt_entity:stop(?E, a),
    wait_until(fun() -> fired(a) =:= [good, later] end),
    ?assertEqual([bad], maps:keys(alarms(a))).

%% Each handler passivates the entity, and leaves its row due at the same time.
alarms_of_one_time_run_at_successive_polls(_Config) ->
    start(#{poll_ms => 10}),
    Names = lists:seq(1, 30),
    [on_alarm(a, Name, fun(State) -> {stop, normal, State} end) || Name <- Names],
    At = now_ms(),
    ok = act(a, [{alarm, Name, {at, At}} || Name <- Names]),
    await_equal(Names, fun() -> fired(a) end),
    ?assertEqual([], holt_entity:stuck(?E)).

%% After the restart only the row knows of the failure.
failing_alarm_is_listed_while_it_waits(_Config) ->
    start(#{poll_ms => ?HOUR}),
    ok = call(a, {set, poison, true}),
    ok = act(a, [{alarm, 0}]),
    #{ref := Ref} = stuck(alarm),
    ok = gen_server:stop('holt.holt_ct_entity.entities'),
    start(#{poll_ms => ?HOUR, concurrency => 1}),
    Holder = take_place(holder),
    ok = holt_entity_alarms:wake(holt_entity_config:find(?E), {0, holt_entity_key:encode(a)}, wake),
    ?assertMatch(#{ref := Ref, attempts := 1, last_error := unknown}, stuck(alarm)),
    Holder ! go,
    await_equal(2, fun() -> map_get(attempts, stuck(alarm)) end).

%% The rows are those of two alarms, and of a sender whose cast waits.
waiting_work_is_left_alone(_Config) ->
    start(#{poll_ms => 10, concurrency => 1}),
    1 = call(receiver, {add, n}),
    Holder = take_place(holder),
    Wakes = count(fun() ->
        [ok = act(Id, [{alarm, x, 0}]) || Id <- [a, b]],
        ok = call(sender, fun(_From, _State) ->
            {reply, holt_entity:cast(?E, receiver, {add, n}), #{sent => true}}
        end),
        wait_until(fun() -> calls(?WAKE) >= 3 end),
        await_sweeps(30),
        calls(?WAKE)
    end),
    ?assertEqual({3, [], 2}, {Wakes, holt_entity:stuck(?E), metric(entity_alarms_overdue)}),
    exit(holt_entity:whereis(?E, a), kill),
    Holder ! go,
    await_equal([[x], [x]], fun() -> [fired(a), fired(b)] end).

%% The store stops answering after 150 wakes, so the further ones fill the window.
distant_store_gets_more_wakes_at_once(Config) ->
    ok = holt_ct_postgres:fault({through, fun(_, _, Run) -> timer:sleep(32), Run() end}),
    start(#{poll_ms => 10}),
    wait_until(fun() -> holt_writer:trip_ms(holt_ct_writer:store()) >= 32 end),
    count(fun() ->
        IsOpen = fun() -> calls(?ANSWER) =:= false orelse calls(?ANSWER) < 150 end,
        Delay = fun(_, _, Run) -> timer:sleep(32), wait_until(IsOpen), Run() end,
        ok = holt_ct_postgres:fault({through, Delay}),
        insert_due(Config, lists:seq(1, 499), #{}),
        wait_until(fun() -> calls(?WAKE) - calls(?ANSWER) > 128 end)
    end).

slow_handler_counts_against_the_window(_Config) ->
    start(#{}),
    on_alarm(a, x, fun(State) -> timer:sleep(3), {noreply, State} end),
    Before = metric(slow_callbacks),
    ok = act(a, [{alarm, x, 0}]),
    wait_until(fun() -> metric(slow_callbacks) > Before end).

%% Half of the alarms find no room.  One of those is slow to load when its time has come.
long_queue_is_cheap_and_holds_no_other_row(Config) ->
    start(#{poll_ms => 200, concurrency => 50, expire_ms => 1000}),
    Holders = [take_place({holder, N}) || N <- lists:seq(1, 50)],
    Me = self(),
    Ids = lists:seq(1, 20000),
    Report = fun(State) -> Me ! {ran, holt_entity:id()}, {noreply, State} end,
    insert_due(Config, Ids, #{on_alarm => Report}),
    1 = call(expiring, {add, n}),
    holt_ct:wait_until(fun() -> holt_ct_writer:rows(Config) =:= 20000 end, 60000),
    IsCheap = fun() ->
        count(fun() ->
            await_sweeps(10),
            {calls(?WAKE), calls(?PAGE) < 40} =:= {0, true}
        end)
    end,
    holt_ct:wait_until(IsCheap, 90000),
    ?assertEqual({[], 20000}, {holt_entity:stuck(?E), metric(entity_alarms_overdue)}),
    ?assert(metric(entity_handler_queue) < 11000),
    Lock = lock_row(Config, 17000),
    [Holder ! go || Holder <- Holders],
    Meanwhile = [received(ran) || _ <- lists:seq(1, 18000)],
    ok = pgsql:terminate(Lock),
    Ran = Meanwhile ++ [received(ran) || _ <- lists:seq(1, 2000)],
    ?assertEqual(Ids, lists:sort(Ran)),
    %% An entity asks for its turn when it is loaded, so any number may pass one that is slow.  But
    %% none passes more than the few that are on their way.
    ?assertEqual([], [{Turn, Id} || {Turn, Id} <- lists:enumerate(Ran), Id - Turn > 500]).

%% Release 0.6.0 keeps the mark when it discards the alarm.
pause_of_another_alarm_is_ignored(_Config) ->
    Marks = #{pause => {5, term_to_binary({[], <<>>, 0, #{unnamed => {9, 1}}, 77})}},
    Open = fun(Alarm) ->
        Body = term_to_binary({1, state, Alarm, #{{0, marks} => Marks}, 0}),
        {ok, Row} = holt_entity_row:decode(<<"holt", 1, (erlang:crc32(Body)):32, Body/binary>>),
        <<"holt", 1, _:32, Again/binary>> = holt_entity_row:encode(Row),
        {holt_entity_schedule:first(Row), binary_to_term(Again)}
    end,
    ?assertEqual({9, {1, state, 5, #{{0, marks} => Marks}, 0}}, Open(5)),
    ?assertEqual({none, {1, state, none, #{}, 0}}, Open(none)).

%% A call would run a due alarm first, and be killed with it.
killed_handler_gets_a_growing_pause(Config) ->
    start(#{poll_ms => ?HOUR}),
    Me = self(),
    Exhaust = fun(_State) ->
        Me ! {handling, self()},
        _ = process_flag(max_heap_size, #{size => 100000, error_logger => false}),
        {noreply, #{list => lists:seq(1, 1000000)}}
    end,
    Failures = fun() ->
        holt_entity_schedule:failures({named, big}, holt_ct_writer:row(Config, a))
    end,
    ok = call(a, {set, {on_alarm, big}, Exhaust}),
    ok = act(a, {alarm, big, 100}),
    Killed = {process, received(handling)},
    Writer = whereis(holt_entity_store:writer(holt_ct_writer:store())),
    wait_until(fun() -> not lists:member(Killed, element(2, process_info(Writer, monitors))) end),
    ?assertEqual(1, call(a, {add, n})),
    ?assertEqual(1, Failures()),
    ?assertMatch(#{attempts := 1, last_error := {outcome_unknown, killed}}, stuck({alarm, big})),
    ok = gen_server:stop('holt.holt_ct_entity.entities'),
    start(#{poll_ms => 20}),
    wait_until(fun() -> Failures() >= 4 end).

%% A deploy may have repaired the handler.
restart_ends_the_pauses(_Config) ->
    start(#{poll_ms => ?HOUR}),
    on_alarm(a, bad, fun(State) -> true = is_pid(whereis(repaired)), {noreply, State} end),
    ok = act(a, [{alarm, bad, 0}]),
    #{attempts := 1} = stuck({alarm, bad}),
    true = register(repaired, self()),
    ok = holt_entity:stop(?E, a),
    ?assertNot(is_map_key(fired, call(a, get))),
    ok = gen_server:stop('holt.holt_ct_entity.entities'),
    start(#{poll_ms => ?HOUR}),
    ?assertMatch(#{fired := [bad]}, call(a, get)).

failing_alarm_is_retried_and_discarded(_Config) ->
    start(#{poll_ms => ?HOUR}),
    [on_alarm(a, Name, fun(_State) -> error(Name) end) || Name <- [x, y]],
    At = now_ms(),
    ok = act(a, [{alarm, x, {at, At}}, {alarm, y, {at, At}}]),
    #{ref := X, kind := alarm, last_error := {crashed, {x, _}}} = stuck({alarm, x}),
    #{ref := Y} = stuck({alarm, y}),
    receive
        {event, alarm_failure, a, #{failures := 1}} -> ok
    end,
    ok = holt_entity:retry_cast(?E, X),
    await_equal(2, fun() -> map_get(attempts, stuck({alarm, x})) end),
    ?assertEqual({error, not_found}, holt_entity:discard_cast(?E, {{?E, a}, {alarm, At}})),
    ok = holt_entity:discard_cast(?E, Y),
    ?assertEqual({error, not_found}, holt_entity:discard_cast(?E, Y)),
    ?assertMatch({#{x := At}, [#{ref := X}]}, {alarms(a), holt_entity:stuck(?E)}),
    ok = act(a, [{alarm, x, cancel}]),
    await_equal([], fun() -> holt_entity:stuck(?E) end).

each_setting_has_its_own_request_id(_Config) ->
    start(#{poll_ms => ?HOUR}),
    Me = self(),
    Report = fun() -> Me ! {handled, holt_entity:request_id(), holt_entity:alarms()} end,
    on_alarm(a, good, fun(State) -> Report(), {noreply, State} end),
    on_alarm(a, bad, fun(_State) -> exit(Report()) end),
    At = now_ms() + ?HOUR,
    Fire = fun(Name) ->
        ok = act(a, [{alarm, Name, {at, At}}]),
        _ = catch holt_entity:fire_alarm(?E, a, Name),
        receive
            {handled, RequestId, Others} -> ?assertNot(is_map_key(Name, Others)), RequestId
        end
    end,
    ?assertNotEqual(Fire(good), Fire(good)),
    ?assertEqual(Fire(bad), Fire(bad)),
    ?assertNotEqual(Fire(good), Fire(good)).

named_alarm_prevents_expiry(_Config) ->
    start(#{expire_ms => 50, poll_ms => 20}),
    ok = act(kept, [{alarm, x, ?HOUR}]),
    1 = call(other, {add, n}),
    await_equal({[kept], none}, fun() -> holt_entity:list(?E) end),
    ?assertEqual([x], maps:keys(alarms(kept))).

%% The first handler has the only place until the store's failure is known.
no_turn_begins_while_the_store_fails(_Config) ->
    start(#{concurrency => 1, context => [{holt_entity_context_SUITE, self()}]}),
    Me = self(),
    Handler = fun(State) ->
        Me ! {running, {holt_entity:id(), self()}},
        receive
            go -> {noreply, State}
        end
    end,
    [on_alarm(Id, x, Handler) || Id <- [first, second]],
    ok = act(first, [{alarm, x, 0}]),
    {first, First} = received(running),
    ok = act(second, [{alarm, x, 0}]),
    Type = holt_entity_config:find(?E),
    await_equal(1, fun() -> holt_entity_metrics:get(Type, entity_handler_queue) end),
    1 = call(a, {add, n}),
    ok = holt_ct_postgres:read_only(true),
    put(holt_entity_context_SUITE, change),
    ?assertExit({{store_error, _}, _}, call(a, {add, n})),
    ?assertMatch({change, #{result := {error, {store_error, _}}}}, received(saved)),
    await_equal({error, read_only}, fun() -> holt_store_status:status(map_get(store, Type)) end),
    First ! go,
    wait_until(fun() -> not is_process_alive(First) end),
    _ = sys:get_state(map_get(places, Type)),
    ?assertEqual(1, holt_entity_metrics:get(Type, entity_handler_queue)),
    ok = holt_ct_postgres:read_only(false),
    [element(2, received(running)) ! go || _ <- [second, first]],
    await_equal([[x], [x]], fun() -> [fired(first), fired(second)] end).

limits_are_explained(_Config) ->
    start(#{}),
    ok = act(a, [{alarm, Name, ?HOUR} || Name <- lists:seq(1, 1000)]),
    ?assertExit({{too_many_alarms, 1001, 1000}, _}, act(a, [{alarm, more, ?HOUR}])),
    ok = act(a, [{alarm, more, ?HOUR}, {alarm, 1, cancel}]),
    ?assertExit({{bad_return, handle_call, _}, _}, act(a, [{alarm, self(), 0}])),
    ?assertExit({{bad_return, handle_call, _}, _}, act(a, [{alarm, x, soon}])),
    ?assertEqual(1000, map_size(alarms(a))),
    ?assertError(badarg, holt_entity:alarms()).

%% The first of these alarms has failed, and pauses until after the second.
stored_row_keeps_its_format(_Config) ->
    Schedule = term_to_binary(
        {[{5, 1, a}, {7, 2, b}], <<"12345678">>, 2, #{{named, a} => {9, 1}}, 77}
    ),
    Body = term_to_binary({100000000000000000003, {'$holt_alarms', 8, Schedule, state}, 7, #{}, 0}),
    {ok, Row} = holt_entity_row:decode(<<"holt", 1, (erlang:crc32(Body)):32, Body/binary>>),
    ?assertMatch(#{version := 3, state := state, alarm := 8}, Row),
    ?assertEqual(#{a => 5, b => 7}, holt_entity_schedule:named(none, map_get(schedule, Row))),
    <<"holt", 1, _:32, Again/binary>> = holt_entity_row:encode(Row),
    ?assertEqual(binary_to_term(Body), binary_to_term(Again)).

%%--------------------------------------------------------------------
%% Helpers

now_ms() -> os:system_time(millisecond).

act(Id, Actions) -> call(Id, fun(_From, State) -> {reply, ok, State, Actions} end).
alarms(Id) -> call(Id, fun(_From, State) -> {reply, holt_entity:alarms(), State} end).
on_alarm(Id, Name, Fun) -> ok = call(Id, {set, {on_alarm, Name}, Fun}).

fired(Id) ->
    {ok, State} = holt_entity:peek(?E, Id),
    maps:get(fired, State, []).

stuck(Message) ->
    Find = fun() -> [One || #{message := Its} = One <- holt_entity:stuck(?E), Its =:= Message] end,
    wait_until(fun() -> Find() =/= [] end),
    hd(Find()).

metric(Name) -> holt_entity_metrics:get(holt_entity_config:find(?E), Name).

%% Returns an entity without a row, which keeps its place until it gets `go'.
take_place(Id) ->
    Me = self(),
    ok = holt_entity:cast(?E, Id, fun(State) ->
        Me ! {holding, self()},
        receive
            go -> {noreply, State}
        end
    end),
    received(holding).

%% Runs a function that can use calls/1.
count(Fun) ->
    Counted = [?WAKE, ?ANSWER, ?PAGE, ?SWEEP],
    Trace = fun(IsOn) ->
        [1 = erlang:trace_pattern(MFA, IsOn, [call_count]) || MFA <- Counted]
    end,
    Trace(true),
    try
        Fun()
    after
        Trace(false)
    end.

calls(MFA) -> element(2, erlang:trace_info(MFA, call_count)).

await_sweeps(Count) ->
    Goal = calls(?SWEEP) + Count,
    holt_ct:wait_until(fun() -> calls(?SWEEP) >= Goal end, 90000).

%% Each id is also the time of its alarm.
insert_due(Config, Ids, State) ->
    Value = fun(Id) ->
        Row = (holt_entity_row:blank(1))#{state := State, alarm := Id, marks := #{}},
        Columns = [holt_entity_key:encode(Id), holt_entity_row:encode(Row)],
        Hex = lists:map(fun binary:encode_hex/1, Columns),
        io_lib:format("('~s', ~b, '\\x~s', '\\x~s')", [?E, Id | Hex])
    end,
    Insert = "INSERT INTO holt_store (kind, due_ms, key, data) VALUES ",
    {ok, _} = sql(Config, iolist_to_binary([Insert | lists:join($,, lists:map(Value, Ids))])).

%% Returns the connection that holds the lock.
lock_row(Config, Id) ->
    {Db, _} = holt_ct_postgres:connect(map_get(port, db(Config))),
    Key = binary:encode_hex(holt_entity_key:encode(Id)),
    Lock = <<"BEGIN; SELECT 1 FROM holt_store WHERE key = '\\x", Key/binary, "' FOR UPDATE">>,
    {ok, [_Begun, {_, _, [_Row]}]} = pgsql:squery(Db, Lock),
    Db.

%% Retries an alarm until its pause is minutes long.
exhaust(Id, Message) ->
    #{ref := Ref, attempts := Attempts, next_attempt := Next} = stuck(Message),
    case Next > now_ms() + 120000 of
        true ->
            ok;
        false ->
            ok = holt_entity:retry_cast(?E, Ref),
            wait_until(fun() -> map_get(attempts, stuck(Message)) > Attempts end),
            exhaust(Id, Message)
    end.
