%% SPDX-License-Identifier: Apache-2.0
%% @doc A simulation of one writer whose callers each keep saving an entity of their own.
-module(holt_writer_distance_tests).

-include_lib("eunit/include/eunit.hrl").

-include("store/core/holt_writer.hrl").

-define(END_MS, 6000).

saves_among_others_take_about_one_round_trip_test_() ->
    [
        ?_assertMatch({Trips, 3} when Trips =< 1.25, play(#{callers => Callers, trip_ms => Ms}))
     || {Callers, Ms} <- [{8, 4}, {8, 10}, {8, 100}, {64, 30}]
    ].

save_that_finds_a_place_does_not_wait_test_() ->
    [?_assertEqual({1.0, N}, play(#{callers => N, trip_ms => Ms})) || N <- [1, 2], Ms <- [1, 100]].

near_store_gets_no_further_statement_test() ->
    ?assertMatch({_, 2}, play(#{trip_ms => 3})).

background_work_gets_no_further_statement_test() ->
    ?assertMatch({_, 2}, play(#{class => background})).

last_place_stays_free_test() ->
    ?assertMatch({_, 1}, play(#{places => {1, 2}})),
    ?assertMatch({_, 7}, play(#{places => {4, 8}, callers => 1000})).

store_without_batches_keeps_its_limit_test() ->
    ?assertMatch({_, 4}, play(#{places => {4, 8}, is_batching => false})).

only_a_period_of_slow_statements_is_distance_test() ->
    Estimates = fun(Durations) ->
        Serve = fun(Ms, {Now, Before}) ->
            Distance = holt_writer_distance:served(Ms, Now + Ms, Before),
            {holt_writer_distance:trip_ms(Distance), {Now + Ms, Distance}}
        end,
        element(1, lists:mapfoldl(Serve, {0, holt_writer_distance:new(0)}, Durations))
    end,
    Pauses = lists:append(lists:duplicate(10, [1, 3000, 3000, 3000, 3000])),
    ?assertEqual(1, lists:max(Estimates(Pauses))),
    ?assertMatch([1, 100 | _], lists:reverse(Estimates(Pauses ++ lists:duplicate(16, 100) ++ [1]))).

%% Returns the mean round trips of a save in the second half, and the most statements at once.
play(Options) ->
    Defaults =
        #{callers => 8, trip_ms => 100, places => {2, 4}, is_batching => true, class => call},
    #{callers := Callers, trip_ms := Ms} = World = maps:merge(Defaults, Options),
    First = [{0, submit(N, 0, World)} || N <- lists:seq(1, Callers)],
    Notes = run(First, holt_writer_core:new(0), World),
    Times = [Ended - Began || {saved, Began, Ended} <- Notes, Began > ?END_MS div 2],
    {lists:sum(Times) / length(Times) / Ms, lists:max([Count || {running, Count} <- Notes])}.

run([{Now, _} | _], _Writer, _World) when Now > ?END_MS ->
    [];
run([{Now, Event} | Events], Writer, World) ->
    {Next, Effects} = holt_writer_core:step(Event, Now, Writer),
    Caused = lists:flatmap(fun(Effect) -> follow(Effect, Now, World) end, Effects),
    Later = lists:keymerge(1, Events, lists:keysort(1, Caused)),
    Running = length([Id || {_, {finished, Id, _, _}} <- Later]),
    Saved = [{saved, Began, Now} || {acknowledge, _, {Began, _, _}} <- Effects],
    [{running, Running} | Saved] ++ run(Later, Next, World).

follow({start, Id, Entities, _Calls}, Now, #{trip_ms := Ms}) ->
    [{Now + Ms, {finished, Id, [{ok, 2, 3} || _ <- Entities], 0}}];
follow({acknowledge, N, _Ack}, Now, World) ->
    [{Now, submit(N, Now, World)}];
follow({timer, Ms, Timer}, Now, _World) ->
    [{Now + Ms, {timer, Timer}}];
follow(_Other, _Now, _World) ->
    [].

%% The number of a job is its time.
submit(N, Now, #{places := Places, is_batching := IsBatching, class := Class}) ->
    Profile = #profile{id = t, store = t, ms = 4000, places = Places, is_batching = IsBatching},
    Job = #job{operation = {save, <<"row">>, none}, class = Class, until = ?END_MS, number = Now},
    {submit, N, Profile, integer_to_binary(N), Job}.
