%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Connects to one node, with backoff, and finds out why an attempt failed.
-module(holt_discovery_attempt).

-export([start_link/2, explain/1, level/2, family/0]).

-export_type([reason/0]).

-define(BACKOFF_MS_MIN, 100).
-define(BACKOFF_MS_MAX, 2000).

%% The timeout of each step of a diagnosis.
-define(PROBE_MS, 500).

%% How long a source may list a node that has yet to start, or has stopped.
-define(ABSENCE_MS, 120000).

-type reason() ::
    not_distributed
    | name_type_mismatch
    | host_not_found
    | not_running
    | port_closed
    | handshake_failed
    | handshake_timeout
    | timeout
    | unknown.

%% @doc Starts a process that tries until `Node' is connected. After each failure it sends
%% `{connect_failed, self(), Node, Reason}' to the caller.
-spec start_link(node(), found | lost) -> pid().
start_link(Node, Cause) ->
    Parent = self(),
    proc_lib:spawn_link(fun() ->
        %% A node that drops each connection at once must not cause a busy loop.
        _ = Cause =:= lost andalso timer:sleep(jitter(2 * ?BACKOFF_MS_MIN)),
        connect(Parent, Node, ?BACKOFF_MS_MIN, none)
    end).

-spec connect(pid(), node(), pos_integer(), Last :: reason() | none) -> ok.
connect(Parent, Node, BackoffMs, Last) ->
    Started = erlang:monotonic_time(millisecond),
    case attempt(Node, Started) of
        ok ->
            ok;
        {error, handshake_failed} when Last =/= handshake_failed ->
            %% A node that boots may have opened its port between the attempt and the diagnosis,
            %% and one that stops may be about to close it.
            timer:sleep(?BACKOFF_MS_MIN),
            connect(Parent, Node, BackoffMs, handshake_failed);
        {error, Reason} ->
            Parent ! {connect_failed, self(), Node, Reason},
            timer:sleep(max(0, jitter(BackoffMs) - elapsed(Started))),
            connect(Parent, Node, min(2 * BackoffMs, ?BACKOFF_MS_MAX), Reason)
    end.

-spec attempt(node(), integer()) -> ok | {error, reason()}.
attempt(Node, Started) ->
    try {net_kernel:connect_node(Node), elapsed(Started) > ?BACKOFF_MS_MAX} of
        {true, _} -> ok;
        {ignored, _} -> {error, not_distributed};
        {false, true} -> {error, slow(diagnose(Node))};
        {false, false} -> {error, diagnose(Node)}
    catch
        %% Distribution was stopped during the attempt.
        exit:_ -> {error, not_distributed}
    end.

%% A node whose port still takes connections is there, but frozen or overloaded.
-spec slow(reason()) -> handshake_timeout | timeout.
slow(handshake_failed) -> handshake_timeout;
slow(_Other) -> timeout.

%% net_kernel gives no reason, so this repeats its steps up to the handshake.
-spec diagnose(node()) -> reason().
diagnose(Node) ->
    {Name, Host} = holt_node_name:split(Node),
    IsLong = lists:member($., Host) orelse lists:member($:, Host),
    try
        case IsLong =:= net_kernel:longnames() andalso inet:getaddr(Host, family(), ?PROBE_MS) of
            false -> name_type_mismatch;
            {error, _} -> host_not_found;
            {ok, Address} -> probe(Name, Address)
        end
    catch
        %% A custom epmd module may not support being called like this.
        _:_ -> unknown
    end.

-spec probe(string(), inet:ip_address()) -> reason().
probe(Name, Address) ->
    Epmd = net_kernel:epmd_module(),
    case Epmd:port_please(Name, Address, ?PROBE_MS) of
        {port, Port, _Version} ->
            case gen_tcp:connect(Address, Port, [{active, false}], ?PROBE_MS) of
                {ok, Socket} ->
                    ok = gen_tcp:close(Socket),
                    handshake_failed;
                {error, _} ->
                    port_closed
            end;
        _ ->
            not_running
    end.

%% @doc Returns the address family that distribution uses.
-spec family() -> inet | inet6.
family() ->
    case init:get_argument(proto_dist) of
        {ok, [["inet6" ++ _ | _] | _]} -> inet6;
        _ -> inet
    end.

%% @doc Returns the log level of a failure after `Ms' of attempts.  In every deploy, DNS lists a pod
%% before its node runs and after it has stopped.
-spec level(reason(), Ms :: integer()) -> notice | warning.
level(Reason, Ms) ->
    case lists:member(Reason, [host_not_found, not_running, port_closed, timeout]) of
        true when Ms < ?ABSENCE_MS -> notice;
        _ -> warning
    end.

%% @doc Describes a failure and its likely fix.
-spec explain(reason()) -> string().
explain(not_distributed) -> "this node has no name; start it with -name or -sname";
explain(name_type_mismatch) -> "one node uses -name and the other -sname";
explain(host_not_found) -> "its host name does not resolve";
explain(not_running) -> "epmd on its host is unreachable or does not know the node";
explain(port_closed) -> "its distribution port accepts no connection; check the firewall";
explain(handshake_failed) -> "it refused the handshake; check the cookie, its exact name and TLS";
explain(handshake_timeout) -> "it runs, but did not answer the handshake; it may be frozen";
explain(timeout) -> "it did not answer in time; check the network and the firewall";
explain(unknown) -> "the cause could not be determined".

-spec jitter(pos_integer()) -> pos_integer().
jitter(Ms) ->
    Ms div 2 + rand:uniform(Ms div 2).

-spec elapsed(integer()) -> integer().
elapsed(Since) ->
    erlang:monotonic_time(millisecond) - Since.
