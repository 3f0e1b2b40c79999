%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The SQL that creates, upgrades and drops the table of {@link holt_store_postgres}.
-module(holt_postgres_schema).

-export([table/1, name/1, quoted/1, fields/1]).
-export([create/2, upgrade/1, index/3]).
%% These steps of holt_postgres_migration are safe to repeat.
-export([up/2, down/2, refuse_outside/3, ensure_index/3, drop_index/3]).

-export_type([table/0]).

%% They are nullable and have no default, so adding them rewrites no row.
-define(OF_VERSION_2, [{"fields", "jsonb"}, {"id", "text"}, {"updated_at", "timestamptz"}]).
%% The longest values of so many fields fit into an entry of an index.
-define(INDEX_FIELDS_MAX, 4).
%% PostgreSQL cuts a longer name short.
-define(NAME_BYTES_MAX, 63).

-type table() :: {Schema :: binary() | none, Name :: binary()}.
-type step() :: holt_postgres_migration:step().

%%--------------------------------------------------------------------
%% Names

%% @doc Parses a table's name.  SQL has no parameters for names, so only plain identifiers pass.
-spec table(term()) -> {ok, table()} | error.
table(Given) ->
    Pattern = "\\A(?:([a-z_][a-z0-9_]{0,62})\\.)?([a-z_][a-z0-9_]{0,62})\\z",
    case re:run(text(Given), Pattern, [{capture, all_but_first, binary}]) of
        {match, [<<>>, Name]} -> {ok, {none, Name}};
        {match, [Schema, Name]} -> {ok, {Schema, Name}};
        nomatch -> error
    end.

-spec text(term()) -> binary().
text(Name) when is_atom(Name), Name =/= nil, Name =/= undefined -> atom_to_binary(Name);
text(Name) when is_binary(Name) -> Name;
text(Name) -> iolist_to_binary([Name || io_lib:latin1_char_list(Name)]).

-spec name(table()) -> binary().
name({none, Name}) -> Name;
name({Schema, Name}) -> <<Schema/binary, ".", Name/binary>>.

-spec quoted(table()) -> binary().
quoted({none, Name}) -> <<$", Name/binary, $">>;
quoted({Schema, Name}) -> <<$", Schema/binary, "\".\"", Name/binary, $">>.

%% @doc Returns the names of the fields of an index.
-spec fields(term()) -> [binary(), ...] | error.
fields([_ | _] = Fields) when length(Fields) =< ?INDEX_FIELDS_MAX ->
    Names = lists:map(fun holt_entity_index:name/1, Fields),
    case lists:member(error, Names) of
        true -> error;
        false -> [Name || {ok, Name} <- Names]
    end;
fields(_Other) ->
    error.

%%--------------------------------------------------------------------
%% The table

-spec create(table(), Version :: 1 | 2) -> [binary()].
create(Table, Version) ->
    Create = [
        ["CREATE TABLE ", quoted(Table), " (\n"],
        "  kind text NOT NULL,\n",
        "  key bytea NOT NULL,\n",
        "  token bigint GENERATED ALWAYS AS IDENTITY,\n",
        "  data bytea NOT NULL DEFAULT '',\n",
        "  due_ms bigint,\n",
        "  lease_until timestamptz,\n",
        [["  ", Column, " ", Type, ",\n"] || Version =:= 2, {Column, Type} <- ?OF_VERSION_2],
        "  PRIMARY KEY (kind, key)\n)"
    ],
    Index = ["CREATE INDEX ON ", quoted(Table), " (kind, due_ms, key) WHERE due_ms IS NOT NULL"],
    [iolist_to_binary(Create), iolist_to_binary(Index)].

-spec upgrade(table()) -> [binary()].
upgrade(Table) ->
    {plain, Sql} = plain(lists:join(";\n", add_columns(Table))),
    [Sql].

-spec add_columns(table()) -> [iodata()].
add_columns(Table) ->
    alter(Table, [["ADD COLUMN IF NOT EXISTS ", Name, " ", Type] || {Name, Type} <- ?OF_VERSION_2]).

-spec alter(table(), Changes :: [iodata()]) -> [iodata()].
alter(Table, Changes) ->
    [stop_vacuum(Table), ["ALTER TABLE ", quoted(Table), " ", lists:join(", ", Changes)]].

%% @doc `IF NOT EXISTS' would not do: it needs the right to create what exists already, and in
%% `ALTER TABLE' it takes a lock that holds up every save.
-spec up(table(), Version :: 1 | 2) -> [step()].
up({Schema, _} = Table, 1) ->
    Create = plain(provided([oid(Table), " IS NULL"], create(Table, 1))),
    case Schema of
        none ->
            [Create];
        _ ->
            Quoted = quoted({none, Schema}),
            IsMissing = ["to_regnamespace('", Quoted, "') IS NULL"],
            [plain(provided(IsMissing, [["CREATE SCHEMA ", Quoted]])), Create]
    end;
up(Table, 2) ->
    Upgrade = provided([columns_of_version_2(Table), " < 3"], add_columns(Table)),
    up(Table, 1) ++ [{exclusive, Upgrade}].

%% @doc Reverts a version and the later ones.
-spec down(table(), Version :: 1 | 2) -> [step()].
down(Table, 1) ->
    Drop = [stop_vacuum(Table), stop_toast_vacuum(Table), ["DROP TABLE ", quoted(Table)]],
    [{exclusive, provided([oid(Table), " IS NOT NULL"], Drop)}];
down(Table, 2) ->
    Drop = alter(Table, [["DROP COLUMN IF EXISTS ", Name] || {Name, _Type} <- ?OF_VERSION_2]),
    [{exclusive, provided([columns_of_version_2(Table), " > 0"], Drop)}].

%% @doc Fails if reverting a version would destroy data outside a schema.  That schema's name can be
%% any text, and a policy may hide the rows.
-spec refuse_outside(Schema :: binary(), table(), Version :: 1 | 2) -> [step()].
refuse_outside(Schema, {_, Name} = Table, Version) ->
    Given = ["convert_from(decode('", binary:encode_hex(Schema), "', 'hex'), 'UTF8')"],
    Actual = [
        "(SELECT nspname FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace",
        [" WHERE pg_class.oid = ", oid(Table), ")"]
    ],
    HasVersion = [[" AND ", columns_of_version_2(Table), " = 3"] || Version =:= 2],
    HasData = [
        ["row_security_active(", oid(Table), ") OR EXISTS (SELECT FROM ", quoted(Table)],
        " WHERE kind NOT IN ('$holt_nodes', '$holt_types')",
        [[" AND fields IS NOT NULL" || Version =:= 2], ")"]
    ],
    Refusal = [
        ["RAISE EXCEPTION 'this migration runs for the prefix %, but the table ", Name],
        " lies outside it and has data, maybe of every tenant; move Holt.Migration to a migration",
        [" without a prefix, or pass prefix: \"%\" to revert it for all', ", Given, ", ", Actual]
    ],
    [plain(provided([Actual, " <> ", Given, HasVersion], [provided(HasData, [Refusal])]))].

-spec oid(TableOrIndex :: table()) -> iodata().
oid(Relation) ->
    ["to_regclass('", quoted(Relation), "')"].

-spec columns_of_version_2(table()) -> iodata().
columns_of_version_2(Table) ->
    Names = lists:join(", ", [[$', Name, $'] || {Name, _Type} <- ?OF_VERSION_2]),
    [
        ["(SELECT count(*) FROM pg_attribute WHERE attrelid = ", oid(Table)],
        [" AND attname IN (", Names, "))"]
    ].

-spec provided(Condition :: iodata(), Statements :: [iodata()]) -> iodata().
provided(Condition, Statements) ->
    Body = [[Statement, ";\n"] || Statement <- Statements],
    ["IF ", Condition, " THEN\n", Body, "END IF"].

-spec plain(Block :: iodata()) -> step().
plain(Block) ->
    {plain, iolist_to_binary(["DO $$ BEGIN ", Block, "; END $$"])}.

%%--------------------------------------------------------------------
%% Autovacuum

%% PostgreSQL cancels an autovacuum only for a statement that has waited for `deadlock_timeout',
%% which is too long to hold up saves.  This lock conflicts with a vacuum, but with no save.
-spec stop_vacuum(table()) -> iodata().
stop_vacuum(Table) ->
    outwait_vacuum(["LOCK ", quoted(Table), " IN SHARE UPDATE EXCLUSIVE MODE"], Table).

%% The large values of a table or partition have a vacuum of their own, which only a drop waits for.
%% `LOCK' refuses a TOAST table, but a change of its options takes the same lock.
-spec stop_toast_vacuum(table()) -> iodata().
stop_toast_vacuum(Table) ->
    Lock = [
        "DECLARE part regclass; BEGIN FOR part IN",
        [" WITH RECURSIVE parts (id) AS (SELECT ", oid(Table), "::oid"],
        " UNION SELECT inhrelid FROM pg_inherits JOIN parts ON inhparent = id)",
        " SELECT id FROM parts JOIN pg_class ON pg_class.oid = id WHERE reltoastrelid <> 0 LOOP\n",
        "EXECUTE 'ALTER TABLE ' || part || ' RESET (toast.autovacuum_enabled)'; END LOOP; END"
    ],
    outwait_vacuum(Lock, Table).

%% Raises a short `lock_timeout' for one statement, unless a user's session is in the way.  That may
%% be waiting for this one, as a concurrent index build does, and the server would abort either.
-spec outwait_vacuum(Statement :: iodata(), table()) -> iodata().
outwait_vacuum(Statement, Table) ->
    [
        "DECLARE given text := current_setting('lock_timeout'); BEGIN\n",
        "PERFORM set_config('lock_timeout', (setting::bigint * 3 / 2)::text, true)",
        " FROM pg_settings WHERE name = 'deadlock_timeout'\n",
        "  AND extract(epoch FROM given::interval) * 1000 BETWEEN 1 AND setting::bigint * 3 / 2\n",
        "  AND NOT EXISTS (SELECT FROM pg_locks JOIN pg_stat_activity USING (pid)",
        [" WHERE granted AND datname = current_database() AND relation = ", oid(Table), "\n"],
        "  AND usesysid IS NOT NULL AND pid <> pg_backend_pid() AND mode",
        " NOT IN ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock', 'SIReadLock'));\n",
        [Statement, ";\nPERFORM set_config('lock_timeout', given, true); END"]
    ].

%%--------------------------------------------------------------------
%% Indexes on fields

-spec index(table(), Fields :: [binary()], Concurrently :: boolean()) -> [binary()].
index(Table, Fields, Concurrently) ->
    create_index(Table, Fields, ["CONCURRENTLY " || Concurrently]).

%% @doc A concurrent build that is interrupted leaves an index that no query uses.
-spec ensure_index(table(), Fields :: [binary()], Concurrently :: boolean()) -> [step()].
ensure_index({Schema, _} = Table, Fields, Concurrently) ->
    Oid = oid({Schema, index_name(Table, Fields)}),
    State = iolist_to_binary(["SELECT indisvalid::int::int8 FROM pg_index WHERE indexrelid=", Oid]),
    Refusal = [
        ["RAISE EXCEPTION 'an index on fields needs version 2 of the table ", name(Table), ";"],
        " call Holt.Migration.up(version: 2) first'"
    ],
    Check = plain(provided([columns_of_version_2(Table), " < 3"], [Refusal])),
    [{_Lock, Drop}] = drop_index(Table, Fields, Concurrently),
    case Concurrently of
        true ->
            [Create, Analyze] = create_index(Table, Fields, "CONCURRENTLY IF NOT EXISTS "),
            [Check, {build, #{state => State, create => Create, drop => Drop, analyze => Analyze}}];
        false ->
            Build = [stop_vacuum(Table) | create_index(Table, Fields, "")],
            [
                Check,
                {exclusive, provided(["(", State, ") = 0"], [Drop])},
                {share, provided([Oid, " IS NULL"], Build)}
            ]
    end.

%% The planner needs the statistics of the expressions, and ignores those of a partial index.
-spec create_index(table(), Fields :: [binary()], Modifiers :: iodata()) -> [binary()].
create_index(Table, Fields, Modifiers) ->
    Create = [
        ["CREATE INDEX ", Modifiers, quoted({none, index_name(Table, Fields)})],
        [" ON ", quoted(Table), " (kind"],
        [[", ", holt_postgres_select:rank(Field)] || Field <- Fields],
        ", key)"
    ],
    [iolist_to_binary(Create), <<"ANALYZE ", (quoted(Table))/binary>>].

-spec drop_index(table(), Fields :: [binary()], Concurrently :: boolean()) -> [step()].
drop_index({Schema, _} = Table, Fields, Concurrently) ->
    Index = {Schema, index_name(Table, Fields)},
    case Concurrently of
        true ->
            [{concurrent, <<"DROP INDEX CONCURRENTLY IF EXISTS ", (quoted(Index))/binary>>}];
        false ->
            Drop = [stop_vacuum(Table), ["DROP INDEX IF EXISTS ", quoted(Index)]],
            [{exclusive, provided([oid(Index), " IS NOT NULL"], Drop)}]
    end.

%% The hash tells `[seller, id]' from `[seller_id]', and two names apart that are cut short.
-spec index_name(table(), Fields :: [binary()]) -> binary().
index_name({_Schema, Table}, Fields) ->
    Name = iolist_to_binary(lists:join($_, [Table | Fields])),
    Hash = binary:encode_hex(<<(erlang:crc32(lists:join($\s, [Table | Fields]))):32>>),
    Kept = binary:part(Name, 0, min(byte_size(Name), ?NAME_BYTES_MAX - 1 - byte_size(Hash))),
    <<Kept/binary, "_", (string:lowercase(Hash))/binary>>.
