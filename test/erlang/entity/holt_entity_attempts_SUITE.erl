%% SPDX-License-Identifier: Apache-2.0
%% @doc Attempts of a call with `retry' that come after its reply, on one node with PostgreSQL
%% or, in the group `sqlite', with {@link holt_ct_sqlite}.
-module(holt_entity_attempts_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2]).
-import(holt_ct_writer, [start/1, call/2, async/3, results/1, db/1, row/2, rows/1]).

-define(E, holt_ct_entity).
-define(RETRY, #{retry => true, timeout => 100000}).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    cases() ++ [{group, sqlite}].

groups() ->
    [{sqlite, [hd(cases()) | holt_ct:extended(tl(cases()))]}].

cases() ->
    [
        declined_call_stays_declined,
        late_attempt_undoes_no_delete,
        late_attempt_undoes_no_expiry,
        row_of_a_ticket_goes_after_its_deadline,
        first_save_long_after_the_timeout_is_refused,
        first_attempt_costs_no_row
    ].

init_per_group(sqlite, Config) -> Config.
end_per_group(sqlite, _Config) -> ok.

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(db(Config)).

init_per_testcase(_Case, Config) -> holt_ct_writer:set_up([], Config).
end_per_testcase(_Case, _Config) -> holt_ct_writer:tear_down().

declined_call_stays_declined(_Config) ->
    start(#{}),
    Pay = fun
        (_, #{money := 100} = State) -> {reply, paid, State#{money := 50}};
        (_, State) -> {reply, declined, State}
    end,
    {First, declined} = repeated(a, Pay),
    ok = call(a, {set, money, 100}),
    ok = holt_entity:stop(?E, a),
    ?assertMatch({ok, declined, _}, send(a, First)),
    ?assertEqual({ok, #{money => 100}}, holt_entity:peek(?E, a)).

late_attempt_undoes_no_delete(Config) ->
    start(#{}),
    {First, secret} = repeated(a, fun join/2),
    1 = call(a, {add, n}),
    ok = holt_entity:delete(?E, a),
    is_final(First, Config).

late_attempt_undoes_no_expiry(Config) ->
    start(#{expire_ms => 50, poll_ms => 20}),
    {First, secret} = repeated(a, fun join/2),
    await_equal(true, fun() -> is_map_key(blank, map_get(marks, row(Config, a))) end),
    is_final(First, Config).

%% The row outlasts the time in which an attempt could make another, and has only the ticket.
is_final({holt_entity, _, {Deadline, _} = Ticket, _, _, _, _, _} = First, Config) ->
    #{state := State, receipts := Receipts, marks := #{kept := Until}} = row(Config, a),
    ?assertEqual({#{}, #{Ticket => deferred}}, {State, Receipts}),
    ?assert(Until > Deadline + 60000),
    ?assertEqual({error, {outcome_unknown, reply_lost}}, send(a, First)),
    ?assertEqual({error, {[], none}}, {holt_entity:peek(?E, a), holt_entity:list(?E)}).

%% The caller has not returned its ticket.
row_of_a_ticket_goes_after_its_deadline(Config) ->
    start(#{poll_ms => 20}),
    Deadline = os:system_time(millisecond) + 1000,
    {ok, secret, _} = send(a, attempt(fun join/2, Deadline)),
    ok = holt_entity:delete(?E, a),
    await_equal(0, fun() -> rows(Config) end),
    ?assert(os:system_time(millisecond) >= Deadline).

%% Another attempt may have replied meanwhile, and its row may be gone again.
first_save_long_after_the_timeout_is_refused(Config) ->
    start(#{}),
    #{} = call(a, get),
    Limit = os:system_time(millisecond) + 1000,
    Slow = fun(From, State) ->
        ok = timer:sleep(max(0, Limit + 20 - os:system_time(millisecond))),
        join(From, State)
    end,
    ?assertMatch({error, _}, send(a, attempt(Slow, Limit - 60000))),
    ?assertEqual(0, rows(Config)),
    %% An attempt that is as late does not change a new row either.
    1 = call(a, {add, n}),
    Overdue = attempt(fun join/2, Limit - 60100),
    ?assertEqual({error, {outcome_unknown, clock_skew}}, send(a, Overdue)),
    %% One that is less late is still stored.
    Late = attempt(fun join/2, os:system_time(millisecond) - 1000),
    ?assertMatch({ok, secret, _}, send(b, Late)).

first_attempt_costs_no_row(Config) ->
    start(#{}),
    #{} = holt_entity:call(?E, a, get, ?RETRY),
    ?assertEqual(0, rows(Config)),
    secret = holt_entity:call(?E, a, fun join/2, ?RETRY),
    ok = holt_entity:delete(?E, a),
    ?assertEqual(0, rows(Config)).

join(_From, State) ->
    {reply, secret, State#{address => secret}}.

%% Makes a call whose first attempt is lost with its process.  Returns that attempt and the reply.
repeated(Id, Request) ->
    #{} = call(Id, get),
    Pid = holt_entity:whereis(?E, Id),
    ok = sys:suspend(Pid),
    Call = async(Id, Request, ?RETRY),
    Attempts = fun() ->
        {messages, Messages} = process_info(Pid, messages),
        [Sent || {'$gen_call', _, {holt_entity, {call, _}, _, _, _, _, _, _} = Sent} <- Messages]
    end,
    await_equal(1, fun() -> length(Attempts()) end),
    [First] = Attempts(),
    holt_ct:kill(Pid),
    {First, hd(results([Call]))}.

%% An attempt from a node whose clock is not known.
attempt(Request, UnixDeadline) ->
    {holt_entity, {call, Request}, {UnixDeadline, make_ref()}, false, 30000, none, [], none}.

send(Id, Attempt) ->
    #{} = call(Id, get),
    try
        gen_server:call(holt_entity:whereis(?E, Id), Attempt, 30000)
    catch
        %% The entity has stopped before it has handled this.
        exit:{{shutdown, _}, _} -> send(Id, Attempt);
        exit:{noproc, _} -> send(Id, Attempt)
    end.
