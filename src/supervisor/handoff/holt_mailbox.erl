%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Waits for plain processes to work off their mailboxes.
%%
%% Such a process answers no barrier, and must get no message that it does not know.  So only the
%% length of its mailbox shows its progress.  It may never read a message, or feed itself, and so
%% only a new low counts.  The caller limits the whole wait as it does for a server.  Supervisors
%% stop one after the other, so in a stop of the node that limit is also for all of them together.
%%
%% Nor may each supervisor wait anew for messages that are never read.  So the node's stop first
%% notes the waiting messages of all children.  While a process has just those, its time runs.
-module(holt_mailbox).

-export([note_waiting/1, work_off/1]).

%% The time for one message, also for the last.  An unread message delays a move by that much.
-define(MESSAGE_MS, 1500).
-define(LOOK_MS, 100).
%% Kubernetes kills a pod 30 s after SIGTERM, and these processes have yet to stop.
-define(NODE_STOP_MS, 22000).
%% A longer mailbox is not copied.
-define(NOTED_MAX, 100).

%% @doc Notes the messages of the plain processes among these, when the node begins to stop.
-spec note_waiting([pid()]) -> ok.
note_waiting(Pids) ->
    Deadline = holt_deadline:new(?MESSAGE_MS),
    _ = [
        holt_node_facts:put({?MODULE, Pid}, {Deadline, contents(Pid)})
     || Pid <- Pids,
        node(Pid) =:= node(),
        {message_queue_len, Length} <- [process_info(Pid, message_queue_len)],
        Length > 0,
        not holt_probe:is_otp(Pid),
        holt_patience:backlog(Pid) =< ?NOTED_MAX
    ],
    ok.

%% @doc Returns when the mailboxes have stopped shrinking, and at once if they are empty.
-spec work_off([pid()]) -> flushed | unread.
work_off(Pids) ->
    case messages(Pids) of
        0 -> flushed;
        Messages -> wait(Pids, Messages, first_deadline(Pids, Messages))
    end.

-spec first_deadline([pid()], Messages :: pos_integer()) -> holt_deadline:deadline().
first_deadline([Pid], Messages) when Messages =< ?NOTED_MAX ->
    Noted = holt_node_facts:get({?MODULE, Pid}),
    case Noted =/= none andalso element(2, Noted) =:= contents(Pid) of
        true -> element(1, Noted);
        false -> holt_deadline:new(?MESSAGE_MS)
    end;
first_deadline(_Pids, _Messages) ->
    holt_deadline:new(?MESSAGE_MS).

-spec contents(pid()) -> [Message :: term()].
contents(Pid) ->
    Infos = [process_info(Of, messages) || Of <- holt_keepers:tree(Pid)],
    lists:append([Messages || {messages, Messages} <- Infos]).

-spec wait([pid()], Messages :: non_neg_integer(), holt_deadline:deadline()) -> flushed | unread.
wait(Pids, Messages, Deadline) ->
    Began = holt_phase:began_ms(),
    case Began =/= none andalso holt_deadline:left(Began + ?NODE_STOP_MS) =:= 0 of
        true when Messages > 0 -> unread;
        _ -> watch(Pids, Messages, Deadline)
    end.

-spec watch([pid()], Least :: non_neg_integer(), holt_deadline:deadline()) -> flushed | unread.
watch(Pids, Least, Deadline) ->
    ok = timer:sleep(min(?LOOK_MS, holt_deadline:left(Deadline))),
    case {messages(Pids), holt_deadline:left(Deadline)} of
        {Fewer, _} when Fewer < Least -> wait(Pids, Fewer, holt_deadline:new(?MESSAGE_MS));
        {0, 0} -> flushed;
        {_, 0} -> unread;
        {_, _} -> watch(Pids, Least, Deadline)
    end.

-spec messages([pid()]) -> non_neg_integer().
messages(Pids) ->
    lists:sum(lists:map(fun holt_patience:backlog/1, Pids)).
