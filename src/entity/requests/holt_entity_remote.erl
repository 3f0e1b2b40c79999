%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Has a hosting node read a type's store for a node that runs none: a call-only node, or a
%% stopping one on which the type has had its turn.
-module(holt_entity_remote).

-export([read/3, hosts/1]).

%% @doc Applies a function of {@link holt_entity} to the type and these arguments.  The function
%% has to be safe to repeat: if a node stops meanwhile, the next one is asked.
-spec read(holt_entity_config:config(), Function :: atom(), [term()]) -> holt_target:result().
read(#{name := Type, supervisor := Sup}, Function, Arguments) ->
    ok = holt_orders:await_ready(Sup),
    Nodes =
        case holt_options:is_hosting() of
            %% Two nodes that have left must not ask each other in turn.
            true -> [Node || {_, Node} <- holt_placement:takers(Sup), Node =/= node()];
            false -> hosts(Sup)
        end,
    ask(lists:filter(fun holt_remote:is_linked/1, Nodes), Function, [Type | Arguments]).

%% @doc Returns the hosting members.  Those that have their store come first, and among them those
%% that are not leaving.
-spec hosts(Supervisor :: atom()) -> [node()].
hosts(Sup) ->
    Members = holt_nif:children_members(Sup),
    Ranked = [
        {holt_attributes:status(Said) =/= able, Weight =:= 0, Node}
     || is_list(Members),
        {{_, Node}, Actor, Weight, Said} <- Members,
        holt_actor:can_host(Actor)
    ],
    [Node || {_, _, Node} <- lists:sort(Ranked)].

%% The store's own time limits apply on the other node.
-spec ask([node()], Function :: atom(), [term(), ...]) -> holt_target:result().
ask([], _Function, _Arguments) ->
    {exit, no_hosting_node};
ask([Node | Others], Function, [Type | _] = Arguments) ->
    Call = {Node, holt_entity, Function, Arguments},
    case holt_remote:multicall([Call], holt_deadline:timeout_ms(infinity)) of
        [{ok, Result}] ->
            {ok, Result};
        [{error, Failure}] ->
            Running = holt_elsewhere:running(Type),
            case Running =/= unknown andalso lists:member(Node, Running) of
                true -> failed(Failure);
                false -> ask(Others, Function, Arguments)
            end
    end.

%% The stack trace of a `badarg' has the description of the wrong argument.
-spec failed(Failure :: term()) -> holt_target:result().
failed({failed, {exception, {Why, {holt_entity, _, _}}}}) -> {exit, Why};
failed({failed, {exception, Reason, Stack}}) -> erlang:raise(error, Reason, Stack);
failed(Failure) -> {exit, {store_error, Failure}}.
