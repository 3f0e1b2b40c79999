%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs the statements of {@link holt_postgres_sql} through the user's query function.
-module(holt_postgres_query).

-export([run/3, with_growing_token/3, failure/1]).

-export_type([handle/0, result/0]).

-type handle() :: #{
    query := {module(), atom(), [term()]},
    kind := binary(),
    table := binary(),
    sql := #{holt_postgres_sql:name() => binary()}
}.
-type result() :: {ok, Rows :: [list()]} | {error, term()}.

-define(DIVISION_BY_ZERO, <<"22012">>).

-spec run(handle(), holt_postgres_sql:name(), [integer() | binary()]) -> result().
run(#{query := {Module, Function, Arguments}, kind := Kind, sql := Sql} = Handle, Name, Values) ->
    case apply(Module, Function, Arguments ++ [map_get(Name, Sql), [Kind | Values]]) of
        {ok, #{rows := Rows}} when is_list(Rows) -> {ok, lists:map(fun columns/1, Rows)};
        {ok, Rows} when is_list(Rows) -> {ok, lists:map(fun columns/1, Rows)};
        {error, Reason} -> {error, explained(Reason, Handle)};
        Other -> failure(Other)
    end.

%% @doc Runs a statement that draws a token for one key.  If the sequence is behind that key's
%% token, it advances the sequence and runs the statement again.
-spec with_growing_token(handle(), holt_postgres_sql:name(), [integer() | binary(), ...]) ->
    result().
with_growing_token(#{table := Table} = Handle, Name, [Key | _] = Values) ->
    Result = run(Handle, Name, Values),
    case is_behind(Result) andalso run(Handle, advance, [Key]) of
        false -> Result;
        {ok, _} -> run(Handle, Name, Values);
        {error, Reason} -> {error, {sequence_behind, Table, Reason}}
    end.

-spec is_behind(result()) -> boolean().
is_behind({ok, _Rows}) -> false;
is_behind({error, Reason}) -> holt_postgres_error:sqlstate(Reason) =:= ?DIVISION_BY_ZERO.

%% @doc Returns the error for a result that the statement cannot have.
-spec failure(term()) -> {error, term()}.
failure({error, Reason}) -> {error, Reason};
failure(Other) -> {error, {bad_return, query, Other}}.

-spec columns(list() | tuple()) -> list().
columns(Row) when is_tuple(Row) -> tuple_to_list(Row);
columns(Row) -> Row.

-spec explained(Reason :: term(), handle()) -> term().
explained(Reason, #{table := Table}) ->
    case holt_postgres_error:is_missing_table(Reason) of
        true -> {missing_table, Table};
        false -> Reason
    end.
