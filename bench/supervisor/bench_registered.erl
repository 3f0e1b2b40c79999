%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `names': processes started by `register_name/4', beside Swarm.
-module(bench_registered).

-export([section/2]).
%% On a node
-export([register_and_find/1]).

-define(CALLERS, 64).
-define(NAMES, 9600).
-define(PASSES, 50).
-define(HOLT, {registered, holt}).
-define(SWARM, {registered, swarm}).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("names", "9,600 processes started by register_name/4"),
    Swarm = [{?SWARM, Title} || {swarm, Title} <- bench_peers:beside([swarm])],
    Times = measure(Setup, ["a", "b", "c"], Swarm, Rounds, {?MODULE, register_and_find, []}),
    TimeRow = fun(What, Key) ->
        bench_rows:row(What, time, ?HOLT, Swarm, #{}, bench_rows:part(Key, Times))
    end,
    TimeRow("register_name/4, three nodes, 64 callers", register),
    TimeRow("whereis_name", find),
    Others = [{{unnamed, holt}, "supervised child"}, {{named, holt}, "via-named child"} | Swarm],
    Alone = measure(Setup, ["a"], Others, min(Rounds, 3), {bench_children, alone, [?NAMES]}),
    Memory = bench_rows:part(memory, Alone),
    Goals = #{{unnamed, holt} => 1.2},
    bench_rows:row("memory of a name and its process", bytes, ?HOLT, Others, Goals, Memory).

-spec measure(bench_nodes:setup(), [string()], [bench_rows:other()], pos_integer(), Call) ->
    [map()]
when
    Call :: {module(), atom(), [term()]}.
measure(Setup, Letters, Others, Rounds, {Module, Function, Arguments}) ->
    Contenders = [?HOLT | [Other || {Other, _} <- Others]],
    bench_children:apart(Setup, Letters, Contenders, Rounds, fun([A | _], Contender) ->
        bench_nodes:call(A, Module, Function, [Contender | Arguments])
    end).

%% @doc Returns the nanoseconds per registration and per lookup.
-spec register_and_find({registered, holt | swarm}) -> #{register | find => float()}.
register_and_find(Contender) ->
    Module = map_get(Contender, #{?HOLT => holt, ?SWARM => 'Elixir.Swarm'}),
    Register = bench_children:start(Contender, ?CALLERS, ?NAMES),
    ok = bench_names:await(fun() -> length(Module:registered()) end, ?NAMES),
    Names = bench_names:shuffled(list_to_tuple([Name || {Name, _} <- Module:registered()])),
    %% As a literal, the list is not copied by the garbage collector during the loop.
    ok = persistent_term:put(?MODULE, tuple_to_list(Names)),
    true = garbage_collect(),
    Whereis = fun Module:whereis_name/1,
    Start = bench_names:now_ns(),
    _ = [find(Whereis, persistent_term:get(?MODULE)) || _ <- lists:seq(1, ?PASSES)],
    #{register => Register, find => (bench_names:now_ns() - Start) / (?PASSES * ?NAMES)}.

-spec find(fun((term()) -> pid()), [term()]) -> ok.
find(_Whereis, []) ->
    ok;
find(Whereis, [Name | Names]) ->
    true = is_pid(Whereis(Name)),
    find(Whereis, Names).
