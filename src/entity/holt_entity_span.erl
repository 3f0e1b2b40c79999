%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Emits the span of a call to an entity.  Its handlers run in the caller, as those of
%% `telemetry:span/3' do, so that a tracer finds its context.
-module(holt_entity_span).

-export([is_wanted/1, around/4]).

-spec is_wanted(module()) -> boolean().
is_wanted(Type) ->
    holt_bell:is_wanted(Type, [holt, entity, call, start]).

-spec around(module(), Id :: term(), Request :: term(), fun(() -> holt_target:result())) ->
    holt_target:result().
around(Type, Id, Request, Call) ->
    Metadata = #{name => Type, id => Id, request => Request, telemetry_span_context => make_ref()},
    Began = erlang:monotonic_time(),
    ok = emit(start, #{monotonic_time => Began, system_time => erlang:system_time()}, Metadata),
    Result = Call(),
    Ended = erlang:monotonic_time(),
    Times = #{monotonic_time => Ended, duration => Ended - Began},
    case Result of
        {ok, _Reply} -> ok = emit(stop, Times, Metadata);
        {exit, Why} -> ok = emit(exception, Times, raised(exit, Why, Metadata));
        {invalid, _Cause} -> ok = emit(exception, Times, raised(error, badarg, Metadata))
    end,
    Result.

-spec raised(exit | error, Reason :: term(), map()) -> map().
raised(Kind, Reason, Metadata) ->
    Metadata#{kind => Kind, reason => Reason, stacktrace => []}.

-spec emit(start | stop | exception, Measurements :: map(), Metadata :: map()) -> ok.
emit(Step, Measurements, #{name := Type} = Metadata) ->
    holt_telemetry:emit_here(Type, [holt, entity, call, Step], Measurements, Metadata).
