%% SPDX-License-Identifier: Apache-2.0
%% @doc A {@link holt_context} that continues the sender's OpenTelemetry trace.
%%
%% Each handler runs in a span of its own, such as `cart.handle_cast', which is a child of the
%% sender's span. The write of its change is a child of that, such as `cart.save'. A sender without
%% a span causes none. The context travels as the headers of the configured propagator; one of over
%% 512 bytes, such as a large baggage, is left out.
%%
%% holt does not depend on OpenTelemetry. Where `opentelemetry_api' is missing, this module does
%% nothing.
-module(holt_context_opentelemetry).

-compile({parse_transform, holt_doc}).

-behaviour(holt_context).

-export([capture/1, restore/3, reset/2, saved/2]).

-export_type([headers/0, restored/0]).

-define(HEADER_BYTES_MAX, 512).
%% Attaching a context sets these, and detaching it leaves them.
-define(LOGGER_KEYS, [otel_trace_id, otel_span_id, otel_trace_flags]).

-type headers() :: [{binary(), binary()}].
-opaque restored() :: {Span :: term(), Token :: term(), holt_context_logger:restored()}.

%% @private
%% A process that has a context has loaded the module for it.
-spec capture(Options :: term()) -> {ok, headers()} | none.
capture(_Options) ->
    Headers = [
        Header
     || erlang:module_loaded(otel_ctx),
        {_, Value} = Header <- otel(otel_propagator_text_map, inject, [[]]),
        iolist_size(Value) =< ?HEADER_BYTES_MAX
    ],
    case Headers of
        [] -> none;
        _ -> {ok, Headers}
    end.

%% @private
-spec restore(headers(), holt_context:handler(), Options :: term()) -> restored().
restore(Headers, #{callback := Callback} = Handler, _Options) ->
    Parent = extract(Headers),
    Span = start_span(Parent, Callback, Handler, #{kind => kind(Callback)}),
    Logged = holt_context_logger:remember(?LOGGER_KEYS),
    Token = otel(otel_ctx, attach, [otel(otel_tracer, set_current_span, [Parent, Span])]),
    {Span, Token, Logged}.

-spec kind(Callback :: atom()) -> server | consumer | internal.
kind(handle_call) -> server;
kind(handle_cast) -> consumer;
kind(_Continuation) -> internal.

%% @private
-spec reset(restored(), ok | {error, Why :: term()}) -> ok.
reset({Span, Token, Logged}, Result) ->
    ok = end_span(Span, Result, erlang:monotonic_time()),
    _ = otel(otel_ctx, detach, [Token]),
    holt_context_logger:reset(Logged, Result).

%% The reason of a failure may hold the user's data, so the span gets only its kind.
-spec end_span(Span :: term(), ok | {error, Why :: term()}, Native :: integer()) -> ok.
end_span(Span, Result, Time) ->
    _ = [otel(otel_span, set_status, [Span, error, summary(Why)]) || {error, Why} <- [Result]],
    _ = otel(otel_span, end_span, [Span, Time]),
    ok.

-spec summary(holt_entity:failure()) -> binary().
summary(Why) when is_tuple(Why) -> atom_to_binary(element(1, Why));
summary(Why) -> atom_to_binary(Why).

%% @private
-spec saved(headers(), holt_context:save()) -> ok.
saved(Headers, #{result := Result, start_time := Began, duration := Duration} = Save) ->
    Span = start_span(extract(Headers), save, Save, #{kind => client, start_time => Began}),
    end_span(Span, Result, Began + Duration).

-spec extract(headers()) -> Context :: term().
extract(Headers) ->
    otel(otel_propagator_text_map, extract_to, [otel(otel_ctx, new, []), Headers]).

-spec start_span(Parent :: term(), Step :: atom(), Entity :: map(), Options :: map()) -> term().
start_span(Parent, Step, #{name := Type, id := Id}, Options) ->
    Shown = unicode:characters_to_binary(holt_error:name(Type)),
    Attributes = #{'holt.entity.type' => Shown, 'holt.entity.id' => text(Id)},
    Name = <<Shown/binary, ".", (atom_to_binary(Step))/binary>>,
    Tracer = otel(opentelemetry, get_application_tracer, [?MODULE]),
    otel(otel_tracer, start_span, [Parent, Tracer, Name, Options#{attributes => Attributes}]).

-spec text(Id :: term()) -> binary().
text(Id) ->
    case is_binary(Id) andalso unicode:characters_to_binary(Id) of
        Text when is_binary(Text) -> Text;
        _Other -> unicode:characters_to_binary(holt_error:show(Id, 20))
    end.

%% The library is optional, so no call to it may be visible to xref or Dialyzer.
-spec otel(module(), atom(), [term()]) -> term().
otel(Module, Function, Arguments) ->
    apply(Module, Function, Arguments).
