%% SPDX-License-Identifier: Apache-2.0
%% @doc What comes before an entity's next request, on one node with PostgreSQL: a continuation, an
%% alarm, its expiry and the check of its token.
-module(holt_entity_turns_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2]).
-import(holt_ct_writer, [start/1, call/2, async/3, results/1, db/1, stored/2]).

-define(E, holt_ct_entity).
%% No poll helps the entities.
-define(NO_POLL, #{poll_ms => 3600000}).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        continuation_always_runs,
        after_save_gets_each_stored_state_once,
        after_save_gets_a_save_whose_answer_was_lost,
        due_alarm_comes_before_a_call,
        one_alarm_comes_before_a_call,
        expired_state_is_not_served,
        deferred_read_postpones_no_expiry,
        expiry_repeats_no_deferred_change,
        outdated_copy_leaves_the_call_to_a_fresh_one,
        busy_copy_checks_its_token_in_the_background,
        reads_go_on_without_the_store,
        plain_messages_cost_the_same_in_any_burst,
        handler_can_take_a_message_from_the_mailbox,
        unloaded_module_keeps_its_optional_callbacks
    ].

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(db(Config)).

init_per_testcase(_Case, Config) -> holt_ct_writer:set_up([], Config).
end_per_testcase(_Case, _Config) -> holt_ct_writer:tear_down().

continuation_always_runs(_Config) ->
    start(#{}),
    Announce = fun(What) ->
        fun(State) -> {noreply, State#{cast => holt_entity:cast(?E, b, {add, What})}} end
    end,
    Both = [{continue, Announce(first)}, hibernate, {continue, Announce(second)}],
    ok = call(a, fun(_, State) -> {reply, ok, State, Both} end),
    Last = {continue, Announce(gone)},
    ok = call(a, fun(_, State) -> {reply, holt_entity:delete(?E, a), State, Last} end),
    await_equal(#{first => 1, second => 1, gone => 1}, fun() -> call(b, get) end),
    ?assertEqual(#{}, call(a, get)).

%% The second and third change wait for the first write, and then share one.
after_save_gets_each_stored_state_once(_Config) ->
    start(?NO_POLL),
    ok = call(a, {set, viewer, self()}),
    ?assertEqual(#{}, shown()),
    holt_ct_writer:hold(),
    First = async(a, {add, n}, 30000),
    Statement = holt_ct_writer:held(),
    Others = [async(a, {add, n}, 30000) || _ <- [2, 3]],
    Pid = holt_entity:whereis(?E, a),
    await_equal(3, fun() -> map_get(n, sys:get_state(Pid)) end),
    Statement ! run,
    ?assertEqual(#{n => 1}, shown()),
    Shared = holt_ct_writer:held(),
    ok = holt_ct_postgres:fault(none),
    Shared ! run,
    ?assertEqual({#{n => 3}, [1, 2, 3]}, {shown(), lists:sort(results([First | Others]))}),
    #{} = call(a, get),
    ok = call(a, {alarm, 3600000}),
    ok = holt_entity:delete(?E, a),
    ?assertEqual({messages, []}, process_info(self(), messages)).

after_save_gets_a_save_whose_answer_was_lost(_Config) ->
    start(?NO_POLL),
    ok = call(a, {set, viewer, self()}),
    [
        begin
            ?assertEqual(#{}, shown()),
            holt_ct_writer:hold(),
            Call = async(a, {add, Order}, 30000),
            Statement = holt_ct_writer:held(),
            ok = holt_ct_postgres:fault(none),
            Statement ! Order,
            ?assertMatch([{failed, _}], results([Call])),
            #{} = holt_entity:call(?E, a, get, #{retry => true})
        end
     || Order <- [io_error, lose_reply]
    ],
    ?assertEqual(#{lose_reply => 1}, shown()).

shown() ->
    receive
        {shown, State} -> State
    after 30000 -> error(nothing_shown)
    end.

due_alarm_comes_before_a_call(_Config) ->
    start(?NO_POLL),
    ok = holt_ct_postgres:take_over(?E, passive, #{}, 1),
    ?assertEqual(#{alarm => 1}, call(passive, get)),
    %% The call is in the mailbox before the timer's message.
    #{} = call(active, get),
    Pid = holt_entity:whereis(?E, active),
    Set = fun(_, State) ->
        wait_until(fun() -> process_info(self(), message_queue_len) =/= {message_queue_len, 0} end),
        {reply, ok, State, {alarm, 0}}
    end,
    Requests = [gen_server:send_request(Pid, Request) || Request <- [Set, get]],
    Replies = [gen_server:receive_response(Request, 30000) || Request <- Requests],
    ?assertEqual([{reply, ok}, {reply, #{alarm => 1}}], Replies).

%% One alarm sets itself again without end, and the other crashes.
one_alarm_comes_before_a_call(_Config) ->
    start(?NO_POLL),
    Again = fun(State) -> {noreply, State#{fired => make_ref()}, {alarm, 0}} end,
    ok = holt_ct_postgres:take_over(?E, endless, #{on_alarm => Again}, 1),
    ?assertMatch(#{fired := _}, call(endless, get)),
    ok = holt_ct_postgres:take_over(?E, broken, #{poison => true}, 1),
    ?assertEqual(#{poison => true}, call(broken, get)).

expired_state_is_not_served(Config) ->
    start(maps:put(expire_ms, 100, ?NO_POLL)),
    [1 = call(Id, {add, n}) || Id <- [active, passive]],
    ok = holt_entity:stop(?E, passive),
    await_equal({[], none}, fun() -> holt_entity:list(?E) end),
    ?assertEqual({error, 2}, {holt_entity:peek(?E, passive), holt_ct_writer:rows(Config)}),
    ?assertEqual([1, 1], [call(Id, {add, n}) || Id <- [active, passive]]).

%% Nothing but the poller comes to these entities while their calls are open.
deferred_read_postpones_no_expiry(Config) ->
    start(#{expire_ms => 1000, poll_ms => 50}),
    Me = self(),
    Poll = fun
        (_, #{n := 1} = State) -> Me ! polling, {noreply, State};
        (_, State) -> {reply, State, State}
    end,
    Polls = [
        begin
            1 = call(Id, {add, n}),
            Call = async(Id, Poll, #{retry => IsRetried, timeout => 30000}),
            receive polling -> Call end
        end
     || {Id, IsRetried} <- [{a, false}, {b, true}]
    ],
    ?assertEqual([{failed, {outcome_unknown, stopped}}, #{}], results(Polls)),
    await_equal(0, fun() -> holt_ct_writer:rows(Config) end).

expiry_repeats_no_deferred_change(_Config) ->
    start(maps:put(expire_ms, 100, ?NO_POLL)),
    Me = self(),
    Change = fun(_, State) -> Me ! changing, {noreply, State#{n => 1}} end,
    Call = async(a, Change, #{retry => true, timeout => 30000}),
    receive changing -> ok end,
    await_equal(#{}, fun() -> call(a, get) end),
    ?assertEqual([{failed, {outcome_unknown, reply_lost}}], results([Call])).

outdated_copy_leaves_the_call_to_a_fresh_one(Config) ->
    start(?NO_POLL),
    [ok = call(Id, {set, status, open}) || Id <- [a, b]],
    [ok = holt_ct_postgres:take_over(?E, Id, #{status => closed}, none) || Id <- [a, b]],
    outlast_the_token(),
    ok = call(a, {set, status, open}),
    ?assertEqual(#{status => open}, stored(Config, a)),
    Me = self(),
    ok = call(b, fun(_, State) -> Me ! {saw, State}, {reply, ok, State#{bid => 5}} end),
    ?assertEqual(#{status => closed}, receive {saw, State} -> State end).

busy_copy_checks_its_token_in_the_background(_Config) ->
    start(?NO_POLL),
    1 = call(a, {add, n}),
    Me = self(),
    Hold = fun(_, _, Run) -> Me ! {held, self()}, receive run -> Run() end end,
    ok = holt_ct_postgres:take_over(?E, a, #{n => 2}, none),
    ok = holt_ct_postgres:fault({through, Hold}),
    IsAsked = fun() -> #{n := 1} = call(a, get), holt_ct_writer:held(10) end,
    Check = until_pid(IsAsked),
    ok = holt_ct_postgres:fault(none),
    Check ! run,
    await_equal(#{n => 2}, fun() -> call(a, get) end).

until_pid(Try) ->
    case Try() of
        none -> until_pid(Try);
        Pid -> Pid
    end.

reads_go_on_without_the_store(_Config) ->
    start(?NO_POLL),
    [1 = call(Id, {add, n}) || Id <- [closed, silent]],
    Pids = [holt_entity:whereis(?E, Id) || Id <- [closed, silent]],
    outlast_the_token(),
    ok = holt_ct_postgres:fault({through, fun(_, _, _) -> {error, closed} end}),
    ?assertEqual(#{n => 1}, call(closed, get)),
    Confirmed = async(closed, get, #{confirm => true, timeout => 2000}),
    ?assertEqual([{failed, {store_error, closed}}], results([Confirmed])),
    ?assertEqual(#{n => 1}, call(closed, get)),
    ok = holt_ct_postgres:fault(cut),
    [?assertEqual(#{n => 1}, holt_entity:call(?E, silent, get, 4000)) || _ <- lists:seq(1, 100)],
    ?assertEqual(Pids, [holt_entity:whereis(?E, Id) || Id <- [closed, silent]]).

outlast_the_token() ->
    Deadline = holt_deadline:new(3001),
    wait_until(fun() -> holt_deadline:left(Deadline) =:= 0 end).

%% Reductions do not depend on the machine's speed.  The map makes the saves quick.
plain_messages_cost_the_same_in_any_burst(_Config) ->
    start(#{store => holt_store_map}),
    Cost = fun(Message, Count) ->
        Id = {erlang:unique_integer(), Count},
        #{} = call(Id, get),
        Pid = holt_entity:whereis(?E, Id),
        true = erlang:suspend_process(Pid),
        [Pid ! Message || _ <- lists:seq(1, Count)],
        true = erlang:resume_process(Pid),
        _ = holt_entity:call(?E, Id, get, 100000),
        element(2, process_info(Pid, reductions)) / Count
    end,
    Unchanging = fun(State) -> {noreply, State} end,
    [?assert(Cost(Message, 8000) < 3 * Cost(Message, 500)) || Message <- [Unchanging, changing]].

handler_can_take_a_message_from_the_mailbox(_Config) ->
    start(#{}),
    Watch = fun(_, State) ->
        {_, Monitor} = spawn_monitor(fun() -> ok end),
        receive
            {'DOWN', Monitor, _, _, _} = Down ->
                self() ! fun(Later) -> true = demonitor(Monitor, [flush]), {noreply, Later} end,
                self() ! Down
        end,
        {reply, ok, State#{watched => true}}
    end,
    ok = call(a, Watch),
    ?assertEqual(#{watched => true}, call(a, get)).

unloaded_module_keeps_its_optional_callbacks(Config) ->
    start(#{}),
    ok = call(a, {set, wants_cache, true}),
    ok = holt_entity:stop(?E, a),
    _ = code:purge(?E),
    true = code:delete(?E),
    ?assertEqual(#{wants_cache => true, cache => fresh}, call(a, get)),
    ?assertEqual(#{wants_cache => true}, stored(Config, a)).
