%% SPDX-License-Identifier: Apache-2.0
%% @doc Named processes move between real nodes with their state and their groups.
-module(holt_handoff_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_handoff, [cluster/2, ready/1, start/2, start/3, on/3, at_rest/2, other/2]).
-import(holt_test, [call/2, call/4]).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [no_call_is_lost_in_many_moves, deploy_keeps_state_and_groups] ++
        holt_ct:extended([
            failed_move_leaves_the_process_running,
            uncooperative_processes_move,
            processes_under_a_local_supervisor_survive_sigterm,
            each_vocabulary_carries_the_state,
            local_supervisor_may_start_slowly_and_by_via_name,
            state_outlives_a_target_that_cannot_start,
            processes_wait_for_the_application_of_a_new_node,
            rebalance_plans_and_runs_at_a_rate,
            supervised_child_has_its_state_before_a_via_call,
            heal_gives_the_winner_the_state_of_the_loser,
            static_quorum_stops_and_restarts_processes,
            membership_changes_apply_to_all_parts
        ]).

init_per_testcase(_Case, Config) ->
    Config.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

%% Each increment returns the new count, so the replies must be exactly 2..100,001.  Each move runs
%% beside 500 increments from ten callers on all nodes.
no_call_is_lost_in_many_moves(_Config) ->
    #{nodes := [A | _] = Nodes} = cluster(3, #{}),
    First = start(A, counter),
    Moves = holt_ct:extended(200, 20),
    {Counts, Pids} = call(A, fun() ->
        Round = fun(_, {Replies, [Pid | _] = Before}) ->
            Increment = fun() -> [holt:call(counter, increment, 30000) || _ <- names(50)] end,
            Callers = [erpc:send_request(N, Increment) || N <- [A | Nodes ++ Nodes ++ Nodes]],
            [_, Next | _] = lists:dropwhile(fun(Node) -> Node =/= node(Pid) end, Nodes ++ Nodes),
            {ok, Moved} = holt:move(counter, Next),
            Next = node(Moved),
            {lists:flatmap(fun erpc:receive_response/1, Callers) ++ Replies, [Moved | Before]}
        end,
        lists:foldl(Round, {[], [First]}, lists:seq(1, Moves))
    end),
    ?assertEqual(Moves + 1, length(lists:usort(Pids))),
    ?assert(lists:seq(2, 500 * Moves + 1) =:= lists:sort(Counts)),
    at_rest(Nodes, [counter]).

each_vocabulary_carries_the_state(_Config) ->
    Forms = [{cast, holt}, {cast, swarm}, {call, distable}, {info, my_module}],
    Options = #{handoff => true, distribution => local},
    Tree = [holt_names:child_spec(Options#{name => T, handoff_tag => T}) || {_, T} <- Forms],
    #{nodes := [A, B]} = Cluster = holt_test:start_cluster(2, #{children => Tree}),
    Outsider = holt_test:add_node(Cluster, #{children => []}),
    _ = [
        call(A, fun() ->
            ok = holt_cluster:await_ready(Tag, #{members => 2, timeout => 30000}),
            {ok, _} = holt_names:register_name(Tag, a, holt_ct_mover, start_link, [#{name => a}]),
            1 = holt_names:call(Tag, a, increment),
            ?assertEqual({error, {no_node_available, Outsider}}, holt_names:move(Tag, a, Outsider)),
            {ok, Pid} = holt_names:move(Tag, a, B),
            ?assertEqual({B, Pid}, {node(Pid), holt_names:whereis_name(Tag, a)}),
            ?assertEqual([1, [Form]], [holt_names:call(Tag, a, Key) || Key <- [count, seen]])
        end)
     || {_, Tag} = Form <- Forms
    ].

failed_move_leaves_the_process_running(_Config) ->
    #{nodes := [A | _] = Nodes} = cluster(2, #{handoff_ms => 1000, handoff_bytes_max => 1048576}),
    Refusal = fun(Name, Reply) ->
        Pid = start(A, Name, #{reply => Reply}),
        {error, Reason} = on(A, move, [Name, other(Nodes, Pid)]),
        ?assertEqual({Pid, 1}, {on(A, whereis_name, [Name]), on(A, call, [Name, count])}),
        Reason
    end,
    ?assertEqual(ignored, Refusal(a, ignore)),
    ?assertEqual(handoff_timeout, Refusal(b, silence)),
    ?assertEqual({bad_handoff_reply, nonsense}, Refusal(c, nonsense)),
    ?assertMatch({too_large, _, 1048576}, Refusal(d, fun() -> {resume, <<0:16000000>>} end)),
    MoveSelf = fun() -> holt:move(e, hd(nodes())) end,
    ?assertEqual({bad_handoff_reply, {error, calling_self}}, Refusal(e, MoveSelf)),
    %% None of them keeps its node from stopping, and none is lost.
    Stopped = node(on(A, whereis_name, [b])),
    ok = holt_test:shutdown(Stopped),
    at_rest(Nodes -- [Stopped], [a, b, c, d, e]).

uncooperative_processes_move(_Config) ->
    #{nodes := [A | _] = Nodes} = cluster(2, #{}),
    Count = fun(Name, Options) ->
        Target = other(Nodes, start(A, Name, Options)),
        {ok, Pid} = on(A, move, [Name, Target]),
        ?assertEqual(Target, node(Pid)),
        on(A, call, [Name, count])
    end,
    ?assertEqual(0, Count(a, #{reply => restart})),
    ?assertEqual(0, Count(b, #{reply => fun() -> exit(unknown_request) end})),
    ?assertEqual(1, Count(c, #{stubborn => true, shutdown => 100})),
    %% The successor crashes on this state, and starts again without it.
    {_, _} = on(A, move, [d, other(Nodes, start(A, d, #{reply => {resume, outdated}}))]),
    Leave = fun() -> holt:unregister_name(e, #{stop => true}) =:= ok andalso restart end,
    {error, not_found} = on(A, move, [e, other(Nodes, start(A, e, #{reply => Leave}))]),
    at_rest(Nodes, [a, b, c, d]).

deploy_keeps_state_and_groups(_Config) ->
    #{nodes := [A, B]} = Cluster = cluster(2, #{}),
    _ = [start(A, Name) || Name <- names(60)],
    _ = [ok = on(A, call, [N, {run, fun() -> holt:join(own, self()) end}]) || N <- names(60)],
    ok = on(A, leave, [own, on(A, whereis_name, [1])]),
    C = holt_test:add_node(Cluster),
    ready([A, B, C]),
    holt_ct:wait_until(fun() -> call(C, holt_ct_mover, alive, []) =/= [] end, 30000),
    ok = holt_test:shutdown(A),
    at_rest([B, C], names(60)),
    ?assertEqual([1], lists:usort([on(C, call, [Name, count]) || Name <- names(60)])),
    ok = holt_test:kill(B),
    at_rest([C], names(60)),
    ?assertEqual([on(C, whereis_name, [1])], on(C, members, [all]) -- on(C, members, [own])).

%% Without the drain on SIGTERM, the user's application and its supervisor stop before holt does.
processes_under_a_local_supervisor_survive_sigterm(_Config) ->
    #{nodes := [A, B]} = cluster(2, #{distribution => local, redistribution => passive}),
    ok = call(A, application, set_env, [holt, drain_on_sigterm, false]),
    _ = start(A, plain, #{by => start_supervised}),
    HandOff = fun(Count) -> holt:handoff(saves, Count) end,
    _ = start(A, saves, #{by => start_supervised, in_terminate => HandOff}),
    %% It crashes when the application that it depends on stops.
    Link = fun() -> process_flag(trap_exit, false) andalso spawn_link(fun crash_with_movers/0) end,
    _ = start(A, needy, #{in_init => Link}),
    _ = start(A, given, #{by => start_supervised}),
    ok = on(B, handoff, [given, 7]),
    ok = holt_test:shutdown(A),
    at_rest([B], [plain, saves, needy, given]),
    ?assertEqual([0, 1, 7], [on(B, call, [Name, count]) || Name <- [plain, saves, given]]).

crash_with_movers() ->
    Monitor = monitor(process, movers),
    receive
        {'DOWN', Monitor, process, _, _} -> exit(no_database)
    end.

local_supervisor_may_start_slowly_and_by_via_name(_Config) ->
    #{nodes := [A, B] = Nodes} = cluster(2, #{distribution => local, redistribution => passive}),
    Note = fun(Count) -> persistent_term:put(terminated, Count) end,
    _ = start(A, a, #{by => start_supervised, via => {via, holt, a}, in_terminate => Note}),
    ok = call(B, holt_ct_mover, hold, [init]),
    _ = call(A, erlang, spawn, [holt, move, [a, B]]),
    ok = call(B, holt_ct_mover, await_held, []),
    Sup = on(B, supervisor, []),
    {error, {left, 1}} = call(B, holt_supervisor, drain, [Sup, #{timeout => 2000}]),
    ok = call(B, holt_ct_mover, release, []),
    ok = on(B, drain, []),
    at_rest(Nodes, [a]),
    ?assertEqual(2, on(A, call, [a, increment])),
    ok = on(B, unregister_name, [a, #{stop => true}]),
    ?assertEqual(2, call(A, persistent_term, get, [terminated])).

state_outlives_a_target_that_cannot_start(_Config) ->
    #{nodes := [A, B]} = cluster(2, #{distribution => local, redistribution => passive}),
    _ = start(A, a, #{in_init => fun() -> node() =:= A orelse exit(not_here) end}),
    ?assertEqual({error, {start_failed, not_here}}, on(A, move, [a, B])),
    ok = holt_test:kill(B),
    at_rest([A], [a]),
    ?assertEqual(1, on(A, call, [a, count])).

%% The processes of a module outside the application show that redistribution is under way.
processes_wait_for_the_application_of_a_new_node(_Config) ->
    #{nodes := [A]} = Cluster = cluster(1, #{}),
    Boot = fun() ->
        ok = application:load({application, shop, [{modules, [holt_ct_mover]}]}),
        application:start(shop)
    end,
    ok = call(A, Boot),
    _ = [start(A, Name) || Name <- names(40)],
    Free = [erlang, apply, [fun holt_ct_mover:start_link/1, [#{name => free}]]],
    _ = [{ok, _} = on(A, register_name, [{free, N} | Free]) || N <- names(40)],
    B = holt_test:add_node(Cluster),
    ready([A, B]),
    Unmoved = fun() -> lists:usort([is_integer(N) || {N, _, _} <- plan(A)]) end,
    holt_ct:wait_until(fun() -> Unmoved() =:= [true] end, 30000),
    ?assertEqual([], [N || {N, _} <- call(B, holt_ct_mover, alive, []), N =/= free]),
    ok = call(B, Boot),
    holt_ct:wait_until(fun() -> plan(A) =:= [] end, 30000).

plan(Node) ->
    element(2, on(Node, rebalance, [plan])).

rebalance_plans_and_runs_at_a_rate(_Config) ->
    #{nodes := [A, B]} = cluster(2, #{distribution => local, redistribution => passive}),
    _ = [start(A, Name) || Name <- names(100)],
    {ok, Plan} = on(A, rebalance, [plan]),
    ?assertEqual([{A, B}], lists:usort([{From, To} || {_, From, To} <- Plan])),
    {Us, Some} = timer:tc(fun() -> on(A, rebalance, [run, #{max_moves => 3, rate => 10}]) end),
    ?assertMatch({ok, #{moved := [_, _, _], failed := []}}, Some),
    ?assert(Us >= 199000),
    ?assertMatch({ok, #{failed := []}}, on(A, rebalance, [run, #{rate => infinity}])),
    ?assertEqual({ok, []}, on(A, rebalance, [plan])),
    ok = on(A, drain, []),
    at_rest([B], names(100)),
    ?assertEqual(lists:duplicate(100, 1), on(B, multi_call, [all, count])).

%% The successor has registered its name, and is held in init/1 while a call arrives by that name.
supervised_child_has_its_state_before_a_via_call(_Config) ->
    Options = #{name => sup, ids => generated, handoff => true, distribution => local},
    Tree = [holt_registry:child_spec(#{name => reg}), holt_supervisor:child_spec(Options)],
    #{nodes := [A, B]} = holt_test:start_cluster(2, #{children => Tree}),
    Via = {via, holt_registry, {reg, a}},
    ok = call(B, holt_ct_mover, hold, [init]),
    call(A, fun() ->
        ok = holt_cluster:await_ready(sup, #{members => 2, timeout => 30000}),
        Start = {holt_ct_mover, start_link, [Via, #{name => a}]},
        {ok, Pid} = holt_supervisor:start_child(sup, #{start => Start}),
        1 = gen_server:call(Via, increment),
        spawn(holt_supervisor, move, [sup, Pid, B])
    end),
    call(B, fun() ->
        ok = holt_ct_mover:await_held(),
        Request = gen_server:send_request(Via, increment),
        ok = holt_ct_mover:release(),
        ?assertEqual({reply, 2}, gen_server:receive_response(Request, 30000)),
        #{state := running} = holt_supervisor:explain(sup, hd(running(sup))),
        ?assertEqual([{cast, holt}], gen_server:call(Via, seen))
    end).

running(Sup) ->
    holt_ct:wait_until(fun() -> maps:get(active, holt_supervisor:count_children(Sup)) > 0 end),
    [Pid || {_, Pid, _, _} <- holt_supervisor:which_children(Sup)].

heal_gives_the_winner_the_state_of_the_loser(_Config) ->
    #{nodes := [A, B, C] = Nodes} = cluster(3, #{}),
    _ = [start(A, Name) || Name <- names(20)],
    at_rest(Nodes, names(20)),
    ok = holt_test:partition([A, B], [C]),
    _ = [at_rest(Side, names(20)) || Side <- [[A, B], [C]]],
    _ = [start(Node, both) || Node <- [A, C]],
    _ = [on(Node, call, [Name, increment]) || Node <- [A, C], Name <- names(20)],
    ok = holt_test:heal(),
    at_rest(Nodes, [both | names(20)]),
    %% If the winner is moving, the state reaches it after the loser has exited.
    holt_ct:await_equal(2, fun() -> on(B, call, [both, count]) end),
    holt_ct:await_equal([3], fun() -> lists:usort([on(B, call, [N, count]) || N <- names(20)]) end).

static_quorum_stops_and_restarts_processes(_Config) ->
    #{nodes := [A, B, C] = Nodes} = cluster(3, #{distribution => {static_quorum, 2}}),
    _ = [start(A, Name) || Name <- names(20)],
    at_rest(Nodes, names(20)),
    IsEmpty = fun() -> {holt_ct_mover:alive(), holt:registered()} =:= {[], []} end,
    ok = holt_test:partition([A, B], [C]),
    at_rest([A, B], names(20)),
    ok = holt_test:cut(A, B),
    _ = [holt_ct:await(Node, IsEmpty) || Node <- Nodes],
    ?assertEqual({error, no_node_available}, on(C, register_name, [a, gen_event, start_link, []])),
    ?assertEqual({error, no_node_available}, on(C, register_name, [1, gen_event, start_link, []])),
    ok = holt_test:heal(),
    at_rest(Nodes, names(20)).

membership_changes_apply_to_all_parts(_Config) ->
    #{nodes := [A, B] = Nodes} = cluster(2, #{}),
    _ = [start(A, Name) || Name <- names(20)],
    ok = call(A, holt_cluster, set_members, [holt_default, Nodes]),
    ok = call(B, holt_cluster, leave, [holt_default]),
    at_rest([A], names(20)),
    ?assertEqual(lists:duplicate(20, 1), on(A, multi_call, [all, count])),
    ok = call(B, holt_cluster, join, [holt_default, A]),
    at_rest(Nodes, names(20)).

names(Count) ->
    lists:seq(1, Count).
