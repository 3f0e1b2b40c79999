%% SPDX-License-Identifier: Apache-2.0
%% @doc holtd as operators use it: parts, signals, backups, quorums and configuration.
-module(holt_cnode_operator_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4]).
-import(holt_ct_daemon, [holt/3]).

all() -> [{group, all}].

groups() ->
    [
        {all, [parallel], [
            one_name_holds_all_parts,
            signals_do_not_stop_it,
            watch_outlives_the_tick_time,
            lost_quorum_is_reported_and_evicted,
            no_vote_leaves_the_quorum_alone,
            no_vote_outlives_all_voters,
            no_vote_warns_of_a_member_list,
            snapshots_are_rewritten,
            unsynced_answers_warn,
            configuration_is_checked,
            host_names_and_repeated_peers
        ]}
    ].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(none, Config)).
end_per_suite(_Config) -> ok.

init_per_testcase(Case, Config) ->
    [{dir, filename:join(proplists:get_value(priv_dir, Config), Case)} | Config].

one_name_holds_all_parts(Config) ->
    Flags = ["--instance=reg", "--data-dir", dir(Config)],
    Registry = holt_registry:child_spec(#{name => reg}),
    with_nodes(1, [Registry], fun([A]) ->
        Daemon = daemon("Holt", [A], Flags, Config),
        call(A, fun() ->
            [{ok, _} = holt:register_name(N, gen_event, start_link, []) || N <- lists:seq(1, 20)],
            ok = holt_registry:put_meta(reg, colour, blue)
        end),
        await(0, "^20\n", Daemon, ["count", "Holt.processes"], Config),
        await(0, "^blue\n", Daemon, ["get", "reg.meta", "colour"], Config),
        ?assertEqual(
            [holt_default, 'holt_default.groups', 'holt_default.processes', reg, 'reg.meta'],
            lists:sort([Name || #{instance := Name} <- holt_ct_daemon:ask(A, Daemon, status)])
        ),
        holt_daemon:stop(Daemon)
    end),
    with_nodes(1, [Registry], fun([B]) ->
        Daemon = daemon("Elixir.Holt", [B], Flags, Config),
        holt_ct:await(B, fun() ->
            lists:all(fun(N) -> is_pid(holt:whereis_name(N)) end, lists:seq(1, 20)) andalso
                holt_registry:meta(reg, colour) =:= {ok, blue}
        end),
        holt_daemon:stop(Daemon)
    end).

signals_do_not_stop_it(Config) ->
    Daemon = daemon("m", [], [], Config),
    [holt_test_daemon:signal(Signal, Daemon) || Signal <- ["USR1", "USR2", "HUP"]],
    holt_daemon:await_line("SIGHUP ignored", Daemon),
    ?assertMatch({0, _}, holt(Config, Daemon, ["status"])),
    holt_daemon:stop(Daemon).

%% The daemon drops a peer that has been silent for five seconds.
watch_outlives_the_tick_time(Config) ->
    Map = holt_crdt:child_spec(#{name => m}),
    with_nodes(1, [Map], ["-kernel", "net_ticktime", "4"], fun([A]) ->
        Daemon = daemon("m", [A], ["--net-ticktime-s=4"], Config),
        await(0, "ready", Daemon, ["health"], Config),
        Test = self(),
        spawn_link(fun() -> Test ! {watched, holt(Config, Daemon, ["watch", "m"])} end),
        holt_ct:wait_until(fun() -> map_get(watches, holt_ct_daemon:ask(A, Daemon, info)) > 0 end),
        Write = fun(N) -> ok = call(A, holt_crdt, put, [m, n, N]), timer:sleep(200) end,
        lists:foreach(Write, lists:seq(1, 32)),
        ?assertMatch(#{watches := 1}, holt_ct_daemon:ask(A, Daemon, info)),
        holt_daemon:freeze(Daemon),
        receive
            {watched, Result} -> expect(3, "\t31\t.*silent for longer", Result)
        end,
        holt_test_daemon:kill(Daemon)
    end).

lost_quorum_is_reported_and_evicted(Config) ->
    Specs = [supervisor(sup, uniform_quorum), supervisor(plain, uniform)],
    Daemon = with_nodes(2, Specs, fun([A, _] = Nodes) ->
        Started = daemon("sup", Nodes, ["--instance=plain", "--http=0"], Config),
        [await_voters(Node, Name, 3) || Node <- Nodes, Name <- [sup, plain]],
        {ok, _} = call(A, holt_supervisor, start_child, [sup, holt_ct_child:spec(1)]),
        await(0, "^1\n", Started, ["count", "sup"], Config),
        expect(4, "present", holt(Config, Started, ["evict", "sup", atom_to_list(A)])),
        expect(4, "not_found", holt(Config, Started, ["evict", "sup", "no@body"])),
        %% Frozen first, so that neither node drops the other's vote.
        Pids = lists:append([" " ++ call(Node, os, getpid, []) || Node <- Nodes]),
        "" = os:cmd("kill -STOP" ++ Pids ++ "; kill -KILL" ++ Pids),
        Started
    end),
    with_nodes(2, Specs, fun([C, _] = Nodes) ->
        Holtd = holt_test_daemon:node_of(Daemon),
        [true = call(Node, net_kernel, connect_node, [Holtd]) || Node <- Nodes],
        await(1, "sup\tno_quorum\t.*holt evict INST absent", Daemon, ["health", "sup"], Config),
        await(0, "ready", Daemon, ["health", "plain"], Config),
        holt_ct_http:await(holt_ct_http:port(Daemon), "/ready", {503, "no_quorum"}),
        ?assertEqual({0, ""}, holt(Config, Daemon, ["evict", "sup", "absent"])),
        await(0, "^1\trunning", Daemon, ["list", "sup"], Config),
        await(0, "ready", Daemon, ["health"], Config),
        await_voters(C, sup, 3),
        holt_daemon:stop(Daemon)
    end).

no_vote_leaves_the_quorum_alone(Config) ->
    Specs = [supervisor(sup, uniform_quorum), supervisor(three, {static_quorum, 3})],
    with_nodes(2, Specs, fun([A, _] = Nodes) ->
        Flags = ["--instance=three" | [lists:concat(["--peer=", Node]) || Node <- Nodes]],
        Start = fun(Name, More) ->
            holt_ct_daemon:start_daemon(Name, [{registry, sup} | Config], More ++ Flags)
        end,
        [First | _] = Names = [holt_ct_daemon:daemon_name() || _ <- [1, 2, 3]],
        Voter = Start(First, []),
        await_voters(A, sup, 3),
        holt_test_daemon:kill(Voter),
        Daemons = [Start(Name, ["--no-vote"]) || Name <- Names],
        [holt_ct_daemon:members(Nodes, Name, Daemons) || Name <- [sup, three]],
        [await_voters(Node, sup, 2) || Node <- Nodes],
        await(1, "no_quorum", hd(Daemons), ["health", "three"], Config),
        ?assertMatch(
            {error, _}, call(A, holt_supervisor, start_child, [three, holt_ct_child:spec(1)])
        ),
        lists:foreach(fun holt_test_daemon:kill/1, Daemons),
        holt_ct_daemon:members(Nodes, sup, []),
        ?assertMatch({ok, _}, call(A, holt_supervisor, start_child, [sup, holt_ct_child:spec(1)]))
    end).

no_vote_outlives_all_voters(Config) ->
    Daemon = daemon("sup", [], ["--no-vote"], Config),
    Holtd = holt_test_daemon:node_of(Daemon),
    [
        with_nodes(1, [supervisor(sup, uniform_quorum)], fun([A]) ->
            true = call(A, net_kernel, connect_node, [Holtd]),
            await(0, "ready", Daemon, ["health"], Config),
            await_voters(A, sup, 1),
            {ok, _} = call(A, holt_supervisor, start_child, [sup, holt_ct_child:spec(N)]),
            AllRun = lists:concat(["^(.*running.*\n){", N, "}$"]),
            await(0, AllRun, Daemon, ["list", "sup"], Config),
            ok = call(A, supervisor, terminate_child, [kernel_safe_sup, sup]),
            await(1, "no_peers", Daemon, ["health"], Config)
        end)
     || N <- [1, 2]
    ],
    holt_daemon:stop(Daemon).

no_vote_warns_of_a_member_list(Config) ->
    with_nodes(1, [holt_registry:child_spec(#{name => reg, quorum => majority})], fun([A]) ->
        Daemon = daemon("reg", [A], ["--no-vote"], Config),
        await(0, "ready", Daemon, ["health"], Config),
        Members = [{reg, A}, {reg, holt_test_daemon:node_of(Daemon)}],
        ok = call(A, holt_cluster, set_members, [reg, Members]),
        holt_daemon:await_line("warning.* reg needs a majority of its member list", Daemon),
        await(1, "no_quorum", Daemon, ["health"], Config),
        holt_daemon:stop(Daemon)
    end).

snapshots_are_rewritten(Config) ->
    Dir = dir(Config),
    File = filename:join(Dir, "m.snapshot"),
    Flags = ["--option=keys=map", "--data-dir", Dir, "--http=0", "--snapshot-interval-ms=20"],
    with_nodes(1, [holt_crdt:child_spec(#{name => m})], fun([A]) ->
        ok = call(A, holt_crdt, put, [m, key, <<"needle">>]),
        Daemon = daemon("m", [A], Flags, Config),
        Http = holt_ct_http:port(Daemon),
        [
            begin
                await_saved(File),
                ok = Damage(),
                await_saved(File)
            end
         || Damage <- [
                fun() -> file:rename(File, Dir ++ ".backup") end,
                fun() -> file:write_file(File, "junk") end,
                fun() -> file:rename(Dir, Dir ++ ".moved") end
            ]
        ],
        %% Each write follows the daemon's rename at once, while it still flushes the directory.
        [ok = damage_when_saved(File, holt_deadline:new(10000)) || _ <- lists:seq(1, 50)],
        await_saved(File),
        Obstacle = filename:join(Dir, "holtd.tmp"),
        holt_ct:wait_until(fun() -> file:make_dir(Obstacle) =:= ok end),
        ok = call(A, holt_crdt, put, [m, other, 1]),
        await(1, "snapshot_failed\t.*Is a directory", Daemon, ["health"], Config),
        expect(0, "warning: m is not ready: the snapshot cannot", holt(Config, Daemon, ["status"])),
        holt_ct_http:await(Http, "/", {200, "snapshot cannot be saved"}),
        holt_ct_http:await(Http, "/metrics", {200, "\nholt_snapshot_age_seconds{"}),
        ok = file:del_dir(Obstacle),
        await(0, "ready", Daemon, ["health"], Config),
        holt_daemon:stop(Daemon)
    end).

unsynced_answers_warn(Config) ->
    Daemon = daemon("names", [], [], Config),
    [
        expect(Status, "^holt: warning: names may be incomplete", holt(Config, Daemon, Args))
     || {Status, Args} <- [
            {1, ["whereis", "names", "job"]}, {0, ["count", "names"]}, {0, ["list", "names"]}
        ]
    ],
    with_nodes(1, [holt_registry:child_spec(#{name => names})], fun([A]) ->
        true = call(A, net_kernel, connect_node, [holt_test_daemon:node_of(Daemon)]),
        await(0, "^0\n$", Daemon, ["count", "names"], Config),
        holt_daemon:stop(Daemon)
    end).

configuration_is_checked(Config) ->
    Check = fun(Text) ->
        ok = file:write_file(dir(Config), ["name = a@b.c\ninstance m {}\n", Text]),
        Cookie = proplists:get_value(cookie_file, Config),
        Args = ["--check", "--config", dir(Config), "--cookie-file", Cookie],
        holt_daemon:command(holt_test_daemon:program("holtd"), Args)
    end,
    Valid = "socket = /tmp/h socket_mode = 0660 no_vote = true dns_query = a.b dns_basename = app",
    ?assertEqual({0, "the configuration of a@b.c is valid\n"}, Check(Valid)),
    [
        expect(Status, Regex, Check(Text))
     || {Text, Status, Regex} <- [
            {"name = d@e.f", 0, ":3: warning: name is set twice.*of d@e.f is valid"},
            {"instance n { keys = map } instance o { keys = map }", 0, "^the"},
            {"listen = 9100", 0, "^the"},
            {"sname = true", 2, "--name a@b.c"},
            {"tls_ca_file = x", 2, "--tls-cert-file is missing"},
            {"dns_query = a.b", 2, "--dns-basename is missing"},
            {"dns_type = mx", 2, ":3: .*a, aaaa or srv"},
            {"socket = /dev/null", 2, "exists and is not a socket"},
            {"socket = /no/such/s", 2, "directory is missing"},
            {["data_dir = \"", dir(Config), "\""], 2, "--data-dir .*Not a directory"},
            {["data_dir = \"", dir(Config), ".missing/d\""], 2, "--data-dir .*No such file"},
            {["data_dir = \"", dir(Config), ".new\""], 0, "^the"},
            {"socket_mode = 999", 2, ":3: .*octal"},
            {["socket = ", lists:duplicate(120, $x)], 2, "short enough"}
        ]
    ].

host_names_and_repeated_peers(Config) ->
    [One, Two] = [holt_ct_daemon:daemon_name() || _ <- [1, 2]],
    Text = ["listen = localhost\npeers = {", One, "}\n'peers' = {", Two, "}\npeers = {}\n"],
    ok = file:write_file(dir(Config), Text),
    Daemon = daemon("m", [], ["--config", dir(Config)], Config),
    [holt_daemon:await_line("cannot reach " ++ Peer, Daemon) || Peer <- [One, Two]],
    ?assertMatch({ok, _}, gen_tcp:connect({127, 0, 0, 1}, holt_daemon:port_of(Daemon), [])),
    ?assertMatch({error, _}, gen_tcp:connect({127, 0, 0, 2}, holt_daemon:port_of(Daemon), [])),
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% Helpers

with_nodes(Count, Specs, Fun) ->
    with_nodes(Count, Specs, [], Fun).

with_nodes(Count, Specs, Args, Fun) ->
    holt_ct_cluster:with_nodes(Count, Args ++ holt_ct_cluster:no_overlap(), fun(Nodes) ->
        holt_ct_cluster:everywhere(Nodes, fun() ->
            {ok, _} = application:ensure_all_started(holt),
            [{ok, _} = supervisor:start_child(kernel_safe_sup, Spec) || Spec <- Specs]
        end),
        Fun(Nodes)
    end).

supervisor(Name, Distribution) ->
    holt_supervisor:child_spec(#{name => Name, distribution => Distribution}).

daemon(Instance, Peers, Flags, Config) ->
    Args = Flags ++ [lists:concat(["--peer=", Peer]) || Peer <- Peers],
    Daemon = holt_ct_daemon:start_daemon([{registry, list_to_atom(Instance)} | Config], Args),
    _ = holt_daemon:port_of(Daemon),
    Daemon.

dir(Config) -> proplists:get_value(dir, Config).

await_voters(Node, Name, Count) ->
    holt_ct:await(Node, fun() ->
        case holt_nif:voters(Name) of
            {Count, Voters, false} when length(Voters) =:= Count -> true;
            Other -> Other
        end
    end).

await_saved(File) ->
    holt_ct:wait_until(fun() -> is_saved(File) end).

damage_when_saved(File, Deadline) ->
    ?assert(holt_deadline:left(Deadline) > 0),
    case is_saved(File) of
        true -> file:write_file(File, "junk", [raw]);
        false -> damage_when_saved(File, Deadline)
    end.

is_saved(File) ->
    {_, Bytes} = file:read_file(File),
    is_binary(Bytes) andalso binary:match(Bytes, <<"needle">>) =/= nomatch.

await(Status, Regex, Daemon, Args, Config) ->
    Check = fun() ->
        {Actual, Output} = Result = holt(Config, Daemon, Args),
        (Actual =:= Status andalso re:run(Output, Regex) =/= nomatch) orelse Result
    end,
    holt_ct:wait_until(Check, 30000).

expect(Status, Regex, {Actual, Output}) ->
    Match = re:run(Output, Regex, [dotall, {capture, none}]),
    ?assertEqual({Status, match}, {Actual, Match}, Output).
