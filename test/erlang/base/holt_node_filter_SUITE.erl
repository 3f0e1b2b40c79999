%% SPDX-License-Identifier: Apache-2.0
%% @doc `node_allow' and `node_deny', as settings and as options, on real nodes.
-module(holt_node_filter_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, end_per_testcase/2]).
-export([
    patterns_match/1,
    allow_list_decides_alone/1,
    default_deny_adds_to_the_users_list/1,
    invalid_patterns_are_refused/1,
    excluded_node_has_no_peers_and_no_children/1,
    members_refuse_a_node_without_the_filter/1
]).

all() ->
    [
        patterns_match,
        allow_list_decides_alone,
        default_deny_adds_to_the_users_list,
        invalid_patterns_are_refused
    ] ++
        holt_ct:extended([
            excluded_node_has_no_peers_and_no_children,
            members_refuse_a_node_without_the_filter
        ]).

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

patterns_match(_Config) ->
    {ok, Compiled} = re:compile("^JOB", [caseless]),
    Nodes = [web@h1, web@h12, job@h1],
    [
        ?assertEqual(Matching, passing(Nodes, #{node_allow => [Pattern]}))
     || {Pattern, Matching} <- [
            {web@h1, [web@h1]},
            {"web@h1", [web@h1, web@h12]},
            {<<"@h1$">>, [web@h1, job@h1]},
            {Compiled, [job@h1]}
        ]
    ].

allow_list_decides_alone(_Config) ->
    Nodes = [a@h, b@h, nonode@nohost],
    ?assertEqual(Nodes, passing(Nodes, #{})),
    ?assertEqual([b@h, nonode@nohost], passing(Nodes, #{node_allow => [], node_deny => [a@h]})),
    ?assertEqual([a@h, nonode@nohost], passing(Nodes, #{node_allow => [a@h], node_deny => [a@h]})).

default_deny_adds_to_the_users_list(_Config) ->
    Nodes = [app@h, job@h, remsh1@h, app_upgrader_1@h, app_maint_1@h],
    Options = holt_node_filter:with_default_deny(#{node_deny => ["^job"]}),
    ?assertEqual([app@h], passing(Nodes, Options)).

invalid_patterns_are_refused(_Config) ->
    Expected = holt_node_filter:expected(),
    [
        begin
            ?assertEqual(
                {error, {bad_option, Key, Value, Expected}},
                holt_options:parse(#{name => reg, Key => Value})
            ),
            ok = application:set_env(holt, Key, Value),
            Started = holt_app:start(normal, []),
            ok = application:unset_env(holt, Key),
            ?assertEqual({error, {bad_setting, Key, Value, Expected}}, Started)
        end
     || Key <- [node_allow, node_deny],
        Value <- ["^web", <<"^web">>, ["("], [""], [web], [<<255>>], [{re_pattern}], [#{}]]
    ].

excluded_node_has_no_peers_and_no_children(_Config) ->
    #{nodes := [A, B, Excluded] = Nodes} = holt_test:start_cluster(3),
    [ok = holt_test:call(N, application, set_env, [holt, node_deny, [Excluded]]) || N <- Nodes],
    [start(N, holt_supervisor, #{name => sup, settle_ms => 50}) || N <- Nodes],
    %% An option replaces the setting.
    [start(N, holt_registry, #{name => open, node_deny => []}) || N <- Nodes],
    await_members(open, Nodes),
    await_members(sup, [A, B]),
    await_members(sup, [Excluded]),
    Hosts = [node(Pid) || Id <- lists:seq(1, 40), {ok, Pid} <- [start_child(A, Id)]],
    ?assertEqual({40, lists:sort([A, B])}, {length(Hosts), lists:usort(Hosts)}),
    ?assertEqual({error, no_quorum}, start_child(Excluded, 41)),
    Refused = {error, {excluded, Excluded}},
    ?assertEqual(Refused, holt_test:call(A, holt_cluster, join, [sup, Excluded])),
    ?assertEqual(Refused, holt_test:call(Excluded, holt_cluster, join, [sup, A])),
    ok = holt_test:call(A, holt_cluster, set_members, [sup, Nodes]),
    await_members(sup, [A, B]).

members_refuse_a_node_without_the_filter(_Config) ->
    #{nodes := [A, B, Other]} = holt_test:start_cluster(3),
    [start(N, holt_registry, #{name => reg, node_allow => [A, B]}) || N <- [A, B]],
    await_members(reg, [A, B]),
    start(Other, holt_registry, #{name => reg, members => []}),
    {ok, _} = holt_test:call(Other, gen_event, start, [{via, holt_registry, {reg, key}}]),
    ?assertEqual({error, {no_instance, A}}, holt_test:call(Other, holt_cluster, join, [reg, A])),
    %% If A accepted this list it would lose B.
    ok = holt_test:call(Other, holt_cluster, set_members, [reg, [A, Other]]),
    ?assertEqual(
        {error, timeout},
        holt_test:call(Other, holt_cluster, await_ready, [reg, #{members => 2, timeout => 500}])
    ),
    await_members(reg, [A, B]),
    ?assertEqual(undefined, holt_test:call(A, holt_registry, whereis_name, [{reg, key}])).

passing(Nodes, Options) ->
    [Node || Node <- Nodes, holt_node_filter:allows(Node, holt_node_filter:new(Options))].

start(Node, Module, Options) ->
    Spec = Module:child_spec(Options),
    {ok, _} = holt_test:call(Node, supervisor, start_child, [kernel_safe_sup, Spec]).

start_child(Node, Id) ->
    Spec = #{id => Id, start => {gen_event, start_link, []}},
    holt_test:call(Node, holt_supervisor, start_child, [sup, Spec]).

await_members(Name, Nodes) ->
    Expected = lists:sort([{Name, Node} || Node <- Nodes]),
    Agrees = fun(Node) -> holt_test:call(Node, holt_cluster, members, [Name]) =:= Expected end,
    holt_ct:wait_until(fun() -> lists:all(Agrees, Nodes) end).
