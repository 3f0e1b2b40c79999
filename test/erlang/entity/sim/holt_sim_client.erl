%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's callers, its operator and the network, in the place of holt_call.
%% holt_entity_retry decides what becomes of a failed attempt.
-module(holt_sim_client).

-export([act/0, call/4, offer/5, repair/2]).
-export([reply/2, down/2, frozen/1, open_requests/1, node_name/1]).

-import(holt_sim, [at/3, between/2, fetch/2, one_of/1, update/3]).

-include("holt_sim.hrl").

-define(CALL_MS, 5000).
-define(NEVER_MS, (1 bsl 32)).
%% More than the messages of one entity could cause, if each of them stopped it.
-define(RESENDS_MAX, 200).

-record(call, {
    node,
    entity,
    request,
    then,
    deadline,
    history = holt_entity_retry:new(),
    pause_ms = 4,
    %% The attempts that have followed another without a pause.
    resends = 0,
    sent_ms,
    has_seen_life = false
}).

%%--------------------------------------------------------------------
%% Load

act() ->
    {Node, Entity} = {one_of(holt_sim:nodes()), between(1, holt_sim:setting(entities))},
    Kind = one_of(holt_sim:setting(load)),
    at(0, Node, fun() -> act(Kind, Node, Entity) end).

act(casts, Node, Entity) ->
    Senders = [{user, Node, between(1, 3)} || _ <- lists:seq(1, between(1, 4))],
    [holt_sim_queue:cast(Node, From, Entity, holt_sim_handler:new_message()) || From <- Senders];
act(other_job, Node, _Entity) ->
    holt_sim_places:occupy(Node);
act(info, _Node, Entity) ->
    Request = #request{operation = {info, holt_sim_handler:new_message()}},
    holt_sim_entity:post(holt_sim_entity:place(Entity), {request, Request});
act(other, Node, Entity) ->
    Deletes = [one_of([delete, erase]) || holt_sim:setting(deletes)],
    act(one_of([stop, fire_alarm, by_pid, rewrite | Deletes]), Node, Entity);
%% The migration changes nothing, so the rules notice if it overwrites a later state.
act(rewrite, Node, Entity) ->
    #state{value = Value} = holt_sim_states:stored(Entity),
    Read = {map_get(version, holt_sim:setting(config)), holt_sim_handler:dump(Value)},
    Rewrite = #{from => Read, to => Read, fields => holt_sim_handler:fields(Value)},
    Ask = fun() -> call(Node, Entity, #request{operation = {rewrite, Rewrite}}, fun ignore/1) end,
    at(one_of([0, 5, 300, 3000]), Node, Ask);
act(erase, Node, Entity) ->
    holt_sim_erasure:start(Node, Entity);
act(by_pid, Node, Entity) ->
    Message = holt_sim_handler:new_message(),
    Request = #request{operation = {call, Message}, class = call, from = {Node, holt_sim:id()}},
    holt_sim_entity:post(holt_sim_entity:place(Entity), {request, Request});
act(fire_alarm, Node, Entity) ->
    Operation = {fire_alarm, one_of(holt_sim_handler:alarm_keys())},
    call(Node, Entity, #request{operation = Operation, origin = call, class = call}, fun ignore/1);
act(Operation, Node, Entity) when Operation =:= stop; Operation =:= delete ->
    call(Node, Entity, #request{operation = Operation, class = call}, fun ignore/1);
act(Kind, Node, Entity) ->
    {Id, _} = Message = holt_sim_handler:new_message(),
    IsRetried = Kind =:= retry orelse (Kind =:= confirm andalso holt_sim:chance(30)),
    Ms = hd([one_of(holt_sim:setting(retry_ms)) || IsRetried] ++ [?CALL_MS]),
    IsRetried andalso put({ticket, Id}, {unix_ms(Node) + Ms, Id}),
    Request = #request{
        operation = {call, Message},
        origin = call,
        class = call,
        ticket = fetch({ticket, Id}, none),
        ms = Ms,
        confirm = Kind =:= confirm
    },
    IsRetried andalso put({retried_until_ms, Id}, holt_sim:now() + Ms),
    call(Node, Entity, Request, fun(Result) -> holt_sim_replies:returned(Id, Result) end).

ignore(_Result) ->
    ok.

%% The operator has seen a cast or an alarm fail.  The request may come long after that.
repair(Entity, Item) ->
    Action = one_of([retry, discard, discard]),
    Ask = fun() ->
        Request = #request{operation = {repair, Action, Item}, class = call},
        call(one_of(holt_sim:nodes()), Entity, Request, fun ignore/1)
    end,
    is_repaired(holt_sim:setting(operator), Item) andalso
        at(one_of([0, 5, 300, 10000]), world, Ask).

%% A patient operator waits until nothing is left but the casts that a failing one holds up.  In a
%% small row those may be any, and their streams may fill an inbox.  The rules no longer wait for
%% the casts of an erasure, which may have failed.
is_repaired(patient, {cast, Stream, _}) ->
    #{row_bytes_max := RowMax, state_bytes_max := Max} = holt_sim:setting(config),
    RowMax < 1000000 orelse Max < 2000 orelse get({is_given_up, Stream}) =:= true orelse
        (holt_sim_queue:are_all_held() andalso holt_sim_casts:are_all_held());
is_repaired(Operator, _Item) ->
    Operator =/= none.

unix_ms(Node) ->
    (holt_sim:clocks(Node))#now.unix_ms.

%%--------------------------------------------------------------------
%% Calls

%% Calls `Then' with `{ok, Reply}' or `{exit, Why}'.
call(Node, Entity, Request, Then) ->
    start(#call{node = Node, entity = Entity, request = Request, then = Then}).

%% Also calls it with `no_room' or `alive', as holt_call:offer/3 does.
offer(Node, Entity, Request, IsRepeat, Then) ->
    History = holt_entity_retry:new(IsRepeat),
    start(#call{node = Node, entity = Entity, request = Request, then = Then, history = History}).

start(#call{node = Node, request = #request{origin = Origin} = Request, then = Then} = Call) ->
    Own = [Given || Given <- [Request#request.ms], Given =/= plain],
    Ms = hd([holt_cast_delivery:courier_ms() || Origin =:= cast] ++ Own ++ [?CALL_MS]),
    IsUsers = Request#request.class =:= call,
    IsUsers andalso count(Node, 1),
    Finish = fun(Result) -> IsUsers andalso count(Node, -1), Then(Result) end,
    attempt(Call#call{then = Finish, deadline = holt_sim:now() + Ms}).

count(Node, Step) ->
    update({requests, Node}, 0, fun(Count) -> Count + Step end).

open_requests(Node) ->
    fetch({requests, Node}, 0).

attempt(#call{deadline = Deadline, then = Then} = Call) ->
    case Deadline - holt_sim:now() of
        Ms when Ms > 0 -> send(Ms, Call);
        _ -> Then(late(Call))
    end.

late(#call{request = #request{origin = Origin}, history = History} = Call) ->
    case {Call#call.has_seen_life, Origin} of
        {true, cast} -> {alive, holt_entity_retry:give_up(History)};
        {true, stored_cast} -> {ok, again};
        _ -> holt_entity_retry:give_up(History)
    end.

%% An entity tells the nodes of ordinary casts apart by their couriers' pids.
caller(Node, cast) ->
    <<131, Name/binary>> = term_to_binary(node_name(Node)),
    binary_to_term(<<131, 88, Name/binary, 0:64, 1:32>>);
caller(Node, _Origin) ->
    Node.

node_name(Node) ->
    list_to_atom(integer_to_list(Node rem 1000) ++ "@sim").

%% A cast waits in a mailbox as long as its entity lives.
send(Left, #call{node = Node, entity = Entity, request = Request} = Call) ->
    #request{origin = Origin} = Request,
    Ms = hd([?NEVER_MS || Origin =:= cast orelse Origin =:= stored_cast] ++ [Left]),
    {Copy, Ref} = {holt_sim_entity:place(Entity), holt_sim:id()},
    put({pending, Ref}, {Copy, Call#call{sent_ms = holt_sim:now()}}),
    update({callers, Copy}, [], fun(Refs) -> [Ref | Refs] end),
    Sent = Request#request{
        from = {caller(Node, Origin), Ref},
        ms = Ms,
        deadline = holt_sim:now() + Ms,
        is_repeat = Origin =:= call andalso Request#request.ticket =/= none andalso is_repeat(Call),
        confirm = Request#request.confirm orelse (Origin =:= cast andalso is_unsure(Call))
    },
    Deliver = fun() -> holt_sim_entity:post(Copy, {request, Sent}) end,
    case holt_sim:is_troubled(messages) of
        true ->
            at(holt_sim:delay(), world, Deliver),
            Drop = fun() -> settle(Ref, {exit, nodedown}) end,
            holt_sim:chance(holt_sim:setting(drops)) andalso
                at(one_of([5, 300, 3000]), world, Drop);
        false ->
            at(between(0, 2), world, Deliver)
    end,
    Ms < ?NEVER_MS andalso at(Ms, Node, fun() -> settle(Ref, {exit, timeout}) end),
    holt_sim:is_frozen(holt_sim_entity:node_of(Copy)) andalso watch(Ref, Copy).

frozen(Node) ->
    [watch(Ref, Copy) || Copy <- holt_sim_entity:on(Node), Ref <- fetch({callers, Copy}, [])].

%% A caller stops waiting for a node that is silent.
watch(Ref, Copy) ->
    at(between(1, 3000), world, fun() ->
        holt_sim:is_frozen(holt_sim_entity:node_of(Copy)) andalso settle(Ref, {exit, nodedown})
    end).

reply({_Node, Ref} = From, Reply) ->
    holt_sim_replies:sent(From, Reply),
    case holt_sim:is_troubled(messages) of
        true -> settle(Ref, {exit, nodedown});
        false -> settle(Ref, Reply)
    end.

down(Copy, Reason) ->
    [settle(Ref, {exit, Reason}) || Ref <- fetch({callers, Copy}, [])].

settle(Ref, Outcome) ->
    case erase({pending, Ref}) of
        {Copy, #call{node = Node} = Call} ->
            at(between(0, 2), Node, fun() -> judge(Outcome, Copy, Call) end);
        undefined ->
            ok
    end.

judge({ok, Reply, Copy}, Copy, #call{request = #request{ticket = Ticket}, then = Then} = Call) ->
    Ticket =:= none orelse is_unsure(Call) orelse holt_sim_entity:post(Copy, {received, Ticket}),
    Then({ok, Reply});
judge(Failure, Copy, #call{request = Request, history = Before, then = Then} = Sent) ->
    Ms = holt_sim:now() - Sent#call.sent_ms,
    holt_sim_waiting:attempt_failed(Request, Failure, Ms),
    IsAlive = holt_cast_delivery:is_sign_of_life(outcome(Failure), Ms),
    Call = Sent#call{has_seen_life = Sent#call.has_seen_life orelse IsAlive},
    #request{operation = Operation, ticket = Ticket} = Request,
    case is_amended(Failure, Copy, Request) orelse
        holt_entity_retry:judge(Failure, Operation, Ticket, Before)
    of
        true -> Then({amended, element(2, Operation)});
        {done, Result} -> Then(Result);
        {pause, History} -> pause(Call#call{history = History});
        {not_started, History} -> pause(Call#call{history = History});
        {_AtOnce, History} -> resend(Failure, Call#call{history = History})
    end.

resend(Failure, #call{resends = Count} = Call) ->
    ?ENSURE(Count < ?RESENDS_MAX, {resent_without_pause, Failure}),
    attempt(Call#call{resends = Count + 1}).

%% Half of the kills end the courier, as one for the heap limit does.  The messages get no mark, so
%% the rules still expect each of them once.
is_amended(Failure, Copy, #request{origin = Origin}) ->
    Failure =:= {exit, killed} andalso Origin =:= cast andalso erlang:phash2(Copy, 2) =:= 0.

outcome({error, _} = Refusal) -> {ok, Refusal};
outcome(Exit) -> Exit.

is_repeat(#call{history = History}) ->
    holt_entity_retry:is_repeat(History).

is_unsure(#call{history = History}) ->
    holt_entity_retry:is_unsure(History).

pause(#call{node = Node, pause_ms = Ms, history = History, then = Then} = Call) ->
    Again = fun() -> attempt(Call#call{pause_ms = min(2 * Ms, 2000), resends = 0}) end,
    case (Call#call.request)#request.origin =:= cast andalso holt_entity_retry:give_up(History) of
        {exit, overloaded} -> Then(no_room);
        _ -> at(between(Ms div 2, Ms), Node, Again)
    end.
