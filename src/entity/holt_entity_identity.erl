%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Says which entity a process is: to holt, and to the tools that show processes and logs.
-module(holt_entity_identity).

-export([assume/2, current/0]).

-define(SELF, '$holt_entity').

%% @doc Makes the calling process that entity.  OTP 27 reads a process's label from this key.
-spec assume(module(), Id :: term()) -> ok.
assume(Type, Id) ->
    Shown = holt_entity_sandbox:id(Id),
    _ = put(?SELF, {Type, Id}),
    _ = put('$process_label', {Type, Shown}),
    _ = put('$initial_call', {Type, init, 1}),
    ok = holt_entity_sandbox:enter(Id),
    logger:set_process_metadata(#{entity => Type, entity_id => Shown}).

%% @doc Returns the type and id of the calling entity.
-spec current() -> holt_entity_outbox:address() | undefined.
current() ->
    get(?SELF).
