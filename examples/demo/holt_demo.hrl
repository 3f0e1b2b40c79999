%% SPDX-License-Identifier: Apache-2.0

-define(DEADLINE_MS, 30000).

-record(node, {
    peer :: pid(),
    name :: node(),
    os_pid :: string(),
    %% The first of its names; the others follow.
    first :: pos_integer()
}).
