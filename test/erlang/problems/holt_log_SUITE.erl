%% SPDX-License-Identifier: Apache-2.0
%% @doc No failure goes unlogged, and no line says what is not so.
-module(holt_log_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2]).

-define(E, holt_ct_entity).

all() ->
    [
        second_bug_is_logged_and_the_first_is_counted,
        kinds_are_bounded,
        setting_under_a_module_name,
        stopped_type_has_not_recovered
    ].

init_per_testcase(_Case, Config) ->
    ?MODULE = ets:new(?MODULE, [named_table, public, duplicate_bag]),
    ok = logger:add_handler(?MODULE, holt_ct_log, #{config => ?MODULE}),
    ok = logger:set_module_level([holt_log_merge, holt_problems], notice),
    ok = application:set_env(holt, default, false),
    {ok, _} = application:ensure_all_started(holt),
    Config.

end_per_testcase(_Case, _Config) ->
    ok = logger:remove_handler(?MODULE),
    ok = logger:unset_module_level([holt_log_merge, holt_problems]),
    [gen_server:stop(Pid) || Pid <- [whereis('holt.holt_ct_entity.entities')], is_pid(Pid)],
    ok = application:stop(holt),
    [application:unset_env(holt, Key) || Key <- [default, ?E, ?MODULE]].

second_bug_is_logged_and_the_first_is_counted(_Config) ->
    start(#{}),
    Crash = fun(Id, Fun) -> ?assertExit(_, holt_entity:call(?E, Id, Fun)) end,
    Count = 30,
    [Crash(Id, fun(_, _) -> error({first, Id}) end) || Id <- lists:seq(1, Count)],
    Crash(other_class, fun(_, _) -> error(second) end),
    Crash(other_place, fun(_, _) -> error({first, 0}) end),
    wait_until(fun() -> lines("other_class") =/= [] andalso lines("other_place") =/= [] end),
    ?assert(length(lines("it crashed")) < Count),
    %% The period ends.  After a slow sweep, the next one can be 10 s away.
    true = ets:update_element(holt_log, {?E, states}, {2, holt_deadline:now_ms() - 60000}),
    Reported = fun() -> length(lines("it crashed")) + suppressed() end,
    holt_ct:wait_until(fun() -> Reported() >= Count + 2 end, 30000),
    ?assertEqual(Count + 2, Reported()).

suppressed() ->
    Pattern = "suppressed (\\d+) further messages about states",
    lists:sum([
        binary_to_integer(Count)
     || Line <- lines("suppressed"),
        {match, [Count]} <- [re:run(Line, Pattern, [{capture, all_but_first, binary}])]
    ]).

kinds_are_bounded(_Config) ->
    Places = [{crashed, [{m, f, 0, [{line, Line}]}]} || Line <- lists:seq(1, 1000)],
    Rows = ets:info(holt_log, size),
    Logged = [Place || Place <- Places, holt_log:may_say(?MODULE, states, Place)],
    ?assertEqual(lists:sublist(Places, 50), Logged),
    ?assert(ets:info(holt_log, size) =< Rows + 52),
    ok = holt_log:end_periods(all),
    ?assert(ets:info(holt_log, size) =< Rows),
    ?assert(holt_log:may_say(?MODULE, states, lists:last(Places))).

setting_under_a_module_name(_Config) ->
    ok = application:stop(holt),
    [ok = application:set_env(holt, Key, [{store, holt_store_map}]) || Key <- [?E, ?MODULE]],
    ok = application:start(holt),
    ?assertMatch([_], lines("the setting holt_log_SUITE is ignored")),
    start(#{}),
    ?assertMatch([_], lines("the setting holt_ct_entity is ignored")),
    ?assertMatch([_], lines("entity_defaults")).

stopped_type_has_not_recovered(Config) ->
    Path = filename:join([proplists:get_value(priv_dir, Config), "missing", "holt.db"]),
    Type = start(#{store => holt_ct_sqlite:store(Path)}),
    wait_until(fun() -> lines("cannot use its store") =/= [] end),
    ok = gen_server:stop(Type),
    await_equal([], fun holt_problems:list/0),
    ?assertEqual([], lines("no longer")).

start(Options) ->
    {ok, Pid} = holt_entity:start_link(?E, Options#{settle_ms => 1}),
    true = unlink(Pid),
    Pid.

lines(Text) ->
    [Line || {line, Line} <- ets:tab2list(?MODULE), string:find(Line, Text) =/= nomatch].
