%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets a node wait for peers once, and not once for each supervisor.
%%
%% The wait gives other nodes time to connect, and their instances time to greet.  The first part
%% concerns the whole node.  A later instance skips it if the same nodes are still connected, and
%% needs no time for the second part once it has the data of a member on each of them.
%%
%% The readers of a new map need only the first part ({@link holt_first_copy}).  They skip it after
%% any wait of this node that was as long, whichever nodes were connected then.
-module(holt_node_settling).

-export([note/1, has_waited/2]).
%% For the readers of a map
-export([note_start/2, pending/1, left/1, finish/1]).

-export_type([wait/0]).

%% An instance's `settle_ms', and when that time has passed since its start.
-opaque wait() :: {Ms :: pos_integer(), holt_deadline:deadline()}.

%% @doc Notes that an instance has waited so long, and has met no new member in that time.
-spec note(Ms :: non_neg_integer()) -> ok.
note(Ms) ->
    Nodes = known_nodes(),
    ok = note_longest(Ms),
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

%%--------------------------------------------------------------------
%% For the readers of a map

-spec note_start(Instance :: atom(), SettleMs :: pos_integer()) -> ok.
note_start(Name, Ms) ->
    holt_node_facts:put({{?MODULE, start}, Name}, {Ms, holt_deadline:new(Ms)}).

%% @doc Returns the wait that a reader of this instance has to take part in, if there is one.
-spec pending(Instance :: term()) -> wait() | none.
pending(Name) ->
    Key = {{?MODULE, start}, Name},
    case is_alive() andalso holt_node_facts:get(Key) of
        {Ms, Deadline} = Wait ->
            case holt_deadline:left(Deadline) > 0 andalso longest_ms() < Ms of
                true ->
                    Wait;
                false ->
                    ok = holt_node_facts:forget(Key, Wait),
                    none
            end;
        _UnnamedOrOver ->
            none
    end.

%% @doc Returns how long a reader may still wait.  Each new member restarts the wait, so there is
%% room for one that comes at its end, but not for an endless series of them.
-spec left(wait()) -> non_neg_integer().
left({Ms, Deadline}) ->
    holt_deadline:left(Deadline + Ms).

%% @doc Notes that a reader has returned.  The node has waited, unless the reader has left early.
-spec finish(wait()) -> ok.
finish({Ms, Deadline}) ->
    case holt_deadline:left(Deadline) of
        0 -> note_longest(Ms);
        _ -> ok
    end.

-spec note_longest(Ms :: non_neg_integer()) -> ok.
note_longest(Ms) ->
    holt_node_facts:put({?MODULE, longest}, {node(), max(Ms, longest_ms())}).

-spec longest_ms() -> non_neg_integer().
longest_ms() ->
    case holt_node_facts:get({?MODULE, longest}) of
        {Node, Ms} when Node =:= node() -> Ms;
        _OtherNameOrNone -> 0
    end.
