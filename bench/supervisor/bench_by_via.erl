%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `by_via': what move-safe requests to a via tuple cost.
-module(bench_by_via).

-behaviour(gen_server).

-export([section/2]).
%% On a node
-export([boot/0, start/0, time/2]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2]).

-define(VIA, {via, holt_registry, {bench_rooms, 1}}).

-type request() :: {call, holt | gen_server} | {cast, holt | name}.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("by_via", "a supervised child with a via name, on two nodes"),
    [Home, Other] = Nodes = bench_lifecycle:cluster(Setup, "ab"),
    _ = [ok = bench_nodes:call(Node, ?MODULE, boot, []) || Node <- Nodes],
    ok = bench_nodes:call(Home, ?MODULE, start, []),
    Call = {call, gen_server, "gen_server:call"},
    ok = row("holt:call, local", Call, {Home, 10000, Rounds}),
    ok = row("holt:call, remote", Call, {Other, 500, Rounds}),
    ok = row("holt:cast, local", {cast, name, "by name"}, {Home, 10000, Rounds}),
    lists:foreach(fun bench_nodes:stop/1, Nodes).

-spec row(string(), {call | cast, atom(), string()}, Where) -> ok when
    Where :: {bench_nodes:bench_node(), Count :: pos_integer(), Rounds :: pos_integer()}.
row(What, {Form, Against, Title}, {Node, Count, Rounds}) ->
    Time = fun(How) -> bench_nodes:call(Node, ?MODULE, time, [{Form, How}, Count]) end,
    Times = bench_rows:rounds(4 * Rounds, [holt, Against], Time),
    bench_rows:row(What, time, holt, [{Against, Title}], #{}, Times).

%%--------------------------------------------------------------------
%% On a node

-spec boot() -> ok.
boot() ->
    {ok, Registry} = holt_registry:start_link(#{name => bench_rooms}),
    {ok, Sup} = holt_supervisor:start_link(#{name => bench_hosts, distribution => local}),
    lists:foreach(fun erlang:unlink/1, [Registry, Sup]).

%% @doc Starts the child and a process of the default instance, both on this node.
-spec start() -> ok.
start() ->
    ok = holt_cluster:await_ready(bench_rooms, #{members => 2}),
    Spec = #{id => 1, start => {?MODULE, start_link, [?VIA]}},
    {ok, _} = holt_supervisor:start_child(bench_hosts, Spec),
    {ok, Pid} = gen_server:start(?MODULE, [], []),
    yes = holt:register_name(1, Pid),
    ok.

%% @doc Returns the nanoseconds per request.
-spec time(request(), Count :: pos_integer()) -> float().
time(Request, Count) ->
    ok = repeat(Request, 1),
    Start = bench_names:now_ns(),
    ok = repeat(Request, Count),
    (bench_names:now_ns() - Start) / Count.

-spec repeat(request(), non_neg_integer()) -> ok.
repeat({cast, name}, 0) ->
    holt:call(1, ping);
repeat(_Request, 0) ->
    holt:call(?VIA, ping);
repeat(Request, Left) ->
    ok = request(Request),
    repeat(Request, Left - 1).

-spec request(request()) -> ok.
request({call, holt}) -> holt:call(?VIA, ping);
request({call, gen_server}) -> gen_server:call(?VIA, ping);
request({cast, holt}) -> holt:cast(?VIA, ping);
request({cast, name}) -> holt:cast(1, ping).

-spec start_link({via, module(), term()}) -> gen_server:start_ret().
start_link(Via) ->
    gen_server:start_link(Via, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, []}.
init([]) -> {ok, []}.

%% @private
-spec handle_call(ping, gen_server:from(), []) -> {reply, ok, []}.
handle_call(ping, _From, []) -> {reply, ok, []}.

%% @private
-spec handle_cast(ping, []) -> {noreply, []}.
handle_cast(ping, []) -> {noreply, []}.
