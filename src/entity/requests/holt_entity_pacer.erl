%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Follows the queued casts to a type through what its entities share, and runs no callback
%% ({@link holt_cast_window}).
%%
%% Casts to active entities share only the store of their node.  The others also share the slots for
%% activations, and may go to any node.  While no node can use the store, an activation would only
%% fail, so the pacer of those waits for the end of the outage.
-module(holt_entity_pacer).

-export([route/2, follow/1]).
%% For other nodes
-export([await_store/1]).

-export_type([route/0]).

%% The couriers get this time to reach the store, which is then looked at in this interval.
-define(LOOK_MS, 10).
-define(OUTAGE_MS, 250).
%% A node that answers no sooner is paced by this time instead.
-define(ANSWER_MS, 60000).

-type route() :: {Type :: module(), {active, node()} | passive}.

-spec route(module(), Id :: term()) -> route().
route(Type, Id) ->
    case holt_nif:whereis(Type, Id) of
        Pid when is_pid(Pid) -> {Type, {active, node(Pid)}};
        _PassiveOrElsewhere -> {Type, passive}
    end.

%% @doc Returns when the casts that are under way on a route wait only for their own entities.
-spec follow(route()) -> ok.
follow({Type, {active, Node}}) ->
    ok = timer:sleep(?LOOK_MS),
    _ = await_stores(Type, [Node]),
    ok;
follow({Type, passive}) ->
    ok = timer:sleep(?LOOK_MS),
    taken = holt_search_slots:take(Type),
    ok = holt_search_slots:give_back(),
    await_any_store(Type).

-spec await_any_store(module()) -> ok.
await_any_store(Type) ->
    case lists:usort(await_stores(Type, hosts(Type))) of
        [outage] ->
            ok = timer:sleep(?OUTAGE_MS),
            await_any_store(Type);
        _ServedOrUnknown ->
            ok
    end.

-spec hosts(module()) -> [node()].
hosts(Type) ->
    Sup = holt_parts:supervisor(Type),
    case holt_nif:is_open(Sup) orelse holt_elsewhere:running(Type) of
        true -> [Node || {_, Node} <- holt_placement:takers(Sup)];
        unknown -> [];
        Nodes -> Nodes
    end.

%% A node that is lost, or runs 0.11.0, has no answer.
-spec await_stores(module(), [node()]) -> [served | outage].
await_stores(Type, Nodes) ->
    Answers = holt_remote:multicall(Nodes, ?MODULE, await_store, [Type], ?ANSWER_MS),
    [Answer || {_Node, {ok, Answer}} <- Answers].

%% @doc Waits until this node's store has begun as many jobs of casts and alarms as wait now.
-spec await_store(module()) -> served | outage.
await_store(Type) ->
    case holt_entity_config:find(Type) of
        #{store := Store} ->
            {Begun, Waiting} = holt_writer:progress(Store),
            await_jobs(Begun + Waiting, Store, holt_deadline:new(?ANSWER_MS));
        {invalid, _} ->
            served
    end.

-spec await_jobs(Last :: non_neg_integer(), holt_entity_store:store(), holt_deadline:deadline()) ->
    served | outage.
await_jobs(Last, Store, Deadline) ->
    {Begun, Waiting} = holt_writer:progress(Store),
    IsOver = Begun >= Last orelse Waiting =:= 0 orelse holt_deadline:left(Deadline) =:= 0,
    case {holt_store_status:is_in_outage(Store), IsOver} of
        {true, _} ->
            outage;
        {false, true} ->
            served;
        {false, false} ->
            ok = timer:sleep(?LOOK_MS),
            await_jobs(Last, Store, Deadline)
    end.
