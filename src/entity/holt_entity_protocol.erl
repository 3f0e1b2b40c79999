%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the requests that reach an entity.  {@link holt_target_entity} sends them as calls:
%%
%% ```
%%   {holt_entity, Operation, Ticket, Confirm, Ms, Deadline, Chain, Proxy}
%% '''
%%
%% For casts, `Confirm' says that an earlier attempt with this ticket may still be under way.
%%
%% Release 0.4.0 crashes on an operation that it does not know.  So a close and an audit have the
%% form of its audit, about a receiver that no entity has.  It answers both with `closed', which
%% means nothing, and later releases with `forgotten', `open' or `confirmed'.
-module(holt_entity_protocol).

-export([close/1, audit/1, parse/4, sent_ms/2]).

-export_type([operation/0]).

-include("core/holt_entity.hrl").

-type stream() :: holt_entity_outbox:stream().
-type operation() ::
    {call | cast, term()}
    | {casts, [term(), ...]}
    | {stream, holt_entity_streams:delivery()}
    | {audit, {close | any | holt_entity_outbox:address(), stream()}}
    | probe
    | fire_alarm
    | wake
    | stop
    | delete.

%% @doc Returns the operation that has a receiver forget a stream.
-spec close(stream()) -> operation().
close(Stream) ->
    {audit, {close, Stream}}.

%% @doc Returns the operation that asks a sender whether a stream is closed.
-spec audit(stream()) -> operation().
audit(Stream) ->
    {audit, {any, Stream}}.

%% @doc Unpacks the message of a `gen_server' call.  A caller that is refused as late may still be
%% waiting after all, and then sends its request again.
-spec parse(Message :: term(), gen_server:from(), holt_writer_lanes:load(), NowMs :: integer()) ->
    {ok, #request{}} | {late, expired | delayed}.
parse({holt_entity, _, _, _, _, _, _, _} = Message, From, Load, Now) ->
    {holt_entity, Sent, Ticket, Confirm, Ms, Deadline, Chain, Proxy} = Message,
    SentMs = sent_ms(Message, Now),
    case Deadline =/= none andalso lateness(From, Proxy, SentMs) of
        Late when Late =:= expired; Late =:= delayed ->
            {late, Late};
        _InTime ->
            {Operation, Origin, Class} = operation(Sent),
            {ok, #request{
                operation = Operation,
                origin = Origin,
                class = Class,
                from = From,
                ticket = Ticket,
                confirm = Confirm,
                ms = Ms,
                deadline = Deadline,
                load = Load,
                chain = [{Entity, SentMs + Left} || {Entity, Left} <- Chain]
            }}
    end;
parse({holt_entity, _, _, _, _} = Message, From, Load, Now) ->
    parse(holt_entity_compat:widen(Message), From, Load, Now);
parse(Message, From, Load, _Now) ->
    {ok, #request{operation = {call, Message}, class = call, from = From, load = Load}}.

-spec operation(operation()) ->
    {holt_entity_machine:operation(), holt_entity_admission:origin(), call | background}.
operation({call, _} = Call) -> {Call, call, call};
operation({cast, Message}) -> {{casts, [Message]}, cast, background};
operation({casts, _} = Casts) -> {Casts, cast, background};
operation({stream, _} = Delivery) -> {Delivery, stored_cast, background};
operation({audit, {close, Stream}}) -> {{close, Stream}, other, background};
operation({audit, {any, Stream}}) -> {{audit, Stream, confirmed}, other, background};
operation({audit, {_Receiver, Stream}}) -> {{audit, Stream, closed}, other, background};
operation(wake) -> {wake, other, background};
operation(fire_alarm) -> {fire_alarm, call, call};
operation(Other) -> {Other, other, call}.

%% `Proxy' is the process that makes the call for a C program, which may have cancelled it.
-spec lateness(gen_server:from(), Proxy :: pid() | none, SentMs :: integer()) ->
    in_time | expired | delayed.
lateness({Caller, _}, none, SentMs) ->
    delay(node(Caller), SentMs);
lateness(_From, Proxy, SentMs) ->
    case holt_marks:is_abandoned(Proxy) of
        true -> expired;
        false -> delay(node(Proxy), SentMs)
    end.

-spec delay(node(), SentMs :: integer()) -> in_time | delayed.
delay(Node, SentMs) ->
    case holt_peer_clock:has_crossed_silence(Node, SentMs) of
        true -> delayed;
        false -> in_time
    end.

%% @doc Returns when the message of a call was sent, if it says so.
-spec sent_ms(Message :: term(), NowMs :: integer()) -> integer().
sent_ms({holt_entity, _, _, _, Ms, Deadline, _, _}, _Now) when is_integer(Deadline) ->
    Deadline - Ms;
sent_ms(_Message, Now) ->
    Now.
