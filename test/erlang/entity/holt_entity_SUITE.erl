%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities on one node, with each store, and their bad input.
-module(holt_entity_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2, badarg/1]).

-define(E, holt_ct_entity).
-define(RETRY, #{retry => true, timeout => 30000}).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [
        {group, map},
        {group, sqlite},
        {group, postgres},
        cast_receipts_of_release_0_3_0_open,
        ids_have_canonical_keys,
        wrong_use_names_the_argument
    ].

groups() ->
    All = [
        state_outlives_the_process,
        idle_entity_is_passivated,
        requests_race_passivation,
        least_recently_used_is_passivated,
        failed_handler_changes_nothing,
        deferred_reply_keeps_the_entity_and_follows_the_save,
        retry_stores_a_change_once,
        callbacks_return_as_in_gen_server,
        alarm_fires_when_passive,
        events_are_emitted
    ],
    Database = [read_leaves_no_row, versions_migrate_and_never_go_back, old_receipts_expire_safely],
    Postgres = [
        format_1_opens,
        casts_of_release_0_4_0_arrive_once,
        undecodable_state_is_kept,
        missing_table_is_named,
        slow_or_stopped_store_is_an_error,
        lost_reply_is_an_unknown_outcome,
        stale_copy_is_fenced
    ],
    [{map, [], All}, {sqlite, [], All ++ Database}, {postgres, [], All ++ Database ++ Postgres}].

init_per_group(postgres, Config) -> [{db, holt_ct_postgres:start()} | Config];
init_per_group(_MapOrSqlite, Config) -> Config.

end_per_group(_Group, Config) ->
    [holt_ct_postgres:stop(Db) || {db, Db} <- Config].

init_per_testcase(_Case, Config) ->
    ok = holt_ct_sqlite:set_up(Config),
    ok = application:set_env(holt, default, false),
    {ok, _} = application:ensure_all_started(holt),
    ok = holt_ct_postgres:fault(none),
    [{ok, _} = holt_ct_postgres:sql(Db, <<"TRUNCATE holt_store">>) || {db, Db} <- Config],
    [{ok, _} = holt_ct_postgres:start_pool(Port) || {db, #{port := Port}} <- Config],
    Config.

end_per_testcase(_Case, _Config) ->
    stop(),
    [unlink(Pid) andalso holt_ct:kill(Pid) || Pid <- [whereis(holt_ct_postgres)], is_pid(Pid)],
    ok = application:stop(holt),
    application:unset_env(holt, telemetry),
    application:unset_env(holt, default).

state_outlives_the_process(Config) ->
    start(Config, #{}),
    Id = {user, #{<<"'; DROP TABLE holt_store; --">> => [1, 2.5]}},
    ?assertEqual(undefined, holt_entity:whereis(?E, Id)),
    ?assertEqual(ok, holt_entity:stop(?E, Id)),
    ?assertEqual(1, call(Id, {add, n})),
    ?assertEqual(Id, call(Id, fun(_, State) -> {reply, holt_entity:id(), State} end)),
    holt_ct:kill(holt_entity:whereis(?E, Id)),
    ?assertEqual(2, call(Id, {add, n})),
    ok = call(Id, fun(_, State) -> {reply, ok, State#{wants_cache => 1, cache => stale}} end),
    ok = holt_entity:stop(?E, Id),
    ?assertEqual(undefined, holt_entity:whereis(?E, Id)),
    ?assertEqual(#{n => 2, wants_cache => 1, cache => fresh}, call(Id, get)),
    ok = holt_entity:delete(?E, Id),
    ?assertEqual(undefined, holt_entity:whereis(?E, Id)),
    ?assertEqual(#{}, call(Id, get)),
    ?assertEqual(ok, holt_entity:delete(?E, unknown)),
    ?assertEqual({init_stopped, no_such_account}, failure(refused, get)).

idle_entity_is_passivated(Config) ->
    start(Config, #{idle_ms => 50}),
    Me = self(),
    ok = call(a, fun(_, State) -> {reply, ok, State#{cache => Me, n => 7}} end),
    ?assertEqual({terminated, {shutdown, idle}}, next()),
    await_equal({0, 0}, fun() -> {holt_registry:count(?E), children()} end),
    ?assertEqual(#{n => 7}, call(a, get)).

requests_race_passivation(Config) ->
    start(Config, #{idle_ms => 1, max_active => 1}),
    Client = fun(Name) ->
        [
            begin
                ok = holt_entity:cast(?E, Id, {add, Name}),
                ?assertEqual(2 * N, call(Id, {add, Name})),
                N rem 10 =:= 0 andalso holt_entity:stop(?E, Id),
                timer:sleep(N rem 3)
            end
         || N <- lists:seq(1, 40), Id <- [a, b]
        ]
    end,
    in_parallel([fun() -> Client(Name) end || Name <- [x, y, z]]),
    [?assertEqual(#{x => 80, y => 80, z => 80}, call(Id, get)) || Id <- [a, b]].

least_recently_used_is_passivated(Config) ->
    start(Config, #{max_active => 3}),
    [call(Id, {add, n}) || Id <- [a, b, c]],
    call(a, get),
    call(d, get),
    await_equal([a, c, d], fun() -> lists:sort([Id || {Id, _} <- holt_names:registered(?E)]) end),
    ?assertEqual(#{n => 1}, call(b, get)).

failed_handler_changes_nothing(Config) ->
    start(Config, #{state_bytes_max => 1000}),
    1 = call(a, {add, n}),
    Grow = fun(_, State) -> {reply, ok, State#{big => <<0:8000>>}} end,
    ?assertMatch({state_too_large, _, 1000}, failure(a, Grow)),
    ?assertMatch({crashed, {boom, [_ | _]}}, failure(a, fun(_, _) -> error(boom) end, ?RETRY)),
    ?assertEqual({bad_return, handle_call, ok}, failure(a, fun(_, _) -> ok end)),
    ?assertMatch({bad_return, handle_call, _}, failure(a, {alarm, soon})),
    ?assertMatch({crashed, {calling_self, _}}, failure(a, fun(_, _) -> call(a, get) end)),
    %% A request behind the one that crashes is handled by the next process.
    Crash = fun(_, _) ->
        wait_until(fun() -> process_info(self(), message_queue_len) =/= {message_queue_len, 0} end),
        exit(boom)
    end,
    Me = self(),
    spawn_link(fun() -> Me ! failure(a, fun(F, S) -> Me ! busy, Crash(F, S) end) end),
    busy = next(),
    ?assertEqual(2, call(a, {add, n})),
    ?assertEqual({crashed, boom}, next()).

deferred_reply_keeps_the_entity_and_follows_the_save(Config) ->
    start(Config, #{idle_ms => 10, max_active => 1, state_bytes_max => 1000}),
    Me = self(),
    Defer = fun(From, State) -> Me ! {self(), From}, {noreply, State} end,
    spawn_link(fun() -> Me ! {answer, call(a, Defer)} end),
    {Pid, From} = next(),
    call(b, get),
    await_equal(undefined, fun() -> holt_entity:whereis(?E, b) end),
    ?assertEqual(Pid, holt_entity:whereis(?E, a)),
    gen_server:reply(From, late),
    ?assertEqual({answer, late}, next()),
    await_equal(undefined, fun() -> holt_entity:whereis(?E, a) end),
    Early = fun(To, _) -> gen_server:reply(To, too_early), {noreply, #{big => <<0:8000>>}} end,
    ?assertMatch({state_too_large, _, _}, failure(a, Early)).

retry_stores_a_change_once(Config) ->
    start(Config, #{}),
    Runs = counters:new(1, []),
    DieOnce = fun(_, State) ->
        counters:add(Runs, 1, 1),
        counters:get(Runs, 1) rem 2 =:= 1 andalso exit(self(), kill),
        ?E:handle_call({add, n}, none, State)
    end,
    ?assertEqual(1, holt_entity:call(?E, a, DieOnce, ?RETRY)),
    ?assertEqual({outcome_unknown, killed}, failure(a, DieOnce)),
    %% The change of a deferred call is stored, and its reply is lost with the process.
    Defer = fun(_, State) ->
        self() ! fun(_) -> exit(self(), kill) end,
        {noreply, State#{n := map_get(n, State) + 1}}
    end,
    ?assertEqual({outcome_unknown, reply_lost}, failure(a, Defer, ?RETRY)),
    ?assertEqual(#{n => 2}, call(a, get)),
    %% Receipts do not pile up.
    stop(),
    start(Config, #{state_bytes_max => 400}),
    [?assertEqual(N, holt_entity:call(?E, b, {add, n}, ?RETRY)) || N <- lists:seq(1, 100)].

callbacks_return_as_in_gen_server(Config) ->
    start(Config, #{}),
    ok = call(a, fun(_, State) -> {reply, ok, State, {continue, next}} end),
    ok = call(a, fun(_, State) -> throw({reply, ok, State, [hibernate, {alarm, cancel}]}) end),
    Pid = holt_entity:whereis(?E, a),
    Pid ! info,
    ok = gen_server:cast(Pid, {add, cast}),
    ?assertEqual(#{next => 1, info => 1, cast => 1}, gen_server:call(Pid, get)),
    Me = self(),
    Stop = fun(_, State) -> {stop, normal, bye, State#{last => 1, cache => Me}} end,
    ?assertEqual(bye, call(a, Stop)),
    ?assertEqual({terminated, {shutdown, normal}}, next()),
    ?assertMatch(#{last := 1}, call(a, get)),
    ok = call(a, fun(_, State) -> {reply, ok, State#{cache => Me}, 1} end),
    ?assertEqual(timeout, next()).

alarm_fires_when_passive(Config) ->
    start(Config, #{poll_ms => 20}),
    ok = call(poisoned, fun(_, _) -> {reply, ok, #{poison => 1}, {alarm, {at, 0}}} end),
    ok = call(cancelled, {alarm, 60000}),
    ok = call(cancelled, {alarm, cancel}),
    ok = call(distant, {alarm, 1 bsl 50}),
    Ids = lists:seq(1, 20),
    SetAndStop = fun(_, State) -> {reply, self(), State, [{alarm, 50}, {continue, stop}]} end,
    Setters = [{Id, call(Id, SetAndStop)} || Id <- Ids],
    [ok = holt_entity:stop(?E, Id) || Id <- [cancelled, distant]],
    IsWoken = fun(Id, Old) -> not lists:member(holt_entity:whereis(?E, Id), [Old, undefined]) end,
    [wait_until(fun() -> IsWoken(Id, Old) end) || {Id, Old} <- Setters],
    call(alarmed, get),
    [await_equal(#{alarm => 1}, fun() -> call(Id, get) end) || Id <- [alarmed | Ids]],
    ?assertEqual([undefined, undefined], [holt_entity:whereis(?E, I) || I <- [cancelled, distant]]),
    #{store := Store} = holt_entity_config:find(?E),
    Due = fun(After) -> holt_entity_store:call(Store, due, [1 bsl 60, After, 1]) end,
    %% Each failure moves the time of the poisoned row.
    await_equal([{ok, poisoned}, {ok, distant}], fun() ->
        {ok, [First]} = Due({-1, <<>>}),
        {ok, [Second]} = Due(First),
        [holt_entity_key:decode(Key) || {_, Key} <- [First, Second]]
    end),
    ?assertMatch({ok, [_]}, Due({1 bsl 50, <<>>})).

events_are_emitted(Config) ->
    Me = self(),
    Handler = fun(Event, Measurements, Metadata) -> Me ! {Event, Measurements, Metadata} end,
    ok = application:set_env(holt, telemetry, {Handler, [[holt, entity]]}),
    start(Config, #{}),
    1 = call(a, {add, n}),
    call(a, get),
    ok = holt_entity:stop(?E, a),
    Span = [receive {[_, _, call, Step], _, #{id := a}} -> Step end || _ <- lists:seq(1, 4)],
    ?assertEqual([start, stop, start, stop], Span),
    ?assertMatch({[_, _, activate], #{duration := _}, #{name := ?E, stored := false}}, next()),
    ?assertMatch({[_, _, save], #{duration := _, bytes := _}, #{id := a}}, next()),
    ?assertMatch({[_, _, passivate], #{count := 1}, #{reason := {shutdown, stop}}}, next()).

read_leaves_no_row(Config) ->
    start(Config, #{}),
    ?assertEqual(#{}, holt_entity:call(?E, a, get, [confirm])),
    ?assertEqual([], rows(Config)).

versions_migrate_and_never_go_back(Config) ->
    start(Config, #{}),
    1 = call(a, {add, n}),
    Old = rows(Config),
    start(Config, #{version => 3}),
    ?assertEqual(#{n => 1, migrated_from => 1}, call(a, get)),
    ?assertEqual(Old, rows(Config)),
    2 = call(a, {add, n}),
    New = rows(Config),
    start(Config, #{version => 2}),
    ?assertEqual({newer_version, 3, 2}, failure(a, {add, n}, ?RETRY)),
    ?assertEqual(New, rows(Config)).

format_1_opens(Config) ->
    insert_fixture(Config, "format_1.sql"),
    start(Config, #{store => store(#{table => format_1}), version => 2, stored_as => <<"cart">>}),
    Id = {cart, <<"é"/utf8>>, 7},
    Expected = #{items => [<<"tea">>, 1.5, 1 bsl 70], alarm => 1},
    wait_until(fun() -> is_pid(holt_entity:whereis(?E, Id)) end),
    await_equal(Expected, fun() -> call(Id, get) end).

%% The payee has applied the first of three casts, and the payer has one to itself.
casts_of_release_0_4_0_arrive_once(Config) ->
    insert_fixture(Config, "casts_0.4.0.sql"),
    start(Config, #{poll_ms => 20}),
    await_equal({ok, #{paid => 3, own => 1}}, fun() -> holt_entity:peek(?E, payer) end),
    Due = <<"SELECT count(*) FROM holt_store WHERE due_ms IS NOT NULL">>,
    await_equal({ok, [[0]]}, fun() -> sql(Config, Due, []) end),
    ?assertEqual(#{first => 1, second => 1, third => 1}, call(payee, get)).

%% Never regenerate a fixture: it stands for the rows that users have.
insert_fixture(Config, Name) ->
    {ok, Dump} = file:read_file(filename:join(proplists:get_value(data_dir, Config), Name)),
    Statements = binary:split(Dump, <<";\n">>, [global, trim_all]),
    [{ok, []} = sql(Config, Statement, []) || Statement <- Statements].

undecodable_state_is_kept(Config) ->
    start(Config, #{}),
    1 = call(a, {add, n}),
    [Row] = rows(Config),
    Damaged = [
        {binary:replace(Row, <<119, 1, $n>>, <<119, 1, $m>>), corrupt},
        {<<>>, corrupt},
        {<<"holt", 3, "later">>, {newer_format, 3}},
        {<<"holt", 1, (erlang:crc32(<<131, 0>>)):32, 131, 0>>, unknown_term}
    ],
    [
        begin
            ok = holt_entity:stop(?E, a),
            Damage = <<"UPDATE holt_store SET data = $1 WHERE lease_until IS NULL">>,
            {ok, _} = sql(Config, Damage, [Data]),
            ?assertEqual({undecodable_state, Why}, failure(a, {add, n})),
            ?assertEqual([Data], rows(Config))
        end
     || {Data, Why} <- Damaged
    ],
    ok = holt_entity:delete(?E, a),
    ?assertEqual([], rows(Config)).

missing_table_is_named(Config) ->
    start(Config, #{store => store(#{table => "public.user"})}),
    ?assertEqual({store_error, {missing_table, <<"public.user">>}}, failure(a, get)),
    [{ok, []} = sql(Config, Sql, []) || Sql <- holt_store_postgres:schema([{table, user}])],
    ?assertEqual(1, call(a, {add, n})).

slow_or_stopped_store_is_an_error(Config) ->
    start(Config, #{}),
    1 = call(a, {add, n}),
    start(Config, #{store_ms => 100}),
    ok = holt_ct_postgres:fault(cut),
    in_parallel([fun() -> {store_error, timeout} = failure(a, get) end || _ <- lists:seq(1, 100)]),
    start(Config, #{}),
    ok = holt_ct_postgres:fault(none),
    #{n := 1} = call(a, get),
    ok = holt_ct_postgres:crash(db(Config)),
    ?assertMatch({outcome_unknown, {store_error, _}}, failure(a, {add, n}, 5000)),
    ?assertMatch({store_error, _}, failure(a, get, 5000)),
    ok = holt_ct_postgres:recover(db(Config)),
    ?assertEqual(2, holt_entity:call(?E, a, {add, n}, ?RETRY)).

lost_reply_is_an_unknown_outcome(Config) ->
    start(Config, #{}),
    ok = holt_ct_postgres:fault({lose_reply, 1}),
    ?assertEqual({outcome_unknown, {store_error, closed}}, failure(a, {add, n})),
    ?assertEqual(#{n => 1}, call(a, get)),
    ok = holt_ct_postgres:fault({lose_reply, 2}),
    [?assertEqual(N, holt_entity:call(?E, a, {add, n}, ?RETRY)) || N <- lists:seq(2, 20)].

%% The second half shows that the first fails without the token check.
stale_copy_is_fenced(Config) ->
    start(Config, #{}),
    TakeOver = fun(Id, Value) -> holt_ct_postgres:take_over(?E, Id, Value, none) end,
    #{} = call(a, get),
    TakeOver(a, #{n => 10}),
    ?assertEqual(fenced, failure(a, {add, n})),
    ?assertEqual(11, call(a, {add, n})),
    TakeOver(a, #{n => 20}),
    ?assertEqual(#{n => 11}, call(a, get)),
    ?assertEqual(fenced, failure(a, get, #{confirm => true})),
    ?assertEqual(21, call(a, {add, n})),
    TakeOver(a, #{n => 30}),
    ?assertEqual(31, holt_entity:call(?E, a, {add, n}, ?RETRY)),
    {ok, []} = sql(Config, <<"DELETE FROM holt_store">>, []),
    TakeOver(a, #{n => 40}),
    ?assertEqual(41, holt_entity:call(?E, a, {add, n}, ?RETRY)),
    ok = holt_ct_postgres:fault(no_token_check),
    TakeOver(a, #{n => 50}),
    ?assertEqual(42, holt_entity:call(?E, a, {add, n}, ?RETRY)).

old_receipts_expire_safely(Config) ->
    start(Config, #{}),
    Until = holt_deadline:new(30000),
    Request = {holt_entity, {call, {add, n}}, {1000, make_ref()}, false, 30000, Until, [], none},
    call(a, get),
    Pid = holt_entity:whereis(?E, a),
    ?assertEqual({ok, 1, Pid}, gen_server:call(Pid, Request)),
    2 = call(a, {add, n}),
    ?assertMatch({ok, #{receipts := R}} when R =:= #{}, holt_entity_row:decode(hd(rows(Config)))),
    ?assertEqual({error, {outcome_unknown, clock_skew}}, gen_server:call(Pid, Request)).

%% That release has stored a receipt for each stored cast that a later one sent to it.
cast_receipts_of_release_0_3_0_open(_Config) ->
    Receipts = maps:from_keys([{cast, {<<"stream">>, Number}} || Number <- [1, 2]], {reply, ok}),
    Body = term_to_binary({1, #{n => 2}, none, Receipts, 0}),
    {ok, Row} = holt_entity_row:decode(<<"holt", 1, (erlang:crc32(Body)):32, Body/binary>>),
    ?assertEqual(#{n => 2}, map_get(state, Row)),
    ?assertEqual({ok, 2}, holt_entity_inbox:admit(<<"stream">>, none, 1, map_get(inbox, Row))).

ids_have_canonical_keys(_Config) ->
    ?assertEqual(<<104, 2, 119, 4, "user", 97, 7>>, holt_entity_key:encode({user, 7})),
    ?assertEqual(<<108, 1:32, 97, $a, 106>>, holt_entity_key:encode("a")),
    Map = <<116, 2:32, 97, 1, 106, 119, 1, $a, 106>>,
    ?assertEqual(Map, holt_entity_key:encode(#{a => [], 1 => []})),
    Large = maps:from_keys(lists:seq(1, 40), <<1:3>>),
    [
        ?assertEqual({ok, Id}, holt_entity_key:decode(holt_entity_key:encode(Id)))
     || Id <- [-1, 1 bsl 80, 1.0, [a | b], Large, erlang:make_tuple(300, 0)]
    ].

wrong_use_names_the_argument(Config) ->
    Says = fun(Position, Start, Fun) ->
        [{At, Text}] = badarg(Fun),
        ?assertEqual({Position, Start}, {At, lists:sublist(Text, length(Start))})
    end,
    Starts = fun(Start, Options) ->
        Says(2, Start, fun() -> holt_entity:start_link(?E, Options) end)
    end,
    Says(1, "no entity type named", fun() -> holt_entity:call(no_such, a, get) end),
    Says(1, "not a module that implements", fun() -> holt_entity:start_link(lists, #{}) end),
    Starts("there is no option idle", #{idle => 1}),
    Starts("the option idle_ms must be", #{idle_ms => 0}),
    Starts("the option distribution must be", #{distribution => 1}),
    Starts("the option store must be", #{store => lists}),
    Starts("the option query must be", #{store => holt_store_postgres}),
    Starts("the option table must be", #{store => store(#{table => <<"a\"; DROP TABLE b">>})}),
    start(Config, #{}),
    Says(2, "not an id", fun() -> call({self()}, get) end),
    Says(2, "not an id", fun() -> call(fun erlang:node/0, get) end),
    Says(2, "not an id", fun() -> holt_entity:cast(?E, make_ref(), get) end),
    Says(2, "the id takes at least 3005 bytes", fun() -> call(<<0:24000>>, get) end),
    Says(4, "the option retry must be", fun() -> holt_entity:call(?E, a, get, #{retry => 3}) end),
    Says(4, "the option timeout must be", fun() -> holt_entity:call(?E, a, get, -1) end),
    Says(general, "the caller is not an entity", fun holt_entity:id/0),
    stop(),
    Says(1, "no entity type named", fun() -> call(a, get) end).

%%--------------------------------------------------------------------

start(Config, Options) ->
    stop(),
    Store = holt_ct_sqlite:over(maps:from_list([{store, store(#{})} || {db, _} <- Config])),
    {ok, Pid} = holt_entity:start_link(?E, maps:merge(Store#{settle_ms => 1}, Options)),
    unlink(Pid).

stop() ->
    [gen_server:stop(Pid) || Pid <- [whereis('holt.holt_ct_entity.entities')], is_pid(Pid)].

store(Options) -> holt_ct_postgres:store(Options).
db(Config) -> proplists:get_value(db, Config).
sql(Config, Sql, Parameters) -> holt_ct_postgres:sql(db(Config), Sql, Parameters).
children() -> map_get(specs, holt_supervisor:count_children(holt_names:supervisor(?E))).
call(Id, Request) -> holt_entity:call(?E, Id, Request, 30000).

rows(Config) ->
    lists:append(rows(holt_ct_sqlite:path(), Config)).

rows(none, Config) ->
    {ok, Rows} = sql(Config, <<"SELECT data FROM holt_store WHERE lease_until IS NULL">>, []),
    Rows;
rows(Path, _Config) ->
    holt_ct_sqlite:sql(Path, "SELECT data FROM holt_store").

failure(Id, Request) -> failure(Id, Request, 30000).
failure(Id, Request, Options) ->
    try holt_entity:call(?E, Id, Request, Options) of
        Reply -> error({no_failure, Reply})
    catch
        exit:{Why, {holt_entity, call, [?E, Id, Request, Options]}} -> Why
    end.

next() ->
    receive
        Message -> Message
    after 30000 -> error(no_message)
    end.

in_parallel(Funs) ->
    Monitors = [element(2, spawn_monitor(Fun)) || Fun <- Funs],
    [receive {'DOWN', Ref, _, _, Reason} -> ?assertEqual(normal, Reason) end || Ref <- Monitors].
