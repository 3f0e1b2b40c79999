%% SPDX-License-Identifier: Apache-2.0
-module(holt_term_diff_tests).

-include_lib("eunit/include/eunit.hrl").

patch_gives_the_new_term_within_the_stated_growth_test_() ->
    {timeout, 120, fun() ->
        rand:seed(exsss, 1),
        [check(Old, change(Old)) || _ <- lists:seq(1, 5000), Old <- [term(4)]]
    end}.

lists_of_bytes_are_no_exception_test() ->
    Bytes = lists:duplicate(1000, $a),
    [check(Old, New) || Old <- [Bytes, [a | Bytes], [a], [a | b]], New <- [Bytes, [b | Bytes], []]].

small_change_of_a_large_term_is_small_test() ->
    Items = [{item, N} || N <- lists:seq(1, 1000)],
    ById = maps:from_list([{N, Item} || {_, N} = Item <- Items]),
    Changes = [
        {{1, Items}, {2, Items}},
        {Items, [first | Items]},
        {Items, Items ++ [last]},
        {Items, lists:keydelete(500, 2, Items)},
        {#{all => ById}, #{all => maps:remove(7, ById#{500 := sold, 2000 => new})}}
    ],
    [?assert(holt_term_diff:growth(holt_term_diff:diff(O, N, 2000)) < 300) || {O, N} <- Changes].

check(Old, New) ->
    Diff = holt_term_diff:diff(Old, New, 5),
    ?assertEqual(New, holt_term_diff:patch(Diff, Old)),
    ?assert(bytes(New) =< bytes(Old) + holt_term_diff:growth(Diff), {Old, New}).

bytes(Term) ->
    byte_size(term_to_binary(Term, [{minor_version, 2}])).

term(0) ->
    pick([1, 1.0, 300, atom, <<"bytes">>, "text", [], #{}, {}, [1 | 2]]);
term(Depth) ->
    Parts = [term(rand:uniform(Depth) - 1) || _ <- lists:seq(1, rand:uniform(7))],
    pick([Parts, list_to_tuple(Parts), maps:from_list([{term(0), Part} || Part <- Parts])]).

change(Term) ->
    case rand:uniform(8) of
        1 -> term(2);
        2 -> Term;
        _ -> change_part(Term)
    end.

change_part(Tuple) when is_tuple(Tuple) ->
    list_to_tuple([pick([Part, change(Part)]) || Part <- tuple_to_list(Tuple)]);
change_part(Map) when is_map(Map) ->
    Changed = maps:map(fun(_Key, Part) -> pick([Part, change(Part)]) end, Map),
    maps:remove(term(0), Changed#{term(0) => term(1)});
change_part(List) when length(List) >= 0 ->
    lists:append([pick([[Part], [Part], [], [change(Part)], [Part, term(1)]]) || Part <- List]);
change_part(_Leaf) ->
    term(0).

pick(List) ->
    lists:nth(rand:uniform(length(List)), List).
