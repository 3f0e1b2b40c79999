%% SPDX-License-Identifier: Apache-2.0
%% @doc The option `context', and the span of a handler.  This module is also a context module.
-module(holt_entity_context_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1]).
-import(holt_ct_local, [start/1, cast/2, stored_cast/3, received/1]).
-import(holt_ct_writer, [call/2]).

-define(E, holt_ct_entity).
-define(LOGGER, {holt_context_logger, [request_id]}).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        context_follows_casts_and_continuations,
        each_cast_of_a_batch_has_its_own,
        stored_cast_keeps_its_context_in_the_row,
        failing_module_fails_no_request,
        module_learns_of_failures_and_saves,
        span_surrounds_each_handler,
        module_gives_an_alarm_its_context,
        lineage_of_spans,
        metadata_stays_with_calls,
        bad_modules_are_refused
    ].

init_per_testcase(_Case, Config) -> holt_ct_local:set_up(Config).
end_per_testcase(_Case, _Config) -> holt_ct_local:tear_down().

context_follows_casts_and_continuations(_Config) ->
    start(#{context => [?LOGGER, holt_context_opentelemetry]}),
    [Call, Continue, Stored, Unsaved, Later] = Reports = [report(N) || N <- lists:seq(1, 5)],
    logger:set_process_metadata(#{request_id => first, other => x}),
    ok = call(a, fun(_From, State) ->
        cast(b, fun(Its) -> cast(c, Stored), {noreply, Its} end),
        {noreply, _} = Call(State),
        {reply, ok, State#{changed => true}, {continue, Continue}}
    end),
    ok = call(a, fun(_From, State) -> {reply, cast(d, Unsaved), State} end),
    cast(e, Later),
    [?assertEqual(#{request_id => first}, received(N)) || {N, _} <- lists:enumerate(Reports)],
    logger:unset_process_metadata(),
    [cast(Id, report(Id)) || Id <- [a, b, c]],
    ?assertEqual([#{}, #{}, #{}], [received(Id) || Id <- [a, b, c]]).

each_cast_of_a_batch_has_its_own(_Config) ->
    start(#{context => [?LOGGER]}),
    Sent = [maps:from_list([{request_id, N} || N rem 3 > 0]) || N <- lists:seq(1, 100)],
    [begin logger:set_process_metadata(Own), cast(a, report(seen)) end || Own <- Sent],
    ?assertEqual(Sent, [received(seen) || _ <- Sent]).

stored_cast_keeps_its_context_in_the_row(_Config) ->
    start(#{context => [?LOGGER]}),
    Report = report(seen),
    Cast = fun(State) -> true = is_pid(whereis(repaired)), Report(State) end,
    logger:set_process_metadata(#{request_id => first}),
    stored_cast(a, b, Cast),
    logger:set_process_metadata(#{request_id => second}),
    wait_until(fun() -> [Message || #{message := Message} <- holt_entity:stuck(?E)] =:= [Cast] end),
    ok = holt_entity:stop(?E, a),
    true = register(repaired, self()),
    _ = call(a, get),
    ?assertEqual(#{request_id => first}, received(seen)).

failing_module_fails_no_request(_Config) ->
    start(#{context => [{?MODULE, self()}, ?LOGGER]}),
    logger:set_process_metadata(#{request_id => first}),
    Report = report(seen),
    [
        begin
            put(?MODULE, Fault),
            ok = call(a, fun(_From, State) -> Report(State), {reply, ok, State#{n => Fault}} end),
            ?assertEqual(#{request_id => first}, received(seen))
        end
     || Fault <- [capture, restore, reset, saved, bad_return, binary:copy(<<0>>, 2049)]
    ],
    ?assertEqual([restore, reset, saved], [received(restored) || _ <- lists:seq(1, 3)]),
    put(?MODULE, next),
    _ = call(a, get),
    ?assertEqual(next, received(restored)).

module_learns_of_failures_and_saves(_Config) ->
    start(#{context => [{?MODULE, self()}], state_bytes_max => 1000}),
    put(?MODULE, read),
    #{} = call(a, get),
    ?assertEqual({read, ok}, received(reset)),
    put(?MODULE, change),
    1 = call(a, {add, n}),
    ?assertEqual({change, ok}, received(reset)),
    ?assertMatch({change, #{name := ?E, id := a, result := ok, duration := _}}, received(saved)),
    ?assertExit({{crashed, boom}, _}, call(a, fun(_, _) -> exit(boom) end)),
    ?assertEqual({change, {error, {crashed, boom}}}, received(reset)),
    ?assertExit({{state_too_large, _, _}, _}, call(a, {set, x, binary:copy(<<0>>, 1000)})),
    ?assertMatch({change, {error, {state_too_large, _, _}}}, received(reset)).

span_surrounds_each_handler(_Config) ->
    Me = self(),
    Handler = fun([_, _, _, Step], _Measurements, #{callback := Callback, request := Request}) ->
        Me ! {span, {Step, Callback, Request, holt_entity:id(), carried()}}
    end,
    ok = application:set_env(holt, telemetry, {Handler, [[holt, entity, handler]]}),
    start(#{context => [?LOGGER]}),
    Span = fun(Last, Callback, Request, Carried) ->
        Expected = [{Step, Callback, Request, a, Carried} || Step <- [start, Last]],
        ?assertEqual(Expected, [received(span), received(span)])
    end,
    [begin #{} = call(a, get), Span(stop, handle_call, get, #{}) end || _ <- [first, quick]],
    logger:set_process_metadata(#{request_id => first}),
    cast(a, unknown),
    Span(exception, handle_cast, unknown, #{request_id => first}),
    ok = call(a, {alarm, 0}),
    Span(stop, handle_call, {alarm, 0}, #{request_id => first}),
    Span(stop, handle_alarm, alarm, #{}).

module_gives_an_alarm_its_context(_Config) ->
    start(#{context => [?LOGGER, holt_context_opentelemetry, {?MODULE, self()}]}),
    ok = call(a, {alarm, 0}),
    ?assertEqual(alarm, received(restored)),
    ?assertEqual({alarm, ok}, received(reset)),
    ?assertMatch({alarm, #{result := ok}}, received(saved)).

%% opentelemetry_test has the spans themselves, and needs the SDK.
lineage_of_spans(_Config) ->
    Headers = fun holt_span_links:headers/1,
    Relation = fun holt_span_links:relation/3,
    ?assert(holt_span_links:is_local(Headers(0))),
    ?assertNot(holt_span_links:is_local([{<<"holt-node">>, <<"other@host">>}])),
    ?assertNot(holt_span_links:is_local([])),
    ?assertEqual(none, Relation(handle_cast, false, Headers(0))),
    ?assertEqual(root, Relation(handle_alarm, false, [])),
    ?assertEqual({child, 1}, Relation(handle_cast, true, [])),
    [
        ?assertEqual(
            [{child, Max}, linked_root],
            [Relation(Callback, true, Headers(Depth)) || Depth <- [Max - 1, Max]]
        )
     || {Callback, Max} <- [{handle_cast, 16}, {handle_continue, 16}, {handle_call, 32}]
    ].

metadata_stays_with_calls(_Config) ->
    start(#{metadata => [other], context => [?LOGGER]}),
    logger:set_process_metadata(#{request_id => first, other => x}),
    Carried = call(a, fun(_From, State) -> {reply, carried(), State} end),
    ?assertEqual(#{request_id => first, other => x}, Carried),
    cast(a, report(seen)),
    ?assertEqual(#{request_id => first}, received(seen)).

bad_modules_are_refused(_Config) ->
    Lists = [[lists], [no_such_module], [holt_context_logger], [{holt_context_logger, x}]],
    [?assertError(badarg, holt_entity:start_link(?E, #{context => C})) || C <- [?MODULE | Lists]],
    {'EXIT', {badarg, Stack}} = catch holt_entity:start_link(?E, #{context => [?LOGGER, lists]}),
    #{2 := Text} = holt_error:format_error(badarg, Stack),
    ?assertMatch({match, _}, re:run(Text, "modules that define capture/1, not :?lists")).

%%--------------------------------------------------------------------
%% Helpers

report(Tag) ->
    Me = self(),
    fun(State) -> Me ! {Tag, carried()}, {noreply, State} end.

carried() ->
    maps:with([request_id, other], logger:get_process_metadata()).

%% The term that is carried names the callback that is to fail.
capture(Test) ->
    case get(?MODULE) of
        capture -> error(capture);
        bad_return -> ok;
        undefined -> none;
        Term -> {ok, {Test, Term}}
    end.

capture_alarm(Test) ->
    {ok, {Test, alarm}}.

restore({Test, Term}, #{name := ?E, id := a, callback := Callback}, Test) when
    Callback =:= handle_call; Term =:= alarm, Callback =:= handle_alarm
->
    Test ! {restored, Term},
    Term =:= restore andalso throw(restore),
    put(?MODULE, Term),
    {Test, Term}.

reset({Test, Term}, Result) ->
    erase(?MODULE),
    Term =:= reset andalso exit(reset),
    Test ! {reset, {Term, Result}}.

saved({Test, Term}, Save) ->
    Term =:= saved andalso error(saved),
    Test ! {saved, {Term, Save}}.
