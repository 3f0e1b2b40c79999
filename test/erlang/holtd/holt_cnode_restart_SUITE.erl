%% SPDX-License-Identifier: Apache-2.0
%% @doc The casts of C programs through a graceful restart of all nodes, or a lost connection.
%%
%% This module is an entity type and a singleton.  Both log their casts.
-module(holt_cnode_restart_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4]).
-import(holt_ct_program, [run/4, run/5, run/6, next/1]).

-define(TYPE, ?MODULE).
-define(WAIT_MS, 50000).

suite() -> [{timetrap, {minutes, 5}}].

all() ->
    Extended = [a_backlog_outlasts_the_only_node, a_backlog_outlasts_all_nodes],
    [casts_outlast_the_only_node, requests_wait_for_a_lost_connection] ++
        holt_ct:extended(Extended).

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(?TYPE, Config)).
end_per_suite(_Config) -> ok.

%% The casts come while their targets are in `terminate/2'.  The node queues the first one to each
%% entity and refuses the others, and its goodbye comes before its disconnection.
casts_outlast_the_only_node(Config) ->
    Marker = filename:join(proplists:get_value(priv_dir, Config), "has_booted"),
    Singleton = #{id => one, start => {?MODULE, at_first_boot, [Marker]}, shutdown => infinity},
    #{nodes := [Node], path := Path} = World = start(1, [Singleton], Config),
    [C, Closing] = [attach(Path) || _ <- "12"],
    cast(C, ?TYPE, line, lists:seq(1, 10)),
    ?assertMatch({ok, [_ | _], _}, run(C, call, ?TYPE, line, log)),
    ?assertMatch({ok, [], _}, run(C, call, 'Holt', one, log)),

    ok = call(Node, persistent_term, put, [?MODULE, holds_terminate]),
    {_, Stop} = spawn_monitor(holt_test, shutdown, [Node]),
    during_terminate(Node, singleton, fun() -> cast(C, 'Holt', one, lists:seq(1, 50)) end),
    during_terminate(Node, entity, fun() ->
        cast(C, ?TYPE, line, lists:seq(11, 60)),
        cast(Closing, ?TYPE, passive, [1]),
        holt_ct_program:stop(Closing)
    end),
    receive
        {'DOWN', Stop, process, _, Reason} -> ?assertEqual(normal, Reason)
    end,
    assert_refused(C, ?TYPE, line),
    assert_refused(C, 'Holt', one),

    ok = holt_test:restart(Node),
    await_members(World),
    await_log(C, ?TYPE, line, lists:seq(1, 60)),
    await_log(C, ?TYPE, passive, [1]),

    %% The node's tree has yet to start the singleton.
    assert_refused(C, 'Holt', one),
    true = holt_test:call(Node, fun() -> unlink(element(2, start_singleton())) end),
    await_log(C, 'Holt', one, lists:seq(1, 50)),
    stop(C, World).

%% The entity hangs in a cast until its node's stop kills it, so the outcome of that one is unknown.
%% The others take several parcels.
a_backlog_outlasts_the_only_node(Config) ->
    ?assertEqual(lists:seq(1, 50), backlog_after_restart(1, Config)).

%% Neither node may leave the casts to the other.  Each may give a part back, in either order.
a_backlog_outlasts_all_nodes(Config) ->
    ?assertEqual(lists:seq(1, 50), lists:sort(backlog_after_restart(2, Config))).

backlog_after_restart(Count, Config) ->
    #{nodes := Nodes, path := Path} = World = start(Count, [], Config),
    C = attach(Path),
    %% If the daemon learned the entity's node among the casts, it would change its relay, and for
    %% that wait for the cast that hangs.
    [] = log(C, ?TYPE, line),
    holt_ct:wait_until(fun() -> element(1, run(C, whereis, ?TYPE, line)) =:= ok end, ?WAIT_MS),
    [ok = call(Node, persistent_term, put, [?MODULE, holds_casts]) || Node <- Nodes],
    cast(C, ?TYPE, line, [{N, <<0:100000/unit:8>>} || N <- lists:seq(1, 50)]),
    ok = holt_test:shutdown(Nodes),
    assert_refused(C, ?TYPE, line),
    ok = holt_test:restart(hd(Nodes)),
    await_members(World#{nodes := [hd(Nodes)]}),
    Log = log(C, ?TYPE, line),
    stop(C, World),
    Log.

%% A wait for the daemon's `probe_ms' would outlast the test.
requests_wait_for_a_lost_connection(Config) ->
    World = start(1, [], ["--option=probe_ms=600000"], Config),
    #{nodes := [Node], path := Path, daemon := Daemon} = World,
    [C, Reader] = [attach(Path) || _ <- "12"],
    Start = {gen_server, start_link, [?MODULE, named, []]},
    {ok, Pid} = call(Node, holt, register, [line, Start, []]),
    Whereis = fun() -> run(Reader, whereis, 'Holt', line, null) end,
    holt_ct:wait_until(fun() -> element(1, Whereis()) =:= ok end, ?WAIT_MS),

    %% The node accepts no connection meanwhile.
    ok = call(Node, sys, suspend, [net_kernel]),
    Sockets = call(Node, erlang, system_info, [dist_ctrl]),
    Socket = proplists:get_value(holt_test_daemon:node_of(Daemon), Sockets),
    true = call(Node, erlang, port_close, [Socket]),
    _ = holt_daemon:await_line("holt_default on .* left", Daemon),
    {ok, _, Call} = run(C, call_async, 'Holt', line, log),
    ?assertMatch({ok, Pid, _}, Whereis()),
    ok = call(Node, sys, resume, [net_kernel]),
    ?assertEqual({reply, Call, []}, next(C)),

    ok = holt_test:kill(Node),
    holt_ct:wait_until(fun() -> element(1, Whereis()) =:= not_found end, ?WAIT_MS),
    holt_ct_program:stop(Reader),
    stop(C, World).

%%--------------------------------------------------------------------

start(Count, Children, Config) ->
    start(Count, Children, [], Config).

start(Count, Children, Flags, Config) ->
    Store = holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
    Type = holt_entity:child_spec(?TYPE, #{store => Store, settle_ms => 100}),
    Driver = filelib:wildcard("/usr/lib/erlang/lib/p1_sqlite3*/ebin"),
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(Count, #{
            children => [Type | Children],
            env => [{holt, [{default, #{settle_ms => 100}}]}],
            args => ["-pz" | Driver],
            cookie => holt_ct
        }),
    Path = holt_ct_program:socket_path(),
    AllFlags = ["--no-vote", "--instance=Holt" | Flags],
    Daemon = holt_ct_program:start_daemon(Config, Path, Nodes, AllFlags),
    World = #{nodes => Nodes, cluster => Cluster, daemon => Daemon, path => Path},
    await_members(World),
    World.

await_members(#{nodes := Nodes, daemon := Daemon}) ->
    [holt_ct_daemon:members(Nodes, Instance, [Daemon]) || Instance <- [?TYPE, holt_default]].

stop(C, #{cluster := Cluster, daemon := Daemon}) ->
    holt_ct_program:stop(C),
    holt_daemon:stop(Daemon),
    holt_test:stop(Cluster).

attach(Path) ->
    {C, _} = holt_ct_program:attach(Path),
    {ok, _, _} = run(C, set_timeout, null, null, null, ?WAIT_MS),
    C.

cast(C, Instance, Key, Messages) ->
    [?assertMatch({ok, _, _}, run(C, cast, Instance, Key, Message)) || Message <- Messages].

%% A request that waited behind the accepted casts would time out.
assert_refused(C, Instance, Key) ->
    ?assertMatch({not_found, _, _}, run(C, cast, Instance, Key, refused)),
    ?assertMatch({not_found, _, _}, run(C, call, Instance, Key, log)),
    {ok, _, Call} = run(C, call_async, Instance, Key, log),
    ?assertEqual({not_found, Call, none}, next(C)).

await_log(C, Instance, Key, Expected) ->
    ?assertEqual(Expected, log(C, Instance, Key)).

%% The first call that is answered has followed all casts.
log(C, Instance, Key) ->
    holt_ct:wait_until(fun() -> element(1, run(C, call, Instance, Key, log)) =:= ok end, ?WAIT_MS),
    {ok, Log, _} = run(C, call, Instance, Key, log),
    Log.

during_terminate(Node, Name, Fun) ->
    holt_ct:await(Node, fun() -> is_pid(whereis(Name)) end),
    Fun(),
    go = call(Node, erlang, send, [Name, go]).

%%--------------------------------------------------------------------
%% The entity and the singleton

at_first_boot(Marker) ->
    case file:write_file(Marker, <<>>, [exclusive]) of
        ok -> start_singleton();
        {error, eexist} -> ignore
    end.

start_singleton() ->
    Start = {gen_server, start_link, [?MODULE, singleton, []]},
    holt_singleton:start_link(#{id => one, start => Start, shutdown => ?WAIT_MS}).

init(singleton) ->
    process_flag(trap_exit, true),
    {ok, {singleton, []}};
init(_Id) ->
    {ok, {entity, []}}.

handle_call(log, _From, {_, Log} = State) ->
    {reply, lists:reverse(Log), State}.

handle_cast({Number, _Ballast}, State) ->
    _ = persistent_term:get(?MODULE, none) =:= holds_casts andalso timer:sleep(infinity),
    handle_cast(Number, State);
handle_cast(Number, {Kind, Log}) ->
    {noreply, {Kind, [Number | Log]}}.

terminate(_Reason, {Kind, _Log}) ->
    case persistent_term:get(?MODULE, none) of
        holds_terminate ->
            true = register(Kind, self()),
            receive
                go -> ok
            end;
        _ ->
            ok
    end.
