%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `many_entities': the memory of many active entities in PostgreSQL, and the time
%% that a join, a stop and a crash take beside them.
-module(bench_many_entities).

-behaviour(application).

%% On the conductor
-export([section/2]).
%% On a node
-export([load_code/0, boot/2, join/2, activate/3, collected_memory/0, resting_plain/1]).
-export([start_traffic/1, stop_traffic/0, find_on/2, timed_call/1, start_plain/1]).
%% The application and the supervisors
-export([start/2, stop/1, init/1]).

-define(TYPE, bench_entities).
-define(ENTITIES, "100000").
-define(FULL_FACTOR, 10).
-define(RUNNERS, 3).
-define(CALLERS, 200).
-define(WARM_UP, 30).
%% An entity hibernates after 2 s.
-define(REST_MS, 3000).
-define(CALL_INTERVAL_MS, 5).
-define(WAIT_MS, 1800000).
-define(ROUNDS_MAX, 3).
-define(NS_PER_MS, 1000000).

-type bench_node() :: bench_nodes:bench_node().
-type count() :: pos_integer().
%% Times are nanoseconds in total, and memory is bytes per entity.
-type figures() :: #{atom() => number()}.
-type outcomes() :: #{ok | (Failure :: term()) => pos_integer()}.

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("many entities", "active on three nodes, with the PostgreSQL store"),
    Count = list_to_integer(os:getenv("ENTITIES", ?ENTITIES)),
    Larger = bench_rows:if_full([?FULL_FACTOR * Count]),
    Measure = fun(Size) -> measure(Setup, Size) end,
    Measured = bench_rows:rounds(min(Rounds, ?ROUNDS_MAX), [Count | Larger], Measure),
    _ = [size_rows(Size, [map_get(Size, Round) || Round <- Measured]) || Size <- [Count | Larger]],
    lists:foreach(fun(Size) -> growth_rows(Size, Count, Measured) end, Larger).

-spec size_rows(count(), [figures()]) -> ok.
size_rows(Count, Rounds) ->
    What = fun(Text) -> [bench_rows:thousands(Count), ": ", Text] end,
    Plain = [{plain, "a named gen_server"}],
    bench_rows:row(What("memory at rest, own node"), bytes, own, Plain, #{plain => 2}, Rounds),
    Limit = [{limit, "its limit"}],
    Limited = [Round#{limit => 200} || Round <- Rounds],
    bench_rows:row(What("memory on another node"), bytes, other, Limit, #{limit => 1}, Limited),
    Time = fun(Text, Key) -> bench_rows:row(What(Text), time, Key, [], #{}, Rounds) end,
    Time("activation of all", activation),
    Time("join of a fourth node", join),
    Time("first call after SIGKILL", first_call),
    Time("SIGTERM until the node has exited", sigterm),
    %% A median would hide the failures of a single round.
    Failed = #{failed => lists:sum([map_get(failed, Round) || Round <- Rounds]), limit => 0},
    bench_rows:row("... failed calls, all rounds", count, failed, Limit, #{limit => 0}, [Failed]).

-spec growth_rows(Many :: count(), Few :: count(), [#{count() => figures()}]) -> ok.
growth_rows(Many, Few, Measured) ->
    Beside = [{Few, lists:flatten(["holt, ", bench_rows:thousands(Few)])}],
    Row = fun(Text, Unit, Rounds) ->
        What = [bench_rows:thousands(Many), ": ", Text, " per entity"],
        bench_rows:row(What, Unit, Many, Beside, #{Few => 1.3}, Rounds)
    end,
    PerEntity = fun(Key) ->
        [maps:map(fun(Size, Ns) -> Ns / Size end, Round) || Round <- bench_rows:part(Key, Measured)]
    end,
    Row("activation", time, PerEntity(activation)),
    Row("memory", bytes, bench_rows:part(own, Measured)),
    Row("join", time, PerEntity(join)),
    Row("SIGTERM", time, PerEntity(sigterm)).

%% One round, on fresh nodes and a fresh database.
-spec measure(bench_nodes:setup(), count()) -> figures().
measure(Setup, Count) ->
    Plain = plain_memory(Setup, Count),
    Db = holt_ct_postgres:start(),
    [Caller, Stopped, Killed] = Runners = [start_node(Setup, Count) || _ <- lists:seq(1, ?RUNNERS)],
    Filled = fill(Runners, start_node(Setup, Count), Db, Count),
    Joiner = start_node(Setup, Count),
    ok = connect([Joiner | Runners]),
    Join = on(Joiner, join, [Db, Count]),
    Stop = sigterm(Stopped, Caller, Count),
    %% The stop may have passivated entities, and the crash is measured with all of them active.
    _ = activate_all([Caller, Killed, Joiner], 1, Count),
    Id = on(Caller, find_on, [bench_nodes:name(Killed), Count]),
    ok = bench_nodes:kill(Killed),
    FirstCall = on(Caller, timed_call, [Id]),
    lists:foreach(fun bench_nodes:kill/1, [Caller, Joiner]),
    ok = holt_ct_postgres:stop(Db),
    maps:merge(Filled, Stop#{plain => Plain, join => Join, first_call => FirstCall}).

-spec plain_memory(bench_nodes:setup(), count()) -> float().
plain_memory(Setup, Count) ->
    Node = start_node(Setup, Count),
    Bytes = on(Node, resting_plain, [Count div ?RUNNERS]),
    ok = bench_nodes:kill(Node),
    Bytes.

%% Activates the entities and measures their memory. The observer is a member that runs none, so
%% its growth is what each runner spends on the entities of the other two.
-spec fill(Runners :: [bench_node()], Observer :: bench_node(), Db :: map(), count()) -> figures().
fill(Runners, Observer, Db, Count) ->
    Nodes = [Observer | Runners],
    ok = connect(Nodes),
    ok = on(Observer, boot, [Db, #{attributes => #{weight => 0}}]),
    _ = [ok = on(Node, boot, [Db, #{}]) || Node <- Runners],
    _ = [ok = bench_nodes:call(Node, holt_entity, await_ready, [?TYPE, ready()]) || Node <- Nodes],
    _ = activate_all(Runners, -?WARM_UP, -1),
    %% The VM frees some memory of the start only after a delay.
    _ = [on(Node, collected_memory, []) || Node <- Nodes],
    timer:sleep(?REST_MS),
    [OtherBefore | Before] = [on(Node, collected_memory, []) || Node <- Nodes],
    Ns = activate_all(Runners, 1, Count),
    timer:sleep(?REST_MS),
    %% A forced collection would shrink heaps that stay large in production.
    After = [bench_nodes:call(Node, erlang, memory, [total]) || Node <- Runners],
    Other = (on(Observer, collected_memory, []) - OtherBefore) / Count,
    Own = (lists:sum(After) - lists:sum(Before)) / Count - (?RUNNERS - 1) * Other,
    _ = bench_nodes:terminate(Observer),
    #{activation => Ns, own => Own, other => Other}.

%% Returns the nanoseconds until the nodes have read every id of the range, each node its share.
-spec activate_all([bench_node()], First :: integer(), Last :: integer()) -> integer().
activate_all(Nodes, First, Last) ->
    Activate = fun({Offset, Node}) -> ok = on(Node, activate, [Offset, Last, length(Nodes)]) end,
    Shares = lists:zip(lists:seq(First, First + length(Nodes) - 1), Nodes),
    timed(fun() -> in_parallel(Activate, Shares) end).

-spec sigterm(Stopped :: bench_node(), Caller :: bench_node(), count()) -> figures().
sigterm(Stopped, Caller, Count) ->
    ok = on(Caller, start_traffic, [Count]),
    timer:sleep(500),
    Ns = timed(fun() -> terminate(Stopped) end),
    timer:sleep(500),
    Outcomes = on(Caller, stop_traffic, []),
    Failures = maps:remove(ok, Outcomes),
    _ = [
        bench_rows:note("calls during SIGTERM with ~b entities: ~0tP", [Count, Outcomes, 20])
     || map_size(Failures) > 0
    ],
    #{sigterm => Ns, failed => lists:sum(maps:values(Failures))}.

%% A node that outlasts the wait is killed, so that the other figures of the round are kept.
-spec terminate(bench_node()) -> ok.
terminate(Node) ->
    try bench_nodes:terminate(Node) of
        _Ns -> ok
    catch
        error:{expected, _, _, _} ->
            bench_rows:note("a node was killed after SIGTERM; its time is a lower bound", []),
            bench_nodes:kill(Node)
    end.

%% The process limit allows for a node that runs all entities, with helper processes.
-spec start_node(bench_nodes:setup(), count()) -> bench_node().
start_node(Setup, Count) ->
    Name = "m" ++ integer_to_list(erlang:unique_integer([positive])),
    Node = bench_nodes:start(Setup, Name, [holt], ["+P", integer_to_list(100000 + 4 * Count)]),
    ok = bench_nodes:call(Node, logger, set_primary_config, [level, critical]),
    ok = on(Node, load_code, []),
    Node.

-spec connect([bench_node()]) -> ok.
connect([]) ->
    ok;
connect([Node | Others]) ->
    Names = lists:map(fun bench_nodes:name/1, Others),
    _ = [true = bench_nodes:call(Node, net_kernel, connect_node, [Name]) || Name <- Names],
    connect(Others).

-spec on(bench_node(), atom(), [term()]) -> term().
on(Node, Function, Arguments) ->
    bench_nodes:call(Node, ?MODULE, Function, Arguments, ?WAIT_MS).

%%--------------------------------------------------------------------
%% On a node

%% @doc Loads all of holt, as a release does, so that code counts neither as memory nor as time.
-spec load_code() -> ok.
load_code() ->
    {ok, Modules} = application:get_key(holt, modules),
    code:ensure_modules_loaded([?TYPE, holt_ct_postgres | Modules]).

%% @doc Starts the pool and the type in an application, so that SIGTERM stops them gracefully.
-spec boot(Db :: map(), Options :: map()) -> ok.
boot(Db, Options) ->
    All = Options#{store => holt_ct_postgres:store(#{}), idle_ms => 2 * ?WAIT_MS},
    Children = [holt_ct_postgres:pool(Db), holt_entity:child_spec(?TYPE, All)],
    Keys = [{mod, {?MODULE, Children}}, {modules, [?TYPE]}, {applications, [holt]}],
    ok = application:load({application, ?MODULE, Keys}),
    application:start(?MODULE).

%% @doc Starts the type, and returns the nanoseconds until it is ready and every entity is visible.
-spec join(Db :: map(), count()) -> integer().
join(Db, Count) ->
    Ids = lists:seq(1, Count),
    timed(fun() ->
        ok = boot(Db, #{}),
        ok = holt_entity:await_ready(?TYPE, ready()),
        lists:foreach(fun await_visible/1, Ids)
    end).

-spec await_visible(holt_entity:id()) -> ok.
await_visible(Id) ->
    IsVisible = fun() -> is_pid(holt_entity:whereis(?TYPE, Id)) end,
    case IsVisible() of
        true -> ok;
        false -> bench_names:await(IsVisible, true)
    end.

%% @doc Reads every `Step'th id of the range, from many callers.
-spec activate(First :: integer(), Last :: integer(), Step :: pos_integer()) -> ok.
activate(First, Last, Step) ->
    Read = fun(Id) -> holt_entity:call(?TYPE, Id, get, #{timeout => ?WAIT_MS, retry => true}) end,
    Stride = Step * ?CALLERS,
    Work = fun(Own) -> lists:foreach(Read, lists:seq(Own, Last, Stride)) end,
    in_parallel(Work, lists:seq(First, min(Last, First + Stride - 1), Step)).

-spec collected_memory() -> pos_integer().
collected_memory() ->
    lists:foreach(fun erlang:garbage_collect/1, processes()),
    erlang:memory(total).

%% @doc Returns the bytes per supervised, named gen_server that has answered one call.
-spec resting_plain(count()) -> float().
resting_plain(Count) ->
    Child = #{id => plain, start => {?MODULE, start_plain, []}},
    {ok, Sup} = supervisor:start_link(?MODULE, {simple_one_for_one, [Child]}),
    true = unlink(Sup),
    Start = fun(Id) ->
        {ok, Pid} = supervisor:start_child(Sup, [Id]),
        0 = gen_server:call(Pid, get)
    end,
    _ = collected_memory(),
    timer:sleep(?REST_MS),
    Before = collected_memory(),
    ok = in_parallel(fun(Last) -> lists:foreach(Start, lists:seq(1, Last)) end, [Count]),
    timer:sleep(?REST_MS),
    (erlang:memory(total) - Before) / Count.

-spec start_plain(Id :: pos_integer()) -> gen_server:start_ret().
start_plain(Id) ->
    gen_server:start_link({via, holt_registry, {bench, Id}}, ?TYPE, Id, []).

%% @doc Starts saving calls to random entities at a fixed rate, each from a process of its own.
-spec start_traffic(count()) -> ok.
start_traffic(Count) ->
    true = register(bench_traffic, spawn(fun() -> traffic(Count, bench_names:now_ns(), 0) end)),
    ok.

%% @doc Waits for the calls under way, and returns the number of calls for each outcome.
-spec stop_traffic() -> outcomes().
stop_traffic() ->
    bench_traffic ! {stop, self()},
    receive
        {outcomes, Outcomes} -> Outcomes
    end.

-spec traffic(count(), DueNs :: integer(), Calls :: non_neg_integer()) -> term().
traffic(Count, Due, Calls) ->
    receive
        {stop, From} ->
            From ! {outcomes, outcomes(Calls, #{})}
    after max(0, (Due - bench_names:now_ns()) div ?NS_PER_MS) ->
        Id = rand:uniform(Count),
        _ = spawn_monitor(fun() -> holt_entity:call(?TYPE, Id, add) end),
        traffic(Count, Due + ?CALL_INTERVAL_MS * ?NS_PER_MS, Calls + 1)
    end.

-spec outcomes(Calls :: non_neg_integer(), outcomes()) -> outcomes().
outcomes(0, Outcomes) ->
    Outcomes;
outcomes(Calls, Outcomes) ->
    Outcome =
        receive
            {'DOWN', _, process, _, normal} -> ok;
            {'DOWN', _, process, _, {Failure, _CallOrStack}} -> Failure;
            {'DOWN', _, process, _, Reason} -> Reason
        end,
    outcomes(Calls - 1, maps:update_with(Outcome, fun(N) -> N + 1 end, 1, Outcomes)).

%% @doc Returns the highest id up to `Id' whose entity runs on `Node'.
-spec find_on(node(), Id :: pos_integer()) -> pos_integer().
find_on(Node, Id) when Id > 0 ->
    case holt_entity:whereis(?TYPE, Id) of
        Pid when node(Pid) =:= Node -> Id;
        _ -> find_on(Node, Id - 1)
    end.

%% @doc Returns the nanoseconds of a call. It is retried, as it may leave before `nodedown' arrives.
-spec timed_call(holt_entity:id()) -> integer().
timed_call(Id) ->
    timed(fun() -> holt_entity:call(?TYPE, Id, get, #{timeout => ?WAIT_MS, retry => true}) end).

%% @private
-spec start(application:start_type(), [supervisor:child_spec()]) -> supervisor:startlink_ret().
start(_Type, Children) ->
    supervisor:start_link(?MODULE, {one_for_one, Children}).

%% @private
-spec stop(term()) -> ok.
stop(_State) ->
    ok.

%% @private
-spec init({supervisor:strategy(), Children}) -> {ok, {supervisor:sup_flags(), Children}} when
    Children :: [supervisor:child_spec()].
init({Strategy, Children}) ->
    {ok, {#{strategy => Strategy}, Children}}.

%%--------------------------------------------------------------------
%% On both

%% The fourth member is first the observer, and later the node that joins.
-spec ready() -> holt_cluster:ready_options().
ready() ->
    #{members => ?RUNNERS + 1, timeout => ?WAIT_MS}.

-spec timed(fun(() -> term())) -> integer().
timed(Fun) ->
    Start = bench_names:now_ns(),
    _ = Fun(),
    bench_names:now_ns() - Start.

-spec in_parallel(fun((Item) -> term()), [Item]) -> ok.
in_parallel(Fun, Items) ->
    Await = fun({_Pid, Monitor}) ->
        receive
            {'DOWN', Monitor, process, _, Reason} -> normal = Reason
        end
    end,
    lists:foreach(Await, [spawn_monitor(fun() -> Fun(Item) end) || Item <- Items]).
