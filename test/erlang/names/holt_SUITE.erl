%% SPDX-License-Identifier: Apache-2.0
%% @doc The API of named processes on one node, and its errors.
-module(holt_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, badarg/1, kill/1]).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [
        name_is_started_found_and_removed,
        running_processes_are_registered,
        start_function_may_return_a_pid_or_use_the_name,
        restart_type_decides_after_a_crash,
        request_that_crashes_the_process_is_not_repeated,
        groups_get_messages_and_calls,
        process_may_use_its_own_name,
        failing_start_functions_leave_nothing,
        processes_return_after_a_crash_of_the_root,
        debug_logs_each_step,
        wrong_use_names_the_argument,
        default_instance_is_optional
    ].

init_per_testcase(_Case, Config) ->
    ok = application:set_env(holt, default, #{settle_ms => 1}),
    {ok, _} = application:ensure_all_started(holt),
    Config.

end_per_testcase(_Case, _Config) ->
    _ = application:stop(holt),
    application:unset_env(holt, default).

name_is_started_found_and_removed(_Config) ->
    Pid = start(a, #{}),
    ?assertEqual({error, {already_registered, Pid}}, holt:register(a, no, such, [])),
    ?assertEqual({ok, Pid}, holt:whereis_or_register_name(a, no, such, [])),
    ?assertEqual(no, holt:register_name(a, self())),
    ?assertEqual([{a, Pid}], holt:registered()),
    ok = holt:send(a, sent),
    ok = holt:cast(a, cast),
    ok = gen_server:cast({via, holt_names, {holt_default, a}}, via),
    ?assertEqual([sent, cast, via], gen_server:call({via, holt, a}, seen)),
    ?assertEqual({invalid, reply}, holt:call(a, {run, fun() -> {invalid, reply} end})),
    ok = holt:join(group, Pid),
    ok = holt:unregister_name(a),
    ?assertEqual({undefined, []}, {holt:whereis_name(a), holt:members(group)}),
    ?assertExit({noproc, _}, holt:call(a, count)),
    ?assertEqual(ok, holt:send(a, dropped)),
    Second = start(a, #{}),
    ok = holt:unregister_name(a, #{stop => true}),
    ?assertNot(is_process_alive(Second)),
    ?assertEqual(0, gen_server:call(Pid, count)),
    ?assertEqual({messages, []}, process_info(self(), messages)),
    kill(Pid).

running_processes_are_registered(_Config) ->
    {ok, Pid} = holt_ct_mover:start_link({via, holt, a}, #{name => a}),
    ?assertEqual(1, holt:call(a, increment)),
    ?assertEqual({error, {already_registered, Pid}}, holt:register_name(a, no, such, [])),
    ?assertEqual({error, not_found}, holt:move(a, node())),
    ok = holt:unregister_name(a),
    ?assertEqual([], holt:registered()),
    gen_server:stop(Pid).

start_function_may_return_a_pid_or_use_the_name(_Config) ->
    {ok, A} = holt:register_name(a, holt_ct_mover, start_bare, [#{name => a}]),
    {ok, B} = holt:register_name(b, holt_ct_mover, start_link, [{via, holt, b}, #{name => b}]),
    ?assertEqual([{a, A}, {b, B}], lists:sort(holt:registered())).

restart_type_decides_after_a_crash(_Config) ->
    ok = kill(start(a, #{})),
    ?assertExit({noproc, _}, holt:call(a, count)),
    Pid = start(a, #{restart => permanent}),
    ok = holt:join(group, Pid),
    ok = kill(Pid),
    ?assertEqual(0, holt:call(a, count)),
    ?assertEqual([holt:whereis_name(a)], holt:members(group)).

request_that_crashes_the_process_is_not_repeated(_Config) ->
    _ = start(a, #{restart => permanent}),
    Runs = counters:new(1, []),
    Crash = fun() -> counters:add(Runs, 1, 1) =:= ok andalso exit(noproc) end,
    ?assertExit({noproc, _}, holt:call(a, {run, Crash})),
    ?assertEqual(0, holt:call(a, count)),
    ?assertEqual(1, counters:get(Runs, 1)).

groups_get_messages_and_calls(_Config) ->
    [A, B, _, D] = Pids = [start(Name, #{}) || Name <- [a, b, c, d]],
    _ = [ok = holt:join(group, Pid) || Pid <- Pids ++ Pids],
    _ = [ok = holt:leave(group, D) || _ <- [1, 2]],
    ok = holt:publish(group, news),
    ?assertEqual([[news], [news], [news]], holt:multi_call(group, seen)),
    Reply = fun() -> maps:get(self(), #{A => reply, B => nil}) end,
    ?assertEqual([reply], holt:multi_call(group, {run, Reply})).

process_may_use_its_own_name(_Config) ->
    Pid = start(a, #{}),
    Run = fun(Fun) -> gen_server:call(Pid, {run, Fun}) end,
    ok = Run(fun() -> ?assertExit({calling_self, _}, holt:call(a, count)) end),
    ?assertEqual({error, calling_self}, Run(fun() -> holt:move(a, node()) end)),
    ?assertEqual({error, no_node_available}, Run(fun() -> holt:handoff(a, state) end)),
    ok = Run(fun() -> holt:unregister_name(a) end),
    wait_until(fun() -> holt:registered() =:= [] end),
    gen_server:stop(Pid).

failing_start_functions_leave_nothing(_Config) ->
    {ok, _} = holt_names:start_link(#{name => hasty, settle_ms => 1, start_ms => 500}),
    Start = fun(Fun) -> holt_names:register_name(hasty, a, erlang, apply, [Fun, []]) end,
    ?assertMatch({error, {undef, _}}, holt_names:register_name(hasty, a, no, such, [])),
    ?assertEqual({error, {invalid_return, 7}}, Start(fun() -> 7 end)),
    Taken = {error, {already_started, self()}},
    ?assertEqual(Taken, Start(fun() -> Taken end)),
    ?assertEqual({error, start_timeout}, Start(fun() -> timer:sleep(infinity) end)),
    ?assertExit({timeout, _}, holt_names:register_name(hasty, a, timer, sleep, [infinity], 10)),
    Hang = fun() -> is_pid(spawn_link(timer, sleep, [infinity])) andalso timer:sleep(infinity) end,
    ?assertEqual({error, start_timeout}, Start(Hang)),
    {ok, Pid} = Start(fun() -> holt_ct_mover:start_link(#{name => a}) end),
    ?assertEqual([{a, Pid}], holt_names:registered(hasty)),
    holt_names:stop(hasty).

processes_return_after_a_crash_of_the_root(_Config) ->
    Pid = start(a, #{}),
    ok = holt:join(all, Pid),
    ok = kill(whereis(holt_default)),
    _ = holt_ct:exit_of(Pid),
    ?assertEqual(0, holt:call(a, count, 30000)),
    ?assertEqual([holt:whereis_name(a)], holt:members(all)).

debug_logs_each_step(_Config) ->
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => self()}),
    {ok, _} = holt_names:start_link(#{name => loud, settle_ms => 1, debug => true}),
    _ = start(quiet, #{}),
    {ok, _} = holt_names:register_name(loud, a, gen_event, start_link, []),
    ok = holt_names:unregister_name(loud, a, #{stop => true}),
    ok = logger:remove_handler(?MODULE),
    ?assertMatch({messages, ["runs as ~ts", "has ended"]}, process_info(self(), messages)),
    holt_names:stop(loud).

log(#{msg := {"holt: supervisor ~ts: its child ~ts " ++ Text, _}}, #{config := Test}) ->
    Test ! Text;
log(_Event, _Handler) ->
    ok.

wrong_use_names_the_argument(_Config) ->
    _ = [
        ?assertEqual([{Position, Text}], badarg(fun() -> apply(holt_names, F, Arguments) end))
     || {F, Arguments, Position, Text} <- [
            {call, [nope, a, count], 1, "no instance named nope on this node"},
            {whereis_name, [nope, a], 1, "no instance named nope on this node"},
            {whereis_name, [a], 1, "not a name: {Instance, Name}"},
            {join, [holt_default, group, a], 3, "not a pid"},
            {join, [holt_default, fun erlang:self/0, self()], 2, "a key cannot hold a fun"},
            {move, [holt_default, a, 7], 3, "not the name of a node"},
            {rebalance, [holt_default, go], 2, "not the atom plan or run"},
            {rebalance, [holt_default, run, #{rate => 0}], 3,
                "the option rate must be an integer from 1 on or infinity, not 0"},
            {register_name, [holt_default, a, m, f, 7], 3,
                "expected a module, a function and a list of arguments, not {m,f,7}"},
            {register, [holt_default, a, {m, f, []}, #{restart => 7}], 4,
                "the option restart must be temporary, transient or permanent, not 7"},
            {unregister_name, [holt_default, a, #{kill => true}], 3, "there is no option kill"},
            {start_link, [#{name => x, keys => duplicate}], 1, "there is no option keys"}
        ]
    ].

default_instance_is_optional(_Config) ->
    ok = application:stop(holt),
    ok = application:set_env(holt, default, #{handoff => 7}),
    ?assertMatch(
        {error, {{bad_setting, default, _, {bad_option, handoff, 7, _}}, _}},
        application:start(holt)
    ),
    ok = application:set_env(holt, default, false),
    ok = application:start(holt),
    ?assertEqual([], holt_nif:instances()),
    ?assertMatch([{1, "the default instance does not run" ++ _}], badarg(fun holt:registered/0)).

start(Name, Options) ->
    {ok, Pid} = holt:register(Name, {holt_ct_mover, start_link, [#{name => Name}]}, Options),
    Pid.
