%% SPDX-License-Identifier: Apache-2.0
%% @doc Named children with state in a map, through node replacements and netsplits in random
%% order. After each step every child runs once, holds its name and has its state.
%%
%% `REPLACEMENTS', `NETSPLITS' and `SEED' in the environment set the size and the order. The
%% defaults are a short run for CI; `HOLT_SOAK' ends a run after that many seconds.
-module(holt_named_soak_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, suite/0, nothing_is_lost_or_doubled/1]).

-import(holt_ct_deploy, [keys/2, call_all/3, await_running/2, await_in_sync/1]).

all() ->
    [nothing_is_lost_or_doubled].

suite() ->
    [{timetrap, {minutes, 2 + replacements() + netsplits()}}].

replacements() -> setting("REPLACEMENTS", 4).
netsplits() -> setting("NETSPLITS", 2).

setting(Name, Default) ->
    case os:getenv(Name, "") of
        "" -> Default;
        Text -> list_to_integer(Text)
    end.

nothing_is_lost_or_doubled(_Config) ->
    Seed = setting("SEED", 1),
    _ = rand:seed(exsss, Seed),
    End = erlang:monotonic_time(second) + setting("HOLT_SOAK", 1 bsl 32),
    Kills = replacements() div 4,
    Counts = [{shutdown, replacements() - Kills}, {kill, Kills}, {netsplit, netsplits()}],
    Steps = shuffle([Step || {Step, Count} <- Counts, _ <- lists:seq(1, Count)]),
    io:format(user, "~nSEED=~b, ~b children, steps: ~w~n", [Seed, length(all_keys()), Counts]),
    Cluster = holt_ct_deploy:start(4, #{}),
    _ = holt_ct_deploy:fill(Cluster, all_keys()),
    {Last, Left} = run(lists:enumerate(Steps), Cluster, End),
    _ = holt_ct_deploy:settle(Last, all_keys()),
    Done = [length(Steps) - length(Left), length(Steps)],
    io:format(user, "~b of ~b steps: no child lost, doubled or without its state~n", Done).

run([], Cluster, _End) ->
    {Cluster, []};
run([Step | Steps], Cluster, End) ->
    Next = step(Step, Cluster),
    case erlang:monotonic_time(second) < End of
        true -> run(Steps, Next, End);
        false -> {Next, Steps}
    end.

all_keys() ->
    saving_keys() ++ keys(holt_ct_deploy:usual_kinds(), 30).

saving_keys() ->
    keys([{saving, Kind} || Kind <- holt_ct_deploy:usual_kinds()], 50).

step({Number, Step}, #{nodes := Nodes} = Cluster) ->
    try
        ok = set_state(Step, Number, Cluster),
        Next = disturb(Step, Cluster#{nodes := shuffle(Nodes)}),
        _ = holt_ct_deploy:await_once(Next, all_keys()),
        ?assertEqual(#{Number => length(saving_keys())}, call_all(Next, saving_keys(), get)),
        _ = Number rem 25 =:= 0 andalso io:format(user, "step ~b~n", [Number]),
        Next
    catch
        error:Reason:Stack -> holt_ct_watch:violation({step, Number, Step, Reason, Stack})
    end.

%% Only a graceful shutdown lets a child save its state in terminate/2.
set_state(shutdown, Value, Cluster) ->
    #{ok := _} = call_all(Cluster, saving_keys(), {set, Value}),
    ok;
set_state(_Step, Value, Cluster) ->
    #{ok := _} = call_all(Cluster, saving_keys(), {checkpoint, Value}),
    await_in_sync(Cluster).

disturb(netsplit, #{nodes := Nodes} = Cluster) ->
    {Left, Right} = lists:split(rand:uniform(2), Nodes),
    ok = holt_test:partition(Left, Right),
    %% One netsplit in four heals in the middle of the failover.
    _ = [await_running(Side, all_keys()) || rand:uniform(4) > 1, Side <- [Left, Right]],
    ok = holt_test:heal(Cluster),
    _ = holt_ct_deploy:settle(Cluster, all_keys()),
    Cluster;
disturb(Stop, Cluster) ->
    holt_ct_deploy:replace(Cluster, Stop).

shuffle(List) ->
    [Item || {_, Item} <- lists:sort([{rand:uniform(), Item} || Item <- List])].
