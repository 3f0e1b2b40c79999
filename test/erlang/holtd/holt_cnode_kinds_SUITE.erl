%% SPDX-License-Identifier: Apache-2.0
%% @doc Maps and supervisors as the daemon holds them: it tells of them, counts as a member, and
%% brings them back when all nodes were gone at once.
-module(holt_cnode_kinds_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, groups/0, init_per_suite/1, end_per_suite/1]).
-export([init_per_group/2, end_per_group/2, init_per_testcase/2, end_per_testcase/2]).
-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4]).
-import(holt_ct_child, [spec/1]).
-import(holt_ct_cluster, [nodes_of/1, no_overlap/0, registry/1, with_nodes/3]).
-import(holt_ct_daemon, [
    start_daemon/2, peer_name/1, ask/3, holt/3, list/4, await_answer/4, await_count/4
]).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [{group, shared}, {group, own}].

groups() ->
    [
        {shared, [], [
            map_is_that_of_the_nodes,
            unused_metadata_is_not_awaited,
            children_are_those_of_the_nodes
        ]},
        {own, [], [
            all_nodes_are_killed_and_all_is_back,
            daemon_counts_for_a_quorum
        ]}
    ].

init_per_suite(Config) ->
    holt_ct_daemon:init_suite(Config).

end_per_suite(_Config) ->
    ok.

init_per_group(Group, Config) ->
    holt_ct_daemon:init_group(Group, Config).

end_per_group(Group, Config) ->
    holt_ct_daemon:end_group(Group, Config).

init_per_testcase(Case, Config) ->
    holt_ct_daemon:init_case(Case, Config).

end_per_testcase(Case, Config) ->
    _ = [call(Node, fun() -> stop(Case) end) || Node <- proplists:get_value(nodes, Config, [])],
    ok.

%%--------------------------------------------------------------------
%% Questions

map_is_that_of_the_nodes(Config) ->
    {Map, [A, B]} = {registry(Config), nodes_of(Config)},
    _ = [start(Node, holt_crdt, #{name => Map}) || Node <- [A, B]],
    Daemon = start_daemon(Config, ["--option", "keys=map", "--peer", peer_name(A)]),
    Entries = [{{key, N}, #{n => N}} || N <- lists:seq(1, 1500)],
    put_all(A, Map, [{<<"text">>, undefined} | Entries]),
    await_count(B, Daemon, Map, 1501),
    holt_ct:await_equal(1501, fun() -> call(B, holt_crdt, count, [Map]) end),
    ?assertEqual({ok, #{n => 7}}, ask(B, Daemon, {get, Map, {key, 7}})),
    ?assertEqual(error, ask(B, Daemon, {get, Map, nothing})),
    ?assertEqual(
        lists:sort(call(B, holt_crdt, to_list, [Map])),
        lists:sort(list(A, Daemon, Map, #{limit => 400}))
    ),
    ?assertMatch({error, {a_map, _}}, ask(A, Daemon, {whereis, Map, {key, 7}})),
    Holt = fun([Command | Args]) -> holt(Config, Daemon, [Command, atom_to_list(Map) | Args]) end,
    ?assertEqual({0, "#{n => 7}\n"}, Holt(["get", "{key, 7}"])),
    ?assertEqual({1, ""}, Holt(["get", "nothing"])),
    ?assertEqual({0, "{\"value\":\"#{n => 7}\"}\n"}, Holt(["get", "{key, 7}", "--json"])),
    ?assertEqual({1, "null\n"}, Holt(["get", "nothing", "--json"])),
    ?assertEqual({0, "<<\"text\">>\tundefined\n"}, Holt(["list", "--prefix", "te"])),
    {0, Json} = Holt(["list", "--prefix", "te", "--json"]),
    Entry = "{\"key\":\"<<\\\\\"text\\\\\">>\",\"value\":\"undefined\"}",
    ?assertMatch({match, _}, re:run(Json, Entry)),
    %% Whoever watches hears what subscribers of a node do.
    call(A, fun() ->
        Holtd = {holtd, holt_test_daemon:node_of(Daemon)},
        {ok, Ref} = gen_server:call(Holtd, {watch, Map, {key, new}}),
        ok = holt_crdt:put(Map, new, 1),
        ?assertEqual([#{type => put, key => new, value => 1}], heard(Ref)),
        ok = holt_crdt:put(Map, new, 2),
        ?assertEqual([#{type => put, key => new, value => 2, previous => 1}], heard(Ref)),
        ok = holt_crdt:delete(Map, new),
        ?assertEqual([#{type => deleted, key => new, previous => 2}], heard(Ref))
    end),
    holt_daemon:stop(Daemon).

heard(Ref) ->
    receive
        {holt, Ref, _, Changes} -> Changes
    after 10000 -> error(nothing_heard)
    end.

%% The daemon runs the map for the metadata, and no node does.
unused_metadata_is_not_awaited(Config) ->
    {Reg, [A | _]} = {registry(Config), nodes_of(Config)},
    Meta = holt_meta:name(Reg),
    _ = start(A, holt_registry, #{name => Reg}),
    Daemon = start_daemon(Config, instance(atom_to_list(Meta), "map") ++ ["--peer", peer_name(A)]),
    _ = holt_ct_daemon:members([A], Reg, [Daemon]),
    ok = call(A, holt_first_copy, await, [Meta, Reg, 10000, fun() -> false end]),
    ?assertMatch({_Actor, [_ | _]}, call(A, holt_node_facts, get, [{holt_first_copy, Meta}])),
    holt_daemon:stop(Daemon).

children_are_those_of_the_nodes(Config) ->
    {Sup, [A, B] = Nodes} = {registry(Config), nodes_of(Config)},
    Daemon = start_daemon(Config, ["--option", "keys=children", "--peer", peer_name(A)]),
    start_sups(Nodes, Sup, #{}),
    _ = holt_ct_daemon:members(Nodes, Sup, [Daemon]),
    Pids = [start_child(A, Sup, spec(Id)) || Id <- lists:seq(1, 20)],
    %% It has been passed over.
    ?assertEqual([A, B], lists:usort([node(Pid) || Pid <- Pids])),
    await_count(A, Daemon, Sup, 20),
    Children = lists:sort([
        {Id, running, node(Pid), Pid}
     || {Id, Pid} <- lists:zip(lists:seq(1, 20), Pids)
    ]),
    holt_ct:wait_until(fun() ->
        Told = lists:sort(list(A, Daemon, Sup, #{})),
        Told =:= Children orelse Told
    end),
    %% The child is confirmed a moment after its start, and each member learns that on its own.
    holt_ct:wait_until(fun() ->
        [Explained] = ask(A, Daemon, {explain, Sup, 7}),
        ?assertEqual(6, map_size(Explained)),
        Theirs = call(A, holt_supervisor, explain, [Sup, 7]),
        maps:with(maps:keys(Explained), Theirs) =:= Explained orelse {Explained, Theirs}
    end),
    ?assertEqual([], ask(A, Daemon, {explain, Sup, nobody})),
    Name = atom_to_list(Sup),
    {0, Lines} = holt(Config, Daemon, ["list", Name]),
    ?assertEqual(20, length(string:lexemes(Lines, "\n"))),
    Line = "^7\trunning\t\\S+\t<\\S+>$",
    ?assertMatch({match, _}, re:run(Lines, Line, [multiline])),
    {0, Json} = holt(Config, Daemon, ["list", Name, "--json"]),
    ?assertMatch({match, _}, re:run(Json, "{\"id\":\"7\",\"state\":\"running\",\"node\":\"")),
    {0, Table} = holt(Config, Daemon, ["explain", Name, "7"]),
    ?assertMatch({match, _}, re:run(Table, "^running\t<", [multiline])),
    ?assertMatch({0, "[{" ++ _}, holt(Config, Daemon, ["explain", Name, "7", "--json"])),
    ?assertMatch({1, _}, holt(Config, Daemon, ["explain", Name, "nobody"])),
    ?assertMatch({4, _}, holt(Config, Daemon, ["lookup", Name, "7"])),
    _ = [ok = call(B, holt_supervisor, terminate_child, [Sup, Id]) || Id <- lists:seq(1, 20)],
    await_answer(A, Daemon, {list, Sup, #{}}, {[], done}),
    ?assertEqual(0, ask(A, Daemon, {count, Sup})),
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% Nodes that go

%% Entries, the children that have not ended, and the data of a registry.
all_nodes_are_killed_and_all_is_back(Config) ->
    Reg = registry(Config),
    Map = list_to_atom(atom_to_list(Reg) ++ "_map"),
    Sup = list_to_atom(atom_to_list(Reg) ++ "_sup"),
    with_nodes(3, no_overlap(), fun([A, B, C] = Nodes) ->
        Daemon = start_daemon(
            Config,
            instance(atom_to_list(Reg) ++ ".meta", "map") ++ instance(atom_to_list(Map), "map") ++
                instance(atom_to_list(Sup), "children") ++ ["--peer", peer_name(A)]
        ),
        start_all(Nodes, Reg, Map, Sup),
        [ok = call(Node, holt_crdt, put, [Map, Node, here]) || Node <- Nodes],
        ok = call(A, holt_crdt, put, [Map, gone, soon]),
        ok = call(C, holt_registry, put_meta, [Reg, colour, blue]),
        _ = [start_child(A, Sup, spec(Id)) || Id <- lists:seq(1, 30)],
        await_children(Nodes, Sup, lists:seq(1, 30)),
        holt_ct:await_equal({ok, soon}, fun() -> call(B, holt_crdt, get, [Map, gone]) end),
        _ = [ok = call(B, holt_supervisor, terminate_child, [Sup, Id]) || Id <- lists:seq(21, 30)],
        ok = call(B, holt_crdt, delete, [Map, gone]),
        Entries = lists:sort([{Node, here} || Node <- Nodes]),
        await_entries(Nodes, Map, Entries),
        await_answer(A, Daemon, {count, Map}, 3),
        await_answer(A, Daemon, {count, Sup}, 20),
        await_answer(A, Daemon, {count, holt_meta:name(Reg)}, 1),

        ok = kill_at_once(Nodes),
        await_waiting(Config, Daemon, Sup, 20),
        _ = [ok = holt_test:restart(Node) || Node <- Nodes],
        start_all(Nodes, Reg, Map, Sup),
        %% As a program does at each boot, whether or not the daemon is there yet.
        _ = [call(Node, holt_supervisor, start_child, [Sup, spec(5)]) || Node <- Nodes],
        await_entries(Nodes, Map, Entries),
        await_children(Nodes, Sup, lists:seq(1, 20)),
        ?assertEqual({ok, blue}, await_meta(B, Reg, colour)),
        %% They are children like others.
        _ = [ok = call(C, holt_supervisor, terminate_child, [Sup, Id]) || Id <- lists:seq(1, 19)],
        await_children(Nodes, Sup, [20]),
        holt_daemon:stop(Daemon)
    end).

%% Two nodes alone would stop when one is lost.
daemon_counts_for_a_quorum(Config) ->
    Sup = registry(Config),
    with_nodes(2, no_overlap(), fun([A, B] = Nodes) ->
        Daemon = start_daemon(Config, ["--option", "keys=children", "--peer", peer_name(A)]),
        start_sups(Nodes, Sup, #{distribution => uniform_quorum}),
        _ = holt_ct_daemon:members(Nodes, Sup, [Daemon]),
        ok = holt_ct:await_ready(Nodes, Sup),
        _ = [start_child(A, Sup, spec(Id)) || Id <- lists:seq(1, 10)],
        ok = holt_test:kill(B),
        await_children([A], Sup, lists:seq(1, 10)),
        ok = holt_test_daemon:kill(Daemon),
        await_children([A], Sup, [])
    end).

%% None of them sees the end of another.
kill_at_once(Nodes) ->
    "" = os:cmd(lists:join(" ", ["kill -KILL" | [holt_test:os_pid(Node) || Node <- Nodes]])),
    holt_ct:wait_until(fun() -> not lists:any(fun is_running/1, Nodes) end).

is_running(Node) ->
    try holt_test:os_pid(Node) of
        _ -> true
    catch
        error:badarg -> false
    end.

%% What the daemon says when it is alone.
await_waiting(Config, Daemon, Sup, Count) ->
    holt_ct:wait_until(
        fun() ->
            {0, Text} = holt(Config, Daemon, ["list", atom_to_list(Sup)]),
            States = [lists:nth(2, string:split(L, "\t", all)) || L <- string:lexemes(Text, "\n")],
            States =:= lists:duplicate(Count, "waiting") orelse Text
        end,
        30000
    ).

%%--------------------------------------------------------------------
%% Instances

instance(Name, Keys) ->
    ["--instance", Name, "--option", "keys=" ++ Keys].

%% Linked to nobody.
start(Node, Module, Options) ->
    call(Node, fun() ->
        {ok, _} = application:ensure_all_started(holt),
        {ok, Root} = Module:start_link(Options),
        true = unlink(Root),
        Root
    end).

start_sups(Nodes, Sup, Options) ->
    _ = [start(Node, holt_supervisor, Options#{name => Sup, settle_ms => 200}) || Node <- Nodes],
    ok.

start_all(Nodes, Reg, Map, Sup) ->
    _ = [start(Node, holt_registry, #{name => Reg}) || Node <- Nodes],
    _ = [start(Node, holt_crdt, #{name => Map}) || Node <- Nodes],
    start_sups(Nodes, Sup, #{}).

stop(Name) ->
    _ = is_pid(whereis(Name)) andalso holt_instance:stop(Name, normal, infinity),
    ok.

put_all(Node, Map, Entries) ->
    call(Node, fun() -> [ok = holt_crdt:put(Map, Key, Value) || {Key, Value} <- Entries] end).

start_child(Node, Sup, Spec) ->
    {ok, Pid} = call(Node, holt_supervisor, start_child, [Sup, Spec]),
    Pid.

await_entries(Nodes, Map, Entries) ->
    holt_ct:wait_until(
        fun() ->
            All = [lists:sort(call(Node, holt_crdt, to_list, [Map])) || Node <- Nodes],
            lists:usort(All) =:= [Entries] orelse All
        end,
        30000
    ).

%% These run, each once, and all nodes say so.
await_children(Nodes, Sup, Ids) ->
    holt_ct:wait_until(
        fun() ->
            Alive = [Id || Node <- Nodes, Id <- call(Node, fun alive/0)],
            Said = [
                [Id || {Id, Pid, _, _} <- Children, is_pid(Pid)]
             || Node <- Nodes, Children <- [call(Node, holt_supervisor, which_children, [Sup])]
            ],
            Seen = [lists:sort(List) || List <- [Alive | Said]],
            lists:usort(Seen) =:= [Ids] orelse Seen
        end,
        60000
    ).

alive() ->
    [Id || {Id, _Pid} <- holt_ct_child:lives()].

await_meta(Node, Reg, Key) ->
    call(Node, fun() ->
        holt_ct:wait_until(fun() -> holt_registry:meta(Reg, Key) =/= error end, 30000),
        holt_registry:meta(Reg, Key)
    end).
