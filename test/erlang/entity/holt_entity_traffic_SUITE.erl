%% SPDX-License-Identifier: Apache-2.0
%% @doc What entity types cost the connections between nodes, by counts of messages.
-module(holt_entity_traffic_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/2]).
-import(holt_test, [call/2, call/4]).

-define(E, holt_ct_entity).
-define(SUP, 'holt_ct_entity.processes').
-define(WAIT_MS, 30000).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [
        only_those_who_wait_get_names_at_once,
        join_costs_the_other_pairs_no_call_and_few_packets,
        stop_costs_the_other_pairs_few_packets
    ].

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

%% With a wait of an hour, a name arrives only if a node has asked for it.
only_those_who_wait_get_names_at_once(_Config) ->
    #{nodes := [Host, Caller, Other]} = cluster(3, [?E]),
    IsFirst = fun(Id) -> holt_distribution:in_line(?SUP, Id, []) =:= {ok, {?SUP, Host}} end,
    [Id | Ids] = call(Host, lists, filter, [IsFirst, lists:seq(1, 300)]),
    Where = fun(Node, Of) -> call(Node, holt_entity, whereis, [?E, Of]) end,
    Add = fun(Node, Of) -> call(Node, holt_entity, call, [?E, Of, {add, n}, ?WAIT_MS]) end,
    [1 = Add(Host, Of) || Of <- tl(Ids)],
    wait_until(fun() -> is_pid(Where(Other, lists:last(Ids))) end, ?WAIT_MS),
    ok = call(Host, holt_nif, linger, [?E, 3600000]),
    1 = Add(Host, hd(Ids)),
    [wait_until(fun() -> is_pid(Where(Node, hd(Ids))) end, ?WAIT_MS) || Node <- [Other, Caller]],

    ?assertEqual(1, Add(Caller, Id)),
    Pid = Where(Caller, Id),
    ?assertEqual({Host, undefined}, {node(Pid), Where(Other, Id)}),
    ?assertEqual({2, Pid}, {Add(Other, Id), Where(Other, Id)}),

    ok = call(Host, gen_server, stop, [Pid, shutdown, ?WAIT_MS]),
    ?assertEqual(Pid, Where(Caller, Id)),
    ?assertEqual(3, Add(Caller, Id)),
    ok = call(Caller, holt_entity, stop, [?E, Id]),
    ?assertEqual(undefined, Where(Caller, Id)).

join_costs_the_other_pairs_no_call_and_few_packets(_Config) ->
    Types = holt_ct_types:names(10),
    #{nodes := [A, B], cluster := Cluster} = cluster(2, Types),
    Tracer = call(A, fun() -> trace(B) end),
    New = holt_test:add_node(Cluster),
    ready([A, B, New], Types),
    Seen = call(A, fun() -> Tracer ! {take, self()}, receive {seen, All} -> All end end),
    ?assertEqual([], [Call || {call, _, _} = Call <- Seen]),
    Packed = [Count || {packed, Count} <- Seen],
    ?assert(lists:sum(Packed) > length(Packed), Packed).

%% Each goodbye makes the others exchange their voters.
stop_costs_the_other_pairs_few_packets(_Config) ->
    Types = holt_ct_types:names(10),
    #{nodes := [A, B, Leaver]} = cluster(3, Types),
    Census = fun() -> lists:usort([holt_nif:census(Name) || {Name, _} <- holt_nif:instances()]) end,
    wait_until(fun() -> call(A, Census) =:= [{3, 3}] end, ?WAIT_MS),
    Tracer = call(A, fun() -> trace_direct(B) end),
    ok = holt_test:shutdown(Leaver),
    wait_until(fun() -> call(A, Census) =:= [{2, 2}] end, ?WAIT_MS),
    Direct = call(A, fun() -> Tracer ! {take, self()}, receive {seen, All} -> All end end),
    ?assert(length(Direct) < length(call(A, holt_nif, instances, [])) div 2, length(Direct)).

trace_direct(Peer) ->
    Tracer = spawn(fun() -> collect([]) end),
    ToPeer = [{['$1', {holt_data, '_', '_'}], [{'=:=', {node, '$1'}, Peer}], []}],
    _ = erlang:trace_pattern(send, ToPeer, []),
    _ = erlang:trace(all, true, [send, {tracer, Tracer}]),
    Tracer.

host(Type) ->
    map_get(host, holt_entity_config:find(Type)).

trace(Peer) ->
    Tracer = spawn(fun() -> collect([]) end),
    ToPeer = [{[Peer, '_', '_', '_', '_'], [], []}],
    1 = erlang:trace_pattern({holt_remote, rpc, 5}, ToPeer, [local]),
    _ = erlang:trace_pattern(send, [{[{holt_packer, Peer}, '_'], [], []}], []),
    _ = erlang:trace(all, true, [call, send, {tracer, Tracer}]),
    Tracer.

collect(Seen) ->
    receive
        {trace, _, call, {_, _, [_, M, F, _, _]}} -> collect([{call, M, F} | Seen]);
        {trace, _, send, {holt_packed, Frames}, _} -> collect([{packed, length(Frames)} | Seen]);
        {trace, _, send, {holt_data, _, <<13, 0, _/binary>>}, _} -> collect([voters | Seen]);
        {take, From} -> From ! {seen, Seen}
    end.

%%--------------------------------------------------------------------

cluster(Size, Types) ->
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(Size, #{
            children => holt_ct_types:child_specs(Types -- [?E], #{settle_ms => 200}) ++
                [holt_entity:child_spec(?E, #{settle_ms => 200}) || lists:member(?E, Types)],
            env => [{holt, [{default, false}]}],
            args => ["-kernel", "logger_level", "warning"]
        }),
    ready(Nodes, Types),
    #{nodes => Nodes, cluster => Cluster}.

%% Each host has also synchronized with a view in which all members are able.
ready(Nodes, Types) ->
    Options = #{members => length(Nodes), timeout => ?WAIT_MS},
    [ok = call(Node, holt_entity, await_ready, [Type, Options]) || Node <- Nodes, Type <- Types],
    IsSettled = fun(Type) ->
        Config = holt_entity_config:find(Type),
        holt_ct_types:are_able(Type, Nodes) andalso
            ets:lookup_element(host(Type), gate, 2) =:= {open, holt_entity_gate:view_id(Config)}
    end,
    [wait_until(fun() -> call(N, lists, all, [IsSettled, Types]) end, ?WAIT_MS) || N <- Nodes].
