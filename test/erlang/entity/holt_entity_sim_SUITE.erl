%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs holt_sim for `RUNS' seeds from `SEED'.
-module(holt_entity_sim_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

%% A seed takes about 50 ms of CPU time, and other suites may run meanwhile.
suite() ->
    [{timetrap, {minutes, 10 + runs() div 1000}}].

all() ->
    [no_seed_breaks_a_rule, rare_seeds_break_no_rule, a_seed_replays].

no_seed_breaks_a_rule(_Config) ->
    ?assertEqual(ok, holt_sim:search(list_to_integer(os:getenv("SEED", "1")), runs())).

rare_seeds_break_no_rule(_Config) ->
    Seeds = [
        {1799253163, "a repeat that changes nothing meets a full queue"},
        {1799255992, "a repeat comes late to a row without a state"},
        {1799278788, "an alarm fails in a full row"},
        {1799552495, "a named alarm sends a cast that no row can hold"},
        {1799574359, "such an alarm keeps its row from expiring"},
        {1799554658, "casts find their entities expired while the store takes no write"},
        {1799553947, "casts wait behind an entity's first write, which the store refuses"},
        {1799570614, "a call waits behind a rejected write while tasks run"},
        {1799564874, "a slow store gives a deleted entity no token for its last casts"},
        {1799621830, "another copy has taken the row that those casts need"},
        {1799638904, "an alarm keeps coming due while its entity waits for room"},
        {1799573545, "a timeout fires together with the end of a passivation's wait"},
        {1799646624, "a stored cast to its own sender meets a pause of all writes"},
        {1799646411, "a node without the database has an entity when its peers thaw"}
    ],
    [?assertMatch({ok, _}, holt_sim:run(Seed), Story) || {Seed, Story} <- Seeds].

a_seed_replays(_Config) ->
    true = os:unsetenv("HOLT_DEBUG"),
    Play = fun() -> lists:map(fun holt_sim:run/1, lists:seq(1, 20)) end,
    Results = Play(),
    ?assertEqual({20, Results}, {length(lists:usort(Results)), Play()}).

runs() ->
    list_to_integer(os:getenv("RUNS", holt_ct:extended("3000", "400"))).
