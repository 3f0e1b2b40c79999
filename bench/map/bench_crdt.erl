%% SPDX-License-Identifier: Apache-2.0
%% @doc A map beside `ets', which is the floor under it, and beside DeltaCrdt, where that
%% is to be had.  On two nodes: how long until the other one has a hundred thousand entries?
-module(bench_crdt).

%% On the conductor
-export([section/2]).
%% On a node
-export([run/2]).
-export([open/2, fill/2, filled/2, close/1]).

-export_type([contender/0]).

%% `ets' on two nodes: a message for each entry, to a process that puts it into a table.
-type contender() :: holt | ets | delta_crdt.

-define(NAME, bench_map).
-define(DELTA, 'Elixir.DeltaCrdt').

-define(ENTRIES, 100000).
%% Who is slow is given fewer rounds.
-define(FEW_ROUNDS, 3).

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("maps", "put and read on one node; put on A, until B has all of them"),
    rows(Setup, ets, ?ENTRIES, Rounds),
    rows(Setup, delta_crdt, hd(bench_rows:if_full([?ENTRIES]) ++ [?ENTRIES div 10]), ?FEW_ROUNDS).

rows(Setup, Other, Entries, Rounds) ->
    bench_nodes:with(Setup, ["a", "b"], [Other], fun([A, B], Contenders, Beside) ->
        One = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
            bench_nodes:call(A, ?MODULE, run, [Contender, Entries])
        end),
        All = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
            meet(A, B, Contender, Entries)
        end),
        Count = bench_rows:thousands(Entries),
        Case = [Count, ", until B has all"],
        bench_rows:row(Case, time, holt, Beside, #{delta_crdt => 1 / 10}, All),
        [
            bench_rows:row(What, time, holt, Beside, Goals, bench_rows:part(Key, One))
         || {What, Key, Goals} <- [
                {"... put a new key", put, #{delta_crdt => 1 / 20}},
                {"... put over a value", again, #{}},
                {"... get", get, #{}}
            ]
        ]
    end).

meet(A, B, Contender, Entries) ->
    [NameA, NameB] = [bench_nodes:name(Node) || Node <- [A, B]],
    ok = bench_nodes:call(A, ?MODULE, open, [Contender, [NameB]]),
    ok = bench_nodes:call(B, ?MODULE, open, [Contender, [NameA]]),
    Self = self(),
    Looker = spawn_link(fun() ->
        Self ! {self(), bench_nodes:call(B, ?MODULE, filled, [Contender, Entries])}
    end),
    Start = bench_nodes:call(A, ?MODULE, fill, [{Contender, NameB}, Entries]),
    End =
        receive
            {Looker, Time} -> Time
        end,
    [ok = bench_nodes:call(Node, ?MODULE, close, [Contender]) || Node <- [A, B]],
    End - Start.

%%--------------------------------------------------------------------
%% On a node

%% @doc Nanoseconds for each of N keys: put, put again, and read, in a random order.
-spec run(contender(), N :: pos_integer()) -> #{put | again | get => float()}.
run(Contender, N) ->
    ok = open(Contender, []),
    Keys = tuple_to_list(bench_names:shuffled(bench_names:keys(tuple, N))),
    Times = maps:from_list([
        {What, timed(Fun, Keys) / N}
     || {What, Fun} <- [
            {put, fun(Key) -> put(Contender, Key, first) end},
            {again, fun(Key) -> put(Contender, Key, second) end},
            {get, fun(Key) -> second = get(Contender, Key) end}
        ]
    ]),
    ok = close(Contender),
    Times.

%% In a process of its own, whose heap is not collected meanwhile.
timed(Fun, Keys) ->
    Parent = self(),
    Pid = spawn_opt(
        fun() ->
            Start = bench_names:now_ns(),
            lists:foreach(Fun, Keys),
            Parent ! {self(), bench_names:now_ns() - Start}
        end,
        [{min_heap_size, 4000000}, link]
    ),
    receive
        {Pid, Ns} -> Ns
    end.

%% @doc Start a map of this contender, with that of the other nodes as its neighbour.
-spec open(contender(), [node()]) -> ok.
open(Contender, Others) ->
    Parent = self(),
    Owner = spawn(fun() ->
        true = register(bench_map_owner, self()),
        ok = start(Contender, Others),
        Parent ! {self(), open},
        own(Contender)
    end),
    receive
        {Owner, open} -> ok
    end.

start(holt, Others) ->
    {ok, _} = holt_crdt:start_link(#{name => ?NAME, members => [node() | Others]}),
    ok;
start(ets, _Others) ->
    ?NAME = ets:new(?NAME, [named_table, public, {write_concurrency, true}]),
    ok;
start(delta_crdt, Others) ->
    %% With its default of 200 entries a message it loses some.
    Options = [{name, ?NAME}, {max_sync_size, infinite}],
    {ok, Crdt} = ?DELTA:start_link('Elixir.DeltaCrdt.AWLWWMap', Options),
    ok = ?DELTA:set_neighbours(Crdt, [{?NAME, Node} || Node <- Others]).

own(Contender) ->
    receive
        {put, Key, Value} ->
            true = ets:insert(?NAME, {Key, Value}),
            own(Contender);
        {close, From} ->
            _ = [holt_crdt:stop(?NAME) || Contender =:= holt],
            _ = [gen_server:stop(?NAME) || Contender =:= delta_crdt],
            From ! {self(), closed}
    end.

%% @doc It ends, and its entries with it.
-spec close(contender()) -> ok.
close(_Contender) ->
    Owner = whereis(bench_map_owner),
    Monitor = monitor(process, Owner),
    Owner ! {close, self()},
    receive
        {Owner, closed} -> ok
    end,
    receive
        {'DOWN', Monitor, process, Owner, _} -> ok
    end.

%% @doc Put N entries here; those of `ets' on that node, too.  When was that begun?
-spec fill({contender(), node()}, N :: pos_integer()) -> integer().
fill({Contender, Node}, N) ->
    Start = bench_names:now_ns(),
    Other = {bench_map_owner, Node},
    Put =
        case Contender of
            ets -> fun(Key) -> put(ets, Key, 1), Other ! {put, Key, 1} end;
            _ -> fun(Key) -> put(Contender, Key, 1) end
        end,
    lists:foreach(Put, tuple_to_list(bench_names:keys(tuple, N))),
    Start.

%% @doc When were N entries here?
-spec filled(contender(), N :: pos_integer()) -> integer().
filled(Contender, N) ->
    %% To count those of DeltaCrdt is to copy them: not before the last one is there.
    case get(Contender, {user, N}) =:= 1 andalso count(Contender) of
        N ->
            bench_names:now_ns();
        _ ->
            receive
            after 1 -> filled(Contender, N)
            end
    end.

put(holt, Key, Value) -> holt_crdt:put(?NAME, Key, Value);
put(ets, Key, Value) -> ets:insert(?NAME, {Key, Value});
put(delta_crdt, Key, Value) -> ?DELTA:put(?NAME, Key, Value).

get(holt, Key) ->
    holt_crdt:get(?NAME, Key, none);
get(ets, Key) ->
    case ets:lookup(?NAME, Key) of
        [{_, Value}] -> Value;
        [] -> none
    end;
get(delta_crdt, Key) ->
    ?DELTA:get(?NAME, Key).

count(holt) -> holt_crdt:count(?NAME);
count(ets) -> ets:info(?NAME, size);
count(delta_crdt) -> map_size(?DELTA:to_map(?NAME)).
