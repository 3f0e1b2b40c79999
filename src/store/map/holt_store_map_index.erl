%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The keys of {@link holt_store_map} in order, and those that are due in the order of their
%% times.  It belongs to the process that follows the map, {@link holt_store_map_conflicts}.
-module(holt_store_map_index).

-export([new/0, rebuild/2, put/3, delete/2, due/4, list/3]).

-export_type([index/0]).

%% The rows are `{Key, Due}' and `{{Due, Key}}'.
-opaque index() :: {Keys :: ets:table(), Times :: ets:table()}.

-spec new() -> index().
new() ->
    {ets:new(?MODULE, [ordered_set, private]), ets:new(?MODULE, [ordered_set, private])}.

%% @doc Reads the whole map.
-spec rebuild(Map :: atom(), index()) -> ok.
rebuild(Map, {Keys, Times} = Index) ->
    true = ets:delete_all_objects(Keys),
    true = ets:delete_all_objects(Times),
    Put = fun
        ({Key, {_Token, Due, _Data}}, ok) when is_binary(Key) -> put(Key, Due, Index);
        (_Other, ok) -> ok
    end,
    _ = holt_read:fold_pairs(Map, Put, ok),
    ok.

-spec put(holt_store:key(), holt_store:due(), index()) -> ok.
put(Key, Due, {Keys, Times} = Index) ->
    case ets:lookup(Keys, Key) of
        [{_, Due}] ->
            ok;
        _NewOrMoved ->
            ok = delete(Key, Index),
            true = ets:insert(Keys, {Key, Due}),
            true = Due =:= none orelse ets:insert(Times, {{Due, Key}}),
            ok
    end.

-spec delete(holt_store:key(), index()) -> ok.
delete(Key, {Keys, Times}) ->
    lists:foreach(fun({_, Due}) -> ets:delete(Times, {Due, Key}) end, ets:take(Keys, Key)).

-spec due(Now :: integer(), After :: holt_store:alarm(), Max :: non_neg_integer(), index()) ->
    [holt_store:alarm()].
due(Now, After, Max, {_Keys, Times} = Index) ->
    case Max > 0 andalso ets:next(Times, After) of
        {Due, _} = Alarm when Due =< Now -> [Alarm | due(Now, Alarm, Max - 1, Index)];
        _ -> []
    end.

-spec list(After :: holt_store:key(), Max :: non_neg_integer(), index()) ->
    [{holt_store:key(), holt_store:due()}].
list(After, Max, {Keys, _Times} = Index) ->
    case Max > 0 andalso ets:next(Keys, After) of
        Key when is_binary(Key) -> ets:lookup(Keys, Key) ++ list(Key, Max - 1, Index);
        _ -> []
    end.
