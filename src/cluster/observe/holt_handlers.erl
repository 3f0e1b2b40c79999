%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Who is told of events, by the setting `telemetry' of the application: which events are
%% wanted, and calling whoever wants them.
%%
%% ```
%%   auto                    handlers of the library telemetry, while that is loaded
%%   Handler                 a function, told everything
%%   {Handler, [Prefix]}     the same, told what begins so
%%   false                   nobody
%% '''
%%
%% The library is looked for at run time and is no dependency: who has attached a handler has
%% loaded it.
-module(holt_handlers).

-export([setting/0, is_setting/1, wanted/2, call/4]).

-export_type([setting/0, event/0]).

-type event() :: [atom(), ...].
-type handler() :: fun((event(), map(), map()) -> term()) | {module(), Function :: atom()}.
-type setting() :: auto | false | handler() | {handler(), [Prefix :: [atom()]]}.

-define(KEY, telemetry).
-define(LIBRARY, telemetry).

%% @doc The setting as it is now; one that is wrong tells nobody.
-spec setting() -> setting().
setting() ->
    Setting = application:get_env(holt, ?KEY, auto),
    case is_setting(Setting) of
        true -> Setting;
        false -> false
    end.

-spec is_setting(term()) -> boolean().
is_setting({Handler, Prefixes}) when is_list(Prefixes) ->
    is_handler(Handler) andalso lists:all(fun is_prefix/1, Prefixes);
is_setting(Setting) ->
    Setting =:= auto orelse Setting =:= false orelse is_handler(Setting).

-spec is_handler(term()) -> boolean().
is_handler({Module, Function}) -> is_atom(Module) andalso is_atom(Function);
is_handler(Handler) -> is_function(Handler, 3).

-spec is_prefix(term()) -> boolean().
is_prefix(Prefix) ->
    is_list(Prefix) andalso lists:all(fun is_atom/1, Prefix).

%% @doc Which of these events does anybody want?
-spec wanted([event()], setting()) -> [event()].
wanted(_Events, false) ->
    [];
wanted(Events, auto) ->
    Attached = attached(?LIBRARY),
    [Event || Event <- Events, lists:member(Event, Attached)];
wanted(Events, {_Handler, Prefixes}) when is_list(Prefixes) ->
    [Event || Event <- Events, lists:any(fun(P) -> lists:prefix(P, Event) end, Prefixes)];
wanted(Events, _Handler) ->
    Events.

%% Each handler is attached to whole names.  The table of handlers goes with the library's
%% application.
-spec attached(Library :: module()) -> [event()].
attached(Library) ->
    try
        [
            Event
         || erlang:function_exported(Library, list_handlers, 1),
            #{event_name := Event} <- Library:list_handlers([holt])
        ]
    catch
        _:_ -> []
    end.

%% @doc Tell of an event, and say what that has raised.  The library minds its own handlers.
-spec call(event(), Measurements :: map(), Metadata :: map(), setting()) ->
    ok | {raised, error | exit | throw, Reason :: term(), Stack :: list()}.
call(Event, Measurements, Metadata, Setting) ->
    try
        _ = do_call(Event, Measurements, Metadata, Setting),
        ok
    catch
        Class:Reason:Stack -> {raised, Class, Reason, Stack}
    end.

-spec do_call(event(), map(), map(), setting()) -> term().
do_call(_Event, _Measurements, _Metadata, false) ->
    ok;
do_call(Event, Measurements, Metadata, auto) ->
    execute(?LIBRARY, Event, Measurements, Metadata);
do_call(Event, Measurements, Metadata, {Handler, Prefixes}) when is_list(Prefixes) ->
    do_call(Event, Measurements, Metadata, Handler);
do_call(Event, Measurements, Metadata, {Module, Function}) ->
    Module:Function(Event, Measurements, Metadata);
do_call(Event, Measurements, Metadata, Handler) ->
    Handler(Event, Measurements, Metadata).

-spec execute(Library :: module(), event(), map(), map()) -> term().
execute(Library, Event, Measurements, Metadata) ->
    Library:execute(Event, Measurements, Metadata).
