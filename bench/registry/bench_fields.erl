%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `fields': queries over values that are maps, against Elixir's Registry.
-module(bench_fields).

%% On the conductor
-export([section/2]).
%% On a node
-export([fill/1, time/2]).

-define(ENTRIES, 1000).
-define(ADMINS, 10).
-define(REPEATS, 10).

-type query() :: pattern | guard | each | pid | count_match | is_registered.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("fields", "1,000 maps, of which a query selects 10"),
    Large = [#{id => N, tag => <<"abc">>, on => true} || N <- lists:seq(1, 300)],
    ok = rows(Setup, "small", <<"a name">>, #{elixir => 3}, Rounds),
    rows(Setup, "10 kB", Large, #{elixir => 3}, Rounds).

-spec rows(bench_nodes:setup(), string(), Rest :: term(), Goals :: map(), pos_integer()) -> ok.
rows(Setup, Size, Rest, Goals, Rounds) ->
    bench_nodes:with(Setup, ["a"], [elixir], fun([Node], Contenders, Beside) ->
        ok = bench_nodes:call(Node, ?MODULE, fill, [Rest]),
        Row = fun(What, Query, RowGoals) ->
            Time = fun(Who) -> bench_nodes:call(Node, ?MODULE, time, [Query, Who]) end,
            Times = bench_rows:rounds(4 * Rounds, Contenders, Time),
            bench_rows:row([Size, ": ", What], time, holt, Beside, RowGoals, Times)
        end,
        Row("select by a field", pattern, Goals),
        Row("select by a guard on a field", guard, Goals),
        Row("select one field of each", each, #{}),
        Row("select by a guard on the pid", pid, #{}),
        Row("count_match, a duplicate key", count_match, #{}),
        Row("is_registered of it; count_match", is_registered, #{})
    end).

%%--------------------------------------------------------------------
%% On a node

%% @doc Registers each value under a key of its own, and under one duplicate key.
-spec fill(Rest :: term()) -> ok.
fill(Rest) ->
    {ok, Own} = holt_registry:start_link(#{name => topics, keys => duplicate}),
    {ok, Theirs} = 'Elixir.Registry':start_link([{name, their_topics}, {keys, duplicate}]),
    lists:foreach(fun erlang:unlink/1, [Own, Theirs]),
    true = register(?MODULE, owner(admin, lists:seq(1, ?ADMINS), Rest)),
    _ = owner(guest, lists:seq(?ADMINS + 1, ?ENTRIES), Rest),
    ok.

-spec owner(admin | guest, Levels :: [pos_integer()], Rest :: term()) -> pid().
owner(Role, Levels, Rest) ->
    Parent = self(),
    Owner = spawn(fun() ->
        _ = [
            {ok, _} = Module:register(Name, Key, #{level => Level, rest => Rest, role => Role})
         || Level <- Levels,
            {Module, Unique, Duplicate} <- [registries(holt), registries(elixir)],
            {Name, Key} <- [{Unique, Level}, {Duplicate, topic}]
        ],
        Parent ! {self(), registered},
        timer:sleep(infinity)
    end),
    receive
        {Owner, registered} -> Owner
    end.

-spec registries(holt | elixir) -> {module(), Unique :: atom(), Duplicate :: atom()}.
registries(holt) -> {holt_registry, bench, topics};
registries(elixir) -> {'Elixir.Registry', bench_elixir, their_topics}.

%% @doc Returns the nanoseconds per query.
-spec time(query(), holt | elixir) -> float().
time(Query, Who) ->
    Start = bench_names:now_ns(),
    lists:foreach(fun(_) -> run(Query, registries(Who)) end, lists:seq(1, ?REPEATS)),
    (bench_names:now_ns() - Start) / ?REPEATS.

-spec run(query(), {module(), atom(), atom()}) -> term().
run(pattern, {Module, Name, _}) ->
    ?ADMINS = length(Module:select(Name, [{{'$1', '_', #{role => admin}}, [], ['$1']}]));
run(guard, {Module, Name, _}) ->
    Guard = {'=<', {map_get, level, '$2'}, ?ADMINS},
    ?ADMINS = length(Module:select(Name, [{{'$1', '_', '$2'}, [Guard], ['$1']}]));
run(each, {Module, Name, _}) ->
    ?ENTRIES = length(Module:select(Name, [{{'_', '_', #{level => '$1'}}, [], ['$1']}]));
run(pid, {Module, Name, _}) ->
    Guard = {'==', '$1', whereis(?MODULE)},
    ?ADMINS = length(Module:select(Name, [{{'_', '$1', '$2'}, [Guard], ['$2']}]));
run(count_match, {Module, _, Name}) ->
    ?ADMINS = Module:count_match(Name, topic, #{role => admin});
run(is_registered, {holt_registry, _, Name}) ->
    true = holt_registry:is_registered(Name, topic);
run(is_registered, {Module, _, Name}) ->
    ?ENTRIES = Module:count_match(Name, topic, '_').
