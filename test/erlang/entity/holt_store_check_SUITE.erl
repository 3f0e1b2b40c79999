%% SPDX-License-Identifier: Apache-2.0
%% @doc Nodes with other rows than the cluster's, with hidden rows, or without a migration, and
%% healthy nodes that look like those.
-module(holt_store_check_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2]).
-import(holt_test, [call/4]).
-import(holt_entity_hosts_SUITE, [cluster/2, type/1, hosts/1, add/2]).

-define(E, holt_ct_entity).
-define(IDS, lists:seq(1, 30)).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [
        node_on_a_copy_is_refused,
        hidden_rows_are_not_taken_for_missing,
        node_without_the_migration_takes_no_entities,
        default_store_beside_a_database_is_logged
    ] ++
        holt_ct:extended([
            node_that_connects_late_is_refused,
            idle_stray_that_booted_first_is_refused,
            drained_and_busy_peer_still_refuses,
            option_admits_a_deliberate_move,
            refusal_waits_for_evidence,
            probe_that_a_failover_has_lost_is_no_evidence,
            table_that_takes_no_probe_blocks_no_node,
            nodes_that_boot_at_once_agree
        ]).

init_per_suite(Config) ->
    WithDb = [{db, holt_ct_postgres:start()} | Config],
    sql(WithDb, "CREATE TABLE staging ()"),
    WithDb.

end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

init_per_testcase(_Case, Config) ->
    sql(Config, "DROP TABLE holt_store, staging"),
    Schema = holt_store_postgres:schema() ++ holt_store_postgres:schema(#{table => staging}),
    [sql(Config, Statement) || Statement <- Schema],
    Config.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

node_on_a_copy_is_refused(Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, children(Config, holt_store, #{})),
    ?assertEqual([1], add(A, ?IDS)),
    sql(Config, "INSERT INTO staging (kind, key, data) SELECT kind, key, data FROM holt_store"),
    sql(Config, "DELETE FROM staging WHERE kind LIKE '$%'"),
    ?assertEqual([2], add(A, ?IDS)),
    [ok = call(A, holt_entity, stop, [?E, Id]) || Id <- ?IDS],
    New = holt_test:add_node(Cluster, #{children => children(Config, staging, #{})}),
    ?assertEqual([3], add(New, ?IDS)),
    await_readiness(refused_by(A), New),
    ?assertEqual([A], hosts(A)),
    ?assertExit({{store_error, {other_rows, A}}, _}, call(New, holt_entity, peek, [?E, 1])),
    await_readiness(ok, A),

    %% It neither takes over from the last good node, nor keeps the next one out.
    ok = holt_test:shutdown(A),
    ?assertExit({no_node_available, _}, call(New, holt_entity, call, [?E, 1, get, 300])),
    Next = holt_test:add_node(Cluster),
    await_readiness(ok, Next),
    ?assertEqual([4], add(New, ?IDS)),
    ?assertEqual([], sql(Config, "SELECT key FROM staging WHERE kind = '$singleton'")).

node_that_connects_late_is_refused(Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, children(Config, holt_store, #{})),
    ?assertEqual([1], add(A, ?IDS)),
    [ok = call(A, holt_entity, stop, [?E, Id]) || Id <- ?IDS],
    Options = #{connect => false, children => children(Config, staging, #{})},
    New = holt_test:add_node(Cluster, Options),
    await_readiness(ok, New),
    {ok, Copy} = call(New, holt_singleton, await, [job, 30000]),
    ?assertEqual([1], add(New, [1, 2, 3, 4, 5])),
    ?assertEqual([2], add(New, [1, 2, 3, 4, 5])),

    %% The requests arrive while the probe is under way.
    ok = call(A, ?MODULE, before_probes, [fun() -> timer:sleep(1000) end]),
    true = call(New, net_kernel, connect_node, [A]),
    ok = call(A, holt_entity, await_ready, [?E, #{members => 2, timeout => 30000}]),
    ?assertEqual([2], add(A, ?IDS)),
    await_readiness(refused_by(A), New),
    await_equal(false, fun() -> call(New, erlang, is_process_alive, [Copy]) end),
    await_readiness(ok, A).

idle_stray_that_booted_first_is_refused(Config) ->
    #{nodes := [Stray], cluster := Cluster} = cluster(1, children(Config, staging, #{})),
    await_readiness(ok, Stray),
    Options = #{connect => false, children => children(Config, holt_store, #{})},
    A = holt_test:add_node(Cluster, Options),
    ?assertEqual([1], add(A, ?IDS)),
    [ok = call(A, holt_entity, stop, [?E, Id]) || Id <- ?IDS],
    true = call(Stray, net_kernel, connect_node, [A]),
    ?assertEqual([2], add(A, ?IDS)),
    await_readiness(refused_by(A), Stray),
    await_readiness(ok, A).

drained_and_busy_peer_still_refuses(Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, children(Config, holt_store, #{})),
    await_readiness(ok, A),
    ok = call(A, holt_cluster, attributes, [?E, #{weight => 0}]),
    ok = call(A, ?MODULE, drop_first_probes, [12]),
    New = holt_test:add_node(Cluster, #{children => children(Config, staging, #{})}),
    ?assertExit({no_node_available, _}, call(New, holt_entity, call, [?E, 1, get, 3000])),
    await_readiness(refused_by(A), New).

drop_first_probes(Count) ->
    Seen = atomics:new(1, []),
    before_probes(fun() -> atomics:add_get(Seen, 1, 1) > Count orelse error(none_available) end).

option_admits_a_deliberate_move(Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, children(Config, holt_store, #{})),
    await_readiness(ok, A),
    Children = children(Config, staging, #{store_check => false}),
    await_readiness(ok, holt_test:add_node(Cluster, #{children => Children})),
    await_readiness(ok, A).

%% A peer whose store is down has no evidence, but one that can only read has.
refusal_waits_for_evidence(Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, children(Config, holt_store, #{})),
    await_readiness(ok, A),
    ok = call(A, holt_ct_postgres, read_only, [true]),
    ok = call(A, ?MODULE, before_probes, [fun() -> error(closed) end]),
    New = holt_test:add_node(Cluster, #{children => children(Config, staging, #{})}),
    await_readiness(ok, New),
    ok = call(A, holt_ct_postgres, fault, [none]),
    await_readiness(refused_by(A), New),
    await_readiness(ok, A).

probe_that_a_failover_has_lost_is_no_evidence(Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, children(Config, holt_store, #{})),
    await_readiness(ok, A),
    Lose = fun() -> sql(Config, "DELETE FROM holt_store WHERE kind = '$holt_probes'") end,
    ok = call(A, ?MODULE, before_probes, [Lose]),
    New = holt_test:add_node(Cluster),
    #{host := Host} = call(New, holt_entity_config, find, [?E]),
    await_equal({failed, not_checked}, fun() -> call(New, holt_store_check, verdict, [Host]) end),
    ok = call(A, holt_ct_postgres, fault, [none]),
    await_readiness(ok, New).

table_that_takes_no_probe_blocks_no_node(Config) ->
    sql(Config, "ALTER TABLE holt_store ADD CHECK (kind NOT LIKE '$holt%')"),
    #{nodes := [A], cluster := Cluster} = cluster(1, children(Config, holt_store, #{})),
    await_readiness(ok, A),
    await_readiness(ok, holt_test:add_node(Cluster)).

nodes_that_boot_at_once_agree(Config) ->
    Options = #{store => holt_ct_postgres:store(#{})},
    Types = holt_ct_types:child_specs(holt_ct_types:names(5), Options),
    #{nodes := Nodes} = cluster(3, children(Config, holt_store, #{}) ++ Types),
    [await_readiness(ok, Node) || Node <- Nodes],
    #{host := Host} = call(hd(Nodes), holt_entity_config, find, [?E]),
    Lineage = fun(Node) -> call(Node, holt_store_check, lineage, [Host, hd(Nodes -- [Node])]) end,
    await_equal(1, fun() -> length(lists:usort(lists:map(Lineage, Nodes))) end),
    Probes = fun() -> sql(Config, "SELECT key FROM holt_store WHERE kind = '$holt_probes'") end,
    await_equal([], Probes).

hidden_rows_are_not_taken_for_missing(Config) ->
    sql(Config, "CREATE ROLE reader"),
    sql(Config, "GRANT ALL ON holt_store TO reader"),
    #{port := Port} = proplists:get_value(db, Config),
    Query = {holt_store_monitor_SUITE, query_as_reader, [Port]},
    #{nodes := [A]} = cluster(1, [type(#{store => {holt_store_postgres, #{query => Query}}})]),
    Restart = fun() ->
        ok = call(A, supervisor, terminate_child, [holt_test_app, ?E]),
        {ok, _} = call(A, supervisor, restart_child, [holt_test_app, ?E])
    end,
    ?assertEqual([1], add(A, [1])),
    ok = call(A, holt_entity, stop, [?E, 1]),

    sql(Config, "ALTER TABLE holt_store ENABLE ROW LEVEL SECURITY"),
    Hidden = {rows_hidden, <<"holt_store">>},
    ?assertExit({{store_error, Hidden}, _}, call(A, holt_entity, call, [?E, 1, get])),
    await_readiness({error, [{no_store, ?E, Hidden}]}, A),
    ?assertExit({{store_error, Hidden}, _}, call(A, holt_entity, count, [?E])),

    sql(Config, "CREATE POLICY reads ON holt_store FOR SELECT USING (true)"),
    Restart(),
    await_readiness({error, [{no_store, ?E, Hidden}]}, A),

    %% A policy for this one type is enough, also while the type has no rows.
    sql(Config, "CREATE POLICY own ON holt_store USING (kind = 'holt_ct_entity')"),
    Restart(),
    await_readiness(ok, A),
    ?assertEqual([1, 2], add(A, [1, 2])),
    sql(Config, "DELETE FROM holt_store"),
    ?assertEqual(#{}, call(A, holt_entity, call, [?E, 3, get])),
    ?assertEqual([], sql(Config, "SELECT key FROM holt_store")),

    %% No load or poll has to come before a query.
    ?assertEqual([1], add(A, [4])),
    [sql(Config, ["DROP POLICY ", Policy, " ON holt_store"]) || Policy <- ["own", "reads"]],
    ?assertExit({{store_error, Hidden}, _}, call(A, holt_entity, peek, [?E, 4])),
    Queries = [list, count, versions, migrate_all],
    [?assertExit({{store_error, Hidden}, _}, call(A, holt_entity, F, [?E])) || F <- Queries].

node_without_the_migration_takes_no_entities(Config) ->
    Type = holt_ct_lot,
    Options = #{store => holt_ct_postgres:store(#{}), settle_ms => 1},
    Children = fun(Index) ->
        #{children => [pool(Config), holt_entity:child_spec(Type, Options#{index => Index})]}
    end,
    #{nodes := [A]} = Cluster = holt_test:start_cluster(1, Children(false)),
    New = holt_test:add_node(Cluster, Children(true)),
    await_readiness({error, [{no_store, Type, {table_needs_version_2, <<"holt_store">>}}]}, New),
    Sup = call(A, holt_parts, supervisor, [Type]),
    Statuses = fun() -> call(A, holt_attributes, statuses, [Sup]) end,
    await_equal(#{A => able, New => withheld}, Statuses),
    [sql(Config, Sql) || Sql <- holt_store_postgres:schema(#{from => 1, version => 2})],
    await_equal(#{A => able, New => able}, Statuses).

default_store_beside_a_database_is_logged(Config) ->
    Types = [early, named, durable, late, inheriting, overriding, invalid],
    Define = #{id => define, start => {holt_ct_types, define, [Types]}},
    #{nodes := [A]} = holt_test:start_cluster(1, #{children => [pool(Config), Define]}),
    ok = holt_ct_log:record(A),
    Start = fun(Type, Options) ->
        Spec = holt_entity:child_spec(Type, Options),
        {ok, _} = call(A, supervisor, start_child, [holt_test_app, Spec])
    end,
    Store = holt_ct_postgres:store(#{}),
    Start(early, #{}),
    Start(named, #{store => holt_store_map}),
    ?assertEqual([], holt_ct_log:lines(A, "only in memory")),
    Start(durable, #{store => Store}),
    Start(late, #{}),
    ok = call(A, application, set_env, [holt, entity_defaults, [{store, Store}]]),
    Start(inheriting, #{}),
    Start(overriding, #{store => holt_store_map}),
    await_readiness(ok, A),
    Warnings = fun(Type) -> holt_ct_log:lines(A, atom_to_list(Type) ++ " keeps its states") end,
    ?assertEqual([early, late], [Type || Type <- Types, _ <- Warnings(Type)]),
    #{instances := All} = call(A, holt_cluster, status, []),
    InTable = [Type || #{name := Type, store := {postgres, <<"holt_store">>}} <- All],
    ?assertEqual([durable, inheriting], InTable),
    ?assertEqual([early, late, named, overriding], [Type || #{name := Type, store := map} <- All]),

    ok = call(A, application, set_env, [holt, entity_defaults, [{stored_as, <<"all">>}]]),
    Parsed = call(A, holt_entity_config, parse, [invalid, #{}]),
    ?assertMatch({error, {bad_option, entity_defaults, [{stored_as, _}], _}}, Parsed).

%%--------------------------------------------------------------------

children(Config, Table, Options) ->
    Stored = Options#{store => holt_ct_postgres:store(#{table => Table})},
    Child = #{id => job, start => {gen_event, start_link, []}},
    [pool(Config), type(Stored), holt_singleton:child_spec(Stored#{child => Child})].

pool(Config) ->
    holt_ct_postgres:pool(proplists:get_value(db, Config)).

refused_by(Node) ->
    {error, [{no_store, Name, {other_rows, Node}} || Name <- [?E, job]]}.

await_readiness(Expected, Node) ->
    await_equal(Expected, fun() -> call(Node, holt_cluster, readiness, []) end).

before_probes(Fun) ->
    Through = fun(Sql, _Parameters, Run) ->
        _ = holt_ct_postgres:is_probe(Sql) andalso Fun(),
        Run()
    end,
    holt_ct_postgres:fault({through, Through}).

sql(Config, Sql) ->
    {ok, Rows} = holt_ct_postgres:sql(proplists:get_value(db, Config), iolist_to_binary(Sql)),
    Rows.
