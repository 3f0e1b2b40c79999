%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An entity type's part in {@link holt_leave}.  This process stops before the type's host, and
%% takes the type's turn while that still serves.
%%
%% A type leaves its entities to the peers, with the reason `shutdown'.  It takes entities again if
%% its peers stop too, or if its custom placement finds no other member for one
%% ({@link holt_entity_hosting}).  One that cannot leave stops them at its turn.
%%
%% Either way it first delivers its queued casts.  Later casts from the successors of their senders
%% would otherwise overtake them.  What is left goes to another member at the node's end.
-module(holt_entity_leave).

-behaviour(gen_server).
-behaviour(holt_leave).

-export([has_had_turn/1, is_away/1, prepare_to_leave/1, leave/1]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, terminate/2]).

-define(ASK_MS, 1000).
%% The leave waits no longer for the entities, but the type's own turn does.  Until that turn they
%% take calls, so renewed long polls would hold up the tree for as long as it waited here.
-define(LEAVE_MS, 500).
%% The types leave one after another.  Once one has used up its time, each of the others gets only
%% this, or their long polls would add up.
-define(LEAVE_AFTER_SLOW_MS, 25).

-type config() :: holt_entity_config:config().

%% @doc Returns whether an entity type is stopping on this node, or has stopped.
-spec has_had_turn(Type :: atom()) -> boolean().
has_had_turn(Type) ->
    holt_node_facts:get({?MODULE, Type}) =:= true.

%% @doc The type stays if a peer does not answer, or has older code and so could not load its
%% states.
-spec prepare_to_leave(module()) -> boolean().
prepare_to_leave(Type) ->
    #{version := Version} = Config = holt_entity_config:find(Type),
    holt_options:is_hosting() andalso has_peers(Config) andalso
        holt_entity_activation:older_members(Type, Version, holt_deadline:new(?ASK_MS)) =:= [].

-spec leave(module()) -> ok.
leave(Type) ->
    #{host := Host} = Config = holt_entity_config:find(Type),
    ok = holt_outbox:await(Type, not_last),
    ok = holt_node_facts:put({?MODULE, has_waited, Type}, true),
    ok = ask_to_leave(Host),
    await_entities(Config).

-spec await_entities(config()) -> ok.
await_entities(Config) ->
    Ms =
        case holt_node_facts:get({?MODULE, has_been_slow}) of
            true -> ?LEAVE_AFTER_SLOW_MS;
            none -> ?LEAVE_MS
        end,
    Try = fun() ->
        case holt_entity_names:count(Config, node()) > 0 andalso is_away(Config) of
            true -> again;
            false -> ok
        end
    end,
    case holt_deadline:poll(Try, holt_deadline:new(Ms), slow) of
        ok -> ok;
        slow -> holt_node_facts:put({?MODULE, has_been_slow}, true)
    end.

%% The host gives up its weight and begins to passivate, if a peer takes entities.
-spec ask_to_leave(Host :: atom()) -> ok.
ask_to_leave(Host) ->
    try
        gen_server:call(Host, leave, infinity)
    catch
        exit:_Stopped -> ok
    end.

%% @doc Returns whether a type leaves new entities to its peers.
-spec is_away(config()) -> boolean().
is_away(#{supervisor := Sup} = Config) ->
    not holt_attributes:takes_children(Sup) andalso has_peers(Config).

-spec has_peers(config()) -> boolean().
has_peers(#{supervisor := Sup}) ->
    holt_placement:takers(Sup) -- [{Sup, node()}] =/= [].

-spec start_link(config()) -> gen_server:start_ret().
start_link(Config) ->
    gen_server:start_link(?MODULE, Config, []).

%% @private
-spec init(config()) -> {ok, config()}.
init(#{name := Type} = Config) ->
    _ = process_flag(trap_exit, true),
    ok = holt_node_facts:forget({?MODULE, Type}, true),
    ok = holt_leave:join(?MODULE, Type),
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
%% A type in the tree of a supervised child stops whenever that child moves.
-spec terminate(term(), config()) -> ok.
terminate(_Reason, #{name := Type} = Config) ->
    ok = holt_node_facts:put({?MODULE, Type}, true),
    case holt_node_stop:is_stopping() andalso holt_lineage:child_of(self()) =:= none of
        true ->
            ok = holt_entity_closing:begin_turn(),
            ok = holt_leave:run();
        false ->
            ok
    end,
    ok = holt_last_casts:take_turn(Type),
    await_casts(Config).

-spec await_casts(config()) -> ok.
await_casts(#{name := Type} = Config) ->
    HasLeft = holt_node_facts:get({?MODULE, has_waited, Type}) =:= true andalso is_away(Config),
    case {has_peers(Config), holt_node_stop:is_stopping()} of
        %% The casts to the types that stop later may need this one, which then runs nowhere.
        {false, true} -> holt_outbox:await(holt_target_entity, last);
        {false, false} -> holt_outbox:await(Type, last);
        {true, _} when HasLeft -> ok;
        {true, _} -> holt_outbox:await(Type, not_last)
    end.
