%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A supervisor's part in {@link holt_leave}: it gives its children to the other members.
%%
%% A member that is booting gets no children while a booted one takes them, and without active
%% redistribution it then stays empty.  In a rolling deploy it is often about to be ready.  So the
%% node first waits for such members, and its children serve meanwhile.
-module(holt_supervisor_leave).

-behaviour(holt_leave).

-include_lib("kernel/include/logger.hrl").

-export([prepare_to_leave/1, leave/1]).

%% All supervisors of a node together wait so long for boots.
-define(BOOTS_MS, 5000).
-define(POLL_MS, 100).
-define(ASK_MS, 1000).

%% @doc Waits for the members that are booting.  Returns false for the default instance if the user
%% has it stay until holt stops.
-spec prepare_to_leave(Name :: atom()) -> boolean().
prepare_to_leave(Name) ->
    IsDefault = Name =:= holt_parts:supervisor(holt_default),
    case IsDefault andalso not application:get_env(holt, drain_on_sigterm, true) of
        true ->
            false;
        false ->
            ok = await_boots(Name),
            true
    end.

%% @doc Moves the children.  Those that no member takes stay until the supervisor's turn, unless its
%% `shutdown' limits their time.
-spec leave(Name :: atom()) -> ok.
leave(Name) ->
    _OkOrNoTakers =
        case holt_children:config(Name) of
            #{shutdown := infinity} -> holt_scheduler:hand_over(Name, sigterm);
            #{} -> holt_scheduler:hand_over(Name, stop)
        end,
    ok.

%% The one child of a singleton's supervisor, which has an observer, leaves no member empty.
-spec await_boots(Name :: atom()) -> ok.
await_boots(Name) ->
    IsSingleton = is_map_key(observer, holt_children:config(Name)),
    case holt_keepers:has_any(Name) andalso not IsSingleton andalso booting(Name) of
        [_ | _] = Nodes -> await_boots(Name, Nodes, holt_node_stop:deadline(boots, ?BOOTS_MS));
        _None -> ok
    end.

-spec await_boots(Name :: atom(), Booting :: [node()], holt_deadline:deadline()) -> ok.
await_boots(_Name, [], _Deadline) ->
    ok;
await_boots(Name, Nodes, Deadline) ->
    case holt_deadline:left(Deadline) of
        0 ->
            pass_over(Name, Nodes);
        Ms ->
            ok = timer:sleep(min(Ms, ?POLL_MS)),
            await_boots(Name, booting(Name), Deadline)
    end.

-spec booting(Name :: atom()) -> [node()].
booting(Name) ->
    Peers = [Peer || {_, Node} = Peer <- peers(Name), holt_heartbeat:state(Node) =:= alive],
    Calls = [{Node, holt_boot, is_booting, [Its]} || {Its, Node} <- Peers],
    [Node || {{_, Node}, {ok, true}} <- lists:zip(Peers, holt_remote:multicall(Calls, ?ASK_MS))].

-spec peers(Name :: atom()) -> [holt_nif:member()].
peers(Name) ->
    [Peer || {_, Node} = Peer <- holt_placement:takers(Name), Node =/= node()].

%% If all peers are booting, they get the children.
-spec pass_over(Name :: atom(), Booting :: [node(), ...]) -> ok.
pass_over(Name, Nodes) ->
    #{redistribution := Redistribution} = holt_children:config(Name),
    StaysEmpty = Redistribution =/= active andalso length(peers(Name)) > length(Nodes),
    case StaysEmpty andalso holt_node_facts:put_new({?MODULE, Name}, has_logged) of
        true ->
            Rebalance = holt_syntax:hint(
                "holt_supervisor:rebalance(Name, run)", "Holt.Supervisor.rebalance(name, :run)"
            ),
            ?LOG_WARNING(
                "holt: supervisor ~ts gives no children to ~ts, which is still booting as this "
                "node stops; to spread them after that boot, call ~s",
                [holt_log:instance(Name), holt_error:show(Nodes, 10), Rebalance],
                holt_log:meta(Name, #{})
            );
        false ->
            ok
    end.
