%% SPDX-License-Identifier: Apache-2.0
%% @doc The requests of C programs by registry key: their order, their waiting, and async calls.
-module(holt_cnode_requests_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4]).
-import(holt_ct_program, [run/2, run/4, run/5, run/6, post/6, result/1, next/1, expect/3]).
-import(holt_ct_session, [start/3, log/2]).

-define(OK, {ok, _, _}).
-define(R, sessions).
-define(MIB, (1 bsl 20)).
-define(WAIT_MS, 50000).

all() ->
    Extended = [at_the_limits, beside_a_silent_node, after_a_crash, in_an_outage],
    [in_a_cluster | holt_ct:extended(Extended)].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(?R, Config)).
end_per_suite(_Config) -> ok.

%% The steps share their nodes, and each has a new program.  The first one has the daemon's first.
in_a_cluster(Config) ->
    play(Config, [
        fun monitors_leave_the_replicas_alone/2,
        fun ids_pass_their_boundaries/2,
        fun values_and_texts/2,
        fun async_calls_end_once/2,
        fun no_way_overtakes_a_cast/2,
        fun a_local_name_and_a_group_follow_a_cast/2,
        fun a_pid_follows_a_cast_to_another_process/2,
        fun keys_and_pids_need_no_round_trips/2,
        fun a_reply_follows_a_message_by_pid/2,
        fun unknown_keys_need_no_round_trips/2,
        fun a_message_can_announce_a_key/2,
        fun a_few_unknown_keys_hide_no_other/2,
        fun a_reply_follows_a_cast/2,
        fun an_exit_follows_the_casts/2,
        fun a_start_gets_its_reply/2,
        fun a_start_gets_the_messages_ahead_of_a_cast/2,
        fun only_a_blocking_call_fails_in_backoff/2,
        fun a_blocking_call_waits_for_one_start/2,
        fun a_full_lane_refuses_for_a_child_that_is_down/2,
        fun a_full_lane_waits_for_a_slow_move/2,
        fun a_cast_reaches_a_child_that_waits_to_reply/2,
        fun the_guide_has_an_event_loop/2,
        fun a_frozen_node_delays_no_other/2,
        fun a_key_without_a_holder_needs_no_frozen_node/2,
        fun unknown_keys_stop_waiting_for_a_frozen_node/2,
        fun frozen_nodes_leave_a_key_unknown/2,
        fun refused_casts_outlast_their_program/2,
        fun a_lost_daemon_ends_all_calls/2
    ]).

at_the_limits(Config) ->
    play(Config, [
        fun open_calls_have_a_bound/2,
        fun a_restart_that_hangs_counts_as_down/2,
        fun a_named_process_can_be_down/2,
        fun backlogs_leave_room/2,
        fun a_frozen_node_leaves_room/2,
        fun unread_replies_have_a_bound/2
    ]).

beside_a_silent_node(Config) ->
    play(Config, [fun a_silent_node_ends_async_calls/2]).

after_a_crash(Config) ->
    play(Config, [fun the_keys_of_a_lost_node_stay_known/2]).

in_an_outage(Config) ->
    play(Config, [fun casts_outlast_a_disconnection/2, fun casts_outlast_a_silence/2]).

play(Config, Steps) ->
    #{path := Path} = World = holt_ct_session:start_cluster(2, #{}, Config),
    Step = fun(Fun) ->
        ct:log("~p", [Fun]),
        {C, _} = holt_ct_program:attach(Path),
        Fun(World#{config => Config}, C),
        holt_ct_program:stop(C)
    end,
    lists:foreach(Step, Steps),
    holt_ct_session:stop_cluster(World).

%% The program's first requests have the same numbers as the daemon's own monitors.
monitors_leave_the_replicas_alone(#{nodes := Nodes, daemon := Daemon}, C) ->
    [
        begin
            ?OK = run(C, set_last_id, null, null, null, Id - 1),
            {ok, _, Id} = run(C, monitor, null, {nobody, Node}),
            ?assertEqual({ok, {down, noproc, nobody}, Id}, run(C, next))
        end
     || Id <- lists:seq(1, 8), Node <- Nodes
    ],
    IsLoss = fun(Line) -> re:run(Line, " left| lost its replica") =/= nomatch end,
    _ = holt_ct_daemon:members(Nodes, ?R, [Daemon]),
    ?assertEqual([], lists:filter(IsLoss, holt_test_daemon:lines(Daemon))).

%% The first word of a reference holds 18 bits.  The ids begin again after 32, but not with one that
%% is in use.
ids_pass_their_boundaries(#{nodes := [A | _]} = World, C) ->
    Pid = start(World, A, ids),
    ?OK = run(C, set_last_id, null, null, null, 0),
    {ok, _, 1} = run(C, call_async, ?R, ids, hold),
    [
        begin
            ?OK = run(C, set_last_id, null, null, null, Id - 1),
            {ok, _, Id} = run(C, call_async, Instance, To, Id),
            ?assertEqual({reply, Id, Id}, next(C)),
            ?OK = run(C, set_last_id, null, null, null, Id - 1),
            ?assertMatch({ok, Id, _}, run(C, call, Instance, To, Id))
        end
     || Id <- [(1 bsl 18) - 1, 1 bsl 18, 1 bsl 31, (1 bsl 32) - 1],
        {Instance, To} <- [{?R, ids}, {null, Pid}]
    ],
    ?assertMatch({ok, _, 2}, run(C, monitor, ?R, ids)),
    ?OK = run(C, cast, ?R, ids, release),
    ?assertEqual({reply, 1, released}, next(C)).

values_and_texts(#{nodes := [A | _]} = World, C) ->
    Pid = start(World, A, other),
    ?OK = run(C, register, ?R, own, 1),
    {ok, {Self, 1}, _} = run(C, lookup, ?R, own),
    ?OK = run(C, watch_name, ?R, own),
    {holder, 1, Self} = next(C),
    ?OK = run(C, set_value, ?R, own, #{load => 2}),
    ?assertEqual({holder, #{load => 2}, Self}, next(C)),
    holt_ct:await(A, fun() -> holt_registry:lookup(?R, own) =:= [{Self, #{load => 2}}] end),
    ?OK = run(C, set_value, ?R, own, null),
    ?assertMatch({ok, {Self, undefined}, _}, run(C, lookup, ?R, own)),
    ?assertMatch({ok, {Pid, undefined}, _}, run(C, lookup, ?R, other)),
    expect(not_found, "no process", run(C, lookup, ?R, nobody)),
    [expect(not_found, "does not hold", run(C, set_value, ?R, Key, 1)) || Key <- [other, nobody]],
    expect(badarg, "value_bytes_max", run(C, set_value, ?R, own, <<0:9000000>>)),

    {ok, Version} = call(A, application, get_key, [holt, vsn]),
    ?assertMatch({ok, Version, _}, run(C, version)),
    Text = fun(Code) -> element(2, run(C, strerror, null, null, null, Code)) end,
    ?assertEqual(16, length(lists:usort(lists:map(Text, lists:seq(-15, 0))))),
    [?assertEqual("unknown error code", Text(Code)) || Code <- [1, -15, -(1 bsl 31)]].

async_calls_end_once(#{nodes := [A | _]} = World, C) ->
    [_, Quick, _] = [start(World, A, Key) || Key <- [slow, quick, broken]],
    {ok, _, Held} = run(C, call_async, ?R, slow, hold, -1),
    {ok, _, Cancelled} = run(C, call_async, ?R, slow, hold, -1),
    {ok, _, Late} = run(C, call_async, ?R, slow, hold, 50),
    ?assertEqual({timeout, Late, none}, next(C)),

    %% The open calls delay no other, also of a server that calls the program back.
    {ok, _, Back} = run(C, call_async, ?R, quick, call_back),
    {call, ping, _} = next(C),
    ?OK = run(C, reply, null, null, pong),
    ?assertEqual({reply, Back, pong}, next(C)),
    [
        begin
            {ok, _, Call} = run(C, call_async, Instance, To, Request),
            ?assertEqual({Code, Call, Term}, next(C))
        end
     || {Instance, To, Request, Code, Term} <- [
            {?R, slow, 1, reply, 1},
            {?R, slow, by_hand, reply, done},
            {null, Quick, 2, reply, 2},
            {?R, broken, {stop, {shutdown, 7}}, exited, {shutdown, 7}},
            {?R, nobody, 1, not_found, none},
            {other, key, 1, no_instance, none},
            {null, {nobody, A}, 1, exited, noproc},
            {null, {nobody, no@where}, 1, no_connection, none},
            {?R, slow, {raw, <<116, 2:32, 97, 1, 106, 98, 1:32, 106>>}, badarg, none}
        ]
    ],
    expect(badarg, "request is NULL", run(C, call_async, ?R, slow, null)),
    expect(badarg, "use holt_cancel", run(C, demonitor, null, null, null, Held)),

    %% The second reply has arrived by the time of its cancel.
    {ok, _, Answered} = run(C, call_async, ?R, quick, 3),
    ?assertMatch({ok, [2, 3], _}, run(C, call, ?R, quick, log)),
    [?OK = run(C, cancel, null, null, null, Call) || Call <- [Cancelled, Answered, Late]],
    ?OK = run(C, cast, ?R, slow, release),
    ?assertEqual({reply, Held, released}, next(C)),
    ?OK = run(C, call, ?R, slow, log),
    ?assertMatch({timeout, _, _}, run(C, next, null, null, null, 0)).

%% The casts return although their relay reads nothing, and hold up every way to their process.
no_way_overtakes_a_cast(#{nodes := [A | _]} = World, C) ->
    [Pid, _] = [start(World, A, Key) || Key <- [first, unrelated]],
    {ok, yes, _} = run(C, call, ?R, first, {register, second}),
    holt_ct:wait_until(fun() -> element(1, run(C, whereis, ?R, second)) =:= ok end),
    ok = call(A, sys, suspend, [holt_relay]),
    Ways = [{cast, ?R, first}, {send, null, Pid}, {cast, ?R, second}, {call_async, null, Pid}],
    [?OK = run(C, F, Instance, To, N) || {N, {F, Instance, To}} <- lists:enumerate(Ways ++ Ways)],
    {ok, Unrelated, _} = run(C, whereis, ?R, unrelated),
    ?assertMatch({ok, [], _}, run(C, call, null, Unrelated, log)),
    ?assertEqual([], log(A, first)),
    ok = call(A, sys, resume, [holt_relay]),
    ?assertMatch({ok, [1, 2, 3, 4, 5, 6, 7, 8], _}, run(C, call, null, Pid, log)).

a_local_name_and_a_group_follow_a_cast(#{nodes := [A | _]} = World, C) ->
    Pid = start(World, A, member),
    true = call(A, erlang, register, [member, Pid]),
    ok = call(A, holt_names, join, [named, room, Pid]),
    ok = call(A, holt_replica, barrier, [holt_parts:name(named, groups), ?WAIT_MS]),
    ?assertMatch({ok, _, 1}, run(C, publish, named, room, 0)),
    holt_ct:await_equal([0], fun() -> log(A, member) end),
    Ways = [{send, null, {member, A}}, {publish, named, room}],
    Play = fun({F, Instance, To}, Log) ->
        Numbers = lists:seq(length(Log), length(Log) + 99),
        [{?OK, ?OK} = {run(C, cast, ?R, member, -N), run(C, F, Instance, To, N)} || N <- Numbers],
        holt_ct:await_equal(length(Log) + 200, fun() -> length(log(A, member)) end),
        Next = log(A, member),
        Place = maps:from_list([{N, I} || {I, N} <- lists:enumerate(Next)]),
        ?assertEqual([], [{F, N} || N <- Numbers, map_get(N, Place) < map_get(-N, Place)]),
        Next
    end,
    lists:foldl(Play, [0], Ways).

%% The other process passes its message on, so the log shows which has arrived first.
a_pid_follows_a_cast_to_another_process(#{nodes := [A | _]} = World, C) ->
    Pid = start(World, A, writer),
    Numbers = lists:seq(1, 300),
    PassOn = fun(N) ->
        receive
            N -> Pid ! N
        end
    end,
    Other = call(A, erlang, spawn, [lists, foreach, [PassOn, Numbers]]),
    [{?OK, ?OK} = {run(C, cast, ?R, writer, -N), run(C, send, null, Other, N)} || N <- Numbers],
    holt_ct:await_equal(600, fun() -> length(log(A, writer)) end),
    Place = maps:from_list([{N, I} || {I, N} <- lists:enumerate(log(A, writer))]),
    ?assertEqual([], [N || N <- Numbers, map_get(N, Place) < map_get(-N, Place)]).

%% The daemon passes all messages on before the relay has reported on any.  A trace of the trips
%% shows the order in which they reach three processes.
keys_and_pids_need_no_round_trips(#{nodes := [A | _]} = World, C) ->
    [Left, Right, Other] = Pids = [start(World, A, Key) || Key <- [left, right, by_pid]],
    Ways = [
        {1, {cast, ?R, left}},
        {2, {send, null, Left}},
        {3, {cast, ?R, right}},
        {4, {send, null, Other}},
        %% Casts to different keys have no order.
        {5, {cast, ?R, left}},
        {5, {cast, ?R, right}},
        {6, {send, null, Other}}
    ],
    Sends = [{Round + Step, Way} || Round <- lists:seq(0, 290, 10), {Step, Way} <- Ways],
    Tracer = call(A, erlang, spawn, [?MODULE, await_arrivals, []]),
    Flags = [send, set_on_spawn, strict_monotonic_timestamp, {tracer, Tracer}],
    ok = call(A, sys, suspend, [holt_relay]),
    Relay = call(A, erlang, whereis, [holt_relay]),
    1 = call(A, erlang, trace, [Relay, true, Flags]),
    [?OK = run(C, F, Instance, To, N) || {N, {F, Instance, To}} <- Sends],
    await_sent(C, A),
    {messages, Queued} = call(A, erlang, process_info, [Relay, messages]),
    ?assertEqual(length(Sends), length([N || {trip, _, _, {N, _, _}} <- Queued])),
    ok = call(A, sys, resume, [holt_relay]),
    [?OK = run(C, call, null, Pid, log) || Pid <- [Left, Right, Other]],
    ?assertEqual([N || {N, _} <- Sends], call(A, ?MODULE, arrivals, [Tracer, Pids])),
    1 = call(A, erlang, trace, [Relay, false, [all]]).

await_arrivals() ->
    receive
        {arrivals, From} -> From ! {arrivals, element(2, process_info(self(), messages))}
    end.

arrivals(Tracer, Pids) ->
    Ref = erlang:trace_delivered(all),
    receive
        {trace_delivered, all, Ref} -> Tracer ! {arrivals, self()}
    end,
    receive
        {arrivals, Events} ->
            Sent = [{At, M} || {trace_ts, _, send, M, To, At} <- Events, lists:member(To, Pids)],
            [N || {_, M} <- lists:sort(Sent), N <- [M || is_integer(M)] ++ cast_of(M)]
    end.

cast_of({'$gen_cast', Request}) -> [Request];
cast_of(_Message) -> [].

%% The caller stays in its call while the relay has the message to another process.
a_reply_follows_a_message_by_pid(#{nodes := [A | _]} = World, C) ->
    [_, Told, _] = [start(World, A, Key) || Key <- [before, told, caller]],
    {ok, Caller, _} = run(C, whereis, ?R, caller),
    {ok, _, Call} = run(C, call_async, null, Caller, call_back),
    {call, ping, _} = next(C),
    ok = call(A, sys, suspend, [holt_relay]),
    Began = holt_deadline:now_ms(),
    ?OK = run(C, cast, ?R, before, 1),
    ?OK = run(C, send, null, Told, 2),
    ?OK = run(C, reply, null, null, pong),
    await_sent(C, A),
    {current_function, {Module, _, _}} = call(A, erlang, process_info, [Caller, current_function]),
    %% After half a second, the daemon takes the node for frozen.
    ?assert(Module =:= gen orelse holt_deadline:now_ms() - Began >= 490, Module),
    ok = call(A, sys, resume, [holt_relay]),
    ?assertEqual({reply, Call, pong}, next(C)),
    ?assertMatch({ok, [2], _}, run(C, call, null, Told, log)).

%% After the first misses, the daemon asks once a second, after a reply, and about each key that
%% has lost its holder.
unknown_keys_need_no_round_trips(#{nodes := [A | _] = Nodes, daemon := Daemon} = World, C) ->
    take_down(World, A, resting),
    [Gone] = start_plain(World, A, gone, 1),
    ok = call(A, gen_server, stop, [holt_ct_program:via(?R, Gone)]),
    holt_ct_daemon:await_answer(A, Daemon, {whereis, ?R, Gone}, undefined),
    Miss = fun(Key) -> expect(not_found, "no process", run(C, cast, ?R, Key, 0)) end,
    Keys = [Key || N <- lists:seq(1, 300), Key <- [{offline, N}, Gone]],
    Questions = count_questions(A, fun() -> lists:foreach(Miss, Keys) end),
    ?assert(Questions < 100, Questions),
    ?OK = run(C, cast, ?R, resting, 1),
    bring_up(Nodes, resting),
    holt_ct:await_equal([1], fun() -> log(A, resting) end),

    %% The daemon has yet to hear of the name when the call has started its process.
    miss(C, 100),
    Start = [holt_ct_program:via(?R, newcomer), holt_ct_session, {newcomer, 0}, []],
    ok = call(A, sys, suspend, ['holt.sessions']),
    {ok, {ok, _}, _} = run(C, call, null, {rex, A}, {call, gen_server, start, Start, user}),
    ?OK = run(C, cast, ?R, newcomer, 1),
    ok = call(A, sys, resume, ['holt.sessions']),
    holt_ct:await_equal([1], fun() -> log(A, newcomer) end).

%% The daemon has yet to hear of the name when the message arrives.
a_message_can_announce_a_key(#{nodes := [A | _]}, C) ->
    ?OK = run(C, register, ?R, gateway),
    {ok, Self, _} = run(C, whereis, ?R, gateway),
    Start = [holt_ct_program:via(?R, announced), holt_ct_session, {announced, 0}, []],
    ok = call(A, sys, suspend, ['holt.sessions']),
    {ok, _} = call(A, gen_server, start, Start),
    miss(C, 100),
    _ = call(A, erlang, send, [Self, announced]),
    {info, announced, _} = next(C),
    ?OK = run(C, cast, ?R, announced, 1),
    ok = call(A, sys, resume, ['holt.sessions']),
    holt_ct:await_equal([1], fun() -> log(A, announced) end).

%% The program learns of the name by other means, before the daemon does.
a_few_unknown_keys_hide_no_other(#{nodes := [A | _]}, C) ->
    Start = [holt_ct_program:via(?R, unheard), holt_ct_session, {unheard, 0}, []],
    ok = call(A, sys, suspend, ['holt.sessions']),
    {ok, _} = call(A, gen_server, start, Start),
    miss(C, 10),
    ?OK = run(C, cast, ?R, unheard, 1),
    ok = call(A, sys, resume, ['holt.sessions']),
    holt_ct:await_equal([1], fun() -> log(A, unheard) end).

miss(C, Count) ->
    Miss = fun(N) -> expect(not_found, "no process", run(C, cast, ?R, {offline, N}, 0)) end,
    lists:foreach(Miss, lists:seq(1, Count)).

a_reply_follows_a_cast(#{nodes := [A | _]} = World, C) ->
    Pid = start(World, A, asker),
    {ok, _, Call} = run(C, call_async, ?R, asker, call_back),
    {call, ping, _} = next(C),
    ok = call(A, sys, suspend, [holt_relay]),
    ?OK = run(C, cast, ?R, asker, 1),
    ?OK = run(C, reply, null, null, pong),
    await_sent(C, A),
    {current_function, {Module, _, _}} = call(A, erlang, process_info, [Pid, current_function]),
    ?assertEqual(gen, Module),
    ok = call(A, sys, resume, [holt_relay]),
    ?assertEqual({reply, Call, pong}, next(C)),
    ?assertEqual([1], log(A, asker)).

%% The second watcher comes after the exit.  The third has no casts, and waits for nobody.
an_exit_follows_the_casts(#{nodes := [A | _], path := Path} = World, _) ->
    [start(World, A, Key) || Key <- [early, late, idle]],
    {C, Program} = holt_ct_program:attach(Path),
    Watch = fun(Key) -> call(A, holt, call, [holt_ct_program:via(?R, Key), {watch, Program}]) end,
    [ok = Watch(Key) || Key <- [early, idle]],
    await_sent(C, A),
    ok = call(A, sys, suspend, [holt_relay]),
    [?OK = run(C, cast, ?R, Key, N) || Key <- [early, late], N <- [1, 2]],
    ?OK = run(C, close),
    holt_ct:await_equal([normal], fun() -> log(A, idle) end),
    [ok = Watch(Key) || Key <- [late, idle]],
    holt_ct:await_equal([normal, noproc], fun() -> log(A, idle) end),
    ok = call(A, sys, resume, [holt_relay]),
    holt_ct:await_equal([1, 2, normal], fun() -> log(A, early) end),
    holt_ct:await_equal([1, 2, noproc], fun() -> log(A, late) end),
    holt_ct_program:stop(C).

%% The cast waits for the start, and the start for the reply.
a_start_gets_its_reply(#{nodes := [A | _] = Nodes, path := Path} = World, _) ->
    {C, Program} = holt_ct_program:attach(Path),
    take_down(World, A, curious),
    holt_ct_session:fail_starts(Nodes, curious, {call, Program}),
    {call, may_fail, _} = next(C),
    holt_ct:wait_until(fun() -> element(1, run(C, whereis, ?R, curious)) =:= ok end),
    ?OK = run(C, cast, ?R, curious, 1),
    ?OK = run(C, reply, null, null, false),
    ?assertMatch({ok, [1], _}, run(C, call, ?R, curious, log)),
    bring_up(Nodes, curious),
    holt_ct_program:stop(C).

%% The first start fails, and the one that succeeds gets each message once.
a_start_gets_the_messages_ahead_of_a_cast(#{nodes := [A | _] = Nodes} = World, C) ->
    take_down(World, A, gauge),
    Mailbox = fun() ->
        {Code, Pid, _} = run(C, whereis, ?R, gauge),
        Code =:= ok andalso holt_ct_session:is_asking(Pid) andalso
            call(node(Pid), erlang, process_info, [Pid, messages])
    end,
    [?OK = run(C, send, ?R, gauge, N) || N <- [1, 2]],
    holt_ct_session:fail_starts(Nodes, gauge, ask),
    holt_ct:await_equal({messages, [1, 2]}, Mailbox),
    [?OK = run(C, Function, ?R, gauge, N) || {Function, N} <- [{send, 3}, {cast, 4}, {send, 5}]],
    holt_ct:await_equal({messages, [1, 2, 3]}, Mailbox),

    {ok, First, _} = run(C, whereis, ?R, gauge),
    true = call(A, erlang, exit, [First, kill]),
    holt_ct:wait_until(fun() -> element(2, run(C, whereis, ?R, gauge)) =/= First end),
    holt_ct:await_equal({messages, [1, 2, 3]}, Mailbox),
    bring_up(Nodes, gauge),
    ?assertMatch({ok, [1, 2, 3, 4, 5], _}, run(C, call, ?R, gauge, log)).

only_a_blocking_call_fails_in_backoff(#{nodes := [A | _] = Nodes} = World, C) ->
    take_down(World, A, fragile),
    expect(not_found, "no process", run(C, call, ?R, fragile, 0)),
    ?OK = run(C, cast, ?R, fragile, 1),
    {ok, _, Call} = run(C, call_async, ?R, fragile, 2, ?WAIT_MS),
    ?OK = run(C, send, ?R, fragile, 3),
    expect(not_found, "no process", run(C, call, ?R, fragile, 0)),
    [expect(not_found, "no process", run(C, F, ?R, nobody, 0)) || F <- [call, cast, send]],
    bring_up(Nodes, fragile),
    ?assertEqual({reply, Call, 2}, next(C)),
    ?assertMatch({ok, [1, 2, 3], _}, run(C, call, ?R, fragile, log)).

%% The child has its name during the start.
a_blocking_call_waits_for_one_start(#{nodes := [A | _] = Nodes} = World, C) ->
    take_down(World, A, slow_start),
    AwaitStart = fun() ->
        holt_ct_session:fail_starts(Nodes, slow_start, ask),
        holt_ct:wait_until(fun() ->
            {Code, Pid, _} = run(C, whereis, ?R, slow_start),
            Code =:= ok andalso holt_ct_session:is_asking(Pid)
        end)
    end,
    Call = fun(Casts, DoFail) ->
        AwaitStart(),
        holt_ct:await_equal(Casts, fun() -> length(callers(Nodes)) end),
        post(C, call, ?R, slow_start, log, ?WAIT_MS),
        holt_ct:await_equal(Casts + 1, fun() -> length(callers(Nodes)) end),
        holt_ct_session:fail_starts(Nodes, slow_start, DoFail),
        result(C)
    end,
    expect(not_found, "no process", Call(0, true)),
    AwaitStart(),
    ?OK = run(C, cast, ?R, slow_start, 1),
    expect(not_found, "no process", Call(1, true)),
    ?assertMatch({ok, [1], _}, Call(1, false)).

%% The library would repeat a cast after `busy'.  A request by pid waits in front of the casts, and
%% a start that is under way changes nothing.
a_full_lane_refuses_for_a_child_that_is_down(#{nodes := [A | _] = Nodes} = World, C) ->
    _ = start(World, A, healthy),
    Old = start(World, A, full),
    ok = call(A, sys, suspend, [holt_relay]),
    ?OK = run(C, cast, ?R, full, 0),
    {ok, _, Call} = run(C, call_async, null, Old, 0, ?WAIT_MS),
    take_down(World, A, full, Old),
    ok = call(A, sys, resume, [holt_relay]),
    ?assertEqual([16], fill(C, ?R, [full], not_found)),
    holt_ct_session:fail_starts(Nodes, full, ask),
    holt_ct:wait_until(fun() -> element(1, run(C, whereis, ?R, full)) =:= ok end),
    [expect(not_found, "is down", run(C, F, ?R, full, 1)) || F <- [cast, send, call]],
    ?assertMatch({ok, 1, _}, run(C, call, ?R, healthy, 1)),
    bring_up(Nodes, full),
    ?assertEqual({exited, Call, noproc}, next(C)),
    %% The log has 16 MiB, and so stays on its node.
    holt_ct:await(A, fun() -> length(holt:call(holt_ct_program:via(?R, full), log)) =:= 17 end),
    ?OK = run(C, cast, ?R, full, 1).

a_full_lane_waits_for_a_slow_move(#{nodes := [A, B] = Nodes} = World, C) ->
    Old = start(World, A, heavy),
    holt_ct_session:fail_starts(Nodes, heavy, ask),
    _ = call(A, erlang, spawn, [holt_supervisor, move, [workers, heavy, B]]),
    holt_ct:await(A, fun() -> not is_process_alive(Old) end),
    ?assertMatch({ok, _, 16}, run(C, many_casts, ?R, heavy, <<0:?MIB/unit:8>>, 16)),
    ?OK = run(C, set_timeout, null, null, null, 1000),
    {Code, _, _} = run(C, cast, ?R, heavy, 1),
    ?assert(Code =:= busy orelse Code =:= timeout, Code),
    bring_up(Nodes, heavy),
    holt_ct:await(A, fun() -> length(holt:call(holt_ct_program:via(?R, heavy), log)) >= 16 end).

a_cast_reaches_a_child_that_waits_to_reply(#{nodes := [A, B]} = World, C) ->
    Pid = start(World, A, player),
    {ok, _, Held} = run(C, call_async, ?R, player, hold, -1),
    ?OK = run(C, call, ?R, player, log),
    _ = call(A, erlang, spawn, [holt_supervisor, move, [workers, player, B]]),
    holt_ct:await(A, fun() -> holt_gate:is_closed(Pid) end),
    ?OK = run(C, cast, ?R, player, release),
    ?assertEqual({reply, Held, released}, next(C)).

a_frozen_node_delays_no_other(#{nodes := [A, B]} = World, C) ->
    [start(World, Node, Node) || Node <- [A, B]],
    [holt_ct_session:start_named(World, Node, Node) || Node <- [A, B]],
    Each = fun(Fun) -> lists:foreach(Fun, [named, ?R]) end,
    Each(fun(Instance) ->
        ?OK = run(C, cast, Instance, B, 1),
        ?assertMatch({ok, [1], _}, run(C, call, Instance, B, log))
    end),
    ok = holt_test:freeze(B),
    Each(fun(Instance) ->
        ?OK = run(C, cast, Instance, A, 1),
        ?assertMatch({ok, [1], _}, run(C, call, Instance, A, log)),
        ?OK = run(C, cast, Instance, B, 2),
        expect(not_found, "no process", run(C, cast, Instance, nobody, 1))
    end),
    ok = holt_test:thaw(B),
    Each(fun(Instance) -> ?assertMatch({ok, [1, 2], _}, run(C, call, Instance, B, log)) end).

%% Either node may be the daemon's first choice.  It trusts one that it has heard within 100 ms.
a_key_without_a_holder_needs_no_frozen_node(#{nodes := Nodes, daemon := Daemon}, C) ->
    Play = fun(Node) ->
        ok = holt_test:freeze(Node),
        timer:sleep(200),
        [expect(not_found, "no process", run(C, call, I, nobody, 1)) || I <- [named, ?R]],
        ok = holt_test:thaw(Node),
        holt_ct_daemon:members(Nodes, named, [Daemon])
    end,
    lists:foreach(Play, Nodes).

%% If each cast waited for the node, they would last until the daemon takes it for silent.
unknown_keys_stop_waiting_for_a_frozen_node(#{nodes := [_, B] = Nodes} = World, C) ->
    [Key] = start_plain(World, B, witness, 1),
    ok = holt_test:freeze(B),
    [expect(not_found, "no process", run(C, cast, ?R, nobody, N)) || N <- lists:seq(1, 600)],
    Found = run(C, whereis, ?R, Key),
    ok = holt_test:thaw(B),
    ?assertMatch(?OK, Found),
    holt_ct_session:await_ready(World, Nodes).

%% The timeout ends before the daemon takes the nodes for silent.
frozen_nodes_leave_a_key_unknown(#{nodes := Nodes, daemon := Daemon}, C) ->
    ?OK = run(C, set_timeout, null, null, null, 5000),
    [ok = holt_test:freeze(Node) || Node <- Nodes],
    Results = [run(C, F, ?R, nobody, 1) || F <- [cast, call, send]],
    [ok = holt_test:thaw(Node) || Node <- Nodes],
    [expect(not_found, "no process", Result) || Result <- Results],
    [holt_ct_daemon:members(Nodes, Instance, [Daemon]) || Instance <- [?R, named]].

refused_casts_outlast_their_program(#{nodes := [A | _] = Nodes} = World, C) ->
    take_down(World, A, patient),
    [?OK = run(C, cast, ?R, patient, N) || N <- lists:seq(1, 50)],
    ?OK = run(C, close),
    Relay = await_relay(Nodes),
    ok = call(Relay, supervisor, terminate_child, [holt_sup, holt_relay]),
    bring_up(Nodes, patient),
    holt_ct:await_equal(lists:seq(1, 50), fun() -> log(A, patient) end),
    {ok, _} = call(Relay, supervisor, restart_child, [holt_sup, holt_relay]).

%% The new daemon knows no node yet, so the first call waits for its instance.
a_lost_daemon_ends_all_calls(#{nodes := [A | _], config := Config} = World, _) ->
    _ = start(World, A, last),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon(Config, Path, [], ["--no-vote"]),
    {C, _} = holt_ct_program:attach(Path),
    [{ok, _, First} | Held] = [run(C, call_async, ?R, last, R, -1) || R <- [1, hold, hold]],
    true = call(A, net_kernel, connect_node, [holt_test_daemon:node_of(Daemon)]),
    ?assertEqual({reply, First, 1}, next(C)),
    holt_test_daemon:kill(Daemon),
    Ends = lists:sort([next(C), next(C)]),
    ?assertEqual([{disconnected, Call, none} || {ok, _, Call} <- Held], Ends),
    expect(disconnected, "closed", run(C, next)),
    expect(disconnected, "closed", run(C, call_async, ?R, last, 1)),
    holt_ct:await(A, fun() -> holt_ct_program:trips() =:= [] end),
    holt_ct_program:stop(C),
    ok = file:delete(Path).

%% The server calls the program back while that waits for its reply.
the_guide_has_an_event_loop(#{nodes := [A | _], path := Path, config := Config} = World, _) ->
    _ = start(World, A, billing),
    Program = compile_guide(proplists:get_value(priv_dir, Config)),
    Port = open_port({spawn_executable, Program}, [{args, [Path, "sessions"]}, exit_status]),
    holt_ct:await(A, fun() -> holt_registry:lookup(?R, gateway) =/= [] end),
    Gateway = holt_ct_program:via(?R, gateway),
    Ask = fun(Request) -> call(A, gen_server, call, [Gateway, Request, ?WAIT_MS]) end,
    ?assertEqual({ok, 7}, Ask({billing, 7})),
    ?assertEqual({ok, pong}, Ask({billing, call_back})),
    ?assertEqual({error, <<"there is no such name or process">>}, Ask({nobody, 7})),
    call(A, erlang, exit, [call(A, holt_registry, whereis_name, [{?R, gateway}]), kill]),
    receive
        {Port, {exit_status, Status}} -> ?assertEqual(1, Status)
    after ?WAIT_MS -> error(still_running)
    end.

%%--------------------------------------------------------------------
%% Limits

open_calls_have_a_bound(#{nodes := [A | _]} = World, C) ->
    Pid = start(World, A, busy),
    ?assertMatch({busy, _, 16384}, run(C, many_calls, null, Pid, hold, 20000)),
    ?OK = run(C, cast, null, Pid, release),
    ?OK = run(C, skip, null, null, null, 16384),
    ?assertMatch({ok, 16384, _}, run(C, many_calls, ?R, busy, 1, 16384)),
    ?OK = run(C, skip, null, null, null, 16384).

a_restart_that_hangs_counts_as_down(#{nodes := [A | _] = Nodes} = World, C) ->
    Pid = start(World, A, hung),
    holt_ct_session:fail_starts(Nodes, hung, ask),
    true = call(A, erlang, exit, [Pid, kill]),
    ?assertEqual([16], fill(C, ?R, [hung], not_found)),
    bring_up(Nodes, hung),
    await_counts(A, [hung], [16]).

%% A blocking call still waits for the restart.
a_named_process_can_be_down(#{nodes := [A | _] = Nodes, daemon := Daemon}, C) ->
    Start = {gen_server, start_link, [holt_ct_session, {ill, 0}, []]},
    {ok, Pid} = call(A, holt_names, register, [named, ill, Start, #{restart => permanent}]),
    holt_ct_daemon:await_answer(A, Daemon, {whereis, named, ill}, Pid),
    holt_ct_session:fail_starts(Nodes, ill, true),
    true = call(node(Pid), erlang, exit, [Pid, kill]),
    ?assertEqual([16], fill(C, named, [ill], not_found)),
    post(C, call, named, ill, log, ?WAIT_MS),
    bring_up(Nodes, ill),
    {ok, Log, _} = result(C),
    ?assertEqual(16, length(Log)).

%% These lanes would hold more than the program may.  They leave a running child a lane of its own.
backlogs_leave_room(#{nodes := [A | _] = Nodes} = World, C) ->
    _ = start(World, A, spared),
    Keys = [{down, N} || N <- lists:seq(1, 8)],
    [take_down(World, A, Key) || Key <- Keys],
    Counts = fill(C, ?R, Keys, not_found),
    ?assertEqual([16, 16, 16, 0, 0, 0, 0, 0], Counts),
    Refuse = fun(Key) -> expect(not_found, "", run(C, cast, ?R, Key, 1)) end,
    Rounds = lists:append(lists:duplicate(100, Keys)),
    Questions = count_questions(A, fun() -> lists:foreach(Refuse, Rounds) end),
    ?assert(Questions < 200, Questions),
    {ok, _, Call} = run(C, call_async, ?R, lists:last(Keys), 1),
    ?assertEqual({not_found, Call, none}, next(C)),
    ok = call(A, sys, suspend, [holt_relay]),
    ?assertMatch({ok, _, 15}, run(C, many_casts, ?R, spared, <<0:?MIB/unit:8>>, 15)),
    ok = call(A, sys, resume, [holt_relay]),
    [bring_up(Nodes, Key) || Key <- Keys],
    await_counts(A, [spared | Keys], [15 | Counts]).

a_frozen_node_leaves_room(#{nodes := [A, B]} = World, C) ->
    _ = start(World, A, awake),
    Keys = start_plain(World, B, frozen, 6),
    %% Linux would let the frozen node's receive buffers grow, on some hosts to 32 MiB.
    Peers = call(B, erlang, nodes, [connected]),
    _ = [ok = call(B, net_kernel, setopts, [Peer, [{recbuf, ?MIB}]]) || Peer <- Peers],
    ok = holt_test:freeze(B),
    Counts = fill(C, Keys),
    ?assertMatch({ok, _, 32}, run(C, many_casts, ?R, awake, <<0:?MIB/unit:8>>, 32)),
    ok = holt_test:thaw(B),
    ?assert(lists:sum(Counts) < 32, Counts),
    await_counts(B, Keys, Counts).

%% No relay has answered the new daemon, so none of the casts is on the wire.
casts_outlast_a_disconnection(#{nodes := [_, B] = Nodes, config := Config} = World, _) ->
    [Key] = start_plain(World, B, cut, 1),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon(Config, Path, Nodes, ["--no-vote"]),
    {C, _} = holt_ct_program:attach(Path),
    holt_ct:wait_until(fun() -> element(1, run(C, whereis, ?R, Key)) =:= ok end),
    [ok = call(Node, sys, suspend, [holt_relay]) || Node <- Nodes],
    [?OK = run(C, cast, ?R, Key, N) || N <- lists:seq(1, 50)],
    [call(Node, erlang, disconnect_node, [holt_test_daemon:node_of(Daemon)]) || Node <- Nodes],
    [ok = call(Node, sys, resume, [holt_relay]) || Node <- Nodes],
    holt_ct:await_equal(lists:seq(1, 50), fun() -> log(B, Key) end),
    holt_ct_program:stop(C),
    holt_daemon:stop(Daemon).

%% The new daemon has yet to find the node's relay, so it keeps the casts.
casts_outlast_a_silence(#{nodes := [_, B] = Nodes, config := Config} = World, Old) ->
    [Kept, Sent] = start_plain(World, B, silent, 2),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon(Config, Path, Nodes, ["--no-vote"]),
    {New, _} = holt_ct_program:attach(Path),
    holt_ct:wait_until(fun() -> element(1, run(New, whereis, ?R, Kept)) =:= ok end),
    ?OK = run(Old, call, ?R, Sent, log),
    ok = holt_test:freeze(B),
    Ways = [{New, Kept}, {Old, Sent}],
    [?OK = run(C, cast, ?R, Key, N) || {C, Key} <- Ways, N <- lists:seq(1, 50)],
    [
        holt_ct:wait_until(fun() -> element(1, run(C, whereis, ?R, Key)) =:= not_found end)
     || {C, Key} <- Ways
    ],
    [expect(not_found, "no process", run(C, cast, ?R, Key, 0)) || {C, Key} <- Ways],
    ?OK = run(New, close),
    ok = holt_test:thaw(B),
    [holt_ct:await_equal(lists:seq(1, 50), fun() -> log(B, Key) end) || {_, Key} <- Ways],
    holt_ct_program:stop(New),
    holt_daemon:stop(Daemon).

%% The replies would take 2 GiB.
unread_replies_have_a_bound(#{nodes := [A | _], daemon := Daemon, path := Path} = World, C) ->
    _ = start(World, A, large),
    ?OK = run(C, call, ?R, large, {keep, <<0:?MIB/unit:8>>}),
    {Deaf, _} = holt_ct_program:attach(Path),
    _ = run(Deaf, many_calls, ?R, large, kept, 2048),
    _ = holt_daemon:await_line("dropped C program.*(not reading|exceed 512 MiB)", Daemon),
    ?assertMatch({ok, 1, _}, run(C, call, ?R, large, 1, ?WAIT_MS)),
    {ok, Status} = file:read_file("/proc/" ++ holt_test_daemon:os_pid(Daemon) ++ "/status"),
    {match, [Kb]} = re:run(Status, "VmHWM:\\s+([0-9]+)", [{capture, all_but_first, list}]),
    ?assert(list_to_integer(Kb) < 1024 * 1024, Kb),
    holt_ct_program:stop(Deaf).

%% The connection stays open for a minute, and the key is free for a successor long before that.
a_silent_node_ends_async_calls(#{nodes := [A, B] = Nodes} = World, C) ->
    _ = holt_ct_session:add_node(World, Nodes, #{}),
    _ = start(World, B, moves),
    ?OK = run(C, call, ?R, moves, log),
    ok = holt_test:freeze(B),
    {ok, _, Call} = run(C, call_async, ?R, moves, 1, -1),
    ?assertEqual({exited, Call, noconnection}, next(C)),
    ?assertEqual([], log(A, moves)),
    {ok, _, Again} = run(C, call_async, ?R, moves, 2, -1),
    ?assertEqual({reply, Again, 2}, next(C)),
    ok = holt_test:kill(B).

%% The daemon sees no removal of the key, and the child's failover does not succeed.
the_keys_of_a_lost_node_stay_known(#{nodes := [A, B] = Nodes, daemon := Daemon} = World, C) ->
    _ = start(World, B, orphan),
    [Plain] = start_plain(World, B, mortal, 1),
    [_, _, Third] = holt_ct_session:add_node(World, Nodes, #{}),
    holt_ct_session:fail_starts([A, Third], orphan, true),
    ok = holt_test:kill(B),
    holt_ct_daemon:await_answer(A, Daemon, {whereis, ?R, Plain}, undefined),
    [expect(not_found, "no process", run(C, cast, ?R, Key, 0)) || Key <- [nobody, Plain]],
    ?OK = run(C, cast, ?R, orphan, 1),
    bring_up([A, Third], orphan),
    holt_ct:await_equal([1], fun() -> log(A, orphan) end).

%%--------------------------------------------------------------------
%% Helpers

%% Leaves a child in backoff until it is brought up.
take_down(World, Node, Key) ->
    take_down(World, Node, Key, start(World, Node, Key)).

take_down(#{nodes := Nodes, daemon := Daemon}, Node, Key, Pid) ->
    holt_ct_session:fail_starts(Nodes, Key, true),
    true = call(Node, erlang, exit, [Pid, kill]),
    Child = fun() -> lists:keyfind(Key, 1, holt_supervisor:which_children(workers)) end,
    [holt_ct:await(Each, fun() -> element(2, Child()) =:= restarting end) || Each <- Nodes],
    holt_ct_daemon:await_answer(Node, Daemon, {whereis, ?R, Key}, undefined).

%% Starts processes that no supervisor replaces.
start_plain(#{daemon := Daemon}, Node, Tag, Count) ->
    Start = fun(Key) ->
        Arguments = [holt_ct_program:via(?R, Key), holt_ct_session, {Key, 0}, []],
        {ok, Pid} = call(Node, gen_server, start, Arguments),
        ok = holt_ct_daemon:await_answer(Node, Daemon, {whereis, ?R, Key}, Pid),
        Key
    end,
    [Start({Tag, N}) || N <- lists:seq(1, Count)].

%% Casts to each key until it is refused, and returns the counts.
fill(C, Keys) ->
    ?OK = run(C, set_timeout, null, null, null, 500),
    Counts = [element(3, run(C, many_casts, ?R, Key, <<0:?MIB/unit:8>>, 100)) || Key <- Keys],
    ?OK = run(C, set_timeout, null, null, null, 5000),
    Counts.

%% Does the same with the usual timeout, and expects this refusal.
fill(C, Instance, Keys, Code) ->
    Fill = fun(Key) ->
        {Refusal, _, Count} = run(C, many_casts, Instance, Key, <<0:?MIB/unit:8>>, 100),
        ?assertEqual(Code, Refusal, {Key, Count}),
        Count
    end,
    lists:map(Fill, Keys).

%% A cast that has timed out may arrive too.
await_counts(Node, Keys, Counts) ->
    [
        holt_ct:await(Node, fun() -> length(holt:call(holt_ct_program:via(?R, Key), log)) >= N end)
     || {Key, N} <- lists:zip(Keys, Counts)
    ].

%% What the daemon has sent to a node before this monitor has arrived.
await_sent(C, Node) ->
    {ok, _, Id} = run(C, monitor, null, {nobody, Node}),
    {ok, {down, noproc, nobody}, Id} = run(C, next).

%% Returns how often the daemon asks a node about a key during a function.
count_questions(Node, Fun) ->
    Function = {holt_relay_target, expects, 3},
    1 = call(Node, erlang, trace_pattern, [Function, true, [call_count]]),
    Fun(),
    {call_count, Count} = call(Node, erlang, trace_info, [Function, call_count]),
    1 = call(Node, erlang, trace_pattern, [Function, false, [call_count]]),
    Count.

callers(Nodes) ->
    [Pid || Node <- Nodes, Pid <- call(Node, holt_ct_program, callers, [])].

%% Returns a node on which a request has been seen to wait.
await_relay(Nodes) ->
    Deadline = holt_deadline:new(?WAIT_MS),
    Try = fun() -> hd([node(Pid) || Pid <- callers(Nodes)] ++ [again]) end,
    holt_deadline:poll(Try, Deadline, no_relay).

bring_up(Nodes, Key) ->
    holt_ct_session:fail_starts(Nodes, Key, false).

compile_guide(Directory) ->
    Ebin = filename:dirname(code:which(holt_registry)),
    Root = hd(string:split(filename:absname(Ebin), "/_build/", trailing)),
    {ok, Guide} = file:read_file(filename:join(Root, "docs/guides/c-programs.md")),
    {match, Blocks} = re:run(Guide, "```c\n(.*?)```", [global, dotall, {capture, [1], binary}]),
    [Source] = [Block || [Block] <- Blocks, binary:match(Block, <<"holt_call_async">>) =/= nomatch],
    Program = filename:join(Directory, "gateway"),
    ok = file:write_file(Program ++ ".c", Source),
    Ei = code:lib_dir(erl_interface),
    Arguments = [
        "-Wall", "-Wextra", "-Werror", Program ++ ".c", "-o", Program,
        "-I", Root ++ "/c_src/libclient", "-isystem", Ei ++ "/include",
        Root ++ "/_build/native/release/libholt-client.a", "-L", Ei ++ "/lib", "-lei", "-pthread"
    ],
    ?assertMatch({0, _}, holt_daemon:command(os:find_executable("cc"), Arguments)),
    Program.
