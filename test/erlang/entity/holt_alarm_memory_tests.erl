%% SPDX-License-Identifier: Apache-2.0
%% @doc Which rows a poll wakes among those that it does not read.  Few simulated runs last long
%% enough for that.
-module(holt_alarm_memory_tests).

-include_lib("eunit/include/eunit.hrl").

-define(NOW, 1000000).
-define(TASK, {3, <<"task">>}).
-define(ROWS, [{1, <<"first">>}, {2, <<"casts">>}, ?TASK]).

task_whose_process_lives_is_left_alone_test() ->
    ?assertEqual([], unread(old, after_sweeps())).

task_whose_process_has_gone_is_woken_test() ->
    ?assertEqual([?TASK], unread(undefined, after_sweeps())).

task_is_still_watched_after_another_answer_test() ->
    [
        ?assertEqual([?TASK], unread(undefined, answer(?TASK, Answer, after_sweeps())))
     || Answer <- [done, {parked, old}]
    ].

%% Each page has one row, and all of them wait.
after_sweeps() ->
    {0, Started} = holt_alarm_memory:swept(0, view(0, old), holt_alarm_memory:new(1000, 1)),
    Answer = fun
        (?TASK, Memory) -> answer(?TASK, {running, infinity, old}, Memory);
        (Row, Memory) -> answer(Row, {waiting, infinity, old}, Memory)
    end,
    Answered = lists:foldl(Answer, Started, ?ROWS),
    element(2, holt_alarm_memory:swept(?NOW, view(?NOW, old), Answered)).

answer(Row, Answer, Memory) ->
    {_How, Claimed} = holt_alarm_memory:claim(Row, ?NOW, view(?NOW, old), Memory),
    {none, Answered} = holt_alarm_memory:answered(Row, {ok, Answer}, ?NOW, Claimed),
    Answered.

unread(Process, Memory) ->
    {{After, Ready}, _} = holt_alarm_memory:skip(hd(?ROWS), view(?NOW + 1000, Process), Memory),
    ?assert(After > ?TASK),
    Ready.

view(Now, Process) ->
    #{now => Now, members => same, room => infinity, whereis => fun(_Key) -> Process end}.
