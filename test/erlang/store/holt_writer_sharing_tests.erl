%% SPDX-License-Identifier: Apache-2.0
%% @doc A seeded simulation of one writer whose callers keep using entities of several types in one
%% table.  Type 0 may have rows that fail their statement, or that make it slow.
-module(holt_writer_sharing_tests).

-include_lib("eunit/include/eunit.hrl").

-include("store/core/holt_writer.hrl").

-define(SEEDS, 5).
-define(CALLERS, 60).
-define(ROUND_TRIP_MS, 20).
-define(SLOW_ROW_MS, 1500).
-define(END_MS, 4000).
-define(SAVE, {save, <<"row">>, none}).

twenty_types_need_the_statements_of_one_test_() ->
    [
        fun() ->
            [One, Many] = [play(Seed, #{types => N, operation => Operation}) || N <- [1, 20]],
            ?assert(statements_per_job(Many) =< 1.2 * statements_per_job(One), {Seed, Operation})
        end
     || Seed <- lists:seq(1, ?SEEDS), Operation <- [acquire, ?SAVE, renew, delete]
    ].

slow_database_keeps_the_types_together_test() ->
    [One, Many] = [play(1, #{types => N, round_trip_ms => 700}) || N <- [1, 20]],
    ?assert(statements_per_job(Many) =< 1.2 * statements_per_job(One)).

%% The others lose one statement, and then take turns at one of their own.  Later they wait at most
%% for a place, which a statement with a bad row holds for five round trips.
bad_rows_fail_no_other_type_and_delay_it_once_test_() ->
    [
        fun() ->
            #{jobs := Jobs, statements := Statements} = play(Seed, #{types => 20, fault => bad}),
            {Bad, Others} = lists:partition(fun({Type, _, _, _}) -> Type =:= 0 end, Jobs),
            ?assertEqual([failed], lists:usort([Result || {_, Result, _, _} <- Bad])),
            ?assertEqual([ok], lists:usort([Result || {_, Result, _, _} <- Others])),
            ?assert(longest(Others, 0) < 25 * ?ROUND_TRIP_MS),
            ?assert(longest(Others, 1000) < 7 * ?ROUND_TRIP_MS),
            ?assertEqual([], [S || {Ms, [0, _ | _]} = S <- Statements, Ms > 1000])
        end
     || Seed <- lists:seq(1, ?SEEDS)
    ].

slow_rows_delay_other_types_once_test_() ->
    [
        fun() ->
            #{jobs := Jobs} = play(Seed, #{types => 20, fault => slow, places => {4, 8}}),
            Others = [Job || {Type, _, _, _} = Job <- Jobs, Type =/= 0],
            ?assert(longest(Others, ?SLOW_ROW_MS) < 6 * ?ROUND_TRIP_MS)
        end
     || Seed <- lists:seq(1, ?SEEDS)
    ].

%% All of the slow type's callers want a statement, one after another.
slow_rows_behind_a_trigger_leave_the_others_a_place_test_() ->
    [
        fun() ->
            #{jobs := Jobs} = play(Seed, #{types => 4, fault => trigger, spread_ms => 2000}),
            Others = [Job || {Type, _, _, _} = Job <- Jobs, Type =/= 0],
            ?assertEqual([ok], lists:usort([Result || {_, Result, _, _} <- Jobs])),
            ?assert(longest(Others, 0) < ?SLOW_ROW_MS div 2),
            ?assert(longest(Others, ?SLOW_ROW_MS) < 6 * ?ROUND_TRIP_MS)
        end
     || Seed <- lists:seq(1, ?SEEDS)
    ].

%% The database logs each refusal as an error.
one_refusal_keeps_all_types_of_the_table_apart_test_() ->
    [
        fun() ->
            #{statements := Statements} = play(Seed, #{types => 20, fault => trigger}),
            Shared = [Ms || {Ms, [_, _ | _]} <- Statements],
            ?assert(lists:max(Shared) - lists:min(Shared) < 2 * ?ROUND_TRIP_MS, Shared)
        end
     || Seed <- lists:seq(1, ?SEEDS)
    ].

type_that_stops_in_an_outage_leaves_the_statement_to_the_others_test() ->
    Submit = fun(N) -> submit({N, N rem 2, 0}, 0, #{operation => ?SAVE, places => {1, 1}}) end,
    {Shared, _} = steps([Submit(N) || N <- [2, 3, 4]], 0, holt_writer_core:new(0)),
    {Running, Effects} = steps([{finished, 1, [{unknown, closed}], 0}], 4000, Shared),
    ?assertMatch([[{3, _, _}, {4, _, _}]], [Entities || {start, 2, Entities, _} <- Effects]),
    {Left, Abandoned} = steps([{abandon, profile(0, {1, 1})}], 4001, Running),
    ?assertMatch([{acknowledge, {4, _, _}, {_, {error, {outcome_unknown, _}}, _}}], Abandoned),
    {_, Finished} = steps([{finished, 2, [{ok, 2, 3}, {ok, 2, 3}], 0}], 4002, Left),
    ?assertMatch([{acknowledge, {3, _, _}, {_, {saved, _, _}, _}}], Finished).

steps(Events, Now, Writer) ->
    Step = fun(Event, {Before, _}) -> holt_writer_core:step(Event, Now, Before) end,
    lists:foldl(Step, {Writer, []}, Events).

statements_per_job(#{jobs := Jobs, statements := Statements}) ->
    length(Statements) / length(Jobs).

longest(Jobs, SinceMs) ->
    lists:max([Ended - Began || {_, _, Began, Ended} <- Jobs, Began >= SinceMs]).

%%--------------------------------------------------------------------

%% An entity is `{Caller, Type, BeganMs}', and has one job.
play(Seed, Options) ->
    rand:seed(exsss, Seed),
    Defaults = #{
        operation => ?SAVE, fault => none, round_trip_ms => ?ROUND_TRIP_MS, places => {2, 4}
    },
    #{types := Types} = World = maps:merge(Defaults, Options),
    SpreadMs = maps:get(spread_ms, World, 200),
    First = [{rand:uniform(SpreadMs), {call, N, N rem Types}} || N <- lists:seq(1, ?CALLERS)],
    run(lists:sort(First), holt_writer_core:new(0), World#{jobs => [], statements => []}).

run([], _Writer, World) ->
    World;
run([{Now, {call, _, _}} | Events], Writer, World) when Now > ?END_MS ->
    run(Events, Writer, World);
run([{Now, {call, N, Type}} | Events], Writer, World) ->
    run([{Now, submit({N, Type, Now}, Now, World)} | Events], Writer, World);
run([{Now, Event} | Events], Writer, World) ->
    {Next, Effects} = holt_writer_core:step(Event, Now, Writer),
    {Caused, Later} = lists:mapfoldl(fun(E, Acc) -> follow(E, Now, Acc) end, World, Effects),
    run(lists:keymerge(1, Events, lists:keysort(1, lists:append(Caused))), Next, Later).

follow({start, Id, _Entities, {Operation, Calls}}, Now, #{statements := All} = World) ->
    Types = lists:usort([Type || {Type, _} <- Calls]),
    {Result, ExtraMs} = outcome(Types, Operation, World),
    Ms = map_get(round_trip_ms, World) + rand:uniform(5) + ExtraMs,
    Finished = {finished, Id, [Result || _ <- Calls], 0},
    {[{Now + Ms, Finished}], World#{statements := [{Now, Types} | All]}};
follow({acknowledge, {N, Type, Began} = Entity, {_, Result, _}}, Now, #{jobs := Jobs} = World) ->
    Outcome = hd([failed || {error, _} <- [Result]] ++ [ok]),
    Next = [{Now, {exited, Entity}}, {Now + rand:uniform(10), {call, N, Type}}],
    {Next, World#{jobs := [{Type, Outcome, Began, Now} | Jobs]}};
follow({timer, Ms, Timer}, Now, World) ->
    {[{Now + Ms, {timer, Timer}}], World};
follow(_MonitorOrPublish, _Now, World) ->
    {[], World}.

%% As holt_postgres_batch, which searches the rows of a single type by halves.
outcome([0], _Operation, #{fault := bad}) -> {{rejected, bad_row}, 4 * ?ROUND_TRIP_MS};
outcome([0 | _], _Operation, #{fault := bad}) -> {{unshared, bad_row}, 0};
outcome([_, _ | _], _Operation, #{fault := trigger}) -> {{unshared, row_trigger}, 0};
outcome([0], Operation, #{fault := trigger}) -> {success(Operation), ?SLOW_ROW_MS};
outcome([0 | _], Operation, #{fault := slow}) -> {success(Operation), ?SLOW_ROW_MS};
outcome(_Types, Operation, _World) -> {success(Operation), 0}.

success(acquire) -> {ok, 1, none};
success(save) -> {ok, 2, 3};
success(_RenewOrDelete) -> ok.

%% The types have the same keys.
submit({N, Type, _} = Entity, Now, #{operation := Operation, places := Places} = World) ->
    Key = integer_to_binary(N div maps:get(types, World, 1)),
    Job = #job{operation = Operation, class = call, until = Now + 30000},
    {submit, Entity, profile(Type, Places), Key, Job}.

profile(Type, Places) ->
    #profile{
        id = Type,
        store = Type,
        ms = 4000,
        places = Places,
        is_batching = true,
        kind = integer_to_binary(Type),
        table = table
    }.
