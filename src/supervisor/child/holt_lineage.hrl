%% SPDX-License-Identifier: Apache-2.0
%% The key in a keeper's process dictionary while it runs a start function: see holt_lineage.
-define(STARTING, '$holt_starting').
