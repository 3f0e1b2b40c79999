%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the errors of PostgreSQL drivers.  An error that this module does not know may have
%% come after the commit.
-module(holt_postgres_error).

-export([classify/1, is_disconnect/1, is_of_one_row/1, is_of_schema/1, cause_in_shared/1]).
-export([is_missing_table/1, denies_writes/1, sqlstate/1]).

-define(READ_ONLY, <<"25006">>).
-define(NO_PRIVILEGE, <<"42501">>).
-define(SEQUENCE_EXHAUSTED, <<"2200H">>).
-define(INVALID_TEXT, <<"22P02">>).
%% The connection, the transaction's state, a prepared statement, a rollback, resources, locks, an
%% operator, the system, and an internal error
-define(SERVER_CLASSES, [
    <<"08">>, <<"25">>, <<"26">>, <<"40">>, <<"53">>, <<"55">>, <<"57">>, <<"58">>, <<"XX">>
]).

-spec classify(Reason :: term()) -> holt_store:error_class().
classify(row_trigger) ->
    rejected;
classify(invalid_mark) ->
    rejected;
classify(Barrier) when Barrier =:= copying; Barrier =:= moved; Barrier =:= incomplete ->
    rejected;
classify(locked) ->
    transient;
classify({Why, _Table}) when Why =:= missing_table; Why =:= table_needs_version_2 ->
    rejected;
classify({Why, _Table}) when Why =:= rows_hidden; Why =:= hidden_by_policy ->
    rejected;
classify({holt_in_doubt, _Token, _Reason}) ->
    unknown;
%% The pool of Ecto or pgo has dropped the request before it had a connection.
classify(#{'__struct__' := 'Elixir.DBConnection.ConnectionError', reason := queue_timeout}) ->
    transient;
classify(none_available) ->
    transient;
classify(Reason) ->
    class(sqlstate(Reason)).

-spec class(SqlState :: binary() | none) -> holt_store:error_class().
%% A serialization failure, a deadlock, `lock_timeout' and `statement_timeout'
class(Code) when Code =:= <<"40001">>; Code =:= <<"40P01">> -> transient;
class(Code) when Code =:= <<"55P03">>; Code =:= <<"57014">> -> transient;
class(Code) when Code =:= ?READ_ONLY; Code =:= ?SEQUENCE_EXHAUSTED -> rejected;
%% A missing column or privilege
class(<<"42", _/binary>>) -> rejected;
class(Code) ->
    case is_row_code(Code) of
        true -> rejected;
        false -> unknown
    end.

%% @doc Returns whether an error may mean a lost connection, so that another one could succeed.
%% Erlang drivers and pools have too many terms for that to list, so any counts that is not an
%% answer of the server.
-spec is_disconnect(Reason :: term()) -> boolean().
is_disconnect(Reason) ->
    classify(Reason) =:= unknown andalso is_disconnect(sqlstate(Reason), Reason).

-spec is_disconnect(SqlState :: binary() | none, Reason :: term()) -> boolean().
%% A connection exception, a server that stops or ends the session, and too many connections
is_disconnect(<<"08", _/binary>>, _Reason) -> true;
is_disconnect(<<"57P", _/binary>>, _Reason) -> true;
is_disconnect(<<"53300">>, _Reason) -> true;
is_disconnect(none, #{'__struct__' := Name}) -> Name =:= 'Elixir.DBConnection.ConnectionError';
is_disconnect(Code, _Reason) -> Code =:= none.

%% @doc Returns whether a statement was undone for a reason that may lie in one of its rows.
-spec is_of_one_row(Reason :: term()) -> boolean().
is_of_one_row(Reason) ->
    is_row_code(sqlstate(Reason)).

%% @doc Returns whether the table's definition has refused a statement, as a constraint, a trigger
%% or a policy does.  The other errors concern the server or the connection, and may pass.
-spec is_of_schema(Reason :: term()) -> boolean().
is_of_schema(Reason) ->
    case sqlstate(Reason) of
        none -> false;
        <<Class:2/binary, _/binary>> -> not lists:member(Class, ?SERVER_CLASSES)
    end.

%% @doc Returns whether the connection is read-only, or its role lacks a privilege.
-spec denies_writes(Reason :: term()) -> boolean().
denies_writes(Reason) ->
    lists:member(sqlstate(Reason), [?READ_ONLY, ?NO_PRIVILEGE]).

%% @doc Returns why a statement for several kinds may have failed.  `row_trigger' is the refusal of
%% {@link holt_postgres_sql}.  A row's error or a security policy may be of `one_kind' only.
-spec cause_in_shared(Reason :: term()) -> row_trigger | one_kind | all_kinds.
cause_in_shared(Reason) ->
    case sqlstate(Reason) of
        ?INVALID_TEXT ->
            row_trigger;
        Code when Code =:= none; Code =:= ?READ_ONLY ->
            all_kinds;
        Code ->
            case class(Code) =:= transient orelse is_disconnect(Code, Reason) of
                true -> all_kinds;
                false -> one_kind
            end
    end.

%% A bad value, a constraint, a limit, an exception in a trigger, or damaged data
-spec is_row_code(SqlState :: binary() | none) -> boolean().
is_row_code(?SEQUENCE_EXHAUSTED) -> false;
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
sqlstate({code, [A, B, C, D, E]}) when is_integer(A + B + C + D + E) -> <<A, B, C, D, E>>;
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
