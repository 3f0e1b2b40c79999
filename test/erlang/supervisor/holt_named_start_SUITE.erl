%% SPDX-License-Identifier: Apache-2.0
%% @doc Named, supervised children on real nodes: starts, stops and restarts in a healthy cluster.
-module(holt_named_start_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_deploy, [start/2, keys/2, usual_kinds/0, fill/2]).
-import(holt_ct_deploy, [on_each/2, await_once/2, settle/2]).

all() ->
    [caller_sees_the_name_come_and_go] ++
        holt_ct:extended([
            concurrent_starts,
            concurrent_starts_with_active_redistribution,
            concurrent_starts_with_a_fun_argument,
            quarantine_expires,
            new_node_retries_quarantined_children
        ]).

suite() ->
    [{timetrap, {minutes, 3}}].

caller_sees_the_name_come_and_go(_Config) ->
    #{nodes := Nodes} = start(3, #{}),
    Callers = [Node || Node <- Nodes, _ <- lists:seq(1, 10)],
    on_each(Callers, fun() ->
        [start_and_stop({shop_names, Kind, {self(), N}}) || {_, Kind, N} <- keys(kinds(), 20)]
    end).

kinds() ->
    [ignore, in_init, {nested, error}].

start_and_stop(Key) ->
    {ok, Pid} = holt_ct_shop:add(Key),
    ?assertMatch(P when node(P) =:= node(Pid), holt_registry:whereis_name({shop_names, Key})),
    ok = holt_supervisor:terminate_child(shop_workers, Pid),
    ?assertEqual(undefined, holt_registry:whereis_name({shop_names, Key})),
    ?assertMatch({ok, _}, holt_ct_shop:add(Key)).

concurrent_starts(_Config) ->
    one_start_wins(start(3, #{}), fun holt_ct_shop:spec/1).

concurrent_starts_with_active_redistribution(_Config) ->
    one_start_wins(start(3, #{supervisor => #{redistribution => active}}), fun holt_ct_shop:spec/1).

concurrent_starts_with_a_fun_argument(_Config) ->
    one_start_wins(start(3, #{}), fun(Key) ->
        (holt_ct_shop:spec(Key))#{start := {holt_ct_shop, start_link, [Key, fun() -> Key end]}}
    end).

one_start_wins(#{nodes := Nodes} = Cluster, Spec) ->
    Keys = keys(usual_kinds(), 50),
    Start = fun(Key) ->
        on_each(Nodes, fun() -> holt_supervisor:start_child(shop_workers, Spec(Key)) end)
    end,
    Started = [{Key, Pid} || Key <- Keys, {ok, Pid} <- Start(Key)],
    ?assertEqual(length(Keys), length(Started)),
    ?assertEqual(#{}, holt_ct_deploy:changed(maps:from_list(Started), settle(Cluster, Keys))).

quarantine_expires(_Config) ->
    #{nodes := Nodes} = Cluster = start(2, #{}),
    Keys = quarantine_all(Cluster),
    _ = on_each(Nodes, fun() -> holt_ct_shop:set_database(up) end),
    await_once(Cluster, Keys).

%% The quarantine outlasts the test, so only the move can end it.
new_node_retries_quarantined_children(_Config) ->
    Cluster = start(1, #{supervisor => #{quarantine_ms => 3600000}}),
    Keys = quarantine_all(Cluster),
    await_once(holt_ct_deploy:replace(Cluster, shutdown), Keys).

quarantine_all(#{nodes := [A | _] = Nodes} = Cluster) ->
    Keys = keys([poller], 20),
    _ = fill(Cluster, Keys),
    _ = on_each(Nodes, fun() ->
        ok = logger:set_primary_config(level, critical),
        holt_ct_shop:set_database(down)
    end),
    holt_ct_deploy:poll(fun() ->
        Children = holt_test:call(A, holt_supervisor, which_children, [shop_workers]),
        case lists:usort([Pid || {_, Pid, _, _} <- Children]) of
            [undefined] -> {ok, Keys};
            Other -> {not_quarantined, Other}
        end
    end).
