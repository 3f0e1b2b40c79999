%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the requests that reach an entity, and answers them.
-module(holt_entity_request).

-export([parse/2, lateness/2, sent_ms/2, until/1, is_refusable/1]).
-export([waiter/3, reply/2, refuse/2, refuse_queued/1]).

-export_type([request/0, operation/0]).

-include("holt_entity_request.hrl").

-define(IS_CALL_OR_CAST(Request),
    (element(1, Request) =:= holt_entity andalso tuple_size(element(2, Request)) =:= 2)
).
%% The longest time for which a store operation is repeated.
-define(REPEAT_MS_MAX, 60000).

-type request() :: #request{}.
-type operation() ::
    {call | cast, term()}
    | {casts, [term(), ...]}
    | {stream, holt_entity_casts:delivery()}
    | {audit, {Receiver :: holt_entity_outbox:address(), holt_entity_outbox:stream()}}
    | probe
    | fire_alarm
    | wake
    | stop
    | delete.

%% @doc Unpacks the message of a `gen_server' call.  Release 0.3.0 sends the shorter envelope.
-spec parse(Message :: term(), gen_server:from()) -> {operation(), request()}.
parse({holt_entity, Operation, Ticket, Confirm, Ms, Deadline, Chain, Proxy}, From) ->
    {Operation, #request{
        from = From,
        ticket = Ticket,
        source = Ticket,
        confirm = Confirm,
        ms = Ms,
        deadline = Deadline,
        chain = Chain,
        proxy = Proxy,
        class = class(Operation)
    }};
parse({holt_entity, wake, {stream, _}, Confirm, Ms}, From) ->
    parse({holt_entity, probe, none, Confirm, Ms}, From);
parse({holt_entity, Operation, Ticket, Confirm, Ms}, From) ->
    parse({holt_entity, Operation, Ticket, Confirm, Ms, none, [], none}, From);
parse(Message, From) ->
    {{call, Message}, #request{from = From, class = call}}.

-spec class(operation()) -> call | background.
class({cast, _}) -> background;
class({casts, _}) -> background;
class({stream, _}) -> background;
class({audit, _}) -> background;
class(wake) -> background;
class(_Operation) -> call.

%% @doc Returns whether a request is still to be handled.  A caller that gets `expired' or `delayed'
%% is still waiting after all, and sends its request again.
-spec lateness(request(), NowMs :: integer()) -> in_time | expired | delayed.
lateness(#request{deadline = none}, _Now) ->
    in_time;
lateness(#request{deadline = Deadline}, Now) when Deadline < Now ->
    expired;
lateness(#request{proxy = Proxy} = Request, Now) ->
    IsAbandoned = Proxy =/= none andalso holt_marks:is_abandoned(Proxy),
    IsDelayed = holt_peer_clock:has_crossed_silence(origin(Request), sent_ms(Request, Now)),
    case {IsAbandoned, IsDelayed} of
        {true, _} -> expired;
        {false, true} -> delayed;
        {false, false} -> in_time
    end.

%% The node that has sent the request.
-spec origin(request()) -> node().
origin(#request{proxy = none, from = {Caller, _}}) -> node(Caller);
origin(#request{proxy = Proxy}) -> node(Proxy).

-spec sent_ms(request(), NowMs :: integer()) -> integer().
sent_ms(#request{deadline = none}, Now) -> Now;
sent_ms(#request{deadline = Deadline, ms = Ms}, _Now) -> Deadline - Ms.

%% @doc Returns until when the store is worth trying for a request.
-spec until(request()) -> holt_deadline:deadline().
until(#request{ms = plain}) -> holt_deadline:new(?REPEAT_MS_MAX);
until(#request{deadline = none, ms = Ms}) -> holt_deadline:new(min(Ms, ?REPEAT_MS_MAX));
until(#request{deadline = Deadline}) -> min(Deadline, holt_deadline:new(?REPEAT_MS_MAX)).

%% @doc Returns whether a request may fail with `overloaded'.  Only the caller of a call by id would
%% learn of that; casts and alarms are bounded where they come from.
-spec is_refusable(request()) -> boolean().
is_refusable(#request{class = Class, ms = Ms, is_admitted = IsAdmitted}) ->
    Class =:= call andalso Ms =/= plain andalso not IsAdmitted.

%% @doc Returns a reply in the form that waits in the writer, or nothing if there is no caller.
-spec waiter(request(), Reply :: term(), change | read | earlier) -> [holt_writer_copy:waiter()].
waiter(#request{from = none}, _Reply, _Role) -> [];
waiter(#request{from = From, ms = plain}, Reply, _Role) -> [{From, Reply, plain}];
waiter(#request{from = From}, Reply, Role) -> [{From, {ok, Reply, self()}, Role}].

-spec reply(request(), Reply :: term()) -> ok.
reply(#request{from = none}, _Reply) -> ok;
reply(#request{from = From, ms = plain}, Reply) -> gen_server:reply(From, Reply);
reply(#request{from = From}, Reply) -> gen_server:reply(From, {ok, Reply, self()}).

-spec refuse(request(), holt_entity:failure() | expired | delayed | receiver_restarts) -> ok.
refuse(#request{ms = plain}, _Why) -> ok;
refuse(#request{from = From}, Why) -> gen_server:reply(From, {error, Why}).

%% @doc Refuses the calls and casts in the mailbox, which would meet the same failure of a load.
-spec refuse_queued(holt_entity:failure()) -> ok.
refuse_queued({outcome_unknown, _}) ->
    ok;
refuse_queued(Why) ->
    receive
        {'$gen_call', From, Request} when ?IS_CALL_OR_CAST(Request) ->
            ok = gen_server:reply(From, {error, Why}),
            refuse_queued(Why)
    after 0 -> ok
    end.
