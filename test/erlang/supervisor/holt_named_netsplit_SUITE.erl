%% SPDX-License-Identifier: Apache-2.0
%% @doc Named, supervised children on real nodes: after a netsplit one copy of each runs and holds
%% its name.
-module(holt_named_netsplit_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_deploy, [start/2, start/3, keys/2, keys/3, usual_kinds/0, all_kinds/0, fill/2]).
-import(holt_ct_deploy, [await_running/2, await_in_sync/1, settle/2, changed/2, on_each/2]).
-import(holt_ct_deploy, [call_all/3]).

all() ->
    [majority_keeps_its_processes_with_a_quorum, ended_children_stay_ended] ++
        holt_ct:extended([
            majority_keeps_its_processes,
            majority_keeps_its_processes_with_unique_ids,
            temporary_children_keep_running,
            every_conflict_option,
            even_split,
            active_redistribution,
            saved_state_moves_back_after_a_heal,
            both_states_merge_while_children_move_back,
            one_connection_fails,
            nodes_boot_alone,
            same_names_start_on_both_sides
        ]).

suite() ->
    [{timetrap, {minutes, 3}}].

majority_keeps_its_processes(_Config) ->
    majority_wins(start(3, #{})).

majority_keeps_its_processes_with_unique_ids(_Config) ->
    majority_wins(start(3, #{supervisor => #{ids => unique}})).

majority_wins(Cluster) ->
    Keys = keys(all_kinds(), 12),
    _ = fill(Cluster, Keys),
    Majority = split(Cluster, 1, Keys),
    ?assertEqual(#{}, changed(Majority, heal(Cluster, Keys))).

majority_keeps_its_processes_with_a_quorum(_Config) ->
    Cluster = start(3, #{supervisor => #{distribution => uniform_quorum}}),
    #{nodes := [A | Others]} = Cluster,
    Keys = keys(all_kinds(), 12),
    _ = fill(Cluster, Keys),
    ok = holt_test:partition([A], Others),
    _ = await_running([A], []),
    Majority = await_running(Others, Keys),
    ?assertEqual(#{}, changed(Majority, heal(Cluster, Keys))).

temporary_children_keep_running(_Config) ->
    #{nodes := [A | Others]} = Cluster = start(3, #{}),
    Permanent = keys([ignore], 30),
    Keys = Permanent ++ keys([temporary], 60),
    Temporary = maps:without(Permanent, fill(Cluster, Keys)),
    On = fun(Side) -> [K || {K, Pid} <- maps:to_list(Temporary), lists:member(node(Pid), Side)] end,
    ok = holt_test:partition([A], Others),
    _ = [await_running(Side, Permanent ++ On(Side)) || Side <- [[A], Others]],
    ok = await_in_sync(Cluster),
    ?assertEqual(#{}, changed(Temporary, heal(Cluster, Keys))).

every_conflict_option(_Config) ->
    Registries =
        [#{name => Resolver, conflict => {?MODULE, Resolver}} || Resolver <- resolvers()] ++
            [
                #{name => keep_oldest, conflict => keep_oldest},
                #{name => bare_exit, conflict_exit => bare},
                #{name => no_exit, conflict_exit => none}
            ],
    Cluster = start(3, #{registries => Registries}),
    Kinds = [{saving, transient}, {nested, ignore} | usual_kinds()],
    Keys = [Key || #{name := Name} <- Registries, Key <- keys(Name, Kinds, 6)],
    _ = fill(Cluster, Keys),
    Majority = split(Cluster, 1, Keys),
    %% A resolver is free to choose against the majority.
    IsBuiltIn = fun({Registry, _, _}, _) -> not lists:member(Registry, resolvers()) end,
    ?assertEqual(#{}, changed(maps:filter(IsBuiltIn, Majority), heal(Cluster, Keys))).

resolvers() -> [pick_first, pick_second, pick_both, pick_none].

pick_first(_Registry, _Key, {Pid, _, _}, _) -> Pid.
pick_second(_Registry, _Key, _, {Pid, _, _}) -> Pid.
pick_both(_Registry, _Key, _, _) -> both.
pick_none(_Registry, _Key, _, _) -> none.

even_split(_Config) ->
    survives(start(4, #{}), 2).

active_redistribution(_Config) ->
    survives(start(3, #{supervisor => #{redistribution => active}}), 1).

survives(Cluster, Size) ->
    Keys = keys(all_kinds(), 12),
    _ = fill(Cluster, Keys),
    _ = split(Cluster, Size, Keys),
    heal(Cluster, Keys).

%% Active redistribution returns children to a node that may still run their losing copies.
saved_state_moves_back_after_a_heal(_Config) ->
    #{nodes := [_ | Majority]} = Cluster = start(3, #{supervisor => #{redistribution => active}}),
    Keys = keys([{saving, ignore}], 300),
    _ = fill(Cluster, Keys),
    _ = split(Cluster, 1, Keys),
    _ = call_all(#{nodes => Majority}, Keys, {set, majority}),
    _ = heal(Cluster, Keys),
    ?assertEqual(#{majority => 300}, call_all(Cluster, Keys, get)).

both_states_merge_while_children_move_back(_Config) ->
    Cluster = start(3, #{supervisor => #{redistribution => active, handoff => true}}),
    #{nodes := [A | Majority]} = Cluster,
    Keys = keys([ignore], 300),
    _ = fill(Cluster, Keys),
    _ = split(Cluster, 1, Keys),
    _ = call_all(#{nodes => Majority}, Keys, {set, [majority]}),
    _ = call_all(#{nodes => [A]}, Keys, {set, [minority]}),
    _ = heal(Cluster, Keys),
    %% resolve_conflict is a cast, which may arrive after the winner has moved.
    holt_ct:wait_until(fun() ->
        States = call_all(Cluster, Keys, get),
        States =:= #{[majority, minority] => 300} orelse States
    end).

%% OTP's global answers by closing other connections too, in an order that varies.
one_connection_fails(_Config) ->
    #{nodes := [A, B | _] = Nodes} = Cluster = start(4, #{}),
    Keys = keys(all_kinds(), 12),
    _ = fill(Cluster, Keys),
    Connections = fun() ->
        lists:sort(lists:append(on_each(Nodes -- [A, B], fun connections/0)))
    end,
    Before = Connections(),
    ok = holt_test:cut(A, B),
    ok = holt_ct:wait_until(fun() -> Connections() =/= Before end),
    heal(Cluster, Keys).

connections() ->
    erlang:system_info(dist_ctrl).

ended_children_stay_ended(_Config) ->
    #{nodes := [_, B, _]} = Cluster = start(3, #{}),
    {Terminated, Finished, Kept} = {keys([ignore], 20), keys([transient], 20), keys([error], 20)},
    Keys = Terminated ++ Finished ++ Kept,
    _ = fill(Cluster, Keys),
    Majority = split(Cluster, 1, Keys),
    _ = holt_test:call(B, fun() ->
        Pids = maps:values(maps:with(Terminated, Majority)),
        [ok = holt_supervisor:terminate_child(shop_workers, Pid) || Pid <- Pids],
        [ok = holt_ct_shop:call(Key, finish) || Key <- Finished]
    end),
    heal(Cluster, Kept).

nodes_boot_alone(_Config) ->
    #{nodes := Nodes} = Cluster = start(3, #{}, #{connect => false}),
    start_apart(Cluster, Nodes).

same_names_start_on_both_sides(_Config) ->
    #{nodes := [A, B, C]} = Cluster = start(3, #{}),
    ok = holt_test:partition([A], [B, C]),
    start_apart(Cluster, [A, B]).

%% A supervisor is no duplicate just because one of its children is, so nested kinds are left out.
start_apart(Cluster, Nodes) ->
    Keys = keys([temporary, in_init, supervisor, {saving, transient} | usual_kinds()], 10),
    _ = on_each(Nodes, fun() -> [{ok, _} = holt_ct_shop:add(Key) || Key <- Keys] end),
    heal(Cluster, Keys).

%% Splits off the first nodes, waits until both sides run every child, and returns the pids of the
%% remaining side.
split(#{nodes := Nodes} = Cluster, Size, Keys) ->
    {Left, Right} = lists:split(Size, Nodes),
    ok = holt_test:partition(Left, Right),
    _ = await_running(Left, Keys),
    Pids = await_running(Right, Keys),
    ok = await_in_sync(Cluster),
    Pids.

heal(Cluster, Keys) ->
    ok = holt_test:heal(Cluster),
    settle(Cluster, Keys).
