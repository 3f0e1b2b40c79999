%% SPDX-License-Identifier: Apache-2.0
%% @doc How many wakes a sweep runs at once.
-module(holt_alarm_window_tests).

-include_lib("eunit/include/eunit.hrl").

-define(WAKES, 1000).

size_follows_the_delay_test() ->
    Sizes = [room(after_wakes(Ms, fun(_) -> 0 end)) || Ms <- [0, 4, 10, 30, 1000]],
    ?assertEqual([32, 32, 80, 240, 256], Sizes).

slow_callbacks_keep_it_small_test() ->
    ?assertEqual(32, room(after_wakes(100, fun(N) -> N end))),
    ?assertEqual(32, room(after_wakes(100, fun(N) -> N div 5 end))),
    ?assertEqual(32, room(after_wakes(100, fun(N) -> max(0, N + 32 - ?WAKES) end))).

slow_callbacks_that_end_together_keep_it_small_test() ->
    ?assertEqual(32, room(after_wakes(100, fun(N) -> (N + 99) div 100 * 100 end))).

few_slow_callbacks_do_not_test() ->
    ?assert(room(after_wakes(100, fun(N) -> N div 50 end)) > 240).

blocked_wakes_make_room_32_at_a_time_and_only_once_test() ->
    Large = after_wakes(100, fun(_) -> 0 end),
    Full = lists:foldl(fun holt_alarm_window:started/2, Large, lists:seq(1, 256)),
    Excused = holt_alarm_window:excuse(Full),
    Ended = [holt_alarm_window:ended(N, 100, 0, Excused) || N <- [32, 33]],
    ?assertEqual([0, 32, 32, 33], lists:map(fun room/1, [Full, Excused | Ended])).

%% `Slow' returns the count of slow callbacks after so many wakes.
after_wakes(TripMs, Slow) ->
    Wake = fun(N, Window) ->
        holt_alarm_window:ended(N, TripMs, Slow(N), holt_alarm_window:started(N, Window))
    end,
    lists:foldl(Wake, holt_alarm_window:new(0), lists:seq(1, ?WAKES)).

room(Window) ->
    Wake = ?WAKES + erlang:unique_integer([positive]),
    case holt_alarm_window:is_full(Window) of
        true -> 0;
        false -> 1 + room(holt_alarm_window:started(Wake, Window))
    end.
