%% SPDX-License-Identifier: Apache-2.0
%% @doc Plays herds of calls against holt_writer_core, with a simulated clock and store.
-module(holt_writer_forecast_tests).

-include_lib("eunit/include/eunit.hrl").

-include("store/core/holt_writer.hrl").

-define(TIMEOUT_MS, 5000).
-define(SAVE, {save, <<"row">>, none}).
-define(CHANGE, [acquire, ?SAVE]).

%% Two statements of 200 ms at a time serve about 3,000 changes, or twice as many loads.
herd_that_fits_is_served_test_() ->
    [
        ?_assertEqual(#{ok => Count}, tally(play(Count, Types, Operations, fun(_) -> 200 end)))
     || {Count, Types, Operations} <- [
            {2400, 1, ?CHANGE},
            {1000, 5, ?CHANGE},
            {300, 20, ?CHANGE},
            {5000, 1, [acquire]},
            {5000, 1, [?SAVE]}
        ]
    ].

excess_is_refused_early_test_() ->
    [
        fun() ->
            Results = play(Count, Types, Operations, fun(_) -> 200 end),
            #{ok := Served, overloaded := Refused} = tally(Results),
            ?assertEqual(Count, Served + Refused),
            ?assert(Served >= Capacity, Served),
            Early = [Ms || {overloaded, Ms} <- Results, Ms < ?TIMEOUT_MS div 2],
            ?assert(2 * length(Early) > Refused, {length(Early), Refused})
        end
     || {Count, Types, Operations, Capacity} <- [
            {4000, 1, ?CHANGE, 2600}, {4000, 20, ?CHANGE, 600}, {8000, 1, [?SAVE], 5500}
        ]
    ].

pause_of_a_quick_store_refuses_nothing_test() ->
    Pause = fun
        (Now) when Now >= 50, Now < 3000 -> 3000 - Now;
        (_Now) -> 5
    end,
    ?assertEqual(#{ok => 5000}, tally(play(5000, 1, ?CHANGE, Pause))).

save_that_has_absorbed_a_cast_is_not_refused_test() ->
    Profile = profile(1),
    Submit = fun(Job, Copy) -> element(2, holt_writer_entity:submit(Job, Copy)) end,
    Deadline = fun(Jobs) ->
        New = holt_writer_entity:new(Profile, <<>>),
        holt_writer_entity:deadline(lists:foldl(Submit, New, Jobs))
    end,
    Call = job(?SAVE),
    ?assertEqual(9000, Deadline([Call#job{deadline = 9000}, Call])),
    ?assertEqual(none, Deadline([Call, Call#job{deadline = none}, Call])),
    ?assertEqual(none, Deadline([Call#job{attempts = 1}, Call])).

%% Returns the outcome and the time of each call.  `Duration' gets the start of a statement.
play(Count, Types, Operations, Duration) ->
    Herd = [submit({N, N rem Types, Operations}) || N <- lists:seq(1, Count)],
    run([{0, Event} || Event <- Herd], holt_writer_core:new(0), Duration).

run([], _Writer, _Duration) ->
    [];
run([{Now, {answered, Outcome}} | Events], Writer, Duration) ->
    [{Outcome, Now} | run(Events, Writer, Duration)];
run([{Now, Event} | Events], Writer, Duration) ->
    {Next, Effects} = holt_writer_core:step(Event, Now, Writer),
    Caused = lists:flatmap(fun(Effect) -> follow(Effect, Now, Duration) end, Effects),
    run(lists:keymerge(1, Events, lists:keysort(1, Caused)), Next, Duration).

follow({start, Id, Entities, {Operation, _}}, Now, Duration) ->
    [{Now + Duration(Now), {finished, Id, [result(Operation) || _ <- Entities], 0}}];
follow({timer, Ms, Timer}, Now, _Duration) ->
    [{Now + Ms, {timer, Timer}}];
follow({acknowledge, _, {_, Result, _}}, Now, _Duration) when
    Result =:= overloaded; Result =:= {error, overloaded}
->
    [{Now, {answered, overloaded}}];
follow({acknowledge, _, _}, Now, _Duration) when Now > ?TIMEOUT_MS ->
    [{Now, {answered, timeout}}];
follow({acknowledge, {_, _, [_]}, _}, Now, _Duration) ->
    [{Now, {answered, ok}}];
follow({acknowledge, {N, Type, [_ | Later]}, _}, Now, _Duration) ->
    [{Now + 1, submit({N, Type, Later})}];
follow(_MonitorOrPublish, _Now, _Duration) ->
    [].

result(acquire) -> {ok, 1, none};
result(save) -> {ok, 2, 3}.

submit({N, Type, [Operation | _]} = Entity) ->
    {submit, Entity, profile(Type), integer_to_binary(N), job(Operation)}.

job(Operation) ->
    #job{operation = Operation, class = call, until = ?TIMEOUT_MS, deadline = ?TIMEOUT_MS}.

profile(Type) ->
    #profile{id = Type, store = store, ms = 4000, places = {2, 4}, is_batching = true}.

tally(Results) ->
    Outcomes = maps:groups_from_list(fun({Outcome, _}) -> Outcome end, Results),
    maps:map(fun(_, Calls) -> length(Calls) end, Outcomes).
