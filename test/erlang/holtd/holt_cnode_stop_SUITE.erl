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

%% Three calls are in mailboxes, and the stop waits for them.  The fourth waits for a process that
%% comes only after the stop.
calls_outlast_their_relay(Config) ->
    #{nodes := [Relay]} =
        Cluster = holt_test:start_cluster(1, #{
            children => [holt_entity:child_spec(?E, #{settle_ms => 100})],
            env => [{holt, [{default, #{redistribution => passive, settle_ms => 100}}]}],
            cookie => holt_ct
        }),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon(Config, Path, [Relay], ["--no-vote", "--instance=Holt"]),
    Child = [{?MODULE, start_link, []}, #{restart => permanent}],
    [{ok, _} = call(Relay, holt, register, [Name | Child]) || Name <- [busy, down]],
    await_ready([Relay], Daemon),
    [ToBusy, ToDown, ToEntity, ByEntityCall] = Programs = [pinned(Path) || _ <- lists:seq(1, 4)],

    Home = holt_test:add_node(Cluster),
    await_ready([Relay, Home], Daemon),
    [{ok, Busy}, {ok, Down}] = [call(Relay, holt, move, [Name, Home]) || Name <- [busy, down]],
    {Id, Entity} = holt_cnode_retry_SUITE:entity_beside(Relay, {counter, 1}),
    [ok = call(Home, sys, suspend, [Pid]) || Pid <- [Busy, Entity]],
    ok = call(Home, persistent_term, put, [?MODULE, holds_starts]),
    true = call(Home, erlang, exit, [Down, kill]),
    holt_ct:await(Relay, fun() -> holt:whereis_name(down) =:= undefined end),

    post(ToBusy, call, 'Holt', busy, add, ?WAIT_MS),
    post(ToDown, call, 'Holt', down, add, ?WAIT_MS),
    post(ToEntity, call, ?E, Id, {add, one}, ?WAIT_MS),
    post(ByEntityCall, call_entity, ?E, Id, {add, two}, ?WAIT_MS),
    holt_ct:await(Relay, fun() -> calls_under_way() =:= 4 end),
    holt_ct:await(Home, fun() -> {queued_calls(Busy), queued_calls(Entity)} =:= {1, 2} end),

    {_, Stop} = spawn_monitor(holt_test, shutdown, [Relay]),
    holt_ct:await(Home, fun() -> calls_under_way() =:= 1 end),
    [ok = call(Home, sys, resume, [Pid]) || Pid <- [Busy, Entity]],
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

%% A program keeps the relay that has taken its cast.
pinned(Path) ->
    {Program, _Pid} = holt_ct_program:attach(Path),
    {ok, _, _} = run(Program, cast, ?E, pin, {add, n}),
    {ok, _, _} = run(Program, cast, 'Holt', busy, pin),
    Program.

calls_under_way() ->
    Proxies = maps:values(sys:get_state(holt_relay)),
    length([Proxy || Proxy <- Proxies, {monitors, [_Caller]} <- [process_info(Proxy, monitors)]]).

queued_calls(Pid) ->
    {messages, Messages} = process_info(Pid, messages),
    length([Call || {'$gen_call', _, _} = Call <- Messages]).

%%--------------------------------------------------------------------
%% The named process

start_link() -> gen_server:start_link(?MODULE, 0, []).

init(Count) ->
    holt_ct:wait_until(fun() -> persistent_term:get(?MODULE, none) =:= none end, ?WAIT_MS),
    {ok, Count}.

handle_call(add, _From, Count) -> {reply, Count + 1, Count + 1};
handle_call({holt, begin_handoff}, _From, Count) -> {reply, restart, Count}.

handle_cast(pin, Count) -> {noreply, Count}.

handle_info({holt, die}, Count) -> {stop, shutdown, Count}.
