%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `first_call': a call that starts its child if there is none, as in the README.
%% With the other libraries, and with `find_or_start', the caller gets the pid first.
-module(bench_first_call).

-behaviour(gen_server).

-export([section/2]).
%% On a node
-export([time/2]).
-export([start_link/2, init/1, handle_call/3, handle_cast/2]).

-define(CALLERS, 8).
-define(ROUNDS_MAX, 3).
-define(CALLS_TO_RUNNING, 20000).
-define(TIMEOUT_MS, 60000).
-define(HOLT, {start, holt}).
-define(HORDE, 'Elixir.Horde.DynamicSupervisor').
-define(HORDE_NAMES, 'Elixir.Horde.Registry').
-define(SWARM, 'Elixir.Swarm').

-type contender() :: {start, holt} | {find, holt | horde | swarm}.
-type load() :: {Children :: pos_integer(), ArgumentBytes :: non_neg_integer()}.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("first_call", "calls with the option start, three nodes, 8 callers"),
    Both = [horde, swarm],
    Larger = [{{1000, 10000}, Both}, {{100000, 0}, [swarm]}, {{100000, 10000}, []}],
    lists:foreach(
        fun({Load, Peers}) -> rows(Setup, min(Rounds, ?ROUNDS_MAX), Load, Peers) end,
        [{{1000, 0}, Both} | bench_rows:if_full(Larger)]
    ).

-spec rows(bench_nodes:setup(), Rounds :: pos_integer(), load(), [horde | swarm]) -> ok.
rows(Setup, Rounds, {Children, Bytes} = Load, Peers) ->
    Others = [
        {{find, holt}, "find_or_start, call"}
        | [{{find, Peer}, Title} || {Peer, Title} <- bench_peers:beside(Peers)]
    ],
    Contenders = [?HOLT | [Other || {Other, _Title} <- Others]],
    Measure = fun([A | _], Contender) -> bench_nodes:call(A, ?MODULE, time, [Contender, Load]) end,
    Times = bench_children:apart(Setup, ["a", "b", "c"], Contenders, Rounds, Measure),
    Size = [" of ", bench_rows:thousands(Children), [", 10 kB argument" || Bytes > 0]],
    Row = fun(What, Key) ->
        bench_rows:row([What, Size], time, ?HOLT, Others, #{}, bench_rows:part(Key, Times))
    end,
    Row("a new name", new),
    Row("a running child", running).

%%--------------------------------------------------------------------
%% On a node

%% @doc Returns the nanoseconds per call.
-spec time(contender(), load()) -> #{new | running => float()}.
time({_How, Library} = Contender, {Children, Bytes}) ->
    Argument = binary:copy(<<1>>, Bytes),
    Call = fun(N) -> ok = call(Contender, {room, N rem Children}, Argument) end,
    New = per_call(Children, Call),
    ok = bench_names:await(Library, Children),
    #{new => New, running => per_call(?CALLS_TO_RUNNING, Call)}.

-spec per_call(Count :: pos_integer(), fun((pos_integer()) -> ok)) -> float().
per_call(Count, Call) ->
    Start = bench_names:now_ns(),
    Callers = [
        spawn_monitor(fun() -> lists:foreach(Call, lists:seq(First, Count, ?CALLERS)) end)
     || First <- lists:seq(1, ?CALLERS)
    ],
    Await = fun({Pid, Monitor}) ->
        receive
            {'DOWN', Monitor, process, Pid, Reason} -> normal = Reason
        end
    end,
    lists:foreach(Await, Callers),
    (bench_names:now_ns() - Start) / Count.

-spec call(contender(), Name :: term(), Argument :: binary()) -> ok.
call(?HOLT, Name, Argument) ->
    Via = {via, holt_registry, {bench, Name}},
    Start = {bench_children_own, spec(Via, Argument)},
    holt:call(Via, ping, #{start => Start, timeout => ?TIMEOUT_MS});
call({find, Library}, Name, Argument) ->
    {ok, Pid} = find(Library, Name, Argument),
    gen_server:call(Pid, ping, ?TIMEOUT_MS).

-spec find(holt | horde | swarm, Name :: term(), Argument :: binary()) -> {ok, pid()}.
find(holt, Name, Argument) ->
    Via = {via, holt_registry, {bench, Name}},
    holt_supervisor:find_or_start(bench_children_own, Via, spec(Via, Argument), ?TIMEOUT_MS);
find(horde, Name, Argument) ->
    case ?HORDE_NAMES:lookup(bench_horde, Name) of
        [{Pid, _Value}] ->
            {ok, Pid};
        [] ->
            Via = {via, ?HORDE_NAMES, {bench_horde, Name}},
            ?HORDE:start_child(bench_horde_sup, spec(Via, Argument))
    end;
find(swarm, Name, Argument) ->
    ?SWARM:whereis_or_register_name(Name, ?MODULE, start_link, [none, Argument]).

-spec spec({via, module(), term()}, Argument :: binary()) -> supervisor:child_spec().
spec({via, _Module, {_Registry, Name}} = Via, Argument) ->
    #{id => Name, start => {?MODULE, start_link, [Via, Argument]}}.

-spec start_link({via, module(), term()} | none, Argument :: binary()) -> gen_server:start_ret().
start_link(none, _Argument) -> gen_server:start_link(?MODULE, [], []);
start_link(Via, _Argument) -> gen_server:start_link(Via, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, []}.
init([]) -> {ok, []}.

%% @private
-spec handle_call(ping, gen_server:from(), []) -> {reply, ok, []}.
handle_call(ping, _From, []) -> {reply, ok, []}.

%% @private
-spec handle_cast(term(), []) -> {noreply, []}.
handle_cast(_Message, []) -> {noreply, []}.
