%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about the order of an entity's alarms.  holt_sim_states sees to it that none is
%% lost, and holt_sim_alarms that none is late.
-module(holt_sim_schedule).

-export([begins/1, event/2, effect/2, runs/3, rests/1, not_before/3]).

-import(holt_sim, [fetch/2, update/3]).
-import(holt_sim_entity, [entity_of/1, node_of/1, unix_ms/1]).

-include("holt_sim.hrl").

%% A turn begins.
begins(Copy) ->
    put({turn, Copy}, {unix_ms(Copy), []}).

event(_Event, _Copy) ->
    ok.

effect({emit, {alarm_paused, Key, At, _Why, #{backoff_ms := Ms}}}, Copy) ->
    failed(node_of(Copy), entity_of(Copy), {Key, At}, unix_ms(Copy) + Ms);
effect({emit, {alarm_waits, Key, _At, _Failures}}, Copy) ->
    update({listed, Copy}, [], fun(Keys) -> [Key | Keys] end);
%% Only an alarm that is due stays in the store, and one that has failed is listed meanwhile.
effect({reply, _, {ok, {queued, NeedsRecheck}, _}}, Copy) ->
    IsDue = fun({At, _}) -> At =< unix_ms(Copy) end,
    HasTasks = map_size((holt_sim_states:of_copy(Copy))#state.tasks) > 0,
    HasAlarm = lists:any(IsDue, maps:values(alarms(Copy))),
    ?ENSURE(HasTasks orelse HasAlarm, {queued_without_alarm, Copy}),
    ?ENSURE(HasTasks orelse NeedsRecheck =:= (failing(Copy) =/= []), {failure_not_listed, Copy}),
    are_listed(Copy);
effect(_Other, _Copy) ->
    ok.

failing(Copy) ->
    [Key || {Key, {_, Id}} <- maps:to_list(alarms(Copy)), holt_sim_pauses:has_failed(Copy, Id)].

are_listed(Copy) ->
    ?ENSURE(failing(Copy) -- fetch({listed, Copy}, []) =:= [], {failure_not_listed, Copy}).

%% Any copy on this node may keep the pause.
failed(Node, Entity, Alarm, NotBefore) ->
    Extend = fun(Earlier) -> max(Earlier, NotBefore) end,
    [update({not_before, Where, Entity, Alarm}, 0, Extend) || Where <- [Node, any]].

%% Returns a time from which an alarm is certain not to be paused on a node, or on `any'.
not_before(Node, Entity, {_Key, At} = Alarm) ->
    max(At, fetch({not_before, Node, Entity, Alarm}, 0)).

alarms(Copy) ->
    (holt_sim_states:of_copy(Copy))#state.alarms.

runs(_Copy, _Id, #run{callback = handle_continue}) ->
    ok;
%% An outcome that is not stored yet waits for nothing.
runs(_Copy, _Id, #run{alarm = {task, _}}) ->
    ok;
runs(Copy, Id, #run{callback = handle_alarm, alarm = Key}) ->
    #{Key := {At, Id}} = alarms(Copy),
    IsFired = get({is_by_id, Copy, Id}),
    ?ENSURE(IsFired orelse At =< unix_ms(Copy), {alarm_early, Id}),
    {PauseEnd, _} = holt_sim_pauses:ends(Copy, Id),
    ?ENSURE(IsFired orelse PauseEnd =< unix_ms(Copy), {pause_not_kept, Id}),
    ?ENSURE(IsFired orelse lists:min([At | waiting(Copy)]) =:= At, {alarm_overtaken, Id}),
    update({turn, Copy}, none, fun({Began, Ran}) -> {Began, [Key | Ran]} end);
runs(Copy, Id, _Request) ->
    ?ENSURE(waiting(Copy) =:= [], {ahead_of_alarm, Id}).

%% Returns the times of the alarms that could run when the turn began, and have not run in it.
waiting(Copy) ->
    {Began, Ran} = get({turn, Copy}),
    [
        At
     || not lists:member(clock, holt_sim:setting(faults)),
        {Key, {At, Id} = Alarm} <- maps:to_list(maps:without(Ran, alarms(Copy))),
        not holt_sim_steps:may_wait(Copy, {Key, Id}),
        may_run_at(Alarm, Copy) =< Began
    ].

may_run_at({At, Id}, Copy) ->
    max(At, element(2, holt_sim_pauses:ends(Copy, Id))).

%% An entity that has its value needs no poll for any alarm, unless it is waiting for a place.
rests(Copy) ->
    IsExcused =
        get({is_restored, Copy}) =/= true orelse holt_sim_places:is_waiting(Copy) orelse
            lists:member(clock, holt_sim:setting(faults)),
    RestEnd = holt_sim_steps:may_rest_until(Copy),
    [
        ?ENSURE(holt_sim_turns:is_armed(max(holt_sim:now() + Ms, RestEnd), Copy), {no_timer, Id})
     || not IsExcused,
        {_, Id} = Alarm <- maps:values(alarms(Copy)),
        Ms <- [may_run_at(Alarm, Copy) - unix_ms(Copy)]
    ].
