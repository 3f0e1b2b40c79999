%% SPDX-License-Identifier: Apache-2.0
%% @doc Starts, connects and calls the nodes of the demo.
-module(holt_demo_cluster).

-include("holt_demo.hrl").

-export([start_node/3, call/4, connect/2, disconnect/2, await_all/6, on/2]).
-export([start_epmd/2, note_pid/2]).

-import(holt_demo_report, [check/3, unexpected/3, now_ms/0]).

-spec start_node(map(), string(), pos_integer()) -> #node{}.
start_node(#{unique := Unique, port := Port, ebin := Ebin, work := Work}, Letter, First) ->
    {ok, Peer, Name} = peer:start(#{
        name => list_to_atom(Letter ++ "_" ++ Unique),
        host => "127.0.0.1",
        longnames => true,
        connection => standard_io,
        peer_down => continue,
        shutdown => close,
        wait_boot => ?DEADLINE_MS,
        env => [{"ERL_EPMD_PORT", integer_to_list(Port)}],
        args => ["-pa", Ebin, Work, "-setcookie", Unique, "-start_epmd", "false"] ++
            kernel_arguments()
    }),
    OsPid = peer:call(Peer, os, getpid, []),
    note_pid(Work, OsPid),
    %% OTP's peer module logs a spurious crash when a node gets SIGTERM.
    ok = peer:call(Peer, logger, add_primary_filter, [peer, {fun holt_test_node:is_wanted/2, []}]),
    ok = peer:call(Peer, holt_demo_app, start, [], ?DEADLINE_MS),
    #node{peer = Peer, name = Name, os_pid = OsPid, first = First}.

%% Nodes listen on the loopback, and only the demo opens and closes their connections.
-spec kernel_arguments() -> [string()].
kernel_arguments() ->
    [
        "-kernel",
        "inet_dist_use_interface",
        "{127,0,0,1}",
        "-kernel",
        "dist_auto_connect",
        "never",
        "-kernel",
        "prevent_overlapping_partitions",
        "false",
        "-kernel",
        "logger_level",
        "error"
    ].

-spec call(#node{}, module(), atom(), [term()]) -> term().
call(#node{peer = Peer}, M, F, A) ->
    peer:call(Peer, M, F, A, 3 * ?DEADLINE_MS).

-spec connect(#node{}, [#node{}]) -> ok.
connect(From, Nodes) ->
    lists:foreach(
        fun(#node{name = Name}) ->
            check("connecting", true, call(From, net_kernel, connect_node, [Name]))
        end,
        Nodes
    ).

-spec disconnect(#node{}, [#node{}]) -> ok.
disconnect(From, Nodes) ->
    lists:foreach(
        fun(#node{name = Name}) ->
            check("disconnecting", true, call(From, erlang, disconnect_node, [Name]))
        end,
        Nodes
    ).

-spec await_all(iodata(), [#node{}], module(), atom(), [term()], term()) -> ok.
await_all(What, Nodes, M, F, A, Expected) ->
    lists:foreach(
        fun(#node{name = Name} = Node) ->
            case call(Node, holt_demo_node, await, [M, F, A, Expected, ?DEADLINE_MS]) of
                ok -> ok;
                {instead, Other} -> unexpected(on(What, Name), Expected, Other)
            end
        end,
        Nodes
    ).

-spec on(iodata(), node()) -> iodata().
on(What, Name) ->
    io_lib:format("~s, on ~s", [What, Name]).

%% The demo has a private epmd, which stops with it.
-spec start_epmd(file:filename(), non_neg_integer()) -> inet:port_number().
start_epmd(_Work, 0) ->
    unexpected("starting epmd on a free port", started, nothing);
start_epmd(Work, Tries) ->
    {ok, Socket} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}]),
    {ok, Number} = inet:port(Socket),
    ok = gen_tcp:close(Socket),
    Port = open_port({spawn_executable, os:find_executable("epmd")}, [
        {args, ["-address", "127.0.0.1", "-port", integer_to_list(Number)]},
        exit_status
    ]),
    {os_pid, OsPid} = erlang:port_info(Port, os_pid),
    note_pid(Work, integer_to_list(OsPid)),
    case await_epmd(Port, Number, now_ms() + ?DEADLINE_MS) of
        ok -> Number;
        error -> start_epmd(Work, Tries - 1)
    end.

-spec await_epmd(port(), inet:port_number(), integer()) -> ok | error.
await_epmd(Port, Number, Deadline) ->
    case gen_tcp:connect({127, 0, 0, 1}, Number, [binary, {active, false}], ?DEADLINE_MS) of
        {ok, Socket} ->
            %% epmd logs an error for a connection without a request.
            ok = gen_tcp:send(Socket, <<1:16, $n>>),
            {ok, <<Number:32, _/binary>>} = gen_tcp:recv(Socket, 0, ?DEADLINE_MS),
            gen_tcp:close(Socket);
        {error, _} ->
            receive
                {Port, {exit_status, _}} -> error
            after 5 ->
                case now_ms() > Deadline of
                    true -> error;
                    false -> await_epmd(Port, Number, Deadline)
                end
            end
    end.

%% The run script kills the listed OS processes when it exits.
-spec note_pid(file:filename(), string()) -> ok.
note_pid(Work, OsPid) ->
    ok = file:write_file(filename:join(Work, "pids"), [OsPid, $\n], [append]).
