%% SPDX-License-Identifier: Apache-2.0
%% @doc Supervisors on one node: what the functions return, what restarts, and that each child is
%% alone.
-module(holt_supervisor_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, init_per_suite/1, end_per_suite/1, init_per_testcase/2, end_per_testcase/2]).
-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, badarg/1, exit_of/1, kill/1]).
-import(holt_ct_child, [spec/1, spec/2]).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        child_starts_and_ends,
        forms_of_a_specification,
        wrong_specifications_are_refused,
        ids_are_generated,
        every_restart_type_after_every_end,
        ignored_child_is_not_there,
        start_functions_that_fail,
        start_function_leaves_nothing_behind,
        child_that_is_not_linked_is_kept_all_the_same,
        large_specifications_are_refused,
        crash_loop_is_quarantined_alone,
        first_restart_has_no_backoff,
        restarts_are_later_each_time,
        quarantined_child_is_released_or_deleted,
        quarantine_expires,
        restarting_child_is_terminated_by_its_last_pid,
        complete_member_list_needs_no_settling,
        own_ignore_is_final_after_a_call_by_name,
        child_waits_for_a_name_that_no_child_holds,
        slow_start_delays_nobody,
        same_id_at_the_same_time_starts_once,
        child_ends_in_its_time,
        child_that_is_being_started_is_stopped,
        child_that_does_not_start_again_ends_for_good,
        max_children_is_never_exceeded,
        extra_arguments_come_first,
        distribution_by_a_module,
        children_outlive_the_process_that_sees_to_them,
        killed_keeper_is_replaced,
        children_end_with_the_supervisor,
        no_child_outlives_the_root_whatever_is_killed_with_it,
        keeper_watches_its_own_root,
        child_ends_if_the_next_scheduler_dies_before_it_links,
        node_gets_a_name_and_children_stay,
        supervisor_of_a_module,
        tools_find_the_children,
        nothing_is_left_in_the_caller,
        wrong_use_raises_badarg
    ].

init_per_suite(Config) ->
    {ok, Started} = application:ensure_all_started(holt),
    [{started, Started} | Config].

end_per_suite(Config) ->
    _ = [application:stop(App) || App <- proplists:get_value(started, Config)],
    ok.

init_per_testcase(Case, Config) ->
    [{sup, Case} | Config].

end_per_testcase(Case, _Config) ->
    _ = holt_nif:is_open(Case) andalso holt_supervisor:stop(Case),
    ok.

%%--------------------------------------------------------------------
%% Starting and stopping

child_starts_and_ends(Config) ->
    {Sup, Root} = start(Config),
    {ok, A} = holt_supervisor:start_child(Sup, spec(a)),
    ?assertEqual({error, {already_started, A}}, holt_supervisor:start_child(Sup, spec(a))),
    {ok, B} = holt_supervisor:start_child(Root, spec(b)),
    {ok, C} = holt_supervisor:start_child({Sup, node()}, (spec(c))#{type => supervisor}),
    ?assertEqual(
        [
            {a, A, worker, [holt_ct_child]},
            {b, B, worker, [holt_ct_child]},
            {c, C, supervisor, [holt_ct_child]}
        ],
        lists:sort(holt_supervisor:which_children(Sup))
    ),
    {Children, []} = holt_supervisor:which_children(Sup, 1000),
    ?assertEqual(3, length(Children)),
    Counts = #{specs => 3, active => 3, supervisors => 1, workers => 2},
    ?assertEqual(Counts, holt_supervisor:count_children(Sup)),
    ?assertEqual(ok, holt_supervisor:terminate_child(Sup, a)),
    ?assertNot(is_process_alive(A)),
    ?assertEqual(ok, holt_supervisor:terminate_child(Sup, B)),
    ?assertNot(is_process_alive(B)),
    ?assertEqual({error, not_found}, holt_supervisor:terminate_child(Sup, a)),
    ?assertEqual({error, not_found}, holt_supervisor:terminate_child(Sup, B)),
    ?assertEqual({error, not_found}, holt_supervisor:terminate_child(Sup, self())),
    ?assertMatch({ok, _}, holt_supervisor:start_child(Sup, spec(a))),
    ?assertEqual({error, running}, holt_supervisor:delete_child(Sup, a)),
    ?assertEqual({error, running}, holt_supervisor:restart_child(Sup, a)),
    ?assertEqual({error, not_found}, holt_supervisor:delete_child(Sup, b)),
    ?assertEqual({error, not_found}, holt_supervisor:restart_child(Sup, b)),
    ?assertMatch(
        #{state := running, member := {Sup, _}, epoch := 1, restarts := 0},
        holt_supervisor:explain(Sup, a)
    ),
    ?assertMatch(#{id := c, pid := C}, holt_supervisor:explain(Sup, C)),
    ?assertEqual({error, not_found}, holt_supervisor:explain(Sup, x)).

forms_of_a_specification(Config) ->
    {Sup, _} = start(Config),
    #{start := Start} = spec(a),
    Tuple = {tuple, Start, temporary, brutal_kill, worker, [some_module]},
    {ok, _} = holt_supervisor:start_child(Sup, Tuple),
    {ok, _} = holt_supervisor:start_child(Sup, ?MODULE),
    {ok, _} = holt_supervisor:start_child(Sup, {?MODULE, with_argument}),
    ?assertMatch(
        [
            {[], _, worker, [holt_ct_child]},
            {tuple, _, worker, [some_module]},
            {with_argument, _, worker, [holt_ct_child]}
        ],
        lists:sort(
            fun(L, R) -> io_lib:format("~p", [L]) =< io_lib:format("~p", [R]) end,
            holt_supervisor:which_children(Sup)
        )
    ).

%% As modules of Elixir have it.
child_spec(Argument) ->
    spec(Argument).

wrong_specifications_are_refused(Config) ->
    {Sup, _} = start(Config),
    Good = spec(a),
    lists:foreach(
        fun({Reason, Spec}) ->
            ?assertEqual({error, Reason}, holt_supervisor:start_child(Sup, Spec))
        end,
        [
            {missing_id, maps:remove(id, Good)},
            {missing_start, maps:remove(start, Good)},
            {{invalid_mfa, x}, Good#{start := x}},
            {{invalid_mfa, {m, f, [a | b]}}, Good#{start := {m, f, [a | b]}}},
            {{invalid_restart_type, x}, Good#{restart => x}},
            {{invalid_shutdown, -1}, Good#{shutdown => -1}},
            {{invalid_child_type, x}, Good#{type => x}},
            {{invalid_modules, x}, Good#{modules => x}},
            {{invalid_child_spec, 7}, 7},
            {{invalid_child_spec, lists}, lists},
            {{invalid_child_spec, {lists, 1}}, {lists, 1}}
        ]
    ),
    ?assertEqual([], holt_supervisor:which_children(Sup)).

ids_are_generated(Config) ->
    {Sup, _} = start(Config, #{ids => generated}),
    Spec = maps:remove(id, spec(a)),
    Pids = [element(2, {ok, _} = holt_supervisor:start_child(Sup, Spec)) || _ <- lists:seq(1, 10)],
    ?assertEqual(10, length(lists:usort(Pids))),
    Expected = [{undefined, Pid, worker, [holt_ct_child]} || Pid <- lists:sort(Pids)],
    ?assertEqual(Expected, lists:sort(holt_supervisor:which_children(Sup))),
    _ = [?assertEqual(ok, holt_supervisor:terminate_child(Sup, Pid)) || Pid <- Pids],
    ?assertEqual([], holt_supervisor:which_children(Sup)),
    %% What has no pid is known by its id.
    {ok, _} = start_fun(Sup, loop, fun() -> {ok, spawn_link(fun() -> exit(crash) end)} end),
    wait_until(fun() ->
        [{Id, Pid, _, _}] = holt_supervisor:which_children(Sup),
        Pid =:= undefined andalso holt_supervisor:delete_child(Sup, Id) =:= ok
    end),
    ?assertEqual([], holt_supervisor:which_children(Sup)).

%%--------------------------------------------------------------------
%% Ends

every_restart_type_after_every_end(Config) ->
    {Sup, _} = start(Config),
    lists:foreach(
        fun({Restart, Reason, IsAgain}) ->
            Id = {Restart, Reason},
            {ok, Pid} = holt_supervisor:start_child(Sup, (spec(Id))#{restart => Restart}),
            ok = holt_ct_child:exit(Pid, Reason),
            _ = exit_of(Pid),
            wait_until(fun() ->
                case [P || {I, P, _, _} <- holt_supervisor:which_children(Sup), I =:= Id] of
                    [New] when is_pid(New), New =/= Pid -> IsAgain;
                    [] -> not IsAgain;
                    Other -> Other =:= none orelse {Id, Other}
                end
            end)
        end,
        [
            {permanent, normal, true},
            {permanent, shutdown, true},
            {permanent, crash, true},
            {transient, normal, false},
            {transient, shutdown, false},
            {transient, {shutdown, why}, false},
            {transient, crash, true},
            {temporary, normal, false},
            {temporary, crash, false}
        ]
    ).

ignored_child_is_not_there(Config) ->
    {Sup, _} = start(Config),
    ?assertEqual(ignore, start_fun(Sup, a, fun() -> ignore end)),
    ?assertEqual([], holt_supervisor:which_children(Sup)),
    ?assertMatch({ok, _}, holt_supervisor:start_child(Sup, spec(a))).

start_functions_that_fail(Config) ->
    {Sup, _} = start(Config),
    Start = fun(Fun) -> start_fun(Sup, a, Fun) end,
    ?assertEqual({error, why}, Start(fun() -> {error, why} end)),
    ?assertMatch({error, {bad_return, {?MODULE, call, nonsense}}}, Start(fun() -> nonsense end)),
    ?assertMatch({error, {bad_return, _}}, Start(fun() -> {ok, self()} end)),
    ?assertMatch({error, {{nocatch, why}, [_ | _]}}, Start(fun() -> throw(why) end)),
    ?assertMatch({error, {why, [_ | _]}}, Start(fun() -> error(why) end)),
    ?assertEqual({error, why}, Start(fun() -> exit(why) end)),
    ?assertEqual({error, killed}, Start(fun() -> exit(self(), kill), timer:sleep(infinity) end)),
    ?assertMatch(
        {error, {undef, [{no_module, no_function, [], _} | _]}},
        holt_supervisor:start_child(Sup, #{id => a, start => {no_module, no_function, []}})
    ),
    ?assertEqual([], holt_supervisor:which_children(Sup)),
    ?assertMatch({ok, _}, holt_supervisor:start_child(Sup, spec(a))).

start_function_leaves_nothing_behind(Config) ->
    {Sup, _} = start(Config),
    Self = self(),
    Leave = fun() ->
        Self ! {left, spawn_link(fun() -> timer:sleep(infinity) end)},
        {error, why}
    end,
    ?assertEqual({error, why}, start_fun(Sup, a, Leave)),
    receive
        {left, Pid} -> wait_until(fun() -> not is_process_alive(Pid) end)
    end.

child_that_is_not_linked_is_kept_all_the_same(Config) ->
    {Sup, _} = start(Config),
    {ok, Pid} = start_fun(Sup, a, fun() -> {ok, holt_ct:start()} end),
    ok = kill(Pid),
    wait_until(fun() ->
        [{a, New, _, _}] = holt_supervisor:which_children(Sup),
        is_pid(New) andalso New =/= Pid
    end).

large_specifications_are_refused(Config) ->
    {Sup, _} = start(Config, #{spec_bytes_max => 1000}),
    Large = spec(a, #{large => lists:duplicate(1000, $a)}),
    ?assertMatch({error, {too_large, _, 1000}}, holt_supervisor:start_child(Sup, Large)),
    ?assertEqual([], holt_supervisor:which_children(Sup)),
    ?assertEqual([], holt_ct_child:alive()).

%%--------------------------------------------------------------------
%% Each child is alone

crash_loop_is_quarantined_alone(Config) ->
    {Sup, _} = start(Config, #{backoff => #{initial => 5}}),
    {ok, Quiet} = holt_supervisor:start_child(Sup, spec(quiet)),
    Starts = keep(counters:new(1, [])),
    {ok, _} = start_fun(Sup, loop, fun() ->
        counters:add(Starts, 1, 1),
        {ok, spawn_link(fun() -> exit(crash) end)}
    end),
    await_state(Sup, loop, quarantined),
    %% The first time, and three times again.
    ?assertEqual(4, counters:get(Starts, 1)),
    ?assertMatch(#{pid := undefined, reason := crash}, holt_supervisor:explain(Sup, loop)),
    Children = holt_supervisor:which_children(Sup),
    ?assertMatch({loop, undefined, _, _}, lists:keyfind(loop, 1, Children)),
    ?assertEqual({error, already_present}, start_fun(Sup, loop, fun() -> ignore end)),
    ?assertEqual({error, {already_started, Quiet}}, holt_supervisor:start_child(Sup, spec(quiet))).

%% 50, 100 and 200 ms, or three quarters of that.
restarts_are_later_each_time(Config) ->
    {Sup, _} = start(Config, #{backoff => #{initial => 50}, max_restarts => 4}),
    Self = self(),
    {ok, _} = start_fun(Sup, loop, fun() ->
        Self ! {started, erlang:monotonic_time(millisecond)},
        {ok, spawn_link(fun() -> exit(crash) end)}
    end),
    await_state(Sup, loop, quarantined),
    [_First, Second | Later] = [At || {started, At} <- messages()],
    Pauses = [To - From || {From, To} <- lists:zip([Second | lists:droplast(Later)], Later)],
    [A, B, C] = Pauses,
    ?assert(A >= 37 andalso B >= 75 andalso C >= 150).

first_restart_has_no_backoff(Config) ->
    {Sup, _} = start(Config, #{backoff => #{initial => 60000, max => 60000}}),
    {ok, Pid} = holt_supervisor:start_child(Sup, spec(a)),
    ok = holt_ct:kill(Pid),
    await_another(Sup, a, Pid).

quarantined_child_is_released_or_deleted(Config) ->
    {Sup, _} = start(Config, #{max_restarts => 0}),
    Flag = keep(atomics:new(1, [])),
    _ = [
        {ok, _} = start_fun(Sup, Id, fun() ->
            case atomics:get(Flag, 1) of
                0 -> {ok, spawn_link(fun() -> exit(crash) end)};
                1 -> {ok, spawn_link(fun() -> timer:sleep(infinity) end)}
            end
        end)
     || Id <- [a, b]
    ],
    await_state(Sup, a, quarantined),
    await_state(Sup, b, quarantined),
    ?assertEqual(ok, holt_supervisor:delete_child(Sup, b)),
    ?assertEqual({error, not_found}, holt_supervisor:restart_child(Sup, b)),
    ok = atomics:put(Flag, 1, 1),
    {ok, Pid} = holt_supervisor:restart_child(Sup, a),
    ?assertMatch([{a, Pid, worker, _}], holt_supervisor:which_children(Sup)).

quarantine_expires(Config) ->
    {Sup, _} = start(Config, #{max_restarts => 0, quarantine_ms => 50}),
    {ok, Pid} = holt_supervisor:start_child(Sup, spec(a)),
    ok = kill(Pid),
    await_another(Sup, a, Pid).

restarting_child_is_terminated_by_its_last_pid(Config) ->
    {Sup, _} = start(Config, #{ids => generated, backoff => #{initial => 30000}}),
    Pid = start_then(Sup, fun() -> {error, down} end),
    ok = kill(Pid),
    await_state(Sup, Pid, restarting),
    ?assertEqual(ok, holt_supervisor:terminate_child(Sup, Pid)),
    ?assertEqual([], holt_supervisor:which_children(Sup)),
    %% A keeper that was in the start function is killed, and another process removes its rows.
    wait_until(fun() -> holt_keepers:child_of(Sup, Pid) =:= error end).

complete_member_list_needs_no_settling(Config) ->
    {Sup, _} = start(Config, #{members => [node()], settle_ms => 3600000}),
    ?assertMatch({ok, _}, holt_supervisor:start_child(Sup, spec(a))).

own_ignore_is_final_after_a_call_by_name(Config) ->
    {Sup, _} = start(Config),
    {ok, _} = holt_registry:start_link(#{name => settings}),
    Name = {via, holt_registry, {settings, server}},
    {ok, Server} = gen_server:start(Name, holt_ct_child, #{id => ignore}, []),
    ok = kill(start_then(Sup, fun() -> maps:get(id, gen_server:call(Name, options)) end)),
    wait_until(fun() -> holt_supervisor:which_children(Sup) =:= [] end),
    ok = kill(Server),
    ok = holt_registry:stop(settings).

child_waits_for_a_name_that_no_child_holds(Config) ->
    {Sup, _} = start(Config),
    {ok, _} = holt_registry:start_link(#{name => taken}),
    {ok, _} = holt_registry:register(taken, name, none),
    Pid = start_then(Sup, fun() ->
        Name = {via, holt_registry, {taken, name}},
        case gen_server:start_link(Name, holt_ct_child, #{id => a}, []) of
            {error, {already_started, _}} -> ignore;
            Started -> Started
        end
    end),
    ok = kill(Pid),
    await_state(Sup, a, waiting),
    Self = self(),
    ?assertMatch(#{reason := {name_taken, {taken, name, Self}}}, holt_supervisor:explain(Sup, a)),
    ok = holt_registry:unregister(taken, name),
    await_another(Sup, a, Pid),
    ok = holt_registry:stop(taken).

%% Starts the child a, whose later starts run Again.
start_then(Sup, Again) ->
    Starts = keep(atomics:new(1, [])),
    {ok, Pid} = start_fun(Sup, a, fun() ->
        case atomics:add_get(Starts, 1, 1) of
            1 -> holt_ct_child:start_link(#{id => a});
            _ -> Again()
        end
    end),
    Pid.

slow_start_delays_nobody(Config) ->
    {Sup, _} = start(Config),
    {ok, _} = holt_supervisor:start_child(Sup, spec(a)),
    Self = self(),
    Start = fun() ->
        ok = hold(Self),
        holt_ct_child:start_link(#{id => slow})
    end,
    Caller = spawn_link(fun() -> Self ! {self(), start_fun(Sup, slow, Start)} end),
    Held = await_held(),
    _ = [{ok, _} = holt_supervisor:start_child(Sup, spec(Id)) || Id <- lists:seq(1, 100)],
    _ = [ok = holt_supervisor:terminate_child(Sup, Id) || Id <- lists:seq(1, 100)],
    ?assertMatch([_], holt_supervisor:which_children(Sup)),
    Held ! release,
    receive
        {Caller, Answer} -> ?assertMatch({ok, _}, Answer)
    end.

%% Blocks the caller until the test process releases it or exits.
hold(Test) ->
    Monitor = monitor(process, Test),
    Test ! {held, self()},
    receive
        release -> true = demonitor(Monitor, [flush]);
        {'DOWN', Monitor, process, Test, _} -> true
    end,
    ok.

await_held() ->
    receive
        {held, Pid} -> Pid
    after 10000 -> error(no_process_held)
    end.

same_id_at_the_same_time_starts_once(Config) ->
    {Sup, _} = start(Config),
    Self = self(),
    Spec = spec(a, #{init_ms => 50}),
    Callers = [
        spawn(fun() -> Self ! {self(), holt_supervisor:start_child(Sup, Spec)} end)
     || _ <- lists:seq(1, 20)
    ],
    Answers = [
        receive
            {Caller, Answer} -> Answer
        end
     || Caller <- Callers
    ],
    [{ok, Pid}] = [Answer || {ok, _} = Answer <- Answers],
    ?assertEqual([{error, {already_started, Pid}}], lists:usort(Answers -- [{ok, Pid}])),
    ?assertEqual([Pid], holt_ct_child:alive()).

child_ends_in_its_time(Config) ->
    {Sup, _} = start(Config),
    lists:foreach(
        fun({Id, EndMs, Shutdown, Reason}) ->
            {ok, Pid} = holt_supervisor:start_child(
                Sup, (spec(Id, #{end_ms => EndMs}))#{shutdown => Shutdown}
            ),
            Monitor = monitor(process, Pid),
            ?assertEqual(ok, holt_supervisor:terminate_child(Sup, Id)),
            receive
                {'DOWN', Monitor, process, Pid, Why} -> ?assertEqual({Id, Reason}, {Id, Why})
            end
        end,
        [
            {quick, 0, 5000, shutdown},
            {slow, 100, infinity, shutdown},
            {too_slow, 60000, 50, killed},
            {brutal, 60000, brutal_kill, killed}
        ]
    ).

child_that_is_being_started_is_stopped(Config) ->
    {Sup, _} = start(Config),
    Self = self(),
    Hang = fun() -> timer:sleep(infinity) end,
    Slow = spec(slow, #{init_ms => 60000}),
    _ = spawn(fun() -> Self ! holt_supervisor:start_child(Sup, Slow) end),
    _ = spawn(fun() -> Self ! start_fun(Sup, hangs, Hang) end),
    wait_until(fun() -> length(holt_ct_child:alive()) =:= 1 end),
    wait_until(fun() -> holt_keepers:find(Sup, hangs) =/= error end),
    _ = [?assertEqual(ok, holt_supervisor:terminate_child(Sup, Id)) || Id <- [slow, hangs]],
    _ = [
        receive
            {error, killed} -> ok
        end
     || _ <- [1, 2]
    ],
    ?assertEqual([], holt_ct_child:alive()),
    _ = [?assertMatch({ok, _}, holt_supervisor:start_child(Sup, spec(Id))) || Id <- [slow, hangs]].

%% Its second start has failed, or hangs.
child_that_does_not_start_again_ends_for_good(Config) ->
    {Sup, _} = start(Config, #{backoff => #{initial => 60000, max => 60000}}),
    lists:foreach(
        fun({State, Again}) ->
            Starts = keep(atomics:new(1, [])),
            {ok, Pid} = start_fun(Sup, a, fun() ->
                case atomics:add_get(Starts, 1, 1) of
                    2 -> Again();
                    _ -> holt_ct_child:start_link(#{id => a})
                end
            end),
            true = exit(Pid, kill),
            wait_until(fun() -> atomics:get(Starts, 1) =:= 2 end),
            _ = State =:= hangs orelse await_state(Sup, a, State),
            ?assertEqual(ok, holt_supervisor:terminate_child(Sup, a)),
            ?assertEqual([], holt_supervisor:which_children(Sup)),
            wait_until(fun() -> holt_keepers:all(Sup) =:= [] end),
            wait_until(fun() -> holt_ct_child:alive() =:= [] end)
        end,
        [{restarting, fun() -> {error, no} end}, {hangs, fun() -> timer:sleep(infinity) end}]
    ).

max_children_is_never_exceeded(Config) ->
    {Sup, _} = start(Config, #{max_children => 10}),
    Self = self(),
    Callers = [
        spawn(fun() -> Self ! {self(), holt_supervisor:start_child(Sup, spec(Id))} end)
     || Id <- lists:seq(1, 30)
    ],
    Answers = [
        receive
            {Caller, Answer} -> Answer
        end
     || Caller <- Callers
    ],
    ?assertEqual(10, length([Pid || {ok, Pid} <- Answers])),
    ?assertEqual(20, length([x || {error, max_children} <- Answers])),
    [{Id, _, _, _} | _] = holt_supervisor:which_children(Sup),
    ok = holt_supervisor:terminate_child(Sup, Id),
    ?assertMatch({ok, _}, holt_supervisor:start_child(Sup, spec(new))).

extra_arguments_come_first(Config) ->
    {Sup, _} = start(Config, #{extra_arguments => [one, two]}),
    Self = self(),
    _ = holt_supervisor:start_child(Sup, #{id => a, start => {?MODULE, told, [three, Self]}}),
    ?assertEqual([[one, two, three]], messages()).

told(One, Two, Three, To) ->
    To ! [One, Two, Three],
    ignore.

%%--------------------------------------------------------------------
%% Where

distribution_by_a_module(Config) ->
    {Sup, _} = start(Config, #{distribution => ?MODULE}),
    ?assertMatch({ok, _}, holt_supervisor:start_child(Sup, spec(good))),
    ?assertEqual({error, because}, holt_supervisor:start_child(Sup, spec(refused))),
    _ = put(few, true),
    ?assertEqual({error, no_quorum}, holt_supervisor:start_child(Sup, spec(good_too))),
    _ = erase(few),
    ?assertEqual(
        {error, {bad_distribution, ?MODULE, nonsense}},
        holt_supervisor:start_child(Sup, spec(nonsense))
    ),
    ?assertEqual(
        {error, {bad_distribution, ?MODULE, {ok, {Sup, nobody@nowhere}}}},
        holt_supervisor:start_child(Sup, spec(elsewhere))
    ),
    ?assertMatch(
        {error, {bad_distribution, ?MODULE, {error, crash, [_ | _]}}},
        holt_supervisor:start_child(Sup, spec(crash))
    ),
    ?assertMatch([_], holt_supervisor:which_children(Sup)).

choose(#{id := good, start := {_, _, _}}, [#{member := Member, state := present}]) -> {ok, Member};
choose(#{id := refused}, _) -> {error, because};
choose(#{id := elsewhere}, [#{member := {Name, _}}]) -> {ok, {Name, nobody@nowhere}};
choose(#{id := crash}, _) -> error(crash);
choose(#{id := Id}, _) -> Id.

has_quorum([_ | _]) -> get(few) =/= true.

%%--------------------------------------------------------------------
%% Crashes

children_outlive_the_process_that_sees_to_them(Config) ->
    {Sup, _} = start(Config),
    {ok, Pid} = holt_supervisor:start_child(Sup, spec(a)),
    Process = holt_children:process_name(Sup),
    Former = whereis(Process),
    ok = kill(Former),
    wait_until(fun() -> is_pid(whereis(Process)) andalso whereis(Process) =/= Former end),
    _ = sys:get_state(Process),
    ?assertEqual({error, {already_started, Pid}}, holt_supervisor:start_child(Sup, spec(a))),
    ?assert(is_process_alive(Pid)),
    %% The next one sees to them, too.
    {ok, Keeper} = holt_keepers:find(Sup, a),
    ok = kill(Keeper),
    await_another(Sup, a, Pid).

killed_keeper_is_replaced(Config) ->
    {Sup, _} = start(Config),
    %% It does not end at once when its parent is gone.
    {ok, Pid} = holt_supervisor:start_child(Sup, spec(a, #{end_ms => 100})),
    {ok, Keeper} = holt_keepers:find(Sup, a),
    Attendant = whereis(holt_children:process_name(Sup)),
    ok = kill(Keeper),
    await_another(Sup, a, Pid),
    ?assert(is_process_alive(Attendant)),
    ?assertMatch([_], holt_ct_child:alive()).

%% And the next root is there at once.
no_child_outlives_the_root_whatever_is_killed_with_it(Config) ->
    {Sup, _} = start(Config),
    Ids = lists:seq(1, 200),
    Witness = holt_witness:start(),
    Specs = [spec(Id, #{end_ms => 20, witness => Witness}) || Id <- Ids],
    _ = [{ok, _} = holt_supervisor:start_child(Sup, Spec) || Spec <- Specs],
    Keepers = fun() -> lists:sublist([Keeper || {_, Keeper, _} <- holt_keepers:all(Sup)], 5) end,
    Attendant = fun() -> [whereis(holt_children:process_name(Sup))] end,
    lists:foreach(
        fun(Which) ->
            Before = holt_ct_child:alive(),
            true = unlink(whereis(Sup)),
            true = erlang:suspend_process(whereis(Sup)),
            _ = [ok = kill(Pid) || Pid <- Which() ++ [whereis(Sup)]],
            _ = start(Config),
            wait_until(fun() ->
                Lives = lists:sort(holt_ct_child:lives()),
                Kept = lists:sort([{Id, Pid} || {Id, _, Pid} <- holt_keepers:all(Sup)]),
                Lives =:= Kept andalso length([Pid || {_, Pid} <- Lives] -- Before) =:= 200
            end)
        end,
        lists:append(lists:duplicate(5, [Keepers, Attendant]))
    ),
    ?assertMatch({_, []}, holt_witness:seen(Witness)).

%% By the time a keeper sets its monitor, the name may belong to the next root.
keeper_watches_its_own_root(Config) ->
    {Sup, Root} = start(Config),
    {ok, _} = holt_supervisor:start_child(Sup, spec(a)),
    {ok, Keeper} = holt_keepers:find(Sup, a),
    true = erlang:suspend_process(Root),
    ok = kill(whereis(holt_children:process_name(Sup))),
    wait_until(fun() -> process_info(Keeper, monitors) =/= {monitors, []} end),
    true = erlang:resume_process(Root),
    ?assertEqual({monitors, [{process, Root}]}, process_info(Keeper, monitors)).

child_ends_if_the_next_scheduler_dies_before_it_links(Config) ->
    {Sup, Root} = start(Config),
    {ok, Child} = holt_supervisor:start_child(Sup, spec(a)),
    {ok, Keeper} = holt_keepers:find(Sup, a),
    Scheduler = holt_children:process_name(Sup),
    true = unlink(Root),
    _ = [true = erlang:suspend_process(Pid) || Pid <- [Root, Keeper]],
    ok = kill(whereis(Scheduler)),
    Next = spawn(timer, sleep, [infinity]),
    true = register(Scheduler, Next),
    wait_until(fun() -> process_info(Keeper, message_queue_len) =/= {message_queue_len, 0} end),
    true = erlang:resume_process(Keeper),
    ?assertEqual({ok, Child}, holt_keeper:call(Keeper, whereis)),
    _ = [ok = kill(Pid) || Pid <- [Next, Root]],
    wait_until(fun() -> not is_process_alive(Child) end).

children_end_with_the_supervisor(Config) ->
    lists:foreach(
        fun({End, Reason}) ->
            {Sup, Root} = start(Config),
            true = unlink(Root),
            Start = {proc_lib, start_link, [?MODULE, hold_at_exit, [self()]]},
            Spec = #{start => Start, shutdown => 60000},
            Children = [
                element(2, {ok, _} = holt_supervisor:start_child(Sup, Spec#{id => Id}))
             || Id <- lists:seq(1, 100)
            ],
            Monitors = [monitor(process, Pid) || Pid <- Children],
            {Ender, Ended} = spawn_monitor(fun() -> End(Sup, Root) end),
            %% Every child gets its exit signal before any of them may exit.
            ?assertEqual(lists:sort(Children), lists:sort([await_held() || _ <- Children])),
            _ = [Pid ! release || Pid <- Children],
            Reasons = [
                receive
                    {'DOWN', Monitor, process, _, Why} -> Why
                end
             || Monitor <- Monitors
            ],
            ?assertEqual([Reason], lists:usort(Reasons)),
            receive
                {'DOWN', Ended, process, Ender, Exit} -> ?assertEqual(normal, Exit)
            end
        end,
        [
            {fun(Sup, _) -> ok = holt_supervisor:stop(Sup) end, shutdown},
            {fun(_, Root) -> ok = kill(Root) end, shutdown}
        ]
    ).

hold_at_exit(Test) ->
    _ = process_flag(trap_exit, true),
    ok = proc_lib:init_ack({ok, self()}),
    receive
        {'EXIT', _Parent, Reason} ->
            ok = hold(Test),
            exit(Reason)
    end.

%% Its processes have other pids then, to all but itself.
node_gets_a_name_and_children_stay(Config) ->
    Sup = proplists:get_value(sup, Config),
    Node = holt_ct:start_unnamed([]),
    try
        Pids = holt_ct:call(Node, fun() ->
            {ok, Root} = holt_supervisor:start_link(#{name => Sup, settle_ms => 1}),
            true = unlink(Root),
            [
                pid_to_list(element(2, {ok, _} = holt_supervisor:start_child(Sup, spec(Id))))
             || Id <- lists:seq(1, 10)
            ]
        end),
        Name = list_to_atom("holt_supervisor_suite_" ++ os:getpid()),
        ok = holt_ct:call(Node, fun() ->
            {ok, _} = net_kernel:start(Name, #{name_domain => shortnames}),
            wait_until(fun() ->
                Children = holt_supervisor:which_children(Sup),
                Now = [pid_to_list(Pid) || {_, Pid, _, _} <- lists:sort(Children), is_pid(Pid)],
                Now =:= Pids orelse Now
            end),
            10 = length(holt_ct_child:alive()),
            ok
        end)
    after
        holt_ct:stop_nodes([Node])
    end.

supervisor_of_a_module(Config) ->
    Sup = proplists:get_value(sup, Config),
    ?assertEqual(ignore, holt_supervisor:start_link(?MODULE, ignore, #{name => Sup})),
    {ok, Root} = holt_supervisor:start_link(?MODULE, {ok, #{max_children => 1}}, #{
        name => Sup, settle_ms => 1
    }),
    ?assertEqual(Root, whereis(Sup)),
    {ok, _} = holt_supervisor:start_child(Sup, spec(a)),
    ?assertEqual({error, max_children}, holt_supervisor:start_child(Sup, spec(b))),
    ?assertMatch(
        #{id := Sup, start := {holt_supervisor, start_link, [_]}, type := supervisor},
        holt_supervisor:child_spec(#{name => Sup})
    ).

init(Answer) ->
    Answer.

%%--------------------------------------------------------------------
%% Tools, and wrong use

tools_find_the_children(Config) ->
    {Sup, Root} = start(Config),
    {ok, Pid} = holt_supervisor:start_child(Sup, spec(a)),
    ?assertEqual([{a, Pid, worker, [holt_ct_child]}], supervisor:which_children(Root)),
    ?assertEqual(
        [{specs, 1}, {active, 1}, {supervisors, 0}, {workers, 1}], supervisor:count_children(Root)
    ),
    Process = whereis(holt_children:process_name(Sup)),
    ?assertEqual([{a, Pid, worker, [holt_ct_child]}], supervisor:which_children(Process)),
    {dictionary, Entries} = process_info(Pid, dictionary),
    {_, [Keeper, Sup]} = lists:keyfind('$ancestors', 1, Entries),
    ?assertEqual([{a, Pid, worker, dynamic}], supervisor:which_children(Keeper)),
    ?assertMatch([{specs, 1}, {active, 1} | _], supervisor:count_children(Keeper)),
    ?assertEqual(group_leader(), element(2, process_info(Keeper, group_leader))),
    ?assertEqual(
        [holt_instance, holt_scheduler, holt_keeper],
        [supervisor:get_callback_module(Parent) || Parent <- [Root, Process, Keeper]]
    ),
    %% A relup of the application's own modules reaches only these two.
    lists:foreach(
        fun(Part) ->
            ok = sys:suspend(Part),
            ?assertEqual(ok, sys:change_code(Part, holt_instance, "0", [])),
            ok = sys:resume(Part)
        end,
        [Root, Keeper]
    ),
    ?assertEqual(ok, holt_supervisor:terminate_child(Sup, Pid)).

nothing_is_left_in_the_caller(Config) ->
    {Sup, _} = start(Config),
    Kill = fun() -> exit(self(), kill) end,
    _ = [start_fun(Sup, a, F) || F <- [fun() -> {error, x} end, fun() -> exit(x) end, Kill]],
    {ok, Pid} = holt_supervisor:start_child(Sup, spec(a)),
    ok = holt_supervisor:terminate_child(Sup, Pid),
    {error, not_found} = holt_supervisor:terminate_child(Sup, Pid),
    {ok, _} = holt_supervisor:start_child(Sup, spec(a)),
    ok = holt_supervisor:terminate_child(Sup, a),
    ?assertEqual([], messages()),
    ?assertEqual({monitors, []}, process_info(self(), monitors)).

wrong_use_raises_badarg(Config) ->
    {Sup, _} = start(Config),
    Registry = holt_supervisor_suite_registry,
    {ok, _} = holt_registry:start_link(#{name => Registry}),
    lists:foreach(
        fun({Expected, Fun}) -> ?assertEqual([Expected], badarg(Fun)) end,
        [
            {{1, "no supervisor named nobody on this node"}, fun() ->
                holt_supervisor:which_children(nobody)
            end},
            {{1, "no supervisor named nobody on this node"}, fun() ->
                holt_supervisor:start_child(nobody, spec(a))
            end},
            {{1, "holt_supervisor_suite_registry is not a supervisor"}, fun() ->
                holt_supervisor:count_children(Registry)
            end},
            {{1, "holt_supervisor_suite_registry is not a supervisor"}, fun() ->
                holt_supervisor:stop(Registry)
            end},
            {{1, lists:concat([Sup, " is a supervisor, not a registry"])}, fun() ->
                holt_registry:count(Sup)
            end},
            {{2, "a child's id cannot hold a fun"}, fun() ->
                holt_supervisor:start_child(Sup, spec(fun() -> ok end))
            end},
            {{2, "not a timeout: 0 to 4294967295 ms, or infinity"}, fun() ->
                holt_supervisor:which_children(Sup, soon)
            end},
            {{2, "there is no option 'when'"}, fun() ->
                holt_supervisor:drain(Sup, #{'when' => now})
            end},
            {{1, "holt_supervisor_suite_registry is not a supervisor"}, fun() ->
                holt_cluster:attributes(Registry, #{weight => 2})
            end},
            {{2, "the option weight must be an integer from 0 to 4294967295, not -1"}, fun() ->
                holt_cluster:attributes(Sup, #{weight => -1})
            end},
            {{2, "the option labels must be a map of at most 1000 bytes, not large"}, fun() ->
                holt_cluster:attributes(Sup, [{labels, large}])
            end},
            {{1, "there is no option colour"}, fun() ->
                holt_supervisor:start_link(#{name => x, attributes => #{colour => red}})
            end},
            {{1, "the option name is missing"}, fun() -> holt_supervisor:start_link(#{}) end},
            {{1, "there is no option keys"}, fun() ->
                holt_supervisor:start_link(#{name => x, keys => unique})
            end},
            {{1, "the option handoff must be true or false, not #{}"}, fun() ->
                holt_supervisor:start_link([{name, x}, {handoff, #{}}])
            end},
            {
                {1, "the option distribution => bounded_load is not available in this version"},
                fun() -> holt_supervisor:start_link([{name, x}, {distribution, bounded_load}]) end
            },
            {{1, "the option strategy must be one_for_one, not one_for_all"}, fun() ->
                holt_supervisor:start_link([{name, x}, {strategy, one_for_all}])
            end}
        ]
    ),
    ok = holt_registry:stop(Registry).

%%--------------------------------------------------------------------
%% Internal

start(Config) ->
    start(Config, #{}).

start(Config, Options) ->
    Sup = proplists:get_value(sup, Config),
    {ok, Root} = holt_supervisor:start_link(maps:merge(#{name => Sup, settle_ms => 1}, Options)),
    {Sup, Root}.

%% A child that is started by this fun.
start_fun(Sup, Id, Fun) ->
    holt_supervisor:start_child(Sup, #{id => Id, start => {?MODULE, call, [Fun]}}).

call(Fun) ->
    Fun().

await_state(Sup, Id, State) ->
    wait_until(fun() ->
        #{state := Now} = holt_supervisor:explain(Sup, Id),
        Now =:= State orelse Now
    end).

await_another(Sup, Id, Former) ->
    wait_until(fun() ->
        case lists:keyfind(Id, 1, holt_supervisor:which_children(Sup)) of
            {_, Pid, _, _} when is_pid(Pid), Pid =/= Former -> is_process_alive(Pid);
            Other -> {not_yet, Other}
        end
    end).

%% A child spec is stored serialized, which does not keep a counter from being collected.
keep(Counter) ->
    put(Counter, keep),
    Counter.

messages() ->
    receive
        Message -> [Message | messages()]
    after 0 -> []
    end.
