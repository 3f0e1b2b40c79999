%% SPDX-License-Identifier: Apache-2.0
%% @doc Tries the jobs on three real nodes.
-module(try_jobs).

-export([main/0]).
%% On the nodes
-export([serve/0, init/1]).

-define(WAIT_MS, 30000).
%% So many that each node gets some, whatever the nodes are called.
-define(JOBS, 48).

-spec main() -> no_return().
main() ->
    try
        run(),
        halt(0)
    catch
        Class:Reason:Stack ->
            io:format("~tp~n", [{Class, Reason, Stack}]),
            halt(1)
    end.

run() ->
    #{nodes := [A, B, _] = Nodes} = holt_test:start_cluster(3),
    [ok = holt_test:call(Node, ?MODULE, serve, []) || Node <- Nodes],
    Ready = [jobs, #{members => 3, timeout => ?WAIT_MS}],
    [ok = holt_test:call(Node, holt_cluster, await_ready, Ready) || Node <- Nodes],

    %% Asked for on one node, and again on another one.
    Pids = [Pid || Job <- lists:seq(1, ?JOBS), {ok, Pid} <- [on(A, start, [Job])]],
    Pids = [Pid || Job <- lists:seq(1, ?JOBS), {ok, Pid} <- [on(B, start, [Job])]],
    Sorted = lists:sort(Nodes),
    Sorted = lists:usort([node(Pid) || Pid <- Pids]),
    io:format("~b jobs run, each once, on three nodes~n", [?JOBS]),

    {Lost, [Next | _]} = on(A, where, [1]),
    [Other | _] = Nodes -- [Lost],
    Kept = [Pid || Pid <- Pids, node(Pid) =/= Lost],
    ok = holt_test:await_in_sync(jobs, ?WAIT_MS),
    ok = holt_test:kill(Lost),
    Left = Nodes -- [Lost],
    %% Until a node has noticed the loss, it still lists the jobs of the lost one.
    Running = fun(Node) -> length([Pid || {_, Pid} <- on(Node, all, []), node(Pid) =/= Lost]) end,
    await(fun() -> lists:map(Running, Left) =:= [?JOBS, ?JOBS] end),
    {Next, _} = on(Other, where, [1]),
    [] = Kept -- [Pid || {_, Pid} <- on(Other, all, [])],
    io:format("a node was killed, and its ~b jobs run on the others~n", [?JOBS - length(Kept)]),

    ok = holt_test:call(Next, holt_supervisor, stop, [jobs]),
    [Last] = Left -- [Next],
    All = lists:duplicate(?JOBS, Last),
    await(fun() -> [node(Pid) || {_, Pid} <- on(Last, all, [])] =:= All end),
    [ok = on(Last, stop, [Job]) || Job <- lists:seq(1, ?JOBS)],
    [] = on(Last, all, []),
    io:format("another one was stopped, and had handed over its own~n").

%% @doc What an application does: a supervisor with the jobs' one in it.
-spec serve() -> ok.
serve() ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, Top} = supervisor:start_link(?MODULE, []),
    true = unlink(Top),
    ok.

%% @private
-spec init([]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init([]) ->
    {ok, {#{}, [(jobs:child_spec())#{restart => transient}]}}.

on(Node, Function, Arguments) ->
    holt_test:call(Node, jobs, Function, Arguments).

await(Condition) ->
    await(Condition, erlang:monotonic_time(millisecond) + ?WAIT_MS).

await(Condition, Deadline) ->
    case Condition() of
        true ->
            ok;
        false ->
            erlang:monotonic_time(millisecond) < Deadline orelse error(never_came_true),
            receive
            after 5 -> await(Condition, Deadline)
            end
    end.
