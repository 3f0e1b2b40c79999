%% SPDX-License-Identifier: Apache-2.0
%% @doc Each problem has a line at its beginning and its end, an entry in the status, a gauge and an
%% alert.
-module(holt_problems_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/2, call/4]).
-import(holt_entity_hosts_SUITE, [type/1, add/2]).
-import(holt_ct_log, [lines/2]).

-define(E, holt_ct_entity).
-define(WAIT_MS, 60000).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [outage_has_two_lines, hung_handler_and_its_casts, backlog_of_alarms, hung_children] ++
        holt_ct:extended([
            writes_that_fail_beside_good_checks,
            late_work_is_part_of_an_outage,
            rejected_row_keeps_its_line,
            outage_outlasts_a_long_poll,
            wrong_database,
            crowd_of_hung_handlers,
            cast_that_always_hangs_can_be_discarded,
            busy_entities_have_no_problem,
            failing_work_stays_late,
            overload,
            crash_loops,
            restart_that_hangs,
            crowd_of_hung_children_at_the_default_times,
            leased_start_fails_hangs_and_is_ignored,
            clock_is_set_while_idle,
            no_quorum,
            netsplit,
            activations_crash,
            deploy_raises_no_alert
        ]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

init_per_testcase(_Case, Config) ->
    ok = holt_ct_load:reset(proplists:get_value(db, Config)),
    Config.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

%%--------------------------------------------------------------------
%% Stores

outage_has_two_lines(Config) ->
    [A] = start(1, with_database(Config, holt_store)),
    ?assertEqual([1], add(A, lists:seq(1, 30))),
    alerts([], [A], Config),
    ok = call(A, holt_ct_postgres, read_only, [true]),
    [fail_to_save(A, Id) || Id <- lists:seq(1, 30)],
    [Problem] = await_problems([store_down], A),
    ?assertMatch(#{subject := {postgres, <<"holt_store">>}, node := A}, Problem),
    ?assertEqual({[0, 0], ok}, {gauges(store_up, A), call(A, holt_cluster, readiness, [])}),
    Overview = call(A, fun() -> holt_overview_text:format(holt_cluster:status()) end),
    ?assertNotEqual(nomatch, string:prefix(Overview, "PROBLEM store_down on ")),
    alerts(['HoltStoreDown'], [A], Config),

    ok = call(A, holt_ct_postgres, read_only, [false]),
    await_problems([], A),
    ?assertEqual([1, 1], gauges(store_up, A)),
    [Began, Ended] = lines(A, "store"),
    assert_text("cannot use its store.*read-only", Began),
    assert_text("no longer fails, after \\d+ m?s; failed calls from this node: 30$", Ended).

fail_to_save(Node, Id) ->
    ?assertExit(_, call(Node, holt_entity, call, [?E, Id, {add, n}, ?WAIT_MS])).

late_work_is_part_of_an_outage(Config) ->
    Type = type(#{store => holt_ct_postgres:store(#{}), warn_after_ms => 1000}),
    [A] = start(1, [holt_store_check_SUITE:pool(Config), Type]),
    ?assertEqual([1], add(A, [1])),
    ok = call(A, holt_ct_postgres, read_only, [true]),
    ok = call(A, holt_entity, cast, [?E, 1, {add, n}]),
    await(fun() -> gauges(entity_cast_age_ms, A) > [6000] end),
    await_problems([store_down], A),
    ok = call(A, holt_ct_postgres, read_only, [false]),
    await(fun() -> call(A, holt_entity, peek, [?E, 1]) =:= {ok, #{n => 2}} end),
    await_problems([], A),
    ?assertEqual([], lines(A, " late")).

writes_that_fail_beside_good_checks(Config) ->
    [A] = start(1, with_database(Config, holt_store)),
    refuse_writes("disk_full", Config, fun() ->
        fail_to_save(A, 1),
        [#{message := Message}] = await_problems([store_down], A),
        assert_text("disk_full", Message)
    end),
    ?assertEqual([1], add(A, [2])),
    await_problems([], A).

rejected_row_keeps_its_line(Config) ->
    [A] = start(1, with_database(Config, holt_store)),
    OneRow = ["NEW.key = decode('", binary:encode_hex(holt_entity_key:encode(7)), "', 'hex')"],
    refuse_writes("check_violation", OneRow, Config, fun() -> fail_to_save(A, 7) end),
    await(fun() -> lines(A, "holt_ct_entity 7 stops and keeps") =/= [] end),
    ?assertEqual([1, 1], gauges(store_up, A)).

outage_outlasts_a_long_poll(Config) ->
    [A] = start(1, [holt_store_check_SUITE:pool(Config), type(#{})]),
    refuse_writes("disk_full", Config, fun() ->
        start_leased(A, #{poll_ms => 16000, lease_ms => 60000}),
        await_problems([store_down], A)
    end),
    await_problems([], A),
    Leases = "SELECT 1 FROM holt_store WHERE lease_until > now() AND kind = '$singleton'",
    ?assertMatch([_], holt_store_check_SUITE:sql(Config, Leases)).

start_leased(Node, Options) ->
    Child = #{id => leased, start => {?MODULE, start_as_set, []}},
    Store = holt_ct_postgres:store(#{}),
    Spec = holt_singleton:child_spec(Options#{child => Child, store => Store}),
    {ok, _} = call(Node, supervisor, start_child, [kernel_safe_sup, Spec]).

refuse_writes(Error, Config, Fun) ->
    refuse_writes(Error, "NEW.kind NOT LIKE '$holt%'", Config, Fun).

refuse_writes(Error, Condition, Config, Fun) ->
    Sql = fun(Text) -> holt_store_check_SUITE:sql(Config, Text) end,
    Body = ["'BEGIN RAISE ", Error, "; END'"],
    Sql(["CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS ", Body]),
    Sql([
        "CREATE TRIGGER refuse BEFORE INSERT ON holt_store FOR EACH ROW",
        [" WHEN (", Condition, ") EXECUTE FUNCTION refuse()"]
    ]),
    try
        Fun()
    after
        Sql("DROP TRIGGER refuse ON holt_store"),
        Sql("DROP FUNCTION refuse")
    end.

wrong_database(Config) ->
    [holt_store_check_SUITE:sql(Config, Sql) || Sql <- holt_store_postgres:schema(#{table => old})],
    #{nodes := [A], cluster := Cluster} =
        holt_entity_hosts_SUITE:cluster(1, with_database(Config, holt_store)),
    ?assertEqual([1], add(A, [1])),
    New = holt_test:add_node(Cluster, #{children => with_database(Config, old)}),
    [#{node := New, message := Message}] = await_problems([store_check_failed], A),
    assert_text("another database or table than " ++ atom_to_list(A), Message),
    await(fun() -> gauges(store_up, New) =:= [0, 0] end),
    alerts(['HoltStoreCheckFailed'], [A, New], Config).

%%--------------------------------------------------------------------
%% Entities

hung_handler_and_its_casts(Config) ->
    [A] = start(1, [type(#{warn_after_ms => 500})]),
    ok = store_cast(A, first, fun ?MODULE:hang/1),
    await(fun() -> gauges(entity_handler_age_ms, A) >= [500] end),
    [ok = store_cast(A, Id, {add, n}) || Id <- lists:seq(1, 5)],
    [Hung, Late] = await_problems([handler_hung, casts_late], A),
    ?assertMatch({#{subject := {?E, ledger}}, #{subject := ?E}}, {Hung, Late}),
    await(fun() -> gauges(entity_cast_age_ms, A) >= [4000] end),
    %% The receiver's row has no state, and is due by now.
    ?assertEqual([0], gauges(entity_alarm_lateness_ms, A)),
    Facts = call(A, holt_entity_facts, local, [{?E, ledger}, 1]),
    ?assertMatch(#{handles := {handle_cast, [_], [{?E, first}]}, stored := 6}, Facts),
    alerts(['HoltHandlerHung', 'HoltCastsLate'], [A], Config),

    ok = call(A, persistent_term, put, [?MODULE, repaired]),
    kill(A, ledger),
    await_problems([], A),
    ?assertEqual(#{n => 5}, call(A, holt_entity, call, [?E, ledger, get])),
    ?assertEqual([0, 0], gauges(entity_handler_age_ms, A) ++ gauges(entity_cast_age_ms, A)),
    [Began | Later] = lines(A, "holt: entity holt_ct_entity ledger "),
    [Ended, Killed] = lists:sort(Later),
    assert_text("ledger was killed", Killed),
    assert_text("holt_ct_entity ledger has been in one callback.*SUITE:hang/1", Began),
    assert_text("ledger is no longer in that callback, after \\d+ s", Ended).

hang(State) ->
    case persistent_term:get(?MODULE, broken) of
        broken ->
            receive
                go -> {noreply, State}
            end;
        repaired ->
            {noreply, State}
    end.

store_cast(Node, Sender, Cast) ->
    Send = fun(_From, _State) ->
        {reply, holt_entity:cast(?E, ledger, Cast), #{sent => make_ref()}}
    end,
    call(Node, holt_entity, call, [?E, Sender, Send]).

kill(Node, Id) ->
    call(Node, fun() -> exit(holt_entity:whereis(?E, Id), kill) end).

%% They are more than the slots of holt_entity_running.
crowd_of_hung_handlers(_Config) ->
    [A] = start(1, [type(#{warn_after_ms => 500})]),
    Ids = lists:seq(1, 200),
    [ok = call(A, holt_entity, cast, [?E, Id, fun ?MODULE:hang/1]) || Id <- Ids],
    await_problems(lists:duplicate(10, handler_hung) ++ [casts_late], A),
    await(fun() -> length(call(A, holt_entity_running, all, [])) =:= 200 end),
    call(A, fun() -> [holt_entity:whereis(?E, Id) ! go || Id <- Ids] end),
    await_problems([], A),
    ?assertEqual(10, length(lines(A, "holt: entity "))),
    [?assertEqual(0, call(A, ets, info, [T, size])) || T <- [holt_entity_running, holt_oldest]].

cast_that_always_hangs_can_be_discarded(_Config) ->
    [A] = start(1, [type(#{warn_after_ms => 6000})]),
    [1] = add(A, [ledger]),
    ok = store_cast(A, order, fun ?MODULE:hang/1),
    ok = store_cast(A, order, {add, n}),
    await_problems([handler_hung, casts_late], A),
    kill(A, ledger),
    await(fun() -> call(A, holt_entity, stuck, [?E]) =/= [] end),
    await(fun() -> gauges(entity_handler_age_ms, A) > [0] end),
    [#{ref := Ref}] = call(A, holt_entity, stuck, [?E]),
    ok = call(A, holt_entity, discard_cast, [?E, Ref]),
    kill(A, ledger),
    await_problems([], A),
    ?assertEqual([], call(A, holt_entity, stuck, [?E])),
    ?assertEqual(#{n => 2}, call(A, holt_entity, call, [?E, ledger, get])).

%% Each sweep finds them in a callback.
busy_entities_have_no_problem(_Config) ->
    [A] = start(1, [type(#{warn_after_ms => 4000})]),
    Work = fun(Id) -> [ok = holt_entity:call(?E, Id, {sleep, 20}) || _ <- lists:seq(1, 350)] end,
    _ = call(A, holt_parallel, map, [Work, lists:seq(1, 50), ?WAIT_MS]),
    ?assertEqual({[], []}, {lines(A, "callback"), call(A, holt_entity_running, all, [])}).

backlog_of_alarms(Config) ->
    [A] = start(1, [type(#{concurrency => 1, poll_ms => 50})]),
    ok = call(A, holt_entity, cast, [?E, slow, fun ?MODULE:hang/1]),
    await(fun() -> call(A, holt_entity_running, all, []) =/= [] end),
    At = os:system_time(millisecond) - 60000,
    [ok = call(A, holt_entity, call, [?E, Id, {alarm, {at, At + Id}}]) || Id <- lists:seq(0, 19)],
    [#{since := At, message := Message}] = await_problems([alarms_late], A),
    assert_text("for holt_ct_entity 0, has waited.*turn on this node: 20.*slow, is at", Message),
    ?assertEqual([20], gauges(entity_alarms_overdue, A)),
    ?assert(gauges(entity_alarm_lateness_ms, A) >= [60000]),
    alerts(['HoltAlarmsLate'], [A], Config),
    call(A, fun() -> holt_entity:whereis(?E, slow) ! go end),
    await_problems([], A),
    ?assertEqual([0, 0], gauges(entity_alarms_overdue, A) ++ gauges(entity_alarm_lateness_ms, A)).

%% Each failure stops the entity, and gives its row a new due time.
failing_work_stays_late(_Config) ->
    [A] = start(1, [type(#{warn_after_ms => 3000, poll_ms => 50})]),
    ok = call(A, holt_entity, call, [?E, 1, {set, poison, true}]),
    ok = call(A, holt_entity, call, [?E, 1, {alarm, 0}]),
    ok = store_cast(A, ledger, unknown),
    Problems = await_problems([alarms_late, casts_late], A),
    [assert_text("listed as stuck: 1", Message) || #{message := Message} <- Problems],
    Stuck = call(A, holt_entity, stuck, [?E]),
    [ok = call(A, holt_entity, discard_cast, [?E, Ref]) || #{ref := Ref} <- Stuck],
    await_problems([], A),
    ?assertEqual(4, length(lines(A, " late"))).

overload(Config) ->
    [A] = start(1, [type(#{store_queue_max => 2})]),
    Sleep = fun(_) -> catch holt_entity:call(?E, hot, {sleep, 20}) end,
    _ = call(A, holt_parallel, map, [Sleep, lists:seq(1, 100), ?WAIT_MS]),
    await_problems([overloaded], A),
    alerts(['HoltOverloaded'], [A], Config),
    await_problems([], A),
    ?assertMatch([_, _], lines(A, "overload")).

%%--------------------------------------------------------------------
%% Children and nodes

%% The slow one runs nearly all the time, and is never quarantined.
crash_loops(Config) ->
    Child = fun(Id, Ms) -> #{id => Id, start => {?MODULE, start_crashing, [Ms]}} end,
    Store = holt_ct_postgres:store(#{}),
    [A] = start(1, [
        holt_store_check_SUITE:pool(Config),
        type(#{}),
        holt_supervisor:child_spec(#{name => quick, children => [Child(N, 0) || N <- [1, 2, 3]]}),
        holt_supervisor:child_spec(#{name => slow, children => [Child(1, 2500)]}),
        holt_supervisor:child_spec(#{name => listed, children => {?MODULE, list, []}}),
        holt_singleton:child_spec(#{child => Child(plain, 0)}),
        holt_singleton:child_spec(#{child => Child(leased, 0), store => Store})
    ]),
    [_ | Problems] = await_problems([list_failed | lists:duplicate(4, children_down)], A),
    ?assertEqual([leased, plain, quick, slow], lists:sort([S || #{subject := S} <- Problems])),
    [assert_text("cannot start \\(broken\\)", Message) || #{message := Message} <- Problems],
    await(fun() -> lists:sum(gauges(children_down, A)) =:= 5 end),
    alerts(['HoltChildrenDown', 'HoltListFailed'], [A], Config),
    ok = call(A, persistent_term, put, [?MODULE, repaired]),
    await_problems([], A),
    ?assertEqual([0], lists:usort(gauges(children_down, A))),
    ?assertEqual(4, length(lines(A, "no longer down"))).

list() ->
    repaired = persistent_term:get(?MODULE),
    [].

start_crashing(Ms) ->
    case persistent_term:get(?MODULE, broken) of
        broken -> {ok, spawn_link(fun() -> timer:sleep(Ms), exit({broken, secret}) end)};
        repaired -> gen_event:start_link()
    end.

%% The children that are well begin first, so they have had the time to be listed too.
hung_children(Config) ->
    Child = fun(Id) -> #{id => Id, start => {holt_ct_stuck, start_link, [Id]}} end,
    Singletons = [
        holt_singleton:child_spec(#{child => Child(plain)}),
        holt_singleton:child_spec(#{child => Child(leased), store => holt_ct_postgres:store(#{})})
    ],
    Sup = holt_supervisor:child_spec(#{name => sup}),
    [A, B] = Nodes = start(2, [holt_store_check_SUITE:pool(Config), type(#{}), Sup | Singletons]),
    [ok = call(Node, holt_ct_stuck, hurry_watcher, []) || Node <- Nodes],
    Start = fun(Id) ->
        {ok, Pid} = call(A, holt_supervisor, start_child, [sup, Child(Id)]),
        {Id, Pid}
    end,
    Await = fun(Id) ->
        {ok, Pid} = call(A, holt_singleton, await, [Id, ?WAIT_MS]),
        {Id, Pid}
    end,
    Well = lists:map(Start, [same_casts, many_calls, loop, unasked, suspended]),
    Supervised = lists:map(Start, [called, casts, retries, flooded]),
    Stuck = Supervised ++ lists:map(Await, [plain, leased]),
    [ok = call(node(Pid), holt_ct_stuck, occupy, [Id, Pid]) || {Id, Pid} <- Well ++ Stuck],

    Problems = await_problems(lists:duplicate(6, child_hung), A),
    ?assertEqual(
        [leased, plain, {sup, called}, {sup, casts}, {sup, flooded}, {sup, retries}],
        lists:sort([Subject || #{subject := Subject} <- Problems])
    ),
    [assert_text("in one callback for .*\n(?s).*holt_ct_stuck:", M) || #{message := M} <- Problems],
    ?assertEqual(6, lists:sum(gauges(children_hung, A) ++ gauges(children_hung, B))),
    alerts(['HoltChildHung'], Nodes, Config),
    [
        ?assertMatch(#{state := running, hung := #{function := {holt_ct_stuck, hang, 0}}}, Why)
     || Node <- Nodes,
        Of <- [[sup, called], [sup, casts], [plain, plain], [leased, leased]],
        Why <- [call(Node, holt_supervisor, explain, Of)]
    ],
    [?assertNot(is_map_key(hung, call(B, holt_supervisor, explain, [sup, Id]))) || {Id, _} <- Well],
    {_, Loop} = lists:keyfind(loop, 1, Well),
    ?assertMatch({_, [{'$gen_cast', _}]}, call(node(Loop), erlang, process_info, [Loop, messages])),

    [go = call(A, erlang, send, [Pid, go]) || {_, Pid} <- Stuck],
    await_problems([], A),
    ?assertNot(is_map_key(hung, call(A, holt_singleton, explain, [leased]))),
    [Began, Ended] = lines(A, "its child called ") ++ lines(B, "its child called "),
    assert_text("supervisor sup: its child called has kept requests waiting.*mailbox: 1;", Began),
    assert_text("is no longer in that callback, after", Ended),
    [ok = call(A, holt_supervisor, terminate_child, [sup, Id]) || {Id, _} <- Well].

crowd_of_hung_children_at_the_default_times(_Config) ->
    [A] = start(1, [type(#{}), holt_supervisor:child_spec(#{name => sup})]),
    Hang = fun(Id) ->
        Child = #{id => Id, start => {holt_ct_stuck, start_link, [called]}},
        {ok, Pid} = call(A, holt_supervisor, start_child, [sup, Child]),
        ok = call(A, holt_ct_stuck, occupy, [called, Pid])
    end,
    Began = os:system_time(millisecond),
    lists:foreach(Hang, lists:seq(1, 15)),
    await(fun() -> lists:sum(gauges(children_hung, A)) > 0 end),
    ?assert(os:system_time(millisecond) - Began >= 20000),
    await(fun() -> lists:sum(gauges(children_hung, A)) =:= 15 end),
    await_problems(lists:duplicate(10, child_hung), A),
    ?assertEqual(5, length(lines(A, "has kept requests waiting"))).

restart_that_hangs(_Config) ->
    [A] = start(1, [type(#{}), holt_supervisor:child_spec(#{name => sup})]),
    Child = #{id => 1, start => {?MODULE, start_as_set, []}},
    {ok, Pid} = call(A, holt_supervisor, start_child, [sup, Child]),
    Shows = fun(Cause) ->
        [#{message := Message}] = await_problems([children_down], A),
        string:find(Message, Cause) =/= nomatch
    end,
    ok = call(A, persistent_term, put, [?MODULE, fails]),
    true = call(A, erlang, exit, [Pid, kill]),
    await(fun() -> Shows("(provider_down)") end),
    ok = call(A, persistent_term, put, [?MODULE, hangs]),
    await(fun() -> Shows("(start_hangs)") end),
    ?assertEqual(1, lists:sum(gauges(children_down, A))),
    ok = call(A, persistent_term, put, [?MODULE, works]),
    await_problems([], A),
    ?assertMatch([_], lines(A, "has not returned")).

leased_start_fails_hangs_and_is_ignored(Config) ->
    [A] = start(1, [holt_store_check_SUITE:pool(Config), type(#{})]),
    Crashes = fun() -> holt_crashes:list(call(A, holt_conditions, all, [])) end,
    ok = call(A, persistent_term, put, [?MODULE, hangs]),
    start_leased(A, #{poll_ms => 100}),
    await_problems([children_down], A),
    ?assertMatch([{_, {down, 0, start_hangs}}], Crashes()),
    ok = call(A, persistent_term, put, [?MODULE, fails]),
    await(fun() -> [Kind || {_, {_, _, Kind}} <- Crashes()] =:= [provider_down] end),
    ok = call(A, persistent_term, put, [?MODULE, ignores]),
    await_problems([], A).

start_as_set() ->
    await(fun() -> persistent_term:get(?MODULE, works) =/= hangs end),
    case persistent_term:get(?MODULE, works) of
        fails -> {error, provider_down};
        ignores -> ignore;
        works -> gen_event:start_link()
    end.

clock_is_set_while_idle(Config) ->
    [A, B] = start(2, [type(#{})]),
    await(fun() -> [abs(Ms) < 500 || Ms <- gauges(clock_offset_ms, A)] =:= [true] end),
    ok = call(B, application, set_env, [holt, clock_offset_ms, 30500]),
    await_problems([clock_offset, clock_offset], A),
    ?assertMatch({[_], [_]}, {lines(A, "30 s ahead of"), lines(B, "30 s behind")}),
    alerts(['HoltClockOffset'], [A, B], Config),
    ok = call(B, application, set_env, [holt, clock_offset_ms, 0]),
    await_problems([], A).

no_quorum(Config) ->
    Options = #{distribution => {static_quorum, 2}},
    Spec = fun(Name) -> holt_supervisor:child_spec(Options#{name => Name}) end,
    #{nodes := [A]} = Cluster = holt_test:start_cluster(1, #{children => [Spec(one), Spec(two)]}),
    [#{message := Message}] = await_problems([no_quorum], A),
    assert_text("runs nothing of one, two; .*evict", Message),
    alerts(['HoltNoQuorum'], [A], Config),
    _ = holt_test:add_node(Cluster),
    await_problems([], A).

%%--------------------------------------------------------------------
%% Alerts without a problem

netsplit(Config) ->
    [A, B, C] = Nodes = start(3, [type(#{})]),
    Await = fun(Lost) -> await(fun() -> [gauges(node_lost, N) || N <- Nodes] =:= Lost end) end,
    ok = holt_test:partition([A], [B, C]),
    Await([[1, 1], [1], [1]]),
    alerts_since(['HoltNetsplit'], #{}, Nodes, Config),
    ok = holt_test:heal(),
    Await([[], [], []]),
    alerts([], Nodes, Config),
    ok = holt_test:partition([A], [B]),
    Await([[1], [1], []]),
    alerts_since(['HoltNetsplit'], #{}, Nodes, Config).

activations_crash(Config) ->
    [A] = start(1, [type(#{})]),
    Check = fun(Expected, Failing, Healthy) ->
        Earlier = holt_ct_alerts:scrape([A]),
        ?assertExit(_, call(A, holt_entity, call, [?E, Failing, get, ?WAIT_MS])),
        await(fun() -> call(A, holt_entity, whereis, [?E, Failing]) =:= undefined end),
        _ = add(A, Healthy),
        alerts_since(Expected, Earlier, [A], Config)
    end,
    Check(['HoltActivationsCrash'], {crashes, in_init}, []),
    Check(['HoltActivationsCrash'], {crashes, in_continue}, []),
    Check([], {crashes, in_init}, lists:seq(1, 10)),
    Check([], refused, []).

%% The deploy migrates the states, and its second stop ends in a kill.
deploy_raises_no_alert(Config) ->
    #{nodes := [A, B], cluster := Cluster} = holt_entity_hosts_SUITE:cluster(2, [type(#{})]),
    Ids = lists:seq(1, 30),
    Replace = fun(Old, Staying, Stop) ->
        New = holt_test:add_node(Cluster, #{children => [type(#{version => 2})]}),
        Nodes = [Old, Staying, New],
        [await(fun() -> call(N, holt_ct_types, are_able, [?E, Nodes]) end) || N <- Nodes],
        [_] = add(Staying, Ids),
        Earlier = holt_ct_alerts:scrape(Nodes),
        ok = holt_test:Stop(Old),
        await(fun() -> call(New, holt_ct_types, are_able, [?E, [Staying, New]]) end),
        [_] = add(New, Ids),
        alerts_since([], Earlier, [Staying, New], Config),
        New
    end,
    Last = Replace(B, Replace(A, B, shutdown), kill),
    ?assertMatch([1 | _], gauges(node_lost, Last)).

%%--------------------------------------------------------------------

start(Size, Children) ->
    #{nodes := Nodes} = holt_entity_hosts_SUITE:cluster(Size, Children),
    lists:foreach(fun holt_ct_log:record/1, Nodes),
    Nodes.

%% A type and a leased singleton
with_database(Config, Table) ->
    holt_store_check_SUITE:children(Config, Table, #{}).

await(Condition) ->
    holt_ct:wait_until(Condition, ?WAIT_MS).

await_problems(Kinds, Node) ->
    Problems = fun() -> map_get(problems, call(Node, holt_cluster, status, [])) end,
    await(fun() -> [Kind || #{kind := Kind} <- Problems()] =:= Kinds orelse Problems() end),
    Problems().

gauges(Metric, Node) ->
    [N || #{name := Name, value := N} <- call(Node, holt_metrics, collect, []), Name =:= Metric].

alerts(Expected, Nodes, Config) ->
    ?assertEqual(ok, holt_ct_alerts:check(Expected, Nodes, Config)).

alerts_since(Expected, Earlier, Nodes, Config) ->
    ?assertEqual(ok, holt_ct_alerts:check_since(Expected, Earlier, Nodes, Config)).

assert_text(Pattern, Text) ->
    ?assertMatch({{match, _}, _}, {re:run(Text, Pattern), Text}).
