%% SPDX-License-Identifier: Apache-2.0
%% @doc A type whose module is renamed does not start empty, and other new types are not refused.
%%
%% One node plays all releases.  Each defines its own modules, and removes the earlier ones.
-module(holt_entity_renaming_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/2, call/4]).

-define(WAIT_MS, 60000).
-define(STRAY(Type, Kind), {error, [{no_store, Type, {stray_rows, [Kind]}}]}).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [{group, postgres}, {group, sqlite}].

groups() ->
    Cases =
        [renamed_type_is_refused_until_it_has_its_old_name, marks_1_are_read] ++
            holt_ct:extended([
                new_type_settles_the_old_rows_and_rolls_back,
                other_services_and_tests_are_not_refused,
                copy_takes_the_marks_along,
                previous_release_shares_the_table
            ]),
    [{postgres, Cases}, {sqlite, Cases}].

init_per_group(postgres, Config) -> [{db, holt_ct_postgres:start()} | Config];
init_per_group(sqlite, Config) -> Config.

end_per_group(postgres, Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config));
end_per_group(sqlite, _Config) -> ok.

init_per_testcase(_Case, Config) ->
    case proplists:get_value(db, Config) of
        undefined ->
            [{pool, []}, {store, holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config))} | Config];
        Db ->
            ok = holt_ct_load:reset(Db),
            [{pool, [holt_ct_postgres:pool(Db)]}, {store, holt_ct_postgres:store(#{})} | Config]
    end.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

%% The check is suspended, so the first call comes before its verdict.
renamed_type_is_refused_until_it_has_its_old_name(Config) ->
    Node = start_node([], Config),
    deploy(Node, [wallet, empty], Config),
    ?assertEqual(100, credit(Node, wallet, 100)),
    await_readiness(ok, Node),

    deploy(Node, [empty], Config),
    await_readiness(ok, Node),
    Server = call(Node, fun() ->
        holt_entity_store:monitor(map_get(store, holt_entity_config:find(empty)))
    end),
    ok = call(Node, sys, suspend, [Server]),
    ok = call(Node, ?MODULE, define, [purse, #{}]),
    ok = call(Node, ?MODULE, start_type, [purse, #{store => store(Config)}]),
    ?assertExit({{store_error, {stray_rows, [<<"wallet">>]}}, _}, credit(Node, purse, 5)),
    ok = call(Node, sys, resume, [Server]),
    await_readiness(?STRAY(purse, <<"wallet">>), Node),
    ?assertExit({{store_error, {stray_rows, _}}, _}, call(Node, holt_entity, count, [purse])),

    %% The new type starts before the one that has taken the old rows over.
    deploy(Node, [added, {purse, #{stored_as => <<"wallet">>}}], Config),
    await_readiness(ok, Node),
    ?assertEqual({105, 5}, {credit(Node, purse, 5), credit(Node, added, 5)}).

%% Never regenerate these files.  Their type `wallet' has the row 1, and `retired' is settled.
marks_1_are_read(Config) ->
    File = filename:join(proplists:get_value(data_dir, Config), "type_marks_1"),
    case store(Config) of
        {holt_store_sqlite, #{path := Path}} ->
            {ok, _} = file:copy(File ++ ".db", Path);
        _Postgres ->
            {ok, Dump} = file:read_file(File ++ ".sql"),
            Statements = ["DROP TABLE holt_store" | binary:split(Dump, <<";\n">>, [global, trim])],
            [holt_store_check_SUITE:sql(Config, Sql) || Sql <- Statements]
    end,
    Node = start_node([], Config),
    deploy(Node, [purse], Config),
    await_readiness(?STRAY(purse, <<"wallet">>), Node),
    deploy(Node, [wallet, purse], Config),
    await_readiness(ok, Node),
    ?assertEqual(105, credit(Node, wallet, 5)).

new_type_settles_the_old_rows_and_rolls_back(Config) ->
    Node = start_node([], Config),
    Serve = fun(Types) ->
        deploy(Node, Types, Config),
        await_readiness(ok, Node)
    end,
    Serve([wallet, empty]),
    100 = credit(Node, wallet, 100),
    Serve([wallet, empty, added]),
    1 = credit(Node, added, 1),
    Serve([empty, wallet]),

    Serve([wallet, {audit, #{stored_as => <<"audit">>}}]),
    Serve([wallet, later]),
    ?assertEqual({101, 1}, {credit(Node, wallet, 1), credit(Node, later, 1)}).

other_services_and_tests_are_not_refused(Config) ->
    Node = start_node([], Config),
    Serve = fun(Type) ->
        deploy(Node, [Type], Config),
        await_readiness(ok, Node),
        1 = credit(Node, element(1, Type), 1)
    end,
    Serve({wallet, #{application => billing}}),
    Serve({cart, #{application => shop}}),
    Serve({one_test, #{source => "test/one_test.exs"}}),
    Serve({other_test, #{source => "test/other_test.exs"}}),
    deploy(Node, [{basket, #{application => shop}}], Config),
    await_readiness(?STRAY(basket, <<"cart">>), Node).

copy_takes_the_marks_along(Config) ->
    Node = start_node([], Config),
    deploy(Node, [wallet], Config),
    100 = credit(Node, wallet, 100),
    To = holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
    ?assertEqual({ok, #{wallet => 1}}, call(Node, holt_entity, copy_all, [[wallet], #{to => To}])),
    deploy(Node, [purse], [{store, To}]),
    await_readiness(?STRAY(purse, <<"wallet">>), Node).

previous_release_shares_the_table(Config) ->
    Release = holt_ct_release:previous(),
    case holt_ct_release:missing(Release) of
        false -> upgrade_and_roll_back(start_node(holt_ct_release:args(Release), Config), Config);
        Why -> {skip, Why}
    end.

upgrade_and_roll_back(Old, Config) ->
    deploy(Old, [wallet, removed], Config),
    [100, 100] = [credit(Old, Type, 100) || Type <- [wallet, removed]],
    deploy(Old, [], Config),
    New = start_node([], Config),
    %% The previous release has marked its types too.
    deploy(New, [added, wallet], Config),
    await_readiness(?STRAY(added, <<"removed">>), New),
    deploy(New, [added, removed, wallet], Config),
    await_readiness(ok, New),
    [101, 1] = [credit(New, Type, 1) || Type <- [wallet, added]],
    ok = holt_test:shutdown(New),

    deploy(Old, [wallet], Config),
    await_readiness(ok, Old),
    ?assertEqual(102, credit(Old, wallet, 1)),
    ?assertEqual({[1], none}, call(Old, holt_entity, list, [wallet])),
    ?assertEqual(ok, call(Old, holt_entity, migrate_all, [wallet])),
    To = holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
    ?assertEqual({ok, #{wallet => 1}}, call(Old, holt_entity, copy_all, [[wallet], #{to => To}])).

%%--------------------------------------------------------------------

%% A node without children has no tree to add the types to.
start_node(Args, Config) ->
    Idle = #{id => idle, start => {gen_event, start_link, []}},
    #{nodes := [Node]} = holt_test:start_cluster(1, #{
        children => [Idle | proplists:get_value(pool, Config)],
        env => [{holt, [{default, false}]}],
        args => ["-kernel", "logger_level", "warning" | Args]
    }),
    Node.

store(Config) ->
    proplists:get_value(store, Config).

credit(Node, Type, Amount) ->
    call(Node, holt_entity, call, [Type, 1, Amount, ?WAIT_MS]).

await_readiness(Expected, Node) ->
    holt_store_check_SUITE:await_readiness(Expected, Node).

deploy(Node, Types, Config) ->
    Given = [with_options(Type) || Type <- Types],
    ok = call(Node, ?MODULE, replace_types, [Given, store(Config)]).

with_options({Type, Options}) -> {Type, Options};
with_options(Type) -> {Type, #{}}.

%%--------------------------------------------------------------------
%% On the node

replace_types(Types, Store) ->
    [remove(Type) || {{type, Type}, _, _, _} <- supervisor:which_children(holt_test_app)],
    [ok = define(Type, Options) || {Type, Options} <- Types],
    [ok = start_type(Type, (maps:with([stored_as], Its))#{store => Store}) || {Type, Its} <- Types],
    ok.

remove(Type) ->
    ok = supervisor:terminate_child(holt_test_app, {type, Type}),
    ok = supervisor:delete_child(holt_test_app, {type, Type}),
    [ok = application:unload(Name) || {ok, Name} <- [application:get_application(Type)]],
    _ = code:purge(Type),
    true = code:delete(Type).

start_type(Type, Options) ->
    Spec = holt_entity:child_spec(Type, Options#{settle_ms => 1}),
    {ok, _} = supervisor:start_child(holt_test_app, Spec#{id => {type, Type}}),
    ok.

define(Type, Options) ->
    Forms = merl:quote([
        lists:concat(["-module(", Type, ")."]),
        "-export([init/1, handle_call/3]).",
        "init(_Id) -> {ok, 0}.",
        "handle_call(Amount, _From, Sum) -> {reply, Sum + Amount, Sum + Amount}."
    ]),
    Source = maps:get(source, Options, "nofile"),
    {ok, Type, Code} = compile:forms(erl_syntax:revert_forms(Forms), [{source, Source}]),
    {module, Type} = code:load_binary(Type, Source, Code),
    [
        ok = application:load({application, Name, [{vsn, "1"}, {modules, [Type]}]})
     || #{application := Name} <- [Options]
    ],
    ok.
