%% SPDX-License-Identifier: Apache-2.0
%% @doc Starts and moves while nodes A and B reach each other only through a relay.
-module(holt_reach_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4]).

-define(TYPE, holt_ct_entity).
-define(IDS, lists:seq(1, 20)).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [starts_beside_a_daemon] ++ holt_ct:extended([starts_and_moves_beside_a_third_node]).

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(none, Config)).
end_per_suite(_Config) -> ok.

starts_beside_a_daemon(Config) ->
    Supervisors = [
        #{name => hashed},
        #{name => random, distribution => uniform_random},
        #{name => quorate, distribution => uniform_quorum},
        #{name => custom, distribution => holt_ct_child},
        #{name => generated, ids => generated},
        #{name => active, ids => generated, redistribution => active}
    ],
    Names = [Name || #{name := Name} <- Supervisors],
    holt_ct_cluster:with_nodes(2, holt_ct_cluster:no_overlap(), fun(Nodes) ->
        %% The custom strategy prefers the last node.
        [A, B] = lists:sort(Nodes),
        Job = holt_ct_declared:singleton(job),
        holt_ct_declared:start(Nodes, [{holt_entity, [?TYPE, #{}]}, {holt_singleton, [Job]}]),
        holt_ct_declared:start(Nodes, [{holt_supervisor, [Options]} || Options <- Supervisors]),
        _ = holt_ct_declared:start_daemon(Config, Nodes, ['Holt', ?TYPE, job | Names], []),
        holt_ct:await(A, fun() -> is_pid(holt_singleton:whereis(job)) end),
        Only = call(A, holt_singleton, whereis, [job]),
        Before = start_all(A, hashed, before),
        ok = cut(A, B, [holt_parts:name(holt_default, processes) | Names]),

        [?assertEqual({Sup, [A]}, {Sup, hosts(start_all(A, Sup, new))}) || Sup <- Names],
        ?assertEqual([A], hosts([call(A, holt_supervisor, start_static, [custom, Job])])),
        Register = fun(Id) -> call(A, holt, register_name, [Id, gen_event, start_link, []]) end,
        ?assertEqual([A], hosts(lists:map(Register, ?IDS))),
        ?assertEqual(taken(Before), start_all(A, hashed, before)),
        OfB = start_all(B, hashed, of_b),
        holt_ct:await(A, fun() -> length(holt_supervisor:which_children(hashed)) =:= 60 end),
        ?assertEqual(taken(OfB), start_all(A, hashed, of_b)),

        Add = fun(Id) -> holt_entity:call(?TYPE, Id, {add, c}, 30000) end,
        Counts = call(A, holt_parallel, map, [Add, ?IDS, 60000]),
        ?assertEqual([{Id, 1} || Id <- ?IDS], lists:sort(Counts)),
        ?assertEqual([Only, Only], [call(N, holt_singleton, whereis, [job]) || N <- Nodes]),
        ?assertEqual([], call(A, erlang, nodes, []))
    end).

%% The states do not fit into a record, so they need a connection.
starts_and_moves_beside_a_third_node(_Config) ->
    #{nodes := [A, B, C] = Nodes} = holt_test:start_cluster(3),
    Options = #{name => sup, handoff => true, spec_bytes_max => 2000},
    holt_ct_declared:start(Nodes, [{holt_supervisor, [Options]}]),
    ok = holt_ct:await_ready(Nodes, sup),
    ok = cut(A, B, [sup]),
    Started = start_all(A, sup, new),
    ?assertEqual([], hosts(Started) -- [A, C]),
    Items = lists:seq(1, 5000),
    _ = [ok = call(A, gen_server, call, [Pid, {put, Items}]) || {ok, Pid} <- Started],
    ok = call(A, holt_supervisor, drain, [sup, #{}]),
    Get = fun(Id) -> call(A, holt_supervisor, call, [sup, {new, Id}, get, 30000]) end,
    ?assertEqual([], [Id || Id <- ?IDS, Get(Id) =/= {Id, Items}]),

    %% A member behind a relay is better than none.
    ok = call(C, holt_supervisor, drain, [sup, #{}]),
    holt_ct:await(A, fun() -> holt_placement:takers(sup) =:= [{sup, B}] end),
    ?assertEqual([B], hosts(start_all(A, sup, last))).

cut(A, B, Instances) ->
    ok = holt_test:cut(A, B),
    Await = fun(Name) ->
        holt_ct:await(A, fun() -> holt_remote:vouchers(Name, {Name, B}) =/= [] end),
        holt_ct:await(B, fun() -> holt_remote:vouchers(Name, {Name, A}) =/= [] end)
    end,
    lists:foreach(Await, Instances).

start_all(Node, Sup, Tag) ->
    call(Node, fun() -> [holt_supervisor:start_child(Sup, spec(Tag, Id)) || Id <- ?IDS] end).

spec(Tag, Id) -> #{id => {Tag, Id}, start => {holt_ct_stale, start_link, [in_init, [], Id]}}.

hosts(Results) -> lists:usort(lists:map(fun({ok, Pid}) -> node(Pid) end, Results)).

taken(Results) -> [{error, {already_started, Pid}} || {ok, Pid} <- Results].
