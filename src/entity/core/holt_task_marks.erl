%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which due rows a poller leaves to a node that it is not connected to.
%%
%% The row of a running task is due, so that the task starts again if its node is lost.  But a wake
%% takes the row, and with it the task.  So a member renews a <em>mark</em> in the table while it
%% runs tasks, and the poller leaves a row alone while the host of one of its tasks has a mark.  It
%% needs none for the members that it knows, whose entities it finds by their names.
%%
%% A mark only saves work.  If it ends too early, the task runs twice, and still has one outcome.
-module(holt_task_marks).

-export([renew_ms/0, valid_ms/0, strangers/2, is_elsewhere/3]).

-define(RENEW_MS, 2000).
%% It outlasts a renewal that takes `store_ms'.  With a poll and the pause after a lost node, the
%% tasks of a killed one start again within 15 s.
-define(VALID_MS, 7000).

-type host() :: holt_entity_tasks:host().

-spec renew_ms() -> pos_integer().
renew_ms() ->
    ?RENEW_MS.

-spec valid_ms() -> pos_integer().
valid_ms() ->
    ?VALID_MS.

%% @doc Returns the hosts whose rows are left alone.  `Known' includes those that are lost.
-spec strangers(Marked :: [host()], Known :: [host()]) -> [host()].
strangers(Marked, Known) ->
    ordsets:subtract(ordsets:from_list(Marked), ordsets:from_list(Known)).

%% @doc Returns whether one of these hosts runs a task of a row.  Its entity then runs the alarms
%% too.  If it has not, it may have been killed, while its node goes on with other tasks.
-spec is_elsewhere(holt_entity_row:row(), Strangers :: [host()], UnixMs :: integer()) -> boolean().
is_elsewhere(#{schedule := Schedule} = Row, Strangers, Now) ->
    Tasks = maps:values(holt_entity_schedule:tasks(Schedule)),
    Hosts = [Host || #{stage := {running, Host}} <- Tasks, lists:member(Host, Strangers)],
    Hosts =/= [] andalso holt_entity_schedule:next(Now - ?VALID_MS, Now, #{}, Row) =:= none.
