%% SPDX-License-Identifier: Apache-2.0
%% @doc Queries beside rows from before a change of `index/1'.
-module(holt_entity_coverage_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_lots, [start/1, call/2, put_all/1, listed/1, found/1]).

-define(LOT, holt_ct_lot).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    OnPostgres = [
        checked_field_costs_no_statement, save_during_the_check_is_no_gap, load_may_query_its_type
    ],
    cases() ++ OnPostgres ++ [{group, sqlite}].

groups() ->
    [{sqlite, cases()}].

cases() ->
    [new_index_needs_a_reindex, new_field_fails_only_its_queries, refusal_outlasts_half_a_reindex].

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
    start(#{}),
    ?assertExit({{needs_reindex, status}, _}, holt_entity:count(?LOT, #{where => #{status => 1}})),
    ?assertExit({{needs_reindex, <<"paid">>}, _}, listed(#{where => #{<<"paid">> => nil}})),
    ?assertEqual({[a, b], 2}, {found(#{}), holt_entity:count(?LOT)}),
    ok = holt_entity:reindex(?LOT),
    ?assertEqual({[a, b], [a, b]}, {found(#{status => open}), found(#{paid => nil})}).

%% Version 2 has the field `migrated'.  A save makes the sample of its row outdated.
new_field_fails_only_its_queries(_Config) ->
    start(#{}),
    put_all([{a, #{price => 1, seller => nil}}, {b, #{price => 2}}]),
    ?assertEqual([], found(#{migrated => a})),
    start(#{version => 2}),
    ?assertEqual({[a], [a, b]}, {found(#{price => 1}), found(#{seller => nil})}),
    Both = #{where => #{price => 1}, order_by => migrated},
    ?assertExit({{needs_reindex, migrated}, _}, listed(Both)),
    ok = call(a, bid),
    ?assertExit({{needs_reindex, migrated}, _}, found(#{migrated => b})),
    ok = call(b, bid),
    ?assertEqual([b], found(#{migrated => b})).

refusal_outlasts_half_a_reindex(_Config) ->
    true = register(?MODULE, self()),
    start(#{index => false}),
    put_all([{Id, #{price => 1}} || Id <- lists:seq(1, 149)]),
    put_all([{150, #{price => 1, note => {load, fun ?MODULE:hold/0}}}]),
    start(#{}),
    Reindex = holt_ct_writer:spawn_call(fun() -> holt_entity:reindex(?LOT) end),
    Loader = holt_ct_local:received(loading),
    ?assertExit({{needs_reindex, price}, _}, found(#{price => 1})),
    Loader ! go,
    ?assertEqual([ok], holt_ct_writer:results([Reindex])),
    ?assertEqual(150, holt_entity:count(?LOT, #{where => #{price => 1}})).

checked_field_costs_no_statement(_Config) ->
    start(#{}),
    put_all([{a, #{price => 1}}]),
    [a] = found(#{price => 1}),
    Page = fun() -> holt_entity:list(?LOT, #{order_by => price}) end,
    Misspelt = fun() -> holt_entity:list(?LOT, #{order_by => prize}) end,
    ?assertMatch([[_], [_]], [holt_entity_index_SUITE:statements(Fun) || Fun <- [Page, Misspelt]]).

save_during_the_check_is_no_gap(_Config) ->
    start(#{}),
    put_all([{cleared, #{price => 1}}, {deleted, #{price => 1}}, {kept, #{price => 1}}]),
    Change = fun(Sql, _Parameters, Run) ->
        case string:find(Sql, "key <=") of
            nomatch ->
                Run();
            _OfCheck ->
                ok = holt_ct_postgres:fault(none),
                ok = call(cleared, {put, #{}}),
                ok = holt_entity:delete(?LOT, deleted),
                Run()
        end
    end,
    ok = holt_ct_postgres:fault({through, Change}),
    ?assertEqual([kept], found(#{price => 1})).

load_may_query_its_type(_Config) ->
    start(#{index => false}),
    put_all([{a, #{price => 1, note => {load, fun() -> length(found(#{price => 2})) end}}}]),
    start(#{}),
    ?assertExit({{needs_reindex, price}, _}, found(#{price => 1})),
    ok = holt_entity:reindex(?LOT),
    ?assertEqual([a], found(#{price => 1})).

hold() ->
    ?MODULE ! {loading, self()},
    receive
        go -> true
    end.
