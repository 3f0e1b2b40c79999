%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers the last tokens of deleted states, as `{deleted, Key} => Token' in the map.
%%
%% A node that has missed a delete and the next creation sees one state replace the other. It would
%% put the older one back, unless the new one has its lineage, which the tombstone passes on.
%% Tombstones are therefore kept while a member is absent.
-module(holt_store_map_tombstones).

-export([add/3, token/2, is_deleted/3]).
-export([new/0, scan/1, seen/2, is_empty/1, sweep/2]).

-export_type([known/0]).

%% More than this many do not wait for an absent member.
-define(WAITING_MAX, 100000).

-type keys() :: #{holt_store:key() => []}.
-opaque known() :: {SinceLastSweep :: keys(), Older :: keys()}.

-spec add(Map :: atom(), holt_store:key(), holt_store:token()) -> ok | {error, term()}.
add(Map, Key, Token) ->
    case Token =:= 0 orelse is_deleted(Map, Key, Token) of
        true -> ok;
        false -> holt_store_map_clock:put(Map, {deleted, Key}, Token)
    end.

-spec token(Map :: atom(), holt_store:key()) -> holt_store:token() | none.
token(Map, Key) ->
    case holt_read:entry(Map, {deleted, Key}) of
        {ok, Token} when is_integer(Token) -> Token;
        _ -> none
    end.

%% @doc Returns whether the state with this token, or a successor of it, has been deleted.
-spec is_deleted(Map :: atom(), holt_store:key(), holt_store:token()) -> boolean().
is_deleted(Map, Key, Token) ->
    holt_store_map_token:is_deleted(Token, token(Map, Key)).

-spec new() -> known().
new() ->
    {#{}, #{}}.

%% @doc Finds all tombstones by reading the whole map.
-spec scan(Map :: atom()) -> known().
scan(Map) ->
    Collect = fun
        ({{deleted, Key}, _}, Known) -> seen(Key, Known);
        (_, Known) -> Known
    end,
    case holt_read:fold_pairs(Map, Collect, new()) of
        {ok, Known} -> Known;
        {invalid, _} -> new()
    end.

-spec seen(holt_store:key(), known()) -> known().
seen(Key, {Recent, Older}) ->
    {Recent#{Key => []}, maps:remove(Key, Older)}.

-spec is_empty(known()) -> boolean().
is_empty({Recent, Older}) ->
    map_size(Recent) + map_size(Older) =:= 0.

%% @doc Removes the tombstones that were there at the last sweep, unless a member is absent.
-spec sweep(Map :: atom(), known()) -> known().
sweep(Map, {Recent, Older}) ->
    case map_size(Older) =< ?WAITING_MAX andalso has_absent_member(Map) of
        true ->
            {#{}, maps:merge(Older, Recent)};
        false ->
            maps:foreach(fun(Key, []) -> holt_nif:delete(Map, {deleted, Key}) end, Older),
            {#{}, Recent}
    end.

-spec has_absent_member(Map :: atom()) -> boolean().
has_absent_member(Map) ->
    case holt_nif:info(Map) of
        #{actors := Actors} -> lists:any(fun(#{sight := Sight}) -> Sight =:= absent end, Actors);
        {invalid, _} -> true
    end.
