%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The statements of {@link holt_store_check}.  They are rare, and so are not kept prepared.
-module(holt_postgres_probe).

-export([survey/1, put/3, delete/2, check_policy/2, check_load/3]).

-export_type([survey/0]).

-define(KIND, <<"$holt_probes">>).

-define(INVALID_TEXT, <<"22P02">>).
-define(UNIQUE_VIOLATION, <<"23505">>).
-define(NO_PRIVILEGE, <<"42501">>).

-type handle() :: holt_postgres_query:handle().
-type survey() :: #{table => binary(), version => 1 | 2, has_row_security => boolean()}.

%% @doc Reads the catalog, and takes no lock on the table.
-spec survey(handle()) -> {ok, survey()} | {error, term()}.
survey(#{table := Table, quoted_table := Quoted} = Handle) ->
    Sql = [
        "SELECT (current_setting('transaction_read_only') = 'on')::int::bigint,",
        " (has_any_column_privilege(id, 'select') AND has_any_column_privilege(id, 'insert')",
        " AND has_any_column_privilege(id, 'update'))::int::bigint,",
        " (SELECT 1 + count(*) FROM pg_attribute WHERE attrelid = id AND attname = 'fields'),",
        " row_security_active(id)::int::bigint FROM CAST($1::text::regclass AS oid) AS id"
    ],
    case send(Handle, Sql, [Quoted]) of
        {ok, [[1, _, _, _]]} ->
            {error, read_only};
        {ok, [[0, 0, _, _]]} ->
            {error, {no_privilege, Table}};
        {ok, [[0, 1, Version, Security]]} ->
            {ok, #{table => Table, version => Version, has_row_security => Security =:= 1}};
        Other ->
            holt_postgres_query:failure(Other)
    end.

%% @doc Stores a probe unless the key has one, and returns the key's value.  That is empty if a
%% policy hides the row, or another peer has just stored it.  A table that is partitioned by kind,
%% or has a policy for each, may serve the entities and yet take no probe.
-spec put(handle(), Key :: binary(), Value :: binary()) -> {ok, binary()} | {error, term()}.
put(#{quoted_table := Table} = Handle, Key, Value) ->
    Sql = [
        ["WITH added AS (INSERT INTO ", Table, " (kind, key, data, lease_until)"],
        " VALUES ($1, $2, $3, now()) ON CONFLICT DO NOTHING RETURNING data)",
        " SELECT coalesce((SELECT data FROM added),",
        [" (SELECT data FROM ", Table, " WHERE kind = $1 AND key = $2), '')"]
    ],
    case send(Handle, Sql, [?KIND, Key, Value]) of
        {ok, [[Stored]]} when is_binary(Stored) ->
            {ok, Stored};
        {error, Reason} ->
            case holt_postgres_error:cause_in_shared(Reason) of
                all_kinds -> {error, Reason};
                _OfThisKind -> {error, unsupported}
            end;
        Other ->
            holt_postgres_query:failure(Other)
    end.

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

%% @doc Checks that row-level security lets this role read, or also update, the rows of the handle's
%% kind.  Only a lock applies the policy for updates.
-spec check_policy(handle(), read | update) -> ok | {error, term()}.
check_policy(#{kind := Kind} = Handle, Access) ->
    Key = holt_entity_key:encode('$holt_check'),
    case Access of
        read -> try_row(Handle, Kind, Key, "");
        update -> try_row(Handle, Kind, Key, " FOR KEY SHARE SKIP LOCKED")
    end.

%% @doc Checks that a load has not missed a row because row-level security hides its kind.
-spec check_load(handle(), Kind :: binary(), holt_store:key()) -> ok | {error, term()}.
check_load(Handle, Kind, Key) ->
    try_row(Handle, Kind, Key, "").

%% Any visible row of the kind is proof.  Without one, the statement inserts a row and reads it
%% back.  The cast then undoes that, and its text explains the error in the server's log.
-spec try_row(handle(), Kind :: binary(), holt_store:key(), Lock :: string()) ->
    ok | {error, term()}.
try_row(#{quoted_table := Table, placeholder := Data} = Handle, Kind, Key, Lock) ->
    Sql = [
        ["WITH added AS (INSERT INTO ", Table, " (kind, key, data)"],
        [" SELECT $1::text, $2::bytea, $3::bytea WHERE (SELECT token FROM ", Table],
        [" WHERE kind = $1 ORDER BY key LIMIT 1", Lock, ") IS NULL RETURNING kind)"],
        " SELECT ('holt: this only undoes a test of the policy for ' || kind)::bigint FROM added"
    ],
    case send(Handle, Sql, [Kind, Key, Data]) of
        {ok, _None} -> ok;
        {error, Reason} -> tried(holt_postgres_error:sqlstate(Reason), Reason, Handle)
    end.

%% A row that is in the way is hidden, or has just been stored.  The next attempt finds out.
-spec tried(SqlState :: binary() | none, Reason :: term(), handle()) -> ok | {error, term()}.
tried(?NO_PRIVILEGE, _Reason, #{table := Table}) ->
    {error, {rows_hidden, Table}};
tried(?UNIQUE_VIOLATION, _Reason, _Handle) ->
    {error, locked};
tried(?INVALID_TEXT, _Reason, _Handle) ->
    ok;
tried(_Code, Reason, _Handle) ->
    case holt_postgres_error:is_of_one_row(Reason) of
        true -> ok;
        false -> {error, Reason}
    end.

-spec send(handle(), Sql :: iodata(), [binary()]) -> holt_postgres_query:result().
send(Handle, Sql, Parameters) ->
    holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), Parameters).
