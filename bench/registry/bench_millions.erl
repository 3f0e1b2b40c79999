%% SPDX-License-Identifier: Apache-2.0
%% @doc Compares the cost per name of ten million names with that of one million.
-module(bench_millions).

%% On the conductor
-export([section/2]).
%% On a node
-export([run/1]).

-define(SMALL, 1000000).
-define(LARGE, 10000000).
-define(PROCESSES, 4000).
-define(LOOKUPS, 1000000).
-define(ROUNDS_MAX, 3).
%% A prime, so that its multiples visit the names out of order.
-define(STRIDE, 611953).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("millions", "cost per name with 10M names of 4,000 processes"),
    Measure = fun(Names) -> measure(Setup, Names) end,
    All = bench_rows:rounds(min(Rounds, ?ROUNDS_MAX), [?LARGE, ?SMALL], Measure),
    Row = fun(What, Unit, Key) ->
        Others = [{?SMALL, "holt, 1M names"}],
        bench_rows:row(What, Unit, ?LARGE, Others, #{?SMALL => 1.5}, bench_rows:part(Key, All))
    end,
    Row("register", time, register),
    Row("whereis_name", time, whereis),
    Row("copy to a new node", time, join),
    Row("memory", bytes, memory).

-spec measure(bench_nodes:setup(), pos_integer()) -> #{atom() => float()}.
measure(Setup, Names) ->
    [A, B] = [bench_nodes:start(Setup, Letter, [holt], []) || Letter <- ["a", "b"]],
    Figures = bench_nodes:call(A, ?MODULE, run, [Names]),
    Start = bench_names:now_ns(),
    true = bench_nodes:call(A, net_kernel, connect_node, [bench_nodes:name(B)]),
    End = bench_nodes:call(B, bench_bulk, filled, [holt, Names]),
    lists:foreach(fun bench_nodes:stop/1, [A, B]),
    Figures#{join => (End - Start) / Names}.

%% @doc Registers the names and looks some up. Returns nanoseconds and bytes per name.
-spec run(pos_integer()) -> #{atom() => float()}.
run(Names) ->
    ok = bench_names:own(?PROCESSES),
    Owners = bench_names:owners(),
    Before = erlang:memory(total),
    Register = timed(Names, fun(I) ->
        ok = bench_peers:add(holt, {user, I}, element(1 + I rem ?PROCESSES, Owners))
    end),
    Memory = (erlang:memory(total) - Before) / Names,
    Whereis = timed(?LOOKUPS, fun(I) ->
        true = is_pid(bench_peers:find(holt, {user, 1 + I * ?STRIDE rem Names}))
    end),
    #{register => Register, memory => Memory, whereis => Whereis}.

-spec timed(pos_integer(), fun((pos_integer()) -> term())) -> float().
timed(Count, Fun) ->
    Start = bench_names:now_ns(),
    ok = repeat(Count, Fun),
    (bench_names:now_ns() - Start) / Count.

-spec repeat(non_neg_integer(), fun((pos_integer()) -> term())) -> ok.
repeat(0, _Fun) ->
    ok;
repeat(I, Fun) ->
    _ = Fun(I),
    repeat(I - 1, Fun).
