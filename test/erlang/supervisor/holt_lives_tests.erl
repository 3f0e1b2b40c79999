%% SPDX-License-Identifier: Apache-2.0
%% @doc The judge of children's lives: a good record passes, and each kind of wrong is found.
-module(holt_lives_tests).

-include_lib("eunit/include/eunit.hrl").

-define(S, 1000000000).

%% A record with some of everything, in which all is well. Node `e' is killed, `c' is cut from `a'
%% and `b'.
good() ->
    [
        {joined, 1 * ?S, 2 * ?S, e},
        {born, 10 * ?S, moved, pid(a, 1), []},
        {started, 9 * ?S, 10 * ?S, b, moved},
        {died, 11 * ?S, moved, pid(a, 1), {shutdown, process_redistribution}},
        {born, 12 * ?S, moved, pid(b, 1), []},
        {born, 10 * ?S, stopped, pid(a, 2), []},
        {started, 9 * ?S, 10 * ?S, a, stopped},
        {died, 13 * ?S, stopped, pid(a, 2), shutdown},
        {stopped, 12 * ?S, 13 * ?S, a, stopped},
        {born, 10 * ?S, done, pid(b, 3), []},
        {started, 9 * ?S, 10 * ?S, a, done},
        {died, 13 * ?S, done, pid(b, 3), normal},
        %% Both sides of a cut have it, until they meet.
        {started, 9 * ?S, 10 * ?S, a, split},
        {born, 10 * ?S, split, pid(a, 4), []},
        {cut, 20 * ?S, a, c},
        {cut, 20 * ?S, c, b},
        {born, 21 * ?S, split, pid(c, 4), [pid(a, 4)]},
        {died, 30 * ?S, split, pid(c, 4), {shutdown, process_redistribution}},
        %% Who was told that it runs, or has ended, is killed: nobody may know.
        {started, 39 * ?S, 40 * ?S, e, unheard},
        {born, 40 * ?S, unheard, pid(e, 5), []},
        {stopped, 39 * ?S, 40 * ?S, e, back},
        {killed, 41 * ?S, 42 * ?S, e},
        {died, 42 * ?S, unheard, pid(e, 5), noconnection},
        {born, 45 * ?S, back, pid(b, 6), []},
        {rest, 100 * ?S, [
            {moved, pid(b, 1)}, {split, pid(a, 4)}, {back, pid(b, 6)}, {old, pid(d, 7)}
        ]}
    ].

before() ->
    #{back => runs, old => runs, over => ended}.

good_record_passes_test() ->
    Ended = maps:from_keys([stopped, done, unheard, over], ended),
    Known = maps:merge(Ended, maps:from_keys([moved, split, back, old], runs)),
    ?assertEqual({[], Known}, holt_lives:check(good(), before())).

one_may_yield_late_only_while_a_cut_stands_test() ->
    Beside = fun(Seconds) -> {born, Seconds * ?S, old, pid(d, 7), [pid(a, 8)]} end,
    Yields = {died, 26 * ?S, old, pid(a, 8), {shutdown, process_redistribution}},
    Check = fun(Events) -> element(1, holt_lives:check([Yields | Events] ++ good(), before())) end,
    ?assertEqual([], Check([Beside(25)])),
    ?assertMatch([{twice, old, _, _}], Check([Beside(21)])),
    ?assertMatch([{twice, old, _, _}], Check([Beside(25), {healed, 24 * ?S}])).

winner_of_a_netsplit_may_move_before_its_rival_stops_test() ->
    Check = fun(From, YieldsAt) ->
        Events = [
            {born, 1 * ?S, old, pid(From, 1), []},
            {cut, 2 * ?S, c, a},
            {cut, 2 * ?S, d, e},
            {born, 3 * ?S, old, pid(a, 2), []},
            {healed, 4 * ?S},
            {died, 5 * ?S, old, pid(From, 1), shutdown},
            {born, 6 * ?S, old, pid(b, 3), [pid(a, 2)]},
            {died, YieldsAt * ?S, old, pid(a, 2), {shutdown, process_redistribution}},
            {rest, 100 * ?S, [{old, pid(b, 3)}]}
        ],
        element(1, holt_lives:check(Events, #{old => runs}))
    end,
    ?assertEqual([], Check(c, 7)),
    ?assertMatch([{twice, old, _, _}], Check(c, 9)),
    ?assertMatch([{twice, old, _, _}], Check(d, 7)).

planted_violations_are_found_test_() ->
    [
        {atom_to_list(Name), fun() ->
            {Found, _} = holt_lives:check(Events, before()),
            ?assertEqual([Violation], Found)
        end}
     || {Name, Events, Violation} <- planted()
    ].

planted() ->
    [
        {two_on_one_node, [{born, 50 * ?S, old, pid(d, 8), [pid(d, 7)]} | good()],
            {twice, old, pid(d, 8), pid(d, 7)}},
        {two_on_nodes_that_are_connected, [{born, 50 * ?S, old, pid(a, 8), [pid(d, 7)]} | good()],
            {twice, old, pid(a, 8), pid(d, 7)}},
        {two_before_they_are_cut, [{born, 19 * ?S, split, pid(c, 8), [pid(a, 4)]} | good()],
            {twice, split, pid(c, 8), pid(a, 4)}},
        {terminated_and_started_again, [{born, 60 * ?S, stopped, pid(d, 8), []} | good()],
            {risen, stopped, pid(d, 8)}},
        {done_and_started_again, [{born, 60 * ?S, done, pid(d, 8), []} | good()],
            {risen, done, pid(d, 8)}},
        {ended_long_ago_and_started_again, [{born, 60 * ?S, over, pid(c, 8), []} | good()],
            {risen, over, pid(c, 8)}},
        {ended_and_alive_at_rest, at_rest([{stopped, pid(c, 8)}], []), {risen, stopped, pid(c, 8)}},
        {never_started, at_rest([{strange, pid(c, 8)}], []), {risen, strange, pid(c, 8)}},
        {started_and_lost, at_rest([], [{moved, pid(b, 1)}]), {missing, moved}},
        {known_for_long_and_lost, at_rest([], [{old, pid(d, 7)}]), {missing, old}},
        {two_at_rest, at_rest([{old, pid(c, 8)}], []), {many, old, [pid(c, 8), pid(d, 7)]}},
        {born_for_who_joins, [{born, ?S + 1, old, pid(e, 8), []} | good()],
            {moved, old, pid(e, 8), e}},
        {ended_for_who_joins, [{died, ?S + 1, old, pid(d, 7), shutdown} | good()],
            {moved, old, pid(d, 7), e}},
        {nobody_looked, lists:droplast(good()), no_rest}
    ].

at_rest(More, Less) ->
    {rest, Time, Lives} = lists:last(good()),
    lists:droplast(good()) ++ [{rest, Time, (Lives -- Less) ++ More}].

%% What was answered on a node survives its death, if that is the only one, and nobody was alone.
one_death_is_survived_test() ->
    Started = {started, 1 * ?S, 2 * ?S, a, x},
    Killed = {killed, 3 * ?S, 4 * ?S, a},
    Other = {killed, 3 * ?S, 4 * ?S, b},
    Rest = {rest, 9 * ?S, []},
    ?assertMatch({[{missing, x}], _}, holt_lives:check([Started, Killed, Rest], #{})),
    ?assertMatch({[], _}, holt_lives:check([Started, Killed, Other, Rest], #{})),
    ?assertMatch({[], _}, holt_lives:check([Started, {cut, 1, a, c}, Killed, Rest], #{})),
    ?assertMatch({[{missing, x}], _}, holt_lives:check([Started, Other, Rest], #{})).

%% Who asks for a child asks again when he loses the member that he has asked.
start_may_come_twice_if_somebody_is_lost_test() ->
    Lives = [{x, pid(a, 1)}],
    Events = [
        {started, 1 * ?S, 4 * ?S, c, x},
        {born, 3 * ?S, x, pid(a, 1), []},
        {born, 3 * ?S, x, pid(b, 1), [pid(a, 1)]},
        {rest, 9 * ?S, Lives}
    ],
    ?assertMatch({[{twice, x, _, _}], _}, holt_lives:check(Events, #{})),
    ?assertMatch({[], _}, holt_lives:check([{cut, 2 * ?S, c, a} | Events], #{})),
    ?assertMatch({[{twice, x, _, _}], _}, holt_lives:check([{cut, 8 * ?S, c, a} | Events], #{})).

%% On both sides of a cut there is one; they meet, and the one that is to be stopped ends by itself.
%% One that is alone for long does not.
end_of_one_of_two_is_no_end_test() ->
    Cut = {cut, 1 * ?S, a, b},
    Born = {born, 2 * ?S, x, pid(b, 1), [pid(a, 1)]},
    End = fun(Time) -> {died, Time, x, pid(b, 1), normal} end,
    Other = {died, 3 * ?S, x, pid(a, 1), killed},
    Rest = {rest, 9 * ?S, [{x, pid(a, 1)}]},
    Known = #{x => runs},
    ?assertMatch({[], _}, holt_lives:check([Cut, Born, End(3 * ?S), Rest], Known)),
    ?assertMatch({[], _}, holt_lives:check([Cut, Born, Other, End(4 * ?S), Rest], Known)),
    Alone = [Cut, Born, Other, End(6 * ?S), Rest],
    ?assertMatch({[{risen, x, _}], _}, holt_lives:check(Alone, Known)).

%% Who did not hear that it has ended may still be right, and so may who did not hear that it runs.
no_answer_is_no_promise_test() ->
    Lives = [{x, pid(a, 1)}],
    Asked = fun(What) -> {What, ?S, infinity, a, x} end,
    [
        ?assertMatch({[], _}, holt_lives:check([Asked(What), {rest, 9 * ?S, Alive}], Before))
     || {What, Before} <- [{started, #{}}, {stopped, #{x => runs}}], Alive <- [Lives, []]
    ].

a_termination_misses_only_a_start_beyond_a_netsplit_test() ->
    Check = fun(SecondBirth, Healed) ->
        Events = [
            {started, ?S, 4 * ?S, b, x},
            {born, ?S, x, pid(a, 1), []},
            {cut, 2 * ?S, a, b},
            {born, SecondBirth * ?S, x, pid(b, 1), [pid(a, 1)]},
            {stopped, 10 * ?S, 11 * ?S, a, x},
            {healed, Healed * ?S},
            {rest, 30 * ?S, [{x, pid(b, 1)}]}
        ],
        element(1, holt_lives:check(Events, #{}))
    end,
    ?assertEqual([], Check(3, 20)),
    ?assertMatch([{risen, x, _}], Check(3, 5)),
    ?assertMatch([{risen, x, _}], Check(5, 20)).

a_birth_is_judged_by_when_the_child_began_test() ->
    Check = fun(Began) ->
        Events = [
            {begins, Began * ?S, x, pid(a, 1)},
            {born, 9 * ?S, x, pid(a, 1), []},
            {stopped, 2 * ?S, 3 * ?S, a, x},
            {died, 10 * ?S, x, pid(a, 1), noproc},
            {rest, 30 * ?S, []}
        ],
        element(1, holt_lives:check(Events, #{x => runs}))
    end,
    ?assertEqual([], Check(1)),
    ?assertMatch([{risen, x, _}], Check(8)).

counts_test() ->
    ?assertEqual(
        #{births => 8, deaths => 5, kills => 1, moves => 1, longest_gap_ms => 1000},
        holt_lives:count(good())
    ).

pid(Node, Number) ->
    Name = atom_to_binary(Node),
    binary_to_term(<<131, 88, 119, (byte_size(Name)), Name/binary, Number:32, 0:32, 1:32>>).
