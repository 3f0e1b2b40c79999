%% SPDX-License-Identifier: Apache-2.0
%% @doc The time until a distant peer sees a name, while other names are on their way.
-module(bench_distant_peer).

%% On the conductor
-export([section/2]).
%% On a node
-export([run/2]).

-define(TRIP_MS, 1).
-define(SAMPLES, 300).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    How = io_lib:format("median time; the relay adds ~.2f ms", [bench_relay:measure(?TRIP_MS)]),
    bench_rows:title("distance of 1 ms to a peer", lists:flatten(How)),
    Arguments = bench_relay_epmd:arguments(?TRIP_MS),
    [A, B] = [bench_nodes:start(Setup, Letter, [holt, pg], Arguments) || Letter <- ["a", "b"]],
    ok = bench_nodes:connect([A, B]),
    Measured = bench_rows:rounds(Rounds, [holt, pg], fun(Contender) ->
        Ns = bench_nodes:call(A, ?MODULE, run, [Contender, bench_nodes:name(B)]),
        ok = bench_nodes:call(B, bench_names, await_all, [0]),
        Ns
    end),
    What = "a name visible, among other registrations",
    bench_rows:row(What, time, holt, [{pg, "pg"}], #{pg => 1.1}, Measured),
    lists:foreach(fun bench_nodes:stop/1, [A, B]).

%% @doc Returns the median nanoseconds from the call that registers a name until the peer sees it.
-spec run(holt | pg, node()) -> float().
run(Contender, Peer) ->
    Now = erlang:monotonic_time(millisecond),
    Others = spawn_link(fun() -> register_others(Contender, Now) end),
    Times = bench_visible:run(Contender, Peer, ?SAMPLES),
    Others ! stop,
    bench_rows:median([FromCall || {FromCall, _FromReturn} <- Times]).

%% Registers a name in each millisecond.
-spec register_others(holt | pg, Ms :: integer()) -> ok.
register_others(Contender, Ms) ->
    ok = bench_peers:add(Contender, {other, Ms}, self()),
    _ = erlang:send_after(Ms + 1, self(), next, [{abs, true}]),
    receive
        next -> register_others(Contender, Ms + 1);
        stop -> ok
    end.
