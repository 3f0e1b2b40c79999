%% SPDX-License-Identifier: Apache-2.0
%% @doc Checks that no NIF call does more than a millisecond's work on a normal scheduler.
%%
%% For `make stalls', whose nodes have a NIF that counts its work (`test/c/timed').  Times are only
%% printed.  With `FULL=1', ETS does comparable work, to show the pauses of the machine and the VM.
-module(bench_stalls).

%% On the conductor
-export([section/1]).
%% On a node
-export([listen/0, heard/0, plant/1]).
-export([fill/2, fill_one/0, look/2, update/2, scan/1, remove/2, copy/1, drop/1, evict/1]).
-export([room/0, fields/0]).

-define(NAMES, list_to_integer(os:getenv("NAMES", "1000000"))).
%% Those of one process, and among how many the others are shared.
-define(NAMES_OF_ONE, (?NAMES div 10)).
-define(OTHERS, (?NAMES - ?NAMES_OF_ONE)).
-define(PROCESSES, 4000).
%% Of the others, so many are updated, and so many go: tables become small.
-define(UPDATED, (?NAMES div 5)).
-define(REMOVED, (?NAMES - ?UPDATED)).
%% Has no divisor in common with the number of others.
-define(STRIDE, 611953).

%% What the VM is to tell of.
-define(LONG_SCHEDULE_MS, 5).

-define(BUDGET_NS, 1000000).
%% The price of a block is that of these functions.  In the others, a block takes up to 12 ns.
-define(BULK_FUNCTIONS, ["deliver/4", "next/3", "poll/1"]).
-define(OTHER_BLOCKS_MAX, (?BUDGET_NS div 12)).

%% Unless `FULL=1', each node looks up at most this many names.
-define(LOOKUPS_MAX, 1000000).

-define(SLICE, 500).

-type measures() :: #{cost_ns | blocks | faults | bytes | coded | cpu_ns => non_neg_integer()}.
-type timing() :: {Calls :: pos_integer(), Sums :: measures(), Maxima :: measures()}.
%% `Step' is the one with the costliest call.
-type row() :: {Function :: string(), {timing(), Step :: string()}}.

%%--------------------------------------------------------------------
%% On the conductor

%% @doc Returns `missed' if a call exceeds the budget, or if the check could not have detected one.
-spec section(bench_nodes:setup()) -> ok | missed.
section(Setup) ->
    Planted = planted(Setup),
    Ets = [io_lib:format("; with ets ~b times", [control(S)]) || S <- bench_rows:if_full([Setup])],
    Steps = holt(Setup),
    Holt = lists:sum([Schedules || {_, Schedules, _} <- Steps]),
    Rows = rows(Steps),
    io:format("~nthe NIF on normal schedulers, ~b names; cost and cpu in us~n", [?NAMES]),
    print(Rows ++ Planted),
    io:format("~nkept a scheduler for over ~b ms: ~b times~s~n", [?LONG_SCHEDULE_MS, Holt, Ets]),
    Failures = [
        {"planted calls not detected", [Step || {_, {_, Step}} <- Planted -- over_budget(Planted)]},
        {"functions not instrumented", [Name || {Name, {{_, _, #{blocks := 0}}, _}} <- Rows]},
        {"functions with over 1 ms of work", [Name || {Name, _} <- over_budget(Rows)]}
    ],
    [io:format("~s: ~s~n", [What, listed(Names)]) || {What, Names} <- Failures],
    case [What || {What, [_ | _]} <- Failures] of
        [] -> ok;
        _ -> missed
    end.

-spec over_budget([row()]) -> [row()].
over_budget(Rows) ->
    [
        Row
     || {Name, {{_, _, #{cost_ns := Ns, blocks := Blocks}}, _}} = Row <- Rows,
        Ns > ?BUDGET_NS orelse
            (Blocks > ?OTHER_BLOCKS_MAX andalso not lists:member(Name, ?BULK_FUNCTIONS))
    ].

-spec listed([string()]) -> iodata().
listed([]) -> "none";
listed(Names) -> lists:join(", ", Names).

-spec print([row()]) -> ok.
print(Rows) ->
    io:format("~29s~-20s~s~n", ["", "| mean", "| maximum"]),
    Titles = [function, calls, cost, cpu, cost, blocks, faults, bytes, coded, cpu, "costliest in"],
    io:format("~-19s ~8s ~9s ~9s ~6s ~8s ~6s ~9s ~6s ~6s  ~s~n", Titles),
    lists:foreach(fun print_row/1, Rows).

-spec print_row(row()) -> ok.
print_row({Name, {{Calls, Sums, #{cost_ns := Cost, cpu_ns := Cpu} = Maxima}, Step}}) ->
    Means = [map_get(Key, Sums) / Calls / 1000 || Key <- [cost_ns, cpu_ns]],
    Counts = [map_get(Key, Maxima) || Key <- [blocks, faults, bytes, coded]],
    Cells = [Name, Calls | Means] ++ [Cost div 1000 | Counts] ++ [Cpu div 1000, Step],
    io:format("~-19s ~8b ~9.1f ~9.1f ~6b ~8b ~6b ~9b ~6b ~6b  ~s~n", Cells).

%% Returns one row for each function, over all steps and nodes.
-spec rows([{Step :: string(), non_neg_integer(), [{atom(), arity(), timing()}]}]) -> [row()].
rows(Steps) ->
    Parts = [
        #{lists:concat([Function, "/", Arity]) => {Timing, Step}}
     || {Step, _, Timings} <- Steps, {Function, Arity, Timing} <- Timings
    ],
    Merge = fun(Part, All) -> maps:merge_with(fun(_, A, B) -> add(A, B) end, Part, All) end,
    lists:sort(maps:to_list(lists:foldl(Merge, #{}, Parts))).

-spec add(Part, Part) -> Part when Part :: {timing(), Step :: string()}.
add({{CallsA, SumsA, MaximaA}, StepA}, {{CallsB, SumsB, MaximaB}, StepB}) ->
    Sums = maps:merge_with(fun(_, A, B) -> A + B end, SumsA, SumsB),
    Maxima = maps:merge_with(fun(_, A, B) -> max(A, B) end, MaximaA, MaximaB),
    {_, Step} = max({map_get(cost_ns, MaximaA), StepA}, {map_get(cost_ns, MaximaB), StepB}),
    {{CallsA + CallsB, Sums, Maxima}, Step}.

%% Makes one long call for each of the four counts.
-spec planted(bench_nodes:setup()) -> [row()].
planted(Setup) ->
    Node = start(Setup, "p", holt),
    Plant = fun(Kind) ->
        Name = lists:concat(["planted ", Kind]),
        Step = step(Name, [Node], fun() -> on([Node], plant, [Kind]) end),
        {_, _} = lists:keyfind("planted/2", 1, rows([Step]))
    end,
    Rows = lists:map(Plant, [loop, pages, copy, encode]),
    bench_nodes:stop(Node),
    Rows.

%% All that happens to names.
holt(Setup) ->
    Nodes = [A, B] = [start(Setup, Letter, holt) || Letter <- ["a", "b"]],
    bench_nodes:connect(Nodes),
    ok = bench_nodes:call(A, bench_names, own, [?PROCESSES]),
    Before = [
        step("register", Nodes, fun() ->
            on([A], fill, [holt, ?OTHERS]),
            on([A], fill_one, []),
            await(Nodes, ?NAMES)
        end),
        step("look up", Nodes, fun() -> on(Nodes, look, [holt, ?OTHERS]) end),
        step("update", Nodes, fun() -> on([A], update, [holt, ?UPDATED]) end),
        step("scan", Nodes, fun() -> on(Nodes, scan, [holt]) end),
        step("large group", Nodes, fun() -> on([B], room, []) end),
        step("large values", Nodes, fun() -> on([B], fields, []) end)
    ],
    C = start(Setup, "c", holt),
    All = [C | Nodes],
    After = [
        step("join", All, fun() ->
            true = bench_nodes:call(C, net_kernel, connect_node, [bench_nodes:name(A)]),
            await(All, ?NAMES),
            on([C], look, [holt, ?OTHERS])
        end),
        step("close", All, fun() -> on([C], drop, [holt]) end),
        step("process killed", All, fun() ->
            One = bench_nodes:call(A, erlang, whereis, [one]),
            true = bench_nodes:call(A, erlang, exit, [One, kill]),
            await(Nodes, ?OTHERS)
        end),
        step("unregister", All, fun() ->
            on([A], remove, [holt, ?REMOVED]),
            await(Nodes, ?OTHERS - ?REMOVED)
        end),
        step("register again", All, fun() ->
            on([A], fill, [holt, ?OTHERS]),
            await(Nodes, ?OTHERS)
        end),
        step("node killed", [B], fun() ->
            bench_nodes:kill(A),
            await([B], 0),
            on([B], evict, [bench_nodes:name(A)]),
            on([B], drop, [holt])
        end)
    ],
    lists:foreach(fun bench_nodes:stop/1, [B, C]),
    Before ++ After.

%% As much of it as tables can do: nobody tells others, so what is there is sent to them.
control(Setup) ->
    Nodes = [A, B, C] = [start(Setup, Letter, ets) || Letter <- ["a", "b", "c"]],
    bench_nodes:connect(Nodes),
    ok = bench_nodes:call(A, bench_names, own, [?PROCESSES]),
    on([A], fill, [ets, ?NAMES]),
    on([A], copy, [bench_nodes:name(B)]),
    on([A, B], look, [ets, ?NAMES]),
    on([A], update, [ets, ?UPDATED]),
    on([A, B], scan, [ets]),
    on([A], copy, [bench_nodes:name(C)]),
    on([C], look, [ets, ?NAMES]),
    on([C], drop, [ets]),
    on([A, B], remove, [ets, ?REMOVED]),
    on([A], fill, [ets, ?OTHERS]),
    on([A], copy, [bench_nodes:name(B)]),
    on([B], drop, [ets]),
    Schedules = lists:sum(on(Nodes, heard, [])),
    lists:foreach(fun bench_nodes:stop/1, Nodes),
    Schedules.

start(Setup, Letter, Contender) ->
    Node = bench_nodes:start(Setup, Letter, [Contender], []),
    on([Node], listen, []),
    Node.

step(Step, Nodes, Do) ->
    io:format("~s~n", [Step]),
    _ = Do(),
    Timings = [bench_nodes:call(Node, holt_nif, timings, []) || Node <- Nodes],
    {Step, lists:sum(on(Nodes, heard, [])), lists:append(Timings)}.

on(Nodes, Function, Arguments) ->
    [bench_nodes:call(Node, ?MODULE, Function, Arguments, infinity) || Node <- Nodes].

await(Nodes, Names) ->
    [ok = bench_nodes:call(Node, bench_names, await, [holt, Names]) || Node <- Nodes].

%%--------------------------------------------------------------------
%% On a node

%% @doc Count from now on who keeps a scheduler for long.
-spec listen() -> ok.
listen() ->
    Listener = spawn(fun() -> listening(0) end),
    true = register(?MODULE, Listener),
    _ = erlang:system_monitor(Listener, [{long_schedule, ?LONG_SCHEDULE_MS}]),
    ok.

-spec listening(non_neg_integer()) -> no_return().
listening(Count) ->
    receive
        {monitor, _Who, long_schedule, _Info} ->
            listening(Count + 1);
        {tell, Who} ->
            Who ! {?MODULE, Count},
            listening(0)
    end.

%% @doc How often was that, since the last time?
-spec heard() -> non_neg_integer().
heard() ->
    ?MODULE ! {tell, self()},
    receive
        {?MODULE, Count} -> Count
    end.

%% @doc Makes a NIF call that takes a millisecond or a few.
-spec plant(loop | pages | copy | encode) -> term().
plant(loop) -> holt_nif:planted(loop, 1000000);
plant(pages) -> holt_nif:planted(pages, 1000);
plant(copy) -> byte_size(holt_nif:planted(copy, binary:copy(<<1:8192>>, 32768)));
plant(encode) -> byte_size(holt_nif:planted(encode, lists:duplicate(100000, {1}))).

%% @doc Give so many names to the processes that there are, unless they have them.
-spec fill(bench_peers:contender(), pos_integer()) -> ok.
fill(Contender, Names) ->
    Owners = bench_names:owners(),
    each(Names, fun(I) ->
        bench_peers:find(Contender, {user, I}) =:= undefined andalso
            bench_peers:add(Contender, {user, I}, owner(I, Owners))
    end).

owner(I, Owners) ->
    element(1 + I rem tuple_size(Owners), Owners).

%% @doc A process that has many names.
-spec fill_one() -> ok.
fill_one() ->
    One = spawn(fun() ->
        receive
        after infinity -> ok
        end
    end),
    true = register(one, One),
    each(?NAMES_OF_ONE, fun(I) -> bench_peers:add(holt, {one, I}, One) end).

-spec look(bench_peers:contender(), pos_integer()) -> ok.
look(Contender, Names) ->
    each(hd(bench_rows:if_full([Names]) ++ [min(Names, ?LOOKUPS_MAX)]), fun(I) ->
        true = is_pid(bench_peers:find(Contender, {user, I})),
        Contender =:= holt andalso ([_] = holt_registry:lookup(bench, {user, I}))
    end).

-spec update(bench_peers:contender(), pos_integer()) -> ok.
update(Contender, Names) ->
    Owners = bench_names:owners(),
    scattered(Names, fun(I) ->
        case Contender of
            holt -> holt_registry:update_value(bench, {user, I}, owner(I, Owners), fun(_) -> I end);
            ets -> bench_peers:add(ets, {user, I}, owner(I, Owners))
        end
    end).

%% @doc Has four processes read a group of 100,000, while a tenth of its members leave.
-spec room() -> ok.
room() ->
    {ok, _} = holt_group:start_link(#{name => room}),
    Pids = [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, ?NAMES div 10)],
    Meta = #{key => <<"user:1">>, name => <<"User 1">>, at => 1, typing => false, ref => <<"F1">>},
    ok = holt_group:join(room, all, Pids, Meta),
    Read = fun() ->
        [_ | _] = holt_group:members(room, all),
        {ok, _} = holt_group:publish(room, all, hello)
    end,
    Readers = [spawn_monitor(fun() -> each(3, fun(_) -> Read() end) end) || _ <- lists:seq(1, 4)],
    _ = holt_group:leave(room, all, lists:sublist(Pids, ?NAMES div 100)),
    _ = [
        receive
            {'DOWN', Monitor, process, _, Reason} -> normal = Reason
        end
     || {_, Monitor} <- Readers
    ],
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Pids),
    holt_group:stop(room).

%% @doc Queries maps by their last fields, at sizes around the limits of the native code.
-spec fields() -> ok.
fields() ->
    lists:foreach(fun fields/1, [5, 50, 230, 450, 5000]).

-spec fields(Elements :: pos_integer()) -> ok.
fields(Elements) ->
    {ok, _} = holt_registry:start_link(#{name => by_key, members => []}),
    {ok, _} = holt_registry:start_link(#{name => by_topic, members => [], keys => duplicate}),
    {ok, _} = holt_crdt:start_link(#{name => by_map, members => []}),
    Rest = [#{id => N, tag => <<"abc">>, on => true} || N <- lists:seq(1, Elements)],
    each(100, fun(N) ->
        Value = #{1 => Rest, level => N, role => guest},
        ok = holt_crdt:put(by_map, N, Value),
        {ok, _} = holt_registry:register(by_key, N, Value),
        {ok, _} = holt_registry:register(by_topic, topic, Value)
    end),
    _ = [
        [_] = holt_registry:select(Name, [{{Key, '_', #{role => guest, level => 7}}, [], [Body]}])
     || {Name, Key} <- [{by_key, '_'}, {by_topic, '_'}, {by_topic, topic}], Body <- ['$_', true]
    ],
    true = holt_registry:is_registered(by_topic, topic),
    100 = length(holt_crdt:to_list(by_map)),
    100 = holt_crdt:count(by_map),
    ok = holt_crdt:stop(by_map),
    lists:foreach(fun holt_registry:stop/1, [by_key, by_topic]).

%% @doc Visit all names.
-spec scan(bench_peers:contender()) -> ok.
scan(holt) ->
    Names = ?NAMES,
    Names = holt_registry:fold(bench, fun(_, Count) -> Count + 1 end, 0),
    _ = holt_cluster:info(bench),
    ok;
scan(ets) ->
    slices(fun(_) -> ok end).

slices(Fun) ->
    slices(ets:match_object(bench_ets, '_', ?SLICE), Fun).

slices('$end_of_table', _Fun) ->
    ok;
slices({Slice, Next}, Fun) ->
    _ = Fun(Slice),
    slices(ets:match_object(Next), Fun).

-spec remove(bench_peers:contender(), pos_integer()) -> ok.
remove(Contender, Names) ->
    scattered(Names, fun(I) -> bench_peers:remove(Contender, {user, I}, self()) end).

%% @doc Send the table to another node, and return when it is there.
-spec copy(node()) -> ok.
copy(Node) ->
    slices(fun(Slice) -> erpc:cast(Node, ets, insert, [bench_ets, Slice]) end),
    Count = ets:info(bench_ets, size),
    erpc:call(Node, bench_names, await, [ets, Count]).

%% @doc End it, and free all that it had.
-spec drop(bench_peers:contender()) -> ok.
drop(holt) ->
    ok = holt_registry:stop(bench),
    swept(holt_nif:sweep());
drop(ets) ->
    true = ets:delete_all_objects(bench_ets),
    ok.

swept({cancelled, _Owners}) -> swept(more);
swept(more) -> swept(holt_nif:sweep());
swept(done) -> ok.

%% @doc Free the names of a node that is gone.
-spec evict(node()) -> ok.
evict(Node) ->
    holt_cluster:evict(bench, Node).

each(0, _Fun) ->
    ok;
each(I, Fun) ->
    _ = Fun(I),
    each(I - 1, Fun).

%% So many names of others, in an order that has nothing to do with that in which they came.
scattered(Names, Fun) ->
    Others = ?OTHERS,
    each(Names, fun(I) -> Fun(1 + I * ?STRIDE rem Others) end).
