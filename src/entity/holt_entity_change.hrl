%% SPDX-License-Identifier: Apache-2.0

%% A reply to the request that is being handled, or to a call whose handler ran earlier.
-type reply() :: {#request{}, Reply :: term(), current | earlier}.

%% What a callback has done.
-record(change, {
    value :: term(),
    replies :: [reply()],
    casts = #{} :: holt_entity_effects:casts(),
    is_deleted = false :: boolean()
}).
