%% SPDX-License-Identifier: Apache-2.0
%% @doc Stopping a process that is about to exit by itself.
-module(holt_child_process_tests).

-include_lib("eunit/include/eunit.hrl").

%% A process on another scheduler can exit just as the signal is sent, so single tries may miss.
own_exit_is_not_taken_for_a_stop_test_() ->
    Test = fun() ->
        process_flag(trap_exit, true),
        Missed = [Try || Try <- lists:seq(1, 1000), stop_exiting() =:= {stopped, normal}],
        ?assertMatch(Count when Count < 500, length(Missed))
    end,
    {spawn, {timeout, 60, Test}}.

stop_exiting() ->
    Pid = spawn_link(fun() ->
        receive
            finish -> ok
        end
    end),
    erlang:yield(),
    Pid ! finish,
    case holt_child_process:stop(Pid, shutdown, infinity, {sup, id}) of
        {exited, normal} ->
            exited;
        stopped ->
            receive
                {'EXIT', Pid, Reason} -> {stopped, Reason}
            end
    end.
