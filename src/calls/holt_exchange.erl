%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends one attempt of a request to a process, and returns its outcome.
-module(holt_exchange).

-compile({inline, [replied/2]}).

-export([send/4, call/4, on_sent/1]).

-dialyzer({no_improper_lists, [call/4, await_last/4, await_remote/3, await_change/4]}).

%% A caller begins to look out for a silent node after this time, and gives one as long to reply.
-define(SILENT_MS, 500).

-spec send(pid(), holt_target:message(), Sender :: pid(), holt_remote:timeout_ms()) ->
    holt_target:outcome().
send(Pid, {call, Request}, Sender, Ms) ->
    call(Pid, Request, Sender, Ms);
send(Pid, {casts, Request}, Sender, _Ms) ->
    call(Pid, Request, Sender, holt_deadline:timeout_ms(infinity));
%% A sender tries once, without any time, and then leaves its cast to a courier.
send(Pid, {messages, Messages}, _Sender, Ms) ->
    case send_all(Pid, Messages, 0) of
        0 when Ms > 0 -> {ok, holt_send:offer_if_moving(Pid, Messages)};
        Sent -> {ok, Sent}
    end.

%% What a busy connection does not take stays queued, and so survives the loss of that connection.
-spec send_all(pid(), [term()], Sent :: non_neg_integer()) -> non_neg_integer().
send_all(_Pid, [], Sent) ->
    Sent;
send_all(Pid, [Message | Messages], Sent) ->
    case erlang:send(Pid, Message, [nosuspend]) of
        ok -> send_all(Pid, Messages, Sent + 1);
        nosuspend -> Sent
    end.

%% @doc This is the protocol of gen_server:call/3, which cannot name another process as the caller.
-spec call(pid(), term(), Sender :: pid(), holt_remote:timeout_ms()) -> holt_target:outcome().
call(Pid, Request, Sender, Ms) ->
    Alias = monitor(process, Pid, [{alias, demonitor}]),
    _ = erlang:send(Pid, {'$gen_call', {Sender, [alias | Alias]}, Request}, [noconnect]),
    _ = note_sent(Pid, Sender),
    case node(Pid) =:= node() of
        true -> await_last(Alias, Pid, Ms, timeout);
        false -> await_remote(Alias, Pid, Ms)
    end.

%% @doc Has a function called with the process after each call that the calling process sends on
%% behalf of another, before it waits for the reply.
-spec on_sent(fun((pid()) -> term())) -> ok.
on_sent(Fun) ->
    _ = put({?MODULE, on_sent}, Fun),
    ok.

-spec note_sent(pid(), Sender :: pid()) -> term().
note_sent(Pid, Sender) ->
    case Sender =/= self() andalso get({?MODULE, on_sent}) of
        Fun when is_function(Fun) -> Fun(Pid);
        _ -> ok
    end.

%% A frozen node keeps its connection, so no monitor fires.  A caller whose reply takes a while
%% therefore also waits for the failure detector.
-spec await_remote(reference(), pid(), Ms :: non_neg_integer()) -> holt_target:outcome().
await_remote(Alias, Pid, Ms) when Ms =< ?SILENT_MS ->
    await_last(Alias, Pid, Ms, timeout);
await_remote(Alias, Pid, Ms) ->
    Deadline = holt_deadline:new(Ms),
    receive
        {[alias | Alias], Reply} -> replied(Alias, Reply);
        {'DOWN', Alias, process, _, Reason} -> exited(Pid, Reason)
    after ?SILENT_MS -> watch_node(Alias, Pid, Deadline)
    end.

-spec watch_node(reference(), pid(), holt_deadline:deadline()) -> holt_target:outcome().
watch_node(Alias, Pid, Deadline) ->
    Topic = {holt_heartbeat, node(Pid)},
    Outcome = await_change(Alias, Pid, holt_wait:subscribe(Topic, Alias), Deadline),
    ok = holt_wait:unsubscribe(Topic, Alias),
    %% Any outcome but `again' has removed the monitor and its alias, so no change comes later.
    ok = flush_changes(Alias),
    case Outcome of
        again -> watch_node(Alias, Pid, Deadline);
        _ -> Outcome
    end.

-spec flush_changes(reference()) -> ok.
flush_changes(Alias) ->
    receive
        {Alias, changed} -> flush_changes(Alias)
    after 0 -> ok
    end.

-spec await_change(reference(), pid(), MaxMs :: pos_integer(), holt_deadline:deadline()) ->
    holt_target:outcome() | again.
await_change(Alias, Pid, MaxMs, Deadline) ->
    case {holt_heartbeat:state(node(Pid)), holt_deadline:left(Deadline)} of
        {_, Left} when Left =< ?SILENT_MS ->
            await_last(Alias, Pid, Left, timeout);
        {silent, _} ->
            await_last(Alias, Pid, ?SILENT_MS, {nodedown, node(Pid)});
        {_, Left} ->
            receive
                {[alias | Alias], Reply} -> replied(Alias, Reply);
                {'DOWN', Alias, process, _, Reason} -> exited(Pid, Reason);
                {Alias, changed} -> again
            after min(Left, MaxMs) -> again
            end
    end.

-spec await_last(reference(), pid(), non_neg_integer(), Late :: term()) -> holt_target:outcome().
await_last(Alias, Pid, Ms, Late) ->
    receive
        {[alias | Alias], Reply} -> replied(Alias, Reply);
        {'DOWN', Alias, process, _, Reason} -> exited(Pid, Reason)
    after Ms ->
        true = demonitor(Alias, [flush]),
        receive
            {[alias | Alias], Reply} -> {ok, Reply}
        after 0 -> {exit, Late}
        end
    end.

-spec replied(reference(), Reply :: term()) -> holt_target:outcome().
replied(Alias, Reply) ->
    true = demonitor(Alias, [flush]),
    {ok, Reply}.

-spec exited(pid(), Reason :: term()) -> holt_target:outcome().
exited(Pid, noconnection) -> {exit, {nodedown, node(Pid)}};
exited(_Pid, Reason) -> {exit, Reason}.
