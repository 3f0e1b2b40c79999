%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets an entity read its mailbox between the steps of a long job.
%%
%% A due alarm runs ahead of each message.  One that sets itself to 0 ms would thus cost every
%% waiting request a step.  So an alarm that has just run is <em>held</em>, and the entity sends
%% itself the event that releases it.  The messages before that event do not wait for the alarm.
%%
%% An alarm is not held if a request has set it since, or if it was set to a time yet to come.
-module(holt_entity_steps).

-export([note_changes/3, next/3, remind/2, release/3]).

-include("holt_entity_machine.hrl").

-type key() :: holt_entity_schedule:key().

%% @doc Follows a callback that has changed the alarms.  An alarm that has ended is held too if
%% another is due, since the two may keep setting each other.
-spec note_changes(Before :: holt_entity_row:row(), #request{}, #machine{}) -> #machine{}.
note_changes(Before, #request{alarm = next}, #machine{held = Held} = Machine) ->
    IsSame = fun(Key, _) -> holt_entity_schedule:time(Key, Before) =:= time(Key, Machine) end,
    Machine#machine{held = maps:filter(IsSame, Held)};
note_changes(_Before, #request{alarm = Key}, #machine{held = Held, counter = Number} = Machine) ->
    Kept = maps:filter(fun(Other, _) -> not is_to_come(Other, Machine) end, Held),
    case holt_entity_effects:alarm_in(Machine) =:= 0 andalso not is_to_come(Key, Machine) of
        true -> remind(Key, Machine#machine{held = Kept#{Key => Number}});
        false -> Machine#machine{held = Kept}
    end.

-spec is_to_come(key(), #machine{}) -> boolean().
is_to_come(Key, #machine{now = #now{unix_ms = Now}} = Machine) ->
    At = time(Key, Machine),
    is_integer(At) andalso At > Now.

-spec time(key(), #machine{}) -> holt_store:due().
time(Key, #machine{state = State}) ->
    holt_entity_schedule:time(Key, holt_entity_state:row(State)).

%% @doc Returns the first alarm that was due at a time, and is neither held nor one of these.
-spec next(UnixMs :: integer(), Except :: #{key() => term()}, #machine{}) -> key() | none.
next(Until, Except, #machine{state = State, held = Held, now = #now{unix_ms = Now}}) ->
    holt_entity_schedule:next(Until, Now, maps:merge(Held, Except), holt_entity_state:row(State)).

%% @doc Sends the event that releases a held alarm.  It is sent again whenever the timer or the
%% poller finds the alarm held, since a handler's `receive' may have taken it.
-spec remind(key(), #machine{}) -> #machine{}.
remind(Key, #machine{held = Held} = Machine) ->
    holt_entity_effects:add({yield, {release_alarm, Key, map_get(Key, Held)}}, Machine).

%% @doc Takes that event.  The number tells it from a repeat of the event for an earlier run.
-spec release(key(), Number :: non_neg_integer(), #machine{}) -> #machine{}.
release(Key, Number, #machine{held = Held} = Machine) ->
    case Held of
        #{Key := Number} -> Machine#machine{held = maps:remove(Key, Held)};
        #{} -> Machine
    end.
