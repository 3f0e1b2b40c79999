%% SPDX-License-Identifier: Apache-2.0

-include("holt_entity_request.hrl").

%% The state of an entity's process.
-record(data, {
    config :: holt_entity_config:config(),
    id :: term(),
    alias :: reference(),
    state = none :: holt_entity_state:state() | none,
    saves :: holt_entity_saves:saves(),
    used_ms :: integer(),
    mailbox :: holt_entity_mailbox:mailbox(),
    deliveries = queue:new() :: queue:queue({holt_entity_request:operation(), #request{}}),
    place = none :: holt_entity_lru:place(),
    %% Calls that await a reply, with their deadlines.
    deferred = #{} :: #{integer() => {#request{}, holt_deadline:deadline()}},
    %% The last process that has asked about the inbox's streams, and when it began.
    audit = none :: {pid(), Ms :: integer()} | none,
    timers = #{} :: #{holt_entity_timers:kind() => reference()}
}).
