%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sets the casts and alarms of an entity aside until it has a place, if its type has the
%% option `concurrency'.  {@link holt_entity_places} grants the places of a node.
%%
%% The entity serves its calls meanwhile.  A place is good for one request, with the alarms that go
%% ahead of it and with its continuations.  Then the entity asks again, behind the others.
%%
%% A call cannot reach the entity before its caller's earlier casts.  So that caller has those run
%% without a place ({@link holt_entity_hurry}).
-module(holt_entity_parking).

-export([may_run/2, park/2, next/2, granted/1, hurry/2, release/1, leave/1]).
-export([queue_is_long/1, keeps_active/1, deliveries/1]).

-export_type([parking/0, waiting/0]).

-include("holt_entity_machine.hrl").

-record(parking, {
    %% Each courier has at most one.
    requests = queue:new() :: queue:queue(#request{}),
    has_alarm = false :: boolean(),
    %% The alarm has asked behind so many others that it may as well wait in the store.
    is_far_back = false :: boolean(),
    place = none :: none | asked | granted | used
}).

%% It is `unused' unless the entity has a place, or has asked for one or is about to.
-type parking() :: #parking{} | unused.
%% The casts that a call waits for: the ordinary ones of a node, or the stored ones of an entity.
-type waiting() :: {node, node()} | {entity, holt_stored_casts:address()}.

-spec may_run(#request{}, #machine{}) -> boolean().
may_run(_Request, #machine{config = #{concurrency := infinity}}) -> true;
may_run(#request{place = exempt}, _Machine) -> true;
may_run(#request{place = granted}, #machine{parking = #parking{place = used}}) -> true;
may_run(#request{origin = Origin}, _Machine) when Origin =:= cast; Origin =:= stored_cast -> false;
may_run(#request{operation = alarm, origin = Origin}, _Machine) -> Origin =:= due_alarm;
may_run(_Request, _Machine) -> true.

%% @doc Sets a request aside.  One for an alarm stands for all, so the poller's is answered now.  A
%% test waits for its alarm, though.
-spec park(#request{}, #machine{}) -> #machine{}.
park(Request, #machine{parking = unused} = Machine) ->
    park(Request, Machine#machine{parking = #parking{}});
park(#request{operation = alarm, from = none}, #machine{parking = Parking} = Machine) ->
    Noted = Machine#machine{parking = Parking#parking{has_alarm = true}},
    case Parking#parking.has_alarm of
        true -> Machine;
        false -> enqueue(#request{operation = alarm}, holt_entity_firing:note_waiting(Noted))
    end;
park(#request{operation = alarm} = Request, #machine{config = #{sandbox := false}} = Machine) ->
    Answered = holt_entity_effects:reply(Request, {parked, Machine#machine.self}, Machine),
    park(#request{operation = alarm}, holt_entity_firing:note_waiting(Answered));
park(Request, Machine) ->
    enqueue(Request, Machine).

-spec enqueue(#request{}, #machine{}) -> #machine{}.
enqueue(Request, #machine{parking = #parking{requests = Requests} = Parking} = Machine) ->
    Unchecked = Request#request{is_checked = false, yielded = none, place = none},
    Longer = Machine#machine{parking = Parking#parking{requests = queue:in(Unchecked, Requests)}},
    holt_entity_effects:touch(note_tickets(Request, Longer)).

%% The ticket of a request that leaves the queue still counts, since alarms may go ahead of it.
-spec note_tickets(#request{}, #machine{}) -> #machine{}.
note_tickets(#request{ticket = none}, Machine) ->
    Machine;
note_tickets(Request, #machine{parking = #parking{requests = Requests}} = Machine) ->
    Tickets = [Ticket || #request{ticket = {_, _} = Ticket} <- [Request | queue:to_list(Requests)]],
    set_waiting(Tickets, Machine).

-spec set_waiting([holt_entity_row:ticket()], #machine{}) -> #machine{}.
set_waiting(Tickets, #machine{state = State} = Machine) ->
    Machine#machine{state = holt_entity_state:set_waiting(Tickets, State)}.

%% @doc Returns the request that has a place now, when the entity is free for another.  While it
%% waits for room only a stored cast can run, and nothing else is worth a place.
-spec next(any | stored_cast, #machine{}) -> {#request{} | none, #machine{}}.
next(stored_cast, #machine{parking = #parking{requests = Requests}} = Machine) ->
    case lists:keymember(stored_cast, #request.origin, queue:to_list(Requests)) of
        true -> next(Machine);
        false -> {none, release(Machine)}
    end;
next(_Any, Machine) ->
    next(Machine).

-spec next(#machine{}) -> {#request{} | none, #machine{}}.
next(#machine{parking = unused} = Machine) ->
    {none, Machine};
next(#machine{parking = #parking{place = used}} = Machine) ->
    next(release(Machine));
next(#machine{parking = #parking{place = Place, requests = Requests} = Parking} = Machine) ->
    case {Place, queue:out(Requests)} of
        {asked, _} ->
            {none, Machine};
        {_, {empty, _}} ->
            Unused = (release(Machine))#machine{parking = unused},
            {none, holt_entity_effects:touch(set_waiting([], Unused))};
        {none, {{value, Request}, _}} ->
            Asking = Machine#machine{parking = Parking#parking{place = asked}},
            {none, holt_entity_effects:add({ask_for_place, kind(Request)}, Asking)};
        {granted, {{value, Request}, Rest}} ->
            HasAlarm = Parking#parking.has_alarm andalso kind(Request) =/= alarm,
            Using = #parking{requests = Rest, has_alarm = HasAlarm, place = used},
            Next = note_tickets(Request, Machine#machine{parking = Using}),
            IsRepeat = fun(Other) -> is_repeat(Request, Other) end,
            {Request#request{place = granted}, unpark(IsRepeat, none, Next)}
    end.

%% If the sender has moved or lost its connection, its first attempt still has the earlier turn.
%% The repeat follows at once to get the answer, and waits again only if it has further casts.
-spec is_repeat(#request{}, #request{}) -> boolean().
is_repeat(#request{batch = #batch{stream = Stream}, ticket = Ticket}, Other) ->
    case Other of
        #request{batch = #batch{stream = Stream}, ticket = Ticket} -> true;
        #request{} -> false
    end;
is_repeat(_Alarm, _Other) ->
    false.

-spec unpark(fun((#request{}) -> boolean()), Place :: none | exempt, #machine{}) -> #machine{}.
unpark(IsChosen, Place, #machine{parking = Parking, agenda = Agenda} = Machine) ->
    {Chosen, Others} = lists:partition(IsChosen, queue:to_list(Parking#parking.requests)),
    Machine#machine{
        parking = Parking#parking{requests = queue:from_list(Others)},
        agenda = Agenda ++ [Request#request{place = Place} || Request <- Chosen]
    }.

-spec kind(#request{}) -> alarm | cast.
kind(#request{operation = alarm}) -> alarm;
kind(_Casts) -> cast.

-spec granted(#machine{}) -> #machine{}.
granted(#machine{parking = #parking{place = asked} = Parking} = Machine) ->
    Machine#machine{parking = Parking#parking{place = granted}};
granted(Machine) ->
    Machine.

-spec queue_is_long(#machine{}) -> #machine{}.
queue_is_long(#machine{parking = #parking{place = asked} = Parking} = Machine) ->
    Machine#machine{parking = Parking#parking{is_far_back = true}};
queue_is_long(Machine) ->
    Machine.

%% @doc Returns whether the entity has to stay active for its turn.  If only an alarm waits far
%% back, the poller wakes it again when there is room.
-spec keeps_active(#machine{}) -> boolean().
keeps_active(#machine{parking = #parking{is_far_back = true, place = asked, requests = Queue}}) ->
    queue:any(fun(#request{from = From}) -> From =/= none end, Queue);
keeps_active(#machine{parking = Parking}) ->
    Parking =/= unused.

%% @doc Runs the casts that a call waits for.  The entity stays in the queue for a place, so that no
%% grant can be on its way for an earlier question.
-spec hurry([waiting()], #machine{}) -> #machine{}.
hurry(_Waiting, #machine{parking = unused} = Machine) ->
    Machine;
hurry(Waiting, Machine) ->
    unpark(fun(Request) -> lists:member(source(Request), Waiting) end, exempt, Machine).

-spec source(#request{}) -> waiting() | none.
source(#request{operation = {stream, {Stream, _, _, _}}}) ->
    {entity, element(1, holt_stored_casts:sender(Stream))};
source(#request{operation = {casts, _}, from = {Courier, _}}) when is_pid(Courier) ->
    {node, node(Courier)};
source(_Alarm) ->
    none.

%% @doc Gives a place back.
-spec release(#machine{}) -> #machine{}.
release(#machine{parking = #parking{place = Place} = Parking} = Machine) when
    Place =:= granted; Place =:= used
->
    holt_entity_effects:add(leave_place, Machine#machine{parking = Parking#parking{place = none}});
release(Machine) ->
    Machine.

%% @doc Returns the stored casts that wait behind the request which is using the place.
-spec deliveries(#machine{}) -> [#request{}].
deliveries(#machine{parking = #parking{place = used, requests = Requests}, agenda = Agenda}) ->
    [Request || #request{origin = stored_cast} = Request <- Agenda ++ queue:to_list(Requests)];
deliveries(_Machine) ->
    [].

%% @doc Gives up the place or the wait for one, when the entity stops.  Couriers send their casts
%% again after its exit, and alarms stay in its row.
-spec leave(#machine{}) -> #machine{}.
leave(#machine{parking = unused} = Machine) ->
    Machine;
leave(Machine) ->
    holt_entity_effects:add(leave_place, Machine#machine{parking = unused}).

