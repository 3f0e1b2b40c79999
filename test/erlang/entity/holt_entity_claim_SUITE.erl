%% SPDX-License-Identifier: Apache-2.0
%% @doc Two entity types of one node never have the same rows.
-module(holt_entity_claim_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-define(CART, holt_ct_entity).
-define(LOT, holt_ct_lot).
-define(NAME, <<"basket">>).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        second_type_is_refused,
        other_tables_are_accepted,
        name_is_free_after_a_stop,
        one_of_two_concurrent_starts_is_refused,
        names_of_holt_are_refused
    ].

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(holt_ct_writer:db(Config)).

init_per_testcase(_Case, Config) ->
    _ = holt_ct_lots:set_up(Config),
    [{path, holt_ct_sqlite:new_path(Config)} | Config].

end_per_testcase(_Case, _Config) ->
    stop_all(),
    holt_ct_lots:tear_down().

%% The indexes of a SQLite store do not make another table.
second_type_is_refused(Config) ->
    Postgres = holt_ct_postgres:store(#{}),
    {Module, Options} = Sqlite = sqlite(Config),
    [
        begin
            {ok, First} = start(?CART, #{store => Store, stored_as => ?NAME}),
            Again = start(?CART, #{store => Store, stored_as => ?NAME}),
            ?assertEqual({error, {already_started, First}}, Again),
            assert_refused(#{store => Same, stored_as => ?NAME}, "already stores its states as"),
            stop_all(),
            {ok, _} = start(?CART, #{store => Store}),
            OwnName = #{store => Same, stored_as => <<"holt_ct_entity">>},
            assert_refused(OwnName, "holt_ct_entity already stores"),
            stop_all()
        end
     || {Store, Same} <- [
            {Postgres, holt_ct_postgres:store(#{resends => true})},
            {Sqlite, {Module, Options#{indexes => [[price]]}}},
            {holt_ct_packed_store, holt_ct_packed_store}
        ]
    ].

other_tables_are_accepted(Config) ->
    holt_ct_lots:migrate(Config, holt_store_postgres:schema(#{table => lots})),
    [
        begin
            {ok, _} = start(?CART, #{store => Store, stored_as => ?NAME}),
            {ok, _} = start(?LOT, #{store => Other, stored_as => ?NAME}),
            ok = holt_ct_lots:call(1, {put, #{price => 1}}),
            ?assertEqual(error, holt_entity:peek(?CART, 1)),
            stop_all()
        end
     || {Store, Other} <- [
            {holt_ct_postgres:store(#{}), holt_ct_postgres:store(#{table => lots})},
            {sqlite(Config), holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config))},
            {holt_store_map, holt_store_map}
        ]
    ].

%% A type that takes over the rows of a stopped one has been renamed.
name_is_free_after_a_stop(Config) ->
    Options = #{store => sqlite(Config), stored_as => ?NAME},
    {ok, _} = start(?LOT, Options),
    ok = holt_ct_lots:call(1, {put, #{price => 1}}),
    stop_all(),
    {ok, _} = start(?LOT, Options#{stored_as := <<"lot">>}),
    {error, {already_started, _}} = start(?LOT, Options),
    {ok, Renamed} = start(?CART, Options),
    ?assertEqual({ok, #{price => 1}}, holt_entity:peek(?CART, 1)),
    holt_ct_lots:stop(),
    assert_refused(Options, "already stores"),
    ok = gen_server:stop(Renamed),
    ?assertMatch({ok, _}, start(?LOT, Options)).

one_of_two_concurrent_starts_is_refused(Config) ->
    Options = #{store => sqlite(Config), stored_as => ?NAME},
    Start = fun(Type) ->
        try start(Type, Options) of
            {ok, _} -> started
        catch
            error:badarg -> refused
        end
    end,
    [
        begin
            Starts = [holt_ct_writer:spawn_call(fun() -> Start(T) end) || T <- [?CART, ?LOT]],
            ?assertEqual([refused, started], lists:sort(holt_ct_writer:results(Starts))),
            stop_all()
        end
     || _ <- lists:seq(1, 5)
    ].

names_of_holt_are_refused(Config) ->
    Text = "stored_as must be a name that does not begin with $holt_",
    assert_refused(#{store => sqlite(Config), stored_as => <<"$holt_types">>}, Text),
    ?assertMatch({ok, _}, start(?LOT, #{store => sqlite(Config), stored_as => <<"$holt">>})).

%%--------------------------------------------------------------------

sqlite(Config) ->
    holt_ct_sqlite:store(proplists:get_value(path, Config)).

start(Type, Options) ->
    Result = holt_entity:start_link(Type, Options#{settle_ms => 1, store_ms => 30000}),
    [unlink(Pid) || {ok, Pid} <- [Result]],
    Result.

stop_all() ->
    holt_ct_lots:stop(),
    [gen_server:stop(Pid) || Pid <- [whereis('holt.holt_ct_entity.entities')], is_pid(Pid)].

assert_refused(Options, Text) ->
    holt_entity_coverage_SUITE:assert_explained(start_link, [?LOT, Options], Text).
