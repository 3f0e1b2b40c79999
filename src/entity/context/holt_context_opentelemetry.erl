%% SPDX-License-Identifier: Apache-2.0
%% @doc A {@link holt_context} that continues the sender's OpenTelemetry trace.
%%
%% Each handler runs in a span of its own, such as `cart.handle_cast', which is a child of the
%% sender's span. The write of its change is a child of that, such as `cart.save'. A sender without
%% a span causes none. The context travels as the headers of the configured propagator; one of over
%% 512 bytes, such as a large baggage, is left out.
%%
%% An alarm's handler begins a trace. So that a loop does not extend one trace for ever, a cast or
%% continuation that follows a chain of 16 handlers begins a new one, with a link to its sender's
%% span. A call does so after 32.
%%
%% holt does not depend on OpenTelemetry. Where `opentelemetry_api' is missing, this module does
%% nothing.
-module(holt_context_opentelemetry).

-compile({parse_transform, holt_doc}).

-behaviour(holt_context).

-export([capture/1, capture_alarm/1, restore/3, reset/2, saved/2]).

-export_type([headers/0, restored/0]).

-define(HEADER_BYTES_MAX, 512).
-define(DEPTH_KEY, {?MODULE, depth}).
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
        _ -> {ok, Headers ++ holt_span_links:headers(depth())}
    end.

-spec depth() -> non_neg_integer().
depth() ->
    otel(otel_ctx, get_value, [?DEPTH_KEY, 0]).

%% @private
%% An SDK that has started has loaded this module, to set its tracer.
-spec capture_alarm(Options :: term()) -> {ok, headers()} | none.
capture_alarm(_Options) ->
    case erlang:module_loaded(opentelemetry) of
        true -> {ok, []};
        false -> none
    end.

%% @private
-spec restore(headers(), holt_context:handler(), Options :: term()) -> restored().
restore(Headers, #{callback := Callback} = Handler, _Options) ->
    Sent = extract(Headers),
    Relation = holt_span_links:relation(Callback, has_span(Sent), Headers),
    Context = begin_handler(Relation, Sent, Handler),
    Logged = holt_context_logger:remember(?LOGGER_KEYS),
    {span(Context), otel(otel_ctx, attach, [Context]), Logged}.

%% Returns the handler's context, which has the sender's baggage in any case.
-spec begin_handler(holt_span_links:relation(), Sent :: term(), holt_context:handler()) ->
    Context :: term().
begin_handler(none, Sent, _Handler) ->
    Sent;
begin_handler(root, Sent, Handler) ->
    with_new_span(Sent, 1, [], Handler);
begin_handler(linked_root, Sent, Handler) ->
    Link = otel(opentelemetry, link, [span(Sent)]),
    with_new_span(with_span(undefined, Sent), 1, [Link], Handler);
begin_handler({child, Depth}, Sent, Handler) ->
    with_new_span(Sent, Depth, [], Handler).

%% The SDK copies a parent's remote flag to the new span, whose own children would then report it.
%% Without an SDK, a root span has ids of zero, which do not belong in the log.
-spec with_new_span(Parent :: term(), pos_integer(), Links :: [term()], holt_context:handler()) ->
    Context :: term().
with_new_span(Parent, Depth, Links, #{callback := Callback} = Handler) ->
    Span = start_span(Parent, Callback, Handler, #{kind => kind(Callback), links => Links}),
    case otel(otel_span, is_valid, [Span]) of
        true -> otel(otel_ctx, set_value, [with_span(as_local(Span), Parent), ?DEPTH_KEY, Depth]);
        false -> Parent
    end.

-spec kind(Callback :: atom()) -> server | consumer | internal.
kind(handle_call) -> server;
kind(handle_cast) -> consumer;
kind(_ContinuationOrAlarm) -> internal.

%% @private
-spec reset(restored(), ok | {error, Why :: term()}) -> ok.
reset({Span, Token, Logged}, Result) ->
    ok = end_span(Span, Result, erlang:monotonic_time()),
    _ = otel(otel_ctx, detach, [Token]),
    holt_context_logger:reset(Logged, Result).

%% The reason of a failure may hold the user's data, so the span gets only its kind.
-spec end_span(Span :: term(), ok | {error, Why :: term()}, Native :: integer()) -> ok.
end_span(undefined, _Result, _Time) ->
    ok;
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
    Parent = extract(Headers),
    case has_span(Parent) of
        true ->
            Span = start_span(Parent, save, Save, #{kind => client, start_time => Began}),
            end_span(Span, Result, Began + Duration);
        false ->
            ok
    end.

%% A propagator marks every span as remote.
-spec extract(headers()) -> Context :: term().
extract(Headers) ->
    Context = otel(otel_propagator_text_map, extract_to, [otel(otel_ctx, new, []), Headers]),
    case has_span(Context) andalso holt_span_links:is_local(Headers) of
        true -> with_span(as_local(span(Context)), Context);
        false -> Context
    end.

%% The API cannot clear the remote flag, nor give a new span a trace state, and its record differs
%% between versions.  The flag is the field that is true in a remote span and false in a local one.
-spec as_local(Span :: tuple()) -> tuple().
as_local(Span) ->
    Remote = tuple_to_list(otel(otel_tracer, from_remote_span, [1, 1, 0])),
    Local = tuple_to_list(otel(otel_tracer, non_recording_span, [1, 1, 0])),
    list_to_tuple(lists:zipwith3(fun local_field/3, Remote, Local, tuple_to_list(Span))).

-spec local_field(OfRemote :: term(), OfLocal :: term(), Own :: term()) -> term().
local_field(true, false, _Own) -> false;
local_field(_OfRemote, _OfLocal, Own) -> Own.

-spec span(Context :: term()) -> Span :: term().
span(Context) ->
    otel(otel_tracer, current_span_ctx, [Context]).

-spec has_span(Context :: term()) -> boolean().
has_span(Context) ->
    otel(otel_span, is_valid, [span(Context)]).

-spec with_span(Span :: term(), Context :: term()) -> term().
with_span(Span, Context) ->
    otel(otel_tracer, set_current_span, [Context, Span]).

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
