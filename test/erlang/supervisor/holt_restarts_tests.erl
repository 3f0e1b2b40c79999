%% SPDX-License-Identifier: Apache-2.0
-module(holt_restarts_tests).

-include_lib("eunit/include/eunit.hrl").

only_restarts_inside_the_window_count_test() ->
    [0 | Delays] = delays(600, 100000),
    ?assertEqual([], [Ms || Ms <- Delays, Ms < 75 orelse Ms > 100]).

time_in_backoff_does_not_age_the_window_test() ->
    ?assertEqual([], [Ms || Ms <- lists:nthtail(10, delays(0, 100000)), Ms < 22500]).

the_restart_limit_uses_real_time_test() ->
    ?assertEqual(100, length(delays(0, 10))).

%% Returns the delays of a child that exits a hundred times, each after this time.
-spec delays(UptimeMs :: non_neg_integer(), MaxRestarts :: pos_integer()) -> [non_neg_integer()].
delays(UptimeMs, MaxRestarts) ->
    Backoff = #{initial => 100, factor => 2, max => 30000},
    Limits = #{max_restarts => MaxRestarts, max_seconds => 1, backoff => Backoff},
    Exit = fun(_, {Now, Restarts}) ->
        {again, Ms, Next} = holt_restarts:next(Now, seed, Limits, Restarts),
        {Ms, {Now + Ms + UptimeMs, Next}}
    end,
    element(1, lists:mapfoldl(Exit, {0, holt_restarts:new()}, lists:seq(1, 100))).
