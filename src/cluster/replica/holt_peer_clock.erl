%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Relates this node's monotonic clock to those of its peers, so that a request can carry its
%% deadline.  A timeout cannot show that the request has lain in a connection.
%%
%% Each heartbeat comes with the sender's time.  The difference to the time of its arrival is the
%% offset between the clocks, less the delay.  The largest difference has the least delay, so a
%% converted deadline is the last moment at which a reply could still be in time.
-module(holt_peer_clock).

%% For holt_heartbeat
-export([send/1, received/2, announce_jump/0, jumped/2, resumed/1, forget/1]).
%% For requests
-export([convert/2, convert_deadline/2, has_crossed_silence/2]).

%% An offset loses this much with each heartbeat, since the peer's clock may be the slower one.
-define(DRIFT_MS, 10).

%% @doc Sends this node's time to a peer.
-spec send(node()) -> ok.
send(Node) ->
    Clock = {clock, node(), holt_deadline:new(0)},
    _ = erlang:send({holt_heartbeat, Node}, Clock, [noconnect, nosuspend]),
    ok.

-spec received(node(), PeerMs :: integer()) -> ok.
received(Node, PeerMs) ->
    Sample = PeerMs - holt_deadline:new(0),
    case holt_node_facts:get({offset, Node}) of
        none -> holt_node_facts:put({offset, Node}, Sample);
        Offset -> holt_node_facts:put({offset, Node}, max(Sample, Offset - ?DRIFT_MS))
    end.

%% @doc Tells the peers that this node's clock may have stood still.  They would take that for a
%% delay, and convert their deadlines to times that are too late.
-spec announce_jump() -> ok.
announce_jump() ->
    Jump = {clock_jumped, node(), holt_deadline:new(0)},
    lists:foreach(fun(Node) -> holt_send:offer({holt_heartbeat, Node}, Jump) end, nodes()).

-spec jumped(node(), PeerMs :: integer()) -> ok.
jumped(Node, PeerMs) ->
    holt_node_facts:put({offset, Node}, PeerMs - holt_deadline:new(0)).

%% @doc Notes that a silent node is heard again.
-spec resumed(node()) -> ok.
resumed(Node) ->
    holt_node_facts:put({resumed, Node}, holt_deadline:new(0)).

%% @doc Forgets a node that has disconnected.  The next one of its name has another clock.
-spec forget(node()) -> ok.
forget(Node) ->
    Forget = fun(Key) -> holt_node_facts:forget(Key, holt_node_facts:get(Key)) end,
    lists:foreach(Forget, [{offset, Node}, {resumed, Node}]).

%% @doc Returns a time of this node on the clock of another, or `none' if that has sent no time.
-spec convert(node(), Ms :: integer()) -> integer() | none.
convert(Node, Ms) when Node =:= node() ->
    Ms;
convert(Node, Ms) ->
    case holt_node_facts:get({offset, Node}) of
        none -> none;
        Offset -> Ms + Offset
    end.

%% @doc Converts a deadline.  Asks a node that has just connected for its time, which blocks, and
%% returns `none' only if it does not answer before the deadline.
%%
%% The answer is not stored, because it could be that of a connection that has ended since.
-spec convert_deadline(node(), holt_deadline:deadline()) -> integer() | none.
convert_deadline(Node, Deadline) ->
    case convert(Node, Deadline) of
        none -> ask(Node, Deadline);
        Converted -> Converted
    end.

-spec ask(node(), holt_deadline:deadline()) -> integer() | none.
ask(Node, Deadline) ->
    Ms = holt_deadline:left(Deadline),
    case holt_remote:multicall([Node], erlang, monotonic_time, [millisecond], Ms) of
        [{_, {ok, PeerMs}}] -> Deadline + PeerMs - holt_deadline:now_ms();
        [{_, {error, _}}] -> none
    end.

%% @doc Returns whether a node has been silent since it sent a message, at this time of our clock.
%% Its processes stop waiting for a silent node, so they may have sent the same request elsewhere.
-spec has_crossed_silence(node(), SentMs :: integer()) -> boolean().
has_crossed_silence(Node, _SentMs) when Node =:= node() ->
    false;
has_crossed_silence(Node, SentMs) ->
    case {holt_heartbeat:state(Node), holt_node_facts:get({resumed, Node})} of
        {silent, _} -> true;
        {_, none} -> false;
        {_, ResumedMs} -> SentMs < ResumedMs
    end.
