%% SPDX-License-Identifier: Apache-2.0
%% Whether the handoff messages with this `handoff_tag' are calls and casts.
-define(USES_CALLS(Tag), (Tag =:= holt orelse Tag =:= swarm orelse Tag =:= distable)).
