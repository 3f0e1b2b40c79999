%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a child is dropped as the duplicate of another, as pure functions.
%%
%% Two children with different ids may want the same name.  The one that has it is the
%% <em>original</em>.  The other waits, and {@link holt_dispute} drops it: it ends its record.  In a
%% netsplit each side may take the other child for the original, and yet one has to remain.
%%
%% <ul>
%% <li>A minority drops no child.</li>
%% <li>A majority marks the duplicate, and then hears from a majority.  So of two members that drop
%%     each other's original, at least one sees that its own original is marked.</li>
%% <li>That member first renews its original, which then survives the other's drop.  A drop
%%     ends only what was marked, so it spares a renewal that has arrived in between.</li>
%% <li>Of two equal halves neither can hear from a majority, and the other one may have crashed.
%%     So a half always renews.  A majority does not, since a renewed child also survives a
%%     termination on the other side.</li>
%% <li>A waiting duplicate ends with its original, or a termination would only make room for it.
%%     But if the original is marked, it was dropped, maybe in favour of this very child.</li>
%% </ul>
-module(holt_drop_rule).

-export([steps/3, without_holder/1]).

-export_type([step/0, original/0]).

%% If a step fails, the duplicate goes on waiting.
-type step() ::
    %% This member has the others' records.
    {ready, majority | any}
    %% The local record of the original names the holder.
    | recorded
    %% Marks the duplicate.
    | mark
    %% A majority has the mark, and this member has all that they had then.
    | hear
    | {renew, always | if_marked}
    %% Ends the record, unless it has been renewed since the mark.
    | drop.
%% What the local replica shows of the original.
-type original() :: present | moving | terminated | dropped.

%% @doc Returns the steps of a drop.  `IsShared': the original has the same supervisor.
-spec steps(Voters :: non_neg_integer(), Present :: non_neg_integer(), IsShared :: boolean()) ->
    [step(), ...] | wait.
steps(Voters, Present, true) when 2 * Present > Voters ->
    [{ready, majority}, recorded, mark, hear, recorded, {renew, if_marked}, drop];
steps(Voters, Present, false) when 2 * Present > Voters ->
    [{ready, majority}, mark, drop];
steps(Voters, Present, true) when 2 * Present =:= Voters ->
    [{ready, any}, recorded, mark, {renew, always}, drop];
steps(_Voters, _Present, _IsShared) ->
    wait.

%% @doc Decides about a waiting duplicate whose name is no longer with the holder that refused it.
%%
%% The names are free while the original moves.  A duplicate that took them would have the original
%% dropped, with the state that it carries.
-spec without_holder(original()) -> start | wait | finish.
without_holder(terminated) -> finish;
without_holder(moving) -> wait;
without_holder(dropped) -> start;
without_holder(present) -> start.
