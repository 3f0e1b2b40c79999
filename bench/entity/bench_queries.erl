%% SPDX-License-Identifier: Apache-2.0
%% @doc What an index and named alarms add to a call, and the time of a page by the table's size.
-module(bench_queries).

%% On the conductor
-export([section/3]).
%% On a node
-export([open/3, run/2, time_page/2]).

-type section() :: index | pages | alarms.

-define(TYPE, bench_lot).
-define(CALLERS, 64).
-define(ENTITIES, 1000).

-spec section(section(), bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Section, Setup, Rounds) ->
    Driver = lists:last(bench_drivers:list()),
    Title = lists:concat([Section, " of entities in PostgreSQL, with ", Driver]),
    bench_rows:title(Title, "time per call; a pool of 10, fsync on"),
    #{port := Port} = Db = holt_ct_postgres:start("on"),
    Node = bench_nodes:start(Setup, atom_to_list(Section), [holt], []),
    ok = bench_nodes:call(Node, ?MODULE, open, [Section, Driver, Port]),
    Row = fun({What, Work, Holt, {Other, _} = Beside, Goal}) ->
        Measure = fun(Variant) -> bench_nodes:call(Node, ?MODULE, run, [Work, Variant]) end,
        Measured = bench_rows:rounds(Rounds, [Holt, Other], Measure),
        bench_rows:row(What, time, Holt, [Beside], #{Other => Goal}, Measured)
    end,
    lists:foreach(Row, rows(Section)),
    bench_nodes:stop(Node),
    holt_ct_postgres:stop(Db).

rows(index) ->
    [
        {"a save with five fields, one caller", alone, indexed, {plain, "without an index"}, 1.3},
        {"the same, 64 callers, 1,000 entities", many, indexed, {plain, "without an index"}, 1.3}
    ];
rows(pages) ->
    [
        {"the first page of 50 out of 1M rows", first_page, large, {small, "out of 10k"}, 2},
        {"a page in the middle", middle_page, large, {small, "out of 10k"}, 2}
    ];
rows(alarms) ->
    [
        {"a saving call beside 1,000 alarms", bid, alarmed, {quiet, "beside none"}, 2},
        {"a reading call beside 1,000 alarms", read, alarmed, {quiet, "beside none"}, 2}
    ].

%% @doc Starts the pool, and creates the tables of a section.
-spec open(section(), bench_drivers:driver(), inet:port_number()) -> ok.
open(Section, Driver, Port) ->
    {ok, _} = application:ensure_all_started(holt),
    ok = persistent_term:put(?MODULE, bench_drivers:open(Driver, Port)),
    prepare(Section).

prepare(index) ->
    lists:foreach(fun create/1, [plain, indexed]);
prepare(pages) ->
    fill(small, 10000),
    fill(large, 1000000);
prepare(alarms) ->
    start(holt_store, false),
    call(alarmed, {alarms, 1000}).

create(Table) ->
    sql(holt_store_postgres:schema(#{table => Table, version => 2})).

%% Half of the lots are open, and each price occurs ten times.  One row lends them its data.
fill(Table, Count) ->
    create(Table),
    start(Table, true),
    ok = call(0, bid),
    Insert = [
        "INSERT INTO ~s (kind, key, data, id, fields) SELECT kind, 'b' || int4send(n), data, n,",
        " fields || jsonb_build_object('status', (ARRAY['open', 'sold'])[n % 2 + 1],",
        " 'price', n::bigint * 7919 % ~b / 10) FROM ~s, generate_series(~b, ~b) AS n WHERE id = '0'"
    ],
    Format = lists:append(Insert),
    sql([
        iolist_to_binary(io_lib:format(Format, [Table, Count, Table, First, First + 9999]))
     || First <- lists:seq(1000, Count, 10000)
    ]),
    sql(holt_store_postgres:index([status, price], #{table => Table})).

%% @doc Returns the nanoseconds per call.
-spec run(Work :: atom(), Variant :: atom()) -> float().
run(alone, Table) ->
    start(Table, Table =:= indexed),
    warmed(1, 1000, fun(_) -> call(1, bid) end);
run(many, Table) ->
    start(Table, Table =:= indexed),
    warmed(?CALLERS, 100, fun(N) -> call(1 + erlang:phash2(N, ?ENTITIES), bid) end);
run(bid, Id) ->
    warmed(1, 500, fun(_) -> call(Id, bid) end);
run(read, Id) ->
    warmed(1, 50000, fun(_) -> call(Id, read) end);
run(Page, Table) ->
    start(Table, true),
    time_page(Page, map_get(Table, #{small => 1000, large => 100000})).

%% @doc Returns the nanoseconds per page, of lots that have so many different prices.
-spec time_page(first_page | middle_page, Prices :: pos_integer()) -> float().
time_page(Page, Prices) ->
    Options = page(Page, Prices),
    warmed(1, 100, fun(_) -> {[{_, _} | _], <<_/binary>>} = holt_entity:list(?TYPE, Options) end).

page(first_page, _Prices) ->
    Where = #{status => open, price => {'>=', 100}},
    #{where => Where, order_by => {desc, price}, states => true, limit => 50};
page(middle_page, Prices) ->
    First = page(first_page, Prices),
    Below = #{status => open, price => {'<', Prices div 2}},
    {_, Cursor} = holt_entity:list(?TYPE, First#{where := Below}),
    First#{'after' => Cursor}.

warmed(Callers, Each, Fun) ->
    _ = bench_saves:timed(Callers, Each, Fun),
    bench_saves:timed(Callers, Each, Fun).

start(Table, HasIndex) ->
    _ = [gen_server:stop(Pid) || Pid <- [persistent_term:get(?TYPE, none)], is_pid(Pid)],
    {{Module, Options}, _Query} = persistent_term:get(?MODULE),
    Index = HasIndex andalso bench_lot:index_option(),
    Given = #{store => {Module, Options#{table => Table}}, index => Index, settle_ms => 1},
    {ok, Type} = holt_entity:start_link(?TYPE, Given),
    true = unlink(Type),
    persistent_term:put(?TYPE, Type).

call(Id, Request) ->
    holt_entity:call(?TYPE, Id, Request, 30000).

sql(Statements) ->
    {_Store, Query} = persistent_term:get(?MODULE),
    lists:foreach(fun(Sql) -> {ok, _} = Query(Sql, []) end, Statements).
