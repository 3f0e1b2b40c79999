%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Handles casts that have arrived together, so that their changes share a write.  The entity
%% handles as many of the first ones as it likes, and its reply says how far it has got.
%%
%% The casts of ordinary processes have one ticket.  Their count is the reply and the receipt.  A
%% repeat only learns that count, and the sender delivers the others under a new ticket.  One that
%% fails counts as handled.
%%
%% Stored casts have a number each ({@link holt_entity_inbox}).  One that fails is delivered again.
-module(holt_entity_casts).

-export([run/3, run_stream/3]).

-export_type([delivery/0, stream_reply/0, result/0]).

-include("holt_entity_data.hrl").

%% After this time the other requests in the mailbox get their turn.
-define(TURN_MS, 50).
%% An inbox may have one stream for so many bytes of `state_bytes_max'.
-define(BYTES_PER_STREAM, 256).

-type delivery() ::
    {holt_entity_outbox:stream(), holt_entity_inbox:proof(), First :: pos_integer(), [term(), ...]}.
-type stream_reply() ::
    {applied, Last :: non_neg_integer()}
    | {failed, Last :: non_neg_integer(), Why :: term()}
    | {challenge, reference()}.
-type result() ::
    {ok, holt_entity_step:then(), #data{}} | {failed, holt_entity:failure(), #data{}}.

-record(batch, {
    stream = none :: holt_entity_outbox:stream() | none,
    request :: #request{},
    deadline = holt_deadline:new(?TURN_MS) :: holt_deadline:deadline()
}).

-spec run([term(), ...], #request{}, #data{}) -> result().
run(Messages, Request, Data) ->
    run(Messages, 1, #batch{request = Request}, Data).

-spec run_stream(delivery(), #request{}, #data{}) -> result().
run_stream({Stream, Proof, First, Messages}, Request, #data{state = State} = Before) ->
    #data{config = #{state_bytes_max := Bytes}} = Data =
        holt_entity_audit:when_due(Before#data.used_ms, Before),
    Max = max(1, Bytes div ?BYTES_PER_STREAM),
    case holt_entity_inbox:admit(Stream, Proof, Max, holt_entity_state:inbox(State)) of
        {ok, Last} when Last >= First + length(Messages) - 1 ->
            repeated(Last, Request, Data);
        {ok, Last} ->
            Number = max(First, Last + 1),
            New = lists:nthtail(Number - First, Messages),
            run(New, Number, #batch{stream = Stream, request = Request}, Data);
        {challenge, Challenge, Inbox} ->
            ok = holt_entity_request:reply(Request, {challenge, Challenge}),
            {ok, wait, Data#data{state = holt_entity_state:set_inbox(Inbox, State)}};
        full ->
            ok = holt_entity_request:refuse(Request, delayed),
            {ok, wait, Data}
    end.

-spec repeated(Last :: pos_integer(), #request{}, #data{}) -> result().
repeated(Last, Request, Data) ->
    Waiters = holt_entity_request:waiter(Request, {applied, Last}, earlier),
    {ok, wait, holt_entity_upkeep:answer_repeat(Waiters, Request, Data)}.

-spec run([term(), ...], Number :: pos_integer(), #batch{}, #data{}) -> result().
run([Message | Others], Number, #batch{deadline = Deadline} = Batch, Data) ->
    Noted = Data#data{state = note(Number, Batch, Data#data.state)},
    case holt_entity_step:run(handle_cast, [Message], request(Number, Batch), Noted) of
        {ok, Then, Next} ->
            case Then =:= wait andalso Others =/= [] andalso holt_deadline:left(Deadline) > 0 of
                true -> run(Others, Number + 1, Batch, holt_entity_timers:cancel(timeout, Next));
                false -> {ok, Then, answer(handled(Number, Batch), Batch, Next)}
            end;
        {error, overloaded} ->
            {failed, overloaded, refused(Number, Batch, Data)};
        {error, Why} ->
            {failed, Why, answer(failed(Number, Why, Batch), Batch, Data)}
    end.

%% A stopping sender may have another node repeat casts that have changed nothing.
-spec note(Number :: pos_integer(), #batch{}, State) -> State when
    State :: holt_entity_state:state().
note(Count, #batch{stream = none, request = #request{ticket = Ticket}}, State) ->
    holt_entity_state:remember(Ticket, Count, State);
note(Number, #batch{stream = Stream}, State) ->
    Inbox = holt_entity_inbox:applied(Stream, Number, holt_entity_state:inbox(State)),
    holt_entity_state:set_inbox(Inbox, State).

%% A stored cast is saved even if it changes nothing.  Otherwise a repeat could meet a later state.
-spec request(Number :: pos_integer(), #batch{}) -> #request{}.
request(_Count, #batch{stream = none, request = Request}) ->
    Request#request{from = none, ticket = none, source = none};
request(Number, #batch{stream = Stream, request = Request}) ->
    Request#request{from = none, source = {Stream, Number}, is_saved = true}.

-spec handled(Number :: pos_integer(), #batch{}) -> pos_integer() | stream_reply().
handled(Count, #batch{stream = none}) -> Count;
handled(Number, _Batch) -> {applied, Number}.

-spec failed(Number :: pos_integer(), Why :: term(), #batch{}) -> pos_integer() | stream_reply().
failed(Count, _Why, #batch{stream = none}) -> Count;
failed(Number, Why, _Batch) -> {failed, Number - 1, Why}.

%% The entity has no room for the casts that this one has led to, so its sender keeps it.
-spec refused(Number :: pos_integer(), #batch{}, #data{}) -> #data{}.
refused(1, #batch{stream = none, request = Request}, Data) ->
    ok = holt_entity_request:refuse(Request, delayed),
    Data;
refused(Count, #batch{stream = none} = Batch, Data) ->
    answer(Count - 1, Batch, Data);
refused(Number, Batch, Data) ->
    answer(failed(Number, overloaded, Batch), Batch, Data).

-spec answer(pos_integer() | stream_reply(), #batch{}, #data{}) -> #data{}.
answer(Reply, #batch{request = Request}, #data{saves = Saves} = Data) ->
    Waiters = holt_entity_request:waiter(Request, Reply, earlier),
    Data#data{saves = holt_entity_saves:answer(Waiters, Request, Saves)}.
