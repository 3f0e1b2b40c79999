%% SPDX-License-Identifier: Apache-2.0
%% @doc Deleted entries and terminated children stay gone, and cost no memory, on real nodes.
-module(holt_removal_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/2, call/4]).

all() ->
    [nothing_returns_after_a_deploy] ++
        holt_ct:extended([
            nothing_returns_after_an_eviction,
            nothing_returns_after_forgetting,
            a_joiner_sees_no_deleted_entry,
            finished_children_leave_no_memory,
            a_reader_hands_over_what_it_holds,
            a_key_outlives_many_restarts
        ]).

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

nothing_returns_after_a_deploy(_Config) ->
    nothing_returns(#{}, fun(_Node, _Name, _Isolated) -> ok end).

nothing_returns_after_an_eviction(_Config) ->
    nothing_returns(#{}, fun(Node, Name, Isolated) ->
        await(ok, fun() -> call(Node, holt_cluster, evict, [Name, Isolated]) end)
    end).

nothing_returns_after_forgetting(_Config) ->
    nothing_returns(#{forget_after_ms => 1000}, fun(Node, Name, _Isolated) ->
        await(2, fun() -> length(call(Node, holt_cluster, members, [Name, all])) end)
    end).

%% C is isolated and takes over every child.  The others remove all but one entry and one child,
%% and are then replaced by members that have never met C.
nothing_returns(Options, GiveUp) ->
    #{nodes := [A, B, C, D, E]} = holt_test:start_cluster(5),
    Start = fun(Node) ->
        start(Node, holt_crdt, Options#{name => map}),
        start(Node, holt_supervisor, Options#{name => sup})
    end,
    lists:foreach(Start, [A, B, C]),
    [ready(Node, Name, 3) || Node <- [A, B, C], Name <- [map, sup]],
    Ids = lists:seq(1, 100),
    call(A, fun() ->
        [{ok, {ok, _}} = {holt_crdt:put(map, Id, Id), start_child(Id)} || Id <- [kept | Ids]]
    end),
    [await({101, 101}, fun() -> counts(Node) end) || Node <- [A, B, C]],
    ok = holt_test:partition([C], [A, B, D, E]),
    [await(101, fun() -> running(Side) end) || Side <- [[C], [A, B]]],
    call(A, fun() ->
        [ok = holt_crdt:delete(map, Id) || Id <- Ids],
        [ok = holt_supervisor:terminate_child(sup, Id) || Id <- Ids]
    end),
    [GiveUp(A, Name, C) || Name <- [map, sup]],
    [
        begin
            Start(New),
            [ready(New, Name, 3) || Name <- [map, sup]],
            [stop(Old, Name) || Name <- [sup, map]]
        end
     || {Old, New} <- [{A, D}, {B, E}]
    ],
    ok = holt_test:heal(),
    [ready(Node, Name, 3) || Node <- [C, D, E], Name <- [map, sup]],
    ?assertEqual([{1, 1}, {1, 1}, {1, 1}], [counts(Node) || Node <- [C, D, E]]),
    await(1, fun() -> running([C, D, E]) end).

%% Both the writer and the member that deleted its entries are dead.
a_joiner_sees_no_deleted_entry(_Config) ->
    #{nodes := [Writer, Deleter, Survivor, Joiner]} = holt_test:start_cluster(4),
    [start(Node, holt_crdt, #{name => map}) || Node <- [Writer, Deleter, Survivor]],
    Keys = lists:seq(1, 20000),
    Count = fun(Node) -> fun() -> call(Node, holt_crdt, count, [map]) end end,
    call(Writer, fun() -> [ok = holt_crdt:put(map, Key, Key) || Key <- Keys] end),
    [await(20000, Count(Node)) || Node <- [Deleter, Survivor]],
    ok = holt_test:kill(Writer),
    call(Deleter, fun() -> [ok = holt_crdt:delete(map, Key) || Key <- Keys] end),
    await(0, Count(Survivor)),
    ok = holt_test:kill(Deleter),
    start(Joiner, holt_crdt, #{name => map, on_diffs => fun ?MODULE:record_diffs/1}),
    ready(Joiner, map, 2),
    ok = call(Survivor, holt_crdt, put, [map, last, 1]),
    await([{put, last, 1}], fun() -> call(Joiner, application, get_env, [?MODULE, diffs, []]) end).

record_diffs(Diffs) ->
    application:set_env(?MODULE, diffs, application:get_env(?MODULE, diffs, []) ++ Diffs).

finished_children_leave_no_memory(_Config) ->
    #{nodes := [A, _, Dead] = Nodes} = holt_test:start_cluster(3),
    [start(Node, holt_supervisor, #{name => sup}) || Node <- Nodes],
    [ready(Node, sup, 3) || Node <- Nodes],
    ok = holt_test:kill(Dead),
    await(2, fun() -> length(call(A, holt_cluster, members, [sup])) end),
    Job = fun(Id) ->
        {ok, _} = start_child(Id),
        ok = holt_supervisor:terminate_child(sup, Id)
    end,
    Memory = fun() -> maps:get(memory_bytes, call(A, holt_cluster, info, [sup])) end,
    call(A, lists, foreach, [Job, lists:seq(1, 100)]),
    Before = Memory(),
    [call(A, fun() -> Job(Id) end) || Id <- lists:seq(101, 1100)],
    await(true, fun() -> Memory() - Before < 1000 * 20 end).

%% The only holder has written nothing, and stops while a joiner is still copying.
a_reader_hands_over_what_it_holds(_Config) ->
    #{nodes := [Writer, Reader, Joiner]} = holt_test:start_cluster(3),
    [start(Node, holt_crdt, #{name => map, window_bytes => 65536}) || Node <- [Writer, Reader]],
    call(Writer, fun() -> [ok = holt_crdt:put(map, Key, Key) || Key <- lists:seq(1, 50000)] end),
    await(50000, fun() -> call(Reader, holt_crdt, count, [map]) end),
    stop(Writer, map),
    start(Joiner, holt_crdt, #{name => map}),
    await(true, fun() -> lists:member({map, Joiner}, call(Reader, holt_nif, members, [map])) end),
    stop(Reader, map),
    ?assertEqual(50000, call(Joiner, holt_crdt, count, [map])).

a_key_outlives_many_restarts(_Config) ->
    #{nodes := [Node]} = holt_test:start_cluster(1),
    ok = call(Node, logger, set_primary_config, [level, error]),
    Members = [{stays, Node}, {restarts, Node}],
    start(Node, holt_crdt, #{name => stays, members => Members}),
    Live = fun(Life) ->
        {ok, _} = holt_crdt:start_link(#{name => restarts, members => Members}),
        ok = holt_crdt:put(restarts, key, Life),
        ok = holt_cluster:await_ready(restarts, #{members => 2}),
        ok = holt_crdt:stop(restarts)
    end,
    [call(Node, fun() -> Live(Life) end) || Life <- lists:seq(1, 1100)],
    ok = call(Node, holt_crdt, put, [stays, key, last]),
    ?assertEqual([{key, last}], call(Node, holt_crdt, to_list, [stays])),
    ok = call(Node, holt_crdt, delete, [stays, key]),
    ?assertEqual([], call(Node, holt_crdt, to_list, [stays])).

start(Node, Module, #{name := Name} = Options) ->
    Spec = #{id => Name, start => {Module, start_link, [Options]}, type => supervisor},
    {ok, _} = call(Node, supervisor, start_child, [kernel_sup, Spec]).

stop(Node, Name) ->
    ok = call(Node, supervisor, terminate_child, [kernel_sup, Name]).

ready(Node, Name, Members) ->
    ok = call(Node, holt_cluster, await_ready, [Name, #{members => Members, timeout => 30000}]).

start_child(Id) ->
    Name = list_to_atom(lists:concat([job_, Id])),
    Spec = #{id => Id, start => {gen_event, start_link, [{local, Name}]}},
    holt_supervisor:start_child(sup, Spec).

%% Counts processes, whatever the records say.
running(Nodes) ->
    Names = [atom_to_list(Name) || Node <- Nodes, Name <- call(Node, erlang, registered, [])],
    length([Name || "job_" ++ _ = Name <- Names]).

counts(Node) ->
    #{specs := Specs} = call(Node, holt_supervisor, count_children, [sup]),
    {call(Node, holt_crdt, count, [map]), Specs}.

await(Expected, Fun) ->
    holt_ct:wait_until(
        fun() ->
            Found = Fun(),
            Found =:= Expected orelse {found, Found}
        end,
        30000
    ).
