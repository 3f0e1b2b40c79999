%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The format of a store's file.  Its header has holt's `application_id', and the number of the
%% format as `user_version'.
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

-export([inspect/1, create/1, add_index/2, index_name/1, rank/1]).

-export_type([index/0]).

-import(holt_sqlite_driver, [query/2]).

%% "holt" in ASCII.
-define(APPLICATION_ID, 16#686f6c74).
-define(FORMAT, 1).

-type db() :: holt_sqlite_driver:db().
-type index() ::
    {sorted, Fields :: [binary(), ...]} | {unique, Kind :: binary(), Field :: binary()}.

%% @doc Throws unless the database is empty or has this format.  It writes nothing.
-spec inspect(db()) -> empty | current.
inspect(Db) ->
    Sql =
        "SELECT application_id, user_version, (SELECT count(*) FROM sqlite_master)"
        " FROM pragma_application_id, pragma_user_version",
    case query(Db, Sql) of
        [[0, 0, 0]] -> empty;
        [[?APPLICATION_ID, ?FORMAT, _]] -> current;
        [[?APPLICATION_ID, New, _]] when New > ?FORMAT -> throw({sqlite, {newer_format, New}});
        _Other -> throw({sqlite, foreign})
    end.

%% @doc Creates the tables, in the caller's transaction.
-spec create(db()) -> ok.
create(Db) ->
    Statements = [
        ["PRAGMA application_id = ", integer_to_list(?APPLICATION_ID)],
        ["PRAGMA user_version = ", integer_to_list(?FORMAT)],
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
        "INSERT INTO holt_tokens VALUES (1 << 48)",
        [
            "CREATE TRIGGER holt_keep_token AFTER DELETE ON holt_store",
            " BEGIN UPDATE holt_tokens SET last = old.token WHERE last < old.token; END"
        ],
        guard("insert", "new"),
        guard("update", "old"),
        guard("delete", "old")
    ],
    lists:foreach(fun(Sql) -> query(Db, Sql) end, Statements).

-spec guard(Event :: string(), Row :: string()) -> iodata().
guard(Event, Row) ->
    [
        ["CREATE TRIGGER holt_guard_", Event, " BEFORE ", Event, " ON holt_store"],
        [" WHEN EXISTS (SELECT 1 FROM holt_marks WHERE kind = ", Row, ".kind AND mark <> '')"],
        " BEGIN SELECT RAISE(ABORT, 'holt_marks has closed this entity type'); END"
    ].

%% @doc Creates an index unless it exists.
%%
%% A unique one tests the kind in its expression.  With that test in its `WHERE', SQLite would plan
%% every statement anew whenever a kind is bound.
-spec add_index(db(), index()) -> ok.
add_index(Db, {sorted, Fields} = Index) ->
    create_index(Db, "INDEX", Index, ["kind, ", [[rank(Field), ", "] || Field <- Fields], "key"]);
add_index(Db, {unique, Kind, Field} = Index) ->
    Literal = ["'", binary:replace(Kind, <<"'">>, <<"''">>, [global]), "'"],
    Value = ["CASE WHEN kind = ", Literal, " THEN nullif(", rank(Field), ", 'z') END"],
    try
        create_index(Db, "UNIQUE INDEX", Index, Value)
    catch
        throw:{sqlite, {constraint, _Message}} -> throw({sqlite, {not_unique, Field}})
    end.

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
