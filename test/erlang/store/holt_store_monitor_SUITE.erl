%% SPDX-License-Identifier: Apache-2.0
%% @doc A database that answers but takes no writes, and what an idle node sends to a healthy one.
%% Also a user's store that refuses the id of the checks.
-module(holt_store_monitor_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/2]).
-import(holt_test, [call/4]).
-import(holt_entity_hosts_SUITE, [cluster/2, type/1, is_ready/1, hosts/1, add/2]).

-define(E, holt_ct_entity).
-define(TENANTS, holt_ct_tenant_store).
-define(TREE, 'holt.holt_ct_entity.entities').
-define(WAIT_MS, 30000).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [only_a_node_that_is_worse_off_gives_up] ++
        holt_ct:extended([
            locked_table_delays_a_start_and_no_stop,
            store_that_refuses_the_id_is_judged_by_its_writes,
            role_without_a_privilege_is_not_ready,
            idle_node_sends_only_its_polls,
            drained_cluster_leaves_the_alarms_to_another,
            store_errors_do_not_lengthen_the_pause_of_an_alarm,
            store_may_refuse_the_id_of_the_checks
        ]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

init_per_testcase(_Case, Config) ->
    ok = holt_ct_load:reset(proplists:get_value(db, Config)),
    Config.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

only_a_node_that_is_worse_off_gives_up(Config) ->
    #{nodes := [A, B], cluster := Cluster} = cluster(2, children(Config, #{poll_ms => 100})),
    wait_until(fun() -> call(A, holt_ct_types, are_able, [?E, [A, B]]) end, ?WAIT_MS),
    Ids = lists:seq(1, 40),
    ?assertEqual([1], add(A, Ids)),
    Active = fun() -> lists:sort(call(A, holt_names, registered, [?E])) end,
    wait_until(fun() -> length(Active()) =:= 40 end, ?WAIT_MS),
    ?assertEqual([A, B], hosts(A)),
    Before = Active(),

    %% Both fail more checks than a node that gives up, and a new node never becomes ready.
    [ok = call(Node, ?MODULE, record_statements, []) || Node <- [A, B]],
    [ok = call(Node, holt_ct_postgres, read_only, [true]) || Node <- [A, B]],
    [Pool, Type] = children(Config, #{}),
    Standby = #{id => standby, start => {?MODULE, connect_to_standby, []}},
    New = holt_test:add_node(Cluster, #{children => [Pool, Standby, Type]}),
    wait_until(fun() -> lists:min([length(checks(Node)) || Node <- [A, B]]) >= 12 end, ?WAIT_MS),
    ?assertEqual([true, true], [is_ready(A), is_ready(B)]),
    States = [call(B, holt_entity, call, [?E, Id, get]) || Id <- Ids],
    ?assertEqual([#{n => 1}], lists:usort(States)),
    ?assertEqual(Before, Active()),
    wait_until(fun() -> readiness(New) =:= {error, [{no_store, ?E, read_only}]} end, ?WAIT_MS),

    ok = call(A, holt_ct_postgres, read_only, [false]),
    wait_until(fun() -> hosts(A) =:= [A] end, ?WAIT_MS),
    ?assertEqual({error, [{no_store, ?E, read_only}]}, readiness(B)),
    ?assertEqual([2], add(B, Ids)).

connect_to_standby() ->
    ok = holt_ct_postgres:read_only(true),
    ignore.

role_without_a_privilege_is_not_ready(Config) ->
    Db = proplists:get_value(db, Config),
    {ok, _} = holt_ct_postgres:sql(Db, <<"CREATE ROLE reader">>),
    {ok, _} = holt_ct_postgres:sql(Db, <<"GRANT SELECT, INSERT ON holt_store TO reader">>),
    Store = {holt_store_postgres, #{query => {?MODULE, query_as_reader, [map_get(port, Db)]}}},
    #{nodes := [A]} = holt_test:start_cluster(1, #{children => [type(#{store => Store})]}),
    Refusal = {error, [{no_store, ?E, {no_privilege, <<"holt_store">>}}]},
    wait_until(fun() -> readiness(A) =:= Refusal end, ?WAIT_MS),
    {ok, _} = holt_ct_postgres:sql(Db, <<"GRANT UPDATE ON holt_store TO reader">>),
    wait_until(fun() -> is_ready(A) end, ?WAIT_MS).

query_as_reader(Port, Sql, Parameters) ->
    SetRole = <<"SELECT set_config('role', $1::text, false)">>,
    {_, Reader} = holt_ct_postgres:execute(SetRole, [<<"reader">>], holt_ct_postgres:connect(Port)),
    {Result, {Db, _}} = holt_ct_postgres:execute(Sql, Parameters, Reader),
    ok = pgsql:terminate(Db),
    Result.

%% The lock is that of a `CREATE INDEX'.  The calls would wait for it longer than the test does.
locked_table_delays_a_start_and_no_stop(Config) ->
    Options = #{store_ms => 1500, handoff_ms => 10 * ?WAIT_MS},
    #{nodes := [A], cluster := Cluster} = cluster(1, children(Config, Options)),
    Ids = lists:seq(1, 20),
    ?assertEqual([1], add(A, Ids)),
    #{port := Port} = proplists:get_value(db, Config),
    {Locker, _} = holt_ct_postgres:connect(Port),
    {ok, _} = pgsql:squery(Locker, "BEGIN; LOCK holt_store IN SHARE MODE"),
    New = holt_test:add_node(Cluster),
    wait_until(fun() -> readiness(New) =:= {error, [{no_store, ?E, timeout}]} end, ?WAIT_MS),

    %% Each statement now fails as when Ecto's own time limit is the first to end, and is repeated.
    ok = call(A, ?MODULE, cancel_statements, []),
    [call(A, erlang, spawn, [holt_entity, call, [?E, Id, {add, n}, 60000]]) || Id <- Ids],
    wait_until(fun() -> statements(A) =/= [] end, ?WAIT_MS),
    _ = call(A, erlang, spawn, [supervisor, terminate_child, [holt_test_app, ?E]]),
    wait_until(fun() -> call(A, erlang, whereis, [?TREE]) =:= undefined end, ?WAIT_MS),
    ok = pgsql:terminate(Locker),
    wait_until(fun() -> is_ready(New) end, ?WAIT_MS),
    ?assertEqual([2], add(New, Ids)).

cancel_statements() ->
    ok = record_statements(),
    Cancel = fun(Sql, _Parameters, _Run) ->
        _ = holt_ct_writer:is_statement(self()) andalso not holt_ct_postgres:is_poll(Sql) andalso
            ets:insert(?MODULE, {Sql}),
        {error, #{code => <<"57014">>}}
    end,
    holt_ct_postgres:fault({through, Cancel}).

%% The polls of a type without alarms measure the time.
idle_node_sends_only_its_polls(Config) ->
    [Pool, Type] = children(Config, #{poll_ms => timer:hours(1)}),
    Define = #{id => define, start => {holt_ct_types, define, [[clock_type]]}},
    Clock = holt_entity:child_spec(clock_type, #{store => holt_ct_postgres:store(#{})}),
    #{nodes := [A]} = cluster(1, [Pool, Define, Type, Clock]),
    wait_until(fun() -> is_ready(A) andalso leases(Config) =:= 1 end, ?WAIT_MS),
    ok = call(A, ?MODULE, record_statements, []),
    wait_until(fun() -> length(statements(A)) >= 3 end, ?WAIT_MS),
    ?assertEqual([], [Sql || Sql <- statements(A), not holt_ct_postgres:is_poll(Sql)]).

drained_cluster_leaves_the_alarms_to_another(Config) ->
    #{nodes := [Blue], cluster := Cluster} = cluster(1, children(Config, #{poll_ms => 60000})),
    wait_until(fun() -> leases(Config) =:= 1 end, ?WAIT_MS),
    Children = children(Config, #{poll_ms => 100}),
    Green = holt_test:add_node(Cluster, #{connect => false, children => Children}),
    ok = call(Blue, holt_supervisor, drain, [?E, #{}]),
    holt_entity_hosts_SUITE:await_alarms(Green, [1, 2, 3], 1),

    %% It claims the lease again when it takes entities again.
    ok = holt_test:shutdown(Green),
    ?assertEqual(0, leases(Config)),
    ok = call(Blue, holt_cluster, attributes, [?E, #{weight => 1}]),
    wait_until(fun() -> leases(Config) =:= 1 end, ?WAIT_MS).

%% Only the loads fail, so the node's checks pass and it goes on trying.
store_errors_do_not_lengthen_the_pause_of_an_alarm(Config) ->
    #{nodes := [A]} = cluster(1, children(Config, #{poll_ms => 50})),
    ok = call(A, ?MODULE, reject_loads, []),
    ok = call(A, holt_ct_postgres, take_over, [?E, late, #{}, 0]),
    Failures = fun() -> [Count || #{attempts := Count} <- call(A, holt_entity, stuck, [?E])] end,
    %% The pauses of a crashing handler would add up to 18 minutes.
    wait_until(fun() -> lists:sum(Failures()) >= 10 end, ?WAIT_MS),
    ok = call(A, holt_ct_postgres, fault, [none]),
    HasFired = fun() -> call(A, holt_entity, peek, [?E, late]) =:= {ok, #{alarm => 1}} end,
    wait_until(HasFired, ?WAIT_MS).

reject_loads() ->
    Reject = fun(Sql, _Parameters, Run) ->
        IsOfWriter = holt_ct_writer:is_statement(self()) andalso not holt_ct_postgres:is_poll(Sql),
        case IsOfWriter of
            true -> {error, #{code => <<"25006">>}};
            false -> Run()
        end
    end,
    holt_ct_postgres:fault({through, Reject}).

%% Each type's store has another answer.  The last two are no refusal of that one id.
store_may_refuse_the_id_of_the_checks(_Config) ->
    Answers = [
        {raising_type, fun() -> error(busy) end},
        {refusing_type, fun() -> {error, unknown_tenant} end},
        {babbling_type, fun() -> nil end},
        {busy_type, fun() -> {error, busy} end},
        {standby_type, fun() -> {error, #{code => <<"25006">>}} end}
    ],
    Types = [Type || {Type, _} <- Answers],
    Define = #{id => define, start => {holt_ct_types, define, [Types]}},
    #{nodes := [A]} = holt_test:start_cluster(1, #{children => [Define]}),
    ok = call(A, ?TENANTS, set, [down]),
    [
        {ok, _} = call(A, supervisor, start_child, [holt_test_app, tenant_type(Type, Answer)])
     || {Type, Answer} <- Answers
    ],
    Failing = fun() ->
        Reasons = call(A, holt_entity_host, not_ready, []),
        lists:sort([Type || {no_store, Type, Why} <- Reasons, Why =/= not_checked])
    end,
    holt_ct:await_equal(lists:sort(Types), Failing),

    ok = call(A, ?TENANTS, set, [well]),
    holt_ct:await_equal([busy_type, standby_type], Failing),
    ?assertEqual(1, call(A, holt_entity, call, [raising_type, {acme, 1}, {add, n}, ?WAIT_MS])).

store_that_refuses_the_id_is_judged_by_its_writes(_Config) ->
    #{nodes := [A, B]} = cluster(2, [tenant_type(?E, fun() -> error(badarg) end)]),
    wait_until(fun() -> is_ready(A) andalso is_ready(B) end, ?WAIT_MS),
    Ids = [{acme, Number} || Number <- lists:seq(1, 40)],

    ok = call(B, ?TENANTS, set, [read_only]),
    HasGivenUp = fun() ->
        ok = call(A, ?MODULE, try_to_add, [Ids]),
        readiness(B) =:= {error, [{no_store, ?E, writes_failed}]}
    end,
    wait_until(HasGivenUp, ?WAIT_MS),
    wait_until(fun() -> holt_entity_hosts_SUITE:takers(A) =:= [A] end, ?WAIT_MS),
    ?assertMatch([_ | _], add(B, Ids)),
    ?assert(is_ready(A)),

    %% No write tells it that the store is back.
    ok = call(B, ?TENANTS, set, [well]),
    wait_until(fun() -> is_ready(B) end, ?WAIT_MS),
    ?assertEqual([1, 1], [call(Node, ?TENANTS, refusals, []) || Node <- [A, B]]).

tenant_type(Type, Refusal) ->
    holt_entity:child_spec(Type, #{store => {?TENANTS, #{refusal => Refusal}}, settle_ms => 200}).

try_to_add(Ids) ->
    Add = fun(Id) ->
        try
            holt_entity:call(?E, Id, {add, n}, 1000)
        catch
            exit:Failure -> Failure
        end
    end,
    lists:foreach(Add, Ids).

%%--------------------------------------------------------------------

children(Config, Options) ->
    Pool = holt_ct_postgres:pool(proplists:get_value(db, Config)),
    [Pool, type(Options#{store => holt_ct_postgres:store(#{})})].

readiness(Node) ->
    call(Node, holt_cluster, readiness, []).

leases(Config) ->
    Sql = <<
        "SELECT count(*) FROM holt_store"
        " WHERE kind = '$holt_pollers' AND lease_until > clock_timestamp()"
    >>,
    {ok, [[Count]]} = holt_ct_postgres:sql(proplists:get_value(db, Config), Sql),
    Count.

record_statements() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, duplicate_bag, {heir, whereis(init), none}]),
    Record = fun(Sql, _Parameters, Run) ->
        true = ets:insert(?MODULE, {Sql}),
        Run()
    end,
    holt_ct_postgres:fault({through, Record}).

statements(Node) ->
    [Sql || {Sql} <- call(Node, ets, tab2list, [?MODULE])].

checks(Node) ->
    lists:filter(fun holt_ct_postgres:is_health_check/1, statements(Node)).
