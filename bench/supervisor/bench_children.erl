%% SPDX-License-Identifier: Apache-2.0
%% @doc Children: started, listed meanwhile, and started again when their node is killed.
%%
%% Everybody starts the same child by the same function, a process that does nothing.  Each node
%% counts how many have begun there.
-module(bench_children).

%% On the conductor
-export([section/2, named/2, failover/2, previous/2, apart/5]).
%% On a node
-export([open/1, start/3, alone/2, known/2, starts_while/1, watch/3, begun/0]).
%% Of a child
-export([child/1, count_start/0]).
%% Of OTP's supervisor
-export([init/1]).

%% Processes that start children at the same time, and children started in a round.
-define(CALLERS, 8).
-define(MANY_CALLERS, 64).
-define(STARTS, 9600).

%% Some children, and ten times as many.
-define(SOME, 3000).
-define(MANY, 30000).

%% Children of each build in a paired round, and the turns in which they are started.
-define(SLICED, 30720).
-define(SLICES, 20).

%% Children of three nodes, one of which is killed: as many for each caller.
-define(LOST, 30016).
%% Who has lost some is not waited for any longer.
-define(RESTART_NS, 15000000000).

%% Children that are listed over and over, and those that are started meanwhile.
-define(LISTED, 100000).
-define(TIMED, 3000).
-define(GRACE_NS, 1000000).

%% Members look for others for so long.
-define(SETTLE_MS, 1200).

-define(ROUNDS_MAX, 3).
-define(OWN, bench_children_own).
-define(HORDE, 'Elixir.Horde.DynamicSupervisor').
-define(HORDE_NAMES, 'Elixir.Horde.Registry').
-define(DYNAMIC, 'Elixir.DynamicSupervisor').
-define(SWARM, 'Elixir.Swarm').

-type contender() ::
    holt | otp | elixir | horde | swarm
    %% These start a bench_worker: one that names itself, has no name, or is named by the library.
    | {named, holt | horde} | {unnamed, holt} | {registered, holt | swarm}
    %% These are for bench_first_call.
    | {start, holt} | {find, holt | horde | swarm}.

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("children", "the time for each, with 8 processes that start some"),
    Few = min(Rounds, ?ROUNDS_MAX),
    one_node(Setup, Few),
    three_nodes(Setup, ?CALLERS, Few),
    three_nodes(Setup, ?MANY_CALLERS, Few),
    [Row(Setup, Few) || Row <- bench_rows:if_full([fun sizes/2, fun listed/2])],
    bench_rolling:row(Setup, Few).

%% @doc Measures gen_servers that name themselves with a via tuple.
-spec named(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
named(Setup, Rounds) ->
    bench_rows:title("named", "9,600 children with via names on three nodes"),
    Holt = {named, holt},
    Others = [{{unnamed, holt}, "holt, unnamed"} | [{{named, H}, T} || {H, T} <- others([horde])]],
    Contenders = [Holt | [Other || {Other, _} <- Others]],
    All = apart(Setup, ["a", "b", "c"], Contenders, min(Rounds, ?ROUNDS_MAX), fun(Nodes, Who) ->
        start_and_kill(Nodes, Who, ?CALLERS, ?STARTS)
    end),
    Row = fun(What, Key) ->
        bench_rows:row(What, time, Holt, Others, #{}, bench_rows:part(Key, All))
    end,
    Row("start_child, 8 callers", start),
    Row("failover of a third after a kill", failover).

%% @doc Compares children with the build of holt whose ebin directory is `HOLT_PREVIOUS'.
-spec previous(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
previous(Setup, Rounds) ->
    bench_rows:title("previous", "children, beside another build of holt"),
    Setups = #{holt => Setup, previous => bench_nodes:previous(Setup)},
    All = [paired(Setups, Round) || Round <- lists:seq(1, Rounds)],
    Row = fun(What, Key) ->
        Others = [{previous, "previous build"}],
        bench_rows:row(What, time, holt, Others, #{previous => 1.1}, bench_rows:part(Key, All))
    end,
    Row("start_child, one node", one),
    Row("start_child, three nodes, 8 callers", three),
    Row("start_child, three nodes, 64 callers", start),
    Row("failover of a third of 30k after a kill", failover),
    named_row(Setups, Rounds).

-spec named_row(#{holt | previous => bench_nodes:setup()}, Rounds :: pos_integer()) -> ok.
named_row(Setups, Rounds) ->
    Measure = fun() ->
        Trios = open_builds(Setups, ["a", "b", "c"]),
        ok = settle(),
        Times = sliced(Trios, {named, holt}, ?CALLERS, ?STARTS),
        lists:foreach(fun bench_nodes:stop/1, lists:append(maps:values(Trios))),
        Times
    end,
    All = [Measure() || _ <- lists:seq(1, Rounds)],
    What = "start_child with a via name, three nodes",
    bench_rows:row(What, time, holt, [{previous, "previous build"}], #{previous => 1.15}, All).

-spec open_builds(#{Build => bench_nodes:setup()}, [string()]) -> #{Build => Nodes} when
    Nodes :: [bench_nodes:bench_node()].
open_builds(Setups, Letters) ->
    Open = fun(Build, Setup) ->
        opened(Setup, [Letter ++ atom_to_list(Build) || Letter <- Letters], [holt])
    end,
    maps:map(Open, Setups).

%% Both builds run at once and take turns in short slices, so a change in the machine's speed
%% affects them alike.
paired(Setups, Round) ->
    Alone = open_builds(Setups, ["d"]),
    Trios = open_builds(Setups, ["a", "b", "c"]),
    ok = settle(),
    Times = #{
        one => sliced(Alone, holt, ?CALLERS, ?SLICED),
        three => sliced(Trios, holt, ?CALLERS, ?SLICED div 4),
        start => sliced(Trios, holt, ?MANY_CALLERS, ?SLICED * 3 div 4),
        failover => maps:from_list([
            {Build, kill(map_get(Build, Trios), holt, ?SLICED)}
         || Build <- element(Round rem 2 + 1, {[holt, previous], [previous, holt]})
        ])
    },
    lists:foreach(fun bench_nodes:stop/1, lists:append(maps:values(Alone) ++ maps:values(Trios))),
    maps:map(fun(Build, _) -> maps:map(fun(_, Of) -> map_get(Build, Of) end, Times) end, Setups).

sliced(Clusters, Contender, Callers, Count) ->
    Slices = bench_rows:rounds(?SLICES, maps:keys(Clusters), fun(Build) ->
        [A | _] = map_get(Build, Clusters),
        bench_nodes:call(A, ?MODULE, start, [Contender, Callers, Count div ?SLICES])
    end),
    maps:map(fun(Build, _) -> bench_rows:median([map_get(Build, S) || S <- Slices]) end, Clusters).

one_node(Setup, Rounds) ->
    Others = [{otp, "supervisor"} | others([elixir, horde])],
    All = apart(Setup, ["a"], with_holt(Others), Rounds, fun([A], Contender) ->
        bench_nodes:call(A, ?MODULE, alone, [Contender, ?STARTS])
    end),
    Goals = #{horde => 1 / 3},
    bench_rows:row("start_child, one node", time, holt, Others, Goals, bench_rows:part(time, All)),
    Memory = bench_rows:part(memory, All),
    bench_rows:row("... memory of a child and its process", bytes, holt, Others, #{}, Memory).

%% Each has new nodes of its own in each round: Horde is never idle when it has children, and would
%% slow down whoever is measured beside it.
-spec apart(bench_nodes:setup(), [string()], [contender()], pos_integer(), Measure) -> [map()] when
    Measure :: fun(([bench_nodes:bench_node()], contender()) -> term()).
apart(Setup, Letters, Contenders, Rounds, Measure) ->
    bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
        Nodes = cluster(Setup, Letters, [Contender]),
        Measured = Measure(Nodes, Contender),
        lists:foreach(fun bench_nodes:stop/1, Nodes),
        Measured
    end).

with_holt(Others) ->
    [holt | [Other || {Other, _} <- Others]].

sizes(Setup, Rounds) ->
    Times = bench_rows:rounds(Rounds, [?MANY, ?SOME], fun(Count) ->
        [A] = cluster(Setup, ["a"], [holt]),
        Ns = bench_nodes:call(A, ?MODULE, start, [holt, ?CALLERS, Count]),
        ok = bench_nodes:stop(A),
        Ns
    end),
    bench_rows:row("30k children", time, ?MANY, [{?SOME, "3k"}], #{?SOME => 1.2}, Times).

three_nodes(Setup, Callers, Rounds) ->
    Others = others([swarm | bench_rows:if_full([horde])]),
    Times = apart(Setup, ["a", "b", "c"], with_holt(Others), Rounds, fun([A | _], Contender) ->
        bench_nodes:call(A, ?MODULE, start, [Contender, Callers, ?STARTS])
    end),
    What = io_lib:format("start_child, three nodes, ~b callers", [Callers]),
    bench_rows:row(What, time, holt, Others, #{}, Times).

listed(Setup, Rounds) ->
    [A | _] = Nodes = cluster(Setup, ["a", "b", "c"], [holt]),
    _ = bench_nodes:call(A, ?MODULE, start, [holt, ?MANY_CALLERS, ?LISTED]),
    Times = bench_rows:rounds(Rounds, [listed, alone, busy], fun
        (alone) -> bench_nodes:call(A, ?MODULE, starts_while, [alone]) + ?GRACE_NS;
        (How) -> bench_nodes:call(A, ?MODULE, starts_while, [How])
    end),
    What = "p99 of a start, while 100k are listed",
    Others = [{alone, "not listed, and 1 ms"}, {busy, "any list is made"}],
    bench_rows:row(What, time, listed, Others, #{alone => 1}, Times),
    lists:foreach(fun bench_nodes:stop/1, Nodes).

%% @doc Measures the failover of 10,000 children, and what via names add to it.
-spec failover(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
failover(Setup, Rounds) ->
    bench_rows:title("failover", "one of three nodes with 30,000 children is killed"),
    Others = others([swarm | bench_rows:if_full([horde])]),
    [Named, Unnamed] = Servers = [{named, holt}, {unnamed, holt}],
    Times = apart(Setup, ["a", "b", "c"], with_holt(Others) ++ Servers, Rounds, fun died/2),
    What = "a third of 30k run again after a kill",
    bench_rows:row(What, time, holt, Others, #{}, Times),
    Beside = [{Unnamed, "holt, unnamed"}],
    bench_rows:row("... gen_servers with via names", time, Named, Beside, #{}, Times).

died(Nodes, Contender) ->
    maps:get(failover, start_and_kill(Nodes, Contender, ?MANY_CALLERS, ?LOST)).

start_and_kill([A | _] = Nodes, Contender, Callers, Count) ->
    Start = bench_nodes:call(A, ?MODULE, start, [Contender, Callers, Count]),
    #{start => Start, failover => kill(Nodes, Contender, Count)}.

kill([A, B, C], Contender, Count) ->
    [ok = bench_nodes:call(Node, ?MODULE, known, [library(Contender), Count]) || Node <- [A, B]],
    ok = settle(),
    Names = [bench_nodes:name(Node) || Node <- [C, B]],
    Watcher = bench_nodes:call(A, ?MODULE, watch, Names ++ [Count]),
    [] = os:cmd("kill -KILL " ++ bench_nodes:os_pid(C)),
    {Ns, Missing} = bench_nodes:call(A, bench_death, watched, [Watcher]),
    _ =
        Missing > 0 andalso
            bench_rows:note("~w: ~b did not run again after a kill; counted as ~s", [
                Contender, Missing, bench_rows:in(time, Ns)
            ]),
    Ns.

library({_, Library}) -> Library;
library(Library) -> Library.

others(Contenders) ->
    Called = #{elixir => "DynamicSupervisor"},
    [{Other, maps:get(Other, Called, Title)} || {Other, Title} <- bench_peers:beside(Contenders)].

%% Connected nodes on which these have supervisors that know each other.
-spec cluster(bench_nodes:setup(), [string()], [contender()]) -> [bench_nodes:bench_node()].
cluster(Setup, Letters, Contenders) ->
    Nodes = opened(Setup, Letters, Contenders),
    ok = settle(),
    Nodes.

opened(Setup, Letters, Contenders) ->
    Known = [library(Contender) || Contender <- Contenders, Contender =/= otp],
    Nodes = [bench_nodes:start(Setup, Letter, Known, []) || Letter <- Letters],
    ok = bench_nodes:connect(Nodes),
    [ok = bench_nodes:call(Node, ?MODULE, open, [Contenders]) || Node <- Nodes],
    Nodes.

settle() ->
    receive
    after ?SETTLE_MS -> ok
    end.

%%--------------------------------------------------------------------
%% On a node

%% @doc Supervisors, owned by a process that stays.
-spec open([contender()]) -> ok.
open(Contenders) ->
    ok = persistent_term:put(?MODULE, counters:new(1, [write_concurrency])),
    Parent = self(),
    Holder = spawn(fun() ->
        lists:foreach(fun(Contender) -> open_one(library(Contender)) end, Contenders),
        Parent ! {self(), ready},
        receive
            never -> ok
        end
    end),
    receive
        {Holder, ready} -> ok
    end.

open_one(holt) ->
    {ok, _} = holt_supervisor:start_link(#{name => ?OWN});
open_one(otp) ->
    {ok, _} = supervisor:start_link({local, bench_otp_sup}, ?MODULE, []);
open_one(elixir) ->
    {ok, _} = ?DYNAMIC:start_link([{name, bench_elixir_sup}, {strategy, one_for_one}]);
open_one(horde) ->
    Options = [{name, bench_horde_sup}, {strategy, one_for_one}, {members, auto}],
    {ok, _} = ?HORDE:start_link(Options);
open_one(swarm) ->
    %% It is its own supervisor, and runs.
    ok.

%% @doc Nanoseconds for each of so many children, started by so many processes at a time.
-spec start(contender(), Callers :: pos_integer(), Count :: pos_integer()) -> float().
start(Contender, Callers, Count) ->
    Start = bench_names:now_ns(),
    Each = Count div Callers,
    Some = fun() -> start_some(Contender, Each) end,
    Started = [spawn_monitor(Some) || _ <- lists:seq(1, Callers)],
    [
        receive
            {'DOWN', Monitor, process, Pid, Reason} -> normal = Reason
        end
     || {Pid, Monitor} <- Started
    ],
    (bench_names:now_ns() - Start) / (Each * Callers).

start_some(_Contender, 0) ->
    ok;
start_some(Contender, Count) ->
    {ok, _} = start_one(Contender),
    start_some(Contender, Count - 1).

start_one(holt) -> holt_supervisor:start_child(?OWN, spec());
start_one(otp) -> supervisor:start_child(bench_otp_sup, [number()]);
start_one(elixir) -> ?DYNAMIC:start_child(bench_elixir_sup, spec());
start_one(horde) -> ?HORDE:start_child(bench_horde_sup, spec());
start_one(swarm) -> ?SWARM:register_name(number(), ?MODULE, child, [number()]);
start_one({unnamed, holt}) -> holt_supervisor:start_child(?OWN, worker([]));
start_one({named, holt}) -> holt_supervisor:start_child(?OWN, worker(holt_registry, bench));
start_one({named, horde}) -> ?HORDE:start_child(bench_horde_sup, worker(?HORDE_NAMES, bench_horde));
start_one({registered, holt}) -> holt:register_name(name(), bench_worker, start_link, []);
start_one({registered, swarm}) -> ?SWARM:register_name(name(), bench_worker, start_link, []).

worker(Module, Registry) ->
    worker([{via, Module, {Registry, name()}}]).

worker(Arguments) ->
    #{id => number(), start => {bench_worker, start_link, Arguments}}.

name() ->
    {user, number()}.

%% Horde chooses the node by what is to be started, and not by the id.
spec() ->
    #{id => number(), start => {?MODULE, child, [number()]}}.

number() ->
    erlang:unique_integer([positive]).

%% @private
init([]) ->
    Child = #{id => child, start => {?MODULE, child, []}},
    {ok, {#{strategy => simple_one_for_one}, [Child]}}.

%% @private
-spec child(Number :: integer()) -> {ok, pid()}.
child(_Number) ->
    ok = count_start(),
    {ok, spawn_link(fun wait/0)}.

%% @private
-spec count_start() -> ok.
count_start() ->
    counters:add(persistent_term:get(?MODULE), 1, 1).

wait() ->
    receive
        never -> ok
    end.

%% @doc How many have begun on this node.
-spec begun() -> non_neg_integer().
begun() ->
    counters:get(persistent_term:get(?MODULE), 1).

%% @doc Nanoseconds, and bytes of this node, for each of so many children.
-spec alone(contender(), Count :: pos_integer()) -> #{time | memory => float()}.
alone(Contender, Count) ->
    Before = total(),
    Time = start(Contender, ?CALLERS, Count),
    #{time => Time, memory => (total() - Before) / Count}.

%% @doc Wait until this node knows so many: some tell the others later.
-spec known(holt | horde | swarm, Count :: pos_integer()) -> ok.
known(Contender, Count) ->
    bench_names:await(fun() -> count(Contender) end, Count).

count(holt) ->
    element(1, holt_nif:children_count(?OWN));
count(swarm) ->
    bench_peers:count(swarm);
count(horde) ->
    #{global_supervised_process_count := Count} =
        gen_server:call(bench_horde_sup, get_telemetry, infinity),
    Count.

%% Who hibernates has done so by himself, and would need more afterwards.
total() ->
    Hibernates = {current_function, {erlang, hibernate, 3}},
    _ = [
        garbage_collect(Pid)
     || Pid <- processes(), process_info(Pid, current_function) =/= Hibernates
    ],
    erlang:memory(total).

%% @doc The 99th percentile of the time for a start, while somebody lists all children, makes as
%% long a list without holt, or nobody does.
-spec starts_while(listed | busy | alone) -> integer().
starts_while(How) ->
    Lister = spawn(fun() -> list(How) end),
    Times = [
        begin
            Start = bench_names:now_ns(),
            {ok, _} = start_one(holt),
            bench_names:now_ns() - Start
        end
     || _ <- lists:seq(1, ?TIMED)
    ],
    true = exit(Lister, kill),
    bench_rows:percentile(99, lists:sort(Times)).

list(alone) ->
    ok;
list(busy) ->
    [_ | _] = [{Id, self(), worker, [?MODULE]} || Id <- lists:seq(1, ?LISTED)],
    list(busy);
list(listed) ->
    [_ | _] = holt_supervisor:which_children(?OWN),
    list(listed).

%% @doc Measure, from the moment in which this node is told that one is gone, until all children
%% run here and on the one that is left.
-spec watch(Killed :: node(), Left :: node(), Count :: pos_integer()) -> pid().
watch(Killed, Left, Count) ->
    true = erpc:call(Killed, ?MODULE, begun, []) > 0,
    Missing = fun() -> Count - begun() - erpc:call(Left, ?MODULE, begun, []) end,
    bench_death:watch(Killed, fun(Down) ->
        IsOver = fun() -> Missing() =< 0 orelse bench_names:now_ns() > Down + ?RESTART_NS end,
        ok = bench_names:await(IsOver, true),
        {bench_names:now_ns() - Down, Missing()}
    end).
