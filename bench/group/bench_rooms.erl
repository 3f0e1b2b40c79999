%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `rooms': groups whose members are messaged, listed and subscribed to.
-module(bench_rooms).

-export([section/2]).
%% On a node
-export([boot/0, fill/0, time/1, enter/0, watch/2, join/2]).

-define(REGISTRY, 'Elixir.Registry').
-define(GROUP, 'Elixir.Group').
-define(ROOM, <<"lobby">>).
-define(MEMBERS, 1000).
-define(ENTERING, 500).
-define(WATCHERS, 100).
-define(REPEATS, 20).

-type watcher() :: holt | pg | group.
-type operation() :: {dispatch | publish | list, holt | elixir}.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("rooms", "large groups and their subscribers"),
    %% With more schedulers, waking them takes most of the time, and varies widely.
    Single = Setup#{args => ["+S", "1"]},
    ok = bench_nodes:with(Single, ["a"], [elixir], fun([Node], Contenders, Beside) ->
        _ = [ok = bench_nodes:call(Node, ?MODULE, Step, []) || Step <- [boot, fill]],
        Row = fun(What, Operation, Goals) ->
            Time = fun(Who) -> bench_nodes:call(Node, ?MODULE, time, [{Operation, Who}]) end,
            Times = bench_rows:rounds(4 * Rounds, Contenders, Time),
            bench_rows:row(What, time, holt, Beside, Goals, Times)
        end,
        Row("dispatch that sends to 1,000", dispatch, #{}),
        Row("publish to 1,000, against dispatch", publish, #{elixir => 1.05}),
        Row("list 1,000 with five fields", list, #{elixir => 3.5})
    end),
    entering(#{holt => Setup, previous => bench_nodes:previous(Setup)}, Rounds),
    bench_nodes:with(Setup, ["a", "b", "c"], [pg, group], fun(Nodes, Contenders, Beside) ->
        joining(Nodes, Contenders, Beside, Rounds)
    end).

-spec entering(#{holt | previous => bench_nodes:setup()}, Rounds :: pos_integer()) -> ok.
entering(Setups, Rounds) ->
    Times = bench_rows:rounds(Rounds, [holt, previous], fun(Build) ->
        Node = bench_nodes:start(map_get(Build, Setups), "a", [holt], []),
        ok = bench_nodes:call(Node, ?MODULE, boot, []),
        Time = bench_nodes:call(Node, ?MODULE, enter, []),
        ok = bench_nodes:stop(Node),
        Time
    end),
    Beside = [{previous, "previous build"}],
    bench_rows:row("500 enter and subscribe", time, holt, Beside, #{}, Times).

-spec joining([bench_nodes:bench_node()], [watcher()], [bench_rows:other()], pos_integer()) -> ok.
joining([First | _] = Nodes, Contenders, Beside, Rounds) ->
    _ = [ok = bench_nodes:call(Node, ?MODULE, boot, []) || Node <- Nodes],
    ok = bench_nodes:call(First, holt_cluster, await_ready, [bench_rooms, #{members => 3}]),
    Names = [bench_nodes:name(Node) || Node <- Nodes],
    _ = [
        ok = bench_nodes:call(Node, ?MODULE, watch, [Who, hd(Names)])
     || Who <- Contenders, Node <- Nodes
    ],
    Time = fun(Who) -> bench_nodes:call(First, ?MODULE, join, [Who, length(Nodes)]) end,
    Times = bench_rows:rounds(20 * Rounds, Contenders, Time),
    Goals = #{group => 1},
    bench_rows:row("a join, until 300 on three nodes have it", time, holt, Beside, Goals, Times).

%%--------------------------------------------------------------------
%% On a node

-spec boot() -> ok.
boot() ->
    {ok, Scope} = holt_group:start_link(#{name => bench_rooms}),
    {ok, Registry} = holt_registry:start_link(#{name => bench_topics, keys => duplicate}),
    lists:foreach(fun erlang:unlink/1, [Scope, Registry]).

%% @doc Starts the members of `bare', which have no metadata, and of `listed'.
-spec fill() -> ok.
fill() ->
    {ok, Registry} = ?REGISTRY:start_link([{name, bench_their_topics}, {keys, duplicate}]),
    true = unlink(Registry),
    Enter = fun(I) ->
        ok = holt_group:join(bench_rooms, bare, self()),
        ok = holt_group:join(bench_rooms, listed, self(), meta(I)),
        {ok, _} = holt_registry:register(bench_topics, bare, nil),
        {ok, _} = ?REGISTRY:register(bench_their_topics, bare, nil),
        {ok, _} = ?REGISTRY:register(bench_their_topics, listed, meta(I))
    end,
    _ = start_all(?MEMBERS, Enter, fun discard/0),
    ok.

%% @doc Returns the nanoseconds that one operation takes.
-spec time(operation()) -> float().
time(Operation) ->
    Start = bench_names:now_ns(),
    lists:foreach(fun(_) -> run(Operation) end, lists:seq(1, ?REPEATS)),
    Time = (bench_names:now_ns() - Start) / ?REPEATS,
    %% The members empty their mailboxes.
    ok = timer:sleep(20),
    Time.

-spec run(operation()) -> term().
run({dispatch, holt}) -> holt_registry:dispatch(bench_topics, bare, fun send_all/1);
run({publish, holt}) -> {ok, ?MEMBERS} = holt_group:publish(bench_rooms, bare, hello);
run({list, holt}) -> holt_group:members(bench_rooms, listed);
run({list, elixir}) -> ?REGISTRY:lookup(bench_their_topics, listed);
run({_, elixir}) -> ?REGISTRY:dispatch(bench_their_topics, bare, fun send_all/1).

-spec send_all([{pid(), term()}]) -> ok.
send_all(Entries) ->
    lists:foreach(fun({Pid, _}) -> Pid ! hello end, Entries).

%% @doc Returns the nanoseconds until all have joined, subscribed and got their first message.
-spec enter() -> integer().
enter() ->
    Enter = fun(I) ->
        ok = holt_group:join(bench_rooms, ?ROOM, self(), meta(I)),
        Ref = holt_group:subscribe(bench_rooms, {group, ?ROOM}),
        receive
            {holt, Ref, _Token, _Events} -> ok
        end
    end,
    Start = bench_names:now_ns(),
    _ = [start_all(1, fun(_) -> Enter(I) end, fun discard/0) || I <- lists:seq(1, ?ENTERING)],
    bench_names:now_ns() - Start.

%% @doc Starts this node's subscribers.  The last to hear of a join tells the given node.
-spec watch(watcher(), node()) -> ok.
watch(Who, Node) ->
    Heard = atomics:new(1, []),
    _ = start_all(?WATCHERS, fun(_) -> subscribe(Who) end, fun() -> hear(Heard, Node) end),
    ok.

-spec subscribe(watcher()) -> term().
subscribe(holt) -> holt_group:subscribe(bench_rooms, {group, ?ROOM});
subscribe(pg) -> pg:monitor(bench_pg, ?ROOM);
subscribe(group) -> ok = ?GROUP:monitor(bench_group, ?ROOM).

-spec hear(atomics:atomics_ref(), node()) -> no_return().
hear(Heard, Node) ->
    receive
        _Join -> ok
    end,
    case atomics:add_get(Heard, 1, 1) rem ?WATCHERS of
        0 -> erlang:send({bench_joiner, Node}, heard);
        _ -> not_last
    end,
    hear(Heard, Node).

%% @doc Returns the nanoseconds from a join into a quiet room until all subscribers have heard.
-spec join(watcher(), Nodes :: pos_integer()) -> integer().
join(Who, Nodes) ->
    true = register(bench_joiner, self()),
    ok = timer:sleep(20),
    Start = bench_names:now_ns(),
    _ = spawn(fun() ->
        ok = join(Who),
        discard()
    end),
    ok = await(heard, Nodes),
    Time = bench_names:now_ns() - Start,
    true = unregister(bench_joiner),
    Time.

-spec join(watcher()) -> ok.
join(holt) -> holt_group:join(bench_rooms, ?ROOM, self(), meta(1));
join(pg) -> pg:join(bench_pg, ?ROOM, self());
join(group) -> ?GROUP:join(bench_group, ?ROOM, meta(1)).

-spec start_all(pos_integer(), fun((pos_integer()) -> term()), fun(() -> no_return())) -> ok.
start_all(Count, Prepare, Loop) ->
    Parent = self(),
    Run = fun(I) ->
        _ = Prepare(I),
        Parent ! prepared,
        Loop()
    end,
    _ = [spawn(fun() -> Run(I) end) || I <- lists:seq(1, Count)],
    await(prepared, Count).

-spec await(Message :: atom(), Count :: non_neg_integer()) -> ok.
await(_Message, 0) ->
    ok;
await(Message, Count) ->
    receive
        Message -> await(Message, Count - 1)
    end.

-spec discard() -> no_return().
discard() ->
    receive
        _ -> discard()
    end.

-spec meta(pos_integer()) -> map().
meta(I) ->
    Text = integer_to_binary(I),
    #{
        key => <<"user:", Text/binary>>,
        name => <<"User ", Text/binary>>,
        online_at => 1700000000 + I,
        typing => false,
        phx_ref => <<"F1a2b3c4d5e6", Text/binary>>
    }.
