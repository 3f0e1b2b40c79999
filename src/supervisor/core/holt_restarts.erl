%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc When a child that has crashed is started again, and when not any more.
%%
%% ```
%%   crash    1st       2nd          3rd                  4th, within the same period
%%            at once   initial      initial * factor     too often: it is quarantined
%% '''
%%
%% Each delay is somewhat random, so that what has crashed together does not come back together.
%% It grows with the number of restarts within the period.  For that count the time in backoff is
%% left out, or the delay of a child that keeps crashing could never exceed the period.
-module(holt_restarts).

-export([new/0, next/4, quarantine_ms/3, count/1]).

-export_type([restarts/0, limits/0, seed/0]).

-type limits() :: #{
    max_restarts := non_neg_integer(),
    max_seconds := pos_integer(),
    %% In milliseconds.
    backoff := #{initial := pos_integer(), max := pos_integer(), factor := number()},
    _ => _
}.

%% Any term that differs between children.  It varies their delays, and takes less memory than the
%% state of a random number generator.
-type seed() :: term().

%% The times of the recent restarts in milliseconds, the latest first: as they were, for the limit,
%% and moved forward by each later delay, for the backoff.
-opaque restarts() :: {Times :: [integer()], Shifted :: [integer()]}.

%% The powers of a factor are floats, which end somewhere.
-define(ROW_MAX, 64).

%% @doc It has not crashed yet.
-spec new() -> restarts().
new() ->
    {[], []}.

%% @doc It has crashed at this time: after how many milliseconds is it to be started again?
-spec next(NowMs :: integer(), seed(), limits(), restarts()) ->
    {again, DelayMs :: non_neg_integer(), restarts()} | too_often.
next(Now, Seed, Limits, {Times, Shifted}) ->
    #{max_restarts := Max, max_seconds := Seconds, backoff := Backoff} = Limits,
    IsRecent = fun(At) -> At > Now - Seconds * 1000 end,
    case lists:filter(IsRecent, Times) of
        Recent when length(Recent) >= Max ->
            too_often;
        Recent ->
            Counted = lists:sublist(lists:filter(IsRecent, Shifted), ?ROW_MAX),
            Delay = delay(length(Counted), Backoff, Now, Seed),
            {again, Delay, {[Now + Delay | Recent], [At + Delay || At <- [Now | Counted]]}}
    end.

-spec delay(non_neg_integer(), map(), integer(), seed()) -> non_neg_integer().
delay(0, _Backoff, _Now, _Seed) ->
    0;
delay(Row, #{initial := Initial, max := Max, factor := Factor}, Now, Seed) ->
    jitter(min(Max, round(Initial * math:pow(Factor, Row - 1))), Now, Seed).

%% @doc Returns how long a child stays quarantined this time.
-spec quarantine_ms(Most :: timeout(), NowMs :: integer(), seed()) -> timeout().
quarantine_ms(infinity, _Now, _Seed) -> infinity;
quarantine_ms(Most, Now, Seed) -> jitter(Most, Now, Seed).

-spec jitter(non_neg_integer(), integer(), seed()) -> non_neg_integer().
jitter(Most, Now, Seed) ->
    Most - erlang:phash2({Seed, Now}, Most div 4 + 1).

%% @doc How often has it been started again, as far as that counts?
-spec count(restarts()) -> non_neg_integer().
count({Times, _Shifted}) ->
    length(Times).
