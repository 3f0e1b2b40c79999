%% SPDX-License-Identifier: Apache-2.0
%% @doc holtd's snapshots: full restarts, stale files and disk faults.
-module(holt_cnode_snapshot_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, init_per_suite/1, end_per_suite/1, init_per_testcase/2, end_per_testcase/2]).
-export([cluster_returns/1, cluster_with_quorum_returns/1, old_snapshot_resurrects_nothing/1]).
-export([kill_during_write/1, failed_write/1, bad_files/1, bad_directories/1, version_1/1]).
-export([unusual_instance_names/1, named_process_finds_its_state/1]).
-export([named_process_finds_its_state_in_a_later_map/1]).
-export([start_reader/0]).

-import(holt_ct, [call/2, call/4]).

-define(FAST, ["--snapshot-interval-ms", "20"]).
-define(NEVER, ["--snapshot-interval-ms", "86400000"]).

all() ->
    [
        cluster_returns, cluster_with_quorum_returns, old_snapshot_resurrects_nothing,
        kill_during_write, failed_write, bad_files, bad_directories, version_1,
        unusual_instance_names, named_process_finds_its_state,
        named_process_finds_its_state_in_a_later_map
    ].

init_per_suite(Config) -> holt_ct_daemon:init_suite(Config).

end_per_suite(_Config) -> ok.

init_per_testcase(Case, Config) ->
    Dir = filename:join(proplists:get_value(priv_dir, Config), Case),
    [{dir, Dir} | holt_ct_daemon:init_case(reg, Config)].

end_per_testcase(_Case, _Config) -> ok.

cluster_returns(Config) ->
    restart_twice(#{}, Config).

cluster_with_quorum_returns(Config) ->
    restart_twice(#{distribution => uniform_quorum}, Config).

%% The first generation is killed and the second shuts down. All node names are new each time.
restart_twice(Options, Config) ->
    with_cluster(2, Options, fun([A, B] = Nodes) ->
        Daemon = daemon(Nodes, ?FAST, Config),
        ok = call(A, holt_registry, put_meta, [reg, colour, blue]),
        add(A, lists:seq(1, 12)),
        await_state(Nodes, Daemon, lists:seq(1, 12)),
        remove(B, [11, 12]),
        await_state(Nodes, Daemon, lists:seq(1, 10)),
        holt_ct_daemon:await_count(A, Daemon, 'reg.meta', 1),
        await_saved(A, Daemon),
        holt_test_daemon:kill(Daemon),
        [holt_test:kill(Node) || Node <- Nodes]
    end),
    Second = with_cluster(2, Options, fun([A, B] = Nodes) ->
        %% An application may start a child at boot, before it reaches the daemon.
        add(A, [5]),
        Daemon = daemon(Nodes, ?NEVER, Config),
        await_state(Nodes, Daemon, lists:seq(1, 10)),
        holt_ct:await(B, fun() -> holt_registry:meta(reg, colour) =:= {ok, blue} end),
        remove(B, [1]),
        add(B, [13]),
        await_state(Nodes, Daemon, lists:seq(2, 10) ++ [13]),
        [holt_test:shutdown(Node) || Node <- Nodes],
        Daemon
    end),
    holt_daemon:stop(Second),
    Third = daemon([], [], Config),
    with_cluster(2, Options, fun(Nodes) ->
        await_state(Nodes, Third, lists:seq(2, 10) ++ [13])
    end),
    holt_daemon:stop(Third).

%% A large map takes longer to arrive than a child's specification.
named_process_finds_its_state(Config) ->
    Flags = ["--instance=holt_default.processes" | ?NEVER],
    save_reader(Flags, Config),
    with_cluster(1, #{}, fun([B]) ->
        Replica = call(B, erlang, whereis, [holt_replica:process_name(map)]),
        ok = call(B, sys, install, [Replica, {fun pause_after_hello/3, running}]),
        Daemon = daemon([B], Flags, Config),
        holt_ct:wait_until(fun() -> call(B, fun() -> is_reader_due(Replica) end) end, 60000),
        call(B, erlang, send, [Replica, resume]),
        holt_ct:wait_until(fun() -> is_pid(call(B, holt, whereis_name, [reader])) end, 60000),
        ?assertEqual(1000, call(B, persistent_term, get, [entries_at_start])),
        holt_daemon:stop(Daemon)
    end).

%% The application that has the map starts after the first start has failed for lack of it.
named_process_finds_its_state_in_a_later_map(Config) ->
    Flags = ["--instance=holt_default.processes" | ?NEVER],
    save_reader(Flags, Config),
    holt_ct_cluster:with_nodes(1, holt_ct_cluster:no_overlap(), fun([B]) ->
        {ok, _} = call(B, application, ensure_all_started, [holt]),
        Daemon = daemon([B], Flags, Config),
        Explain = fun() -> call(B, holt_supervisor, explain, [holt_default, reader]) end,
        holt_ct:wait_until(fun() -> [R || #{reason := {badarg, _} = R} <- [Explain()]] =/= [] end),
        Map = holt_crdt:child_spec(#{name => map}),
        {ok, _} = call(B, supervisor, start_child, [kernel_safe_sup, Map]),
        holt_ct:wait_until(fun() -> is_pid(call(B, holt, whereis_name, [reader])) end, 60000),
        ?assertEqual(1000, call(B, persistent_term, get, [entries_at_start])),
        holt_daemon:stop(Daemon)
    end).

save_reader(Flags, Config) ->
    with_cluster(1, #{}, fun([A]) ->
        Daemon = daemon([A], Flags, Config),
        call(A, fun() ->
            [ok = holt_crdt:put(map, N, N) || N <- lists:seq(1, 1000)],
            {ok, _} = holt:register_name(reader, ?MODULE, start_reader, [])
        end),
        holt_ct_daemon:await_count(A, Daemon, map, 1000),
        holt_ct_daemon:await_count(A, Daemon, 'holt_default.processes', 1),
        holt_daemon:stop(Daemon)
    end).

pause_after_hello(running, _Event, _Name) ->
    case holt_nif:restoring(map) of
        0 -> running;
        _ -> receive resume -> done end
    end.

%% The reader has started, or its keeper is waiting for the map.
is_reader_due(Replica) ->
    {messages, Messages} = process_info(Replica, messages),
    is_pid(holt:whereis_name(reader)) orelse
        [From || {'$gen_call', From, {await, restored, _}} <- Messages] =/= [].

start_reader() ->
    persistent_term:put(entries_at_start, holt_crdt:count(map)),
    gen_event:start_link().

old_snapshot_resurrects_nothing(Config) ->
    with_cluster(1, #{}, fun([A]) ->
        Daemon = daemon([A], ?NEVER, Config),
        add(A, lists:seq(1, 10)),
        await_state([A], Daemon, lists:seq(1, 10)),
        holt_daemon:stop(Daemon),
        remove(A, lists:seq(1, 5)),
        %% The only node that saw the deleted entries is replaced.
        with_cluster(1, #{}, fun([B]) ->
            true = call(B, net_kernel, connect_node, [A]),
            [holt_ct_daemon:members([A, B], Name, []) || Name <- [map, sup]],
            [holt_ct:await(B, fun() -> holt_cluster:in_sync(Name) end) || Name <- [map, sup]],
            holt_test:shutdown(A),
            Again = daemon([B], [], Config),
            holt_daemon:await_line("map: restored 10 entries", Again),
            holt_daemon:await_line("sup: restored 10 entries", Again),
            [holt_ct_daemon:await_sync(B, Again, Name) || Name <- [map, sup]],
            await_state([B], Again, lists:seq(6, 10)),
            holt_daemon:stop(Again)
        end)
    end).

kill_during_write(Config) ->
    Before = install_fixture(Config),
    with_cluster(1, #{}, fun([A]) ->
        Daemon = daemon([A], ?NEVER, Config),
        fill(A, Daemon),
        %% Writing to a pipe blocks after its first bytes, so the kill cannot come too late.
        Temporary = path("holtd.tmp", Config),
        {0, _} = holt_daemon:command(os:find_executable("mkfifo"), [Temporary]),
        {ok, Pipe} = file:open(Temporary, [raw, read, write, binary]),
        holt_test_daemon:signal("TERM", Daemon),
        ?assertEqual({ok, <<"HOLTSNAP">>}, file:read(Pipe, 8)),
        ?assertEqual(1003, holt_ct_daemon:ask(A, Daemon, {count, map})),
        holt_test_daemon:kill(Daemon)
    end),
    assert_fixture_loads(Before, Config).

failed_write(Config) ->
    install_fixture(Config),
    with_cluster(1, #{}, fun([A]) ->
        %% Like a full disk, the limit lets a write succeed in part and then fail.
        Daemon = start(?FAST, #{wrap => "ulimit -f 64"}, Config),
        fill(A, Daemon),
        holt_daemon:await_line("error.*cannot save .*/map.snapshot: File too large", Daemon),
        call(A, fun() -> [holt_crdt:delete(map, {big, N}) || N <- lists:seq(1, 1000)] end),
        holt_daemon:await_line("map.snapshot is up to date again", Daemon),
        holt_ct_daemon:await_count(A, Daemon, map, 3),
        holt_daemon:stop(Daemon),
        {ok, Before} = file:read_file(path("map.snapshot", Config)),
        Again = start(?NEVER, #{wrap => "ulimit -f 64"}, Config),
        fill(A, Again),
        holt_test_daemon:signal("TERM", Again),
        ?assertEqual(1, holt_test_daemon:exit_status(Again)),
        assert_fixture_loads(Before, Config)
    end).

bad_files(Config) ->
    <<Magic:8/binary, 1:32, Head:30/binary, Byte, Tail/binary>> = Good = install_fixture(Config),
    {ok, Sup} = file:read_file(path("sup.snapshot", Config)),
    File = path("map.snapshot", Config),
    [
        begin
            ok = file:write_file(File, Bytes),
            assert_refused(["cannot load .*/map.snapshot: .*", Text], Flags, Config),
            ?assertEqual({ok, Bytes}, file:read_file(File))
        end
     || {Bytes, Flags, Text} <- [
            {<<>>, [], "truncated"},
            {binary:part(Good, 0, byte_size(Good) - 1), [], "wrong checksum"},
            {<<Good/binary, 0>>, [], "wrong checksum"},
            {<<Magic/binary, 1:32, Head/binary, (Byte bxor 1), Tail/binary>>, [], "wrong checksum"},
            {<<Magic/binary, 2:32>>, [], "format version 2, and this holtd reads version 1"},
            {<<"some other file">>, [], "not a holt snapshot"},
            {Sup, [], "belongs to the instance sup"},
            {Good, ["--option", "keys=group"], "it has keys=map, but keys=group is configured"}
        ]
    ].

bad_directories(Config) ->
    Daemon = daemon([], [], Config),
    assert_refused("another holtd is using it", [], Config),
    assert_refused("Not a directory", ["--data-dir", path("holtd.lock", Config)], Config),
    holt_daemon:stop(Daemon).

%% The fixtures were written by the first holtd with snapshots. Never regenerate them.
version_1(Config) ->
    install_fixture(Config),
    with_cluster(1, #{}, fun(Nodes) ->
        Daemon = daemon(Nodes, [], Config),
        await_state(Nodes, Daemon, [1, 2, 3]),
        holt_daemon:stop(Daemon)
    end).

unusual_instance_names(Config) ->
    Names = ["../up", "a/b", "a_b", "a b" | [lists:duplicate(N, $x) || N <- [249, 250]]],
    Flags = lists:append([["--instance", Name, "--option", "keys=map"] || Name <- Names]),
    holt_daemon:stop(daemon([], Flags, Config)),
    ?assertEqual(6, length(filelib:wildcard("*.snapshot", path("", Config)))),
    Daemon = daemon([], Flags, Config),
    [holt_daemon:await_line([" ", Name, ": restored 0"], Daemon) || Name <- Names],
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% Helpers

with_cluster(Count, Options, Fun) ->
    holt_ct_cluster:with_nodes(Count, holt_ct_cluster:no_overlap(), fun(Nodes) ->
        [
            call(Node, fun() ->
                {ok, _} = application:ensure_all_started(holt),
                {ok, _} = supervisor:start_child(kernel_safe_sup, Module:child_spec(Instance))
            end)
         || Node <- Nodes,
            {Module, Instance} <- [
                {holt_registry, #{name => reg}},
                {holt_crdt, #{name => map}},
                {holt_supervisor, Options#{name => sup}}
            ]
        ],
        holt_ct_daemon:members(Nodes, sup, []),
        Fun(Nodes)
    end).

add(Node, Ids) ->
    call(Node, fun() ->
        [ok = holt_crdt:put(map, Id, {value, Id}) || Id <- Ids],
        Spec = fun(Id) ->
            #{id => Id, start => {gen_event, start_link, [{via, holt_registry, {reg, Id}}]}}
        end,
        [{ok, _} = holt_supervisor:start_child(sup, Spec(Id)) || Id <- Ids]
    end).

remove(Node, Ids) ->
    call(Node, fun() ->
        [ok = holt_crdt:delete(map, Id) || Id <- Ids],
        [ok = holt_supervisor:terminate_child(sup, Id) || Id <- Ids]
    end).

fill(Node, Daemon) ->
    call(Node, fun() ->
        [ok = holt_crdt:put(map, {big, N}, rand:bytes(1000)) || N <- lists:seq(1, 1000)]
    end),
    holt_ct_daemon:await_count(Node, Daemon, map, 1003).

%% Exactly these ids have an entry, and a running child that holds its name.
await_state([First | _] = Nodes, Daemon, Ids) ->
    Where = fun(Id) -> holt_registry:whereis_name({reg, Id}) end,
    State = fun() ->
        Children = holt_supervisor:which_children(sup),
        [
            [Id || {Id, {value, Id}} <- holt_crdt:to_list(map)],
            [Id || {Id, _, _, _} <- Children],
            [Id || {Id, Pid, _, _} <- Children, is_pid(Pid), Pid =:= Where(Id)]
        ]
    end,
    holt_ct:wait_until(
        fun() ->
            Held = [
                [element(1, Entry) || Entry <- holt_ct_daemon:list(First, Daemon, Name, #{})]
             || Name <- [map, sup]
            ],
            All = [lists:sort(L) || L <- lists:append([Held | [call(N, State) || N <- Nodes]])],
            lists:usort(All) =:= [Ids] orelse All
        end,
        30000
    ).

await_saved(Node, Daemon) ->
    Start = erlang:monotonic_time(millisecond),
    holt_ct:wait_until(fun() ->
        Elapsed = erlang:monotonic_time(millisecond) - Start,
        Metrics = holt_ct_daemon:ask(Node, Daemon, metrics),
        lists:max([Age || #{name := snapshot_age_ms, value := Age} <- Metrics]) + 20 < Elapsed
    end).

daemon(Peers, Flags, Config) ->
    Daemon = start(Flags ++ ["--peer=" ++ atom_to_list(Peer) || Peer <- Peers], #{}, Config),
    Info = fun() -> holt_ct_daemon:holt(Config, Daemon, ["info"]) end,
    holt_ct:wait_until(fun() -> element(1, Info()) =:= 0 end),
    Daemon.

start(Flags, Options, Config) ->
    Common = ["--data-dir", path("", Config), "--instance=reg.meta", "--instance=map"],
    Args = Common ++ Flags ++ ["--instance=sup"],
    holt_ct_daemon:start_daemon(holt_ct_daemon:daemon_name(), Config, Args, Options).

path(File, Config) -> filename:join(proplists:get_value(dir, Config), File).

install_fixture(Config) ->
    Source = proplists:get_value(source, ?MODULE:module_info(compile)),
    Fixtures = filename:join(filename:dirname(Source), "snapshots_v1"),
    ok = file:make_dir(path("", Config)),
    [
        {ok, _} = file:copy(filename:join(Fixtures, File), path(File, Config))
     || File <- ["map.snapshot", "sup.snapshot"]
    ],
    {ok, Map} = file:read_file(path("map.snapshot", Config)),
    Map.

assert_fixture_loads(Bytes, Config) ->
    ?assertEqual({ok, Bytes}, file:read_file(path("map.snapshot", Config))),
    Daemon = daemon([], ?NEVER, Config),
    ?assertEqual({0, "3\n"}, holt_ct_daemon:holt(Config, Daemon, ["count", "map"])),
    ?assertEqual({error, enoent}, file:read_file_info(path("holtd.tmp", Config))),
    holt_daemon:stop(Daemon).

assert_refused(Regex, Flags, Config) ->
    Daemon = start(Flags, #{}, Config),
    ?assertEqual(1, holt_test_daemon:exit_status(Daemon)),
    holt_daemon:await_line(Regex, Daemon),
    holt_test_daemon:close(Daemon).
