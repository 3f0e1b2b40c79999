%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs holtd with a socket, and C programs that use its client library.
%%
%% The program is test/c/program/puppet.c. `{raw, Bytes}' passes bytes in place of a term, and
%% `null' passes NULL.
-module(holt_ct_program).

-include_lib("stdlib/include/assert.hrl").

-export([socket_path/0, start_daemon/4, start/1, start/2, attach/1, stop/1, kill/1]).
-export([run/2, run/4, run/5, run/6, post/6, result/1, next/1, via/2, expect/3]).
-export([trips/0, callers/0]).

-type program() :: port().
-type result() :: {ok, Term :: term(), Number :: integer()} | {atom(), string(), term()}.

%% @doc Returns a new path that is short enough for a socket.
-spec socket_path() -> string().
socket_path() ->
    Directory = os:getenv("TMPDIR", "/tmp"),
    lists:concat([Directory, "/holt_", os:getpid(), "_", erlang:unique_integer([positive])]).

%% @doc Starts a daemon for the case's registry, and waits for its socket.
-spec start_daemon(list(), string(), [node()], [string()]) -> holt_test_daemon:daemon().
start_daemon(Config, Path, Peers, Flags) ->
    Args = Flags ++ ["--socket", Path | [lists:concat(["--peer=", Peer]) || Peer <- Peers]],
    Daemon = holt_ct_daemon:start_daemon(Config, Args),
    _ = holt_daemon:await_line("serving C programs", Daemon),
    Daemon.

-spec start(string()) -> program().
start(Path) ->
    start(os:getenv("PUPPET", holt_test_daemon:program("puppet")), Path).

-spec start(Executable :: string(), string()) -> program().
start(Program, Path) ->
    open_port({spawn_executable, Program}, [{args, [Path]}, {packet, 4}, binary, exit_status]).

%% @doc Starts a program and connects it.
-spec attach(string()) -> {program(), pid()}.
attach(Path) ->
    Program = start(Path),
    {ok, Pid, _} = run(Program, connect),
    {Program, Pid}.

%% @doc Calls holt_close() and ends the program, which must exit with 0.
-spec stop(program()) -> ok.
stop(Program) ->
    true = port_command(Program, <<>>),
    0 = exit_status(Program),
    ok.

-spec kill(program()) -> ok.
kill(Program) ->
    {os_pid, OsPid} = erlang:port_info(Program, os_pid),
    "" = os:cmd("kill -KILL " ++ integer_to_list(OsPid)),
    137 = exit_status(Program),
    ok.

exit_status(Program) ->
    receive
        {Program, {exit_status, Status}} -> Status
    after 30000 -> error(still_running)
    end.

-spec run(program(), atom()) -> result().
run(Program, Function) -> run(Program, Function, null, null).

-spec run(program(), atom(), atom(), term()) -> result().
run(Program, Function, Instance, A) -> run(Program, Function, Instance, A, null).

-spec run(program(), atom(), atom(), term(), term()) -> result().
run(Program, Function, Instance, A, B) -> run(Program, Function, Instance, A, B, 20000).

-spec run(program(), atom(), atom(), term(), term(), integer()) -> result().
run(Program, Function, Instance, A, B, Number) ->
    post(Program, Function, Instance, A, B, Number),
    result(Program).

%% @doc Starts a call in the program; {@link result/1} waits for it.
-spec post(program(), atom(), atom(), term(), term(), integer()) -> true.
post(Program, Function, Instance, A, B, Number) ->
    Name = iolist_to_binary([atom_to_binary(Instance) || Instance =/= null]),
    port_command(Program, term_to_binary({Function, Name, encode(A), encode(B), Number})).

encode(null) -> <<>>;
encode({raw, Bytes}) -> Bytes;
encode(Term) -> term_to_binary(Term).

-spec result(program()) -> result().
result(Program) ->
    Errors = {
        badarg, no_instance, not_ready, not_found, taken, no_quorum, no_connection, busy, exited,
        no_memory, timeout, disconnected, unsupported, outcome_unknown
    },
    Types = {call, cast, info, down, exit, conflict, holder, joined, left, resync},
    receive
        {Program, {data, Packet}} ->
            case binary_to_term(Packet) of
                {0, _, 0, Term, _, Number, _} -> {ok, Term, Number};
                {0, _, 6, Key, Winner, _, Name} -> {ok, {conflict, {Name, Key}, Winner}, 0};
                {0, _, 11, Key, Self, _, Name} -> {ok, {promoted, {Name, Key}, Self}, 0};
                {0, _, 12, Key, Holder, _, Name} -> {ok, {demoted, {Name, Key}, Holder}, 0};
                {0, _, 13, Reply, _, N, _} -> {ok, {reply, N, Reply}, N};
                {0, _, 14, Why, Code, N, _} -> {ok, {element(-Code, Errors), N, Why}, N};
                {0, _, Type, Term, From, N, _} -> {ok, {element(Type, Types), Term, From}, N};
                {Code, Text, _, Term, _, _, _} -> {element(-Code, Errors), Text, Term}
            end;
        {Program, {exit_status, Status}} ->
            error({exit_status, Status})
    after 60000 -> error(no_result)
    end.

%% @doc Returns the program's next message as `{Type, Term, From}', or the end of a call as
%% `{reply | Error, Number, Term}'.
-spec next(program()) -> {atom(), term(), term()}.
next(Program) ->
    {ok, Message, _} = run(Program, next),
    Message.

-spec via(atom(), term()) -> {via, holt_registry, {atom(), term()}}.
via(Registry, Key) ->
    {via, holt_registry, {Registry, Key}}.

%% @doc Asserts the code and the text of an error.
-spec expect(atom(), string(), result()) -> ok.
expect(Code, Regex, {Actual, Text, _} = Result) ->
    ?assertEqual(Code, Actual, Result),
    ?assertMatch({match, _}, re:run(Text, Regex), Result).

%% @doc Returns the processes of the trips that go through this node.
-spec trips() -> [pid()].
trips() ->
    {data, _Proxies, Trips, _Daemons, _ByKey, _ByPid} = sys:get_state(holt_relay),
    maps:values(Trips).

%% @doc Returns the processes with which those trips wait for a target or for a reply.
-spec callers() -> [pid()].
callers() ->
    [Pid || Trip <- trips(), {monitors, All} <- [process_info(Trip, monitors)], {_, Pid} <- All].
