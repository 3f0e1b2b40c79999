%% SPDX-License-Identifier: Apache-2.0
%% @doc An HTTP client for holtd, and an application for the daemon to replicate.
-module(holt_ct_http).

-export([port/1, connect/1, get/2, request/2, await/3, start_shop/2]).

%% @doc Returns the port of a daemon that was started with `--http 0'.
port(Daemon) ->
    Line = holt_daemon:await_line("serving http://", Daemon),
    {match, [Port]} = re:run(Line, "//127.0.0.1:([0-9]+)/", [{capture, all_but_first, list}]),
    list_to_integer(Port).

connect(Port) ->
    {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
    Socket.

get(Port, Path) ->
    {Status, _Headers, Body} = request(Port, ["GET ", Path, " HTTP/1.1\r\nHost: localhost"]),
    {Status, Body}.

request(Port, Head) ->
    Socket = connect(Port),
    ok = gen_tcp:send(Socket, [Head, "\r\nConnection: close\r\n\r\n"]),
    <<"HTTP/1.1 ", Status:3/binary, Rest/binary>> = read_all(Socket, <<>>),
    ok = gen_tcp:close(Socket),
    [Headers, Body] = binary:split(Rest, <<"\r\n\r\n">>),
    {binary_to_integer(Status), Headers, Body}.

read_all(Socket, Read) ->
    case gen_tcp:recv(Socket, 0, 60000) of
        {ok, More} -> read_all(Socket, <<Read/binary, More/binary>>);
        {error, closed} -> Read
    end.

%% @doc Returns the first body that comes with this status and matches.
await(Port, Path, Expected) ->
    await(Port, Path, Expected, erlang:monotonic_time(second) + 60).

await(Port, Path, {Status, Regex} = Expected, Deadline) ->
    {Now, Body} = get(Port, Path),
    case Now =:= Status andalso re:run(Body, Regex) =/= nomatch of
        true ->
            Body;
        false ->
            erlang:monotonic_time(second) < Deadline orelse error({Expected, Now, Body}),
            timer:sleep(10),
            await(Port, Path, Expected, Deadline)
    end.

%% @doc Starts a registry, a supervisor and a map on each node, and a daemon that holds them.
start_shop(Config, [First | _] = Nodes) ->
    Instances = [
        {holt_registry, 'Elixir.Shop.Registry'},
        {holt_supervisor, 'Elixir.Shop.Supervisor'},
        {holt_crdt, 'Elixir.Shop.State'}
    ],
    holt_ct_cluster:everywhere(Nodes, fun() ->
        {ok, _} = application:ensure_all_started(holt),
        [unlink(element(2, {ok, _} = M:start_link(#{name => Name}))) || {M, Name} <- Instances]
    end),
    Daemon = holt_ct_daemon:start_daemon([{registry, 'Elixir.Shop.Registry'} | Config], [
        "--instance", "Elixir.Shop.Supervisor", "--option", "keys=children",
        "--instance", "Elixir.Shop.State", "--option", "keys=map",
        "--peer", atom_to_list(First), "--http", "0"
    ]),
    _ = [holt_ct_daemon:members(Nodes, Name, [Daemon]) || {_, Name} <- Instances],
    await(port(Daemon), "/ready", {200, ""}),
    Daemon.
