%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities in PostgreSQL beside bare queries on the same pool and table.
-module(bench_saves).

%% On the conductor
-export([section/2]).
%% On a node
-export([open/2, run/1, timed/3]).

-type work() :: {holt | bare, many | hot | viewed | herd | alone | transfers}.

-define(TYPE, bench_entities).
-define(CALLERS, 64).
-define(ENTITIES, 1000).
-define(HERD, 20000).
-define(WAIT_MS, 120000).

-define(UPDATE, <<"UPDATE holt_store SET data = $3 WHERE kind = $1 AND key = $2 RETURNING token">>).
-define(DUE, <<"SELECT token FROM holt_store WHERE due_ms IS NOT NULL LIMIT 1">>).
-define(LOAD, <<
    "UPDATE holt_store SET token = DEFAULT WHERE kind = $1 AND key = $2 RETURNING token, data"
>>).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    lists:foreach(fun(Driver) -> section(Setup, Driver, Rounds) end, bench_drivers:list()).

-spec section(bench_nodes:setup(), bench_drivers:driver(), Rounds :: pos_integer()) -> ok.
section(Setup, Driver, Rounds) ->
    Title = "entities in PostgreSQL, with " ++ atom_to_list(Driver),
    bench_rows:title(Title, "time per call; a pool of 10, fsync on"),
    #{port := Port} = Db = holt_ct_postgres:start("on"),
    Node = bench_nodes:start(Setup, atom_to_list(Driver), [holt], []),
    ok = bench_nodes:call(Node, ?MODULE, open, [Driver, Port]),
    Row = fun(What, Load, Called, Goals) ->
        Measure = fun(Who) -> bench_nodes:call(Node, ?MODULE, run, [{Who, Load}]) end,
        Measured = bench_rows:rounds(Rounds, [holt, bare], Measure),
        bench_rows:row(What, time, holt, [{bare, Called}], Goals, Measured)
    end,
    Row("a saving call, one caller", alone, "a bare UPDATE", #{}),
    Row("64 callers, 1,000 entities", many, "a bare UPDATE", #{bare => 0.5}),
    Row("64 callers, one entity", hot, "a bare UPDATE", #{bare => 0.1}),
    Row("20k passive entities, all called at once", herd, "bare load and UPDATE", #{bare => 1.5}),
    Measure = fun(Load) -> bench_nodes:call(Node, ?MODULE, run, [{holt, Load}]) end,
    Measured = bench_rows:rounds(Rounds, [transfers, many], Measure),
    Beside = [{many, "a saving call"}],
    bench_rows:row("a transfer, 64 callers", time, transfers, Beside, #{}, Measured),
    Hot = bench_rows:rounds(Rounds, [viewed, hot], Measure),
    Without = [{hot, "without it"}],
    bench_rows:row("one hot entity with after_save", time, viewed, Without, #{hot => 1.25}, Hot),
    bench_nodes:stop(Node),
    holt_ct_postgres:stop(Db).

%% @doc Starts the entity type, and creates the rows.
-spec open(bench_drivers:driver(), inet:port_number()) -> ok.
open(Driver, Port) ->
    {Store, Query} = bench_drivers:open(Driver, Port),
    {ok, _} = application:ensure_all_started(holt),
    {ok, Type} = holt_entity:start_link(?TYPE, #{store => Store}),
    true = unlink(Type),
    ok = bench_viewed:start(Store),
    ok = persistent_term:put(?MODULE, Query),
    Insert = <<
        "INSERT INTO holt_store (kind, key) SELECT 'bare', int8send(n)"
        " FROM generate_series(1, $1::bigint) AS n RETURNING token"
    >>,
    {ok, _} = Query(Insert, [?HERD]),
    _ = timed(?CALLERS, ?HERD div ?CALLERS + 1, fun(N) -> add(holt, N) end),
    passivate().

%% @doc Returns the nanoseconds per call.  A call that fails ends the benchmark.
-spec run(work()) -> float().
run({Who, alone}) ->
    _ = add(Who, 1),
    timed(1, 2000, fun(_) -> add(Who, 1) end);
run({Who, many}) ->
    _ = timed(?CALLERS, 16, fun(N) -> add(Who, 1 + N rem ?ENTITIES) end),
    timed(?CALLERS, 200, fun(N) -> add(Who, 1 + erlang:phash2(N, ?ENTITIES)) end);
%% The time ends when every credit is stored and has left its payer's row.
run({holt, transfers}) ->
    _ = timed(?CALLERS, 16, fun(N) -> add(holt, 1 + N rem ?ENTITIES) end),
    Credits = counters:new(1, []),
    ok = persistent_term:put(credits, Credits),
    Count = ?CALLERS * 1000,
    Start = bench_names:now_ns(),
    _ = timed(?CALLERS, 1000, fun transfer/1),
    IsSettled = fun() ->
        counters:get(Credits, 1) =:= Count andalso query(?DUE, []) =:= {ok, []}
    end,
    holt_test:wait_until(IsSettled, holt_deadline:new(?WAIT_MS)),
    (bench_names:now_ns() - Start) / Count;
run({holt, hot}) ->
    timed(?CALLERS, 500, fun(_) -> add(holt, 1) end);
run({holt, viewed}) ->
    timed(?CALLERS, 500, fun(_) -> holt_entity:call(bench_viewed, 1, add, 30000) end);
run({bare, hot}) ->
    timed(?CALLERS, 50, fun(_) -> add(bare, 1) end);
run({holt, herd}) ->
    ok = passivate(),
    Ns = timed(?HERD, 1, fun(N) -> add(holt, N) end),
    ok = passivate(),
    Ns;
%% A driver's pool would drop most of a herd, so the bare queries come from a few callers.
run({bare, herd}) ->
    timed(?CALLERS, ?HERD div ?CALLERS, fun(N) ->
        {ok, _} = query(?LOAD, [<<"bare">>, <<N:64>>]),
        add(bare, N)
    end).

add(holt, Id) -> holt_entity:call(?TYPE, Id, add, 30000);
add(bare, Id) -> {ok, _} = query(?UPDATE, [<<"bare">>, <<Id:64>>, <<(erlang:system_time()):256>>]).

transfer(N) ->
    [From, To] = [1 + erlang:phash2({Side, N}, ?ENTITIES) || Side <- [from, to]],
    ok = holt_entity:call(?TYPE, From, {pay, To}, 30000).

query(Sql, Parameters) ->
    (persistent_term:get(?MODULE))(Sql, Parameters).

passivate() ->
    _ = [exit(Pid, shutdown) || {_, Pid} <- holt_names:registered(?TYPE)],
    IsIdle = fun() -> map_get(specs, holt_supervisor:count_children(?TYPE)) =:= 0 end,
    holt_test:wait_until(IsIdle, holt_deadline:new(?WAIT_MS)),
    ok.

%% @doc Each caller passes so many numbers to the function, and no number is passed twice.  Returns
%% the nanoseconds per number.
-spec timed(Callers :: pos_integer(), Each :: pos_integer(), fun((pos_integer()) -> term())) ->
    float().
timed(Callers, Each, Fun) ->
    Start = bench_names:now_ns(),
    Work = fun(First) -> lists:foreach(Fun, lists:seq(First, Callers * Each, Callers)) end,
    Workers = [spawn_monitor(fun() -> Work(First) end) || First <- lists:seq(1, Callers)],
    Await = fun(_Worker) ->
        receive
            {'DOWN', _, process, _, Reason} -> normal = Reason
        end
    end,
    lists:foreach(Await, Workers),
    (bench_names:now_ns() - Start) / (Callers * Each).
