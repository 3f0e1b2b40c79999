%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about when an entity stops, and for which reason.
-module(holt_sim_stops).

-export([event/2, effect/2, runs/2, accepted/2, rests/1]).

-import(holt_sim, [fetch/2, update/3]).

-include("holt_sim.hrl").

%% A busy copy may stay so long even if `idle_ms' is shorter.
-define(BUSY_MS, 100).
-define(MOVED, {shutdown, process_redistribution}).

event({request, #request{operation = {stream, _}}}, Copy) ->
    put({has_own_work, Copy}, true),
    put({used_ms, Copy}, holt_sim:now());
event({request, #request{operation = {skip, _}}}, Copy) ->
    put({has_own_work, Copy}, true);
event({request, #request{class = Class, origin = Origin}}, Copy) when
    Class =:= call; Origin =:= cast
->
    put({arrived_ms, Copy}, holt_sim:now()),
    keep(Copy);
%% A copy that is busy when its time is up gets that time again, but not for a plain message.
event(timer, Copy) ->
    case {has_deferred(Copy), get({is_waiting, Copy}), holt_sim_turns:operation(Copy)} of
        {false, undefined, _} -> ok;
        {false, true, {info, _}} -> keep(?BUSY_MS, Copy);
        _Busy -> keep(Copy)
    end;
event({part, Ms}, Copy) ->
    ask(shutdown, Ms, Copy);
event({move, Ms}, Copy) ->
    ask(?MOVED, Ms, Copy);
event({stop, Reason}, Copy) ->
    ask(Reason, 0, Copy);
event(make_way, Copy) ->
    has_deferred(Copy) orelse holt_sim_tasks:has_begun(Copy) orelse ask(?MOVED, 0, Copy);
event(_Other, _Copy) ->
    ok.

%% The copy may stay active for `idle_ms' from now.
keep(Copy) ->
    keep(max(?BUSY_MS, idle_ms()), Copy).

keep(Ms, Copy) ->
    update({kept_ms, Copy}, 0, fun(Before) -> max(Before, holt_sim:now() + Ms) end).

%% The copy has to stop for this reason, and its deferred replies get this time.
ask(Reason, Ms, Copy) ->
    put({is_asked, Copy, Reason}, true),
    update({part_ms, Copy}, holt_sim:now() + Ms, fun(First) -> First end).

idle_ms() ->
    map_get(idle_ms, holt_sim:setting(config)).

owes_work(Copy) ->
    has_deferred(Copy) orelse holt_sim_tasks:is_busy(Copy).

has_deferred(Copy) ->
    map_size(holt_sim_replies:deferred(Copy)) > 0.

effect({emit, {activated, _}}, Copy) ->
    put({is_active, Copy}, true),
    keep(Copy);
%% A drain goes on for its late calls, and so does a copy that leaves early, but only once.  Neither
%% goes on for longer than one call gets.
effect({emit, {overtime, Ms}}, Copy) ->
    #{handoff_ms := FullMs} = holt_sim:setting(config),
    IsAllowed = is_reason(?MOVED, Copy) orelse holt_sim_allowance:take_overtime(Copy),
    ?ENSURE(Ms =< FullMs andalso IsAllowed, {not_stopped, Copy}),
    put({part_ms, Copy}, holt_sim:now() + Ms);
%% The failure may be that of a continuation of `init/1'.
effect({emit, {failed, _}}, Copy) ->
    erase({is_active, Copy});
effect({run, #run{callback = terminate, arguments = [Reason]}}, Copy) ->
    put({terminated, Copy}, Reason);
effect({store, _Job, [_ | _] = _Releases}, Copy) ->
    put({has_own_work, Copy}, true);
effect({Streams, _}, Copy) when Streams =:= release; Streams =:= audit ->
    put({has_own_work, Copy}, true);
effect({store, #job{operation = Read}, _}, Copy) when Read =:= acquire; Read =:= renew ->
    put({is_waiting, Copy}, true);
effect({flush, _Job}, Copy) ->
    put({is_waiting, Copy}, true);
effect({exit, Reason}, Copy) ->
    IsActive = get({is_active, Copy}) =:= true,
    IsUsed = IsActive andalso fetch({used_ms, Copy}, 0) + idle_ms() > holt_sim:now(),
    ?ENSURE(Reason =/= {shutdown, idle} orelse not IsUsed, {passivated_early, Copy}),
    ?ENSURE(is_reason(Reason, Copy), {exit_reason, Reason}),
    ?ENSURE(not IsActive orelse get({terminated, Copy}) =:= Reason, {not_terminated, Copy});
effect(_Other, _Copy) ->
    ok.

is_reason(Reason, Copy) when Reason =:= shutdown; Reason =:= ?MOVED ->
    get({is_asked, Copy, Reason}) =:= true;
is_reason(Reason, _Copy) ->
    element(1, Reason) =:= shutdown.

runs(Copy, #run{callback = Callback}) ->
    case {Callback, holt_sim_turns:request(Copy)} of
        {handle_call, #request{origin = call}} -> use(Copy);
        {handle_cast, #request{origin = cast}} -> use(Copy);
        {handle_alarm, _} -> put({has_own_work, Copy}, true);
        _ -> ok
    end.

use(Copy) ->
    update({used_ms, Copy}, 0, fun(Ms) -> max(Ms, get({arrived_ms, Copy})) end).

accepted(#result{stops = Stops, deletes = Deletes}, Copy) ->
    (Stops orelse Deletes) andalso ask({shutdown, normal}, 0, Copy).

%% A copy that has nothing to do has set its timer for the time at which it has to stop.  Stored
%% casts and alarms may make it busy at any time.
rests(Copy) ->
    erase({is_waiting, Copy}),
    case get({part_ms, Copy}) of
        undefined ->
            #state{alarms = Alarms} = holt_sim_states:of_copy(Copy),
            MayBeBusy = map_size(Alarms) > 0 orelse get({has_own_work, Copy}) =:= true,
            IsIdle = get({is_active, Copy}) =:= true andalso not MayBeBusy,
            IsArmed = holt_sim_turns:is_armed(fetch({kept_ms, Copy}, 0), Copy),
            ?ENSURE(IsArmed orelse not IsIdle, {passivated_late, Copy});
        Ms ->
            IsArmed = holt_sim_turns:is_armed(max(Ms, holt_sim_allowance:latest_ms(Copy)), Copy),
            ?ENSURE(IsArmed andalso owes_work(Copy), {not_stopped, Copy})
    end.
