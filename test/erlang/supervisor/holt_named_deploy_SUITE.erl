%% SPDX-License-Identifier: Apache-2.0
%% @doc Named, supervised children on real nodes: deploys under new node names lose neither a
%% child nor its saved state.
-module(holt_named_deploy_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_deploy, [start/2, start/3, replace/2, keys/2, usual_kinds/0]).
-import(holt_ct_deploy, [all_kinds/0, fill/2, call_all/3, await_once/2, settle/2]).

-define(QUORUM, #{supervisor => #{distribution => uniform_quorum}}).
-define(ACTIVE, #{supervisor => #{redistribution => active}}).
-define(WRITES, 3000).

all() ->
    [rolling_deploy] ++
        holt_ct:extended([
            shutdown_flushes_the_map,
            rolling_kill_keeps_the_quorum,
            saved_state_follows_a_move,
            last_node_beside_holtd_stops,
            rolling_deploy_with_active_redistribution,
            rolling_deploy_keeps_the_quorum,
            scale_to_one,
            saved_state_follows_active_redistribution
        ]).

suite() ->
    [{timetrap, {minutes, 3}}].

rolling_deploy(_Config) ->
    roll(start(3, #{}), shutdown, holt_ct:extended(6, 3)).

rolling_deploy_with_active_redistribution(_Config) ->
    roll(start(3, ?ACTIVE), shutdown, 4).

rolling_deploy_keeps_the_quorum(_Config) ->
    roll(start(3, ?QUORUM), shutdown, 6).

rolling_kill_keeps_the_quorum(_Config) ->
    {#{nodes := [A | Others]}, Keys} = roll(start(3, ?QUORUM), kill, 7),
    %% The three nodes that are left still tolerate the loss of one, and one alone runs nothing.
    ok = holt_test:partition([A], Others),
    _ = holt_ct_deploy:await_running([A], []),
    holt_ct_deploy:await_running(Others, Keys).

roll(Cluster, Stop, Steps) ->
    Keys = keys(all_kinds(), 12),
    _ = fill(Cluster, Keys),
    Step = fun(_, Old) ->
        New = replace(Old, Stop),
        _ = await_once(New, Keys),
        New
    end,
    Last = lists:foldl(Step, Cluster, lists:seq(1, Steps)),
    _ = settle(Last, Keys),
    {Last, Keys}.

scale_to_one(_Config) ->
    #{nodes := [Last | Others]} = Cluster = start(5, #{}),
    Keys = keys(all_kinds(), 80),
    Saving = [Key || {_, {saving, _}, _} = Key <- Keys],
    _ = fill(Cluster, Keys),
    _ = call_all(Cluster, Saving, {set, kept}),
    ok = holt_test:shutdown(Others),
    _ = settle(Cluster#{nodes := [Last]}, Keys),
    ?assertEqual(#{kept => length(Saving)}, call_all(Cluster, Saving, get)).

saved_state_follows_a_move(_Config) ->
    state_follows(start(3, #{})).

saved_state_follows_active_redistribution(_Config) ->
    state_follows(start(3, ?ACTIVE)).

state_follows(Cluster) ->
    Keys = keys([{saving, Kind} || Kind <- usual_kinds()], 200),
    _ = fill(Cluster, Keys),
    Step = fun(Number, Old) ->
        Value = binary:copy(<<Number>>, 4000),
        _ = call_all(Old, Keys, {set, Value}),
        New = replace(Old, shutdown),
        _ = settle(New, Keys),
        ?assertEqual(length(Keys), maps:get(Value, call_all(New, Keys, get))),
        New
    end,
    lists:foldl(Step, Cluster, holt_ct:extended([1, 2, 3], [1])).

shutdown_flushes_the_map(_Config) ->
    Writer = #{id => writer, start => {proc_lib, start_link, [?MODULE, write_at_shutdown, []]}},
    #{nodes := [A, B]} = start(2, #{}, #{children => holt_ct_shop:tree(#{}) ++ [Writer]}),
    ok = holt_test:shutdown(A),
    holt_ct:wait_until(fun() ->
        Count = holt_test:call(B, holt_crdt, count, [shop_saved]),
        Count =:= ?WRITES orelse Count
    end).

write_at_shutdown() ->
    process_flag(trap_exit, true),
    proc_lib:init_ack({ok, self()}),
    receive
        {'EXIT', _, shutdown} -> ok
    end,
    [ok = holt_crdt:put(shop_saved, N, binary:copy(<<N>>, 4000)) || N <- lists:seq(1, ?WRITES)],
    exit(shutdown).

%% The daemon runs no children, so the node must not wait to hand them over. It keeps their
%% records for the next node.
last_node_beside_holtd_stops(Config) ->
    #{nodes := [A]} = Cluster = start(1, #{}),
    Daemon = start_holtd(A, Config),
    Keys = keys(usual_kinds(), 10),
    _ = fill(Cluster, Keys),
    Shutdown = erpc:send_request(node(), holt_test, shutdown, [A]),
    ok = erpc:receive_response(Shutdown, 15000),
    B = holt_test:add_node(Cluster),
    true = holt_test:call(B, net_kernel, connect_node, [Daemon]),
    await_once(Cluster#{nodes := [B]}, Keys).

start_holtd(Peer, Config) ->
    Cookie = filename:join(proplists:get_value(priv_dir, Config), "cookie"),
    ok = file:write_file(Cookie, atom_to_list(holt_test:call(Peer, erlang, get_cookie, []))),
    ok = file:change_mode(Cookie, 8#600),
    Arguments =
        ["--name", "d_" ++ atom_to_list(Peer), "--sname", "--cookie-file", Cookie] ++
            ["--listen", "127.0.0.1", "--peer", atom_to_list(Peer)] ++
            ["--instance", "shop_workers", "--option", "keys=children"],
    Daemon = holt_test_daemon:start(Arguments, #{}),
    Ready = #{members => 2, timeout => 30000},
    ok = holt_test:call(Peer, holt_cluster, await_ready, [shop_workers, Ready]),
    holt_test_daemon:node_of(Daemon).
