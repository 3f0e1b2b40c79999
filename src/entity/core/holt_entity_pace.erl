%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc How many calls wait in an entity's mailbox, and how quickly it gets through them.
%%
%% An entity that cannot serve them in time refuses the oldest ones until it can.  Otherwise it
%% would spend its time on calls that are about to time out.
-module(holt_entity_pace).

-export([new/1, surveyed/4, waiting/1, is_idle/1, is_full/4, served/1, refused/2]).

-export_type([pace/0]).

-include("holt_entity.hrl").

%% Fewer calls are no queue.
-define(QUEUE_MIN, 4).
%% The pace is measured over periods of at least this time and so many requests.
-define(PERIOD_MS, 50).
-define(PERIOD_REQUESTS, 2).

-record(pace, {
    waiting = 0 :: non_neg_integer(),
    %% When the last of them was sent.
    last_sent_ms :: integer(),
    %% The start of the current period, and the requests served since.
    since_ms :: integer(),
    served = 0 :: non_neg_integer(),
    %% The milliseconds per request in the last two periods.
    paces = {0, 0} :: {number(), number()}
}).

-opaque pace() :: #pace{}.

-spec new(NowMs :: integer()) -> pace().
new(Now) ->
    #pace{last_sent_ms = Now, since_ms = Now}.

%% @doc Takes a count of the mailbox.
-spec surveyed(Waiting :: non_neg_integer(), LastSentMs :: integer(), NowMs :: integer(), pace()) ->
    pace().
surveyed(Waiting, LastSentMs, Now, Pace) ->
    measure(Now, Pace#pace{waiting = Waiting, last_sent_ms = LastSentMs}).

-spec measure(NowMs :: integer(), pace()) -> pace().
measure(Now, #pace{waiting = Waiting} = Pace) when Waiting < ?QUEUE_MIN ->
    Pace#pace{since_ms = Now, served = 0, paces = {0, 0}};
measure(Now, #pace{since_ms = Since, served = Served, paces = {Last, _}} = Pace) when
    Now - Since >= ?PERIOD_MS, Served >= ?PERIOD_REQUESTS
->
    Pace#pace{since_ms = Now, served = 0, paces = {(Now - Since) / Served, Last}};
measure(_Now, Pace) ->
    Pace.

-spec waiting(pace()) -> non_neg_integer().
waiting(#pace{waiting = Waiting}) ->
    Waiting.

%% @doc Returns whether the count of an empty mailbox would be no news.
-spec is_idle(pace()) -> boolean().
is_idle(#pace{waiting = Waiting, served = Served, paces = Paces}) ->
    Waiting =:= 0 andalso Served =:= 0 andalso Paces =:= {0, 0}.

%% @doc Returns whether too much waits behind the request that has just left the mailbox.
%%
%% That is so if this call or the last one would be late.  That one is taken to have the same
%% timeout, an eighth of which is for the save.  The quicker of two periods counts, so that one slow
%% handler does not cause refusals.
-spec is_full(#request{}, NowMs :: integer(), Max :: pos_integer(), pace()) -> boolean().
is_full(_Request, _Now, Max, #pace{waiting = Waiting}) when Waiting >= Max ->
    true;
is_full(#request{ms = Ms}, _Now, _Max, #pace{waiting = Waiting}) when
    Waiting < ?QUEUE_MIN; Ms =:= plain
->
    false;
is_full(#request{deadline = none}, _Now, _Max, _Pace) ->
    false;
is_full(#request{ms = Ms, deadline = Deadline}, Now, _Max, Pace) ->
    #pace{waiting = Waiting, last_sent_ms = LastSentMs, paces = {Latest, Earlier}} = Pace,
    PaceMs = min(Latest, Earlier),
    WaitedMs = Now - (Deadline - Ms),
    LastMs = Now - LastSentMs + Waiting * PaceMs,
    PaceMs > 0 andalso 4 * WaitedMs > Ms andalso 8 * max(WaitedMs + PaceMs, LastMs) > 7 * Ms.

-spec served(pace()) -> pace().
served(#pace{waiting = 0} = Pace) ->
    Pace;
served(#pace{waiting = Waiting, served = Served} = Pace) ->
    Pace#pace{waiting = Waiting - 1, served = Served + 1}.

%% @doc Begins a new period, or refusals would make the entity look slow and cause more of them.
-spec refused(NowMs :: integer(), pace()) -> pace().
refused(Now, #pace{waiting = Waiting} = Pace) ->
    Pace#pace{waiting = max(0, Waiting - 1), since_ms = Now, served = 0}.
