%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about the pause after an alarm or a stored cast has failed.
-module(holt_sim_pauses).

-export([alarm_paused/3, courier_stepped/3, courier_waits/2]).

-import(holt_sim, [fetch/2]).

-include("holt_sim.hrl").

-define(ALARM_MS_MAX, 300000).
-define(CAST_MS_MAX, 30000).

%% An alarm has crashed.  Its first pause is `poll_ms', and each is four times the last.
alarm_paused(Alarm, Ms, PollMs) ->
    Expected = fetch({next_pause, Alarm}, PollMs),
    ?ENSURE(jittered(Expected) =< Ms andalso Ms =< Expected, {wrong_pause, Alarm}),
    put({next_pause, Alarm}, min(4 * Expected, ?ALARM_MS_MAX)).

%% The least that a pause may be after its jitter.
jittered(Ms) ->
    Ms * 3 div 4.

courier_stepped(Courier, Event, Effects) ->
    event(Event, Courier),
    lists:foreach(fun(Effect) -> effect(Effect, Courier) end, Effects).

event(Order, Courier) when Order =:= retry; element(1, Order) =:= skip ->
    get({pause_ms, Courier}) =:= undefined orelse put({pause_ms, Courier}, holt_sim:now());
event(sender_exited, Courier) ->
    erase({pause_ms, Courier});
event(_Other, _Courier) ->
    ok.

effect({failed, {Number, _}, _Why, #{backoff_ms := Ms}}, Courier) ->
    Doubled = min(2 * fetch({last_pause, Courier, Number}, 0), ?CAST_MS_MAX),
    ?ENSURE(jittered(Doubled) =< Ms andalso Ms =< ?CAST_MS_MAX, {wrong_pause, Courier}),
    put({last_pause, Courier, Number}, Ms),
    put({pause_ms, Courier}, holt_sim:now() + Ms);
effect(Next, Courier) when Next =:= confirm; Next =:= close ->
    erase({pause_ms, Courier});
effect(_Other, _Courier) ->
    ok.

%% A courier waits for the pause that it has reported, or until the operator has ended that.
courier_waits(Courier, Ms) ->
    case get({pause_ms, Courier}) of
        undefined -> ok;
        Until -> ?ENSURE(Ms =:= max(0, Until - holt_sim:now()), {pause_not_kept, Courier})
    end.
