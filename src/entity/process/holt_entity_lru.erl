%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the active entities of a type on this node within `max_active'.  Each entity lists
%% itself after a request, and asks the least recently used ones to stop if there are too many.
-module(holt_entity_lru).

-export([new/1, touch/2, remove/2]).

-export_type([place/0]).

-type place() :: {Stamp :: integer(), pid()} | none.

-spec new(holt_entity_config:config()) -> ok.
new(#{max_active := infinity}) ->
    ok;
new(#{lru := Table}) ->
    Table = ets:new(Table, [ordered_set, named_table, public]),
    ok.

%% @doc Makes the caller the most recently used entity.
-spec touch(place(), holt_entity_config:config()) -> place().
touch(_Place, #{max_active := infinity}) ->
    none;
touch(Place, #{lru := Table, max_active := Max} = Config) ->
    none = remove(Place, Config),
    New = {erlang:unique_integer([monotonic]), self()},
    true = ets:insert(Table, {New}),
    ok = evict(Table, Max),
    New.

-spec remove(place(), holt_entity_config:config()) -> none.
remove(none, _Config) ->
    none;
remove(Place, #{lru := Table}) ->
    _ = ets:whereis(Table) =:= undefined orelse ets:delete(Table, Place),
    none.

-spec evict(atom(), pos_integer()) -> ok.
evict(Table, Max) ->
    case ets:info(Table, size) > Max andalso ets:take(Table, ets:first(Table)) of
        false ->
            ok;
        Oldest ->
            _ = [Pid ! {?MODULE, Place} || {{_, Pid} = Place} <- Oldest],
            evict(Table, Max)
    end.
