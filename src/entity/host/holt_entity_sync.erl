%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a host waits for after a change of the members, before it starts entities again.
%%
%% A peer that does not answer in time is left out.  The worst result is a second copy of an
%% entity, which its store fences as in a netsplit.
-module(holt_entity_sync).

-export([run/2]).

-define(PEER_MS, 1000).

-type config() :: holt_entity_config:config().

%% @doc Runs in a process of its own.
-spec run(config(), Lost :: [node()]) -> ok.
run(#{supervisor := Sup} = Config, Lost) ->
    ok = holt_orders:await_ready(Sup),
    _ = holt_causal:has_new_map() andalso holt_causal:await_restored(),
    ok = await_lost(Config, Lost),
    _ = holt_parallel:map(fun(Node) -> await_peer(Config, Node) end, peers(Sup), ?PEER_MS),
    ok.

%% A save to the map has reached one other member, which need not be this one.
-spec await_lost(config(), Lost :: [node()]) -> ok.
await_lost(_Config, []) ->
    ok;
await_lost(#{supervisor := Sup, store := Store}, Lost) ->
    ok = timer:sleep(minority_ms(map_get(distribution, holt_children:config(Sup)), Lost)),
    case holt_entity_store:map(Store) of
        none -> ok;
        _Map -> holt_causal:catch_up(Lost, [])
    end.

%% A silent minority notices later that it has lost its quorum, and stops its entities only then.
-spec minority_ms(holt_distribution:distribution(), Lost :: [node()]) -> non_neg_integer().
minority_ms(Distribution, _Lost) when
    Distribution =:= uniform; Distribution =:= uniform_random; Distribution =:= local
->
    0;
minority_ms(_WithQuorum, Lost) ->
    lists:max([0 | [Ms || Node <- Lost, Ms <- [holt_heartbeat:lag_ms(Node)], Ms =/= none]]).

%% A member without the store starts no entities, and is slow to answer if it is receiving the map.
%% A daemon is a hidden node.
-spec peers(Supervisor :: atom()) -> [node()].
peers(Sup) ->
    [
        Node
     || {Node, Status} <- maps:to_list(holt_attributes:statuses(Sup)),
        Status =/= withheld,
        lists:member(Node, nodes()) andalso holt_remote:is_linked(Node)
    ].

%% Once the peer has this member's weight and status, it starts no entity that belongs here, and
%% its saves wait for this member.  This member then needs what the peer has written until then.
%% Earlier releases have these functions too.
-spec await_peer(config(), node()) -> ok.
await_peer(#{name := Type, supervisor := Sup, store := Store}, Node) ->
    {Actor, Seq} = holt_nif:version(Sup),
    _ = erpc:call(Node, holt_replica, wait, [Sup, {reached, node(), Actor, Seq}, ?PEER_MS]),
    Instances = [Type | [Map || Map <- [holt_entity_store:map(Store)], Map =/= none]],
    _ = [
        holt_replica:wait(Instance, {reached, Node, Theirs, Version}, ?PEER_MS)
     || Instance <- Instances,
        {Theirs, Version} <- [erpc:call(Node, holt_nif, version, [Instance])],
        is_integer(Version) andalso Version > 0
    ],
    ok.
