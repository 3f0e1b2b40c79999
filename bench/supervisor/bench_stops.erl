%% SPDX-License-Identifier: Apache-2.0
%% @doc The sections `stops' and `neighbours': how long a stop takes, and what the trouble of one
%% child costs the others.
-module(bench_stops).

-behaviour(application).

-export([stops/2, neighbours/2]).
%% On a node
-export([boot/1, fill/2, keep_starting/0, spoil/0, drain/1, open_polls/0, slowest_call/0]).
-export([first_calls/1, register_herd/0, slowest_call_in_join/1, await_started/1]).
%% The application and its supervisor
-export([start/2, stop/1, init/1]).

-define(SUP, bench_stops_children).
-define(TERMINATE_MS, 5000).
-define(DRAINED, 3000).
-define(ROOMS, 10).
-define(PING_MS, 15000).
-define(ACTIVATIONS, 15000).
-define(HERD, 50000).
-define(IDLE, 30000).
%% By then a child that cannot start has been tried on the other member too.
-define(SPOIL_MS, 8000).
-define(WAIT_MS, 120000).
-define(ROUNDS_MAX, 3).
-define(NS_PER_MS, 1000000).

-type nodes() :: [bench_nodes:bench_node()].

%%--------------------------------------------------------------------
%% On the conductor

-spec stops(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
stops(Setup, Rounds) ->
    bench_rows:title("stops", "from SIGTERM until the node has exited, beside a second member"),
    Few = min(Rounds, ?ROUNDS_MAX),
    _ = [slow_terminate_row(Setup, Few, Count) || Count <- [1000 | bench_rows:if_full([8000])]],
    Leaves = bench_rows:rounds(Few, [terminate, kill, previous], fun
        (previous) -> idle_leave(bench_nodes:previous(Setup), terminate);
        (How) -> idle_leave(Setup, How)
    end),
    Idle = "30k idle via-named children run again",
    Others = [{kill, "after SIGKILL"}, {previous, "previous release"}],
    bench_rows:row(Idle, time, terminate, Others, #{previous => 1.15}, Leaves),
    limit_row("refused starts under way", 5000, Few, fun() -> refused_starts(Setup) end).

-spec neighbours(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
neighbours(Setup, Rounds) ->
    bench_rows:title("neighbours", "what one child's trouble costs the others"),
    Few = min(Rounds, ?ROUNDS_MAX),
    Drains = bench_rows:rounds(Few, [mixed, healthy], fun(Who) -> drain(Setup, Who) end),
    Drain = "drain of 3k beside one that cannot start",
    bench_rows:row(Drain, time, mixed, [{healthy, "without it"}], #{healthy => 1.5}, Drains),
    limit_row("slowest call beside a long poll, after join", 500, Few, fun() -> polls(Setup) end),
    limit_row("slowest call while a node joins 50k names", 500, Few, fun() -> herd(Setup) end),
    Bursts = bench_rows:rounds(Few, [fresh, warm], fun(State) -> activations(Setup, State) end),
    Burst = "15k first activations on a fresh node",
    bench_rows:row(Burst, time, fresh, [{warm, "a warm node"}], #{warm => 2}, Bursts).

-spec limit_row(string(), LimitMs :: pos_integer(), pos_integer(), fun(() -> integer())) -> ok.
limit_row(What, LimitMs, Rounds, Measure) ->
    Times = [#{holt => Measure(), limit => LimitMs * ?NS_PER_MS} || _ <- lists:seq(1, Rounds)],
    bench_rows:row(What, time, holt, [{limit, "its limit"}], #{limit => 1}, Times).

-spec slow_terminate_row(bench_nodes:setup(), pos_integer(), pos_integer()) -> ok.
slow_terminate_row(Setup, Rounds, Count) ->
    Others = [{previous, "previous release"}],
    Setups = #{holt => Setup, previous => bench_nodes:previous(Setup)},
    Times = bench_rows:rounds(Rounds, [holt, previous], fun(Who) ->
        slow_terminate(map_get(Who, Setups), Count)
    end),
    What = [bench_rows:thousands(Count), " children with a 5 s terminate/2"],
    bench_rows:row(What, time, holt, Others, #{previous => 1.2}, Times).

-spec slow_terminate(bench_nodes:setup(), pos_integer()) -> integer().
slow_terminate(Setup, Count) ->
    Old = member(Setup),
    ok = on(Old, fill, [Count, {terminate_ms, ?TERMINATE_MS}]),
    New = member(Setup),
    ok = join([Old, New], ?SUP),
    Ns = bench_nodes:terminate(Old),
    ok = bench_nodes:kill(New),
    Ns.

-spec idle_leave(bench_nodes:setup(), terminate | kill) -> integer().
idle_leave(Setup, How) ->
    [Old, New] = Nodes = [member(Setup), member(Setup)],
    ok = on(Old, fill, [?IDLE, plain]),
    ok = join(Nodes, ?SUP),
    ok = join(Nodes, bench),
    Start = bench_names:now_ns(),
    Leaving = erpc:send_request(node(), bench_nodes, How, [Old]),
    ok = on(New, await_started, [?IDLE]),
    Ns = bench_names:now_ns() - Start,
    _ = erpc:receive_response(Leaving),
    ok = bench_nodes:kill(New),
    Ns.

-spec herd(bench_nodes:setup()) -> integer().
herd(Setup) ->
    [Old, New] = Nodes = [member(Setup), member(Setup)],
    ok = on(Old, register_herd, []),
    Ns = on(Old, slowest_call_in_join, [bench_nodes:name(New)]),
    lists:foreach(fun bench_nodes:kill/1, Nodes),
    Ns.

-spec refused_starts(bench_nodes:setup()) -> integer().
refused_starts(Setup) ->
    [Caller, Old] = Nodes = [member(Setup), member(Setup)],
    ok = join(Nodes, ?SUP),
    ok = on(Caller, keep_starting, []),
    timer:sleep(1500),
    Ns = bench_nodes:terminate(Old),
    ok = bench_nodes:kill(Caller),
    Ns.

-spec drain(bench_nodes:setup(), mixed | healthy) -> integer().
drain(Setup, Population) ->
    [Old, New] = Nodes = [member(Setup), member(Setup)],
    ok = on(Old, fill, [?DRAINED + 1, plain]),
    _ = [ok = on(Node, spoil, []) || Population =:= mixed, Node <- [New, Old]],
    ok = join(Nodes, ?SUP),
    timer:sleep(?SPOIL_MS),
    Ns = on(Old, drain, [bench_nodes:name(New)]),
    lists:foreach(fun bench_nodes:kill/1, Nodes),
    Ns.

-spec polls(bench_nodes:setup()) -> integer().
polls(Setup) ->
    [Old, _] = Nodes = [member(Setup), member(Setup)],
    ok = on(Old, open_polls, []),
    ok = join(Nodes, holt_default),
    Ns = on(Old, slowest_call, []),
    lists:foreach(fun bench_nodes:kill/1, Nodes),
    Ns.

-spec activations(bench_nodes:setup(), fresh | warm) -> integer().
activations(Setup, State) ->
    Node = start_node(Setup),
    Ns = on(Node, first_calls, [State]),
    ok = bench_nodes:kill(Node),
    Ns.

-spec member(bench_nodes:setup()) -> bench_nodes:bench_node().
member(Setup) ->
    Node = start_node(Setup),
    ok = on(Node, boot, [#{name => ?SUP, settle_ms => 100}]),
    Node.

-spec start_node(bench_nodes:setup()) -> bench_nodes:bench_node().
start_node(Setup) ->
    Name = "s" ++ integer_to_list(erlang:unique_integer([positive])),
    Node = bench_nodes:start(Setup, Name, [holt], []),
    ok = bench_nodes:call(Node, logger, set_primary_config, [level, critical]),
    Node.

-spec join(nodes(), Instance :: atom()) -> ok.
join([One, Other] = Nodes, Instance) ->
    true = bench_nodes:call(One, net_kernel, connect_node, [bench_nodes:name(Other)]),
    Ready = [Instance, #{members => 2, timeout => ?WAIT_MS}],
    _ = [ok = bench_nodes:call(Node, holt_cluster, await_ready, Ready) || Node <- Nodes],
    ok.

-spec on(bench_nodes:bench_node(), atom(), [term()]) -> term().
on(Node, Function, Arguments) ->
    bench_nodes:call(Node, ?MODULE, Function, Arguments).

%%--------------------------------------------------------------------
%% On a node

%% @doc Starts the supervisor in an application, so that SIGTERM stops it gracefully.
-spec boot(holt_supervisor:options()) -> ok.
boot(Options) ->
    Keys = [{mod, {?MODULE, Options}}, {modules, [bench_neighbour]}, {applications, [holt]}],
    ok = application:load({application, ?MODULE, Keys}),
    application:start(?MODULE).

-spec fill(Count :: pos_integer(), bench_neighbour:trait()) -> ok.
fill(Count, Trait) ->
    lists:foreach(fun(Id) -> {ok, _} = start_child(Id, Trait) end, lists:seq(1, Count)).

-spec start_child(term(), bench_neighbour:trait()) -> term().
start_child(Id, Trait) ->
    Start = {bench_neighbour, start_link, [Id, Trait]},
    holt_supervisor:start_child(?SUP, #{id => Id, start => Start, shutdown => 2 * ?TERMINATE_MS}).

%% @doc Leaves 20 callers behind, which keep making starts that are refused after 300 ms.
-spec keep_starting() -> ok.
keep_starting() ->
    Loop = fun Loop() ->
        _ = start_child(make_ref(), {ignore_after, 300}),
        Loop()
    end,
    _ = [timer:apply_after(15 * N, erlang, apply, [Loop, []]) || N <- lists:seq(1, 20)],
    ok.

%% @doc Makes the child with id 1 unable to start on this node, and kills it if it runs here.
-spec spoil() -> ok.
spoil() ->
    ok = bench_neighbour:refuse(1),
    _ = [exit(Pid, kill) || {1, Pid, _, _} <- holt_supervisor:which_children(?SUP), is_pid(Pid)],
    ok.

%% @doc Returns the nanoseconds until all children but the first run on `Target'.
-spec drain(Target :: node()) -> integer().
drain(Target) ->
    Start = bench_names:now_ns(),
    _ = spawn(holt_supervisor, drain, [?SUP, #{timeout => ?WAIT_MS}]),
    HaveMoved = fun() -> erpc:call(Target, bench_neighbour, started, []) >= ?DRAINED end,
    ok = bench_names:await(HaveMoved, true),
    bench_names:now_ns() - Start.

-spec await_started(Count :: pos_integer()) -> ok.
await_started(Count) ->
    bench_names:await(fun() -> bench_neighbour:started() >= Count end, true).

-spec register_herd() -> ok.
register_herd() ->
    Start = fun(N) -> {ok, _} = holt:register_name(N, bench_neighbour, start_link, [N, plain]) end,
    lists:foreach(Start, lists:seq(1, ?HERD)).

%% @doc Connects to a node, and calls random names for 15 s. Returns the nanoseconds of the slowest.
-spec slowest_call_in_join(node()) -> integer().
slowest_call_in_join(Node) ->
    true = net_kernel:connect_node(Node),
    slowest_call(fun(_Caller) -> rand:uniform(?HERD) end).

-spec open_polls() -> ok.
open_polls() ->
    Open = fun(Room) ->
        {ok, _} = holt:register_name(Room, bench_neighbour, start_link, [Room, plain]),
        spawn(holt, call, [Room, poll, ?WAIT_MS])
    end,
    lists:foreach(Open, lists:seq(1, ?ROOMS)).

%% @doc Calls every room for 15 s, and returns the nanoseconds of the slowest call.
-spec slowest_call() -> integer().
slowest_call() ->
    slowest_call(fun(Room) -> Room end).

-spec slowest_call(Choose :: fun((Caller :: pos_integer()) -> term())) -> integer().
slowest_call(Choose) ->
    End = bench_names:now_ns() + ?PING_MS * ?NS_PER_MS,
    lists:max(side_by_side(fun(Caller) -> ping(fun() -> Choose(Caller) end, End, 0) end, ?ROOMS)).

-spec ping(Choose :: fun(() -> term()), EndNs :: integer(), SlowestNs :: integer()) -> integer().
ping(Choose, End, Slowest) ->
    case bench_names:now_ns() of
        Start when Start < End ->
            pong = holt:call(Choose(), ping, ?WAIT_MS),
            Ns = bench_names:now_ns() - Start,
            timer:sleep(20),
            ping(Choose, End, max(Ns, Slowest));
        _ ->
            Slowest
    end.

%% @doc Returns the nanoseconds for a burst of first calls. A warm node has activated one entity.
-spec first_calls(fresh | warm) -> integer().
first_calls(State) ->
    {ok, Type} = holt_entity:start_link(bench_entities, #{}),
    true = unlink(Type),
    timer:sleep(3200),
    Call = fun(Id) -> holt_entity:call(bench_entities, Id, get, ?WAIT_MS) end,
    _ = [Call(0) || State =:= warm],
    Start = bench_names:now_ns(),
    _ = side_by_side(Call, ?ACTIVATIONS),
    bench_names:now_ns() - Start.

-spec side_by_side(fun((pos_integer()) -> Result), Count :: pos_integer()) -> [Result].
side_by_side(Fun, Count) ->
    Parent = self(),
    Pids = [spawn_link(fun() -> Parent ! {?MODULE, Fun(N)} end) || N <- lists:seq(1, Count)],
    [
        receive
            {?MODULE, Result} -> Result
        end
     || _ <- Pids
    ].

%% @private
-spec start(application:start_type(), holt_supervisor:options()) -> supervisor:startlink_ret().
start(_Type, Options) ->
    ok = bench_neighbour:prepare(),
    supervisor:start_link(?MODULE, Options).

%% @private
-spec stop(term()) -> ok.
stop(_State) ->
    ok.

%% @private
-spec init(holt_supervisor:options()) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(Options) ->
    {ok, {#{}, [holt_supervisor:child_spec(Options)]}}.
