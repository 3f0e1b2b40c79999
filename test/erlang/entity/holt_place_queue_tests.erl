%% SPDX-License-Identifier: Apache-2.0
-module(holt_place_queue_tests).

-include_lib("eunit/include/eunit.hrl").

-define(LONGEST_MS, 300000).

few_tasks_come_back_within_seconds_test() ->
    {Pauses, _} = put_off(100, ?LONGEST_MS, 0, holt_place_queue:new(1)),
    ?assertEqual(lists:seq(2000, 2990, 10), Pauses).

many_tasks_come_back_at_a_steady_rate_test() ->
    {Pauses, Queue} = put_off(10000, ?LONGEST_MS, 0, holt_place_queue:new(1)),
    ?assertEqual(lists:seq(2000, 101990, 10), Pauses),
    ?assertMatch({[2000], _}, put_off(1, ?LONGEST_MS, 101990, Queue)).

burst_of_new_tasks_delays_no_other_test() ->
    {Pauses, Queue} = put_off(10000, 1500, 0, holt_place_queue:new(1)),
    ?assertEqual([1500], lists:usort(Pauses)),
    ?assertMatch({[2000], _}, put_off(1, ?LONGEST_MS, 0, Queue)).

put_off(Count, MaxMs, Now, Queue) ->
    PutOff = fun(_, Before) -> holt_place_queue:put_off(MaxMs, Now, Before) end,
    lists:mapfoldl(PutOff, Queue, lists:seq(1, Count)).
