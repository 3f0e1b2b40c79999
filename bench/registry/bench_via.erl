%% SPDX-License-Identifier: Apache-2.0
%% @doc Measures `gen_server:call/2' by via tuple against a call by pid, to random servers.
-module(bench_via).

-behaviour(gen_server).

%% On the conductor
-export([section/2]).
%% On a node
-export([start_servers/1, prepare/2, run/2]).
-export([init/1, handle_call/3, handle_cast/2]).

%% The contenders take turns after this many calls, so that all meet the same conditions.
-define(STRETCH, 25).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("via", "a gen_server call to a random server"),
    rows(Setup, 100000, [elixir, syn | bench_rows:if_full([horde])], Rounds),
    rows(Setup, 10000, [horde], Rounds).

-spec rows(bench_nodes:setup(), pos_integer(), [bench_peers:contender()], pos_integer()) -> ok.
rows(Setup, Servers, Others, Rounds) ->
    bench_nodes:with(Setup, ["a", "b"], Others, fun([A, B], Contenders, Beside) ->
        ok = bench_nodes:call(A, ?MODULE, start_servers, [Servers]),
        ok = bench_nodes:call(A, ?MODULE, prepare, [Servers, Contenders]),
        ok = bench_nodes:call(B, ?MODULE, prepare, [Servers, Contenders -- [elixir]]),
        Count = bench_rows:thousands(Servers),
        row([Count, " local servers"], A, Beside, 800, Rounds),
        row([Count, " remote servers"], B, lists:keydelete(elixir, 1, Beside), 120, Rounds)
    end).

-spec row(iodata(), bench_nodes:bench_node(), [bench_rows:other()], Count, Count) -> ok when
    Count :: pos_integer().
row(What, Node, Beside, Turns, Rounds) ->
    Contenders = [holt, pid | [Who || {Who, _} <- Beside]],
    Times = [
        bench_nodes:call(Node, ?MODULE, run, [Contenders, Turns])
     || _ <- lists:seq(1, Rounds)
    ],
    Goals = #{pid => 1.15, elixir => 1, syn => 1, horde => 1},
    bench_rows:row(What, time, holt, [{pid, "a call by pid"} | Beside], Goals, Times).

%% @doc Starts the servers, each with a name in every library.
-spec start_servers(pos_integer()) -> ok.
start_servers(Count) ->
    lists:foreach(
        fun(Key) -> {ok, _} = gen_server:start(?MODULE, Key, []) end,
        tuple_to_list(bench_names:keys(tuple, Count))
    ).

%% @doc Waits for all names and checks that the libraries agree on them.
-spec prepare(pos_integer(), [bench_peers:contender()]) -> ok.
prepare(Count, Contenders) ->
    [ok = bench_names:await(Who, Count) || Who <- Contenders],
    Servers = [
        begin
            [Pid] = lists:usort([bench_peers:find(Who, Key) || Who <- Contenders]),
            {Key, Pid}
        end
     || Key <- tuple_to_list(bench_names:keys(tuple, Count))
    ],
    persistent_term:put(?MODULE, list_to_tuple(Servers)).

%% @doc Returns each contender's nanoseconds per call, as the median of its turns.
-spec run([atom()], Turns :: pos_integer()) -> bench_rows:round().
run(Contenders, Turns) ->
    bench_rows:median_turn(Turns, Contenders, fun stretch/1).

-spec stretch(atom()) -> float().
stretch(Who) ->
    Servers = persistent_term:get(?MODULE),
    Count = tuple_size(Servers),
    Names = [
        name(Who, {user, Id}, Pid)
     || _ <- lists:seq(1, ?STRETCH), {{_, Id}, Pid} <- [element(rand:uniform(Count), Servers)]
    ],
    Start = bench_names:now_ns(),
    lists:foreach(fun(Name) -> pong = gen_server:call(Name, ping) end, Names),
    (bench_names:now_ns() - Start) / ?STRETCH.

-spec name(atom(), term(), pid()) -> gen_server:server_ref().
name(pid, _, Pid) -> Pid;
name(holt, Key, _) -> {via, holt_registry, {bench, Key}};
name(syn, Key, _) -> {via, syn, {bench, Key}};
name(elixir, Key, _) -> {via, 'Elixir.Registry', {bench_elixir, Key}};
name(horde, Key, _) -> {via, 'Elixir.Horde.Registry', {bench_horde, Key}}.

%% @private
-spec init(term()) -> {ok, none}.
init(Key) ->
    [ok = bench_peers:add(Who, Key, self()) || Who <- bench_peers:started()],
    {ok, none}.

%% @private
-spec handle_call(ping, gen_server:from(), none) -> {reply, pong, none}.
handle_call(ping, _From, State) ->
    {reply, pong, State}.

%% @private
-spec handle_cast(term(), none) -> {noreply, none}.
handle_cast(_Message, State) ->
    {noreply, State}.
