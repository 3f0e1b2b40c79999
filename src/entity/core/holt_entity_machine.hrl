%% SPDX-License-Identifier: Apache-2.0

-include("holt_entity.hrl").

%% How often an entity that has deferred calls drops those that nobody waits for.
-define(DEFERRED_MS, 1000).

%% A stop would cut off neither a deferred call nor the attempt of a task.
-define(OWES_NOTHING(Machine),
    (map_size(Machine#machine.deferred) =:= 0 andalso map_size(Machine#machine.attempts) =:= 0)
).

%% The monotonic and the Unix time before which a call needs no stage, and its callback.
-type shortcut() :: {UntilMs :: integer(), holt_store:due(), #run{}} | none.

%% The state of holt_entity_machine, which holt_entity_commit, holt_entity_effects and
%% holt_entity_streams share.
-record(machine, {
    config :: holt_entity_config:config(),
    id :: term(),
    %% The entity's process, which its replies name.
    self :: term(),
    %% No other process has this seed.  With the counter it makes ids, and the tags of calls.
    seed :: term(),
    counter = 0 :: non_neg_integer(),
    now :: #now{},

    %% What comes before the next message, and what the first of that waits for.
    agenda = [] :: [holt_entity_machine:task()],
    waits = none :: holt_entity_machine:wait(),
    %% `starting' lasts through the continuations of `init/1', and `deleted' through those of the
    %% callback that has deleted the entity.
    phase = running :: starting | running | deleted | {stopping, Reason :: term()},

    state = none :: holt_entity_state:state() | none,
    %% For holt_entity_preload.
    preload = none ::
        none
        | {running, pos_integer(), BeganMs :: integer()}
        | {done, pos_integer(), holt_writer_entity:result()},
    %% The request whose change has stopped the previous copy.
    rejection = none :: holt_writer_rejections:rejection() | none,
    saves :: holt_entity_saves:saves(),
    after_save :: holt_entity_after_save:after_save(),
    freshness :: holt_entity_freshness:freshness(),
    pace :: holt_entity_pace:pace(),
    streams :: holt_entity_streams:streams(),
    parking = unused :: holt_entity_parking:parking(),
    %% For holt_entity_steps.
    held = #{} :: #{holt_entity_schedule:key() => non_neg_integer()},
    rest = none :: holt_entity_steps:rest(),
    %% The calls that await a reply, by their tags, with their deadlines.
    deferred = #{} :: #{integer() => {#request{}, Ms :: integer()}},
    attempts = #{} :: holt_entity_tasks:attempts(),
    %% The write after which changes of the tasks are to be saved.
    tasks_wait_for = none :: non_neg_integer() | none,
    outcomes_write = 0 :: holt_task_outcomes:write(),
    %% The entity stops as soon as those calls and attempts have ended.  It takes further calls by
    %% id only while it has an attempt.
    parting = none :: none | shutdown | {shutdown, process_redistribution},
    used_ms :: integer(),
    timeout = none :: holt_entity_idle:pending(),
    %% The writes with casts of holt_last_casts.
    stranded = [] :: [{Write :: pos_integer(), Casts :: pos_integer()}],
    %% For holt_entity_shortcut.  It is `unknown' after each step.
    shortcut = unknown :: shortcut() | unknown,

    timers = #{} :: #{holt_entity_effects:timer() => Ms :: integer()},
    %% When the process's one timer fires.
    armed_ms = none :: integer() | none,
    %% The latest first.
    effects = [] :: [holt_entity_machine:effect()]
}).
