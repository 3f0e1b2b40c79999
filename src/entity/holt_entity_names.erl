%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the active entities of a type from its registry.
-module(holt_entity_names).

-export([find/2, fold/3, count/1, count/2, member_nodes/1]).

-type config() :: holt_entity_config:config().

%% @doc Finds an entity by its id or its pid.
-spec find(config(), pid() | Id :: term()) -> {ok, Id :: term(), pid()} | error.
find(#{name := Type} = Config, Pid) when is_pid(Pid) ->
    case holt_nif:keys(Type, Pid) of
        [Id | _] when not is_pid(Id) -> find(Config, Id);
        _ -> error
    end;
find(#{name := Type}, Id) ->
    case holt_nif:whereis(Type, Id) of
        Pid when is_pid(Pid) -> {ok, Id, Pid};
        _ -> error
    end.

-spec fold(config(), fun((Id :: term(), pid(), Acc) -> Acc), Acc) -> Acc.
fold(#{name := Type}, Fun, Empty) ->
    Add = fun({Id, Pid, _Value}, Acc) -> Fun(Id, Pid, Acc) end,
    case holt_read:fold(Type, terms, Add, Empty) of
        {ok, Result} -> Result;
        {invalid, _Stopped} -> Empty
    end.

-spec count(config()) -> non_neg_integer().
count(#{name := Type}) ->
    case holt_nif:count(Type) of
        {invalid, _Stopped} -> 0;
        Count -> Count
    end.

-spec count(config(), node()) -> non_neg_integer().
count(#{name := Type}, Node) ->
    case holt_nif:count_node(Type, Node) of
        {invalid, _Stopped} -> 0;
        Count -> Count
    end.

%% @doc Returns this node, and those of the type's members.
-spec member_nodes(module()) -> [node(), ...].
member_nodes(Type) ->
    Nodes = [Node || Members <- [holt_nif:members(Type)], is_list(Members), {_, Node} <- Members],
    lists:usort([node() | Nodes]).
