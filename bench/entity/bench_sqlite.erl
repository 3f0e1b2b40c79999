%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities in SQLite: saving calls beside a bare UPDATE and the previous release, and pages
%% and copies by the size of the file.
-module(bench_sqlite).

%% On the conductor
-export([section/3]).
%% On a node
-export([open_saves/1, save/2, fill/2, open/1, copy/3]).

-define(EXQLITE, 'Elixir.Exqlite.Sqlite3').
-define(LOT, bench_lot).
-define(ENTITIES, 1000).
-define(COPY_ROUNDS_MAX, 3).
-define(TURNS, 20).
-define(SAVES_PER_TURN, 100).

-spec section(saves | pages | copy, bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Section, Setup, Rounds) ->
    case {bench_peers:version(exqlite), Section} of
        {none, _} -> bench_rows:note("SQLite is left out, as ERL_LIBS has no exqlite", []);
        {_, saves} -> saves(Setup, Rounds);
        {_, pages} -> pages(Setup, Rounds);
        {_, copy} -> copies(Setup, min(Rounds, ?COPY_ROUNDS_MAX))
    end.

saves(#{work := Work} = Setup, Rounds) ->
    bench_rows:title("entities in SQLite, with exqlite", "time per call; WAL, synchronous = FULL"),
    Node = start_node(Setup),
    ok = bench_nodes:call(Node, ?MODULE, open_saves, [Work]),
    Row = fun(What, Load) ->
        Measure = fun(Who) -> bench_nodes:call(Node, ?MODULE, save, [Who, Load]) end,
        Measured = bench_rows:rounds(Rounds, [holt, bare], Measure),
        bench_rows:row(What, time, holt, [{bare, "a bare UPDATE"}], #{}, Measured)
    end,
    Row("a saving call, one caller", alone),
    Row("64 callers, 1,000 entities", many),
    bench_nodes:stop(Node),
    beside_previous(Setup, Rounds).

%% Each build has a new file.  They take short turns, since the disk's speed varies.
beside_previous(#{work := Work} = Setup, Rounds) ->
    Open = fun(Build, Own) ->
        Dir = filename:join(Work, lists:concat(["sqlite_", Build])),
        ok = file:make_dir(Dir),
        Node = start_node(Own),
        ok = bench_nodes:call(Node, ?MODULE, open_saves, [Dir]),
        Node
    end,
    Previous = bench_nodes:previous(Setup),
    Nodes = maps:map(Open, #{holt => Setup, previous => Previous}),
    Time = fun(Build) -> bench_nodes:call(map_get(Build, Nodes), ?MODULE, save, [holt, turn]) end,
    Medians = [bench_rows:median_turn(?TURNS, [holt, previous], Time) || _ <- lists:seq(1, Rounds)],
    Beside = [{previous, "previous build"}],
    bench_rows:row("one caller, in turns", time, holt, Beside, #{previous => 1.15}, Medians),
    lists:foreach(fun bench_nodes:stop/1, maps:values(Nodes)).

pages(Setup, Rounds) ->
    bench_rows:title("pages of entities in SQLite, with exqlite", "time per call"),
    Sizes = [rows(), min(10000, rows() div 10)],
    Nodes = maps:from_list([{Size, node_on(filled(Size, Setup), Setup)} || Size <- Sizes]),
    Row = fun(What, Page) ->
        Measure = fun(Size) ->
            bench_nodes:call(map_get(Size, Nodes), bench_queries, time_page, [Page, Size div 10])
        end,
        row_by_size(What, time, Sizes, 1.5, bench_rows:rounds(Rounds, Sizes, Measure))
    end,
    Row("the first page of 50", first_page),
    Row("a page in the middle", middle_page),
    lists:foreach(fun bench_nodes:stop/1, maps:values(Nodes)).

copies(Setup, Rounds) ->
    Driver = lists:last(bench_drivers:list()),
    Title = lists:concat(["copy_all from SQLite to PostgreSQL, with exqlite and ", Driver]),
    bench_rows:title(Title, "a new node and server for each copy, fsync on"),
    Sizes = [rows(), rows() div 10],
    Measured = bench_rows:rounds(Rounds, Sizes, fun(Size) -> one_copy(Size, Driver, Setup) end),
    row_by_size("time per row", time, Sizes, 1.2, bench_rows:part(time, Measured)),
    row_by_size("peak resident memory", bytes, Sizes, 1.5, bench_rows:part(memory, Measured)).

%% A copy marks its source as moved, so each has a file of its own.
one_copy(Size, Driver, #{work := Work} = Setup) ->
    Path = filename:join([Work, "source", "holt.db"]),
    ok = filelib:ensure_dir(Path),
    {ok, _} = file:copy(filled(Size, Setup), Path),
    #{port := Port} = Db = holt_ct_postgres:start("on"),
    Node = node_on(Path, Setup),
    Measured = bench_nodes:call(Node, ?MODULE, copy, [Size, Driver, Port], infinity),
    ok = bench_nodes:kill(Node),
    ok = holt_ct_postgres:stop(Db),
    ok = file:del_dir_r(filename:dirname(Path)),
    Measured.

row_by_size(What, Unit, [Large, Small], Goal, Measured) ->
    Of = fun(Size) -> lists:flatten(["of ", bench_rows:thousands(Size), " rows"]) end,
    Beside = [{Small, Of(Small)}],
    bench_rows:row([What, ", ", Of(Large)], Unit, Large, Beside, #{Small => Goal}, Measured).

rows() ->
    max(30000, list_to_integer(os:getenv("ENTITIES", "1000000")) div 100 * 100).

%% Returns the path of a file with so many rows, which the sections of a run share.
filled(Size, #{work := Work} = Setup) ->
    Path = filename:join(Work, lists:concat([Size, ".db"])),
    case filelib:is_file(Path) of
        true ->
            Path;
        false ->
            Node = node_on(Path, Setup),
            ok = bench_nodes:call(Node, ?MODULE, fill, [Path, Size], infinity),
            ok = bench_nodes:kill(Node),
            Path
    end.

node_on(Path, Setup) ->
    Node = start_node(Setup),
    ok = bench_nodes:call(Node, ?MODULE, open, [Path]),
    Node.

start_node(Setup) ->
    Name = "sqlite" ++ integer_to_list(erlang:unique_integer([positive])),
    bench_nodes:start(Setup, Name, [holt], []).

%%--------------------------------------------------------------------
%% Saving calls

%% @doc Starts the entity type, and prepares the bare statement on a second file.
-spec open_saves(Dir :: string()) -> ok.
open_saves(Dir) ->
    Store = {holt_store_sqlite, #{path => filename:join(Dir, "saves.db")}},
    ok = start_type(bench_entities, #{store => Store}),
    Db = connect(filename:join(Dir, "bare.db")),
    ok = ?EXQLITE:execute(Db, <<
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
        "CREATE TABLE bare (key INTEGER PRIMARY KEY, data BLOB)"
    >>),
    Insert = prepare(Db, <<"INSERT INTO bare VALUES (?1, zeroblob(32))">>),
    [Insert([Id]) || Id <- lists:seq(1, ?ENTITIES)],
    persistent_term:put(?MODULE, prepare(Db, <<"UPDATE bare SET data = ?2 WHERE key = ?1">>)).

%% @doc Returns the nanoseconds per call.  SQLite has one writer at a time, so bare statements are
%% fastest from one caller.
-spec save(holt | bare, alone | many | turn) -> float().
save(holt, turn) ->
    bench_saves:timed(1, ?SAVES_PER_TURN, fun(_) -> holt_entity:call(bench_entities, 1, add) end);
save(holt, Load) ->
    bench_saves:run({holt, Load});
save(bare, Load) ->
    Update = persistent_term:get(?MODULE),
    Rows = map_get(Load, #{alone => 1, many => ?ENTITIES}),
    bench_saves:timed(1, 2000, fun(N) ->
        Update([1 + erlang:phash2(N, Rows), {blob, <<(erlang:system_time()):256>>}])
    end).

%%--------------------------------------------------------------------
%% Many rows

-spec open(Path :: string()) -> ok.
open(Path) ->
    Store = {holt_store_sqlite, #{path => Path, indexes => [[status, price]]}},
    start_type(?LOT, #{store => Store, index => bench_lot:index_option()}).

%% @doc Half of the lots are open, and each price occurs ten times.  One row lends them its data,
%% and the start of its key.
-spec fill(Path :: string(), Count :: pos_integer()) -> ok.
fill(Path, Count) ->
    ok = holt_entity:call(?LOT, <<"template">>, bid, 30000),
    Prices = Count div 10,
    Ranks = [[$", holt_store:rank(N * 7919 rem Prices), $"] || N <- lists:seq(1, Prices)],
    Json = iolist_to_binary([$[, lists:join($,, Ranks), $]]),
    Db = connect(Path),
    ok = ?EXQLITE:execute(Db, <<"PRAGMA cache_size = -500000; BEGIN IMMEDIATE">>),
    Insert = prepare(Db, <<
        "INSERT INTO holt_store (kind, key, token, id, ranks, data) SELECT kind,"
        " CAST(substr(lot.key, 1, length(lot.key) - 8) || printf('%08d', ?1 + price.key) AS BLOB),"
        " token, printf('%08d', ?1 + price.key),"
        " json_set(ranks, '$.status', ?2, '$.price', price.value), data"
        " FROM holt_store AS lot, json_each(?3) AS price WHERE lot.rowid = 1"
    >>),
    Statuses = {holt_store:rank(<<"open">>), holt_store:rank(<<"sold">>)},
    [Insert([N * Prices, element(1 + N rem 2, Statuses), Json]) || N <- lists:seq(0, 9)],
    Finish = <<"DELETE FROM holt_store WHERE rowid = 1; COMMIT; PRAGMA wal_checkpoint(TRUNCATE)">>,
    ?EXQLITE:execute(Db, Finish).

%% @doc Returns the nanoseconds per row, and the most bytes that the node has had resident.
-spec copy(Count :: pos_integer(), bench_drivers:driver(), inet:port_number()) ->
    #{time := float(), memory := pos_integer()}.
copy(Count, Driver, Port) ->
    {Store, Query} = bench_drivers:open(Driver, Port),
    [{ok, _} = Query(Sql, []) || Sql <- holt_store_postgres:schema(#{from => 1, version => 2})],
    {Us, {ok, #{?LOT := Count}}} = timer:tc(holt_entity, copy_all, [[?LOT], #{to => Store}]),
    {ok, Status} = file:read_file("/proc/self/status"),
    {match, [Kb]} = re:run(Status, "VmHWM:\\s*(\\d+)", [{capture, [1], list}]),
    #{time => 1000 * Us / Count, memory => 1024 * list_to_integer(Kb)}.

%%--------------------------------------------------------------------

start_type(Type, Options) ->
    {ok, _} = application:ensure_all_started(exqlite),
    {ok, Pid} = holt_entity:start_link(Type, Options#{settle_ms => 1}),
    true = unlink(Pid),
    holt_entity:await_ready(Type, #{timeout => 60000}).

connect(Path) ->
    {ok, Db} = ?EXQLITE:open(unicode:characters_to_binary(Path)),
    Db.

%% Returns a function that runs the statement.
prepare(Db, Sql) ->
    {ok, Statement} = ?EXQLITE:prepare(Db, Sql),
    fun(Parameters) ->
        ok = ?EXQLITE:bind(Statement, Parameters),
        done = ?EXQLITE:step(Db, Statement)
    end.
