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

-export([start_link/2, current/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, handle_continue/2, terminate/2]).

-include("holt_entity_data.hrl").

-dialyzer({no_improper_lists, handle_info/2}).

-define(SELF, '$holt_entity').
%% A copy that was fenced keeps its name for up to this time.  The two sides of a netsplit then
%% take turns, and each gets work done.
-define(FENCED_MS, 100).
%% A process without a state waits at least so long for a request.
-define(UNUSED_MS, 1000).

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

%% @doc Returns the type and id of the calling entity.
-spec current() -> {module(), Id :: term()} | undefined.
current() ->
    get(?SELF).

%% @private
-spec init({holt_entity_config:config(), term()}) -> {ok, #data{}}.
init({#{name := Name, idle_ms := Ms} = Config, Id}) ->
    _ = process_flag(trap_exit, true),
    _ = put(?SELF, {Name, Id}),
    Data = #data{
        config = Config,
        id = Id,
        alias = alias(),
        saves = holt_entity_saves:new(Config, Id),
        mailbox = holt_entity_mailbox:new(),
        used_ms = holt_deadline:new(0)
    },
    {ok, holt_entity_timers:start(idle, max(Ms, ?UNUSED_MS), Data)}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> result().
handle_call(Message, From, Data) ->
    {Operation, Request} = holt_entity_request:parse(Message, From),
    serve(Operation, Request, Data).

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
    Saved = finish_saves(Reason, Data),
    ok = call_terminate(Reason, Saved),
    ok = holt_entity_store:release(Store),
    report_passivation(Reason, Saved).

%%--------------------------------------------------------------------
%% Requests

%% A request that is too late may have been overtaken by changes on another copy of the entity.
-spec serve(operation(), #request{}, #data{}) -> result().
serve(Operation, #request{chain = Chain} = Request, Data) ->
    Now = holt_deadline:new(0),
    case {holt_entity_request:lateness(Request, Now), Chain} of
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
handle(delete, Request, #data{saves = Saves} = Data) ->
    case holt_entity_saves:delete(Request, Saves) of
        {ok, Deleted} ->
            ok = holt_entity_request:reply(Request, self()),
            {stop, {shutdown, deleted}, Data#data{saves = Deleted}};
        {{error, Why}, Failed} ->
            fail(Why, Request, Data#data{saves = Failed})
    end;
handle(Operation, Request, Data) ->
    case holt_entity_prepare:for(Operation, Request, cancel_timeout(Operation, Data)) of
        {ready, Admitted, Ready} ->
            perform(Operation, Admitted, Ready);
        {refused, Why, Next} ->
            refuse(Why, Request, Next);
        {interrupted, Reason, Next} ->
            stop(Reason, Next);
        {deleted, Next} ->
            ok = holt_entity_request:reply(Request, ok),
            {stop, {shutdown, deleted}, Next};
        {not_loaded, Why, Next} ->
            ok = holt_entity_request:refuse_queued(Why),
            fail(Why, Request, Next);
        {failed, Why, Next} ->
            fail(Why, #request{}, Next)
    end.

-spec cancel_timeout(operation(), #data{}) -> #data{}.
cancel_timeout(alarm, Data) -> Data;
cancel_timeout(_Operation, Data) -> holt_entity_timers:cancel(timeout, Data).

-spec perform(operation(), #request{}, #data{}) -> result().
perform(Operation, #request{ticket = Ticket} = Request, #data{state = State} = Data) ->
    case {holt_entity_state:receipt(Ticket, State), Operation} of
        {new, {call, Message}} ->
            case deferred_tag(Ticket, Data) of
                none -> run(handle_call, [Message], Request, Data);
                Tag -> {noreply, holt_entity_step:defer(Tag, Request, Data)}
            end;
        {new, {cast, Message}} ->
            run_casts([Message], Request, Data);
        {new, {casts, Messages}} ->
            run_casts(Messages, Request, Data);
        {new, {info, Message}} ->
            run(handle_info, [Message], Request, Data);
        {new, _WakeOrAlarm} ->
            ring(Request, Data);
        {Receipt, _} ->
            repeated(Receipt, Request, Data)
    end.

-spec repeated(holt_entity_row:receipt() | expired, #request{}, #data{}) -> result().
repeated({reply, Reply}, Request, Data) ->
    answer_late(Request, Reply, Data);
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

-spec ring(#request{}, #data{}) -> result().
ring(Request, #data{config = Config, id = Id, state = State} = Data) ->
    case holt_entity_timers:alarm_in(Data) of
        0 ->
            Cleared = Data#data{state = holt_entity_state:set_alarm(none, State)},
            case holt_entity_step:run(handle_alarm, [], Request, Cleared) of
                {ok, Then, Next} ->
                    proceed(Then, Next);
                {error, Why} ->
                    ok = holt_alarm_backoff:failed(Config, Id, holt_entity_state:alarm(State), Why),
                    fail(Why, Request, Data)
            end;
        _Later ->
            ok = holt_entity_request:reply(Request, ok),
            {noreply, holt_entity_step:touch(holt_entity_timers:arm_alarm(Data))}
    end.

%% A refused change is dropped.  Stopping would cost the overloaded store a load.
-spec run(Callback :: atom(), [term()], #request{}, #data{}) -> result().
run(Callback, Arguments, Request, Data) ->
    case holt_entity_step:run(Callback, Arguments, Request, Data) of
        {ok, Then, Next} -> proceed(Then, Next);
        {error, overloaded} -> refuse(overloaded, Request, holt_entity_timers:arm_alarm(Data));
        {error, Why} -> fail(Why, Request, Data)
    end.

-spec run_casts([term(), ...], #request{}, #data{}) -> result().
run_casts(Messages, Request, Data) ->
    case holt_entity_casts:run(Messages, Request, Data) of
        {ok, Then, Next} -> proceed(Then, Next);
        {failed, Why, Next} -> fail(Why, #request{}, Next)
    end.

%% A continuation may rely on the save, and its acknowledgement would end a hibernation.
-spec proceed(holt_entity_step:then(), #data{}) -> result().
proceed(wait, Data) ->
    {noreply, Data};
proceed(Then, Data) ->
    case {holt_entity_prepare:flush(Data), Then} of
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
        none -> {noreply, holt_entity_timers:start(idle, ?UNUSED_MS, Data)};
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
expired(idle, #data{state = none} = Data) ->
    stop_if_idle(?UNUSED_MS, Data);
expired(idle, #data{config = #{idle_ms := Ms}, used_ms = Used} = Data) ->
    case holt_deadline:left(Used + Ms) of
        0 -> stop_if_idle(Ms, drop_abandoned(Data));
        Left -> {noreply, holt_entity_timers:start(idle, Left, Data)}
    end.

-spec stop_if_idle(RetryMs :: pos_integer(), #data{}) -> result().
stop_if_idle(Ms, #data{deferred = Deferred} = Data) ->
    case Deferred =/= #{} orelse holt_entity_mailbox:has_requests() of
        true -> {noreply, holt_entity_timers:start(idle, Ms, Data)};
        false -> {stop, {shutdown, idle}, Data}
    end.

%% An entity that no longer owes a reply can be evicted again.
-spec drop_abandoned(#data{}) -> #data{}.
drop_abandoned(#data{deferred = Deferred} = Data) ->
    case maps:filter(fun(_, Call) -> is_awaited(Call) end, Deferred) of
        Awaited when map_size(Awaited) =:= map_size(Deferred) -> Data;
        Awaited -> holt_entity_step:touch(Data#data{deferred = Awaited})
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
        _ -> ok
    end,
    {stop, {shutdown, Why}, Data}.

%% The calls that wait for a save are answered before this process exits.
-spec finish_saves(Reason :: term(), #data{}) -> #data{}.
finish_saves(Reason, #data{config = #{name := Name}, id = Id, saves = Saves} = Data) ->
    HadFailed = holt_entity_saves:has_failed(Saves),
    case holt_entity_prepare:flush(tidy(Reason, Data)) of
        {ok, Saved} ->
            Saved;
        {failed, _Logged, Failed} when HadFailed ->
            Failed;
        {failed, Why, Failed} ->
            ok = holt_entity_log:failed(Name, Id, Why),
            Failed
    end.

-spec tidy(Reason :: term(), #data{}) -> #data{}.
tidy(Reason, #data{state = State} = Data) when State =:= none; Reason =:= {shutdown, deleted} ->
    Data;
tidy(_Reason, Data) ->
    Returned = holt_entity_mailbox:returned_tickets(),
    #data{state = State, saves = Saves} = Taken = holt_entity_prepare:forget(Returned, Data),
    case holt_entity_state:tidy(State) of
        {changed, Row, Tidy} ->
            {Due, Value} = {holt_entity_state:alarm(Tidy), holt_entity_state:value(Tidy)},
            Once = #request{ms = 0},
            Taken#data{saves = holt_entity_saves:save(Row, Due, Value, [], Once, Saves)};
        _UnchangedOrTooLarge ->
            Taken
    end.

-spec call_terminate(Reason :: term(), #data{}) -> ok.
call_terminate(Reason, #data{config = #{name := Module}, id = Id, state = State} = Data) ->
    case State =/= none andalso erlang:function_exported(Module, terminate, 2) of
        true ->
            Value = holt_entity_saves:stored_value(holt_entity_state:value(State), Data#data.saves),
            case holt_entity_state:apply_callback(Module, terminate, [Reason, Value]) of
                {ok, _} -> ok;
                {error, Why} -> holt_entity_log:failed(Module, Id, Why)
            end;
        false ->
            ok
    end.

-spec report_passivation(Reason :: term(), #data{}) -> ok.
report_passivation(_Reason, #data{state = none}) ->
    ok;
report_passivation(Reason, #data{config = #{name := Name}, id = Id}) ->
    holt_bell:tell(Name, [holt, entity, passivate], #{count => 1}, #{id => Id, reason => Reason}).
