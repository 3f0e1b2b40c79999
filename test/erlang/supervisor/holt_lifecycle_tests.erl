%% SPDX-License-Identifier: Apache-2.0
-module(holt_lifecycle_tests).

-include_lib("eunit/include/eunit.hrl").

-define(TARGET, {sup, 'other@host'}).
-define(CONFIG, #{
    handoff_ms => 5000,
    quarantine_ms => 5000,
    max_restarts => 3,
    max_seconds => 5,
    backoff => #{initial => 100, max => 1000, factor => 2}
}).

late_answer_without_state_waits_for_the_gate_test() ->
    Unanswered = begin_move(balance) ++ [closed, flushed, flushed, timeout],
    {CalledOff, _} = play(Unanswered, running(5000)),
    ?assertEqual(running, holt_lifecycle:phase(CalledOff)),
    {Closing, Actions} = play([{answered, restart}], CalledOff),
    ?assert(lists:member({close, ?TARGET, false}, Actions)),
    ?assertNot(lists:member(die, Actions)),
    ?assertMatch({_, [die | _]}, play([closed, flushed], Closing)).

late_state_waits_for_no_request_test() ->
    Unanswered = begin_move(balance) ++ [closed, flushed, flushed, timeout],
    {Dismissing, Actions} = play(Unanswered ++ [{answered, {resume, <<1>>}}], running(5000)),
    ?assertMatch([{close, ?TARGET, false}, die], [A || A <- Actions, A =:= die orelse is_close(A)]),
    ?assert(holt_life_move:has_state(Dismissing)).

is_close(Action) ->
    Action =:= {close, ?TARGET, false}.

move_that_can_wait_backs_off_test() ->
    Attempt = fun(_, Life) ->
        {Next, Actions} = play(begin_move(balance) ++ [calls_open, flushed, timeout], Life),
        {done, move, {retry, Ms}} = lists:keyfind(done, 1, Actions),
        {Ms, Next}
    end,
    {Pauses, _} = lists:mapfoldl(Attempt, running(5000), lists:seq(1, 8)),
    ?assertEqual([500, 1000, 2000, 4000, 8000, 16000, 30000, 30000], Pauses).

open_calls_get_the_shutdown_time_in_a_stop_test() ->
    Timer = fun(Shutdown) -> lists:last(element(2, play(begin_move(stop), running(Shutdown)))) end,
    ?assertEqual(
        [{timer, 30000}, {timer, 5000}, {timer, 5000}, {timer, 15000}],
        lists:map(Timer, [30000, 100, brutal_kill, infinity])
    ).

exit_by_a_link_is_neither_final_nor_a_crash_test() ->
    Exit = #{now => 0, node => running, on_handoff => false, by_link => true},
    {Down, Actions} = play([{exited, shutdown, Exit}], running(5000)),
    ?assertEqual({enqueue, start, start, 0}, lists:last(Actions)),
    ?assertMatch(#{restarts := 0}, holt_lifecycle:info(Down)),
    Own = {exited, shutdown, Exit#{by_link := false}},
    ?assertMatch({_, [{finish, []}]}, play([Own], running(5000))).

loser_of_a_name_takes_no_slot_of_a_failover_test() ->
    Exit = #{now => 0, node => running, on_handoff => false, by_link => false},
    {_, Actions} = play([{lost_name, 1}, {exited, killed, Exit}], running(5000)),
    ?assertEqual({enqueue, start, retry, 0}, lists:last(Actions)).

shutdown_during_a_stop_restarts_a_transient_child_but_no_temporary_one_test() ->
    Exit = #{now => 0, node => running, on_handoff => false, by_link => false, in_stop => true},
    {Transient, _} = play([{exited, shutdown, Exit}], running(5000)),
    ?assertEqual(down, holt_lifecycle:phase(Transient)),
    Temporary = holt_lifecycle:new(self(), temporary, 5000, seed),
    ?assertMatch({_, [{finish, []}]}, play([{exited, shutdown, Exit}], Temporary)).

slow_failure_tries_another_member_at_once_test() ->
    Start = [{admitted, start, start}, {placed, here, holt_lifecycle:unaware()}, prepared],
    Down = holt_lifecycle:new(waiting, permanent, 5000, seed),
    {_, Quick} = play(Start ++ [{failed, {error, no, 0}}], Down),
    {_, Slow} = play(Start ++ [{failed, {slow_error, no, 0}}], Down),
    ?assertEqual([{enqueue, start, retry, 0}], [Job || {enqueue, _, _, _} = Job <- Quick]),
    ?assertEqual(
        [{enqueue, start, retry, 500}, {enqueue, move, rescue, 0}],
        [Job || {enqueue, _, _, _} = Job <- Slow]
    ).

ignore_is_repeated_for_five_seconds_or_while_the_former_node_is_silent_test() ->
    Start = [{admitted, start, start}, {placed, here, holt_lifecycle:unaware()}, prepared],
    Attempt = fun(IsSilent, Life) ->
        {Next, Actions} = play(Start ++ [{failed, {ignored, IsSilent}}], Life),
        {lists:last(Actions), Next}
    end,
    Down = holt_lifecycle:new(waiting, permanent, 5000, seed),
    {Lasts, _} = lists:mapfoldl(Attempt, Down, lists:duplicate(10, false)),
    ?assertEqual(5110, lists:sum([Ms || {enqueue, start, retry, Ms} <- Lasts])),
    ?assertEqual({finish, []}, lists:last(Lasts)),
    {_, Waiting} = lists:mapfoldl(Attempt, Down, lists:duplicate(50, true) ++ [false]),
    ?assertEqual(down, holt_lifecycle:phase(Waiting)).

running(Shutdown) ->
    holt_lifecycle:new(self(), transient, Shutdown, seed).

begin_move(Why) ->
    Profile = #{otp => true, ask => 5000, die => true, stays => false, bytes_max => 100},
    [{admitted, move, Why}, {placed, {to, ?TARGET, terms}, Profile}, accepted].

%% Returns the actions of the last event.
play(Events, Life) ->
    Step = fun(Event, {Acc, _}) -> holt_lifecycle:step(Event, Acc, ?CONFIG) end,
    lists:foldl(Step, {Life, []}, Events).
