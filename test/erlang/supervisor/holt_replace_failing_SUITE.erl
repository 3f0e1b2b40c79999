%% SPDX-License-Identifier: Apache-2.0
%% @doc The option `replace_failing'.  The old child fails on node B, and the cases run on node A.
-module(holt_replace_failing_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2]).
-import(holt_ct_stale, [set/2]).

-define(PRESENT, {error, already_present}).
-define(ENOENT, {error, {shutdown, enoent}}).
-define(VIA, {via, holt_registry, {names, key}}).

suite() -> [{timetrap, {minutes, 2}}].

all() -> [{group, shared}] ++ holt_ct:extended([the_owner_may_run_an_earlier_release]).

groups() ->
    Both = [
        state_and_calls_reach_the_new_child,
        an_equal_specification_is_refused,
        a_child_that_crashes_is_kept,
        a_failed_start_leaves_the_old_child,
        one_of_concurrent_starts_wins,
        the_new_restart_type_applies,
        an_attempt_of_the_old_child_is_awaited,
        a_child_without_code_is_replaced,
        the_log_names_the_option
    ],
    ByName = [
        horde_implies_the_option,
        several_holders_are_replaced,
        a_hanging_start_holds_up_no_drain
    ],
    ById = [a_named_process_keeps_its_groups],
    [{shared, [], [{by_id, [], ById ++ Both}, {by_name, [], ByName ++ Both}]}].

init_per_group(shared, Config) -> [{nodes, prepare(holt_ct:start_nodes(2, []))} | Config];
init_per_group(By, Config) -> [{by, By} | Config].

end_per_group(shared, Config) -> holt_ct:stop_nodes(holt_ct_cluster:nodes_of(Config));
end_per_group(_By, _Config) -> ok.

prepare(Nodes) ->
    holt_ct_declared:start(Nodes, [{holt_registry, [#{name => names}]}]),
    ok = holt_ct:await_ready(Nodes, names),
    _ = [ok = holt_ct:call(Node, logger, remove_handler, [default]) || Node <- Nodes],
    lists:foreach(fun holt_ct_log:record/1, Nodes),
    Nodes.

state_and_calls_reach_the_new_child(Config) ->
    play(Config, fun(B) ->
        ok = fail_with_state(spec(old), [tea], B),
        Call = erpc:send_request(node(), holt_supervisor, call, [sup, ?VIA, get, 30000]),
        no_response = erpc:wait_response(Call, 20),
        {ok, Pid} = start(spec(new)),
        ?assertEqual(node(), node(Pid)),
        ?assertEqual({new, [tea]}, erpc:receive_response(Call)),
        ?assertEqual([Pid], children()),
        exit(Pid, kill),
        ?assertEqual({new, []}, holt_supervisor:call(sup, ?VIA, get, 30000))
    end).

an_equal_specification_is_refused(Config) ->
    play(Config, fun(_B) ->
        ok = break(spec(old), fails),
        set(old, none),
        ?assertEqual(?PRESENT, start((spec(old))#{id := id(new)})),
        ?assertMatch({ok, _}, start((spec(old))#{id := id(new), shutdown => 1}))
    end).

a_child_that_crashes_is_kept(Config) ->
    play(Config, fun(_B) ->
        ok = break(spec(old), crashes),
        ?assertEqual(?PRESENT, start(spec(new))),
        ?assertEqual([restarting], children())
    end).

a_failed_start_leaves_the_old_child(Config) ->
    play(Config, fun(B) ->
        ok = fail_with_state(spec(old), [tea], B),
        set(new, fails),
        ?assertEqual(?ENOENT, start(spec(new))),
        set(new, ignores),
        ?assertEqual(ignore, start(spec(new))),
        set(old, none),
        _ = holt_supervisor:restart_child(sup, id(old)),
        ?assertEqual({old, [tea]}, holt_supervisor:call(sup, ?VIA, get, 30000)),
        ?assertMatch([_], children())
    end).

one_of_concurrent_starts_wins(Config) ->
    play(Config, fun(B) ->
        ok = fail_with_state(spec(old), [tea], B),
        set({node, other}, B),
        Starts = [start_on(node(), spec(new)), start_on(B, spec(other))],
        Results = lists:sort(lists:map(fun erpc:receive_response/1, Starts)),
        [{error, {already_started, Pid}}, {ok, Pid}] = Results,
        ?assertMatch({_, [tea]}, gen_server:call(Pid, get)),
        await_equal([Pid], fun children/0)
    end).

the_new_restart_type_applies(Config) ->
    play(Config, #{replace_failing => true, distribution => uniform}, fun(_B) ->
        ok = break(spec(old), fails),
        {ok, Pid} = start((spec(new))#{restart => transient}),
        ok = gen_server:stop(Pid),
        await_equal([], fun children/0)
    end).

%% During an attempt the old child's process has the name.
an_attempt_of_the_old_child_is_awaited(Config) ->
    play(Config, fun(_B) ->
        ok = break(spec(old), fails),
        set(old, {asks, self()}),
        _ = spawn(holt_supervisor, restart_child, [sup, id(old)]),
        Doomed = starting(),
        set(old, fails),
        await_equal(Doomed, fun() -> holt_registry:whereis_name({names, key}) end),
        Start = start_on(node(), spec(new)),
        no_response = erpc:wait_response(Start, 50),
        Doomed ! {behave, fails},
        {ok, Pid} = erpc:receive_response(Start),
        ?assertEqual([Pid], children())
    end).

a_child_without_code_is_replaced(Config) ->
    play(Config, #{replace_failing => true, distribution => local}, fun(_B) ->
        Source =
            "-module(gone). -export([start/0]). "
            "start() -> holt_ct_stale:start_link(via, key, old).",
        {ok, _} = merl:compile_and_load(merl:quote(Source)),
        {ok, Old} = start(#{id => id(old), start => {gone, start, []}}),
        true = code:delete(gone),
        _ = code:purge(gone),
        exit(Old, kill),
        ok = await_down(),
        set(new, fails),
        ?assertEqual(?ENOENT, start(spec(new))),
        set(new, none),
        {ok, Pid} = start(spec(new)),
        ?assertEqual([Pid], children())
    end).

the_log_names_the_option(Config) ->
    [_, B] = holt_ct_cluster:nodes_of(Config),
    true = holt_ct:call(B, ets, delete_all_objects, [holt_ct_log]),
    play(Config, #{}, fun(_B) ->
        ok = break(spec(old), fails),
        ?assertEqual(?PRESENT, start(spec(new)))
    end),
    ?assertMatch([_], holt_ct_log:lines(B, "set the option replace_failing")).

horde_implies_the_option(Config) ->
    Horde = #{compat => horde, ids => generated},
    Replace = fun() ->
        ok = break(spec(or_ignore, key, old), fails),
        start(spec(or_ignore, key, new))
    end,
    play(Config, Horde, fun(_B) ->
        {ok, Pid} = Replace(),
        ?assertEqual([Pid], children())
    end),
    %% Without the option, the start only tries the old child again.
    play(Config, Horde#{replace_failing => false}, fun(_B) -> ?assertEqual(?ENOENT, Replace()) end).

%% This start function carries on without a name that is taken.
several_holders_are_replaced(Config) ->
    play(Config, fun(B) ->
        ok = fail_with_state(spec(via, key, old), [tea], B),
        ok = fail_with_state(spec(via, second, other), [milk], B),
        {ok, Pid} = start(spec(in_init, [key, second], new)),
        ?assertEqual([Pid, Pid], [holt_registry:whereis_name({names, K}) || K <- [key, second]]),
        ?assertEqual({new, [tea, milk]}, gen_server:call(Pid, get)),
        ?assertEqual([Pid], children())
    end).

a_hanging_start_holds_up_no_drain(Config) ->
    play(Config, fun(B) ->
        ok = break(spec(old), fails),
        set(new, {asks, self()}),
        Start = start_on(node(), spec(new)),
        Pid = starting(),
        set({node, old}, node()),
        ?assertEqual(ok, erpc:call(B, holt_supervisor, drain, [sup, #{timeout => 20000}])),
        Pid ! {behave, none},
        ?assertEqual({ok, Pid}, erpc:receive_response(Start)),
        ?assertEqual([Pid], children())
    end).

a_named_process_keeps_its_groups(Config) ->
    play(Config, fun(_B) ->
        Options = #{name => bots, replace_failing => true, restart => permanent, members => []},
        {ok, _} = holt_names:start_link(Options),
        Register = fun(Argument) ->
            holt_names:register_name(bots, bot, holt_ct_stale, start_link, [in_init, [], Argument])
        end,
        {ok, Old} = Register(old),
        ok = holt_names:join(bots, all, Old),
        set(old, fails),
        exit(Old, kill),
        await_equal(false, fun() -> holt_names:whereis_name(bots, bot) =:= Old end),
        {ok, Pid} = Register(new),
        ?assertEqual({new, []}, holt_names:call(bots, bot, get, 30000)),
        ?assertEqual([Pid], holt_names:members(bots, all)),
        ok = holt_names:stop(bots)
    end).

the_owner_may_run_an_earlier_release(_Config) ->
    Release = holt_ct_release:previous(),
    case holt_ct_release:missing(Release) of
        false -> deploy_beside(Release);
        Reason -> {skip, Reason}
    end.

deploy_beside(Release) ->
    #{nodes := [A]} = Cluster = holt_test:start_cluster(1),
    Old = holt_test:add_node(Cluster, #{args => holt_ct_release:args(Release)}),
    Nodes = prepare([A, Old]),
    play([{nodes, Nodes}, {by, by_id}], #{compat => horde}, fun deploy/1),
    play([{nodes, Nodes}, {by, by_name}], #{compat => horde}, fun deploy/1),
    holt_test:stop(Cluster).

deploy(B) ->
    ok = fail_with_state(spec(old), [tea], B),
    {ok, Pid} = start(spec(new)),
    ?assertEqual({new, [tea]}, gen_server:call(Pid, get)).

%%--------------------------------------------------------------------

play(Config, Case) -> play(Config, #{replace_failing => true}, Case).

%% The backoff outlasts the case, so the old child makes no attempt by itself.
play(Config, Options, Case) ->
    [A, B] = Nodes = holt_ct_cluster:nodes_of(Config),
    Defaults = #{
        name => sup,
        members => Nodes,
        handoff => true,
        distribution => holt_ct_stale,
        backoff => #{initial => 600000, max => 600000}
    },
    holt_ct_declared:start(Nodes, [{holt_supervisor, [maps:merge(Defaults, Options)]}]),
    try
        ok = holt_ct:await_ready(Nodes, sup),
        holt_ct:call(A, fun() ->
            put(by, proplists:get_value(by, Config)),
            _ = [set(Argument, none) || Argument <- [old, new, other]],
            set({node, old}, B),
            set({node, new}, A),
            Case(B)
        end)
    after
        holt_ct_cluster:everywhere(Nodes, fun() -> holt_supervisor:stop(sup) end)
    end.

id(Argument) ->
    case get(by) of
        by_id -> bot;
        by_name -> Argument
    end.

spec(Argument) -> spec(via, key, Argument).

spec(How, Key, Argument) ->
    #{id => id(Argument), start => {holt_ct_stale, start_link, [How, Key, Argument]}}.

start(Spec) -> holt_supervisor:start_child(sup, Spec).

start_on(Node, Spec) -> erpc:send_request(Node, ?MODULE, start, [Spec]).

children() -> [Pid || {_, Pid, _, _} <- holt_supervisor:which_children(sup)].

starting() ->
    receive
        {starting, Pid} -> Pid
    after 30000 -> error(no_start)
    end.

break(Spec, How) ->
    {ok, Pid} = start(Spec),
    set(old, How),
    exit(Pid, kill),
    await_down().

fail_with_state(#{id := Id, start := {_, _, [_, _, Argument]}} = Spec, Items, B) ->
    set({node, Argument}, node()),
    {ok, Pid} = start(Spec),
    ok = gen_server:call(Pid, {put, Items}),
    set(Argument, fails),
    set({node, Argument}, B),
    {error, {start_failed, _}} = holt_supervisor:move(sup, Id, B),
    await_down().

await_down() ->
    Add = fun(Id, _, _, Phases) -> [holt_arrival:phase(holt_nif:child_get(sup, Id)) | Phases] end,
    await_equal([down], fun() -> lists:usort(holt_child:fold(sup, Add, [])) end),
    await_equal(0, fun() -> holt_registry:count(names) end).
