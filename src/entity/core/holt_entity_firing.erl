%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Which alarm {@link holt_entity_machine} runs, and what follows from its result.
-module(holt_entity_firing).

-export([adopt/2, choose/2, ahead_of/2, run/2, note_changes/3, failed/3]).
%% For the poller's requests
-export([outlook/1, without_alarm/1, tend/2, note_waiting/1]).

-include("holt_entity_machine.hrl").

%% A copy that has tasks and may be outdated has the poller ask again after this time.
-define(UNCONFIRMED_MS, 10000).

%% @doc Gives the machine a state that it has just loaded.  If it stops before an alarm whose pause
%% is over, it leaves the row due at that alarm's time, by which the poller lists it as failing.
-spec adopt(holt_entity_state:state(), #machine{}) -> #machine{}.
adopt(State, #machine{config = #{incarnation := Incarnation}, now = Now} = Machine) ->
    case holt_entity_schedule:adopt(Incarnation, Now#now.unix_ms, holt_entity_state:row(State)) of
        same ->
            Machine#machine{state = State};
        {ended, Row} ->
            Adopted = holt_entity_state:set_row(Row, State),
            Machine#machine{state = holt_entity_state:mark_untidy(Adopted)}
    end.

%% @doc Returns the alarm that a request for one is to run now.  An earlier choice does not count,
%% since other callbacks may have set alarms while the request waited.  Only an alarm that goes
%% ahead of a request waits for none of those.
-spec choose(#request{}, #machine{}) -> holt_entity_schedule:key() | held | none.
choose(#request{origin = due_alarm, alarm = Key}, #machine{now = #now{unix_ms = Now}} = Machine) ->
    case holt_entity_schedule:is_due(Key, Now, row(Machine)) of
        true -> Key;
        false -> none
    end;
choose(_Request, #machine{now = #now{unix_ms = Now}, held = Held} = Machine) ->
    case holt_entity_schedule:next(Now, Now, #{}, row(Machine)) of
        Key when is_map_key(Key, Held) -> held;
        KeyOrNone -> KeyOrNone
    end.

%% @doc Returns the tasks that replace a request which has to let an alarm go first.
%%
%% That is any alarm which was due when the request came to its turn, also one that an earlier
%% handler has set to such a time.  Each runs only once ahead of it, and their number is limited, so
%% handlers that keep setting alarms to the past do not hold it up for ever.
-spec ahead_of(#request{}, #machine{}) -> [#request{}].
ahead_of(#request{yielded = none} = Request, #machine{now = #now{unix_ms = Now}} = Machine) ->
    case holt_entity_schedule:first(row(Machine)) =< Now of
        true -> ahead_of(Request#request{yielded = {Now, #{}}}, Machine);
        false -> []
    end;
ahead_of(#request{yielded = {Until, Ran}} = Request, Machine) ->
    MayYield = map_size(Ran) =< holt_entity_schedule:count_max(),
    case holt_entity_steps:next(Until, Ran, Machine) of
        Key when Key =/= none, MayYield ->
            Alarm = #request{operation = alarm, alarm = Key, origin = due_alarm, is_checked = true},
            [Alarm, Request#request{yielded = {Until, Ran#{Key => []}}}];
        _ ->
            []
    end;
ahead_of(#request{yielded = done}, _Machine) ->
    [].

%% @doc Runs the handler of a request's alarm.
-spec run(#request{}, #machine{}) -> #machine{}.
run(#request{alarm = Key, chain = Chain} = Request, #machine{now = #now{ms = Now}} = Machine) ->
    #run{due_at = At} = Run = handler(Key, Machine),
    Running = Request#request{operation = alarm, due_at = At, began_ms = Now},
    holt_entity_effects:run(Run#run{alarm = Key, chain = Chain}, Running, Machine).

-spec handler(holt_entity_schedule:key(), #machine{}) -> #run{}.
handler({task, Name}, Machine) ->
    holt_entity_tasks:outcome_run(Name, Machine);
handler(Key, #machine{config = #{name := Type}, id = Id} = Machine) ->
    Row = row(Machine),
    At = holt_entity_schedule:time(Key, Row),
    Arguments = [Name || {named, Name} <- [Key]],
    (holt_entity_effects:new_run(handle_alarm, Arguments, Machine))#run{
        due_at = At,
        source = {Type, holt_entity_key:encode(Id), At, holt_entity_schedule:mark(Key, Row)}
    }.

%% @doc Follows a callback's result.  An alarm that it has ended may be listed as failing, and the
%% next one needs the timer.
-spec note_changes(Before :: holt_entity_state:state(), #request{}, #machine{}) -> #machine{}.
note_changes(Before, #request{operation = alarm, alarm = Key} = Request, Machine) ->
    changed(holt_entity_state:row(Before), [Key], Request, Machine);
note_changes(Before, Request, #machine{state = State} = Machine) ->
    case holt_entity_state:alarms(Before) =:= holt_entity_state:alarms(State) of
        true -> Machine;
        false -> changed(holt_entity_state:row(Before), [], Request, Machine)
    end.

-spec changed(holt_entity_row:row(), Ran :: [holt_entity_schedule:key()], #request{}, #machine{}) ->
    #machine{}.
changed(Before, Ran, Request, Committed) ->
    Machine = holt_entity_tasks:follow(Committed),
    Ended = lists:usort(Ran ++ ended(Before, row(Machine))),
    note_ended(Ended, rearm(holt_entity_steps:note_changes(Before, Request, Machine))).

-spec ended(Before :: holt_entity_row:row(), holt_entity_row:row()) -> [holt_entity_schedule:key()].
ended(#{alarm := Was} = Before, #{alarm := Is} = After) ->
    [unnamed || Was =/= none, Was =/= Is] ++
        (holt_entity_schedule:paused(Before) -- [unnamed | holt_entity_schedule:paused(After)]).

-spec note_ended([holt_entity_schedule:key()], #machine{}) -> #machine{}.
note_ended(Keys, Machine) ->
    Note = fun(Key, Next) -> holt_entity_effects:add({emit, {alarm_ended, Key}}, Next) end,
    lists:foldl(Note, Machine, Keys).

-spec rearm(#machine{}) -> #machine{}.
rearm(Machine) ->
    Armed = holt_entity_effects:arm_alarm(Machine),
    case holt_entity_effects:alarm_in(Machine) of
        0 -> holt_entity_effects:add({emit, alarm_due}, Armed);
        _Later -> Armed
    end.

%% @doc Takes the failure of an alarm's handler, and saves its pause.  The entity then stops, as
%% after any other failure, unless it has named alarms or tasks, which a stop would delay.
-spec failed(holt_entity:failure(), #request{}, #machine{}) -> #machine{}.
failed(Why, #request{alarm = Key} = Request, #machine{config = Config, state = State} = Machine) ->
    #machine{seed = Seed, counter = Counter, now = #now{unix_ms = Now}} = Machine,
    {Failures, Ms, Row} =
        holt_entity_schedule:pause(Key, Now, {Config, {Seed, Counter}}, row(Machine)),
    Figures = #{count => 1, failures => Failures, backoff_ms => Ms},
    Notice = {alarm_paused, Key, holt_entity_schedule:time(Key, Row), Why, Figures},
    Paused = Machine#machine{state = holt_entity_state:set_row(Row, State)},
    Saved = save_pause(Why, Request, holt_entity_effects:add({emit, Notice}, Paused)),
    case holt_entity_schedule:has_named(Row) orelse holt_entity_schedule:has_tasks(Row) of
        true -> rearm(holt_entity_effects:add({emit, {alarm_survived, Key, Why, Ms}}, Saved));
        false -> holt_entity_stop:fail(Why, Saved)
    end.

%% The poller gets no error, after which it would begin a pause of its own.
-spec save_pause(holt_entity:failure(), #request{}, #machine{}) -> #machine{}.
save_pause(Why, #request{origin = call} = Request, Machine) ->
    Refused = holt_entity_effects:refuse(Request, Why, Machine),
    holt_entity_streams:save_again([], [], #request{operation = wake}, Refused);
save_pause(_Why, Request, #machine{config = Config, id = Id, now = Now} = Machine) ->
    Due = holt_entity_due:of_row(row(Machine), Id, Now#now.unix_ms, Config),
    Answer =
        case keeps_row_due(Machine) of
            true -> {later, 0};
            false -> {paused, holt_entity_effects:alarm_in(Machine), Due}
        end,
    Waiters = holt_entity_effects:waiter(Request, Answer, change, Machine),
    holt_entity_streams:save_again(Waiters, [], Request, Machine).

%%--------------------------------------------------------------------
%% The poller's requests

%% @doc Returns why the row is due although no alarm may run.  A copy that may be outdated must not
%% keep the poller away for long.
-spec outlook(#machine{}) -> holt_alarm_memory:answer().
outlook(#machine{freshness = Freshness, self = Process} = Machine) ->
    AlarmMs = holt_entity_effects:alarm_in(Machine),
    case {has_taken(Machine), holt_entity_freshness:good_until(Freshness) =/= none} of
        {true, true} -> {running, AlarmMs, Process};
        {true, false} -> {running, min(AlarmMs, ?UNCONFIRMED_MS), Process};
        {false, IsCurrent} -> outlook(AlarmMs, IsCurrent, Machine)
    end.

-spec outlook(AlarmMs :: timeout(), IsCurrent :: boolean(), #machine{}) ->
    holt_alarm_memory:answer().
outlook(AlarmMs, IsCurrent, #machine{state = State, now = #now{unix_ms = Now}} = Machine) ->
    #{marks := Marks} = Row = row(Machine),
    IsParked = is_map_key(blank, Marks) andalso Machine#machine.parking =/= unused,
    case {IsParked orelse keeps_row_due(Machine), holt_entity_schedule:earliest(Row) =< Now} of
        {true, _} when IsCurrent -> {waiting, AlarmMs, Machine#machine.self};
        {_, true} when IsCurrent -> {paused, AlarmMs, holt_entity_state:stored_due(State)};
        _ -> {later, AlarmMs}
    end.

%% @doc Returns the answer to a request for an alarm that has found none to run.  It may have taken
%% tasks instead.  If their write fails, the row keeps its time, and the poller has to come again.
-spec without_alarm(#machine{}) -> holt_alarm_memory:answer().
without_alarm(Machine) ->
    case has_taken(Machine) of
        true -> outlook(Machine);
        false -> done
    end.

%% The poller has to watch a process that has such work.
-spec keeps_row_due(#machine{}) -> boolean().
keeps_row_due(Machine) ->
    holt_entity_streams:has_unsent(Machine) orelse has_taken(Machine).

-spec has_taken(#machine{}) -> boolean().
has_taken(Machine) ->
    map_size(holt_entity_schedule:taken(row(Machine))) > 0.

%% @doc Leaves a due alarm in the store if only that would keep the entity active.  Otherwise the
%% request is a wake.
-spec tend(#request{}, #machine{}) -> #machine{}.
tend(Request, #machine{state = State} = Machine) ->
    IsActive = holt_entity_state:is_restored(State) orelse holt_entity_streams:has_unsent(Machine),
    case holt_entity_effects:alarm_in(Machine) of
        0 when not IsActive ->
            HasFailed = holt_entity_schedule:paused(row(Machine)) =/= [],
            holt_entity_effects:reply(Request, {queued, HasFailed}, note_waiting(Machine));
        _ ->
            holt_entity_effects:prepend([Request#request{operation = wake}], Machine)
    end.

%% @doc Keeps the alarms that have failed listed, while their next attempts wait for a turn.
-spec note_waiting(#machine{}) -> #machine{}.
note_waiting(Machine) ->
    Row = row(Machine),
    Note = fun(Key, Next) ->
        Due = holt_entity_schedule:time(Key, Row),
        Notice = {alarm_waits, Key, Due, holt_entity_schedule:failures(Key, Row)},
        holt_entity_effects:add({emit, Notice}, Next)
    end,
    lists:foldl(Note, Machine, holt_entity_schedule:paused(Row)).

-spec row(#machine{}) -> holt_entity_row:row().
row(#machine{state = State}) ->
    holt_entity_state:row(State).
