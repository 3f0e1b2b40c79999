%% SPDX-License-Identifier: Apache-2.0
%% @doc Measures a join, idle cost and a crash in a cluster of 32 nodes.
%%
%% Each library gets its own cluster, so that all traffic and CPU time are its own.
-module(bench_scale).

%% On the conductor
-export([section/2]).
%% On a node
-export([fill/1, add_registries/1, connect/1, lost/3, usage/0]).

-define(INSTANCES, 20).
-define(FEW_NODES, 4).
-define(NAMES_EACH, 1000).
-define(ROUNDS_MAX, 3).
-define(SETTLE_MS, 10000).
%% A whole number of heartbeat intervals.
-define(IDLE_S, 8).
%% Spinning schedulers would take the CPUs from the other nodes.
-define(ARGS, [
    "+S", "1", "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none", "-connect_all", "false"
]).

-type cluster() :: [bench_nodes:bench_node()].
-type figures() :: #{atom() => number()}.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, AllRounds) ->
    Size = list_to_integer(os:getenv("NODES", "32")),
    bench_rows:title("scale", io_lib:format("~b nodes with 1,000 names each", [Size])),
    Rounds = min(AllRounds, ?ROUNDS_MAX),
    Peers = bench_peers:beside([pg, syn, group]),
    Previous = bench_nodes:previous(Setup),
    WithoutDefault = Setup#{args => ["-holt", "default", "false"]},
    Beside = Peers ++ [{previous, "previous build"}],
    Runs =
        [{few, idle_only(Setup, 1, Rounds)}, {many, idle_only(Setup, ?INSTANCES, Rounds)}] ++
            [{Who, measure(Setup, Who, Size, Rounds)} || Who <- [holt | [W || {W, _} <- Peers]]] ++
            [{no_default, measure(WithoutDefault, holt, Size, Rounds)}] ++
            [{previous, measure(Previous, holt, Size, Rounds)}],
    All = [
        maps:from_list([{Who, lists:nth(Round, Run)} || {Who, Run} <- Runs])
     || Round <- lists:seq(1, Rounds)
    ],
    Row = fun(What, Unit, Key, Who, Others, Goals) ->
        Figures = [maps:filtermap(fun(_, Of) -> figure(Key, Of) end, Round) || Round <- All],
        bench_rows:row(What, Unit, Who, Others, Goals, Figures)
    end,
    Few = {few, "holt, 4 nodes"},
    JoinGoals = #{syn => 1, pg => 2},
    Row("a node joins, until all have all names", time, join, holt, Beside, JoinGoals),
    Both = Peers ++ [{holt, "holt, default instance"}],
    Row("... with default: false", time, join, no_default, Both, #{syn => 0.9}),
    Row("a node is killed, until none has its names", time, crash, holt, Beside, #{}),
    Row("idle bytes per peer and second", bytes, sent, holt, [Few | Beside], #{few => 1.2}),
    Row("... 4 nodes, 20 registries", bytes, sent, many, [{few, "one registry"}], #{few => 1.2}),
    Row("idle CPU time per node and second", time, cpu, holt, Beside, #{}).

-spec figure(atom(), figures()) -> {true, number()} | false.
figure(Key, Figures) ->
    is_map_key(Key, Figures) andalso {true, map_get(Key, Figures)}.

-spec idle_only(bench_nodes:setup(), Instances :: Count, Count) -> [figures()] when
    Count :: pos_integer().
idle_only(Setup, Instances, Rounds) ->
    Cluster = grow(Setup, holt, ?FEW_NODES),
    [ok = bench_nodes:call(Node, ?MODULE, add_registries, [Instances - 1]) || Node <- Cluster],
    Idle = idle(Cluster, Rounds),
    lists:foreach(fun bench_nodes:kill/1, Cluster),
    Idle.

-spec grow(bench_nodes:setup(), bench_peers:contender(), pos_integer()) -> cluster().
grow(Setup, Who, Size) ->
    Grow = fun(_, Nodes) -> join(start(Setup, Who), Nodes) end,
    Cluster = lists:foldl(Grow, [], lists:seq(1, Size)),
    _ = converged(Cluster, Who),
    Cluster.

-spec measure(bench_nodes:setup(), bench_peers:contender(), Count, Count) -> [figures()] when
    Count :: pos_integer().
measure(Setup, Who, Size, Rounds) ->
    [Last | Rest] = Cluster = grow(Setup, Who, Size),
    Idle = idle(Cluster, Rounds),
    Replace = fun(Figures, Old) ->
        New = start(Setup, Who),
        Killed = bench_names:now_ns(),
        ok = bench_nodes:kill(Old),
        Loss = [Who, bench_nodes:name(Old), length(Rest) * ?NAMES_EACH],
        Crash = lists:max([bench_nodes:call(Node, ?MODULE, lost, Loss) || Node <- Rest]) - Killed,
        _ = converged(Rest, Who),
        timer:sleep(500),
        Connected = bench_names:now_ns(),
        {Figures#{crash => Crash, join => converged(join(New, Rest), Who) - Connected}, New}
    end,
    {All, Newest} = lists:mapfoldl(Replace, Last, Idle),
    lists:foreach(fun bench_nodes:kill/1, [Newest | Rest]),
    All.

-spec start(bench_nodes:setup(), bench_peers:contender()) -> bench_nodes:bench_node().
start(Setup, Who) ->
    Name = "n" ++ integer_to_list(erlang:unique_integer([positive])),
    Node = bench_nodes:start(Setup, Name, [Who], ?ARGS),
    ok = bench_nodes:call(Node, ?MODULE, fill, [Who]),
    Node.

-spec join(bench_nodes:bench_node(), cluster()) -> cluster().
join(New, Cluster) ->
    ok = bench_nodes:call(New, ?MODULE, connect, [[bench_nodes:name(Node) || Node <- Cluster]]),
    [New | Cluster].

%% Returns the time at which the last node had exactly the names of this cluster.
-spec converged(cluster(), bench_peers:contender()) -> integer().
converged(Cluster, Who) ->
    Names = length(Cluster) * ?NAMES_EACH,
    lists:max([bench_nodes:call(Node, bench_bulk, filled, [Who, Names]) || Node <- Cluster]).

-spec idle(cluster(), Rounds :: pos_integer()) -> [figures()].
idle(Cluster, Rounds) ->
    timer:sleep(?SETTLE_MS),
    [idle(Cluster) || _ <- lists:seq(1, Rounds)].

-spec idle(cluster()) -> figures().
idle(Cluster) ->
    Usage = fun() -> [bench_nodes:call(Node, ?MODULE, usage, []) || Node <- Cluster] end,
    Before = Usage(),
    timer:sleep(?IDLE_S * 1000),
    {Bytes, Cpu} = lists:unzip([
        {(B1 - B0) / (T1 - T0), (C1 - C0) / (T1 - T0)}
     || {{T0, B0, C0}, {T1, B1, C1}} <- lists:zip(Before, Usage())
    ]),
    Size = length(Cluster),
    #{sent => lists:sum(Bytes) / Size / (Size - 1), cpu => lists:sum(Cpu) / Size}.

-spec fill(bench_peers:contender()) -> ok.
fill(Who) ->
    ok = bench_names:own(?NAMES_EACH),
    bench_names:fill(Who, list_to_tuple([{node(), I} || I <- lists:seq(1, ?NAMES_EACH)])).

-spec add_registries(non_neg_integer()) -> ok.
add_registries(Count) ->
    Add = fun(I) ->
        Spec = holt_registry:child_spec(#{name => list_to_atom("idle_" ++ integer_to_list(I))}),
        {ok, _} = supervisor:start_child(kernel_safe_sup, Spec)
    end,
    lists:foreach(Add, lists:seq(1, Count)).

-spec connect([node()]) -> ok.
connect(Nodes) ->
    lists:foreach(fun(Node) -> true = net_kernel:connect_node(Node) end, Nodes).

%% @doc Returns the time at which this node has none of a lost node's names.
-spec lost(bench_peers:contender(), node(), Others :: pos_integer()) -> integer().
lost(Who, Node, Others) ->
    ok = bench_names:await(fun() -> bench_peers:has_lost(Who, {Node, 1}, Others) end, true),
    bench_names:now_ns().

%% @doc Returns the clock in seconds, the bytes sent to other nodes, and user CPU nanoseconds.
-spec usage() -> {float(), non_neg_integer(), non_neg_integer()}.
usage() ->
    Sent = [
        Bytes
     || {_, Port} <- erlang:system_info(dist_ctrl),
        {ok, [{_, Bytes}]} <- [inet:getstat(Port, [send_oct])]
    ],
    {bench_names:now_ns() / 1.0e9, lists:sum(Sent), element(1, statistics(runtime)) * 1000000}.
