%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends a message without waiting for a busy connection.
-module(holt_send).

-export([post/3, offer/2, offer_if_moving/2]).

%% What one process may add to one full connection.  That is four times the default `window_bytes'.
-define(EXTRA_BYTES_MAX, (1 bsl 20)).
%% The runtime's own memory for a queued message.
-define(OVERHEAD_BYTES, 256).

-type destination() :: pid() | {atom(), node()}.
%% What this process has added to each full connection, and a process that exits when that has room.
-type extras() :: #{node() => {Waiter :: pid(), Bytes :: non_neg_integer()}}.

%% @doc A full connection suspends the sender, so another process then waits for it.  Later
%% messages may overtake this one.
-spec post(destination() | reference(), Message :: term(), [noconnect]) -> ok | noconnect.
post(To, Message, Options) ->
    case erlang:send(To, Message, [nosuspend | Options]) of
        nosuspend ->
            _ = spawn(erlang, send, [To, Message, Options]),
            ok;
        Result ->
            Result
    end.

%% @doc Sends in order over an existing connection, for a server that must not be suspended.
%%
%% A full connection still queues the message of a sender that it suspends.  Such senders can keep
%% it full for ever, so one that only tried again with `nosuspend' would starve.  This function
%% therefore queues a limited amount beyond the connection's own limit, and returns `nosuspend' only
%% when that is used up, or before OTP 25.3.
-spec offer(destination(), Message :: term()) -> ok | noconnect | nosuspend.
offer(To, Message) ->
    case erlang:send(To, Message, [noconnect, nosuspend]) of
        nosuspend -> offer_extra(To, Message, node_of(To));
        Result -> Result
    end.

-spec offer_extra(destination(), Message :: term(), node()) -> ok | noconnect | nosuspend.
offer_extra(To, Message, Node) ->
    case with_waiter(Node, extras()) of
        #{Node := {Waiter, Bytes}} = Extras when Bytes < ?EXTRA_BYTES_MAX ->
            Size = erlang:external_size(Message) + ?OVERHEAD_BYTES,
            _ = put(?MODULE, Extras#{Node := {Waiter, Bytes + Size}}),
            force(To, Message);
        #{} ->
            nosuspend
    end.

-spec extras() -> extras().
extras() ->
    case get(?MODULE) of
        undefined -> #{};
        Extras -> maps:filter(fun(_Node, {Waiter, _Bytes}) -> is_process_alive(Waiter) end, Extras)
    end.

-spec with_waiter(node(), extras()) -> extras().
with_waiter(Node, Extras) when is_map_key(Node, Extras) ->
    Extras;
with_waiter(Node, Extras) ->
    Extras#{Node => {waiter(Node), 0}}.

%% A connection's senders share a process that exits when the queue is below its limit again, or
%% closed.  Its message has no receiver.
-spec waiter(node()) -> pid().
waiter(Node) ->
    Name = holt_atom:derive("holt.", Node, ".room"),
    case whereis(Name) of
        undefined -> share(Name, spawn(erlang, send, [{?MODULE, Node}, room, [noconnect]]));
        Waiter -> Waiter
    end.

-spec share(Name :: atom(), Waiter :: pid()) -> pid().
share(Name, Waiter) ->
    try register(Name, Waiter) of
        true -> Waiter
    catch
        %% It has exited already, or another sender was first.
        error:badarg -> Waiter
    end.

%% @doc Queues messages in a full connection if that has had room since this process first tried,
%% and returns their number.  It is for messages that nothing repeats, which a connection to a
%% frozen node would take with it when it closes.
-spec offer_if_moving(pid(), [term()]) -> non_neg_integer().
offer_if_moving(To, Messages) ->
    Node = node(To),
    Extras = extras(),
    case get(?MODULE) of
        #{Node := _HasExited} when not is_map_key(Node, Extras) ->
            _ = put(?MODULE, Extras),
            force_all(To, Messages);
        _FirstTryOrStillFull ->
            _ = put(?MODULE, with_waiter(Node, Extras)),
            0
    end.

%% The flag has no limit of its own, so it must not apply to the caller's other signals.  Dialyzer
%% does not know it before OTP 25.3.
-dialyzer({nowarn_function, [force/2, force_all/2]}).
-spec force(destination(), Message :: term()) -> ok | noconnect | nosuspend.
force(To, Message) ->
    try process_flag(async_dist, true) of
        Before ->
            Result = erlang:send(To, Message, [noconnect]),
            _ = process_flag(async_dist, Before),
            Result
    catch
        error:badarg -> nosuspend
    end.

-spec force_all(pid(), [term()]) -> Sent :: non_neg_integer().
force_all(To, Messages) ->
    length(lists:takewhile(fun(Message) -> force(To, Message) =:= ok end, Messages)).

-spec node_of(destination()) -> node().
node_of({_Name, Node}) -> Node;
node_of(Pid) -> node(Pid).
