%% SPDX-License-Identifier: Apache-2.0
%% @doc The timeout that a callback returns, when it is longer than `idle_ms'.  This module is the
%% entity, whose messages name the actions to return.
-module(holt_entity_timeout_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-define(IDLE_MS, 100).
-define(LONG_MS, 3600000).

all() ->
    [
        timeout_of_a_call_or_cast_fires,
        timeout_that_equals_the_idle_time_fires,
        hibernating_entity_has_only_the_timer_of_its_timeout,
        other_timeouts_are_dropped_and_logged_once,
        message_ends_the_timeout,
        max_active_and_stops_end_the_entity
    ].

init_per_testcase(Case, Config) ->
    _ = holt_ct_local:set_up(Config),
    true = register(timeout_observer, self()),
    ok = logger:add_handler(?MODULE, ?MODULE, #{level => warning}),
    Limit = maps:from_list([{max_active, 1} || Case =:= max_active_and_stops_end_the_entity]),
    Options = #{store => holt_store_map, save_init => false, idle_ms => ?IDLE_MS, settle_ms => 1},
    {ok, Type} = holt_entity:start_link(?MODULE, maps:merge(Options, Limit)),
    true = unlink(Type),
    [{type, Type} | Config].

end_per_testcase(_Case, Config) ->
    ok = logger:remove_handler(?MODULE),
    ok = gen_server:stop(proplists:get_value(type, Config)),
    holt_ct_local:tear_down().

timeout_of_a_call_or_cast_fires(_Config) ->
    Ms = 15 * ?IDLE_MS,
    _ = call(called, Ms),
    _ = call(continued, {continue, {continue, Ms}}),
    ok = holt_entity:cast(?MODULE, cast_to, Ms),
    ok = holt_entity:cast(?MODULE, cast_continued, {continue, Ms}),
    [
        ?assertEqual([timeout, {shutdown, idle}], [next(Id), next(Id)])
     || Id <- [called, continued, cast_to, cast_continued]
    ],
    ?assertEqual([], logged()).

timeout_that_equals_the_idle_time_fires(_Config) ->
    _ = call(a, ?IDLE_MS),
    ?assertEqual(timeout, next(a)).

%% The end of the idle time is the last message that it gets.
hibernating_entity_has_only_the_timer_of_its_timeout(_Config) ->
    Pid = call(a, [hibernate, ?LONG_MS]),
    1 = erlang:trace(Pid, true, ['receive']),
    _ = call(witness, 10 * ?IDLE_MS),
    timeout = next(witness),
    {messages, Messages} = process_info(self(), messages),
    ?assert(length([Timer || {trace, _, 'receive', {timeout, Timer, _}} <- Messages]) =< 1),
    ?assert(is_process_alive(Pid)).

other_timeouts_are_dropped_and_logged_once(_Config) ->
    Pids = [call(Id, 5000) || Id <- [info, continued]],
    [Pid ! Actions || {Pid, Actions} <- lists:zip(Pids, [?LONG_MS, {continue, ?LONG_MS}])],
    _ = call(alarm, {alarm, 0}),
    [?assertEqual({shutdown, idle}, next(Id)) || Id <- [info, continued, alarm]],
    ?assertMatch([_], logged()).

message_ends_the_timeout(_Config) ->
    _ = call(called, ?LONG_MS),
    _ = call(called, []),
    Pid = call(sent_to, ?LONG_MS),
    _ = call(witness, 3 * ?IDLE_MS),
    timeout = next(witness),
    Pid ! [],
    [?assertEqual({shutdown, idle}, next(Id)) || Id <- [called, sent_to]],
    ?assertEqual([], logged()).

max_active_and_stops_end_the_entity(_Config) ->
    _ = call(stopped, ?LONG_MS),
    ok = holt_entity:stop(?MODULE, stopped),
    ?assertEqual({{shutdown, stop}, []}, {next(stopped), logged()}),
    _ = [call(Id, ?LONG_MS) || Id <- [evicted, newer]],
    ?assertEqual({shutdown, max_active}, next(evicted)),
    ?assertMatch([_], logged()).

call(Id, Actions) ->
    holt_entity:call(?MODULE, Id, Actions, 30000).

next(Id) ->
    holt_ct_local:received(Id).

%% An entity logs before its `terminate/2'.
logged() ->
    receive
        {logged, Line} -> [Line | logged()]
    after 0 -> []
    end.

log(Event, _Config) ->
    Line = logger_formatter:format(Event, #{template => [msg]}),
    [tell({logged, Line}) || string:find(Line, "before its timeout") =/= nomatch].

tell(Message) ->
    [Test ! Message || Test <- [whereis(timeout_observer)], is_pid(Test)].

%%--------------------------------------------------------------------
%% The entity

init(Id) -> {ok, Id}.

handle_call(Actions, _From, Id) -> {reply, self(), Id, Actions}.

handle_cast(Actions, Id) -> {noreply, Id, Actions}.

handle_continue(Actions, Id) -> {noreply, Id, Actions}.

handle_alarm(Id) -> {noreply, Id, ?LONG_MS}.

handle_info(timeout, Id) ->
    _ = tell({Id, timeout}),
    {noreply, Id};
handle_info(Actions, Id) ->
    {noreply, Id, Actions}.

terminate(Reason, Id) -> tell({Id, Reason}).
