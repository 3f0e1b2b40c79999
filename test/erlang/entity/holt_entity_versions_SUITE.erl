%% SPDX-License-Identifier: Apache-2.0
%% @doc The action `save', `migrate_all' and `versions', on one node.  The suite is its own entity
%% type, whose version a case can raise as a reload does.
-module(holt_entity_versions_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_writer, [spawn_call/1, results/1]).

-define(HOUR, 3600000).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        save_stores_an_unchanged_state,
        migrates_in_postgres,
        migrates_in_the_map,
        migrates_in_sqlite,
        migrates_only_its_own_sandbox,
        migration_stores_the_fields,
        migration_yields_to_saves_and_deletes,
        dormant_copy_keeps_the_new_version,
        bad_states_harm_no_other,
        reload_ends_the_migration,
        store_has_to_list_its_rows
        | holt_ct:extended([migrates_in_a_custom_store, failing_store_ends_the_migration])
    ].

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(holt_ct_writer:db(Config)).

init_per_testcase(_Case, Config) ->
    set_version(1),
    holt_ct_writer:set_up([activate], Config).

end_per_testcase(_Case, _Config) ->
    ok = holt_ct_postgres:fault(none),
    stop(),
    holt_ct_writer:tear_down().

save_stores_an_unchanged_state(_Config) ->
    start(#{}),
    ?assertEqual([legacy, new, new], [call(imported, get), call(read, get), call(saved, save)]),
    ?assertEqual([{ok, legacy}, error, {ok, new}], lists:map(fun peek/1, [imported, read, saved])),
    set_version(2),
    ?assertEqual([{v2, legacy}, {v2, new}], [call(imported, get), call(saved, save)]),
    ?assertEqual(#{1 => 1, 2 => 1}, versions()).

migrates_in_postgres(_Config) -> migrates(#{}).
migrates_in_the_map(_Config) -> migrates(#{store => holt_store_map}).
migrates_in_sqlite(Config) ->
    migrates(#{store => holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config))}).
migrates_in_a_custom_store(_Config) -> migrates(#{store => holt_ct_packed_store}).

%% Entity 1 is active in the new version, and entity 2 still in the old one.
migrates(Options) ->
    start(Options#{expire_ms => 1000 * ?HOUR}),
    Ids = lists:seq(1, 105),
    Alarms = fun(Id) -> [{alarm, name, ?HOUR} || Id rem 3 =:= 0] end,
    results([spawn_call(fun() -> call(Id, {put, Id, Alarms(Id)}) end) || Id <- Ids]),
    [ok = holt_entity:stop(?MODULE, Id) || Id <- Ids -- [2]],
    set_version(2),
    {v2, 1} = call(1, get),
    [receive {event, activate, Id, _} -> ok end || Id <- [1 | Ids]],
    Active = holt_entity:whereis(?MODULE, 1),
    Wanted = [{Due, Row#{version := 2, state := {v2, N}}} || {Due, #{state := N} = Row} <- rows()],
    ?assertEqual(#{1 => 105}, versions()),
    ?assertEqual(ok, migrate_all()),
    ?assertEqual([{1, Active}], holt_names:registered(?MODULE)),
    ?assertEqual(ok, migrate_all()),
    ?assertEqual({#{2 => 105}, Wanted}, {versions(), rows()}),
    ?assertEqual({{v2, 1}, Active}, {call(1, save), holt_entity:whereis(?MODULE, 1)}),
    ?assertEqual(none, receive {event, activate, _, _} = Event -> Event after 0 -> none end).

migrates_only_its_own_sandbox(_Config) ->
    start(#{sandbox => true}),
    results([spawn_call(fun() -> plant([{a, foreign}]) end)]),
    plant([{a, own}, {b, raises}]),
    set_version(2),
    ?assertMatch({error, #{first := [{b, {crashed, _}}]}}, migrate_all()),
    ?assertEqual(#{1 => 1, 2 => 1}, versions()),
    ?assertEqual([foreign, raises, {v2, own}], states()).

migration_stores_the_fields(Config) ->
    holt_ct_lots:migrate(Config, holt_store_postgres:schema(#{from => 1, version => 2})),
    Migrate = fun(Options) ->
        set_version(1),
        start(Options#{index => [migrated]}),
        plant([{a, 1}]),
        set_version(2),
        ?assertEqual(ok, migrate_all()),
        ?assertEqual({[a], none}, holt_entity:list(?MODULE, #{where => #{migrated => true}})),
        ok = holt_entity:delete(?MODULE, a)
    end,
    Sqlite = holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
    lists:foreach(Migrate, [#{}, #{store => Sqlite}, #{store => holt_ct_packed_store}]).

%% These states are from before `expire_ms', so only the changed one begins to expire.
migration_yields_to_saves_and_deletes(_Config) ->
    start(#{}),
    plant([{Id, Id} || Id <- [saved, deleted, loaded, passive]]),
    set_version(2),
    start(#{expire_ms => ?HOUR}),
    Sign = {holt_entity_migration, sign, 1},
    ok = holt_entity_signatures_SUITE:trace_calls(Sign),
    holt_ct_writer:hold(),
    Migration = spawn_call(fun migrate_all/0),
    Write = holt_ct_writer:held(),
    ?assertEqual({call_count, 1}, erlang:trace_info(Sign, call_count)),
    ok = holt_ct_postgres:fault(none),
    ok = call(saved, {put, later, []}),
    ok = holt_entity:stop(?MODULE, saved),
    ok = holt_entity:delete(?MODULE, deleted),
    {v2, loaded} = call(loaded, get),
    holt_ct_writer:release(Write),
    ?assertEqual([ok], results([Migration])),
    ?assertEqual([later, {v2, loaded}, {v2, passive}], states()),
    ?assertEqual([later], [State || {Due, #{state := State}} <- rows(), Due =/= none]).

%% One sender is woken for its cast, and writes its row when that has been applied.
dormant_copy_keeps_the_new_version(_Config) ->
    start(#{}),
    ok = application:set_env(?MODULE, takes_casts, false),
    [ok = call(Id, {send, receiver}) || Id <- [dormant, passive]],
    start(#{version => 2}),
    Wake = fun(Id) -> {ok, _} = holt_target_entity:deliver({?MODULE, Id}, wake, 30000) end,
    Wake(dormant),
    Dormant = holt_entity:whereis(?MODULE, dormant),
    ?assertEqual(ok, migrate_all()),
    ?assertEqual(Dormant, holt_entity:whereis(?MODULE, dormant)),
    ok = application:set_env(?MODULE, takes_casts, true),
    Wake(passive),
    holt_ct:wait_until(fun() -> [Due || {Due, _} <- rows()] =:= [none, none, none] end),
    ?assertEqual([{got, {got, new}}, {v2, sent}, {v2, sent}], states()),
    ?assertEqual(#{2 => 3}, versions()).

bad_states_harm_no_other(Config) ->
    start(#{}),
    plant([{Id, Id} || Id <- [damaged, fine, grows, hangs, raises, refused]]),
    Sql = fun(Text) -> holt_ct_lots:sql(Config, Text) end,
    Sql("UPDATE holt_store SET data = 'x' WHERE position('damaged' in key) > 0"),
    Sql("ALTER TABLE holt_store ADD CHECK (position('forbidden' in data) = 0)"),
    start(#{version => 2, store_ms => 1000, state_bytes_max => 1000}),
    {error, #{count := 5, first := Failed}} = migrate_all(),
    ?assertMatch(
        [
            {damaged, {undecodable_state, corrupt}},
            {grows, {state_too_large, _, 1000}},
            {hangs, timeout},
            {raises, {crashed, _}},
            {refused, {store_error, _}}
        ],
        lists:sort(Failed)
    ),
    ?assertEqual(#{1 => 4, 2 => 1, undecodable => 1}, versions()).

reload_ends_the_migration(_Config) ->
    start(#{}),
    plant([{a, reloads}]),
    set_version(2),
    ?assertExit({{crashed, version_changed}, _}, migrate_all()),
    ?assertEqual(#{1 => 1}, versions()).

failing_store_ends_the_migration(_Config) ->
    start(#{}),
    plant([{Id, Id} || Id <- lists:seq(1, 100)]),
    start(#{version => 2, store_ms => 500}),
    new = call(other, get),
    OnlyPages = fun
        (<<"SELECT key", _/binary>>, _, Run) -> Run();
        (_Sql, _, _Run) -> {error, [{code, <<"25006">>}]}
    end,
    ok = holt_ct_postgres:fault({through, OnlyPages}),
    ?assertExit({{store_error, _}, _}, migrate_all()).

store_has_to_list_its_rows(_Config) ->
    start(#{store => {holt_ct_tenant_store, #{refusal => fun() -> {ok, 0, none} end}}}),
    Texts = [holt_ct_lots:explained(holt_entity, F, [?MODULE]) || F <- [migrate_all, versions]],
    [?assertNotEqual(nomatch, string:find(Text, "lacks the callback list/3")) || Text <- Texts].

%%--------------------------------------------------------------------
%% The entity

version() -> application:get_env(?MODULE, version, 1).

init(imported) -> {ok, legacy, save};
init(_Id) -> {ok, new}.

handle_call(get, _From, State) -> {reply, State, State};
handle_call(save, _From, State) -> {reply, State, State, [save]};
handle_call({put, State, Actions}, _From, _State) -> {reply, ok, State, Actions};
handle_call({send, To}, _From, _State) -> {reply, holt_entity:cast(?MODULE, To, got), sent}.

handle_cast(got, State) ->
    {ok, true} = application:get_env(?MODULE, takes_casts),
    {noreply, {got, State}}.

handle_alarm(_Name, State) -> {noreply, State}.

index(State) -> #{migrated => is_tuple(State)}.

migrate(1, raises) -> error(raised);
migrate(1, hangs) -> timer:sleep(infinity);
migrate(1, grows) -> {ok, <<0:16000>>};
migrate(1, refused) -> {ok, forbidden};
migrate(1, reloads) -> {set_version(3), v3};
migrate(1, State) -> {ok, {v2, State}}.

%%--------------------------------------------------------------------

set_version(Version) -> application:set_env(?MODULE, version, Version).
call(Id, Request) -> holt_entity:call(?MODULE, Id, Request, 30000).
peek(Id) -> holt_entity:peek(?MODULE, Id).
migrate_all() -> holt_entity:migrate_all(?MODULE).
versions() -> holt_entity:versions(?MODULE).

start(Options) ->
    stop(),
    Times = #{settle_ms => 1, store_ms => 30000, poll_ms => ?HOUR},
    Defaults = Times#{store => holt_ct_postgres:store(#{}), version => fun ?MODULE:version/0},
    {ok, Pid} = holt_entity:start_link(?MODULE, maps:merge(Defaults, Options)),
    unlink(Pid).

stop() ->
    Type = whereis('holt.holt_entity_versions_SUITE.entities'),
    is_pid(Type) andalso gen_server:stop(Type).

plant(Pairs) ->
    [ok = call(Id, {put, State, []}) || {Id, State} <- Pairs],
    [ok = holt_entity:stop(?MODULE, Id) || {Id, _} <- Pairs].

rows() ->
    #{store := Store} = holt_entity_config:find(?MODULE),
    {ok, Rows} = holt_entity_store:select(Store, holt_entity_query:all(data, 1000)),
    [
        {Due, Row}
     || #{due := Due, data := <<Data/binary>>} <- Rows, {ok, Row} <- [holt_entity_row:decode(Data)]
    ].

states() ->
    lists:sort([State || {_Due, #{state := State}} <- rows()]).
