%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the choice of a member away from those that only a relay reaches.
%%
%% In a partial netsplit such a member is present and keeps its children.  But this node could not
%% call a new child there, or send it a large state, and a `holtd' relays no request to start one.
%%
%% A member that has just disconnected is not passed over.  It may have children that this node
%% learns of only when it has a relay or has been declared absent.
-module(holt_reach).

-export([for_move/3, for_start/4]).

-define(CATCH_UP_MS, 1000).

-type choice() :: {ok, holt_nif:member()} | {error, term()}.
-type choose() :: fun((Skipped :: [holt_nif:member()]) -> choice()).

%% @doc Returns a member behind a relay only if `Choose' accepts no other.
-spec for_move(Name :: atom(), choose(), Skipped :: [holt_nif:member()]) -> choice().
for_move(Name, Choose, Skipped) ->
    First = Choose(Skipped),
    instead(First, avoided(Name, First, any), Choose, Skipped).

%% @doc Does the same for any relay, or only for daemons.  It waits for the known writes of the
%% members that it passes over, so the caller has to look for the child's record afterwards.
-spec for_start(Name :: atom(), choose(), Skipped :: [holt_nif:member()], any | daemon) -> choice().
for_start(Name, Choose, Skipped, Relay) ->
    First = Choose(Skipped),
    Avoided = avoided(Name, First, Relay),
    lists:foreach(fun(Actor) -> catch_up(Name, Actor) end, Avoided),
    instead(First, Avoided, Choose, Skipped).

%% Returns all members behind such a relay, if the first choice is one of them.
-spec avoided(Name :: atom(), First :: choice(), any | daemon) -> [holt_view:actor()].
avoided(Name, {ok, {_, Node} = First}, Relay) ->
    case holt_remote:is_linked(Node) of
        true ->
            [];
        false ->
            Relayed = relayed(holt_view:present(Name), Relay),
            case lists:member(First, holt_view:members(Relayed)) of
                true -> Relayed;
                false -> []
            end
    end;
avoided(_Name, {error, _}, _Relay) ->
    [].

-spec relayed(Present :: [holt_view:actor()], any | daemon) -> [holt_view:actor()].
relayed(Present, Relay) ->
    Daemons = [Member || #{member := Member, actor := Id} <- Present, holt_actor:is_daemon(Id)],
    [
        Actor
     || #{sight := vouched, voucher := Voucher} = Actor <- Present,
        Relay =:= any orelse lists:member(Voucher, Daemons)
    ].

-spec catch_up(Name :: atom(), holt_view:actor()) -> ok.
catch_up(Name, #{member := {_, Node}, actor := Actor, written := Seq}) ->
    Deadline = holt_deadline:new(?CATCH_UP_MS),
    _OkGoneOrLate = holt_peer_writes:await(Name, {writer, Node}, {Actor, Seq}, Deadline),
    ok.

-spec instead(First :: choice(), [holt_view:actor()], choose(), [holt_nif:member()]) -> choice().
instead(First, [], _Choose, _Skipped) ->
    First;
instead(First, Avoided, Choose, Skipped) ->
    case Choose(lists:usort(holt_view:members(Avoided) ++ Skipped)) of
        {ok, Other} -> {ok, Other};
        {error, _} -> First
    end.
