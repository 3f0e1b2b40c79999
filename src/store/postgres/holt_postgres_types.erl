%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the marks of {@link holt_type_mark} as rows of the kind `$holt_types', with the type's
%% kind as their key.  Their `lease_until' only sets them apart from the rows of entities.
-module(holt_postgres_types).

-export([read/2, write/2]).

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

%% @doc A table that is partitioned by kind, or has a policy for each, may serve the entities and
%% yet take no mark.
-spec write(handle(), marks()) -> ok | {error, term()}.
write(#{quoted_table := Table} = Handle, Marks) ->
    Sql = [
        ["INSERT INTO ", Table, " (kind, key, data, lease_until)"],
        " SELECT '$holt_types', column1, column2, now() FROM (",
        holt_postgres_sql:values(1, [{"", "bytea"}, {"", "bytea"}], length(Marks)),
        ") AS given ON CONFLICT (kind, key) DO UPDATE SET data = excluded.data RETURNING token"
    ],
    Values = lists:append([[Kind, Mark] || {Kind, Mark} <- Marks]),
    case holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), Values) of
        {ok, _Rows} ->
            ok;
        {error, Reason} ->
            case holt_postgres_error:is_of_schema(Reason) of
                true -> ok;
                false -> {error, Reason}
            end
    end.
