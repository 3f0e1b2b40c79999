%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities beside what they are built on: a via call and `register_name'.
-module(bench_entities).

%% On the conductor
-export([section/2]).
%% On a node
-export([open/2, run/1, cycle/2]).
%% The entity, which also serves as a plain gen_server
-export([start_link/0, init/1, handle_call/3, handle_cast/2]).

-define(CALLS, 50000).
-define(STARTS, 1000).
-define(CYCLERS, 8).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("entities", "one caller on one node"),
    Db = holt_ct_postgres:start(),
    Postgres = #{store => holt_ct_postgres:store(#{})},
    Row = fun(Node, What, Holt, Other, Called) ->
        Measure = fun(Work) -> bench_nodes:call(Node, ?MODULE, run, [Work]) end,
        Measured = bench_rows:rounds(Rounds, [Holt, Other], Measure),
        bench_rows:row(What, time, Holt, [{Other, Called}], #{}, Measured)
    end,
    with_node(Setup, Db, #{}, fun(Node) ->
        Row(Node, "a call that changes nothing", read, via, "a via call"),
        Row(Node, "activation from the map", activate, register, "register_name")
    end),
    _ = [memory_row(Setup, Db, Options) || Options <- bench_rows:if_full([Postgres])],
    holt_ct_postgres:stop(Db),
    bench_saves:section(Setup, Rounds).

memory_row(Setup, Db, Options) ->
    with_node(Setup, Db, Options#{max_active => 1000}, fun(Node) ->
        Cycle = fun(Step) ->
            Resident = bench_nodes:call(Node, ?MODULE, cycle, [Step * 20000, 20000]),
            Done = [(Step + 1) * 20, Resident div 1024],
            _ = Step rem 5 =:= 4 andalso bench_rows:note("after ~bk ids: ~b KiB", Done),
            Resident
        end,
        Bytes = lists:map(Cycle, lists:seq(0, 49)),
        Round = #{million => lists:last(Bytes), tenth => lists:nth(5, Bytes)},
        Beside = [{tenth, "after 100k"}],
        bench_rows:row("resident memory after 1M ids", bytes, million, Beside, #{tenth => 1.1}, [
            Round
        ])
    end).

with_node(Setup, #{port := Port}, Options, Fun) ->
    Letter = "e" ++ integer_to_list(erlang:unique_integer([positive])),
    Node = bench_nodes:start(Setup, Letter, [holt], []),
    ok = bench_nodes:call(Node, ?MODULE, open, [Port, Options]),
    Fun(Node),
    bench_nodes:stop(Node).

-spec open(inet:port_number(), map()) -> ok.
open(Port, Options) ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, Pool} = holt_ct_postgres:start_pool(Port),
    {ok, Type} = holt_entity:start_link(?MODULE, Options),
    {ok, Names} = holt_names:start_link(#{name => bench_plain}),
    lists:foreach(fun erlang:unlink/1, [Pool, Type, Names]),
    {ok, _} = holt_names:register_name(bench_plain, hot, ?MODULE, start_link, []),
    _ = holt_entity:call(?MODULE, hot, add),
    ok.

%% @doc Returns the nanoseconds per operation.
-spec run(read | via | activate | register) -> float().
run(read) ->
    timed(?CALLS, fun(_) -> holt_entity:call(?MODULE, hot, get) end);
run(via) ->
    timed(?CALLS, fun(_) -> gen_server:call({via, holt_names, {bench_plain, hot}}, get) end);
run(activate) ->
    Ids = lists:seq(1, ?STARTS),
    Passivate = fun() ->
        [ok = gen_server:stop(holt_entity:whereis(?MODULE, Id), shutdown, 60000) || Id <- Ids],
        IsIdle = fun() -> map_get(specs, holt_supervisor:count_children(?MODULE)) =< 1 end,
        holt_test:wait_until(IsIdle, holt_deadline:new(60000))
    end,
    _ = [holt_entity:call(?MODULE, Id, add) || Id <- Ids],
    Passivate(),
    Ns = timed(?STARTS, fun(Id) -> true = holt_entity:call(?MODULE, Id, get) > 0 end),
    Passivate(),
    Ns;
run(register) ->
    Ns = timed(?STARTS, fun(Id) ->
        {ok, _} = holt_names:register_name(bench_plain, Id, ?MODULE, start_link, [])
    end),
    [ok = holt_names:unregister_name(bench_plain, Id, [stop]) || Id <- lists:seq(1, ?STARTS)],
    Ns.

timed(Count, Fun) ->
    Numbers = lists:seq(1, Count),
    Start = bench_names:now_ns(),
    lists:foreach(Fun, Numbers),
    (bench_names:now_ns() - Start) / Count.

%% @doc Saves each of these new ids once, and returns the node's resident bytes.
-spec cycle(After :: non_neg_integer(), Count :: pos_integer()) -> pos_integer().
cycle(After, Count) ->
    Work = fun(First) ->
        Ids = lists:seq(After + First, After + Count, ?CYCLERS),
        lists:foreach(fun(Id) -> 1 = holt_entity:call(?MODULE, Id, add, 60000) end, Ids)
    end,
    Workers = [spawn_monitor(fun() -> Work(First) end) || First <- lists:seq(1, ?CYCLERS)],
    [normal = receive {'DOWN', Ref, _, _, Reason} -> Reason end || {_, Ref} <- Workers],
    {ok, Status} = file:read_file("/proc/self/status"),
    {match, [Kb]} = re:run(Status, "VmRSS:\\s*(\\d+)", [{capture, [1], list}]),
    1024 * list_to_integer(Kb).

start_link() -> gen_server:start_link(?MODULE, [], []).

init(_Id) -> {ok, 0}.

handle_call(get, _From, Count) -> {reply, Count, Count};
handle_call(add, _From, Count) -> {reply, Count + 1, Count + 1};
handle_call({pay, To}, _From, Count) -> {reply, holt_entity:cast(?MODULE, To, credit), Count - 1}.

handle_cast(credit, Count) ->
    ok = counters:add(persistent_term:get(credits), 1, 1),
    {noreply, Count + 1}.
