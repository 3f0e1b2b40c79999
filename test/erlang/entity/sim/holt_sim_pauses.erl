%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about the pause after an alarm or a stored cast has failed.
-module(holt_sim_pauses).

-export([event/2, effect/2, killed/1, rests/1, ends/2, has_failed/2, is_pause/2]).
-export([courier_stepped/3, courier_waits/2]).

-import(holt_sim, [fetch/2]).
-import(holt_sim_entity, [entity_of/1, node_of/1, unix_ms/1]).

-include("holt_sim.hrl").

-define(ALARM_MS_MAX, 300000).
-define(CAST_MS_MAX, 30000).
%% A row is due within this time of its save, however long its alarms pause.
-define(VISIBLE_MS, 3000).

%% The model of an alarm's pause, which goes from a copy to its rows and on to the next copy.
-record(pause, {node, until = 0, failures = 0, is_retried = false}).

%%--------------------------------------------------------------------
%% Alarms

pauses(Copy) ->
    fetch({pauses, Copy}, #{}).

has_failed(Copy, Id) ->
    is_map_key(Id, pauses(Copy)).

%% Returns the earliest and the latest time at which the pause of an alarm ends.
ends(Copy, Id) ->
    case maps:get(Id, pauses(Copy), #pause{}) of
        #pause{until = Until, is_retried = true} -> {0, Until};
        #pause{until = Until} -> {Until, Until}
    end.

event({stored, _, {loaded, Data, _}}, Copy) ->
    {Node, Now} = {node_of(Copy), unix_ms(Copy)},
    Adopt = fun
        (_, #pause{node = Its, until = Until} = Pause) when Its =:= Node, Until > Now -> Pause;
        (_, Pause) -> Pause#pause{until = 0}
    end,
    get({pauses, Copy}) =:= undefined andalso
        put({pauses, Copy}, maps:map(Adopt, fetch({pauses_in, entity_of(Copy), Data}, #{})));
event(_Other, _Copy) ->
    ok.

%% The next copy on that node pauses an alarm whose handler was killed, before it runs it again.
%% The writer remembers one failure of an entity, which another copy's rejected write may replace.
killed(Copy) ->
    IsInHandler = get({running, Copy}) =/= undefined,
    MayBeReplaced = lists:member(constraint, holt_sim:setting(faults)),
    case get({last_run, Copy}) of
        {alarm, Source} when IsInHandler, not MayBeReplaced -> put(killed_in(Copy), Source);
        _ -> erase(killed_in(Copy))
    end.

killed_in(Copy) ->
    {killed_in, node_of(Copy), entity_of(Copy)}.

effect({store, #job{number = 1}, _}, Copy) ->
    put({owes_pause, Copy}, erase(killed_in(Copy)));
effect({run, #run{alarm = none}}, Copy) ->
    put({last_run, Copy}, other);
effect({run, #run{source = Source}}, Copy) ->
    ?ENSURE(get({owes_pause, Copy}) =/= Source, {killed_alarm_without_pause, Copy}),
    put({last_run, Copy}, {alarm, Source});
effect({emit, {alarm_paused, {task, _}, _, _, #{backoff_ms := Ms, failures := Count}}}, Copy) ->
    erase({owes_pause, Copy}),
    ?ENSURE(is_pause(Ms, Count - 1), {wrong_pause, task, Count}),
    put({has_unsaved_pause, Copy}, true);
effect({emit, {alarm_paused, Key, At, _Why, #{backoff_ms := Ms, failures := Count}}}, Copy) ->
    erase({owes_pause, Copy}),
    #state{alarms = #{Key := {At, Id}}} = holt_sim_states:of_copy(Copy),
    #pause{failures = Earlier} = maps:get(Id, pauses(Copy), #pause{}),
    ?ENSURE(is_pause(Ms, Earlier) andalso Count =:= Earlier + 1, {wrong_pause, Key, Count}),
    Pause = #pause{node = node_of(Copy), until = unix_ms(Copy) + Ms, failures = Count},
    put({pauses, Copy}, (pauses(Copy))#{Id => Pause}),
    put({has_unsaved_pause, Copy}, true);
effect({reply, _, {ok, done, _}}, Copy) ->
    Retry = fun(_Id, Pause) -> Pause#pause{is_retried = true} end,
    [
        put({pauses, Copy}, maps:map(Retry, pauses(Copy)))
     || {repair, retry, {alarm, _}} <- [holt_sim_turns:operation(Copy)]
    ];
effect({store, #job{operation = {save, Data, Due}}, _}, Copy) ->
    erase({has_unsaved_pause, Copy}),
    map_size(pauses(Copy)) > 0 andalso saves(holt_writer_row:to_binary(Data), Due, Copy);
effect({exit, _Reason}, Copy) ->
    ?ENSURE(get({has_unsaved_pause, Copy}) =:= undefined, {pause_not_saved, Copy});
effect(_Other, _Copy) ->
    ok.

saves(Data, Due, Copy) ->
    put({pauses_in, entity_of(Copy), Data}, pauses(Copy)),
    Times = maps:values(holt_sim_states:times(holt_sim_states:row(Data))),
    Latest = max(lists:min([none | Times]), unix_ms(Copy) + ?VISIBLE_MS),
    ?ENSURE(Due =< Latest, {pause_hides_row, Copy}).

rests(Copy) ->
    ?ENSURE(get({has_unsaved_pause, Copy}) =:= undefined, {pause_not_saved, Copy}).

%% The first pause is `poll_ms', and each is four times the last.
is_pause(Ms, Earlier) ->
    Expected = min(map_get(poll_ms, holt_sim:setting(config)) bsl (2 * Earlier), ?ALARM_MS_MAX),
    jittered(Expected) =< Ms andalso Ms =< Expected.

%% The least that a pause may be after its jitter.
jittered(Ms) ->
    Ms * 3 div 4.

%%--------------------------------------------------------------------
%% Stored casts

courier_stepped(Courier, Event, Effects) ->
    courier_event(Event, Courier),
    lists:foreach(fun(Effect) -> courier_effect(Effect, Courier) end, Effects).

courier_event(Order, Courier) when Order =:= retry; element(1, Order) =:= skip ->
    get({pause_ms, Courier}) =:= undefined orelse put({pause_ms, Courier}, holt_sim:now());
courier_event(sender_exited, Courier) ->
    erase({pause_ms, Courier});
courier_event(_Other, _Courier) ->
    ok.

courier_effect({failed, {Number, _}, _Why, #{backoff_ms := Ms}}, Courier) ->
    Doubled = min(2 * fetch({last_pause, Courier, Number}, 0), ?CAST_MS_MAX),
    ?ENSURE(jittered(Doubled) =< Ms andalso Ms =< ?CAST_MS_MAX, {wrong_pause, Courier}),
    put({last_pause, Courier, Number}, Ms),
    put({pause_ms, Courier}, holt_sim:now() + Ms);
courier_effect(Next, Courier) when Next =:= confirm; Next =:= close ->
    erase({pause_ms, Courier});
courier_effect(_Other, _Courier) ->
    ok.

%% A courier waits for the pause that it has reported, or until the operator has ended that.
courier_waits(Courier, Ms) ->
    case get({pause_ms, Courier}) of
        undefined -> ok;
        Until -> ?ENSURE(Ms =:= max(0, Until - holt_sim:now()), {pause_not_kept, Courier})
    end.
