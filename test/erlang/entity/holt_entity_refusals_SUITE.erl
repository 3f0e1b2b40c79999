%% SPDX-License-Identifier: Apache-2.0
%% @doc Casts that cannot go now: to an entity that fails to start, ahead of a call from the same
%% callback, or to an id that no entity can have.  The suite is the entity's module.
-module(holt_entity_refusals_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [await_equal/2]).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        casts_wait_for_a_failing_start,
        call_behind_stored_casts_gets_the_failure,
        casts_to_a_refused_id_are_logged,
        sandbox_takes_a_failed_start_as_tried,
        sandbox_gives_a_failing_start_one_more_try,
        stop_of_a_sandbox_gives_one_more_try,
        lone_stop_waits_for_a_failing_start,
        call_after_a_cast_fails,
        too_large_cast_waits_for_its_callback,
        deep_id_is_refused_everywhere
    ] ++
        holt_ct:extended([
            failing_start_is_repeated_seldom,
            casts_are_dropped_together_after_a_minute
        ]).

init_per_testcase(_Case, Config) ->
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => self()}),
    set_fault(none),
    holt_ct_local:set_up(Config).

end_per_testcase(_Case, _Config) ->
    set_fault(none),
    ok = logger:remove_handler(?MODULE),
    ok = gen_server:stop(persistent_term:get({?MODULE, type})),
    holt_ct_local:tear_down().

casts_wait_for_a_failing_start(_Config) ->
    start(#{}),
    ok = call(stored, {add, 0}),
    ok = holt_entity:stop(?MODULE, stored),
    [
        begin
            set_fault(Fault),
            [cast(Id, {add, N}) || N <- [1, 2, 3]],
            ?assertEqual(Failure, failure(Id, get)),
            set_fault(none),
            ?assertEqual(Expected, call(Id, get))
        end
     || {Id, Fault, Failure, Expected} <- [
            {new, crash, {crashed, down}, [3, 2, 1]},
            {other, {error, down}, {bad_return, init, {error, down}}, [3, 2, 1]},
            {stored, crash, {crashed, down}, [3, 2, 1, 0]}
        ]
    ].

%% The stored cast waits for the sender's ordinary one, and the call for both.
call_behind_stored_casts_gets_the_failure(_Config) ->
    start(#{}),
    [] = call(a, get),
    set_fault(crash),
    ok = call(a, fun(State) -> {reply, cast(b, {add, 1}), State} end),
    ok = call(a, fun(State) -> {reply, cast(b, {add, 2}), [sent | State]} end),
    ?assertEqual({crashed, down}, call(a, fun(State) -> {reply, failure(b, get), State} end)),
    set_fault(none),
    await_equal([2, 1], fun() -> call(b, get) end).

casts_to_a_refused_id_are_logged(_Config) ->
    start(#{}),
    set_fault({stop, unknown}),
    cast(a, {add, 1}),
    ?assertEqual({init_stopped, unknown}, failure(a, get)),
    await_log("gave up delivering 1 casts"),
    set_fault(none),
    ?assertEqual([], call(a, get)).

%% Many ids may fail at once, and each start costs a load.  The pauses are at least 0.375 s, and
%% then three quarters of the time since the first start.
failing_start_is_repeated_seldom(_Config) ->
    start(#{}),
    [] = call(b, get),
    set_fault({report, self()}),
    cast(a, {add, 1}),
    [First, _, _, _, Fifth] = [receive {started, Ms} -> Ms end || _ <- lists:seq(1, 5)],
    ?assert(Fifth - First >= 2000, Fifth - First),
    set_fault(none),
    %% A call would share the failure of the fifth start until the courier has reported that.
    await_equal({ok, [1]}, fun() -> holt_entity:peek(?MODULE, a) end),
    ?assertEqual([1], call(a, get)).

casts_are_dropped_together_after_a_minute(_Config) ->
    start(#{}),
    set_fault(crash),
    1 = erlang:trace_pattern({?MODULE, init, 1}, true, [call_count]),
    [cast(a, {add, N}) || N <- lists:seq(1, 5)],
    await_log("gave up delivering 5 casts"),
    {call_count, Starts} = erlang:trace_info({?MODULE, init, 1}, call_count),
    ?assert(Starts < 20),
    set_fault(none),
    ?assertEqual([], call(a, get)).

sandbox_takes_a_failed_start_as_tried(_Config) ->
    start(#{sandbox => true}),
    set_fault(crash),
    cast(a, {add, 1}),
    ?assertEqual(ok, holt_entity:advance(?MODULE, 1)),
    set_fault(none),
    ok = holt_entity:await_casts(?MODULE, 30000),
    ?assertEqual({ok, [1]}, holt_entity:peek(?MODULE, a)).

sandbox_gives_a_failing_start_one_more_try(_Config) ->
    start(#{sandbox => true}),
    set_fault({report, self()}),
    [cast(a, {add, N}) || N <- [1, 2]],
    ?assertEqual(ok, holt_entity:await_casts(?MODULE, 30000)),
    await_log("gave up delivering 2 casts"),
    ?assertMatch([_, _], starts()),
    set_fault(none),
    ?assertEqual([], call(a, get)).

stop_of_a_sandbox_gives_one_more_try(_Config) ->
    start(#{sandbox => true}),
    set_fault({report, self()}),
    cast(a, {add, 1}),
    restart(#{sandbox => true}),
    ?assertEqual([], holt_outbox:longest(holt_target_entity, 1)),
    ?assertMatch([_, _], starts()),
    await_log("gave up delivering 1 casts").

lone_stop_waits_for_a_failing_start(_Config) ->
    start(#{}),
    Starts = counters:new(1, []),
    set_fault({twice, Starts}),
    cast(a, {add, 1}),
    ok = gen_server:stop(persistent_term:get({?MODULE, type})),
    ?assertEqual(3, counters:get(Starts, 1)),
    start(#{}).

restart(Options) ->
    ok = gen_server:stop(persistent_term:get({?MODULE, type})),
    start(Options).

starts() ->
    receive
        {started, Ms} -> [Ms | starts()]
    after 0 -> []
    end.

call_after_a_cast_fails(_Config) ->
    start(#{}),
    [
        begin
            Pay = fun(State) -> cast(b, {add, lost}), {reply, Request(), State} end,
            ?assertMatch({crashed, {call_after_cast, _}}, failure(a, Pay))
        end
     || Request <- [
            fun() -> call(b, get) end,
            fun() -> holt_entity:stop(?MODULE, b) end,
            fun() -> holt_entity:delete(?MODULE, b, #{casts => discard}) end
        ]
    ],
    await_log("call first"),
    %% Neither another entity nor a later callback is affected.
    [] = call(a, fun(State) -> cast(b, {add, 1}), {reply, call(c, get), [paid | State]} end),
    ?assertEqual([1], call(a, fun(State) -> {reply, call(b, get), State} end)).

too_large_cast_waits_for_its_callback(_Config) ->
    start(#{}),
    Pay = fun(State) ->
        cast(b, {add, 1, binary:copy(<<0>>, 17000000)}),
        {reply, catch call(b, get), [binary:copy(<<0>>, 2000000) | State]}
    end,
    ?assertMatch({state_too_large, _, _}, failure(a, Pay)),
    ok = holt_entity:await_casts(?MODULE),
    ?assertEqual([], call(b, get)).

deep_id_is_refused_everywhere(_Config) ->
    start(#{}),
    Nest = fun(Wrap, Levels) ->
        lists:foldl(fun(_, Inner) -> Wrap(Inner) end, {}, lists:seq(1, Levels))
    end,
    Requests = [
        fun(Id) -> call(Id, get) end,
        fun(Id) -> cast(Id, {add, 1}) end,
        fun(Id) -> holt_entity:peek(?MODULE, Id) end,
        fun(Id) -> holt_entity:whereis(?MODULE, Id) end,
        fun(Id) -> holt_entity:fire_alarm(?MODULE, Id) end,
        fun(Id) -> holt_entity:stop(?MODULE, Id) end,
        fun(Id) -> holt_entity:delete(?MODULE, Id) end,
        fun(Id) -> holt_entity:delete(?MODULE, Id, #{casts => discard}) end
    ],
    Wraps = [
        fun(Inner) -> {Inner} end,
        fun(Inner) -> [1, Inner] end,
        fun(Inner) -> [1 | {Inner}] end,
        fun(Inner) -> #{Inner => 1} end,
        fun(Inner) -> #{1 => Inner} end
    ],
    [
        ?assertEqual({Id, [cause(hd(Requests), Id)]}, {Id, lists:usort(Causes)})
     || Wrap <- Wraps,
        Id <- [Nest(Wrap, Levels) || Levels <- [32, 33, 64, 65]],
        Causes <- [[cause(Request, Id) || Request <- Requests]]
    ],
    ?assertEqual([none, key_too_deep], [cause(hd(Requests), Nest(hd(Wraps), N)) || N <- [64, 65]]).

cause(Request, Id) ->
    try Request(Id) of
        _ -> none
    catch
        error:badarg:Stack ->
            [{holt_entity, _, _, Location} | _] = Stack,
            map_get(cause, proplists:get_value(error_info, Location))
    end.

start(Options) ->
    {ok, Pid} = holt_entity:start_link(?MODULE, Options#{store => holt_store_map, settle_ms => 1}),
    unlink(Pid),
    persistent_term:put({?MODULE, type}, Pid).

call(Id, Request) -> holt_entity:call(?MODULE, Id, Request, 30000).
cast(Id, Request) -> ok = holt_entity:cast(?MODULE, Id, Request).

failure(Id, Request) ->
    try
        {replied, call(Id, Request)}
    catch
        exit:{Why, {holt_entity, call, _}} -> Why
    end.

set_fault(Fault) ->
    persistent_term:put({?MODULE, fault}, Fault).

await_log(Text) ->
    receive
        {log, Line} -> string:find(Line, Text) =/= nomatch orelse await_log(Text)
    after 100000 -> error({not_logged, Text})
    end.

log(#{msg := {Format, Arguments}}, #{config := Test}) when is_list(Format) ->
    Test ! {log, io_lib:format(Format, Arguments)};
log(_Event, _Handler) ->
    ok.

init(_Id) -> unless_faulty({ok, []}).
load(State) -> unless_faulty(State).

unless_faulty(Result) ->
    case persistent_term:get({?MODULE, fault}) of
        none -> Result;
        crash -> exit(down);
        {report, Test} -> exit(Test ! {started, erlang:monotonic_time(millisecond)});
        {twice, Starts} -> fail_twice(Starts, Result);
        Other -> Other
    end.

fail_twice(Starts, Result) ->
    ok = counters:add(Starts, 1, 1),
    counters:get(Starts, 1) > 2 orelse exit(down),
    Result.

handle_call(get, _From, State) -> {reply, State, State};
handle_call({add, N}, _From, State) -> {reply, ok, [N | State]};
handle_call(Fun, _From, State) -> Fun(State).

handle_cast({add, N}, State) -> {noreply, [N | State]};
handle_cast({add, N, _Padding}, State) -> {noreply, [N | State]}.
