%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities on three real nodes under faults.
%%
%% Clients on every node add to shared counters with `retry'.  Each client has its own count in the
%% state, so every reply shows at once whether an increment was lost or doubled.
%%
%% `INCREMENTS=1000000' repeats the PostgreSQL faults, in an order drawn from `SEED', until so many
%% increments were acknowledged.  It also plays all of them under overload, and not only a deploy.
-module(holt_entity_faults_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/2]).
-import(holt_test, [call/2, call/4]).

-define(E, holt_ct_entity).
-define(RETRY, #{retry => true, timeout => 50000}).
-define(WAIT_MS, 60000).
-define(FAULTS, [
    kill,
    freeze,
    netsplit,
    partial_netsplit,
    database_cut,
    database_restart,
    lost_replies,
    deploy,
    full_restart
]).

suite() ->
    [{timetrap, {minutes, 10 + increments() div 10000}}].

all() ->
    Counting = [postgres_loses_and_doubles_nothing] ++
        holt_ct:extended([overload_loses_and_doubles_nothing]),
    case increments() of
        0 -> Counting ++ scenarios();
        _ -> Counting
    end.

scenarios() ->
    [map_survives_a_kill_and_a_deploy] ++
        holt_ct:extended([
            stale_copy_checks_its_token_after_a_heal,
            netsplit_loses_changes_without_the_token_check,
            late_joiner_does_not_take_its_empty_map_for_the_state,
            minority_runs_no_entities_with_a_quorum,
            upgraded_entities_avoid_older_nodes,
            retried_calls_leave_a_frozen_node,
            overload_does_not_lower_the_rate_of_success
        ]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

init_per_testcase(_Case, Config) ->
    ok = holt_ct_load:reset(proplists:get_value(db, Config)),
    Config.

postgres_loses_and_doubles_nothing(Config) ->
    rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Faults = holt_ct:extended(?FAULTS, [kill, netsplit, lost_replies]),
    Total = rounds(Faults, postgres_cluster(Config), 0),
    io:format(user, "~b increments acknowledged, none lost or doubled~n", [Total]).

rounds([], World, Total) ->
    Shuffled = [Fault || {_, Fault} <- lists:sort([{rand:uniform(), F} || F <- ?FAULTS])],
    case Total < increments() of
        true -> rounds(Shuffled, World, Total);
        false -> Total
    end;
rounds([Fault | Faults], World, Total) ->
    {Next, Count} = round(Fault, World),
    ct:log("~p: ~b increments", [Fault, Count]),
    rounds(Faults, Next, Total + Count).

overload_loses_and_doubles_nothing(Config) ->
    #{nodes := Nodes} = World = overloaded_cluster(Config, [holt_ct_load:child_spec(2)]),
    wait_until(fun() -> is_map_key(overloaded, load_results(Nodes)) end, ?WAIT_MS),
    Faults =
        case increments() of
            0 -> [deploy];
            _ -> ?FAULTS
        end,
    Play = fun(Fault, Before) ->
        {After, Count} = round(Fault, Before),
        Results = load_results(map_get(nodes, After)),
        ct:log("~p: ~b increments; ~p", [Fault, Count, Results]),
        %% The load runs while its node boots and stops.
        Known = [ok, overloaded, timeout, outcome_unknown, store_error, fenced, not_started],
        Placing = [no_node_available, not_activated],
        ?assertEqual(#{}, maps:without([added, unsure | Known ++ Placing], Results)),
        After
    end,
    lists:foldl(Play, World#{step => 4}, Faults).

%% The database, not the processor, limits the rate.  Each load runs until its queues are steady.
overload_does_not_lower_the_rate_of_success(Config) ->
    #{nodes := [A | _] = Nodes} = overloaded_cluster(Config, [holt_ct_load:child_spec(0)]),
    Successes = fun() -> maps:get(ok, load_results(Nodes), 0) end,
    Rate = fun(Factor) ->
        [ok = call(Node, holt_ct_load, set_factor, [Factor]) || Node <- Nodes],
        timer:sleep(2000),
        {Before, BeganMs} = {Successes(), holt_deadline:new(0)},
        timer:sleep(3000),
        (Successes() - Before) * 1000 div (holt_deadline:new(0) - BeganMs)
    end,
    [Full, Twice, Fourfold] = Rates = lists:map(Rate, [1, 2, 4]),
    [ok = call(Node, holt_ct_load, finish, []) || Node <- Nodes],
    Results = load_results(Nodes),
    ct:log("successful calls a second: ~p~n~p", [Rates, Results]),
    ?assert(Full > 0 andalso min(Twice, Fourfold) > 0.8 * Full, Rates),
    ?assertMatch(#{overloaded := _}, Results),
    {Added, Alarms} = holt_ct_load:stored(proplists:get_value(db, Config)),
    ?assert(Alarms > 0),
    %% A refused increment is not stored.
    #{added := Sure} = Results,
    ?assert(Sure =< Added andalso Added =< Sure + maps:get(unsure, Results, 0), {Added, Results}),
    ?assertEqual(1, call(A, holt_entity, call, [?E, afterwards, {add, n}, ?RETRY])).

%% The copies that hold the token are gone by the time of the heal, so no name conflict shows them.
stale_copy_checks_its_token_after_a_heal(Config) ->
    #{nodes := [A, B, C] = Nodes} = postgres_cluster(Config),
    Ids = [{lamp, N} || N <- lists:seq(1, 20)],
    Set = fun(Value, Options) ->
        fun() -> [ok = holt_entity:call(?E, Id, {set, lamp, Value}, Options) || Id <- Ids] end
    end,
    Stop = fun() -> [ok = holt_entity:stop(?E, Id) || Id <- Ids] end,
    ok = holt_test:partition([C], [A, B]),
    call(A, Set(off, ?RETRY)),
    call(C, Set(on, ?RETRY)),
    call(C, Stop),
    heal(Nodes),
    call(C, Set(off, 50000)),
    call(A, Stop),
    States = call(B, fun() -> [holt_entity:call(?E, Id, get, ?RETRY) || Id <- Ids] end),
    ?assertEqual([#{lamp => off}], lists:usort(States)).

netsplit_loses_changes_without_the_token_check(Config) ->
    #{nodes := Nodes} = World = postgres_cluster(Config),
    [ok = call(Node, holt_ct_postgres, fault, [no_token_check]) || Node <- Nodes],
    ?assertError({miscounted, _}, play_round(netsplit, World)).

map_survives_a_kill_and_a_deploy(_Config) ->
    #{nodes := [A, B, _] = Nodes} = World = cluster([], #{}),
    %% Failover is lazy.
    Ids = lists:seq(1, 100),
    call(B, fun() -> [1 = holt_entity:call(?E, Id, {add, n}, ?RETRY) || Id <- Ids] end),
    Sup = call(B, holt_names, supervisor, [?E]),
    Kept = [Id || {Id, Pid} <- call(B, holt_names, registered, [?E]), node(Pid) =/= A],
    ?assert(length(Kept) < 100),
    ok = holt_test:kill(A),
    Children = fun() -> [element(1, C) || C <- call(B, holt_supervisor, which_children, [Sup])] end,
    wait_until(fun() -> lists:sort(Children()) =:= lists:sort(Kept) end, ?WAIT_MS),
    ok = holt_test:restart(A),
    ready(Nodes),
    {Killed, _} = round(kill, World),
    {#{nodes := [New | _]}, _} = round(holt_ct:extended(deploy, first_step_of_a_deploy), Killed),
    call(New, fun() -> [2 = holt_entity:call(?E, Id, {add, n}, ?RETRY) || Id <- Ids] end).

late_joiner_does_not_take_its_empty_map_for_the_state(_Config) ->
    #{nodes := [A | _], cluster := Cluster} = cluster([], #{store_ms => 1000}),
    Ids = lists:seq(1, 50),
    call(A, fun() -> [1 = holt_entity:call(?E, Id, {add, n}, ?RETRY) || Id <- Ids] end),
    call(A, fun() -> [ok = holt_entity:stop(?E, Id) || Id <- Ids] end),
    New = holt_test:add_node(Cluster, #{connect => false}),
    ?assertEqual(#{}, call(New, holt_entity, call, [?E, alone, get, ?RETRY])),
    Replica = holt_replica:process_name('holt_ct_entity.state'),
    ok = call(New, sys, suspend, [Replica]),
    ok = holt_test:heal(),
    ok = call(New, holt_cluster, await_ready, [?E, #{members => 4, timeout => 50000}]),
    Add = fun() -> [holt_entity:call(?E, Id, {add, n}, 50000) || Id <- Ids] end,
    ?assertEqual([2], lists:usort(call(New, Add))),
    ?assertEqual([], [Id || Id <- Ids, node(call(New, holt_entity, whereis, [?E, Id])) =:= New]),
    ok = call(New, sys, resume, [Replica]),
    Sup = call(A, holt_names, supervisor, [?E]),
    wait_until(fun() -> length(call(A, holt_placement, takers, [Sup])) =:= 4 end, ?WAIT_MS),
    call(A, fun() -> [ok = holt_entity:stop(?E, Id) || Id <- Ids] end),
    ?assertEqual([3], lists:usort(call(New, Add))).

upgraded_entities_avoid_older_nodes(_Config) ->
    #{nodes := [Old | _] = Olds, cluster := Cluster} = cluster([], #{}),
    Add = fun() ->
        [{holt_entity:call(?E, Id, {add, n}, 50000), Id} || Id <- lists:seq(1, 40)]
    end,
    Upgraded = #{children => [holt_entity:child_spec(?E, #{version => 2, settle_ms => 200})]},
    New = holt_test:add_node(Cluster, Upgraded),
    ready([New | Olds]),
    Sup = call(New, holt_names, supervisor, [?E]),
    Weigh = fun(Weight) ->
        [ok = call(Node, holt_cluster, attributes, [?E, #{weight => Weight}]) || Node <- Olds],
        Takers = fun(Node) -> length(call(Node, holt_placement, takers, [Sup])) end,
        wait_until(
            fun() -> lists:usort(lists:map(Takers, [New | Olds])) =:= [1 + 3 * Weight] end, ?WAIT_MS
        )
    end,
    Weigh(0),
    [call(New, holt_entity, stop, [?E, Id]) || {1, Id} <- call(New, Add)],
    Weigh(1),
    ok = holt_test:await_in_sync('holt_ct_entity.state', ?WAIT_MS),
    ?assertEqual([{2, Id} || Id <- lists:seq(1, 40)], call(Old, Add)).

%% The connection stays open for longer than the call waits.
retried_calls_leave_a_frozen_node(_Config) ->
    #{nodes := [A | _] = Nodes} = cluster([], #{}, "600"),
    ?assertEqual(1, call(A, holt_entity, call, [?E, a, {add, n}, ?RETRY])),
    ok = holt_test:await_in_sync('holt_ct_entity.state', ?WAIT_MS),
    [{a, Pid}] = call(A, holt_names, registered, [?E]),
    ok = holt_test:freeze(node(Pid)),
    Add = fun() -> call(hd(Nodes -- [node(Pid)]), holt_entity, call, [?E, a, {add, n}, ?RETRY]) end,
    ?assertEqual([2, 3, 4], [Add() || _ <- [2, 3, 4]]),
    %% The first attempt is still in the socket, and must not bring the old state back.
    ok = holt_test:thaw(node(Pid)),
    ready(Nodes),
    wait_until(fun() -> not call(node(Pid), erlang, is_process_alive, [Pid]) end, ?WAIT_MS),
    ok = holt_test:await_in_sync('holt_ct_entity.state', ?WAIT_MS),
    ok = call(A, holt_entity, stop, [?E, a]),
    ?assertEqual(5, Add()).

minority_runs_no_entities_with_a_quorum(_Config) ->
    #{nodes := [A, B, C]} = cluster([], #{distribution => {static_quorum, 2}}),
    Add = fun(Options) -> fun() -> catch holt_entity:call(?E, a, {add, n}, Options) end end,
    ?assertEqual(1, call(A, Add(?RETRY))),
    ok = holt_test:await_in_sync('holt_ct_entity.state', ?WAIT_MS),
    ok = holt_test:partition([A], [B, C]),
    wait_until(fun() -> call(A, holt_names, registered, [?E]) =:= [] end, ?WAIT_MS),
    Refused = fun() -> [x || {'EXIT', {no_node_available, _}} <- [call(A, Add(200))]] =/= [] end,
    wait_until(Refused, ?WAIT_MS),
    ?assertEqual(2, call(B, Add(?RETRY))).

%%--------------------------------------------------------------------
%% One fault under load

round(Fault, World) ->
    try
        play_round(Fault, World)
    catch
        error:{miscounted, _} = Finding -> holt_ct_watch:violation(Finding)
    end.

play_round(Fault, #{nodes := Nodes} = World) ->
    Ids = [{Fault, erlang:unique_integer(), os:system_time(), N} || N <- lists:seq(1, 12)],
    [ok = call(Node, ?MODULE, start_clients, [Ids]) || Node <- Nodes],
    progress(Nodes, maps:get(step, World, 20 + increments() div 150)),
    {#{nodes := [Reader | _]} = Next, Earlier} = inject(Fault, World#{ids => Ids}),
    Running = [Node || Node <- map_get(nodes, Next), call(Node, ?MODULE, counts, []) =/= none],
    progress(Running, step(World)),
    Counts = Earlier ++ lists:append([stop_clients(Node) || Node <- Running]),
    Confirm = maps:put(confirm, true, ?RETRY),
    Get = fun() -> [{Id, holt_entity:call(?E, Id, get, Confirm)} || Id <- Ids] end,
    States = maps:from_list(call(Reader, Get)),
    [
        error({miscounted, #{fault => Fault, acknowledged => Entry, stored => Stored}})
     || {{Client, Id}, Count} = Entry <- Counts,
        Stored <- [maps:get(Client, map_get(Id, States), 0)],
        Stored =/= Count
    ],
    {Next, lists:sum([Count || {_, Count} <- Counts])}.

%% Returns the world, and the counts of the clients that it has stopped.
inject(kill, #{nodes := [A | Others] = Nodes} = World) ->
    ok = holt_test:kill(A),
    progress(Others, step(World)),
    ok = holt_test:restart(A),
    ready(Nodes),
    {World#{nodes := Others ++ [A]}, []};
inject(freeze, #{nodes := [A | Others] = Nodes} = World) ->
    ok = holt_test:freeze(A),
    IsLost = fun() -> not lists:member(A, call(hd(Others), erlang, nodes, [])) end,
    wait_until(IsLost, ?WAIT_MS),
    progress(Others, step(World)),
    heal(Nodes),
    {World, []};
inject(netsplit, #{nodes := [A | Others] = Nodes} = World) ->
    ok = holt_test:partition([A], Others),
    progress(Nodes, 5 * step(World)),
    %% The sides may have failed over one after the other.  Now each writes after the other has.
    progress(Nodes, 2 * step(World)),
    heal(Nodes),
    {World, []};
inject(partial_netsplit, #{nodes := [A, B, C] = Nodes} = World) ->
    ok = holt_test:cut(A, B),
    progress([C], 5 * step(World)),
    heal(Nodes),
    {World, []};
inject(database_cut, #{nodes := [A, B, _], ids := Ids} = World) ->
    ok = call(A, holt_ct_postgres, fault, [cut]),
    Fails = fun(Id) ->
        Result = call(B, fun() -> catch holt_entity:call(?E, {Ids, Id}, get) end),
        [x || {'EXIT', {{store_error, timeout}, _}} <- [Result]] =/= []
    end,
    ?assert(lists:any(Fails, lists:seq(1, 100))),
    ok = call(A, holt_ct_postgres, fault, [none]),
    {World, []};
inject(database_restart, #{db := Db} = World) ->
    ok = holt_ct_postgres:crash(Db),
    ok = holt_ct_postgres:recover(Db),
    {World, []};
inject(lost_replies, #{nodes := Nodes} = World) ->
    [ok = call(Node, holt_ct_postgres, fault, [{lose_reply, 10}]) || Node <- Nodes],
    progress(Nodes, 5 * step(World)),
    [ok = call(Node, holt_ct_postgres, fault, [none]) || Node <- Nodes],
    {World, []};
inject(deploy, #{nodes := Nodes} = World) ->
    replace(Nodes, World);
inject(first_step_of_a_deploy, #{nodes := [First | _]} = World) ->
    replace([First], World);
inject(full_restart, #{nodes := [A | _] = Nodes, ids := Ids} = World) ->
    Counts = lists:append([stop_clients(Node) || Node <- Nodes]),
    ok = call(A, holt_entity, call, [?E, Ids, {alarm, 1000}, ?RETRY]),
    [ok = holt_test:kill(Node) || Node <- Nodes],
    [ok = holt_test:restart(Node) || Node <- Nodes],
    ready(Nodes),
    %% A background load keeps setting alarms of its own.
    Pending = <<
        "SELECT count(*) FROM holt_store WHERE due_ms IS NOT NULL AND position($1 IN key) = 0"
    >>,
    Count = fun() -> holt_ct_postgres:sql(map_get(db, World), Pending, [<<"load">>]) end,
    HasFired = fun() -> Count() =:= {ok, [[0]]} end,
    wait_until(HasFired, ?WAIT_MS),
    ?assertEqual(#{alarm => 1}, call(A, holt_entity, call, [?E, Ids, get, ?RETRY])),
    {World, Counts}.

replace(Olds, #{nodes := Before, ids := Ids, cluster := Cluster} = World) ->
    Replace = fun(Old, {Nodes, Counts}) ->
        New = holt_test:add_node(Cluster),
        ready([New | Nodes]),
        ok = call(New, ?MODULE, start_clients, [Ids]),
        Stopped = stop_clients(Old),
        ok = holt_test:shutdown(Old),
        {[New | Nodes -- [Old]], Stopped ++ Counts}
    end,
    {After, Counts} = lists:foldl(Replace, {Before, []}, Olds),
    {World#{nodes := After}, Counts}.

heal(Nodes) ->
    ok = holt_test:heal(),
    ready(Nodes).

%%--------------------------------------------------------------------
%% Clients

start_clients(Ids) ->
    Caller = self(),
    Owner = spawn(fun() ->
        ?MODULE = ets:new(?MODULE, [named_table, public]),
        Clients = [spawn_monitor(fun() -> client({node(), self()}, Ids) end) || _ <- [1, 2, 3, 4]],
        register(?MODULE, self()),
        Caller ! {self(), started},
        From =
            receive
                {stop, Pid} -> Pid
            end,
        [Client ! stop || {Client, _} <- Clients],
        Exits = [
            receive
                {'DOWN', Ref, _, _, Reason} -> Reason
            end
         || {_, Ref} <- Clients
        ],
        Counts = ets:tab2list(?MODULE),
        ets:delete(?MODULE),
        unregister(?MODULE),
        From ! {self(), Exits, Counts}
    end),
    receive
        {Owner, started} -> ok
    end.

%% Now and then it passivates an entity, sets its alarm or writes what it has already.  The other
%% clients' calls race that.
client(Name, Ids) ->
    Turn = erlang:unique_integer([positive, monotonic]),
    Id = lists:nth(1 + erlang:phash2(Turn, length(Ids)), Ids),
    Client = erlang:phash2(Name, 1 bsl 32),
    Expected = lists:sum([Count || {_, Count} <- ets:lookup(?MODULE, {Client, Id})]) + 1,
    Found = (catch holt_entity:call(?E, Id, {add, Client}, ?RETRY)),
    Found =:= Expected orelse
        ets:insert(?MODULE, {wrong, #{id => Id, expected => Expected, found => Found}}) andalso
            exit(normal),
    ets:insert(?MODULE, {{Client, Id}, Expected}),
    case erlang:phash2({extra, Turn}, 100) of
        0 -> catch holt_entity:stop(?E, Id);
        1 -> catch holt_entity:call(?E, Id, {alarm, 20}, ?RETRY);
        N when N < 6 -> catch holt_entity:call(?E, Id, {set, flag, on}, ?RETRY);
        _ -> ok
    end,
    receive
        stop -> ok
    after 0 -> client(Name, Ids)
    end.

counts() ->
    hd([ets:tab2list(?MODULE) || ets:whereis(?MODULE) =/= undefined] ++ [none]).

stop_clients(Node) ->
    {Exits, Counts} = call(Node, fun() ->
        Owner = whereis(?MODULE),
        Owner ! {stop, self()},
        receive
            {Owner, Reasons, All} -> {Reasons, All}
        end
    end),
    ?assertEqual([normal], lists:usort(Exits)),
    checked(Counts).

checked(Counts) ->
    [error({miscounted, Wrong}) || {wrong, Wrong} <- Counts],
    Counts.

step(World) ->
    maps:get(step, World, 20).

%% Waits until the clients of each node have made so many more increments.
progress(Nodes, More) ->
    Total = fun(Node) -> lists:sum([N || {_, N} <- checked(call(Node, ?MODULE, counts, []))]) end,
    Goals = [{Node, Total(Node) + More} || Node <- Nodes],
    Reached = fun(Node, Goal) -> timer:sleep(20) =:= ok andalso Total(Node) >= Goal end,
    [wait_until(fun() -> Reached(Node, Goal) end, 2 * ?WAIT_MS) || {Node, Goal} <- Goals].

%%--------------------------------------------------------------------

overloaded_cluster(Config, Load) ->
    Db = proplists:get_value(db, Config),
    ok = holt_ct_load:slow_down(Db),
    Options = #{store => holt_ct_postgres:store(#{}), store_concurrency => 1, poll_ms => 200},
    (cluster([holt_ct_postgres:pool(Db) | Load], Options))#{db => Db}.

load_results(Nodes) ->
    Add = fun(_Result, One, Other) -> One + Other end,
    Merge = fun(Node, Sum) -> maps:merge_with(Add, call(Node, holt_ct_load, results, []), Sum) end,
    lists:foldl(Merge, #{}, Nodes).

postgres_cluster(Config) ->
    Db = proplists:get_value(db, Config),
    Options = #{store => holt_ct_postgres:store(#{}), store_ms => 1500, poll_ms => 200},
    (cluster([holt_ct_postgres:pool(Db)], Options))#{db => Db}.

cluster(Before, Options) ->
    cluster(Before, Options, "4").

cluster(Before, Options, TickSeconds) ->
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(3, #{
            children => Before ++ [holt_entity:child_spec(?E, Options#{settle_ms => 200})],
            env => [{holt, [{default, false}]}],
            args => ["-kernel", "net_ticktime", TickSeconds, "-kernel", "logger_level", "none"]
        }),
    ready(Nodes),
    #{nodes => Nodes, cluster => Cluster}.

ready(Nodes) ->
    Options = #{members => length(Nodes), timeout => 50000},
    [ok = call(Node, holt_entity, await_ready, [?E, Options]) || Node <- Nodes].

increments() ->
    list_to_integer(os:getenv("INCREMENTS", "0")).
