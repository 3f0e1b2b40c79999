%% SPDX-License-Identifier: Apache-2.0
%% @doc A shopping cart: a named gen_server under the distributed supervisor. It saves its items in
%% the replicated map when it stops, and reads them when it starts on another node.
-module(holt_demo_cart).

-behaviour(gen_server).

-export([open/1, add/2, items/1, pid/1, running/0]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, terminate/2]).

-type id() :: pos_integer().
-type state() :: {id(), Items :: [term()]}.

-spec open(id()) -> {ok, pid()} | ignore | {error, term()}.
open(Id) ->
    holt_supervisor:start_child(demo_carts, #{id => Id, start => {?MODULE, start_link, [Id]}}).

-spec add(id(), term()) -> ok.
add(Id, Item) ->
    gen_server:call(via(Id), {add, Item}).

-spec items(id()) -> [term()].
items(Id) ->
    gen_server:call(via(Id), items).

-spec pid(id()) -> pid() | undefined.
pid(Id) ->
    holt_registry:whereis_name({demo, {cart, Id}}).

%% @doc Lists the cart processes of this node without asking holt.
-spec running() -> [pid()].
running() ->
    [Pid || Pid <- processes(), {?MODULE, init, _} <- [proc_lib:initial_call(Pid)]].

-spec via(id()) -> gen_server:server_name().
via(Id) ->
    {via, holt_registry, {demo, {cart, Id}}}.

%% @private
-spec start_link(id()) -> gen_server:start_ret().
start_link(Id) ->
    case gen_server:start_link(via(Id), ?MODULE, Id, []) of
        {error, {already_started, _}} -> ignore;
        Other -> Other
    end.

%% @private
-spec init(id()) -> {ok, state()}.
init(Id) ->
    _ = process_flag(trap_exit, true),
    {ok, {Id, holt_crdt:get(demo_saved, Id, [])}}.

%% @private
-spec handle_call({add, term()} | items, gen_server:from(), state()) -> {reply, term(), state()}.
handle_call({add, Item}, _From, {Id, Items}) ->
    {reply, ok, {Id, Items ++ [Item]}};
handle_call(items, _From, {_, Items} = State) ->
    {reply, Items, State}.

%% @private
-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, State) ->
    {noreply, State}.

%% @private
%% The copy that loses after a netsplit must not overwrite what the survivor has saved.
-spec terminate(term(), state()) -> ok.
terminate(_Reason, {Id, Items}) ->
    case holt:is_duplicate() of
        true -> ok;
        false -> holt_crdt:put(demo_saved, Id, Items)
    end.
