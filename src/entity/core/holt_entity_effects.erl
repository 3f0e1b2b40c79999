%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Adds to a step of {@link holt_entity_machine}: tasks, callbacks, replies, jobs for the
%% writer and timers.
-module(holt_entity_effects).

-export([add/2, append/2, prepend/2, wait/3, flush/2, new_run/3, run/3]).
-export([reply/3, refuse/3, refuse_all/3, waiter/4]).
-export([job/2, submit/3, acquire/2, answer/4, save/4, remove/3]).
-export([set_timer/3, cancel_timer/2, take_timers/1, arm_alarm/1, alarm_in/1, touch/1]).

-export_type([timer/0, release/0]).

-include("holt_entity_machine.hrl").
-include("../../store/core/holt_writer.hrl").

%% The longest time for which a store operation is repeated.
-define(REPEAT_MS_MAX, 60000).
%% The exception is the write of a task's outcome, without which the task runs again.  The calls
%% that wait behind it pile up, so this has a limit too.
-define(OUTCOME_MS, 600000).
-define(ALARM_MS_MAX, 86400000).
%% A handler's `receive' may have taken the message of a timer that is so late.
-define(LOST_MS, 100).

-type timer() ::
    idle | alarm | task | outcomes | timeout | deferred | tidy | stall | wait | part | leave.
%% A message to the courier of a stream.  It waits in the writer as a reply does, so the courier
%% gets it when the row is stored, even during a later callback, and never if the save fails.
-type release() :: {holt_stored_casts:stream(), holt_stored_cast_sender:order()}.
-type task() :: holt_entity_machine:task().
-type waiter() :: holt_writer_entity:waiter().

-spec add(holt_entity_machine:effect(), #machine{}) -> #machine{}.
add(Effect, #machine{effects = Effects} = Machine) ->
    Machine#machine{effects = [Effect | Effects]}.

-spec append(task(), #machine{}) -> #machine{}.
append(Task, #machine{agenda = Agenda} = Machine) ->
    Machine#machine{agenda = Agenda ++ [Task]}.

-spec prepend([task()], #machine{}) -> #machine{}.
prepend([], Machine) -> Machine;
prepend(Tasks, #machine{agenda = Agenda} = Machine) -> Machine#machine{agenda = Tasks ++ Agenda}.

%% @doc Puts a task back, to be tried again after a wait.
-spec wait(holt_entity_machine:wait(), task(), #machine{}) -> #machine{}.
wait(For, Task, #machine{agenda = Agenda} = Machine) ->
    Machine#machine{waits = For, agenda = [Task | Agenda]}.

%% @doc Waits for all jobs.  Asking the writer anew also moves background work ahead, and holds if a
%% handler has taken an acknowledgement out of the mailbox.
-spec flush(task(), #machine{}) -> #machine{}.
flush(Task, #machine{saves = Saves} = Machine) ->
    {Job, Sent} = holt_entity_saves:submit(last_job(Task, Machine), none, Saves),
    wait({flush, Job#job.number}, Task, add({flush, Job}, Machine#machine{saves = Sent})).

%% The outcome of a task is lost if a write before it fails.  That write gets its patience when the
%% writer merges the two jobs.
-spec last_job(task(), #machine{}) -> #job{}.
last_job(#request{alarm = {task, _}} = Request, Machine) ->
    job(Request#request{class = call}, Machine);
last_job(_Task, #machine{now = #now{ms = Now}}) ->
    #job{operation = none, class = call, until = Now}.

-spec new_run(Callback :: atom(), Arguments :: [term()], #machine{}) -> #run{}.
new_run(Callback, Arguments, #machine{state = State, deferred = Deferred}) ->
    #run{
        callback = Callback,
        arguments = Arguments,
        value = holt_entity_state:value(State),
        schedule = map_get(schedule, holt_entity_state:row(State)),
        outbox = holt_entity_state:outbox(State),
        has_deferred = map_size(Deferred) > 0
    }.

%% @doc Runs a callback, unless the store has just rejected its change, or it has just had the
%% entity killed ({@link holt_writer_rejections}).
-spec run(#run{}, For :: term(), #machine{}) -> #machine{}.
run(#run{source = none} = Run, For, Machine) ->
    start_run(Run, For, Machine);
run(#run{source = Source}, Request, #machine{rejection = {rejected, Source, Why}} = Machine) ->
    prepend([{fail, Why, Request}], Machine#machine{rejection = none});
run(#run{source = Source, alarm = none} = Run, Request, Machine) ->
    start_run(Run, Request#request{source = Source}, Machine);
run(#run{source = Source} = Run, Request, Machine) ->
    start_run(Run, Request#request{source = Source}, add({announce, Source}, Machine)).

-spec start_run(#run{}, For :: term(), #machine{}) -> #machine{}.
start_run(Run, For, #machine{counter = Counter, effects = Effects} = Machine) ->
    Machine#machine{
        waits = {callback, For}, counter = Counter + 1, effects = [{run, Run} | Effects]
    }.

%%--------------------------------------------------------------------
%% Replies

%% @doc Replies at once.
-spec reply(#request{}, Reply :: term(), #machine{}) -> #machine{}.
reply(Request, Reply, Machine) ->
    send(waiter(Request, Reply, read, Machine), Machine).

%% @doc Refuses a request by id.  A caller that gets `expired' or `delayed' sends it again.
-spec refuse(#request{}, Why :: term(), #machine{}) -> #machine{}.
refuse(#request{ms = plain}, _Why, Machine) -> Machine;
refuse(#request{from = From}, Why, Machine) -> add({reply, From, {error, Why}}, Machine).

-spec refuse_all([#request{}], Why :: term(), #machine{}) -> #machine{}.
refuse_all(Requests, Why, Machine) ->
    lists:foldl(fun(Request, Next) -> refuse(Request, Why, Next) end, Machine, Requests).

%% @doc Returns a reply in the form that waits in the writer, or nothing if there is no caller.
-spec waiter(#request{}, Reply :: term(), change | read | earlier, #machine{}) -> [waiter()].
waiter(#request{from = none}, _Reply, _Role, _Machine) -> [];
waiter(#request{from = From, ms = plain}, Reply, _Role, _Machine) -> [{From, Reply, plain}];
waiter(#request{from = From}, Reply, Role, #machine{self = Me}) -> [{From, {ok, Reply, Me}, Role}].

-spec send([waiter()], #machine{}) -> #machine{}.
send([], Machine) -> Machine;
send([{From, Reply, _} | Waiters], Machine) -> add({reply, From, Reply}, send(Waiters, Machine)).

%%--------------------------------------------------------------------
%% Jobs

%% @doc Returns a job without an operation, which is worth trying as long as the request is.
-spec job(#request{}, #machine{}) -> #job{}.
job(#request{alarm = {task, _}, class = Class}, #machine{now = #now{ms = Now}}) ->
    #job{operation = none, class = Class, until = Now + ?OUTCOME_MS, is_patient = true};
job(#request{class = Class} = Request, #machine{now = #now{ms = Now}} = Machine) ->
    Until = until(Request, Now),
    Job = #job{operation = none, class = Class, until = min(Until, Now + ?REPEAT_MS_MAX)},
    %% A refused write stops the entity, whose deferred calls and attempts would be lost.
    case holt_entity_admission:decide(Request#request.origin, store) of
        refuse when ?OWES_NOTHING(Machine) -> Job#job{deadline = Until};
        _ -> Job
    end.

-spec until(#request{}, NowMs :: integer()) -> integer().
until(#request{ms = plain}, Now) -> Now + ?REPEAT_MS_MAX;
until(#request{deadline = none, ms = Ms}, Now) -> Now + Ms;
until(#request{deadline = Deadline}, _Now) -> Deadline.

%% @doc Hands a job to the writer, and returns its number.  A write must be submitted before the
%% machine takes its state, so that `terminate/2' can get the value from before if it fails.
-spec submit(#job{}, [release()], #machine{}) -> {pos_integer(), #machine{}}.
submit(Job, Releases, #machine{state = State, saves = Saves, effects = Effects} = Machine) ->
    Before = State =/= none andalso holt_entity_state:value(State),
    {Numbered, Sent} = holt_entity_saves:submit(Job, Before, Saves),
    Effect = {store, Numbered, Releases},
    {Numbered#job.number, Machine#machine{saves = Sent, effects = [Effect | Effects]}}.

%% @doc Waits for the row, and for a new token.
-spec acquire(#request{}, #machine{}) -> #machine{}.
acquire(Request, Machine) ->
    {Number, Sent} = submit((job(Request, Machine))#job{operation = acquire}, [], Machine),
    Sent#machine{waits = {load, Number}}.

%% @doc Sends replies and releases once the state that they rest on is stored.
-spec answer([waiter()], [release()], #request{}, #machine{}) -> #machine{}.
answer([], [], _Request, Machine) ->
    Machine;
answer(Waiters, Releases, #request{confirm = true} = Request, Machine) ->
    Job = (job(Request, Machine))#job{operation = renew, checkers = Waiters},
    element(2, submit(Job, Releases, Machine));
answer(Waiters, Releases, Request, #machine{saves = Saves} = Machine) ->
    case holt_entity_saves:is_writing(Saves) of
        true ->
            Job = (job(Request, Machine))#job{waiters = Waiters},
            element(2, submit(Job, Releases, Machine));
        false when Releases =:= [] ->
            send(Waiters, Machine);
        false ->
            add({release, Releases}, send(Waiters, Machine))
    end.

%% @doc Writes a row, and then sends the job's replies and the releases.
-spec save(Encoded, #job{}, [release()], #machine{}) -> #machine{} when
    Encoded :: {holt_writer_row:row(), holt_store:due(), holt_entity_state:state()}.
save({Data, Due, State}, Job, Releases, Machine) ->
    Row =
        case Machine#machine.config of
            #{index := true} -> holt_entity_state:indexed(Data, State);
            #{index := false} -> Data
        end,
    {Number, Sent} = submit(Job#job{operation = {save, Row, Due}, changes = 1}, Releases, Machine),
    AfterSave = holt_entity_after_save:writes(Number, State, Sent#machine.after_save),
    case holt_entity_saves:are_merging(Sent#machine.saves) of
        true -> Sent#machine{state = State, after_save = AfterSave};
        false -> Sent#machine{state = holt_entity_state:without_base(State), after_save = AfterSave}
    end.

%% @doc Removes the row, and closes its streams.  The token is of no use afterwards.
-spec remove(holt_entity_state:state(), #job{}, #machine{}) -> #machine{}.
remove(State, Job, Machine) ->
    {Closed, Outbox} = holt_stored_casts:close(all, holt_entity_state:outbox(State)),
    {Number, Sent} = submit(Job#job{operation = delete}, [{S, close} || S <- Closed], Machine),
    Sent#machine{
        state = holt_entity_state:removed(holt_entity_state:set_outbox(Outbox, State)),
        after_save = holt_entity_after_save:writes(Number, State, Sent#machine.after_save)
    }.

%%--------------------------------------------------------------------
%% Timers

%% @doc Sets or replaces a timer.  The process has one for all kinds, which may fire for nothing.
-spec set_timer(timer(), timeout(), #machine{}) -> #machine{}.
set_timer(Kind, infinity, Machine) ->
    cancel_timer(Kind, Machine);
set_timer(Kind, Ms, #machine{timers = Timers, now = #now{ms = Now}} = Machine) ->
    arm(Now + Ms, Machine#machine{timers = Timers#{Kind => Now + Ms}}).

-spec arm(AtMs :: integer(), #machine{}) -> #machine{}.
arm(At, #machine{armed_ms = Armed, now = #now{ms = Now}} = Machine) when
    Armed =/= none, Armed =< At
->
    case Now - Armed < ?LOST_MS of
        true -> Machine;
        false -> add({timer, 0}, Machine#machine{armed_ms = Now})
    end;
arm(At, #machine{now = #now{ms = Now}} = Machine) ->
    add({timer, max(0, At - Now)}, Machine#machine{armed_ms = At}).

-spec cancel_timer(timer(), #machine{}) -> #machine{}.
cancel_timer(Kind, #machine{timers = Timers} = Machine) when is_map_key(Kind, Timers) ->
    Machine#machine{timers = maps:remove(Kind, Timers)};
cancel_timer(_Kind, Machine) ->
    Machine.

%% @doc Removes the timers that are due, after the process's timer has fired.
-spec take_timers(#machine{}) -> {[timer()], #machine{}}.
take_timers(#machine{timers = Timers, now = #now{ms = Now}} = Machine) ->
    Due = lists:sort([Kind || {Kind, At} <- maps:to_list(Timers), At =< Now]),
    Later = maps:without(Due, Timers),
    Fired = Machine#machine{timers = Later, armed_ms = none},
    case maps:values(Later) of
        [] -> {Due, Fired};
        Times -> {Due, arm(lists:min(Times), Fired)}
    end.

-spec arm_alarm(#machine{}) -> #machine{}.
arm_alarm(Machine) ->
    set_timer(alarm, alarm_in(Machine), Machine).

%% @doc Returns the time until an alarm is due, and past its backoff if it has failed before.
-spec alarm_in(#machine{}) -> timeout().
alarm_in(#machine{state = State, now = #now{unix_ms = Now}}) ->
    case holt_entity_schedule:first(holt_entity_state:row(State)) of
        none -> infinity;
        At -> min(max(0, At - Now), ?ALARM_MS_MAX)
    end.

%% @doc Notes a use for `max_active'.  An entity that owes a reply or runs a task is not evicted.
%% Nor is one that waits for a place, whose senders would activate it again at once.
-spec touch(#machine{}) -> #machine{}.
touch(#machine{config = #{max_active := infinity}} = Machine) ->
    Machine;
touch(#machine{parking = Parking} = Machine) ->
    add({used, ?OWES_NOTHING(Machine) andalso Parking =:= unused}, Machine).
