%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether this node was paused for longer than a limit.
%%
%% A freeze shows in the monotonic clock.  In a suspended machine that clock stands still, so the
%% wall clock counts too.  A forward step of it looks the same, and counts as a suspension in which
%% nothing was taken over.  The wall clock may be corrected only some time after the resume, so a
%% peer whose monotonic clock has gained on this node's also shows a suspension.
%%
%% A peer's clock is remembered when its connection closes, as it does in a long suspension.  A new
%% node of that name gains nothing, since its clock has started later.
-module(holt_pause).

-export([by_clocks/3, by_peer/5, lost/3]).

-export_type([clocks/0, peers/0, verdict/0]).

-define(KEPT_MS, 3600000).

-type clocks() :: {MonotonicMs :: integer(), WallMs :: integer()}.
%% How far each peer's monotonic clock is ahead of this node's.  While it is `gaining', its
%% heartbeats show the rest of a suspension that has been reported.
-type peers() :: #{node() => {steady | gaining | lost, Offset :: integer(), HeardMs :: integer()}}.
%% `MissedMs' is the part of the pause in which the monotonic clock stood still.
-type verdict() :: {paused, Ms :: integer(), MissedMs :: integer()} | none.

%% @doc Judges the time between two readings of this node's clocks.
-spec by_clocks(From :: clocks(), To :: clocks(), LimitMs :: pos_integer()) -> verdict().
by_clocks({FromMs, FromWallMs}, {ToMs, ToWallMs}, LimitMs) ->
    case max(ToMs - FromMs, ToWallMs - FromWallMs) of
        Ms when Ms > LimitMs -> {paused, Ms, Ms - (ToMs - FromMs)};
        _ -> none
    end.

%% @doc Judges a peer's time.  The offset follows only as fast as clocks drift, by 1% in Erlang's
%% time correction.  So a delay hardly lowers it, and the heartbeats that have waited for a
%% suspended machine add up, although each gains only one interval.
-spec by_peer(node(), PeerMs :: integer(), NowMs :: integer(), LimitMs :: pos_integer(), peers()) ->
    {verdict(), peers()}.
by_peer(Node, PeerMs, Now, LimitMs, Peers) ->
    Sample = PeerMs - Now,
    {State, Offset, HeardMs} = maps:get(Node, Peers, {lost, Sample, Now}),
    DriftMs = 1 + (Now - HeardMs) div 100,
    GainMs = Sample - Offset - DriftMs,
    {Verdict, NextState, NextOffset} =
        case State of
            _ when GainMs > LimitMs -> {{paused, GainMs, GainMs}, gaining, Sample};
            gaining when GainMs > 0 -> {none, gaining, Sample};
            lost -> {none, steady, Sample};
            _ when Sample < Offset - LimitMs -> {none, steady, Offset};
            _ -> {none, steady, max(Offset - DriftMs, min(Sample, Offset + DriftMs))}
        end,
    {Verdict, Peers#{Node => {NextState, NextOffset, Now}}}.

%% @doc Notes that a peer's next time may be far behind: it may restart, or was suspended itself.
-spec lost(node(), NowMs :: integer(), peers()) -> peers().
lost(Node, Now, Peers) ->
    case maps:filter(fun(_, {_, _, HeardMs}) -> Now - HeardMs < ?KEPT_MS end, Peers) of
        #{Node := {_, Offset, HeardMs}} = Recent -> Recent#{Node := {lost, Offset, HeardMs}};
        Recent -> Recent
    end.
