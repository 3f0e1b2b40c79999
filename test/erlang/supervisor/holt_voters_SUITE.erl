%% SPDX-License-Identifier: Apache-2.0
%% @doc Majorities and forgetting on real nodes that are replaced under new names.
-module(holt_voters_SUITE).

-behaviour(holt_distribution).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4]).
-import(holt_ct, [wait_until/1]).

all() ->
    [
        joiners_inherit_the_absence_age,
        replacements_keep_the_majority,
        newcomers_give_a_minority_no_quorum,
        two_voters_are_warned_of_once,
        only_one_half_admits_a_newcomer,
        stopped_supervisor_has_no_members
    ].

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

two_voters_are_warned_of_once(_Config) ->
    #{nodes := [A, _]} = pair([one, two]),
    ok = holt_ct_log:record(A),
    Lines = fun() -> holt_ct_log:lines(A, "has only two voters") end,
    holt_ct:wait_until(fun() -> Lines() =/= [] end, 60000),
    Pair = lists:sort(call(A, holt_nif, members, [one])),
    ok = call(A, holt_quorum, warn_of_pair, [one, Pair]),
    ?assertMatch([_], Lines()).

%% A crash looks like this to the survivor, so its replacement restores the quorum only sometimes.
only_one_half_admits_a_newcomer(_Config) ->
    #{nodes := [A, B]} = Cluster = pair([one]),
    IsQuorate = fun(Node) -> call(Node, holt_nif, children_quorate, [one]) end,
    ok = holt_test:partition([A], [B]),
    wait_until(fun() -> not IsQuorate(A) andalso not IsQuorate(B) end),
    [C, D] = [holt_test:add_node(Cluster, #{children => []}) || _ <- [c, d]],
    ok = holt_test:partition([A, C], [B, D]),
    [{ok, _} = call(Node, ?MODULE, start_majority, [one]) || Node <- [C, D]],
    wait_until(fun() -> [length(call(N, holt_nif, members, [one])) || N <- [A, B]] =:= [2, 2] end),
    wait_until(fun() -> IsQuorate(A) orelse IsQuorate(B) end),
    ?assertEqual([false, true], lists:sort([IsQuorate(A), IsQuorate(B)])).

pair(Names) ->
    Options = #{distribution => uniform_quorum},
    Specs = [holt_supervisor:child_spec(Options#{name => Name}) || Name <- Names],
    #{nodes := Nodes} = Cluster = holt_test:start_cluster(2, #{children => Specs}),
    %% The cluster has formed when its first voter set has reached both nodes.
    Formed = #{members => 2, settle => 1000},
    [ok = call(Node, holt_cluster, await_ready, [Name, Formed]) || Node <- Nodes, Name <- Names],
    Cluster.

start_majority(Name) ->
    {ok, Pid} = holt_supervisor:start_link(#{name => Name, distribution => uniform_quorum}),
    true = unlink(Pid),
    {ok, Pid}.

%% A caller that is choosing a member may see its instance stop between two lookups.
stopped_supervisor_has_no_members(_Config) ->
    #{nodes := [A]} = holt_test:start_cluster(1),
    ?assertEqual([], call(A, holt_distribution, infos, [stopped, []])).

%% A member joins and leaves over and over, much faster than `forget_after_ms'.
joiners_inherit_the_absence_age(_Config) ->
    Map = child(holt_crdt, #{name => map, forget_after_ms => 3000, vector_interval_ms => 100}),
    #{nodes := [A, Dead, Joiner]} = holt_test:start_cluster(3),
    Start = fun(Node) -> {ok, _} = call(Node, supervisor, start_child, [kernel_sup, Map]) end,
    lists:foreach(Start, [A, Dead]),
    [ok = call(Dead, holt_crdt, put, [map, Key, 1]) || Key <- [deleted, kept]],
    wait_until(fun() -> call(A, holt_crdt, count, [map]) =:= 2 end),
    ok = holt_test:kill(Dead),
    ok = call(A, holt_crdt, delete, [map, deleted]),
    wait_until(fun() ->
        Start(Joiner),
        wait_until(fun() -> call(Joiner, holt_crdt, to_list, [map]) =:= [{kept, 1}] end),
        ok = holt_test:await_in_sync(map, 10000),
        ok = call(Joiner, supervisor, terminate_child, [kernel_sup, map]),
        ok = call(Joiner, supervisor, delete_child, [kernel_sup, map]),
        Known = call(A, holt_cluster, members, [map, all]),
        not lists:member({map, Dead}, [Member || #{member := Member} <- Known])
    end).

replacements_keep_the_majority(_Config) ->
    #{nodes := First} = Cluster = start_cluster(),
    Replace = fun(_, [Old | Rest]) ->
        ok = holt_test:kill(Old),
        New = holt_test:add_node(Cluster),
        await_ready(New),
        [?assertMatch({ok, _}, register_synced(Node, guarded, 5000)) || Node <- [New | Rest]],
        Rest ++ [New]
    end,
    [Last | Others] = Nodes = lists:foldl(Replace, First, lists:seq(1, 4)),
    Voters = lists:sort([{Node, present, true} || Node <- Nodes]),
    wait_until(fun() -> shown_to_strategy(Last) =:= Voters end),
    ok = holt_test:shutdown(Others),
    wait_until(fun() -> shown_to_strategy(Last) =:= [{Last, present, true}] end),
    ?assertMatch({ok, _}, register_synced(Last, guarded, 5000)).

newcomers_give_a_minority_no_quorum(_Config) ->
    #{nodes := [A | Dead]} = Cluster = start_cluster(),
    lists:foreach(fun holt_test:kill/1, Dead),
    [New | _] = Nodes = [holt_test:add_node(Cluster), holt_test:add_node(Cluster), A],
    Shown = [{absent, true}, {absent, true}, {present, false}, {present, false}, {present, true}],
    [
        begin
            [ok = ready(Node, Name, #{members => 3}) || Name <- [guarded, plain]],
            ?assertEqual({error, no_quorum}, register_synced(Node, guarded, 100)),
            ?assertEqual({error, timeout}, register_synced(Node, plain, 100)),
            {error, timeout} = ready(Node, plain, #{quorum => majority, timeout => 100}),
            wait_until(fun() ->
                lists:sort([{S, Voter} || {_, S, Voter} <- shown_to_strategy(Node)]) =:= Shown
            end)
        end
     || Node <- Nodes
    ],
    %% With most members present, a registration waits for votes, but only for its own timeout.
    ?assertMatch([Ms] when Ms =< 10, call(A, ?MODULE, waits_for_votes, [guarded, 10])),
    [ok = call(New, holt_cluster, evict, [Name, absent]) || Name <- [guarded, sup]],
    [ok = call(A, holt_cluster, evict, [plain, Node]) || Node <- Dead],
    lists:foreach(fun await_ready/1, Nodes),
    ?assertMatch({ok, _}, register_synced(A, guarded, 5000)).

%% Returns the timeout of each wait for votes in a registration that is refused.
waits_for_votes(Name, Timeout) ->
    Options = #{sync => quorum, timeout => Timeout},
    1 = erlang:trace_pattern({holt_replica, await_ready, 3}, true, []),
    Self = self(),
    {Pid, Monitor} = spawn_monitor(fun() ->
        1 = erlang:trace(self(), true, [call, {tracer, Self}]),
        exit(holt_registry:register(Name, key, value, Options))
    end),
    receive
        {'DOWN', Monitor, process, Pid, Result} -> ?assertEqual({error, no_quorum}, Result)
    end,
    1 = erlang:trace_pattern({holt_replica, await_ready, 3}, false, []),
    Delivered = erlang:trace_delivered(Pid),
    receive
        {trace_delivered, Pid, Delivered} -> ok
    end,
    {messages, Messages} = process_info(self(), messages),
    [Ms || {trace, _, call, {holt_replica, await_ready, [_, _, Ms]}} <- Messages].

%% A strategy that reports what it is shown.
choose(_Spec, Members) -> {error, {shown, Members}}.

has_quorum(_Members) -> true.

shown_to_strategy(Node) ->
    Spec = #{id => child, start => {gen_event, start_link, []}},
    {error, {shown, Members}} = call(Node, holt_supervisor, start_child, [sup, Spec]),
    [{At, State, Voter} || #{member := {_, At}, state := State, voter := Voter} <- Members].

start_cluster() ->
    Children = [
        child(holt_registry, #{name => guarded, quorum => majority}),
        child(holt_registry, #{name => plain}),
        child(holt_supervisor, #{name => sup, distribution => ?MODULE})
    ],
    #{nodes := Nodes} = Cluster = holt_test:start_cluster(3, #{children => Children}),
    lists:foreach(fun await_ready/1, Nodes),
    Cluster.

child(Module, #{name := Name} = Options) ->
    #{id => Name, start => {Module, start_link, [Options]}, type => supervisor}.

await_ready(Node) ->
    [ok = ready(Node, Name, #{members => 3, quorum => majority}) || Name <- [guarded, plain, sup]].

ready(Node, Name, Options) ->
    call(Node, holt_cluster, await_ready, [Name, Options]).

register_synced(Node, Name, Timeout) ->
    Options = #{sync => quorum, timeout => Timeout},
    call(Node, holt_registry, register, [Name, erlang:unique_integer(), value, Options]).
