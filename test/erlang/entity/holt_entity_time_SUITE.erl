%% SPDX-License-Identifier: Apache-2.0
%% @doc `due_at/0', `now/0' and `advance/2'.  entity_sandbox_test has them with a database.
-module(holt_entity_time_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-define(E, holt_ct_entity).
-define(MINUTE, 60000).
-define(HOUR, 3600000).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    cases() ++ holt_ct:extended([{group, sqlite}]).

groups() ->
    [{sqlite, cases() -- [clock_reaches_other_nodes]}].

cases() ->
    [
        late_alarm_knows_its_time_without_a_sandbox,
        due_at_lasts_through_continuations_only,
        alarms_run_in_order_across_types,
        periodic_alarm_runs_for_a_day,
        casts_set_alarms_on_the_way,
        clock_waits_for_what_an_alarm_causes,
        timers_run_no_alarm_early,
        clock_runs_on_afterwards,
        failing_alarm_keeps_its_time_and_pauses,
        failing_unnamed_alarm_runs_again,
        unloadable_entity_holds_up_no_other,
        cancelled_alarm_wakes_nothing,
        state_expires_on_time,
        tickets_keep_to_the_real_clock,
        each_test_has_its_own_clock,
        clock_reaches_other_nodes,
        misuse_is_explained
    ] ++ holt_ct:extended([endless_alarm_ends_in_a_timeout]).

init_per_group(sqlite, Config) -> Config.
end_per_group(sqlite, _Config) -> ok.

init_per_testcase(_Case, Config) ->
    ok = holt_ct_sqlite:set_up(Config),
    {ok, _} = application:ensure_all_started(holt),
    Config.

end_per_testcase(_Case, _Config) ->
    [ok = gen_server:stop(Pid) || {{type, _}, Pid} <- get()].

%% The suite is a second entity type, whose state is the time of its start.
init(_Id) -> {ok, holt_entity:now()}.
handle_call(Fun, From, State) -> Fun(From, State).
handle_alarm(Name, Test) when is_pid(Test) -> {noreply, Test, report(Test, Name)}.
after_save({report, Test}) -> slowly_report(Test, after_save);
after_save(_State) -> ok.
handle_continue(Next, _State) -> {noreply, Next}.
load(unloadable) -> error(unloadable);
load(State) -> State.

late_alarm_knows_its_time_without_a_sandbox(_Config) ->
    start(?E, #{sandbox => false}),
    Test = self(),
    Before = os:system_time(millisecond),
    set(1, a, 1000, fun() -> report(Test, holt_entity:due_at()) end),
    {1000, Now} = next_report(),
    ?assert(Before =< Now andalso Now =< holt_entity:now()),
    ?assert(holt_entity:now() < os:system_time(millisecond) + ?MINUTE).

due_at_lasts_through_continuations_only(_Config) ->
    {Test, T} = start(?E, #{}),
    Last = fun(State) -> {noreply, State, report(Test, holt_entity:due_at())} end,
    set(1, a, T, fun() -> {continue, fun(State) -> {noreply, State, {continue, Last}} end} end),
    ok = holt_entity:fire_alarm(?E, 1, a),
    ?assertMatch({T, Now} when Now < T, next_report()),
    Other = fun(State) -> {noreply, State, report(Test, explained(due_at, []))} end,
    act(1, {continue, Other}),
    assert_text("not handling an alarm", element(1, next_report())).

alarms_run_in_order_across_types(_Config) ->
    {Test, T} = start(?E, #{concurrency => 1}),
    start(?MODULE, #{}),
    Alarms = [{9, a, 1}, {1, c, 3}, {9, d, 4}, {9, e, 4}, {1, g, 6}, {1, later, 2 * ?HOUR}],
    [set(Id, Name, T + Ms, fun() -> report(Test, Name) end) || {Id, Name, Ms} <- Alarms],
    put_state(1, Test, [{alarm, b, {at, T + 2}}, {alarm, f, {at, T + 5}}]),
    ok = holt_entity:stop(?E, 9),
    advance(2 * ?HOUR),
    Expected = [{a, 1}, {b, 2}, {c, 3}, {d, 4}, {e, 4}, {f, 5}, {g, 6}],
    ?assertEqual(Expected, [{Name, Now - T} || {Name, Now} <- reports()]).

periodic_alarm_runs_for_a_day(_Config) ->
    {Test, T} = start(?E, #{}),
    set(1, a, T, fun() ->
        [{alarm, a, {at, holt_entity:due_at() + ?MINUTE}} | report(Test, tick)]
    end),
    advance(T - holt_entity:now() + 1439 * ?MINUTE),
    ?assertEqual([{tick, T + N * ?MINUTE} || N <- lists:seq(0, 1439)], reports()).

casts_set_alarms_on_the_way(_Config) ->
    {Test, T} = start(?E, #{concurrency => 1}),
    Second = setter(a, ?MINUTE, fun() -> report(Test, second) end),
    First = setter(a, {at, T}, fun() ->
        ok = holt_entity:cast(?E, 2, Second),
        report(Test, first)
    end),
    set(3, a, T + 2 * ?MINUTE, fun() -> report(Test, third) end),
    ok = holt_entity:cast(?E, 1, First),
    advance(2 * ?HOUR),
    ?assertEqual([{first, T}, {second, T + ?MINUTE}, {third, T + 2 * ?MINUTE}], reports()).

clock_waits_for_what_an_alarm_causes(_Config) ->
    {Test, T} = start(?E, #{}),
    start(?MODULE, #{}),
    Continue = {continue, fun(State) -> {noreply, State, slowly_report(Test, continued)} end},
    set(1, a, T, fun() -> act(2, Continue) end),
    set(1, b, T + 1, fun() -> put_state(1, none, {continue, {report, Test}}) end),
    advance(2 * ?HOUR),
    ?assertEqual([{continued, T}, {after_save, T + 1}], reports()).

%% Entity 2 sets a timer of 2 ms, which fires while entity 1 is at work.
timers_run_no_alarm_early(_Config) ->
    {Test, T} = start(?E, #{}),
    set(2, a, T, fun() -> [] end),
    set(1, b, T + 1, fun() -> slowly_report(Test, b) end),
    set(2, c, T + 2, fun() -> report(Test, c) end),
    advance(2 * ?HOUR),
    ?assertEqual([{b, T + 1}, {c, T + 2}], reports()).

clock_runs_on_afterwards(_Config) ->
    {Test, T} = start(?E, #{}),
    set(1, a, T, fun() -> report(Test, a) end),
    advance(T - holt_entity:now() - 100),
    ?assertMatch({a, Now} when Now >= T, next_report()).

failing_alarm_keeps_its_time_and_pauses(_Config) ->
    {Test, T} = start(?E, #{}),
    set(1, a, T, fun() ->
        [] = report(Test, holt_entity:due_at()),
        true = holt_entity:now() > T + ?HOUR,
        []
    end),
    advance(?HOUR + 30 * ?MINUTE),
    [{T, T}, {T, Second}, {T, Third} | _] = reports(),
    ?assert(T < Second andalso Second - T < Third - Second),
    ?assertMatch([_], holt_entity:stuck(?E)),
    advance(?HOUR),
    ?assertMatch({ok, #{fired := [a]}}, holt_entity:peek(?E, 1)),
    ?assertEqual([], holt_entity:stuck(?E)).

%% Each of its failures stops the entity.
failing_unnamed_alarm_runs_again(_Config) ->
    {Test, T} = start(?E, #{}),
    Handler = fun(State) ->
        true = holt_entity:now() > T + ?MINUTE,
        {noreply, State, report(Test, holt_entity:due_at())}
    end,
    ok = holt_entity:call(?E, 1, {set, on_alarm, Handler}),
    act(1, {alarm, {at, T}}),
    advance(2 * ?HOUR),
    ?assertMatch([{T, Now}] when Now < T + 10 * ?MINUTE, reports()).

unloadable_entity_holds_up_no_other(_Config) ->
    {Test, T} = start(?MODULE, #{}),
    put_state(1, unloadable, {alarm, a, {at, T}}),
    put_state(2, Test, {alarm, b, {at, T + 1}}),
    ok = holt_entity:stop(?MODULE, 1),
    ok = holt_entity:advance(?MODULE, 2 * ?HOUR),
    ?assertEqual([{b, T + 1}], reports()).

cancelled_alarm_wakes_nothing(_Config) ->
    start(?E, #{}),
    [act(Id, {alarm, ?HOUR}) || Id <- [1, 2]],
    act(1, {alarm, cancel}),
    [ok = holt_entity:stop(?E, Id) || Id <- [1, 2]],
    ok = holt_entity:delete(?E, 2),
    advance(2 * ?HOUR),
    ?assertEqual([undefined, undefined], [holt_entity:whereis(?E, Id) || Id <- [1, 2]]).

state_expires_on_time(_Config) ->
    start(?E, #{expire_ms => 24 * ?HOUR}),
    [1 = holt_entity:call(?E, Id, {add, x}) || Id <- [active, passive]],
    act(timed, {alarm, ?HOUR}),
    ok = holt_entity:stop(?E, passive),
    advance(23 * ?HOUR),
    ?assertEqual(3, holt_entity:count(?E)),
    advance(?HOUR),
    ?assertEqual(undefined, holt_entity:whereis(?E, active)),
    ?assertEqual({[timed], none}, holt_entity:list(?E)),
    ?assertEqual(error, holt_entity:peek(?E, passive)),
    ?assertEqual(#{}, holt_entity:call(?E, active, get)),
    advance(?HOUR),
    ?assertEqual(0, holt_entity:count(?E)),
    %% Nothing wakes this one, so the reader has to use the test's clock.
    1 = holt_entity:call(?E, last, {add, x}),
    advance(24 * ?HOUR - 100),
    holt_ct:wait_until(fun() -> holt_entity:peek(?E, last) =:= error end).

%% If the batch's receipt counted as expired, the entity would refuse all earlier deadlines.
tickets_keep_to_the_real_clock(_Config) ->
    start(?E, #{}),
    advance(24 * ?HOUR),
    [ok = holt_entity:cast(?E, 1, {add, x}) || _ <- lists:seq(1, 20)],
    ?assertEqual(21, holt_entity:call(?E, 1, {add, x}, #{retry => true})),
    Scoped = holt_entity_sandbox:scope(holt_entity_config:find(?E), 1),
    Ticket = {os:system_time(millisecond) + ?MINUTE, make_ref()},
    Options = #{timeout => 30000, retry => true, confirm => false, attempt => {Ticket, true}},
    Delete = fun(_From, State) -> {reply, {holt_entity:delete(?E, 1), State}, State} end,
    First = holt_target_entity:request(?E, Scoped, {call, Delete}, Options),
    ?assertMatch({ok, {{ok, #{x := 21}}, _}}, First),
    advance(24 * ?HOUR),
    ?assertEqual(First, holt_target_entity:request(?E, Scoped, {call, Delete}, Options)).

each_test_has_its_own_clock(_Config) ->
    {Test, T} = start(?MODULE, #{}),
    put_state(1, Test, {alarm, a, {at, T}}),
    Hours = fun() ->
        AtInit = holt_entity:call(?MODULE, erlang:unique_integer(), fun(_, S) -> {reply, S, S} end),
        [(Now - T + ?HOUR) div ?HOUR || Now <- [holt_entity:now(), AtInit]]
    end,
    ?assertEqual({ok, [5, 5]}, apart(fun() -> holt_entity:advance(?MODULE, 5 * ?HOUR) end, Hours)),
    ?assertEqual({[0, 0], []}, {Hours(), reports()}),
    ok = holt_entity:advance(?MODULE, 2 * ?HOUR),
    ?assertMatch({_, [2, 2]}, apart(fun() -> put('$callers', [Test]) end, Hours)),
    ?assertEqual({ok, [2, 2]}, apart(fun() -> holt_entity:allow(?MODULE, Test, self()) end, Hours)),
    ?assertEqual({ok, [0, 0]}, apart(fun() -> ok end, Hours)).

clock_reaches_other_nodes(_Config) ->
    Children = [holt_entity:child_spec(?E, #{sandbox => true})],
    #{nodes := [A, _] = Nodes} = Cluster = holt_test:start_cluster(2, #{children => Children}),
    try
        ok = holt_test:await_in_sync(?E, 30000),
        Ran = holt_test:call(A, ?MODULE, run_spread_alarms, []),
        ?assertEqual(lists:seq(1, 30), [Ms || {_Node, Ms} <- Ran]),
        ?assertEqual(lists:sort(Nodes), lists:usort([Node || {Node, _Ms} <- Ran]))
    after
        holt_test:stop(Cluster)
    end.

run_spread_alarms() ->
    {Test, T} = {self(), holt_entity:now() + ?HOUR},
    [set(Id, a, T + Id, fun() -> report(Test, node()) end) || Id <- lists:seq(1, 30)],
    advance(2 * ?HOUR),
    [{Node, Now - T} || {Node, Now} <- reports()].

misuse_is_explained(_Config) ->
    start(?E, #{}),
    start(?MODULE, #{sandbox => false}),
    assert_text("not handling an alarm", explained(due_at, [])),
    assert_text("without a sandbox", explained(advance, [?MODULE, 1])),
    assert_text("argument 1", explained(advance, [lists, 1])),
    assert_text("argument 2: -1 is not a duration", explained(advance, [?E, -1])),
    assert_text("argument 2: 1.5 is not a duration", explained(advance, [?E, 1.5])),
    Inside = fun(_From, State) -> {reply, explained(advance, [?E, 1]), State} end,
    assert_text("call this from the test", holt_entity:call(?E, 1, Inside)).

endless_alarm_ends_in_a_timeout(_Config) ->
    {Test, T} = start(?E, #{}),
    set(1, a, T, fun() -> [{alarm, a, 0} | slowly_report(Test, a)] end),
    ?assertExit({timeout, {holt_entity, advance, _}}, advance(2 * ?HOUR)),
    holt_ct:wait_until(fun() -> holt_entity:now() > T end).

%%--------------------------------------------------------------------

%% Returns the test, and the time in an hour.
start(Type, Options) ->
    All = maps:merge(holt_ct_sqlite:over(#{sandbox => true, settle_ms => 1}), Options),
    {ok, Pid} = holt_entity:start_link(Type, All),
    put({type, Type}, Pid),
    {self(), holt_entity:now() + ?HOUR}.

advance(Ms) ->
    ok = holt_entity:advance(?E, Ms).

%% The function runs as the alarm's handler and returns its actions.  The helpers below return none.
set(Id, Name, At, Fun) ->
    holt_entity:call(?E, Id, fun(_From, State) ->
        {noreply, Next, Alarm} = (setter(Name, {at, At}, Fun))(State),
        {reply, [], Next, Alarm}
    end).

setter(Name, When, Fun) ->
    Handler = fun(State) -> {noreply, State, Fun()} end,
    fun(State) -> {noreply, State#{{on_alarm, Name} => Handler}, {alarm, Name, When}} end.

act(Id, Actions) ->
    holt_entity:call(?E, Id, fun(_From, State) -> {reply, [], State, Actions} end).

put_state(Id, State, Actions) ->
    holt_entity:call(?MODULE, Id, fun(_From, _State) -> {reply, [], State, Actions} end).

report(Test, What) ->
    Test ! {report, What, holt_entity:now()},
    [].

slowly_report(Test, What) ->
    timer:sleep(30),
    report(Test, What).

reports() ->
    receive
        {report, What, Now} -> [{What, Now} | reports()]
    after 0 -> []
    end.

next_report() ->
    receive
        {report, What, Now} -> {What, Now}
    after 30000 -> error(no_report)
    end.

apart(First, Second) ->
    {_, Monitor} = spawn_monitor(fun() ->
        Result = First(),
        exit({Result, Second()})
    end),
    receive
        {'DOWN', Monitor, process, _, Results} -> Results
    end.

explained(Function, Arguments) ->
    try apply(holt_entity, Function, Arguments) of
        _ -> "no error"
    catch
        error:badarg:Stack -> erl_error:format_exception(error, badarg, Stack)
    end.

assert_text(Expected, Text) ->
    ?assertNotEqual(nomatch, string:find(Text, Expected), unicode:characters_to_list(Text)).
