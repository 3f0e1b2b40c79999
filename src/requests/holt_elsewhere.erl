%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds other nodes that run an instance which does not run on this one.  The instances of a
%% node start and stop one after another, and their processes may call each other meanwhile.
-module(holt_elsewhere).

-compile({no_auto_import, [nodes/1]}).

-export([is_expected/0, is_booting/0, nodes/1, node_of/1, forget/2, ask/3]).

-define(ASK_MS, 1000).

%% @doc Returns whether the caller may expect an instance that has never run here to start soon.
%% For any other caller such a name is a mistake.
-spec is_expected() -> boolean().
is_expected() ->
    is_booting() orelse holt_lineage:child_of(self()) =/= none.

-spec is_booting() -> boolean().
is_booting() ->
    case init:get_status() of
        {starting, Progress} -> Progress =/= started;
        _ -> false
    end.

%% @doc Returns the other nodes that run an instance.  Those that are stopping come last, and those
%% of an earlier release before them.
-spec nodes(Instance :: atom()) -> [node()].
nodes(Instance) ->
    Running = [Node || {Node, true} <- ask(holt_nif, is_open, [Instance])],
    Ranked = [
        {Phase =:= stopping, holt_peer_clock:convert(Node, 0) =:= none, Node}
     || {Node, {Phase, _}} <- ask(Running, init, get_status, [])
    ],
    [Node || {_, _, Node} <- lists:sort(Ranked)].

%% @doc Returns one such node, and the same one until it is forgotten.
-spec node_of(Instance :: atom()) -> {ok, node()} | error.
node_of(Instance) ->
    case holt_node_facts:get({?MODULE, Instance}) of
        none -> remember(Instance, nodes(Instance));
        Node -> {ok, Node}
    end.

-spec remember(Instance :: atom(), [node()]) -> {ok, node()} | error.
remember(_Instance, []) ->
    error;
remember(Instance, [Node | _]) ->
    ok = holt_node_facts:put({?MODULE, Instance}, Node),
    {ok, Node}.

-spec forget(Instance :: atom(), node()) -> ok.
forget(Instance, Node) ->
    holt_node_facts:forget({?MODULE, Instance}, Node).

%% @doc Calls a function on all other responsive nodes that run holt, and returns their results.
-spec ask(module(), atom(), [term()]) -> [{node(), Result :: term()}].
ask(Module, Function, Arguments) ->
    Nodes = [Node || Node <- erlang:nodes(), holt_heartbeat:state(Node) =:= alive],
    ask(lists:filter(fun holt_gate:has_gate/1, Nodes), Module, Function, Arguments).

%% Another process asks, because a full connection suspends the sender.
-spec ask([node()], module(), atom(), [term()]) -> [{node(), Result :: term()}].
ask([], _Module, _Function, _Arguments) ->
    [];
ask(Nodes, Module, Function, Arguments) ->
    Ask = fun() -> erpc:multicall(Nodes, Module, Function, Arguments, ?ASK_MS) end,
    case holt_deadline:within(Ask, 2 * ?ASK_MS) of
        {ok, Answers} -> [{Node, Result} || {Node, {ok, Result}} <- lists:zip(Nodes, Answers)];
        timeout -> []
    end.
