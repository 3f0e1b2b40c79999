%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when an alarm that has failed may run again.  {@link holt_alarm_table} keeps the
%% result.
%%
%% Only the entity's own failures lengthen the pause.  Otherwise an alarm would still be pausing
%% minutes after the end of an outage.
-module(holt_alarm_backoff).

-export([new/1, failed/4, pause_ms/2, failures/1, not_before/1, longest_ms/0]).

-export_type([backoff/0, cause/0]).

-define(PAUSE_MS_MAX, 300000).

%% `entity': its callback or its row.  `outage': the store, a full queue or a timeout.
-type cause() :: entity | outage.

-record(backoff, {
    failures = 0 :: non_neg_integer(),
    own_failures = 0 :: non_neg_integer(),
    %% The cause of the current pause.
    cause = none :: cause() | none,
    not_before :: integer()
}).

-opaque backoff() :: #backoff{}.

%% @doc Returns the state of an alarm that has not failed.
-spec new(Due :: integer()) -> backoff().
new(Due) ->
    #backoff{not_before = Due}.

%% @doc Begins a pause, and returns its length.  The entity and its poller may both report one
%% failure, so a report during a pause is a `duplicate'.  The exception is a handler that fails
%% after its poller has timed out.
-spec failed(cause(), NowMs :: integer(), {PollMs :: pos_integer(), Salt :: term()}, backoff()) ->
    {pause, Ms :: pos_integer(), backoff()} | duplicate.
failed(Cause, Now, _Poll, #backoff{cause = Current, not_before = NotBefore}) when
    Now < NotBefore, (Current =:= entity orelse Current =:= Cause)
->
    duplicate;
failed(entity, Now, Poll, #backoff{own_failures = Earlier} = Backoff) ->
    Ms = pause_ms(Earlier, Poll),
    pause(Ms, Now, Backoff#backoff{cause = entity, own_failures = Earlier + 1});
failed(outage, Now, {PollMs, Salt}, Backoff) ->
    Ms = holt_backoff:jitter(min(PollMs, ?PAUSE_MS_MAX), Salt),
    pause(Ms, Now, Backoff#backoff{cause = outage}).

%% @doc Returns the pause after a failure of the entity's own that has had so many predecessors.
-spec pause_ms(Earlier :: non_neg_integer(), {PollMs :: pos_integer(), Salt :: term()}) ->
    pos_integer().
pause_ms(Earlier, {PollMs, Salt}) ->
    holt_backoff:jitter(holt_backoff:pause(Earlier, {PollMs, 4, ?PAUSE_MS_MAX}), Salt).

-spec pause(Ms, NowMs :: integer(), backoff()) -> {pause, Ms, backoff()} when Ms :: pos_integer().
pause(Ms, Now, #backoff{failures = Failures} = Backoff) ->
    {pause, Ms, Backoff#backoff{failures = Failures + 1, not_before = Now + Ms}}.

-spec failures(backoff()) -> non_neg_integer().
failures(#backoff{failures = Failures}) ->
    Failures.

%% @doc Returns the earliest time at which the alarm may run.
-spec not_before(backoff()) -> integer().
not_before(#backoff{not_before = NotBefore}) ->
    NotBefore.

-spec longest_ms() -> pos_integer().
longest_ms() ->
    ?PAUSE_MS_MAX.
