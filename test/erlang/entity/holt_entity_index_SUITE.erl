%% SPDX-License-Identifier: Apache-2.0
%% @doc How the PostgreSQL store keeps the fields of entities, and how `reindex' repairs them.
-module(holt_entity_index_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_lots, [start/1, call/2, put_all/1, listed/1, found/1, sql/2, migrate/2]).
-import(holt_ct_writer, [spawn_call/1, results/1]).

-define(LOT, holt_ct_lot).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        types_share_a_statement_with_fields,
        columns_are_readable_in_sql,
        unchanged_fields_write_no_index_entry,
        page_is_one_scan_of_the_index,
        long_list_with_another_test_is_one_constant,
        fold_reads_each_row_once,
        blank_row_has_no_fields,
        unusable_states_are_left_out_and_reported,
        reindex_fills_and_repairs_the_fields,
        reindex_runs_the_callbacks_apart,
        reindex_yields_to_saves_and_deletes,
        refused_row_harms_no_other
    ] ++
        holt_ct:extended([
            old_table_fails_only_the_index,
            index_changes_only_the_cost_of_a_page,
            page_reads_few_rows_of_each_value,
            too_many_matches_are_not_sorted,
            other_indexes_make_no_page_wrong_or_slow,
            count_judges_each_row_once,
            blank_rows_are_left_out,
            upgrade_rewrites_nothing,
            longest_fields_fit_into_an_index,
            order_ignores_the_collation,
            reindex_reports_a_locked_row
        ]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(holt_ct_writer:db(Config)).

init_per_testcase(_Case, Config) -> holt_ct_lots:set_up(Config).
end_per_testcase(_Case, _Config) -> holt_ct_lots:tear_down().

upgrade_rewrites_nothing(Config) ->
    recreate(Config, #{}),
    start(#{index => false}),
    ok = call(a, {put, #{price => 1}}),
    File = "SELECT pg_relation_filenode('holt_store')::bigint",
    Before = sql(Config, File),
    migrate(Config, holt_store_postgres:schema(#{from => 1, version => 2})),
    ?assertEqual({Before, ok}, {sql(Config, File), call(a, bid)}),
    ?assertEqual([{a, #{price => 2}}], listed(#{states => true})),
    Columns = [
        "SELECT attname::text, atttypid::bigint FROM pg_attribute",
        " WHERE attrelid = 'holt_store'::regclass ORDER BY attnum"
    ],
    Upgraded = sql(Config, Columns),
    recreate(Config, #{version => 2}),
    ?assertEqual(Upgraded, sql(Config, Columns)).

old_table_fails_only_the_index(Config) ->
    recreate(Config, #{}),
    start(#{}),
    holt_ct_writer:start(#{}),
    Reason = {table_needs_version_2, <<"holt_store">>},
    Results = together(fun(Id) -> call(Id, {put, #{price => 1}}) end),
    ?assertEqual([1, {failed, {store_error, Reason}}], lists:usort(Results)),
    ?assertExit({{store_error, Reason}, _}, listed(#{order_by => price})),
    ?assertExit({{store_error, Reason}, _}, holt_entity:count(?LOT, #{where => #{price => 1}})),
    ?assertExit({{store_error, Reason}, _}, holt_entity:reindex(?LOT)),
    ?assertNotEqual(nomatch, string:find(holt_entity_store:explain(Reason), "from => 1")),
    ?assertEqual({20, 0}, {holt_entity:count(holt_ct_entity), holt_entity:count(?LOT)}),
    ?assertMatch({[{1, #{n := 1}} | _], none}, holt_entity:list(holt_ct_entity, [states])),
    holt_ct:await_equal([{no_store, ?LOT, Reason}], fun holt_entity_host:not_ready/0),
    holt_ct_lots:migrate(Config, holt_store_postgres:schema(#{from => 1, version => 2})),
    holt_ct:await_equal([], fun holt_entity_host:not_ready/0).

types_share_a_statement_with_fields(Config) ->
    Index = fun(Id) -> [#{id => Id, fields => #{<<"v">> => Id}}] end,
    Rows = [{<<"a">>, Index(<<"a">>)}, {<<"b">>, Index(<<"b">>)}, {<<"plain">>, []}],
    Calls = [[{Kind, <<"key">>}, 0, <<"data">>, none | Its] || {Kind, Its} <- Rows],
    ?assertMatch([{ok, _}, {ok, _}, {ok, _}], holt_postgres_batch:run(handle(#{}), save, Calls)),
    Select =
        "SELECT kind, coalesce(id || (fields->>'v'), '-') FROM holt_store"
        " WHERE lease_until IS NULL ORDER BY kind",
    Expected = [[<<"a">>, <<"aa">>], [<<"b">>, <<"bb">>], [<<"plain">>, <<"-">>]],
    ?assertEqual(Expected, sql(Config, Select)).

columns_are_readable_in_sql(Config) ->
    start(#{}),
    Ids = [-7, <<"é 1"/utf8>>, <<0, 1>>, atom, {<<"acme">>, 7}],
    Lot = #{at => {{2026, 3, 1}, {12, 0, 0}}, price => 1.5, status => open, seller => nil},
    put_all([{Id, Lot} || Id <- Ids]),
    Select = [
        "SELECT id FROM holt_store WHERE updated_at > now() - interval '1 hour'",
        " AND (fields->>'at')::timestamptz = '2026-03-01 13:00+01' AND fields->>'status' = 'open'",
        " AND (fields->'price')::numeric = 1.5 AND fields->'seller' = 'null' ORDER BY id"
    ],
    Texts = [<<"-7">>, <<"<<0,1>>">>, <<"atom">>, <<"{<<\"acme\">>,7}">>, <<"é 1"/utf8>>],
    ?assertEqual(Texts, lists:append(sql(Config, Select))).

%% PostgreSQL compresses the fields of the second lot.
unchanged_fields_write_no_index_entry(Config) ->
    migrate(Config, holt_store_postgres:index([price])),
    start(#{}),
    Long = maps:from_keys([a, b, c, d, e, f], binary:copy(<<"x">>, 500)),
    Lots = [{short, #{price => 1}}, {long, Long#{price => 1}}],
    put_all(Lots),
    sql(Config, "CREATE EXTENSION IF NOT EXISTS pageinspect"),
    Entries = [
        "SELECT count(*) FROM bt_page_items(",
        "(SELECT indexname::text FROM pg_indexes WHERE indexname LIKE 'holt_store_price_%'), 1)"
    ],
    [[Before]] = sql(Config, Entries),
    [ok = call(Id, {put, Lot#{note => 1}}) || {Id, Lot} <- Lots],
    put_all([{Id, Lot#{note => 2}} || {Id, Lot} <- Lots]),
    ?assertEqual([[Before]], sql(Config, Entries)),
    ok = call(short, bid),
    ?assertEqual([[Before + 1]], sql(Config, Entries)).

longest_fields_fit_into_an_index(Config) ->
    migrate(Config, holt_store_postgres:index([a, b, c, d], #{concurrently => true})),
    Random = fun(Bytes) -> binary:part(base64:encode(rand:bytes(Bytes)), 0, Bytes) end,
    start(#{stored_as => Random(255)}),
    Id = rand:bytes(300),
    ok = call(Id, {put, maps:from_list([{Name, Random(512)} || Name <- [a, b, c, d]])}),
    ?assertEqual([Id], listed(#{order_by => d})).

page_is_one_scan_of_the_index(Config) ->
    sql(Config, [
        "INSERT INTO holt_store (kind, key, fields) SELECT 'holt_ct_lot', 'b' || int4send(n),",
        " jsonb_build_object('status', n % 2, 'price', n / 1000) FROM generate_series(1, 5000) AS n"
    ]),
    migrate(Config, holt_store_postgres:index([status, price])),
    start(#{}),
    Where = #{status => 1, price => {'>=', 1}},
    [
        begin
            Options = #{where => Where, order_by => {Direction, price}, limit => 10},
            {_, Cursor} = holt_entity:list(?LOT, Options#{limit := 900}),
            [{Sql, Parameters}] = statements(fun() -> listed_page(Options#{'after' => Cursor}) end),
            Plan = explain(Config, Sql, Parameters),
            ?assertMatch({match, _}, re:run(Plan, "Index Scan.* holt_store_status_price"), Plan),
            ?assertEqual(nomatch, re:run(Plan, "Sort|Rows Removed"), Plan)
        end
     || Direction <- [asc, desc]
    ].

%% The lots of status 2 are the last ones by their keys.
index_changes_only_the_cost_of_a_page(Config) ->
    plant(Config, 6000, "CASE WHEN n > 5800 THEN 2 ELSE n % 2 END"),
    ByPrice = #{where => #{status => {in, [0, 2]}}, order_by => price},
    Late = #{where => #{status => 2}},
    Several = #{where => #{status => {in, [1, 2, 3]}}},
    Queries = [ByPrice, ByPrice#{order_by := {desc, price}}, Late, Several],
    Pages = fun() -> [three_pages(Options#{limit => 20}) || Options <- Queries] end,
    Expected = Pages(),
    [
        begin
            migrate(Config, holt_store_postgres:index(Fields)),
            start(#{}),
            ?assertEqual(Expected, Pages()),
            Read = [rows_read(Config, Options#{limit => 20}) || Options <- Queries],
            ?assert(lists:min(Read) > 20 andalso lists:max(Read) =< Max, Read)
        end
     || {Fields, Max} <- [{[status, price], 600}, {[status], 63}]
    ].

page_reads_few_rows_of_each_value(Config) ->
    plant(Config, 6000, "n % 20"),
    migrate(Config, holt_store_postgres:index([status])),
    Options = #{where => #{status => {in, lists:seq(0, 19)}}, limit => 20},
    ?assertMatch(Read when Read > 20 andalso Read < 50, rows_read(Config, Options)).

long_list_with_another_test_is_one_constant(Config) ->
    plant(Config, 500, "n % 20"),
    migrate(Config, holt_store_postgres:index([status])),
    Plan = plan_of_page(Config, #{where => #{status => {in, lists:seq(0, 19)}, price => 1}}),
    ?assertMatch({match, _}, re:run(Plan, "= ANY \\('{[^']+}'::text\\[\\]\\)"), Plan).

too_many_matches_are_not_sorted(Config) ->
    plant(Config, 20400, "(n > 300)::int"),
    %% The first matches by key become the last ones in the table and in the index.
    sql(Config, [
        "UPDATE holt_store SET fields = fields - 'price' WHERE key < 'b' || int4send(1400)"
    ]),
    migrate(Config, holt_store_postgres:index([status, price])),
    ?assertMatch({[1301, 1302], _}, listed_page(#{where => #{status => 1}, limit => 2})).

other_indexes_make_no_page_wrong_or_slow(Config) ->
    plant(Config, 3000, "CASE WHEN n > 2500 THEN 2 ELSE n % 2 END"),
    Rank = holt_postgres_select:rank(<<"status">>),
    IsLate = [Rank, " = '", holt_store:rank(2), "'"],
    Check = fun(Index, Test) ->
        Options = #{where => #{status => Test}, limit => 20},
        Expected = three_pages(Options),
        sql(Config, ["CREATE ", Index]),
        migrate(Config, [<<"ANALYZE holt_store">>]),
        start(#{}),
        ?assertEqual(Expected, three_pages(Options)),
        ?assertMatch(Read when Read > 20 andalso Read < 50, rows_read(Config, Options)),
        sql(Config, "DROP INDEX other")
    end,
    Check(["INDEX other ON holt_store (kind, ", Rank, ", ", Rank, ", key)"], {in, [0, 1]}),
    Check(["UNIQUE INDEX other ON holt_store (kind, ", Rank, ", token)"], 1),
    Check(["INDEX other ON holt_store USING hash (", Rank, ")"], 1),
    migrate(Config, holt_store_postgres:index([status, price])),
    Check(["INDEX other ON holt_store (kind, key) WHERE ", IsLate], 2).

%% The time of each row could be that of a blank one.
fold_reads_each_row_once(Config) ->
    plant(Config, 2500, "1"),
    sql(Config, "UPDATE holt_store SET due_ms = (1::bigint << 42) - 1"),
    Fold = fun() -> 2500 = holt_entity:fold(?LOT, fun(_Id, Count) -> Count + 1 end, 0) end,
    ?assertEqual([1001, 1001, 1001], [lists:last(Values) || {_Sql, Values} <- statements(Fold)]).

%% After each statement, other rows look blank to SQL.
count_judges_each_row_once(Config) ->
    plant(Config, 2500, "1"),
    Shuffle = fun(Seed) ->
        Bit = ["(token * ", integer_to_list(Seed), " % 7 > 3)::int"],
        sql(Config, ["UPDATE holt_store SET due_ms = (1::bigint << 42) - 1 - ", Bit])
    end,
    Shuffle(1),
    Seeds = atomics:new(1, []),
    Between = fun(Sql, _Parameters, Run) ->
        Result = Run(),
        string:find(Sql, "count(") =:= nomatch orelse Shuffle(1 + atomics:add_get(Seeds, 1, 1)),
        Result
    end,
    ok = holt_ct_postgres:fault({through, Between}),
    ?assertEqual(2500, holt_entity:count(?LOT, #{where => #{status => 1}})),
    ?assertEqual(3, atomics:get(Seeds, 1)).

order_ignores_the_collation(Config) ->
    sql(Config, "CREATE DATABASE english TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en'"),
    Login = [{user, "postgres"}, {database, "english"}, {as_binary, true}],
    #{port := Port} = holt_ct_writer:db(Config),
    {ok, Db} = pgsql:connect([{host, "127.0.0.1"}, {port, Port} | Login]),
    [{ok, _} = query(Db, Sql, []) || Sql <- holt_store_postgres:schema(#{version => 2})],
    ?assertEqual({ok, [[1]]}, query(Db, <<"SELECT ('a' < 'B')::int::bigint">>, [])),
    Handle = handle(#{query => {?MODULE, query, [Db]}}),
    Titles = [<<"B">>, <<"a c">>, <<"ab">>, <<"z">>, <<"é"/utf8>>],
    [
        {ok, _} = holt_store_postgres:save(Handle, Title, 0, <<"data">>, none, Index)
     || Title <- Titles, Index <- [#{id => Title, fields => #{<<"title">> => Title}}]
    ],
    Query = (holt_entity_query:all(keys, 10))#{order_by := {asc, <<"title">>}},
    {ok, Rows} = holt_store_postgres:select(Handle, Query),
    holt_ct:kill(Db),
    ?assertEqual(Titles, [Key || #{key := Key} <- Rows]).

%% The row stays for the reply to a call that may be repeated.
blank_row_has_no_fields(Config) ->
    start(#{}),
    ok = call(a, {put, #{status => open}}),
    ok = holt_entity:call(?LOT, a, close, #{retry => true, timeout => 60000}),
    Select = "SELECT id FROM holt_store WHERE kind = 'holt_ct_lot' AND fields IS NULL",
    ?assertEqual([[<<"a">>]], sql(Config, Select)).

%% A node without the index, such as one of release 0.5.0, writes only the data and the time.
blank_rows_are_left_out(Config) ->
    start(#{}),
    put_all([{Id, #{status => open}} || Id <- lists:seq(1, 150)]),
    [ok = holt_entity:stop(?LOT, Id) || Id <- lists:seq(1, 148)],
    Blank = holt_entity_row:encode(holt_entity_row:blank(1)),
    Update = <<"UPDATE holt_store SET data = $1, due_ms = $2 WHERE id::int <= 148 RETURNING id">>,
    {ok, _} = holt_ct_postgres:sql(holt_ct_writer:db(Config), Update, [Blank, (1 bsl 42) - 1]),
    ?assertEqual({[149, 150], [149, 150]}, {found(#{status => open}), found(#{})}),
    ?assertMatch([{149, _}, {150, _}], listed(#{order_by => status, states => true})),
    ok = holt_entity:reindex(?LOT),
    ?assertEqual([[2]], sql(Config, "SELECT count(fields) FROM holt_store")).

unusable_states_are_left_out_and_reported(Config) ->
    start(#{}),
    put_all([{1, #{v => 1}}, {2, #{v => 2, note => old}}, {3, #{v => 3}}]),
    start(#{index => false}),
    put_all([{4, #{note => raise}}, {5, #{v => [list]}}]),
    start(#{version => 2}),
    sql(Config, "UPDATE holt_store SET data = 'x' WHERE id = '1'"),
    {error, #{count := 4, first := Failed}} = holt_entity:reindex(?LOT),
    ?assertMatch(
        [
            {1, {undecodable_state, corrupt}},
            {2, {crashed, {too_old, _}}},
            {4, {crashed, {raised, _}}},
            {5, {unindexable, _}}
        ],
        Failed
    ),
    ?assertEqual({[3], [1, 2, 3]}, {found(#{migrated => 3}), listed(#{order_by => v})}),
    Page = #{order_by => v, states => true, limit => 1},
    ?assertEqual({[{3, #{v => 3, migrated => 3}}], none}, holt_entity:list(?LOT, Page)).

%% The second run writes nothing, whatever the text of a value in `jsonb'.
reindex_fills_and_repairs_the_fields(Config) ->
    start(#{}),
    ok = call(1, {put, #{v => stale}}),
    start(#{index => false}),
    Odd = #{b => -1.0e-7, aa => <<(list_to_binary(lists:seq(1, 127)))/binary, "é"/utf8>>, c => nil},
    put_all([{Id, Odd#{v => Id}} || Id <- lists:seq(1, 250)]),
    start(#{}),
    ?assertExit({{needs_reindex, v}, _}, listed(#{order_by => v})),
    Tokens = "SELECT key, token FROM holt_store WHERE lease_until IS NULL ORDER BY key",
    Before = sql(Config, Tokens),
    ?assertEqual(ok, holt_entity:reindex(?LOT)),
    ?assertEqual(lists:seq(1, 250), listed(#{order_by => v, limit => 1000})),
    ?assertEqual([[250]], sql(Config, "SELECT count(*) FROM holt_store WHERE id = fields->>'v'")),
    ?assertEqual({Before, []}, {sql(Config, Tokens), holt_names:registered(?LOT)}),
    Again = statements(fun() -> ok = holt_entity:reindex(?LOT) end),
    ?assertEqual([<<"SELECT">>], lists:usort([binary:part(Sql, 0, 6) || {Sql, _} <- Again])).

reindex_runs_the_callbacks_apart(_Config) ->
    Test = self(),
    Link = fun() -> is_pid(Test ! spawn_link(timer, sleep, [infinity])) end,
    start(#{index => false}),
    ok = call(links, {put, #{note => {load, Link}}}),
    ok = call(killed, {put, #{note => {load, fun() -> exit(self(), kill) end}}}),
    start(#{}),
    Report = #{count => 1, first => [{killed, {crashed, killed}}]},
    ?assertEqual({error, Report}, holt_entity:reindex(?LOT)),
    ?assertEqual([links], found(#{loaded => true})),
    Linked = receive Pid when is_pid(Pid) -> Pid end,
    holt_ct:wait_until(fun() -> not is_process_alive(Linked) end).

reindex_yields_to_saves_and_deletes(_Config) ->
    start(#{index => false}),
    put_all([{Id, #{price => 1}} || Id <- [saved, deleted, loaded, active]]),
    start(#{}),
    ok = call(active, {put, #{price => 1}}),
    Active = holt_entity:whereis(?LOT, active),
    holt_ct_writer:hold(),
    Reindex = spawn_call(fun() -> holt_entity:reindex(?LOT) end),
    Write = holt_ct_writer:held(),
    ok = holt_ct_postgres:fault(none),
    ok = call(saved, bid),
    ok = holt_entity:delete(?LOT, deleted),
    ok = call(loaded, {put, #{price => 1}}),
    holt_ct_writer:release(Write),
    ?assertEqual([ok], results([Reindex])),
    ?assertEqual({[active, loaded], [saved]}, {found(#{price => 1}), found(#{price => 2})}),
    ?assertEqual({ok, Active}, {call(active, bid), holt_entity:whereis(?LOT, active)}).

refused_row_harms_no_other(Config) ->
    start(#{index => false}),
    put_all([{1, #{price => free}}, {2, #{price => 2}}]),
    sql(Config, "CREATE INDEX ON holt_store (((fields->>'price')::int))"),
    start(#{}),
    ?assertMatch({error, #{first := [{1, {store_error, _}}]}}, holt_entity:reindex(?LOT)),
    Put = fun({Id, Price}) -> spawn_call(fun() -> call(Id, {put, #{price => Price}}) end) end,
    Results = results(lists:map(Put, [{3, 3}, {4, free}, {5, 5}])),
    ?assertMatch([ok, {failed, {store_error, _}}, ok], Results),
    ?assertEqual([2, 3, 5], listed(#{order_by => price})).

reindex_reports_a_locked_row(Config) ->
    start(#{index => false}),
    put_all([{Id, #{price => 1}} || Id <- [free, locked]]),
    start(#{store_ms => 1000}),
    {Db, _} = holt_ct_postgres:connect(map_get(port, holt_ct_writer:db(Config))),
    Lock = "BEGIN; SELECT 1 FROM holt_store WHERE position('locked' in key) > 0 FOR UPDATE",
    {ok, [_, _]} = pgsql:squery(Db, Lock),
    Result = holt_entity:reindex(?LOT),
    holt_ct:kill(Db),
    ?assertEqual({error, #{count => 1, first => [{locked, {store_error, locked}}]}}, Result),
    ?assertEqual([free], found(#{price => 1})).

%%--------------------------------------------------------------------

recreate(Config, Options) ->
    migrate(Config, [<<"DROP TABLE holt_store">> | holt_store_postgres:schema(Options)]).

handle(Options) ->
    {_, All} = holt_ct_postgres:store(Options),
    {ok, Handle} = holt_store_postgres:init(All, #{kind => <<"lot">>}),
    Handle.

query(Db, Sql, Parameters) ->
    element(1, holt_ct_postgres:execute(Sql, Parameters, {Db, #{}})).

%% Calls lots and entities without an index at once.
together(Call) ->
    Plain = fun(Id) -> holt_ct_writer:call(Id, {add, n}) end,
    results([spawn_call(fun() -> Fun(Id) end) || Id <- lists:seq(1, 20), Fun <- [Call, Plain]]).

%% Stores copies of one state, with a status that SQL computes from their number.
plant(Config, Count, Status) ->
    start(#{}),
    ok = call(1, {put, #{note => blank}}),
    sql(Config, [
        "INSERT INTO holt_store (kind, key, data, fields) SELECT kind, 'b' || int4send(n + 1000),",
        [" data, jsonb_build_object('status', ", Status, ", 'price', n % 97) FROM holt_store,"],
        [" generate_series(1, ", integer_to_list(Count), ") AS n WHERE kind = 'holt_ct_lot'"]
    ]),
    ok = holt_entity:delete(?LOT, 1).

three_pages(Options) ->
    Next = fun(_, Cursor) -> listed_page(Options#{'after' => Cursor}) end,
    lists:mapfoldl(Next, none, [1, 2, 3]).

%% A page is one statement, once the first query has checked its fields.
plan_of_page(Config, Options) ->
    _ = listed_page(Options),
    Sent = statements(fun() -> listed_page(Options) end),
    [{Sql, Parameters}] = [Page || {Text, _} = Page <- Sent, nomatch =:= re:run(Text, "pg_index")],
    explain(Config, Sql, Parameters).

%% It leaves out the type's two marks.
rows_read(Config, Options) ->
    Counts = "(?:on holt_store(?:_\\d+)? .*actual rows=|Removed by Filter: )(\\d+)",
    lists:sum([
        binary_to_integer(Count)
     || [Line] <- plan_of_page(Config, Options),
        {match, [Count]} <- [re:run(Line, Counts, [{capture, all_but_first, binary}])]
    ]) - 2.

explain(Config, Sql, Parameters) ->
    Explain = <<"EXPLAIN (ANALYZE, TIMING OFF) ", Sql/binary>>,
    {ok, Plan} = holt_ct_postgres:sql(holt_ct_writer:db(Config), Explain, Parameters),
    Plan.

listed_page(Options) ->
    {[_ | _], _Cursor} = holt_entity:list(?LOT, Options).

%% Returns the statements that a function causes.
statements(Fun) ->
    Seen = ets:new(?MODULE, [public, duplicate_bag]),
    Note = fun(Sql, Parameters, Run) ->
        IsOther = holt_ct_postgres:is_upkeep(Sql) orelse holt_ct_postgres:is_poll(Sql),
        IsOther orelse ets:insert(Seen, {Sql, Parameters}),
        Run()
    end,
    ok = holt_ct_postgres:fault({through, Note}),
    Fun(),
    ok = holt_ct_postgres:fault(none),
    ets:tab2list(Seen).
