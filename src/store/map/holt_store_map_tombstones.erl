%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers the last tokens of deleted states, as `{deleted, Key} => Token' in the map.
%%
%% A node that has missed a delete and the next creation sees one state replace the other. It would
%% put the older one back, unless the new one has its lineage, which the tombstone passes on.
%% A load on a node that has missed only the delete learns of it from a peer's tombstone.
%% Tombstones are therefore kept while a member is absent or lags.
-module(holt_store_map_tombstones).

-export([add/3, token/2, is_deleted/3]).
-export([new/0, scan/1, seen/2, is_empty/1, sweep/2]).

-export_type([known/0]).

%% More than this many do not wait for such a member.
-define(WAITING_MAX, 100000).

-type keys() :: #{holt_store:key() => []}.
%% A member that has acknowledged `Seq' has the older ones.
-opaque known() :: {SinceLastSweep :: keys(), Older :: keys(), Seq :: non_neg_integer()}.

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
    {#{}, #{}, 0}.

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
seen(Key, {Recent, Older, Seq}) ->
    {Recent#{Key => []}, maps:remove(Key, Older), Seq}.

-spec is_empty(known()) -> boolean().
is_empty({Recent, Older, _Seq}) ->
    map_size(Recent) + map_size(Older) =:= 0.

%% @doc Removes the tombstones that were there at the last sweep, unless a member may lack them.
-spec sweep(Map :: atom(), known()) -> known().
sweep(Map, {Recent, Older, Seq}) ->
    case map_size(Older) =< ?WAITING_MAX andalso (has_absent_member(Map) orelse lags(Map, Seq)) of
        true ->
            {#{}, maps:merge(Older, Recent), holt_store_map_copies:fence(Map)};
        false ->
            maps:foreach(fun(Key, []) -> holt_nif:delete(Map, {deleted, Key}) end, Older),
            {#{}, Recent, holt_store_map_copies:fence(Map)}
    end.

-spec lags(Map :: atom(), Seq :: non_neg_integer()) -> boolean().
lags(_Map, 0) ->
    false;
lags(Map, Seq) ->
    case holt_nif:acks(Map, Seq) of
        {Members, Members} -> false;
        _FewerOrStopped -> true
    end.

-spec has_absent_member(Map :: atom()) -> boolean().
has_absent_member(Map) ->
    case holt_nif:info(Map) of
        {invalid, _} -> true;
        Info -> holt_view:absent(Info) =/= []
    end.
