%% SPDX-License-Identifier: Apache-2.0
%% @doc Moves money between ten accounts on three nodes, through netsplits, kills and a full
%% restart, and checks after each that the balances add up.
-module(try_bank).

-export([main/1, start_teller/1]).

-define(ACCOUNTS, lists:seq(1, 10)).
-define(WAIT_MS, 60000).

main([Script]) ->
    try
        run(start_database(Script)),
        halt(0)
    catch
        Class:Reason:Stack ->
            io:format("~p:~p~n~p~n", [Class, Reason, Stack]),
            halt(1)
    end.

%% The server ends with this node.
start_database(Script) ->
    {ok, Socket} = gen_tcp:listen(0, [{ip, loopback}]),
    {ok, Port} = inet:port(Socket),
    ok = gen_tcp:close(Socket),
    Server = open_port({spawn_executable, Script}, [{args, [integer_to_list(Port)]}, exit_status]),
    receive
        {Server, Output} -> {data, "started\n"} = Output
    end,
    {ok, _} = bank_db:start_link(Port),
    [{ok, _} = bank_db:query(Sql, []) || Sql <- holt_store_postgres:schema()],
    Port.

run(Port) ->
    Store = {holt_store_postgres, #{query => {bank_db, query, []}, resends => false}},
    Children = [
        #{id => bank_db, start => {bank_db, start_link, [Port]}},
        holt_entity:child_spec(bank_account, #{store => Store, save_init => false})
    ],
    Options = #{children => Children, args => ["-kernel", "logger_level", "error"]},
    #{nodes := [A, B, C] = Nodes} = holt_test:start_cluster(3, Options),
    during("a netsplit", Nodes, fun() ->
        ok = holt_test:partition([A], [B, C]),
        await_transfers(Nodes),
        ok = holt_test:heal()
    end),
    during("a kill", Nodes, fun() ->
        ok = holt_test:kill(B),
        await_transfers([A, C]),
        ok = holt_test:restart(B)
    end),
    during("killing all nodes", Nodes, fun() ->
        lists:foreach(fun holt_test:kill/1, Nodes),
        lists:foreach(fun holt_test:restart/1, Nodes)
    end),
    holt_test:stop().

during(Title, [Auditor | _] = Nodes, Fault) ->
    Ready = #{members => 3, timeout => ?WAIT_MS},
    [ok = holt_test:call(Node, holt_entity, await_ready, [bank_account, Ready]) || Node <- Nodes],
    [holt_test:call(Node, ?MODULE, start_teller, [Seed]) || {Seed, Node} <- lists:enumerate(Nodes)],
    await_transfers(Nodes),
    Fault(),
    [holt_test:call(Node, fun stop_teller/0) || Node <- Nodes],
    wait_until(fun is_settled/0),
    Balances = holt_test:call(Auditor, lists, map, [fun bank_account:balance/1, ?ACCOUNTS]),
    io:format("after ~s: ~w, ~b in all~n", [Title, Balances, lists:sum(Balances)]),
    10000 = lists:sum(Balances).

%% Money that is under way is in neither balance. The row of its payer is due until it has arrived.
is_settled() ->
    bank_db:query(<<"SELECT token FROM holt_store WHERE due_ms IS NOT NULL">>, []) =:= {ok, []}.

start_teller(Seed) ->
    Count = counters:new(1, []),
    persistent_term:put(transfers, Count),
    register(teller, spawn(fun() -> rand:seed(exsss, Seed), teller(Count) end)).

%% A transfer may fail during a fault. Then it has either happened or not, but never in part.
teller(Count) ->
    catch bank_account:transfer(rand:uniform(10), rand:uniform(10), rand:uniform(100)),
    counters:add(Count, 1, 1),
    receive
        stop -> ok
    after 5 -> teller(Count)
    end.

stop_teller() ->
    [Teller ! stop || Teller <- [whereis(teller)], is_pid(Teller)],
    wait_until(fun() -> whereis(teller) =:= undefined end).

%% Waits until each of these nodes has made 30 more transfers.
await_transfers(Nodes) ->
    Count = fun() -> counters:get(persistent_term:get(transfers), 1) end,
    Goals = [{Node, holt_test:call(Node, Count) + 30} || Node <- Nodes],
    [wait_until(fun() -> holt_test:call(Node, Count) >= Goal end) || {Node, Goal} <- Goals].

wait_until(Condition) ->
    holt_test:wait_until(Condition, erlang:monotonic_time(millisecond) + ?WAIT_MS).
