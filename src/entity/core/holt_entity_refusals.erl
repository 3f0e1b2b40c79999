%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides from the members' refusals whether a caller may start an entity out of line
%% ({@link holt_entity_activation}).
%%
%% Only the first member in line for an id is sure to start no second copy.  But in a partial
%% netsplit that member may be out of reach, or the members may never agree which one it is.  So a
%% caller overrules them once they have refused for a second.
%%
%% That must not happen during a join or a stop, however slow.  The first member would open its gate
%% while the name of the other copy is on its way, and in the map one copy's save would be lost.  So
%% refusals count only within one view of the caller, and only until a member is about to open.
-module(holt_entity_refusals).

-export([new/0, add/5, plan/2]).

-export_type([refusals/0, plan/0]).

%% The members' views of each other agree within this time, except in a partial netsplit.
-define(AGREE_MS, 1000).

-record(refusals, {
    view :: term(),
    %% The times of the first refusal and of the last.
    first_ms :: integer(),
    last_ms :: integer(),
    closed = [] :: [holt_nif:member()]
}).

-opaque refusals() :: #refusals{} | none.
%% `overrule': the caller goes by its own view, and passes over these members.
-type plan() :: in_line | {overrule, Closed :: [holt_nif:member()]}.

-spec new() -> refusals().
new() ->
    none.

%% @doc Notes the refusal of a member that the caller has chosen in this view.
-spec add(holt_entity_gate:refusal(), holt_nif:member(), View :: term(), integer(), refusals()) ->
    refusals().
add(pending, _Member, _View, _Now, _Earlier) ->
    none;
add(not_first, _Member, View, Now, #refusals{view = View} = Refusals) ->
    Refusals#refusals{last_ms = Now};
add(closed, Member, View, Now, #refusals{view = View, closed = Closed} = Refusals) ->
    Refusals#refusals{last_ms = Now, closed = lists:usort([Member | Closed])};
add(Refusal, Member, View, Now, _NoneOrOfOtherView) ->
    add(Refusal, Member, View, Now, #refusals{view = View, first_ms = Now, last_ms = Now}).

%% @doc Returns how the next attempt chooses its member.  The caller's own pauses prove nothing, so
%% only the time between two refusals counts.
-spec plan(View :: term(), refusals()) -> plan().
plan(View, #refusals{view = View, first_ms = First, last_ms = Last, closed = Closed}) when
    Last - First >= ?AGREE_MS
->
    {overrule, Closed};
plan(_View, _Refusals) ->
    in_line.
