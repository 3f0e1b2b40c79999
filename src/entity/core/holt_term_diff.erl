%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The difference between two terms.  The parts that they share in memory cost nothing to
%% compare, so it takes far less time to find than the new term takes to encode.
-module(holt_term_diff).

-export([diff/3, patch/2, growth/1]).

-export_type([diff/0]).

-opaque diff() ::
    same
    | {new, term()}
    | {tuple, [{Index :: pos_integer(), diff()}]}
    | {map, [{Key :: term(), diff()}], Removed :: [term()]}
    | {list, Kept :: non_neg_integer(), Dropped :: non_neg_integer(), Inserted :: list()}.

%% @doc A tuple or a map with more than `Max' elements is not looked into, and counts as new.
-spec diff(Old :: term(), New :: term(), Max :: non_neg_integer()) -> diff().
diff(Same, Same, _Max) ->
    same;
diff(Old, New, Max) when tuple_size(Old) =:= tuple_size(New), tuple_size(New) =< Max ->
    {tuple, [
        {Index, diff(element(Index, Old), element(Index, New), Max)}
     || Index <- lists:seq(1, tuple_size(New)), element(Index, Old) =/= element(Index, New)
    ]};
diff(Old, New, Max) when map_size(Old) =< Max, map_size(New) =< Max ->
    diff_maps(Old, New, Max);
%% The guard excludes improper lists.  One insertion can double the encoded size of a string.
diff(Old, New, _Max) when length(Old) > 0, length(New) > 0 ->
    case lists:all(fun is_byte/1, Old) of
        true -> {new, New};
        false -> diff_lists(Old, New)
    end;
diff(_Old, New, _Max) ->
    {new, New}.

-spec is_byte(term()) -> boolean().
is_byte(Term) ->
    is_integer(Term) andalso Term >= 0 andalso Term =< 255.

-spec diff_maps(Old :: map(), New :: map(), Max :: non_neg_integer()) -> diff().
diff_maps(Old, New, Max) ->
    Compare = fun(Key, Value, Changes) ->
        case Old of
            #{Key := Value} -> Changes;
            #{Key := Earlier} -> [{Key, diff(Earlier, Value, Max)} | Changes];
            #{} -> [{Key, {new, Value}} | Changes]
        end
    end,
    Changed = maps:fold(Compare, [], New),
    Added = length([Key || {Key, _} <- Changed, not is_map_key(Key, Old)]),
    case map_size(Old) + Added =:= map_size(New) of
        true -> {map, Changed, []};
        false -> {map, Changed, [Key || Key <- maps:keys(Old), not is_map_key(Key, New)]}
    end.

-spec diff_lists(Old :: list(), New :: list()) -> diff().
diff_lists(Old, New) ->
    {Kept, OldRest, NewRest} = skip_equal(Old, New, 0),
    {_, Dropped, Inserted} = skip_equal(lists:reverse(OldRest), lists:reverse(NewRest), 0),
    {list, Kept, length(Dropped), lists:reverse(Inserted)}.

-spec skip_equal(list(), list(), Count) -> {Count, list(), list()} when Count :: non_neg_integer().
skip_equal([Same | Old], [Same | New], Count) -> skip_equal(Old, New, Count + 1);
skip_equal(Old, New, Count) -> {Count, Old, New}.

%% @doc Returns the new term.
-spec patch(diff(), Old :: term()) -> term().
patch(same, Old) ->
    Old;
patch({new, New}, _Old) ->
    New;
patch({tuple, Changes}, Old) ->
    Set = fun({Index, Diff}, Tuple) ->
        setelement(Index, Tuple, patch(Diff, element(Index, Old)))
    end,
    lists:foldl(Set, Old, Changes);
patch({map, Changes, Removed}, Old) ->
    Put = fun({Key, Diff}, Map) -> Map#{Key => patch(Diff, maps:get(Key, Old, none))} end,
    lists:foldl(Put, maps:without(Removed, Old), Changes);
patch({list, Kept, Dropped, Inserted}, Old) ->
    {Front, Rest} = lists:split(Kept, Old),
    Front ++ Inserted ++ lists:nthtail(Dropped, Rest).

%% @doc Returns at least the bytes by which the new term is larger in the external format.  Inserted
%% bytes are compact in the difference, and take twice the room among other elements.  On OTP 25
%% the same holds for the accented letters of atoms.
-spec growth(diff()) -> pos_integer().
growth(Diff) ->
    2 * erlang:external_size(Diff).
