%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether a process takes another cast through its closed gate ({@link holt_gate}).
%%
%% A late cast may complete a deferred reply.  If it does not, it only changes a state that is about
%% to end, and would have been better off with the successor.  So a process that neither saves nor
%% hands over its state takes only a few such casts.
%%
%% Nothing shows a reply, but each caller monitors the process until it has one.  So a cast stops
%% counting when the number of monitors reaches a new low.  That news takes a round trip, and is
%% awaited only for a moment: a call that ends later has ended by itself, as a long poll does.
-module(holt_late_casts).

-export([new/0, judge/3]).

-export_type([late_casts/0, process/0]).

-define(FRUITLESS_MAX, 3).
%% How long an idle process's last casts have to show that they have completed a reply.
-define(REPLY_MS, 250).

-record(late_casts, {
    %% Since when casts have found the process at work, and the longest such time.
    busy_since = none :: integer() | none,
    longest_busy_ms = 0 :: non_neg_integer(),
    %% The casts that have completed no reply so far, and whether there may be more.
    fruitless = 0 :: non_neg_integer(),
    allowance = open :: open | {used_up, SinceMs :: integer()} | over,
    fewest_monitors = none :: non_neg_integer() | none
}).

-opaque late_casts() :: #late_casts{}.
%% An idle process either keeps what a cast leaves in its state, or loses it.
-type process() :: exited | working | keeps_state | {loses_state, Monitors :: non_neg_integer()}.
-type verdict() :: sent | busy | shut.
-type time() :: {NowMs :: integer(), LeftMs :: non_neg_integer()}.

-spec new() -> late_casts().
new() ->
    #late_casts{}.

%% @doc Judges the next cast.  After `busy' its sender tries again, and after `shut' it waits for
%% the successor.  No cast passes that would outlast the gate's time if it were as slow as an
%% earlier one.
-spec judge(process(), time(), late_casts()) -> {verdict(), late_casts()}.
judge(_Process, {_Now, LeftMs}, #late_casts{longest_busy_ms = Ms} = Late) when LeftMs =< Ms ->
    {shut, Late};
judge(Process, _Time, #late_casts{allowance = Of} = Late) when Process =:= exited; Of =:= over ->
    {shut, Late};
judge(working, {Now, _LeftMs}, Late) ->
    {busy, note_busy(Now, Late)};
judge(keeps_state, _Time, Late) ->
    {sent, Late#late_casts{busy_since = none}};
judge({loses_state, Monitors}, {Now, _LeftMs}, Late) ->
    allow(Now, note_replies(Monitors, Late#late_casts{busy_since = none})).

-spec note_busy(NowMs :: integer(), late_casts()) -> late_casts().
note_busy(Now, #late_casts{busy_since = none} = Late) ->
    Late#late_casts{busy_since = Now};
note_busy(Now, #late_casts{busy_since = Since, longest_busy_ms = Longest} = Late) ->
    Late#late_casts{longest_busy_ms = max(Longest, Now - Since)}.

-spec note_replies(Monitors :: non_neg_integer(), late_casts()) -> late_casts().
note_replies(Monitors, #late_casts{fewest_monitors = none} = Late) ->
    Late#late_casts{fewest_monitors = Monitors};
note_replies(Monitors, #late_casts{fewest_monitors = Fewest, fruitless = Count} = Late) ->
    Replies = max(0, Fewest - Monitors),
    Late#late_casts{fewest_monitors = Fewest - Replies, fruitless = max(0, Count - Replies)}.

-spec allow(NowMs :: integer(), late_casts()) -> {verdict(), late_casts()}.
allow(_Now, #late_casts{fruitless = Count} = Late) when Count < ?FRUITLESS_MAX ->
    {sent, Late#late_casts{fruitless = Count + 1, allowance = open}};
allow(Now, #late_casts{allowance = open} = Late) ->
    {busy, Late#late_casts{allowance = {used_up, Now}}};
allow(Now, #late_casts{allowance = {used_up, Since}} = Late) when Now - Since < ?REPLY_MS ->
    {busy, Late};
allow(_Now, Late) ->
    {shut, Late#late_casts{allowance = over}}.
