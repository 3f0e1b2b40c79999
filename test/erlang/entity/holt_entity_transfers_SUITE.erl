%% SPDX-License-Identifier: Apache-2.0
%% @doc Accounts on three real nodes pay each other by stored casts, through faults.
%%
%% The first round has three of the faults, since holt_sim plays them all.  `TRANSFERS=200000' goes
%% on with every fault, in an order drawn from `SEED', until so many transfers were made.
-module(holt_entity_transfers_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/2]).
-import(holt_ct_account, [progress/2]).
-import(holt_test, [call/4]).

-define(A, holt_ct_account).
-define(WAIT_MS, 90000).
-define(FAULTS, [kill, freeze, netsplit, lost_replies, database_restart, deploy, full_restart]).

suite() ->
    [{timetrap, {minutes, 10 + goal() div 10000}}].

all() ->
    [each_transfer_arrives_once] ++
        holt_ct:extended([
            casts_before_the_save_are_found_out,
            map_survives_a_kill_and_a_deploy,
            sqlite_survives_kills_a_netsplit_and_a_deploy
        ]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

init_per_testcase(_Case, Config) ->
    ok = holt_ct_load:reset(proplists:get_value(db, Config)),
    Config.

each_transfer_arrives_once(Config) ->
    rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Faults = holt_ct:extended([kill, freeze, deploy], [kill]),
    Transfers = rounds(Faults, postgres_cluster(stored, Config)),
    io:format(user, "~b transfers arrived once and in order~n", [Transfers]).

rounds(Faults, World) ->
    #{nodes := Nodes} = Next = lists:foldl(fun play/2, World, Faults),
    Transfers = assert_exact(settle(Next)),
    case Transfers < goal() of
        true ->
            [ok = call(Node, ?A, pause, [false]) || Node <- Nodes],
            rounds([F || {_, F} <- lists:sort([{rand:uniform(), F} || F <- ?FAULTS])], Next);
        false ->
            Transfers
    end.

%% Every copy is fenced, so the handlers of its next save run again.
casts_before_the_save_are_found_out(Config) ->
    #{nodes := [A | _] = Nodes, db := Db} = postgres_cluster(before_the_save, Config),
    progress(Nodes, 100),
    {ok, _} = holt_ct_postgres:sql(Db, <<"UPDATE holt_store SET token = DEFAULT">>),
    progress(Nodes, 100),
    [ok = call(Node, ?A, pause, [true]) || Node <- Nodes],
    wait_until(fun() -> map_get(total, call(A, ?A, audit, [])) > 0 end, ?WAIT_MS).

map_survives_a_kill_and_a_deploy(_Config) ->
    survives([kill, deploy], #{}).

sqlite_survives_kills_a_netsplit_and_a_deploy(Config) ->
    Store = holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
    survives([kill, netsplit, deploy, full_restart], #{store => Store}).

survives(Faults, Options) ->
    #{nodes := [A | _] = Nodes} = lists:foldl(fun play/2, cluster(stored, [], Options), Faults),
    [ok = call(Node, ?A, pause, [true]) || Node <- Nodes],
    #{store := Store} = call(A, holt_entity_config, find, [?A]),
    Due = fun() -> call(A, holt_entity_store, call, [Store, due, [1 bsl 60, {-1, <<>>}, 1]]) end,
    wait_until(fun() -> Due() =:= {ok, []} end, ?WAIT_MS),
    assert_exact(call(A, ?A, audit, [])).

assert_exact(#{transfers := Transfers} = Audit) ->
    case maps:remove(transfers, Audit) =:= #{total => 0, disorder => 0, wrong => []} of
        true -> ?assert(Transfers > 0);
        false -> holt_ct_watch:violation({miscounted, Audit})
    end,
    Transfers.

%% No account is called until every cast has left its row, so the pollers have to do their part.
settle(#{nodes := [A | _] = Nodes, db := Db}) ->
    [ok = call(Node, ?A, pause, [true]) || Node <- Nodes],
    Due = <<"SELECT count(*) FROM holt_store WHERE due_ms IS NOT NULL">>,
    wait_until(fun() -> holt_ct_postgres:sql(Db, Due) =:= {ok, [[0]]} end, ?WAIT_MS),
    call(A, ?A, audit, []).

%%--------------------------------------------------------------------
%% Faults

play(Fault, #{nodes := Nodes} = World) ->
    ct:log("~p", [Fault]),
    progress(Nodes, 100 + goal() div 200),
    inject(Fault, World).

inject(kill, #{nodes := [A | Others] = Nodes} = World) ->
    ok = holt_test:kill(A),
    progress(Others, 100),
    ok = holt_test:restart(A),
    ready(Nodes),
    World#{nodes := Others ++ [A]};
inject(freeze, #{nodes := [A | Others] = Nodes} = World) ->
    ok = holt_test:freeze(A),
    wait_until(fun() -> not lists:member(A, call(hd(Others), erlang, nodes, [])) end, ?WAIT_MS),
    progress(Others, 500),
    heal(Nodes),
    World;
inject(netsplit, #{nodes := [A | Others] = Nodes} = World) ->
    ok = holt_test:partition([A], Others),
    progress(Nodes, 200),
    heal(Nodes),
    World;
inject(lost_replies, #{nodes := Nodes} = World) ->
    [ok = call(Node, holt_ct_postgres, fault, [{lose_reply, 20}]) || Node <- Nodes],
    progress(Nodes, 200),
    [ok = call(Node, holt_ct_postgres, fault, [none]) || Node <- Nodes],
    World;
inject(database_restart, #{nodes := Nodes, db := Db} = World) ->
    ok = holt_ct_postgres:crash(Db),
    ok = holt_ct_postgres:recover(Db),
    progress(Nodes, 100),
    World;
inject(deploy, #{nodes := Olds, cluster := Cluster} = World) ->
    Replace = fun(Old, Nodes) ->
        New = holt_test:add_node(Cluster),
        ready([New | Nodes]),
        ok = holt_test:shutdown(Old),
        [New | Nodes -- [Old]]
    end,
    World#{nodes := lists:foldl(Replace, Olds, Olds)};
inject(full_restart, #{nodes := Nodes} = World) ->
    [ok = holt_test:kill(Node) || Node <- Nodes],
    [ok = holt_test:restart(Node) || Node <- Nodes],
    ready(Nodes),
    World.

heal(Nodes) ->
    ok = holt_test:heal(),
    ready(Nodes).

%%--------------------------------------------------------------------

postgres_cluster(How, Config) ->
    Db = proplists:get_value(db, Config),
    Options = #{store => holt_ct_postgres:store(#{}), store_ms => 1500},
    (cluster(How, [holt_ct_postgres:pool(Db)], Options))#{db => Db}.

cluster(How, Before, Options) ->
    Type = holt_entity:child_spec(?A, Options#{settle_ms => 200, poll_ms => 200}),
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(3, #{
            children => Before ++ [Type, ?A:tellers(How)],
            env => [{holt, [{default, false}]}],
            args => ["-kernel", "net_ticktime", "4", "-kernel", "logger_level", "none"]
        }),
    ready(Nodes),
    #{nodes => Nodes, cluster => Cluster}.

%% A node's tellers begin when it has joined, as its load would.
ready(Nodes) ->
    Options = #{members => length(Nodes), timeout => 50000},
    [ok = call(Node, holt_entity, await_ready, [?A, Options]) || Node <- Nodes],
    [ok = call(Node, ?A, pause, [false]) || Node <- Nodes].

goal() ->
    list_to_integer(os:getenv("TRANSFERS", "0")).
