%% SPDX-License-Identifier: Apache-2.0
%% @doc Cases that fail on purpose, for test/projects/retries. Each counts its runs in a file in
%% the directory PLANTED_RUNS.
-module(holt_planted_SUITE).

-compile([export_all, nowarn_export_all]).

all() ->
    [fails_once, fails_always, fails_in_last_retry, skips_retry] ++
        [violates, crashes_process, crashes_vm, crashes_daemon, {group, set_up}].

groups() ->
    [{set_up, [], [set_up_fails_once]}].

init_per_group(set_up, Config) ->
    true = count_run(set_up_fails_once) > 1,
    Config.

end_per_group(set_up, _Config) ->
    ok.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

set_up_fails_once(_Config) ->
    #{nodes := [_]} = holt_test:start_cluster(1).

fails_once(_Config) ->
    count_run(fails_once) > 1 orelse error(planted_failure).

fails_always(_Config) ->
    error({planted_failure, count_run(fails_always)}).

fails_in_last_retry(_Config) ->
    2 = count_run(fails_in_last_retry).

skips_retry(_Config) ->
    true = count_run(skips_retry) > 1,
    {skip, planted}.

violates(_Config) ->
    count_run(violates) > 1 orelse holt_ct_watch:violation(planted).

crashes_process(_Config) ->
    #{nodes := [Node]} = holt_test:start_cluster(1),
    holt_test:call(Node, fun() ->
        {_, Monitor} = proc_lib:spawn_opt(holt_deadline, left, [planted], [monitor]),
        receive
            {'DOWN', Monitor, _, _, _} -> ok
        end
    end),
    true = count_run(crashes_process) > 1.

crashes_vm(_Config) ->
    #{nodes := [Node]} = holt_test:start_cluster(1),
    ok = segfault(Node),
    true = count_run(crashes_vm) > 1.

crashes_daemon(_Config) ->
    #{daemons := [Daemon]} = holt_test:start_cluster(1, #{instances => [names], holtd => 1}),
    ok = segfault(Daemon),
    true = count_run(crashes_daemon) > 1.

segfault(Node) ->
    OsPid = holt_test:os_pid(Node),
    "" = os:cmd("kill -SEGV " ++ OsPid),
    holt_ct:wait_until(fun() -> not filelib:is_dir("/proc/" ++ OsPid) end, 60000).

count_run(Case) ->
    File = filename:join(os:getenv("PLANTED_RUNS"), Case),
    ok = file:write_file(File, "x", [append]),
    filelib:file_size(File).
