%% SPDX-License-Identifier: Apache-2.0

%% A statement that the writer has started.
-record(statement, {
    %% They differ only in their types.
    lanes :: [holt_writer_lanes:name(), ...],
    entities :: [holt_writer_core:entity() | abandoned, ...],
    table :: holt_entity_store:table() | none,
    %% It changes rows, unlike a poll or a check of tokens.
    is_commit :: boolean(),
    %% Its lane was not allowed to share it.
    is_apart :: boolean(),
    began_ms :: integer(),
    limit_ms :: pos_integer()
}).
