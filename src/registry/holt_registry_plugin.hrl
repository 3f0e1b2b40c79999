%% SPDX-License-Identifier: Apache-2.0
%% A process with this key in its dictionary has its lookups reported: see holt_registry_plugin.
-define(REPORT_LOOKUPS, '$holt_report_lookups').
