%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gets an entity ready for a request: it loads its state, checks its token, or waits for its
%% saves.  The request has not been handled if that fails.
-module(holt_entity_prepare).

-export([for/3, flush/1, send_oversized/2, forget/2]).

-export_type([operation/0]).

-include("holt_entity_data.hrl").

-type operation() :: holt_entity_request:operation() | {info, term()} | alarm.

%% `refused': the entity carries on.  `not_loaded': the request shares the failure.  `failed': the
%% next process of the entity takes the request.
-type result() ::
    {ready, #request{}, #data{}}
    | {refused, overloaded | expired, #data{}}
    | {not_loaded | failed, holt_entity:failure(), #data{}}
    | {interrupted, ExitReason :: term(), #data{}}.

%% @doc A call is not refused after its load, so quick loads could flood the queue of saves.  A call
%% that needs a load is therefore admitted only if both queues have room.
-spec for(operation(), #request{}, #data{}) -> result().
for(delete, #request{is_admitted = false} = Request, Data) ->
    for(delete, Request#request{is_admitted = true}, Data);
for(Operation, Request, #data{state = none} = Data) ->
    admit([acquire, save], Request, Data, fun() -> load(Operation, Request, Data) end);
for(Operation, Request, #data{state = State} = Data) ->
    case {for_loaded(Operation, Request, Data), holt_entity_state:is_restored(State)} of
        {{ready, Admitted, Ready}, false} ->
            restore_for(Operation, erlang:monotonic_time(), Admitted, Ready);
        {Result, _} ->
            Result
    end.

%% The poller has seen an alarm that an outdated copy may not have.  Such a copy also leaves a
%% delete to its successor.
-spec for_loaded(operation(), #request{}, #data{}) -> result().
for_loaded(wake, Request, #data{state = State} = Data) ->
    case holt_entity_state:is_needless(State) andalso holt_entity_state:is_restored(State) of
        true -> remove_row(Request, Data);
        false -> check(Request, Data)
    end;
for_loaded(delete, Request, Data) ->
    check(Request, Data);
for_loaded({audit, _}, Request, Data) ->
    {ready, Request, Data};
for_loaded(_Operation, Request, #data{mailbox = Mailbox, used_ms = Now} = Data) ->
    case Request#request.from =:= none orelse holt_entity_mailbox:is_due(Now, Mailbox) of
        true -> survey(Request, Data);
        false -> take(Request, Now, Data)
    end.

%% @doc Waits until the store has every change.
-spec flush(#data{}) -> {ok, #data{}} | {failed, holt_entity:failure(), #data{}}.
flush(#data{saves = Saves} = Data) ->
    case holt_entity_saves:flush(Saves) of
        {ok, Flushed} -> {ok, Data#data{saves = Flushed}};
        {{error, Why}, Failed} -> {failed, Why, Data#data{saves = Failed}}
    end.

%% @doc Sends the casts that did not fit into the row.  Their change is stored by now.
-spec send_oversized(holt_entity_effects:casts(), #data{}) -> ok.
send_oversized(Casts, #data{config = Config, id = Id}) ->
    #{name := Name, state_bytes_max := Max, store := Store} = Config,
    ok = holt_entity_log:casts_not_stored(Name, Id, holt_entity_store:row_bytes_max(Max, Store)),
    holt_entity_effects:send_unsaved(Casts).

-spec admit([holt_writer_lanes:work()], #request{}, #data{}, fun(() -> result())) -> result().
admit(Ahead, Request, #data{saves = Saves} = Data, Then) ->
    IsOverloaded = fun(Work) -> holt_entity_saves:is_overloaded(Work, Request, Saves) end,
    case lists:any(IsOverloaded, Ahead) of
        true -> {refused, overloaded, Data};
        false -> Then()
    end.

%% A request that has waited may have been overtaken by changes on another copy of the entity.
-spec after_wait(#request{}, #data{}) -> result().
after_wait(#request{deadline = Deadline} = Request, Data) ->
    case Deadline =/= none andalso Deadline < holt_deadline:new(0) of
        true -> {refused, expired, Data};
        false -> {ready, Request#request{is_admitted = true}, Data}
    end.

%%--------------------------------------------------------------------
%% An entity that has its state

-spec survey(#request{}, #data{}) -> result().
survey(Request, #data{saves = Saves, mailbox = Mailbox} = Data) ->
    case holt_entity_saves:poll(Saves) of
        {ok, Polled} ->
            Now = holt_deadline:new(0),
            {Tickets, Surveyed} = holt_entity_mailbox:survey(Now, Mailbox),
            take(Request, Now, forget(Tickets, Data#data{saves = Polled, mailbox = Surveyed}));
        {{error, Why}, Failed} ->
            {failed, Why, Data#data{saves = Failed}}
    end.

%% @doc Leaves the receipts of returned tickets out of the next write.
-spec forget([holt_entity_row:ticket()], #data{}) -> #data{}.
forget(Tickets, #data{state = State} = Data) ->
    Data#data{state = lists:foldl(fun holt_entity_state:forget/2, State, Tickets)}.

-spec take(#request{}, NowMs :: integer(), #data{}) -> result().
take(Request, Now, #data{config = #{store_queue_max := Max}, saves = Saves} = Data) ->
    {Verdict, Mailbox} = holt_entity_mailbox:admit(Request, Now, Max, Data#data.mailbox),
    Next = Data#data{mailbox = Mailbox},
    case {Verdict, holt_entity_saves:is_current(Now, Saves)} of
        {overloaded, _} -> {refused, overloaded, Next};
        {ok, true} -> pace(Request, Next);
        {ok, false} -> recheck(Request, Next)
    end.

-spec recheck(#request{}, #data{}) -> result().
recheck(Request, Data) ->
    admit([renew], Request, Data, fun() -> check(Request, Data) end).

-spec check(#request{}, #data{}) -> result().
check(Request, #data{saves = Saves} = Data) ->
    case holt_entity_saves:check(Request, Saves) of
        {ok, Checked} -> after_wait(Request, Data#data{saves = Checked});
        {{error, Why}, Failed} -> {failed, Why, Data#data{saves = Failed}}
    end.

%% The entity carries on without a row, for which it needs another token.  If it finds a row again,
%% another copy has written that.
-spec remove_row(#request{}, #data{}) -> result().
remove_row(Request, #data{state = State, saves = Saves} = Data) ->
    {Result, Asked} = holt_entity_saves:remove_and_load(Request, Saves),
    Next = Data#data{state = holt_entity_state:removed(State), saves = Asked},
    case Result of
        {loaded, none} -> {ready, Request, Next};
        {loaded, _Row} -> {failed, fenced, Next};
        cancelled -> {interrupted, normal, Next};
        {interrupted, Reason} -> {interrupted, Reason, Next};
        {error, Why} -> {failed, Why, Next}
    end.

%% Only calls and casts run ahead of the store.  A handler of a plain message or a timer may rely on
%% the change that has caused it being stored.
-spec pace(#request{}, #data{}) -> result().
pace(#request{from = none} = Request, Data) ->
    catch_up(Request, Data);
pace(Request, #data{state = State, saves = Saves} = Data) ->
    case holt_entity_saves:lead(Saves) of
        none ->
            {ready, Request, Data};
        some ->
            case holt_entity_state:is_crowded(State) of
                true -> catch_up(Request, Data);
                false -> {ready, Request, Data}
            end;
        full ->
            catch_up(Request, Data)
    end.

-spec catch_up(#request{}, #data{}) -> result().
catch_up(Request, Data) ->
    case flush(Data) of
        {ok, Flushed} -> after_wait(Request, Flushed);
        Failed -> Failed
    end.

%%--------------------------------------------------------------------
%% Loading

-spec load(operation(), #request{}, #data{}) -> result().
load(Operation, Request, #data{saves = Saves} = Data) ->
    Began = erlang:monotonic_time(),
    {Result, Asked} = holt_entity_saves:load(Request, Saves),
    Next = Data#data{saves = Asked},
    case Result of
        {loaded, Row} -> open(Operation, Row, Began, Request, Next);
        cancelled -> {refused, expired, Next};
        {interrupted, Reason} -> {interrupted, Reason, Next};
        {error, Why} -> {not_loaded, Why, Next}
    end.

-spec open(operation(), binary() | none | unreadable, integer(), #request{}, #data{}) -> result().
open(Operation, Row, Began, Request, #data{config = Config, id = Id} = Data) ->
    case holt_entity_state:open(Config, Id, Row) of
        {ok, State} ->
            Opened = holt_entity_upkeep:resume_casts(Data#data{state = State}),
            restore_for(Operation, Began, Request, holt_entity_timers:arm_idle(Opened));
        {error, _} when Operation =:= delete ->
            open(delete, unreadable, Began, Request, Data);
        {error, Why} ->
            {not_loaded, Why, Data}
    end.

-spec restore_for(operation(), Began :: integer(), #request{}, #data{}) -> result().
restore_for(Operation, Began, Request, Data) ->
    case runs_callback(Operation, Data) of
        true -> restore(Began, Request, Data);
        false -> {ready, Request, Data}
    end.

-spec runs_callback(operation(), #data{}) -> boolean().
runs_callback(wake, Data) -> holt_entity_timers:alarm_in(Data) =:= 0;
runs_callback({audit, _}, _Data) -> false;
runs_callback(Operation, _Data) -> Operation =/= delete.

-spec restore(Began :: integer(), #request{}, #data{}) -> result().
restore(Began, Request, #data{config = #{name := Name}, id = Id, state = Dormant} = Data) ->
    ok = holt_entity_effects:collect(none),
    case holt_entity_state:restore(Dormant) of
        {ok, State, Actions} ->
            #{marks := Marks} = holt_entity_state:row(Dormant),
            Measurements = #{duration => erlang:monotonic_time() - Began},
            Metadata = #{stored => not is_map_key(blank, Marks)},
            ok = holt_entity_log:event(Name, Id, activate, Measurements, Metadata),
            Loaded = Data#data{state = State, used_ms = holt_deadline:new(0)},
            Timed = holt_entity_timers:arm_idle(holt_entity_timers:arm_alarm(Loaded)),
            continue(holt_entity_step:begin_with(Actions, Timed), Request, Data);
        {error, Why} ->
            _ = holt_entity_effects:take(),
            {not_loaded, Why, Data}
    end.

%% A continuation of init/1 runs before the request that has activated the entity.  An entity that
%% fails here counts as never loaded, and gets no `terminate/2'.
-spec continue(holt_entity_step:result(), #request{}, Before :: #data{}) -> result().
continue({ok, {continue, Term}, Data}, Request, _Before) ->
    case flush(Data) of
        {ok, Flushed} ->
            Result = holt_entity_step:run(handle_continue, [Term], #request{}, Flushed),
            continue(Result, Request, Flushed);
        {failed, Why, Failed} ->
            {not_loaded, Why, Failed#data{state = none}}
    end;
continue({ok, {send, Casts, Then}, Data}, Request, _Before) ->
    case flush(Data) of
        {ok, Flushed} ->
            ok = send_oversized(Casts, Flushed),
            continue({ok, Then, Flushed}, Request, Flushed);
        {failed, Why, Failed} ->
            {not_loaded, Why, Failed#data{state = none}}
    end;
continue({ok, {stop, Reason}, Data}, _Request, _Before) ->
    {not_loaded, {init_stopped, Reason}, Data#data{state = none}};
continue({ok, _Then, Data}, Request, _Before) ->
    after_wait(Request, holt_entity_timers:cancel(timeout, Data));
continue({error, Why}, _Request, Before) ->
    {not_loaded, Why, Before#data{state = none}}.
