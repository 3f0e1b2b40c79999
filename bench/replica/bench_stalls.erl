%% SPDX-License-Identifier: Apache-2.0
%% @doc Does a call of the NIF keep a scheduler for more than a millisecond, with a million names?
%%
%% For `make stalls', whose nodes have a NIF that watches its own calls.  With `FULL=1', ETS does
%% comparable work, for what the machine and the VM make of that.
-module(bench_stalls).

%% On the conductor
-export([section/1]).
%% On a node
-export([listen/0, heard/0]).
-export([fill/2, fill_one/0, look/2, update/2, scan/1, remove/2, copy/1, drop/1, evict/1]).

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

%% No halt of the machine is as long, and there is one in so much processor time at most.
-define(SURELY_NS, 5000000).
-define(HALTS_APART_NS, 1000000000).

%% Unless `FULL=1', each node looks up at most this many names.
-define(LOOKUPS_MAX, 1000000).

-define(SLICE, 500).

%%--------------------------------------------------------------------
%% On the conductor

%% @doc `missed': there were such calls.
-spec section(bench_nodes:setup()) -> ok | missed.
section(Setup) ->
    Ets = [io_lib:format("; with ets ~b times", [control(S)]) || S <- bench_rows:if_full([Setup])],
    Steps = holt(Setup),
    Holt = lists:sum([Schedules || {_, Schedules, _} <- Steps]),
    Timings = lists:sort(maps:to_list(lists:foldl(fun add/2, #{}, Steps))),
    io:format("~nthe NIF on normal schedulers, ~b names, processor time~n", [?NAMES]),
    io:format("~-22s ~10s ~12s ~10s ~10s  ~s~n", [
        "function", "calls", "longest", "over 1 ms", "disturbed", "longest when"
    ]),
    [
        io:format("~-22s ~10b ~9b us ~10b ~10b  ~s~n", [
            called(Call), Calls, Longest div 1000, Long, Disturbed, When
        ])
     || {Call, {{Calls, _, Longest, Long, Disturbed}, When}} <- Timings
    ],
    io:format("~nkept a scheduler for over ~b ms: ~b times~s~n", [
        ?LONG_SCHEDULE_MS, Holt, Ets
    ]),
    case [called(Call) || {Call, {Timing, _}} <- Timings, is_long(Timing)] of
        [] ->
            io:format("over 1 ms: nothing~n");
        Long ->
            io:format("over 1 ms: ~s~n", [lists:join(", ", Long)]),
            missed
    end.

called({Function, Arity}) -> io_lib:format("~s/~b", [Function, Arity]).

%% The host of a virtual machine may halt it in any call, and not each time it is noticed.
is_long({_Calls, Ns, Longest, Long, _Disturbed}) ->
    Longest > ?SURELY_NS orelse Long * ?HALTS_APART_NS > Ns.

%% The longest call of each function, and the step that it was in.
add({Step, _, Timings}, All) ->
    lists:foldl(
        fun({Function, Arity, {Calls, Ns, Longest, Long, Disturbed}}, Acc) ->
            {{C, N, L, M, D}, When} = maps:get({Function, Arity}, Acc, {{0, 0, 0, 0, 0}, ""}),
            {Most, Then} = max({L, When}, {Longest, Step}),
            Sum = {C + Calls, N + Ns, Most, M + Long, D + Disturbed},
            Acc#{{Function, Arity} => {Sum, Then}}
        end,
        All,
        Timings
    ).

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
        step("scan", Nodes, fun() -> on(Nodes, scan, [holt]) end)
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
