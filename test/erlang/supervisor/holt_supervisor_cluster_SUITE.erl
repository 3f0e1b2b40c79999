%% SPDX-License-Identifier: Apache-2.0
%% @doc Supervisors on three nodes: who runs what when nodes die, are cut off, stop and come.
-module(holt_supervisor_cluster_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, groups/0, init_per_suite/1, end_per_suite/1]).
-export([init_per_group/2, end_per_group/2, init_per_testcase/2, end_per_testcase/2]).
-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4, exit_of/1]).
-import(holt_ct_child, [spec/1, spec/2]).
-import(holt_ct_cluster, [nodes_of/1, no_overlap/0, with_nodes/3, everywhere/2]).

%% So many children say something about their distribution.
-define(COUNT, 60).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [{group, shared}, {group, own}].

groups() ->
    [
        %% Three nodes for all of them; each case has a supervisor of its own on them.
        {shared, [], [
            children_are_on_all_nodes,
            any_node_may_be_asked,
            the_same_child_from_everywhere_starts_once,
            what_has_ended_is_not_started_again,
            what_ends_as_its_node_stops_has_ended,
            supervisor_is_stopped_and_its_children_move,
            member_is_drained,
            quarantined_child_keeps_nobody_from_being_drained,
            children_of_others_come_on_top_of_max_children,
            application_is_stopped_and_started,
            member_joins_and_nothing_moves,
            member_joins_and_children_move_to_it,
            supervisor_is_killed_and_its_children_run_once,
            cut_off_and_back_each_runs_once,
            loser_that_has_crashed_runs_when_the_winner_is_lost,
            few_stop_without_a_quorum,
            few_stop_when_a_module_says_so,
            generated_children_are_where_their_like_are,
            majority_is_that_of_the_list,
            member_leaves_and_is_back,
            who_is_not_in_the_list_runs_nothing,
            initial_children_run_once,
            strategies_of_elixir_are_known,
            members_have_their_share_by_weight,
            children_go_where_their_code_is,
            children_do_not_move_to_who_lacks_their_code,
            strategy_is_asked_when_a_member_goes,
            children_follow_labels,
            strategy_that_fails_keeps_no_child_down
        ]},
        %% Nodes of their own, which do not outlive it.
        {own, [], [
            node_is_killed_and_its_children_run_elsewhere
            | holt_ct:extended([first_in_line_has_all_at_once])
        ]}
    ].

init_per_suite(Config) ->
    Config.

end_per_suite(_Config) ->
    ok.

init_per_group(shared, Config) ->
    [{nodes, holt_ct:start_nodes(3, no_overlap())} | Config];
init_per_group(own, Config) ->
    Config.

end_per_group(shared, Config) ->
    holt_ct:stop_nodes(nodes_of(Config));
end_per_group(own, _Config) ->
    ok.

init_per_testcase(Case, Config) ->
    [{sup, Case} | Config].

end_per_testcase(Case, Config) ->
    everywhere(proplists:get_value(nodes, Config, []), fun() -> stop(Case) end).

%%--------------------------------------------------------------------
%% Starting

children_are_on_all_nodes(Config) ->
    {Sup, [A | _] = Nodes} = start_everywhere(Config, #{}),
    Pids = start_many(A, Sup, ?COUNT),
    ?assertEqual(lists:sort(Nodes), lists:usort([node(Pid) || Pid <- Pids])),
    await_running(Nodes, Sup, ?COUNT).

any_node_may_be_asked(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    [_, Second | _] = Pids = start_many(A, Sup, 20),
    await_running(Nodes, Sup, 20),
    Again = call(B, holt_supervisor, start_child, [Sup, spec(2)]),
    ?assertEqual({error, {already_started, Second}}, Again),
    ?assertEqual(ok, call(B, holt_supervisor, terminate_child, [Sup, 1])),
    ?assertEqual({error, not_found}, call(B, holt_supervisor, terminate_child, [Sup, 1])),
    _ = [ok = call(C, holt_supervisor, terminate_child, [Sup, Pid]) || Pid <- tl(Pids)],
    ?assertEqual({error, not_found}, call(C, holt_supervisor, terminate_child, [Sup, Second])),
    await_running(Nodes, Sup, 0),
    ?assertMatch({ok, _}, call(A, holt_supervisor, start_child, [{Sup, C}, spec(1)])),
    await_running(Nodes, Sup, 1),
    ?assertMatch([_], call(A, holt_supervisor, which_children, [{Sup, B}])).

the_same_child_from_everywhere_starts_once(Config) ->
    {Sup, Nodes} = start_everywhere(Config, #{}),
    Ids = lists:seq(1, 30),
    Start = fun() -> [holt_supervisor:start_child(Sup, spec(Id)) || Id <- Ids] end,
    Starters = [erpc:send_request(Node, Start) || Node <- Nodes],
    Answers = [erpc:receive_response(Starter, 60000) || Starter <- Starters],
    lists:foreach(
        fun(Id) ->
            Of = [lists:nth(Id, Answer) || Answer <- Answers],
            [Pid] = [P || {ok, P} <- Of],
            ?assertEqual([Pid, Pid], [P || {error, {already_started, P}} <- Of])
        end,
        Ids
    ),
    await_running(Nodes, Sup, 30).

%%--------------------------------------------------------------------
%% Ends

what_has_ended_is_not_started_again(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    Pids = [start(A, Sup, (spec(Id))#{restart => transient}) || Id <- lists:seq(1, ?COUNT)],
    await_running(Nodes, Sup, ?COUNT),
    {Of, Others} = lists:partition(fun(Pid) -> node(Pid) =:= C end, Pids),
    _ = [holt_ct_child:exit(Pid, normal) || Pid <- Of],
    await_running(Nodes, Sup, length(Others)),
    call(C, holt_supervisor, stop, [Sup]),
    await_running([A, B], Sup, length(Others)),
    ?assertEqual(lists:sort(Others), running(A, Sup)).

%% Its keeper is told to give it away before he hears that it has done its work.
what_ends_as_its_node_stops_has_ended(Config) ->
    {Sup, [A | _] = Nodes} = start_everywhere(Config, #{}),
    Pids = [start(A, Sup, (spec(Id))#{restart => transient}) || Id <- lists:seq(1, ?COUNT)],
    await_running(Nodes, Sup, ?COUNT),
    call(A, fun() ->
        lists:foreach(
            fun({_, Keeper, Pid}) ->
                true = erlang:suspend_process(Keeper),
                ok = holt_keeper:notify(Keeper, {admitted, move, stop}),
                ok = holt_ct_child:exit(Pid, normal),
                _ = exit_of(Pid),
                true = erlang:resume_process(Keeper)
            end,
            holt_keepers:all(Sup)
        )
    end),
    Left = [Pid || Pid <- Pids, node(Pid) =/= A],
    await_running(Nodes, Sup, length(Left)),
    ?assertEqual(lists:sort(Left), running(A, Sup)).

supervisor_is_stopped_and_its_children_move(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    Witness = call(A, fun holt_witness:start/0),
    %% They end slowly: none may be started elsewhere before.
    Pids = start_many(A, Sup, ?COUNT, #{end_ms => 50, witness => Witness}),
    await_running(Nodes, Sup, ?COUNT),
    Of = [Pid || Pid <- Pids, node(Pid) =:= C],
    ok = call(C, holt_supervisor, stop, [Sup]),
    await_running([A, B], Sup, ?COUNT),
    ?assertEqual([], (Pids -- Of) -- running(A, Sup)),
    ?assertEqual({?COUNT + length(Of), []}, seen(A, Witness)).

member_is_drained(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    Witness = call(A, fun holt_witness:start/0),
    %% Temporary children move, too.
    Temporary = (spec(t, #{witness => Witness}))#{restart => temporary},
    Others = start_many(A, Sup, ?COUNT, #{end_ms => 20, witness => Witness}),
    Pids = [start(A, Sup, Temporary) | Others],
    await_running(Nodes, Sup, ?COUNT + 1),
    Watchers = [holt_ct:exit_watch(B, Pid) || Pid <- Pids, node(Pid) =:= B],
    ?assertEqual(ok, call(B, holt_supervisor, drain, [Sup, #{timeout => 20000}])),
    ?assertEqual(
        [{shutdown, process_redistribution}],
        lists:usort([holt_ct:exit_reason(B, Watcher) || Watcher <- Watchers])
    ),
    await_running(Nodes, Sup, ?COUNT + 1),
    ?assertEqual([A, C], on_nodes(A, Sup)),
    %% It takes no new ones.
    _ = [start(B, Sup, spec({new, Id})) || Id <- lists:seq(1, 20)],
    ?assertEqual([A, C], on_nodes(A, Sup)),
    ?assertMatch({_, []}, seen(A, Witness)).

quarantined_child_keeps_nobody_from_being_drained(Config) ->
    Options = #{max_restarts => 0, quarantine_ms => infinity, vector_interval_ms => 100},
    {Sup, [A | _]} = start_everywhere(Config, Options),
    Pid = start(A, Sup, spec(1)),
    ok = holt_ct_child:exit(Pid, shutdown),
    Explain = fun(Node) -> call(Node, holt_supervisor, explain, [Sup, 1]) end,
    holt_ct:wait_until(fun() -> maps:get(state, Explain(A)) =:= quarantined end),
    Drain = fun(Node) ->
        ?assertEqual(ok, call(Node, holt_supervisor, drain, [Sup, #{timeout => 10000}])),
        #{state := quarantined, member := {_, Next}} = Explain(Node),
        Next
    end,
    Drain(Drain(node(Pid))).

children_of_others_come_on_top_of_max_children(Config) ->
    Options = #{distribution => local, max_children => 1},
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, Options),
    _ = [start(Node, Sup, spec(Node)) || Node <- Nodes],
    ok = call(C, holt_supervisor, stop, [Sup]),
    await_running([A, B], Sup, 3).

%% The supervisor's root is not of the application, and stays.
application_is_stopped_and_started(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    Witness = call(A, fun holt_witness:start/0),
    _ = start_many(A, Sup, ?COUNT, #{end_ms => 20, witness => Witness}),
    await_running(Nodes, Sup, ?COUNT),
    ok = call(C, application, stop, [holt]),
    await_running([A, B], Sup, ?COUNT),
    await_once(Nodes, ?COUNT),
    %% The peers answer late, and C must not take over their children in the meantime.
    Replica = holt_replica:process_name(Sup),
    _ = [ok = call(Node, sys, suspend, [Replica]) || Node <- [A, B]],
    _ = [call(Node, timer, apply_after, [500, sys, resume, [Replica]]) || Node <- [A, B]],
    ok = call(C, application, start, [holt]),
    await_said(C, Sup, #{weight => 1}, Nodes),
    await_running(Nodes, Sup, ?COUNT),
    _ = [start(A, Sup, spec({new, Id})) || Id <- lists:seq(1, ?COUNT)],
    ?assertEqual(lists:sort(Nodes), on_nodes(A, Sup)),
    ?assertMatch({_, []}, seen(A, Witness)).

%%--------------------------------------------------------------------
%% Joining

member_joins_and_nothing_moves(Config) ->
    {Sup, [B, C]} = start_on(tl(nodes_of(Config)), Config, #{}),
    A = hd(nodes_of(Config)),
    Pids = start_many(B, Sup, ?COUNT),
    await_running([B, C], Sup, ?COUNT),
    _ = start_sup(A, #{name => Sup}),
    await_running([A, B, C], Sup, ?COUNT),
    ok = holt_ct:await_ready([A, B, C], Sup),
    %% From now on it gets its share.
    New = [start(B, Sup, spec({new, Id})) || Id <- lists:seq(1, ?COUNT)],
    ?assertEqual(lists:sort([A, B, C]), lists:usort([node(Pid) || Pid <- New])),
    ?assertEqual([], Pids -- running(A, Sup)).

member_joins_and_children_move_to_it(Config) ->
    [A, B, C] = nodes_of(Config),
    Sup = proplists:get_value(sup, Config),
    Options = #{name => Sup, redistribution => active},
    _ = [start_sup(Node, Options) || Node <- [B, C]],
    ok = holt_ct:await_ready([B, C], Sup),
    Witness = call(B, fun holt_witness:start/0),
    _ = start_many(B, Sup, ?COUNT, #{witness => Witness}),
    await_running([B, C], Sup, ?COUNT),
    _ = start_sup(A, Options),
    holt_ct:wait_until(fun() -> on_nodes(B, Sup) =:= lists:sort([A, B, C]) end, 20000),
    await_running([A, B, C], Sup, ?COUNT),
    ?assertMatch({_, []}, seen(B, Witness)).

%%--------------------------------------------------------------------
%% Crashes and cuts

%% The root process: all that it had ends, and is started again, there or elsewhere.
supervisor_is_killed_and_its_children_run_once(Config) ->
    {Sup, [A, B, _] = Nodes} = start_everywhere(Config, #{}),
    Witness = call(A, fun holt_witness:start/0),
    _ = start_many(A, Sup, ?COUNT, #{witness => Witness}),
    await_running(Nodes, Sup, ?COUNT),
    call(B, fun() -> holt_ct:kill(whereis(Sup)) end),
    _ = start_sup(B, #{name => Sup}),
    await_running(Nodes, Sup, ?COUNT),
    ?assertMatch({_, []}, seen(A, Witness)).

cut_off_and_back_each_runs_once(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    Pids = start_many(A, Sup, ?COUNT),
    await_running(Nodes, Sup, ?COUNT),
    _ = [ok = holt_test:cut(C, Node) || Node <- [A, B]],
    %% Each side has all of them, and one that the other one does not know.
    await_running_on([A, B], Sup, [A, B], ?COUNT),
    await_running_on([C], Sup, [C], ?COUNT),
    _ = start(A, Sup, spec(of_a)),
    _ = start(C, Sup, spec(of_c)),
    _ = [ok = holt_test:heal(C, Node) || Node <- [A, B]],
    await_running(Nodes, Sup, ?COUNT + 2),
    await_once(Nodes, ?COUNT + 2),
    %% Who was alone has evicted nobody.
    ?assertEqual([], [Pid || Pid <- Pids, node(Pid) =/= C] -- running(A, Sup)).

%% The keeper asks for a start while the winner has the record, and reads it when that is lost.
loser_that_has_crashed_runs_when_the_winner_is_lost(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    [Id | _] = [N || {N, Pid} <- lists:enumerate(start_many(A, Sup, ?COUNT)), node(Pid) =/= C],
    await_running(Nodes, Sup, ?COUNT),
    Cut = fun() -> [ok = holt_test:cut(C, Node) || Node <- [A, B]] end,
    Heal = fun() -> [ok = holt_test:heal(C, Node) || Node <- [A, B]] end,
    IsOwner = fun() -> element(1, call(C, holt_nif, child_get, [Sup, Id])) =:= here end,
    Copies = fun() -> call(C, holt_keepers, process, [Sup, Id]) end,
    Scheduler = {holt_children:process_name(Sup), C},
    _ = Cut(),
    await_running_on([C], Sup, [C], ?COUNT),
    {ok, Keeper} = call(C, holt_keepers, find, [Sup, Id]),
    ok = call(C, sys, suspend, [Scheduler]),
    _ = Heal(),
    holt_ct:await_equal(false, IsOwner),
    true = call(C, erlang, exit, [hd(Copies()), kill]),
    holt_ct:await_equal([], Copies),
    ok = call(C, sys, suspend, [Keeper]),
    ok = call(C, sys, resume, [Scheduler]),
    _Handled = call(C, sys, get_status, [Scheduler]),
    _ = Cut(),
    holt_ct:await_equal(true, IsOwner),
    ok = call(C, sys, resume, [Keeper]),
    await_running_on([C], Sup, [C], ?COUNT),
    _ = Heal(),
    await_once(Nodes, ?COUNT).

few_stop_without_a_quorum(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{distribution => uniform_quorum}),
    ok = call(A, holt_supervisor, wait_for_quorum, [Sup, 10000]),
    _ = start_many(A, Sup, ?COUNT),
    await_running(Nodes, Sup, ?COUNT),
    _ = [ok = holt_test:cut(C, Node) || Node <- [A, B]],
    await_running_on([A, B], Sup, [A, B], ?COUNT),
    holt_ct:wait_until(fun() -> alive(C) =:= 0 end, 20000),
    ?assertEqual({error, no_quorum}, call(C, holt_supervisor, start_child, [Sup, spec(new)])),
    ?assertEqual({error, timeout}, call(C, holt_supervisor, wait_for_quorum, [Sup, 10])),
    holt_ct:await_equal([], fun() -> running(C, Sup) end),
    _ = [ok = holt_test:heal(C, Node) || Node <- [A, B]],
    ?assertEqual(ok, call(C, holt_supervisor, wait_for_quorum, [Sup, 10000])),
    await_once(Nodes, ?COUNT).

few_stop_when_a_module_says_so(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{distribution => holt_ct_child}),
    _ = start_many(A, Sup, 10),
    await_running(Nodes, Sup, 10),
    Last = lists:last(lists:sort(Nodes)),
    ?assertEqual([Last], on_nodes(A, Sup)),
    _ = [ok = holt_test:cut(Last, Node) || Node <- Nodes, Node =/= Last],
    holt_ct:wait_until(fun() -> alive(Last) =:= 0 end, 20000),
    await_running_on(Nodes -- [Last], Sup, Nodes -- [Last], 10),
    _ = [ok = holt_test:heal(Last, Node) || Node <- [A, B, C], Node =/= Last],
    await_running(Nodes, Sup, 10),
    await_once(Nodes, 10).

generated_children_are_where_their_like_are(Config) ->
    {Sup, [A | _] = Nodes} = start_everywhere(Config, #{ids => generated}),
    Pids = [[start(Node, Sup, spec(Id)) || Node <- Nodes] || Id <- lists:seq(1, ?COUNT)],
    ?assertEqual([1], lists:usort([length(lists:usort([node(P) || P <- Like])) || Like <- Pids])),
    ?assertEqual(lists:sort(Nodes), on_nodes(A, Sup)).

%% Also of those who have never been seen.
majority_is_that_of_the_list(Config) ->
    [A, B, _] = Nodes = nodes_of(Config),
    Options = #{distribution => uniform_quorum, members => Nodes},
    {Sup, _} = start_on([A], Config, Options),
    ?assertEqual({error, no_quorum}, call(A, holt_supervisor, start_child, [Sup, spec(1)])),
    _ = start_sup(B, Options#{name => Sup}),
    ?assertEqual(ok, call(A, holt_supervisor, wait_for_quorum, [Sup, 10000])),
    _ = start(A, Sup, spec(1)),
    await_running([A, B], Sup, 1).

%%--------------------------------------------------------------------
%% Who is a member

member_leaves_and_is_back(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    Witness = call(A, fun holt_witness:start/0),
    _ = start_many(A, Sup, ?COUNT, #{end_ms => 20, witness => Witness}),
    await_running(Nodes, Sup, ?COUNT),
    ?assertEqual(ok, call(C, holt_cluster, leave, [Sup])),
    ?assertEqual(0, alive(C)),
    await_running([A, B], Sup, ?COUNT),
    ?assertEqual({error, no_quorum}, call(C, holt_supervisor, start_child, [Sup, spec(new)])),
    ?assertEqual(ok, call(C, holt_cluster, join, [Sup, A])),
    await_running(Nodes, Sup, ?COUNT),
    ?assertEqual(ok, call(C, holt_supervisor, wait_for_quorum, [Sup, 10000])),
    _ = [start(C, Sup, spec({new, Id})) || Id <- lists:seq(1, ?COUNT)],
    ?assertEqual(lists:sort(Nodes), on_nodes(A, Sup)),
    ?assertMatch({_, []}, seen(A, Witness)).

who_is_not_in_the_list_runs_nothing(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{}),
    _ = start_many(A, Sup, ?COUNT),
    await_running(Nodes, Sup, ?COUNT),
    ?assertEqual(ok, call(A, holt_cluster, set_members, [Sup, [A, B]])),
    await_running([A, B], Sup, ?COUNT),
    await_once(Nodes, ?COUNT),
    ?assertEqual(0, alive(C)),
    ?assertEqual(ok, call(A, holt_cluster, set_members, [Sup, auto])),
    await_running(Nodes, Sup, ?COUNT),
    await_once(Nodes, ?COUNT).

%%--------------------------------------------------------------------
%% Options

%% All members are started at once, each with the same children.
initial_children_run_once(Config) ->
    [A | _] = Nodes = nodes_of(Config),
    Sup = proplists:get_value(sup, Config),
    Options = #{name => Sup, children => [spec(Id) || Id <- lists:seq(1, 10)]},
    Start = fun() ->
        {ok, Root} = holt_supervisor:start_link(Options),
        true = unlink(Root)
    end,
    Starts = [erpc:send_request(Node, Start) || Node <- Nodes],
    ?assertEqual([true], lists:usort([erpc:receive_response(Started, 60000) || Started <- Starts])),
    await_running(Nodes, Sup, 10),
    await_once(Nodes, 10),
    ?assertMatch([_ | _], running(A, Sup)).

%% As Elixir's modules have it, of which these are none.
strategies_of_elixir_are_known(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{distribution_strategy => ?MODULE}),
    Pids = start_many(A, Sup, 10),
    ?assertEqual([B], lists:usort([node(Pid) || Pid <- Pids]) -- [A, C]),
    await_running(Nodes, Sup, 10).

choose_node(#{start := _}, Members) ->
    Alive = [Member || #{name := {_, _}, status := alive} = Member <- Members],
    [Second | _] = tl(lists:sort(fun(#{name := L}, #{name := R}) -> L =< R end, Alive)),
    {ok, Second}.

'has_quorum?'(Members) ->
    length(Members) =:= 3.

%%--------------------------------------------------------------------
%% Weights, labels, code

members_have_their_share_by_weight(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{attributes => #{labels => #{a => 1}}}),
    say(B, Sup, #{weight => 9}, Nodes),
    say(C, Sup, #{weight => 0}, Nodes),
    Pids = start_many(A, Sup, 300),
    ?assertEqual([A, B], on_nodes(A, Sup)),
    %% 270, give or take 5.
    ?assert(length([Pid || Pid <- Pids, node(Pid) =:= B]) > 230),
    ok = call(B, application, stop, [holt]),
    await_running_on([A, C], Sup, [A], 300),
    ok = call(B, application, start, [holt]),
    await_said(B, Sup, #{weight => 9, labels => #{a => 1}}, Nodes).

children_go_where_their_code_is(Config) ->
    {Sup, [A, B, C] = Nodes} = start_everywhere(Config, #{vector_interval_ms => 100}),
    Witness = call(A, fun holt_witness:start/0),
    _ = [load(Node, Sup) || Node <- [B, C]],
    _ = [start(A, Sup, spec_of(Sup, Id, #{witness => Witness})) || Id <- lists:seq(1, ?COUNT)],
    await_running_on(Nodes, Sup, [B, C], ?COUNT),
    ok = call(C, holt_supervisor, stop, [Sup]),
    await_running_on([A, B], Sup, [B], ?COUNT),
    ok = call(B, holt_supervisor, stop, [Sup]),
    await_waiting(A, Sup, 1, no_node_available),
    ?assertEqual(ok, call(A, holt_supervisor, terminate_child, [Sup, 1])),
    _ = start_sup(C, #{name => Sup, vector_interval_ms => 100}),
    await_running_on([A, C], Sup, [C], ?COUNT - 1),
    ?assertMatch({_, []}, seen(A, Witness)).

children_do_not_move_to_who_lacks_their_code(Config) ->
    [A, B, _] = nodes_of(Config),
    Options = #{redistribution => active, vector_interval_ms => 100},
    {Sup, _} = start_on([A], Config, Options),
    load(A, Sup),
    Bound = [start(A, Sup, spec_of(Sup, {bound, Id}, #{})) || Id <- lists:seq(1, ?COUNT)],
    _ = start_many(A, Sup, ?COUNT),
    _ = start_sup(B, Options#{name => Sup}),
    holt_ct:wait_until(fun() -> on_nodes(A, Sup) =:= [A, B] end, 20000),
    await_running([A, B], Sup, 2 * ?COUNT),
    ?assertEqual([], Bound -- running(A, Sup)).

strategy_is_asked_when_a_member_goes(Config) ->
    {Sup, [A, B, C] = Nodes} = start_by_labels(Config, #{}),
    _ = [say(Node, Sup, #{labels => #{takes => true}}, Nodes) || Node <- [B, C]],
    _ = start_many(A, Sup, ?COUNT),
    await_running_on(Nodes, Sup, [B, C], ?COUNT),
    ok = call(B, holt_supervisor, drain, [Sup, #{}]),
    await_running_on(Nodes, Sup, [C], ?COUNT),
    call(C, fun() -> holt_ct:kill(whereis(Sup)) end),
    await_waiting(A, Sup, 1, nobody_takes),
    say(B, Sup, #{weight => 1}, [A, B]),
    await_running_on([A, B], Sup, [B], ?COUNT),
    await_once(Nodes, ?COUNT),
    _ = start_sup(C, #{name => Sup}).

children_follow_labels(Config) ->
    {Sup, [A, B, C] = Nodes} = start_by_labels(Config, #{redistribution => active}),
    Witness = call(A, fun holt_witness:start/0),
    say(B, Sup, #{labels => #{takes => true}}, Nodes),
    _ = start_many(A, Sup, ?COUNT, #{witness => Witness}),
    say(B, Sup, #{labels => #{}}, Nodes),
    say(C, Sup, #{labels => #{takes => true}}, Nodes),
    await_running_on(Nodes, Sup, [C], ?COUNT),
    ?assertEqual({2 * ?COUNT, []}, seen(A, Witness)).

strategy_that_fails_keeps_no_child_down(Config) ->
    {Sup, [A, B, C] = Nodes} = start_by_labels(Config, #{}),
    say(C, Sup, #{labels => #{takes => true}}, Nodes),
    _ = start_many(A, Sup, 10),
    say(A, Sup, #{labels => #{takes => nonsense}}, Nodes),
    ok = call(C, holt_supervisor, stop, [Sup]),
    await_running([A, B], Sup, 10).

start_by_labels(Config, Options) ->
    start_everywhere(Config, Options#{
        distribution => holt_ct_labels, vector_interval_ms => 100, replica_restart_ms => 200
    }).

say(Node, Sup, Attributes, Nodes) ->
    ok = call(Node, holt_cluster, attributes, [Sup, Attributes]),
    await_said(Node, Sup, Attributes, Nodes).

await_said(Node, Sup, Attributes, Nodes) ->
    Knows = fun(At) ->
        Known = maps:get({Sup, Node}, call(At, holt_cluster, attributes, [Sup]), #{}),
        maps:with(maps:keys(Attributes), Known) =:= Attributes
    end,
    holt_ct:wait_until(fun() -> lists:all(Knows, Nodes) end, 20000).

await_waiting(Node, Sup, Id, Reason) ->
    Waits = fun() ->
        case call(Node, holt_supervisor, explain, [Sup, Id]) of
            #{state := waiting, reason := Reason} -> true;
            Other -> Other
        end
    end,
    holt_ct:wait_until(Waits, 20000).

%% A module that only some nodes have.
load(Node, Module) ->
    {ok, Tokens, _} = erl_scan:string("start_link(Options) -> holt_ct_child:start_link(Options)."),
    {ok, Function} = erl_parse:parse_form(Tokens),
    Forms = [{attribute, 1, module, Module}, {attribute, 1, export, [{start_link, 1}]}, Function],
    {ok, Module, Code} = compile:forms(Forms),
    {module, Module} = call(Node, code, load_binary, [Module, "", Code]).

spec_of(Module, Id, Options) ->
    #{id => Id, start => {Module, start_link, [Options#{id => Id}]}}.

%%--------------------------------------------------------------------
%% Nodes of their own

node_is_killed_and_its_children_run_elsewhere(Config) ->
    Sup = proplists:get_value(sup, Config),
    with_nodes(3, no_overlap(), fun([A, B, C] = Nodes) ->
        _ = [start_sup(Node, #{name => Sup}) || Node <- Nodes],
        ok = holt_ct:await_ready(Nodes, Sup),
        Witness = call(A, fun holt_witness:start/0),
        Pids = start_many(A, Sup, ?COUNT, #{witness => Witness}),
        Temporary = [
            start(A, Sup, (spec({temporary, Id}))#{restart => temporary})
         || Id <- lists:seq(1, ?COUNT)
        ],
        await_running(Nodes, Sup, 2 * ?COUNT),
        Lost = length([Pid || Pid <- Pids, node(Pid) =:= C]),
        LostTemporary = length([Pid || Pid <- Temporary, node(Pid) =:= C]),
        ok = holt_test:kill(C),
        await_running_on([A, B], Sup, [A, B], 2 * ?COUNT - LostTemporary),
        await_once([A, B], 2 * ?COUNT - LostTemporary),
        ?assertEqual({?COUNT + Lost, []}, seen(A, Witness)),
        ?assertEqual([A, B], on_nodes(A, Sup)),
        %% Whoever comes back does not bring them along.
        ok = holt_test:restart(C),
        call(C, fun() -> {ok, _} = application:ensure_all_started(holt) end),
        _ = start_sup(C, #{name => Sup}),
        await_running(Nodes, Sup, 2 * ?COUNT - LostTemporary),
        ?assertEqual({?COUNT + Lost, []}, seen(A, Witness))
    end).

%% To start them takes longer than the next one in line waits.
first_in_line_has_all_at_once(Config) ->
    Sup = proplists:get_value(sup, Config),
    with_nodes(3, no_overlap(), fun([A, B, C] = Nodes) ->
        Options = #{name => Sup, takeover_ms => 500},
        _ = start_sup(C, Options),
        Witness = call(A, fun holt_witness:start/0),
        Count = 40 * ?COUNT,
        call(C, fun() ->
            Specs = [spec(Id, #{init_ms => 90, witness => Witness}) || Id <- lists:seq(1, Count)],
            Starters = [
                spawn_monitor(fun() -> {ok, _} = holt_supervisor:start_child(Sup, Spec) end)
             || Spec <- Specs
            ],
            [normal = receive {'DOWN', Ref, _, _, Why} -> Why end || {_, Ref} <- Starters]
        end),
        _ = [start_sup(Node, Options) || Node <- [A, B]],
        await_running(Nodes, Sup, Count),
        ok = holt_ct:await_ready(Nodes, Sup),
        ok = holt_test:kill(C),
        await_running_on([A, B], Sup, [A, B], Count),
        ?assertEqual({2 * Count, []}, seen(A, Witness))
    end).

%%--------------------------------------------------------------------
%% Internal

%% Linked to nobody.
start_sup(Node, Options) ->
    call(Node, fun() ->
        {ok, Root} = holt_supervisor:start_link(Options#{settle_ms => 200}),
        true = unlink(Root),
        Root
    end).

start_everywhere(Config, Options) ->
    start_on(nodes_of(Config), Config, Options).

start_on(Nodes, Config, Options) ->
    Sup = proplists:get_value(sup, Config),
    _ = [start_sup(Node, Options#{name => Sup}) || Node <- Nodes],
    ok = holt_ct:await_ready(Nodes, Sup),
    {Sup, Nodes}.

stop(Sup) ->
    _ = holt_nif:is_open(Sup) andalso holt_supervisor:stop(Sup),
    ok.

start(Node, Sup, Spec) ->
    {ok, Pid} = call(Node, holt_supervisor, start_child, [Sup, Spec]),
    Pid.

start_many(Node, Sup, Count) ->
    start_many(Node, Sup, Count, #{}).

start_many(Node, Sup, Count, Options) ->
    [start(Node, Sup, spec(Id, Options)) || Id <- lists:seq(1, Count)].

seen(Node, Witness) ->
    call(Node, holt_witness, seen, [Witness]).

running(Node, Sup) ->
    Children = call(Node, holt_supervisor, which_children, [Sup]),
    lists:sort([Pid || {_, Pid, _, _} <- Children, is_pid(Pid)]).

on_nodes(Node, Sup) ->
    lists:usort([node(Pid) || Pid <- running(Node, Sup)]).

%% All see so many, which run.
await_running(Nodes, Sup, Count) ->
    await_running_on(Nodes, Sup, Nodes, Count).

await_running_on(Nodes, Sup, Where, Count) ->
    holt_ct:wait_until(
        fun() ->
            Seen = [running(Node, Sup) || Node <- Nodes],
            [Pids | Others] = lists:usort(Seen),
            IsAlive = fun(Pid) -> call(node(Pid), erlang, is_process_alive, [Pid]) end,
            Others =:= [] andalso length(Pids) =:= Count andalso
                [] =:= lists:usort([node(Pid) || Pid <- Pids]) -- Where andalso
                lists:all(IsAlive, Pids) orelse [length(S) || S <- Seen]
        end,
        30000
    ).

%% No node runs more than what all see.
await_once(Nodes, Count) ->
    holt_ct:wait_until(
        fun() ->
            Alive = [alive(Node) || Node <- Nodes],
            lists:sum(Alive) =:= Count orelse Alive
        end,
        30000
    ).

alive(Node) ->
    length(call(Node, fun holt_ct_child:alive/0)).
