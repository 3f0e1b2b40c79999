%% SPDX-License-Identifier: Apache-2.0
%% @doc Maps on three nodes: puts at the same time, deaths, cuts and new neighbours.
-module(holt_crdt_cluster_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, groups/0, init_per_suite/1, end_per_suite/1]).
-export([init_per_group/2, end_per_group/2, init_per_testcase/2, end_per_testcase/2]).
-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4]).
-import(holt_ct_cluster, [nodes_of/1, no_overlap/0, with_nodes/3, everywhere/2, tick/0]).

%% What was taken away is forgotten after some of these.
-define(INTERVAL_MS, 100).

all() ->
    [{group, shared}, {group, own}].

groups() ->
    [
        %% Three nodes for all of them; each case has a map of its own on them.
        {shared, [], [
            three_nodes_put_and_delete,
            three_nodes_put_the_same_key,
            the_put_of_the_last_start_wins,
            put_beside_a_delete_stays,
            neighbour_is_added_under_load,
            puts_during_a_stop_are_refused_or_kept,
            neighbours_of_other_names,
            neighbour_comes_later,
            three_nodes_are_cut_and_meet_again,
            replica_processes_are_killed_under_load,
            map_ends_and_its_entries_stay
        ]},
        %% Nodes of their own, which do not outlive it.
        {own, [], [node_is_killed_and_its_entries_stay]}
    ].

init_per_suite(Config) ->
    Config.

end_per_suite(_Config) ->
    ok.

init_per_group(shared, Config) ->
    [{nodes, holt_ct:start_nodes(3, no_overlap())} | Config];
init_per_group(own, Config) ->
    Config.

end_per_group(shared, Config) ->
    holt_ct:stop_nodes(nodes_of(Config));
end_per_group(own, _Config) ->
    ok.

init_per_testcase(Case, Config) ->
    [{map, Case} | Config].

end_per_testcase(Case, Config) ->
    everywhere(proplists:get_value(nodes, Config, []), fun() -> stop(Case) end).

%%--------------------------------------------------------------------
%% Three nodes

three_nodes_put_and_delete(Config) ->
    {Map, [A, B, C] = Nodes} = start_everywhere(Config),
    put_many(A, Map, 1000),
    put_many(B, Map, 1000),
    await_count(Nodes, Map, 2000),
    %% Anybody may change and take away what others have put.
    call(C, fun() ->
        _ = [ok = holt_crdt:delete(Map, {A, N}) || N <- lists:seq(1, 1000)],
        _ = [ok = holt_crdt:put(Map, {B, N}, changed) || N <- lists:seq(1, 500)]
    end),
    Left =
        [{{B, N}, changed} || N <- lists:seq(1, 500)] ++ [{{B, N}, N} || N <- lists:seq(501, 1000)],
    await_list(Nodes, Map, lists:sort(Left)),
    await_rest(Nodes, Map).

%% Who wins is the same everywhere: and of puts that follow each other the later one.
three_nodes_put_the_same_key(Config) ->
    {Map, Nodes} = start_everywhere(Config),
    Keys = lists:seq(1, 300),
    Putters = [
        call(Node, fun() ->
            spawn(fun() ->
                [holt_crdt:put(Map, Key, {Node, Round}) || Round <- [1, 2, 3], Key <- Keys]
            end)
        end)
     || Node <- Nodes
    ],
    holt_ct:wait_until(fun() ->
        not lists:any(fun(Pid) -> call(node(Pid), erlang, is_process_alive, [Pid]) end, Putters)
    end),
    await_count(Nodes, Map, 300),
    await_rest(Nodes, Map),
    ?assertEqual([], [Entry || {_, {_, Round}} = Entry <- agreed_list(Nodes, Map), Round =/= 3]),
    lists:foreach(
        fun(Node) ->
            call(Node, fun() ->
                tick(),
                ok = holt_crdt:put(Map, 1, {last, Node})
            end),
            await_value(Nodes, Map, 1, {ok, {last, Node}})
        end,
        Nodes
    ).

%% A program puts something at each start, before its map has met the others.
the_put_of_the_last_start_wins(Config) ->
    {Map, [A | _] = Nodes} = start_everywhere(Config),
    lists:foreach(
        fun(Start) ->
            call(A, fun() -> ok = holt_crdt:stop(Map) end),
            call(A, fun holt_ct_cluster:tick/0),
            _ = start_map(A, #{name => Map}),
            call(A, fun() -> ok = holt_crdt:put(Map, key, Start) end)
        end,
        lists:seq(1, 20)
    ),
    await_value(Nodes, Map, key, {ok, 20}),
    await_rest(Nodes, Map),
    ok = call(A, holt_crdt, delete, [Map, key]),
    await_list(Nodes, Map, []).

%% The link is held, so neither has seen what the other did.
put_beside_a_delete_stays(Config) ->
    {Map, [A, B, C] = Nodes} = start_everywhere(Config),
    call(A, fun() -> ok = holt_crdt:put(Map, key, 1) end),
    await_value(Nodes, Map, key, {ok, 1}),
    Replica = holt_replica:process_name(Map),
    _ = [ok = call(Node, sys, suspend, [Replica]) || Node <- [A, B]],
    call(A, fun() -> ok = holt_crdt:delete(Map, key) end),
    call(B, fun() -> ok = holt_crdt:put(Map, key, 2) end),
    ?assertEqual(error, call(A, holt_crdt, get, [Map, key])),
    _ = [ok = call(Node, sys, resume, [Replica]) || Node <- [A, B]],
    await_rest(Nodes, Map),
    await_value(Nodes, Map, key, {ok, 2}),
    %% This one has seen it.
    call(C, fun() -> ok = holt_crdt:delete(Map, key) end),
    await_value(Nodes, Map, key, error),
    await_rest(Nodes, Map),
    await_value(Nodes, Map, key, error).

%% A hundred thousand entries, while another map becomes a neighbour: all are there, on both.
neighbour_is_added_under_load(Config) ->
    Map = proplists:get_value(map, Config),
    [A, B | _] = nodes_of(Config),
    Count = 100000,
    _ = [start_map(Node, #{name => Map, members => [Node]}) || Node <- [A, B]],
    Put = fun Put(N) ->
        ok = holt_crdt:put(Map, N rem Count, N rem Count),
        receive
            stop when N >= Count -> ok
        after 0 -> Put(N + 1)
        end
    end,
    Putter = call(A, fun() -> spawn(fun() -> Put(0) end) end),
    call(A, fun() -> holt_ct:wait_until(fun() -> holt_crdt:count(Map) > Count div 10 end) end),
    ?assertEqual(ok, call(A, holt_crdt, set_neighbours, [Map, [{Map, B}]])),
    Putter ! stop,
    await_count([A, B], Map, Count),
    Sum = fun() -> holt_crdt:fold(Map, fun({N, N}, Acc) -> Acc + N end, 0) end,
    ?assertEqual([Count * (Count - 1) div 2], lists:usort([call(Node, Sum) || Node <- [A, B]])).

puts_during_a_stop_are_refused_or_kept(Config) ->
    Map = proplists:get_value(map, Config),
    [A, B | _] = nodes_of(Config),
    _ = [start_map(Node, #{name => Map}) || Node <- [A, B]],
    ok = call(A, holt_cluster, await_ready, [Map, #{members => 2}]),
    Put = fun Put(N) ->
        try holt_crdt:put(Map, N + 1, N) of
            ok -> Put(N + 1)
        catch
            error:badarg -> N
        end
    end,
    Accepted = call(A, fun() ->
        Putter = erpc:send_request(node(), fun() -> Put(0) end),
        holt_ct:wait_until(fun() -> holt_crdt:count(Map) > 1000 end),
        ok = holt_crdt:stop(Map),
        erpc:receive_response(Putter)
    end),
    await_count([B], Map, Accepted).

neighbours_of_other_names(Config) ->
    Map = proplists:get_value(map, Config),
    [A, B, C] = nodes_of(Config),
    try
        _ = start_map(A, #{name => Map}),
        RootB = start_map(B, #{name => other_on_b}),
        _ = start_map(C, #{name => other_on_c}),
        _ = [
            call(Node, fun() -> ok = holt_crdt:put(Name, Node, 1) end)
         || {Node, Name} <- [{A, Map}, {B, other_on_b}, {C, other_on_c}]
        ],
        ok = call(A, holt_crdt, set_neighbours, [Map, [RootB, {other_on_c, C}]]),
        All = lists:sort([{Node, 1} || Node <- [A, B, C]]),
        _ = [await_list([N], M, All) || {N, M} <- [{A, Map}, {B, other_on_b}, {C, other_on_c}]],
        call(B, holt_crdt, stop, [other_on_b]),
        ?assertEqual({error, {no_instance, B}}, call(A, holt_crdt, set_neighbours, [Map, [RootB]]))
    after
        _ = [call(N, fun() -> stop(M) end) || {N, M} <- [{B, other_on_b}, {C, other_on_c}]]
    end.

neighbour_comes_later(Config) ->
    Map = proplists:get_value(map, Config),
    [A, B | _] = nodes_of(Config),
    _ = start_map(A, #{name => Map, members => [A]}),
    call(A, fun() -> ok = holt_crdt:put(Map, key, 1) end),
    ?assertEqual(ok, call(A, holt_crdt, set_neighbours, [Map, [B]])),
    _ = start_map(B, #{name => Map}),
    await_value([B], Map, key, {ok, 1}).

three_nodes_are_cut_and_meet_again(Config) ->
    {Map, [A, B, C] = Nodes} = start_everywhere(Config),
    call(A, fun() -> [ok = holt_crdt:put(Map, {old, N}, 1) || N <- lists:seq(1, 100)] end),
    await_count(Nodes, Map, 100),
    _ = [ok = holt_test:cut(C, Node) || Node <- [A, B]],
    await_members([A, B], Map, [A, B]),
    %% Both sides see all that there was, and go on.
    call(C, fun() ->
        100 = holt_crdt:count(Map),
        _ = [ok = holt_crdt:put(Map, {of_c, N}, 1) || N <- lists:seq(1, 100)],
        _ = [ok = holt_crdt:delete(Map, {old, N}) || N <- lists:seq(1, 50)],
        ok = holt_crdt:put(Map, both, c)
    end),
    call(A, fun() ->
        tick(),
        100 = holt_crdt:count(Map),
        _ = [ok = holt_crdt:put(Map, {old, N}, 2) || N <- lists:seq(41, 60)],
        ok = holt_crdt:put(Map, both, a)
    end),
    _ = [ok = holt_test:heal(C, Node) || Node <- [A, B]],
    await_rest(Nodes, Map),
    Expected =
        [{both, a}] ++
            [{{of_c, N}, 1} || N <- lists:seq(1, 100)] ++
            [{{old, N}, 2} || N <- lists:seq(41, 60)] ++
            [{{old, N}, 1} || N <- lists:seq(61, 100)],
    ?assertEqual(lists:sort(Expected), agreed_list(Nodes, Map)).

replica_processes_are_killed_under_load(Config) ->
    {Map, Nodes} = start_everywhere(Config),
    Putters = [
        call(Node, fun() ->
            spawn(fun() -> [ok = holt_crdt:put(Map, {Node, N}, N) || N <- lists:seq(1, 20000)] end)
        end)
     || Node <- Nodes
    ],
    _ = [
        call(Node, fun() ->
            Replica = holt_replica:process_name(Map),
            holt_ct:wait_until(fun() -> is_pid(whereis(Replica)) end),
            holt_ct:kill(whereis(Replica))
        end)
     || _ <- [1, 2], Node <- Nodes
    ],
    await_count(Nodes, Map, 60000),
    _ = [?assertNot(call(node(Pid), erlang, is_process_alive, [Pid])) || Pid <- Putters].

%% Stopped on the node that has put them; started again there, which is another life.
map_ends_and_its_entries_stay(Config) ->
    {Map, [A | Others] = Nodes} = start_everywhere(Config),
    put_many(A, Map, 500),
    await_count(Nodes, Map, 500),
    call(A, fun() -> ok = holt_crdt:stop(Map) end),
    Entries = [{{A, N}, N} || N <- lists:seq(1, 500)],
    ?assertEqual(Entries, agreed_list(Others, Map)),
    _ = start_map(A, #{name => Map}),
    await_list(Nodes, Map, Entries),
    call(A, fun() -> [ok = holt_crdt:delete(Map, {A, N}) || N <- lists:seq(1, 499)] end),
    await_list(Nodes, Map, [{{A, 500}, 500}]),
    await_rest(Nodes, Map),
    await_list(Nodes, Map, [{{A, 500}, 500}]).

%%--------------------------------------------------------------------
%% Nodes of their own

node_is_killed_and_its_entries_stay(Config) ->
    Map = proplists:get_value(map, Config),
    with_nodes(3, no_overlap(), fun([A, B, C] = Nodes) ->
        _ = [start_map(Node, #{name => Map}) || Node <- Nodes],
        put_many(A, Map, 500),
        await_count(Nodes, Map, 500),
        ok = holt_test:kill(A),
        await_members([B, C], Map, [B, C]),
        _ = [500 = call(Node, holt_crdt, count, [Map]) || Node <- [B, C]],
        %% What the dead has put can be changed and taken away.
        call(B, fun() ->
            _ = [ok = holt_crdt:delete(Map, {A, N}) || N <- lists:seq(1, 100)],
            _ = [ok = holt_crdt:put(Map, {A, N}, changed) || N <- lists:seq(101, 200)]
        end),
        Left =
            [{{A, N}, changed} || N <- lists:seq(101, 200)] ++
                [{{A, N}, N} || N <- lists:seq(201, 500)],
        await_list([B, C], Map, Left),
        %% Started again it has all of that, and nothing that was taken away.
        ok = holt_test:restart(A),
        call(A, fun() -> {ok, _} = application:ensure_all_started(holt) end),
        _ = start_map(A, #{name => Map}),
        await_list(Nodes, Map, Left),
        await_rest(Nodes, Map),
        await_list(Nodes, Map, Left),
        %% Those that were left have taken over the rows of the dead.
        call(C, fun() ->
            [ok = holt_crdt:delete(Map, Key) || {Key, _} <- holt_crdt:to_list(Map)]
        end),
        await_count(Nodes, Map, 0),
        await_rest(Nodes, Map),
        await_count(Nodes, Map, 0)
    end).

%%--------------------------------------------------------------------
%% Internal

%% Linked to nobody.
start_map(Node, Options) ->
    call(Node, fun() ->
        {ok, Root} = holt_crdt:start_link(Options#{vector_interval_ms => ?INTERVAL_MS}),
        true = unlink(Root),
        Root
    end).

start_everywhere(Config) ->
    Map = proplists:get_value(map, Config),
    Nodes = nodes_of(Config),
    _ = [start_map(Node, #{name => Map}) || Node <- Nodes],
    {Map, Nodes}.

stop(Map) ->
    _ = holt_nif:is_open(Map) andalso holt_crdt:stop(Map),
    ok.

put_many(Node, Map, Count) ->
    call(Node, fun() -> [ok = holt_crdt:put(Map, {Node, N}, N) || N <- lists:seq(1, Count)] end).

%% The same everywhere.
agreed_list(Nodes, Map) ->
    Lists = [call(Node, fun() -> lists:sort(holt_crdt:to_list(Map)) end) || Node <- Nodes],
    [List] = lists:usort(Lists),
    List.

await_list(Nodes, Map, List) ->
    await(Nodes, List, fun() -> lists:sort(holt_crdt:to_list(Map)) end).

await_count(Nodes, Map, Count) ->
    await(Nodes, Count, fun() -> holt_crdt:count(Map) end).

await_value(Nodes, Map, Key, Entry) ->
    await(Nodes, Entry, fun() -> holt_crdt:get(Map, Key) end).

await_members(Nodes, Map, Members) ->
    Expected = lists:sort([{Map, Node} || Node <- Members]),
    await(Nodes, Expected, fun() -> holt_cluster:members(Map) end).

await(Nodes, Expected, Fun) ->
    everywhere(Nodes, fun() ->
        holt_ct:wait_until(
            fun() ->
                Found = Fun(),
                Found =:= Expected orelse Found
            end,
            30000
        )
    end).

%% All nodes know exactly these members, at the same versions.
await_rest(Nodes, Map) ->
    holt_ct:wait_until(
        fun() ->
            Infos = [call(Node, holt_cluster, info, [Map]) || Node <- Nodes],
            Held = [
                lists:sort([{Actor, Version} || #{actor := Actor, version := Version} <- Actors])
             || #{actors := Actors} <- Infos
            ],
            length(lists:usort(Held)) =:= 1 andalso length(hd(Held)) =:= length(Nodes) orelse Held
        end,
        30000
    ).
