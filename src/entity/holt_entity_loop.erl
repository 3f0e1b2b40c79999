%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The receive loop of an entity, and its system messages.  It behaves as a `gen_server' of the
%% entity's module would: `sys' sees the entity's own state, and not that of
%% {@link holt_entity_server}.
-module(holt_entity_loop).

-compile({inline, [continue/2]}).

-export([enter/2]).
%% For hibernate and sys
-export([loop/2, system_continue/3, system_terminate/4, system_code_change/4]).
-export([system_get_state/1, system_replace_state/2, format_status/2]).

%% An entity that has had no message for so long gives back the unused part of its heap.
-define(HIBERNATE_MS, 2000).

-type server() :: holt_entity_server:server().
-type debug() :: [sys:dbg_opt()].

-spec enter(Parent :: pid(), server()) -> no_return().
enter(Parent, Server) ->
    loop(Parent, Server).

%% @private
-spec loop(Parent :: pid(), server()) -> no_return().
loop(Parent, Server) ->
    receive
        {system, From, Request} ->
            Debug = holt_entity_server:debug(Server),
            sys:handle_system_msg(Request, From, Parent, ?MODULE, Debug, prepare(Request, Server));
        {'EXIT', Parent, Reason} ->
            holt_entity_server:terminate(Reason, Server);
        Message ->
            continue(Parent, holt_entity_server:serve(Message, Server))
    after ?HIBERNATE_MS ->
        erlang:hibernate(?MODULE, loop, [Parent, Server])
    end.

%% An entity that is active only to deliver its casts has no value yet.
-spec prepare(Request :: term(), server()) -> server().
prepare(Request, Server) when Request =:= get_state; element(1, Request) =:= replace_state ->
    holt_entity_server:restore(Server);
prepare(_Request, Server) ->
    Server.

-spec continue(Parent :: pid(), server()) -> no_return().
continue(Parent, Server) ->
    case holt_entity_server:next(Server) of
        wait -> loop(Parent, Server);
        {hibernate, Next} -> erlang:hibernate(?MODULE, loop, [Parent, Next]);
        {exit, Reason} -> holt_entity_server:terminate(Reason, Server)
    end.

%% @private
-spec system_continue(Parent :: pid(), debug(), server()) -> no_return().
system_continue(Parent, Debug, Server) ->
    continue(Parent, holt_entity_server:set_debug(Debug, Server)).

%% @private
-spec system_terminate(Reason :: term(), Parent :: pid(), debug(), server()) -> no_return().
system_terminate(Reason, _Parent, _Debug, Server) ->
    holt_entity_server:terminate(Reason, Server).

%% @private
-spec system_get_state(server()) -> {ok, term()}.
system_get_state(Server) ->
    case holt_entity_server:value(Server) of
        {ok, Value} -> {ok, Value};
        error -> {ok, not_loaded}
    end.

%% @private
%% `sys' goes on with the earlier server if the function raises, so that runs before any step.
-spec system_replace_state(fun((term()) -> term()), server()) -> {ok, term(), server()}.
system_replace_state(Fun, Server) ->
    case holt_entity_server:value(Server) of
        {ok, Value} ->
            New = Fun(Value),
            {ok, New, replace(New, Server)};
        error ->
            exit(not_loaded)
    end.

%% @private
%% An entity whose module has another `version' by now is passivated, and migrates when it loads.
-spec system_code_change(server(), module(), OldVsn :: term(), Extra :: term()) ->
    {ok, server()} | (Refusal :: term()).
system_code_change(Server, _Module, OldVsn, Extra) ->
    Config = holt_entity_server:config(Server),
    case holt_entity_server:value(Server) of
        {ok, Value} ->
            case holt_entity_callback:code_change(Config, OldVsn, Value, Extra) of
                {ok, New} -> {ok, replace(New, Server)};
                outdated -> {ok, holt_entity_server:replace(Value, Server)};
                Refusal -> Refusal
            end;
        error ->
            {ok, Server}
    end.

%% If the save fails, the entity exits without an answer, and its caller gets the reason.
-spec replace(Value :: term(), server()) -> server().
replace(Value, Server) ->
    Next = holt_entity_server:replace(Value, Server),
    case holt_entity_server:next(Next) of
        {exit, Reason} -> holt_entity_server:terminate(Reason, Next);
        _Saved -> Next
    end.

%% @private
-spec format_status(normal | terminate, [term()]) -> [tuple()].
format_status(_When, [_Dictionary, SysState, Parent, Debug, Server]) ->
    #{state := State, log := Log} = show(holt_entity_server:value(Server), Debug, Server),
    [
        {header, "Status for generic server " ++ pid_to_list(self())},
        {data, [{"Status", SysState}, {"Parent", Parent}, {"Logged events", Log}]},
        {data, [{"State", State}]}
    ].

-spec show({ok, Value :: term()} | error, debug(), server()) -> #{state | log => term()}.
show({ok, Value}, Debug, Server) ->
    Status = #{state => Value, log => sys:get_log(Debug)},
    Shown = holt_entity_redaction:status(Status, map_get(name, holt_entity_server:config(Server))),
    maps:merge(#{state => hidden, log => []}, Shown);
show(error, _Debug, _Server) ->
    #{state => not_loaded, log => []}.
