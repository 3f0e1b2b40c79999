%% SPDX-License-Identifier: Apache-2.0
%% @doc Casts from an entity's callbacks, on one node with PostgreSQL.
-module(holt_entity_casts_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2]).
-import(holt_ct_writer, [hold/0, held/0, release/1, start/1, call/2, async/2, async/3, results/1]).
-import(holt_ct_writer, [db/1, stored/2, row/2, rows/1, unsent/2]).

-define(E, holt_ct_entity).
-define(RETRY, #{retry => true, timeout => 30000}).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    cases() ++ holt_ct:extended([{group, sqlite}]).

groups() ->
    NeedPostgres = [
        cast_leaves_only_after_the_save,
        repeated_call_casts_once,
        slow_sender_delays_no_cast,
        outdated_sender_is_stopped_by_the_challenge,
        repeated_self_delete_casts_once,
        many_senders_share_a_small_inbox,
        request_id_is_kept_for_a_repeat,
        ordinary_cast_keeps_its_request_id,
        casts_outlast_a_long_outage,
        casts_reach_a_renamed_receiver
    ],
    [{sqlite, cases() -- NeedPostgres}].

cases() ->
    [
        cast_leaves_only_after_the_save,
        crashed_callback_sends_nothing,
        repeated_call_casts_once,
        casts_keep_their_order,
        unchanged_callback_stores_nothing,
        call_follows_earlier_casts,
        slow_sender_delays_no_cast,
        poller_finishes_for_a_killed_sender,
        applied_cast_is_not_applied_again,
        outdated_sender_is_stopped_by_the_challenge,
        crashing_receiver_blocks_no_other,
        stuck_cast_is_listed_and_retried,
        discarded_cast_stays_discarded,
        stuck_cast_to_itself_is_discarded,
        crashing_sender_keeps_its_pause,
        failing_receiver_holds_no_cast_while_the_row_has_room,
        full_backlog_holds_only_the_senders_that_add_to_it,
        repeated_batch_holds_no_other_sender,
        request_id_is_kept_for_a_repeat,
        alarm_that_was_fired_early_shares_no_request_id,
        ordinary_cast_keeps_its_request_id,
        casts_outlast_a_long_outage,
        continuations_and_messages_wait_for_room,
        casts_reach_a_renamed_receiver
    ] ++
        holt_ct:extended([
            deleted_sender_still_delivers,
            deleted_receiver_remembers_its_casts,
            repeated_self_delete_casts_once,
            crash_makes_the_waiting_senders_pause,
            backlog_of_one_receiver_is_bounded,
            failing_receivers_leave_room_for_others,
            full_queue_of_a_held_sender_takes_other_casts,
            call_overtakes_a_herd_of_casts,
            large_casts_are_stored,
            many_senders_share_a_small_inbox,
            late_delivery_finds_no_row_and_is_not_applied,
            casts_to_itself_drain_a_full_row,
            long_backlog_is_encoded_once_per_batch,
            stop_lets_a_waiting_continuation_finish,
            end_of_the_time_for_replies_drops_no_continuation,
            stopping_receiver_forgets_its_streams,
            full_inbox_asks_its_senders
        ]).

init_per_group(sqlite, Config) -> Config.
end_per_group(sqlite, _Config) -> ok.

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(db(Config)).

init_per_testcase(_Case, Config) ->
    persistent_term:put(?MODULE, open),
    holt_ct_writer:set_up([cast_failure], Config).

end_per_testcase(_Case, _Config) -> holt_ct_writer:tear_down().

cast_leaves_only_after_the_save(Config) ->
    start(#{}),
    [#{}, #{}] = [call(Id, get) || Id <- [a, b]],
    hold(),
    Call = async(a, pay([b], {add, n})),
    held() ! {answer, {error, [{code, <<"42501">>}]}},
    ?assertMatch([{failed, {store_error, _}}], results([Call])),
    ok = holt_ct_postgres:fault(none),
    ?assertEqual(#{}, call(b, get)),
    ok = call(a, pay([b], {add, n})),
    settle(Config, a),
    ?assertEqual({#{paid => 1}, #{n => 1}}, {stored(Config, a), stored(Config, b)}).

crashed_callback_sends_nothing(Config) ->
    start(#{}),
    Crash = fun(_, _) -> exit(holt_entity:cast(?E, b, {add, lost})) end,
    ?assertEqual([{failed, {crashed, ok}}], results([async(a, Crash)])),
    ok = call(a, pay([b], {add, n})),
    settle(Config, a),
    ?assertEqual(#{n => 1}, call(b, get)).

%% The first save either fails, or succeeds without its caller learning of that.
repeated_call_casts_once(Config) ->
    start(#{}),
    [
        begin
            #{} = call(a, get),
            hold(),
            Call = async(a, pay([b], {add, n}), ?RETRY),
            Statement = held(),
            ok = holt_ct_postgres:fault(none),
            Statement ! Order,
            ?assertEqual([ok], results([Call])),
            settle(Config, a),
            ?assertEqual({#{paid => Count}, #{n => Count}}, {stored(Config, a), stored(Config, b)})
        end
     || {Count, Order} <- [{1, io_error}, {2, lose_reply}]
    ].

%% Every third callback changes nothing, and some casts go to the sender itself.
casts_keep_their_order(_Config) ->
    start(#{}),
    Send = fun(N) ->
        fun(_, State) ->
            [ok = holt_entity:cast(?E, To, append(N)) || To <- [a, b, c]],
            {reply, ok, maps:merge(State, maps:from_keys([N || N rem 3 > 0], sent))}
        end
    end,
    [ok = call(a, Send(N)) || N <- lists:seq(0, 299)],
    [await_equal(lists:seq(0, 299), fun() -> log(To) end) || To <- [a, b, c]].

unchanged_callback_stores_nothing(Config) ->
    start(#{}),
    ok = call(a, fun(_, State) -> {reply, holt_entity:cast(?E, b, {add, n}), State} end),
    await_equal(#{n => 1}, fun() -> call(b, get) end),
    ?assertEqual(1, rows(Config)).

call_follows_earlier_casts(_Config) ->
    start(#{}),
    Slow = fun(State) -> timer:sleep(100), ?E:handle_cast({add, n}, State) end,
    ok = call(a, pay([b], Slow)),
    Ask = fun(_, State) ->
        Found = holt_entity:call(?E, b, get),
        ok = holt_entity:cast(?E, b, Slow),
        {reply, Found, State#{asked => Found}}
    end,
    ?assertEqual([#{n => 1}, #{n => 2}], [call(a, Ask), call(a, Ask)]),
    await_equal(#{n => 3}, fun() -> call(b, get) end).

slow_sender_delays_no_cast(_Config) ->
    start(#{}),
    [#{}, #{}] = [call(Id, get) || Id <- [a, b]],
    hold(),
    Pay = holt_ct_writer:handled(a, pay([b], {add, n})),
    Me = self(),
    Slow = async(a, fun(_, State) ->
        Me ! {blocked, self()},
        receive go -> {reply, ok, State} end
    end),
    Entity = receive {blocked, Pid} -> Pid end,
    Statement = held(),
    ok = holt_ct_postgres:fault(none),
    release(Statement),
    await_equal(#{n => 1}, fun() -> call(b, get) end),
    Entity ! go,
    ?assertEqual([ok, ok], results([Pay, Slow])).

poller_finishes_for_a_killed_sender(Config) ->
    start(#{poll_ms => 50}),
    block(),
    ok = call(a, pay([b], guarded({add, n}))),
    _ = failure(a),
    kill(a),
    unblock(),
    settle(Config, a),
    ?assertEqual(#{n => 1}, stored(Config, b)).

%% The sender is killed before it has dropped the cast from its row.
applied_cast_is_not_applied_again(Config) ->
    start(#{poll_ms => 50}),
    deliver_and_kill_sender(Config, {add, n}),
    ok = holt_entity:stop(?E, b),
    settle(Config, a),
    ?assertEqual(#{n => 1}, stored(Config, b)),
    await_equal(0, fun() -> streams(Config, b) end).

%% Another copy of the sender has delivered the cast and closed the stream.
outdated_sender_is_stopped_by_the_challenge(Config) ->
    start(#{}),
    block(),
    ok = call(a, pay([b], guarded({add, n}))),
    _ = failure(a),
    #{{?E, b} := #{stream := Stream, first := 1, casts := [Cast]}} = unsent(Config, a),
    unblock(),
    settle(Config, a),
    await_equal(0, fun() -> streams(Config, b) end),
    Again = {stream, {Stream, none, 1, [binary_to_term(Cast)]}},
    ?assertMatch({ok, {_, {challenge, _}}}, holt_target_entity:deliver({?E, b}, Again, 5000)),
    ?assertEqual(#{n => 1}, call(b, get)),
    %% A copy that has lost its token gets no confirmation, and its courier stops.
    block(),
    ok = call(a, pay([b], guarded({add, n}))),
    _ = failure(a),
    Monitor = monitor(process, holt_entity:whereis(?E, a)),
    ok = holt_ct_postgres:take_over(?E, a, #{}, none),
    receive
        {'DOWN', Monitor, _, _, Reason} -> ?assertEqual({shutdown, fenced}, Reason)
    end.

deleted_sender_still_delivers(Config) ->
    start(#{poll_ms => 50}),
    block(),
    ok = call(a, pay([b], guarded(append(1)))),
    ok = holt_entity:delete(?E, a),
    ?assertEqual({error, {[], none}}, {holt_entity:peek(?E, a), holt_entity:list(?E)}),
    %% Release 0.3.0 finds the state of init/1.
    ?assertEqual(#{}, stored(Config, a)),
    Leave = fun(_, State) ->
        ok = holt_entity:cast(?E, b, append(2)),
        {reply, {holt_entity:delete(?E, a), State}, State#{left => true}}
    end,
    ?assertEqual({ok, #{}}, call(a, Leave)),
    unblock(),
    await_equal([1, 2], fun() -> log(b) end),
    await_equal(1, fun() -> rows(Config) end),
    ok = call(a, pay([b], append(3))),
    await_equal([1, 2, 3], fun() -> log(b) end).

deleted_receiver_remembers_its_casts(Config) ->
    start(#{poll_ms => 50}),
    Close = fun(State) ->
        ok = holt_entity:cast(?E, c, {add, closed}),
        ok = holt_entity:delete(?E, b),
        {noreply, State}
    end,
    deliver_and_kill_sender(Config, Close),
    await_equal(#{closed => 1}, fun() -> call(c, get) end),
    await_equal(#{}, fun() -> call(b, get) end),
    Pid = holt_entity:whereis(?E, b),
    settle(Config, a),
    holt_ct:wait_until(fun() -> rows(Config) =:= 2 end, 30000),
    ?assertEqual(#{closed => 1}, stored(Config, c)),
    %% The receiver is active, and carries on without a row.
    ok = call(b, {set, n, 1}),
    ?assertEqual({Pid, #{n => 1}}, {holt_entity:whereis(?E, b), stored(Config, b)}).

%% The caller does not learn that the first attempt was stored.
repeated_self_delete_casts_once(Config) ->
    start(#{poll_ms => 50}),
    Close = fun(_, State) ->
        ok = holt_entity:cast(?E, b, {add, closed}),
        {reply, {holt_entity:delete(?E, a), State}, State}
    end,
    Leave = fun(_, State) -> {reply, {holt_entity:delete(?E, a), State}, State} end,
    [
        begin
            ok = call(a, {set, n, 1}),
            hold(),
            Call = async(a, Handler, #{retry => true, timeout => 3000}),
            Statement = held(),
            ok = holt_ct_postgres:fault(none),
            Statement ! lose_reply,
            ?assertEqual([{ok, #{n => 1}}], results([Call])),
            ?assertEqual(error, holt_entity:peek(?E, a))
        end
     || Handler <- [Leave, Close]
    ],
    await_equal({[b], none}, fun() -> holt_entity:list(?E) end),
    %% The row stays for the other attempts of these calls, and loses their replies.
    await_equal([deferred], fun() -> lists:usort(maps:values(receipts(Config, a))) end),
    ?assertEqual(#{closed => 1}, stored(Config, b)).

receipts(Config, Id) ->
    map_get(receipts, row(Config, Id)).

crashing_receiver_blocks_no_other(Config) ->
    start(#{}),
    block(),
    ok = call(a, pay([b], guarded(append(1)))),
    ok = call(a, pay([b, c], append(2))),
    Failures = [failure(a) || _ <- [1, 2, 3]],
    ?assertMatch([#{failures := 1}, #{failures := 2}, #{failures := 3, casts := 2}], Failures),
    [First, Second, Third] = [Ms || #{backoff_ms := Ms} <- Failures],
    ?assert(First < Second andalso Second < Third),
    ?assertEqual({[], [2], 1}, {log(b), log(c), metric(entity_casts_failing)}),
    %% Nor does it block another sender, or a call of this one.
    ok = call(d, pay([b], append(other))),
    await_equal([other], fun() -> log(b) end),
    Ask = fun(_, State) -> {reply, holt_entity:call(?E, b, get, 1000), State} end,
    ?assertEqual(#{log => [other]}, call(a, Ask)),
    unblock(),
    settle(Config, a),
    ?assertEqual({[other, 1, 2], 0}, {log(b), metric(entity_casts_failing)}).

stuck_cast_is_listed_and_retried(Config) ->
    start(#{}),
    block(),
    Message = guarded(append(1)),
    ok = call(a, pay([b], Message)),
    ok = call(a, pay([b], append(2))),
    #{ref := Ref} = stuck(1),
    %% Without the retries, the pauses between so many attempts would take minutes.
    [ok = holt_entity:retry_cast(?E, map_get(ref, stuck(N))) || N <- lists:seq(1, 14)],
    #{next_attempt := Next} = Stuck = stuck(15),
    ?assertMatch(#{kind := cast, sender := {?E, a}, receiver := {?E, b}, ref := Ref}, Stuck),
    ?assertMatch(#{message := Message, waiting := 1, last_error := {crashed, _}}, Stuck),
    ?assert(Next > os:system_time(millisecond)),
    unblock(),
    ok = holt_entity:retry_cast(?E, Ref),
    settle(Config, a),
    ?assertEqual({[1, 2], []}, {log(b), holt_entity:stuck(?E)}),
    ?assertEqual({error, not_found}, holt_entity:retry_cast(?E, Ref)),
    ?assertEqual({error, not_found}, holt_entity:discard_cast(?E, Ref)).

%% The reference outlasts the sender's process.
discarded_cast_stays_discarded(Config) ->
    start(#{}),
    block(),
    [ok = call(a, pay([b], Cast)) || Cast <- [guarded(append(1)), append(2), guarded(append(3))]],
    #{ref := First} = stuck(1),
    ok = holt_entity:stop(?E, a),
    ok = holt_entity:discard_cast(?E, First),
    await_equal([2], fun() -> log(b) end),
    #{ref := Third, waiting := 0} = stuck(1),
    ?assertEqual({error, not_found}, holt_entity:discard_cast(?E, First)),
    ok = holt_entity:discard_cast(?E, Third),
    exit(holt_entity:whereis(?E, a), kill),
    ?assert(holt_stored_casts:is_empty(map_get(outbox, row(Config, a)))),
    unblock(),
    ok = holt_entity:call(?E, a, pay([b], append(4)), ?RETRY),
    settle(Config, a),
    ?assertEqual({[2, 4], []}, {log(b), holt_entity:stuck(?E)}).

%% Each attempt stops the sender, and its courier with it.
stuck_cast_to_itself_is_discarded(Config) ->
    start(#{}),
    block(),
    [ok = call(a, pay([a], Cast)) || Cast <- [guarded(append(1)), append(2)]],
    ok = holt_entity:retry_cast(?E, map_get(ref, stuck(1))),
    ok = holt_entity:discard_cast(?E, map_get(ref, stuck(2))),
    settle(Config, a),
    ?assertEqual({[2], []}, {log(a), holt_entity:stuck(?E)}).

%% Each attempt ends the sender and its courier, and another sender's delivery activates it again.
crashing_sender_keeps_its_pause(_Config) ->
    start(#{}),
    block(),
    [ok = call(a, pay([a], Cast)) || Cast <- [append(1), guarded(append(2))]],
    ?assertMatch(#{failures := 1}, failure(a)),
    ok = call(b, pay([a], append(other))),
    ?assertMatch(#{failures := 2}, failure(a)),
    await_equal([1, other], fun() -> log(a) end).

stuck(Attempts) ->
    Find = fun() -> [S || #{attempts := N} = S <- holt_entity:stuck(?E), N >= Attempts] end,
    holt_ct:wait_until(fun() -> Find() =/= [] end, 10000),
    [Stuck] = Find(),
    Stuck.

%% If each sender tried again at once, a herd's attempts would grow with the square of its size.
crash_makes_the_waiting_senders_pause(_Config) ->
    start(#{}),
    block(),
    Receiver = suspend_with_herd(guarded({add, n})),
    1 = erlang:trace(Receiver, true, [send]),
    true = erlang:resume_process(Receiver),
    [receive {trace, Receiver, send, {_, {error, _}}, _} -> ok end || _ <- lists:seq(1, 199)],
    unblock(),
    await_equal(#{ready => true, n => 200}, fun() -> call(b, get) end).

backlog_of_one_receiver_is_bounded(Config) ->
    start(#{state_bytes_max => 16000}),
    block(),
    ok = call(a, pay([b], guarded({add, first}))),
    Results = [hd(results([async(a, pay([b], {add, n}))])) || _ <- lists:seq(1, 300)],
    ?assertEqual([ok, {failed, overloaded}], lists:usort(Results)),
    ok = call(a, pay([c], {add, n})),
    await_equal(#{n => 1}, fun() -> call(c, get) end),
    %% A cast that would add to the backlog waits in its node's queue.
    ok = holt_entity:cast(?E, a, fun(State) -> {noreply, paid([b], {add, queued}, State)} end),
    unblock(),
    Accepted = length([ok || ok <- Results]),
    await_equal(#{first => 1, n => Accepted, queued => 1}, fun() -> call(b, get) end),
    ?assertEqual(#{paid => Accepted + 3}, stored(Config, a)).

failing_receivers_leave_room_for_others(_Config) ->
    start(#{state_bytes_max => 64000}),
    block(),
    Broken = lists:seq(1, 12),
    ok = call(a, pay(Broken, guarded({add, n}))),
    await_equal(12, fun() -> metric(entity_casts_failing) end),
    Pay = fun(To) -> hd(results([async(a, pay([To], padded(1000)))])) end,
    ?assertEqual([ok, {failed, overloaded}], lists:usort([Pay(To) || _ <- Broken, To <- Broken])),
    ?assertEqual(ok, Pay(b)),
    await_equal(#{bytes => 1000}, fun() -> call(b, get) end).

%% The backlog to b outgrows a caller's share, and then `state_bytes_max'.
failing_receiver_holds_no_cast_while_the_row_has_room(_Config) ->
    start(#{state_bytes_max => 16000}),
    fail_receiver(b, {add, first}),
    [ok = holt_entity:cast(?E, a, relay(b, padded(Bytes))) || Bytes <- [10000, 50000]],
    ok = holt_entity:cast(?E, a, relay(c, {add, n})),
    ok = call(a, pay([c], {add, n})),
    await_equal(#{n => 2}, fun() -> call(c, get) end).

%% Two processes and an entity each add to a full backlog, and only b recovers at first.
full_backlog_holds_only_the_senders_that_add_to_it(Config) ->
    start(#{}),
    fail_receiver(b, padded(2100000)),
    fail_receiver(c, padded(2100000)),
    Me = self(),
    Tell = fun(Entry, To) ->
        fun(State) -> Me ! {Entry, holt_entity:request_id()}, (relay(To, append(Entry)))(State) end
    end,
    Send = fun(Casts) -> as_another(fun() -> [holt_entity:cast(?E, a, C) || C <- Casts] end) end,
    Send([Tell(to_c, c)]),
    Send([Tell(to_b, b), relay(d, append(later))]),
    ok = call(till, pay([a], relay(b, append(stored)))),
    _ = failure(till),
    ok = holt_entity:cast(?E, a, Tell(other, d)),
    ok = call(a, pay([d], append(call))),
    await_equal([other, call], fun() -> log(d) end),
    ?assertEqual(#{paid => 4}, stored(Config, a)),
    [Ref] = [R || #{receiver := {_, b}, ref := R} <- holt_entity:stuck(?E)],
    ok = holt_entity:discard_cast(?E, Ref),
    await_equal([other, call, later], fun() -> log(d) end),
    await_equal([stored, to_b], fun() -> lists:sort(log(b)) end),
    unblock(),
    [holt_entity:retry_cast(?E, R) || #{ref := R} <- holt_entity:stuck(?E)],
    await_equal([to_c], fun() -> log(c) end),
    %% Each cast has kept a request id of its own through all attempts.
    {messages, Messages} = process_info(self(), messages),
    {Entries, Ids} = lists:unzip(lists:usort([M || {_, <<_/binary>>} = M <- Messages])),
    ?assertEqual({[other, to_b, to_c], 3}, {Entries, length(lists:usort(Ids))}).

%% A stopping node has passed on a batch whose delivery it had to interrupt.
repeated_batch_holds_no_other_sender(_Config) ->
    start(#{}),
    fail_receiver(b, padded(2100000)),
    Ticket = holt_cast_ticket:new(os:system_time(millisecond), holt_cast_ticket:first(make_ref())),
    Repeat = {'$holt_repeat', Ticket, [relay(b, append(1)), relay(b, append(2))]},
    as_another(fun() -> holt_outbox:send({holt_target_entity, {?E, a}}, Repeat) end),
    ok = holt_entity:cast(?E, a, {add, n}),
    ?assertEqual(#{paid => 1, n => 1}, call(a, get)),
    #{ref := Ref} = stuck(1),
    ok = holt_entity:discard_cast(?E, Ref),
    await_equal([1, 2], fun() -> log(b) end).

%% The sender's second cast fills the queue, and its third comes when that counts as stalled.
full_queue_of_a_held_sender_takes_other_casts(_Config) ->
    start(#{}),
    fail_receiver(b, padded(2100000)),
    Large = padded(65 bsl 20),
    as_another(fun() ->
        ok = holt_entity:cast(?E, a, relay(b, append(1))),
        as_another(fun() -> holt_entity:cast(?E, a, {add, n}), call(a, get) end),
        [holt_entity:cast(?E, a, Cast) || Cast <- [Large, {add, dropped}]]
    end),
    as_another(fun() -> holt_entity:cast(?E, a, relay(b, append(dropped))) end),
    [ok = holt_entity:cast(?E, a, {add, n}) || _ <- lists:seq(2, 10)],
    ?assertEqual(#{paid => 1, n => 10}, call(a, get)),
    #{ref := Ref} = stuck(1),
    ok = holt_entity:discard_cast(?E, Ref),
    await_equal(#{paid => 2, n => 10, bytes => 65 bsl 20}, fun() -> call(a, get) end),
    await_equal([1], fun() -> log(b) end).

%% Has entity a store a cast that its receiver fails to handle, and returns when a knows that.
fail_receiver(Receiver, Cast) ->
    block(),
    ok = call(a, pay([Receiver], guarded(Cast))),
    IsKnown = fun(#{receiver := {_, To}, attempts := N}) -> To =:= Receiver andalso N > 1 end,
    holt_ct:wait_until(fun() -> lists:any(IsKnown, holt_entity:stuck(?E)) end).

relay(Receiver, Cast) ->
    fun(State) -> {noreply, paid([Receiver], Cast, State)} end.

as_another(Fun) ->
    [_] = results([holt_ct_writer:spawn_call(Fun)]).

%% The casts are in the mailbox before the call.
call_overtakes_a_herd_of_casts(_Config) ->
    start(#{}),
    Receiver = suspend_with_herd({add, n}),
    Read = async(b, get),
    await_equal(201, fun() -> waiting_calls(Receiver) end),
    true = erlang:resume_process(Receiver),
    ?assertEqual([#{ready => true}], results([Read])),
    await_equal(#{ready => true, n => 200}, fun() -> call(b, get) end).

large_casts_are_stored(Config) ->
    start(#{state_bytes_max => 2000, poll_ms => 50}),
    Receivers = [suspended(Id) || Id <- [b, c]],
    ok = call(a, pay([b, c], padded(3000))),
    ok = call(a, {set, n, 1}),
    ?assertEqual([{failed, overloaded}], results([async(a, pay([d], {add, n}))])),
    kill(a),
    [true = erlang:resume_process(Pid) || Pid <- Receivers],
    settle(Config, a),
    ?assertEqual([#{bytes => 3000}, #{bytes => 3000}], [stored(Config, Id) || Id <- [b, c]]).

many_senders_share_a_small_inbox(Config) ->
    start(#{state_bytes_max => 256 * 100}),
    Calls = [async(N, pay([b], {add, n})) || N <- lists:seq(1, 400)],
    ?assertEqual([ok], lists:usort(results(Calls))),
    await_equal(#{n => 400}, fun() -> call(b, get) end),
    Due = <<"SELECT count(*) FROM holt_store WHERE due_ms IS NOT NULL">>,
    await_equal({ok, [[0]]}, fun() -> holt_ct_writer:sql(Config, Due) end),
    await_equal(0, fun() -> streams(Config, b) end),
    ?assertEqual(#{n => 400}, stored(Config, b)).

request_id_is_kept_for_a_repeat(_Config) ->
    start(#{poll_ms => 20}),
    Me = self(),
    Tell = fun(State) -> Me ! {id, holt_entity:request_id()}, State end,
    Id = fun() -> receive {id, <<_:32/binary>> = Found} -> Found end end,
    %% A call whose save fails.
    #{} = call(a, get),
    hold(),
    Call = async(a, fun(_, State) -> {reply, ok, (Tell(State))#{n => 1}} end, ?RETRY),
    Statement = held(),
    ok = holt_ct_postgres:fault(none),
    Statement ! io_error,
    [ok] = results([Call]),
    [OfCall] = lists:usort([Id(), Id()]),
    %% A stored cast and an alarm that crash once.  A counter would be freed while only a stored row
    %% refers to it, but this table lasts as long as the test.
    Runs = ets:new(runs, [public]),
    Once = fun(Key) ->
        fun(State) ->
            State = Tell(State),
            2 = ets:update_counter(Runs, Key, 1, {Key, 0}),
            {noreply, State#{Key => done}}
        end
    end,
    ok = call(a, pay([b], Once(cast))),
    [OfCast] = lists:usort([Id(), Id()]),
    ok = call(c, {set, on_alarm, Once(alarm)}),
    ok = call(c, {alarm, {at, 1}}),
    [OfAlarm] = lists:usort([Id(), Id()]),
    %% Another alarm of the same time, and calls without `retry'.
    ok = call(c, {set, on_alarm, fun(State) -> {noreply, Tell(State)} end}),
    ok = call(c, {alarm, {at, 1}}),
    OfNextAlarm = Id(),
    Twice = fun(_, State) -> {reply, [holt_entity:request_id() || _ <- [1, 2]], State} end,
    [[One, One], [Other, Other]] = [call(a, Twice), call(a, Twice)],
    ?assertEqual(6, length(lists:usort([OfCall, OfCast, OfAlarm, OfNextAlarm, One, Other]))),
    ?assertError(badarg, holt_entity:request_id()).

alarm_that_was_fired_early_shares_no_request_id(_Config) ->
    start(#{}),
    Me = self(),
    Later = {alarm, {at, os:system_time(millisecond) + timer:hours(1)}},
    Again = fun(State) -> Me ! {id, holt_entity:request_id()}, {noreply, State, Later} end,
    ok = call(a, {set, on_alarm, Again}),
    ok = call(a, Later),
    ok = holt_entity:fire_alarm(?E, a),
    ok = holt_entity:stop(?E, a),
    ok = holt_entity:fire_alarm(?E, a),
    [First, Second] = [receive {id, Id} -> Id end || _ <- [1, 2]],
    ?assertNotEqual(First, Second).

%% The first cast of a batch is stored, and the second only under the next ticket.
ordinary_cast_keeps_its_request_id(Config) ->
    start(#{}),
    1 = call(a, {add, n}),
    Me = self(),
    Cast = fun(Key) ->
        fun(State) -> Me ! {Key, holt_entity:request_id()}, {noreply, State#{Key => done}} end
    end,
    hold(),
    ok = holt_entity:cast(?E, a, {add, n}),
    Before = held(),
    [ok = holt_entity:cast(?E, a, Cast(Key)) || Key <- [first, second]],
    release(Before),
    Ids = [receive {Key, Id} -> Id end || Key <- [first, second]],
    release(held()),
    Statement = held(),
    ok = holt_ct_postgres:fault(none),
    Statement ! io_error,
    ?assertEqual(lists:last(Ids), receive {second, Again} -> Again end),
    ?assertEqual(2, length(lists:usort(Ids))),
    await_equal(#{n => 2, first => done, second => done}, fun() -> stored(Config, a) end).

%% The courier of the node's queue ends as it does after a minute.
casts_outlast_a_long_outage(_Config) ->
    start(#{}),
    Closed = {store_error, closed},
    ok = holt_ct_postgres:fault({through, fun(_, _, _) -> {error, closed} end}),
    [ok = holt_entity:cast(?E, a, {add, n}) || _ <- [1, 2, 3]],
    IsCourier = {initial_call, {holt_outbox, courier, 3}},
    Couriers = fun() -> [P || P <- processes(), process_info(P, initial_call) =:= IsCourier] end,
    [
        begin
            [Courier] = Couriers(),
            exit(Courier, {result, {exit, Why}}),
            await_equal(1, fun() -> length(Couriers() -- [Courier]) end)
        end
     || Why <- [{outcome_unknown, Closed}, Closed, timeout]
    ],
    ok = holt_ct_postgres:fault(none),
    ?assertEqual(#{n => 3}, holt_entity:call(?E, a, get, ?RETRY)).

%% A frozen copy of the sender would send this after the receiver has deleted itself.
late_delivery_finds_no_row_and_is_not_applied(Config) ->
    start(#{poll_ms => 50}),
    block(),
    Payout = fun(State) ->
        ok = holt_entity:delete(?E, b),
        {noreply, paid([wallet], {add, n}, State)}
    end,
    ok = call(a, pay([b], guarded(Payout))),
    #{{?E, b} := #{stream := Stream, casts := [Cast]}} = unsent(Config, a),
    unblock(),
    await_equal({ok, #{n => 1}}, fun() -> holt_entity:peek(?E, wallet) end),
    holt_ct:wait_until(fun() -> rows(Config) =:= 2 end, 30000),
    Deliver = fun(Proof) ->
        Late = {stream, {Stream, Proof, 1, [binary_to_term(Cast)]}},
        {ok, {_, Reply}} = holt_target_entity:deliver({?E, b}, Late, 30000),
        Reply
    end,
    {challenge, Challenge} = Deliver(none),
    %% The receiver has a token now, and a challenge does not outlast its process.
    ?assertEqual(3, rows(Config)),
    ok = holt_entity:stop(?E, b),
    ?assertMatch({challenge, _}, Deliver(Challenge)),
    ?assertEqual(#{n => 1}, call(wallet, get)).

casts_to_itself_drain_a_full_row(Config) ->
    start(#{state_bytes_max => 20000}),
    Padding = binary:copy(<<"x">>, 500),
    Row = fun(State) -> {noreply, paid([total], {add, byte_size(Padding)}, State)} end,
    ok = call(a, pay(lists:duplicate(200, a), Row)),
    await_equal(#{500 => 200}, fun() -> call(total, get) end),
    settle(Config, a).

long_backlog_is_encoded_once_per_batch(_Config) ->
    start(#{}),
    #{} = call(a, get),
    Encode = {holt_entity_state, encode, 5},
    1 = erlang:trace_pattern(Encode, true, [call_count]),
    ok = call(a, pay(lists:duplicate(2000, a), {add, binary:copy(<<"x">>, 500)})),
    await_equal([1, 2000], fun() -> lists:sort(maps:values(call(a, get))) end),
    {call_count, Count} = erlang:trace_info(Encode, call_count),
    1 = erlang:trace_pattern(Encode, false, [call_count]),
    ?assert(Count < 1000, Count).

continuations_and_messages_wait_for_room(Config) ->
    start(#{state_bytes_max => 20000}),
    [
        begin
            Mailer = suspended(To),
            Sender = Begin(To),
            InWait = {current_function, {holt_entity_server, await, 1}},
            await_equal(InWait, fun() -> process_info(Sender, current_function) end),
            ?assert(erlang:external_size(unsent(Config, a)) < 100000),
            true = erlang:resume_process(Mailer),
            await_equal(#{letters => 200}, fun() -> call(To, get) end),
            ?assertEqual(Sender, holt_entity:whereis(?E, a))
        end
     || {To, Begin} <- [{continued, fun start_campaign/1}, {messaged, fun send_campaign/1}]
    ].

stop_lets_a_waiting_continuation_finish(_Config) ->
    start(#{state_bytes_max => 20000, poll_ms => 50}),
    Mailer = suspended(b),
    Sender = start_campaign(b),
    Monitor = monitor(process, Sender),
    exit(Sender, shutdown),
    ?assertEqual(shutdown, receive {'DOWN', Monitor, _, _, Reason} -> Reason end),
    true = erlang:resume_process(Mailer),
    await_equal(#{letters => 200}, fun() -> call(b, get) end).

end_of_the_time_for_replies_drops_no_continuation(_Config) ->
    start(#{state_bytes_max => 20000, poll_ms => 50}),
    Mailer = suspended(b),
    Deferred = holt_ct_writer:handled(a, fun(_From, State) -> {noreply, State} end),
    Sender = suspended(a),
    ok = holt_entity_server:part(Sender, move, 0),
    Sender ! campaign(b, 20),
    true = erlang:resume_process(Sender),
    ?assertEqual([{failed, {outcome_unknown, stopped}}], results([Deferred])),
    true = erlang:resume_process(Mailer),
    await_equal(#{letters => 200}, fun() -> call(b, get) end).

stopping_receiver_forgets_its_streams(Config) ->
    start(#{state_bytes_max => 1024}),
    Credit = fun(State) -> {stop, normal, element(2, ?E:handle_cast({add, n}, State))} end,
    [ok = call(N, pay([b], Credit)) || N <- lists:seq(1, 8)],
    await_equal({ok, #{n => 8}}, fun() -> holt_entity:peek(?E, b) end),
    await_equal(0, fun() -> holt_entity_inbox:count(map_get(inbox, row(Config, b))) end).

%% The receiver is killed before it has stored that the first stream is closed.
full_inbox_asks_its_senders(Config) ->
    start(#{state_bytes_max => 300}),
    ok = call(a, pay([b], {add, n})),
    settle(Config, a),
    IsCourier = {initial_call, {holt_entity_delivery, deliver, 1}},
    Couriers = fun() -> [P || P <- processes(), process_info(P, initial_call) =:= IsCourier] end,
    await_equal([], Couriers),
    kill(b),
    ?assertEqual(1, holt_entity_inbox:count(map_get(inbox, row(Config, b)))),
    ok = call(c, pay([b], {add, n})),
    await_equal(#{n => 2}, fun() -> call(b, get) end).

%% The row is from before the rename, and a later cast keeps its place behind the earlier ones.
casts_reach_a_renamed_receiver(Config) ->
    Kind = <<"wallets">>,
    Stream = fun(_) -> holt_stored_casts:new_stream({former, a}, Kind, make_ref(), 0) end,
    Casts = #{{former, b} => {Kind, [guarded(append(1))]}},
    {_, Outbox} = holt_stored_casts:append(Casts, Stream, holt_stored_casts:new()),
    Row = (holt_entity_row:blank(1))#{state := #{}, marks := #{}, outbox := Outbox},
    Insert = <<"INSERT INTO holt_store (kind, key, data) VALUES ($1, $2, $3)">>,
    Values = [Kind, holt_entity_key:encode(a), holt_entity_row:encode(Row)],
    {ok, _} = holt_ct_postgres:sql(db(Config), Insert, Values),
    block(),
    start(#{stored_as => Kind}),
    ok = call(a, pay([b], append(2))),
    _ = failure(a),
    unblock(),
    await_equal([1, 2], fun() -> log(b) end).

%%--------------------------------------------------------------------

suspended(Id) ->
    #{} = call(Id, get),
    Pid = holt_entity:whereis(?E, Id),
    true = erlang:suspend_process(Pid),
    Pid.

%% Each of these has entity a cast 200 letters, ten at a time, and returns its process.
start_campaign(To) ->
    call(a, fun(_, State) -> {reply, self(), State, {continue, campaign(To, 20)}} end).

send_campaign(To) ->
    Pid = call(a, fun(_, State) -> {reply, self(), State} end),
    [Pid ! fun(State) -> {noreply, letters(To, State)} end || _ <- lists:seq(1, 20)],
    Pid.

campaign(_To, 0) -> fun(State) -> {noreply, State} end;
campaign(To, N) -> fun(State) -> {noreply, letters(To, State), {continue, campaign(To, N - 1)}} end.

letters(To, State) ->
    Text = binary:copy(<<"x">>, 1000),
    Letter = fun(Mailer) -> byte_size(Text) > 0 andalso ?E:handle_cast({add, letters}, Mailer) end,
    paid(lists:duplicate(10, To), Letter, State).

pay(Receivers, Cast) ->
    fun(_From, State) -> {reply, ok, paid(Receivers, Cast, State)} end.

paid(Receivers, Cast, State) ->
    [ok = holt_entity:cast(?E, To, Cast) || To <- Receivers],
    maps:update_with(paid, fun(Count) -> Count + 1 end, 1, State).

%% Returns the suspended receiver b, whose mailbox has the casts and proofs of 200 senders.
suspend_with_herd(Cast) ->
    ok = call(b, {set, ready, true}),
    Receiver = holt_entity:whereis(?E, b),
    true = erlang:suspend_process(Receiver),
    [ok] = lists:usort(results([async(N, pay([b], Cast)) || N <- lists:seq(1, 200)])),
    await_equal(200, fun() -> waiting_calls(Receiver) end),
    %% The couriers get their challenges, but no confirmations.
    Writer = whereis(holt_entity_store:writer(holt_ct_writer:store())),
    ok = sys:suspend(Writer),
    true = erlang:resume_process(Receiver),
    Confirms = fun() -> [x || {_, {confirm, _, _}} <- mailbox(Writer)] end,
    await_equal(200, fun() -> length(Confirms()) end),
    true = erlang:suspend_process(Receiver),
    ok = sys:resume(Writer),
    await_equal(200, fun() -> waiting_calls(Receiver) end),
    Receiver.

waiting_calls(Pid) ->
    length([Call || {'$gen_call', _, _} = Call <- mailbox(Pid)]).

mailbox(Pid) ->
    element(2, process_info(Pid, messages)).

append(Entry) ->
    fun(State) -> {noreply, State#{log => maps:get(log, State, []) ++ [Entry]}} end.

padded(Bytes) ->
    Padding = <<0:Bytes/unit:8>>,
    fun(State) -> {noreply, State#{bytes => byte_size(Padding)}} end.

log(Id) ->
    maps:get(log, call(Id, get), []).

%% The handler of such a cast crashes between block/0 and unblock/0.
guarded(Cast) ->
    fun(State) ->
        open = persistent_term:get(?MODULE),
        ?E:handle_cast(Cast, State)
    end.

block() -> persistent_term:put(?MODULE, blocked).
unblock() -> persistent_term:put(?MODULE, open).

failure(Sender) ->
    receive
        {event, cast_failure, Sender, Measurements} -> Measurements
    end.

metric(Metric) ->
    hd([N || #{name := Name, value := N} <- holt_metrics:collect(), Name =:= Metric]).

%% The receiver's handler kills the sender, which thus never learns that its cast was applied.
deliver_and_kill_sender(Config, Cast) ->
    Me = self(),
    #{} = call(a, get),
    Sender = holt_entity:whereis(?E, a),
    Handle = fun(State) ->
        ok = holt_ct:kill(Sender),
        Me ! killed,
        ?E:handle_cast(Cast, State)
    end,
    ok = call(a, pay([b], Handle)),
    receive
        killed -> ?assertEqual(1, map_size(unsent(Config, a)))
    end.

kill(Id) ->
    holt_ct:kill(holt_entity:whereis(?E, Id)).

%% Waits until the sender's row has no casts.
settle(Config, Id) ->
    await_equal(#{}, fun() -> unsent(Config, Id) end).

%% The streams that an entity remembers, as of its next write.
streams(Config, Id) ->
    ok = call(Id, {set, mark, true}),
    ok = call(Id, fun(_, State) -> {reply, ok, maps:remove(mark, State)} end),
    holt_entity_inbox:count(map_get(inbox, row(Config, Id))).
