%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The statements of {@link holt_store_server}.  Only the health checks are kept prepared.
-module(holt_postgres_probe).

-export([check/2, survey/1, put/2, find/2, delete/2]).

-define(KIND, <<"$holt_probes">>).

-type handle() :: holt_postgres_query:handle().

%% @doc Asks whether this node may write to the table, and writes nothing.
%%
%% The usual check takes no lock, so it neither waits for a `CREATE INDEX' nor holds a connection
%% meanwhile.  A new node also runs an update of no row, which does wait: it must not take entities
%% that it cannot load.
-spec check(handle(), holt_store_health:question()) -> ok | {error, term()}.
check(Handle, Question) ->
    case may_write(holt_postgres_query:run(Handle, check, []), Handle) of
        ok when Question =:= first ->
            may_write(holt_postgres_query:run(Handle, write_check, []), Handle);
        Result ->
            Result
    end.

-spec may_write(holt_postgres_query:result(), handle()) -> ok | {error, term()}.
may_write({ok, [[0, 1]]}, _Handle) -> ok;
may_write({ok, [[0, 0 | _]]}, #{table := Table}) -> {error, {no_privilege, Table}};
may_write({ok, [[1, _ | _]]}, _Handle) -> {error, read_only};
may_write(Other, _Handle) -> holt_postgres_query:failure(Other).

%% @doc Reads the catalog, and takes no lock on the table.
-spec survey(handle()) -> {ok, holt_store_features:survey()} | {error, term()}.
survey(#{table := Table, quoted_table := Quoted} = Handle) ->
    Sql = [
        "SELECT (current_setting('transaction_read_only') = 'on')::int::bigint,",
        " (has_any_column_privilege(id, 'select') AND has_any_column_privilege(id, 'insert')",
        " AND has_any_column_privilege(id, 'update'))::int::bigint,",
        " (SELECT 1 + count(*) FROM pg_attribute WHERE attrelid = id AND attname = 'fields'),",
        " row_security_active(id)::int::bigint FROM CAST($1::text::regclass AS oid) AS id"
    ],
    case send(Handle, Sql, [Quoted]) of
        {ok, [[0, 1, Version, Security]]} ->
            {ok, #{table => Table, version => Version, has_row_security => Security =:= 1}};
        Other ->
            {error, _} = may_write(Other, Handle)
    end.

%% @doc Stores a probe.  A table that is partitioned by kind, or has a policy for each, may serve
%% the entities and yet take none.
-spec put(handle(), Key :: binary()) -> ok | {error, term()}.
put(#{quoted_table := Table} = Handle, Key) ->
    Sql = [
        ["INSERT INTO ", Table, " (kind, key, lease_until) VALUES ($1, $2, now())"],
        " ON CONFLICT (kind, key) DO UPDATE SET lease_until = now() RETURNING token"
    ],
    case send(Handle, Sql, [?KIND, Key]) of
        {ok, [_ | _]} ->
            ok;
        {ok, []} ->
            {error, unsupported};
        {error, Reason} ->
            case holt_postgres_error:cause_in_shared(Reason) of
                all_kinds -> {error, Reason};
                _OfThisKind -> {error, unsupported}
            end
    end.

%% @doc Returns whether a probe exists.  A standby may be yet to receive it.
-spec find(handle(), Key :: binary()) -> {ok, boolean()} | {error, term()}.
find(#{quoted_table := Table} = Handle, Key) ->
    Sql = [
        "SELECT count(*), pg_is_in_recovery()::int::bigint,",
        [" row_security_active($3::text)::int::bigint FROM ", Table],
        " WHERE kind = $1 AND key = $2"
    ],
    case send(Handle, Sql, [?KIND, Key, Table]) of
        {ok, [[1, _, _]]} -> {ok, true};
        {ok, [[0, 1, _]]} -> {error, read_only};
        {ok, [[0, 0, 0]]} -> {ok, false};
        {ok, [[0, 0, 1]]} -> missed(holt_postgres_policy:check_kind(Handle, ?KIND));
        Other -> holt_postgres_query:failure(Other)
    end.

%% A role that may see no probe has no evidence.  One that may see its own but not this one, as
%% under a policy by tenant, has other rows.
-spec missed(ok | {error, term()}) -> {ok, false} | {error, term()}.
missed(ok) -> {ok, false};
missed({error, {rows_hidden, _Table}}) -> {error, unsupported};
missed({error, Reason}) -> {error, Reason}.

%% @doc Deletes a probe, and those that crashed nodes have left.
-spec delete(handle(), Key :: binary()) -> ok | {error, term()}.
delete(#{quoted_table := Table} = Handle, Key) ->
    Sql = [
        ["DELETE FROM ", Table, " WHERE kind = $1"],
        " AND (key = $2 OR lease_until < now() - interval '10 min') RETURNING token"
    ],
    case send(Handle, Sql, [?KIND, Key]) of
        {ok, _Rows} -> ok;
        {error, Reason} -> {error, Reason}
    end.

-spec send(handle(), Sql :: iodata(), [binary()]) -> holt_postgres_query:result().
send(Handle, Sql, Parameters) ->
    holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), Parameters).
