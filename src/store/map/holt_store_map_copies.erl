%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Waits until the peers of the map store have copies of this node's writes.
-module(holt_store_map_copies).

-export([await_save/2, await_findable/2, await_heir/3, fence/1]).

-define(SLICE_MS, 100).
-define(ASK_MS, 1000).

-type handle() :: #{name := atom(), supervisor := atom(), atom() => term()}.

%% @doc Waits until a second node has this node's writes.
-spec await_save(handle(), Ms :: non_neg_integer()) -> ok | {error, timeout}.
await_save(#{name := Name} = Handle, Ms) ->
    {_Actor, Seq} = holt_nif:version(Name),
    await_copy(Seq, Handle, holt_deadline:new(Ms), 2).

%% @doc Waits until a load on any node finds this node's writes, which it does once a second node
%% has them.  A map that has stopped has nothing to wait for.
-spec await_findable(handle(), Ms :: non_neg_integer()) -> ok | {error, timeout}.
await_findable(Handle, Ms) ->
    try
        await_save(Handle, Ms)
    catch
        error:_MapHasStopped -> ok
    end.

%% @doc Waits, before the map stops, until a node that stays has all that this one has.  A node
%% whose host still runs has yet to do the same.  The map then need not wait for a peer that lags.
-spec await_heir(Map :: atom(), Supervisor :: atom(), Ms :: pos_integer()) -> ok.
await_heir(Map, Sup, Ms) ->
    Seq = fence(Map),
    Found = holt_deadline:poll(fun() -> find_heir(Map, Sup, Seq) end, holt_deadline:new(Ms), none),
    case Found =:= heir andalso do_all_ask(Map) of
        true -> holt_causal:note_heir(Map);
        false -> ok
    end.

%% A daemon does not ask the heir for a save that it lacks.
-spec do_all_ask(Map :: atom()) -> boolean().
do_all_ask(Map) ->
    Actors = [Actor || #{actor := Actor} <- holt_view:present(Map)],
    not lists:any(fun holt_actor:is_daemon/1, Actors).

%% @doc Returns a change of this member that a peer acknowledges only when it has all that this one
%% has now, also of other writers.
-spec fence(Map :: atom()) -> Seq :: non_neg_integer().
fence(Map) ->
    case holt_nif:fence(Map, false) =:= true andalso holt_nif:version(Map) of
        {_Actor, Seq} when is_integer(Seq) -> Seq;
        _EmptyOrStopped -> 0
    end.

%% A peer that is slow to say whether it stays is neither taken for the heir nor given up.  The
%% result is `none' if no peer lags, or if all that could be the heir stop too.
-spec find_heir(Map :: atom(), Supervisor :: atom(), Seq :: non_neg_integer()) ->
    heir | none | again.
find_heir(Map, Sup, Seq) ->
    Behind = behind(holt_nif:info(Map), Seq),
    {Reachable, _Unreachable} = holt_store_map_peers:by_reach(Map),
    IsBehind = fun({_Actor, Member}) -> lists:member(Member, Behind) end,
    {Lagging, Ahead} = lists:partition(IsBehind, Reachable),
    case Lagging =/= [] andalso lists:member(true, ask_who_stays(Ahead, Sup)) of
        true ->
            heir;
        false when Lagging =:= [] ->
            none;
        false ->
            case lists:usort(ask_who_stays(Lagging, Sup)) of
                [false] -> none;
                _OneMayStay -> again
            end
    end.

-spec ask_who_stays([holt_store_map_peers:peer()], Supervisor :: atom()) -> [boolean() | unknown].
ask_who_stays(Peers, Sup) ->
    Calls = [{Node, erlang, whereis, [holt_children:host_name(Sup)]} || {_, {_, Node}} <- Peers],
    lists:map(fun stays/1, holt_remote:multicall(Calls, ?ASK_MS)).

-spec stays(holt_remote:answer()) -> boolean() | unknown.
stays({ok, Host}) -> is_pid(Host);
stays({error, _}) -> unknown.

%% Returns the connected members that have yet to acknowledge a write.
-spec behind(Info :: map() | holt_nif:invalid(), Seq :: non_neg_integer()) -> [holt_nif:member()].
behind(Info, Seq) ->
    [
        Member
     || #{peers := Peers} <- [Info],
        #{member := Member, up := true, acked := Acked} <- Peers,
        Acked < Seq
    ].

%% The replica announces only the first acknowledgement and the last.  A peer may also turn out to
%% be a joiner during the wait.  So the wait goes in slices.
-spec await_copy(holt_nif:seq(), handle(), holt_deadline:deadline(), SliceMs :: pos_integer()) ->
    ok | {error, timeout}.
await_copy(Seq, #{name := Name} = Handle, Deadline, SliceMs) ->
    Acks = holt_nif:acks(Name, Seq),
    case {has_copy(Acks, Seq, Handle), holt_deadline:left(Deadline), Acks} of
        {true, _, _} ->
            ok;
        {false, 0, _} ->
            {error, timeout};
        {false, Ms, {_Peers, 0}} ->
            _ = holt_replica:await_acks(Name, Seq, one, min(Ms, ?SLICE_MS)),
            await_copy(Seq, Handle, Deadline, SliceMs);
        {false, Ms, _} ->
            _ = holt_replica:await_acks(Name, Seq, all, min(Ms, SliceMs)),
            await_copy(Seq, Handle, Deadline, min(2 * SliceMs, ?SLICE_MS))
    end.

-spec has_copy({Peers :: integer(), Acked :: integer()}, holt_nif:seq(), handle()) -> boolean().
has_copy({Peers, Peers}, _Seq, _Handle) when is_integer(Peers) ->
    true;
has_copy({Peers, Acked}, Seq, #{name := Name} = Handle) when is_integer(Peers) ->
    %% A daemon is a hidden node, so most saves need no more than the counts.  But one that has
    %% acknowledged may have just gone.  The counts leave out call-only members.
    Members = holt_nif:members(Name),
    case length(Members) =:= Peers + 1 andalso [N || {_, N} <- Members] -- [node() | nodes()] of
        [] when Acked > 0 -> element(1, holt_nif:acks(Name, Seq)) =:= Peers;
        [] -> awaited(Members, Handle) =:= [];
        _MaybeNotAllHosts -> is_saved(Peers, Acked, Seq, Handle)
    end.

%% The acknowledgement of a member without a connection shows only in the count.  So every daemon
%% that is not known to be behind is subtracted from that, unless the members have changed since.
-spec is_saved(Peers :: integer(), Acked :: integer(), holt_nif:seq(), handle()) -> boolean().
is_saved(Peers, Acked, Seq, #{name := Name} = Handle) ->
    Info = holt_nif:info(Name),
    Others = [Of || #{actor := A} = Of <- holt_view:present(Info), not holt_actor:is_call_only(A)],
    Behind = behind(Info, Seq),
    Members = [Member || #{member := Member} <- Others],
    Daemons = [M || #{actor := Actor, member := M} <- Others, holt_actor:is_daemon(Actor)],
    OfDaemons = min(Acked, length([D || D <- Daemons, not lists:member(D, Behind)])),
    Nodes = {length(awaited(Members -- Daemons, Handle)), Acked - OfDaemons},
    length(Members) =:= Peers andalso
        holt_store_map_quorum:is_saved(Nodes, {length(Daemons), OfDaemons}).

%% A joiner acknowledges nothing until it has the whole map.  Before it starts an entity it gets the
%% writes that have not waited for it (holt_entity_sync).
-spec awaited([holt_nif:member()], handle()) -> [holt_nif:member()].
awaited(Members, #{name := Name, supervisor := Sup}) ->
    Statuses = holt_attributes:statuses(Sup),
    [
        Member
     || {_, Node} = Member <- lists:delete({Name, node()}, Members),
        maps:get(Node, Statuses, none) =/= withheld
    ].
