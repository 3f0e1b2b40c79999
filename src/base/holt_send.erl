%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends a message without waiting for a busy connection.
-module(holt_send).

-export([post/3]).

%% @doc A full connection suspends the sender, so another process then waits for it.  Later
%% messages may overtake this one.
-spec post(pid() | {atom(), node()}, Message :: term(), [noconnect]) -> ok | noconnect.
post(To, Message, Options) ->
    case erlang:send(To, Message, [nosuspend | Options]) of
        nosuspend ->
            _ = spawn(erlang, send, [To, Message, Options]),
            ok;
        Result ->
            Result
    end.
