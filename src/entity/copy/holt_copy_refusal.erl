%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether a copy is the reason why no member takes an entity.
-module(holt_copy_refusal).

-export([find/2, everywhere/2]).
%% For other nodes
-export([local/1, everywhere/1]).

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

%% @doc Like {@link find/2}, for a request that has not tried to activate its entity.  A member
%% with the new store may take that.
-spec everywhere(module(), holt_deadline:deadline()) -> holt_copy_plan:refusal() | none.
everywhere(Type, Deadline) ->
    case holt_parts:settings(Type) of
        #{supervisor := Sup} ->
            Members = holt_nif:children_members(Sup),
            case [Weight || is_list(Members), {_, _, Weight, _} <- Members, Weight > 0] of
                [] -> find(Type, Deadline);
                [_ | _] -> none
            end;
        {invalid, _NotRunning} ->
            Nodes = [Node || {ok, Node} <- [holt_elsewhere:node_of(Type)]],
            Ms = min(?ASK_MS, holt_deadline:left(Deadline)),
            answer(holt_remote:multicall(Nodes, holt_copy_refusal, everywhere, [Type], Ms))
    end.

%% @private
-spec everywhere(module()) -> holt_copy_plan:refusal() | none.
everywhere(Type) ->
    case holt_parts:settings(Type) of
        #{} -> everywhere(Type, holt_deadline:new(?ASK_MS));
        {invalid, _Stopped} -> none
    end.

-spec ask([node()], module(), holt_deadline:deadline()) -> holt_copy_plan:refusal() | none.
ask(Nodes, Type, Deadline) ->
    Ms = min(?ASK_MS, holt_deadline:left(Deadline)),
    answer(holt_remote:multicall(Nodes, holt_copy_refusal, local, [Type], Ms)).

-spec answer([{node(), holt_remote:answer()}]) -> holt_copy_plan:refusal() | none.
answer([{_Node, {ok, Refusal}}]) -> Refusal;
answer(_OlderOrSilent) -> none.

%% @private
-spec local(module()) -> holt_copy_plan:refusal() | none.
local(Type) ->
    case [holt_store_status:verdict(Host) || #{host := Host} <- [holt_entity_config:find(Type)]] of
        [{refused, Why}] when Why =:= copying; Why =:= moved; Why =:= incomplete -> Why;
        _Other -> none
    end.
