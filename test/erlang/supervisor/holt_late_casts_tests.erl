%% SPDX-License-Identifier: Apache-2.0
-module(holt_late_casts_tests).

-include_lib("eunit/include/eunit.hrl").

-define(GATE_MS, 4500).

%% A process with a backlog of casts, of which the `useful' ones each complete a reply.
-record(world, {
    late = holt_late_casts:new(),
    now = 0,
    casts,
    taken = [],
    %% The times at which the callers give up their monitors.
    callers,
    round_trip_ms,
    keeps_state = false,
    random
}).

three_casts_complete_no_reply_test() ->
    [
        ?assertEqual({Seed, 3}, {Seed, length([fruitless || fruitless <- play(Seed, #{})])})
     || Seed <- lists:seq(1, 500)
    ].

casts_that_complete_replies_do_not_count_test() ->
    Casts = [fruitless, fruitless | lists:duplicate(20, useful)],
    Options = #{casts => Casts},
    [?assertEqual({Seed, Casts}, {Seed, play(Seed, Options)}) || Seed <- lists:seq(1, 500)].

polls_that_end_by_themselves_admit_no_cast_test() ->
    Options = #{casts => lists:duplicate(100, fruitless), callers => lists:seq(500, 4000, 100)},
    [?assertEqual({Seed, 3}, {Seed, length(play(Seed, Options))}) || Seed <- lists:seq(1, 500)].

a_process_that_keeps_its_state_takes_all_test() ->
    Casts = lists:duplicate(100, fruitless),
    ?assertEqual(Casts, play(1, #{casts => Casts, keeps_state => true})).

a_slow_process_takes_no_cast_at_the_end_test() ->
    {busy, Began} = holt_late_casts:judge(working, {0, 4500}, holt_late_casts:new()),
    {busy, Slow} = holt_late_casts:judge(working, {2000, 2500}, Began),
    ?assertMatch({sent, _}, holt_late_casts:judge(keeps_state, {2400, 2100}, Slow)),
    ?assertMatch({shut, _}, holt_late_casts:judge(keeps_state, {2600, 1900}, Slow)).

%% Returns the casts that the process has taken.
play(Seed, Options) ->
    {Ms, Seeded} = rand:uniform_s(200, rand:seed_s(exsss, Seed)),
    {Draws, Random} = lists:mapfoldl(fun rand:uniform_s/2, Seeded, lists:duplicate(60, 4)),
    Mixed = [lists:nth(Draw, [useful, useful, useful, fruitless]) || Draw <- Draws],
    step(#world{
        casts = maps:get(casts, Options, lists:sublist(Mixed, 20) ++ lists:duplicate(5, fruitless)),
        callers = maps:get(callers, Options, lists:duplicate(30, never)),
        round_trip_ms = Ms,
        keeps_state = maps:get(keeps_state, Options, false),
        random = Random
    }).

step(#world{casts = [], taken = Taken}) ->
    lists:reverse(Taken);
step(#world{now = Now, casts = [Cast | Casts], callers = Callers} = World) ->
    Process =
        case World#world.keeps_state of
            true -> keeps_state;
            false -> {loses_state, length([At || At <- Callers, At > Now])}
        end,
    {Verdict, Late} = holt_late_casts:judge(Process, {Now, ?GATE_MS - Now}, World#world.late),
    {PauseMs, Random} = rand:uniform_s(10, World#world.random),
    Later = World#world{late = Late, now = Now + PauseMs, random = Random},
    case Verdict of
        sent -> step(take(Cast, Later#world{casts = Casts}));
        busy -> step(Later);
        shut -> step(Later#world{casts = []})
    end.

take(fruitless, #world{taken = Taken} = World) ->
    World#world{taken = [fruitless | Taken]};
take(useful, #world{now = Now, taken = Taken, callers = Callers, round_trip_ms = Ms} = World) ->
    World#world{taken = [useful | Taken], callers = [Now + Ms | Callers -- [never]]}.
