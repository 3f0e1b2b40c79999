%% SPDX-License-Identifier: Apache-2.0
%% @doc holtd's snapshots of a map with a million entries: load time and request latency.
-module(bench_snapshot).

-export([section/2]).
%% On a node
-export([fill/0, slowest_request/2]).

-define(ENTRIES, 1000000).
-define(WINDOW_MS, 3000).

%% @doc Compares a start from a snapshot with a start from a peer.
-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("snapshots", "holtd with a map of a million entries"),
    Node = bench_nodes:start(Setup, "a", [], []),
    ok = bench_nodes:call(Node, ?MODULE, fill, []),
    _ = once(Setup, Node, disk),
    All = bench_rows:rounds(Rounds, [disk, peer], fun(From) -> once(Setup, Node, From) end),
    bench_nodes:stop(Node),
    Row = fun(What, Key, Other, Goals) ->
        bench_rows:row(What, time, disk, [{peer, Other}], Goals, bench_rows:part(Key, All))
    end,
    Row("start and load a snapshot", load, "fetch from a peer", #{peer => 3}),
    Row("slowest request while saving", request, "without snapshots", #{}),
    Row("longest loop iteration, CPU time", turn, "without snapshots", #{}).

-spec once(bench_nodes:setup(), bench_nodes:bench_node(), disk | peer) -> #{atom() => integer()}.
once(#{work := Work} = Setup, Node, From) ->
    Disk = ["--data-dir", filename:join(Work, "snapshots"), "--snapshot-interval-ms", "10"],
    Flags = [Flag || From =:= disk, Flag <- Disk],
    Start = bench_names:now_ns(),
    {Daemon, Name, _} = bench_cnode:start_daemon(Setup, bench_nodes:name(Node), Flags),
    Loaded = bench_nodes:call(Node, bench_cnode, await_count, [{holtd, Name}, ?ENTRIES]),
    Slowest = bench_nodes:call(Node, ?MODULE, slowest_request, [Name, ?WINDOW_MS]),
    #{loop := #{turn_us_max := TurnUs}} =
        bench_nodes:call(Node, gen_server, call, [{holtd, Name}, info]),
    ok = bench_cnode:stop_daemon(Daemon),
    #{load => Loaded - Start, request => Slowest, turn => TurnUs * 1000}.

%% @doc Starts the map and fills it.
-spec fill() -> ok.
fill() ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, Map} = holt_crdt:start_link(#{name => bench}),
    true = unlink(Map),
    lists:foreach(fun(N) -> ok = holt_crdt:put(bench, {user, N}, N) end, lists:seq(1, ?ENTRIES)).

%% @doc Alternates writes, which keep the daemon saving, with timed requests.
-spec slowest_request(node(), Ms :: pos_integer()) -> Ns :: integer().
slowest_request(Daemon, Ms) ->
    slowest_request(Daemon, bench_names:now_ns() + Ms * 1000000, 0).

-spec slowest_request(node(), integer(), integer()) -> integer().
slowest_request(Daemon, Until, Slowest) ->
    ok = holt_crdt:put(bench, {user, 1}, erlang:unique_integer()),
    timer:sleep(1),
    Start = bench_names:now_ns(),
    {ok, 2} = gen_server:call({holtd, Daemon}, {get, bench, {user, 2}}),
    case bench_names:now_ns() of
        Now when Now < Until -> slowest_request(Daemon, Until, max(Slowest, Now - Start));
        Now -> max(Slowest, Now - Start)
    end.
