%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities in a distant PostgreSQL, beside bare statements that pass the same relay.
-module(bench_distant_database).

%% On the conductor
-export([section/2]).
%% On a node
-export([open/2, seldom/0, busy/2]).

-type work() :: change | read | update | select | transaction.

-define(TYPE, bench_entities).
-define(ENTITIES, 1000).
-define(SAMPLES, 100).
%% Is longer than the 3 s for which a read may be stale.
-define(REST_MS, 3500).

-define(ROW, " WHERE kind = 'bare' AND key = $1").
-define(SELECT, <<"SELECT data FROM holt_store" ?ROW>>).
-define(LOCK, <<"SELECT data FROM holt_store" ?ROW " FOR UPDATE">>).
-define(UPDATE, <<"UPDATE holt_store SET data = $2" ?ROW " RETURNING token">>).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    ok = section(Setup, 1, #{}, Rounds),
    section(Setup, 10, #{transaction => 0.1}, Rounds).

-spec section(bench_nodes:setup(), TripMs :: pos_integer(), BusyGoals :: map(), pos_integer()) ->
    ok.
section(Setup, TripMs, BusyGoals, Rounds) ->
    Driver = lists:last(bench_drivers:list()),
    Ms = integer_to_list(TripMs),
    How = io_lib:format("time per call; ~s, a pool of 10, fsync on; the relay adds ~.2f ms", [
        Driver, bench_relay:measure(TripMs)
    ]),
    bench_rows:title("distance of " ++ Ms ++ " ms to PostgreSQL", lists:flatten(How)),
    #{port := Near} = Db = holt_ct_postgres:start("on"),
    {Relay, Far} = bench_relay:start(Near, TripMs),
    Node = bench_nodes:start(Setup, "distant" ++ Ms, [holt], []),
    ok = bench_nodes:call(Node, ?MODULE, open, [Driver, Far]),
    ok = rows(Node, BusyGoals, Rounds),
    ok = bench_nodes:stop(Node),
    ok = bench_relay:stop(Relay),
    holt_ct_postgres:stop(Db).

-spec rows(bench_nodes:bench_node(), BusyGoals :: map(), Rounds :: pos_integer()) -> ok.
rows(Node, BusyGoals, Rounds) ->
    Writes = [{update, "a bare UPDATE"}, {transaction, "a locking transaction"}],
    Goals = #{update => 1.2, transaction => 0.35, select => 0.1},
    Seldom = [bench_nodes:call(Node, ?MODULE, seldom, []) || _ <- lists:seq(1, Rounds)],
    bench_rows:row("a change of a seldom called entity", time, change, Writes, Goals, Seldom),
    Reads = [{select, "a bare SELECT"}],
    bench_rows:row("a read of a seldom called entity", time, read, Reads, Goals, Seldom),
    Busy = fun(Callers) ->
        Measure = fun(Work) -> bench_nodes:call(Node, ?MODULE, busy, [Work, Callers]) end,
        bench_rows:rounds(Rounds, [change, update, transaction], Measure)
    end,
    bench_rows:row("8 callers change 1,000 entities", time, change, Writes, #{}, Busy(8)),
    bench_rows:row("64 callers change 1,000 entities", time, change, Writes, BusyGoals, Busy(64)).

%% @doc Starts the entity type, creates the rows, and has the connections prepare the statements.
-spec open(bench_drivers:driver(), inet:port_number()) -> ok.
open(Driver, Port) ->
    {Store, Query} = bench_drivers:open(Driver, Port),
    ok = persistent_term:put(?MODULE, {Query, bench_drivers:open_transactions(Driver, Port)}),
    {ok, Type} = holt_entity:start_link(?TYPE, #{store => Store, idle_ms => infinity}),
    true = unlink(Type),
    Insert = <<
        "INSERT INTO holt_store (kind, key) SELECT 'bare', int8send(n)"
        " FROM generate_series(1, $1::bigint) AS n RETURNING token"
    >>,
    {ok, _} = Query(Insert, [?ENTITIES]),
    _ = bench_saves:timed(50, ?ENTITIES div 50, fun(Id) -> perform(change, Id) end),
    _ = [bench_saves:timed(10, 10, fun(Id) -> perform(Work, Id) end) || Work <- works()],
    ok.

-spec works() -> [work()].
works() ->
    [change, update, transaction, read, select].

%% @doc Returns the median nanoseconds of each kind of work.  They take turns, in random order, and
%% no id is used twice after the rest.
-spec seldom() -> #{work() => float()}.
seldom() ->
    ok = timer:sleep(?REST_MS),
    All = list_to_tuple(lists:append(lists:duplicate(?SAMPLES, works()))),
    Turns = lists:enumerate(tuple_to_list(bench_names:shuffled(All))),
    Times = [{Work, time(Work, Id)} || {Id, Work} <- Turns],
    Median = fun(Work) -> bench_rows:median(proplists:get_all_values(Work, Times)) end,
    maps:from_list([{Work, Median(Work)} || Work <- works()]).

-spec time(work(), Id :: pos_integer()) -> Ns :: integer().
time(Work, Id) ->
    Start = bench_names:now_ns(),
    _ = perform(Work, Id),
    bench_names:now_ns() - Start.

%% @doc Returns the nanoseconds per call.  Each caller picks its ids at random.
-spec busy(work(), Callers :: pos_integer()) -> float().
busy(Work, Callers) ->
    Each =
        case Work of
            change -> 100;
            _Bare -> 640 div Callers
        end,
    bench_saves:timed(Callers, Each, fun(N) -> perform(Work, 1 + erlang:phash2(N, ?ENTITIES)) end).

-spec perform(work(), Id :: pos_integer()) -> term().
perform(change, Id) ->
    holt_entity:call(?TYPE, Id, add, 30000);
perform(read, Id) ->
    holt_entity:call(?TYPE, Id, get, 30000);
perform(select, Id) ->
    {Query, _} = persistent_term:get(?MODULE),
    {ok, [_]} = Query(?SELECT, [<<Id:64>>]);
perform(update, Id) ->
    {Query, _} = persistent_term:get(?MODULE),
    update(Query, Id);
perform(transaction, Id) ->
    {_, Transaction} = persistent_term:get(?MODULE),
    Transaction(fun(Query) ->
        {ok, [_]} = Query(?LOCK, [<<Id:64>>]),
        update(Query, Id)
    end).

-spec update(bench_drivers:query(), Id :: pos_integer()) -> {ok, list()}.
update(Query, Id) ->
    {ok, [_]} = Query(?UPDATE, [<<Id:64>>, <<(erlang:system_time()):256>>]).
