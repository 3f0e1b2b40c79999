%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Holds back the moves of a member while a netsplit heals.
%%
%% A child's names are free during its move.  If a losing copy still ran on the other side, lookups
%% would show that one, and it would acknowledge writes on top of its stale state.
-module(holt_healing).

-export([add_lost/2, split_returned/1, await_losers/2]).

%% Most lost members have crashed and never return, so only the latest are remembered.
-define(LOST_MAX, 32).
%% A peer on which some first start is always under way never shows that it has no loser.
-define(WAIT_MS, 60000).

-type members() :: [holt_nif:member()].

-spec add_lost(New :: members(), members()) -> members().
add_lost(New, Lost) ->
    lists:sublist(New ++ (Lost -- New), ?LOST_MAX).

%% @doc Separates the lost members whose nodes are connected again.  A registry may show their
%% names before the supervisor shows the members.
-spec split_returned(Lost :: members()) -> {Returned :: members(), members()}.
split_returned(Lost) ->
    lists:partition(fun({_, Node}) -> holt_remote:is_linked(Node) end, Lost).

%% @doc Waits until these members have stopped the copies that lose against this member's.
-spec await_losers(Name :: atom(), members()) -> ok.
await_losers(Name, Members) ->
    Deadline = holt_deadline:new(?WAIT_MS),
    Await = fun(Member) ->
        try
            await_losers(Name, Member, Deadline)
        catch
            %% The member is lost again.
            exit:_ -> ok
        end
    end,
    lists:foreach(Await, Members).

%% This member restores its claims as it applies the peer's takeovers.  Once the peer has those
%% claims, its losers are the keepers that it has beyond the children that it owns.
-spec await_losers(Name :: atom(), holt_nif:member(), holt_deadline:deadline()) -> ok.
await_losers(Name, {Peer, Node}, Deadline) ->
    Ask = fun(M, F, A) -> holt_remote:rpc(Node, M, F, A, holt_deadline:left(Deadline)) end,
    HasReached = fun
        (_Apply, _Instance, {invalid, _}) -> true;
        (_Apply, _Instance, {_Actor, 0}) -> true;
        (Apply, Instance, {Actor, Seq}) -> is_over(Apply(holt_nif, reached, [Instance, Actor, Seq]))
    end,
    Theirs = Ask(holt_nif, version, [Peer]),
    ok = await(fun() -> HasReached(fun erlang:apply/3, Name, Theirs) end, Deadline),
    Ours = holt_nif:version(Name),
    ok = await(fun() -> HasReached(Ask, Peer, Ours) end, Deadline),
    HasNoLoser = fun() ->
        case Ask(holt_nif, children_count, [Peer]) of
            {invalid, _} -> true;
            {_, Owned} -> Ask(ets, info, [holt_children:process_name(Peer), size]) =< Owned
        end
    end,
    await(HasNoLoser, Deadline).

-spec is_over(Reached :: term()) -> boolean().
is_over({invalid, _}) -> true;
is_over(Reached) -> Reached =:= true.

-spec await(Condition :: fun(() -> boolean()), holt_deadline:deadline()) -> ok.
await(Condition, Deadline) ->
    Try = fun() ->
        case Condition() of
            true -> ok;
            false -> again
        end
    end,
    holt_deadline:poll(Try, Deadline, ok).
