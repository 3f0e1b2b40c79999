%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about the time that deferred replies get on a stopping node, where it depends on
%% when they began.
-module(holt_sim_allowance).

-export([least/2, latest_ms/1, take_overtime/1]).
-export([event/2, effect/2, accepted/2, cut_off/2, rests/1]).

-import(holt_sim, [fetch/2, update/3]).

-include("holt_sim.hrl").

%% Returns the event for the other rules, with the least time that the copy has to wait.
least({part, early}, _Copy) ->
    {part, full_ms()};
least({part, {Ms, EachMs}}, Copy) ->
    Starts = [get({deferred_ms, Copy, Id}) || Id <- maps:keys(holt_sim_replies:deferred(Copy))],
    {part, lists:max([Ms | [Began + EachMs - holt_sim:now() || Began <- Starts]])};
least(Event, _Copy) ->
    Event.

%% Returns until when the copy may wait beyond that.
latest_ms(Copy) ->
    case get({allowance, Copy}) of
        early -> called_ms(Copy) + full_ms();
        {until, Ms} -> Ms;
        undefined -> 0
    end.

%% Returns whether the copy leaves early, and has had no overtime yet.
take_overtime(Copy) ->
    get({allowance, Copy}) =:= early andalso put({had_overtime, Copy}, true) =:= undefined.

full_ms() ->
    map_get(handoff_ms, holt_sim:setting(config)).

%% A call, or its repeat, may be deferred at any time until the copy rests.
called_ms(Copy) ->
    min(holt_sim:now(), fetch({called_ms, Copy}, 0)).

event({request, #request{operation = {call, _}}}, Copy) ->
    put({called_ms, Copy}, under_way);
event({part, Allowance}, Copy) ->
    put({allowance, Copy}, allow(Allowance, get({allowance, Copy}), Copy));
event({move, _Ms}, Copy) ->
    update({allowance, Copy}, {until, 0}, fun(First) -> First end);
event({stop, _Reason}, Copy) ->
    put({allowance, Copy}, {until, 0});
%% A copy with tasks takes every call, so the calls must not keep it for ever.
event(timer, Copy) ->
    holt_sim_tasks:is_busy(Copy) andalso put({had_tasks, Copy}, true);
event(_Other, _Copy) ->
    ok.

allow(_Allowance, {until, _} = First, _Copy) ->
    First;
allow(early, _Before, _Copy) ->
    early;
allow({Ms, EachMs}, _Before, Copy) ->
    {until, lists:max([latest_ms(Copy), holt_sim:now() + Ms, called_ms(Copy) + EachMs])};
allow(Ms, Before, Copy) ->
    allow({Ms, 0}, Before, Copy).

accepted(#result{id = Id, defers = Defers}, Copy) ->
    Defers =:= false orelse put({deferred_ms, Copy, Id}, holt_sim:now()).

%% A copy that leaves early gives each reply its full time, even if it was deferred later.
cut_off(Id, Copy) ->
    IsEarly = get({allowance, Copy}) =:= early andalso get({had_tasks, Copy}) =/= true,
    IsYoung = holt_sim:now() < fetch({deferred_ms, Copy, Id}, 0) + full_ms(),
    IsEarly andalso IsYoung andalso put({shortened, Copy}, Id).

effect({exit, shutdown}, Copy) ->
    ?ENSURE(get({shortened, Copy}) =:= undefined, {deferred_reply_shortened, Copy});
effect(_Other, _Copy) ->
    ok.

rests(Copy) ->
    put({called_ms, Copy}, called_ms(Copy)).
