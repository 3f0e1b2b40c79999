%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities beside a script or another cluster, and what a cluster that is alone pays for that.
-module(holt_entity_strangers_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/2, call/4]).
-import(holt_entity_hosts_SUITE, [cluster/2, add/2, ready/1]).
-import(holt_entity_signatures_SUITE, [calls/2, read/2, await/1]).

-define(E, holt_ct_entity).
-define(WAIT_MS, 60000).
-define(IDS, lists:seq(1, 10)).
-define(CHECK, {holt_entity_freshness, asked, 2}).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [{group, postgres}, {group, sqlite}].

groups() ->
    Cases =
        [no_copy_answers_from_a_replaced_state] ++
            holt_ct:extended([
                long_polls_hide_no_script,
                members_and_successors_neither_wait_nor_check,
                killed_node_is_soon_forgotten,
                waiting_calls_share_a_check
            ]),
    [{postgres, Cases ++ holt_ct:extended([reads_outlast_an_outage])}, {sqlite, Cases}].

init_per_group(postgres, Config) -> [{db, holt_ct_postgres:start()} | Config];
init_per_group(sqlite, Config) -> Config.

end_per_group(postgres, Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config));
end_per_group(sqlite, _Config) -> ok.

init_per_testcase(_Case, Config) ->
    case proplists:get_value(db, Config) of
        undefined ->
            [{store, {[], holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config))}} | Config];
        Db ->
            ok = holt_ct_load:reset(Db),
            [{store, {[holt_ct_postgres:pool(Db)], holt_ct_postgres:store(#{})}} | Config]
    end.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

no_copy_answers_from_a_replaced_state(Config) ->
    take_turns(#{}, Config).

long_polls_hide_no_script(Config) ->
    take_turns(#{poll_ms => 3600000}, Config).

%% Each change of the server restores the state that its copy has, and so looks like none.
take_turns(Options, Config) ->
    [Server, Script] = [lone_node(Options, Config) || _ <- [server, script]],
    [ok = set(Server, Id, open) || Id <- [deleted | ?IDS]],
    [0] = read(Server, [created]),
    [ok = count_waits(Node) || Node <- [Server, Script]],
    Turn = fun(Id) ->
        ok = set(Script, Id, suspended),
        ok = set(Server, Id, open),
        ?assertEqual({ok, #{status => open}}, call(Server, holt_entity, peek, [?E, Id])),
        ?assertEqual(#{status => open}, call(Script, holt_entity, call, [?E, Id, get, ?WAIT_MS]))
    end,
    lists:foreach(Turn, ?IDS),
    [1] = add(Script, [created]),
    ?assertEqual([1], read(Server, [created])),
    ok = call(Script, holt_entity, delete, [?E, deleted]),
    ?assertEqual(#{}, call(Server, holt_entity, call, [?E, deleted, get, ?WAIT_MS])),
    ?assertEqual({0, true}, {waits(Server), waits(Script) > 0}),

    ok = holt_test:shutdown(Script),
    await_no_checks(Server).

%% The last node has never met the others.
members_and_successors_neither_wait_nor_check(Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, children(#{}, Config)),
    [1] = add(A, ?IDS),
    [B] = ready([A, holt_test:add_node(Cluster)]) -- [A],
    await(fun() -> call(B, holt_ct_types, are_able, [?E, lists:sort([A, B])]) end),
    ok = count_waits(B),
    _ = add(B, lists:seq(11, 40)),
    ok = holt_test:shutdown(A),
    [2] = add(B, ?IDS),
    await_no_checks(B),
    {ok, _} = holt_store_check_SUITE:restart(B, ?E),
    [3] = add(B, ?IDS),
    ?assertEqual(0, waits(B)),

    ok = holt_test:shutdown(B),
    Next = lone_node(#{}, Config),
    ok = count_waits(Next),
    [4] = add(Next, ?IDS),
    ?assertEqual(0, waits(Next)).

killed_node_is_soon_forgotten(Config) ->
    [Killed, Next] = [lone_node(#{}, Config) || _ <- [killed, next]],
    [1] = add(Killed, ?IDS),
    ok = holt_test:kill(Killed),
    ok = count_waits(Next),
    [2] = add(Next, ?IDS),
    First = waits(Next),
    await(fun() ->
        _ = add(Next, [erlang:unique_integer()]),
        checks(Next, fun() -> read(Next, ?IDS) end) =:= 0
    end),
    ?assertEqual(First, waits(Next)).

waiting_calls_share_a_check(Config) ->
    [Server, Script] = [lone_node(#{}, Config) || _ <- [server, script]],
    [1] = add(Server, [a]),
    [1] = add(Script, [b]),
    Burst = fun() ->
        Pid = holt_entity:whereis(?E, a),
        ok = sys:suspend(Pid),
        Get = fun() -> #{n := 1} = holt_entity:call(?E, a, get, ?WAIT_MS) end,
        Callers = [spawn_monitor(Get) || _ <- lists:seq(1, 200)],
        await(fun() -> element(2, process_info(Pid, message_queue_len)) >= 200 end),
        ok = sys:resume(Pid),
        [normal = receive {'DOWN', Monitor, _, _, Why} -> Why end || {_, Monitor} <- Callers]
    end,
    ?assert(lists:member(checks(Server, fun() -> call(Server, Burst) end), lists:seq(1, 20))),
    [2] = add(Script, [a]),
    ?assertEqual([2], read(Server, [a])).

reads_outlast_an_outage(Config) ->
    [Server, Script] = [lone_node(#{store_ms => 1000}, Config) || _ <- [server, script]],
    [1] = add(Server, [a]),
    [1] = add(Script, [b]),
    ok = call(Server, holt_ct_postgres, fault, [cut]),
    ?assert(checks(Server, fun() -> [[1] = read(Server, [a]) || _ <- lists:seq(1, 50)] end) < 25).

%%--------------------------------------------------------------------

children(Options, Config) ->
    {Pool, Store} = proplists:get_value(store, Config),
    Type = Options#{store => Store, redistribution => passive},
    Pool ++ [holt_entity_hosts_SUITE:type(Type)].

lone_node(Options, Config) ->
    #{nodes := [Node]} = cluster(1, children(Options, Config)),
    Node.

set(Node, Id, Status) ->
    call(Node, holt_entity, call, [?E, Id, {set, status, Status}, ?WAIT_MS]).

checks(Node, Work) ->
    ok = call(Node, holt_entity_signatures_SUITE, trace_calls, [?CHECK]),
    _ = Work(),
    calls(Node, ?CHECK).

await_no_checks(Node) ->
    await(fun() -> checks(Node, fun() -> read(Node, ?IDS) end) =:= 0 end).

%% Collects the takeovers that are told to wait.
count_waits(Node) ->
    call(Node, fun() ->
        Tracer = spawn(timer, sleep, [infinity]),
        true = register(waits, Tracer),
        {module, _} = code:ensure_loaded(holt_store_takeover),
        Held = [{[[{transient, other_cluster} | '_'], '_'], [], []}],
        1 = erlang:trace_pattern({holt_store_takeover, merge, 2}, Held, [local]),
        _ = erlang:trace(all, true, [call, {tracer, Tracer}]),
        ok
    end).

waits(Node) ->
    call(Node, fun() ->
        Delivered = erlang:trace_delivered(all),
        receive
            {trace_delivered, all, Delivered} -> ok
        end,
        element(2, process_info(whereis(waits), message_queue_len))
    end).
