%% SPDX-License-Identifier: Apache-2.0

%% What an entity hands to its writer.  Jobs that wait together are merged into one.
-record(job, {
    %% `none' only waits for the earlier jobs.
    operation ::
        none
        | acquire
        | renew
        | delete
        | {save, holt_writer_row:row(), holt_store:due()}
        | {read, holt_entity_store:read()},
    %% The jobs of calls do not queue behind those of casts and alarms.
    class :: holt_writer_lanes:class(),
    %% The replies that wait until the earlier writes are stored, the latest first.
    waiters = [] :: [holt_writer_entity:waiter()],
    %% Those that also need the store to confirm the token.
    checkers = [] :: [holt_writer_entity:waiter()],
    %% A transient failure is repeated until this time.
    until :: integer(),
    %% So is a write that gets no answer within the time limit of a statement.
    is_patient = false :: boolean(),
    %% When the last of its callers gives up, if all of them may be refused as overloaded.
    deadline = none :: integer() | none,
    %% After this time the token of a missing row is no good for its save (holt_entity_attempts).
    first_save_until = none :: integer() | none,
    %% Counts an entity's jobs.  The writer acknowledges that of the latest in a merged job.  The
    %% job of a courier has none.
    number = 0 :: non_neg_integer(),
    changes = 0 :: non_neg_integer(),
    author = {request, none} :: holt_writer_job:author(),
    %% The writes that were merged, the latest first, and the size of all rows but the last.
    parts = [] :: [#job{}],
    replaced_bytes = 0 :: non_neg_integer(),
    attempts = 0 :: non_neg_integer(),
    %% How the first attempt failed that may have been stored all the same.
    doubt = none :: holt_entity:failure() | none
}).

%% What the writer has to know of an entity type's store.
-record(profile, {
    %% The type of an entity, for the log.
    type = none :: module() | none,
    id :: holt_entity_store:id(),
    store :: holt_entity_store:store(),
    %% The time limit of a statement.
    ms :: pos_integer(),
    %% How many statements may run at once, without and with those that are slow.
    places :: {pos_integer(), pos_integer()} | unlimited,
    is_batching :: boolean(),
    %% Each save changes the token.
    uses_up_tokens = false :: boolean(),
    kind = <<>> :: binary(),
    %% Is equal for the types whose rows may share a statement.
    table = none :: holt_entity_store:table() | none
}).
