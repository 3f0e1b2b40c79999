%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's erasures, in the place of holt_entity_eraser, and the rule that no cast is
%% applied after one has succeeded.  holt_entity_erasure decides the requests.
-module(holt_sim_erasure).

-export([start/2, applied/1, event/2, effect/2]).

-include("holt_sim.hrl").

start(Node, Entity) ->
    Stored = holt_sim_casts:unapplied(Entity),
    ask(Node, Entity, erase, fun
        ({ok, {unsent, Unsent}}) ->
            Listed = [holt_sim_casts:give_up(Stream, Last) || {Stream, _, _, Last} <- Unsent],
            Ids = lists:append([Stored | Listed]),
            advance(holt_entity_erasure:new(Unsent), {holt_sim:id(), Node, Entity, Ids});
        ({exit, _Why}) ->
            ok
    end).

ask(Node, Entity, Operation, Then) ->
    holt_sim_client:call(Node, Entity, #request{operation = Operation, class = call}, Then).

%% A caller may give up at any step, and leaves the rest to the couriers.
advance(Before, {Ref, Node, Entity, Ids} = Caller) ->
    {Skips, Erasure} = holt_entity_erasure:take_skips(Before),
    [
        ask(Node, Receiver, {skip, Skip}, fun(Result) -> skipped(Stream, Result, Caller) end)
     || {{_, Receiver}, _Kind, {Stream, _, _} = Skip} <- Skips
    ],
    [put({is_erased, Id}, true) || holt_entity_erasure:receivers(Erasure) =:= [], Id <- Ids],
    case holt_entity_erasure:take_drop(Erasure) of
        {Drop, Next} ->
            put({erasure, Ref}, Next),
            ask(Node, Entity, {drop, Drop}, fun(Result) -> dropped(Result, Caller) end);
        none ->
            put({erasure, Ref}, Erasure)
    end.

skipped(Stream, {ok, Reply}, {Ref, _, _, _} = Caller) ->
    advance(holt_entity_erasure:skipped(Stream, Reply, get({erasure, Ref})), Caller);
skipped(_Stream, {exit, _Why}, _Caller) ->
    ok.

dropped({ok, {unsent, Streams}}, {Ref, _, _, _} = Caller) ->
    advance(holt_entity_erasure:dropped(Streams, get({erasure, Ref})), Caller);
dropped({exit, _Why}, _Caller) ->
    ok.

applied(Id) ->
    ?ENSURE(get({is_erased, Id}) =/= true, {applied_after_erasure, Id}).

event({stored, _, {loaded, Data, _}}, Copy) ->
    put({last_row, Copy}, Data);
event(_Other, _Copy) ->
    ok.

%% A skip is answered with or after a row that records it, so that the next copy refuses its casts.
effect(Effect, Copy) ->
    [put({last_row, Copy}, Data) || {store, #job{operation = {save, Data, _}}, _} <- [Effect]],
    [
        ?ENSURE(is_recorded(Stream, Number, get({last_row, Copy})), {skip_not_stored, Copy})
     || {{_, Ref}, {ok, {applied, Number}, _}} <- holt_sim_replies:replies(Effect),
        {_, #request{operation = {skip, {Stream, _, _}}}} <- [get({request, Ref})]
    ].

is_recorded(_Stream, _Number, none) ->
    false;
is_recorded(Stream, Number, Data) ->
    #{inbox := Inbox} = holt_sim_states:row(holt_writer_row:to_binary(Data)),
    holt_entity_inbox:admit(Stream, none, 1, Inbox) =:= {ok, Number}.
