%% SPDX-License-Identifier: Apache-2.0
%% @doc When problems begin and end.
-module(holt_problem_ledger_tests).

-include_lib("eunit/include/eunit.hrl").

short_finding_is_no_problem_test() ->
    ?assertEqual([], run(fun(S) -> [finding(a, 2000) || S rem 3 =/= 0] end, 100)).

problem_lasts_from_its_first_finding_test() ->
    Lines = run(fun(S) -> [finding(a, 2000) || S >= 5] end, 19),
    ?assertMatch([{began, #{since := 5000}}, {ended, _, 15000}], Lines).

hour_of_flapping_takes_few_lines_test() ->
    ?assert(length(run(fun(S) -> [finding(a, 0) || S rem 20 =:= 0] end, 3600)) =< 6).

crowd_waits_for_its_lines_test() ->
    Crowd = fun(_) -> [(finding(N, 0))#{crowd => type} || N <- lists:seq(1, 8)] end,
    ?assertEqual([10, 16], [length(run(Crowd, Seconds)) || Seconds <- [59, 61]]).

explained_finding_is_a_problem_only_if_it_outlasts_its_cause_test() ->
    Find = fun(S) -> [(finding(a, 2000))#{is_explained => S =< 100}] end,
    ?assertEqual([], run(Find, 116)),
    ?assertMatch([{began, #{since := 1000}}, {ended, _, _}], run(Find, 117)).

open_problem_stays_open_when_it_is_explained_test() ->
    Find = fun(S) -> [(finding(a, 2000))#{is_explained => S > 10}] end,
    ?assertMatch([{began, _}, {ended, _, 100000}], run(Find, 100)).

each_beginning_has_one_end_test() ->
    [each_beginning_has_one_end(Seed) || Seed <- lists:seq(1, 30)].

each_beginning_has_one_end(Seed) ->
    _ = rand:seed(exsss, Seed),
    Keys = lists:seq(1, 9),
    Some = fun(_) ->
        [(finding(N, N rem 2 * 1000))#{crowd => N div 7} || N <- Keys, rand:uniform(Seed) =:= 1]
    end,
    Follow = fun
        ({began, #{key := Key}}, Open) when not is_map_key(Key, Open) -> Open#{Key => []};
        ({ended, #{key := Key}, _}, Open) when is_map_key(Key, Open) -> maps:remove(Key, Open)
    end,
    [_ | _] = Lines = run(Some, 600),
    ?assertEqual(#{}, lists:foldl(Follow, #{}, Lines)).

finding(Key, AfterMs) ->
    #{key => Key, after_ms => AfterMs}.

%% Looks each second, and then until all is forgotten.
run(Find, Seconds) ->
    Look = fun(S, Ledger) ->
        Findings = [Finding#{since => S * 1000} || S =< Seconds, Finding <- Find(S)],
        holt_problem_ledger:step(Findings, {S * 1000, S * 1000}, Ledger)
    end,
    {Lines, Last} = lists:mapfoldl(Look, holt_problem_ledger:new(), lists:seq(1, Seconds + 130)),
    ?assertEqual(holt_problem_ledger:new(), Last),
    lists:append(Lines).
