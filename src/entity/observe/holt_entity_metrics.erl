%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The metrics of an entity type on this node.
-module(holt_entity_metrics).

-export([new/0, add/3, get/2, set/3, not_activated/2, metrics/0, samples/1, store_queue/1]).

-export_type([counters/0]).

-type counters() :: counters:counters_ref().
%% `slow_callbacks' is only for {@link holt_alarm_window}.
-type counted() ::
    entity_saves
    | entity_refusals
    | entity_alarms_overdue
    | entity_handler_queue
    | entity_task_queue
    | entity_activations
    | entity_activation_crashes
    | slow_callbacks.

-spec new() -> counters().
new() ->
    counters:new(8, []).

-spec index(counted()) -> pos_integer().
index(entity_saves) -> 1;
index(entity_refusals) -> 2;
index(entity_alarms_overdue) -> 3;
index(entity_handler_queue) -> 4;
index(slow_callbacks) -> 5;
index(entity_activations) -> 6;
index(entity_activation_crashes) -> 7;
index(entity_task_queue) -> 8.

-spec add(module() | holt_entity_config:config(), counted(), integer()) -> ok.
add(#{counters := Counters}, Metric, Amount) ->
    counters:add(Counters, index(Metric), Amount);
add(Type, Metric, Amount) when is_atom(Type) ->
    add(holt_entity_config:find(Type), Metric, Amount).

-spec get(holt_entity_config:config(), counted()) -> integer().
get(#{counters := Counters}, Metric) ->
    counters:get(Counters, index(Metric)).

-spec set(module(), counted(), non_neg_integer()) -> ok.
set(Type, Metric, Value) ->
    #{counters := Counters} = holt_entity_config:find(Type),
    counters:put(Counters, index(Metric), Value).

%% @doc Counts an activation that the type's own code has failed.  An `init/1' may refuse an id, a
%% newer state is part of a deploy, and a store's failure is a problem of its own.
-spec not_activated(holt_entity_config:config(), holt_entity:failure()) -> ok.
not_activated(Config, {Kind, _}) when Kind =:= crashed; Kind =:= undecodable_state ->
    add(Config, entity_activation_crashes, 1);
not_activated(Config, {Kind, _, _}) when Kind =:= bad_return; Kind =:= no_migration ->
    add(Config, entity_activation_crashes, 1);
not_activated(_Config, _Why) ->
    ok.

-spec metrics() -> [{Metric :: atom(), counter | gauge, Unit :: atom(), Help :: binary()}].
metrics() ->
    [
        {states_discarded, counter, states, <<"Entity states that gave way to an older one">>},
        {entities_active, gauge, processes, <<"Entities that run on this node">>},
        {entity_activations, counter, processes, <<"Entities that have got their state">>},
        {entity_activation_crashes, counter, processes, <<"Entities that crashed while starting">>},
        {entity_saves, counter, writes, <<"Writes of an entity's row">>},
        {entity_refusals, counter, calls, <<"Requests that entities refused as overloaded">>},
        {entity_store_queue, gauge, processes, <<"Entities that wait for the store">>},
        {entity_handler_queue, gauge, processes, <<"Entities that wait for their concurrency">>},
        {entity_tasks_running, gauge, processes, <<"Tasks that run on this node">>},
        {entity_task_queue, gauge, processes, <<"Tasks that wait for their concurrency">>},
        {entity_alarms_overdue, gauge, rows, <<"Alarms of this node that are two polls late">>},
        {entity_casts_failing, gauge, receivers, <<"Receivers whose stored casts keep failing">>}
    ].

%% @doc Returns the samples of an instance, or none if it is no entity type.
-spec samples(Name :: atom()) -> [{Metric :: atom(), none, integer()}].
samples(Name) ->
    case holt_entity_config:find(Name) of
        #{counters := Counters} = Config ->
            Counted = [
                entity_activations,
                entity_activation_crashes,
                entity_saves,
                entity_refusals,
                entity_alarms_overdue,
                entity_handler_queue,
                entity_task_queue
            ],
            [
                {states_discarded, none, holt_store_map_conflicts:discarded(Name)},
                {entities_active, none, holt_entity_names:count(Config, node())},
                {entity_store_queue, none, store_queue(Config)},
                {entity_tasks_running, none, holt_running_tasks:count(Name)},
                {entity_casts_failing, none, holt_entity_stuck:count(Name, cast)}
                | [{Of, none, counters:get(Counters, index(Of))} || Of <- Counted]
            ];
        {invalid, _} ->
            []
    end.

-spec store_queue(holt_entity_config:config()) -> non_neg_integer().
store_queue(#{store := Store}) ->
    Works = [acquire, save, large_save, renew, delete],
    holt_entity_store:queued(Works, [call, background], Store).
