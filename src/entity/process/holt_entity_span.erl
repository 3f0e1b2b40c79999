%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Emits the spans of a call to an entity, and of an entity's handler.  Their telemetry
%% handlers run in the caller or the entity, as those of `telemetry:span/3' do, so that a tracer
%% finds its context.
-module(holt_entity_span).

-export([wants_call/1, wants_handler/1, call/4, handler/4]).

-include("../core/holt_entity.hrl").

-define(HANDLERS, [handle_call, handle_cast, handle_info, handle_continue, handle_alarm]).

-type kind() :: call | handler.

-spec wants_call(module()) -> boolean().
wants_call(Type) ->
    holt_bell:is_wanted(Type, [holt, entity, call, start]).

%% A function in the setting `telemetry' gets every event without attaching to it.  It may be too
%% slow to run in each entity, so its types have to opt in.
-spec wants_handler(holt_entity_config:config()) -> boolean().
wants_handler(#{name := Type, context := Modules}) ->
    holt_bell:is_wanted(Type, [holt, entity, handler, start]) andalso
        (Modules =/= [] orelse holt_handlers:setting() =:= auto).

-spec call(module(), Id :: term(), Request :: term(), fun(() -> holt_target:result())) ->
    holt_target:result().
call(Type, Id, Request, Call) ->
    around(call, #{name => Type, id => Id, request => Request}, Call).

-spec handler(module(), Id :: term(), #run{}, fun(() -> Result)) -> Result when
    Result :: holt_entity_callback:result().
handler(Type, Id, #run{callback = Callback, arguments = Arguments}, Handle) ->
    Metadata = #{name => Type, id => holt_entity_sandbox:id(Id), callback => Callback},
    case {lists:member(Callback, ?HANDLERS), Arguments} of
        {true, [Request]} -> around(handler, Metadata#{request => Request}, Handle);
        {true, []} -> around(handler, Metadata#{request => alarm}, Handle);
        {false, _} -> Handle()
    end.

-spec around(kind(), Metadata :: map(), fun(() -> Result)) -> Result.
around(Kind, Given, Fun) ->
    Metadata = Given#{telemetry_span_context => make_ref()},
    Began = erlang:monotonic_time(),
    Start = #{monotonic_time => Began, system_time => erlang:system_time()},
    ok = emit(Kind, start, Start, Metadata),
    Result = Fun(),
    Ended = erlang:monotonic_time(),
    Times = #{monotonic_time => Ended, duration => Ended - Began},
    case Result of
        {ok, _Reply} -> ok = emit(Kind, stop, Times, Metadata);
        {invalid, _Cause} -> ok = emit(Kind, exception, Times, raised(error, badarg, Metadata));
        {_ExitOrError, Why} -> ok = emit(Kind, exception, Times, raised(exit, Why, Metadata));
        outdated -> ok = emit(Kind, exception, Times, raised(exit, version_changed, Metadata))
    end,
    Result.

-spec raised(exit | error, Reason :: term(), map()) -> map().
raised(Kind, Reason, Metadata) ->
    Metadata#{kind => Kind, reason => Reason, stacktrace => []}.

-spec emit(kind(), start | stop | exception, Measurements :: map(), Metadata :: map()) -> ok.
emit(Kind, Step, Measurements, #{name := Type} = Metadata) ->
    holt_telemetry:emit_here(Type, [holt, entity, Kind, Step], Measurements, Metadata).
