%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether a copy is the reason why no member takes an entity.
-module(holt_copy_refusal).

-export([find/2]).
%% For other nodes
-export([local/1]).

-define(ASK_MS, 1000).

%% @doc A node that hosts no such entities reads no store, so it asks one that does.
-spec find(module(), holt_deadline:deadline()) -> holt_copy_plan:refusal() | none.
find(Type, Deadline) ->
    case holt_parts:settings(Type) of
        #{supervisor := Sup} ->
            case holt_hosting:is_call_only(Type) of
                true -> ask(lists:sublist(holt_entity_remote:hosts(Sup), 1), Type, Deadline);
                false -> local(Type)
            end;
        {invalid, _NotRunning} ->
            ask([Node || {ok, Node} <- [holt_elsewhere:node_of(Type)]], Type, Deadline)
    end.

-spec ask([node()], module(), holt_deadline:deadline()) -> holt_copy_plan:refusal() | none.
ask(Nodes, Type, Deadline) ->
    Ms = min(?ASK_MS, holt_deadline:left(Deadline)),
    case holt_remote:multicall(Nodes, holt_copy_refusal, local, [Type], Ms) of
        [{_Node, {ok, Refusal}}] -> Refusal;
        _OlderOrSilent -> none
    end.

%% @private
-spec local(module()) -> holt_copy_plan:refusal() | none.
local(Type) ->
    #{host := Host} = holt_entity_config:find(Type),
    case holt_store_status:verdict(Host) of
        {refused, Why} when Why =:= copying; Why =:= moved; Why =:= incomplete -> Why;
        _Other -> none
    end.
