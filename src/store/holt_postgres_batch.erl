%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Performs one kind of operation on many rows of {@link holt_store_postgres}.
%%
%% No row holds up another.  One that is locked is skipped, and gets `{error, locked}'.  If a row
%% makes the statement fail, each half of the rows is tried alone.
-module(holt_postgres_batch).

-export([run/3]).

%% As in holt_store_postgres
-define(NO_ROW, 0).

-type handle() :: holt_postgres_query:handle().
%% The parameters of a row begin with its key.
-type row() :: [integer() | binary(), ...].
%% The other columns that a statement has returned for a key.
-type found() :: list() | missing | {error, term()}.

-spec run(handle(), holt_store:operation(), [Arguments :: list()]) -> [Result :: term()].
run(Handle, acquire, Calls) ->
    Keys = [Key || [Key, none] <- Calls],
    Found = find(Handle, acquire, [[Key] || Key <- Keys]),
    [acquired(map_get(Key, Found)) || Key <- Keys];
run(Handle, save, Calls) ->
    New = [[Key, Data, due(Due)] || [Key, ?NO_ROW, Data, Due] <- Calls],
    Old = [[Key, Token, Data, due(Due)] || [Key, Token, Data, Due] <- Calls, Token =/= ?NO_ROW],
    Found = maps:merge(find(Handle, insert, New), change(Handle, update, Old)),
    [saved(map_get(Key, Found)) || [Key | _] <- Calls];
run(Handle, renew, Calls) ->
    Found = find(Handle, token, [[Key] || [Key, _, none] <- Calls]),
    [checked(Token, map_get(Key, Found)) || [Key, Token, none] <- Calls];
run(Handle, delete, Calls) ->
    Found = change(Handle, delete, Calls),
    [checked(Token, map_get(Key, Found)) || [Key, Token] <- Calls].

-spec due(holt_store:due()) -> integer().
due(none) -> -1;
due(Ms) -> Ms.

-spec acquired(found()) -> {ok, holt_store:token(), binary() | none} | {error, term()}.
acquired([0, _]) -> {error, locked};
acquired([Token, Data]) when is_integer(Token), is_binary(Data) -> {ok, Token, Data};
acquired(missing) -> {ok, ?NO_ROW, none};
acquired(Other) -> holt_postgres_query:failure(Other).

-spec saved(found()) -> {ok, holt_store:token()} | {error, term()}.
saved([Token]) when is_integer(Token) -> {ok, Token};
saved(missing) -> {error, fenced};
saved(Other) -> holt_postgres_query:failure(Other).

-spec checked(holt_store:token(), found()) -> ok | {error, term()}.
checked(Token, [Token]) -> ok;
checked(_Token, [Other]) when is_integer(Other) -> {error, fenced};
checked(?NO_ROW, missing) -> ok;
checked(_Token, missing) -> {error, fenced};
checked(_Token, Other) -> holt_postgres_query:failure(Other).

%% A row that the statement has left out is locked if it still has the token.  Otherwise the result
%% says what is there instead: no row, or one of another copy.
-spec change(handle(), update | delete, [row()]) -> #{holt_store:key() => found()}.
change(Handle, Name, Rows) ->
    Found = find(Handle, Name, Rows),
    Skipped = [{Key, Token} || [Key, Token | _] <- Rows, map_get(Key, Found) =:= missing],
    Tokens = find(Handle, token, [[Key] || {Key, _} <- Skipped]),
    Reasons = [{Key, skipped(Token, map_get(Key, Tokens))} || {Key, Token} <- Skipped],
    maps:merge(Found, maps:from_list(Reasons)).

-spec skipped(holt_store:token(), found()) -> found().
skipped(Token, [Token]) -> {error, locked};
skipped(_Token, [_Other]) -> {error, fenced};
skipped(_Token, missing) -> missing;
%% The row has not changed, and the next attempt finds out why.
skipped(_Token, _Error) -> {error, locked}.

-spec find(handle(), atom(), [row()]) -> #{holt_store:key() => found()}.
find(_Handle, _Name, []) ->
    #{};
find(Handle, Name, Rows) ->
    Keys = [Key || [Key | _] <- Rows],
    case query(Handle, Name, Rows) of
        {ok, Returned} ->
            Found = maps:from_list([{Key, Columns} || [Key | Columns] <- Returned]),
            maps:merge(maps:from_keys(Keys, missing), Found);
        {error, Reason} ->
            case length(Rows) > 1 andalso holt_postgres_error:is_of_one_row(Reason) of
                true ->
                    {First, Second} = lists:split(length(Rows) div 2, Rows),
                    maps:merge(find(Handle, Name, First), find(Handle, Name, Second));
                false ->
                    maps:from_keys(Keys, {error, Reason})
            end
    end.

-spec query(handle(), atom(), [row(), ...]) -> holt_postgres_query:result().
query(Handle, acquire, [Row]) ->
    holt_postgres_query:with_growing_token(Handle, {acquire, 1}, Row);
query(Handle, Name, Rows) ->
    {Size, Values} = holt_postgres_sql:padded(Rows),
    holt_postgres_query:run(Handle, {Name, Size}, Values).
