%% SPDX-License-Identifier: Apache-2.0
%% @doc C programs on holtd's socket, against a GenServer on another node and a bare socket.
-module(bench_programs).

-behaviour(gen_server).

%% On the conductor
-export([rows/2, run/4, output/2]).
%% On a node
-export([start_server/1, await/1, time_calls/1]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(CLIENTS, 1000).
-define(CALLS, 5000).
-define(BATCH, 100).
-define(DEADLINE_MS, 60000).

%% @doc Measures with 1,000 clients attached and registered.
-spec rows(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
rows(#{work := Work} = Setup, Rounds) ->
    [A, B] = Nodes = [bench_nodes:start(Setup, Letter, [holt], []) || Letter <- ["a", "b"]],
    ok = bench_nodes:connect(Nodes),
    {ok, _} = bench_nodes:call(B, ?MODULE, start_server, [server]),
    Socket = filename:join(Work, "socket"),
    {Daemon, Name, _} = bench_cnode:start_daemon(Setup, bench_nodes:name(A), ["--socket", Socket]),
    _ = bench_nodes:call(A, bench_cnode, await_count, [{holtd, Name}, 1]),
    Server = run(Setup, "serve", Socket, [?CLIENTS]),
    ok = bench_nodes:call(A, ?MODULE, await, [[server, ?CLIENTS]]),
    Calls = [bench_nodes:call(A, ?MODULE, time_calls, [?CALLS]) || _ <- lists:seq(1, Rounds)],
    Lookups = [time_lookups(Setup, Socket) || _ <- lists:seq(1, Rounds)],
    ok = bench_cnode:stop_daemon(Daemon),
    _ = output(Server, ""),
    lists:foreach(fun bench_nodes:stop/1, Nodes),
    Remote = [{beam, "a remote GenServer"}],
    bench_rows:row("a call to one of 1,000 C clients", time, holtd, Remote, #{beam => 2}, Calls),
    Bare = [{bare, "a bare round trip"}],
    bench_rows:row("a lookup by a C client", time, holtd, Bare, #{bare => 1.5}, Lookups),
    bench_program_requests:rows(Setup, Rounds).

-spec time_lookups(bench_nodes:setup(), string()) -> bench_rows:round().
time_lookups(Setup, Socket) ->
    Output = output(run(Setup, "lookup", Socket, [?CALLS]), ""),
    {ok, [Lookup, Bare], _} = io_lib:fread("~d ~d", Output),
    #{holtd => Lookup, bare => Bare}.

-spec run(bench_nodes:setup(), string(), string(), [pos_integer()]) -> port().
run(Setup, Mode, Socket, Numbers) ->
    open_port({spawn_executable, filename:join(root(Setup), "_build/native/bench_program")}, [
        {args, [Mode, Socket | lists:map(fun integer_to_list/1, Numbers)]}, exit_status
    ]).

%% @doc Returns the checkout.
-spec root(bench_nodes:setup()) -> string().
root(#{ebin := Ebin}) ->
    hd(string:split(Ebin, "/_build/", trailing)).

-spec output(port(), string()) -> string().
output(Port, Output) ->
    receive
        {Port, {data, Data}} -> output(Port, Output ++ Data);
        {Port, {exit_status, 0}} -> Output;
        {Port, {exit_status, Status}} -> error({exit_status, Status})
    after ?DEADLINE_MS -> error(still_running)
    end.

%%--------------------------------------------------------------------
%% On nodes

-spec start_server(Key :: term()) -> {ok, pid()}.
start_server(Key) ->
    gen_server:start(via(Key), ?MODULE, [], []).

-spec await([term()]) -> ok.
await(Keys) ->
    _ = [{_, undefined} = holt_registry:await(bench, Key, ?DEADLINE_MS) || Key <- Keys],
    ok.

%% @doc Returns the median time of a call by name to each, made in alternating batches.
-spec time_calls(pos_integer()) -> bench_rows:round().
time_calls(Count) ->
    Times = [
        {Who, time_call(via(Key))}
     || _ <- lists:seq(1, Count div ?BATCH),
        {Who, Key} <- [{holtd, ?CLIENTS}, {beam, server}],
        _ <- lists:seq(1, ?BATCH)
    ],
    Median = fun(Who) -> bench_rows:median(proplists:get_all_values(Who, Times)) end,
    #{holtd => Median(holtd), beam => Median(beam)}.

-spec time_call(gen_server:server_ref()) -> integer().
time_call(Server) ->
    Start = bench_names:now_ns(),
    read = gen_server:call(Server, read),
    bench_names:now_ns() - Start.

-spec via(term()) -> {via, holt_registry, {bench, term()}}.
via(Key) ->
    {via, holt_registry, {bench, Key}}.

-spec init([]) -> {ok, []}.
init([]) -> {ok, []}.

-spec handle_call(Request, gen_server:from(), []) -> {reply, Request, []}.
handle_call(Request, _From, []) -> {reply, Request, []}.

-spec handle_cast(term(), []) -> {noreply, []}.
handle_cast(_Request, []) -> {noreply, []}.
