%% SPDX-License-Identifier: Apache-2.0
%% @doc How long does it take to give a name, and to take it away?
-module(bench_register).

%% On the conductor
-export([section/2]).
%% On a node
-export([run/3, run_own/3]).

-define(NAMES, 24000).
%% Those who are slow are given fewer names and rounds.
-define(FEW_NAMES, 2000).
-define(FEW_ROUNDS, 3).

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("register and unregister", "time per name on one node"),
    Fast = [pg, syn, gproc, ets],
    Slow = [horde, global, swarm, tracker],
    rows(Setup, [1, 8], ?NAMES, Fast, Rounds),
    rows(Setup, [1 | bench_rows:if_full([8])], ?FEW_NAMES, Slow, ?FEW_ROUNDS),
    [own_rows(Setup, Callers, Rounds) || Callers <- [1, 8]],
    ok.

rows(Setup, CallerCounts, Names, Others, Rounds) ->
    bench_nodes:with(Setup, ["a"], Others, fun([A], Contenders, Beside) ->
        Cases = [{Who, Callers} || Who <- Contenders, Callers <- CallerCounts],
        Times = bench_rows:rounds(Rounds, Cases, fun({Who, Callers}) ->
            bench_nodes:call(A, ?MODULE, run, [Who, Callers, Names])
        end),
        [show(Callers, Names, Beside, Times) || Callers <- CallerCounts]
    end).

show(Callers, Names, Beside, Times) ->
    One = [{{holt, 1}, "holt, one caller"} || Callers > 1],
    Others = [{{Who, Callers}, Title} || {Who, Title} <- Beside] ++ One,
    Both = [bench_rows:thousands(Names), " names, a process each", callers(Callers)],
    Parts = bench_rows:if_full([{"... register", add, #{}}, {"... unregister", remove, #{}}]),
    [
        bench_rows:row(What, time, {holt, Callers}, Others, Goals, bench_rows:part(Key, Times))
     || {What, Key, Goals} <- [{Both, both, goals(Callers)} | Parts]
    ].

%% Elixir's Registry and Group let a process register only itself.
own_rows(Setup, Callers, Rounds) ->
    bench_nodes:with(Setup, ["a"], [elixir, group], fun([A], Contenders, Beside) ->
        Times = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
            bench_nodes:call(A, ?MODULE, run_own, [Contender, Callers, ?NAMES])
        end),
        What = ["a process names itself", callers(Callers)],
        bench_rows:row(What, time, holt, Beside, #{}, Times)
    end).

callers(1) -> "";
callers(Callers) -> io_lib:format(", ~b callers", [Callers]).

goals(1) -> #{{horde, 1} => 1 / 20};
goals(8) -> #{}.

%%--------------------------------------------------------------------
%% On a node

%% @doc So many callers at once give names to as many new processes, and then take them away:
%% nanoseconds per name, by the clock.
-spec run(bench_peers:contender(), Callers :: pos_integer(), Names :: pos_integer()) ->
    #{add | remove | both => float()}.
run(Contender, Callers, Names) ->
    ok = bench_names:own(Names),
    Workers = workers(tuple, Callers, Names, tuple_to_list(bench_names:owners())),
    Add = timed(fun(Key, Pid) -> bench_peers:add(Contender, Key, Pid) end, Workers),
    ok = bench_names:await(Contender, Names),
    Remove = timed(fun(Key, Pid) -> bench_peers:remove(Contender, Key, Pid) end, Workers),
    ok = bench_names:await(Contender, 0),
    [exit(Worker, kill) || Worker <- Workers],
    ok = bench_names:disown(),
    #{add => Add / Names, remove => Remove / Names, both => (Add + Remove) / Names}.

%% @doc So many callers at once give themselves one name after the other, and take it away before
%% the next one: nanoseconds for both.
-spec run_own(bench_peers:contender(), Callers :: pos_integer(), Names :: pos_integer()) -> float().
run_own(Contender, Callers, Names) ->
    Workers = workers(binary, Callers, Names, lists:duplicate(Names, none)),
    Both = fun(Key, none) ->
        ok = bench_peers:add(Contender, Key, self()),
        bench_peers:remove(Contender, Key, self())
    end,
    Time = timed(Both, Workers),
    [exit(Worker, kill) || Worker <- Workers],
    Time / Names.

workers(Shape, Callers, Names, Pids) ->
    Pairs = lists:zip(tuple_to_list(bench_names:keys(Shape, Names)), Pids),
    [
        spawn_opt(fun() -> work(Share) end, [{min_heap_size, 400000}])
     || Share <- shares(Pairs, Names div Callers)
    ].

shares([], _Size) ->
    [];
shares(List, Size) ->
    {Share, Rest} = lists:split(Size, List),
    [Share | shares(Rest, Size)].

work(Pairs) ->
    receive
        {From, Fun} ->
            each(Fun, Pairs),
            From ! {self(), bench_names:now_ns()}
    end,
    work(Pairs).

timed(Fun, Workers) ->
    Start = bench_names:now_ns(),
    [Worker ! {self(), Fun} || Worker <- Workers],
    lists:max([
        receive
            {Worker, End} -> End
        end
     || Worker <- Workers
    ]) - Start.

each(_Fun, []) ->
    ok;
each(Fun, [{Key, Pid} | Rest]) ->
    ok = Fun(Key, Pid),
    each(Fun, Rest).
