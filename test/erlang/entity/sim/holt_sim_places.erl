%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's places, in the place of holt_entity_places, and the rules of `concurrency'.
-module(holt_sim_places).

-export([ask/2, leave/1, is_waiting/1]).
-export([begins/2, event/2, effect/2, runs/3, rests/1]).

-import(holt_sim, [fetch/2]).

-include("holt_sim.hrl").

limit() ->
    map_get(concurrency, holt_sim:setting(config)).

ask(Copy, Kind) ->
    change(Copy, fun(Queue) -> holt_place_queue:ask(Copy, Kind, Queue) end).

leave(Copy) ->
    limit() =:= infinity orelse change(Copy, fun(Queue) -> holt_place_queue:leave(Copy, Queue) end).

change(Copy, Fun) ->
    Node = holt_sim_entity:node_of(Copy),
    Before = fetch({places, Node}, holt_place_queue:new(limit())),
    {Granted, Queue} = holt_place_queue:grant(Fun(Before)),
    put({places, Node}, Queue),
    [holt_sim_entity:post(Other, granted) || Other <- Granted].

is_waiting(Copy) ->
    get({place, Copy}) =:= asked.

%%--------------------------------------------------------------------
%% The rules

%% A call or a plain message takes no place, and nor does the work that it waits for.
begins(Copy, {request, #request{origin = Origin, operation = Operation}}) ->
    IsLimited = Origin =:= cast orelse Origin =:= stored_cast orelse Operation =:= wake,
    put({is_exempt, Copy}, not IsLimited);
begins(Copy, Event) ->
    put({is_exempt, Copy}, is_tuple(Event) andalso element(1, Event) =:= hurry).

event(granted, Copy) ->
    is_waiting(Copy) andalso put({place, Copy}, granted),
    Holders = [Other || Other <- holt_sim_entity:on(holt_sim_entity:node_of(Copy)), has_one(Other)],
    ?ENSURE(length(Holders) =< limit(), {too_many_places, Holders});
event(_Other, _Copy) ->
    ok.

has_one(Copy) ->
    get({place, Copy}) =:= granted.

effect({ask_for_place, _Kind}, Copy) ->
    put({has_own_work, Copy}, true),
    ?ENSURE(put({place, Copy}, asked) =:= undefined, {place_asked_twice, Copy});
effect(leave_place, Copy) ->
    erase({place, Copy});
effect(_Other, _Copy) ->
    ok.

runs(Copy, Id, #run{callback = Callback}) ->
    IsHurried = get({is_exempt, Copy}) andalso holt_sim_turns:request(Copy) =:= none,
    MayRun =
        case Callback of
            handle_cast -> has_one(Copy) orelse IsHurried;
            handle_alarm -> has_one(Copy) orelse get({is_exempt, Copy}) andalso not is_retry(Copy);
            _ -> true
        end,
    ?ENSURE(MayRun orelse limit() =:= infinity, {runs_without_place, Id}).

is_retry(Copy) ->
    [x || {repair, _, _} <- [holt_sim_turns:operation(Copy)]] =/= [].

rests(Copy) ->
    ?ENSURE(not has_one(Copy), {place_kept, Copy}).
