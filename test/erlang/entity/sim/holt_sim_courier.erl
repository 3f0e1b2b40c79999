%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's couriers and audits, in the place of holt_entity_delivery.
-module(holt_sim_courier).

-export([find/2, post/2, sender_exited/1, audit/2]).

-import(holt_sim, [at/3, fetch/2]).

-include("entity/core/holt_entity.hrl").

-record(process, {sender, node, receiver, stream, courier, mailbox = [], is_busy = false, timer}).

%% Returns the courier for a release, and starts it if necessary.
find(Sender, {Stream, Event}) ->
    case {fetch({couriers, Sender}, #{}), Event} of
        {#{Stream := Id}, _} ->
            Id;
        {Others, {parcel, #{receiver := {_, Entity} = Receiver}}} ->
            Id = holt_sim:id(),
            #{sandbox := IsSandbox} = holt_sim:setting(config),
            Closing = hd([at_once || IsSandbox] ++ [when_idle]),
            put({courier, Id}, #process{
                sender = Sender,
                node = holt_sim_entity:node_of(Sender),
                receiver = Entity,
                stream = Stream,
                courier = holt_stored_cast_sender:new(Receiver, Stream, Closing)
            }),
            put({couriers, Sender}, Others#{Stream => Id}),
            Id
    end.

sender_exited(Sender) ->
    [post(Id, sender_exited) || Id <- lists:sort(maps:values(fetch({couriers, Sender}, #{})))].

post(Id, Event) ->
    case get({courier, Id}) of
        #process{mailbox = Mailbox, node = Node} = Process ->
            put({courier, Id}, Process#process{mailbox = Mailbox ++ [Event]}),
            at(0, Node, fun() -> drain(Id) end);
        undefined ->
            ok
    end.

drain(Id) ->
    case get({courier, Id}) of
        #process{is_busy = false, mailbox = [Event | Later]} = Process ->
            step(Id, Event, Process#process{mailbox = failed_before(Event, Process) ++ Later});
        #process{is_busy = false, node = Node, courier = Courier} = Process ->
            Timer = holt_sim:id(),
            put({courier, Id}, Process#process{timer = Timer}),
            Ms = holt_stored_cast_sender:wait_ms(holt_sim:now(), Courier),
            holt_sim_pauses:courier_waits(Id, Ms),
            TimeOut = fun() -> time_out(Id, Timer, get({courier, Id})) end,
            Ms =:= infinity orelse at(Ms, Node, TimeOut);
        _BusyOrGone ->
            ok
    end.

%% A node remembers how a stream has last failed, as in holt_entity_stuck.
failed_before({parcel, _}, #process{node = Node, stream = Stream}) ->
    [
        {failed_before, {Number, Failures, Why, UntilMs - holt_sim:now()}}
     || {Number, Failures, Why, UntilMs} <- [get({stuck, Node, Stream})]
    ];
failed_before(_Event, _Process) ->
    [].

time_out(Id, Timer, #process{timer = Timer, mailbox = []} = Process) -> step(Id, timeout, Process);
time_out(_Id, _Timer, _Process) -> ok.

step(Id, Event, #process{courier = Courier} = Process) ->
    {Next, Effects} = holt_stored_cast_sender:step(Event, holt_sim:now(), Courier),
    holt_sim:trace("courier ~p: ~0P ~0P", [Id, Event, 12, Effects, 12]),
    holt_sim_pauses:courier_stepped(Id, Event, Effects),
    put({courier, Id}, Process#process{courier = Next, timer = none, is_busy = false}),
    lists:foreach(fun(Effect) -> execute(Effect, Id, get({courier, Id})) end, Effects),
    drain(Id).

execute({deliver, Delivery} = Effect, Id, #process{node = Node, receiver = Entity} = Process) ->
    put({courier, Id}, Process#process{is_busy = true}),
    Request = #request{operation = {stream, Delivery}, origin = stored_cast},
    Again = fun() -> execute(Effect, Id, get({courier, Id})) end,
    case holt_sim_queue:has_queued(Process#process.sender, Entity) of
        true -> holt_sim_queue:on_change(Node, Entity, Again);
        false -> request(Id, Request, Process)
    end;
execute(close, Id, #process{stream = Stream} = Process) ->
    put({courier, Id}, Process#process{is_busy = true}),
    request(Id, #request{operation = {close, Stream}}, Process);
execute(confirm, Id, #process{node = Node, sender = Sender}) ->
    holt_sim_store:to_writer(Node, {confirm, Sender, {{courier, Id}, confirmed, courier}});
execute({report, _} = Event, _Id, #process{sender = Sender}) ->
    holt_sim_entity:post(Sender, Event);
execute({failed, {Number, _}, Why, Figures}, _Id, #process{node = Node, stream = Stream}) ->
    #{failures := Failures, backoff_ms := Ms} = Figures,
    put({stuck, Node, Stream}, {Number, Failures, Why, holt_sim:now() + Ms}),
    {{_, Sender}, _Kind} = holt_stored_casts:sender(Stream),
    holt_sim_client:repair(Sender, {cast, Stream, Number});
execute(exit, Id, _Process) ->
    erase({courier, Id});
execute(_Other, _Id, _Process) ->
    ok.

request(Id, Request, #process{node = Node, receiver = Entity}) ->
    holt_sim_client:call(Node, Entity, Request, fun(Result) ->
        element(1, Request#request.operation) =:= stream andalso
            holt_sim_constraint:delivered(Result),
        step(Id, {result, result(Result)}, get({courier, Id}))
    end).

result({ok, forgotten}) -> closed;
result({ok, Reply}) -> Reply;
result({exit, Why}) -> {error, Why}.

audit(Copy, []) ->
    holt_sim_entity:post(Copy, audited);
audit(Copy, [Stream | Streams]) ->
    {{_, Sender}, _Kind} = holt_stored_casts:sender(Stream),
    Request = #request{operation = {audit, Stream}},
    holt_sim_client:call(holt_sim_entity:node_of(Copy), Sender, Request, fun(Result) ->
        Result =:= {ok, confirmed} andalso holt_sim_entity:post(Copy, {received, {stream, Stream}}),
        audit(Copy, Streams)
    end).
