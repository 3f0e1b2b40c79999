%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The timers of an entity's process, at most one of each kind.
-module(holt_entity_timers).

-export([start/3, cancel/2, take/2, arm_idle/1, arm_alarm/1, alarm_in/1]).

-export_type([kind/0]).

-include("holt_entity_data.hrl").

-define(ALARM_MS_MAX, 86400000).
%% A process without a value waits so long for a request.
-define(UNUSED_MS, 1000).

-type kind() :: idle | alarm | timeout | deferred.

%% @doc Starts or replaces a timer.  Its message is `{timeout, Timer, {holt_entity_timers, Kind}}'.
-spec start(kind(), timeout(), #data{}) -> #data{}.
start(Kind, infinity, Data) ->
    cancel(Kind, Data);
start(Kind, Ms, Data) ->
    #data{timers = Timers} = Next = cancel(Kind, Data),
    Next#data{timers = Timers#{Kind => erlang:start_timer(Ms, self(), {?MODULE, Kind})}}.

-spec cancel(kind(), #data{}) -> #data{}.
cancel(Kind, #data{timers = Timers} = Data) when is_map_key(Kind, Timers) ->
    ok = erlang:cancel_timer(map_get(Kind, Timers), [{async, true}, {info, false}]),
    Data#data{timers = maps:remove(Kind, Timers)};
cancel(_Kind, Data) ->
    Data.

%% @doc Takes the message of a timer, unless that timer has been cancelled since.
-spec take({timeout, reference(), {?MODULE, kind()}}, #data{}) -> {kind(), #data{}} | cancelled.
take({timeout, Timer, {?MODULE, Kind}}, #data{timers = Timers} = Data) ->
    case maps:take(Kind, Timers) of
        {Timer, Rest} -> {Kind, Data#data{timers = Rest}};
        _ -> cancelled
    end.

%% @doc Starts the timer after which the entity stops, unless it has been used or has work.
-spec arm_idle(#data{}) -> #data{}.
arm_idle(#data{config = #{idle_ms := Ms}, state = State} = Data) ->
    case holt_entity_state:is_restored(State) of
        true -> start(idle, Ms, Data);
        false -> start(idle, ?UNUSED_MS, Data)
    end.

-spec arm_alarm(#data{}) -> #data{}.
arm_alarm(Data) ->
    start(alarm, alarm_in(Data), Data).

%% @doc Returns the time until the alarm is due, and past its backoff if it has failed before.
-spec alarm_in(#data{}) -> timeout().
alarm_in(#data{config = Config, id = Id, state = State}) ->
    case holt_entity_state:alarm(State) of
        none ->
            infinity;
        Due ->
            At = holt_alarm_backoff:not_before(Config, Id, Due),
            min(max(0, At - os:system_time(millisecond)), ?ALARM_MS_MAX)
    end.
