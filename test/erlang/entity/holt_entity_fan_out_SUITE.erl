%% SPDX-License-Identifier: Apache-2.0
%% @doc Callbacks whose casts exceed the row.  This module is the entity, whose state is a count.
-module(holt_entity_fan_out_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2]).

-define(TOO_LARGE, {backlog_too_large, _, 16000000}).
-define(BYTES, 17000000).

all() ->
    [
        change_fails_and_sends_nothing,
        other_callbacks_fail_too,
        alarm_and_task_become_stuck,
        stored_cast_becomes_stuck,
        first_state_fails_with_its_casts,
        unchanged_callback_still_sends,
        broken_receiver_fails_only_the_large_change
    ].

init_per_testcase(_Case, Config) ->
    _ = holt_ct_local:set_up(Config),
    {ok, Type} = holt_entity:start_link(?MODULE, #{
        store => holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
        save_init => true,
        settle_ms => 1
    }),
    true = unlink(Type),
    [{type, Type} | Config].

end_per_testcase(_Case, Config) ->
    ok = gen_server:stop(proplists:get_value(type, Config)),
    holt_ct_local:tear_down().

change_fails_and_sends_nothing(_Config) ->
    1 = call(a, add),
    ?assertExit({?TOO_LARGE, _}, call(a, {fan_out, 1})),
    ?assertExit({?TOO_LARGE, _}, call(a, fan_out_and_delete)),
    ?assertEqual({1, 0}, {call(a, get), letters()}).

other_callbacks_fail_too(_Config) ->
    Requests = [
        fun(_Pid) -> holt_entity:cast(?MODULE, a, {fan_out, 1}) end,
        fun(Pid) -> Pid ! {fan_out, 1} end,
        fun(_Pid) -> call(a, {return, {continue, {fan_out, 1}}}) end
    ],
    [
        begin
            0 = call(a, get),
            Pid = holt_entity:whereis(?MODULE, a),
            Monitor = monitor(process, Pid),
            _ = Request(Pid),
            ?assertMatch({shutdown, ?TOO_LARGE}, receive {'DOWN', Monitor, _, _, Why} -> Why end)
        end
     || Request <- Requests
    ],
    ?assertEqual({0, 0}, {call(a, get), letters()}).

%% Neither handler changes the count, but its result would end the alarm or the task.
alarm_and_task_become_stuck(_Config) ->
    ok = call(a, {return, {alarm, 0}}),
    ok = call(b, {return, {task, job, {erlang, abs, [1]}}}),
    await_equal([{alarm, backlog_too_large}, {task, backlog_too_large}], fun stuck/0),
    ?assertEqual(0, letters()).

stored_cast_becomes_stuck(_Config) ->
    1 = call(a, {add_and_cast, b, {fan_out, 1}}),
    await_equal([{cast, backlog_too_large}], fun stuck/0),
    ?assertEqual({0, 0}, {call(b, get), letters()}).

first_state_fails_with_its_casts(_Config) ->
    ?assertExit({?TOO_LARGE, _}, call(fans_out, get)),
    ?assertEqual({error, 0}, {holt_entity:peek(?MODULE, fans_out), letters()}).

%% Each of these callbacks comes with a write: of the first state, of the call before it, and of the
%% stored cast's number.
unchanged_callback_still_sends(_Config) ->
    0 = call(a, {fan_out, 0}),
    await_equal(1, fun letters/0),
    Pid = holt_entity:whereis(?MODULE, a),
    ok = sys:suspend(Pid),
    Calls = [gen_server:send_request(Pid, Request) || Request <- [add, {fan_out, 0}]],
    ok = sys:resume(Pid),
    ?assertEqual([{reply, 1}, {reply, 1}], [gen_server:wait_response(C, 30000) || C <- Calls]),
    await_equal(2, fun letters/0),
    1 = call(b, {add_and_cast, a, {fan_out, 0}}),
    await_equal(3, fun letters/0).

broken_receiver_fails_only_the_large_change(_Config) ->
    1 = call(a, {add_and_cast, broken, crash}),
    await_equal([{cast, crashed}], fun stuck/0),
    ?assertExit({?TOO_LARGE, _}, call(a, {fan_out, 1})),
    %% A refusal would leave this cast queued, and the calls behind it.
    ok = holt_entity:cast(?MODULE, a, {fan_out, 1}),
    ?assertEqual(2, call(a, add)),
    ?assertEqual(3, call(a, {add_and_cast, reader, {letter, <<>>}})),
    await_equal(1, fun letters/0).

call(Id, Request) ->
    holt_entity:call(?MODULE, Id, Request, 30000).

letters() ->
    call(reader, get).

stuck() ->
    All = holt_entity:stuck(?MODULE),
    lists:sort([{Kind, element(1, Why)} || #{kind := Kind, last_error := Why} <- All]).

%%--------------------------------------------------------------------
%% The entity

init(fans_out) -> {ok, fan_out(0, 0)};
init(_Id) -> {ok, 0}.

handle_call(get, _From, Count) ->
    {reply, Count, Count};
handle_call(add, _From, Count) ->
    {reply, Count + 1, Count + 1};
handle_call({add_and_cast, To, Message}, From, Count) ->
    ok = holt_entity:cast(?MODULE, To, Message),
    handle_call(add, From, Count);
handle_call({fan_out, Step}, From, Count) ->
    handle_call(get, From, fan_out(Step, Count));
handle_call(fan_out_and_delete, _From, Count) ->
    {reply, holt_entity:delete(?MODULE, holt_entity:id()), fan_out(0, Count)};
handle_call({return, Action}, _From, Count) ->
    {reply, ok, Count, Action}.

handle_cast({fan_out, Step}, Count) -> {noreply, fan_out(Step, Count)};
handle_cast({letter, _Text}, Count) -> {noreply, Count + 1};
handle_cast(crash, _Count) -> error(broken).

handle_info({holt_task, job, _Outcome}, Count) -> handle_alarm(Count);
handle_info(Message, Count) -> handle_cast(Message, Count).

handle_continue(Message, Count) -> handle_cast(Message, Count).

handle_alarm(Count) -> {noreply, fan_out(0, Count)}.

fan_out(Step, Count) ->
    ok = holt_entity:cast(?MODULE, reader, {letter, <<0:?BYTES/unit:8>>}),
    Count + Step.
