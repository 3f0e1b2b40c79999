%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets an entity read its mailbox between the steps of a long job.
%%
%% A due alarm runs ahead of each message.  One that sets itself to 0 ms would thus cost every
%% waiting request a step.  So an alarm that has just run is <em>held</em>, and the entity sends
%% itself the event that releases it.  The messages before that event do not wait for the alarm.
%%
%% An alarm is not held if a request has set it since, or if it was set to a time yet to come.
%%
%% Not all waiting requests are in the mailbox.  A sender has one batch of casts under way, and its
%% next batch or call follows only when that is saved.  So after a batch the job <em>rests</em>: its
%% alarm stays held until the senders have been quiet for a moment.  A rest lasts at most as long as
%% the step before it, so that endless casts cannot stop the job.
-module(holt_entity_steps).

-export([note_changes/3, next/3, note_casts/1, wait/2, release/3]).

-export_type([rest/0]).

-include("holt_entity_machine.hrl").

%% The time for a reply to reach a sender, and for its next request to arrive.
-define(QUIET_MS, 250).

-type key() :: holt_entity_schedule:key().
%% `possible': no cast has come since the step.  `wanted': the quiet time has yet to begin.
-type rest() :: none | {possible | wanted | {until, Ms :: integer()}, LatestEndMs :: integer()}.

%% @doc Follows a callback that has changed the alarms.  An alarm that has ended is held too if
%% another is due, since the two may keep setting each other.
-spec note_changes(Before :: holt_entity_row:row(), #request{}, #machine{}) -> #machine{}.
note_changes(Before, #request{alarm = next}, #machine{held = Held} = Machine) ->
    IsSame = fun(Key, _) -> holt_entity_schedule:time(Key, Before) =:= time(Key, Machine) end,
    keep(maps:filter(IsSame, Held), Machine);
note_changes(Before, #request{alarm = Key, began_ms = Began} = Request, Machine) ->
    #machine{held = Held, counter = Number} = Machine,
    Kept = maps:filter(fun(Other, _) -> not is_to_come(Other, Machine) end, Held),
    WasToCome = is_to_come(Key, Machine) orelse has_become_due(Before, Request, Machine),
    case holt_entity_effects:alarm_in(Machine) =:= 0 andalso not WasToCome of
        true -> remind(Key, allow_rest(Began, Machine#machine{held = Kept#{Key => Number}}));
        false -> keep(Kept, Machine)
    end.

%% The time that a handler has set may pass before its continuation changes another alarm or a task.
-spec has_become_due(Before :: holt_entity_row:row(), #request{}, #machine{}) -> boolean().
has_become_due(Before, #request{operation = {continue, _}, alarm = Key}, Machine) ->
    At = holt_entity_schedule:time(Key, Before),
    At =/= none andalso At =:= time(Key, Machine) andalso not is_map_key(Key, Machine#machine.held);
has_become_due(_Before, _Handler, _Machine) ->
    false.

-spec keep(Held :: #{key() => non_neg_integer()}, #machine{}) -> #machine{}.
keep(Held, Machine) when map_size(Held) =:= 0 -> Machine#machine{held = Held, rest = none};
keep(Held, Machine) -> Machine#machine{held = Held}.

%% Other alarms may keep running during a rest, and must not prolong it.  A test wakes its entities
%% until no alarm is due.
-spec allow_rest(BeganMs :: integer(), #machine{}) -> #machine{}.
allow_rest(_Began, #machine{config = #{sandbox := true}} = Machine) ->
    Machine;
allow_rest(Began, #machine{rest = Rest, now = #now{ms = Now}} = Machine) ->
    End = Now + (Now - Began),
    case Rest of
        none -> Machine#machine{rest = {possible, End}};
        {possible, Earlier} -> Machine#machine{rest = {possible, max(Earlier, End)}};
        _Begun -> Machine
    end.

-spec is_to_come(key(), #machine{}) -> boolean().
is_to_come(Key, #machine{now = #now{unix_ms = Now}} = Machine) ->
    At = time(Key, Machine),
    is_integer(At) andalso At > Now.

-spec time(key(), #machine{}) -> holt_store:due().
time(Key, #machine{state = State}) ->
    holt_entity_schedule:time(Key, holt_entity_state:row(State)).

%% @doc Returns the first alarm that was due at a time and goes ahead of requests, except for these.
-spec next(UnixMs :: integer(), Except :: #{key() => term()}, #machine{}) -> key() | none.
next(Until, Except, #machine{state = State, held = Held, now = #now{unix_ms = Now}} = Machine) ->
    Row = holt_entity_state:row(State),
    case holt_entity_schedule:first(Row) =< Now of
        true ->
            Behind = maps:merge(Held, holt_task_outcomes:in_turns(Machine)),
            holt_entity_schedule:next(Until, Now, maps:merge(Behind, Except), Row);
        false ->
            none
    end.

%% @doc Notes a batch of casts: at its arrival, since it may be set aside for a turn or a place, and
%% at its end, when its sender may have more requests.
-spec note_casts(#machine{}) -> #machine{}.
note_casts(#machine{rest = {_Stage, End}, now = #now{ms = Now}} = Machine) when Now < End ->
    Machine#machine{rest = {wanted, End}};
note_casts(Machine) ->
    Machine.

%% @doc Serves the timer or the poller, which has found an alarm held.  The releasing events are
%% sent again, since a rest ignores them, and a handler's `receive' may have taken them.
-spec wait(#request{}, #machine{}) -> #machine{}.
wait(Request, #machine{rest = {wanted, End}, saves = Saves, now = #now{ms = Now}} = Machine) ->
    case holt_entity_saves:is_writing(Saves) of
        true -> holt_entity_effects:flush(Request, Machine);
        false -> wait(Request, Machine#machine{rest = {{until, min(End, Now + ?QUIET_MS)}, End}})
    end;
wait(Request, #machine{rest = {{until, Ms}, _End}, now = #now{ms = Now}} = Machine) when Now < Ms ->
    Timed = holt_entity_effects:set_timer(alarm, Ms - Now, Machine),
    holt_entity_effects:reply(Request, holt_entity_firing:without_alarm(Machine), Timed);
wait(Request, #machine{held = Held} = Machine) ->
    Reminded = lists:foldl(fun remind/2, Machine, maps:keys(Held)),
    Answer = holt_entity_firing:without_alarm(Machine),
    holt_entity_effects:reply(Request, Answer, holt_entity_effects:arm_alarm(Reminded)).

-spec remind(key(), #machine{}) -> #machine{}.
remind(Key, #machine{held = Held} = Machine) ->
    holt_entity_effects:add({yield, {release_alarm, Key, map_get(Key, Held)}}, Machine).

%% @doc Takes the releasing event.  The number tells it from a repeat of that for an earlier run.
-spec release(key(), Number :: non_neg_integer(), #machine{}) -> #machine{}.
release(Key, Number, #machine{held = Held} = Machine) ->
    case {Held, is_resting(Machine)} of
        {#{Key := Number}, false} -> Machine#machine{held = maps:remove(Key, Held), rest = none};
        _ -> Machine
    end.

-spec is_resting(#machine{}) -> boolean().
is_resting(#machine{rest = {wanted, End}, now = #now{ms = Now}}) -> Now < End;
is_resting(#machine{rest = {{until, Ms}, _End}, now = #now{ms = Now}}) -> Now < Ms;
is_resting(_Machine) -> false.
