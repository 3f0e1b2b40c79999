%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's queues of ordinary casts, in the place of holt_outbox and holt_recast.
%% holt_cast_delivery makes their decisions.
-module(holt_sim_queue).

-export([cast/4, pass_on/1, has_queued/2, on_change/3, are_all_held/0]).

-import(holt_sim, [at/3, fetch/2, one_of/1]).

-include("holt_sim.hrl").
-include("calls/core/holt_outbox.hrl").

cast(Node, Sender, Entity, {Id, _} = Message) ->
    holt_sim_casts:queued(Id, Sender, Entity),
    add(Node, Entity, #cast{message = Message, bytes = 1, sender = Sender, number = Id}).

add(Node, Entity, #cast{sender = Sender} = Cast) ->
    [holt_sim_waiting:queued(Id, {Node, Sender, Entity}) || Id <- ids([Cast])],
    Delivery = fetch({queue, Node, Entity}, holt_cast_delivery:new(true, holt_sim:now())),
    put({queue, Node, Entity}, holt_cast_delivery:in(Cast, Delivery)),
    at(0, Node, fun() -> dispatch(Node, Entity) end).

ids(Casts) ->
    [Id || #cast{message = Message} <- Casts, {Id, _Padding} <- unpack(Message)].

unpack({?REPEAT, _Ticket, Messages}) -> Messages;
unpack(Message) -> [Message].

has_queued(Copy, Entity) ->
    lists:member({holt_sim_entity:node_of(Copy), Copy, Entity}, holt_sim_waiting:places()).

on_change(Node, Entity, Fun) ->
    holt_sim:update({queue_waiters, Node, Entity}, [], fun(Funs) -> Funs ++ [Fun] end).

are_all_held() ->
    lists:all(fun is_held/1, holt_sim_waiting:places()).

is_held({Node, Sender, Entity}) -> holt_cast_delivery:is_held(Sender, get({queue, Node, Entity}));
is_held(passed_on) -> false.

dispatch(Node, Entity) ->
    #now{ms = Now, unix_ms = UnixMs} = holt_sim:clocks(Node),
    {Step, Next} =
        holt_cast_delivery:next({Node, holt_sim:id()}, Now, UnixMs, get({queue, Node, Entity})),
    put({queue, Node, Entity}, Next),
    case Step of
        {send, Messages, {Ticket, IsRepeat}} ->
            Request = #request{operation = {casts, Messages}, origin = cast, ticket = Ticket},
            holt_sim_client:offer(Node, Entity, Request, IsRepeat, fun(Result) ->
                ended(result(Result), Node, Entity),
                dispatch(Node, Entity)
            end);
        {wait, Ms} ->
            put({resume_ms, Node, Entity}, Now + Ms) =:= Now + Ms orelse
                at(Ms, Node, fun() -> dispatch(Node, Entity) end);
        _BusyOrEmpty ->
            ok
    end.

result({alive, {exit, Why}}) -> unless_outage(alive, Why);
result({exit, Why}) -> unless_outage(failed, Why);
result(CountOrNoRoom) -> CountOrNoRoom.

unless_outage(How, Why) ->
    case holt_entity_retry:is_outage(Why) of
        false -> {How, Why};
        true -> {outage, Why}
    end.

ended(Result, Node, Entity) ->
    holt_sim:trace("queue of ~p for ~p: ~0P", [Node, Entity, Result, 12]),
    {How, Gone, Next} =
        holt_cast_delivery:ended(Result, holt_sim:now(), get({queue, Node, Entity})),
    put({queue, Node, Entity}, Next),
    [at(0, Node, Fun) || Fun <- fetch({queue_waiters, Node, Entity}, [])],
    erase({queue_waiters, Node, Entity}),
    [holt_sim_waiting:left(Id, How) || Id <- ids(Gone)].

%% A node that stops interrupts its couriers, whose attempts stay where they are.
pass_on(Node) ->
    Entities = lists:usort([Entity || {Its, _, Entity} <- holt_sim_waiting:places(), Its =:= Node]),
    [pass_on(Node, Entity) || Entity <- Entities].

pass_on(Node, Entity) ->
    ended({recalled, {outcome_unknown, interrupted}}, Node, Entity),
    Casts = holt_cast_delivery:take_all(get({queue, Node, Entity})),
    holt_sim_waiting:pass_on(Node, Entity),
    at(one_of([1, 300, 5000]), world, fun() ->
        {Heir, Sender} = {one_of(holt_sim:takers()), {heir, holt_sim:id()}},
        [add(Heir, Entity, Cast#cast{sender = Sender, number = holt_sim:id()}) || Cast <- Casts]
    end).
