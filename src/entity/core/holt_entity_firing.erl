%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Which alarm {@link holt_entity_machine} runs, and what follows from its result.
-module(holt_entity_firing).

-export([adopt/2, choose/2, ahead_of/2, run/2, note_changes/3, failed/3]).

-include("holt_entity_machine.hrl").

%% @doc Gives the machine a state that it has just loaded.
-spec adopt(holt_entity_state:state(), #machine{}) -> #machine{}.
adopt(State, #machine{config = #{incarnation := Incarnation}, failed_alarm = Failed} = Machine) ->
    Row = holt_entity_schedule:adopt(Incarnation, Failed, holt_entity_state:row(State)),
    Machine#machine{state = holt_entity_state:set_row(Row, State)}.

%% @doc Returns the alarm that a request for one is to run now.
-spec choose(#request{}, #machine{}) -> holt_entity_schedule:key() | none.
choose(#request{alarm = next}, #machine{now = #now{unix_ms = Now}} = Machine) ->
    holt_entity_schedule:next(Now, Now, #{}, row(Machine));
choose(#request{alarm = Key}, #machine{now = #now{unix_ms = Now}} = Machine) ->
    case holt_entity_schedule:is_due(Key, Now, row(Machine)) of
        true -> Key;
        false -> none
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
ahead_of(#request{yielded = {Until, Ran}} = Request, #machine{now = Now} = Machine) ->
    MayYield = map_size(Ran) =< holt_entity_schedule:count_max(),
    case holt_entity_schedule:next(Until, Now#now.unix_ms, Ran, row(Machine)) of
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
run(#request{alarm = Key} = Request, #machine{config = #{name := Type}, id = Id} = Machine) ->
    Row = row(Machine),
    At = holt_entity_schedule:time(Key, Row),
    Arguments = [Name || {named, Name} <- [Key]],
    Run = (holt_entity_effects:new_run(handle_alarm, Arguments, Machine))#run{
        alarm = Key,
        due_at = At,
        source = {Type, holt_entity_key:encode(Id), At, holt_entity_schedule:mark(Key, Row)},
        chain = Request#request.chain
    },
    holt_entity_effects:run(Run, Request#request{operation = alarm, due_at = At}, Machine).

%% @doc Follows a callback's result.  An alarm that it has ended may be listed as failing, and the
%% next one needs the timer.
-spec note_changes(Before :: holt_entity_state:state(), #request{}, #machine{}) -> #machine{}.
note_changes(Before, #request{operation = alarm, alarm = Key}, Machine) ->
    Ended = lists:usort([Key | ended(holt_entity_state:row(Before), row(Machine))]),
    note_ended(Ended, rearm(Machine));
note_changes(Before, _Request, #machine{state = State} = Machine) ->
    case holt_entity_state:alarms(Before) =:= holt_entity_state:alarms(State) of
        true -> Machine;
        false -> note_ended(ended(holt_entity_state:row(Before), row(Machine)), rearm(Machine))
    end.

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

%% @doc Takes the failure of an alarm's handler.  That stops the entity, as any other failure does,
%% unless it has named alarms, which a stop would delay.
-spec failed(holt_entity:failure(), #request{}, #machine{}) -> #machine{}.
failed(Why, Request, Machine) ->
    #{alarm := Due} = Row = row(Machine),
    case holt_entity_schedule:has_named(Row) of
        true ->
            pause(Why, Request, Machine);
        false ->
            Reported = holt_entity_effects:add({emit, {alarm_failed, Due, Why}}, Machine),
            holt_entity_stop:fail(Why, holt_entity_effects:refuse(Request, Why, Reported))
    end.

%% The entity saves the pause, so that its row is due for the next alarm that may run.
-spec pause(holt_entity:failure(), #request{}, #machine{}) -> #machine{}.
pause(Why, #request{alarm = Key} = Request, #machine{config = Config, state = State} = Machine) ->
    #machine{seed = Seed, counter = Counter, now = #now{unix_ms = Now}} = Machine,
    {Failures, Ms, Row} =
        holt_entity_schedule:pause(Key, Now, {Config, {Seed, Counter}}, row(Machine)),
    Figures = #{count => 1, failures => Failures, backoff_ms => Ms},
    Notice = {alarm_paused, Key, holt_entity_schedule:time(Key, Row), Why, Figures},
    Paused = Machine#machine{state = holt_entity_state:set_row(Row, State)},
    Next = rearm(holt_entity_effects:add({emit, Notice}, Paused)),
    case Request of
        #request{origin = call} ->
            Refused = holt_entity_effects:refuse(Request, Why, Next),
            holt_entity_streams:save_again([], [], #request{operation = wake}, Refused);
        %% After an error the poller would leave the whole row alone for a time.
        #request{} ->
            Later = {later, holt_entity_effects:alarm_in(Next)},
            Waiters = holt_entity_effects:waiter(Request, Later, change, Next),
            holt_entity_streams:save_again(Waiters, [], Request, Next)
    end.

-spec row(#machine{}) -> holt_entity_row:row().
row(#machine{state = State}) ->
    holt_entity_state:row(State).
