%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's erasures, in the place of holt_entity_eraser, and the rule that no cast is
%% applied after one has succeeded.  holt_entity_erasure decides the requests.
-module(holt_sim_erasure).

-export([start/2, applied/1]).

-include("holt_sim.hrl").

start(Node, Entity) ->
    Stored = holt_sim_casts:unapplied(Entity),
    ask(Node, Entity, erase, fun
        ({ok, {unsent, Unsent}}) ->
            Listed = [holt_sim_casts:give_up(Stream, Last) || {Stream, _, _, Last} <- Unsent],
            Ids = lists:append([Stored | Listed]),
            discard(holt_entity_erasure:new(Unsent), {Node, Entity, Ids});
        ({exit, _Why}) ->
            ok
    end).

ask(Node, Entity, Operation, Then) ->
    holt_sim_client:call(Node, Entity, #request{operation = Operation, class = call}, Then).

discard(Erasure, {_Node, _Entity, Ids} = Caller) ->
    case holt_entity_erasure:skips(Erasure) of
        [] -> [put({is_erased, Id}, true) || Id <- Ids];
        Skips -> skip(Skips, Erasure, Caller)
    end.

%% A caller may give up at any step, and leaves the rest to the couriers.
skip([{{_, Receiver}, _Kind, {Stream, _, _} = Skip} | Skips], Erasure, {Node, _, _} = Caller) ->
    ask(Node, Receiver, {skip, Skip}, fun
        ({ok, Reply}) -> skip(Skips, holt_entity_erasure:skipped(Stream, Reply, Erasure), Caller);
        ({exit, _Why}) -> ok
    end);
skip([], Erasure, {Node, Entity, _} = Caller) ->
    ask(Node, Entity, {drop, holt_entity_erasure:drop(Erasure)}, fun
        ({ok, {unsent, Streams}}) -> discard(holt_entity_erasure:dropped(Streams, Erasure), Caller);
        ({exit, _Why}) -> ok
    end).

applied(Id) ->
    ?ENSURE(get({is_erased, Id}) =/= true, {applied_after_erasure, Id}).
