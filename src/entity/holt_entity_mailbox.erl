%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What an entity knows of its own mailbox: how many requests wait there, and how quickly it
%% gets through them.  Runs in the entity.
%%
%% An entity that cannot serve its backlog in time refuses the oldest calls until it can.  Otherwise
%% it would spend its time on calls that are about to time out.
-module(holt_entity_mailbox).

-export([new/0, is_due/2, survey/2, returned_tickets/0, admit/4, has_requests/0]).

-export_type([mailbox/0]).

-include("holt_entity_request.hrl").

%% Fewer requests are no backlog.
-define(BACKLOG, 4).
%% The pace is measured over periods of at least this time and so many requests.
-define(PERIOD_MS, 50).
-define(PERIOD_REQUESTS, 2).
%% A survey reads every message, so the next one follows after this multiple of its duration.
-define(SURVEY_SPACING, 10).

-record(mailbox, {
    survey_at :: holt_deadline:deadline(),
    waiting = 0 :: non_neg_integer(),
    %% When the last of them was sent.
    last_sent_ms :: integer(),
    %% The start of the current period, and the requests admitted since.
    since_ms :: integer(),
    admitted = 0 :: non_neg_integer(),
    %% The milliseconds per request in the last two periods.
    paces = {0, 0} :: {number(), number()}
}).

-record(contents, {
    waiting = 0 :: non_neg_integer(),
    last = none :: call() | none,
    tickets = [] :: [holt_entity_row:ticket()]
}).

-opaque mailbox() :: #mailbox{}.
-type call() :: {'$gen_call', gen_server:from(), term()}.

-spec new() -> mailbox().
new() ->
    Now = holt_deadline:new(0),
    #mailbox{survey_at = Now, last_sent_ms = Now, since_ms = Now}.

-spec is_due(NowMs :: integer(), mailbox()) -> boolean().
is_due(Now, #mailbox{survey_at = At}) ->
    Now >= At.

%% @doc Counts the waiting requests.  Also returns the tickets that callers have returned: behind
%% many calls they would swell the row.
-spec survey(NowMs :: integer(), mailbox()) -> {[holt_entity_row:ticket()], mailbox()}.
survey(Now, Mailbox) ->
    Began = erlang:monotonic_time(microsecond),
    #contents{waiting = Waiting, last = Last, tickets = Tickets} = read(),
    Ms = ?SURVEY_SPACING * (erlang:monotonic_time(microsecond) - Began) div 1000,
    Counted = Mailbox#mailbox{
        waiting = Waiting, last_sent_ms = sent_ms(Last, Now), survey_at = Now + max(1, Ms)
    },
    {Tickets, measure(Now, Counted)}.

-spec returned_tickets() -> [holt_entity_row:ticket()].
returned_tickets() ->
    (read())#contents.tickets.

%% The messages stay where they are, since taking each one out would scan the mailbox again.
-spec read() -> #contents{}.
read() ->
    {messages, Messages} = process_info(self(), messages),
    lists:foldl(fun note/2, #contents{}, Messages).

-spec note(Message :: term(), #contents{}) -> #contents{}.
note({'$gen_call', _, _} = Call, #contents{waiting = Waiting} = Contents) ->
    Contents#contents{waiting = Waiting + 1, last = Call};
note({'$gen_cast', {holt_entity, received, Ticket}}, #contents{tickets = Tickets} = Contents) ->
    Contents#contents{tickets = [Ticket | Tickets]};
note(_Other, Contents) ->
    Contents.

-spec sent_ms(call() | none, NowMs :: integer()) -> integer().
sent_ms(none, Now) ->
    Now;
sent_ms({'$gen_call', From, Message}, Now) ->
    {_Operation, Request} = holt_entity_request:parse(Message, From),
    holt_entity_request:sent_ms(Request, Now).

-spec measure(NowMs :: integer(), mailbox()) -> mailbox().
measure(Now, #mailbox{waiting = Waiting} = Mailbox) when Waiting < ?BACKLOG ->
    Mailbox#mailbox{since_ms = Now, admitted = 0, paces = {0, 0}};
measure(Now, #mailbox{since_ms = Since, admitted = Admitted, paces = {Last, _}} = Mailbox) when
    Now - Since >= ?PERIOD_MS, Admitted >= ?PERIOD_REQUESTS
->
    Mailbox#mailbox{since_ms = Now, admitted = 0, paces = {(Now - Since) / Admitted, Last}};
measure(_Now, Mailbox) ->
    Mailbox.

%% @doc Decides whether to handle the request that has just left the mailbox.  A refusal begins a
%% new period, or else refusals would make the entity look slow and cause more of them.
-spec admit(#request{}, NowMs :: integer(), Max :: pos_integer(), mailbox()) ->
    {ok | overloaded, mailbox()}.
admit(Request, Now, Max, #mailbox{waiting = Waiting, admitted = Admitted} = Mailbox) ->
    Shorter = Mailbox#mailbox{waiting = max(0, Waiting - 1)},
    IsRefusable = holt_entity_request:is_refusable(Request),
    case IsRefusable andalso (Waiting >= Max orelse is_too_long(Request, Now, Mailbox)) of
        true -> {overloaded, Shorter#mailbox{since_ms = Now, admitted = 0}};
        false -> {ok, Shorter#mailbox{admitted = Admitted + 1}}
    end.

%% A backlog is too long if this call or the last one would be late.  That one is taken to have the
%% same timeout, an eighth of which is for the save.  The quicker of two periods counts, so that one
%% slow handler does not cause refusals.
-spec is_too_long(#request{}, NowMs :: integer(), mailbox()) -> boolean().
is_too_long(_Request, _Now, #mailbox{waiting = Waiting}) when Waiting < ?BACKLOG ->
    false;
is_too_long(#request{ms = Ms} = Request, Now, #mailbox{paces = {Latest, Earlier}} = Mailbox) ->
    PaceMs = min(Latest, Earlier),
    WaitedMs = Now - holt_entity_request:sent_ms(Request, Now),
    LastMs = Now - Mailbox#mailbox.last_sent_ms + Mailbox#mailbox.waiting * PaceMs,
    PaceMs > 0 andalso 4 * WaitedMs > Ms andalso 8 * max(WaitedMs + PaceMs, LastMs) > 7 * Ms.

-spec has_requests() -> boolean().
has_requests() ->
    {messages, Messages} = process_info(self(), messages),
    lists:keymember('$gen_call', 1, Messages) orelse lists:keymember('$gen_cast', 1, Messages).
