%% SPDX-License-Identifier: Apache-2.0

%% A statement that the writer has started.
-record(statement, {
    %% They differ only in their types.
    lanes :: [holt_writer_lanes:name(), ...],
    entities :: [holt_writer_core:entity() | abandoned, ...],
    table :: holt_entity_store:table() | none,
    %% Its lane was not allowed to share it.
    is_apart :: boolean(),
    began_ms :: integer(),
    limit_ms :: pos_integer()
}).

-type running() :: #{holt_writer_core:statement_id() => #statement{}}.
