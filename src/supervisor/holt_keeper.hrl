%% SPDX-License-Identifier: Apache-2.0
%% The state of a keeper.

%% How long beyond its `shutdown' an earlier process of the child is waited for.
-define(FORMER_MS, 5000).

%% After so long a child that waits for a member is looked at again.
-define(PLACE_MS, 500).

-record(data, {
    name :: atom(),
    id :: term(),
    child = quarantined :: holt_keeper:state(),
    restart :: holt_child:restart(),
    shutdown :: holt_child:shutdown(),
    restarts = holt_restarts:new() :: holt_restarts:restarts(),
    %% Why it does not run.
    reason = none :: term(),
    %% The move that brought it here, and when it arrived.
    move = #{} :: holt_child:move(),
    arrived_ms = 0 :: integer(),
    %% A name that it has lost, and until when its exit is blamed on that.
    lost = none :: none | {holt_lineage:refusal(), UntilMs :: integer()},
    %% The process has been asked to hand over, so its next exit is not its own.
    asked = false :: boolean(),
    %% When the process was last given a state.
    given_ms = none :: none | integer(),
    %% A hash of the members at the time of a move on request, or of a refusal to move.
    pinned = none :: none | non_neg_integer(),
    %% The record of a temporary child, which the other side of a netsplit ends.
    backup = none :: none | binary()
}).
