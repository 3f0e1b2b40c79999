%% SPDX-License-Identifier: Apache-2.0
%% @doc The time per cast with a long queue, beside that with a short one.
-module(bench_casts).

%% On the conductor
-export([section/2]).
%% On a node
-export([open/0, run/2]).
%% The entity, which also serves as a named process
-export([start_link/0, init/1, handle_call/3, handle_cast/2]).

-type work() :: named | entity | chain.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("casts", "one sender on one node, per cast until all are handled"),
    Node = bench_nodes:start(Setup, "q", [holt], []),
    ok = bench_nodes:call(Node, ?MODULE, open, []),
    Row = fun({What, Work, Many, Few}) ->
        Measure = fun(Count) -> bench_nodes:call(Node, ?MODULE, run, [Work, Count]) end,
        Beside = [{Few, lists:concat(["holt, ", Few div 1000, "k"])}],
        Measured = bench_rows:rounds(Rounds, [Many, Few], Measure),
        bench_rows:row(What, time, Many, Beside, #{Few => 1.3}, Measured)
    end,
    lists:foreach(Row, [
        {"100k queued for a named process", named, 100000, 10000},
        {"100k queued for an entity", entity, 100000, 10000},
        {"20k entities that each cast to a total", chain, 20000, 4000}
    ]),
    bench_nodes:stop(Node).

-spec open() -> ok.
open() ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, Type} = holt_entity:start_link(?MODULE, #{}),
    true = unlink(Type),
    ok.

%% @doc Returns the nanoseconds per cast.
-spec run(work(), Count :: pos_integer()) -> float().
run(Work, Count) ->
    Id = erlang:unique_integer(),
    Numbers = lists:seq(1, Count),
    Held = hold(Work, Id),
    Start = bench_names:now_ns(),
    lists:foreach(fun(Number) -> ok = cast(Work, Id, Number) end, Numbers),
    Held ! go,
    ok = await(Work, Id, Count),
    Ns = (bench_names:now_ns() - Start) / Count,
    ok = clean(Work, Id, Numbers),
    Ns.

%% A named process is held in its restart, and an entity in a handler.
-spec hold(work(), Id :: term()) -> pid().
hold(named, Id) ->
    {ok, Pid} = holt:register(Id, {?MODULE, start_link, []}, #{restart => permanent}),
    true = register(?MODULE, self()),
    true = exit(Pid, shutdown),
    Held = await_held(),
    true = unregister(?MODULE),
    Held;
hold(_Work, Id) ->
    ok = holt_entity:cast(?MODULE, Id, {hold, self()}),
    await_held().

-spec await_held() -> pid().
await_held() ->
    receive
        {held, Pid} -> Pid
    end.

-spec cast(work(), Id :: term(), pos_integer()) -> ok.
cast(named, Id, _Number) -> holt:cast(Id, add);
cast(entity, Id, _Number) -> holt_entity:cast(?MODULE, Id, add);
cast(chain, Id, Number) -> holt_entity:cast(?MODULE, {Id, Number}, {report, Id}).

-spec await(work(), Id :: term(), Count :: pos_integer()) -> ok.
await(named, Id, Count) ->
    Count = holt:call(Id, get, infinity),
    ok;
await(Work, Id, Count) ->
    case holt_entity:call(?MODULE, Id, get, infinity) of
        Count ->
            ok;
        _Fewer ->
            timer:sleep(10),
            await(Work, Id, Count)
    end.

-spec clean(work(), Id :: term(), [pos_integer()]) -> ok.
clean(named, Id, _Numbers) ->
    holt:unregister_name(Id, #{stop => true});
clean(entity, Id, _Numbers) ->
    holt_entity:delete(?MODULE, Id);
clean(chain, Id, Numbers) ->
    lists:foreach(fun(Number) -> ok = holt_entity:stop(?MODULE, {Id, Number}) end, Numbers),
    holt_entity:delete(?MODULE, Id).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    case whereis(?MODULE) of
        undefined -> ok;
        Sender -> wait(Sender)
    end,
    gen_server:start_link(?MODULE, [], []).

-spec init(term()) -> {ok, 0}.
init(_Id) -> {ok, 0}.

-spec handle_call(get, gen_server:from(), Count) -> {reply, Count, Count}.
handle_call(get, _From, Count) -> {reply, Count, Count}.

-spec handle_cast(add | {report, term()} | {hold, pid()}, integer()) -> {noreply, integer()}.
handle_cast(add, Count) ->
    {noreply, Count + 1};
handle_cast({report, Total}, Count) ->
    ok = holt_entity:cast(?MODULE, Total, add),
    {noreply, Count};
handle_cast({hold, Sender}, Count) ->
    ok = wait(Sender),
    {noreply, Count}.

-spec wait(Sender :: pid()) -> ok.
wait(Sender) ->
    Sender ! {held, self()},
    receive
        go -> ok
    end.
