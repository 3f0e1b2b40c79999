%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a host waits for after a change of the members, before it starts entities again.
%%
%% A peer that does not send its names in time is left out.  The worst result is a second copy of an
%% entity, as in a netsplit.  A missing write to the map could lose a change, so that wait is long.
-module(holt_entity_sync).

-export([run/3, warm_up/1]).

-define(NAMES_MS, 1000).
-define(MAP_MS, 30000).

-type config() :: holt_entity_config:config().

%% @doc Runs in a process of its own.  The saves of the peers have waited for this member, unless it
%% is new.
-spec run(config(), Lost :: [node()], IsNew :: boolean()) -> ok.
run(#{name := Type, supervisor := Sup, store := Store} = Config, Lost, IsNew) ->
    _ = IsNew andalso holt_causal:has_new_map() andalso holt_causal:await_restored(),
    ok = await_lost(Config, Lost),
    ok = each_peer(fun(Node) -> await_names(Type, Sup, Node) end, Sup, ?NAMES_MS),
    case IsNew andalso holt_entity_store:map(Store) of
        Map when Map =:= false; Map =:= none -> ok;
        Map -> each_peer(fun(Node) -> await_writes(Map, Sup, Node, ?MAP_MS) end, Sup, ?MAP_MS)
    end.

%% @doc Does most of a joiner's work with a large map, before callers can wait for it.
-spec warm_up(config()) -> ok.
warm_up(#{supervisor := Sup, store := Store}) ->
    case holt_entity_store:map(Store) of
        none ->
            ok;
        Map ->
            ok = holt_store_map_conflicts:catch_up(holt_store_map_conflicts:process_name(Map)),
            ok = each_peer(fun(Node) -> await_writes(Map, Sup, Node, ?MAP_MS) end, Sup, ?MAP_MS),
            holt_store_map_conflicts:catch_up(holt_store_map_conflicts:process_name(Map))
    end.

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
-spec each_peer(fun((node()) -> ok), Supervisor :: atom(), Ms :: pos_integer()) -> ok.
each_peer(Await, Sup, Ms) ->
    Peers = [
        Node
     || {Node, Status} <- maps:to_list(holt_attributes:statuses(Sup)),
        Status =/= withheld,
        lists:member(Node, nodes()) andalso holt_remote:is_linked(Node)
    ],
    _ = holt_parallel:map(Await, Peers, Ms),
    ok.

%% A joiner may not have met all members yet.  Its view changes when it does, and it waits again.
-spec await_names(module(), Supervisor :: atom(), node()) -> ok.
await_names(Type, Sup, Node) ->
    ok = await_writes(Type, Sup, Node, ?NAMES_MS),
    HasMetAll = fun() ->
        Unmet = holt_remote:rpc(Node, holt_nif, members, [Sup], ?NAMES_MS) -- holt_nif:members(Sup),
        case [At || {_, At} <- Unmet, lists:member(At, nodes()), holt_remote:is_linked(At)] of
            [] -> ok;
            _ -> again
        end
    end,
    holt_deadline:poll(HasMetAll, holt_deadline:new(?NAMES_MS), ok).

%% Once the peer has this member's weight and status, it starts no entity that belongs here, and
%% its saves wait for this member.  This member then needs what the peer has written until then.
%% Earlier releases have these functions too.
-spec await_writes(Instance :: atom(), Supervisor :: atom(), node(), Ms :: pos_integer()) -> ok.
await_writes(Instance, Sup, Node, Ms) ->
    {Own, Seq} = holt_nif:version(Sup),
    _ = holt_remote:rpc(Node, holt_replica, wait, [Sup, {reached, node(), Own, Seq}, Ms], Ms),
    {Actor, Version} = holt_remote:rpc(Node, holt_nif, version, [Instance], Ms),
    Try = fun() ->
        IsDone = Version =:= 0 orelse holt_nif:reached(Instance, Actor, Version) =:= true,
        case IsDone orelse not is_member(Sup, Node) of
            true -> ok;
            false -> again
        end
    end,
    holt_deadline:poll(Try, holt_deadline:new(Ms), ok).

-spec is_member(Supervisor :: atom(), node()) -> boolean().
is_member(Sup, Node) ->
    lists:keymember(Node, 2, holt_nif:members(Sup)).
