%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Compares this node's wall clock with those of its peers, without traffic while they run
%% evenly.  Runs in {@link holt_problems}.
%%
%% {@link holt_peer_clock} relates the monotonic clocks, and filters out delays.  So a node has to
%% announce only its <em>epoch</em>, the wall time at which its monotonic clock read 0, and again
%% when that has changed.
-module(holt_clock_offsets).

-export([new/0, announce/1, handle/1, all/0, find/0]).

-export_type([clocks/0]).

-define(CHANGE_MS, 100).
%% This is the default `poll_ms', by which an alarm may be late in any case.
-define(PROBLEM_MS, 1000).
%% The first heartbeats of a busy connection may all be late.
-define(CONFIRM_MS, 5000).

%% The epoch that each peer was last sent.
-opaque clocks() :: #{node() => integer()}.

-spec new() -> clocks().
new() ->
    #{}.

-spec announce(clocks()) -> clocks().
announce(Sent) ->
    Nodes = nodes(),
    _ = [holt_node_facts:take({?MODULE, Gone}, none) || Gone <- maps:keys(Sent) -- Nodes],
    lists:foldl(fun announce/2, maps:with(Nodes, Sent), Nodes).

-spec announce(node(), clocks()) -> clocks().
announce(Node, Sent) ->
    Epoch = epoch(),
    IsKnown = is_map_key(Node, Sent) andalso abs(Epoch - map_get(Node, Sent)) < ?CHANGE_MS,
    case IsKnown orelse send(Node, announcement, Epoch) of
        ok -> Sent#{Node => Epoch};
        _KnownOrBusy -> Sent
    end.

%% @doc Takes a peer's message.  Its holt may have started after this node's announcement.
-spec handle(Message :: term()) -> ok.
handle({?MODULE, Kind, Node, Epoch}) when is_atom(Node), is_integer(Epoch) ->
    _ = Kind =:= announcement andalso send(Node, reply, epoch()),
    holt_node_facts:put({?MODULE, Node}, Epoch);
handle(_Other) ->
    ok.

-spec send(node(), announcement | reply, Epoch :: integer()) -> ok | noconnect | nosuspend.
send(Node, Kind, Epoch) ->
    erlang:send({holt_problems, Node}, {?MODULE, Kind, node(), Epoch}, [noconnect, nosuspend]).

%% The setting is that of holt_test.
-spec epoch() -> integer().
epoch() ->
    application:get_env(holt, clock_offset_ms, 0) + os:system_time(millisecond) -
        holt_deadline:now_ms().

%% @doc Returns how far the clock of each peer is ahead.
-spec all() -> [{node(), Ms :: integer()}].
all() ->
    [
        {Node, Epoch + Offset - epoch()}
     || Node <- nodes(),
        Epoch <- [holt_node_facts:get({?MODULE, Node})],
        Offset <- [holt_peer_clock:convert(Node, 0)],
        is_integer(Epoch) andalso is_integer(Offset)
    ].

-spec find() -> [holt_problems:finding()].
find() ->
    [finding(Node, Ms) || {Node, Ms} <- all(), abs(Ms) > ?PROBLEM_MS].

-spec finding(node(), Ms :: integer()) -> holt_problems:finding().
finding(Node, Ms) ->
    Clock = ["the clock of ", atom_to_list(Node)],
    #{
        key => {clock_offset, Node},
        kind => clock_offset,
        subject => Node,
        instance => holt,
        after_ms => ?CONFIRM_MS,
        message => [
            [Clock, " is ", holt_problem_text:duration(abs(Ms)), direction(Ms)],
            " this node's, so alarms and expiries may come that much early or late"
        ],
        ending => [Clock, " no longer differs from this node's"]
    }.

-spec direction(Ms :: integer()) -> string().
direction(Ms) when Ms > 0 -> " ahead of";
direction(_Ms) -> " behind".
