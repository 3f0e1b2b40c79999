%% SPDX-License-Identifier: Apache-2.0
%% @doc A {@link holt_discovery} source with a fixed list of nodes.
%%
%% Its only option, `nodes', is a list of node names as atoms, strings or binaries. The list may
%% include this node, so that all nodes can share one configuration.
-module(holt_discovery_static).

-compile({parse_transform, holt_doc}).

-behaviour(holt_discovery).

-export([validate/1, init/1, poll/1]).

%% @private
-spec validate(map()) -> {ok, map()} | {error, holt_discovery:invalid()}.
validate(Options) ->
    Parse = fun(Names) -> lists:map(fun node_name/1, Names) end,
    holt_discovery_options:validate(Options, [
        {nodes, required, {parse, Parse}, "a list of node names of the form name@host"}
    ]).

-spec node_name(term()) -> node().
node_name(Node) when is_atom(Node) ->
    true = holt_node_name:is_valid(atom_to_binary(Node)),
    Node;
node_name(Text) ->
    node_name(list_to_atom(holt_discovery_options:text(Text))).

%% @private
-spec init(map()) -> {ok, [node()]}.
init(#{nodes := Nodes}) ->
    {ok, Nodes}.

%% @private
-spec poll([node()]) -> {{ok, [node()]}, infinity, [node()]}.
poll(Nodes) ->
    {{ok, Nodes}, infinity, Nodes}.
