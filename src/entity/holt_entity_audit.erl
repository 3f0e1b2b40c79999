%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the streams in an inbox that their senders have closed.  A sender says so once, and
%% the receiver misses that if either of them has stopped or moved.
-module(holt_entity_audit).

-export([when_due/2, at_once/1, is_running/1]).
%% For spawn
-export([run/3]).

-include("holt_entity_data.hrl").

%% A few forgotten streams cost less than waking their senders.
-define(STREAMS_MIN, 8).
-define(INTERVAL_MS, 60000).
-define(ASK_MS, 5000).

%% @doc Asks about the streams that have been open for long, unless that was done recently.
-spec when_due(NowMs :: integer(), #data{}) -> #data{}.
when_due(Now, #data{audit = {_Pid, BeganMs}} = Data) when Now < BeganMs + ?INTERVAL_MS ->
    Data;
when_due(_Now, #data{state = State} = Data) ->
    case holt_entity_inbox:count(holt_entity_state:inbox(State)) >= ?STREAMS_MIN of
        true -> start(?INTERVAL_MS, Data);
        false -> Data
    end.

%% @doc Asks about all streams.
-spec at_once(#data{}) -> #data{}.
at_once(Data) ->
    start(none, Data).

-spec is_running(#data{}) -> boolean().
is_running(#data{audit = none}) -> false;
is_running(#data{audit = {Pid, _BeganMs}}) -> is_process_alive(Pid).

-spec start(AgeMs :: pos_integer() | none, #data{}) -> #data{}.
start(AgeMs, #data{config = #{name := Type}, id = Id, state = State} = Data) ->
    case is_running(Data) of
        true ->
            Data;
        false ->
            All = holt_entity_inbox:streams(holt_entity_state:inbox(State)),
            Pid = spawn(?MODULE, run, [self(), {Type, Id}, older(AgeMs, All)]),
            Data#data{audit = {Pid, holt_deadline:new(0)}}
    end.

-spec older(AgeMs :: pos_integer() | none, Streams) -> Streams when
    Streams :: [holt_entity_outbox:stream()].
older(none, Streams) ->
    Streams;
older(AgeMs, Streams) ->
    Now = os:system_time(millisecond),
    [Stream || Stream <- Streams, abs(Now - holt_entity_outbox:opened_ms(Stream)) > AgeMs].

%% @private
-spec run(Entity :: pid(), holt_entity_outbox:address(), [holt_entity_outbox:stream()]) -> ok.
run(_Entity, _Receiver, []) ->
    ok;
run(Entity, Receiver, [Stream | Streams]) ->
    Sender = holt_entity_outbox:sender(Stream),
    case holt_target_entity:deliver(Sender, {audit, {Receiver, Stream}}, ?ASK_MS) of
        {ok, {_Pid, closed}} -> ok = holt_target_entity:return_ticket(Entity, {stream, Stream});
        _OpenOrUnknown -> ok
    end,
    case is_process_alive(Entity) of
        true -> run(Entity, Receiver, Streams);
        false -> ok
    end.
