%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes one request of a trip ({@link holt_relay_trip}).
%%
%% A message that has to wait does so here, and not in {@link holt_outbox}, unless it is for an
%% entity.  So a stopping node can refuse it, and the daemon repeats it in its place in the order.
-module(holt_relay_request).

-export([try_send/2, send/3, await_queue/2, call/4, await_start/2, abandon/2, crashed/2]).

-export_type([request/0, sent/0]).

%% `IsKnown' says that the daemon has the key.  The timeout is what was left when the daemon sent
%% the request.  If the instance is the empty atom, the key of a message is a pid of this node.
-type request() ::
    {holt_relay_target:form(), Tag :: term(), Instance :: atom(), Key :: term(), Message :: term(),
        {IsKnown :: boolean(), holt_remote:timeout_ms()}}
    | {entity, Tag :: term(), Type :: atom(), Id :: term(), holt_relay_entity:operation(),
        holt_relay_entity:options()}.
%% `kept': it has been lent to a process whose start has then succeeded ({@link holt_loan}).
-type sent() ::
    {sent, holt_target:target()}
    | {kept, Borrower :: pid(), holt_target:target()}
    | delivered
    | dropped
    | not_ready.

%%--------------------------------------------------------------------
%% Messages

%% @doc Sends a message if its target needs no waiting for.
-spec try_send(request(), Program :: pid()) -> sent() | wait.
try_send({_Form, _, '', Pid, Message, _}, _Program) when node(Pid) =:= node() ->
    Pid ! Message,
    delivered;
try_send({Form, _, Instance, Key, Message, _}, Program) ->
    Entity = {holt_target_entity, {Instance, Key}},
    case {holt_relay_target:is_entity_type(Instance), Form} of
        {true, cast} ->
            case holt_relay_target:has_late_casts(Entity, Program) of
                true -> wait;
                false -> cast_to_entity(Instance, Key, Message, Program)
            end;
        {true, send} ->
            case holt_backlog:standing(Entity, Program) of
                behind -> wait;
                _Clear -> try_once(by_name(Instance, Key), Message, Program)
            end;
        {false, _} ->
            try_once(by_name(Instance, Key), Message, Program)
    end.

-spec try_once(holt_target:target(), Message :: term(), Program :: pid()) -> sent() | wait.
try_once(Target, Message, Program) ->
    case holt_call:try_once(Target, holt_target_process:cast_request([Message], direct), Program) of
        sent -> {sent, Target};
        _NotNow -> wait
    end.

-spec cast_to_entity(Type :: atom(), Id :: term(), {'$gen_cast', term()}, pid()) -> sent().
cast_to_entity(Type, Id, {'$gen_cast', Request}, Program) ->
    Target = {holt_target_entity, {Type, Id}},
    case holt_relay_entity:check(Type, Id) of
        ok ->
            _ = holt_outbox:send(Target, Request, Program),
            {sent, Target};
        bad_id ->
            dropped;
        _Stopped ->
            not_ready
    end.

%% @doc Sends a message, and waits for its target if necessary.
-spec send(request(), Program :: pid(), ReceivedMs :: integer()) -> sent().
send({Form, _, Instance, Key, Message, {IsKnown, Ms}}, Program, ReceivedMs) ->
    %% A plain message to an entity does not join the queue of its casts.
    case Form of
        send -> ok = await_queue({holt_target_entity, {Instance, Key}}, Program);
        cast -> ok
    end,
    case holt_relay_target:find(Form, Instance, Key) of
        not_ready ->
            not_ready;
        none ->
            case holt_relay_target:missing(Instance, IsKnown) of
                %% This counts the message as one to an unknown name.
                not_found -> deliver(by_name(Instance, Key), Message, Program, 0);
                not_ready -> not_ready
            end;
        {holt_target_entity, _} = Entity ->
            ok = holt_relay_target:await_casts(Entity, Program),
            cast_to_entity(Instance, Key, Message, Program);
        Target ->
            deliver(Target, Message, Program, holt_deadline:left(ReceivedMs + Ms))
    end.

%% @doc Waits until no cast of a program to this target is left in {@link holt_outbox}.
-spec await_queue(holt_target:target(), Program :: pid()) -> ok.
await_queue(Target, Program) ->
    Try = fun() ->
        case holt_backlog:standing(Target, Program) of
            behind -> again;
            _Clear -> ok
        end
    end,
    Never = holt_deadline:new(holt_deadline:timeout_ms(infinity)),
    holt_wait:until([holt_backlog:topic(Target, Program)], Try, Never, ok).

%% The address of whichever process has the name now.
-spec by_name(Instance :: atom(), Key :: term()) -> holt_target:target().
by_name(Instance, Key) ->
    {holt_target_process, {named, holt_parts:supervisor(Instance), Instance, Key}}.

-spec deliver(holt_target:target(), Message :: term(), pid(), holt_remote:timeout_ms()) -> sent().
deliver({Kind, Address} = Target, Message, Program, Ms) ->
    case holt_call:offer(Target, Kind:cast_request([Message], none), Ms, Program) of
        {ok, {kept, Borrower}} ->
            {kept, Borrower, Target};
        {ok, _Count} ->
            {sent, Target};
        {exit, Why} when Why =/= noproc ->
            ok = Kind:dropped(Address, 1, Why),
            dropped;
        _StoppingOrBusy ->
            not_ready
    end.

%%--------------------------------------------------------------------
%% Calls

%% @doc Makes a call in the calling process.  `OnQueued' is called once the request is in the
%% mailbox of a process, and will not be sent again.
-spec call(request(), Program :: pid(), ReceivedMs :: integer(), OnQueued :: fun(() -> term())) ->
    holt_relay_target:result().
call(Request, Program, ReceivedMs, OnQueued) ->
    case holt_relay_target:is_stale(Program) orelse run(Request, Program, ReceivedMs, OnQueued) of
        true ->
            not_ready;
        timeout ->
            ok = abandon(Request, self()),
            timeout;
        Result ->
            Result
    end.

-spec run(request(), pid(), integer(), fun(() -> term())) -> holt_relay_target:result().
run({entity, _, Type, Id, Operation, Options}, Program, _ReceivedMs, _OnQueued) ->
    case holt_relay_entity:check(Type, Id) of
        ok -> holt_relay_entity:request(Type, Id, Operation, Options, Program);
        Refusal -> Refusal
    end;
run({Form, _, Instance, Key, Message, {IsKnown, Ms}}, Program, ReceivedMs, OnQueued) ->
    Deadline = ReceivedMs + Ms,
    case prepare(Form, holt_relay_target:find(Form, Instance, Key), Deadline, OnQueued) of
        not_ready -> not_ready;
        none -> holt_relay_target:missing(Instance, IsKnown);
        down -> not_found;
        Target -> holt_relay_target:call(Target, Program, Message, left(Deadline, Ms))
    end.

%% @doc Returns `down' if a call that its program waits for would fail at once.
-spec await_start(request(), ReceivedMs :: integer()) -> ok | down.
await_start({call, _, Instance, Key, _, {_, Ms}}, ReceivedMs) ->
    case holt_relay_target:find(call, Instance, Key) of
        {_, _} = Target -> holt_relay_target:await_start(Target, ReceivedMs + Ms);
        _NoTarget -> ok
    end.

-spec left(holt_deadline:deadline(), holt_remote:timeout_ms()) -> holt_remote:timeout_ms().
left(Deadline, Ms) ->
    case holt_deadline:timeout_ms(infinity) of
        Ms -> Ms;
        _ -> holt_deadline:left(Deadline)
    end.

%% An entity may turn a call back from its mailbox, so the next request waits for the reply.
-spec prepare(call | async, Found, holt_deadline:deadline(), fun(() -> term())) -> Found | down when
    Found :: holt_target:target() | none | not_ready.
prepare(call, {_, _} = Target, Deadline, _OnQueued) ->
    case holt_relay_target:await_start(Target, Deadline) of
        ok -> Target;
        down -> down
    end;
prepare(async, {Kind, _} = Target, _Deadline, OnQueued) when Kind =/= holt_target_entity ->
    ok = holt_exchange:on_sent(fun(Pid) -> if_alive(Pid, OnQueued) end),
    Target;
prepare(_Form, Found, _Deadline, _OnQueued) ->
    Found.

%% The question follows the request, so a process that is still alive has the request.  After any
%% other answer the request may go to a successor.
-spec if_alive(pid(), fun(() -> term())) -> term().
if_alive(Pid, Fun) ->
    case is_alive(Pid) of
        true -> Fun();
        false -> ok
    end.

-spec is_alive(pid()) -> boolean().
is_alive(Pid) when node(Pid) =:= node() ->
    is_process_alive(Pid);
is_alive(Pid) ->
    try
        holt_remote:rpc(node(Pid), erlang, is_process_alive, [Pid], holt_heartbeat:late_ms())
    catch
        exit:_NoAnswer -> false
    end.

%% @doc Has an entity skip the call that this process has made.
-spec abandon(request(), Caller :: pid()) -> ok.
abandon({_, _, Instance, Key, _, _}, Caller) ->
    case holt_relay_target:is_entity_type(Instance) of
        true -> holt_relay_target:abandon({holt_target_entity, {Instance, Key}}, Caller);
        false -> ok
    end.

%% @doc Returns the result of a call whose process has crashed.  That happens if holt stops on this
%% node, which says nothing about an entity.
-spec crashed(request(), Reason :: term()) -> holt_relay_target:result().
crashed({entity, _, _, _, _, _}, _Reason) -> lost;
crashed(_Request, Reason) -> {exited, Reason}.
