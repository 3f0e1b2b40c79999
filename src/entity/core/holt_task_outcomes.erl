%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when {@link holt_entity_machine} runs the handlers of finished tasks.
%%
%% A lone outcome needs no write of its own: its handler waits for the entity's earlier writes, and
%% the next one removes the task.  Outcomes that wait together are stored first, in one write.  So
%% whatever becomes of one handler, the other tasks do not run again.  Their handlers then run ahead
%% of the store, and the writer merges their saves.
%%
%% An entity reads its mailbox between two <em>turns</em> of handlers.  A few outcomes run ahead of
%% a request, as due alarms do.  Many would keep it waiting, and so run only in their turns.  A turn
%% waits for no place, since its outcomes may not be stored.
-module(holt_task_outcomes).

-export([deliver/1, take_turn/2, in_turns/1, prepare/2]).

-export_type([turn/0, write/0]).

-include("holt_entity_machine.hrl").

-define(TURN_MS, 50).
-define(FEW, 8).
%% Outcomes wait for further ones only up to this size, which they take from the room in the row.
-define(GATHERED_BYTES_MAX, 1048576).

%% The time of a turn counts from the end of its first handler, which may have to wait for a write.
-type turn() :: all | {UntilMs :: integer() | none, Names :: [term()]}.
%% The last write that an outcome's handler has to wait for, or `unsent' after a new outcome.
-type write() :: non_neg_integer() | unsent.

%% @doc Follows the end of a task.  The timer comes after the reports that are in the mailbox.
-spec deliver(#machine{}) -> #machine{}.
deliver(Machine) ->
    Next = Machine#machine{outcomes_write = unsent},
    case may_gather(Machine) of
        true -> holt_entity_effects:set_timer(outcomes, 0, Next);
        false -> holt_entity_effects:append({outcomes, all}, Next)
    end.

-spec may_gather(#machine{}) -> boolean().
may_gather(#machine{config = #{sandbox := true}}) ->
    false;
may_gather(#machine{attempts = Attempts}) when map_size(Attempts) =:= 0 ->
    false;
may_gather(Machine) ->
    Sizes = [byte_size(Outcome) || {_, #{stage := {finished, Outcome}}} <- waiting(Machine)],
    lists:sum(Sizes) =< ?GATHERED_BYTES_MAX.

%% @doc Puts the next handler of a turn on the agenda.
-spec take_turn(turn(), #machine{}) -> #machine{}.
take_turn(all, Machine) ->
    case lists:sort([{At, Name} || {Name, #{at := At}} <- waiting(Machine)]) of
        [] -> Machine;
        Sorted -> handle_first(none, [Name || {_At, Name} <- Sorted], Machine)
    end;
take_turn({_Until, []}, Machine) ->
    Machine;
take_turn({none, Names}, #machine{now = #now{ms = Now}} = Machine) ->
    handle_first(Now + ?TURN_MS, Names, Machine);
take_turn({Until, Names}, #machine{now = #now{ms = Now}} = Machine) when Now < Until ->
    handle_first(Until, Names, Machine);
take_turn(_Over, Machine) ->
    holt_entity_effects:set_timer(outcomes, 0, Machine).

-spec handle_first(UntilMs :: integer() | none, Names :: [term(), ...], #machine{}) -> #machine{}.
handle_first(Until, [Name | Later], Machine) ->
    holt_entity_effects:prepend([request(Name), {outcomes, {Until, Later}}], Machine).

-spec request(Name :: term()) -> #request{}.
request(Name) ->
    #request{operation = alarm, alarm = {task, Name}, origin = due_alarm}.

%% @doc Returns the outcomes that do not run ahead of requests.  A test expects all to have run.
-spec in_turns(#machine{}) -> #{holt_entity_schedule:key() => []}.
in_turns(#machine{config = #{sandbox := true}}) ->
    #{};
in_turns(Machine) ->
    case waiting(Machine) of
        Few when length(Few) =< ?FEW -> #{};
        Many -> maps:from_keys([{task, Name} || {Name, _Task} <- Many], [])
    end.

%% @doc Returns whether the handler of an outcome may run ahead of the writes that are under way.
%% After a restart even a lone outcome is stored first: its handler may be what has killed the
%% entity, and only that is to be repeated.
-spec prepare(Name :: term(), #machine{}) -> {boolean(), #machine{}}.
prepare(Name, #machine{outcomes_write = unsent} = Machine) ->
    case waiting(Machine) of
        [{Name, #{failures := 0, delays := 0}}] ->
            {false, Machine};
        _SeveralOrRestarted ->
            Saved = holt_entity_streams:save_again([], [], request(Name), Machine),
            Write = holt_entity_saves:last_write(Saved#machine.saves),
            {false, Saved#machine{outcomes_write = Write}}
    end;
prepare(_Name, #machine{outcomes_write = Write, saves = Saves} = Machine) ->
    {holt_entity_saves:is_done(Write, Saves), Machine}.

-spec waiting(#machine{}) -> [{Name :: term(), holt_entity_tasks:task()}].
waiting(#machine{state = State, now = #now{unix_ms = Now}}) ->
    holt_entity_schedule:outcomes(Now, holt_entity_state:row(State)).
