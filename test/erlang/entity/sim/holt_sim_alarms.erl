%% SPDX-License-Identifier: Apache-2.0
%% @doc The rule that an alarm fires soon, and the one about which crash stops an entity.
%%
%% An alarm is not late while its entity waits for a place, for room or for a long callback.  Other
%% rules see to it that these waits end.
-module(holt_sim_alarms).

-export([check/1, stepped/3, exits/1, is_held/1, excuse/1, excuse/2]).

-import(holt_sim, [fetch/2]).
-import(holt_sim_entity, [entity_of/1]).

-include("holt_sim.hrl").

%% A wake that was under way at the recovery, the pause after it, the next poll, and slow handlers.
-define(SOON_MS, 12000).
-define(LONG_CALLBACK_MS, 1000).

%% The entity waits for room in its backlog, and its alarm with it.
excuse(Entity) ->
    excuse(Entity, 5000).

excuse(Entity, Ms) ->
    holt_sim:update({excused_ms, Entity}, 0, fun(Until) -> max(Until, holt_sim:now() + Ms) end).

%% Comes before the other rules see the step, which may end a wait.
stepped(Copy, Event, Effects) ->
    is_held(Copy) andalso excuse(entity_of(Copy), 0),
    (Event =:= granted orelse is_in_long_callback(Copy)) andalso holt_sim_poller:stir(),
    erase({callback_ms, Copy}),
    [effect(Effect, Effects, Copy) || Effect <- Effects].

exits(Copy) ->
    is_held(Copy) andalso excuse(entity_of(Copy), 0),
    holt_sim_poller:stir().

is_held(Copy) ->
    holt_sim_places:is_waiting(Copy) orelse is_in_long_callback(Copy).

is_in_long_callback(Copy) ->
    holt_sim:now() - fetch({callback_ms, Copy}, holt_sim:now()) >= ?LONG_CALLBACK_MS.

effect({run, _}, _Effects, Copy) ->
    put({callback_ms, Copy}, holt_sim:now());
effect({emit, {alarm_paused, _, _, Why, _}}, Effects, Copy) ->
    #state{alarms = Alarms, tasks = Tasks} = holt_sim_states:of_copy(Copy),
    Stops = lists:member({emit, {failed, Why}}, Effects),
    IsAlone = maps:keys(Alarms) ++ maps:keys(Tasks) =:= [unnamed],
    ?ENSURE(Stops =:= IsAlone, {wrong_stop_after_alarm, Copy});
effect(_Other, _Effects, _Copy) ->
    ok.

%% One node's outage is that of all while the only other one stops.
check(Now) ->
    Peers = holt_sim:nodes() -- [get(leaving)],
    IsDown = lists:all(fun(Node) -> holt_sim_sql:outage(Node) =/= none end, Peers),
    Entities = lists:seq(1, holt_sim:setting(entities)),
    [excuse(Entity) || IsDown, Entity <- Entities],
    [
        is_timely(Entity, {Id, NotBefore})
     || not lists:member(clock, holt_sim:setting(faults)),
        Entity <- Entities,
        {Key, {At, Id}} <- maps:to_list((holt_sim_states:stored(Entity))#state.alarms),
        NotBefore <- [not_before(Entity, {Key, At})],
        NotBefore =< Now
    ].

%% A pause ends with its node.
not_before(Entity, Alarm) ->
    lists:max([holt_sim_schedule:not_before(Node, Entity, Alarm) || Node <- holt_sim:nodes()]).

is_timely(Entity, Attempt) ->
    IsHeld = lists:any(fun is_held/1, fetch({copies, Entity}, [])),
    (IsHeld orelse holt_sim_wakes:is_queued(Entity)) andalso excuse(Entity, 0),
    holt_sim:update({due_ms, Attempt}, holt_sim:now(), fun(First) -> First end),
    Since = [get({due_ms, Attempt}), get(trouble_ms), fetch({excused_ms, Entity}, 0)],
    ?ENSURE(holt_sim:now() - lists:max(Since) < ?SOON_MS, {alarm_late, Entity, Attempt}).
