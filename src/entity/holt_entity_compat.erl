%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What entities need only for release 0.3.0.
%%
%% Its requests have no deadline, it takes one cast at a time, and it knows only receipts.  For an
%% operation that it does not know, a caller first sends a probe: a `wake' with the ticket of the
%% stream.  A later release replies `current'.  That one replies with the number in the stream's
%% receipt, which a later release may have written ({@link holt_entity_inbox}), or else `ok'.
%%
%% A courier then sends each further cast to the same process, under a ticket that never expires,
%% and returns that once the cast has left the sender's row.
-module(holt_entity_compat).

%% For callers and entities
-export([probe/2, narrow/1, widen/1, count/1, probed/1]).
%% For couriers
-export([no_tickets/0, deliver/5, return_before/2]).

-export_type([tickets/0]).

-type ticket() :: {cast, {holt_entity_outbox:stream(), Number :: pos_integer()}}.
%% The latest first, each with the process that has it.
-opaque tickets() :: [{pid(), ticket()}].

-spec probe(holt_entity_protocol:operation(), Ms :: non_neg_integer()) -> tuple().
probe({stream, {Stream, _, _, _}}, Ms) -> {holt_entity, wake, {stream, Stream}, false, Ms};
probe(_Operation, Ms) -> {holt_entity, wake, {stream, none}, false, Ms}.

%% @doc Reads the reply to a probe, and leaves any other as it is.
-spec probed(Reply :: term()) -> {old, Last :: non_neg_integer()} | term().
probed(ok) -> {old, 0};
probed(Last) when is_integer(Last) -> {old, Last};
probed(Reply) -> Reply.

%% @doc Returns a request in the form of release 0.3.0.
-spec narrow(tuple()) -> tuple().
narrow({holt_entity, {casts, [First | _]}, Ticket, Confirm, Ms, _, _, _}) ->
    {holt_entity, {cast, First}, Ticket, Confirm, Ms};
narrow({holt_entity, Operation, Ticket, Confirm, Ms, _, _, _}) ->
    {holt_entity, Operation, Ticket, Confirm, Ms}.

%% @doc Returns a request of release 0.3.0, or a probe, in the current form.
-spec widen(tuple()) -> tuple().
widen({holt_entity, wake, {stream, _}, Confirm, Ms}) ->
    {holt_entity, probe, none, Confirm, Ms, none, [], none};
widen({holt_entity, Operation, Ticket, Confirm, Ms}) ->
    {holt_entity, Operation, Ticket, Confirm, Ms, none, [], none}.

%% @doc Returns how many casts a reply stands for.
-spec count(Reply :: ok | pos_integer()) -> pos_integer().
count(ok) -> 1;
count(Count) -> Count.

-spec no_tickets() -> tickets().
no_tickets() ->
    [].

-spec deliver(pid(), Stream, Last :: non_neg_integer(), [{pos_integer(), term()}], tickets()) ->
    {holt_entity_streams:reply(), tickets()}
when
    Stream :: holt_entity_outbox:stream().
deliver(_Pid, _Stream, Last, [], Tickets) ->
    {{applied, Last}, Tickets};
deliver(Pid, Stream, Last, [{Number, _} | Casts], Tickets) when Number =< Last ->
    deliver(Pid, Stream, Last, Casts, Tickets);
deliver(Pid, Stream, Last, [{Number, Message} | Casts], Tickets) ->
    Ticket = {cast, {Stream, Number}},
    Ms = holt_deadline:timeout_ms(infinity),
    Request = {holt_entity, {cast, Message}, Ticket, false, Ms},
    case holt_exchange:send(Pid, {call, Request}, self(), Ms) of
        {ok, {ok, _Reply, _Pid}} -> deliver(Pid, Stream, Number, Casts, [{Pid, Ticket} | Tickets]);
        {ok, {error, Why}} -> {{failed, Last, Why}, Tickets};
        {exit, Reason} -> {{failed, Last, {outcome_unknown, Reason}}, Tickets}
    end.

%% @doc Returns the tickets of the casts before this number to the receiver.
-spec return_before(pos_integer() | all, tickets()) -> tickets().
return_before(Base, Tickets) ->
    IsNeeded = fun({_, {cast, {_, Number}}}) -> Base =/= all andalso Number >= Base end,
    {Needed, Returned} = lists:splitwith(IsNeeded, Tickets),
    _ = [holt_target_entity:return_ticket(Pid, Ticket) || {Pid, Ticket} <- Returned],
    Needed.
