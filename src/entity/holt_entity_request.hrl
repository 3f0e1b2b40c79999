%% SPDX-License-Identifier: Apache-2.0

%% What an entity knows of the request that it handles.  A plain message or a timer has no caller.
-record(request, {
    from = none :: gen_server:from() | none,
    ticket = none :: holt_entity_row:ticket() | none,
    confirm = false :: boolean(),
    %% `plain': a gen_server call by pid, which takes the bare reply.
    ms = plain :: non_neg_integer() | plain,
    %% When the caller gives up, if its node has said so.
    deadline = none :: holt_deadline:deadline() | none,
    chain = [] :: holt_entity_chain:chain(),
    %% The process that makes the call for a C program.
    proxy = none :: pid() | none,
    %% Casts, alarms and plain messages are background work.
    class = background :: call | background,
    %% The request has waited for the store once, and is not refused after that.
    is_admitted = false :: boolean(),
    %% What its id is made from.
    source = none :: holt_entity_effects:source(),
    %% The row is written even if the state has not changed.
    is_saved = false :: boolean()
}).
