%% SPDX-License-Identifier: Apache-2.0
%% @doc An entity type as an instance: the functions for names, supervisors, members and metrics
%% take the type's name.  The suite uses only public functions.
%%
%% The cases use the same three nodes, and each starts the type afresh.  The hung handler has two
%% nodes of its own, and waits for its end while the other cases run.
-module(holt_entity_instance_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2]).
-import(holt_test, [call/2, call/4]).

-define(E, holt_ct_entity).
-define(WAIT_MS, 20000).
-define(HANDOFF_MS, 200).
-define(MOVED, {shutdown, process_redistribution}).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        names_list_the_active_entities,
        supervisor_lists_the_active_entities,
        explain_describes_an_active_entity,
        terminate_child_passivates,
        active_entity_is_not_deleted_or_restarted,
        unregister_name_with_stop_passivates,
        unregister_name_leaves_the_process_running,
        requests_by_name_reach_only_an_active_entity,
        move_keeps_the_state,
        drain_passivates_and_the_last_member_keeps_its_entities,
        nodes_with_entities_are_ready,
        max_active_holds_per_node,
        entity_is_in_its_groups_until_it_is_passivated,
        running_handler_replies_when_the_type_stops,
        terminate_tells_a_move_from_a_stop,
        loser_of_a_netsplit_exits_as_in_a_move,
        entity_does_not_descend_from_its_first_caller,
        type_recovers_when_its_instance_is_killed,
        entities_do_not_outlive_their_names,
        static_quorum_stops_a_minority,
        hung_handler_is_killed_when_the_type_stops
    ] ++
        holt_ct:extended([
            caller_sees_an_activation_and_a_stop_at_once,
            explain_shows_whether_a_majority_has_the_name,
            rebalance_brings_entities_to_their_hash_member,
            weight_zero_passivates_until_the_weight_is_positive,
            attributes_read_back_unchanged,
            member_leaves_and_joins,
            overview_and_metrics_count_per_node,
            local_distribution_uses_the_node_of_the_caller,
            random_distribution_ignores_the_id,
            custom_distribution_sees_the_id_and_the_labels,
            active_redistribution_follows_a_join,
            rebalance_is_a_move,
            holt_application_stops_and_starts,
            uniform_quorum_stops_a_minority
        ]).

init_per_suite(Config) ->
    [{hung, hang(cluster(2))}, {cluster, cluster(3)} | Config].

end_per_suite(Config) ->
    ok = holt_test:stop(map_get(cluster, proplists:get_value(hung, Config))),
    holt_test:stop(proplists:get_value(cluster, Config)).

end_per_testcase(_Case, Config) ->
    #{nodes := Nodes} = Cluster = proplists:get_value(cluster, Config),
    ok = holt_test:heal(Cluster),
    lists:foreach(fun stop_type/1, Nodes).

%%--------------------------------------------------------------------
%% Lookups

caller_sees_an_activation_and_a_stop_at_once(Config) ->
    Nodes = start(Config, #{}),
    Cycle = fun(Id) ->
        Pid = holt_entity:call(?E, Id, fun reply_self/2),
        ?assertEqual({Id, Pid}, {Id, holt_entity:whereis(?E, Id)}),
        ?assertEqual({Id, Pid}, {Id, holt_names:whereis_name(?E, Id)}),
        ok = holt_entity:stop(?E, Id),
        ?assertEqual({Id, undefined}, {Id, holt_entity:whereis(?E, Id)}),
        ?assertEqual({Id, undefined}, {Id, holt_names:whereis_name(?E, Id)}),
        node(Pid)
    end,
    [
        ?assertEqual(lists:sort(Nodes), lists:usort(call(Node, lists, map, [Cycle, Ids ++ Ids])))
     || Node <- Nodes, Ids <- [ids(60)]
    ].

names_list_the_active_entities(Config) ->
    [A, B, _] = Nodes = start(Config, #{}),
    [{Id, _} | Others] = Active = activate(Nodes, [7, <<"7">>, "7", #{a => 7.0} | ids(20)]),
    Via = fun(Name) -> {Name, holt_names:whereis_name({?E, Name})} end,
    ?assertEqual(Active, call(B, lists, map, [Via, keys(Active)])),
    ok = call(A, holt_entity, stop, [?E, Id]),
    await_active(Nodes, Others).

supervisor_lists_the_active_entities(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    [{Stopped, _} | Active] = activate(Nodes, ids(21)),
    ok = call(A, holt_entity, stop, [?E, Stopped]),
    Counts = #{specs => 20, active => 20, supervisors => 0, workers => 20},
    Check = fun(Node, Sup) ->
        List = fun() -> call(Node, holt_supervisor, which_children, [Sup]) end,
        await_equal(Active, fun() -> children(List()) end),
        await_equal(Counts, fun() -> call(Node, holt_supervisor, count_children, [Sup]) end),
        {Children, []} = call(Node, holt_supervisor, which_children, [Sup, 5000]),
        ?assertEqual(Active, children(Children))
    end,
    Sups = [?E, {?E, A}, call(A, holt_names, supervisor, [?E])],
    [Check(Node, Sup) || Node <- Nodes, Sup <- Sups].

explain_describes_an_active_entity(Config) ->
    Nodes = start(Config, #{}),
    [{Id, Pid}] = activate(Nodes, ids(1)),
    [Other, _] = Others = Nodes -- [node(Pid)],
    Explain = fun(Child) -> call(Other, holt_supervisor, explain, [?E, Child]) end,
    Check = fun(Child) ->
        wait_until(fun() -> is_map(Explain(Child)) end),
        #{member := {_, Node}, next := Next} = Found = Explain(Child),
        ?assertMatch(#{id := Id, pid := Pid, state := running, epoch := 1}, Found),
        ?assertMatch(#{supervisor := S, confirmed := C} when is_atom(S) and is_boolean(C), Found),
        ?assertEqual(node(Pid), Node),
        ?assertEqual(lists:sort(Others), lists:sort([At || {_, At} <- Next]))
    end,
    lists:foreach(Check, [Id, Pid, {via, holt_names, {?E, Id}}]),
    ok = call(Other, holt_entity, stop, [?E, Id]),
    [await_equal({error, not_found}, fun() -> Explain(Child) end) || Child <- [Id, Pid, unknown]].

explain_shows_whether_a_majority_has_the_name(Config) ->
    [A | Others] = Nodes = start(Config, #{distribution => local}),
    await_readiness(Nodes),
    Replica = holt_replica:process_name(?E),
    IsConfirmed = fun(Node, Id) -> map_get(confirmed, supervisor(Node, explain, [Id])) end,
    [ok = call(Node, sys, suspend, [Replica]) || Node <- Others],
    [{Id, _Pid}] = Active = activate_more(A, ids(1)),
    Early = IsConfirmed(A, Id),
    [ok = call(Node, sys, resume, [Replica]) || Node <- Others],
    ?assertNot(Early),
    await_active(Nodes, Active),
    [await_equal(true, fun() -> IsConfirmed(Node, Id) end) || Node <- Nodes].

%%--------------------------------------------------------------------
%% One entity

terminate_child_passivates(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    {ById, ByPid} = lists:split(10, Active = activate(Nodes, ids(20))),
    Terminate = fun(Id, Child) ->
        ?assertEqual(ok, holt_supervisor:terminate_child(?E, Child)),
        ?assertEqual(undefined, holt_entity:whereis(?E, Id))
    end,
    call(A, fun() -> [Terminate(Id, Id) || {Id, _} <- ById] end),
    call(A, fun() -> [Terminate(Id, Pid) || {Id, Pid} <- ByPid] end),
    await_exits(Active),
    await_active(Nodes, []),
    [{Id, Pid} | _] = Active,
    [
        await_equal({error, not_found}, fun() -> supervisor(A, terminate_child, [Child]) end)
     || Child <- [Id, Pid, unknown]
    ],
    assert_kept(A, Active).

active_entity_is_not_deleted_or_restarted(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    [{Id, _}] = Active = activate(Nodes, ids(1)),
    Functions = [delete_child, restart_child],
    [?assertEqual({error, running}, supervisor(Node, F, [Id])) || Node <- Nodes, F <- Functions],
    await_active(Nodes, Active),
    ok = call(A, holt_entity, stop, [?E, Id]),
    [await_equal({error, not_found}, fun() -> supervisor(A, F, [Id]) end) || F <- Functions],
    assert_kept(A, Active).

unregister_name_with_stop_passivates(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    Active = activate(Nodes, ids(12)),
    Unregister = fun(Id) ->
        ?assertEqual(ok, holt_names:unregister_name(?E, Id, #{stop => true})),
        ?assertEqual(undefined, holt_entity:whereis(?E, Id))
    end,
    call(A, lists, foreach, [Unregister, [unknown | keys(Active)]]),
    await_exits(Active),
    await_active(Nodes, []),
    assert_kept(A, Active).

unregister_name_leaves_the_process_running(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    Active = activate(Nodes, ids(12)),
    Members = fun() -> lists:sort(call(A, holt_names, members, [?E, room])) end,
    [ok = call(A, holt_names, join, [?E, room, Pid]) || {_, Pid} <- Active],
    await_equal(lists:sort([Pid || {_, Pid} <- Active]), Members),
    Unregister = fun(Id) ->
        ?assertError(badarg, holt_names:unregister_name(?E, Id, #{stop => maybe_not})),
        ?assertEqual(ok, holt_names:unregister_name(?E, Id)),
        ?assertEqual(undefined, holt_entity:whereis(?E, Id))
    end,
    call(A, lists, foreach, [Unregister, keys(Active)]),
    await_active(Nodes, []),
    await_equal([], Members),
    assert_kept(A, Active),
    ?assertEqual(Active, [Entity || {_, Pid} = Entity <- Active, is_alive(Pid)]).

requests_by_name_reach_only_an_active_entity(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    [{Id, Pid}] = activate(Nodes, ids(1)),
    Requests = fun() ->
        ok = holt_names:cast(?E, Id, {add, cast}),
        ok = holt_names:send(?E, Id, message),
        _ = holt_names:call(?E, Id, {add, call}),
        _ = holt_supervisor:call(?E, Id, {add, call}),
        _ = holt_supervisor:call(?E, Pid, {add, call}),
        gen_server:call({via, holt_names, {?E, Id}}, get)
    end,
    [
        ?assertEqual(#{n => 1, cast => N, message => N, call => 3 * N}, call(Node, Requests))
     || {N, Node} <- lists:enumerate(Nodes)
    ],
    ok = call(A, holt_entity, stop, [?E, Id]),
    await_active(Nodes, []),
    call(A, fun() ->
        ok = holt_names:cast(?E, Id, {add, cast}),
        ok = holt_names:send(?E, Id, message),
        ?assertExit({noproc, _}, holt_names:call(?E, Id, get)),
        ?assertExit({noproc, _}, holt_supervisor:call(?E, Id, get)),
        ?assertEqual(undefined, holt_entity:whereis(?E, Id)),
        ?assertEqual(#{n => 1, cast => 3, message => 3, call => 9}, holt_entity:call(?E, Id, get))
    end).

%%--------------------------------------------------------------------
%% Moves

move_keeps_the_state(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    Move = fun(Module, {Id, Pid}, Child) ->
        [To, _] = Nodes -- [node(Pid)],
        ?assertEqual({ok, Pid}, call(A, Module, move, [?E, Child, node(Pid)])),
        ?assertEqual(
            {error, {no_node_available, nobody@nowhere}},
            call(A, Module, move, [?E, Child, nobody@nowhere])
        ),
        Result = call(A, Module, move, [?E, Child, To]),
        case Result of
            {ok, New} -> ?assertEqual({To, [{Id, New}]}, {node(New), pids(A, [Id])});
            %% The entity was passivated, and has not started on the target.
            {error, not_found} -> ok
        end,
        await_exits([{Id, Pid}])
    end,
    [First, Second, Third] = Active = activate(Nodes, ids(3)),
    Move(holt_supervisor, First, element(1, First)),
    Move(holt_supervisor, Second, element(2, Second)),
    Move(holt_names, Third, element(1, Third)),
    assert_kept(A, Active),
    [
        ?assertEqual({error, not_found}, call(A, Module, move, [?E, unknown, A]))
     || Module <- [holt_supervisor, holt_names]
    ].

rebalance_brings_entities_to_their_hash_member(Config) ->
    Nodes = start(Config, #{}),
    [rebalance(Module, Nodes) || Module <- [holt_supervisor, holt_names]].

rebalance(Module, [A, _, C] = Nodes) ->
    Ids = ids(60),
    Homes = homes(Nodes, Ids),
    weigh(Nodes, C, 0),
    Active = activate(Nodes, Ids),
    weigh(Nodes, C, 1),
    Steps = [{Id, node(Pid), C} || {Id, Pid} <- Active, lists:member({Id, C}, Homes)],
    Plan = fun(Options) ->
        {ok, Planned} = call(A, Module, rebalance, [?E, plan, Options]),
        lists:sort(Planned)
    end,
    %% A step that passivates its entity may be reported as `not_found'.  The target may refuse a
    %% step, which then stays in the plan.
    Run = fun(Options, Count, Before) ->
        {ok, #{moved := Moved, failed := Failed}} = call(A, Module, rebalance, [?E, run, Options]),
        ?assertEqual(Count, length(Moved ++ Failed)),
        Done = Moved ++ [Step || {Step, not_found} <- Failed],
        ?assertEqual([], Done -- Before),
        await_equal(Before -- Done, fun() -> Plan(#{}) end),
        Before -- Done
    end,
    await_equal(Steps, fun() -> Plan(#{}) end),
    ?assertMatch([_, _], Plan(#{max_moves => 2})),
    await_active(Nodes, Active),
    _ = Run(#{max_moves => 2}, 2, Steps),
    await_equal([], fun() ->
        Left = Plan(#{}),
        Run(#{rate => infinity}, length(Left), Left)
    end),
    ?assertEqual({ok, []}, call(A, Module, rebalance, [?E, plan])),
    assert_kept(A, Active),
    ?assertEqual(Homes, where(A, Ids)),
    assert_undisturbed(A, [{Id, Pid} || {Id, Pid} <- Active, not lists:keymember(Id, 1, Steps)]),
    passivate(Nodes, Ids).

drain_passivates_and_the_last_member_keeps_its_entities(Config) ->
    [A, B, C] = Nodes = start(Config, #{}),
    Ids = ids(40),
    Drain = fun(Node, Left, Active, Fun) ->
        ?assertEqual(ok, call(Node, Fun)),
        ?assertEqual([], [Pid || {_, Pid} <- on(Node, Active), is_alive(Pid)]),
        await_weight(Nodes, Node, 0),
        assert_kept(Node, Active),
        assert_undisturbed(Node, Active -- on(Node, Active)),
        ?assertEqual(lists:sort(Left), hosts(Node, Ids)),
        pids(Node, Ids)
    end,
    OnTwo = Drain(A, [B, C], activate(Nodes, Ids), fun() -> holt_supervisor:drain(?E, #{}) end),
    OnOne = Drain(B, [C], OnTwo, fun() -> holt_names:drain(?E) end),
    ?assertEqual({error, {left, 40}}, supervisor(C, drain, [#{timeout => 100}])),
    ?assertEqual(ok, call(C, holt_names, drain, [?E])),
    await_weight(Nodes, C, 0),
    assert_undisturbed(A, OnOne),
    ?assertExit({no_node_available, _}, call(A, holt_entity, call, [?E, new, get, 200])),
    weigh(Nodes, A, 1),
    ?assertEqual([A], hosts(B, ids(10))).

%%--------------------------------------------------------------------
%% Members

weight_zero_passivates_until_the_weight_is_positive(Config) ->
    [A, B, C] = Nodes = start(Config, #{}),
    Ids = ids(40),
    Active = activate(Nodes, Ids),
    weigh(Nodes, C, 0),
    await_exits(on(C, Active)),
    assert_kept(C, Active),
    assert_undisturbed(A, Active -- on(C, Active)),
    [?assertEqual(lists:sort([A, B]), hosts(Node, Ids ++ ids(20))) || Node <- Nodes],
    weigh(Nodes, C, 2),
    ?assertEqual(lists:sort(Nodes), hosts(A, ids(60))),
    %% Redistribution is passive.
    ?assertEqual(lists:sort([A, B]), hosts(A, Ids)).

attributes_read_back_unchanged(Config) ->
    Initial = #{weight => 2, labels => #{zone => a}},
    [A, B, C] = Nodes = start(Config, #{attributes => Initial}),
    Await = fun(Expected) -> [await_equal(Expected, fun() -> attributes(N) end) || N <- Nodes] end,
    Await(#{A => Initial, B => Initial, C => Initial}),
    _ = activate(Nodes, ids(10)),
    Labels = #{<<"rack">> => {7, "b"}},
    ok = call(A, holt_cluster, attributes, [?E, #{weight => 5}]),
    ok = call(B, holt_cluster, attributes, [?E, #{labels => Labels}]),
    ok = call(C, holt_cluster, attributes, [?E, #{weight => 0, labels => #{}}]),
    Await(#{
        A => Initial#{weight := 5},
        B => Initial#{labels := Labels},
        C => #{weight => 0, labels => #{}}
    }).

member_leaves_and_joins(Config) ->
    [A, B, C] = Nodes = start(Config, #{}),
    Ids = ids(40),
    Active = activate(Nodes, Ids),
    ?assertEqual(ok, call(C, holt_cluster, leave, [?E])),
    ?assertEqual([], [Pid || {_, Pid} <- on(C, Active), is_alive(Pid)]),
    await_members([A, B]),
    await_members([C]),
    assert_kept(A, Active),
    assert_undisturbed(A, Active -- on(C, Active)),
    ?assertEqual(lists:sort([A, B]), hosts(B, Ids)),
    ?assertEqual(ok, call(C, holt_cluster, join, [?E, A])),
    await_members(Nodes),
    ready(Nodes),
    await_weight(Nodes, C, 1),
    assert_kept(C, Active),
    ?assertEqual(lists:sort(Nodes), hosts(A, ids(40))).

overview_and_metrics_count_per_node(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    Check = fun(Active) ->
        Counts = lists:sort([{Node, length(on(Node, Active))} || Node <- Nodes]),
        [await_equal(Count, fun() -> entities_active(Node) end) || {Node, Count} <- Counts],
        await_equal({length(Active), Counts}, fun() -> overview(A) end)
    end,
    Check([]),
    {Stopped, Kept} = lists:split(10, Active = activate(Nodes, ids(30))),
    Check(Active),
    call(A, fun() -> [ok = holt_entity:stop(?E, Id) || {Id, _} <- Stopped] end),
    Check(Kept).

nodes_with_entities_are_ready(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    _ = activate(Nodes, ids(10)),
    await_readiness(Nodes),
    ?assert(call(A, holt_cluster, is_ready, [])),
    ?assertEqual(
        {error, [{too_few_members, 3, 4}]}, call(A, holt_cluster, readiness, [#{members => 4}])
    ).

max_active_holds_per_node(Config) ->
    [A | _] = Nodes = start(Config, #{max_active => 3}),
    Used = call(A, lists, map, [fun count/1, ids(60)]),
    Latest = [lists:sublist(lists:reverse(on(Node, Used)), 3) || Node <- Nodes],
    await_active(Nodes, lists:sort(lists:append(Latest))),
    [await_equal(3, fun() -> entities_active(Node) end) || Node <- Nodes],
    assert_kept(A, Used).

%%--------------------------------------------------------------------
%% Distribution

local_distribution_uses_the_node_of_the_caller(Config) ->
    [A, B, _] = Nodes = start(Config, #{distribution => local}),
    Active = activate(Nodes, ids(10)),
    ?assertEqual(Active, on(A, Active)),
    assert_undisturbed(B, Active),
    passivate(Nodes, keys(Active)),
    ?assertEqual([B], hosts(B, keys(Active))),
    assert_kept(B, Active),
    [?assertEqual([Node], hosts(Node, ids(10))) || Node <- Nodes].

random_distribution_ignores_the_id(Config) ->
    [A | _] = Nodes = start(Config, #{distribution => uniform_random}),
    [Id] = ids(1),
    Cycle = fun(N) ->
        N = holt_entity:call(?E, Id, {add, n}),
        Pid = holt_entity:whereis(?E, Id),
        ok = holt_entity:stop(?E, Id),
        node(Pid)
    end,
    ?assertEqual(lists:sort(Nodes), lists:usort(call(A, lists, map, [Cycle, lists:seq(1, 60)]))).

custom_distribution_sees_the_id_and_the_labels(Config) ->
    [A, B, C] = Nodes = start(Config, #{distribution => ?MODULE}),
    Label = fun(Node, Zone) ->
        ok = call(Node, holt_cluster, attributes, [?E, #{labels => #{zone => Zone}}]),
        Labels = fun(Reader) -> map_get(labels, map_get(Node, attributes(Reader))) end,
        [await_equal(#{zone => Zone}, fun() -> Labels(Reader) end) || Reader <- Nodes]
    end,
    InZone = fun(Zone) -> [{Zone, Id} || Id <- ids(5)] end,
    Label(B, east),
    Label(C, west),
    [?assertEqual({[B], [C]}, {hosts(N, InZone(east)), hosts(N, InZone(west))}) || N <- Nodes],
    Refused = fun() -> holt_entity:call(?E, {north, 1}, get, 300) end,
    ?assertExit({{not_activated, {no_zone, north}}, _}, call(B, Refused)),
    Label(A, north),
    ?assertEqual([A], hosts(B, [{north, 1}])).

choose(#{id := {Zone, _}}, Members) ->
    case [M || #{member := M, state := present, labels := #{zone := Z}} <- Members, Z =:= Zone] of
        [Member | _] -> {ok, Member};
        [] -> {error, {no_zone, Zone}}
    end.

has_quorum(_Members) ->
    true.

active_redistribution_follows_a_join(Config) ->
    #{nodes := [A, B, C] = Nodes} = proplists:get_value(cluster, Config),
    Options = #{redistribution => active},
    start_types([A, B], Options),
    Ids = ids(40),
    Active = activate([A, B], Ids),
    start_type(C, Options),
    ready(Nodes),
    await_weight(Nodes, C, 1),
    wait_until(fun() -> lists:member(C, hosts(A, Ids)) end),
    await_equal({ok, []}, fun() -> supervisor(A, rebalance, [plan]) end),
    assert_kept(A, Active),
    Found = where(A, Ids),
    assert_undisturbed(A, [Entity || {Id, _} = Entity <- Active, not lists:member({Id, C}, Found)]),
    passivate(Nodes, Ids),
    ?assertEqual(Found, where(A, Ids)).

static_quorum_stops_a_minority(Config) ->
    minority_stops(start(Config, #{distribution => {static_quorum, 2}}), Config).

uniform_quorum_stops_a_minority(Config) ->
    Nodes = start(Config, #{distribution => uniform_quorum}),
    %% Readiness includes that each member has its vote.
    await_readiness(Nodes),
    minority_stops(Nodes, Config).

minority_stops([A, B, C] = Nodes, Config) ->
    Active = activate(Nodes, ids(30)),
    await_stored(Nodes, Active),
    [{Own, _} | _] = Lost = on(A, Active),
    [{Remote, _} | _] = Kept = Active -- Lost,
    Watcher = watch(element(2, hd(Lost))),
    ok = holt_test:partition([A], [B, C]),
    await_exits(Lost),
    ?assertEqual(shutdown, reason(Watcher)),
    ?assertEqual({error, timeout}, supervisor(A, wait_for_quorum, [0])),
    Failure = fun(Id) ->
        {'EXIT', {Why, _}} = call(A, fun() -> catch holt_entity:call(?E, Id, get, 100) end),
        Why
    end,
    [await_equal(no_node_available, fun() -> Failure(Id) end) || Id <- [Own, Remote, new]],
    assert_kept(B, Active),
    assert_undisturbed(B, Kept),
    ok = holt_test:heal(proplists:get_value(cluster, Config)),
    ready(Nodes),
    ?assertEqual(ok, supervisor(A, wait_for_quorum, [?WAIT_MS])),
    assert_kept(A, Active),
    wait_until(fun() -> lists:member(A, hosts(A, ids(10))) end).

%%--------------------------------------------------------------------
%% Groups

entity_is_in_its_groups_until_it_is_passivated(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    [{Id1, Pid1}, {Id2, Pid2}, {_, Pid3}] = activate(Nodes, ids(3)),
    Await = fun(Pids) ->
        Members = fun(Node) -> lists:sort(call(Node, holt_names, members, [?E, room])) end,
        [await_equal(lists:sort(Pids), fun() -> Members(Node) end) || Node <- Nodes]
    end,
    Join = fun(_From, State) -> {reply, holt_names:join(?E, room, self()), State} end,
    Remotely = fun(F, Pid) -> call(hd(Nodes -- [node(Pid)]), holt_names, F, [?E, room, Pid]) end,
    ?assertEqual(ok, call(A, holt_entity, call, [?E, Id1, Join])),
    ?assertEqual([ok, ok], [Remotely(join, Pid) || Pid <- [Pid2, Pid3]]),
    Await([Pid1, Pid2, Pid3]),
    ?assertEqual(ok, Remotely(leave, Pid3)),
    Await([Pid1, Pid2]),
    ok = call(A, holt_names, publish, [?E, room, news]),
    States = fun() -> call(A, holt_names, multi_call, [?E, room, get]) end,
    await_equal([#{n => 1, news => 1}, #{n => 1, news => 1}], States),
    ok = call(A, holt_entity, stop, [?E, Id1]),
    Await([Pid2]),
    ok = supervisor(A, terminate_child, [Id2]),
    Await([]),
    %% A new activation is in no group.
    Get = fun(Id) -> call(A, holt_entity, call, [?E, Id, get]) end,
    [?assertEqual(#{n => 1, news => 1}, Get(Id)) || Id <- [Id1, Id2]],
    ?assertEqual([], States()).

%%--------------------------------------------------------------------
%% Stops and crashes

running_handler_replies_when_the_type_stops(Config) ->
    [A, _, C] = Nodes = start(Config, #{}),
    [{Id, Pid}, Idle | _] = on(C, activate(Nodes, ids(60))),
    Caller = block(A, Id),
    Stopper = async(fun() -> stop_type(C) end),
    await_exits([Idle]),
    ?assert(is_alive(Pid)),
    continue = call(C, erlang, send, [Pid, continue]),
    ?assertEqual(finished, result(Caller)),
    ?assertEqual(ok, result(Stopper)),
    ?assertNot(is_alive(Pid)),
    ?assertEqual(#{n => 1, finished => true}, call(A, holt_entity, call, [?E, Id, get])).

hung_handler_is_killed_when_the_type_stops(Config) ->
    #{cluster := #{nodes := [A, _]}, entity := {_, Pid} = Entity} =
        #{caller := Caller, stopper := Stopper} = proplists:get_value(hung, Config),
    {Us, ok} = result(Stopper),
    ?assertNot(is_alive(Pid)),
    %% A `handoff_ms' below 5 s may count as 5 s.
    ?assert(Us div 1000 >= ?HANDOFF_MS + 5000 andalso Us div 1000 < 15000, Us),
    ?assertMatch({'EXIT', {{outcome_unknown, killed}, _}}, result(Caller)),
    assert_kept(A, [Entity]).

%% Begins to stop the type on a node that has a blocked handler.
hang(#{nodes := [A, B] = Nodes} = Cluster) ->
    start_types(Nodes, #{handoff_ms => ?HANDOFF_MS}),
    [{Id, _} = Entity | _] = on(B, activate(Nodes, ids(30))),
    Caller = block(A, Id),
    Stopper = async(fun() -> timer:tc(fun() -> stop_type(B) end) end),
    #{cluster => Cluster, entity => Entity, caller => Caller, stopper => Stopper}.

terminate_tells_a_move_from_a_stop(Config) ->
    [A, B, C] = Nodes = start(Config, #{distribution => local}),
    Reason = fun(Passivate) -> terminate_reason(C, Passivate) end,
    ?assertEqual({shutdown, stop}, Reason(fun(Id) -> call(A, holt_entity, stop, [?E, Id]) end)),
    ?assertEqual(shutdown, Reason(fun(Id) -> supervisor(A, terminate_child, [Id]) end)),
    Unregister = fun(Id) -> call(A, holt_names, unregister_name, [?E, Id, #{stop => true}]) end,
    ?assertEqual(shutdown, Reason(Unregister)),
    ?assertEqual(?MOVED, Reason(fun(Id) -> supervisor(A, move, [Id, B]) end)),
    ?assertEqual(?MOVED, Reason(fun(_Id) -> supervisor(C, drain, [#{}]) end)),
    await_weight(Nodes, C, 0),
    weigh(Nodes, C, 1),
    ?assertEqual(?MOVED, Reason(fun(Id) -> drain_before_reply(Nodes, C, Id) end)),
    weigh(Nodes, C, 1),
    ?assertEqual(?MOVED, terminate_reason(B, fun(_Id) -> call(B, holt_cluster, leave, [?E]) end)),
    ?assertEqual(shutdown, Reason(fun(_Id) -> stop_type(C) end)).

%% The entity owes a reply when it is told to go.  The exit of the later entity shows that it was.
drain_before_reply(Nodes, Node, Id) ->
    Defer = fun(From, State) -> {noreply, State#{from => From}} end,
    Answer = fun(#{from := From} = State) ->
        ok = gen_server:reply(From, done),
        {noreply, State}
    end,
    [{Id, Pid}, Later] = pids(Node, [Id | ids(1)]),
    _ = call(Node, erlang, spawn, [holt_entity, call, [?E, Id, Defer, ?WAIT_MS]]),
    wait_until(fun() -> is_map_key(from, call(Node, sys, get_state, [Pid])) end),
    weigh(Nodes, Node, 0),
    await_exits([Later]),
    call(Node, erlang, send, [Pid, Answer]).

%% Activates an entity on `Node', and returns what its `terminate/2' gets after the function.
terminate_reason(Node, Passivate) ->
    [{Id, Pid}] = pids(Node, ids(1)),
    Shows = fun(Member) -> call(Member, holt_entity, whereis, [?E, Id]) =:= Pid end,
    wait_until(fun() -> lists:all(Shows, maps:keys(attributes(Node))) end),
    Watcher = watch(Pid),
    _ = Passivate(Id),
    reason(Watcher).

%% Returns a process that keeps the argument of an entity's `terminate/2'.
watch(Pid) ->
    Keep = fun() ->
        Reason = receive {terminated, Why} -> Why end,
        receive {'$gen_call', From, reason} -> gen_server:reply(From, Reason) end
    end,
    Watcher = call(node(Pid), erlang, spawn, [Keep]),
    ok = call(node(Pid), gen_server, call, [Pid, {set, cache, Watcher}, ?WAIT_MS]),
    Watcher.

reason(Watcher) ->
    call(node(Watcher), gen_server, call, [Watcher, reason, ?WAIT_MS]).

rebalance_is_a_move(Config) ->
    Check = fun(Options, Rebalance) ->
        [A, _, C] = Nodes = start(Config, Options),
        [Id | _] = [Id || {Id, Home} <- homes(Nodes, ids(30)), Home =:= C],
        weigh(Nodes, C, 0),
        [{Id, Pid}] = activate(Nodes, [Id]),
        Watcher = watch(Pid),
        weigh(Nodes, C, 1),
        _ = Rebalance(A),
        ?assertEqual(?MOVED, reason(Watcher)),
        lists:foreach(fun stop_type/1, Nodes)
    end,
    Check(#{}, fun(Node) -> supervisor(Node, rebalance, [run]) end),
    Check(#{redistribution => active}, fun(_Node) -> by_itself end).

loser_of_a_netsplit_exits_as_in_a_move(Config) ->
    [A, B, C] = Nodes = start(Config, #{distribution => local}),
    [{Id, First}] = Active = activate(Nodes, ids(1)),
    await_stored(Nodes, Active),
    ok = holt_test:partition([A], [B, C]),
    await_equal(undefined, fun() -> call(B, holt_entity, whereis, [?E, Id]) end),
    [{Id, Second}] = pids(B, [Id]),
    Watchers = [{Pid, watch(Pid)} || Pid <- [First, Second]],
    ok = holt_test:heal(proplists:get_value(cluster, Config)),
    Reasons = fun() -> [reason(Watcher) || {Pid, Watcher} <- Watchers, not is_alive(Pid)] end,
    wait_until(fun() -> not (is_alive(First) andalso is_alive(Second)) end),
    ?assertEqual([?MOVED], Reasons()).

%% Tools look at `$initial_call' only in a process of proc_lib.
entity_does_not_descend_from_its_first_caller(Config) ->
    [A | _] = Nodes = start(Config, #{}),
    Describe = fun(_From, State) ->
        {reply, {node(), process_info(self(), [parent, initial_call])}, State}
    end,
    Activate = fun() -> {self(), [holt_entity:call(?E, Id, Describe) || Id <- ids(30)]} end,
    {Caller, Entities} = call(A, Activate),
    ?assertEqual(lists:sort(Nodes), lists:usort([Node || {Node, _} <- Entities])),
    Check = fun({Node, [{parent, Parent}, {initial_call, InitialCall}]}) ->
        ?assertNotEqual(Caller, Parent),
        ?assertEqual({proc_lib, init_p, 5}, InitialCall),
        wait_until(fun() -> not call(Node, erlang, is_process_alive, [Parent]) end)
    end,
    lists:foreach(Check, Entities).

type_recovers_when_its_instance_is_killed(Config) ->
    [A, _, C] = Nodes = start(Config, #{}),
    Active = activate(Nodes, ids(30)),
    Root = call(C, erlang, whereis, [?E]),
    true = call(C, erlang, exit, [Root, kill]),
    wait_until(fun() -> not lists:member(call(C, erlang, whereis, [?E]), [Root, undefined]) end),
    _ = call(C, sys, get_state, [?E]),
    assert_recovered(Nodes, C, Active),
    assert_undisturbed(A, Active -- on(C, Active)).

entities_do_not_outlive_their_names(Config) ->
    [A, _, C] = Nodes = start(Config, #{}),
    Active = activate(Nodes, ids(30)),
    ok = call(C, holt_registry, stop, [?E]),
    await_exits(on(C, Active)),
    assert_recovered(Nodes, C, Active),
    assert_undisturbed(A, Active -- on(C, Active)).

holt_application_stops_and_starts(Config) ->
    [A, B, C] = Nodes = start(Config, #{}),
    Active = activate(Nodes, ids(30)),
    Tree = call(C, erlang, whereis, ['holt.holt_ct_entity.entities']),
    ok = call(C, application, stop, [holt]),
    try
        ?assertEqual({error, [holt_not_running]}, call(C, holt_cluster, readiness, [])),
        await_exits(on(C, Active)),
        assert_kept(A, Active),
        ?assertEqual(lists:sort([A, B]), hosts(A, keys(Active) ++ ids(20)))
    after
        ok = call(C, application, start, [holt])
    end,
    await_weight([A, B], C, 1),
    ?assert(is_alive(Tree)),
    assert_recovered(Nodes, C, Active),
    assert_undisturbed(A, Active -- on(C, Active)).

%% Every node reaches the entities, and `Node' gets new ones.
assert_recovered(Nodes, Node, Active) ->
    ready(Nodes),
    await_readiness(Nodes),
    [assert_kept(Caller, Active) || Caller <- Nodes],
    [wait_until(fun() -> lists:member(Node, hosts(Caller, ids(10))) end) || Caller <- Nodes].

%% Returns once the entity is in a handler that waits for the message `continue'.
block(Node, Id) ->
    [{Id, Pid}] = pids(Node, [Id]),
    Handler = fun(_From, State) ->
        true = register(blocked_entity, self()),
        receive
            continue -> {reply, finished, State#{finished => true}}
        end
    end,
    Caller = async(fun() -> call(Node, holt_entity, call, [?E, Id, Handler, ?WAIT_MS]) end),
    await_equal(Pid, fun() -> call(node(Pid), erlang, whereis, [blocked_entity]) end),
    Caller.

async(Fun) ->
    spawn(fun() ->
        Result = (catch Fun()),
        receive
            {result, From} -> From ! {self(), Result}
        end
    end).

result(Pid) ->
    Pid ! {result, self()},
    receive
        {Pid, Result} -> Result
    after ?WAIT_MS -> error({no_result, Pid})
    end.

%%--------------------------------------------------------------------
%% Entities

ids(Count) ->
    Batch = erlang:unique_integer([positive]),
    [{Batch, N} || N <- lists:seq(1, Count)].

keys(Entities) ->
    [Id || {Id, _} <- Entities].

on(Node, Entities) ->
    [Entity || {_, Pid} = Entity <- Entities, node(Pid) =:= Node].

reply_self(_From, State) ->
    {reply, self(), State}.

%% Gives a new entity the state `#{n => 1}'.
count(Id) ->
    {Id, holt_entity:call(?E, Id, fun(_From, State) -> {reply, self(), State#{n => 1}} end)}.

%% Returns the sorted ids and pids, once they are the only ones that each node sees.
activate([Node | _] = Nodes, Ids) ->
    Active = activate_more(Node, Ids),
    await_active(Nodes, Active),
    Active.

activate_more(Node, Ids) ->
    lists:sort(call(Node, lists, map, [fun count/1, Ids])).

passivate([Node | _] = Nodes, Ids) ->
    call(Node, fun() -> [ok = holt_entity:stop(?E, Id) || Id <- Ids] end),
    await_active(Nodes, []).

%% Calls the entities from `Node', which activates the passive ones.
pids(Node, Ids) ->
    Ask = fun(Id) -> {Id, holt_entity:call(?E, Id, fun reply_self/2, ?WAIT_MS)} end,
    call(Node, lists, map, [Ask, Ids]).

where(Node, Ids) ->
    [{Id, node(Pid)} || {Id, Pid} <- pids(Node, Ids)].

hosts(Node, Ids) ->
    lists:usort([Host || {_, Host} <- where(Node, Ids)]).

%% Returns the nodes on which passive entities activate.
homes([Node | _] = Nodes, Ids) ->
    Homes = where(Node, Ids),
    passivate(Nodes, Ids),
    Homes.

children(Children) ->
    lists:sort([{Id, Pid} || {Id, Pid, worker, _Modules} <- Children]).

is_alive(Pid) ->
    call(node(Pid), erlang, is_process_alive, [Pid]).

await_active(Nodes, Active) ->
    Registered = fun(Node) -> lists:sort(call(Node, holt_names, registered, [?E])) end,
    [await_equal(Active, fun() -> Registered(Node) end) || Node <- Nodes].

await_exits([_ | _] = Entities) ->
    await_equal([], fun() -> [Entity || {_, Pid} = Entity <- Entities, is_alive(Pid)] end).

await_stored(Nodes, Entities) ->
    Peek = fun() -> lists:usort([holt_entity:peek(?E, Id) || {Id, _} <- Entities]) end,
    [await_equal([{ok, #{n => 1}}], fun() -> call(Node, Peek) end) || Node <- Nodes].

assert_kept(Node, Entities) ->
    Get = fun(Id) -> {Id, holt_entity:call(?E, Id, get, #{retry => true, timeout => ?WAIT_MS})} end,
    Ids = keys(Entities),
    ?assertEqual([{Id, #{n => 1}} || Id <- Ids], call(Node, lists, map, [Get, Ids])).

assert_undisturbed(Node, Entities) ->
    ?assertEqual(Entities, pids(Node, keys(Entities))).

%%--------------------------------------------------------------------
%% The instance

supervisor(Node, Function, Arguments) ->
    call(Node, holt_supervisor, Function, [?E | Arguments]).

attributes(Reader) ->
    All = call(Reader, holt_cluster, attributes, [?E]),
    maps:from_list([{Node, Attributes} || {{_, Node}, Attributes} <- maps:to_list(All)]).

weigh(Nodes, Node, Weight) ->
    ok = call(Node, holt_cluster, attributes, [?E, #{weight => Weight}]),
    await_weight(Nodes, Node, Weight).

await_weight(Nodes, Node, Weight) ->
    Read = fun(Reader) -> maps:with([weight], maps:get(Node, attributes(Reader), #{})) end,
    [await_equal(#{weight => Weight}, fun() -> Read(Reader) end) || Reader <- Nodes].

await_members(Nodes) ->
    Members = lists:sort([{?E, Node} || Node <- Nodes]),
    [await_equal(Members, fun() -> call(Node, holt_cluster, members, [?E]) end) || Node <- Nodes].

await_readiness(Nodes) ->
    Options = #{members => length(Nodes)},
    [await_equal(ok, fun() -> call(N, holt_cluster, readiness, [Options]) end) || N <- Nodes].

entities_active(Node) ->
    [Count] = [
        Value
     || #{name := entities_active, labels := #{name := ?E}, value := Value} <-
            call(Node, holt_metrics, collect, [])
    ],
    Count.

%% Returns the total and the counts per node from the type's table.
overview(Node) ->
    Text = call(Node, fun() ->
        true = group_leader(spawn_link(fun() -> capture([]) end), self()),
        ok = holt_cluster:overview(),
        io:request(group_leader(), captured)
    end),
    Heading = "holt_ct_entity \\(entity type\\):.* active (\\d+).*\n((?:.+\n)+)",
    {match, [Total, Table]} = re:run(Text, Heading, [{capture, all_but_first, binary}]),
    {match, Rows} = re:run(Table, "(\\S+@\\S+) +up +(\\d+)", [global, {capture, [1, 2], binary}]),
    Counts = [{binary_to_atom(Name), binary_to_integer(Count)} || [Name, Count] <- Rows],
    {binary_to_integer(Total), lists:sort(Counts)}.

capture(Text) ->
    receive
        {io_request, From, Ref, {put_chars, _Encoding, M, F, A}} ->
            From ! {io_reply, Ref, ok},
            capture([Text | apply(M, F, A)]);
        {io_request, From, Ref, {put_chars, _Encoding, Chars}} ->
            From ! {io_reply, Ref, ok},
            capture([Text, Chars]);
        {io_request, From, Ref, captured} ->
            From ! {io_reply, Ref, unicode:characters_to_binary(Text)}
    end.

%%--------------------------------------------------------------------
%% Nodes

%% Each node runs an empty supervisor, under which the cases start the type.
cluster(Size) ->
    Start = {supervisor, start_link, [{local, ?MODULE}, ?MODULE, []]},
    holt_test:start_cluster(Size, #{
        owner => none,
        children => [#{id => ?MODULE, start => Start, type => supervisor}],
        env => [{holt, [{default, false}]}],
        args => ["-kernel", "logger_level", "none"]
    }).

init([]) ->
    {ok, {#{}, []}}.

start(Config, Options) ->
    #{nodes := Nodes} = proplists:get_value(cluster, Config),
    start_types(Nodes, Options),
    Nodes.

start_types(Nodes, Options) ->
    [start_type(Node, Options) || Node <- Nodes],
    ready(Nodes),
    [await_equal(length(Nodes), fun() -> map_size(attributes(Node)) end) || Node <- Nodes].

start_type(Node, Options) ->
    Spec = holt_entity:child_spec(?E, Options#{settle_ms => 50}),
    {ok, _} = call(Node, supervisor, start_child, [?MODULE, Spec]).

stop_type(Node) ->
    _ = call(Node, supervisor, terminate_child, [?MODULE, ?E]),
    _ = call(Node, supervisor, delete_child, [?MODULE, ?E]),
    ok.

ready(Nodes) ->
    Options = #{members => length(Nodes), timeout => ?WAIT_MS},
    [ok = call(Node, holt_entity, await_ready, [?E, Options]) || Node <- Nodes].
