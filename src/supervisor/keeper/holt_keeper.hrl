%% SPDX-License-Identifier: Apache-2.0
%% The state of a keeper.
-record(data, {
    name :: atom(),
    id :: term(),
    life :: holt_lifecycle:life(),
    %% How long its last start took.
    start_ms = 0 :: non_neg_integer(),
    %% What the child's next process needs.
    move = #{} :: holt_child:move(),
    %% What few children need at a time; holt_keeper lists the keys.
    notes = #{} :: holt_keeper:notes()
}).
