%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `moves': handoff of processes with 1 kB of state, beside Swarm.
-module(bench_moves).

-export([section/2]).
%% On a node
-export([open/0, fill/1, hand_off/1, count_arrival/0]).

-define(PROCESSES, 10000).
-define(CALLERS, 64).
%% Lets members find each other, and background replication finish.
-define(SETTLE_MS, 2000).

-type library() :: holt | swarm.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("moves", "every process of two nodes is handed off to the other node"),
    Others = bench_peers:beside([swarm]),
    Libraries = [holt | [Other || {Other, _} <- Others]],
    Times = bench_rows:rounds(min(Rounds, 3), Libraries, fun(Each) -> measure(Setup, Each) end),
    bench_rows:row("10k moves with 1 kB of state", time, holt, Others, #{}, Times).

-spec measure(bench_nodes:setup(), library()) -> integer().
measure(Setup, Library) ->
    [A, _] = Nodes = [bench_nodes:start(Setup, Letter, [Library], []) || Letter <- ["a", "b"]],
    ok = bench_nodes:connect(Nodes),
    _ = [ok = bench_nodes:call(Node, ?MODULE, open, []) || Node <- Nodes],
    timer:sleep(?SETTLE_MS),
    ok = bench_nodes:call(A, ?MODULE, fill, [Library]),
    timer:sleep(?SETTLE_MS),
    Ns = bench_nodes:call(A, ?MODULE, hand_off, [Library]),
    lists:foreach(fun bench_nodes:stop/1, Nodes),
    Ns.

%%--------------------------------------------------------------------
%% On a node

-spec open() -> ok.
open() ->
    persistent_term:put(?MODULE, counters:new(1, [write_concurrency])).

-spec fill(library()) -> ok.
fill(Library) ->
    in_parallel([{user, N} || N <- lists:seq(1, ?PROCESSES)], fun(Name) ->
        {ok, _} = call(Library, register_name, [Name, bench_worker, start_with_state, []])
    end).

%% @doc Has each node hand off all its processes, and returns the nanoseconds until the last
%% successor has its state.
-spec hand_off(library()) -> integer().
hand_off(Library) ->
    All = call(Library, registered, []),
    Move = fun(Name) ->
        true = lists:member(call(Library, handoff, [Name, bench_worker:state()]), [ok, finished])
    end,
    Start = bench_names:now_ns(),
    [{ok, ok}, {ok, ok}] = erpc:multicall([node() | nodes()], fun() ->
        in_parallel([Name || {Name, Pid} <- All, node(Pid) =:= node()], Move)
    end),
    ok = bench_names:await(fun arrivals/0, ?PROCESSES),
    bench_names:now_ns() - Start.

-spec count_arrival() -> ok.
count_arrival() ->
    counters:add(persistent_term:get(?MODULE), 1, 1).

-spec arrivals() -> non_neg_integer().
arrivals() ->
    Read = fun() -> counters:get(persistent_term:get(?MODULE), 1) end,
    lists:sum([erpc:call(Node, Read) || Node <- [node() | nodes()]]).

-spec call(library(), atom(), [term()]) -> term().
call(holt, Function, Arguments) -> apply(holt, Function, Arguments);
call(swarm, handoff, Arguments) -> apply('Elixir.Swarm.Tracker', handoff, Arguments);
call(swarm, Function, Arguments) -> apply('Elixir.Swarm', Function, Arguments).

-spec in_parallel([Name], fun((Name) -> term())) -> ok.
in_parallel(Names, Fun) ->
    Shares = maps:groups_from_list(fun(Name) -> erlang:phash2(Name, ?CALLERS) end, Names),
    Requests = [erpc:send_request(node(), lists, foreach, [Fun, S]) || S <- maps:values(Shares)],
    lists:foreach(fun erpc:receive_response/1, Requests).
