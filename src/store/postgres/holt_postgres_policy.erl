%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether row-level security hides rows.  It can be turned on at any time, and a
%% hidden row looks like a missing one.
%%
%% Most policies treat all rows of a kind alike, so any visible row is proof for the others.  Under
%% one that reads another column, only the primary key can show that a row is missing.
%%
%% A test by insert ends in an error, which would abort the transaction of a sandbox.
-module(holt_postgres_policy).

-export([check/1, check_kind/2, check_missing/3, unless_hidden/2, unless_hidden/3]).

-define(INVALID_TEXT, <<"22P02">>).
-define(UNIQUE_VIOLATION, <<"23505">>).
-define(NO_PRIVILEGE, <<"42501">>).

-type handle() :: holt_postgres_query:handle().
-type key() :: holt_store:key().
-type result() :: ok | {error, term()}.
%% Which rows of a kind this role is known to see.
-type shown() :: all | some | {error, term()}.

%% @doc Checks that this role may read and update rows of the handle's kind.  Only a lock applies
%% the policy for updates.
-spec check(handle()) -> result().
check(#{kind := Kind} = Handle) ->
    as_result(shown(Handle, Kind, " FOR KEY SHARE SKIP LOCKED")).

%% @doc Checks that this role may read rows of a kind.
-spec check_kind(handle(), Kind :: binary()) -> result().
check_kind(Handle, Kind) ->
    as_result(shown(Handle, Kind, "")).

%% @doc Checks keys that were not found under row-level security.  Returns those that may exist.
-spec check_missing(handle(), Kind :: binary(), [key(), ...]) -> [{key(), {error, term()}}].
check_missing(Handle, Kind, Keys) ->
    case shown(Handle, Kind, "") of
        all -> [];
        some -> try_keys(Handle, Kind, lists:usort(Keys));
        {error, _} = Error -> [{Key, Error} || Key <- Keys]
    end.

%% @doc Returns the empty result of a query, unless the rows of the handle's kind may be hidden.
-spec unless_hidden(Result, handle()) -> Result | {error, term()}.
unless_hidden(Result, #{kind := Kind} = Handle) ->
    if_active(fun() -> check_kind(Handle, Kind) end, Result, Handle).

%% @doc Returns the result for a key without a row, unless that row may be hidden.
-spec unless_hidden(Result, key(), handle()) -> Result | {error, term()}.
unless_hidden(Result, Key, #{kind := Kind} = Handle) ->
    Check = fun() -> proplists:get_value(Key, check_missing(Handle, Kind, [Key]), ok) end,
    if_active(Check, Result, Handle).

-spec if_active(Check :: fun(() -> result()), Result, handle()) -> Result | {error, term()}.
if_active(Check, Result, #{quoted_table := Table} = Handle) ->
    case send(Handle, "SELECT 1::bigint WHERE row_security_active($1::text)", [Table]) of
        {ok, []} -> Result;
        {ok, [_]} -> if_passed(Check(), Result);
        Other -> holt_postgres_query:failure(Other)
    end.

-spec if_passed(result(), Result) -> Result | {error, term()}.
if_passed(ok, Result) -> Result;
if_passed(Error, _Result) -> Error.

-spec as_result(shown()) -> result().
as_result({error, _} = Error) -> Error;
as_result(_AllOrSome) -> ok.

%%--------------------------------------------------------------------
%% A kind

%% The catalog or a visible row usually settles it, also on a read-only database.
-spec shown(handle(), Kind :: binary(), Lock :: string()) -> shown().
shown(#{is_sandbox := true}, _Kind, _Lock) ->
    all;
shown(#{table := Table, quoted_table := Quoted} = Handle, Kind, Lock) ->
    case send(Handle, shown_sql(Quoted, Lock), [Kind, Quoted]) of
        {ok, [[<<"open">>, _Visible]]} -> all;
        {ok, [[<<"closed">>, _Visible]]} -> {error, {rows_hidden, Table}};
        {ok, [[Policy, 1]]} -> scope(Policy);
        {ok, [[Policy, 0]]} -> if_passed(try_kind(Handle, Kind), scope(Policy));
        Other -> holt_postgres_query:failure(Other)
    end.

-spec scope(Policy :: binary()) -> all | some.
scope(<<"by kind">>) -> all;
scope(<<"by row">>) -> some.

%% Each column that a condition reads is a `varattno' in its stored form.  `pg_depend' would miss a
%% function that takes the whole row.
-spec shown_sql(Table :: binary(), Lock :: string()) -> iodata().
shown_sql(Table, Lock) ->
    [
        "SELECT CASE WHEN NOT row_security_active($2::text) OR bool_and(polpermissive)",
        " AND bool_or(polcmd = '*' AND pg_get_expr(polqual, polrelid) = 'true'",
        " AND coalesce(pg_get_expr(polwithcheck, polrelid), 'true') = 'true') THEN 'open'",
        " WHEN bool_or(polpermissive AND polcmd IN ('*', 'r')) IS NOT TRUE THEN 'closed'",
        " WHEN bool_or(polcmd IN ('*', 'r')",
        " AND polqual::text ~ (':varattno (?!' || attnum || ' )'))",
        " THEN 'by row' ELSE 'by kind' END,",
        [" (SELECT count(*) FROM (SELECT token FROM ", Table, " WHERE kind = $1"],
        [" ORDER BY key LIMIT 1", Lock, ") AS visible)"],
        " FROM pg_policy JOIN pg_attribute ON attrelid = polrelid AND attname = 'kind'",
        " WHERE polrelid = $2::text::regclass AND EXISTS (SELECT FROM unnest(polroles) AS id",
        " WHERE CASE id WHEN 0 THEN true ELSE pg_has_role(id, 'usage') END)"
    ].

%% A constraint is checked after the policy.
-spec try_kind(handle(), Kind :: binary()) -> result().
try_kind(#{table := Table} = Handle, Kind) ->
    case try_insert(Handle, Kind, [holt_entity_key:of_check()]) of
        denied -> {error, {rows_hidden, Table}};
        {error, Reason} -> {error, Reason};
        _Allowed -> ok
    end.

%%--------------------------------------------------------------------
%% Single rows

-spec try_keys(handle(), Kind :: binary(), [key(), ...]) -> [{key(), {error, term()}}].
try_keys(Handle, Kind, Keys) ->
    case {try_insert(Handle, Kind, Keys), Keys} of
        {free, _} ->
            [];
        {{error, _} = Error, _} ->
            [{Key, Error} || Key <- Keys];
        {{rejected, Reason}, [Key]} ->
            [{Key, {error, Reason}}];
        {_DeniedOrTaken, [Key]} ->
            [{Key, hidden_or_new(Handle, Kind, Key)}];
        {_OfSomeRow, _} ->
            {First, Second} = lists:split(length(Keys) div 2, Keys),
            try_keys(Handle, Kind, First) ++ try_keys(Handle, Kind, Second)
    end.

%% Another copy may have stored the row since it was missed.  The next attempt then reads it.
-spec hidden_or_new(handle(), Kind :: binary(), key()) -> {error, term()}.
hidden_or_new(#{table := Table} = Handle, Kind, Key) ->
    case holt_postgres_query:send(Handle, {token, 1}, [Kind, Key]) of
        {ok, []} -> {error, {hidden_by_policy, Table}};
        {ok, [_]} -> {error, locked};
        Other -> holt_postgres_query:failure(Other)
    end.

%% The statement inserts rows and reads them back.  The cast then undoes that, and its text explains
%% the error in the server's log.  Sorted keys keep two nodes from a deadlock.
-spec try_insert(handle(), Kind :: binary(), Sorted :: [key(), ...]) ->
    free | denied | taken | {rejected | error, term()}.
try_insert(#{quoted_table := Table, placeholder := Data} = Handle, Kind, Keys) ->
    Sql = [
        ["WITH added AS (INSERT INTO ", Table, " (kind, key, data)"],
        " SELECT $1::text, decode(hex, 'hex'), $3::bytea",
        " FROM unnest(string_to_array($2::text, ',')) AS hex RETURNING kind)",
        " SELECT ('holt: this only undoes a test of the policy for ' || min(kind))::bigint",
        " FROM added HAVING count(*) > 0"
    ],
    Hex = iolist_to_binary(lists:join(",", lists:map(fun binary:encode_hex/1, Keys))),
    case send(Handle, Sql, [Kind, Hex, Data]) of
        {ok, _SkippedByTrigger} -> free;
        {error, Reason} -> tried(holt_postgres_error:sqlstate(Reason), Reason)
    end.

-spec tried(SqlState :: binary() | none, Reason :: term()) ->
    free | denied | taken | {rejected | error, term()}.
tried(?INVALID_TEXT, _Reason) ->
    free;
tried(?NO_PRIVILEGE, _Reason) ->
    denied;
tried(?UNIQUE_VIOLATION, _Reason) ->
    taken;
tried(_Code, Reason) ->
    case holt_postgres_error:is_of_one_row(Reason) of
        true -> {rejected, Reason};
        false -> {error, Reason}
    end.

-spec send(handle(), Sql :: iodata(), [binary()]) -> holt_postgres_query:result().
send(Handle, Sql, Parameters) ->
    holt_postgres_query:send_text(Handle, iolist_to_binary(Sql), Parameters).
