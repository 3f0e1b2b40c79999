%% SPDX-License-Identifier: Apache-2.0
-module(holt_lanes_tests).

-include_lib("eunit/include/eunit.hrl").

job_whose_start_function_changes_is_admitted_test() ->
    Add = fun(Function, Lanes) ->
        holt_lanes:add({start, id}, {start, {m, Function, 1}}, Function, now, Lanes)
    end,
    Queued = lists:foldl(Add, holt_lanes:new(), [old, new]),
    {Admitted, Active} = holt_lanes:admit(0, fun(_) -> parallel end, Queued),
    ?assertEqual([{{start, id}, new}], Admitted),
    ?assertNot(holt_lanes:is_busy(holt_lanes:done({start, id}, ok, 0, Active))).
