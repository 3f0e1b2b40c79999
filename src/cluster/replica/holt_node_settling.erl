%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets a node wait for peers once, and not once for each supervisor.
%%
%% The wait gives other nodes time to connect, and their instances time to greet.  The first part
%% concerns the whole node.  A later instance skips it if the same nodes are still connected, and
%% needs no time for the second part once it has the data of a member on each of them.
-module(holt_node_settling).

-export([note/1, has_waited/2]).

%% @doc Notes that an instance has waited so long, and has met no new member in that time.
-spec note(Ms :: non_neg_integer()) -> ok.
note(Ms) ->
    Nodes = known_nodes(),
    holt_node_facts:put(?MODULE, {Nodes, max(Ms, waited_ms(Nodes))}).

%% @doc Returns whether an instance with these members may skip a wait of this length.
-spec has_waited(Ms :: pos_integer(), [holt_replica_readiness:member()]) -> boolean().
has_waited(Ms, Members) ->
    {_Self, Connected} = Nodes = known_nodes(),
    Met = [Node || #{member := {_, Node}, is_synchronized := true} <- Members],
    waited_ms(Nodes) >= Ms andalso Connected -- Met =:= [].

-spec known_nodes() -> {node(), [node()]}.
known_nodes() ->
    {node(), lists:sort(nodes(connected))}.

-spec waited_ms({node(), [node()]}) -> non_neg_integer().
waited_ms(Nodes) ->
    case holt_node_facts:get(?MODULE) of
        {Nodes, Ms} -> Ms;
        _OtherNodesOrNone -> 0
    end.
