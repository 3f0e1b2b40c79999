%% SPDX-License-Identifier: Apache-2.0
%% @doc Shared by the suites of named processes.  They use the default instance.
-module(holt_ct_handoff).

-export([cluster/2, ready/1, start/2, start/3, on/3, at_rest/2, other/2]).

cluster(Count, Options) ->
    Cluster = holt_test:start_cluster(Count, #{
        env => [{holt, [{default, Options}]}], children => [holt_ct_mover:local_supervisor()]
    }),
    ok = ready(maps:get(nodes, Cluster)),
    Cluster.

ready(Nodes) ->
    Ready = [holt_default, #{members => length(Nodes), timeout => 30000}],
    lists:foreach(fun(N) -> ok = holt_test:call(N, holt_cluster, await_ready, Ready) end, Nodes).

%% Starts a process that has counted to one and is in the group `all'.
start(Node, Name) ->
    start(Node, Name, #{}).

start(Node, Name, Options) ->
    Start = {holt_ct_mover, maps:get(by, Options, start_link), [Options#{name => Name}]},
    {ok, Pid} = on(Node, register, [Name, Start, maps:with([shutdown, restart], Options)]),
    ok = on(Node, join, [all, Pid]),
    1 = on(Node, call, [Name, increment]),
    Pid.

on(Node, Function, Arguments) ->
    holt_test:call(Node, holt, Function, Arguments).

other(Nodes, Pid) ->
    hd(Nodes -- [node(Pid)]).

%% Waits until each name has one process, and all nodes agree on names, children and the group.
at_rest(Nodes, Names) ->
    View = fun() ->
        Children = holt_supervisor:which_children(holt:supervisor()),
        Lists = [holt:registered(), [{Id, Pid} || {Id, Pid, _, _} <- Children], holt:members(all)],
        lists:map(fun lists:sort/1, Lists)
    end,
    holt_ct:wait_until(
        fun() ->
            Alive = lists:sort([P || N <- Nodes, P <- holt_test:call(N, holt_ct_mover, alive, [])]),
            {Running, Pids} = lists:unzip(Alive),
            Views = lists:usort([holt_test:call(Node, View) || Node <- Nodes]),
            {Running, Views} =:= {lists:sort(Names), [[Alive, Alive, lists:sort(Pids)]]} orelse
                {Alive, Views}
        end,
        60000
    ).
