%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The receive loop of an entity, and its system messages.  It behaves as a `gen_server' of the
%% entity's module would: `sys' sees the entity's own state, and not that of
%% {@link holt_entity_server}.
%%
%% The result of `code_change/3' takes effect when the entity resumes.  A downgrade loads its code
%% only after that callback, so until then `dump/1' and `index/1' expect the other shape.  And a
%% save that is slow or fails must not abort the upgrade.
-module(holt_entity_loop).

-compile({inline, [continue/4, loop/4, prolong/1]}).

-export([enter/2]).
%% For hibernate and sys
-export([wake/4, system_continue/3, system_terminate/4, system_code_change/4]).
-export([system_get_state/1, system_replace_state/2, format_status/2]).

-type server() :: holt_entity_server:server().
-type debug() :: [sys:dbg_opt()].
-type awake() :: holt_entity_hibernation:awake().

%% The state that `sys' holds.
-record(paused, {
    server :: server(),
    parent :: pid(),
    %% The entity was suspended before any change of its code, so it misses no conversion.
    is_in_time = false :: boolean(),
    converted = none :: {ok, Value :: term()} | none
}).

-spec enter(Parent :: pid(), server()) -> no_return().
enter(Parent, Server) ->
    loop(Parent, Server, none, holt_entity_hibernation:first_idle_ms()).

%% @private
-spec wake(Parent :: pid(), server(), awake(), holt_entity_hibernation:nap()) -> no_return().
wake(Parent, Server, Awake, Nap) ->
    loop(Parent, Server, Awake, holt_entity_hibernation:idle_ms(Nap, Awake)).

-spec loop(Parent :: pid(), server(), awake(), IdleMs :: pos_integer()) -> no_return().
loop(Parent, Server, Awake, IdleMs) ->
    loop(Parent, Server, Awake, IdleMs, IdleMs).

-spec loop(pid(), server(), awake(), IdleMs :: pos_integer(), Ms :: pos_integer()) -> no_return().
loop(Parent, Server, Awake, IdleMs, Ms) ->
    receive
        {system, From, Request} ->
            Debug = holt_entity_server:debug(Server),
            {Stopper, Paused} = prepare(Request, #paused{server = Server, parent = Parent}),
            sys:handle_system_msg(Request, From, Stopper, ?MODULE, Debug, Paused);
        {'EXIT', Parent, Reason} ->
            holt_entity_server:terminate(Reason, Server);
        {'$gen_call', From, Request} = Call ->
            case holt_entity_relup:postpones(Request, holt_entity_server:config(Server)) of
                true ->
                    ok = gen:reply(From, {error, delayed}),
                    loop(Parent, Server, Awake, IdleMs);
                false ->
                    continue(Parent, holt_entity_server:serve(Call, Server), prolong(Awake), IdleMs)
            end;
        Message ->
            continue(Parent, holt_entity_server:serve(Message, Server), Awake, IdleMs)
    after Ms ->
        case holt_entity_hibernation:delay_ms(Awake, Server) of
            0 -> hibernate(Parent, Server, holt_entity_hibernation:prepare(Server), IdleMs);
            Left -> loop(Parent, Server, Awake, IdleMs, Left)
        end
    end.

%% A call to a small entity needs no further module.
-spec prolong(awake()) -> awake().
prolong(none) -> none;
prolong(Awake) -> holt_entity_hibernation:prolong(Awake).

-spec hibernate(Parent :: pid(), server(), awake(), IdleMs :: pos_integer()) -> no_return().
hibernate(Parent, Server, Awake, IdleMs) ->
    erlang:hibernate(?MODULE, wake, [Parent, Server, Awake, holt_entity_hibernation:nap(IdleMs)]).

%% `sys' ends a suspended process on an exit signal from the stopper.  That would abort an upgrade,
%% so the host's signal then waits in the mailbox.
-spec prepare(Request :: term(), #paused{}) -> {Stopper :: pid(), #paused{}}.
prepare(suspend, #paused{server = Server, parent = Parent} = Before) ->
    Config = holt_entity_server:config(Server),
    case holt_entity_relup:is_under_way(Config) of
        true -> {self(), suspended(run_after_save(Config, Server), Before)};
        false -> {Parent, suspended(Server, Before)}
    end;
prepare(Request, #paused{server = Server, parent = Parent} = Paused) when
    Request =:= get_state; element(1, Request) =:= replace_state
->
    %% An entity that is active only to deliver its casts has no value yet.
    {Parent, Paused#paused{server = holt_entity_server:restore(Server)}};
prepare(_Request, #paused{parent = Parent} = Paused) ->
    {Parent, Paused}.

-spec suspended(server(), #paused{}) -> #paused{}.
suspended(Server, Paused) ->
    IsBehind = holt_entity_relup:is_behind(holt_entity_server:config(Server)),
    Paused#paused{server = Server, is_in_time = not IsBehind}.

%% The values that are being saved are not converted, so the old code has to get them.
-spec run_after_save(holt_entity_config:config(), server()) -> server().
run_after_save(#{name := Module}, Server) ->
    case holt_entity_code:is_defined(Module, after_save, 1) of
        true -> holt_entity_server:await_saves(Server);
        false -> Server
    end.

-spec continue(Parent :: pid(), server(), awake(), IdleMs :: pos_integer()) -> no_return().
continue(Parent, Server, Awake, IdleMs) ->
    case holt_entity_server:next(Server) of
        wait -> loop(Parent, Server, Awake, IdleMs);
        {hibernate, Next} -> hibernate(Parent, Next, none, IdleMs);
        {exit, Reason} -> holt_entity_server:terminate(Reason, Server)
    end.

%% @private
-spec system_continue(Stopper :: pid(), debug(), #paused{}) -> no_return().
system_continue(_Stopper, Debug, #paused{server = Before, parent = Parent} = Paused) ->
    ok = follow_code(Paused),
    Server = holt_entity_server:set_debug(Debug, Before),
    IdleMs = holt_entity_hibernation:longest_idle_ms(),
    case Paused#paused.converted of
        {ok, Value} -> continue(Parent, holt_entity_server:convert(Value, Server), none, IdleMs);
        none -> continue(Parent, Server, none, IdleMs)
    end.

%% @private
-spec system_terminate(Reason :: term(), Stopper :: pid(), debug(), #paused{}) -> no_return().
system_terminate(Reason, _Stopper, _Debug, #paused{server = Server}) ->
    holt_entity_server:terminate(Reason, Server).

%% @private
-spec system_get_state(#paused{}) -> {ok, term()}.
system_get_state(Paused) ->
    case value(Paused) of
        {ok, Value} -> {ok, Value};
        error -> {ok, not_loaded}
    end.

%% @private
%% `sys' goes on with the earlier server if the function raises, so that runs before any step.
-spec system_replace_state(fun((term()) -> term()), #paused{}) -> {ok, term(), #paused{}}.
system_replace_state(Fun, #paused{server = Server} = Paused) ->
    case value(Paused) of
        {ok, Value} ->
            New = Fun(Value),
            ok = follow_code(Paused),
            {ok, New, Paused#paused{server = replace(New, Server), converted = none}};
        error ->
            exit(not_loaded)
    end.

%% @private
%% An entity whose module has another `version' when it resumes is passivated without a save, and
%% migrates when it loads.
-spec system_code_change(#paused{}, module(), OldVsn :: term(), Extra :: term()) ->
    {ok, #paused{}} | (Refusal :: term()).
system_code_change(#paused{server = Server} = Paused, _Module, OldVsn, Extra) ->
    Config = holt_entity_server:config(Server),
    ok = follow_code(Paused),
    case value(Paused) of
        {ok, Value} ->
            case holt_entity_callback:code_change(Config, OldVsn, Value, Extra) of
                {ok, New} -> {ok, Paused#paused{converted = {ok, New}}};
                outdated -> {ok, Paused#paused{converted = {ok, Value}}};
                Refusal -> Refusal
            end;
        error ->
            {ok, Paused}
    end.

-spec value(#paused{}) -> {ok, term()} | error.
value(#paused{converted = none, server = Server}) -> holt_entity_server:value(Server);
value(#paused{converted = Converted}) -> Converted.

-spec follow_code(#paused{}) -> ok.
follow_code(#paused{is_in_time = true, server = Server}) ->
    holt_entity_relup:note_generation(holt_entity_server:config(Server));
follow_code(#paused{is_in_time = false}) ->
    ok.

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
format_status(_When, [_Dictionary, SysState, _Stopper, Debug, Paused]) ->
    #paused{server = Server, parent = Parent} = Paused,
    #{state := State, log := Log} = show(value(Paused), Debug, Server),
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
