%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs bench_relay.c, which delays the connections to a port of the loopback.
-module(bench_relay).

-export([start/2, stop/1, measure/1]).

-define(ECHOES, 200).

%% @doc Returns the relay and its port.  It also stops when the calling process exits.
-spec start(inet:port_number(), TripMs :: pos_integer()) -> {port(), inet:port_number()}.
start(Target, TripMs) ->
    open(Target, delay_us(TripMs)).

%% The relay's own work adds about 0.1 ms.  The quicker echoes show that also on a busy machine.
-spec delay_us(TripMs :: pos_integer()) -> integer().
delay_us(TripMs) ->
    Us = 1000 * TripMs,
    Us - (added_us(10, Us) - Us).

-spec open(inet:port_number(), DelayUs :: integer()) -> {port(), inet:port_number()}.
open(Target, DelayUs) ->
    Program = filename:join(filename:dirname(?FILE), "../../_build/native/bench_relay"),
    Arguments = [integer_to_list(Target), integer_to_list(DelayUs)],
    Relay = open_port({spawn_executable, Program}, [{args, Arguments}, {line, 20}]),
    receive
        {Relay, {data, {eol, Port}}} -> {Relay, list_to_integer(Port)}
    after 20000 -> error(relay_not_started)
    end.

-spec stop(port()) -> ok.
stop(Relay) ->
    true = port_close(Relay),
    ok.

%% @doc Returns the median milliseconds that such a relay really adds to a round trip.
-spec measure(TripMs :: pos_integer()) -> float().
measure(TripMs) ->
    added_us(50, delay_us(TripMs)) / 1000.

-spec added_us(Percentile :: 1..100, DelayUs :: integer()) -> integer().
added_us(Percentile, DelayUs) ->
    {ok, Listener} = gen_tcp:listen(0, [{ip, loopback}, {active, false}, {nodelay, true}]),
    {ok, Near} = inet:port(Listener),
    {Relay, Far} = open(Near, DelayUs),
    Ns = echo_ns(Percentile, Far, Listener) - echo_ns(Percentile, Near, Listener),
    ok = stop(Relay),
    ok = gen_tcp:close(Listener),
    Ns div 1000.

-spec echo_ns(Percentile :: 1..100, inet:port_number(), Listener :: gen_tcp:socket()) -> integer().
echo_ns(Percentile, Port, Listener) ->
    {ok, Client} = gen_tcp:connect({127, 0, 0, 1}, Port, [{active, false}, {nodelay, true}]),
    {ok, Server} = gen_tcp:accept(Listener),
    Echo = fun(_) ->
        Start = bench_names:now_ns(),
        ok = gen_tcp:send(Client, "x"),
        {ok, Byte} = gen_tcp:recv(Server, 1),
        ok = gen_tcp:send(Server, Byte),
        {ok, Byte} = gen_tcp:recv(Client, 1),
        bench_names:now_ns() - Start
    end,
    Times = lists:map(Echo, lists:seq(1, ?ECHOES)),
    lists:foreach(fun gen_tcp:close/1, [Client, Server]),
    bench_rows:percentile(Percentile, lists:sort(Times)).
