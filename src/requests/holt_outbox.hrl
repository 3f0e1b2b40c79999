%% SPDX-License-Identifier: Apache-2.0

%% `{?REPEAT, Ticket, Messages}' stands for casts whose delivery was interrupted.
-define(REPEAT, '$holt_repeat').
