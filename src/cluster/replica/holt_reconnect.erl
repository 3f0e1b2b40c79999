%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tries once to restore a lost connection to a member.
%%
%% When one connection is reset, `global' by default closes the healthy ones too, and nothing opens
%% them again until a discovery's next round. A node that has paused for `net_ticktime' also finds
%% its connections closed, and has to learn which of its children were replaced.
%%
%% There is no attempt
%%
%% <ul>
%% <li>by the node that has closed the connection on purpose. Its peer cannot tell that from a
%%     reset, and so restores the connections that `global' has closed;</li>
%% <li>to a node whose instances have all stopped gracefully, or that had none, such as a remote
%%     shell;</li>
%% <li>to a daemon, which dials by itself.</li>
%% </ul>
%%
%% Failure detection does not wait for the attempt, so it delays no failover. While it lasts, a send
%% with `noconnect' to that node returns `ok', although the message may never leave.
-module(holt_reconnect).

-export([new/0, node_down/3]).

-export_type([attempts/0]).

%% After one reset, `global' may close a restored connection again, since its reports are still on
%% their way. But in a lasting partial netsplit it would do so for ever, as would a peer that drops
%% this node on purpose. So a node gets only so many attempts within this time.
-define(ATTEMPTS_MAX, 5).
-define(WINDOW_MS, 30000).

%% The recent attempts, each with the time until which it counts.
-opaque attempts() :: [{node(), holt_deadline:deadline()}].

-spec new() -> attempts().
new() ->
    [].

%% @doc Handles a `nodedown', given its `nodedown_reason'. It does not wait.
-spec node_down(node(), Reason :: term(), attempts()) -> attempts().
node_down(_Node, disconnect, Attempts) ->
    Attempts;
node_down(Node, _Reason, Attempts) ->
    Recent = [Attempt || {_, Until} = Attempt <- Attempts, holt_deadline:left(Until) > 0],
    case length(proplists:lookup_all(Node, Recent)) < ?ATTEMPTS_MAX of
        true ->
            %% The caller must not wait for the lock of an instance.
            _ = spawn(fun() -> is_member(Node) andalso connect(Node) end),
            [{Node, holt_deadline:new(?WINDOW_MS)} | Recent];
        false ->
            Recent
    end.

%% An absent member counts, because the replicas may have seen this `nodedown' first.
-spec is_member(node()) -> boolean().
is_member(Node) ->
    IsExpected = fun(#{member := {_, At}, actor := Actor, paused := IsPaused}) ->
        At =:= Node andalso not IsPaused andalso not holt_actor:is_daemon(Actor)
    end,
    HasMember = fun({Name, _}) -> lists:any(IsExpected, holt_view:others(Name)) end,
    lists:any(HasMember, holt_nif:instances()).

%% Unlike net_kernel:connect_node/1, a message connects only if `dist_auto_connect' allows it.
-spec connect(node()) -> ok.
connect(Node) ->
    _ = erlang:send({holt_heartbeat, Node}, reconnect, [nosuspend]),
    ok.
