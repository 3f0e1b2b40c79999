%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's queues of ordinary casts, in the place of holt_outbox.  holt_cast_queue
%% decides which casts go next.
-module(holt_sim_queue).

-export([cast/4, has_queued/2, count/1, are_all_held/0]).

-import(holt_sim, [at/3, fetch/2, update/3]).

-include("holt_sim.hrl").
-include("calls/core/holt_outbox.hrl").

-define(BATCH_BYTES, 65536).
-define(TICKET_MS, 60000).

-record(queue, {node, entity, casts = holt_cast_queue:new(), batch = []}).

cast(Node, Sender, Entity, {Id, _} = Message) ->
    holt_sim_casts:queued(Id, Sender, Entity),
    update({queued, Node}, [], fun(Casts) -> [{Sender, Entity} | Casts] end),
    Queue = fetch({queue, Node, Entity}, #queue{node = Node, entity = Entity}),
    Cast = #cast{message = Message, bytes = 1, sender = Sender, number = Id},
    keep(Queue#queue{casts = holt_cast_queue:in(Cast, Queue#queue.casts)}),
    at(0, Node, fun() -> dispatch(Node, Entity) end).

has_queued(Copy, Entity) ->
    lists:member({Copy, Entity}, fetch({queued, holt_sim_entity:node_of(Copy)}, [])).

count(Node) ->
    length(fetch({queued, Node}, [])).

are_all_held() ->
    IsHeld = fun({Node, {Sender, Entity}}) ->
        holt_cast_queue:is_held(Sender, (get({queue, Node, Entity}))#queue.casts)
    end,
    lists:all(IsHeld, [{N, Cast} || N <- holt_sim:nodes(), Cast <- fetch({queued, N}, [])]).

keep(#queue{node = Node, entity = Entity} = Queue) ->
    put({queue, Node, Entity}, Queue).

dispatch(Node, Entity) ->
    #queue{casts = Casts, batch = Batch} = Queue = get({queue, Node, Entity}),
    IsReady = Batch =:= [] andalso holt_cast_queue:to_list(Casts) =/= [],
    case IsReady andalso holt_cast_queue:take(?BATCH_BYTES, holt_sim:id(), holt_sim:now(), Casts) of
        false ->
            ok;
        {{wait, Ms}, Rest} ->
            keep(Queue#queue{casts = Rest}),
            put({resume_ms, Node, Entity}, holt_sim:now() + Ms) =:= holt_sim:now() + Ms orelse
                at(Ms, Node, fun() -> dispatch(Node, Entity) end);
        {Next, Rest} ->
            keep(Queue#queue{casts = Rest, batch = Next}),
            offer(Node, Entity)
    end.

offer(Node, Entity) ->
    #queue{batch = [#cast{position = Position} | _]} = get({queue, Node, Entity}),
    #now{unix_ms = Now} = holt_sim:clocks(Node),
    send(Node, Entity, holt_cast_ticket:new(Now + ?TICKET_MS, Position), offer).

%% Casts that may have been applied keep their ticket.
send(Node, Entity, Ticket, How) ->
    #queue{batch = Batch} = get({queue, Node, Entity}),
    Messages = [Message || #cast{message = Message} <- Batch],
    Request = #request{operation = {casts, Messages}, origin = cast, ticket = Ticket},
    holt_sim_client:How(Node, Entity, Request, fun
        ({ok, Count}) ->
            end_batch(Node, Entity, Count);
        (no_room) ->
            end_batch(Node, Entity, held);
        ({exit, Why}) ->
            IsRepeat = How =:= call orelse [x || {outcome_unknown, _} <- [Why]] =/= [],
            case holt_entity_retry:is_outage(Why) of
                false ->
                    Lost = hd([Messages || IsRepeat] ++ [[hd(Messages)]]),
                    [holt_sim_replies:dropped(Id, Why) || {Id, _} <- Lost],
                    end_batch(Node, Entity, length(Lost));
                _Outage when IsRepeat ->
                    send(Node, Entity, Ticket, call);
                _Outage ->
                    offer(Node, Entity)
            end
    end).

end_batch(Node, Entity, Count) ->
    #queue{batch = [#cast{sender = Sender} | _] = Batch, casts = Casts} =
        Queue = get({queue, Node, Entity}),
    {Gone, Unsent} = lists:split(hd([0 || Count =:= held] ++ [Count]), Batch),
    Rest = holt_cast_queue:put_back(Unsent, Casts),
    Next =
        case Count of
            held -> holt_cast_queue:hold(Sender, holt_sim:now(), Rest);
            0 -> Rest;
            _ -> holt_cast_queue:passed(Sender, Rest)
        end,
    put({queued, Node}, get({queued, Node}) -- [{Its, Entity} || #cast{sender = Its} <- Gone]),
    keep(Queue#queue{batch = [], casts = Next}),
    dispatch(Node, Entity).
