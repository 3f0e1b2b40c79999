%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `lifecycle': what move-safe calls cost, and how moves scale.
-module(bench_lifecycle).

-behaviour(gen_server).

-export([section/2, cluster/2]).
%% On a node
-export([boot/0, fill/2, calls/2, hosted/0, merged/0, sent_bytes/0, move_all/1, isolate/1]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(SIZES, [10000, 100000]).
-define(CALLERS, 64).
-define(STATE_BYTES, 100000).
-define(LARGE, 200).
-define(WAIT_MS, 240000).

-type nodes() :: [bench_nodes:bench_node()].

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("lifecycle", "processes of the default instance, in a running application"),
    ok = call_rows(Setup, Rounds),
    Times = bench_rows:rounds(min(Rounds, 3), ?SIZES, fun(Size) -> events(Setup, Size) end),
    [Small, Large] = ?SIZES,
    _ = [
        bench_rows:row(
            [What, ", per name of 100k"],
            time,
            Large,
            [{Small, "10k names"}],
            #{Small => 1.5},
            bench_rows:part(Key, Times)
        )
     || {Key, What} <- [{join, "a join"}, {heal, "a heal"}, {sigterm, "a SIGTERM"}]
    ],
    Bytes = [#{holt => bytes_per_move(Setup), state => ?STATE_BYTES}],
    What = "traffic of a move, five nodes",
    bench_rows:row(What, bytes, holt, [{state, "its state"}], #{state => 1.2}, Bytes).

-spec call_rows(bench_nodes:setup(), pos_integer()) -> ok.
call_rows(Setup, Rounds) ->
    [A, _] = Nodes = cluster(Setup, "ab"),
    ok = on(A, fill, [1, 0]),
    {[Home], [Other]} = lists:partition(fun(Node) -> on(Node, hosted, []) =:= 1 end, Nodes),
    _ = [
        bench_rows:row(
            What,
            time,
            holt,
            [{via, "a via call"}],
            Goals,
            bench_rows:rounds(4 * Rounds, [holt, via], fun(How) -> on(Node, calls, [How, N]) end)
        )
     || {What, Node, N, Goals} <- [
            {"holt:call, local", Home, 10000, #{}},
            {"holt:call, remote", Other, 500, #{via => 1.25}}
        ]
    ],
    lists:foreach(fun bench_nodes:stop/1, Nodes).

%% A third node joins, is cut off and returns, and then stops.
-spec events(bench_nodes:setup(), pos_integer()) -> #{join | heal | sigterm => float()}.
events(Setup, Size) ->
    [A, B] = Old = cluster(Setup, "ab"),
    [C] = cluster(Setup, "c"),
    All = [C | Old],
    ok = on(A, fill, [Size, 0]),
    Sum = fun(Function, Nodes) -> lists:sum([on(Node, Function, []) || Node <- Nodes]) end,
    Time = fun(Begin, IsDone) ->
        Start = bench_names:now_ns(),
        _ = Begin(),
        ok = await(IsDone, Start + ?WAIT_MS * 1000000),
        (bench_names:now_ns() - Start) / Size
    end,
    IsJoined = fun() -> Sum(hosted, [C]) > 0.32 * Size andalso Sum(hosted, All) =:= Size end,
    Join = Time(fun() -> connect(All) end, IsJoined),
    Split = fun() -> on(C, isolate, [[bench_nodes:name(Node) || Node <- Old]]) end,
    _ = Time(Split, fun() -> {Sum(hosted, Old), Sum(hosted, [C])} =:= {Size, Size} end),
    Cookie = bench_nodes:call(A, erlang, get_cookie, []),
    _ = [bench_nodes:call(C, erlang, set_cookie, [bench_nodes:name(Node), Cookie]) || Node <- Old],
    IsHealed = fun() -> Sum(merged, All) >= Size andalso IsJoined() end,
    Heal = Time(fun() -> connect(All) end, IsHealed),
    Term = fun() -> os:cmd("kill -TERM " ++ bench_nodes:os_pid(C)) end,
    Sigterm = Time(Term, fun() -> Sum(hosted, Old) =:= Size end),
    lists:foreach(fun bench_nodes:kill/1, [A, B]),
    #{join => Join, heal => Heal, sigterm => Sigterm}.

-spec bytes_per_move(bench_nodes:setup()) -> float().
bytes_per_move(Setup) ->
    [A | _] = Nodes = cluster(Setup, "defgh"),
    ok = on(A, fill, [?LARGE, ?STATE_BYTES]),
    Sent = fun() -> lists:sum([on(Node, sent_bytes, []) || Node <- Nodes]) end,
    Before = Sent(),
    ok = on(A, move_all, [?LARGE]),
    Bytes = (Sent() - Before) / ?LARGE,
    lists:foreach(fun bench_nodes:stop/1, Nodes),
    Bytes.

%% Each node gets a new name.
-spec cluster(bench_nodes:setup(), Letters :: string()) -> nodes().
cluster(Setup, Letters) ->
    Suffix = integer_to_list(erlang:unique_integer([positive])),
    Nodes = [bench_nodes:start(Setup, [Letter | Suffix], [holt], []) || Letter <- Letters],
    _ = [ok = on(Node, boot, []) || Node <- Nodes],
    ok = connect(Nodes),
    Ready = [holt_default, #{members => length(Nodes), timeout => ?WAIT_MS}],
    _ = [ok = bench_nodes:call(Node, holt_cluster, await_ready, Ready) || Node <- Nodes],
    Nodes.

-spec connect(nodes()) -> ok.
connect([]) ->
    ok;
connect([Node | Others]) ->
    Connect = fun(To) ->
        bench_nodes:call(Node, net_kernel, connect_node, [bench_nodes:name(To)])
    end,
    true = lists:all(Connect, Others),
    connect(Others).

-spec await(fun(() -> boolean()), DeadlineNs :: integer()) -> ok.
await(IsDone, Deadline) ->
    case IsDone() of
        true ->
            ok;
        false ->
            true = bench_names:now_ns() < Deadline,
            timer:sleep(20),
            await(IsDone, Deadline)
    end.

-spec on(bench_nodes:bench_node(), atom(), [term()]) -> term().
on(Node, Function, Arguments) ->
    bench_nodes:call(Node, ?MODULE, Function, Arguments).

%%--------------------------------------------------------------------
%% On a node

%% The counters are of running workers, and of merged states.
-spec boot() -> ok.
boot() ->
    ok = persistent_term:put(?MODULE, counters:new(2, [write_concurrency])),
    ok = application:load({application, bench_shop, [{modules, [?MODULE]}]}),
    application:start(bench_shop).

-spec fill(Count :: pos_integer(), Bytes :: non_neg_integer()) -> ok.
fill(Count, Bytes) ->
    Register = fun(First) ->
        Names = lists:seq(First, Count, ?CALLERS),
        _ = [{ok, _} = holt:register_name(Name, ?MODULE, start_link, [Bytes]) || Name <- Names],
        ok
    end,
    Firsts = lists:seq(1, min(Count, ?CALLERS)),
    Requests = [erpc:send_request(node(), erlang, apply, [Register, [First]]) || First <- Firsts],
    lists:foreach(fun erpc:receive_response/1, Requests).

%% @doc Returns the nanoseconds per call.
-spec calls(holt | via, Count :: pos_integer()) -> float().
calls(How, Count) ->
    Start = bench_names:now_ns(),
    ok = call(How, Count),
    (bench_names:now_ns() - Start) / Count.

-spec call(holt | via, non_neg_integer()) -> ok.
call(_How, 0) -> ok;
call(holt, Left) -> call(holt, Left - holt:call(1, one));
call(via, Left) -> call(via, Left - gen_server:call({via, holt, 1}, one)).

-spec hosted() -> integer().
hosted() -> counters:get(persistent_term:get(?MODULE), 1).

-spec merged() -> integer().
merged() -> counters:get(persistent_term:get(?MODULE), 2).

-spec sent_bytes() -> non_neg_integer().
sent_bytes() ->
    Ports = [Port || {_, Port} <- erlang:system_info(dist_ctrl)],
    lists:sum([Bytes || Port <- Ports, {ok, [{_, Bytes}]} <- [inet:getstat(Port, [send_oct])]]).

-spec move_all(Count :: pos_integer()) -> ok.
move_all(Count) ->
    Other = fun(Name) -> hd(nodes() -- [node(holt:whereis_name(Name))]) end,
    _ = [{ok, _} = holt:move(Name, Other(Name)) || Name <- lists:seq(1, Count)],
    ok.

-spec isolate([node()]) -> ok.
isolate(Nodes) ->
    _ = [erlang:set_cookie(Node, wrong) andalso disconnect_node(Node) || Node <- Nodes],
    ok.

-spec start_link(Bytes :: non_neg_integer()) -> gen_server:start_ret().
start_link(Bytes) ->
    gen_server:start_link(?MODULE, Bytes, []).

%% @private
-spec init(non_neg_integer()) -> {ok, binary()}.
init(Bytes) ->
    ok = counters:add(persistent_term:get(?MODULE), 1, 1),
    {ok, binary:copy(<<1>>, Bytes)}.

%% @private
-spec handle_call(one | {holt, begin_handoff}, gen_server:from(), binary()) ->
    {reply, term(), binary()}.
handle_call(one, _From, State) -> {reply, 1, State};
handle_call({holt, begin_handoff}, _From, State) -> {reply, {resume, State}, State}.

%% @private
-spec handle_cast({holt, end_handoff | resolve_conflict, binary()}, binary()) ->
    {noreply, binary()}.
handle_cast({holt, end_handoff, State}, _Initial) ->
    {noreply, State};
handle_cast({holt, resolve_conflict, _}, State) ->
    ok = counters:add(persistent_term:get(?MODULE), 2, 1),
    {noreply, State}.

%% @private
-spec handle_info({holt, die}, binary()) -> {stop, shutdown, binary()}.
handle_info({holt, die}, State) ->
    ok = counters:sub(persistent_term:get(?MODULE), 1, 1),
    {stop, shutdown, State}.
