%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The process of an entity.  It loads on the first request and runs the user's callbacks.  A
%% reply leaves when the state that its call has seen is stored.
%%
%% Every request that it has begun to handle is answered before it exits, if only with an error, and
%% it always exits with `shutdown' or `{shutdown, _}'.  A caller that sees such an exit knows that
%% its request was never handled, and sends it again.
-module(holt_entity_server).

-behaviour(gen_server).

-export([start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, handle_continue/2, terminate/2]).
-export([format_status/1]).

-include("holt_entity_data.hrl").

-dialyzer({no_improper_lists, handle_info/2}).

%% A copy that was fenced keeps its name for up to this time.  The two sides of a netsplit then
%% take turns, and each gets work done.
-define(FENCED_MS, 100).
%% The caller that has started an entity gets at least this time for its request.
-define(FIRST_MS, 1000).

-type operation() :: holt_entity_prepare:operation().
-type result() ::
    {noreply, #data{}}
    | {noreply, #data{}, hibernate | {continue, term()}}
    | {stop, term(), #data{}}.

%% @doc Starts an entity for a caller.  In a move or failover the child has a record already; then
%% it is not started, and stays passive until its next request.
-spec start_link(module(), Id :: term()) -> gen_server:start_ret().
start_link(Name, Id) ->
    #{supervisor := Sup} = Config = holt_entity_config:find(Name),
    case holt_nif:child_get(Sup, Id) of
        {here, _, _, _, _, _, _} -> ignore;
        _ -> gen_server:start_link(?MODULE, {Config, Id}, [])
    end.

%% @private
-spec init({holt_entity_config:config(), term()}) -> {ok, #data{}}.
init({#{name := Name, idle_ms := Ms} = Config, Id}) ->
    _ = process_flag(trap_exit, true),
    ok = holt_entity_identity:assume(Name, Id),
    Data = #data{
        config = Config,
        id = Id,
        alias = alias(),
        saves = holt_entity_saves:new(Config, Id),
        mailbox = holt_entity_mailbox:new(),
        used_ms = holt_deadline:new(0)
    },
    {ok, holt_entity_timers:start(idle, max(Ms, ?FIRST_MS), Data)}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> result().
handle_call(Message, From, Data) ->
    case holt_entity_request:parse(Message, From) of
        {{stream, _}, _} = Delivery -> {noreply, holt_entity_deliveries:add(Delivery, Data)};
        {Operation, Request} -> serve(Operation, Request, Data)
    end.

%% @private
-spec handle_cast(term(), #data{}) -> result().
handle_cast({holt_entity, received, Ticket}, #data{state = State} = Data) when State =/= none ->
    {noreply, Data#data{state = holt_entity_state:forget(Ticket, State)}};
handle_cast(Message, Data) ->
    serve({cast, Message}, #request{}, Data).

%% @private
-spec handle_continue(term(), #data{}) -> result().
handle_continue(Term, Data) ->
    run(handle_continue, [Term], #request{}, Data).

%% @private
-spec handle_info(term(), #data{}) -> result().
handle_info({holt_writer, _, _, _} = Acknowledgement, Data) ->
    acknowledged(Acknowledgement, Data);
handle_info({holt_writer, _, process, _, _}, _Data) ->
    holt_entity_saves:exit_without_writer();
handle_info(holt_entity_deliveries, Data) ->
    deliver(holt_entity_deliveries:new_turn(), Data);
handle_info({holt_entity_courier, Receiver}, #data{timers = Timers} = Data) ->
    case is_map_key(idle, Timers) of
        true -> {noreply, holt_entity_upkeep:rested(Receiver, Data)};
        false -> {noreply, holt_entity_timers:arm_idle(holt_entity_upkeep:rested(Receiver, Data))}
    end;
handle_info({holt_entity_couriers, _, process, _, Reason}, Data) ->
    fail({crashed, {courier, Reason}}, #request{}, Data);
handle_info({holt_entity_sandbox, _, process, _, _}, Data) ->
    {stop, {shutdown, sandbox_closed}, Data};
handle_info({[[alias | Alias] | Tag], Reply}, #data{alias = Alias, deferred = Deferred} = Data) ->
    case maps:take(Tag, Deferred) of
        {{Request, _}, Rest} -> answer_late(Request, Reply, Data#data{deferred = Rest});
        error -> {noreply, Data}
    end;
handle_info({timeout, _, {holt_entity_timers, _}} = Timeout, Data) ->
    case holt_entity_timers:take(Timeout, Data) of
        {Kind, Next} -> expired(Kind, Next);
        cancelled -> {noreply, Data}
    end;
handle_info({holt_entity_lru, Place}, #data{place = Place} = Data) ->
    {stop, {shutdown, max_active}, Data};
handle_info({holt_entity_lru, _UsedSince}, Data) ->
    {noreply, Data};
handle_info({'EXIT', _, normal}, Data) ->
    {noreply, Data};
handle_info({'EXIT', _, Reason}, Data) ->
    stop(Reason, Data);
handle_info(Message, #data{config = #{name := Module}} = Data) ->
    case erlang:function_exported(Module, handle_info, 2) of
        true -> handle({info, Message}, #request{}, Data);
        false -> {noreply, Data}
    end.

%% @private
-spec terminate(term(), #data{}) -> ok.
terminate(Reason, #data{config = #{store := Store} = Config, deferred = Deferred} = Data) ->
    Stopped = {outcome_unknown, stopped},
    _ = [holt_entity_request:refuse(Request, Stopped) || {Request, _} <- maps:values(Deferred)],
    none = holt_entity_lru:remove(Data#data.place, Config),
    Saved = finish_saves(Data),
    ok = call_terminate(Reason, Saved),
    ok = holt_entity_store:release(Store),
    report_passivation(Reason, Saved).

%% @private
%% Shows the state as a gen_server of the entity's module would.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(#{state := #data{config = #{name := Module}, state = State}} = Status) ->
    IsDefined = erlang:function_exported(Module, format_status, 1),
    case {holt_entity_state:is_restored(State), IsDefined} of
        {true, true} -> Module:format_status(Status#{state := holt_entity_state:value(State)});
        {true, false} -> Status#{state := holt_entity_state:value(State)};
        {false, _} -> Status#{state := not_loaded}
    end.

%%--------------------------------------------------------------------
%% Requests

-spec deliver(Turn :: holt_deadline:deadline(), #data{}) -> result().
deliver(Turn, Data) ->
    case holt_entity_deliveries:take(Turn, Data) of
        {{Operation, Request}, Rest} ->
            delivered(serve(Operation, Request, Rest), Turn);
        none ->
            ok = holt_entity_deliveries:end_turn(Data),
            {noreply, Data}
    end.

-spec delivered(result(), Turn :: holt_deadline:deadline()) -> result().
delivered({noreply, Data}, Turn) ->
    deliver(Turn, Data);
delivered({noreply, Data, Then}, _Turn) ->
    ok = holt_entity_deliveries:end_turn(Data),
    {noreply, Data, Then};
delivered({stop, Reason, Data}, _Turn) ->
    ok = holt_entity_deliveries:refuse_all(Data),
    {stop, Reason, Data}.

%% A request that is too late may have been overtaken by changes on another copy of the entity.
-spec serve(operation(), #request{}, #data{}) -> result().
serve(Operation, #request{chain = Chain} = Request, Data) ->
    Now = holt_deadline:new(0),
    case {holt_entity_request:lateness(Request, Now), Chain} of
        {in_time, []} when Operation =:= wake; element(1, Operation) =:= audit ->
            handle(Operation, Request, Data);
        {in_time, []} ->
            handle(Operation, Request, Data#data{used_ms = Now});
        {in_time, _} ->
            ok = holt_entity_chain:enter(Chain, holt_entity_request:sent_ms(Request, Now)),
            Result = handle(Operation, Request, Data#data{used_ms = Now}),
            ok = holt_entity_chain:leave(),
            Result;
        {Late, _} ->
            refuse(Late, Request, Data)
    end.

-spec handle(operation(), #request{}, #data{}) -> result().
handle(stop, Request, Data) ->
    ok = holt_entity_request:reply(Request, self()),
    {stop, {shutdown, stop}, Data};
handle(probe, Request, Data) ->
    ok = holt_entity_request:reply(Request, current),
    {noreply, Data};
handle(Operation, Request, Data) ->
    case holt_entity_prepare:for(Operation, Request, cancel_timeout(Operation, Data)) of
        {ready, Admitted, Ready} ->
            perform(Operation, Admitted, Ready);
        {refused, Why, Next} ->
            refuse(Why, Request, Next);
        {interrupted, Reason, Next} ->
            stop(Reason, Next);
        {not_loaded, Why, Next} ->
            ok = holt_entity_request:refuse_queued(Why),
            fail(Why, Request, Next);
        {failed, Why, Next} ->
            fail(Why, #request{}, Next)
    end.

-spec cancel_timeout(operation(), #data{}) -> #data{}.
cancel_timeout(Operation, Data) when Operation =:= alarm; Operation =:= wake -> Data;
cancel_timeout({audit, _}, Data) -> Data;
cancel_timeout(_Operation, Data) -> holt_entity_timers:cancel(timeout, Data).

-spec perform(operation(), #request{}, #data{}) -> result().
perform(delete, Request, Data) ->
    stepped(holt_entity_step:delete(Request, Data), Request, Data);
perform({audit, Question}, Request, Data) ->
    {noreply, holt_entity_upkeep:audit(Question, Request, Data)};
perform({stream, Delivery}, Request, Data) ->
    cast(holt_entity_casts:run_stream(Delivery, Request, Data));
perform(fire_alarm, Request, #data{state = State} = Data) ->
    case holt_entity_state:alarm(State) of
        none ->
            ok = holt_entity_request:reply(Request, {error, no_alarm}),
            {noreply, Data};
        _Set ->
            ring(Request, Data)
    end;
perform(Operation, #request{ticket = Ticket} = Request, #data{state = State} = Data) ->
    case {holt_entity_state:receipt(Ticket, State), Operation} of
        {new, {call, Message}} ->
            case deferred_tag(Ticket, Data) of
                none -> run(handle_call, [Message], Request, Data);
                Tag -> {noreply, holt_entity_step:defer(Tag, Request, Data)}
            end;
        {new, {cast, Message}} ->
            cast(holt_entity_casts:run([Message], Request, Data));
        {new, {casts, Messages}} ->
            cast(holt_entity_casts:run(Messages, Request, Data));
        {new, {info, Message}} ->
            run(handle_info, [Message], Request, Data);
        {new, WakeOrAlarm} ->
            wake(WakeOrAlarm, Request, Data);
        {Receipt, _} ->
            repeated(Receipt, Request, Data)
    end.

-spec repeated(holt_entity_row:receipt() | expired, #request{}, #data{}) -> result().
repeated({reply, Reply}, Request, Data) ->
    Waiters = holt_entity_request:waiter(Request, Reply, earlier),
    {noreply, holt_entity_commit:touch(holt_entity_upkeep:answer_repeat(Waiters, Request, Data))};
repeated(Receipt, #request{ticket = Ticket} = Request, Data) ->
    case {deferred_tag(Ticket, Data), Receipt} of
        {none, deferred} -> refuse({outcome_unknown, reply_lost}, Request, Data);
        {none, expired} -> refuse({outcome_unknown, clock_skew}, Request, Data);
        {Tag, _} -> {noreply, holt_entity_step:defer(Tag, Request, Data)}
    end.

-spec deferred_tag(holt_entity_row:ticket() | none, #data{}) -> integer() | none.
deferred_tag(none, _Data) ->
    none;
deferred_tag(Ticket, #data{deferred = Deferred}) ->
    case [Tag || {Tag, {#request{ticket = Its}, _}} <- maps:to_list(Deferred), Its =:= Ticket] of
        [Tag] -> Tag;
        [] -> none
    end.

-spec answer_late(#request{}, Reply :: term(), #data{}) -> result().
answer_late(Request, Reply, Data) ->
    case holt_entity_step:answer_late(Request, Reply, Data) of
        {ok, wait, Next} ->
            {noreply, Next};
        {error, Why} ->
            ok = holt_entity_request:refuse(Request, {outcome_unknown, Why}),
            fail(Why, #request{}, Data)
    end.

-spec wake(wake | alarm, #request{}, #data{}) -> result().
wake(Cause, Request, #data{config = #{expire_ms := Ms}, state = State} = Data) ->
    Row = holt_entity_state:row(State),
    IsOver = holt_entity_due:is_expired(Row, Ms) orelse is_left_over(State),
    case {holt_entity_timers:alarm_in(Data), Cause} of
        {0, _} ->
            ring(Request, Data);
        {_Later, alarm} ->
            {noreply, holt_entity_timers:arm_alarm(Data)};
        {_Later, wake} when IsOver, map_size(Data#data.deferred) =:= 0 ->
            perform(delete, Request, Data);
        {_Later, wake} ->
            {noreply, holt_entity_commit:touch(holt_entity_upkeep:wake(Request, Data))}
    end.

%% A dormant entity has been started only for its row.
-spec is_left_over(holt_entity_state:state()) -> boolean().
is_left_over(State) ->
    holt_entity_state:is_needless(State) andalso not holt_entity_state:is_restored(State).

-spec ring(#request{}, #data{}) -> result().
ring(Request, #data{config = #{name := Type} = Config, id = Id, state = State} = Data) ->
    #{alarm := Due, marks := Marks} = holt_entity_state:row(State),
    Source = {Type, holt_entity_key:encode(Id), Due, maps:get(alarm, Marks, none)},
    Cleared = Data#data{state = holt_entity_state:set_alarm(none, State)},
    case holt_entity_step:run(handle_alarm, [], Request#request{source = Source}, Cleared) of
        {ok, Then, Next} ->
            proceed(Then, Next);
        {error, Why} ->
            ok = holt_alarm_backoff:failed(Config, Id, Due, Why),
            fail(Why, Request, Data)
    end.

-spec run(Callback :: atom(), [term()], #request{}, #data{}) -> result().
run(Callback, Arguments, Request, Data) ->
    stepped(holt_entity_step:run(Callback, Arguments, Request, Data), Request, Data).

%% A refused change is dropped.  Stopping would cost the overloaded store a load.
-spec stepped(holt_entity_step:result(), #request{}, Before :: #data{}) -> result().
stepped({ok, Then, Next}, _Request, _Before) ->
    proceed(Then, Next);
stepped({error, overloaded}, Request, Before) ->
    refuse(overloaded, Request, holt_entity_timers:arm_alarm(Before));
stepped({error, Why}, Request, Before) ->
    fail(Why, Request, Before).

-spec cast(holt_entity_casts:result()) -> result().
cast({ok, Then, Next}) -> proceed(Then, Next);
cast({failed, Why, Next}) -> stepped({error, Why}, #request{}, Next).

%% A continuation may rely on the save, and its acknowledgement would end a hibernation.
-spec proceed(holt_entity_step:then(), #data{}) -> result().
proceed(wait, Data) ->
    {noreply, Data};
proceed(Then, Data) ->
    case {holt_entity_prepare:flush(Data), Then} of
        {{ok, Saved}, {send, Casts, Next}} ->
            ok = holt_entity_prepare:send_oversized(Casts, Saved),
            proceed(Next, Saved);
        {{ok, Saved}, {stop, Reason}} -> stop(Reason, Saved);
        {{ok, Saved}, _} -> {noreply, Saved, Then};
        {{failed, Why, Failed}, _} -> fail(Why, #request{}, Failed)
    end.

-spec acknowledged(Message :: tuple(), #data{}) -> result().
acknowledged(Message, #data{saves = Saves} = Data) ->
    case holt_entity_saves:acknowledged(Message, Saves) of
        {ok, Next} -> {noreply, Data#data{saves = Next}};
        {{error, Why}, Failed} -> fail(Why, #request{}, Data#data{saves = Failed})
    end.

-spec refuse(holt_entity:failure() | expired | delayed, #request{}, #data{}) -> result().
refuse(Why, Request, #data{config = #{name := Name}, id = Id} = Data) ->
    ok = holt_entity_request:refuse(Request, Why),
    case Why of
        overloaded -> ok = holt_entity_log:overloaded(Name, Id);
        _ -> ok
    end,
    case Data#data.state of
        none -> {noreply, holt_entity_timers:arm_idle(Data)};
        _ -> {noreply, Data}
    end.

%%--------------------------------------------------------------------
%% Timers

-spec expired(holt_entity_timers:kind(), #data{}) -> result().
expired(alarm, Data) ->
    handle(alarm, #request{}, Data);
expired(timeout, Data) ->
    handle_info(timeout, Data);
expired(deferred, Data) ->
    {noreply, holt_entity_step:watch_deferred(drop_abandoned(Data))};
expired(idle, #data{config = #{idle_ms := Ms}, used_ms = Used, state = State} = Data) ->
    case holt_entity_state:is_restored(State) andalso holt_deadline:left(Used + Ms) of
        Left when Left =:= false; Left =:= 0 -> stop_if_idle(drop_abandoned(Data));
        Left -> {noreply, holt_entity_timers:start(idle, Left, Data)}
    end.

%% The report of a courier starts the timer again.
-spec stop_if_idle(#data{}) -> result().
stop_if_idle(#data{deferred = Deferred} = Data) ->
    IsBusy =
        Deferred =/= #{} orelse holt_entity_mailbox:has_requests() orelse
            holt_entity_audit:is_running(Data) orelse not holt_entity_deliveries:is_empty(Data),
    HasUnsent = lists:any(fun holt_entity_couriers:has_unsent/1, holt_entity_couriers:receivers()),
    case {IsBusy, HasUnsent} of
        {true, _} -> {noreply, holt_entity_timers:arm_idle(Data)};
        {false, true} -> {noreply, Data};
        {false, false} -> {stop, {shutdown, idle}, Data}
    end.

%% An entity that no longer owes a reply can be evicted again.
-spec drop_abandoned(#data{}) -> #data{}.
drop_abandoned(#data{deferred = Deferred} = Data) ->
    case maps:filter(fun(_, Call) -> is_awaited(Call) end, Deferred) of
        Awaited when map_size(Awaited) =:= map_size(Deferred) -> Data;
        Awaited -> holt_entity_commit:touch(Data#data{deferred = Awaited})
    end.

-spec is_awaited({#request{}, holt_deadline:deadline()}) -> boolean().
is_awaited({#request{from = {Pid, _}}, Deadline}) ->
    holt_deadline:left(Deadline) > 0 andalso (node(Pid) =/= node() orelse is_process_alive(Pid)).

%%--------------------------------------------------------------------
%% Stopping

-spec stop(Reason :: term(), #data{}) -> result().
stop(normal, Data) ->
    {stop, {shutdown, normal}, Data};
stop({name_conflict, _, _, _} = Reason, Data) ->
    {stop, {shutdown, Reason}, Data};
stop(Reason, Data) ->
    case holt_error:is_orderly(Reason) of
        true -> {stop, Reason, Data};
        false -> fail({crashed, Reason}, #request{}, Data)
    end.

-spec fail(holt_entity:failure(), #request{}, #data{}) -> result().
fail(Why, Request, #data{config = #{name := Name}, id = Id} = Data) ->
    ok = holt_entity_log:failed(Name, Id, Why),
    ok = holt_entity_request:refuse(Request, Why),
    case Why of
        fenced -> timer:sleep(rand:uniform(?FENCED_MS));
        {outcome_unknown, fenced} -> timer:sleep(rand:uniform(?FENCED_MS));
        _ -> ok
    end,
    {stop, {shutdown, Why}, Data}.

%% The calls that wait for a save are answered before this process exits.
-spec finish_saves(#data{}) -> #data{}.
finish_saves(#data{config = #{name := Name}, id = Id, saves = Saves} = Data) ->
    HadFailed = holt_entity_saves:has_failed(Saves),
    case holt_entity_prepare:flush(tidy(Data)) of
        {ok, Saved} ->
            Saved;
        {failed, _Logged, Failed} when HadFailed ->
            Failed;
        {failed, Why, Failed} ->
            ok = holt_entity_log:failed(Name, Id, Why),
            Failed
    end.

-spec tidy(#data{}) -> #data{}.
tidy(#data{id = Id, state = State, saves = Saves} = Data) ->
    CannotWrite = holt_entity_saves:has_failed(Saves) orelse holt_entity_sandbox:is_closed(Id),
    case State =:= none orelse CannotWrite of
        true -> Data;
        false -> holt_entity_upkeep:before_stop(Data)
    end.

-spec call_terminate(Reason :: term(), #data{}) -> ok.
call_terminate(Reason, #data{config = #{name := Module}, id = Id, state = State} = Data) ->
    IsDefined = erlang:function_exported(Module, terminate, 2),
    case IsDefined andalso holt_entity_state:is_restored(State) of
        true ->
            Value = holt_entity_saves:stored_value(holt_entity_state:value(State), Data#data.saves),
            case holt_entity_callback:call(Module, terminate, [Reason, Value]) of
                {ok, _} -> ok;
                {error, Why} -> holt_entity_log:failed(Module, Id, Why)
            end;
        false ->
            ok
    end.

-spec report_passivation(Reason :: term(), #data{}) -> ok.
report_passivation(Reason, #data{config = #{name := Name}, id = Id, state = State}) ->
    case holt_entity_state:is_restored(State) of
        true -> holt_entity_log:event(Name, Id, passivate, #{count => 1}, #{reason => Reason});
        false -> ok
    end.
