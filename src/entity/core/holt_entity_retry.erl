%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether a caller sends its request to an entity again, and how the request fails.
%%
%% A request that was never handled is always sent again.  One whose outcome is unknown is sent
%% again only under a ticket, by which the entity recognises it.
-module(holt_entity_retry).

-export([new/0, new/1, judge/4, note/2, failure/1, is_unsure/1, give_up/1]).
-export([is_repeat/1, is_outage/1]).

-export_type([history/0, verdict/0]).

%% A rejection that leaves the outcome unknown is repeated so often.  The repeat may find a receipt.
-define(UNSURE_REJECTIONS_MAX, 2).

%% The last failure, and whether any attempt may have been stored.
-record(history, {
    failure = timeout :: term(),
    unsure_rejections = 0 :: non_neg_integer(),
    is_unsure = false :: boolean(),
    is_repeat = false :: boolean()
}).

-opaque history() :: #history{}.
-type ticket() :: holt_entity_row:ticket() | none.
%% `pause': send it again after a backoff.  The others need none.  `expired': the entity has taken
%% the deadline for passed.  `unhandled': its process has exited.  `newer_version': its code is
%% older than the stored state.  `not_started': its start has failed, for which casts pause too.
-type verdict() ::
    {done, {exit, Reason :: term()} | {invalid, no_instance}}
    | {pause | expired | unhandled | newer_version | not_started, history()}.

-spec new() -> history().
new() ->
    #history{}.

%% @doc Returns the history of a request that another process may have attempted already.
-spec new(IsRepeat :: boolean()) -> history().
new(IsRepeat) ->
    #history{is_unsure = IsRepeat, is_repeat = IsRepeat}.

%% @doc Judges an attempt that the entity has refused, or that has ended without a reply.
-spec judge({error | exit, term()}, Operation :: term(), ticket(), history()) -> verdict().
judge({error, expired}, _Operation, _Ticket, History) ->
    {expired, History};
judge({error, delayed}, {casts, _}, _Ticket, History) ->
    {pause, note(overloaded, History)};
judge({error, delayed}, _Operation, _Ticket, History) ->
    {pause, History};
%% The poller has to tell this from a failure of the entity, after which it would pause for long.
judge({error, {store_error, {rolled_back, _}} = Why}, Operation, none, History) when
    Operation =:= wake; element(1, Operation) =:= audit
->
    {done, give_up(note(Why, History))};
%% So has a courier, which would otherwise send again at once to find the cast that is the cause.
judge({error, Why}, {stream, _}, none, History) ->
    case holt_store_error:original(Why) of
        Why -> failed(Why, none, History);
        _OfNoCast -> {done, give_up(note_attempt(Why, History))}
    end;
%% The entity's next copy pauses an alarm whose change the store has rejected.
judge({error, Why}, wake, none, #history{failure = Last} = History) ->
    case holt_store_error:is_rejection(Why) andalso not holt_store_error:is_rejection(Last) of
        true -> {pause, note_attempt(Why, History)};
        false -> failed(Why, none, History)
    end;
judge({error, Why}, {casts, _}, Ticket, History) ->
    case holt_cast_delivery:is_failed_start(Why) of
        true -> {not_started, note(Why, History)};
        false -> failed(Why, Ticket, History)
    end;
judge({error, Why}, _Operation, Ticket, History) ->
    failed(Why, Ticket, History);
judge({exit, timeout}, _Operation, _Ticket, #history{failure = Why}) when
    Why =:= timeout; Why =:= no_node_available
->
    {done, {exit, timeout}};
judge({exit, timeout}, _Operation, _Ticket, History) ->
    {done, give_up(History#history{is_unsure = true})};
judge({exit, Reason}, _Operation, Ticket, History) ->
    %% An entity answers each request that it has begun to handle, and then exits with `shutdown'.
    case Reason of
        noproc -> {unhandled, History};
        shutdown -> {unhandled, History};
        {shutdown, _} -> {unhandled, History};
        _ -> failed({outcome_unknown, Reason}, Ticket, History)
    end.

-spec failed(holt_entity:failure(), ticket(), history()) -> verdict().
failed({newer_version, _, _} = Why, _Ticket, History) ->
    {newer_version, note(Why, History)};
%% Only a repeat can still find out what has become of an earlier attempt.
failed(overloaded, _Ticket, #history{is_unsure = true} = History) ->
    {pause, History};
failed(Why, none, History) ->
    {done, give_up(note_attempt(holt_store_error:original(Why), History))};
failed(Why, _Ticket, History) ->
    #history{unsure_rejections = Count} = Failed = note_attempt(Why, History),
    case {is_transient(Why), holt_store_error:is_rejection(Why)} of
        {true, false} ->
            {pause, Failed};
        {true, true} when Count < ?UNSURE_REJECTIONS_MAX ->
            {pause, Failed#history{unsure_rejections = Count + 1}};
        _Final ->
            {done, give_up(Failed)}
    end.

-spec note_attempt(holt_entity:failure(), history()) -> history().
note_attempt({outcome_unknown, Why}, #history{is_repeat = WasRepeat} = History) ->
    History#history{failure = Why, is_unsure = true, is_repeat = WasRepeat orelse Why =/= stopped};
note_attempt(Why, History) ->
    note(Why, History).

-spec is_transient(holt_entity:failure()) -> boolean().
is_transient({outcome_unknown, Why}) -> Why =/= reply_lost andalso Why =/= clock_skew;
is_transient({store_error, Reason}) -> not holt_store_error:is_of_row(Reason);
is_transient(Why) -> Why =:= fenced.

%% @doc Notes a failure that has stored nothing.
-spec note(Why :: term(), history()) -> history().
note(Why, History) ->
    History#history{failure = Why}.

%% @doc Returns the last failure, or `timeout' if there has been none.
-spec failure(history()) -> term().
failure(#history{failure = Why}) ->
    Why.

%% @doc Returns whether an earlier attempt may have been stored, or may still be on its way.  Its
%% receipt then has to stay in the row.
-spec is_unsure(history()) -> boolean().
is_unsure(#history{is_unsure = IsUnsure}) ->
    IsUnsure.

%% @doc Like {@link is_unsure/1}, but for a deferred call that a stop has cut off before any write.
%% Each deploy does that to all long polls, whose repeats need no receipt.
-spec is_repeat(history()) -> boolean().
is_repeat(#history{is_repeat = IsRepeat}) ->
    IsRepeat.

%% @doc Returns the result of a request that gets no further attempt.
-spec give_up(history()) -> {exit, Reason :: term()} | {invalid, no_instance}.
give_up(#history{failure = Why, is_unsure = true}) -> {exit, {outcome_unknown, Why}};
give_up(#history{failure = no_instance}) -> {invalid, no_instance};
give_up(#history{failure = Why}) -> {exit, Why}.

%% @doc Returns whether casts stay queued after this result.
%% They stay if the store is down or another copy has the row, or if the entity has no room for what
%% they do.  They may also have spent their time behind another request that waited for the store.
%% A call-only node keeps them until it has a host again.
-spec is_outage(Why :: term()) -> boolean().
is_outage({outcome_unknown, Why}) -> is_outage(Why);
is_outage({store_error, Reason}) -> not holt_store_error:is_of_row(Reason);
is_outage(Why) -> lists:member(Why, [fenced, overloaded, timeout, no_hosting_node]).
