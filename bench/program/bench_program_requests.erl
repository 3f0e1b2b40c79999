%% SPDX-License-Identifier: Apache-2.0
%% @doc A C program's casts and calls by registry key, against those through the daemon of the
%% previous release.  Both daemons use a node of this one.
-module(bench_program_requests).

-export([rows/2]).

-define(KEYS, 1000).
-define(TRIP_MS, 20).

-type workload() :: {Row :: string(), Mode :: string(), CountAndKeys :: [pos_integer()]}.

-spec rows(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
rows(Setup, Rounds) ->
    Daemons = #{holtd => Setup, released => bench_nodes:previous(Setup)},
    ok = rows(Daemons, [], Rounds, [
        {"20,000 casts of a C client, to 20 keys", "cast", [20000, 20]},
        {"... to 1,000 keys", "cast", [20000, ?KEYS]},
        {"a call of a C client by key", "call", [5000, 20]}
    ]),
    rows(Daemons, bench_relay_epmd:arguments(?TRIP_MS), Rounds, [
        {"3,000 casts to a node 20 ms away", "cast", [3000, 20]},
        {"100 casts to unknown keys, 20 ms away", "unknown", [100, ?KEYS]}
    ]).

-spec rows(#{atom() => bench_nodes:setup()}, [string()], pos_integer(), [workload()]) -> ok.
rows(#{holtd := Setup} = Daemons, Arguments, Rounds, Workloads) ->
    Node = bench_nodes:start(Setup, "a", [holt], Arguments),
    _ = [bench_nodes:call(Node, bench_programs, start_server, [K]) || K <- lists:seq(1, ?KEYS)],
    Measure = fun(Who) -> measure(Setup, map_get(Who, Daemons), Node, Workloads) end,
    All = bench_rows:rounds(Rounds, [holtd, released], Measure),
    ok = bench_nodes:stop(Node),
    Beside = [{released, "previous holtd"}],
    Row = fun({What, Mode, _}) ->
        Goals = #{released => goal(Mode)},
        bench_rows:row(What, time, holtd, Beside, Goals, bench_rows:part(What, All))
    end,
    lists:foreach(Row, Workloads).

-spec goal(Mode :: string()) -> float().
goal("call") -> 1.25;
goal(_Casts) -> 1.5.

%% The node dials the daemon, because only its own connections can be delayed.
-spec measure(bench_nodes:setup(), bench_nodes:setup(), bench_nodes:bench_node(), [workload()]) ->
    #{string() => integer()}.
measure(#{work := Work} = Setup, OfDaemon, Node, Workloads) ->
    Socket = filename:join(Work, "socket"),
    {Daemon, Name, _} = bench_cnode:start_daemon(OfDaemon, 'none@127.0.0.1', ["--socket", Socket]),
    ok = bench_names:await(fun() -> element(1, file:read_link_info(Socket)) end, ok),
    true = bench_nodes:call(Node, net_kernel, connect_node, [Name]),
    _ = bench_nodes:call(Node, bench_cnode, await_count, [{holtd, Name}, ?KEYS]),
    Time = fun(Mode, Numbers) ->
        Output = bench_programs:output(bench_programs:run(Setup, Mode, Socket, Numbers), ""),
        list_to_integer(string:trim(Output))
    end,
    Times = maps:from_list([{What, Time(Mode, Numbers)} || {What, Mode, Numbers} <- Workloads]),
    ok = bench_cnode:stop_daemon(Daemon),
    Times.
