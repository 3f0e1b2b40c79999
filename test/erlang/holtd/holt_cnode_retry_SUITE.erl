%% SPDX-License-Identifier: Apache-2.0
%% @doc C programs whose requests to entities outlast the loss of nodes, also of their relay.
-module(holt_cnode_retry_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/2]).
-import(holt_test, [call/4]).
-import(holt_ct_program, [run/5, run/6, post/6, result/1, expect/3]).

-define(E, holt_ct_entity).
-define(WAIT_MS, 50000).

all() ->
    [counts_exactly_through_a_deploy_and_kills] ++
        holt_ct:extended([
            counts_exactly_on_postgres,
            a_stored_change_outlasts_its_relay,
            leaves_a_frozen_relay,
            failures_have_a_code,
            confirm_asks_the_store
        ]).

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(?E, Config)).
end_per_suite(_Config) -> ok.

counts_exactly_through_a_deploy_and_kills(Config) ->
    with_cluster([], #{}, Config, fun count_through_faults/1).

counts_exactly_on_postgres(Config) ->
    with_postgres(Config, fun count_through_faults/1).

%% Each program has its own count in an entity that it shares with another.  Half of them have made
%% an ordinary cast before.
count_through_faults(#{nodes := Nodes, path := Path} = World) ->
    Counters = [
        begin
            {C, _} = holt_ct_program:attach(Path),
            [{ok, _, _} = run(C, cast, ?E, pin, {add, N}) || N > 4],
            Function = element(1 + N rem 2, {count_calls, count_casts}),
            post(C, Function, ?E, N div 2, {add, N}, ?WAIT_MS),
            #{program => C, id => N div 2, key => N}
        end
     || N <- lists:seq(1, 8)
    ],
    Replace = fun(Stop, Node, Before) ->
        Joined = add_node(World, Before),
        await_progress(Joined, Counters),
        ok = holt_test:Stop(Node),
        await_progress(Joined -- [Node], Counters),
        Joined -- [Node]
    end,
    Old = holt_ct:extended(Nodes, [hd(Nodes)]),
    Deployed = lists:foldl(fun(Node, Now) -> Replace(shutdown, Node, Now) end, Nodes, Old),
    %% The node of an entity is also the relay of the programs that follow it.
    #{id := Id} = hd(Counters),
    Kill = fun(_, [Any | _] = Now) ->
        wait_until(fun() -> is_pid(call(Any, holt_entity, whereis, [?E, Id])) end, ?WAIT_MS),
        Home = node(call(Any, holt_entity, whereis, [?E, Id])),
        wait_until(fun() -> call(Home, holt_ct_program, trips, []) =/= [] end, ?WAIT_MS),
        Replace(kill, Home, Now)
    end,
    [Last | _] = lists:foldl(Kill, Deployed, holt_ct:extended([1, 2, 3], [1])),
    [post(C, set_timeout, null, null, null, ?WAIT_MS) || #{program := C} <- Counters],
    Totals = [
        begin
            {ok, Reply, Count} = result(C),
            {ok, _, _} = result(C),
            ?assert(Reply =:= none orelse Reply =:= Count, {Reply, Count}),
            ?assertEqual(Count, count(Last, Counter)),
            holt_ct_program:stop(C),
            Count
        end
     || #{program := C} = Counter <- Counters
    ],
    ct:log("increments: ~p", [Totals]).

%% The relay has the entity's reply, and dies before it has passed that on.
a_stored_change_outlasts_its_relay(Config) ->
    with_cluster([], #{}, Config, fun(#{nodes := Nodes, path := Path} = World) ->
        Play = fun({Function, Check}, Before) ->
            #{program := C, relay := Relay, id := Id, home := Home} =
                hold_a_request(Function, Path, Before),
            %% A later write would remove a receipt that the relay had returned.
            1 = call(Home, holt_entity, call, [?E, Id, {add, other}]),
            ok = holt_test:kill(Relay),
            Check(result(C)),
            ?assertMatch({ok, #{n := 1}, _}, run(C, call_retry, ?E, Id, get)),
            holt_ct_program:stop(C),
            add_node(World, Before -- [Relay])
        end,
        lists:foldl(Play, Nodes, [
            {call_retry, fun(Result) -> ?assertMatch({ok, 1, _}, Result) end},
            {cast_confirmed, fun(Result) -> ?assertMatch({ok, _, _}, Result) end},
            {call_entity, fun(Result) -> expect(outcome_unknown, "relay on .* lost", Result) end}
        ])
    end).

%% The connection to the frozen node stays open for longer than the call's timeout.
leaves_a_frozen_relay(Config) ->
    with_cluster([], #{}, Config, fun(#{nodes := Nodes, path := Path}) ->
        #{program := C, relay := Relay, id := Id, suspender := Suspender} =
            hold_a_request(call_retry, Path, Nodes),
        ok = holt_test:freeze(Relay),
        ?assertMatch({ok, 1, _}, result(C)),
        ok = holt_test:thaw(Relay),
        true = call(Relay, erlang, exit, [Suspender, kill]),
        ?assertMatch({ok, 2, _}, run(C, call_retry, ?E, Id, {add, n})),
        holt_ct_program:stop(C)
    end).

failures_have_a_code(Config) ->
    with_cluster([], #{}, Config, fun(#{nodes := [A | _] = Nodes, path := Path}) ->
        {C, Self} = holt_ct_program:attach(Path),
        Refused = {init_stopped, no_such_account},
        ?assertMatch({exited, _, Refused}, run(C, call_retry, ?E, refused, get)),
        expect(exited, "has failed: init_stopped", run(C, cast_confirmed, ?E, refused, {add, n})),
        ?assertMatch({exited, _, {crashed, _}}, run(C, call_retry, ?E, 1, unknown)),
        ?assertMatch({ok, _, _}, run(C, cast_confirmed, ?E, 1, unknown)),
        expect(badarg, "not a valid entity id", run(C, call_retry, ?E, Self, get)),
        expect(badarg, "flags is 0x4", run(C, call_bad_flag, ?E, 1, get)),
        expect(badarg, "type is", run(C, call_retry, null, 1, get)),
        expect(badarg, "without entities", run(C, call_retry, plain, 1, get)),

        %% A call waits behind the program's casts, and receipts do not pile up in the row.
        [{ok, _, _} = run(C, cast, ?E, 2, {add, n}) || _ <- lists:seq(1, 50)],
        ?assertMatch({ok, 51, _}, run(C, call_retry, ?E, 2, {add, n}, -1)),
        Bytes = fun() ->
            {ok, _, _} = run(C, call_entity, ?E, 2, {add, other}),
            erlang:external_size(call(A, holt_crdt, to_list, ['holt_ct_entity.state']))
        end,
        Before = Bytes(),
        Functions = lists:append(lists:duplicate(100, [call_retry, cast_confirmed])),
        [{ok, _, _} = run(C, Function, ?E, 2, {add, n}) || Function <- Functions],
        wait_until(fun() -> Bytes() < Before + 500 end, ?WAIT_MS),

        %% An entity skips a call that has timed out in its mailbox.
        Entity = call(A, holt_entity, whereis, [?E, 2]),
        ok = call(A, sys, suspend, [Entity]),
        ?assertMatch({timeout, _, _}, run(C, call_retry, ?E, 2, {add, n}, 200)),
        ok = call(A, sys, resume, [Entity]),
        ?assertMatch({ok, #{n := 251}, _}, run(C, call_confirm, ?E, 2, get)),

        [ok = call(Node, supervisor, terminate_child, [holt_sup, holt_relay]) || Node <- Nodes],
        IsRefused = fun() -> element(1, run(C, call_retry, ?E, 2, get, 200)) =:= not_ready end,
        wait_until(IsRefused, ?WAIT_MS),
        post(C, call_retry, ?E, 2, {add, n}, ?WAIT_MS),
        {ok, _} = call(A, supervisor, restart_child, [holt_sup, holt_relay]),
        ?assertMatch({ok, 252, _}, result(C)),
        holt_ct_program:stop(C)
    end).

confirm_asks_the_store(Config) ->
    with_postgres(Config, fun(#{path := Path, nodes := Nodes}) ->
        {C, _} = holt_ct_program:attach(Path),
        ?assertMatch({ok, 1, _}, run(C, call_retry, ?E, 1, {add, n})),
        ?assertMatch({ok, #{n := 1}, _}, run(C, call_confirm, ?E, 1, get)),
        Fault = fun(How) -> [ok = call(Node, holt_ct_postgres, fault, [How]) || Node <- Nodes] end,
        Fault(cut),
        ?assertMatch({ok, #{n := 1}, _}, run(C, call_entity, ?E, 1, get)),
        ?assertMatch({exited, _, {store_error, _}}, run(C, call_confirm, ?E, 1, get)),
        Fault(none),
        holt_ct_program:stop(C)
    end).

%%--------------------------------------------------------------------
%% Helpers

with_postgres(Config, Fun) ->
    Db = holt_ct_postgres:start(),
    try
        ok = holt_ct_load:reset(Db),
        Options = #{store => holt_ct_postgres:store(#{}), store_ms => 1500},
        with_cluster([holt_ct_postgres:pool(Db)], Options, Config, Fun)
    after
        holt_ct_postgres:stop(Db)
    end.

with_cluster(Before, Options, Config, Fun) ->
    Plain = holt_registry:child_spec(#{name => plain}),
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(3, #{
            children => Before ++ [Plain, holt_entity:child_spec(?E, Options#{settle_ms => 200})],
            env => [{holt, [{default, false}]}],
            args => ["-kernel", "logger_level", "none"],
            cookie => holt_ct
        }),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon(Config, Path, Nodes, ["--no-vote", "--instance=plain"]),
    World = #{nodes => Nodes, cluster => Cluster, daemon => Daemon, path => Path},
    await_ready(World, Nodes),
    Fun(World),
    holt_daemon:stop(Daemon),
    holt_test:stop(Cluster).

add_node(#{cluster := Cluster} = World, Nodes) ->
    await_ready(World, Nodes ++ [holt_test:add_node(Cluster)]).

await_ready(#{daemon := Daemon}, Nodes) ->
    _ = holt_ct_daemon:members(Nodes, ?E, [Daemon]),
    Options = #{members => length(Nodes), timeout => ?WAIT_MS},
    [ok = call(Node, holt_entity, await_ready, [?E, Options]) || Node <- Nodes],
    Nodes.

count(Node, #{id := Id, key := Key}) ->
    Options = #{retry => true, timeout => ?WAIT_MS},
    maps:get(Key, call(Node, holt_entity, call, [?E, Id, get, Options]), 0).

%% A program sends its result early only if it has failed or miscounted.
await_progress([Node | _], Counters) ->
    [
        wait_until(
            fun() ->
                receive
                    {C, {data, Packet}} -> exit({stopped_counting, binary_to_term(Packet)})
                after 0 -> count(Node, Counter) >= Before + 3
                end
            end,
            ?WAIT_MS
        )
     || {#{program := C} = Counter, Before} <- [{Each, count(Node, Each)} || Each <- Counters]
    ].

%% Has a new program add to an entity whose node lacks a relay for the moment.  The process that
%% makes the call on another node is then suspended while the entity stores the change.
hold_a_request(Function, Path, [Any | _] = Nodes) ->
    {C, _} = holt_ct_program:attach(Path),
    {Id, Entity} = entity_beside(Any, {Function, 1}),
    Home = node(Entity),
    ok = call(Home, supervisor, terminate_child, [holt_sup, holt_relay]),
    ok = call(Home, sys, suspend, [Entity]),
    post(C, Function, ?E, Id, {add, n}, ?WAIT_MS),
    holt_ct:await(Home, fun() ->
        lists:keymember('$gen_call', 1, element(2, process_info(Entity, messages)))
    end),
    {ok, _} = call(Home, supervisor, restart_child, [holt_sup, holt_relay]),
    [Caller] = lists:append([call(Node, holt_ct_program, callers, []) || Node <- Nodes]),
    Relay = node(Caller),
    Suspender = call(Relay, holt_ct, start, []),
    true = call(Relay, holt_ct, do, [Suspender, fun() -> erlang:suspend_process(Caller) end]),
    ok = call(Home, sys, resume, [Entity]),
    holt_ct:await(Relay, fun() ->
        {messages, Messages} = process_info(Caller, messages),
        [Reply || {[alias | _], Reply} <- Messages] =/= []
    end),
    #{program => C, relay => Relay, id => Id, home => Home, suspender => Suspender}.

entity_beside(Relay, {Name, Number} = Id) ->
    #{} = call(Relay, holt_entity, call, [?E, Id, get]),
    case call(Relay, holt_entity, whereis, [?E, Id]) of
        Entity when node(Entity) =/= Relay -> {Id, Entity};
        _ -> entity_beside(Relay, {Name, Number + 1})
    end.
