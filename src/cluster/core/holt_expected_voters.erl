%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Counts the nodes that would be the voters of a quiet default instance ({@link
%% holt_dormancy}).  Its parts choose their first voters only beside a majority of these, so a first
%% use in a netsplit gives the minority no quorum.
%%
%% As with voters, a node that stops gracefully is dropped, and one that is lost stays as absent.
%% The absent ones lapse once a majority has been unchanged for a while.  Without that wait, a node
%% that loses its peers one by one would have a majority at each step.
-module(holt_expected_voters).

-export([new/0, handle/2, count/1]).

-export_type([state/0, event/0, action/0]).

-type id() :: non_neg_integer().
-type event() ::
    {announced | exited | lost, node()} | {evicted, node() | absent} | {stable, id()}.
%% It leads to `stable' after that while.
-type action() :: {await_stable, id()}.
-type peers() :: #{node() => present | absent}.

-record(state, {peers = #{} :: peers(), changes = 0 :: id()}).

-opaque state() :: #state{}.

-spec new() -> state().
new() ->
    #state{}.

%% @doc Returns their number, with this node.
-spec count(state()) -> pos_integer().
count(#state{peers = Peers}) ->
    map_size(Peers) + 1.

-spec handle(event(), state()) -> {[action()], state()}.
handle(Event, #state{peers = Before, changes = Changes} = State) ->
    case apply_event(Event, State) of
        Before ->
            {[], State};
        Peers ->
            Next = #state{peers = Peers, changes = Changes + 1},
            {[{await_stable, Changes + 1} || present(Peers) =/= Peers], Next}
    end.

-spec apply_event(event(), #state{}) -> peers().
apply_event({announced, Node}, #state{peers = Peers}) ->
    Peers#{Node => present};
apply_event({exited, Node}, #state{peers = Peers}) ->
    maps:remove(Node, Peers);
apply_event({lost, Node}, #state{peers = Peers}) when is_map_key(Node, Peers) ->
    Peers#{Node := absent};
apply_event({evicted, absent}, #state{peers = Peers}) ->
    present(Peers);
apply_event({evicted, Node}, #state{peers = Peers}) when map_get(Node, Peers) =:= absent ->
    maps:remove(Node, Peers);
apply_event({stable, Id}, #state{peers = Peers, changes = Id} = State) ->
    Present = present(Peers),
    case 2 * (map_size(Present) + 1) > count(State) of
        true -> Present;
        false -> Peers
    end;
apply_event(_UnknownOrOutdated, #state{peers = Peers}) ->
    Peers.

-spec present(peers()) -> peers().
present(Peers) ->
    maps:filter(fun(_Node, Sight) -> Sight =:= present end, Peers).
