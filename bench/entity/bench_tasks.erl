%% SPDX-License-Identifier: Apache-2.0
%% @doc What tasks cost: one, many at once, and for an entity that has none.
-module(bench_tasks).

%% On the conductor
-export([section/3, title/2, with_node/3]).
%% On a node
-export([open/2, run/1, many/1]).
%% The entity and its task
-export([init/1, handle_call/3, handle_info/2, after_save/1, wait/0]).

-define(CALLERS, 50).
-define(TURNS, 20).
-define(WAIT_MS, 120000).
-define(SILENCE_MS, 1000).

-type work() :: task | save | {read, idle | busy} | {plain, get | add}.
-type state() :: {set | done, Changes :: non_neg_integer()}.

-spec section(calls | many | none, bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(calls, Setup, Rounds) ->
    title("tasks", "time per call, one caller"),
    with_node(Setup, {?MODULE, [?MODULE]}, fun(Node) ->
        Save = {{Node, save}, "a saving call"},
        row("an empty task, until its outcome is stored", {Node, task}, Save, 2.5, Rounds),
        Idle = {{Node, {read, idle}}, "without one"},
        row("a read beside a running task", {Node, {read, busy}}, Idle, 1.1, Rounds)
    end);
section(many, Setup, Rounds) ->
    title("many tasks", "a new node and server for each measurement"),
    Measured = bench_rows:rounds(min(Rounds, 3), [20000, 2000], fun(Count) ->
        with_node(Setup, {?MODULE, [?MODULE]}, fun(Node) ->
            bench_nodes:call(Node, ?MODULE, many, [Count], infinity)
        end)
    end),
    Row = fun(What, Unit) ->
        Part = bench_rows:part(Unit, Measured),
        bench_rows:row(What, Unit, 20000, [{2000, "of 2k"}], #{2000 => 1.2}, Part)
    end,
    Row("time per task, of 20k running", time),
    Row("memory per task, of 20k running", bytes);
section(none, Setup, Rounds) ->
    title("entities without tasks", "time per call, one caller"),
    Open = {?MODULE, [bench_entities]},
    with_node(bench_nodes:previous(Setup), Open, fun(Old) ->
        with_node(Setup, Open, fun(New) ->
            Row = fun(What, Work) ->
                row(What, {New, Work}, {{Old, Work}, "previous build"}, 1.15, Rounds)
            end,
            Row("a reading call", {plain, get}),
            Row("a saving call", {plain, add})
        end)
    end).

-spec title(What :: string(), How :: string()) -> ok.
title(What, How) ->
    bench_rows:title(lists:concat([What, " in PostgreSQL, with ", driver()]), How ++ "; fsync on").

%% @doc Runs a function with a new node and database, after `Module:open({Store, Query}, ...)'.
-spec with_node(bench_nodes:setup(), {module(), list()}, fun((bench_nodes:bench_node()) -> R)) -> R.
with_node(Setup, {Module, Arguments}, Fun) ->
    #{port := Port} = Db = holt_ct_postgres:start("on"),
    Node = bench_nodes:start(Setup, lists:concat([tasks, Port]), [holt], []),
    Pool = bench_nodes:call(Node, bench_drivers, open, [driver(), Port]),
    ok = bench_nodes:call(Node, Module, open, [Pool | Arguments]),
    Result = Fun(Node),
    ok = bench_nodes:kill(Node),
    ok = holt_ct_postgres:stop(Db),
    Result.

driver() ->
    lists:last(bench_drivers:list()).

%% The two sides take short turns, so a change in the machine's speed affects them alike.
row(What, Holt, {Other, _Called} = Beside, Goal, Rounds) ->
    Run = fun({Node, Work}) -> bench_nodes:call(Node, ?MODULE, run, [Work]) end,
    Measured = [bench_rows:median_turn(?TURNS, [Holt, Other], Run) || _ <- lists:seq(1, Rounds)],
    bench_rows:row(What, time, Holt, [Beside], #{Other => Goal}, Measured).

%%--------------------------------------------------------------------
%% On a node

-spec open({Store :: term(), bench_drivers:query()}, Type :: module()) -> ok.
open({Store, _Query}, Type) ->
    {ok, Pid} = holt_entity:start_link(Type, #{store => Store, settle_ms => 1}),
    true = unlink(Pid),
    holt_entity:await_ready(Type, #{timeout => ?WAIT_MS}).

%% @doc Returns the nanoseconds per call.
-spec run(work()) -> float().
run(task) ->
    observed(fun() ->
        timed(50, fun() ->
            ok = call(task, {set, {task, job, {erlang, node, []}}}),
            await(done)
        end)
    end);
run(save) ->
    timed(50, fun() -> ok = call(save, {set, []}) end);
run({read, idle}) ->
    ok = call(idle, {set, []}),
    timed(5000, fun() -> call(idle, read) end);
run({read, busy}) ->
    observed(fun() ->
        ok = start_waiting(busy),
        _Task = await(running),
        timed(5000, fun() -> call(busy, read) end)
    end);
run({plain, Request}) ->
    Count = map_get(Request, #{get => 5000, add => 50}),
    timed(Count, fun() -> holt_entity:call(bench_entities, 1, Request) end).

%% @doc Returns the nanoseconds to start and finish a task, and the bytes while it runs.
-spec many(Count :: pos_integer()) -> #{time := float(), bytes := float()}.
many(Count) ->
    observed(fun() ->
        ok = finish_all(start_all(warm_up, 10 * ?CALLERS)),
        Before = memory(),
        {StartUs, Tasks} = timer:tc(fun() -> start_all(measured, Count) end),
        Bytes = memory() - Before,
        {FinishUs, ok} = timer:tc(fun() -> finish_all(Tasks) end),
        #{time => 1000 * (StartUs + FinishUs) / Count, bytes => Bytes / Count}
    end).

start_all(Tag, Count) ->
    Start = fun(First) ->
        [ok = start_waiting({Tag, N}) || N <- lists:seq(First, Count, ?CALLERS)]
    end,
    _ = [spawn_link(fun() -> Start(First) end) || First <- lists:seq(1, ?CALLERS)],
    await_running(Count, #{}).

await_running(Count, Tasks) when map_size(Tasks) =:= Count ->
    Tasks;
await_running(Count, Tasks) ->
    {Id, Task} = await(running),
    await_running(Count, Tasks#{Id => Task}).

finish_all(Tasks) ->
    maps:foreach(fun(_Id, Task) -> Task ! finish end, Tasks),
    await_done(Tasks, ?WAIT_MS).

%% A task runs again if its entity has stopped.  A write that has timed out may have stored the
%% outcome all the same, and no `after_save/1' reports that.  So the rows are read after a silence.
await_done(Tasks, _Ms) when map_size(Tasks) =:= 0 ->
    ok;
await_done(Tasks, Ms) when Ms =< 0 ->
    error({unfinished, map_size(Tasks)});
await_done(Tasks, Ms) ->
    receive
        {done, Id} ->
            await_done(maps:remove(Id, Tasks), ?WAIT_MS);
        {running, {_Id, Repeated}} ->
            Repeated ! finish,
            await_done(Tasks, ?WAIT_MS)
    after ?SILENCE_MS ->
        await_done(maps:filter(fun(Id, _Task) -> not is_done(Id) end, Tasks), Ms - ?SILENCE_MS)
    end.

%% An active entity reports by itself.
is_done(Id) ->
    IsPassive = holt_entity:whereis(?MODULE, Id) =:= undefined,
    try IsPassive andalso holt_entity:peek(?MODULE, Id) of
        {ok, {done, _Changes}} -> true;
        _ActiveOrUnfinished -> false
    catch
        exit:_StoreIsSlow -> false
    end.

memory() ->
    Asked = [erlang:garbage_collect(Pid, [{async, Pid}]) || Pid <- processes() -- [self()]],
    _ = [receive {garbage_collect, _Pid, _IsAlive} -> ok end || async <- Asked],
    true = erlang:garbage_collect(),
    erlang:memory(total).

start_waiting(Id) ->
    call(Id, {set, {task, job, {?MODULE, wait, []}}}).

call(Id, Request) ->
    holt_entity:call(?MODULE, Id, Request, ?WAIT_MS).

timed(Count, Fun) ->
    {Us, ok} = timer:tc(lists, foreach, [fun(_) -> Fun() end, lists:seq(1, Count)]),
    1000 * Us / Count.

observed(Fun) ->
    true = register(bench_task_observer, self()),
    Result = Fun(),
    true = unregister(bench_task_observer),
    Result.

await(Event) ->
    receive
        {Event, Subject} -> Subject
    after ?WAIT_MS -> error({timeout, Event})
    end.

%%--------------------------------------------------------------------
%% The entity and its task

-spec init(Id :: term()) -> {ok, state()}.
init(_Id) -> {ok, {set, 0}}.

-spec handle_call(read | {set, Actions :: term()}, gen_server:from(), state()) -> tuple().
handle_call(read, _From, State) -> {reply, State, State};
handle_call({set, Actions}, _From, {_, Changes}) -> {reply, ok, {set, Changes + 1}, Actions}.

-spec handle_info({holt_task, job, {ok, term()}}, state()) -> {noreply, state()}.
handle_info({holt_task, job, {ok, _}}, {set, Changes}) -> {noreply, {done, Changes + 1}}.

-spec after_save(state()) -> term().
after_save({done, _}) -> bench_task_observer ! {done, holt_entity:id()};
after_save({set, _}) -> ok.

-spec wait() -> ok.
wait() ->
    bench_task_observer ! {running, {holt_entity:id(), self()}},
    receive
        finish -> ok
    end.
