%% SPDX-License-Identifier: Apache-2.0

%% `{?REPEAT, Ticket, Messages}' stands for casts whose delivery was interrupted.
-define(REPEAT, '$holt_repeat').
%% `{?START, Start, Message}' is a message whose child is to be started (holt_target_start).
-define(START, '$holt_start').

-record(cast, {
    message :: term(),
    bytes :: pos_integer(),
    sender :: pid(),
    number :: non_neg_integer(),
    queued_unix_ms = 0 :: integer(),
    %% It gets this with its first batch, and keeps it, since its request id is made from it.
    position = none :: holt_cast_ticket:position() | none
}).
