%% SPDX-License-Identifier: Apache-2.0
%% @doc How long does it take to find a process while names come and go?
-module(bench_busy).

%% On the conductor
-export([section/2]).
%% On a node
-export([run/1, start_timing/1, timed/1]).

-define(NAMES, 100000).
-define(FEW_PROCESSES, 100).
-define(READERS, 8).
%% What the writer does, in changes a second, and how often it looks at the clock for that.
-define(CHANGES, 50000).
-define(CHANGES_A_TURN, 50).

%% Lookups are counted by their time: so many counters, for so many nanoseconds each.
-define(BUCKETS, 100000).
-define(BUCKET_NS, 10).
-define(LOCAL_NAMES, 10000).
-define(TURN, 1000).
-define(REST_MS, 300).
-define(APART, ["-connect_all", "false", "-kernel", "dist_auto_connect", "never"]).

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("lookup while names come and go", "the time of a lookup, or its p99"),
    [writer(Setup, Processes, Rounds) || Processes <- [?NAMES, ?FEW_PROCESSES]],
    merge(Setup, Rounds).

%% Many readers, and one who changes 50,000 rows a second beside them.
writer(Setup, Processes, Rounds) ->
    Contenders = [holt, ets, ets_mixed],
    A = bench_nodes:start(Setup, "a", Contenders, []),
    ok = bench_nodes:call(A, bench_lookup, prepare, [tuple, ?NAMES, Processes]),
    All = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
        bench_nodes:call(A, ?MODULE, run, [Contender])
    end),
    bench_nodes:stop(A),
    Others = bench_peers:titles([ets_mixed, ets]),
    Goals = maps:from_list([{ets_mixed, 1 / 1.5} || Processes =:= ?FEW_PROCESSES]),
    What = ["8 readers and a writer, ", bench_rows:thousands(Processes), " processes"],
    bench_rows:row(What, time, holt, Others, Goals, bench_rows:part(time, All)),
    bench_rows:row("... changes/s", count, holt, Others, #{}, bench_rows:part(changes, All)).

%% One reader on A, while A gets to know all names of a node that it has not seen for a while.
merge(Setup, Rounds) ->
    Beside = bench_peers:beside([pg, syn]),
    Contenders = [holt | [Other || {Other, _} <- Beside]],
    Nodes = [A, B] = [bench_nodes:start(Setup, Each, Contenders, ?APART) || Each <- ["a", "b"]],
    bench_nodes:connect(Nodes),
    ok = bench_nodes:call(A, bench_names, own, [?LOCAL_NAMES]),
    Local = list_to_tuple([{local, I} || I <- lists:seq(1, ?LOCAL_NAMES)]),
    [ok = bench_nodes:call(A, bench_names, fill, [Each, Local]) || Each <- Contenders],
    Keys = bench_names:keys(tuple, ?NAMES),
    All = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
        merge_once(A, B, Contender, Local, Keys)
    end),
    lists:foreach(fun bench_nodes:stop/1, Nodes),
    Rest = [Round#{rest => maps:get(rest, maps:get(holt, Round))} || Round <- All],
    Merging = [
        maps:map(
            fun
                (rest, P99) -> P99;
                (_, #{merging := P99}) -> P99
            end,
            Round
        )
     || Round <- Rest
    ],
    What = "p99 while 100k names arrive",
    bench_rows:row(What, time, holt, [{rest, "at rest"} | Beside], #{rest => 2}, Merging).

merge_once(A, B, Contender, Local, Keys) ->
    Rest = timed_while(A, Contender, Local, fun() -> timer:sleep(?REST_MS) end),
    ok = bench_nodes:disconnect(A, B),
    ok = bench_nodes:call(B, bench_names, await, [Contender, 0]),
    ok = bench_nodes:call(B, bench_names, own, [?NAMES]),
    ok = bench_nodes:call(B, bench_names, fill, [Contender, Keys]),
    Merging = timed_while(A, Contender, Local, fun() ->
        true = bench_nodes:call(A, net_kernel, connect_node, [bench_nodes:name(B)]),
        ok = bench_nodes:call(A, bench_names, await, [Contender, ?LOCAL_NAMES + ?NAMES])
    end),
    ok = bench_nodes:call(B, bench_names, let_go, []),
    ok = bench_nodes:call(A, bench_names, await, [Contender, ?LOCAL_NAMES]),
    #{rest => Rest, merging => Merging}.

timed_while(A, Contender, Local, Fun) ->
    Reader = bench_nodes:call(A, ?MODULE, start_timing, [{Contender, Local}]),
    _ = Fun(),
    bench_nodes:call(A, ?MODULE, timed, [Reader]).

%%--------------------------------------------------------------------
%% On a node

%% @doc Nanoseconds per lookup, by the clock, and how many changes a second there were meanwhile.
-spec run(bench_peers:contender()) -> #{time | changes => float()}.
run(Contender) ->
    Parent = self(),
    %% The first removal loads a module, which takes a whole round beside the readers.
    ok = bench_peers:remove(Contender, {changing, 1}, self()),
    Writer = spawn_link(fun() -> write(Contender, Parent, bench_names:now_ns(), 0) end),
    #{clock := Time} = bench_lookup:run(loop(Contender), ?READERS),
    Writer ! stop,
    receive
        {Writer, Changes} -> #{time => Time, changes => Changes}
    end.

loop(holt) -> whereis;
loop(ets) -> ets_element;
loop(ets_mixed) -> ets_mixed.

%% Names of its own: there, and gone again.
write(Contender, Parent, Start, Changes) ->
    lists:foreach(
        fun(I) ->
            ok = bench_peers:add(Contender, {changing, I}, self()),
            ok = bench_peers:remove(Contender, {changing, I}, self())
        end,
        lists:seq(1, ?CHANGES_A_TURN div 2)
    ),
    Done = Changes + ?CHANGES_A_TURN,
    Due = Start + Done * 1000000000 div ?CHANGES,
    receive
        stop -> Parent ! {self(), Done * 1.0e9 / (bench_names:now_ns() - Start)}
    after max(0, (Due - bench_names:now_ns()) div 1000000) -> write(Contender, Parent, Start, Done)
    end.

%% @doc Look up these names and time each lookup, until somebody asks for what came of it.
-spec start_timing({bench_peers:contender(), Keys :: tuple()}) -> pid().
start_timing({Contender, Keys}) ->
    spawn(fun() ->
        Buckets = counters:new(?BUCKETS, []),
        turn(Contender, Keys, Buckets, 1)
    end).

%% Nothing is kept on a heap that would have to be collected.
turn(Contender, Keys, Buckets, From) ->
    time(Contender, Keys, Buckets, From, ?TURN),
    receive
        {tell, Who} -> Who ! {self(), p99(Buckets)}
    after 0 -> turn(Contender, Keys, Buckets, rand:uniform(tuple_size(Keys) - ?TURN))
    end.

time(_Contender, _Keys, _Buckets, _I, 0) ->
    ok;
time(Contender, Keys, Buckets, I, Left) ->
    Key = element(I, Keys),
    Start = bench_names:now_ns(),
    _ = bench_peers:find(Contender, Key),
    Ns = bench_names:now_ns() - Start,
    counters:add(Buckets, min(?BUCKETS, 1 + Ns div ?BUCKET_NS), 1),
    time(Contender, Keys, Buckets, I + 1, Left - 1).

p99(Buckets) ->
    All = lists:sum([counters:get(Buckets, I) || I <- lists:seq(1, ?BUCKETS)]),
    p99(Buckets, 1, All * 99 div 100).

p99(Buckets, I, Left) ->
    case Left - counters:get(Buckets, I) of
        More when More > 0 -> p99(Buckets, I + 1, More);
        _ -> I * ?BUCKET_NS
    end.

%% @doc The p99 of its lookups.
-spec timed(pid()) -> Ns :: pos_integer().
timed(Reader) ->
    Reader ! {tell, self()},
    receive
        {Reader, P99} -> P99
    end.
