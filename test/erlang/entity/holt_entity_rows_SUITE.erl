%% SPDX-License-Identifier: Apache-2.0
%% @doc Removing and finding stored states, with each store.
-module(holt_entity_rows_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2]).
-import(holt_ct_writer, [call/2, async/2, results/1, db/1, sql/2, rows/1]).

-define(E, holt_ct_entity).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        {group, postgres},
        longer_expiry_keeps_a_state,
        list_needs_the_callbacks_of_the_store,
        bad_arguments_are_explained
    ] ++
        holt_ct:extended([
            {group, map},
            rows_from_before_the_option_expire,
            expiry_rarely_changes_the_indexed_time,
            early_wake_stores_the_exact_expiry,
            damaged_row_is_listed_and_deleted,
            list_reads_few_rows_that_expire_soon,
            {group, sqlite}
        ]).

groups() ->
    Cases = [
        entity_deletes_itself,
        failed_callback_deletes_nothing,
        unchanged_state_expires,
        alarm_and_unsent_cast_prevent_expiry,
        list_pages_through_the_ids,
        peek_disturbs_nothing,
        fire_alarm_runs_it_now
    ],
    OfDatabases = [rows_of_a_sandbox_stay_hidden | Cases],
    [{map, Cases}, {sqlite, OfDatabases}, {postgres, OfDatabases}].

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(db(Config)).

init_per_group(map, Config) -> [{options, #{store => holt_store_map}} | Config];
init_per_group(_Database, Config) -> Config.
end_per_group(_Group, _Config) -> ok.

init_per_testcase(_Case, Config) -> holt_ct_writer:set_up([activate], Config).
end_per_testcase(_Case, _Config) -> holt_ct_writer:tear_down().

%% The test's row is due first, so a poll that has found the other has passed it.
rows_of_a_sandbox_stay_hidden(Config) ->
    start(Config, #{sandbox => true}),
    ok = call(of_test, {alarm, 60000}),
    [Left] = keys(),
    ok = gen_server:stop('holt.holt_ct_entity.entities'),
    start(Config, #{}),
    Key = holt_entity_key:encode(Left),
    Store = holt_ct_writer:store(),
    {ok, Token, Data} = holt_entity_store:call(Store, acquire, [Key, none]),
    {ok, Saved} = holt_entity_store:call(Store, save, [Key, Token, Data, 1]),
    ok = call(own, {alarm, 100}),
    ok = holt_entity:stop(?E, own),
    await_equal({ok, #{alarm => 1}}, fun() -> holt_entity:peek(?E, own) end),
    ?assertEqual({{[own], none}, 1}, {holt_entity:list(?E), holt_entity:count(?E)}),
    ?assertEqual(#{1 => 1}, holt_entity:versions(?E)),
    ?assertMatch({ok, _NotTaken}, holt_entity_store:call(Store, save, [Key, Saved, Data, 1])).

entity_deletes_itself(Config) ->
    start(Config, #{}),
    Delete = fun(State) ->
        ok = holt_entity:delete(?E, holt_entity:id()),
        {noreply, State#{late => true}, {alarm, 0}}
    end,
    [ok = call(Id, {set, on_alarm, Delete}) || Id <- [call, cast, alarm, stays]],
    Calls = [async(call, fun(_, State) -> {reply, bye, element(2, Delete(State))} end)],
    ?assertEqual([bye], results(Calls)),
    ?assertEqual({error, #{}}, {holt_entity:peek(?E, call), call(call, get)}),
    ok = holt_entity:cast(?E, cast, Delete),
    ok = call(alarm, {alarm, 10}),
    await_equal({[stays], none}, fun() -> holt_entity:list(?E) end),
    await_equal([stays], fun() -> keys() end).

failed_callback_deletes_nothing(Config) ->
    start(Config, #{}),
    1 = call(a, {add, n}),
    Crash = fun(_, _) -> exit(holt_entity:delete(?E, a)) end,
    ?assertEqual([{failed, {crashed, ok}}], results([async(a, Crash)])),
    ?assertEqual(2, call(a, {add, n})).

%% Reading is no change.  A passive entity expires without running any of its callbacks.
unchanged_state_expires(Config) ->
    start(Config, #{expire_ms => 1000, poll_ms => 20}),
    Began = os:system_time(millisecond),
    [1 = call(Id, {add, n}) || Id <- [passive, read, changed]],
    ok = holt_entity:stop(?E, passive),
    wait_until(fun() -> call(changed, {add, n}) > 0 andalso call(read, get) =:= #{} end),
    ?assert(os:system_time(millisecond) - Began >= 1000),
    await_equal([changed], fun() -> call(changed, {add, n}) > 1 andalso keys() end),
    ?assertEqual(1, activations(passive)),
    await_equal([], fun keys/0).

alarm_and_unsent_cast_prevent_expiry(Config) ->
    start(Config, #{expire_ms => 50, poll_ms => 20}),
    ok = call(alarm, {alarm, 60000}),
    Cast = fun(_, _) -> {reply, holt_entity:cast(?E, refused, x), #{sent => true}} end,
    ok = call(sender, Cast),
    [ok = holt_entity:stop(?E, Id) || Id <- [alarm, sender]],
    %% The poller has woken the sender, long after it would have expired.
    wait_until(fun() -> is_pid(holt_entity:whereis(?E, sender)) end),
    1 = call(other, {add, n}),
    await_equal([alarm, sender], fun keys/0),
    ok = call(alarm, {alarm, cancel}),
    await_equal([sender], fun keys/0).

rows_from_before_the_option_expire(Config) ->
    start(Config, #{}),
    [1] = lists:usort(results([async(Id, {add, n}) || Id <- lists:seq(1, 1200)])),
    restart(Config, #{expire_ms => 200, poll_ms => 20}),
    holt_ct:wait_until(fun() -> rows(Config) =:= 0 end, 50000).

longer_expiry_keeps_a_state(Config) ->
    start(Config, #{expire_ms => 100, poll_ms => 60000}),
    1 = call(a, {add, n}),
    Expiry = changed_ms(Config, a) + 600000,
    restart(Config, #{expire_ms => 600000, poll_ms => 20}),
    wait_until(fun() -> hd(due_times(Config)) > Expiry - 600000 div 8 end),
    ?assert(hd(due_times(Config)) =< Expiry),
    ?assertEqual(Expiry, changed_ms(Config, a) + 600000),
    ?assertEqual({ok, #{n => 1}}, holt_entity:peek(?E, a)).

%% The saves may span the end of one step.
expiry_rarely_changes_the_indexed_time(Config) ->
    start(Config, #{expire_ms => 30 * 86400000}),
    Times = [call(a, {add, n}) > 0 andalso due_times(Config) || _ <- lists:seq(1, 20)],
    ?assert(length(lists:usort(Times)) =< 2),
    ?assertEqual(0, changed_ms(Config, a) rem 1000),
    %% States that change together are not woken together.
    [1] = lists:usort(results([async(Id, {add, n}) || Id <- lists:seq(1, 100)])),
    ?assert(length(lists:usort([Ms div 60000 || Ms <- due_times(Config)])) > 90).

%% A trigger records what is written, since a slow test would find the rows expired.
early_wake_stores_the_exact_expiry(Config) ->
    start(Config, #{expire_ms => 4000, poll_ms => 20}),
    Record = [
        <<"CREATE TABLE removed (key bytea, data bytea, due_ms bigint, at timestamptz)">>,
        <<"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO removed"
            " VALUES (OLD.key, OLD.data, OLD.due_ms, clock_timestamp()); RETURN NULL; END'">>,
        <<"CREATE TRIGGER note AFTER DELETE ON holt_store FOR EACH ROW EXECUTE FUNCTION note()">>
    ],
    [{ok, _} = sql(Config, Statement) || Statement <- Record],
    Ids = [{Kind, N} || N <- lists:seq(1, 30), Kind <- [active, passive]],
    [1 = call(Id, {add, n}) || Id <- Ids],
    [ok = holt_entity:stop(?E, Id) || {passive, _} = Id <- Ids],
    holt_ct:wait_until(fun() -> rows(Config) =:= 0 end, 50000),
    Select = <<"SELECT key, data, due_ms, (1000 * extract(epoch FROM at))::bigint FROM removed">>,
    {ok, Removed} = sql(Config, Select),
    IsExact = fun([_Key, Data, Due, RemovedMs]) ->
        {ok, #{marks := #{changed := ChangedMs}}} = holt_entity_row:decode(Data),
        ?assert(Due =< ChangedMs + 4000 andalso ChangedMs + 4000 =< RemovedMs),
        Due =:= ChangedMs + 4000
    end,
    Exact = [holt_entity_key:decode(Key) || [Key | _] <- lists:filter(IsExact, Removed)],
    ?assertEqual([active, passive], lists:usort([Kind || {ok, {Kind, _}} <- Exact])).

list_pages_through_the_ids(Config) ->
    start(Config, #{}),
    Ids = [<<"text">>, {tuple, [1.5]}, #{a => 1} | lists:seq(1, 2500)],
    [1] = lists:usort(results([async(Id, {add, n}) || Id <- Ids])),
    #{} = call(only_read, get),
    {First, Cursor} = holt_entity:list(?E),
    ?assertEqual(100, length(First)),
    %% The cursor does not depend on its row.
    ok = holt_entity:delete(?E, lists:last(First)),
    {Others, none} = holt_entity:list(?E, #{limit => 5000, 'after' => Cursor}),
    ?assertEqual(lists:sort(Ids), lists:sort(First ++ Others)),
    Folded = holt_entity:fold(?E, fun(Id, Acc) -> [Id | Acc] end, []),
    ?assertEqual(lists:droplast(First) ++ Others, lists:reverse(Folded)).

peek_disturbs_nothing(Config) ->
    start(Config, #{}),
    1 = call(a, {add, n}),
    Pid = holt_entity:whereis(?E, a),
    ?assertEqual({{ok, #{n => 1}}, error}, {holt_entity:peek(?E, a), holt_entity:peek(?E, b)}),
    ?assertEqual({2, Pid}, {call(a, {add, n}), holt_entity:whereis(?E, a)}),
    ok = holt_entity:stop(?E, a),
    ok = holt_entity_config:publish((holt_entity_config:current(?E))#{version := 3}),
    ?assertEqual({ok, #{n => 2, migrated_from => 1}}, holt_entity:peek(?E, a)),
    ?assertEqual([], holt_names:registered(?E)).

fire_alarm_runs_it_now(Config) ->
    start(Config, #{}),
    ?assertEqual({error, no_alarm}, holt_entity:fire_alarm(?E, a)),
    ok = call(a, {alarm, 600000}),
    ok = holt_entity:stop(?E, a),
    ?assertEqual(ok, holt_entity:fire_alarm(?E, a)),
    ?assertEqual({ok, #{alarm => 1}}, holt_entity:peek(?E, a)),
    ?assertEqual({error, no_alarm}, holt_entity:fire_alarm(?E, a)).

list_reads_few_rows_that_expire_soon(Config) ->
    start(Config, #{expire_ms => 50000}),
    [1] = lists:usort(results([async(Id, {add, n}) || Id <- lists:seq(1, 1000)])),
    Spread = <<"UPDATE holt_store SET due_ms = ~b + token % 1000 WHERE lease_until IS NULL">>,
    Soon = os:system_time(millisecond) + 50000,
    {ok, _} = sql(Config, iolist_to_binary(io_lib:format(Spread, [Soon]))),
    Statements = counters:new(1, []),
    Counted = fun(_, _, Run) -> counters:add(Statements, 1, 1), Run() end,
    ok = holt_ct_postgres:fault({through, Counted}),
    ?assertEqual(1000, holt_entity:fold(?E, fun(_, Count) -> Count + 1 end, 0)),
    ?assert(counters:get(Statements, 1) < 100).

damaged_row_is_listed_and_deleted(Config) ->
    start(Config, #{}),
    ok = call(a, {alarm, 30000}),
    ok = holt_entity:stop(?E, a),
    Damage = <<"UPDATE holt_store SET data = 'x' WHERE lease_until IS NULL RETURNING token">>,
    {ok, [_]} = sql(Config, Damage),
    ?assertEqual({[a], none}, holt_entity:list(?E)),
    ?assertExit({{undecodable_state, corrupt}, _}, holt_entity:peek(?E, a)),
    ok = holt_entity:delete(?E, a),
    ?assertEqual(0, rows(Config)),
    {ok, _} = sql(Config, <<"ALTER TABLE holt_store DROP COLUMN due_ms">>),
    ?assertExit({{store_error, _}, {holt_entity, list, _}}, holt_entity:list(?E)).

%% This module is a store without the optional callbacks.
list_needs_the_callbacks_of_the_store(Config) ->
    start(Config, #{store => ?MODULE, poll_ms => 60000}),
    ?assertNotEqual(nomatch, string:find(explained(list, [?E]), "lacks the callback list/3")),
    ?assertNotEqual(nomatch, string:find(explained(peek, [?E, a]), "lacks the callback peek/2")).

init(_Options, _Context) -> {ok, none}.
acquire(_Handle, _Key, none) -> {ok, 0, none}.

bad_arguments_are_explained(Config) ->
    start(Config, #{}),
    [
        ?assertNotEqual(nomatch, string:find(explained(Function, Arguments), Text), Arguments)
     || {Function, Arguments, Text} <- [
            {list, [?E, #{limit => 0}], "limit must be"},
            {list, [?E, #{'after' => 7}], "cursor of the previous page"},
            {list, [?E, #{offset => 7}], "offset"},
            {list, [lists], "argument 1"},
            {fold, [?E, x, 0], "argument 2: not a fun"},
            {peek, [?E, self()], "argument 2: not an id"},
            {top, [?E, 0], "argument 2: not a number of entities"},
            {allow, [?E, self(), self()], "without a sandbox"},
            {start_link, [?E, #{expire_ms => 0}], "expire_ms must be"},
            {start_link, [?E, #{sandbox => yes}], "sandbox must be"}
        ]
    ].

%%--------------------------------------------------------------------

start(Config, Options) ->
    holt_ct_writer:start(maps:merge(proplists:get_value(options, Config, #{}), Options)).

restart(Config, Options) ->
    ok = gen_server:stop('holt.holt_ct_entity.entities'),
    start(Config, Options).

due_times(Config) ->
    Select = <<"SELECT coalesce(due_ms, -1) FROM holt_store WHERE lease_until IS NULL">>,
    {ok, Rows} = sql(Config, Select),
    lists:append(Rows).

changed_ms(Config, Id) ->
    #{marks := #{changed := Ms}} = holt_ct_writer:row(Config, Id),
    Ms.

%% The ids of all rows, even blank ones.
keys() ->
    {ok, Rows} = holt_entity_store:call(holt_ct_writer:store(), list, [<<>>, 100]),
    lists:sort([Id || {Key, _} <- Rows, {ok, Id} <- [holt_entity_key:decode(Key)]]).

activations(Id) ->
    ok = holt_telemetry:refresh(),
    receive
        {event, activate, Id, _} -> 1 + activations(Id)
    after 0 -> 0
    end.

explained(Function, Arguments) ->
    try apply(holt_entity, Function, Arguments) of
        Result -> error({returned, Result})
    catch
        error:badarg:Stack -> erl_error:format_exception(error, badarg, Stack)
    end.
