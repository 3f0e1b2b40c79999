%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets a copy outlast a slow store, since a failure wastes all its downtime.  Each of its
%% statements may run twice or late ({@link holt_copy_plan}), and none waits in the writer's queues.
-module(holt_copy_patience).

-export([limit_ms/1, repeat/2]).

-include_lib("kernel/include/logger.hrl").

-define(LIMIT_MS, 15000).
-define(ATTEMPTS, 4).

%% @doc Returns the time limit of one statement.
-spec limit_ms(StoreMs :: pos_integer()) -> pos_integer().
limit_ms(StoreMs) ->
    max(StoreMs, ?LIMIT_MS).

%% @doc Repeats an operation that has run out of time.  A driver, a pool and a lock each have their
%% own error for that, so this goes by how long the failure has taken.
-spec repeat(source | target, fun(() -> Result)) -> Result.
repeat(Side, Operation) ->
    repeat(Side, Operation, ?ATTEMPTS).

-spec repeat(source | target, fun(() -> Result), Attempts :: pos_integer()) -> Result.
repeat(Side, Operation, Attempts) ->
    case timer:tc(Operation) of
        {Us, {error, Reason}} when Us div 1000 > ?LIMIT_MS div 2, Attempts > 1 ->
            Arguments = [Side, holt_entity_store:explain(Reason)],
            ?LOG_NOTICE("holt: copy_all tries the ~s again: ~ts", Arguments, holt_log:meta()),
            repeat(Side, Operation, Attempts - 1);
        {_Us, Result} ->
            Result
    end.
