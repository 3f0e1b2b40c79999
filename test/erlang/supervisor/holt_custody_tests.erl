%% SPDX-License-Identifier: Apache-2.0
-module(holt_custody_tests).

-include_lib("eunit/include/eunit.hrl").

-define(ORIGIN, {1, 1}).
-define(LATER, {1, 2}).
-define(YEAR_MS, 365 * 86400000).

a_state_stays_while_its_record_names_it_test() ->
    [
        ?assertEqual(keep, verdict(#{kind => Kind}, {present, {moving, Move}, ?ORIGIN}))
     || Kind <- [moving, losing, spare], Move <- [#{held => {7, []}}, #{token => 7, state => <<>>}]
    ].

a_state_waits_for_a_process_however_long_that_takes_test() ->
    Down = [restarting, quarantined, {moving, line}, {moving, #{held => {8, []}}}],
    Records = [{absent, self(), ?ORIGIN} | [{present, State, ?ORIGIN} || State <- Down]],
    [?assertEqual(wait, verdict(#{}, Record)) || Record <- Records].

only_a_receipt_shows_that_a_process_has_the_state_test() ->
    ?assertEqual(merge, verdict(#{}, {present, self(), ?ORIGIN})),
    ?assertEqual(release, verdict(#{kind => spare}, {present, self(), ?ORIGIN})).

a_state_ends_with_its_child_test() ->
    ?assertEqual(ended, verdict(#{}, none)),
    ?assertEqual(ended, verdict(#{}, {present, self(), ?LATER})),
    ?assertEqual(ended, holt_custody:accept({7, [], ?ORIGIN}, ?LATER, [])).

a_loser_is_merged_into_a_concurrent_start_test() ->
    ?assertEqual(merge, verdict(#{kind => losing, origin => any}, {present, self(), ?LATER})).

a_new_copy_waits_for_its_record_test() ->
    ?assertEqual(keep, holt_custody:verdict(copy(#{}), {here, self(), ?ORIGIN}, 0)),
    ?assertEqual(keep, holt_custody:verdict(copy(#{from => peer}), none, 5000)),
    ?assertEqual(ended, holt_custody:verdict(copy(#{from => peer}), none, settled)).

a_state_is_merged_once_and_so_are_those_that_it_contains_test() ->
    {merge, History} = holt_custody:accept({7, [6], ?ORIGIN}, ?ORIGIN, [1]),
    [?assertEqual(known, holt_custody:accept({T, [], any}, ?ORIGIN, History)) || T <- [1, 6, 7]].

memory_is_bounded_test() ->
    Tokens = lists:seq(1, 100),
    ?assertEqual(lists:seq(100, 85, -1), lists:foldl(fun holt_custody:remember/2, [], Tokens)),
    Waiting = [copy(#{since => Since}) || Since <- lists:seq(1, 10)],
    ?assertMatch([#{since := 2}, #{since := 1}], holt_custody:surplus(Waiting)).

-spec verdict(map(), holt_custody:child_record()) -> holt_custody:verdict().
verdict(Changes, Record) ->
    holt_custody:verdict(copy(Changes), Record, ?YEAR_MS).

-spec copy(map()) -> holt_custody:copy().
copy(Changes) ->
    Copy = #{token => 7, history => [], origin => ?ORIGIN, kind => moving, from => own, since => 0},
    maps:merge(Copy, Changes).
