%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes a test wait for the background work of its entities ({@link holt_sandbox_work}).
-module(holt_sandbox_waits).

-export([around/3, await_casts/2, await_tried/2]).

-define(CALL_MS, 1000).

-type address() :: holt_stored_casts:address().
-type noted() :: holt_sandbox_work:noted().
%% `tried': a cast that has failed counts as done, and so does a task that takes long.
-type goal() :: tried | applied.

%% @doc Makes a request, and then waits for the continuations, due alarms and casts that it has
%% caused.  An entity does not wait, and nor does its task, since they may be handling one of those.
-spec around(module(), Id :: term(), fun(() -> holt_target:result())) -> holt_target:result().
around(Type, Id, Request) ->
    Owner = holt_entity_sandbox:owner(Id),
    IsLocal = is_pid(Owner) andalso node(Owner) =:= node(),
    case IsLocal andalso not holt_sandbox_work:is_of_entity(Owner) of
        true ->
            Stamp = holt_sandbox_work:stamp(),
            Result = Request(),
            _ = element(1, Result) =:= ok andalso await_effects({Type, Id}, Owner, Stamp),
            Result;
        false ->
            Result = Request(),
            ok = note_call({Type, Id}, Owner),
            Result
    end.

%% The clock must not move on while the continuation of this request runs.
-spec note_call(address(), Owner :: pid()) -> ok.
note_call({_Type, Id} = Entity, Owner) ->
    case holt_sandbox_clock:is_held(Owner) of
        true -> holt_sandbox_work:note(Id, {called, Entity});
        false -> ok
    end.

-spec await_effects(address(), Owner :: pid(), Stamp :: pos_integer()) -> ok | {error, timeout}.
await_effects(Entity, Owner, Stamp) ->
    Deadline = holt_deadline:new(?CALL_MS),
    ok = await_idle(Entity, Deadline),
    await(Owner, Stamp, tried, Deadline).

%% @doc Waits until all casts of a test, and those that they lead to, are applied.  An ordinary
%% cast whose receiver fails to start gets one more try.
-spec await_casts(Owner :: pid(), Ms :: non_neg_integer()) -> ok | {error, timeout}.
await_casts(Owner, Ms) ->
    await(Owner, 0, applied, holt_deadline:new(Ms)).

%% @doc Waits until all casts and due alarms of a test, and those that they lead to, have run or
%% failed.
-spec await_tried(Owner :: pid(), Ms :: non_neg_integer()) -> ok | {error, timeout}.
await_tried(Owner, Ms) ->
    Deadline = holt_deadline:new(Ms),
    Result = await(Owner, 0, tried, Deadline),
    %% The wait for a continuation ends at the deadline without an error.
    case holt_deadline:left(Deadline) of
        0 -> {error, timeout};
        _ -> Result
    end.

-spec await(Owner :: pid(), Stamp :: non_neg_integer(), goal(), holt_deadline:deadline()) ->
    ok | {error, timeout}.
await(Owner, Stamp, Goal, Deadline) ->
    case {holt_sandbox_work:noted_since(Owner, Stamp), holt_deadline:left(Deadline)} of
        {{[], _}, _} ->
            ok;
        {_, 0} ->
            {error, timeout};
        {{Noted, Next}, _} ->
            case lists:all(fun(One) -> await_one(One, Owner, Goal, Deadline) end, Noted) of
                true -> await(Owner, Next, Goal, Deadline);
                false -> {error, timeout}
            end
    end.

%% A courier exits when its stream is closed, which is after the last statement for it.
-spec await_one(noted(), Owner :: pid(), goal(), holt_deadline:deadline()) -> boolean().
await_one({{courier, Pid}, _}, _Owner, tried, Deadline) ->
    holt_entity_delivery:await(Pid, infinity, holt_deadline:left(Deadline)) =:= ok;
await_one({{courier, Pid}, _}, _Owner, applied, Deadline) ->
    holt_sandbox_work:await_exit(Pid, Deadline);
await_one({{alarm, {Type, Id} = Entity}, _} = Noted, Owner, _Goal, Deadline) ->
    Options = #{timeout => holt_deadline:left(Deadline), retry => false, confirm => false},
    case holt_target_entity:request(Type, Id, wake, Options) of
        {exit, timeout} ->
            false;
        _RunOrFailed ->
            await_done(Entity, Noted, Owner, Deadline)
    end;
await_one({{task, {Runner, Entity, BeganMs}}, _} = Noted, Owner, Goal, Deadline) ->
    case holt_sandbox_work:await_exit(Runner, task_deadline(Goal, BeganMs, Deadline)) of
        true -> await_done(Entity, Noted, Owner, Deadline);
        false -> Goal =:= tried
    end;
await_one({{called, Entity}, _} = Noted, Owner, _Goal, Deadline) ->
    await_done(Entity, Noted, Owner, Deadline);
await_one({{queued, {Sender, Receiver}}, _} = Noted, Owner, Goal, Deadline) ->
    case await_queue(Goal, Sender, Receiver, holt_deadline:left(Deadline)) of
        ok ->
            await_done(Receiver, Noted, Owner, Deadline);
        failed ->
            true;
        timeout ->
            false
    end.

%% The task may be waiting for the test, or for an alarm that is to cancel it.
-spec task_deadline(goal(), BeganUnixMs :: integer(), Deadline) -> Deadline when
    Deadline :: holt_deadline:deadline().
task_deadline(applied, _BeganMs, Deadline) ->
    Deadline;
task_deadline(tried, BeganMs, Deadline) ->
    min(Deadline, holt_deadline:new(max(0, BeganMs + ?CALL_MS - os:system_time(millisecond)))).

%% The note stays through the continuations, since another process of the test may wait for it too.
-spec await_done(address(), noted(), Owner :: pid(), holt_deadline:deadline()) -> true.
await_done(Entity, Noted, Owner, Deadline) ->
    ok = await_idle(Entity, Deadline),
    ok = holt_sandbox_work:done(Owner, Noted),
    true.

%% The sender's node may have stopped.
-spec await_queue(goal(), Sender :: pid(), Receiver :: address(), Ms :: non_neg_integer()) ->
    ok | failed | timeout.
await_queue(Goal, Sender, Receiver, Ms) ->
    Arguments = [Sender, Receiver, Ms],
    try
        case Goal of
            tried ->
                erpc:call(node(Sender), holt_entity_delivery, await_tried, Arguments);
            applied ->
                Target = {holt_target_entity, Receiver},
                ok = erpc:call(node(Sender), holt_outbox, last_try, [Target]),
                erpc:call(node(Sender), holt_entity_delivery, await_unsaved, Arguments)
        end
    catch
        error:_ -> ok
    end.

%% An entity takes a system message only when it has no continuation left.  Unlike a request, that
%% does not cancel its timeout.  The save of the last continuation may still be under way, though.
-spec await_idle(address(), holt_deadline:deadline()) -> ok.
await_idle({Type, Id}, Deadline) ->
    Pid = holt_nif:whereis(Type, Id),
    _ = is_pid(Pid) andalso holt_entity_server:finish_saves(Pid),
    try is_pid(Pid) andalso sys:statistics(Pid, get, holt_deadline:left(Deadline)) of
        _ -> ok
    catch
        exit:_StoppedOrBusy -> ok
    end.
