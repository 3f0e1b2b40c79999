%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends one attempt of a request to a process, and returns its outcome.
-module(holt_exchange).

-compile({inline, [replied/2]}).

-export([send/4, call/4]).

-dialyzer({no_improper_lists, [call/4, await_last/4, await_remote/3]}).

%% The interval at which a waiting caller looks for a silent node.
-define(SILENT_MS, 500).

-spec send(pid(), holt_target:message(), Sender :: pid(), holt_remote:timeout_ms()) ->
    holt_target:outcome().
send(Pid, {call, Request}, Sender, Ms) ->
    call(Pid, Request, Sender, Ms);
send(Pid, {call, Request, OwnMs}, Sender, _Ms) ->
    call(Pid, Request, Sender, OwnMs);
send(Pid, {messages, Messages}, _Sender, _Ms) ->
    {ok, send_all(Pid, Messages, 0)}.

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
    case node(Pid) =:= node() of
        true -> await_last(Alias, Pid, Ms, timeout);
        false -> await_remote(Alias, Pid, Ms)
    end.

%% A frozen node keeps its connection, so no monitor fires.  The caller therefore waits in slices,
%% and gives a silent node one last slice.
-spec await_remote(reference(), pid(), Ms :: non_neg_integer()) -> holt_target:outcome().
await_remote(Alias, Pid, Ms) when Ms =< ?SILENT_MS ->
    await_last(Alias, Pid, Ms, timeout);
await_remote(Alias, Pid, Ms) ->
    Deadline = holt_deadline:new(Ms),
    receive
        {[alias | Alias], Reply} -> replied(Alias, Reply);
        {'DOWN', Alias, process, _, Reason} -> exited(Pid, Reason)
    after ?SILENT_MS ->
        case {holt_heartbeat:state(node(Pid)), holt_deadline:left(Deadline)} of
            {silent, Left} when Left > ?SILENT_MS ->
                await_last(Alias, Pid, ?SILENT_MS, {nodedown, node(Pid)});
            {_, Left} ->
                await_remote(Alias, Pid, Left)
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
