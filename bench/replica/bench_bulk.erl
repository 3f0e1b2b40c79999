%% SPDX-License-Identifier: Apache-2.0
%% @doc Many names: until other nodes have them, and what that costs.
-module(bench_bulk).

%% On the conductor
-export([bulk/2, join/2, fill_and_look/4]).
%% On a node
-export([connect/1, traffic/1, use/1, used/2, fill/2, filled/2]).

-define(NAMES, 100000).
%% Not one alone with all names: syn then takes longer for each the more it has.
-define(PROCESSES, 1000).
%% Those who are slow are given fewer names and rounds.
-define(FEW_NAMES, 2000).
-define(FEW_ROUNDS, 3).
-define(JOIN_TRIES, 10).

%%--------------------------------------------------------------------
%% Registered here, seen there

-spec bulk(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
bulk(Setup, Rounds) ->
    bench_rows:title("bulk", "registered on A by one caller, until all others have all of them"),
    Slow = [global, swarm, tracker],
    bulk(Setup, ["a", "b"], ?NAMES, ?NAMES, [pg, syn], Rounds),
    lists:foreach(
        fun({Letters, Names, Processes, Others, Count}) ->
            bulk(Setup, Letters, Names, Processes, Others, Count)
        end,
        bench_rows:if_full([
            {["a", "b"], ?NAMES, ?PROCESSES, [pg, syn], Rounds},
            {["a", "b", "c"], ?NAMES, ?NAMES, [pg, syn], Rounds},
            {["a", "b"], ?NAMES, ?NAMES, [horde], ?FEW_ROUNDS},
            {["a", "b"], ?FEW_NAMES, ?FEW_NAMES, Slow, ?FEW_ROUNDS}
        ])
    ).

bulk(Setup, Letters, Names, Processes, Others, Rounds) ->
    bench_nodes:with(Setup, Letters, Others, fun(Nodes, Contenders, Beside) ->
        Keys = bench_names:keys(tuple, Names),
        All = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
            bulk_once(Nodes, Contender, Keys, Processes)
        end),
        Case = io_lib:format("~s names, ~s processes, ~b nodes", [
            bench_rows:thousands(Names), bench_rows:thousands(Processes), length(Nodes)
        ]),
        [
            bench_rows:row(What, Unit, holt, Beside, Goals, bench_rows:part(Key, All))
         || {What, Unit, Key, Goals} <- [
                {Case, time, time, #{syn => 1 / 5}},
                {"... register on A, per name", time, calls, #{}},
                {"... sent by A to B, per name", bytes, sent, #{syn => 0.35}},
                {"... packets sent by A to B", count, packets, #{}},
                {"... processor time on A", time, cpu_a, #{}},
                {"... processor time on B", time, cpu_b, #{}}
                | memory_rows(Names)
            ]
        ]
    end).

%% That of a few names is lost in what else comes and goes.
memory_rows(Names) when Names < ?NAMES ->
    [];
memory_rows(_Names) ->
    [
        {"... memory on A, per name", bytes, memory_a, #{}},
        {"... memory on B, per name", bytes, memory_b, #{syn => 0.45}}
    ].

bulk_once([A, B | _] = Nodes, Contender, Keys, Processes) ->
    Names = tuple_size(Keys),
    [NodeA, NodeB] = [bench_nodes:name(Node) || Node <- [A, B]],
    ok = bench_nodes:call(A, bench_names, own, [Processes]),
    BeforeA = bench_nodes:call(A, ?MODULE, use, [NodeB]),
    BeforeB = bench_nodes:call(B, ?MODULE, use, [NodeA]),
    {Start, Filled, End} = fill_and_look(A, tl(Nodes), Contender, Keys),
    UsedA = bench_nodes:call(A, ?MODULE, used, [NodeB, BeforeA]),
    UsedB = bench_nodes:call(B, ?MODULE, used, [NodeA, BeforeB]),
    ok = bench_nodes:call(A, bench_names, disown, []),
    [ok = bench_nodes:call(Node, bench_names, await, [Contender, 0]) || Node <- tl(Nodes)],
    #{
        calls => (Filled - Start) / Names,
        time => End - Start,
        cpu_a => maps:get(cpu_ms, UsedA) * 1000000,
        cpu_b => maps:get(cpu_ms, UsedB) * 1000000,
        sent => maps:get(sent, UsedA) / Names,
        packets => maps:get(packets, UsedA),
        memory_a => maps:get(memory, UsedA) / Names,
        memory_b => maps:get(memory, UsedB) / Names
    }.

%% @doc Give the names on A: when was that begun, when was it done, and when had all of the
%% other nodes all of them?
-spec fill_and_look(Node, [Node], bench_peers:contender(), Keys :: tuple()) -> Times when
    Node :: bench_nodes:bench_node(),
    Times :: {Start :: integer(), Filled :: integer(), End :: integer()}.
fill_and_look(A, Others, Contender, Keys) ->
    Lookers = [looker(Node, Contender, tuple_size(Keys)) || Node <- Others],
    {Start, Filled} = bench_nodes:call(A, ?MODULE, fill, [Contender, Keys]),
    {Start, Filled, lists:max([looked(Looker) || Looker <- Lookers])}.

%% When does the node have all names?  Somebody asks, while somebody else registers.
looker(Node, Contender, Names) ->
    Self = self(),
    spawn_link(fun() ->
        Self ! {self(), bench_nodes:call(Node, ?MODULE, filled, [Contender, Names])}
    end).

looked(Looker) ->
    receive
        {Looker, Time} -> Time
    end.

%%--------------------------------------------------------------------
%% A node that has missed all of it

-spec join(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
join(Setup, Rounds) ->
    bench_rows:title("join", "a new node meets one with names, until it has all of them"),
    join(Setup, ?NAMES, [pg, syn, group], Rounds),
    join(Setup, ?FEW_NAMES, [horde, global, swarm, tracker], ?FEW_ROUNDS).

%% The new node has nothing but the contender: nobody else on A has anything to tell it.
join(Setup, Names, Others, Rounds) ->
    bench_nodes:with(Setup, ["a"], Others, fun([A], Contenders, Beside) ->
        ok = bench_nodes:call(A, bench_names, own, [Names]),
        Keys = bench_names:keys(tuple, Names),
        [ok = bench_nodes:call(A, bench_names, fill, [Each, Keys]) || Each <- Contenders],
        [ok = bench_nodes:call(A, bench_names, await, [Each, Names]) || Each <- Contenders],
        All = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
            join_once(Setup, A, Contender, Names, ?JOIN_TRIES)
        end),
        {Times, Sent} = {bench_rows:part(time, All), bench_rows:part(sent, All)},
        Case = [bench_rows:thousands(Names), " names"],
        bench_rows:row(Case, time, holt, Beside, #{syn => 1 / 4}, Times),
        bench_rows:row("... sent both ways, per name", bytes, holt, Beside, #{syn => 0.6}, Sent)
    end).

%% Group closes a connection that it finds busy. The count of bytes goes with it, so such a join
%% is repeated.
join_once(_Setup, _A, Contender, _Names, 0) ->
    error({connection_closed_in_each_join, Contender});
join_once(Setup, A, Contender, Names, Tries) ->
    B = bench_nodes:start(Setup, "b", [Contender], []),
    Looker = looker(B, Contender, Names),
    Start = bench_names:now_ns(),
    Socket = bench_nodes:call(A, ?MODULE, connect, [bench_nodes:name(B)]),
    End = looked(Looker),
    Traffic = bench_nodes:call(A, ?MODULE, traffic, [Socket]),
    bench_nodes:stop(B),
    case Traffic of
        closed ->
            io:format("~s closed the connection; repeating the join~n", [Contender]),
            join_once(Setup, A, Contender, Names, Tries - 1);
        Bytes ->
            #{time => End - Start, sent => Bytes / Names}
    end.

%%--------------------------------------------------------------------
%% On a node

%% @doc Connects to Node and returns the connection's socket.
-spec connect(node()) -> port() | closed.
connect(Node) ->
    true = net_kernel:connect_node(Node),
    proplists:get_value(Node, erlang:system_info(dist_ctrl), closed).

%% @doc The bytes that have passed a socket in both directions.
-spec traffic(port() | closed) -> non_neg_integer() | closed.
traffic(closed) ->
    closed;
traffic(Socket) ->
    case inet:getstat(Socket, [send_oct, recv_oct]) of
        {ok, [{_, Sent}, {_, Got}]} -> Sent + Got;
        {error, _} -> closed
    end.

%% @doc What this node has used so far: memory, processor time, and the bytes between it and Node.
-spec use(node()) -> map().
use(Node) ->
    Memory = memory(),
    maps:merge(Memory, work(Node)).

%% @doc The difference to what it had used then.  What it takes to look is left out.
-spec used(node(), map()) -> map().
used(Node, Before) ->
    Work = work(Node),
    maps:map(fun(Key, Now) -> Now - maps:get(Key, Before) end, maps:merge(Work, memory())).

work(Node) ->
    {Cpu, _} = statistics(runtime),
    {_, Port} = lists:keyfind(Node, 1, erlang:system_info(dist_ctrl)),
    {ok, Stat} = inet:getstat(Port, [send_oct, recv_oct, send_cnt]),
    [Sent, Got, Packets] = [element(2, One) || One <- Stat],
    #{cpu_ms => Cpu, sent => Sent, got => Got, packets => Packets}.

%% The owners of names have no garbage.
memory() ->
    [
        erlang:garbage_collect(Pid)
     || Pid <- processes(),
        {total_heap_size, Words} <- [erlang:process_info(Pid, total_heap_size)],
        Words > 1000
    ],
    #{memory => erlang:memory(total)}.

%% @doc Give all names; when was that begun, and when was it done?
-spec fill(bench_peers:contender(), Keys :: tuple()) -> {integer(), integer()}.
fill(Contender, Keys) ->
    Start = bench_names:now_ns(),
    ok = bench_names:fill(Contender, Keys),
    {Start, bench_names:now_ns()}.

%% @doc When has this node so many names?
-spec filled(bench_peers:contender(), Names :: pos_integer()) -> integer().
filled(Contender, Names) ->
    ok = bench_names:await(Contender, Names),
    bench_names:now_ns().
