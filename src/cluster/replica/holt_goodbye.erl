%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Delivers the last messages of an instance that stops gracefully.
%%
%% A member gives up its vote with its goodbye, and cannot repeat it later. So these messages wait
%% for a busy connection, and the instance stops only when they have arrived. Each peer has its own
%% sender, so that one blocked connection does not hold up the others.
-module(holt_goodbye).

-export([say/3]).

%% The longest wait for all peers. The instance's root kills its replica process after 5 s.
-define(WAIT_MS, 4000).
-define(CHECK_MS, 50).

%% Two polls for each possible peer, and some for other effects.
-define(POLLS_MAX, 4096).

-type message() :: {pid(), {holt_data, Header :: binary(), Body :: binary()}}.

%% @doc Sends what the native code has left to send. `Perform' gets all other effects.
-spec say(Name :: atom(), holt_links:links(), Perform :: fun((holt_nif:effect()) -> term())) -> ok.
say(Name, Links, Perform) ->
    Deadline = holt_deadline:new(?WAIT_MS),
    Messages = collect(Name, Links, Perform, ?POLLS_MAX),
    ByPeer = maps:groups_from_list(fun({Pid, _}) -> Pid end, Messages),
    Senders = [
        {node(Pid), spawn_monitor(fun() -> deliver(node(Pid), Own) end)}
     || {Pid, Own} <- maps:to_list(ByPeer)
    ],
    lists:foreach(fun({Node, Sender}) -> await(Node, Sender, Deadline) end, Senders).

-spec collect(atom(), holt_links:links(), fun(), non_neg_integer()) -> [message()].
collect(_Name, _Links, _Perform, 0) ->
    [];
collect(Name, Links, Perform, Polls) ->
    case holt_nif:poll(Name) of
        {invalid, _} ->
            [];
        {Effects, Next} ->
            Messages = lists:flatmap(fun(Effect) -> messages(Effect, Links, Perform) end, Effects),
            case Next of
                again -> Messages ++ collect(Name, Links, Perform, Polls - 1);
                _ -> Messages
            end
    end.

-spec messages(holt_nif:effect(), holt_links:links(), fun()) -> [message()].
messages({send, Targets, Body, _Changes}, Links, _Perform) ->
    [
        {Pid, {holt_data, Header, Body}}
     || {Id, Header} <- Targets,
        Pid <- [holt_links:pid(Id, Links)],
        is_pid(Pid),
        not holt_links:is_lost(Pid, Links)
    ];
messages(Effect, _Links, Perform) ->
    _ = Perform(Effect),
    [].

%% A VM that halts discards what it has not written. The peer's VM answers the monitor after it has
%% received the messages.
-spec deliver(node(), [message()]) -> ok.
deliver(Node, Messages) ->
    Results = [erlang:send(Pid, Message, [noconnect]) || {Pid, Message} <- Messages],
    case lists:member(noconnect, Results) of
        true ->
            ok;
        false ->
            Monitor = monitor(process, {holt_no_such_process, Node}),
            receive
                {'DOWN', Monitor, process, _, _} -> ok
            end
    end.

%% A suspect node may only be paused, and is still a member. If this VM halted before that node read
%% again, the queued goodbye would be lost and the node would keep counting this member's vote. So
%% only the deadline or a silent node ends the wait early.
-spec await(node(), {pid(), reference()}, holt_deadline:deadline()) -> ok.
await(Node, {Pid, Monitor} = Sender, Deadline) ->
    receive
        {'DOWN', Monitor, process, Pid, _} -> ok
    after min(?CHECK_MS, holt_deadline:left(Deadline)) ->
        case holt_deadline:left(Deadline) > 0 andalso holt_heartbeat:state(Node) =/= silent of
            true -> await(Node, Sender, Deadline);
            false -> ok
        end
    end.
