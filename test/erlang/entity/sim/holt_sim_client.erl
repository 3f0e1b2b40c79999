%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's callers, the nodes' queues of casts, the pollers and the network.  They
%% follow the rules of holt_target_entity, holt_outbox and holt_entity_alarms.
-module(holt_sim_client).

-export([act/0, call/4, cast/4, has_queued/3, start_poller/1, repair/2]).
-export([reply/2, down/2, node_lost/1, open_requests/0]).

-import(holt_sim, [at/3, between/2, fetch/2, one_of/1, update/3]).

-include("entity/core/holt_entity.hrl").

-define(CALL_MS, 5000).
-define(KEEP_MS, 60000).
-define(POLL_MS, 2000).
-define(NEVER_MS, (1 bsl 32)).

-record(call, {node, entity, request, then, deadline, is_unsure = false, pause_ms = 4}).

%%--------------------------------------------------------------------
%% Load

act() ->
    {Node, Entity} = {one_of(holt_sim:nodes()), between(1, holt_sim:setting(entities))},
    Kind = one_of(holt_sim:setting(load)),
    at(0, Node, fun() -> act(Kind, Node, Entity) end).

act(casts, Node, Entity) ->
    [cast(Node, user, Entity, holt_sim_handler:new_message()) || _ <- lists:seq(1, between(1, 4))];
act(info, _Node, Entity) ->
    Request = #request{operation = {info, holt_sim_handler:new_message()}},
    holt_sim_entity:post(holt_sim_entity:place(Entity), {request, Request});
act(Operation, Node, Entity) when Operation =:= stop; Operation =:= delete ->
    Request = #request{operation = Operation, class = call},
    (Operation =:= stop orelse holt_sim:setting(deletes)) andalso
        call(Node, Entity, Request, fun(_) -> ok end);
act(Kind, Node, Entity) ->
    {Id, _} = Message = holt_sim_handler:new_message(),
    Ticket = hd([{unix_ms(Node) + ?CALL_MS, Id} || Kind =:= retry] ++ [none]),
    Request = #request{
        operation = {call, Message},
        origin = call,
        class = call,
        ticket = Ticket,
        confirm = Kind =:= confirm
    },
    holt_sim_check:called(Id, Ticket),
    call(Node, Entity, Request, fun(Result) -> holt_sim_check:answered(Id, Result) end).

%% The operator has seen a cast or an alarm fail.  The request may come long after that.
repair(Entity, Item) ->
    Action = one_of([retry, discard, discard]),
    Ask = fun() ->
        Request = #request{operation = {repair, Action, Item}, class = call},
        Then = fun(Result) -> holt_sim_check:repaired(Action, Item, Result) end,
        call(one_of(holt_sim:nodes()), Entity, Request, Then)
    end,
    holt_sim:setting(operator) andalso at(one_of([0, 5, 300, 10000]), world, Ask).

unix_ms(Node) ->
    (holt_sim:clocks(Node))#now.unix_ms.

%%--------------------------------------------------------------------
%% Calls

%% Calls `Then' with `{ok, Reply}', `{refused, Why}' or `{unknown, Why}'.
call(Node, Entity, #request{origin = Origin} = Request, Then) ->
    Ms = hd([?KEEP_MS || Origin =:= cast] ++ [?CALL_MS]),
    IsUsers = Request#request.class =:= call,
    IsUsers andalso count(Node, 1),
    Finish = fun(Result) -> IsUsers andalso count(Node, -1), Then(Result) end,
    Deadline = holt_sim:now() + Ms,
    Call = #call{node = Node, entity = Entity, request = Request, then = Finish},
    IsUnsure = Origin =:= cast andalso Request#request.confirm,
    attempt(Call#call{deadline = Deadline, is_unsure = IsUnsure}).

count(Node, Step) ->
    update({open, Node}, 0, fun(Count) -> Count + Step end).

open_requests() ->
    lists:sum([fetch({open, Node}, 0) || Node <- holt_sim:nodes()]).

attempt(#call{deadline = Deadline} = Call) ->
    case Deadline - holt_sim:now() of
        Ms when Ms > 0 -> send(Ms, Call);
        _ -> give_up(timeout, Call)
    end.

%% A cast waits in a mailbox as long as its entity lives.
send(Left, #call{node = Node, entity = Entity, request = Request} = Call) ->
    #request{origin = Origin} = Request,
    Ms = hd([?NEVER_MS || Origin =:= cast orelse Origin =:= stored_cast] ++ [Left]),
    {Copy, Ref} = {holt_sim_entity:place(Entity), holt_sim:id()},
    put({pending, Ref}, {Copy, Call}),
    update({callers, Copy}, [], fun(Refs) -> [Ref | Refs] end),
    Sent = Request#request{
        from = {Node, Ref},
        ms = Ms,
        deadline = holt_sim:now() + Ms,
        confirm = Request#request.confirm orelse (Origin =:= cast andalso Call#call.is_unsure)
    },
    Deliver = fun() -> holt_sim_entity:post(Copy, {request, Sent}) end,
    case holt_sim:is_troubled(messages) of
        true ->
            at(holt_sim:delay(), world, Deliver),
            at(between(1, 3000), world, fun() -> settle(Ref, {down, nodedown}) end);
        false ->
            at(between(0, 2), world, Deliver)
    end,
    Ms < ?NEVER_MS andalso at(Ms, Node, fun() -> settle(Ref, {down, timeout}) end),
    watch(Ref, Copy).

%% A caller stops waiting for a node that is silent.
watch(Ref, Copy) ->
    at(3000, world, fun() ->
        case {get({pending, Ref}), holt_sim:is_frozen(holt_sim_entity:node_of(Copy))} of
            {undefined, _} -> ok;
            {_, true} -> settle(Ref, {down, nodedown});
            {_, false} -> watch(Ref, Copy)
        end
    end).

reply({_Node, Ref}, Reply) ->
    case holt_sim:is_troubled(messages) of
        true -> settle(Ref, {down, nodedown});
        false -> settle(Ref, Reply)
    end.

down(Copy, Reason) ->
    [settle(Ref, {down, Reason}) || Ref <- fetch({callers, Copy}, [])].

settle(Ref, Outcome) ->
    case erase({pending, Ref}) of
        {Copy, #call{node = Node} = Call} ->
            at(between(0, 2), Node, fun() -> judge(Outcome, Copy, Call) end);
        undefined ->
            ok
    end.

judge({ok, Reply, Copy}, Copy, #call{request = #request{ticket = Ticket}, then = Then} = Call) ->
    IsKept = Ticket =:= none orelse Call#call.is_unsure,
    IsKept orelse holt_sim_entity:post(Copy, {received, Ticket}),
    Then({ok, Reply});
judge({error, Again}, _Copy, Call) when Again =:= expired; Again =:= delayed ->
    pause(Call);
judge({error, overloaded}, _Copy, #call{is_unsure = true} = Call) ->
    pause(Call);
judge({error, {outcome_unknown, Why}}, _Copy, Call) ->
    failed(Why, Why =/= reply_lost andalso Why =/= clock_skew, Call#call{is_unsure = true});
judge({error, {store_error, _} = Why}, _Copy, Call) ->
    failed(Why, true, Call);
judge({error, Why}, _Copy, Call) ->
    failed(Why, Why =:= fenced, Call);
judge({down, Reason}, _Copy, Call) when Reason =:= shutdown; element(1, Reason) =:= shutdown ->
    attempt(Call);
judge({down, Why}, _Copy, Call) ->
    failed(Why, true, Call#call{is_unsure = true}).

failed(_Why, true, #call{request = #request{ticket = {_, _}}} = Call) -> pause(Call);
failed(Why, _IsTransient, Call) -> give_up(Why, Call).

pause(#call{node = Node, pause_ms = Ms} = Call) ->
    at(between(Ms div 2, Ms), Node, fun() -> attempt(Call#call{pause_ms = min(2 * Ms, 2000)}) end).

give_up(Why, #call{is_unsure = true, then = Then}) -> Then({unknown, Why});
give_up(Why, #call{then = Then}) -> Then({refused, Why}).

%%--------------------------------------------------------------------
%% Ordinary casts

cast(Node, Sender, Entity, Message) ->
    count(Node, 1),
    case get({queue, Node, Entity}) of
        undefined ->
            put({queue, Node, Entity}, [{Sender, Message}]),
            First = holt_cast_ticket:first(holt_sim:id()),
            at(0, Node, fun() -> next_batch(Node, Entity, First) end);
        Queue ->
            put({queue, Node, Entity}, Queue ++ [{Sender, Message}])
    end.

has_queued(Node, Sender, Entity) ->
    lists:keymember(Sender, 1, fetch({queue, Node, Entity}, [])).

next_batch(Node, Entity, Position) ->
    case get({queue, Node, Entity}) of
        [] ->
            erase({queue, Node, Entity});
        Queue ->
            Ticket = holt_cast_ticket:new(unix_ms(Node) + ?KEEP_MS, Position),
            Casts = {casts, [Message || {_, Message} <- Queue]},
            send_batch(Node, Entity, #request{operation = Casts, origin = cast, ticket = Ticket})
    end.

send_batch(Node, Entity, #request{operation = {casts, Messages}, ticket = Ticket} = Request) ->
    Drop = fun(Count) ->
        count(Node, -Count),
        update({queue, Node, Entity}, [], fun(Queue) -> lists:nthtail(Count, Queue) end),
        next_batch(Node, Entity, holt_cast_ticket:position(Count, Ticket))
    end,
    call(Node, Entity, Request, fun
        ({ok, Count}) ->
            [holt_sim_check:answered(Id, {ok, cast}) || {Id, _} <- lists:sublist(Messages, Count)],
            Drop(Count);
        ({_, Why}) when Why =:= reply_lost; Why =:= clock_skew ->
            Drop(length(Messages));
        ({Outcome, _Outage}) ->
            send_batch(Node, Entity, Request#request{confirm = Outcome =:= unknown})
    end).

node_lost(Node) ->
    erase({open, Node}).

%%--------------------------------------------------------------------
%% Polls

start_poller(Node) ->
    at(between(1, ?POLL_MS), Node, fun() -> poll(Node) end).

poll(Node) ->
    Now = unix_ms(Node),
    Nodes = [Awake || Awake <- holt_sim:nodes(), not holt_sim:is_frozen(Awake)],
    [
        call(Node, Entity, #request{operation = wake}, fun(_) -> ok end)
     || {Key, {_, _, Due}} <- lists:sort(maps:to_list(holt_sim_store:rows())),
        Due =/= none andalso Due =< Now,
        {ok, Entity} <- [holt_entity_key:decode(Key)],
        lists:nth(1 + Entity rem length(Nodes), Nodes) =:= Node
    ],
    at(?POLL_MS, Node, fun() -> poll(Node) end).
