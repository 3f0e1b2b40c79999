%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which of two unconnected clusters wakes a row with a running task.
%%
%% The row of a running task is due, so that the task starts again if its node is lost.  But a wake
%% takes the row, and with it the task.  So a member renews a <em>mark</em> in the table while it
%% runs tasks, and the poller leaves a row alone while the host of one of its tasks has a mark.  It
%% needs none for the members that it knows, whose entities it finds by their names.
%%
%% An entity may also stop without freeing its task, while its node goes on with other tasks and
%% keeps its mark.  So a cluster without the pollers' lease wakes the rows that are left to it.
%%
%% A mark only saves work.  If it ends too early, the task runs twice, and still has one outcome.
-module(holt_task_marks).

-export([renew_ms/0, valid_ms/0, duty/4, wakes/3]).

-export_type([duty/0]).

-define(RENEW_MS, 2000).
%% It outlasts a renewal that takes `store_ms'.  With a poll and the pause after a lost node, the
%% tasks of a killed one start again within 15 s.
-define(VALID_MS, 7000).

-type host() :: holt_entity_tasks:host().
%% All rows but those with a task on one of these hosts, or only those.
-type duty() :: {all_but | only, [host()]}.

-spec renew_ms() -> pos_integer().
renew_ms() ->
    ?RENEW_MS.

-spec valid_ms() -> pos_integer().
valid_ms() ->
    ?VALID_MS.

%% @doc Returns which rows a poller wakes.  `Known' includes the members that are lost.
-spec duty(HasLease :: boolean(), Marked :: [host()], Present :: [host()], Known :: [host()]) ->
    duty().
duty(true, Marked, _Present, Known) ->
    {all_but, ordsets:subtract(ordsets:from_list(Marked), ordsets:from_list(Known))};
duty(false, Marked, Present, _Known) ->
    {only, ordsets:intersection(ordsets:from_list(Marked), ordsets:from_list(Present))}.

%% @doc Returns whether a due row is this poller's to wake.  The entity of a running task runs its
%% alarms too, so a late one shows that this entity has gone.
-spec wakes(duty(), holt_entity_row:row(), UnixMs :: integer()) -> boolean().
wakes({only, Members}, Row, _Now) ->
    has_task_on(Members, Row);
wakes({all_but, Strangers}, Row, Now) ->
    HasLateAlarm = holt_entity_schedule:next(Now - ?VALID_MS, Now, #{}, Row) =/= none,
    HasLateAlarm orelse not has_task_on(Strangers, Row).

-spec has_task_on([host()], holt_entity_row:row()) -> boolean().
has_task_on(Hosts, #{schedule := Schedule}) ->
    Tasks = maps:values(holt_entity_schedule:tasks(Schedule)),
    [Host || #{stage := {running, Host}} <- Tasks, lists:member(Host, Hosts)] =/= [].
