%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notes for its test when an entity has its next alarm or its expiry.  The note outlasts the
%% entity's process, so {@link holt_sandbox_advance} needs no poll of the store.
%%
%% A new time is noted before any reply leaves.  The earlier ones stay until the row is stored,
%% since its save may fail.  A time too many only wakes the entity for nothing.
-module(holt_sandbox_times).

-export([new/1, owner/1, update/2]).

-export_type([times/0]).

-record(times, {
    owner :: pid(),
    entity :: holt_stored_casts:address(),
    noted = [] :: ordsets:ordset(integer())
}).

-type times() :: #times{}.

%% @doc Takes over the notes of the entity's earlier processes, if it belongs to a test.
-spec new(holt_stored_casts:address()) -> times() | none.
new({_Type, Id} = Entity) ->
    case holt_entity_sandbox:owner(Id) of
        none -> none;
        Owner -> #times{owner = Owner, entity = Entity, noted = holt_sandbox_work:times(Entity)}
    end.

-spec owner(times()) -> pid().
owner(#times{owner = Owner}) ->
    Owner.

%% @doc Follows a step of the entity's machine.
-spec update(holt_entity_machine:machine(), times()) -> times().
update(Machine, #times{entity = {_Type, Id} = Entity, noted = Before} = Times) ->
    After =
        case holt_entity_machine:first_time(Machine) of
            {stored, none} -> [];
            {stored, First} -> [First];
            {unsure, none} -> Before;
            {unsure, First} -> ordsets:add_element(First, Before)
        end,
    _ = [holt_sandbox_work:note(Id, {due, At, Entity}) || At <- After -- Before],
    _ = [holt_sandbox_work:forget(Id, {due, At, Entity}) || At <- Before -- After],
    Times#times{noted = After}.
