%% SPDX-License-Identifier: Apache-2.0
%% @doc A bank on SQLite goes through faults, and moves between the stores, while its tellers and
%% standing orders work.  The tellers note each acknowledged transfer in a journal that outlasts
%% their node, and the accounts must have booked each of those once.
%%
%% `KILLS' sets the number of kills, and every fifth is followed by a deploy.  `COPY_STEPS=all'
%% interrupts a copy at each of its steps.
-module(holt_bank_soak_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_account, [progress/2]).
-import(holt_test, [call/2, call/4]).

-define(A, holt_ct_account).
-define(S, holt_ct_standing_order).
-define(TYPES, [?A, ?S]).
-define(WAIT_MS, 120000).
-define(BEFORE_COMMIT, [check, mark_target, clear, drain, close, copy, verify, commit]).
-define(AFTER_COMMIT, [finish, open_target]).

suite() ->
    [{timetrap, {minutes, 20 + kills()}}].

all() ->
    [kills_and_deploys, full_disk, moves, interrupted_moves].

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

init_per_testcase(Case, Config) ->
    rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Dir = filename:join(proplists:get_value(priv_dir, Config), Case),
    Disk = filename:join(Dir, "disk"),
    ok = filelib:ensure_path(Disk),
    Bank = #{
        name => Case,
        db => proplists:get_value(db, Config),
        disk => Disk,
        journal => filename:join(Dir, "journal"),
        log => filename:join(Dir, "log")
    },
    [{bank, Bank} | Config].

kills_and_deploys(Config) ->
    Bank = open(sqlite, proplists:get_value(bank, Config)),
    audit(lists:foldl(fun kill_and_deploy/2, Bank, lists:seq(1, kills()))).

kill_and_deploy(Number, #{nodes := [Node]} = Bank) ->
    progress([Node], rand:uniform(200)),
    ok = holt_test:restart(Node),
    serve(Bank),
    case Number rem 10 of
        1 -> overlap(true, Bank);
        6 -> overlap(false, Bank);
        _ -> Bank
    end.

%% Both nodes take transfers for a while.  Unless they are connected, each runs every account.
overlap(IsConnected, #{nodes := [Old], cluster := Cluster} = Bank) ->
    New = holt_test:add_node(Cluster, #{connect => IsConnected}),
    serve(Bank#{nodes := [New]}),
    progress([Old, New], 100),
    ok = holt_test:shutdown(Old),
    Bank#{nodes := [New]}.

full_disk(Config) ->
    #{disk := Disk} = Bank = proplists:get_value(bank, Config),
    case holt_ct_disk:mount(Disk) of
        ok -> run_out_of_space(open(sqlite, Bank));
        {error, Text} -> {skip, "cannot mount a file system: " ++ Text}
    end.

%% The node outlasts the first outage.  In the second, it is killed and boots on the full disk.
run_out_of_space(#{nodes := [Node], disk := Disk} = Bank) ->
    fill_disk(Bank),
    ok = holt_ct_disk:free(Disk),
    progress([Node], 200),
    await(fun() -> outages(Node) =:= [] end),
    fill_disk(Bank),
    ok = holt_test:restart(Node),
    start_tellers(Bank),
    fill_disk(Bank),
    ok = holt_ct_disk:free(Disk),
    serve(Bank),
    audit(Bank).

%% SQLite first uses up the room in its files.
fill_disk(#{nodes := [Node], disk := Disk}) ->
    ok = holt_ct_disk:fill(Disk),
    await(fun() -> pay(Node) =/= ok andalso outages(Node) =/= [] end),
    [?assertNotEqual(nomatch, string:find(Text, " is full"), Text) || Text <- outages(Node)].

outages(Node) ->
    #{problems := Problems} = call(Node, holt_cluster, status, []),
    [Text || #{kind := store_down, message := Text} <- Problems].

moves(Config) ->
    Bank = open(map, proplists:get_value(bank, Config)),
    move(postgres, 2, move(sqlite, 1, Bank)).

%% The map would not survive a kill of its node.
interrupted_moves(Config) ->
    OnMap = open(map, proplists:get_value(bank, Config)),
    [interrupt(Step, caller, sqlite, OnMap) || Step <- copy_steps()],
    OnFile = move(sqlite, 1, OnMap),
    [interrupt(Step, Victim, postgres, OnFile) || Step <- copy_steps(), Victim <- [caller, node]],
    move(postgres, 2, OnFile).

%%--------------------------------------------------------------------
%% Moves

%% Copies, and deploys so many nodes with the new store.
move(To, Count, #{nodes := [Old], cluster := Cluster} = Bank) ->
    Copied = call(Old, holt_entity, copy_all, [?TYPES, #{to => store(To, Bank)}]),
    ?assertEqual({ok, #{?A => 40, ?S => 5}}, Copied),
    ?assertEqual({store_error, moved}, pay(Old)),
    Options = #{children => children(To, Bank)},
    Moved = Bank#{nodes := [holt_test:add_node(Cluster, Options) || _ <- lists:seq(1, Count)]},
    %% No teller has saved on the new store yet, so these fields are from the copy.
    ready(Moved),
    All = #{where => #{is_overdrawn => {in, [true, false]}}},
    ?assertEqual(40, call(hd(map_get(nodes, Moved)), holt_entity, count, [?A, All])),
    start_tellers(Moved),
    ok = holt_test:shutdown(Old),
    audit(Moved),
    resume(Moved).

%% Before the commit point the source serves again, so that the partial copy goes stale.
interrupt(Step, Victim, To, #{nodes := [Node]} = Bank) ->
    ct:log("killing the ~p before the step ~p of a copy to ~p", [Victim, Step, To]),
    Caller = call(Node, ?MODULE, copy_until, [Step, store(To, Bank)]),
    case Victim of
        caller -> call(Node, erlang, exit, [Caller, kill]);
        node -> ok = holt_test:restart(Node)
    end,
    start_tellers(Bank),
    case lists:member(Step, ?BEFORE_COMMIT) of
        true -> progress([Node], 50);
        false -> await(fun() -> pay(Node) =:= {store_error, moved} end)
    end.

%% Starts a copy, and returns its caller when that is held before the step.
copy_until(Step, Store) ->
    Test = self(),
    Hold = fun
        (#{meta := #{holt_copy_step := Reached}}, _) when Reached =:= Step ->
            Test ! {held, self()},
            timer:sleep(infinity);
        (_Event, _) ->
            ignore
    end,
    ok = logger:add_primary_filter(?MODULE, {Hold, []}),
    {Caller, Ref} = spawn_monitor(fun() -> exit(holt_entity:copy_all(?TYPES, #{to => Store})) end),
    receive
        {held, Caller} ->
            ok = logger:remove_primary_filter(?MODULE),
            Caller;
        {'DOWN', Ref, process, _, Result} ->
            error({not_reached, Step, Result})
    end.

%%--------------------------------------------------------------------
%% The audit

audit(#{nodes := [Node | _] = Nodes, journal := Journal, name := Name}) ->
    progress(Nodes, 100),
    await_standing_orders(Node),
    [ok = call(Each, ?A, pause, [true]) || Each <- Nodes],
    Standing = call(Node, ?S, close, []),
    {ok, Acknowledged} = file:consult(Journal),
    %% Casts may still be under way.  Once all have arrived, nothing changes any more.
    Exact = #{total => 0, disorder => 0, wrong => [], lost => [], doubled => []},
    await(fun() ->
        Booked = call(Node, ?A, booked, []),
        Found = (maps:remove(transfers, call(Node, ?A, audit, [])))#{
            lost => (Acknowledged ++ Standing) -- Booked,
            doubled => Booked -- lists:usort(Booked)
        },
        Found =:= Exact orelse Found
    end),
    [ok = call(Each, fun check_queries/0) || Each <- Nodes],
    Counts = [Name, length(Acknowledged), length(Standing)],
    io:format(user, "bank: ~s: ~b transfers and ~b standing payments booked once~n", Counts).

await_standing_orders(Node) ->
    Before = call(Node, ?S, runs, []),
    await(fun() ->
        Runs = lists:zip(Before, call(Node, ?S, runs, [])),
        lists:all(fun({Then, Now}) -> Now > Then end, Runs) orelse {no_alarm, Runs}
    end).

check_queries() ->
    Balances = maps:map(fun(_Id, #{balance := Balance}) -> Balance end, ?A:states()),
    Overdrawn = maps:filter(fun(_Id, Balance) -> Balance < 0 end, Balances),
    Query = #{where => #{is_overdrawn => true}},
    {Ids, _Cursor} = holt_entity:list(?A, Query#{order_by => balance, limit => 100}),
    ?assertEqual(lists:sort(maps:keys(Overdrawn)), lists:sort(Ids)),
    ?assertEqual(lists:sort(maps:values(Overdrawn)), [map_get(Id, Balances) || Id <- Ids]),
    ?assertEqual(map_size(Overdrawn), holt_entity:count(?A, Query)).

%%--------------------------------------------------------------------
%% The bank

open(Store, #{name := Table, db := Db} = Bank) ->
    Schema = holt_store_postgres:schema(#{table => Table, version => 2}),
    [{ok, _} = holt_ct_postgres:sql(Db, Statement) || Statement <- Schema],
    #{nodes := [Node]} =
        Cluster = holt_test:start_cluster(1, #{
            children => children(Store, Bank),
            env => [{holt, [{default, false}]}]
        }),
    Opened = resume(Bank#{nodes => [Node], cluster => Cluster}),
    await(fun() -> call(Node, holt_entity, count, [?A, #{}]) =:= 40 end),
    Opened.

resume(#{nodes := Nodes} = Bank) ->
    serve(Bank),
    ok = call(hd(Nodes), ?S, open, []),
    progress(Nodes, 200),
    Bank.

children(Store, #{db := Db, journal := Journal} = Bank) ->
    Options = #{store => store(Store, Bank), settle_ms => 200, poll_ms => 200},
    [
        holt_ct_postgres:pool(Db),
        holt_entity:child_spec(?A, Options#{index => [balance, is_overdrawn]}),
        holt_entity:child_spec(?S, Options),
        ?A:tellers({journal, Journal})
    ].

store(map, _Bank) ->
    holt_store_map;
store(sqlite, #{disk := Disk}) ->
    Path = filename:join(Disk, "bank.db"),
    {holt_store_sqlite, #{path => Path, indexes => [[is_overdrawn, balance]]}};
store(postgres, #{name := Table}) ->
    holt_ct_postgres:store(#{table => Table}).

serve(Bank) ->
    ready(Bank),
    start_tellers(Bank).

ready(#{nodes := Nodes}) ->
    Options = #{members => length(Nodes), timeout => 50000},
    [ok = call(Node, holt_entity, await_ready, [Type, Options]) || Node <- Nodes, Type <- ?TYPES].

start_tellers(#{nodes := Nodes, log := Log}) ->
    [_OkOrRecording = holt_ct_log:record(Node, Log) || Node <- Nodes],
    [ok = call(Node, ?A, pause, [false]) || Node <- Nodes].

%% Makes one transfer without a retry, and returns `ok' or the failure.
pay(Node) ->
    try
        call(Node, holt_entity, call, [?A, 1, {pay, 2, 1, stored}])
    catch
        exit:{Failure, {holt_entity, call, _}} -> Failure
    end.

await(Condition) ->
    Paced = fun() ->
        ok = timer:sleep(100),
        Condition()
    end,
    holt_test:wait_until(Paced, holt_deadline:new(?WAIT_MS)).

kills() ->
    list_to_integer(os:getenv("KILLS", "6")).

copy_steps() ->
    case os:getenv("COPY_STEPS") of
        "all" -> ?BEFORE_COMMIT ++ ?AFTER_COMMIT;
        _ -> [verify, open_target]
    end.
