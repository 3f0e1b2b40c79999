%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Logs one notice when the last node stops with states in maps that no option has asked for.
%%
%% Each such type has a process that stops after its entities and before its map, and counts the
%% states if no other member keeps them.  The holt application stops later, and logs the sum.
-module(holt_entity_lost_states).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([child_specs/1, report/0]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, terminate/2]).

-define(ASK_MS, 500).
-define(TEST_RUNNERS, ['Elixir.ExUnit.Server', ct_util, eunit_server]).

-type config() :: holt_entity_config:config().
-type counts() :: [{Type :: module(), States :: pos_integer()}].

-spec child_specs(config()) -> [supervisor:child_spec()].
child_specs(Config) ->
    [#{id => lost_states, start => {?MODULE, start_link, [Config]}} || is_watched(Config)].

%% @doc Logs the notice, if it is due.  A type that a shell has started still runs at this point.
-spec report() -> ok.
report() ->
    Running = lists:filter(fun is_watched/1, holt_entity_config:hosted()),
    log(lists:sort(holt_node_facts:take(?MODULE, []) ++ lists:flatmap(fun lost/1, Running))).

-spec is_watched(config()) -> boolean().
is_watched(#{warnings := #{has_default_store := IsDefault}, sandbox := IsSandbox}) ->
    IsDefault andalso not IsSandbox.

-spec start_link(config()) -> gen_server:start_ret().
start_link(Config) ->
    gen_server:start_link(?MODULE, Config, []).

%% @private
-spec init(config()) -> {ok, config()}.
init(Config) ->
    _ = process_flag(trap_exit, true),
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
terminate(_Reason, Config) ->
    add(lost(Config)).

%% The types under a dynamic supervisor stop at the same time, and each may have taken the list.
-spec add(counts()) -> ok.
add([]) ->
    ok;
add(Counts) ->
    case holt_node_facts:put_new(?MODULE, Counts) orelse whereis(holt_sup) =:= undefined of
        true -> ok;
        false -> add(Counts ++ holt_node_facts:take(?MODULE, []))
    end.

-spec lost(config()) -> counts().
lost(#{name := Type, store := Store, supervisor := Sup} = Config) ->
    Map = holt_entity_store:map(Store),
    IsRealStop = holt_node_stop:is_stopping() andalso not is_test_run(),
    case IsRealStop andalso not holt_map_copy:is_moved(Map) andalso not has_keeper(Map, Sup) of
        true -> [{Type, Count} || {ok, Count} <- [count(Map, Config)], Count > 0];
        false -> []
    end.

%% The runners' processes may have ended by now.  A release loads all its modules, used or not.
-spec is_test_run() -> boolean().
is_test_run() ->
    code:get_mode() =:= interactive andalso lists:any(fun erlang:module_loaded/1, ?TEST_RUNNERS).

%% Nodes that stop together still see each other's maps.  Each has closed its supervisor before it
%% asks, so at least the last one finds none open.  A member that cannot be asked counts as staying.
-spec has_keeper(Map :: atom(), Supervisor :: atom()) -> boolean().
has_keeper(Map, Sup) ->
    {Reachable, _Unreachable} = holt_store_map_peers:by_reach(Map),
    Asked = [Node || {_Actor, {_, Node}} <- Reachable] -- holt_heartbeat:suspects(),
    case holt_view:nodes(holt_view:present(Map)) -- Asked of
        [] ->
            Calls = [{Node, holt_nif, is_open, [Sup]} || Node <- Asked],
            lists:any(fun stays/1, holt_remote:multicall(Calls, ?ASK_MS));
        _NotAsked ->
            true
    end.

-spec stays(holt_remote:answer()) -> boolean().
stays({ok, IsOpen}) -> IsOpen =:= true;
stays({error, Reason}) -> Reason =:= timeout.

-spec count(Map :: atom(), config()) -> {ok, non_neg_integer()} | holt_nif:invalid().
count(Map, Config) ->
    Reader = Config#{prefix => <<>>},
    Add = fun
        ({Key, {_Token, Due, Data}}, Count) when is_binary(Key) ->
            %% A row that is blank or can expire has a due time.
            case Due =:= none orelse holt_entity_pages:decode(Reader, Data) =/= none of
                true -> Count + 1;
                false -> Count
            end;
        (_NoRow, Count) ->
            Count
    end,
    holt_read:fold_pairs(Map, Add, 0).

-spec log(counts()) -> ok.
log([]) ->
    ok;
log(Counts) ->
    Each = [io_lib:format("~b of ~ts", [Count, holt_error:name(Type)]) || {Type, Count} <- Counts],
    Line = holt_syntax:hint(
        "{holt, [{entity_defaults, #{store => {holt_store_sqlite, #{path => \"holt.db\"}}}}]}",
        "config :holt, entity_defaults: [store: {Holt.Store.SQLite, path: \"holt.db\"}]"
    ),
    ?LOG_NOTICE(
        "holt: the last node stops, and the entity states in its memory are lost: ~ts; to keep "
        "states on one machine, configure: ~s",
        [lists:join(", ", Each), Line],
        holt_log:meta()
    ).
