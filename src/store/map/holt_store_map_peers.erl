%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the map store waits for from its peers: their states, and their copies of its writes.
-module(holt_store_map_peers).

-export([is_complete/1, await_save/2, await_all/2]).

-define(SLICE_MS, 100).
-define(EARLIER_RELEASE_MS, 250).

-type handle() :: #{name := atom(), supervisor := atom(), atom() => term()}.

%% @doc Returns whether this node's map has the states of the members that it has met.
-spec is_complete(handle()) -> boolean().
is_complete(#{name := Name, supervisor := Sup}) ->
    Met = [Node || Members <- [holt_nif:members(Name)], is_list(Members), {_, Node} <- Members],
    Missing = [Node || {_, Node} <- holt_placement:takers(Sup), not lists:member(Node, Met)],
    (Missing =:= [] orelse length(Met) > 1) andalso holt_nif:restoring(Name) =:= 0.

%% @doc Waits until one peer has this node's writes.
%%
%% If this node is lost, a member of release 0.4.0 or earlier activates its entities without asking
%% the others for their last saves.  So such a member gets a moment to receive them too.
-spec await_save(handle(), Ms :: pos_integer()) -> ok | {error, timeout}.
await_save(#{name := Name} = Handle, Ms) ->
    {_Actor, Seq} = holt_nif:version(Name),
    Result = await_copies(one, Seq, Handle, holt_deadline:new(Ms)),
    _ =
        case holt_nif:acks(Name, Seq) of
            {Peers, Acked} when Acked > 0, Acked < Peers ->
                Deadline = holt_deadline:new(min(Ms div 4, ?EARLIER_RELEASE_MS)),
                has_earlier_taker(Handle) andalso await_copies(all, Seq, Handle, Deadline);
            _AllOrNone ->
                false
        end,
    Result.

-spec has_earlier_taker(handle()) -> boolean().
has_earlier_taker(#{supervisor := Sup}) ->
    IsEarlier = fun({_Member, _Actor, Weight, Said}) ->
        Weight > 0 andalso holt_attributes:status(Said) =:= none
    end,
    Members = holt_nif:children_members(Sup),
    is_list(Members) andalso lists:any(IsEarlier, Members).

%% @doc Waits until all peers have this node's writes.
-spec await_all(handle(), Ms :: pos_integer()) -> ok | {error, timeout}.
await_all(#{name := Name} = Handle, Ms) ->
    {_Actor, Seq} = holt_nif:version(Name),
    await_copies(all, Seq, Handle, holt_deadline:new(Ms)).

%% A peer may turn out to be a joiner during the wait, which therefore goes in slices.
-spec await_copies(one | all, holt_nif:seq(), handle(), holt_deadline:deadline()) ->
    ok | {error, timeout}.
await_copies(Whom, Seq, #{name := Name} = Handle, Deadline) ->
    case {has_copies(Whom, holt_nif:acks(Name, Seq), Handle), holt_deadline:left(Deadline)} of
        {true, _} ->
            ok;
        {false, 0} ->
            {error, timeout};
        {false, Ms} ->
            _ = holt_replica:await_acks(Name, Seq, Whom, min(Ms, ?SLICE_MS)),
            await_copies(Whom, Seq, Handle, Deadline)
    end.

%% A joiner acknowledges nothing until it has the whole map.  Before it starts an entity it gets the
%% writes that have not waited for it (holt_entity_sync).
-spec has_copies(one | all, {Peers :: integer(), Acked :: integer()}, handle()) -> boolean().
has_copies(_Whom, {Peers, Peers}, _Handle) when is_integer(Peers) ->
    true;
has_copies(one, {_Peers, Acked}, _Handle) when is_integer(Acked), Acked > 0 ->
    true;
has_copies(_Whom, {Peers, Acked}, #{name := Name, supervisor := Sup}) when is_integer(Peers) ->
    Statuses = holt_attributes:statuses(Sup),
    Awaited = [
        Node
     || {_, Node} <- lists:delete({Name, node()}, holt_nif:members(Name)),
        maps:get(Node, Statuses, none) =/= withheld
    ],
    Acked >= length(Awaited).
