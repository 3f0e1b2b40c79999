%% SPDX-License-Identifier: Apache-2.0
%% @doc Calls of C programs that are under way when the node of their relay stops.
-module(holt_cnode_stop_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4]).
-import(holt_ct_program, [run/5, post/6, result/1]).

-define(E, holt_ct_entity).
-define(WAIT_MS, 50000).

all() -> [calls_outlast_their_relay].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(?E, Config)).
end_per_suite(_Config) -> ok.

%% Three calls have reached their processes, and the stop waits for them.  The fourth waits for
%% a process that comes only after the stop.
calls_outlast_their_relay(Config) ->
    #{nodes := [Relay]} =
        Cluster = holt_test:start_cluster(1, #{
            children => [holt_entity:child_spec(?E, #{settle_ms => 100})],
            env => [{holt, [{default, #{redistribution => passive, settle_ms => 100}}]}],
            cookie => holt_ct
        }),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon(Config, Path, [Relay], ["--no-vote", "--instance=Holt"]),
    [
        {ok, _} = call(Relay, holt, register, [Name, Start, #{restart => permanent}])
     || Name <- [busy, down, idle], Start <- [{?MODULE, start_link, [Name]}]
    ],
    await_ready([Relay], Daemon),
    [ToBusy, ToDown, ToEntity, ByEntityCall] = Programs = [attach(Path) || _ <- lists:seq(1, 4)],

    Home = holt_test:add_node(Cluster),
    await_ready([Relay, Home], Daemon),
    [{ok, Busy}, {ok, Down}] = [call(Relay, holt, move, [Name, Home]) || Name <- [busy, down]],
    {ok, _} = call(Relay, holt, move, [idle, Home]),
    {Id, Entity} = holt_cnode_retry_SUITE:entity_beside(Relay, {counter, 1}),
    ok = call(Home, sys, suspend, [Entity]),
    ok = call(Home, persistent_term, put, [?MODULE, [busy, down]]),
    [true = call(Home, erlang, exit, [Pid, kill]) || Pid <- [Busy, Down]],
    [ok = await_free(Relay, Daemon, Name) || Name <- [busy, down]],

    %% A call goes through another node only if its target has none, or that one has no relay.
    ok = call(Home, supervisor, terminate_child, [holt_sup, holt_relay]),
    post(ToBusy, call, 'Holt', busy, add_later, ?WAIT_MS),
    post(ToDown, call, 'Holt', down, add, ?WAIT_MS),
    post(ToEntity, call_retry, ?E, Id, {add, one}, ?WAIT_MS),
    post(ByEntityCall, call_entity, ?E, Id, {add, two}, ?WAIT_MS),
    holt_ct:await(Relay, fun() -> length(holt_ct_program:callers()) =:= 4 end),
    {ok, _} = call(Home, supervisor, restart_child, [holt_sup, holt_relay]),
    await_relay(Home, Path),
    ok = call(Home, persistent_term, put, [?MODULE, [down]]),
    holt_ct:await(Home, fun() -> is_pid(whereis(has_call)) andalso queued_calls(Entity) =:= 2 end),

    {_, Stop} = spawn_monitor(holt_test, shutdown, [Relay]),
    holt_ct:await(Home, fun() -> length(holt_ct_program:callers()) =:= 1 end),
    go = call(Home, erlang, send, [has_call, go]),
    ok = call(Home, sys, resume, [Entity]),
    receive
        {'DOWN', Stop, process, _, Reason} -> ?assertEqual(normal, Reason)
    end,
    true = call(Home, persistent_term, erase, [?MODULE]),
    [?assertMatch({ok, 1, _}, result(Program)) || Program <- Programs],
    lists:foreach(fun holt_ct_program:stop/1, Programs),
    holt_daemon:stop(Daemon),
    holt_test:stop(Cluster).

await_ready(Nodes, Daemon) ->
    Options = #{members => length(Nodes), timeout => ?WAIT_MS},
    [holt_ct_daemon:members(Nodes, Instance, [Daemon]) || Instance <- [?E, holt_default]],
    [ok = call(N, holt_cluster, await_ready, [I, Options]) || N <- Nodes, I <- [?E, holt_default]].

attach(Path) ->
    element(1, holt_ct_program:attach(Path)).

%% The daemon looks for a missing relay once a second.
await_relay(Node, Path) ->
    Program = attach(Path),
    holt_ct:wait_until(fun() ->
        {ok, _, _} = run(Program, call, 'Holt', idle, add),
        call(Node, holt_ct_program, trips, []) =/= []
    end),
    holt_ct_program:stop(Program).

await_free(Node, Daemon, Name) ->
    holt_ct:await(Node, fun() -> holt:whereis_name(Name) =:= undefined end),
    holt_ct_daemon:await_answer(Node, Daemon, {whereis, holt_default, Name}, undefined).

queued_calls(Pid) ->
    {messages, Messages} = process_info(Pid, messages),
    length([Call || {'$gen_call', _, _} = Call <- Messages]).

%%--------------------------------------------------------------------
%% The named process

start_link(Name) -> gen_server:start_link(?MODULE, Name, []).

init(Name) ->
    IsHeld = fun() -> lists:member(Name, persistent_term:get(?MODULE, [])) end,
    holt_ct:wait_until(fun() -> not IsHeld() end, ?WAIT_MS),
    {ok, 0}.

handle_call(add_later, From, Count) ->
    true = register(has_call, self()),
    receive
        go -> handle_call(add, From, Count)
    end;
handle_call(add, _From, Count) -> {reply, Count + 1, Count + 1};
handle_call({holt, begin_handoff}, _From, Count) -> {reply, restart, Count}.

handle_cast(_Request, Count) -> {noreply, Count}.

handle_info({holt, die}, Count) -> {stop, shutdown, Count}.
