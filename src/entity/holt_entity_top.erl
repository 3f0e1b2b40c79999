%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the busiest active entities of a type.
-module(holt_entity_top).

-export([top/2, busiest/2]).
%% For other nodes
-export([local/2]).

%% The work of an entity is measured over this time.
-define(SAMPLE_MS, 200).
-define(ASK_MS, 5000).

%% @doc Asks every member.  One that does not answer is left out.
-spec top(module(), Count :: pos_integer()) -> [holt_entity:busy()].
top(Type, Count) ->
    Nodes = holt_entity_names:member_nodes(Type),
    Answers = holt_remote:multicall(Nodes, ?MODULE, local, [Type, Count], ?ASK_MS),
    busiest(lists:append([Entities || {_, {ok, Entities}} <- Answers]), Count).

%% @private
-spec local(module(), Count :: pos_integer()) -> [holt_entity:busy()].
local(Type, Count) ->
    Before = [
        {Id, Pid, Reductions}
     || {Id, Pid} <- local_entities(Type),
        {reductions, Reductions} <- [process_info(Pid, reductions)]
    ],
    ok = timer:sleep(?SAMPLE_MS),
    busiest(lists:flatmap(fun measure/1, Before), Count).

-spec local_entities(module()) -> [{Id :: term(), pid()}].
local_entities(Type) ->
    Add = fun
        (Id, Pid, Found) when node(Pid) =:= node() -> [{Id, Pid} | Found];
        (_Id, _Remote, Found) -> Found
    end,
    case holt_entity_config:find(Type) of
        {invalid, _} -> [];
        Config -> holt_entity_names:fold(Config, Add, [])
    end.

-spec measure({Id :: term(), pid(), Reductions :: non_neg_integer()}) -> [holt_entity:busy()].
measure({Id, Pid, Before}) ->
    case process_info(Pid, [message_queue_len, reductions, memory]) of
        [{_, Length}, {_, Reductions}, {_, Bytes}] ->
            [
                #{
                    id => holt_entity_sandbox:id(Id),
                    pid => Pid,
                    node => node(),
                    message_queue_len => Length,
                    reductions => Reductions - Before,
                    memory => Bytes
                }
            ];
        undefined ->
            []
    end.

-spec busiest([holt_entity:busy()], Count :: pos_integer()) -> [holt_entity:busy()].
busiest(Entities, Count) ->
    Ranked = lists:sort([
        {-Length, -Reductions, Entity}
     || #{message_queue_len := Length, reductions := Reductions} = Entity <- Entities
    ]),
    [Entity || {_, _, Entity} <- lists:sublist(Ranked, Count)].
