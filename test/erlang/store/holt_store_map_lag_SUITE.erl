%% SPDX-License-Identifier: Apache-2.0
%% @doc What the map keeps while one replica lags.  In each cluster of three, entities go from the
%% first node to the third, whose replica takes no messages.
-module(holt_store_map_lag_SUITE).

-include_lib("stdlib/include/assert.hrl").
-include("store/core/holt_writer.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/2, call/4]).

-define(E, holt_ct_entity).
-define(SUP, 'holt_ct_entity.processes').
-define(MAP, 'holt_ct_entity.state').
-define(WAIT_MS, 30000).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [daemon_is_no_second_copy_beside_a_node] ++
        holt_ct:extended([
            drain_and_stop_lose_nothing,
            save_of_a_killed_entity_replaces_no_later_one,
            woken_copy_overwrites_no_save,
            rebalance_and_strays_lose_nothing,
            passivation_loses_nothing_with_local_placement,
            first_save_that_timed_out_replaces_no_later_state,
            save_that_timed_out_undoes_no_delete,
            stop_leaves_a_lagging_node_to_the_heir,
            stopped_type_sends_its_peers_no_invalid_version,
            saves_of_a_node_that_has_left_are_awaited,
            drain_kills_no_entity_whose_save_is_late,
            last_node_gets_all_before_the_others_stop
        ]).

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

woken_copy_overwrites_no_save(_Config) ->
    [A, B] = cluster(2, #{}),
    [Id] = ids([A, B], 1, B),
    1 = add(B, Id),
    lag(A),
    ok = call(A, sys, suspend, [holt_replica:process_name(?E)]),
    ok = holt_test:freeze(A),
    wait_until(fun() -> call(B, holt_entity, whereis, [?E, Id]) =:= undefined end),
    [2, 3] = [add(B, Id), add(B, Id)],
    ok = holt_test:thaw(A),
    Entries = call(A, holt_nif, pairs, [?MAP, 0, all]),
    Adding = async(fun() -> add(A, Id) end),
    wait_until(fun() -> call(A, holt_heartbeat, waking_ms, []) =:= 0 end),
    timer:sleep(200),
    ?assertEqual(Entries, call(A, holt_nif, pairs, [?MAP, 0, all])),
    resume(A),
    ok = call(A, sys, resume, [holt_replica:process_name(?E)]),
    ?assertEqual([4, 4], [result(Adding), count(B, Id)]).

drain_and_stop_lose_nothing(_Config) ->
    [A, B, C] = cluster(3, #{}),
    [Changed, Deleted, Unchanged, Stopped] = ids([A, C], 4, B),
    [Healthy] = ids([A, B], 1, B),
    [1 = add(B, Id) || Id <- [Changed, Deleted, Unchanged, Stopped, Healthy]],
    lag(C),
    [2 = add(B, Id) || Id <- [Changed, Healthy]],
    ok = call(B, holt_entity, delete, [?E, Deleted]),
    %% The tombstone outlasts the sweeps of a node that has not written it.
    Sweep = fun() -> holt_store_map_SUITE:sweep(holt_store_map_conflicts:process_name(?MAP)) end,
    [call(Node, Sweep) || Node <- [A, B], _ <- [1, 2, 3]],
    ok = call(A, holt_supervisor, drain, [?E, #{}]),
    ?assertEqual([3, 1], [add(B, Healthy), count(B, Unchanged)]),
    Waiting = [add_behind(B, Id, C) || Id <- [Changed, Deleted]],
    resume(C),
    ?assertEqual([3, 1], lists:map(fun result/1, Waiting)),

    ok = call(A, holt_cluster, attributes, [?E, #{weight => 1}]),
    move(B, Stopped, A),
    lag(C),
    2 = add(B, Stopped),
    Stopping = async(fun() -> holt_test:shutdown(A) end),
    wait_until(fun() -> not lists:keymember(A, 2, call(C, holt_nif, members, [?SUP])) end),
    Adding = async(fun() -> add(B, Stopped) end),
    ?assertMatch({'EXIT', _}, call(B, fun() -> catch holt_entity:call(?E, Stopped, get, 200) end)),
    resume(C),
    ?assertEqual([3, ok], lists:map(fun result/1, [Adding, Stopping])).

rebalance_and_strays_lose_nothing(_Config) ->
    [A, B, C] = cluster(3, #{redistribution => passive}),
    [Misplaced, Stray, Own, First] = ids([C, A], 4, B),
    ok = call(C, holt_supervisor, drain, [?E, #{}]),
    wait_until(fun() -> length(call(B, holt_placement, takers, [?SUP])) =:= 2 end),
    1 = add(B, Misplaced),
    ok = call(C, holt_cluster, attributes, [?E, #{weight => 1}]),
    %% The map settles with the first activation.
    wait_until(fun() ->
        count(C, First) =:= 0 andalso stop(C, First) andalso is_trusted(C, Own)
    end),
    wait_until(fun() -> is_trusted(C, Own) andalso not is_trusted(C, Misplaced) end),

    %% While the members stay the same, the load of an entity at its first node asks no peer.
    Loads = holt_store_map_trust:table(?MAP),
    ok = call(C, sys, suspend, [Loads]),
    ?assertEqual(1, add(C, Own)),
    ok = call(C, sys, resume, [Loads]),

    lag(C),
    _ = call(A, erlang, spawn, [holt_entity_server, activate, [?E, Stray, any, A, none]]),
    wait_until(fun() -> runs_on(A, Stray, A) end),
    ?assertEqual([2, 1], [add(A, Misplaced), add(A, Stray)]),
    wait_until(fun() -> call(B, holt_nif, count_node, [?E, A]) =:= 2 end),
    wait_until(fun() -> not is_trusted(C, Stray) end),
    _ = call(B, holt_supervisor, rebalance, [?E, run]),
    Waiting = [add_behind(B, Id, C) || Id <- [Misplaced, Stray]],
    resume(C),
    ?assertEqual([3, 2], lists:map(fun result/1, Waiting)).

passivation_loses_nothing_with_local_placement(_Config) ->
    [A, B, C] = cluster(3, #{distribution => local, idle_ms => 50, store_ms => 1000}),
    lag(C),
    [1 = add(A, Id) || Id <- [lagging, healthy]],
    wait_until(fun() -> [call(N, holt_nif, count, [?E]) || N <- [A, B, C]] =:= [0, 0, 0] end),
    ?assertEqual(2, add(B, healthy)),

    %% The call outlasts the time limit of a load.
    Waiting = add_behind(C, lagging, C),
    ?assertMatch({'EXIT', _}, call(C, fun() -> catch holt_entity:call(?E, lagging, get, 1200) end)),
    resume(C),
    ?assertEqual(2, result(Waiting)).

%% A's replica sends nothing, so its save stays there alone.
first_save_that_timed_out_replaces_no_later_state(_Config) ->
    [A, C] = cluster(2, #{distribution => local, store_ms => 1000}),
    lag(A),
    Unknown = call(A, fun() -> catch holt_entity:call(?E, new, {add, other}, ?WAIT_MS) end),
    ?assertMatch({'EXIT', {{outcome_unknown, _}, _}}, Unknown),
    true = call(A, fun() -> exit(holt_entity:whereis(?E, new), kill) end),
    wait_until(fun() -> [call(N, holt_nif, count, [?E]) || N <- [A, C]] =:= [0, 0] end),
    Waiting = add_behind(C, new, C),
    resume(A),
    ?assertEqual(1, result(Waiting)),
    ?assertEqual(#{n => 1, other => 1}, call(C, holt_entity, call, [?E, new, get])).

%% The save waits in A's writer until the successor on B has saved, which A's replica does not see.
save_of_a_killed_entity_replaces_no_later_one(_Config) ->
    [A, B, _] = Nodes = cluster(3, #{distribution => local}),
    1 = add(A, killed),
    Pid = call(A, holt_entity, whereis, [?E, killed]),
    #{store := Store} = call(A, holt_entity_config, find, [?E]),
    Writer = call(A, holt_writer_sup, find, [Store]),
    Info = fun(Item) -> element(2, call(A, erlang, process_info, [Writer, Item])) end,
    Add = fun() -> holt_entity:call(?E, killed, {add, other}, ?WAIT_MS) end,
    lag(A),
    ok = call(A, sys, suspend, [Writer]),
    _ = async(fun() -> call(A, fun() -> catch Add() end) end),
    wait_until(fun() -> lists:any(fun is_save/1, Info(messages)) end),
    true = call(A, erlang, exit, [Pid, kill]),
    wait_until(fun() -> call(B, holt_entity, whereis, [?E, killed]) =:= undefined end),
    ?assertEqual(2, add(B, killed)),

    ok = call(A, sys, resume, [Writer]),
    _ = call(A, sys, statistics, [Writer, get]),
    %% Its supervisor is the last link once the statement has ended.
    wait_until(fun() -> length(Info(links)) =:= 1 end),
    resume(A),
    ok = holt_test:await_in_sync(?MAP, ?WAIT_MS),
    [?assertEqual({ok, #{n => 2}}, call(N, holt_entity, peek, [?E, killed])) || N <- Nodes].

is_save({'$gen_cast', {submit, _, _, _, #job{operation = {save, _, _}}}}) -> true;
is_save(_Other) -> false.

%% The entity keeps its name until a load on another node is sure to find that save.
save_that_timed_out_undoes_no_delete(_Config) ->
    [A, B] = cluster(2, #{distribution => local, store_ms => 1000}),
    1 = add(A, doomed),
    Pid = call(A, holt_entity, whereis, [?E, doomed]),
    lag(A),
    Unknown = call(A, fun() -> catch holt_entity:call(?E, doomed, {add, n}, ?WAIT_MS) end),
    ?assertMatch({'EXIT', {{outcome_unknown, _}, _}}, Unknown),
    ?assertMatch({'EXIT', _}, call(B, fun() -> catch holt_entity:call(?E, doomed, get, 300) end)),
    ?assertEqual(Pid, call(B, holt_entity, whereis, [?E, doomed])),
    Deleting = async(fun() -> call(B, holt_entity, delete, [?E, doomed]) end),
    resume(A),
    ok = result(Deleting),
    ok = holt_test:await_in_sync(?MAP, ?WAIT_MS),
    ?assertEqual([0, 0], [count(Node, doomed) || Node <- [A, B]]).

daemon_is_no_second_copy_beside_a_node(_Config) ->
    [A, B] = cluster(2, #{distribution => local}),
    Daemon = start_daemon([A, B]),
    wait_until(fun() -> length(call(A, holt_nif, members, [?MAP])) =:= 3 end),
    1 = add(A, own),
    lag(B),
    {_, Before} = call(A, holt_nif, version, [?MAP]),
    Adding = async(fun() -> add(A, own) end),
    wait_until(fun() -> call(A, holt_nif, acks, [?MAP, Before + 1]) =:= {2, 1} end),
    ?assertMatch({'EXIT', _}, call(A, fun() -> catch holt_entity:call(?E, own, get, 200) end)),
    resume(B),
    ?assertEqual(2, result(Adding)),

    %% A save does not need the daemon, until that is the only other member.
    ok = holt_test_daemon:signal("STOP", Daemon),
    ?assertEqual(3, add(A, own)),
    ?assertEqual(3, length(call(A, holt_nif, members, [?MAP]))),
    ok = holt_test_daemon:signal("CONT", Daemon),
    ok = holt_test:shutdown(B),
    ?assertEqual(4, add(A, own)),
    {_, Last} = call(A, holt_nif, version, [?MAP]),
    ?assertEqual({1, 1}, call(A, holt_nif, acks, [?MAP, Last])),
    ok = holt_test_daemon:close(Daemon).

stop_leaves_a_lagging_node_to_the_heir(_Config) ->
    [A, B, C] = cluster(3, #{}),
    [Id] = ids([A, C], 1, B),
    ok = holt_ct_log:record(A),
    lag(C),
    1 = add(B, Id),
    stop_type(A),
    ?assertEqual([], holt_ct_log:lines(A, "acknowledged its last writes")),
    Waiting = async(fun() -> add(B, Id) end),
    resume(C),
    ?assertEqual(2, result(Waiting)).

%% The process that settles outlives its type.  The trace yields the function that it waits with.
stopped_type_sends_its_peers_no_invalid_version(_Config) ->
    [A, B] = cluster(2, #{}),
    ok = holt_ct_log:record(B),
    AwaitNames = call(A, fun() ->
        Config = holt_entity_config:find(?E),
        1 = erlang:trace_pattern({holt_entity_settling, start, 2}, true, [global]),
        _ = erlang:trace(self(), true, [call, set_on_spawn]),
        Sync = spawn(holt_entity_sync, settle, [Config]),
        receive
            {trace, Sync, call, {_, start, [_, Fun]}} -> Fun
        end
    end),
    stop_type(A),
    ?assertEqual(late, call(A, fun() -> catch AwaitNames(B, 500) end)),
    ?assertEqual([], holt_ct_log:lines(B, "ignored an unexpected message")).

%% The lag outlasts the 10 s after which a drain kills an entity that hangs.
drain_kills_no_entity_whose_save_is_late(_Config) ->
    [A, B] = cluster(2, #{distribution => local, store_ms => 1000}),
    1 = add(A, late),
    Pid = call(A, holt_entity, whereis, [?E, late]),
    lag(A),
    {'EXIT', _} = call(A, fun() -> catch holt_entity:call(?E, late, {add, n}, ?WAIT_MS) end),
    ok = call(A, holt_cluster, attributes, [?E, #{weight => 0}]),
    AwaitExit = fun() ->
        Monitor = monitor(process, Pid),
        receive
            {'DOWN', Monitor, process, _, Reason} -> Reason
        after 13000 -> running
        end
    end,
    ?assertEqual(running, call(A, AwaitExit)),
    %% The end of the lag wakes the entity and its host.  Here the host is first.
    EndLag = fun() ->
        true = erlang:suspend_process(Pid),
        Monitor = monitor(process, Pid),
        ok = sys:resume(holt_replica:process_name(?MAP)),
        timer:sleep(200),
        catch erlang:resume_process(Pid),
        receive
            {'DOWN', Monitor, process, _, Reason} -> Reason
        end
    end,
    ?assertNotEqual(killed, call(A, EndLag)),
    ?assertEqual(3, add(B, late)).

%% The replica that has the save no longer lists its writer.
saves_of_a_node_that_has_left_are_awaited(_Config) ->
    [A, B, C] = cluster(3, #{}),
    [Id] = ids([A, C], 1, B),
    1 = add(B, Id),
    lag(C),
    2 = add(B, Id),
    ok = holt_test:shutdown(A),
    [Peer] = call(C, fun() -> element(1, holt_store_map_peers:by_reach(?MAP)) end),
    ?assertEqual(late, call(C, holt_store_map_peers, catch_up, [?MAP, Peer, 200])),
    ?assertNot(is_trusted(C, Id)),
    resume(C),
    ?assertEqual(3, add(B, Id)),
    wait_until(fun() -> is_trusted(C, Id) end).

%% The lag outlasts the 5 s for which any map waits when it stops.
last_node_gets_all_before_the_others_stop(_Config) ->
    [A, B, C] = cluster(3, #{distribution => local}),
    lag(C),
    Ids = lists:seq(1, 40),
    Large = {set, text, binary:copy(<<1>>, 200000)},
    [ok = call(A, holt_entity, call, [?E, Id, Large]) || Id <- Ids],
    [1 = add(A, Id) || Id <- Ids],
    Stopping = async(fun() -> holt_test:shutdown([A, B]) end),
    receive
        {Stopping, _} -> error(stopped_early)
    after 7000 -> resume(C)
    end,
    ok = result(Stopping),
    ?assertEqual([2], lists:usort([add(C, Id) || Id <- Ids])).

%%--------------------------------------------------------------------

cluster(Count, Options) ->
    #{nodes := Nodes} = holt_test:start_cluster(Count, #{
        children => [holt_entity:child_spec(?E, Options#{settle_ms => 200})],
        env => [{holt, [{default, false}]}]
    }),
    Ready = #{members => Count, timeout => ?WAIT_MS},
    [ok = call(Node, holt_entity, await_ready, [?E, Ready]) || Node <- Nodes],
    Able = maps:from_keys(Nodes, able),
    [wait_until(fun() -> call(N, holt_attributes, statuses, [?SUP]) =:= Able end) || N <- Nodes],
    Nodes.

start_daemon([Node | _] = Nodes) ->
    Cookie = atom_to_list(call(Node, erlang, get_cookie, [])),
    [_, Host] = string:split(atom_to_list(Node), "@"),
    Name = lists:concat([peer:random_name(holtd), "@", Host]),
    Arguments =
        ["--name", Name, "--listen", "127.0.0.1", "--instance", atom_to_list(?E), "--no-vote"] ++
            ["--sname" || not lists:member($., Host)] ++
            lists:append([["--peer", atom_to_list(Peer)] || Peer <- Nodes]),
    holt_test_daemon:start(Arguments, #{env => [{"RELEASE_COOKIE", Cookie}]}).

stop_type(Node) ->
    ok = call(Node, supervisor, terminate_child, [holt_test_app, ?E]).

lag(Node) ->
    ok = holt_test:await_in_sync(?MAP, ?WAIT_MS),
    ok = call(Node, sys, suspend, [holt_replica:process_name(?MAP)]).

resume(Node) ->
    ok = call(Node, sys, resume, [holt_replica:process_name(?MAP)]).

%% Returns ids for which these nodes come first.
ids(Nodes, Count, Asked) ->
    Line = [{?SUP, Node} || Node <- Nodes],
    Fits = fun(Id) -> holt_nif:child_line(?SUP, Id, length(Line)) =:= Line end,
    lists:sublist(call(Asked, lists, filter, [Fits, lists:seq(1, 1000)]), Count).

move(Caller, Id, To) ->
    wait_until(fun() ->
        ok = call(Caller, holt_entity, stop, [?E, Id]),
        _ = count(Caller, Id),
        runs_on(Caller, Id, To)
    end).

runs_on(Asked, Id, Node) ->
    Pid = call(Asked, holt_entity, whereis, [?E, Id]),
    is_pid(Pid) andalso node(Pid) =:= Node.

stop(Node, Id) ->
    call(Node, holt_entity, stop, [?E, Id]) =:= ok.

is_trusted(Node, Id) ->
    Table = holt_store_map_trust:table(?MAP),
    call(Node, holt_store_map_trust, is_trusted, [Table, holt_entity_key:encode(Id)]).

%% Starts a call, and returns once its entity runs on the lagging node, and does not answer.
add_behind(Caller, Id, Lagging) ->
    Adding = async(fun() -> add(Caller, Id) end),
    wait_until(fun() -> runs_on(Caller, Id, Lagging) end),
    ?assertMatch({'EXIT', _}, call(Caller, fun() -> catch holt_entity:call(?E, Id, get, 100) end)),
    Adding.

add(Node, Id) -> call(Node, holt_entity, call, [?E, Id, {add, n}, ?WAIT_MS]).

count(Node, Id) -> maps:get(n, call(Node, holt_entity, call, [?E, Id, get, ?WAIT_MS]), 0).

async(Fun) ->
    Test = self(),
    spawn_link(fun() -> Test ! {self(), Fun()} end).

result(Pid) ->
    receive
        {Pid, Result} -> Result
    end.

wait_until(Fun) -> holt_ct:wait_until(Fun, ?WAIT_MS).
