%% SPDX-License-Identifier: Apache-2.0
-module(holt_singleton_backoff_tests).

-include_lib("eunit/include/eunit.hrl").

-import(holt_singleton_backoff, [new/0, started/2, ended/2, failed/3, released/2, resume/1]).

pauses_double_up_to_a_limit_test() ->
    Delays = fun(PollMs) -> [Ms || {Ms, _} <- element(1, fail(8, PollMs))] end,
    ?assertEqual([1000, 1000, 2000, 4000, 8000, 16000, 30000, 30000], Delays(1000)),
    ?assertEqual([10, 10, 20, 40, 80, 160, 320, 640], Delays(10)),
    ?assertMatch([60000, 1000, 2000 | _], Delays(60000)).

the_log_has_a_summary_a_minute_test() ->
    {Results, Backoff} = fail(100, 1000),
    ?assertEqual([first, {repeated, 2}], [Report || {_, Report} <- Results, Report =/= none]),
    ?assertMatch({_, {repeated, 101}, _}, failed(60000, 1000, Backoff)).

a_healthy_run_or_a_long_time_ends_the_row_test() ->
    {_, Backoff} = fail(5, 1000),
    Run = fun(Ms) -> failed(Ms, 1000, ended(Ms, started(0, Backoff))) end,
    ?assertMatch({16000, none, _}, Run(4999)),
    ?assertMatch({1000, first, _}, Run(5000)),
    ?assertMatch({1000, first, _}, failed(120000, 1000, Backoff)),
    %% A start that takes long to fail is not a run.
    ?assertMatch({16000, none, _}, failed(9000, 1000, ended(9000, Backoff))).

a_pause_ignores_only_the_releases_of_short_runs_test() ->
    ?assertMatch({compete, _}, released(1, element(2, fail(1, 1000)))),
    {_, Paused} = fail(8, 1000),
    {wait, Later} = released(4000, Paused),
    ?assertMatch({wait, _}, released(8999, Later)),
    ?assertMatch({compete, _}, released(9000, Later)),
    ?assertMatch({compete, _}, released(4001, resume(Later))).

%% All failures happen at time 0.
fail(Count, PollMs) ->
    Fail = fun(_, Backoff) ->
        {Ms, Report, Next} = failed(0, PollMs, ended(0, Backoff)),
        {{Ms, Report}, Next}
    end,
    lists:mapfoldl(Fail, new(), lists:seq(1, Count)).
