%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tracks the senders of authentic gossip packets, and rejects replays.
%%
%% A packet is accepted if its timestamp is close to the local clock and later than the last one
%% from its sender. A sender is remembered until the first rule alone rejects its packets.
%% All times are wall clock microseconds.
-module(holt_gossip_senders).

-export([new/0, accept/3, expire/2, active/2, next_time/2]).

-export_type([senders/0, error/0]).

-define(WINDOW_US, 60000000).
-define(SENDERS_MAX, 1024).

-opaque senders() :: #{Name :: binary() => {node(), Last :: integer(), ActiveUntil :: integer()}}.
-type error() :: stale | replayed | too_many_nodes.

-spec new() -> senders().
new() ->
    #{}.

%% @doc Records a packet. Returns `new' if its sender was not active.
-spec accept(holt_gossip_packet:packet(), Now :: integer(), senders()) ->
    {new | known, senders()} | {error, error()}.
accept(#{time_us := Time}, Now, _Senders) when abs(Time - Now) > ?WINDOW_US ->
    {error, stale};
accept(#{name := Name, time_us := Time, interval_ms := IntervalMs}, Now, Senders) ->
    Until = Now + 3 * max(IntervalMs, 1000) * 1000,
    case Senders of
        #{Name := {_, Last, _}} when Time =< Last ->
            {error, replayed};
        #{Name := {Node, _, ActiveUntil}} when ActiveUntil > Now ->
            {known, Senders#{Name := {Node, Time, Until}}};
        #{} when map_size(Senders) >= ?SENDERS_MAX, not is_map_key(Name, Senders) ->
            {error, too_many_nodes};
        #{} ->
            case holt_node_name:to_atom(Name) of
                {ok, Node} -> {new, Senders#{Name => {Node, Time, Until}}};
                error -> {error, too_many_nodes}
            end
    end.

%% @doc Forgets the senders that are no longer needed. If the clock was set back, that includes
%% those whose last packet now lies in the future.
-spec expire(Now :: integer(), senders()) -> senders().
expire(Now, Senders) ->
    IsNeeded = fun(_, {_, Last, ActiveUntil}) ->
        Now >= Last - ?WINDOW_US andalso Now =< max(Last + ?WINDOW_US, ActiveUntil)
    end,
    maps:filter(IsNeeded, Senders).

%% @doc Returns the nodes heard within three of their intervals, or three seconds if that is more.
-spec active(Now :: integer(), senders()) -> [node()].
active(Now, Senders) ->
    [Node || {Node, _, ActiveUntil} <- maps:values(Senders), ActiveUntil > Now].

%% @doc Returns the timestamp for this node's next packet. It is later than the last one, unless
%% the clock was set back so far that receivers would reject it as stale.
-spec next_time(Last :: integer(), Now :: integer()) -> integer().
next_time(Last, Now) when Last >= Now, Last - Now < ?WINDOW_US -> Last + 1;
next_time(_Last, Now) -> Now.
