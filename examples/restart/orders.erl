%% SPDX-License-Identifier: Apache-2.0
%% @doc One named, supervised process per order. Each reads its item from a replicated map.
-module(orders).

-behaviour(gen_server).

-export([main/1, start_link/1, init/1, handle_call/3, handle_cast/2]).

%% @doc Joins the cluster and places an order for each item.
-spec main([string()]) -> no_return().
main(Items) ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, _} = holt_registry:start_link(#{name => order_names}),
    {ok, _} = holt_crdt:start_link(#{name => order_items}),
    {ok, _} = holt_supervisor:start_link(#{name => orders}),
    lists:foreach(fun place/1, lists:enumerate(Items)),
    timer:sleep(infinity).

-spec place({pos_integer(), string()}) -> {ok, pid()}.
place({Id, Item}) ->
    ok = holt_crdt:put(order_items, Id, Item),
    {ok, _} = holt_supervisor:start_child(orders, #{id => Id, start => {orders, start_link, [Id]}}).

%% @private
-spec start_link(pos_integer()) -> gen_server:start_ret().
start_link(Id) ->
    gen_server:start_link({via, holt_registry, {order_names, Id}}, ?MODULE, Id, []).

%% @private
-spec init(Id) -> {ok, Id}.
init(Id) ->
    {ok, Id}.

%% @private
-spec handle_call(item, gen_server:from(), Id) -> {reply, {ok, string()} | error, Id}.
handle_call(item, _From, Id) ->
    {reply, holt_crdt:get(order_items, Id), Id}.

%% @private
-spec handle_cast(term(), Id) -> {noreply, Id}.
handle_cast(_Request, Id) ->
    {noreply, Id}.
