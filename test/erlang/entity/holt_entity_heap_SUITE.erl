%% SPDX-License-Identifier: Apache-2.0
%% @doc The heap limit of entities: what exceeds it, and what must not.
-module(holt_entity_heap_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, await_equal/2]).
-import(holt_ct_writer, [call/2, async/2, results/1]).

-define(E, holt_ct_entity).
-define(SMALL, #{max_heap_bytes => 4000000}).
-define(MIB, 1048576).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [
        limit_follows_the_options,
        runaway_alarm_kills_only_its_entity,
        runaway_cast_runs_once,
        cast_is_repeated_after_another_kill,
        casts_around_a_runaway_one_arrive,
        waiting_messages_do_not_count,
        unsaved_values_do_not_count,
        large_heap_is_logged_once,
        task_has_only_a_given_limit
    ] ++ holt_ct:extended([largest_state_fits, longest_backlog_fits]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(holt_ct_writer:db(Config)).

init_per_testcase(_Case, Config) -> holt_ct_writer:set_up([], Config).

end_per_testcase(_Case, _Config) ->
    _ = logger:remove_handler(?MODULE),
    _ = erlang:system_flag(max_heap_size, 0),
    holt_ct_writer:tear_down().

limit_follows_the_options(_Config) ->
    Limit = fun(Options) ->
        start(Options),
        Bytes = ask(a, fun limit/0),
        ok = gen_server:stop('holt.holt_ct_entity.entities'),
        Bytes
    end,
    Options = [#{state_bytes_max => 1000}, #{state_bytes_max => 2 * ?MIB}, ?SMALL],
    ?assertEqual([256 * ?MIB, 512 * ?MIB, 4000000], lists:map(Limit, Options)),
    ?assertEqual(0, Limit(#{max_heap_bytes => infinity})),
    _ = erlang:system_flag(max_heap_size, 1 bsl 30),
    ?assertEqual(8 bsl 30, Limit(?SMALL)),
    Explained = holt_ct_lots:explained(holt_entity, start_link, [?E, #{max_heap_bytes => 256}]),
    ?assertNotEqual(nomatch, string:find(Explained, "bytes from 1000000 on")).

runaway_alarm_kills_only_its_entity(_Config) ->
    Log = record_log(),
    start(?SMALL),
    Other = ask(b, fun erlang:self/0),
    ok = call(a, {set, on_alarm, fun(_State) -> {noreply, #{n => grow()}} end}),
    ok = call(a, {alarm, 0}),
    wait_until(fun() -> holt_entity:stuck(?E) =/= [] end),
    ?assertMatch([#{receiver := {?E, a}}], holt_entity:stuck(?E)),
    ?assertEqual(Other, ask(b, fun erlang:self/0)),
    await_line(Log, "entity .*holt_ct_entity :?a was killed.* max_heap_bytes").

%% The VM's report is below this log level.  Among many kills, some exits overtake their reports.
runaway_cast_runs_once(_Config) ->
    #{level := Level} = logger:get_primary_config(),
    ok = logger:set_primary_config(level, none),
    start(?SMALL),
    Runs = counters:new(1, []),
    try
        Ids = lists:seq(1, 100),
        [ok = holt_entity:cast(?E, Id, runaway(Runs)) || Id <- Ids],
        ?assertEqual([#{}], lists:usort([call(Id, get) || Id <- Ids])),
        ?assertEqual(100, counters:get(Runs, 1))
    after
        logger:set_primary_config(level, Level)
    end.

cast_is_repeated_after_another_kill(_Config) ->
    start(?SMALL),
    Me = self(),
    ok = holt_entity:cast(?E, a, fun(State) ->
        Me ! {handling, self()},
        receive go -> {noreply, State#{n => 1}} end
    end),
    receive {handling, First} -> exit(First, kill) end,
    receive {handling, Second} -> Second ! go end,
    ?assertEqual(#{n => 1}, call(a, get)).

%% They share a batch, and the first one's save is under way at the first kill.
casts_around_a_runaway_one_arrive(_Config) ->
    Log = record_log(),
    start(?SMALL),
    Runs = counters:new(1, []),
    Pid = ask(a, fun erlang:self/0),
    true = erlang:suspend_process(Pid),
    ok = holt_entity:cast(?E, a, fun(State) -> {noreply, State} end),
    Gate = atomics:new(1, []),
    Gated = fun(State) ->
        wait_until(fun() -> atomics:get(Gate, 1) =:= 1 end),
        (runaway(Runs))(State)
    end,
    Casts = [{add, first}, Gated, {add, second}, runaway(Runs), {add, third}],
    [ok = holt_entity:cast(?E, a, Cast) || Cast <- Casts],
    holt_ct_writer:hold(),
    Monitor = monitor(process, Pid),
    true = erlang:resume_process(Pid),
    Write = holt_ct_writer:held(),
    ok = holt_ct_postgres:fault(none),
    ok = atomics:put(Gate, 1, 1),
    %% On a busy machine the batch may end after its first cast.
    receive {'DOWN', Monitor, _, _, killed} -> ok after 5000 -> ok end,
    Write ! io_error,
    ?assertEqual(#{first => 1, second => 1, third => 1}, call(a, get)),
    ?assertEqual(2, counters:get(Runs, 1)),
    await_line(Log, "entity .*holt_ct_entity :?a: gave up delivering 1 casts.* max_heap_bytes").

runaway(Runs) ->
    fun(State) ->
        ok = counters:add(Runs, 1, 1),
        {noreply, State#{n => grow()}}
    end.

%% They take ten times the limit, which is the entity's own.
waiting_messages_do_not_count(_Config) ->
    start(#{}),
    Pid = ask(a, fun() -> process_flag(max_heap_size, 500000), self() end),
    true = erlang:suspend_process(Pid),
    Payload = lists:seq(1, 5000),
    Read = fun(_From, State) -> {reply, length(Payload), State} end,
    Calls = [async(a, Read) || _ <- lists:seq(1, 500)],
    await_equal({message_queue_len, 500}, fun() -> process_info(Pid, message_queue_len) end),
    true = erlang:resume_process(Pid),
    ?assertEqual([5000], lists:usort(results(Calls))),
    ?assertEqual({Pid, 4000000}, {holt_entity:whereis(?E, a), ask(a, fun limit/0)}).

%% Each value takes a twenty-fifth of the limit.  A heap of a few megabytes grows in much larger
%% steps than one near the default limit.
unsaved_values_do_not_count(_Config) ->
    start(#{max_heap_bytes => 100000000}),
    Pid = ask(a, fun erlang:self/0),
    holt_ct_writer:hold(),
    Put = fun(N) -> fun(_, _State) -> {reply, ok, #{list => lists:duplicate(250000, N)}} end end,
    true = erlang:suspend_process(Pid),
    Calls = [async(a, Put(N)) || N <- lists:seq(1, 40)],
    wait_until(fun() -> process_info(Pid, message_queue_len) >= {message_queue_len, 40} end),
    true = erlang:resume_process(Pid),
    Write = holt_ct_writer:held(),
    Resting = [{status, waiting}, undefined],
    wait_until(fun() -> lists:member(process_info(Pid, status), Resting) end),
    ok = holt_ct_postgres:fault(none),
    holt_ct_writer:release(Write),
    ?assertEqual([ok], lists:usort(results(Calls))).

%% The cache takes a sixth of the limit.
large_heap_is_logged_once(_Config) ->
    Log = record_log(),
    start(#{max_heap_bytes => 100000000}),
    ask(large, fun() -> put(cache, lists:seq(1, 1000000)) end),
    [?assertEqual(N, call(Id, {add, n})) || N <- [1, 2, 3], Id <- [large, small]],
    Lines = [Line || {line, Line} <- ets:lookup(Log, line), string:find(Line, "heap") =/= nomatch],
    ?assertMatch([_], Lines),
    await_line(Log, "entity .*holt_ct_entity :?large waits for each save.* max_heap_bytes").

task_has_only_a_given_limit(_Config) ->
    Outcome = fun(Id, Function) ->
        Task = {task, t, {?MODULE, Function, []}, #{attempts => 1}},
        ok = call(Id, fun(_From, State) -> {reply, ok, State, Task} end),
        wait_until(fun() -> call(Id, get) =/= #{} end),
        [{holt_task, t, Result}] = maps:keys(call(Id, get)),
        Result
    end,
    Log = record_log(),
    start(#{}),
    ?assertEqual({ok, 0}, Outcome(a, limit)),
    ok = gen_server:stop('holt.holt_ct_entity.entities'),
    start(?SMALL),
    ?assertEqual({error, {crashed, killed}}, Outcome(b, grow)),
    await_line(Log, "its task .* max_heap_bytes").

%% An empty list takes one byte in the store, and 16 as an element.
largest_state_fits(_Config) ->
    start(#{store => {holt_store_map, #{}}}),
    Shapes = [
        fun(N) -> [N | lists:duplicate(1040000, [])] end,
        fun(N) -> lists:seq(N + 1000, N + 208000) end,
        fun(N) -> [#{N => []} || _ <- lists:seq(1, 130000)] end
    ],
    [
        begin
            Put = fun(N) -> fun(_From, _State) -> {reply, ok, #{list => Make(N)}} end end,
            ?assertEqual([ok], lists:usort(results([async(a, Put(N)) || N <- lists:seq(1, 30)]))),
            ok = holt_entity:stop(?E, a),
            ?assertExit({{crashed, {{badmap, no}, _}}, _}, ask(a, fun() -> maps:size(id(no)) end))
        end
     || Make <- Shapes
    ].

%% The receiver takes none of them, and an alarm may fill the whole row.
longest_backlog_fits(_Config) ->
    start(#{store => {holt_store_map, #{}}}),
    true = erlang:suspend_process(ask(b, fun erlang:self/0)),
    Flood = fun(_From, State) ->
        Cast = fun(Next) ->
            [holt_entity:cast(?E, b, {add, n}) || _ <- lists:seq(1, 700000)],
            {noreply, Next#{has_cast => true}}
        end,
        {reply, self(), State, {continue, Cast}}
    end,
    Pid = call(a, Flood),
    wait_until(fun() ->
        holt_entity:peek(?E, a) =:= {ok, #{has_cast => true}} orelse not is_process_alive(Pid)
    end),
    ?assert(is_process_alive(Pid)),
    exit(Pid, kill),
    ?assertEqual(#{has_cast => true}, call(a, get)),
    [exit(holt_entity:whereis(?E, Id), kill) || Id <- [a, b]].

%%--------------------------------------------------------------------

grow() -> length(lists:seq(1, 1000000)).
id(Term) -> binary_to_term(term_to_binary(Term)).

limit() ->
    {max_heap_size, #{size := Words}} = process_info(self(), max_heap_size),
    8 * Words.

record_log() ->
    Log = ets:new(log, [public, duplicate_bag]),
    ok = logger:add_handler(?MODULE, holt_ct_log, #{config => Log}),
    Log.

await_line(Log, Regex) ->
    IsIt = fun({line, Line}) -> re:run(Line, Regex, [unicode]) =/= nomatch end,
    wait_until(fun() -> lists:any(IsIt, ets:lookup(Log, line)) end).

start(Options) -> holt_ct_writer:start(maps:merge(#{poll_ms => 20}, Options)).
ask(Id, Fun) -> call(Id, fun(_From, State) -> {reply, Fun(), State} end).
