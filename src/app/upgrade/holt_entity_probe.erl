%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Answers a node of 0.5.0 that has lost its store, and asks whether this one has it.
-module(holt_entity_probe).

-export([read/1]).

-spec read(Type :: module()) -> ok | {error, term()}.
read(Type) ->
    #{store := Store} = holt_entity_config:find(Type),
    holt_entity_store:check(Store, usual, infinity).
