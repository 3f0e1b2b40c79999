%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the marks of {@link holt_type_mark} as rows of the kind `$holt_types', with the type's
%% kind as their key.  Their `lease_until' only sets them apart from the rows of entities.
-module(holt_postgres_types).

-export([read/2, find/2, write/2, swap/4]).

-type handle() :: holt_postgres_query:handle().
-type marks() :: [{Kind :: binary(), Mark :: binary()}].

%% @doc Returns all marks, and which of their kinds and the given ones have rows.  The `ORDER BY'
%% keeps the planner from scanning the table for a kind that has none.
-spec read(handle(), Kinds :: [binary(), ...]) -> {ok, marks(), [binary()]} | {error, term()}.
read(#{quoted_table := Table} = Handle, Kinds) ->
    Sql = [
        ["SELECT name, mark, (SELECT count(*) FROM (SELECT key FROM ", Table],
        " WHERE kind = name ORDER BY key LIMIT 1) AS first)",
        [" FROM (SELECT convert_from(key, 'UTF8'), data FROM ", Table],
        " WHERE kind = '$holt_types' AND key > (SELECT ''::bytea) AND key < decode('ff', 'hex')",
        " UNION ALL SELECT column1, ''::bytea FROM (",
        [holt_postgres_sql:values(1, [{"", "text"}], length(Kinds)), ") AS given)"],
        " AS types (name, mark)"
    ],
    case holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), Kinds) of
        {ok, Rows} ->
            Marks = [{Kind, Mark} || [Kind, Mark, _Count] <- Rows, Mark =/= <<>>],
            {ok, Marks, [Kind || [Kind, _Mark, 1] <- Rows]};
        {error, Reason} ->
            {error, Reason}
    end.

-spec find(handle(), Kinds :: [binary(), ...]) -> {ok, marks()} | {error, term()}.
find(#{quoted_table := Table} = Handle, Kinds) ->
    Sql = [
        "SELECT column1, data FROM (",
        holt_postgres_sql:values(1, [{"", "bytea"}], length(Kinds)),
        [") AS given, LATERAL (SELECT data FROM ", Table],
        " WHERE kind = '$holt_types' AND key = column1 LIMIT 1) AS found"
    ],
    case holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), Kinds) of
        {ok, Rows} -> {ok, [{Kind, Mark} || [Kind, Mark] <- Rows]};
        {error, Reason} -> {error, Reason}
    end.

-spec write(handle(), marks()) -> ok | {error, term()}.
write(#{quoted_table := Table} = Handle, Marks) ->
    Sql = [
        ["INSERT INTO ", Table, " (kind, key, data, lease_until)"],
        " SELECT '$holt_types', column1, column2, now() FROM (",
        holt_postgres_sql:values(1, [{"", "bytea"}, {"", "bytea"}], length(Marks)),
        ") AS given ON CONFLICT (kind, key) DO UPDATE SET data = excluded.data RETURNING token"
    ],
    case change(Handle, Sql, lists:append([[Kind, Mark] || {Kind, Mark} <- Marks])) of
        {ok, _IsDone} -> ok;
        {error, Reason} -> {error, Reason}
    end.

%% @doc Replaces a mark, and returns false if it is not the expected one.  No mark is empty.
-spec swap(handle(), Kind :: binary(), Old :: binary() | none, New :: binary()) ->
    {ok, boolean()} | {error, term()}.
swap(Handle, Kind, none, New) ->
    swap(Handle, Kind, <<>>, New);
swap(#{quoted_table := Table} = Handle, Kind, Old, New) ->
    Sql = [
        ["INSERT INTO ", Table, " AS stored (kind, key, data, lease_until)"],
        " VALUES ('$holt_types', $1, $3, now()) ON CONFLICT (kind, key)",
        " DO UPDATE SET data = $3 WHERE stored.data = $2 RETURNING token"
    ],
    change(Handle, Sql, [Kind, Old, New]).

%% A table that is partitioned by kind, or has a policy for each, may serve the entities and yet
%% take no mark.
-spec change(handle(), Sql :: iodata(), [binary()]) -> {ok, IsDone :: boolean()} | {error, term()}.
change(Handle, Sql, Parameters) ->
    case holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), Parameters) of
        {ok, Rows} ->
            {ok, Rows =/= []};
        {error, Reason} ->
            case holt_postgres_error:is_of_schema(Reason) of
                true -> {ok, true};
                false -> {error, Reason}
            end
    end.
