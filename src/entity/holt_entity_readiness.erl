%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the entity types of this node have to say against its readiness.
-module(holt_entity_readiness).

-export([reasons/0]).

%% A check waits so long for the first checks of the stores.
-define(CHECK_MS, 150).

-type config() :: holt_entity_config:config().

%% @doc Returns the types that were never able to write, or have lost that while others have not,
%% and those that have not passed {@link holt_store_check}.
-spec reasons() -> [holt_cluster:not_ready()].
reasons() ->
    Deadline = holt_deadline:new(?CHECK_MS),
    lists:flatmap(fun(Config) -> reasons(Config, Deadline) end, holt_entity_config:hosted()).

-spec reasons(config(), holt_deadline:deadline()) -> [holt_cluster:not_ready()].
reasons(#{name := Type, supervisor := Sup, host := Host, store := Store} = Config, Deadline) ->
    Try = fun() ->
        Status = holt_attributes:status_of(Sup, node()),
        case {Status, holt_store_check:verdict(Host), holt_store_evidence:last(Store)} of
            {_, {_Verdict, Reason}, _} -> [{no_store, Type, Reason}];
            {able, passed, _} -> [];
            {_, _, {error, Reason}} -> [{no_store, Type, Reason}];
            _AboutToChange -> again
        end
    end,
    holt_deadline:poll(Try, Deadline, [{no_store, Type, why_late(Config)}]).

-spec why_late(config()) -> not_checked | not_synchronized.
why_late(#{store := Store, host := Host} = Config) ->
    IsNew = holt_store_monitor:is_needed(Config) andalso holt_store_evidence:last(Store) =:= none,
    case IsNew orelse holt_store_check:verdict(Host) =:= pending of
        true -> not_checked;
        false -> not_synchronized
    end.
