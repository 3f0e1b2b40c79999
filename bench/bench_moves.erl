%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `moves': handoff of processes with 1 kB of state, beside Swarm.
-module(bench_moves).

-export([section/2]).
%% On a node
-export([open/2, fill/1, hand_off/1, join/1, count_arrival/0, arrivals/0]).

-define(PROCESSES, 20000).
-define(MOVES, 10000).
-define(CALLERS, 64).
%% The moves are over when no process has arrived for this long.
-define(QUIET_NS, 2000000000).
%% Lets members find each other, and background replication finish.
-define(SETTLE_MS, 2000).

-type library() :: holt | swarm.
-type trigger() :: request | join.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("moves", "10,000 processes with 1 kB of state move to another node"),
    Others = bench_peers:beside([swarm]),
    Libraries = [holt | [Other || {Other, _} <- Others]],
    Row = fun(What, Trigger) ->
        Measure = fun(Library) -> measure(Setup, Library, Trigger) end,
        Times = bench_rows:rounds(min(Rounds, 3), Libraries, Measure),
        bench_rows:row(What, time, holt, Others, #{swarm => 1 / 3}, Times)
    end,
    Row("on request", request),
    Row("on join", join).

-spec measure(bench_nodes:setup(), library(), trigger()) -> float().
measure(Setup, Library, Trigger) ->
    [A, B] = Nodes = [bench_nodes:start(Setup, Letter, [Library], []) || Letter <- ["a", "b"]],
    _ = Trigger =:= request andalso bench_nodes:connect(Nodes),
    _ = [ok = bench_nodes:call(Node, ?MODULE, open, [Library, Trigger]) || Node <- Nodes],
    timer:sleep(?SETTLE_MS),
    ok = bench_nodes:call(A, ?MODULE, fill, [Library]),
    timer:sleep(?SETTLE_MS),
    Start =
        case Trigger of
            request -> bench_nodes:call(A, ?MODULE, hand_off, [Library]);
            join -> bench_nodes:call(A, ?MODULE, join, [bench_nodes:name(B)])
        end,
    {Count, Last} = bench_nodes:call(B, ?MODULE, arrivals, []),
    lists:foreach(fun bench_nodes:stop/1, Nodes),
    (Last - Start) * ?MOVES / Count.

%%--------------------------------------------------------------------
%% On a node

-spec open(library(), trigger()) -> ok.
open(Library, Trigger) ->
    _ = Library =:= holt andalso start_instance(Trigger),
    persistent_term:put(?MODULE, atomics:new(2, [])).

-spec start_instance(trigger()) -> true.
start_instance(Trigger) ->
    Mode = map_get(Trigger, #{request => passive, join => active}),
    {ok, Pid} = holt_names:start_link(#{name => ?MODULE, handoff => true, redistribution => Mode}),
    unlink(Pid).

-spec fill(library()) -> ok.
fill(Library) ->
    in_parallel([{user, N} || N <- lists:seq(1, ?PROCESSES)], fun(Name) ->
        {ok, _} = call(Library, register_name, [Name, bench_worker, start_with_state, []])
    end).

%% @doc Hands off every process of this node, and returns the time at which that began.
-spec hand_off(library()) -> integer().
hand_off(Library) ->
    Names = [Name || {Name, Pid} <- call(Library, registered, []), node(Pid) =:= node()],
    Start = bench_names:now_ns(),
    ok = in_parallel(Names, fun(Name) ->
        true = lists:member(call(Library, handoff, [Name, bench_worker:state()]), [ok, finished])
    end),
    Start.

%% @doc Connects to a node, and returns the time at which the connection was up.
-spec join(node()) -> integer().
join(Node) ->
    true = net_kernel:connect_node(Node),
    bench_names:now_ns().

-spec count_arrival() -> ok.
count_arrival() ->
    Arrivals = persistent_term:get(?MODULE),
    ok = atomics:put(Arrivals, 2, bench_names:now_ns()),
    atomics:add(Arrivals, 1, 1).

%% @doc Waits until the moves are over, and returns their number and the time of the last.
-spec arrivals() -> {pos_integer(), integer()}.
arrivals() ->
    Get = fun(Index) -> atomics:get(persistent_term:get(?MODULE), Index) end,
    AreOver = fun() -> Get(1) > ?MOVES * 0.7 andalso bench_names:now_ns() > Get(2) + ?QUIET_NS end,
    ok = bench_names:await(fun() -> AreOver() orelse {arrived, Get(1)} end, true),
    {Get(1), Get(2)}.

-spec call(library(), atom(), [term()]) -> term().
call(holt, Function, Arguments) -> apply(holt_names, Function, [?MODULE | Arguments]);
call(swarm, handoff, Arguments) -> apply('Elixir.Swarm.Tracker', handoff, Arguments);
call(swarm, Function, Arguments) -> apply('Elixir.Swarm', Function, Arguments).

-spec in_parallel([Name], fun((Name) -> term())) -> ok.
in_parallel(Names, Fun) ->
    Shares = maps:groups_from_list(fun(Name) -> erlang:phash2(Name, ?CALLERS) end, Names),
    Requests = [erpc:send_request(node(), lists, foreach, [Fun, S]) || S <- maps:values(Shares)],
    lists:foreach(fun erpc:receive_response/1, Requests).
