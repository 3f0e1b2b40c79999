%% SPDX-License-Identifier: Apache-2.0
%% @doc Plants each kind of trouble that {@link holt_ct_rest} has to find.
-module(holt_rest_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4]).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [stuck_work_is_found, timed_out_stop_is_found_on_a_quiet_node].

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

stuck_work_is_found(_Config) ->
    Default = #{handoff_ms => 600000, distribution => local, redistribution => passive},
    Env = [{holt, [{default, Default}]}, {holt_ct_rest, [{deadline_ms, 100}]}],
    Sup = holt_supervisor:child_spec(#{name => sup, distribution => holt_ct_child}),
    #{nodes := [A, B] = Nodes} = holt_test:start_cluster(2, #{env => Env, children => [Sup]}),
    [ok = holt_ct:await_ready(Nodes, Name) || Name <- [holt_default, sup]],
    Register = fun(Name) -> call(A, holt, register_name, [Name, ?MODULE, start_link, []]) end,
    {ok, Deaf} = Register(deaf),
    {ok, Hanging} = Register(hanging),
    ?assertEqual([], findings()),

    %% This process never answers the request for its state.
    _ = call(A, erlang, spawn, [holt, move, [deaf, B]]),
    await_finding(fun(Finding) -> Finding =:= {B, {gates, Deaf, closed}} end),
    ok = call(B, holt, cast, [deaf, hello]),
    await_finding(fun({Node, {_, _, Details}}) -> {Node, Details} =:= {B, in_outbox} end),

    %% The strategy places this child on the other node, where its start hangs.
    Spec = holt_ct_child:spec(slow, #{init_ms => 600000}),
    Caller = call(A, erlang, spawn, [holt_supervisor, start_child, [sup, Spec]]),
    await_finding(fun({_, {Kind, Subject, _}}) -> {Kind, Subject} =:= {requests, Caller} end),

    %% After its node is lost, this child hangs in a start that the scheduler has admitted.
    ok = call(B, persistent_term, put, [?MODULE, hang]),
    ?assertEqual(A, node(Hanging)),
    ok = holt_test:kill(A),
    await_finding(fun({Node, {Kind, _, _}}) -> {Node, Kind} =:= {B, slots} end),
    holt_ct_rest:expect([slots, requests]).

timed_out_stop_is_found_on_a_quiet_node(_Config) ->
    Sup = holt_supervisor:child_spec(#{name => sup, shutdown => 100, settle_ms => 1}),
    Quiet = ["-kernel", "logger_level", "none"],
    #{nodes := [Node]} = holt_test:start_cluster(1, #{children => [Sup], args => Quiet}),
    ok = call(Node, logger, set_primary_config, [level, none]),
    Spec = holt_ct_child:spec(slow, #{end_ms => 600000}),
    {ok, _} = call(Node, holt_supervisor, start_child, [sup, Spec]),
    ok = holt_test:shutdown(Node),
    ?assertMatch([{Node, {timed_out_stop, _, _}}], findings()).

findings() ->
    ok = holt_ct_rest:check_clusters(),
    holt_ct_rest:take_findings().

await_finding(IsPlanted) ->
    holt_ct:wait_until(
        fun() ->
            Findings = findings(),
            lists:any(IsPlanted, Findings) orelse Findings
        end,
        60000
    ).

start_link() ->
    case persistent_term:get(?MODULE, start) of
        start -> {ok, proc_lib:spawn_link(timer, sleep, [infinity])};
        hang -> timer:sleep(infinity)
    end.
