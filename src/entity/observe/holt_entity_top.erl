%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the busiest active entities of a type.
-module(holt_entity_top).

-export([top/2]).
%% For other nodes
-export([local/2]).

%% The work of an entity is measured over this time.
-define(SAMPLE_MS, 200).
-define(ASK_MS, 5000).

-type load() :: {Mailbox :: non_neg_integer(), Reductions :: non_neg_integer(), pid()}.

%% @doc Asks every member.  One that does not answer is left out.
-spec top(module(), Count :: pos_integer()) -> [holt_entity:busy()].
top(Type, Count) ->
    Nodes = holt_entity_names:member_nodes(Type),
    Answers = holt_remote:multicall(Nodes, ?MODULE, local, [Type, Count], ?ASK_MS),
    busiest(lists:append([Entities || {_, {ok, Entities}} <- Answers]), Count).

%% @private
-spec local(module(), Count :: pos_integer()) -> [holt_entity:busy()].
local(Type, Count) ->
    case holt_entity_config:find(Type) of
        {invalid, _} -> [];
        Config -> measure(Config, Count)
    end.

%% There may be a million entities, so only those that are returned are looked at closely.
-spec measure(holt_entity_config:config(), Count :: pos_integer()) -> [holt_entity:busy()].
measure(Config, Count) ->
    Before = holt_entity_names:fold(Config, fun add_local/3, []),
    ok = timer:sleep(?SAMPLE_MS),
    Rank = fun({Pid, Earlier}, Ranked) ->
        case process_info(Pid, [message_queue_len, reductions]) of
            [{_, Length}, {_, Now}] -> keep({Length, Now - Earlier, Pid}, Ranked, Count);
            undefined -> Ranked
        end
    end,
    Loads = gb_sets:to_list(lists:foldl(Rank, gb_sets:empty(), Before)),
    lists:flatmap(fun(Load) -> describe(Config, Load) end, Loads).

-spec add_local(Id :: term(), pid(), Found) -> Found when
    Found :: [{pid(), Reductions :: non_neg_integer()}].
add_local(_Id, Pid, Found) ->
    case node(Pid) =:= node() andalso process_info(Pid, reductions) of
        {reductions, Reductions} -> [{Pid, Reductions} | Found];
        _RemoteOrGone -> Found
    end.

-spec keep(load(), gb_sets:set(load()), Count :: pos_integer()) -> gb_sets:set(load()).
keep(Load, Ranked, Count) ->
    case gb_sets:size(Ranked) < Count of
        true -> gb_sets:add(Load, Ranked);
        false -> replace_least(Load, gb_sets:smallest(Ranked), Ranked)
    end.

-spec replace_least(load(), Least :: load(), gb_sets:set(load())) -> gb_sets:set(load()).
replace_least(Load, Least, Ranked) when Load > Least ->
    gb_sets:add(Load, gb_sets:delete(Least, Ranked));
replace_least(_Load, _Least, Ranked) ->
    Ranked.

-spec describe(holt_entity_config:config(), load()) -> [holt_entity:busy()].
describe(Config, {Length, Reductions, Pid}) ->
    case {holt_entity_names:find(Config, Pid), process_info(Pid, memory)} of
        {{ok, Id, _}, {memory, Bytes}} ->
            [
                #{
                    id => holt_entity_sandbox:id(Id),
                    pid => Pid,
                    node => node(),
                    message_queue_len => Length,
                    reductions => Reductions,
                    memory => Bytes
                }
            ];
        _Gone ->
            []
    end.

-spec busiest([holt_entity:busy()], Count :: pos_integer()) -> [holt_entity:busy()].
busiest(Entities, Count) ->
    Ranked = lists:sort([
        {-Length, -Reductions, Entity}
     || #{message_queue_len := Length, reductions := Reductions} = Entity <- Entities
    ]),
    [Entity || {_, _, Entity} <- lists:sublist(Ranked, Count)].
