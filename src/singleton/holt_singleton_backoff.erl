%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a node competes again for the lease of a singleton that has failed on it.
%%
%% After one failure the node sits out a poll, but takes a lease that a peer releases.  From the
%% second failure in a row it pauses, for twice as long each time, and lets releases pass.
%% Otherwise two failing nodes would wake each other without end.
%%
%% All functions are pure.  Times are milliseconds of the monotonic clock.
-module(holt_singleton_backoff).

-export([new/0, started/2, ended/2, failed/3, released/2, resume/1]).

-export_type([backoff/0]).

%% A run of this length is healthy, and ends a row of failures.
-define(HEALTHY_MS, 5000).
%% The first pause is one poll, but no longer than this.
-define(FIRST_PAUSE_MS_MAX, 1000).
-define(PAUSE_MS_MAX, 30000).
%% A failure this long after the last one starts a new row.
-define(FORGET_MS, 120000).
-define(REPORT_MS, 60000).

-record(backoff, {
    failures = 0 :: non_neg_integer(),
    started_at = none :: time(),
    failed_at = none :: time(),
    reported_at = none :: time(),
    %% The last release, by any node.
    released_at = none :: time(),
    paused_until = none :: time()
}).

-opaque backoff() :: #backoff{}.
-type time() :: integer() | none.
%% What to log: the first failure of a row, their number so far, or nothing.
-type report() :: first | {repeated, Count :: pos_integer()} | none.

-spec new() -> backoff().
new() ->
    #backoff{}.

%% @doc Notes that the child's start function has succeeded.
-spec started(Now :: integer(), backoff()) -> backoff().
started(Now, Backoff) ->
    Backoff#backoff{started_at = Now}.

%% @doc Notes that the child, or its start, has ended for any reason.
-spec ended(Now :: integer(), backoff()) -> backoff().
ended(Now, #backoff{started_at = At}) when is_integer(At), Now - At >= ?HEALTHY_MS ->
    new();
ended(_Now, Backoff) ->
    Backoff#backoff{started_at = none}.

%% @doc Counts a failure, and returns the time until this node's next attempt.
-spec failed(Now :: integer(), PollMs :: pos_integer(), backoff()) ->
    {DelayMs :: pos_integer(), report(), backoff()}.
failed(Now, PollMs, #backoff{failed_at = At}) when At =:= none; Now - At >= ?FORGET_MS ->
    {PollMs, first, #backoff{failures = 1, failed_at = Now, released_at = Now}};
failed(Now, PollMs, #backoff{failures = Before} = Backoff) ->
    Count = Before + 1,
    DelayMs = holt_backoff:pause(Count - 2, {min(PollMs, ?FIRST_PAUSE_MS_MAX), 2, ?PAUSE_MS_MAX}),
    Next = Backoff#backoff{
        failures = Count, failed_at = Now, released_at = Now, paused_until = Now + DelayMs
    },
    case Backoff#backoff.reported_at of
        At when At =:= none; Now - At >= ?REPORT_MS ->
            {DelayMs, {repeated, Count}, Next#backoff{reported_at = Now}};
        _ ->
            {DelayMs, none, Next}
    end.

%% @doc Notes that a peer has released the lease, and returns whether this node is to take it.
%%
%% A release does not say how long the child ran.  If there was no other one for the length of a
%% healthy run, it may have been such a run, so a node that pauses competes too.
-spec released(Now :: integer(), backoff()) -> {compete | wait, backoff()}.
released(Now, #backoff{paused_until = Until, released_at = At} = Backoff) when
    is_integer(Until), Now < Until, Now - At < ?HEALTHY_MS
->
    {wait, Backoff#backoff{released_at = Now}};
released(Now, Backoff) ->
    {compete, resume(Backoff#backoff{released_at = Now})}.

%% @doc Ends the pause.  The next failure still continues the row.
-spec resume(backoff()) -> backoff().
resume(Backoff) ->
    Backoff#backoff{paused_until = none}.
