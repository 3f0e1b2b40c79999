%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The peers of the map store, and whether this node has their states.
-module(holt_store_map_peers).

-export([present/1, by_reach/1, is_complete/1, may_miss_joiner/2, catch_up/3]).

-export_type([peer/0]).

-type handle() :: #{name := atom(), supervisor := atom(), atom() => term()}.
%% One run of the map on another BEAM node.
-type peer() :: {holt_nif:actor(), holt_nif:member()}.

-spec present(Map :: atom()) -> [peer()].
present(Map) ->
    {Reachable, Unreachable} = by_reach(Map),
    Reachable ++ Unreachable.

%% @doc Returns the present peers to which this node has a working connection, and the others.
-spec by_reach(Map :: atom()) -> {Reachable :: [peer()], Unreachable :: [peer()]}.
by_reach(Map) ->
    Others = holt_view:present(Map),
    Peers = [
        {{Actor, Member}, Sight =:= connected andalso holt_remote:is_linked(Node)}
     || #{actor := Actor, member := {_, Node} = Member, sight := Sight} <- Others,
        holt_actor:can_host(Actor)
    ],
    {[Peer || {Peer, true} <- Peers], [Peer || {Peer, false} <- Peers]}.

%% @doc Returns whether this node's map has the states of the members that it has met.  A
%% call-only member may be as new as this one, so it cannot stand in for a missing host.
-spec is_complete(handle()) -> boolean().
is_complete(#{name := Name, supervisor := Sup}) ->
    Met = [Node || Members <- [holt_nif:members(Name)], is_list(Members), {_, Node} <- Members],
    Missing = [Node || {_, Node} <- holt_placement:takers(Sup), not lists:member(Node, Met)],
    (Missing =:= [] orelse length(Met -- holt_hosting:call_only_nodes(Name)) > 1) andalso
        holt_nif:restoring(Name) =:= 0.

%% @doc Returns whether a load has to allow for a joiner that this node's map has not met.  The last
%% save may be only there and on its writer, so every peer has to answer.  One that seems to have
%% frozen is not waited for.
%%
%% With placement by hash, an entity changes its node only after the members have synchronized.
%% With another, it may do so before this node has heard of the joiner at all.
-spec may_miss_joiner(handle(), Met :: [peer()]) -> boolean().
may_miss_joiner(#{supervisor := Sup}, Met) ->
    Nodes = [node() | [Node || {_Actor, {_, Node}} <- Met]],
    IsSign = fun({{_, Node}, Actor, _Weight, Said}) ->
        IsUnmet = holt_actor:can_host(Actor) andalso not lists:member(Node, Nodes),
        IsUnmet orelse not holt_attributes:places_by_hash(Said)
    end,
    Frozen = [Node || Node <- holt_heartbeat:suspects(), lists:member(Node, Nodes)],
    case {holt_nif:children_members(Sup), Frozen} of
        {Members, []} when is_list(Members) -> lists:any(IsSign, Members);
        _StoppedOrFrozen -> false
    end.

%% @doc Waits until this node has all that a peer has now, also of members that have left.
-spec catch_up(Map :: atom(), peer(), Ms :: pos_integer()) -> ok | late.
catch_up(Map, {_Actor, {Name, Node} = Member}, Ms) ->
    Deadline = holt_deadline:new(Ms),
    try
        %% The fence makes the peer's version depend on all that it has.
        _HasEntries = holt_remote:rpc(Node, holt_nif, fence, [Name, false], Ms),
        holt_peer_writes:catch_up(Map, Member, Deadline)
    of
        ok -> ok;
        _GoneOrLate -> late
    catch
        exit:_NoAnswer -> late
    end.
