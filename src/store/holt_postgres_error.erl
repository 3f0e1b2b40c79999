%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the errors of PostgreSQL drivers.  An error that this module does not know may have
%% come after the commit.
-module(holt_postgres_error).

-export([classify/1, is_of_one_row/1, is_missing_table/1, sqlstate/1]).

-spec classify(Reason :: term()) -> holt_store:error_class().
classify(locked) ->
    transient;
classify({missing_table, _}) ->
    rejected;
%% The pool has dropped the request before it had a connection.
classify(#{'__struct__' := 'Elixir.DBConnection.ConnectionError', reason := queue_timeout}) ->
    transient;
classify(Reason) ->
    class(sqlstate(Reason)).

-spec class(SqlState :: binary() | none) -> holt_store:error_class().
%% A serialization failure, a deadlock, `lock_timeout' and `statement_timeout'
class(Code) when Code =:= <<"40001">>; Code =:= <<"40P01">> -> transient;
class(Code) when Code =:= <<"55P03">>; Code =:= <<"57014">> -> transient;
%% A read-only transaction, and a missing column or privilege
class(<<"25006">>) -> rejected;
class(<<"42", _/binary>>) -> rejected;
class(Code) ->
    case is_row_code(Code) of
        true -> rejected;
        false -> unknown
    end.

%% @doc Returns whether a statement was undone for a reason that may lie in one of its rows.
-spec is_of_one_row(Reason :: term()) -> boolean().
is_of_one_row(Reason) ->
    is_row_code(sqlstate(Reason)).

%% A bad value, a constraint, a limit, an exception in a trigger, or damaged data
-spec is_row_code(SqlState :: binary() | none) -> boolean().
is_row_code(<<"XX00", Digit>>) -> Digit =/= $0;
is_row_code(<<Class:2/binary, _/binary>>) ->
    lists:member(Class, [<<"22">>, <<"23">>, <<"54">>, <<"P0">>]);
is_row_code(none) -> false.

%% @doc Finds the code in an error of Postgrex, epgsql, pgo or p1_pgsql, however it is wrapped.
-spec sqlstate(Reason :: term()) -> binary() | none.
sqlstate(#{pg_code := <<_:5/binary>> = Code}) -> Code;
sqlstate({error, _Severity, <<_:5/binary>> = Code, _Name, _Message, _Extra}) -> Code;
sqlstate(#{code := <<_:5/binary>> = Code}) -> Code;
sqlstate({code, <<_:5/binary>> = Code}) -> Code;
sqlstate({code, [First, _, _, _, _] = Code}) when is_integer(First) -> list_to_binary(Code);
sqlstate([Head | Tail]) ->
    case sqlstate(Head) of
        none -> sqlstate(Tail);
        Code -> Code
    end;
sqlstate(Tuple) when is_tuple(Tuple) -> sqlstate(tuple_to_list(Tuple));
sqlstate(Map) when is_map(Map) -> sqlstate(maps:values(Map));
sqlstate(_Other) -> none.

%% @doc Looks for this one code anywhere, so that it is found with any driver.
-spec is_missing_table(Reason :: term()) -> boolean().
is_missing_table(Code) when Code =:= <<"42P01">>; Code =:= "42P01" -> true;
is_missing_table([Head | Tail]) -> is_missing_table(Head) orelse is_missing_table(Tail);
is_missing_table(Tuple) when is_tuple(Tuple) -> is_missing_table(tuple_to_list(Tuple));
is_missing_table(Map) when is_map(Map) -> is_missing_table(maps:values(Map));
is_missing_table(_Other) -> false.
