%% SPDX-License-Identifier: Apache-2.0
%% @doc An application with many entity types, singletons, registries and supervisors, beside one
%% that has a single type and a single singleton.  All options are the defaults.
-module(bench_application).

-behaviour(supervisor).

%% On the conductor
-export([section/2]).
%% On a node
-export([prepare/2, boot/1, await_members/2, saves/1]).
-export([init/1]).

-import(holt_ct_types, [names/2]).

-define(TYPES, 20).
-define(NODES, 8).
-define(ROUNDS_MAX, 3).
-define(CALLERS, 64).
-define(ENTITIES, 1000).
-define(SETTLE_MS, 10000).
-define(IDLE_MS, 8000).
-define(PROBE_MS, 50).
-define(WAIT_MS, 120000).
%% Spinning schedulers would take the CPUs from the other nodes.
-define(ARGS, ["+S", "1", "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"]).

-type size() :: large | small.
-type cluster() :: [bench_nodes:bench_node()].

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("application", "20 entity types, 10 singletons, 3 registries, 2 supervisors"),
    Drivers = bench_drivers:list(),
    _ = [saves_row(Setup, Driver, Rounds) || Driver <- Drivers],
    Previous = bench_nodes:previous(Setup),
    Measure = fun
        (previous) -> lifecycle(Previous, lists:last(Drivers), large);
        (Size) -> lifecycle(Setup, lists:last(Drivers), Size)
    end,
    Beside = [{small, "one type, one singleton"}, {previous, "previous build"}],
    Contenders = [large | [Other || {Other, _} <- Beside]],
    Measured = bench_rows:rounds(min(Rounds, ?ROUNDS_MAX), Contenders, Measure),
    Row = fun(What, Key, Goals) ->
        bench_rows:row(What, time, large, Beside, Goals, bench_rows:part(Key, Measured))
    end,
    Row("an eighth node starts, until it is ready", ready, #{}),
    Row("... CPU time of all nodes for that join", join, #{}),
    Row("... with the 10 s after it", settled, #{}),
    Row("idle CPU time per node and second", idle, #{small => 3}).

-spec saves_row(bench_nodes:setup(), bench_drivers:driver(), Rounds :: pos_integer()) -> ok.
saves_row(Setup, Driver, Rounds) ->
    #{port := Port} = Db = holt_ct_postgres:start("on"),
    Node = start(Setup, Driver, Port, []),
    ok = bench_nodes:call(Node, ?MODULE, boot, [large]),
    Measure = fun(Types) -> bench_nodes:call(Node, ?MODULE, saves, [Types]) end,
    Measured = bench_rows:rounds(Rounds, [?TYPES, 1], Measure),
    What = ["a saving call, 20 types, ", atom_to_list(Driver)],
    bench_rows:row(What, time, ?TYPES, [{1, "one type"}], #{1 => 1.25}, Measured),
    bench_nodes:stop(Node),
    holt_ct_postgres:stop(Db).

-spec lifecycle(bench_nodes:setup(), bench_drivers:driver(), size()) -> #{atom() => number()}.
lifecycle(Setup, Driver, Size) ->
    #{port := Port} = Db = holt_ct_postgres:start(),
    [Last | Others] = Cluster = [start(Setup, Driver, Port, ?ARGS) || _ <- lists:seq(1, ?NODES)],
    lists:foldl(fun(Node, Running) -> join(Node, Running, Size) end, [], Others),
    timer:sleep(?SETTLE_MS),
    CpuBefore = cpu_ns(Cluster),
    Began = bench_names:now_ns(),
    _ = join(Last, Others, Size),
    Ready = bench_names:now_ns() - Began,
    [ok = bench_nodes:call(Node, ?MODULE, await_members, [Size, ?NODES]) || Node <- Cluster],
    CpuJoined = cpu_ns(Cluster),
    timer:sleep(?SETTLE_MS),
    CpuSettled = cpu_ns(Cluster),
    timer:sleep(?IDLE_MS),
    Idle = (cpu_ns(Cluster) - CpuSettled) / ?NODES / (?IDLE_MS / 1000),
    lists:foreach(fun bench_nodes:kill/1, Cluster),
    ok = holt_ct_postgres:stop(Db),
    #{
        ready => Ready,
        join => CpuJoined - CpuBefore,
        settled => CpuSettled - CpuBefore,
        idle => Idle
    }.

-spec start(bench_nodes:setup(), bench_drivers:driver(), inet:port_number(), [string()]) ->
    bench_nodes:bench_node().
start(Setup, Driver, Port, Arguments) ->
    Name = "a" ++ integer_to_list(erlang:unique_integer([positive])),
    Node = bench_nodes:start(Setup, Name, [], Arguments),
    ok = bench_nodes:call(Node, ?MODULE, prepare, [Driver, Port]),
    Node.

-spec join(bench_nodes:bench_node(), cluster(), size()) -> cluster().
join(New, Running, Size) ->
    ok = bench_nodes:call(New, bench_scale, connect, [lists:map(fun bench_nodes:name/1, Running)]),
    ok = bench_nodes:call(New, ?MODULE, boot, [Size]),
    ok = bench_nodes:call(New, ?MODULE, await_members, [Size, length(Running) + 1]),
    [New | Running].

-spec cpu_ns(cluster()) -> non_neg_integer().
cpu_ns(Cluster) ->
    lists:sum([element(3, bench_nodes:call(Node, bench_scale, usage, [])) || Node <- Cluster]).

%%--------------------------------------------------------------------
%% On a node

%% @doc Loads all code, as a release does at its boot, and starts the pool.
-spec prepare(bench_drivers:driver(), inet:port_number()) -> ok.
prepare(Driver, Port) ->
    ok = application:load(holt),
    {ok, Modules} = application:get_key(holt, modules),
    _ = code:ensure_modules_loaded(Modules),
    ignore = holt_ct_types:define(names(bench_type, ?TYPES), bench_entities),
    {Store, _Query} = bench_drivers:open(Driver, Port),
    persistent_term:put(?MODULE, Store).

-spec boot(size()) -> ok.
boot(Size) ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, Tree} = supervisor:start_link(?MODULE, Size),
    true = unlink(Tree),
    ok.

-spec init(size()) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(Size) ->
    #{types := Types, singletons := Singletons} = Parts = parts(Size),
    Child = fun(Id) -> #{id => Id, start => {bench_entities, start_link, []}} end,
    Children =
        [holt_registry:child_spec(#{name => Name}) || Name <- map_get(registries, Parts)] ++
            [holt_supervisor:child_spec(#{name => Name}) || Name <- map_get(supervisors, Parts)] ++
            [holt_entity:child_spec(T, #{store => persistent_term:get(?MODULE)}) || T <- Types] ++
            [holt_singleton:child_spec(#{child => Child(Id)}) || Id <- Singletons],
    {ok, {#{}, Children}}.

-spec parts(size()) -> #{types | singletons | registries | supervisors => [atom()]}.
parts(large) -> parts(?TYPES, 10, 3, 2);
parts(small) -> parts(1, 1, 0, 0).

-spec parts(Count, Count, Count, Count) -> #{atom() => [atom()]} when Count :: non_neg_integer().
parts(Types, Singletons, Registries, Supervisors) ->
    #{
        types => names(bench_type, Types),
        singletons => names(bench_singleton, Singletons),
        registries => names(bench_registry, Registries),
        supervisors => names(bench_supervisor, Supervisors)
    }.

%% @doc Waits until this node sees each singleton, and its readiness probe passes.  The probe comes
%% last, since a failing one costs far more than these waits.
-spec await_members(size(), pos_integer()) -> ok.
await_members(Size, Members) ->
    #{types := Types, singletons := Singletons} = parts(Size),
    [ok = holt_entity:await_ready(T, #{members => Members, timeout => ?WAIT_MS}) || T <- Types],
    [{ok, _} = holt_singleton:await(Id, ?WAIT_MS) || Id <- Singletons],
    await_probe(Members, holt_deadline:new(?WAIT_MS)).

-spec await_probe(Members :: pos_integer(), holt_deadline:deadline()) -> ok.
await_probe(Members, Deadline) ->
    case {holt_cluster:readiness(#{members => Members}), holt_deadline:left(Deadline)} of
        {ok, _} ->
            ok;
        {{error, Reasons}, 0} ->
            error({not_ready, Reasons});
        _NotYet ->
            timer:sleep(?PROBE_MS),
            await_probe(Members, Deadline)
    end.

%% @doc Returns the nanoseconds per call, with the same number of entities spread over these types.
-spec saves(Types :: pos_integer()) -> float().
saves(Count) ->
    Types = list_to_tuple(names(bench_type, Count)),
    Add = fun(Id) -> holt_entity:call(element(1 + Id rem Count, Types), Id, add, 30000) end,
    _ = bench_saves:timed(?CALLERS, 16, fun(N) -> Add(N rem ?ENTITIES) end),
    bench_saves:timed(?CALLERS, 200, fun(N) -> Add(erlang:phash2(N, ?ENTITIES)) end).
