%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Follows the queued casts to a type through what its entities share, and runs no callback
%% ({@link holt_cast_window}).
%%
%% Casts to passive entities share the slots for activations, and the stores of all nodes.  Those to
%% an active one share only the store of its node.  A pacer waits while none of its nodes can use the
%% store.  An active entity needs none for a cast that changes nothing, so each sender has a route of
%% its own to those.
-module(holt_entity_pacer).

-export([route/3, follow/1]).
%% For other nodes
-export([await_store/1]).

-export_type([route/0]).

%% The couriers get this time to reach the store, which is then looked at in this interval.
-define(LOOK_MS, 10).
-define(OUTAGE_MS, 250).
%% The longest wait for a store that is not known to be down.
-define(ANSWER_MS, 60000).

-type route() :: {Type :: module(), {active, node(), Sender :: pid()} | passive}.

-spec route(module(), Id :: term(), Sender :: pid()) -> route().
route(Type, Id, Sender) ->
    case holt_nif:whereis(Type, Id) of
        Pid when is_pid(Pid) -> {Type, {active, node(Pid), Sender}};
        _PassiveOrElsewhere -> {Type, passive}
    end.

%% @doc Returns when the casts that are under way on a route wait only for their own entities.
-spec follow(route()) -> ok.
follow({Type, _} = Route) ->
    ok = timer:sleep(?LOOK_MS),
    ok = await_activations(Route),
    %% A node that is lost, or runs 0.11.0, has no answer.
    Answers = holt_remote:multicall(hosts(Route), ?MODULE, await_store, [Type], ?ANSWER_MS),
    case lists:usort([Answer || {_Node, {ok, Answer}} <- Answers]) of
        [outage] ->
            ok = timer:sleep(?OUTAGE_MS),
            follow(Route);
        _ServedOrUnknown ->
            ok
    end.

-spec await_activations(route()) -> ok.
await_activations({Type, passive}) ->
    taken = holt_search_slots:take(Type),
    holt_search_slots:give_back();
await_activations(_Active) ->
    ok.

-spec hosts(route()) -> [node()].
hosts({_Type, {active, Node, _Sender}}) ->
    [Node];
hosts({Type, passive}) ->
    Sup = holt_parts:supervisor(Type),
    case holt_nif:is_open(Sup) orelse holt_elsewhere:running(Type) of
        true -> [Node || {_, Node} <- holt_placement:takers(Sup)];
        unknown -> [];
        Nodes -> Nodes
    end.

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
