%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Delivers the queued casts of an entity type before its entities stop on this node.  Later
%% casts from the successors of their senders would otherwise overtake them.  What is left goes to
%% another member when the node stops.
-module(holt_entity_drain).

-behaviour(gen_server).

-export([has_begun/1]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, terminate/2]).

-type config() :: holt_entity_config:config().

%% @doc Returns whether an entity type is stopping on this node, or has stopped.
-spec has_begun(Type :: atom()) -> boolean().
has_begun(Type) ->
    holt_node_facts:get({?MODULE, Type}) =:= true.

-spec start_link(config()) -> gen_server:start_ret().
start_link(Config) ->
    gen_server:start_link(?MODULE, Config, []).

%% @private
-spec init(config()) -> {ok, config()}.
init(#{name := Name} = Config) ->
    _ = process_flag(trap_exit, true),
    ok = holt_node_facts:forget({?MODULE, Name}, true),
    {ok, Config}.

%% @private
-spec handle_call(term(), gen_server:from(), config()) -> {reply, {error, unsupported}, config()}.
handle_call(_Request, _From, Config) ->
    {reply, {error, unsupported}, Config}.

%% @private
-spec handle_cast(term(), config()) -> {noreply, config()}.
handle_cast(_Message, Config) ->
    {noreply, Config}.

%% @private
-spec terminate(term(), config()) -> ok.
terminate(_Reason, #{name := Name, supervisor := Sup} = Config) ->
    ok = holt_node_facts:put({?MODULE, Name}, true),
    ok = holt_entity_overlap:begin_stop(),
    HasLeft = holt_entity_overlap:has_left(Config),
    case {holt_placement:takers(Sup) -- [{Sup, node()}], holt_node_stop:phase()} of
        %% The casts to the types that stop later may need this one, which then runs nowhere.
        {[], stopping} -> holt_outbox_drain:await(holt_target_entity, last);
        {[], _} -> holt_outbox_drain:await(Name, last);
        _ when HasLeft -> ok;
        _ -> holt_outbox_drain:await(Name, not_last)
    end.
