%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Follows the queued casts to a type through what its entities share, and runs no callback
%% ({@link holt_cast_window}).
%%
%% Casts to passive entities share the slots for activations, and the stores of all nodes.  Those to
%% an active one share only the store of its node.  While none of its nodes can use the store, the
%% pacer to passive entities waits, since none of them could be activated.
%%
%% An active entity needs no store for a cast that changes nothing.  So each sender has a route of
%% its own to those, and in an outage its pacer only pauses.  That gives the entities which now wait
%% for the store the time to hibernate.
-module(holt_entity_pacer).

-export([route/3, follow/1]).
%% For other nodes
-export([progress/1]).

-export_type([route/0]).

%% The couriers get this time to reach the store, which is then looked at in this interval.
-define(LOOK_MS, 10).
-define(OUTAGE_MS, 250).
%% A node that does not answer in this time is not waited for.
-define(ANSWER_MS, 1000).

-type route() :: {Type :: module(), {active, node(), Sender :: pid()} | passive}.
%% The jobs of casts and alarms at a node's store.
-type progress() :: {Begun :: non_neg_integer(), Waiting :: non_neg_integer()} | outage.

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
    Marks = ask(hosts(Route), Type),
    case lists:usort(maps:values(Marks)) of
        [outage] ->
            ok = timer:sleep(?OUTAGE_MS),
            follow_in_outage(Route);
        _UsableOrUnknown ->
            await_jobs(Marks, Marks, Type)
    end.

-spec follow_in_outage(route()) -> ok.
follow_in_outage({_Type, passive} = Route) -> follow(Route);
follow_in_outage(_Active) -> ok.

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

%% Waits until each store has begun as many jobs as waited at its mark.
-spec await_jobs(Marks, Latest :: Marks, module()) -> ok when Marks :: #{node() => progress()}.
await_jobs(Marks, Latest, Type) ->
    case [Node || {Node, Now} <- maps:to_list(Latest), is_behind(map_get(Node, Marks), Now)] of
        [] ->
            ok;
        Nodes ->
            ok = timer:sleep(?LOOK_MS),
            await_jobs(Marks, ask(Nodes, Type), Type)
    end.

%% A writer that has restarted counts from 0.
-spec is_behind(Mark :: progress(), progress()) -> boolean().
is_behind({First, Waited}, {Begun, Waiting}) ->
    Waiting > 0 andalso Begun >= First andalso Begun < First + Waited;
is_behind(_Mark, outage) ->
    false.

%% A node that is frozen, or runs 0.11.0, has no answer.
-spec ask([node()], module()) -> #{node() => progress()}.
ask(Nodes, Type) ->
    Asked = Nodes -- holt_heartbeat:suspects(),
    Answers = holt_remote:multicall(Asked, ?MODULE, progress, [Type], ?ANSWER_MS),
    maps:from_list([{Node, Progress} || {Node, {ok, Progress}} <- Answers]).

%% @private
-spec progress(module()) -> progress().
progress(Type) ->
    case holt_entity_config:find(Type) of
        #{store := Store} ->
            case holt_store_status:is_in_outage(Store) of
                true -> outage;
                false -> holt_writer:progress(Store)
            end;
        {invalid, _} ->
            {0, 0}
    end.
