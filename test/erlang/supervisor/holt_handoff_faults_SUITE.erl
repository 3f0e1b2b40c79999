%% SPDX-License-Identifier: Apache-2.0
%% @doc Moves of named processes while nodes are killed, partitioned or booting.
-module(holt_handoff_faults_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_handoff, [cluster/2, ready/1, start/2, on/3, at_rest/2, other/2]).
-import(holt_test, [call/4]).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [
        source_is_killed_at_each_step,
        target_is_killed_at_each_step,
        source_is_partitioned_at_each_step,
        target_is_partitioned_at_each_step,
        moves_reach_their_target_after_a_netsplit,
        five_nodes_boot_at_once
    ].

init_per_testcase(_Case, Config) ->
    Config.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

%% The state is lost with its source, unless the target has the record by then.
source_is_killed_at_each_step(_Config) ->
    at_each_step([0, 0, 1, 1], fun(Source, _Target, _Nodes) -> kill(Source) end).

%% The state is lost only once the successor runs.
target_is_killed_at_each_step(_Config) ->
    at_each_step([1, 1, 1, 0], fun(_Source, Target, _Nodes) -> kill(Target) end).

%% In init both sides start from the state in the record, and the heal adds up the two counts.
source_is_partitioned_at_each_step(_Config) ->
    at_each_step([1, 1, 2, 1], fun(Source, _Target, Nodes) -> isolate(Source, Nodes) end).

target_is_partitioned_at_each_step(_Config) ->
    at_each_step([1, 1, 2, 1], fun(_Source, Target, Nodes) -> isolate(Target, Nodes) end).

%% After a heal a target holds each child until its peers agree.  Active redistribution must not
%% send the child home meanwhile.
moves_reach_their_target_after_a_netsplit(_Config) ->
    #{nodes := [First | Others] = Nodes} = cluster(3, #{}),
    Names = lists:seq(1, 20),
    _ = [start(First, Name) || Name <- Names],
    at_rest(Nodes, Names),
    _ = isolate(First, Nodes),
    _ = [at_rest(Side, Names) || Side <- [[First], Others]],
    ok = holt_test:heal(),
    at_rest(Nodes, Names),
    Moves = [{Name, Target} || _ <- lists:seq(1, 10), Target <- Nodes, Name <- Names],
    Move = fun({Name, Target}) ->
        {ok, Pid} = holt:move(Name, Target),
        node(Pid) =/= Target
    end,
    ?assertEqual([], call(First, lists, filter, [Move, Moves])).

five_nodes_boot_at_once(_Config) ->
    #{nodes := Nodes} = holt_test:start_cluster(5, #{env => [{holt, [{default, false}]}]}),
    Names = lists:seq(1, 50),
    Start = fun(Name) ->
        Options = #{name => Name, in_init => fun() -> ok = holt:join(all, self()) end},
        {ok, _} = holt:whereis_or_register_name(Name, holt_ct_mover, start_link, [Options]),
        holt:call(Name, increment, 30000)
    end,
    Boot = fun() ->
        ok = application:stop(holt),
        ok = application:unset_env(holt, default),
        ok = application:start(holt),
        length(lists:map(Start, Names))
    end,
    ?assertEqual(lists:duplicate(5, {ok, 50}), erpc:multicall(Nodes, Boot, 120000)),
    at_rest(Nodes, Names),
    ?assertEqual([5], lists:usort([on(hd(Nodes), call, [Name, count]) || Name <- Names])).

%% A fault returns the nodes that it has killed and those that it has isolated.
kill(Node) ->
    ok = holt_test:kill(Node),
    {[Node], []}.

isolate(Node, Nodes) ->
    ok = holt_test:partition([Node], Nodes -- [Node]),
    {[], [Node]}.

at_each_step(Counts, Fault) ->
    #{nodes := First} = Cluster = cluster(3, #{handoff_ms => 30000}),
    Play = fun({Step, Count}, Survivors) ->
        Nodes = Survivors ++ [holt_test:add_node(Cluster) || length(Survivors) < 3],
        ready(Nodes),
        interrupt(Step, Count, Fault, Nodes)
    end,
    lists:foldl(Play, First, lists:zip([begin_handoff, die, init, end_handoff], Counts)).

interrupt(Step, Count, Fault, Nodes) ->
    Pid = start(hd(Nodes), Step),
    at_rest(Nodes, [Step]),
    {Source, Target} = {node(Pid), other(Nodes, Pid)},
    Held = maps:get(Step, #{begin_handoff => Source, die => Source}, Target),
    ok = call(Held, holt_ct_mover, hold, [Step]),
    _ = call(Source, erlang, spawn, [holt, move, [Step, Target]]),
    ok = call(Held, holt_ct_mover, await_held, []),
    _ = Step =:= end_handoff andalso at_rest(Nodes, [Step]),
    Sup = on(Source, supervisor, []),
    _ = [ok = call(Node, holt_replica, barrier, [Sup, 30000]) || Node <- Nodes],
    {Killed, Isolated} = Fault(Source, Target, Nodes),
    Survivors = Nodes -- Killed,
    Sides = [Survivors -- Isolated, Isolated] -- [[]],
    _ = [
        holt_ct:await(Node, fun() -> length(holt_placement:takers(Sup)) =:= length(Side) end)
     || Side <- Sides, Node <- Side
    ],
    _ = [call(Node, holt_ct_mover, release, []) || Node <- Survivors],
    _ = [at_rest(Side, [Step]) || Side <- Sides],
    ok = holt_test:heal(),
    at_rest(Survivors, [Step]),
    %% A winner that moves to the loser's node gets resolve_conflict after it has started there.
    Read = fun() -> on(hd(Survivors), call, [Step, count]) end,
    holt_ct:wait_until(fun() -> Read() >= Count orelse {Step, Read()} end, 30000),
    ?assertEqual({Step, Count}, {Step, Read()}),
    ok = on(hd(Survivors), unregister_name, [Step, #{stop => true}]),
    at_rest(Survivors, []),
    Survivors.
