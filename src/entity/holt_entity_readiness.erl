%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the entity types of this node have to say against its readiness.
-module(holt_entity_readiness).

-export([reasons/0]).

%% A check waits so long for the first checks of the stores.
-define(CHECK_MS, 150).

-type config() :: holt_entity_config:config().

%% @doc Returns the types that were never able to write, or have lost that while others have not,
%% and those whose table lacks its migration.
-spec reasons() -> [holt_cluster:not_ready()].
reasons() ->
    Configs = [
        Config
     || {Name, _OrphanMs} <- holt_nif:instances(),
        #{} = Config <- [holt_entity_config:find(Name)],
        is_pid(whereis(map_get(host, Config)))
    ],
    Deadline = holt_deadline:new(?CHECK_MS),
    lists:flatmap(fun(Config) -> reasons(Config, Deadline) end, Configs).

-spec reasons(config(), holt_deadline:deadline()) -> [holt_cluster:not_ready()].
reasons(#{name := Type, supervisor := Sup, store := Store} = Config, Deadline) ->
    Try = fun() ->
        case {holt_attributes:status_of(Sup, node()), holt_store_evidence:last(Store)} of
            {able, _} -> holt_entity_table_check:reasons(Config, Deadline);
            {_, {error, Reason}} -> [{no_store, Type, Reason}];
            _AboutToChange -> again
        end
    end,
    holt_deadline:poll(Try, Deadline, [{no_store, Type, why_late(Config)}]).

-spec why_late(config()) -> not_checked | not_synchronized.
why_late(#{store := Store} = Config) ->
    case holt_store_monitor:is_needed(Config) andalso holt_store_evidence:last(Store) =:= none of
        true -> not_checked;
        false -> not_synchronized
    end.
