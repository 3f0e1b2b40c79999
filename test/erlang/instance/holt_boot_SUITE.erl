%% SPDX-License-Identifier: Apache-2.0
%% @doc A node's boot and stop: readiness, singletons, settings and signals.
-module(holt_boot_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2, badarg/1]).
-import(holt_test, [call/2, call/4]).

all() ->
    [starting_application_keeps_a_node_unready] ++
        holt_ct:extended([
            refused_handshake_keeps_only_new_nodes_unready,
            ready_covers_every_instance_that_a_peer_runs,
            hanging_node_is_the_only_one_without_an_answer,
            node_whose_application_has_failed_is_not_ready,
            singleton_stays_until_its_successor_can_start,
            singleton_neither_delays_nor_fails_the_boot,
            settings_and_signals,
            wrong_option_names_itself
        ]).

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

%% The applications start after the boot script, as under `mix run'.
starting_application_keeps_a_node_unready(_Config) ->
    #{nodes := [Node]} = holt_test:start_cluster(1),
    ?assertEqual({error, [starting]}, call(Node, fun check_between_two_applications/0)),
    ok = call(Node, fun() -> begin_application(shop) end),
    ?assertEqual({error, [starting]}, readiness(Node, #{})),
    go = call(Node, erlang, send, [shop, go]),
    await_ready(Node, #{}),
    ok = call(Node, fun() -> begin_application(later) end),
    ?assertEqual(ok, readiness(Node, #{})),
    go = call(Node, erlang, send, [later, go]).

%% The check is held from its first look at the applications until another one has started.
check_between_two_applications() ->
    Test = self(),
    Check = spawn_link(fun() -> receive go -> Test ! {checked, holt_cluster:readiness()} end end),
    Hold = fun
        (waiting, {in, {'$gen_call', {From, _}, info}}, _Name) ->
            case process_info(From, parent) of
                {parent, Check} -> Test ! looking, receive {Test, answer} -> done end;
                _Other -> waiting
            end;
        (waiting, _Event, _Name) ->
            waiting
    end,
    ok = sys:install(application_controller, {Hold, waiting}),
    Check ! go,
    receive looking -> true = erlang:suspend_process(Check) end,
    application_controller ! {Test, answer},
    ok = application:load({application, library, []}),
    ok = application:start(library),
    true = erlang:resume_process(Check),
    receive {checked, Result} -> Result end.

begin_application(Name) ->
    ok = application:load({application, Name, [{mod, {?MODULE, Name}}]}),
    _ = spawn(application, start, [Name]),
    wait_until(fun() -> is_pid(whereis(Name)) end),
    ok.

%% The callbacks of such an application.
start(normal, Name) ->
    true = register(Name, self()),
    receive go -> {ok, spawn_link(timer, sleep, [infinity])} end.

stop(_State) ->
    ok.

%% The caller of the start goes on, as a boot script does, before the node begins to halt.
node_whose_application_has_failed_is_not_ready(_Config) ->
    #{nodes := [Node]} = holt_test:start_cluster(1),
    ok = call(Node, fun() ->
        Controller = whereis(application_controller),
        Hold = fun(Event, _) -> _ = self() =:= Controller andalso timer:sleep(infinity), Event end,
        ok = application:load({application, failing, [{mod, {no_such_module, []}}]}),
        ok = logger:set_primary_config(level, notice),
        ok = logger:add_primary_filter(hold, {Hold, none}),
        {error, _} = application:start(failing, permanent),
        ok
    end),
    ?assertEqual({error, [starting]}, readiness(Node, #{})),
    ok = holt_test:kill(Node).

ready_covers_every_instance_that_a_peer_runs(_Config) ->
    #{nodes := [Old, New]} = holt_test:start_cluster(2),
    [start(Old, holt_crdt, #{name => Name}) || Name <- [shared, retired]],
    start(Old, holt_registry, #{name => names}),
    ok = call(Old, holt_registry, put_meta, [names, key, value]),
    await_ready(Old, #{members => 2}),

    %% The old replica does not even greet the new one.
    ok = suspend(Old, shared),
    ok = suspend(Old, 'names.meta'),
    [start(New, holt_crdt, #{name => Name}) || Name <- [shared, added]],
    start(New, holt_registry, #{name => names}),
    wait_until(fun() ->
        {error, Reasons} = readiness(New, #{}),
        lists:member({not_synchronized, shared, [Old]}, Reasons) orelse Reasons
    end),
    ok = resume(Old, shared),
    ?assertNot(call(New, holt_cluster, is_ready, [])),
    ok = resume(Old, 'names.meta'),
    await_ready(New, #{members => 2}),
    ?assertEqual({ok, value}, call(New, holt_registry, meta, [names, key])),
    ?assertEqual({error, [{too_few_members, 2, 3}]}, readiness(New, #{members => 3})),

    %% An instance that has passed does not fail because of a peer that cannot join it.
    await_ready(Old, #{members => 2}),
    start(New, holt_registry, #{name => retired}),
    ?assertEqual(ok, readiness(Old, #{members => 2})),
    ?assertNot(call(New, holt_cluster, is_ready, [])),

    %% A connected node that does not run holt does not count.
    ok = call(New, application, stop, [holt]),
    ?assertEqual({error, [holt_not_running]}, readiness(New, #{})),
    await_equal({error, [{too_few_members, 1, 2}]}, fun() -> readiness(Old, #{members => 2}) end).

refused_handshake_keeps_only_new_nodes_unready(_Config) ->
    Options = #{connect => false, args => ["-kernel", "net_setuptime", "3"]},
    #{nodes := [Old, A, B] = Nodes} = holt_test:start_cluster(3, Options),
    Discovery = [{discovery, [{holt_discovery_static, #{nodes => Nodes}}]}],
    ok = holt_ct_log:record(A),
    [true = call(Node, erlang, set_cookie, [Old, another]) || Node <- [A, B]],
    [restart_holt(Node, Discovery) || Node <- [A, B]],
    Refused = {error, [{refused, Old}]},
    [await_equal(Refused, fun() -> readiness(Node, #{members => 2}) end) || Node <- [A, B, A]],
    ?assertMatch([_], holt_ct_log:lines(A, "refuses its handshake")),

    %% The old node may have the data even while it is frozen.
    ok = holt_test:freeze(Old),
    await_equal({error, [{no_answer, Old}]}, fun() -> readiness(A, #{members => 2}) end),
    ok = holt_test:thaw(Old),
    [await_equal(Refused, fun() -> readiness(Node, #{members => 2}) end) || Node <- [A, B]],

    %% Once one node is ready it stays so, and a node that has joined it is ready too.
    ?assertEqual(ok, readiness(B, #{members => 2, ignore_refused => true})),
    ?assertEqual(ok, readiness(B, #{members => 2})),
    ?assertEqual(ok, readiness(A, #{members => 2})).

hanging_node_is_the_only_one_without_an_answer(_Config) ->
    Options = #{env => [{holt, [{silence_ms, 60000}]}]},
    #{nodes := [New, Hanging, Plain]} = holt_test:start_cluster(3, Options),
    ok = call(Plain, application, stop, [holt]),
    true = call(Plain, fun() ->
        _ = code:delete(holt_ready),
        code:del_path(filename:dirname(code:which(holt_ready)))
    end),
    start(New, holt_crdt, #{name => added}),
    ok = holt_test:freeze(Hanging),
    await_equal({error, [{no_answer, Hanging}]}, fun() -> readiness(New, #{}) end),
    ok = holt_test:thaw(Hanging).

singleton_stays_until_its_successor_can_start(_Config) ->
    #{nodes := [Old, New]} = holt_test:start_cluster(2),
    Map = #{name => states, window_bytes => 4096, message_bytes_max => 1024},
    Singleton = #{child => job(), settle_ms => 1},
    start(Old, holt_crdt, Map),
    call(Old, fun() -> [holt_crdt:put(states, N, <<N:8000>>) || N <- lists:seq(1, 200)] end),
    start(Old, holt_singleton, Singleton),
    {ok, First} = call(Old, holt_singleton, await, [job, 30000]),
    start(New, holt_singleton, Singleton),
    {ok, First} = call(New, holt_singleton, await, [job, 30000]),

    %% The replicas take turns until the new one has been greeted, and has only part of the map.
    ok = suspend(Old, states),
    start(New, holt_crdt, Map),
    wait_until(fun() ->
        ok = suspend(New, states),
        ok = resume(Old, states),
        ok = suspend(Old, states),
        ok = resume(New, states),
        call(New, holt_causal, is_restoring, [])
    end),
    _ = call(Old, erlang, spawn, [supervisor, terminate_child, [kernel_safe_sup, job]]),
    Scheduler = {'job.singleton', New},
    wait_until(fun() -> maps:get(queued, call(New, holt_children, ask, [Scheduler, jobs])) > 0 end),
    ?assert(call(Old, erlang, is_process_alive, [First])),
    ?assertNot(call(New, holt_cluster, is_ready, [])),
    ok = resume(Old, states),
    wait_until(fun() ->
        {ok, Pid} = call(New, holt_singleton, await, [job, 30000]),
        node(Pid) =:= New
    end),
    ?assertEqual(200, call(New, holt_crdt, count, [states])).

singleton_neither_delays_nor_fails_the_boot(_Config) ->
    #{nodes := [Node]} = holt_test:start_cluster(1),
    start(Node, holt_singleton, #{child => (job())#{id := slow}, settle_ms => 3600000}),

    %% The waiter comes before the singleton, and sleeps in holt_wait.
    Waiter = call(Node, erlang, spawn, [?MODULE, await_job, []]),
    await_equal({current_function, {holt_wait, rest, 3}}, fun() ->
        call(Node, erlang, process_info, [Waiter, current_function])
    end),
    ok = call(Node, application, set_env, [?MODULE, is_down, true]),
    Options = #{child => job(), settle_ms => 1, quarantine_ms => 200},
    start(Node, holt_singleton, Options),
    wait_until(fun() ->
        Explained = call(Node, holt_supervisor, explain, ['job.singleton', job]),
        is_map(Explained) andalso maps:get(state, Explained) =:= quarantined
    end),
    ok = call(Node, application, set_env, [?MODULE, is_down, false]),
    {ok, Pid} = call(Node, holt_singleton, await, [job, 30000]),
    await_equal({ok, {ok, Pid}}, fun() -> call(Node, application, get_env, [?MODULE, found]) end).

settings_and_signals(_Config) ->
    #{nodes := [A, B]} = holt_test:start_cluster(2),
    ok = holt_ct_log:record(A),
    ok = call(A, gen_event, add_handler, [erl_signal_server, ?MODULE, []]),
    restart_holt(A, [{discovry, []}, {silence, 1}, {xyz, 1}, {'Elixir.MyApp.Names', []}]),
    ?assertMatch([_, _, _], holt_ct_log:lines(A, "is unknown")),
    ?assertMatch([_], holt_ct_log:lines(A, "did you mean discovery")),
    ?assertMatch([_], holt_ct_log:lines(A, "did you mean silence_ms")),
    ?assertEqual([], call(A, gen_event, call, [erl_signal_server, ?MODULE, events])),
    ok = call(B, application, stop, [holt]),
    ?assertEqual([erl_signal_handler], call(B, gen_event, which_handlers, [erl_signal_server])),
    ok = call(B, application, start, [holt]),

    %% The handover never ends, because the scheduler does not answer.
    await_ready(A, #{members => 2}),
    Scheduler = call(A, fun() ->
        whereis(holt_children:process_name(holt_parts:supervisor(holt_default)))
    end),
    ok = call(A, holt_cluster, await_ready, [holt_default, #{members => 2, timeout => 60000}]),
    wait_until(fun() ->
        length(call(A, holt_placement, takers, ['holt_default.processes'])) =:= 2
    end),
    ok = call(A, sys, suspend, [Scheduler]),
    OsPid = call(A, os, getpid, []),
    "" = os:cmd("kill -TERM " ++ OsPid),
    wait_until(fun() ->
        {messages, Messages} = call(A, erlang, process_info, [Scheduler, messages]),
        lists:keymember({hand_over, sigterm}, 3, Messages)
    end),
    ?assertEqual({error, [stopping]}, readiness(A, #{})),
    "" = os:cmd("kill -QUIT " ++ OsPid),
    await_equal([], fun() -> call(B, erlang, nodes, []) end).

wrong_option_names_itself(_Config) ->
    [
        ?assertEqual([{1, Text}], badarg(fun() -> holt_cluster:is_ready(Options) end))
     || {Options, Text} <- [
            {[{members, 0}], "the option members must be an integer >= 1, not 0"},
            {#{timeout => 1}, "there is no option timeout"}
        ]
    ].

%%--------------------------------------------------------------------
%% A singleton and a signal handler

job() ->
    #{id => job, start => {?MODULE, start_job, []}}.

start_job() ->
    case application:get_env(?MODULE, is_down, false) of
        true -> {error, econnrefused};
        false -> gen_event:start_link()
    end.

await_job() ->
    application:set_env(?MODULE, found, holt_singleton:await(job, infinity)).

init([]) -> {ok, []}.

handle_event(Event, Events) -> {ok, [Event | Events]}.

handle_call(events, Events) -> {ok, Events, Events}.

%%--------------------------------------------------------------------
%% Helpers

start(Node, Module, Options) ->
    {ok, _} = call(Node, supervisor, start_child, [kernel_safe_sup, Module:child_spec(Options)]).

restart_holt(Node, Settings) ->
    ok = call(Node, application, stop, [holt]),
    ok = call(Node, application, set_env, [[{holt, Settings}]]),
    ok = call(Node, application, start, [holt]).

readiness(Node, Options) ->
    call(Node, holt_cluster, readiness, [Options]).

await_ready(Node, Options) ->
    await_equal(ok, fun() -> readiness(Node, Options) end).

suspend(Node, Name) ->
    call(Node, sys, suspend, [holt_remote:process_name(Name)]).

resume(Node, Name) ->
    call(Node, sys, resume, [holt_remote:process_name(Name)]).
