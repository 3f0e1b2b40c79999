%% SPDX-License-Identifier: Apache-2.0
%% @doc Drives real nodes that run {@link holt_ct_shop}, and checks that each child runs once.
%%
%% A cluster is that of {@link holt_test}, with `nodes' holding the running nodes, oldest first.
%% `prevent_overlapping_partitions' is on, as it is by default in OTP.
-module(holt_ct_deploy).

-export([start/2, start/3, add_node/1, replace/2, await_ready/1, await_in_sync/1]).
-export([keys/2, keys/3, usual_kinds/0, all_kinds/0, fill/2, call_all/3, on_each/2]).
-export([await_running/2, await_once/2, settle/2, changed/2, running/1, poll/1]).

-define(DEADLINE_MS, 30000).
-define(POLL_MS, 40).
-define(INSTANCES, [shop_saved, shop_names, shop_workers]).

%%--------------------------------------------------------------------
%% Nodes

start(Count, ShopOptions) ->
    start(Count, ShopOptions, #{}).

start(Count, ShopOptions, ClusterOptions) ->
    Defaults = #{
        children => holt_ct_shop:tree(ShopOptions), prevent_overlapping_partitions => true
    },
    Cluster = holt_test:start_cluster(Count, maps:merge(Defaults, ClusterOptions)),
    _ = maps:get(connect, ClusterOptions, true) andalso await_ready(Cluster),
    Cluster.

%% @doc Adds a node and waits for that node alone to be ready, as a readiness probe does.
add_node(#{nodes := Nodes} = Cluster) ->
    New = holt_test:add_node(Cluster),
    ok = await_ready(New, length(Nodes) + 1),
    Cluster#{nodes := Nodes ++ [New]}.

%% @doc Does one step of a rolling deploy. `Stop' is `shutdown' or `kill'.
replace(Cluster, Stop) ->
    #{nodes := [Oldest | Rest]} = add_node(Cluster),
    ok = holt_test:Stop(Oldest),
    Cluster#{nodes := Rest}.

await_ready(#{nodes := Nodes}) ->
    lists:foreach(fun(Node) -> await_ready(Node, length(Nodes)) end, Nodes).

await_ready(Node, Members) ->
    Options = #{members => Members, timeout => ?DEADLINE_MS},
    Await = fun(Name) -> ok = holt_test:call(Node, holt_cluster, await_ready, [Name, Options]) end,
    lists:foreach(Await, ?INSTANCES).

await_in_sync(Cluster) ->
    Await = fun(Name) -> ok = holt_test:await_in_sync(Cluster, Name, ?DEADLINE_MS) end,
    lists:foreach(Await, ?INSTANCES).

%% @doc Runs a fun on all the nodes at once and returns the results in order.
on_each(Nodes, Fun) ->
    Requests = [erpc:send_request(node(), holt_test, call, [Node, Fun]) || Node <- Nodes],
    lists:map(fun erpc:receive_response/1, Requests).

%%--------------------------------------------------------------------
%% Children

usual_kinds() ->
    [ignore, error, transient].

%% @doc Returns every kind that fails over.
all_kinds() ->
    Usual = usual_kinds(),
    [in_init, supervisor | Usual] ++ [{How, Kind} || How <- [saving, nested], Kind <- Usual].

keys(Kinds, Count) ->
    keys(shop_names, Kinds, Count).

keys(Registry, Kinds, Count) ->
    [{Registry, Kind, N} || Kind <- Kinds, N <- lists:seq(1, Count)].

%% @doc Starts the children and returns their pids by key.
fill(#{nodes := [Node | _]} = Cluster, Keys) ->
    _ = holt_test:call(Node, fun() -> [{ok, _} = holt_ct_shop:add(Key) || Key <- Keys] end),
    settle(Cluster, Keys).

%% @doc Calls each child by name and counts the distinct replies.
call_all(#{nodes := [Node | _]}, Keys, Request) ->
    holt_test:call(Node, fun() -> frequencies([holt_ct_shop:call(K, Request) || K <- Keys]) end).

%%--------------------------------------------------------------------
%% Checks

%% @doc Waits until exactly these children run on these nodes, once each, and every node finds
%% them by name and counts them as active. Returns the pids by key.
await_running(Nodes, Keys) ->
    poll(fun() -> check(Nodes, Keys, [active]) end).

%% @doc Like await_running/2 for a whole cluster, which must list no other child. Reconnects
%% nodes meanwhile, as node discovery does, because OTP's global may close connections late.
await_once(#{nodes := Nodes} = Cluster, Keys) ->
    poll(fun() ->
        ok = holt_test:heal(Cluster),
        check(Nodes, Keys, [active, specs])
    end).

%% @doc Like await_once/2, and the same pids must still run once all replicas are in sync.
settle(Cluster, Keys) ->
    poll(fun() ->
        Before = await_once(Cluster, Keys),
        ok = await_in_sync(Cluster),
        case await_once(Cluster, Keys) of
            Before -> {ok, Before};
            After -> {still_restarting, changed(Before, After)}
        end
    end).

%% @doc Counts, by registry and kind, the children of `Before' that have another pid in `After'.
changed(Before, After) ->
    frequencies([
        {Registry, Kind}
     || {{Registry, Kind, _} = Key, Pid} <- maps:to_list(Before), maps:get(Key, After) =/= Pid
    ]).

running(Nodes) ->
    lists:append(on_each(Nodes, fun holt_ct_shop:running/0)).

check(Nodes, Keys, Counters) ->
    Running = running(Nodes),
    Copies = maps:groups_from_list(fun({Key, _}) -> Key end, fun({_, Pid}) -> Pid end, Running),
    {Holders, Counts} = lists:unzip(on_each(Nodes, fun() -> holt_ct_shop:view(Keys) end)),
    Faults =
        [{Fault, Key} || Key <- Keys, Fault <- faults(Key, maps:get(Key, Copies, []), Holders)] ++
            [{unexpected, Key} || Key <- maps:keys(maps:without(Keys, Copies))],
    Miscounts = [
        {Counter, Count, expected, length(Keys)}
     || Counter <- Counters, #{Counter := Count} <- Counts, Count =/= length(Keys)
    ],
    case [{Fault, Registry, Kind} || {Fault, {Registry, Kind, _}} <- Faults] ++ Miscounts of
        [] -> {ok, maps:from_list(Running)};
        Wrong -> frequencies(Wrong)
    end.

faults(_Key, [], _Holders) -> [lost];
faults(Key, [Pid], Holders) -> lists:usort([unnamed || #{Key := Seen} <- Holders, Seen =/= Pid]);
faults(_Key, [_, _ | _], _Holders) -> [doubled].

frequencies(List) ->
    maps:map(fun(_, Same) -> length(Same) end, maps:groups_from_list(fun(X) -> X end, List)).

%% @doc Calls the fun until it returns `{ok, Result}'. After the deadline, raises what it returned.
poll(Fun) ->
    poll(Fun, erlang:monotonic_time(millisecond) + ?DEADLINE_MS).

poll(Fun, Deadline) ->
    case Fun() of
        {ok, Result} ->
            Result;
        Other ->
            erlang:monotonic_time(millisecond) < Deadline orelse error({not_in_time, Other}),
            timer:sleep(?POLL_MS),
            poll(Fun, Deadline)
    end.
