%% SPDX-License-Identifier: Apache-2.0
%% @doc The notice of the last node that stops with states in the default store.
-module(holt_entity_lost_states_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/2, call/4]).

-define(E, holt_ct_entity).
-define(LOT, holt_ct_lot).
-define(RETRY, #{retry => true, timeout => 30000}).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [last_node_logs_once_for_all_types] ++
        holt_ct:extended([
            nodes_that_stop_together_log,
            type_of_a_shell_counts,
            chosen_or_empty_map_is_quiet,
            moved_map_is_quiet,
            sandbox_is_quiet,
            eunit_is_quiet,
            common_test_is_quiet,
            exunit_is_quiet,
            elixir_gets_its_own_syntax
        ]).

init_per_testcase(Case, Config) ->
    Log = filename:join(proplists:get_value(priv_dir, Config), Case),
    ok = file:write_file(Log, <<>>),
    [{log, Log} | Config].

last_node_logs_once_for_all_types(Config) ->
    [A, B] = start(2, #{?E => #{}, ?LOT => #{}}, Config),
    save(A, 5),
    [ok = call(A, holt_entity, call, [?LOT, Id, {put, #{n => 1}}, ?RETRY]) || Id <- [1, 2, 3]],
    %% Its row stays for the receipts, without a state.
    ok = call(A, holt_entity, call, [?LOT, 3, close, ?RETRY]),
    ?assertEqual([], stop([A], Config)),
    [Notice] = stop([B], Config),
    assert_has("lost: 5 of holt_ct_entity, 2 of holt_ct_lot;", Notice),
    [_, Line] = string:split(Notice, "configure: "),
    {ok, Tokens, _} = erl_scan:string(Line ++ "."),
    ?assertMatch(
        {ok, {holt, [{entity_defaults, #{store := {holt_store_sqlite, #{path := _}}}}]}},
        erl_parse:parse_term(Tokens)
    ).

nodes_that_stop_together_log(Config) ->
    [A, _] = Nodes = start(2, #{?E => #{}}, Config),
    save(A, 5),
    assert_has("lost: 5 of holt_ct_entity;", hd(stop(Nodes, Config))).

type_of_a_shell_counts(Config) ->
    [A] = start(1, #{}, Config),
    true = call(A, fun() -> unlink(element(2, holt_entity:start_link(?E, #{}))) end),
    save(A, 2),
    [Notice] = stop([A], Config),
    assert_has("lost: 2 of holt_ct_entity;", Notice).

chosen_or_empty_map_is_quiet(Config) ->
    [A] = start(1, #{?E => #{store => holt_store_map}, ?LOT => #{}}, Config),
    save(A, 2),
    ?assertEqual([], stop([A], Config)).

moved_map_is_quiet(Config) ->
    To = {holt_store_sqlite, #{path => proplists:get_value(log, Config) ++ ".db"}},
    Copy = fun() -> {ok, #{?E := 1}} = holt_entity:copy_all([?E], #{to => To}) end,
    ?assertEqual([], notices_after(Copy, Config)).

sandbox_is_quiet(Config) ->
    [A] = start(1, #{?E => #{sandbox => true}}, Config),
    ok = call(A, proc_lib, start, [?MODULE, keep_sandbox, []]),
    ?assertEqual([], stop([A], Config)).

keep_sandbox() ->
    _ = holt_entity:call(?E, 1, {add, test}, ?RETRY),
    proc_lib:init_ack(ok),
    timer:sleep(infinity).

eunit_is_quiet(Config) ->
    ?assertEqual([], notices_after(fun() -> ok = eunit:test([], [no_tty]) end, Config)).

common_test_is_quiet(Config) ->
    Dir = proplists:get_value(priv_dir, Config),
    Run = fun() -> ct:run_test([{dir, Dir}, {logdir, Dir}, {auto_compile, false}]) end,
    ?assertEqual([], notices_after(Run, Config)).

exunit_is_quiet(Config) ->
    with_elixir(ex_unit, Config, fun(Notices) -> ?assertEqual([], Notices) end).

elixir_gets_its_own_syntax(Config) ->
    with_elixir(elixir, Config, fun([Notice]) ->
        assert_has("config :holt, entity_defaults: [store: {Holt.Store.SQLite, path: ", Notice)
    end).

%%--------------------------------------------------------------------

with_elixir(Application, Config, Check) ->
    Dir = os:cmd("elixir -e 'IO.write(:code.lib_dir(:elixir))' 2>/dev/null"),
    Start = fun() ->
        ok = code:add_paths(filelib:wildcard(filename:dirname(Dir) ++ "/*/ebin")),
        {ok, _} = application:ensure_all_started(Application)
    end,
    case Dir of
        "" -> {skip, "no elixir"};
        _ -> Check(notices_after(Start, Config))
    end.

notices_after(Run, Config) ->
    [A] = start(1, #{?E => #{}}, Config),
    save(A, 1),
    _ = call(A, Run),
    stop([A], Config).

start(Count, Types, Config) ->
    Children = [
        holt_entity:child_spec(Type, Options#{settle_ms => 50})
     || {Type, Options} <- maps:to_list(Types)
    ],
    #{nodes := Nodes} = holt_test:start_cluster(Count, #{children => Children}),
    Ready = #{members => Count, timeout => 30000},
    [ok = call(N, holt_entity, await_ready, [Type, Ready]) || N <- Nodes, Type <- maps:keys(Types)],
    [ok = holt_ct_log:record(Node, proplists:get_value(log, Config)) || Node <- Nodes],
    Nodes.

save(Node, Count) ->
    [call(Node, holt_entity, call, [?E, Id, {add, test}, ?RETRY]) || Id <- lists:seq(1, Count)].

stop(Nodes, Config) ->
    ok = holt_test:shutdown(Nodes),
    holt_ct_log:lines_in(proplists:get_value(log, Config), "the last node stops").

assert_has(Text, Notice) ->
    ?assertNotEqual(nomatch, string:find(Notice, Text), Notice).
