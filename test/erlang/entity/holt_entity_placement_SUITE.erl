%% SPDX-License-Identifier: Apache-2.0
%% @doc The map keeps every change when several nodes activate one entity at once, with each
%% placement that is not by hash.
-module(holt_entity_placement_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4]).
-import(holt_store_map_lag_SUITE, [cluster/2, add/2, async/1, result/1, wait_until/1]).

-define(E, holt_ct_entity).
-define(WAIT_MS, 30000).
-define(KINDS, [cast, stored_cast, alarm, call]).
-define(IDS, [1, 2, 3, 4]).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [local_placement] ++
        holt_ct:extended([
            random_placement_with_nodes_that_only_call,
            load_finds_a_save_that_only_a_joiner_has_copied,
            deploys_change_the_placement,
            killed_process_leaves_no_reservation,
            frozen_node_is_passed_over
        ]).

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

local_placement(_Config) ->
    [A, B, _] = Nodes = cluster(3, #{distribution => local}),
    [1 = add(Node, Node) || Node <- Nodes],
    ?assertEqual(Nodes, [host(Node, Node) || Node <- Nodes]),

    %% B's registry gets no names, so B finds the entity passive.
    Replica = holt_replica:process_name(?E),
    ok = holt_test:await_in_sync(?E, ?WAIT_MS),
    ok = call(B, sys, suspend, [Replica]),
    1 = add(A, unseen),
    ?assertExit(_, call(B, holt_entity, call, [?E, unseen, get, 300])),
    ok = call(B, sys, resume, [Replica]),
    ?assertEqual([2, A], [add(B, unseen), host(B, unseen)]),

    assert_kept(stop_clients(start_clients(Nodes)), Nodes).

random_placement_with_nodes_that_only_call(_Config) ->
    #{nodes := Hosts} = Cluster = start(2, uniform_random),
    CallOnly = holt_test:add_node(Cluster, #{env => [{holt, [{hosting, false}]}]}),
    WithoutType = holt_test:add_node(Cluster, #{}),
    ok = call(WithoutType, holt_entity, await_ready, [?E, #{members => 3, timeout => ?WAIT_MS}]),
    holt_store_map_lag_SUITE:stop_type(WithoutType),
    assert_kept(stop_clients(start_clients([CallOnly, WithoutType | Hosts])), Hosts).

%% A's map has not met the joiner, and so takes itself for the second node of each of B's saves.
load_finds_a_save_that_only_a_joiner_has_copied(_Config) ->
    #{nodes := [A, B]} = Cluster = start(2, local),
    1 = add(B, moving),
    holt_store_map_lag_SUITE:lag(A),
    _Joiner = holt_test:add_node(Cluster),
    2 = add(B, moving),
    ok = call(A, holt_entity, stop, [?E, moving]),
    Reading = async(fun() -> holt_store_map_lag_SUITE:count(A, moving) end),
    wait_until(fun() -> holt_store_map_lag_SUITE:runs_on(A, moving, A) end),
    ?assertExit(_, call(A, holt_entity, call, [?E, moving, get, 300])),
    holt_store_map_lag_SUITE:resume(A),
    ?assertEqual(2, result(Reading)).

deploys_change_the_placement(_Config) ->
    #{nodes := First} = Cluster = start(2, uniform),
    Replace = fun(Distribution, [{Old, OfOld} | Staying]) ->
        New = holt_test:add_node(Cluster, #{children => [type(Distribution)]}),
        await_hosts([New, Old | [Node || {Node, _} <- Staying]]),
        OfBoth = stop_clients(start_clients([New])) + stop_clients(OfOld),
        OfNew = start_clients([New]),
        ?assertEqual(0, conflicts(Old)),
        ok = holt_test:shutdown(Old),
        {OfBoth, Staying ++ [{New, OfNew}]}
    end,
    Running = [{Node, start_clients([Node])} || Node <- First],
    {Counts, Last} = lists:mapfoldl(Replace, Running, [local, local, ?MODULE, uniform, uniform]),
    {Nodes, Clients} = lists:unzip(Last),
    assert_kept(lists:sum(Counts) + stop_clients(lists:append(Clients)), Nodes).

killed_process_leaves_no_reservation(_Config) ->
    [A, B] = lists:sort(cluster(2, #{distribution => local})),
    Config = call(A, holt_entity_config, find, [?E]),
    Abandon = fun(Id) ->
        Die = fun() -> exit(self(), kill) end,
        {_, Monitor} = spawn_monitor(holt_entity_reservation, hold, [Config, Id, [], Die]),
        receive
            {'DOWN', Monitor, process, _, Reason} -> Reason
        end
    end,
    [killed, killed] = call(A, lists, map, [Abandon, [here, there]]),
    ?assertEqual([1, 1], [add(A, here), add(B, there)]).

frozen_node_is_passed_over(_Config) ->
    [A, B, C] = cluster(3, #{distribution => local}),
    1 = add(A, stored),
    ok = call(A, holt_entity, stop, [?E, stored]),
    ok = holt_test:freeze(C),
    ?assertEqual([2, B], [add(B, stored), host(B, stored)]),
    ok = holt_test:thaw(C).

%% A custom strategy on which the callers disagree.
choose(_Child, Members) ->
    Present = [Member || #{member := Member, state := present} <- Members],
    {ok, lists:nth(1 + erlang:phash2(node(), length(Present)), Present)}.

has_quorum(_Members) ->
    true.

%%--------------------------------------------------------------------
%% Clients

start_clients(Nodes) ->
    [{Node, call(Node, erlang, spawn, [?MODULE, client, [Id, 0]])} || Node <- Nodes, Id <- ?IDS].

%% Returns how many changes of each kind they have made.
stop_clients(Clients) ->
    lists:sum([call(Node, gen_server, call, [Pid, stop, 2 * ?WAIT_MS]) || {Node, Pid} <- Clients]).

client(Id, Count) ->
    [ok = change(Kind, Id) || Kind <- ?KINDS],
    receive
        {'$gen_call', From, stop} when Count >= 10 -> gen_server:reply(From, Count + 1)
    after 0 -> client(Id, Count + 1)
    end.

%% Each call passivates its entity, so the requests behind it activate it on all nodes at once.
change(cast, Id) ->
    holt_entity:cast(?E, Id, {add, cast});
change(stored_cast, Id) ->
    Cast = fun(_From, State) ->
        {reply, holt_entity:cast(?E, Id, {add, stored_cast}), increment(State)}
    end,
    holt_entity:call(?E, {sender, Id}, Cast, ?WAIT_MS);
change(alarm, Id) ->
    Set = fun(_From, State) -> {reply, ok, State, {alarm, os:system_time(), 5}} end,
    holt_entity:call(?E, Id, Set, ?WAIT_MS);
change(call, Id) ->
    Stop = fun(_From, State) -> {stop, normal, ok, increment(State)} end,
    holt_entity:call(?E, Id, Stop, ?WAIT_MS).

increment(State) ->
    State#{call => maps:get(call, State, 0) + 1}.

assert_kept(Changes, [Node | _] = Hosts) ->
    Count = fun
        (alarm, State) -> length(maps:get(fired, State, []));
        (Kind, State) -> maps:get(Kind, State, 0)
    end,
    wait_until(fun() ->
        States = [call(Node, holt_entity, call, [?E, Id, get, ?WAIT_MS]) || Id <- ?IDS],
        Kept = [{Kind, lists:sum([Count(Kind, State) || State <- States])} || Kind <- ?KINDS],
        Kept =:= [{Kind, Changes} || Kind <- ?KINDS] orelse {kept, Kept, 'of', Changes}
    end),
    ?assertEqual([0], lists:usort(lists:map(fun conflicts/1, Hosts))).

%%--------------------------------------------------------------------

start(Count, Distribution) ->
    Cluster = holt_test:start_cluster(Count, #{children => [type(Distribution)]}),
    await_hosts(map_get(nodes, Cluster)),
    Cluster.

type(Distribution) ->
    holt_entity:child_spec(?E, #{distribution => Distribution, settle_ms => 200}).

await_hosts(Nodes) ->
    [wait_until(fun() -> call(Node, holt_ct_types, are_able, [?E, Nodes]) end) || Node <- Nodes].

host(Asked, Id) ->
    node(call(Asked, holt_entity, whereis, [?E, Id])).

conflicts(Node) ->
    lists:sum([N || #{name := conflicts, value := N} <- call(Node, holt_metrics, collect, [])]).
