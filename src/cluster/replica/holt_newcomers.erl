%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The nodes that are in the middle of connecting to this one.
%%
%% A node listener sets the member list to the connected nodes at each `nodeup'.  Connections are
%% made one by one, so during a join such lists lack healthy members.  {@link holt_roll} therefore
%% delays a removal of a newcomer, and a removal by one.  The removal keeps its timestamp, so the
%% listener's next list overrides it, and a deliberate one takes effect after the delay.
-module(holt_newcomers).

-export([new/0, connected/2, announced/2, listed/2, delay_ms/2]).

-export_type([newcomers/0]).

%% The time for a listener to react to a connection.
-define(CONNECTED_MS, 500).
%% The time for a connection to be made.  OTP's default `net_setuptime' is seven seconds.
-define(ANNOUNCED_MS, 10000).

-opaque newcomers() :: #{node() => holt_deadline:deadline()}.

-spec new() -> newcomers().
new() ->
    #{}.

%% @doc Notes that a node has connected.
-spec connected(node(), newcomers()) -> newcomers().
connected(Node, Newcomers) ->
    add([Node] -- [node()], ?CONNECTED_MS, Newcomers).

%% @doc Notes the members that a peer has added to the list.
-spec announced([holt_nif:member()], newcomers()) -> newcomers().
announced(Members, Newcomers) ->
    add(nodes_of(Members) -- nodes([this, connected]), ?ANNOUNCED_MS, Newcomers).

%% @doc Notes that a local caller has listed these members, and so knows of their nodes.
-spec listed([holt_nif:member()], newcomers()) -> newcomers().
listed(Members, Newcomers) ->
    maps:without(nodes_of(Members), Newcomers).

%% @doc Returns how much longer a node counts as a newcomer, or 0.
-spec delay_ms(node(), newcomers()) -> non_neg_integer().
delay_ms(Node, Newcomers) ->
    case Newcomers of
        #{Node := Deadline} -> holt_deadline:left(Deadline);
        #{} -> 0
    end.

-spec add([node()], pos_integer(), newcomers()) -> newcomers().
add(Nodes, Ms, Newcomers) ->
    Current = maps:filter(fun(_, Deadline) -> holt_deadline:left(Deadline) > 0 end, Newcomers),
    maps:merge(Current, maps:from_keys(Nodes, holt_deadline:new(Ms))).

-spec nodes_of([holt_nif:member()]) -> [node()].
nodes_of(Members) ->
    lists:usort([Node || {_, Node} <- Members]).
