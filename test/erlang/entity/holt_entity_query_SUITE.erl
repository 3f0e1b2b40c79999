%% SPDX-License-Identifier: Apache-2.0
%% @doc Queries by field have the same results with every store.
-module(holt_entity_query_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_lots, [call/2, put_all/1, listed/1, found/1, explained/3]).

-define(LOT, holt_ct_lot).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        {group, sqlite},
        {group, postgres},
        tests_see_only_their_own_rows,
        cursors_are_safe_in_a_url,
        index_needs_its_callbacks,
        bad_arguments_are_explained
    ] ++
        holt_ct:extended([{group, map}, {group, wrapped}, {group, sandbox}]).

groups() ->
    Cases = [
        values_sort_by_type_and_value,
        tests_select_values_of_their_type,
        dates_and_times_match_no_other_strings,
        pages_stay_right_when_values_repeat,
        listing_follows_saves_and_deletes,
        unindexable_state_is_not_stored
    ],
    [
        {map, [expired_states_are_left_out | Cases]},
        {sqlite, [expired_states_are_left_out, tests_see_only_their_own_rows | Cases]},
        {postgres, [expired_states_are_left_out | Cases]},
        {wrapped, [
            dates_and_times_match_no_other_strings,
            pages_stay_right_when_values_repeat,
            listing_follows_saves_and_deletes
        ]},
        {sandbox, [pages_stay_right_when_values_repeat, listing_follows_saves_and_deletes]}
    ].

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(holt_ct_writer:db(Config)).

init_per_group(map, Config) -> [{options, #{store => holt_store_map}} | Config];
init_per_group(wrapped, Config) -> [{options, #{store => holt_ct_packed_store}} | Config];
init_per_group(sandbox, Config) -> [{options, #{sandbox => true}} | Config];
init_per_group(_Database, Config) -> Config.
end_per_group(_Group, _Config) -> ok.

init_per_testcase(_Case, Config) -> holt_ct_lots:set_up(Config).
end_per_testcase(_Case, _Config) -> holt_ct_lots:tear_down().

values_sort_by_type_and_value(Config) ->
    start(Config, #{}),
    Ascending = [
        [false, true],
        [-(1 bsl 128), -10, -9.5, -1.0e-300, 0, 5.0e-324, 1.0e-5, 0.1, 0.25, 1, 9, 10],
        [1 bsl 53, (1 bsl 53) + 1, 1.0e23, 100000000000000000000000, 1 bsl 128],
        [<<>>, <<1>>, <<"\"">>, {9, 30, 0}, <<"1">>, {10, 0, 0}],
        [{2026, 2, 1}, {{2026, 2, 1}, {9, 0, 0}}, {{2026, 2, 1}, {10, 0, 0}}, {2026, 10, 1}],
        [<<"B">>, <<"\\">>, a, <<"a b">>, <<"ab">>, z, <<"é"/utf8>>, <<"😀"/utf8>>],
        [undefined]
    ],
    Numbered = lists:enumerate(lists:append(Ascending)),
    %% The order of the ids is the opposite one.
    put_all([{100 - N, #{v => Value}} || {N, Value} <- Numbered]),
    Ids = [100 - N || {N, _} <- Numbered],
    ?assertEqual(Ids, listed(#{order_by => v})),
    ?assertEqual(lists:reverse(Ids), listed(#{order_by => [{desc, v}]})),
    [?assertEqual({Value, [100 - N]}, {Value, found(#{v => Value})}) || {N, Value} <- Numbered],
    ?assertEqual(lists:sort(Ids), found(#{v => {in, lists:append(Ascending)}})).

tests_select_values_of_their_type(Config) ->
    start(Config, #{}),
    Values = [1, 2.0, 3, <<"2">>, open, true, nil],
    put_all([{missing, #{w => 1}} | [{Value, #{v => Value, w => 2}} || Value <- Values]]),
    [
        ?assertEqual({Where, Ids}, {Where, found(Where)})
     || {Where, Ids} <- [
            {#{v => 2}, [2.0]},
            {#{<<"v">> => <<"open">>}, [open]},
            {#{v => nil}, [missing, nil]},
            {#{v => {in, [3.0, undefined, true]}}, [3, missing, nil, true]},
            {#{v => {in, []}}, []},
            {#{v => {'>', 2}}, [3]},
            {#{v => {'>=', 2}}, [2.0, 3]},
            {#{v => {'<', 2}}, [1]},
            {#{v => {'=<', 2}}, [1, 2.0]},
            {#{v => {'<=', <<"z">>}}, [open, <<"2">>]},
            {#{v => {'>', false}}, [true]},
            {[{v, {'>', 1}}, {v, {'<', 3}}], [2.0]},
            {[{v, nil}, {w, 2}], [nil]},
            {#{v => <<"'; DROP TABLE holt_store; --">>}, []},
            {#{title => 1}, []}
        ]
    ].

dates_and_times_match_no_other_strings(Config) ->
    start(Config, #{}),
    Strings = [<<>>, never, <<"15 May">>, <<"2026">>, <<"2026-03-01?">>, <<"2026-03-01\n">>],
    Dates = [{date, {2026, 3, 1}}, {datetime, {{2026, 3, 1}, {9, 0, 0}}}, {iso, <<"2026-03-02">>}],
    Values = [{time, {20, 0, 0}} | Dates] ++ lists:enumerate(Strings),
    put_all([{Id, #{v => Value}} || {Id, Value} <- Values]),
    ?assertEqual([date, datetime, iso], found(#{v => {'>', {1999, 1, 1}}})),
    ?assertEqual([date, datetime], found(#{v => {'<', {{2026, 3, 1}, {10, 0, 0}}}})),
    ?assertEqual([time], found(#{v => {'>=', {0, 0, 0}}})),
    ?assertEqual([time], found(#{v => {'<', {23, 0, 0}}})).

pages_stay_right_when_values_repeat(Config) ->
    start(Config, #{}),
    Lots = [{Id, #{price => Id rem 4, note => Id}} || Id <- lists:seq(1, 130)],
    put_all(Lots),
    ByPrice = [{Id, Lot} || Price <- [1, 2, 3], {Id, #{price := P} = Lot} <- Lots, P =:= Price],
    Dear = #{where => #{price => {'>=', 1}}, states => true, limit => 20},
    ?assertEqual(ByPrice, listed(Dear#{order_by => price})),
    ?assertEqual(lists:reverse(ByPrice), listed(Dear#{order_by => {desc, price}})),
    ?assertEqual(lists:sort(ByPrice), listed(Dear)),
    ?assertEqual(Lots, listed(#{states => true, limit => 50})),
    ?assertEqual(130, holt_entity:count(?LOT)),
    %% A full last page has no cursor, and a cursor does not depend on its row.
    ?assertMatch({[_ | _], none}, holt_entity:list(?LOT, Dear#{limit := length(ByPrice)})),
    {[4, 8], Cursor} = holt_entity:list(?LOT, #{order_by => price, limit => 2}),
    ok = holt_entity:delete(?LOT, 8),
    Next = #{order_by => price, limit => 2, 'after' => Cursor},
    ?assertMatch({[12, 16], _}, holt_entity:list(?LOT, Next)),
    %% A cursor from outside the bounds does not lift them.
    ?assertMatch({[3, 7], _}, holt_entity:list(?LOT, Next#{where => #{price => {'>', 2}}})).

listing_follows_saves_and_deletes(Config) ->
    start(Config, #{}),
    put_all([{Id, #{status => open}} || Id <- [a, b, c]]),
    ok = call(a, {put, #{status => sold}}),
    ok = holt_entity:delete(?LOT, b),
    %% The time of this alarm could be that of a blank row.
    ok = call(c, {alarm, {at, (1 bsl 42) - 1}}),
    ?assertEqual({[c], [a]}, {found(#{status => open}), found(#{status => sold})}),
    ok = holt_entity:reindex(?LOT),
    ?assertEqual([a, c], listed(#{order_by => [{desc, status}]})).

unindexable_state_is_not_stored(Config) ->
    start(Config, #{}),
    ok = call(a, {put, #{title => lamp}}),
    Failure = {unindexable, {field, <<"title">>, nul}},
    [?assertExit({Failure, _}, call(Id, {put, #{title => <<"a", 0>>}})) || Id <- [a, b]],
    ?assertEqual([{a, #{title => lamp}}], listed(#{order_by => title, states => true})).

expired_states_are_left_out(Config) ->
    start(Config, #{expire_ms => 300, idle_ms => infinity}),
    ok = call(kept, {alarm, 600000}),
    put_all([{Id, #{status => open}} || Id <- [kept, expired]]),
    holt_ct:wait_until(fun() -> holt_entity:peek(?LOT, expired) =:= error end),
    ?assertEqual({[kept], [kept]}, {found(#{status => open}), found(#{})}).

tests_see_only_their_own_rows(Config) ->
    start(Config, #{sandbox => true}),
    ok = call(mine, {put, #{status => open}}),
    Other = fun() -> {call(other, {put, #{status => open}}), found(#{status => open})} end,
    ?assertEqual([{ok, [other]}], holt_ct_writer:results([holt_ct_writer:spawn_call(Other)])),
    ?assertEqual({[mine], [mine]}, {found(#{status => open}), found(#{})}),
    Mine = "SELECT token FROM holt_store WHERE id = 'mine'",
    case holt_ct_sqlite:path() of
        none -> ?assertMatch([_], holt_ct_lots:sql(Config, Mine));
        Path -> ?assertMatch([_], holt_ct_sqlite:sql(Path, Mine))
    end.

cursors_are_safe_in_a_url(Config) ->
    start(Config, #{}),
    put_all([{<<N, 255, 254, 251>>, #{v => <<"?>~/+">>}} || N <- [1, 2]]),
    Page = #{order_by => v, limit => 1},
    {_, Cursor} = holt_entity:list(?LOT, Page#{'after' => <<>>}),
    ?assertEqual(Cursor, uri_string:quote(Cursor)),
    Cut = [binary:part(Cursor, 0, Bytes) || Bytes <- lists:seq(1, byte_size(Cursor) - 1)],
    Forged = holt_entity_cursor:encode({<<0>>, <<>>}, {text, <<"holt_ct_lot">>, {asc, <<"v">>}}),
    Damaged = [Forged, <<Cursor/binary, "AA">>, <<"page2">>, <<"_", 255>> | Cut],
    Others = [#{}, #{states => true}, #{order_by => w}, #{order_by => {desc, v}}],
    [
        assert_explained(holt_entity, list, [?LOT, Options], "the cursor of the previous page")
     || Options <- [Page#{'after' => Bad} || Bad <- Damaged] ++
            [Other#{'after' => Cursor} || Other <- Others]
    ],
    %% Without the options of a query it is the cursor of release 0.5.0.
    {[Id], Key} = holt_entity:list(?LOT, #{limit => 1}),
    ?assertEqual(holt_entity_key:encode(Id), Key).

%% That suite is a store without the optional callbacks.
index_needs_its_callbacks(Config) ->
    Bare = [holt_ct_entity, [{index, [v]}]],
    Plain = [?LOT, #{index => [v], store => holt_entity_rows_SUITE}],
    assert_explained(holt_entity, start_link, Plain, "lacks the callback save/6"),
    assert_explained(holt_entity, start_link, Bare, "the callback index/1"),
    start(Config, #{index => false}),
    assert_explained(holt_entity, list, [?LOT, #{order_by => v}], "has no index"),
    assert_explained(holt_entity, count, [?LOT, #{where => #{v => 1}}], "has no index"),
    assert_explained(holt_entity, reindex, [?LOT], "has no index").

bad_arguments_are_explained(Config) ->
    start(Config, #{}),
    [
        assert_explained(holt_entity, list, [?LOT, Options], ["argument 2: the option ", Text])
     || {Options, Text} <- [
            {#{where => open}, "where must be a map or list"},
            {#{where => [open]}, "where must be made of pairs"},
            {#{where => #{<<"a'b">> => 1}}, "where must be a field's name"},
            {#{where => #{v => {like, 1}}}, "where tests v with {like,1}, whose operator"},
            {#{where => #{v => {in, 1}}}, "where tests v with 1, which is not a list"},
            {#{where => #{v => {'<', nil}}}, "where tests v with nil, which cannot be compared"},
            {#{where => #{v => <<0>>}}, "where tests v with <<0>>, a string with a NUL"},
            {#{where => #{v => [1]}}, "where tests v with [1], a list; convert it"},
            {#{order_by => [a, b]}, "order_by must be one field"},
            {#{order_by => {up, a}}, "order_by must be one field"},
            {#{order_by => <<"a b">>}, "order_by must be a field's name"},
            {#{states => yes}, "states must be true or false"}
        ]
    ],
    assert_explained(holt_entity, count, [?LOT, #{limit => 1}], "argument 2: there is no option"),
    assert_explained(holt_entity, fold, [?LOT, fun max/2, 0, #{limit => 0}], "argument 4: the"),
    [
        assert_explained(holt_store_postgres, Function, Arguments, Text)
     || {Function, Arguments, Text} <- [
            {schema, [#{version => 3}], "version must be 1 or 2"},
            {schema, [#{from => 1}], "together with the version 2"},
            {index, [[], #{}], "argument 1: not a list of one to four names"},
            {index, [[<<"a'b">>], #{}], "argument 1: not a list of one to four names"},
            {index, [[a], #{concurrently => 1}], "argument 2: the option concurrently"}
        ]
    ].

%%--------------------------------------------------------------------

start(Config, Options) ->
    holt_ct_lots:start(maps:merge(proplists:get_value(options, Config, #{}), Options)).

assert_explained(Module, Function, Arguments, Text) ->
    Explained = explained(Module, Function, Arguments),
    ?assertNotEqual(nomatch, string:find(Explained, lists:flatten(Text)), lists:flatten(Explained)).
