%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether row-level security hides the rows of a kind.  It can be turned on at any
%% time, and a hidden row looks like a missing one.
-module(holt_postgres_policy).

-export([check/1, check_missing/3, unless_hidden/2]).

-define(INVALID_TEXT, <<"22P02">>).
-define(UNIQUE_VIOLATION, <<"23505">>).
-define(NO_PRIVILEGE, <<"42501">>).

-type handle() :: holt_postgres_query:handle().

%% @doc Checks that this role may read and update the rows of the handle's kind.  Only a lock
%% applies the policy for updates.
-spec check(handle()) -> ok | {error, term()}.
check(#{kind := Kind} = Handle) ->
    try_row(Handle, Kind, unused_key(), " FOR KEY SHARE SKIP LOCKED").

%% @doc Checks a row that was not found under row-level security.  The test may end in an error,
%% which would abort the transaction of a sandbox.
-spec check_missing(handle(), Kind :: binary(), holt_store:key()) -> ok | {error, term()}.
check_missing(#{is_sandbox := true}, _Kind, _Key) -> ok;
check_missing(Handle, Kind, Key) -> try_row(Handle, Kind, Key, "").

%% @doc Returns the empty result of a query, unless the rows of the handle's kind are hidden.
-spec unless_hidden(Result, handle()) -> Result | {error, term()}.
unless_hidden(Result, #{quoted_table := Table, kind := Kind} = Handle) ->
    Sql = <<"SELECT 1::bigint WHERE row_security_active($1::text)">>,
    case holt_postgres_query:send_text(Handle, Sql, [Table]) of
        {ok, []} -> Result;
        {ok, [_]} -> if_shown(check_missing(Handle, Kind, unused_key()), Result);
        Other -> holt_postgres_query:failure(Other)
    end.

%% A read-only database cannot run the test, and still answers queries.
-spec if_shown(ok | {error, term()}, Result) -> Result | {error, term()}.
if_shown(ok, Result) ->
    Result;
if_shown({error, Reason}, Result) ->
    case holt_postgres_error:denies_writes(Reason) of
        true -> Result;
        false -> {error, Reason}
    end.

-spec unused_key() -> holt_store:key().
unused_key() ->
    holt_entity_key:encode('$holt_check').

%% Any visible row of the kind is proof, and reading one waits for no index build.
-spec try_row(handle(), Kind :: binary(), holt_store:key(), Lock :: string()) ->
    ok | {error, term()}.
try_row(#{quoted_table := Table} = Handle, Kind, Key, Lock) ->
    Sql = ["SELECT token FROM ", Table, " WHERE kind = $1 ORDER BY key LIMIT 1", Lock],
    case holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), [Kind]) of
        {ok, [_]} -> ok;
        {ok, []} -> try_insert(Handle, Kind, Key);
        Other -> holt_postgres_query:failure(Other)
    end.

%% The statement inserts a row and reads it back.  The cast then undoes that, and its text explains
%% the error in the server's log.
-spec try_insert(handle(), Kind :: binary(), holt_store:key()) -> ok | {error, term()}.
try_insert(#{quoted_table := Table, placeholder := Data} = Handle, Kind, Key) ->
    Sql = [
        ["WITH added AS (INSERT INTO ", Table, " (kind, key, data) VALUES ($1, $2, $3)"],
        " RETURNING kind)",
        " SELECT ('holt: this only undoes a test of the policy for ' || kind)::bigint FROM added"
    ],
    case holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), [Kind, Key, Data]) of
        {ok, _SkippedByTrigger} -> ok;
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
