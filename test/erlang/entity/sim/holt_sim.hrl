%% SPDX-License-Identifier: Apache-2.0

-include("entity/core/holt_entity.hrl").
-include("store/core/holt_writer.hrl").

%% Ends the run unless the condition holds.
-define(ENSURE(Condition, Violation), ((Condition) orelse error({violation, Violation}))).

%% No row of the simulator reaches a limit of this size.
-define(LARGE_BYTES, 1000000).

%% What a callback has done.  One that changes the value returns its `key' as the new one.
-record(result, {
    key,
    %% The id of its message.
    id,
    callback,
    value,
    %% The alarm or task that it has handled, and those that it has set.
    fired = none :: holt_entity_schedule:key() | none,
    alarms = [] :: [{holt_entity_schedule:key(), cancel | {at | in, integer(), Id :: integer()}}],
    tasks = [] :: [{Name :: atom(), cancel | (Id :: integer())}],
    deletes = false,
    stops = false,
    casts = [] :: [{Id :: integer(), Receiver :: integer()}],
    continues = [] :: [Id :: integer()],
    timeouts = [] :: [Ms :: integer()],
    %% The calls that it has answered, and the tag of its own if it has deferred that.
    answers = [] :: [Id :: integer()],
    defers = false
}).

%% The state that an entity should have after a result, a delete or a discard, whose key it takes.
-record(state, {
    key = 0,
    value = 0,
    alarms = #{} :: #{holt_entity_schedule:key() => {UnixMs :: integer(), Id :: integer()}},
    tasks = #{} :: #{Name :: atom() => Id :: integer()},
    %% In Unix milliseconds.  `none': the entity has no state.
    changed_ms = none
}).
