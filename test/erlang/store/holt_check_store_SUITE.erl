%% SPDX-License-Identifier: Apache-2.0
%% @doc The contract on holt's stores, and on a store in a table that has one flaw at a time.
-module(holt_check_store_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-define(FLAWED, holt_ct_flawed_store).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [map, sqlite, postgres] ++ holt_ct:extended([each_flaw_is_found, invalid_store_is_refused]).

init_per_suite(Config) ->
    ok = application:set_env(holt, default, false),
    Config.

end_per_suite(_Config) ->
    ok = application:stop(holt),
    application:unset_env(holt, default).

map(_Config) ->
    ?assertEqual(ok, holt_test:check_store(holt_store_map)),
    ?assertEqual([], holt_nif:instances()).

sqlite(Config) ->
    Path = filename:join(proplists:get_value(priv_dir, Config), "holt.db"),
    ?assertEqual(ok, holt_test:check_store({holt_store_sqlite, #{path => Path}})).

postgres(_Config) ->
    Db = holt_ct_postgres:start(),
    try
        {ok, _} = holt_ct_postgres:start_pool(map_get(port, Db)),
        Check = fun(Options) -> holt_test:check_store(holt_ct_postgres:store(Options)) end,
        {error, [{available, Text}]} = Check(#{table => absent}),
        ?assertNotEqual(nomatch, string:find(Text, "the table absent does not exist")),
        ok = holt_ct_postgres:take_over(cart, 1, [tea], none),
        Rows = <<"SELECT key, token, data FROM holt_store WHERE kind <> '$holt_nodes'">>,
        {ok, [_]} = Before = holt_ct_postgres:sql(Db, Rows),
        ?assertEqual(ok, Check(#{resends => true})),
        Upgrade = holt_store_postgres:schema(#{from => 1, version => 2}),
        [{ok, _} = holt_ct_postgres:sql(Db, Sql) || Sql <- Upgrade],
        ?assertEqual(ok, Check(#{})),
        ?assertEqual(ok, holt_test:check_store(holt_ct_packed_store)),
        ?assertEqual(Before, holt_ct_postgres:sql(Db, Rows))
    after
        holt_ct_postgres:stop(Db)
    end.

each_flaw_is_found(_Config) ->
    ?assertEqual({ok, []}, check(none)),
    Flaws = [
        {child_fails, child_specs, "must start"},
        {acquire_raises, available, "acquire must succeed"},
        {empty_for_missing, missing_row, "no data"},
        {truncates, save, "100 kB"},
        {upserts, first_save, "created the row"},
        {{unfenced, save}, fencing, "save must be fenced"},
        {{unfenced, renew}, fencing, "renew must be fenced"},
        {{unfenced, delete}, fencing, "delete must be fenced"},
        {acquire_keeps_token, takeover, "another copy's acquire"},
        {no_lock, atomicity, "at most one"},
        {counts_per_row, delete, "created again"},
        {ignores_kind, kinds, "another kind"},
        {repeats_cursor, due, "page"},
        {repeats_cursor, list, "page"},
        {peek_acquires, peek, "token"},
        {sorts_batch, batch, "order"},
        {release_fails, release, "ok"},
        {finds_any_probe, probes, "only a stored probe"},
        {ignores_where, select, "condition"},
        {save_clears_index, select, "save/5"},
        {ignores_version, reindex, "skip"},
        {lease_is_free, lease, "held"},
        {acquire_keeps_token, lease, "grow"},
        {revives_lease, lease, "ended"}
    ],
    IsFound = fun({Flaw, Rule, Words}) ->
        case check(Flaw) of
            {{error, All}, _} -> string:find(proplists:get_value(Rule, All, ""), Words) =/= nomatch;
            {ok, _} -> false
        end
    end,
    ?assertEqual([], [Flaw || Flaw <- Flaws, not IsFound(Flaw)]).

invalid_store_is_refused(_Config) ->
    Explain = fun(Store) ->
        try
            holt_test:check_store(Store)
        catch
            error:badarg:Stack -> map_get(1, holt_error:format_error(badarg, Stack))
        end
    end,
    ?assertNotEqual(nomatch, string:find(Explain(lists), "a holt_store module")),
    ?assertNotEqual(nomatch, string:find(Explain({holt_store_map, #{tabel => x}}), "tabel")).

check(Flaw) ->
    Table = ets:new(?MODULE, [ordered_set, public]),
    Result = holt_test:check_store({?FLAWED, #{rows => Table, flaw => Flaw}}),
    {Result, ets:tab2list(Table)}.
