%% SPDX-License-Identifier: Apache-2.0
-module(holt_lanes_tests).

-include_lib("eunit/include/eunit.hrl").

-define(STARTS, {start, {m, f, 1}}).

job_whose_start_function_changes_is_admitted_test() ->
    Add = fun(Function, Lanes) ->
        holt_lanes:add({start, id}, {{start, {m, Function, 1}}, start, Function}, now, Lanes)
    end,
    Queued = lists:foldl(Add, holt_lanes:new(), [old, new]),
    {Admitted, Active} = admit(0, parallel, Queued),
    ?assertEqual([{{start, id}, new}], Admitted),
    ?assertNot(holt_lanes:is_busy([start], holt_lanes:done({start, id}, ok, 0, Active))).

slow_stops_run_side_by_side_test() ->
    Hinted = holt_lanes:hint(?STARTS, {parallel, 1}, add(offer, urgent, 8000, holt_lanes:new())),
    ?assertEqual(8000, admitted_until(1000, unknown, Hinted)).

moves_that_wait_for_the_cpu_stay_in_one_window_test() ->
    ?assertEqual(256, moves_until(10000, fun({move, Id}) -> Id rem 4 =:= 0 end)).

slow_moves_overlap_beside_a_few_busy_ones_test() ->
    ?assertEqual(8000, moves_until(1500, fun({move, Id}) -> Id rem 100 =:= 0 end)).

moves_that_nothing_forces_follow_one_window_at_a_time_test() ->
    Hinted = holt_lanes:hint(?STARTS, {parallel, 1}, add(offer, relaxed, 8000, holt_lanes:new())),
    ?assertEqual(320, admitted_until(1000, parallel, Hinted)).

start_that_waits_frees_its_slot_and_the_awaited_one_needs_none_test() ->
    {[{First, 1}], Full} = admit(0, unknown, add(start, start, 100, holt_lanes:new())),
    ?assertMatch({[{_, 2}], _}, admit(0, unknown, holt_lanes:set_aside(First, Full))),
    ?assertMatch({[{_, 100}], _}, admit(0, unknown, holt_lanes:expedite({start, 100}, Full))).

credit_follows_the_time_of_a_start_test() ->
    Hinted = holt_lanes:hint(?STARTS, {serial, 100}, add(offer, urgent, 8000, holt_lanes:new())),
    ?assertEqual(20, admitted_until(1900, unknown, Hinted)),
    ?assertEqual(40, admitted_until(3900, unknown, Hinted)).

one_child_tries_a_new_member_first_test() ->
    Offers = add(offer, relaxed, 100, holt_lanes:new()),
    ?assertEqual(1, admitted_until(10000, unknown, Offers)).

doubted_member_accepts_only_children_that_have_to_move_test() ->
    ?assertEqual(0, admitted_until(1000, doubted, add(offer, relaxed, 10, holt_lanes:new()))),
    ?assertEqual(10, admitted_until(1000, doubted, add(offer, urgent, 10, holt_lanes:new()))).

retries_do_not_hold_up_starts_test() ->
    Retry = fun(Id, Lanes) ->
        holt_lanes:add({start, {bad, Id}}, {{retry, {m, f, 1}}, start, bad}, now, Lanes)
    end,
    {_, Full} = admit(0, parallel, lists:foldl(Retry, holt_lanes:new(), lists:seq(1, 1000))),
    {Admitted, _} = admit(0, parallel, add(start, start, 1, Full)),
    ?assertEqual([{{start, 1}, 1}], Admitted).

slot_does_not_expire_test() ->
    {[_], Active} = admit(0, parallel, add(start, start, 1, holt_lanes:new())),
    Later = holt_lanes:tick(3600000, fun(_) -> false end, Active),
    ?assertEqual({active, 1}, holt_lanes:find({start, 1}, Later)),
    ?assertEqual([1], holt_lanes:overdue(3600000, Later)).

starts_in_the_queue_of_a_pool_take_their_slots_away_test() ->
    {Admitted, Full} = admit(0, parallel, add(start, start, 100, holt_lanes:new())),
    Next = fun(IsQueued) ->
        Done = fun({Key, _}, Lanes) -> holt_lanes:done(Key, ok, 50, Lanes) end,
        Empty = lists:foldl(Done, holt_lanes:relieve(50, IsQueued, Full), Admitted),
        length(element(1, admit(50, parallel, Empty)))
    end,
    Queues = [fun(_) -> false end, fun(Id) -> Id > 10 end, fun(_) -> true end],
    ?assertEqual([32, 11, 4], lists:map(Next, Queues)).

max_starts_bounds_the_children_that_stop_ahead_of_their_starts_test() ->
    ?assertMatch({[_, _], _}, admit(0, parallel, add(offer, urgent, 100, holt_lanes:new(2)))).

add(Kind, Class, Count, Lanes) ->
    Add = fun(Id, Acc) -> holt_lanes:add({Kind, Id}, {?STARTS, Class, Id}, now, Acc) end,
    lists:foldl(Add, Lanes, lists:seq(1, Count)).

%% Counts the moves that are admitted up to this time if none of them ends.
moves_until(Last, LacksCpu) ->
    Add = fun(Id, Acc) -> holt_lanes:add({move, Id}, {{move, none}, urgent, Id}, now, Acc) end,
    Step = fun(Now, Lanes) ->
        {Admitted, Next} = admit(Now, parallel, holt_lanes:excuse(Now, LacksCpu, Lanes)),
        {length(Admitted), Next}
    end,
    Queued = lists:foldl(Add, holt_lanes:new(), lists:seq(1, 8000)),
    lists:sum(element(1, lists:mapfoldl(Step, Queued, lists:seq(0, Last, 10)))).

admit(Now, Condition, Lanes) ->
    holt_lanes:admit(Now, fun(_Lane) -> Condition end, Lanes).

%% Counts the jobs that are admitted up to this time if none of them ends.
admitted_until(Last, Condition, Lanes) ->
    admitted_until(0, Last, Condition, Lanes).

admitted_until(Now, Last, _Condition, _Lanes) when Now > Last ->
    0;
admitted_until(Now, Last, Condition, Lanes) ->
    {Admitted, Next} = admit(Now, Condition, Lanes),
    length(Admitted) + admitted_until(holt_lanes:due(Next), Last, Condition, Next).
