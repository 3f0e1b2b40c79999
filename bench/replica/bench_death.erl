%% SPDX-License-Identifier: Apache-2.0
%% @doc A node is killed: how long until its names are gone on the others?  And are they still
%% there when it has only been cut off from some?
-module(bench_death).

%% On the conductor
-export([death/2, presence/2]).
%% On a node
-export([fill/2, watch/2, watch_gone/2, watch_trip/2, watch_cut/4, watched/1, start_echo/0]).

%% How many names, and who else bears so many.
-define(SIZES, [{10000, [pg, syn, group]} | bench_rows:if_full([{1000000, []}])]).
-define(PROCESSES, 1000).
-define(GRACE_NS, 1000000).

-define(CUT_NAMES, 100000).
-define(CUT_MS, 3000).
-define(CUTS, 3).

%% Nodes that are linked as they are told to, and not otherwise.
-define(APART, ["-connect_all", "false", "-kernel", "dist_auto_connect", "never"]).

%%--------------------------------------------------------------------
%% Of three nodes one dies

%% @doc Whether a node is gone or only cut off is for the others to say: nobody can know before a
%% message has gone to them and back.
-spec death(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
death(Setup, Rounds) ->
    bench_rows:title("kill -9 of one of three nodes", "from nodedown until its names are gone"),
    [deaths(Setup, Names, Others, Rounds) || {Names, Others} <- ?SIZES],
    ok.

deaths(Setup, Names, Others, Rounds) ->
    Beside = bench_peers:beside(Others),
    Contenders = [holt | [Other || {Other, _} <- Beside]],
    Nodes = [bench_nodes:start(Setup, Letter, Contenders, []) || Letter <- ["a", "b"]],
    bench_nodes:connect(Nodes),
    Times = bench_rows:rounds(Rounds, [trip | Contenders], fun
        (trip) -> ?GRACE_NS + killed(Setup, Nodes, Contenders, holt, 1, watch_trip);
        (Each) -> killed(Setup, Nodes, Contenders, Each, Names, watch_gone)
    end),
    lists:foreach(fun bench_nodes:stop/1, Nodes),
    What = [bench_rows:thousands(Names), " names"],
    Limit = {trip, "1 ms and a round trip"},
    bench_rows:row(What, time, holt, [Limit | Beside], #{}, Times).

killed(Setup, [A, B], Contenders, Contender, Names, Watch) ->
    C = bench_nodes:start(Setup, "c", Contenders, []),
    bench_nodes:connect([A, B, C]),
    ok = bench_nodes:call(C, ?MODULE, fill, [Contender, Names]),
    [ok = bench_nodes:call(Node, bench_names, await, [Contender, Names]) || Node <- [A, B]],
    Beside =
        case Watch of
            watch_gone -> Contender;
            watch_trip -> bench_nodes:name(B)
        end,
    Watcher = bench_nodes:call(A, ?MODULE, Watch, [bench_nodes:name(C), Beside]),
    ok = bench_nodes:kill(C),
    Ns = bench_nodes:call(A, ?MODULE, watched, [Watcher]),
    [ok = bench_nodes:call(Node, bench_names, await, [Contender, 0]) || Node <- [A, B]],
    Ns.

%%--------------------------------------------------------------------
%% Of three nodes two lose each other

%% @doc The third one has both: all names stay.
-spec presence(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
presence(Setup, _Rounds) ->
    io:format("~npresence: A and C lose each other, B has both~n"),
    Nodes = [bench_nodes:start(Setup, Letter, [holt], ?APART) || Letter <- ["a", "b"]],
    Cuts = [cut(Setup, Nodes) || _ <- lists:seq(1, ?CUTS)],
    lists:foreach(fun bench_nodes:stop/1, Nodes),
    bench_rows:note("cut off from ~b names for ~b s, ~b times: never less than ~b, in ~b looks", [
        ?CUT_NAMES,
        ?CUT_MS div 1000,
        ?CUTS,
        lists:min([Least || {Least, _} <- Cuts]),
        lists:sum([Looks || {_, Looks} <- Cuts])
    ]).

cut(Setup, [A, B]) ->
    C = bench_nodes:start(Setup, "c", [holt], ?APART),
    bench_nodes:connect([A, B, C]),
    ok = bench_nodes:call(C, ?MODULE, fill, [holt, ?CUT_NAMES]),
    [ok = bench_nodes:call(Node, bench_names, await, [holt, ?CUT_NAMES]) || Node <- [A, B]],
    Watch = [holt, bench_nodes:name(C), ?CUT_NAMES, ?CUT_MS],
    Watcher = bench_nodes:call(A, ?MODULE, watch_cut, Watch),
    ok = bench_nodes:disconnect(A, C),
    Seen = bench_nodes:call(A, ?MODULE, watched, [Watcher]),
    ok = bench_nodes:kill(C),
    [ok = bench_nodes:call(Node, bench_names, await, [holt, 0]) || Node <- [A, B]],
    Seen.

%%--------------------------------------------------------------------
%% On a node

%% @doc So many names for a few processes.
-spec fill(bench_peers:contender(), Names :: pos_integer()) -> ok.
fill(Contender, Names) ->
    ok = bench_names:own(?PROCESSES),
    bench_names:fill(Contender, bench_names:keys(tuple, Names)).

%% @doc Measure, from the moment in which this node is told that Node is gone, how long it takes
%% until the contender has no names left.  What others have to say to that is not kept waiting.
-spec watch_gone(node(), bench_peers:contender()) -> pid().
watch_gone(Node, Contender) ->
    watch(Node, fun(Down) ->
        gone(Contender),
        bench_names:now_ns() - Down
    end).

%% @doc From the same moment, how long does a message take to Other and back?  It is looked for as
%% the last name is.
-spec watch_trip(node(), Other :: node()) -> pid().
watch_trip(Node, Other) ->
    Echo = spawn(Other, ?MODULE, start_echo, []),
    watch(Node, fun(Down) ->
        Echo ! self(),
        ok = bench_names:look_until(message, Echo),
        Time = bench_names:now_ns() - Down,
        exit(Echo, kill),
        Time
    end).

%% @doc The least number of names that the contender has within so many ms from the moment
%% in which this node is told that Node is gone, and how often that was looked at.
-spec watch_cut(bench_peers:contender(), node(), Names :: pos_integer(), pos_integer()) ->
    pid().
watch_cut(Contender, Node, Names, Ms) ->
    watch(Node, fun(Down) -> least(Contender, Down + Ms * 1000000, Names, 0) end).

%% @doc Measure, from the moment in which this node is told that Node is gone.
-spec watch(node(), fun((DownNs :: integer()) -> term())) -> pid().
watch(Node, Measure) ->
    Parent = self(),
    Watcher = spawn(fun() ->
        ok = net_kernel:monitor_nodes(true),
        Parent ! {self(), ready},
        receive
            {nodedown, Node} -> ok
        end,
        Measured = Measure(bench_names:now_ns()),
        receive
            {tell, Who} -> Who ! {self(), Measured}
        end
    end),
    receive
        {Watcher, ready} -> Watcher
    end.

gone(Contender) ->
    case bench_peers:has_lost(Contender, {user, 1}, 0) of
        true ->
            ok;
        false ->
            bench_names:let_others_run(),
            gone(Contender)
    end.

least(Contender, Until, Least, Looks) ->
    case bench_names:now_ns() < Until of
        true ->
            Count = bench_peers:count(Contender),
            bench_names:let_others_run(),
            least(Contender, Until, min(Count, Least), Looks + 1);
        false ->
            {Least, Looks}
    end.

-spec watched(pid()) -> term().
watched(Watcher) ->
    Monitor = monitor(process, Watcher),
    Watcher ! {tell, self()},
    receive
        {Watcher, Measured} ->
            demonitor(Monitor, [flush]),
            Measured;
        {'DOWN', Monitor, process, _, Reason} ->
            error(Reason)
    end.

%% @private
-spec start_echo() -> no_return().
start_echo() ->
    receive
        Who -> Who ! self()
    end,
    start_echo().
