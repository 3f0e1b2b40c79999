%% SPDX-License-Identifier: Apache-2.0
%% @doc Queries beside rows from before a change of the option `index', on one node.
-module(holt_entity_coverage_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_lots, [start/1, call/2, put_all/1, listed/1, found/1, explained/3]).

-define(LOT, holt_ct_lot).
-define(assertRefused(Field), ?assertExit({{needs_reindex, Field}, _}, found(#{Field => 1}))).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    OnPostgres = [
        checked_field_costs_no_statement,
        first_queries_share_one_scan,
        read_only_table_answers_after_one_scan,
        read_only_table_refuses_rows_without_fields,
        cause_of_a_refusal_is_logged,
        load_may_query_its_type,
        index_is_a_list_of_names,
        unlisted_field_raises_in_every_store,
        table_without_marks_answers,
        failed_swap_is_judged_again
    ],
    cases() ++ OnPostgres ++ [{group, sqlite}].

groups() ->
    [{sqlite, cases()}].

cases() ->
    [
        new_index_needs_a_reindex,
        rare_field_fails_only_its_queries,
        refusal_outlasts_half_a_reindex,
        type_without_rows_has_all_fields,
        dropped_field_is_not_trusted_again,
        drop_by_another_node_ends_queries_at_once,
        drop_during_a_reindex_is_reported,
        first_list_is_trusted_without_a_load,
        first_list_needs_fields_in_every_row
    ].

init_per_group(sqlite, Config) -> Config.
end_per_group(sqlite, _Config) -> ok.

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(holt_ct_writer:db(Config)).

init_per_testcase(_Case, Config) -> holt_ct_lots:set_up(Config).
end_per_testcase(_Case, _Config) -> holt_ct_lots:tear_down().

%% A row without fields does not even match `nil'.
new_index_needs_a_reindex(_Config) ->
    start(#{index => false}),
    put_all([{Id, #{status => open}} || Id <- [a, b]]),
    start(#{index => [status, <<"paid">>]}),
    ?assertRefused(status),
    ?assertExit({{needs_reindex, status}, _}, holt_entity:count(?LOT, #{where => #{status => 1}})),
    ?assertRefused(<<"paid">>),
    ?assertEqual({[a, b], 2}, {found(#{}), holt_entity:count(?LOT)}),
    ok = holt_entity:reindex(?LOT),
    ?assertEqual({[a, b], [a, b]}, {found(#{status => open}), found(#{paid => nil})}).

%% Only the last row gets the field `loaded'.  The field `seller' is stored without being listed.
rare_field_fails_only_its_queries(_Config) ->
    start(#{index => [price]}),
    put_all([{Id, #{price => Id, seller => 7}} || Id <- lists:seq(1, 120)]),
    ok = call(121, {put, #{note => {load, fun erlang:is_alive/0}}}),
    start(#{index => [price, loaded]}),
    ?assertEqual([1], found(#{price => 1})),
    ?assertRefused(loaded),
    Both = #{where => #{price => 1}, order_by => loaded},
    ?assertExit({{needs_reindex, loaded}, _}, listed(Both)),
    ok = holt_entity:reindex(?LOT),
    start(#{index => [price, loaded]}),
    ?assertEqual([121], found(#{loaded => is_alive()})).

refusal_outlasts_half_a_reindex(_Config) ->
    {Reindex, Loader} = hold_a_reindex(),
    ?assertRefused(price),
    Loader ! go,
    ?assertEqual([ok], holt_ct_writer:results([Reindex])),
    ?assertEqual(150, holt_entity:count(?LOT, #{where => #{price => 1}})).

type_without_rows_has_all_fields(_Config) ->
    start(#{index => false}),
    0 = holt_entity:count(?LOT),
    start(#{index => [price]}),
    ok = call(a, {put, #{price => 1}}),
    ?assertEqual([a], found(#{price => 1})),
    ok = holt_entity:delete(?LOT, a),
    start(#{index => [price, status]}),
    ok = call(b, {put, #{status => 1}}),
    ?assertEqual([b], found(#{status => 1})).

dropped_field_is_not_trusted_again(_Config) ->
    start(#{index => [price, status]}),
    ok = call(a, {put, #{price => 1, status => 1}}),
    [a] = found(#{status => 1}),
    start(#{index => [price]}),
    ok = call(a, bid),
    start(#{index => [price, status]}),
    ?assertRefused(status),
    ?assertEqual([a], found(#{price => 2})),
    start(#{index => false}),
    ok = call(a, bid),
    start(#{index => [price]}),
    ?assertRefused(price),
    ok = holt_entity:reindex(?LOT),
    ?assertEqual([a], found(#{price => 3})).

drop_by_another_node_ends_queries_at_once(_Config) ->
    start(#{index => [price, status]}),
    ok = call(a, {put, #{price => 1, status => 1}}),
    [
        begin
            ok = holt_entity:reindex(?LOT),
            [a] = found(#{status => 1}),
            start_elsewhere([<<"price">>]),
            ?assertExit({{needs_reindex, status}, _}, Query(?LOT, #{where => #{status => Value}})),
            ?assertEqual([a], found(#{price => 1}))
        end
     || Query <- [fun holt_entity:list/2, fun holt_entity:count/2], Value <- [1, 2]
    ].

%% The second run begins after the drop, so the first must not complete its field.
drop_during_a_reindex_is_reported(_Config) ->
    {First, FirstLoader} = hold_a_reindex(),
    start_elsewhere([<<"status">>]),
    Second = holt_ct_writer:spawn_call(fun() -> holt_entity:reindex(?LOT) end),
    SecondLoader = holt_ct_local:received(loading),
    FirstLoader ! go,
    ?assertEqual([{error, {fields_dropped, [<<"price">>]}}], holt_ct_writer:results([First])),
    ?assertRefused(price),
    ?assertEqual([], found(#{status => 1})),
    SecondLoader ! go,
    ?assertEqual([ok], holt_ct_writer:results([Second])),
    ?assertEqual(150, holt_entity:count(?LOT, #{where => #{price => 1}})).

%% The row of `closed' has neither a state nor fields.
first_list_is_trusted_without_a_load(Config) ->
    Loads = counters:new(1, []),
    persistent_term:put(?MODULE, Loads),
    start(#{index => [price]}),
    put_all([{Id, #{price => 1, note => {load, fun ?MODULE:count_load/0}}} || Id <- [a, closed]]),
    ok = holt_entity:call(?LOT, closed, close, #{retry => true, timeout => 60000}),
    remove_marks(Config),
    start(#{index => [price, status]}),
    ?assertEqual({[a], []}, {found(#{price => 1}), found(#{status => 1})}),
    ?assertEqual(0, counters:get(Loads, 1)),
    start(#{index => [price, status, title]}),
    ?assertRefused(title).

%% The row without fields is beyond the first range of keys, and the list is trusted only once.
first_list_needs_fields_in_every_row(Config) ->
    start(#{index => [price]}),
    ok = call(1, {put, #{price => 1}}),
    start(#{index => false}),
    ok = call({last, key}, {put, #{price => 1}}),
    remove_marks(Config),
    copy_indexed_row(10500, Config),
    start(#{index => [price]}),
    ?assertRefused(price),
    ok = holt_entity:delete(?LOT, {last, key}),
    ?assertRefused(price).

checked_field_costs_no_statement(_Config) ->
    start(#{}),
    put_all([{a, #{price => 1}}]),
    [a] = found(#{price => 1}),
    Test = self(),
    Note = fun(Sql, _Parameters, Run) ->
        [Test ! {statement, Sql} || nomatch =/= re:run(Sql, "holt_types|fields->")],
        Run()
    end,
    ok = holt_ct_postgres:fault({through, Note}),
    {[a], none} = holt_entity:list(?LOT, #{order_by => price}),
    {[], none} = holt_entity:list(?LOT, #{where => #{status => {'>', 1}}}),
    1 = holt_entity:count(?LOT, #{where => #{price => 1}}),
    {messages, Messages} = process_info(self(), messages),
    ?assertMatch([_, _, _], [Sql || {statement, Sql} <- Messages]).

%% The first scan waits until all callers have read the marks.
first_queries_share_one_scan(Config) ->
    start(#{}),
    put_all([{a, #{price => 1}}]),
    remove_marks(Config),
    start(#{}),
    1 = holt_entity:count(?LOT),
    {Reads, Scans} = {counters:new(1, []), counters:new(1, [])},
    Count = fun(Sql, _Parameters, Run) ->
        [counters:add(Reads, 1, 1) || nomatch =/= string:find(Sql, "key = column1")],
        [
            begin
                counters:add(Scans, 1, 1),
                holt_ct:wait_until(fun() -> counters:get(Reads, 1) >= 20 end)
            end
         || nomatch =/= string:find(Sql, "fields IS NULL")
        ],
        Run()
    end,
    ok = holt_ct_postgres:fault({through, Count}),
    Calls = [holt_ct_writer:spawn_call(fun() -> found(#{price => 1}) end) || _ <- lists:seq(1, 20)],
    ?assertEqual([[a]], lists:usort(holt_ct_writer:results(Calls))),
    ?assertEqual(1, counters:get(Scans, 1)).

%% First the table has the marks of the start, and then none, as before the upgrade of its writers.
read_only_table_answers_after_one_scan(Config) ->
    start(#{}),
    put_all([{a, #{price => 1}}]),
    remove_marks(Config),
    start(#{}),
    1 = holt_entity:count(?LOT),
    Scans = counters:new(1, []),
    Count = fun(Sql, _Parameters, Run) ->
        [counters:add(Scans, 1, 1) || nomatch =/= string:find(Sql, "fields IS NULL")],
        Run()
    end,
    ok = holt_ct_postgres:fault({through, Count}),
    ok = holt_ct_postgres:read_only(true),
    Twice = fun() -> {found(#{price => 1}), found(#{price => 1}), counters:get(Scans, 1)} end,
    ?assertEqual({[a], [a], 1}, Twice()),
    holt_ct_lots:sql(Config, "DELETE FROM holt_store WHERE kind = '$holt_types'"),
    ?assertEqual({[a], [a], 2}, Twice()),

    ok = holt_ct_postgres:read_only(false),
    start_elsewhere([<<"status">>]),
    ?assertRefused(price).

read_only_table_refuses_rows_without_fields(Config) ->
    start(#{index => false}),
    put_all([{a, #{price => 1}}]),
    remove_marks(Config),
    start(#{}),
    1 = holt_entity:count(?LOT),
    ok = holt_ct_postgres:read_only(true),
    ?assertRefused(price),
    ok = holt_ct_postgres:read_only(false),
    ok = holt_entity:reindex(?LOT),
    ?assertEqual([a], found(#{price => 1})).

cause_of_a_refusal_is_logged(Config) ->
    Log = filename:join(proplists:get_value(priv_dir, Config), "refusals.log"),
    ok = file:write_file(Log, ""),
    #{level := Level} = logger:get_primary_config(),
    ok = logger:set_primary_config(level, warning),
    ok = logger:add_handler(?MODULE, holt_ct_log, #{config => {file, Log}}),
    try
        start(#{index => [price]}),
        ok = call(a, {put, #{price => 1}}),
        start(#{index => false}),
        ok = call(b, {put, #{price => 1}}),
        remove_marks(Config),
        start(#{index => [price]}),
        ?assertRefused(price),
        Causes = ["without the indexed fields price", "states that were stored without"],
        ?assertMatch([[_], [_]], [holt_ct_log:lines_in(Log, Cause) || Cause <- Causes])
    after
        ok = logger:remove_handler(?MODULE),
        ok = logger:set_primary_config(level, Level)
    end.

load_may_query_its_type(_Config) ->
    start(#{index => false}),
    put_all([{a, #{price => 1, note => {load, fun() -> length(found(#{price => 2})) end}}}]),
    start(#{}),
    ?assertRefused(price),
    ok = holt_entity:reindex(?LOT),
    ?assertEqual([a], found(#{price => 1})).

index_is_a_list_of_names(_Config) ->
    Fix = "index must be the list of the fields that index/1 can return, as in index => [status,",
    [
        assert_explained(start_link, [?LOT, #{store => holt_store_map, index => Index}], Fix)
     || Index <- [true, [], price, ['a b'], [price | status], [1]]
    ].

unlisted_field_raises_in_every_store(_Config) ->
    Text = "the field prize is not in the type's option index, which has price, status",
    [
        begin
            start(Options#{index => [status, price]}),
            ok = call(a, {put, #{price => 1, prize => 1}}),
            ?assertEqual([a], found(#{price => 1})),
            ok = holt_entity:delete(?LOT, a),
            assert_explained(count, [?LOT, #{where => #{prize => 1}}], Text),
            assert_explained(list, [?LOT, #{order_by => {desc, <<"prize">>}}], Text)
        end
     || Options <- [
            #{}, #{store => holt_store_map}, #{store => holt_ct_packed_store}, #{sandbox => true}
        ]
    ].

table_without_marks_answers(Config) ->
    holt_ct_lots:sql(Config, "ALTER TABLE holt_store ADD CHECK (kind <> '$holt_types')"),
    start(#{}),
    ok = call(a, {put, #{price => 1}}),
    ?assertEqual({[a], ok}, {found(#{price => 1}), holt_entity:reindex(?LOT)}).

%% Two releases start at once, and each lacks another field.
failed_swap_is_judged_again(_Config) ->
    All = [price, status, title],
    start(#{index => All}),
    ok = call(a, {put, #{price => 1}}),
    {ok, Outdated} = holt_store_fields:read(store_with([])),
    start_elsewhere([<<"price">>, <<"status">>]),
    Store = store_with([<<"price">>, <<"title">>]),
    ok = holt_store_fields:settle(fun holt_entity_store:use/3, Outdated, false, Store),
    ?assertEqual([a], found(#{price => 1})),
    ?assertRefused(status),
    ?assertRefused(title).

%%--------------------------------------------------------------------

assert_explained(Function, Arguments, Text) ->
    Explanation = unicode:characters_to_list(explained(holt_entity, Function, Arguments)),
    ?assertNotEqual(nomatch, string:find(Explanation, Text), Explanation).

%% Returns a `reindex' that waits in its second page.
hold_a_reindex() ->
    true = register(?MODULE, self()),
    start(#{index => false}),
    put_all([{Id, #{price => 1}} || Id <- lists:seq(1, 149)]),
    put_all([{150, #{price => 1, note => {load, fun ?MODULE:hold/0}}}]),
    start(#{index => [price, status]}),
    Reindex = holt_ct_writer:spawn_call(fun() -> holt_entity:reindex(?LOT) end),
    {Reindex, holt_ct_local:received(loading)}.

hold() ->
    ?MODULE ! {loading, self()},
    receive
        go -> true
    end.

count_load() ->
    counters:add(persistent_term:get(?MODULE), 1, 1).

%% Changes the mark as the start of an unconnected node with these fields does.
start_elsewhere(Fields) ->
    Store = store_with(Fields),
    {ok, Found} = holt_store_fields:read(Store),
    ok = holt_store_fields:settle(fun holt_entity_store:use/3, Found, true, Store).

store_with(Fields) ->
    #{store := Option} = holt_ct_sqlite:over(#{store => holt_ct_postgres:store(#{})}),
    Context = #{use => entities, name => ?LOT, kind => <<"holt_ct_lot">>, timeout => 30000},
    {ok, Store} = holt_entity_store:open(Option, Context#{fields => Fields}),
    Store.

%% Leaves the table as a release without marks would have.
remove_marks(Config) ->
    _ = holt_entity:count(?LOT),
    holt_ct_lots:stop(),
    sql(
        "DELETE FROM holt_store WHERE kind = '$holt_types'",
        "DELETE FROM holt_leases WHERE kind GLOB '$holt_types/*'",
        Config
    ).

%% The copies have keys before all others.
copy_indexed_row(Count, Config) ->
    Numbers = [
        "WITH RECURSIVE numbers (n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM numbers",
        [" WHERE n < ", integer_to_list(Count), ")"]
    ],
    sql(
        [
            [Numbers, " INSERT INTO holt_store (kind, key, data, fields) SELECT kind,"],
            " int4send(n), data, fields FROM holt_store, numbers WHERE fields IS NOT NULL"
        ],
        [
            [Numbers, " INSERT INTO holt_store SELECT kind, CAST(char(1) || n AS BLOB), token,"],
            " due, id, ranks, data FROM holt_store, numbers WHERE ranks IS NOT NULL"
        ],
        Config
    ).

sql(ForPostgres, ForSqlite, Config) ->
    case holt_ct_sqlite:path() of
        none -> holt_ct_lots:sql(Config, ForPostgres);
        Path -> holt_ct_sqlite:sql(Path, ForSqlite)
    end.
