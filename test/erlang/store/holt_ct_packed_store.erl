%% SPDX-License-Identifier: Apache-2.0
%% @doc A store that compresses each row and passes it to the PostgreSQL store, with its index.
-module(holt_ct_packed_store).

-behaviour(holt_store).

-export([init/2, acquire/3, save/5, save/6, renew/4, delete/3, due/4]).
-export([list/3, peek/2, select/2, reindex/2, classify/2]).

-define(INNER, holt_store_postgres).

init(_Options, Context) ->
    {?INNER, Options} = holt_ct_postgres:store(#{}),
    ?INNER:init(Options, Context).

acquire(Handle, Key, none) ->
    case ?INNER:acquire(Handle, Key, none) of
        {ok, Token, Data} -> {ok, Token, unpack(Data)};
        Error -> Error
    end.

save(Handle, Key, Token, Data, Due) ->
    ?INNER:save(Handle, Key, Token, zlib:zip(Data), Due).

save(Handle, Key, Token, Data, Due, Index) ->
    ?INNER:save(Handle, Key, Token, zlib:zip(Data), Due, Index).

peek(Handle, Key) ->
    {ok, Data} = ?INNER:peek(Handle, Key),
    {ok, unpack(Data)}.

%% It knows only the required keys of a query.
select(Handle, Query) ->
    {ok, Rows} = ?INNER:select(Handle, maps:without([forms, expired_ms], Query)),
    {ok, lists:map(fun unpack/1, Rows)}.

renew(Handle, Key, Token, Ms) -> ?INNER:renew(Handle, Key, Token, Ms).
delete(Handle, Key, Token) -> ?INNER:delete(Handle, Key, Token).
due(Handle, Now, After, Max) -> ?INNER:due(Handle, Now, After, Max).
list(Handle, After, Max) -> ?INNER:list(Handle, After, Max).
reindex(Handle, Updates) -> ?INNER:reindex(Handle, Updates).
classify(Handle, Reason) -> ?INNER:classify(Handle, Reason).

unpack(#{data := Data} = Row) -> Row#{data := unpack(Data)};
unpack(Data) when is_binary(Data) -> zlib:unzip(Data);
unpack(Other) -> Other.
