%% SPDX-License-Identifier: Apache-2.0
%% @doc Five nodes are stopped and started again, one after the other: for how long does a child
%% run nowhere, and does one ever run twice?  The children themselves note when they live.
-module(bench_rolling).

%% On the conductor
-export([row/2]).
%% On a node
-export([open/0, fill/0, await/0, close/0, lives/0, child/1]).

-define(LETTERS, ["a", "b", "c", "d", "e"]).
-define(CHILDREN, 1000).
-define(GAP_NS, 50000000).

-type event() :: {Id :: integer(), Ns :: integer(), born | died}.

%%--------------------------------------------------------------------
%% On the conductor

-spec row(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
row(Setup, Rounds) ->
    Runs = [roll(Setup) || _ <- lists:seq(1, Rounds)],
    Times = [#{holt => bench_rows:percentile(99, gaps(Run)), goal => ?GAP_NS} || Run <- Runs],
    What = "rolling restart, 5 nodes, 1k: p99 of gaps",
    bench_rows:row(What, time, holt, [{goal, "50 ms"}], #{goal => 1}, Times),
    bench_rows:note("~b moves; ~b times a child began beside itself", [
        lists:sum([length(gaps(Run)) || Run <- Runs]),
        length([Id || Run <- Runs, {{Id, _, born}, {Id, _, born}} <- Run])
    ]).

%% Each event with the next one.
roll(Setup) ->
    [A | _] = First = [start(Setup, Letter) || Letter <- ?LETTERS],
    ok = bench_nodes:connect(First),
    on(First, open),
    on([A], fill),
    {Ended, Last} = lists:mapfoldl(
        fun(Letter, [Old | Others] = Nodes) ->
            on(Nodes, await),
            [Lives] = on([Old], close),
            %% A node that ends or boots would take a processor of theirs.
            on(Others, await),
            ok = bench_nodes:stop(Old),
            New = start(Setup, Letter),
            ok = bench_nodes:connect([New | Others]),
            on([New], open),
            {Lives, Others ++ [New]}
        end,
        First,
        ?LETTERS
    ),
    Events = lists:sort(lists:append(Ended ++ on(Last, lives))),
    lists:foreach(fun bench_nodes:stop/1, Last),
    lists:zip(lists:droplast(Events), tl(Events)).

gaps(Run) ->
    lists:sort([Born - Died || {{Id, Died, died}, {Id, Born, born}} <- Run]).

start(Setup, Letter) ->
    bench_nodes:start(Setup, Letter, [holt], []).

on(Nodes, Function) ->
    [bench_nodes:call(Node, ?MODULE, Function, []) || Node <- Nodes].

%%--------------------------------------------------------------------
%% On a node

-spec open() -> true.
open() ->
    Heir = {heir, whereis(bench_holder), none},
    ?MODULE = ets:new(?MODULE, [named_table, public, duplicate_bag, Heir]),
    {ok, Root} = holt_supervisor:start_link(#{name => ?MODULE}),
    unlink(Root).

-spec fill() -> ok.
fill() ->
    Specs = [#{id => Id, start => {?MODULE, child, [Id]}} || Id <- lists:seq(1, ?CHILDREN)],
    lists:foreach(fun(Spec) -> {ok, _} = holt_supervisor:start_child(?MODULE, Spec) end, Specs).

%% @doc Wait until all children run on members.
-spec await() -> ok.
await() ->
    Running = fun() ->
        Nodes = [Node || {_, Node} <- holt_cluster:members(?MODULE)],
        Children = holt_supervisor:which_children(?MODULE),
        length([Pid || {_, Pid, _, _} <- Children, is_pid(Pid), lists:member(node(Pid), Nodes)])
    end,
    bench_names:await(Running, ?CHILDREN).

%% @doc Stop the supervisor, as its application would.
-spec close() -> [event()].
close() ->
    ok = holt_supervisor:stop(?MODULE),
    lives().

-spec lives() -> [event()].
lives() ->
    ets:tab2list(?MODULE).

%% @private
-spec child(Id :: integer()) -> {ok, pid()}.
child(Id) ->
    proc_lib:start_link(erlang, apply, [fun live/1, [Id]]).

live(Id) ->
    _ = process_flag(trap_exit, true),
    true = ets:insert(?MODULE, {Id, bench_names:now_ns(), born}),
    ok = proc_lib:init_ack({ok, self()}),
    receive
        {'EXIT', _, _} -> ets:insert(?MODULE, {Id, bench_names:now_ns(), died})
    end.
