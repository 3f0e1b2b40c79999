%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `hot_paths': the commonest operations, against the previous release.
%%
%% Each build has two connected nodes.  The builds take short turns, and the median turn counts.
-module(bench_hot_paths).

%% On the conductor
-export([section/2]).
%% On a node
-export([boot/1, fill/0, time/1]).

-define(KEYS, 1000).
-define(TURNS, 20).
%% A map's reads may wait for its first copy for so long.
-define(NEW_MAP_MS, 5000).

-type work() ::
    whereis | lookup | register | get | miss | put | count | {publish, here | there} | via_call.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("hot paths", "1,000 entries on two nodes, one caller"),
    [New, _] = NewNodes = cluster(Setup, "ab"),
    [Old, _] = OldNodes = cluster(bench_nodes:previous(Setup), "cd"),
    ok = timer:sleep(?NEW_MAP_MS),
    Row = fun(What, Work, Goals) ->
        Times = [turns(#{holt => New, previous => Old}, Work) || _ <- lists:seq(1, Rounds)],
        bench_rows:row(What, time, holt, [{previous, "previous build"}], Goals, Times)
    end,
    Goals = #{previous => 1.15},
    Row("whereis_name", whereis, Goals),
    Row("lookup", lookup, Goals),
    Row("register and unregister", register, Goals),
    Row("a map's get", get, Goals),
    Row("... of a missing key", miss, Goals),
    Row("a map's put", put, Goals),
    Row("a map's count", count, #{}),
    Row("publish to a local member", {publish, here}, #{}),
    Row("publish to a remote member", {publish, there}, #{}),
    Row("via calls to one local process", via_call, #{}),
    lists:foreach(fun bench_nodes:stop/1, NewNodes ++ OldNodes).

-spec cluster(bench_nodes:setup(), Letters :: string()) -> [bench_nodes:bench_node()].
cluster(Setup, Letters) ->
    [Here, There] = Nodes = [bench_nodes:start(Setup, [Letter], [holt], []) || Letter <- Letters],
    ok = bench_nodes:connect(Nodes),
    ok = bench_nodes:call(There, ?MODULE, boot, [there]),
    ok = bench_nodes:call(Here, ?MODULE, boot, [here]),
    ok = bench_nodes:call(Here, ?MODULE, fill, []),
    Nodes.

-spec turns(#{holt | previous => bench_nodes:bench_node()}, work()) -> bench_rows:round().
turns(Nodes, Work) ->
    Time = fun(Build) -> bench_nodes:call(map_get(Build, Nodes), ?MODULE, time, [Work]) end,
    bench_rows:median_turn(?TURNS, maps:keys(Nodes), Time).

%%--------------------------------------------------------------------
%% On a node

%% @doc Starts a map, and a group with one member.
-spec boot(Group :: here | there) -> ok.
boot(Group) ->
    {ok, Map} = holt_crdt:start_link(#{name => hot_map}),
    {ok, Scope} = holt_group:start_link(#{name => hot_groups}),
    lists:foreach(fun erlang:unlink/1, [Map, Scope]),
    holt_group:join(hot_groups, Group, spawn(fun serve/0)).

-spec fill() -> ok.
fill() ->
    ok = bench_names:await(fun() -> holt_group:count(hot_groups, there) end, 1),
    Add = fun(Key) ->
        yes = holt_registry:register_name({bench, Key, {v, 1}}, spawn(fun serve/0)),
        ok = holt_crdt:put(hot_map, Key, {v, 1})
    end,
    lists:foreach(Add, keys()).

%% @doc Returns the nanoseconds per operation.  The first pass warms the caches.
-spec time(work()) -> float().
time(Work) ->
    Keys = keys(),
    Run = operation(Work),
    ok = lists:foreach(Run, Keys),
    Start = bench_names:now_ns(),
    ok = lists:foreach(Run, Keys),
    (bench_names:now_ns() - Start) / ?KEYS.

-spec operation(work()) -> fun((Key :: term()) -> term()).
operation(whereis) -> fun(Key) -> true = is_pid(holt_registry:whereis_name({bench, Key})) end;
operation(lookup) -> fun(Key) -> [_] = holt_registry:lookup(bench, Key) end;
operation(register) -> fun register_briefly/1;
operation(get) -> fun(Key) -> {ok, _} = holt_crdt:get(hot_map, Key) end;
operation(miss) -> fun(Key) -> error = holt_crdt:get(hot_map, [Key]) end;
operation(put) -> fun(Key) -> ok = holt_crdt:put(hot_map, Key, {v, 2}) end;
operation(count) -> fun(_) -> ?KEYS = holt_crdt:count(hot_map) end;
operation({publish, Group}) -> fun(_) -> {ok, 1} = holt_group:publish(hot_groups, Group, hi) end;
operation(via_call) -> fun(_) -> gen_server:call({via, holt_registry, {bench, {user, 1}}}, hi) end.

-spec register_briefly(Key :: term()) -> ok.
register_briefly(Key) ->
    {ok, _} = holt_registry:register(bench, [Key], {v, 1}),
    ok = holt_registry:unregister(bench, [Key]).

-spec keys() -> [term()].
keys() ->
    [{user, N} || N <- lists:seq(1, ?KEYS)].

-spec serve() -> no_return().
serve() ->
    receive
        {'$gen_call', From, _Request} -> gen_server:reply(From, ok);
        _Published -> ok
    end,
    serve().
