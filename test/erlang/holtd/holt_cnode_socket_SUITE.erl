%% SPDX-License-Identifier: Apache-2.0
%% @doc holtd's socket: its file, and clients that break the protocol or its limits.
-module(holt_cnode_socket_SUITE).

-include_lib("kernel/include/file.hrl").
-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/4]).
-import(holt_ct_program, [run/4, run/5, run/6]).

-define(HELLO, 1).
-define(REGISTER, 2).
-define(WHEREIS, 4).
-define(SEND, 8).
-define(MONITOR, 10).
-define(REPLY, 12).
-define(ENTITY, 14).
-define(STANDBY, 20).

all() -> [socket_file, an_old_daemon_is_refused, {group, shared}].

groups() ->
    [{shared, [], [bad_frames, floods, floods_a_frozen_node, too_many_programs]}].

init_per_suite(Config) -> holt_ct_daemon:init_suite(Config).
end_per_suite(_Config) -> ok.
init_per_group(Group, Config) -> holt_ct_daemon:init_group(Group, Config).
end_per_group(Group, Config) -> holt_ct_daemon:end_group(Group, Config).

init_per_testcase(Case, Config) ->
    [{path, holt_ct_program:socket_path()} | holt_ct_daemon:init_case(Case, Config)].

end_per_testcase(_Case, Config) -> file:delete(path(Config)).

socket_file(Config) ->
    Path = path(Config),
    Mode = fun() -> (element(2, file:read_file_info(Path)))#file_info.mode band 8#777 end,
    Refused = fun(At, Text) ->
        Daemon = holt_ct_daemon:start_daemon(Config, ["--socket", At]),
        ?assertEqual(1, holt_test_daemon:exit_status(Daemon)),
        holt_daemon:await_line("cannot use --socket .*" ++ Text, Daemon)
    end,
    ok = file:write_file(Path, "data"),
    Refused(Path, "is not a socket"),
    ?assertEqual({ok, <<"data">>}, file:read_file(Path)),
    ok = file:delete(Path),
    Refused(Path ++ "/socket", "directory is missing"),
    First = holt_ct_program:start_daemon(Config, Path, [], []),
    ?assertEqual(8#600, Mode()),
    Refused(Path, "another program is listening"),
    _ = attach(Config),
    holt_test_daemon:kill(First),
    Second = holt_ct_program:start_daemon(Config, Path, [], ["--socket-mode=660"]),
    ?assertEqual(8#660, Mode()),
    holt_daemon:stop(Second).

an_old_daemon_is_refused(Config) ->
    Options = [{ifaddr, {local, path(Config)}}, binary, {packet, 4}, {active, false}],
    {ok, Listener} = gen_tcp:listen(0, Options),
    Play = fun({Answer, Text}) ->
        C = holt_ct_program:start(path(Config)),
        holt_ct_program:post(C, connect, null, null, null, 0),
        {ok, Socket} = gen_tcp:accept(Listener, 30000),
        Reply = fun(Term) ->
            {ok, <<_Type, Id:32, _/binary>>} = gen_tcp:recv(Socket, 0, 30000),
            <<131, Bytes/binary>> = term_to_binary(Term),
            ok = gen_tcp:send(Socket, <<1, Id:32, 97, 0, Bytes/binary>>)
        end,
        lists:foreach(Reply, [self(), Answer]),
        holt_ct_program:expect(unsupported, Text, holt_ct_program:result(C)),
        holt_ct_program:stop(C)
    end,
    lists:foreach(Play, [{[], "revision 1 .*upgrade holtd"}, {2, "revision 2 .*upgrade holtd"}]),
    ok = gen_tcp:close(Listener).

bad_frames(Config) ->
    with_bystander(Config, fun(Reg, _, Daemon) ->
        Hello = frame(?HELLO, 1, [1]),
        [
            begin
                Socket = connect(Config),
                ok = gen_tcp:send(Socket, Bytes),
                await_dropped(Socket, Text, Daemon)
            end
         || {Text, Bytes} <- [
                {"too large", [Hello, <<(16 bsl 20 + 1):32>>]},
                {"too short", <<0:32>>},
                {"unknown type", frame(99, 1, [])},
                {"exactly one hello", frame(?WHEREIS, 1, [Reg, key])},
                {"exactly one hello", [Hello, Hello]},
                {"another protocol", frame(?HELLO, 1, [2])},
                {"trailing bytes", [Hello, frame(?WHEREIS, 2, [Reg, key, more])]},
                {"malformed term", [Hello, frame(?WHEREIS, 2, [Reg])]},
                {"malformed term", [Hello, frame(?WHEREIS, 2, [<<0:9000/unit:8>>, key])]},
                {"without an id", [Hello, frame(?MONITOR, 0, [Reg, key])]},
                {"needs a result", [Hello, frame(?STANDBY, 0, [Reg, key, value])]},
                {"malformed term", [Hello, frame(?ENTITY, 2, [Reg, id, get, 1, 1, 16, 1])]},
                {"from must be", [Hello, frame(?REPLY, 0, [nobody, hello])]}
            ]
        ],
        13
    end).

floods(Config) ->
    with_bystander(Config, fun(Reg, _, Daemon) ->
        {_Held, Target} = attach(Config),
        [
            begin
                {Socket, _} = attach(Config),
                flood(Socket, Frame, 1),
                await_dropped(Socket, Text, Daemon)
            end
         || {Text, Frame} <- [
                {"not reading", fun(N) -> frame(?WHEREIS, N, [binary:copy(<<"x">>, 250), k]) end},
                {"exceed 32 MiB", fun(N) -> frame(?REGISTER, 0, [Reg, N, <<0:100000/unit:8>>]) end},
                {"too many monitors", fun(N) -> frame(?MONITOR, N, [<<>>, Target]) end},
                {"flooding", fun(_) -> frame(?SEND, 0, [<<>>, Target, <<0:10000/unit:8>>]) end}
            ]
        ],
        4
    end).

%% The library waits for a congested node; a client that does not is dropped before the node is.
floods_a_frozen_node(Config) ->
    with_bystander(Config, fun(_, A, Daemon) ->
        {Program, _} = holt_ct_program:attach(path(Config)),
        {ok, _, _} = run(Program, set_timeout, null, null, null, 1000),
        Send = fun() -> element(1, run(Program, send, null, {nobody, A}, <<0:1000000/unit:8>>)) end,
        OsPid = call(A, os, getpid, []),
        "" = os:cmd("kill -STOP " ++ OsPid),
        try
            holt_ct:wait_until(fun() -> Send() =:= busy end),
            {Socket, _} = attach(Config),
            Frame = frame(?SEND, 0, [<<>>, {nobody, A}, <<0:10000/unit:8>>]),
            flood(Socket, fun(_) -> Frame end, 1),
            await_dropped(Socket, "flooding", Daemon)
        after
            "" = os:cmd("kill -CONT " ++ OsPid)
        end,
        holt_ct:wait_until(fun() -> Send() =:= ok end),
        holt_ct_program:stop(Program),
        1
    end).

too_many_programs(Config) ->
    Daemon = holt_ct_daemon:start_daemon(
        holt_ct_daemon:daemon_name(), Config, ["--socket", path(Config)], #{wrap => "ulimit -n 100"}
    ),
    holt_daemon:await_line("serving C programs", Daemon),
    [{First, _} | _] = [attach(Config) || _ <- lists:seq(1, 75)],
    Program = holt_ct_program:start(path(Config)),
    {disconnected, Text, _} = holt_ct_program:run(Program, connect),
    ?assertNotEqual(nomatch, string:find(Text, "too many programs"), Text),
    ?assertMatch({0, _}, holt_ct_daemon:holt(Config, Daemon, ["status"])),
    ok = gen_tcp:close(First),
    holt_ct:wait_until(fun() -> element(1, holt_ct_program:run(Program, connect)) =:= ok end),
    holt_ct_program:stop(Program),
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% Helpers

%% Fun returns the number of clients that were dropped. Another client, the connection to the node
%% and replication are then unharmed.
with_bystander(Config, Fun) ->
    Reg = proplists:get_value(registry, Config),
    [A, _] = holt_ct_cluster:nodes_of(Config),
    _ = holt_ct:start_registry(A, #{name => Reg}),
    Daemon = holt_ct_program:start_daemon(Config, path(Config), [A], []),
    {Program, Pid} = holt_ct_program:attach(path(Config)),
    {ok, _, _} = run(Program, register, Reg, before),
    Dropped = Fun(atom_to_binary(Reg), A, Daemon),
    {ok, _, _} = run(Program, register, Reg, afterwards),
    holt_ct:await(A, fun() ->
        lists:sort(holt_registry:to_list(Reg)) =:=
            [{afterwards, Pid, undefined}, {before, Pid, undefined}]
    end),
    ?assertMatch(
        #{programs := #{dropped := Dropped}, network := #{up := 1}},
        holt_ct_daemon:ask(A, Daemon, info)
    ),
    holt_ct_program:stop(Program),
    holt_daemon:stop(Daemon).

path(Config) -> proplists:get_value(path, Config).

connect(Config) ->
    {ok, Socket} = gen_tcp:connect({local, path(Config)}, 0, [binary, {active, false}]),
    Socket.

attach(Config) ->
    Socket = connect(Config),
    ok = gen_tcp:send(Socket, frame(?HELLO, 1, [1])),
    {ok, <<Size:32>>} = gen_tcp:recv(Socket, 4, 20000),
    {ok, <<1, 1:32, 97, 0, Pid/binary>>} = gen_tcp:recv(Socket, Size, 20000),
    {Socket, binary_to_term(<<131, Pid/binary>>)}.

frame(Type, Id, Terms) ->
    Body = [Bytes || Term <- Terms, <<131, Bytes/binary>> <- [term_to_binary(Term)]],
    [<<(5 + iolist_size(Body)):32, Type, Id:32>> | Body].

flood(Socket, Frame, N) ->
    case gen_tcp:send(Socket, lists:map(Frame, lists:seq(N, N + 99))) of
        ok when N < 1000000 -> flood(Socket, Frame, N + 100);
        %% A program that is not reading is dropped only after some seconds.
        ok -> ok;
        {error, _} -> ok
    end.

%% Reading before the drop would count as progress.
await_dropped(Socket, Text, Daemon) ->
    _ = holt_daemon:await_line("warning.* dropped C program .*" ++ Text, Daemon),
    await_closed(Socket).

await_closed(Socket) ->
    case gen_tcp:recv(Socket, 0, 20000) of
        {ok, _} -> await_closed(Socket);
        {error, Reason} when Reason =/= timeout -> ok
    end.
