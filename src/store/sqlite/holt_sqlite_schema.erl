%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The format of a store's file.  Its header has holt's `application_id', and the number of the
%% format as `user_version'.  The shell's `.dump' and `.clone' omit both, so a file with neither is
%% recognised by its tables.
%%
%% SQLite writes a whole row again when its size changes.  Tokens therefore begin at 2^48, so that
%% they always take eight bytes, and `data' is the last column.
%%
%% A new row takes its token from `holt_tokens', and then counts on by itself, so a save changes no
%% second page.  A deletion raises that counter to the row's token, so no key gets a token twice.
%%
%% `ranks' is a JSON object with the {@link holt_store:rank/1} of each field.  A row in `holt_marks'
%% closes a kind for all writers during and after a copy to another store, unless its mark is empty.
-module(holt_sqlite_schema).

-export([inspect/1, create/1, set_header/1, has_index/2, add_index/2, find_duplicates/3]).
-export([index_name/1, rank/1]).

-export_type([index/0]).

-import(holt_sqlite_driver, [query/2]).

%% "holt" in ASCII.
-define(APPLICATION_ID, 16#686f6c74).
-define(FORMAT, 1).

-type db() :: holt_sqlite_driver:db().
-type index() ::
    {sorted, Fields :: [binary(), ...]} | {unique, Kind :: binary(), Field :: binary()}.

%% @doc Throws unless the database is empty or has this format.  It writes nothing.  One that is
%% `restored' lacks only the header.
-spec inspect(db()) -> empty | restored | current.
inspect(Db) ->
    Sql =
        "SELECT application_id, user_version, (SELECT count(*) FROM sqlite_master)"
        " FROM pragma_application_id, pragma_user_version",
    case query(Db, Sql) of
        [[0, 0, 0]] -> empty;
        [[0, 0, _]] -> inspect_tables(Db);
        [[?APPLICATION_ID, ?FORMAT, _]] -> current;
        [[?APPLICATION_ID, New, _]] when New > ?FORMAT -> throw({sqlite, {newer_format, New}});
        _Other -> throw({sqlite, foreign})
    end.

-spec inspect_tables(db()) -> restored.
inspect_tables(Db) ->
    Found = lists:append(query(Db, "SELECT sql FROM sqlite_master WHERE name GLOB 'holt_*'")),
    case lists:map(fun iolist_to_binary/1, definitions()) -- Found of
        [] -> restored;
        _Missing -> throw({sqlite, foreign})
    end.

%% @doc Creates the tables, in the caller's transaction.
-spec create(db()) -> ok.
create(Db) ->
    ok = set_header(Db),
    lists:foreach(fun(Sql) -> query(Db, Sql) end, definitions()),
    _ = query(Db, "INSERT INTO holt_tokens VALUES (1 << 48)"),
    ok.

-spec set_header(db()) -> ok.
set_header(Db) ->
    _ = query(Db, ["PRAGMA application_id = ", integer_to_list(?APPLICATION_ID)]),
    _ = query(Db, ["PRAGMA user_version = ", integer_to_list(?FORMAT)]),
    ok.

-spec definitions() -> [iodata()].
definitions() ->
    [
        [
            "CREATE TABLE holt_store (kind TEXT NOT NULL, key BLOB NOT NULL,",
            " token INTEGER NOT NULL, due INTEGER, id TEXT, ranks TEXT, data BLOB NOT NULL,",
            " UNIQUE (kind, key))"
        ],
        "CREATE INDEX holt_due ON holt_store (kind, due, key) WHERE due IS NOT NULL",
        [
            "CREATE TABLE holt_leases (kind TEXT, key BLOB, token INTEGER NOT NULL,",
            " until INTEGER NOT NULL, PRIMARY KEY (kind, key)) WITHOUT ROWID"
        ],
        [
            "CREATE TABLE holt_pollers (kind TEXT PRIMARY KEY, members BLOB NOT NULL,",
            " until INTEGER NOT NULL) WITHOUT ROWID"
        ],
        "CREATE TABLE holt_probes (key BLOB PRIMARY KEY, until INTEGER NOT NULL) WITHOUT ROWID",
        [
            "CREATE TABLE holt_marks (kind TEXT PRIMARY KEY, mark TEXT NOT NULL,",
            " detail BLOB NOT NULL DEFAULT x'') WITHOUT ROWID"
        ],
        "CREATE TABLE holt_tokens (last INTEGER NOT NULL)",
        [
            "CREATE TRIGGER holt_keep_token AFTER DELETE ON holt_store",
            " BEGIN UPDATE holt_tokens SET last = old.token WHERE last < old.token; END"
        ],
        guard("insert", "new"),
        guard("update", "old"),
        guard("delete", "old")
    ].

-spec guard(Event :: string(), Row :: string()) -> iodata().
guard(Event, Row) ->
    [
        ["CREATE TRIGGER holt_guard_", Event, " BEFORE ", Event, " ON holt_store"],
        [" WHEN EXISTS (SELECT 1 FROM holt_marks WHERE kind = ", Row, ".kind AND mark <> '')"],
        " BEGIN SELECT RAISE(ABORT, 'holt_marks has closed this entity type'); END"
    ].

-spec has_index(db(), index()) -> boolean().
has_index(Db, Index) ->
    query(Db, ["PRAGMA index_info(", index_name(Index), ")"]) =/= [].

%% @doc Creates an index unless it exists.  That holds the file's lock for a read of all rows.
-spec add_index(db(), index()) -> ok.
add_index(Db, {sorted, Fields} = Index) ->
    create_index(Db, "INDEX", Index, ["kind, ", [[rank(Field), ", "] || Field <- Fields], "key"]);
add_index(Db, {unique, Kind, Field} = Index) ->
    try
        create_index(Db, "UNIQUE INDEX", Index, unique_value(Kind, Field))
    catch
        throw:{sqlite, {constraint, _Message}} -> throw({sqlite, {not_unique, Field}})
    end.

%% @doc Returns the row ids of two rows that prevent a unique index, or none.  If several values are
%% shared, it picks one at random.  It takes no lock.
-spec find_duplicates(db(), index(), Among :: all | [integer(), ...]) -> [integer()].
find_duplicates(Db, {unique, Kind, Field}, Among) ->
    Rows =
        case Among of
            all -> "1";
            [A, B] -> ["rowid IN (", integer_to_list(A), ", ", integer_to_list(B), ")"]
        end,
    Value = unique_value(Kind, Field),
    Sql = [
        ["SELECT min(rowid), max(rowid) FROM holt_store WHERE ranks IS NOT NULL AND ", Rows],
        [" AND ", Value, " IS NOT NULL GROUP BY ", Value],
        " HAVING count(*) > 1 ORDER BY random() LIMIT 1"
    ],
    lists:append(query(Db, Sql)).

%% With the test of the kind in the `WHERE' of an index, SQLite would plan every statement anew
%% whenever a kind is bound.
-spec unique_value(Kind :: binary(), Field :: binary()) -> iodata().
unique_value(Kind, Field) ->
    Literal = ["'", binary:replace(Kind, <<"'">>, <<"''">>, [global]), "'"],
    ["CASE WHEN kind = ", Literal, " THEN nullif(", rank(Field), ", 'z') END"].

-spec create_index(db(), What :: string(), index(), Columns :: iodata()) -> ok.
create_index(Db, What, Index, Columns) ->
    [] = query(Db, [
        ["CREATE ", What, " IF NOT EXISTS ", index_name(Index)],
        [" ON holt_store (", Columns, ") WHERE ranks IS NOT NULL"]
    ]),
    ok.

%% @doc Returns the quoted name.  It ends in a hash, because SQLite ignores the case of names.
-spec index_name(index()) -> iodata().
index_name({sorted, Fields}) -> name(["holt_by" | Fields], lists:join(",", Fields));
index_name({unique, Kind, Field}) -> name(["holt_unique", Field], [Kind, ",", Field]).

-spec name(Words :: [iodata()], Identity :: iodata()) -> iodata().
name(Words, Identity) ->
    [$", [[Word, $_] || Word <- Words], integer_to_list(erlang:crc32(Identity), 16), $"].

%% @doc Returns the expression for a field's rank.  That of `nil' is `z'.
-spec rank(Field :: binary()) -> iodata().
rank(Field) ->
    {ok, Field} = holt_entity_index:name(Field),
    ["coalesce(json_extract(ranks, '$.\"", Field, "\"'), 'z')"].
