%% SPDX-License-Identifier: Apache-2.0
%% @doc Rows that a constraint of the table rejects.
-module(holt_entity_rejection_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2, wait_until/1]).
-import(holt_ct_local, [cast/2, received/1]).
-import(holt_ct_writer, [start/1, call/2, async/3, results/1, sql/2, hold/0, held/0]).

-define(E, holt_ct_entity).
-define(RETRY, #{retry => true, timeout => 30000}).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        retry_ends_at_once,
        uncertain_attempt_stays_unknown,
        retry_outlasts_other_refusals,
        calls_that_share_the_write_succeed,
        cast_takes_no_other_with_it,
        cast_in_doubt_takes_no_other_with_it,
        stored_cast_is_listed,
        alarm_lets_calls_pass,
        named_alarm_lets_calls_pass,
        rejected_first_state_ends_retry,
        casts_outlast_a_pause_of_all_writes,
        casts_outlast_a_failing_audit,
        row_that_cannot_be_loaded_is_no_outage,
        requests_pause_behind_a_failing_expiry,
        stored_cast_to_itself_waits_for_the_store,
        casts_outlast_a_pause_of_a_custom_store,
        custom_store_gets_no_row_of_holt,
        other_saves_show_that_an_id_is_refused,
        only_errors_of_the_row_are_final
    ] ++ holt_ct:extended([nodes_that_only_call_are_refused_too]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(holt_ct_writer:db(Config)).

init_per_testcase(_Case, Config) ->
    holt_ct_writer:set_up([], Config),
    constrain(Config, "position('forbidden' IN data) = 0"),
    Config.

end_per_testcase(_Case, _Config) -> holt_ct_writer:tear_down().

retry_ends_at_once(_Config) ->
    start(#{}),
    [{failed, Why}] = results([async(a, replying(bad()), ?RETRY)]),
    assert_refusal(Why),
    ?assertEqual({[bad], #{}}, {runs(), call(a, get)}),

    %% That of a C program
    Ticket = {os:system_time(millisecond) + 30000, make_ref()},
    Options = maps:merge(?RETRY, #{ticket => Ticket, confirm => false, is_repeat => false}),
    {exited, Relayed} = holt_relay_entity:request(?E, a, {call, replying(bad())}, Options, self()),
    assert_refusal(Relayed),
    ?assertEqual([bad], runs()),

    Bad = bad(),
    Deferring = fun(_From, State) -> {noreply, State, {continue, Bad}} end,
    [{failed, {outcome_unknown, Deferred}}] = results([async(a, Deferring, ?RETRY)]),
    assert_refusal(Deferred),
    ?assertEqual([bad], runs()).

uncertain_attempt_stays_unknown(_Config) ->
    start(#{store => holt_ct_postgres:store(#{resends => true})}),
    [{failed, {outcome_unknown, Why}}] = results([async(a, replying(bad()), ?RETRY)]),
    assert_refusal(Why),
    ?assertEqual([bad], runs()).

retry_outlasts_other_refusals(_Config) ->
    start(#{}),
    1 = call(a, {add, n}),
    hold(),
    Call = async(a, {add, n}, ?RETRY),
    [held() ! {answer, {error, [{code, Code}]}} || Code <- ["25006", "42501", "42P01", "55P03"]],
    holt_ct_writer:release_all(),
    ?assertEqual([2], results([Call])).

calls_that_share_the_write_succeed(_Config) ->
    start(#{}),
    ok = call(a, {set, log, []}),
    hold(),
    Handled = fun(Change) ->
        Call = async(a, replying(Change), ?RETRY),
        received(ran),
        Call
    end,
    Calls = lists:map(Handled, [good(1), good(2), bad(), good(3)]),
    _ = sys:get_state(holt_entity:whereis(?E, a)),
    holt_ct_writer:release_all(),
    [ok, ok, {failed, Why}, ok] = results(Calls),
    assert_refusal(Why),
    ?assertEqual({[3], #{log => [1, 2, 3]}}, {runs(), call(a, get)}).

cast_takes_no_other_with_it(_Config) ->
    start(#{}),
    cast_around_rejection().

cast_in_doubt_takes_no_other_with_it(_Config) ->
    start(#{store => holt_ct_postgres:store(#{resends => true})}),
    cast_around_rejection().

cast_around_rejection() ->
    #{} = call(a, get),
    hold(),
    [cast(a, Change) || Change <- [good(1), good(2), good(3), bad(), good(4), good(5)]],
    holt_ct_writer:release_all(),
    ?assertEqual(#{log => [1, 2, 3, 4, 5]}, call(a, get)),
    ?assertEqual([1, 2, 3, bad], [Run || Run <- runs(), Run =/= 4, Run =/= 5]).

stored_cast_is_listed(_Config) ->
    start(#{}),
    Casts = [good(1), good(2), bad(), good(3)],
    ok = call(a, fun(_From, _State) -> [cast(b, C) || C <- Casts], {reply, ok, #{sent => 4}} end),
    #{ref := Ref} = await_stuck(),
    ok = holt_entity:discard_cast(?E, Ref),
    await_equal({ok, #{log => [1, 2, 3]}}, fun() -> holt_entity:peek(?E, b) end).

alarm_lets_calls_pass(Config) ->
    reject_alarm(on_alarm, {alarm, 0}, Config).

named_alarm_lets_calls_pass(Config) ->
    reject_alarm({on_alarm, x}, {alarm, x, 0}, Config).

reject_alarm(Key, Action, Config) ->
    start(#{poll_ms => 60000}),
    ok = call(a, {set, Key, bad()}),
    ok = call(a, fun(_From, State) -> {reply, ok, State, Action} end),
    ?assertEqual([1], results([async(a, {add, n}, ?RETRY)])),
    #{ref := Ref} = await_stuck(),
    ?assertEqual([bad], runs()),
    {ok, _} = sql(Config, <<"ALTER TABLE holt_store DROP CONSTRAINT house_rule">>),
    ok = holt_entity:retry_cast(?E, Ref),
    wait_until(fun() -> is_map_key(word, call(a, get)) end).

rejected_first_state_ends_retry(Config) ->
    {ok, _} = sql(Config, <<"ALTER TABLE holt_store DROP CONSTRAINT house_rule">>),
    constrain(Config, "position('alarmed' IN key) = 0 OR position('blank' IN data) > 0"),
    start(#{}),
    [{failed, Why}] = results([async(alarmed, {add, n}, ?RETRY)]),
    assert_refusal(Why).

casts_outlast_a_pause_of_all_writes(Config) ->
    outlast("BEFORE INSERT OR UPDATE OR DELETE ON holt_store", "P0001", Config).

%% Loads and inserts pass, and the code is also that of the constraint.
casts_outlast_a_failing_audit(Config) ->
    outlast("AFTER UPDATE ON holt_store FOR EACH ROW WHEN (OLD.data <> NEW.data)", "23514", Config).

casts_outlast_a_pause_of_a_custom_store(Config) ->
    Trigger = "AFTER UPDATE ON holt_store FOR EACH ROW WHEN (OLD.data <> NEW.data)",
    outlast(#{store => {?MODULE, #{refuses => '$holt_check'}}}, Trigger, "23514", Config).

custom_store_gets_no_row_of_holt(Config) ->
    true = register(?MODULE, self()),
    start(#{store => ?MODULE, poll_ms => 50}),
    cast_around_rejection(),
    [{failed, Why}] = results([async(a, replying(bad()), ?RETRY)]),
    assert_refusal(Why),
    Due = <<"SELECT key FROM holt_store WHERE due_ms IS NOT NULL">>,
    await_equal({ok, []}, fun() -> sql(Config, Due) end),
    ?assertEqual(#{log => [1, 2, 3, 4, 5]}, call(a, get)),
    {messages, Messages} = process_info(self(), messages),
    ?assertEqual([a], lists:usort([Id || {saving, Id} <- Messages])).

other_saves_show_that_an_id_is_refused(Config) ->
    {ok, _} = sql(Config, <<"ALTER TABLE holt_store DROP CONSTRAINT house_rule">>),
    constrain(Config, "position('stranger' IN key) = 0"),
    start(#{store => ?MODULE}),
    Save = fun Save() -> call(a, {add, n}), timer:sleep(20), Save() end,
    Other = spawn(Save),
    cast(stranger, good(1)),
    State = call(stranger, get),
    holt_ct:kill(Other),
    ?assertEqual(#{}, State).

outlast(Trigger, Code, Config) ->
    outlast(#{}, Trigger, Code, Config).

outlast(Options, Trigger, Code, Config) ->
    start(Options),
    [1 = call(Id, {add, n}) || Id <- [active, passive]],
    ok = holt_entity:stop(?E, passive),
    refuse(Trigger, Code, Config),
    Ids = [active, passive, new],
    [cast(Id, Change) || Id <- Ids, Change <- [good(1), bad(), good(2)]],
    Retry = async(retried, {add, n}, ?RETRY),
    await_equal([store_down], fun problems/0),
    ?assertMatch([{failed, {store_error, [_ | _]}}], results([async(plain, {add, n}, 30000)])),
    {ok, _} = sql(Config, <<"DROP TRIGGER refusal ON holt_store">>),
    ?assertEqual([1], results([Retry])),
    [?assertMatch(#{log := [1, 2]}, holt_entity:call(?E, Id, get, ?RETRY)) || Id <- Ids],
    await_equal([], fun problems/0),
    OfTrials = <<"SELECT key FROM holt_store WHERE position('$holt_check' IN key) > 0">>,
    await_equal({ok, []}, fun() -> sql(Config, OfTrials) end).

row_that_cannot_be_loaded_is_no_outage(Config) ->
    start(#{}),
    1 = call(tenant, {add, n}),
    ok = holt_entity:stop(?E, tenant),
    Trigger = "BEFORE UPDATE ON holt_store FOR EACH ROW WHEN (position('tenant' IN OLD.key) > 0)",
    refuse(Trigger, "P0001", Config),
    cast(tenant, {add, n}),
    ?assertMatch([{failed, {store_error, [_ | _]}}], results([async(tenant, get, ?RETRY)])),
    ?assertNot(holt_store_status:is_in_outage(holt_ct_writer:store())),
    {ok, _} = sql(Config, <<"DROP TRIGGER refusal ON holt_store">>),
    ?assertEqual(#{n => 2}, call(tenant, get)).

%% Each of the three requests has time for about ten attempts, if it pauses between them.
requests_pause_behind_a_failing_expiry(Config) ->
    start(#{expire_ms => 1000, poll_ms => 60000}),
    refuse("BEFORE DELETE ON holt_store FOR EACH ROW", "23503", Config),
    [1 = call(Id, {add, n}) || Id <- [called, cast]],
    [ok = holt_entity:stop(?E, Id) || Id <- [called, cast]],
    await_equal([error, error], fun() -> [holt_entity:peek(?E, Id) || Id <- [called, cast]] end),
    1 = erlang:trace_pattern({holt_entity_state, open, 2}, true, [call_count]),
    cast(cast, good(1)),
    Retry = async(called, {add, m}, ?RETRY),
    ?assertEqual([{failed, timeout}], results([async(called, get, 2000)])),
    {call_count, Loads} = erlang:trace_info({holt_entity_state, open, 2}, call_count),
    1 = erlang:trace_pattern({holt_entity_state, open, 2}, false, [call_count]),
    ?assertMatch(Few when Few < 60, Loads),
    {ok, _} = sql(Config, <<"DROP TRIGGER refusal ON holt_store">>),
    ?assertEqual([1], results([Retry])),
    ?assertEqual(1, received(ran)).

%% The cast's first attempt ends only once the table refuses all changes.
stored_cast_to_itself_waits_for_the_store(Config) ->
    start(#{poll_ms => 200}),
    {Test, Change} = {self(), good(1)},
    Cast = fun(State) ->
        Test ! {running, {self(), erlang:monotonic_time(millisecond)}},
        ets:insert_new(?MODULE, {has_run}) andalso receive go_on -> true end,
        Change(State)
    end,
    ?MODULE = ets:new(?MODULE, [public, named_table]),
    ok = call(a, fun(_From, _State) -> cast(a, Cast), {reply, ok, #{sent => 1}} end),
    {Entity, _} = received(running),
    Trigger = "AFTER UPDATE ON holt_store FOR EACH ROW WHEN (OLD.data <> NEW.data)",
    refuse(Trigger, "P0001", Config),
    Entity ! go_on,
    [{_, First}, _, _, {_, Last}] = [received(running) || _ <- lists:seq(1, 4)],
    ?assertMatch(Ms when Ms >= 200, Last - First),
    {ok, _} = sql(Config, <<"DROP TRIGGER refusal ON holt_store">>),
    await_equal({ok, #{sent => 1, log => [1]}}, fun() -> holt_entity:peek(?E, a) end).

nodes_that_only_call_are_refused_too(Config) ->
    Type = holt_entity:child_spec(?E, #{store => holt_ct_postgres:store(#{}), settle_ms => 1}),
    Cluster = holt_test:start_cluster(1, #{
        children => [holt_ct_postgres:pool(holt_ct_writer:db(Config)), Type],
        args => ["-kernel", "logger_level", "none"]
    }),
    Bad = fun(State) -> {noreply, State#{word => <<"forbidden">>}} end,
    Use = fun() ->
        [cast(node(), Message) || Message <- [{add, n}, {add, n}, Bad, {add, n}]],
        #{n := 3} = call(node(), get),
        [{failed, Why}] = results([async(node(), replying(Bad), ?RETRY)]),
        Why
    end,
    Caller = holt_test:add_node(Cluster, #{env => [{holt, [{hosting, false}]}]}),
    assert_refusal(holt_test:call(Caller, Use)),
    WithoutType = fun() ->
        start(#{}),
        ok = gen_server:stop('holt.holt_ct_entity.entities'),
        Use()
    end,
    assert_refusal(holt_test:call(holt_test:add_node(Cluster, #{children => []}), WithoutType)).

%% The type runs nowhere here.  The errors are those of Postgrex, epgsql, pgo and p1_pgsql.
only_errors_of_the_row_are_final(_Config) ->
    OfDrivers = fun(Code) ->
        [
            #{postgres => #{code => a_name, pg_code => Code}},
            {error, error, Code, a_name, <<"message">>, []},
            {pgsql_error, #{code => Code}},
            [{code, binary_to_list(Code)}]
        ]
    end,
    Judge = fun(Reason) ->
        Why = {store_error, Reason},
        History = holt_entity_retry:new(),
        {Next, _} = holt_entity_retry:judge({error, Why}, {call, x}, {1, x}, History),
        {Next, holt_entity_retry:is_outage(Why)}
    end,
    Final = [{invalid_row, taken} | OfDrivers(<<"23505">>)],
    Codes = [<<"25006">>, <<"42501">>, <<"55P03">>, <<"2200H">>],
    Others = [locked, maintenance, {missing_table, <<"t">>} | lists:flatmap(OfDrivers, Codes)],
    ?assertEqual([{done, false}], lists:usort(lists:map(Judge, Final))),
    ?assertEqual([{pause, true}], lists:usort(lists:map(Judge, Others))),
    IsUnexplained = fun(Reason) -> holt_store_error:is_unexplained({rejected, Reason}) end,
    ?assertEqual([too_wide], lists:filter(IsUnexplained, [too_wide | OfDrivers(<<"25006">>)])).

%%--------------------------------------------------------------------
%% A custom store that passes on PostgreSQL's errors

init(Options, Context) ->
    {ok, Inner} = holt_store_postgres:init(element(2, holt_ct_postgres:store(#{})), Context),
    {ok, maps:merge(Inner, Options)}.

acquire(Handle, Key, Ms) ->
    true = maps:find(refuses, Handle) =/= holt_entity_key:decode(Key),
    holt_store_postgres:acquire(Handle, Key, Ms).

save(Handle, Key, Token, Data, Due) ->
    {ok, Id} = holt_entity_key:decode(Key),
    [Test ! {saving, Id} || Test <- [whereis(?MODULE)], is_pid(Test)],
    holt_store_postgres:save(Handle, Key, Token, Data, Due).

renew(Handle, Key, Token, Ms) -> holt_store_postgres:renew(Handle, Key, Token, Ms).
delete(Handle, Key, Token) -> holt_store_postgres:delete(Handle, Key, Token).
due(Handle, Now, After, Max) -> holt_store_postgres:due(Handle, Now, After, Max).
classify(Handle, Reason) -> holt_store_postgres:classify(Handle, Reason).
holt_features(Handle) -> holt_store_postgres:holt_features(Handle).

%%--------------------------------------------------------------------

constrain(Config, Check) ->
    Sql = ["ALTER TABLE holt_store ADD CONSTRAINT house_rule CHECK (", Check, ")"],
    {ok, _} = sql(Config, iolist_to_binary(Sql)).

refuse(Trigger, Code, Config) ->
    Function = [
        "CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql",
        [" AS $$ BEGIN RAISE 'refused' USING ERRCODE = '", Code, "'; END $$"]
    ],
    Create = ["CREATE TRIGGER refusal ", Trigger, " EXECUTE FUNCTION refuse()"],
    [{ok, _} = sql(Config, iolist_to_binary(Sql)) || Sql <- [Function, Create]].

problems() ->
    [Kind || #{kind := Kind} <- map_get(problems, holt_cluster:status())].

good(N) ->
    Test = self(),
    fun(State) -> Test ! {ran, N}, {noreply, State#{log => maps:get(log, State, []) ++ [N]}} end.

bad() ->
    Test = self(),
    fun(State) -> Test ! {ran, bad}, {noreply, State#{word => <<"forbidden">>}} end.

replying(Change) ->
    fun(_From, State) -> {reply, ok, element(2, Change(State))} end.

runs() ->
    receive
        {ran, Run} -> [Run | runs()]
    after 0 -> []
    end.

await_stuck() ->
    wait_until(fun() -> holt_entity:stuck(?E) =/= [] end),
    [#{last_error := Why} = Stuck] = holt_entity:stuck(?E),
    assert_refusal(Why),
    Stuck.

assert_refusal(Why) ->
    ?assertMatch({store_error, [_ | _]}, Why),
    ?assertNotEqual(nomatch, binary:match(term_to_binary(Why), <<"house_rule">>)).
