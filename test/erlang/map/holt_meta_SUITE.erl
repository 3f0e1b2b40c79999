%% SPDX-License-Identifier: Apache-2.0
%% @doc Data of a registry itself: they are with its members, and with nobody else.
-module(holt_meta_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, init_per_suite/1, end_per_suite/1, init_per_testcase/2, end_per_testcase/2]).
-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4, start_registry/2]).
-import(holt_ct_cluster, [
    registry/1, nodes_of/1, no_overlap/0, everywhere/2, start_everywhere/1, stop_registry/2
]).

%% Three nodes for all of them; each case has a registry of its own on them.
all() ->
    [
        data_are_put_on_one_and_found_on_all,
        unused_they_cost_nothing,
        wrong_use_says_what_is_wrong,
        who_starts_late_has_them,
        given_at_the_start_they_give_way,
        later_start_has_the_word,
        they_outlive_the_node_that_put_them,
        they_follow_the_list_of_members,
        registries_of_two_names_are_joined,
        root_is_killed_and_adopted,
        root_is_killed_for_good,
        application_is_restarted,
        nobody_else_has_them
    ].

init_per_suite(Config) ->
    [{nodes, holt_ct:start_nodes(3, no_overlap())} | Config].

end_per_suite(Config) ->
    holt_ct:stop_nodes(nodes_of(Config)).

init_per_testcase(Case, Config) ->
    [{registry, Case} | Config].

end_per_testcase(Case, Config) ->
    lists:foreach(fun(Node) -> stop_registry(Node, Case) end, nodes_of(Config)),
    %% The data have gone with it.
    everywhere(nodes_of(Config), fun() -> false = holt_nif:is_open(holt_meta:name(Case)) end).

data_are_put_on_one_and_found_on_all(Config) ->
    {Reg, [A, B, C] = Nodes} = start_everywhere(Config),
    ?assertEqual(error, call(A, holt_registry, meta, [Reg, key])),
    ?assertEqual(ok, call(A, holt_registry, put_meta, [Reg, key, {some, "value"}])),
    ?assertEqual({ok, {some, "value"}}, call(A, holt_registry, meta, [Reg, key])),
    await_meta(Nodes, Reg, key, {ok, {some, "value"}}),
    ?assertEqual(ok, call(B, holt_registry, put_meta, [Reg, key, 2])),
    ?assertEqual(ok, call(C, holt_registry, put_meta, [Reg, other, undefined])),
    await_meta(Nodes, Reg, key, {ok, 2}),
    await_meta(Nodes, Reg, other, {ok, undefined}),
    ?assertEqual(ok, call(C, holt_registry, delete_meta, [Reg, key])),
    ?assertEqual(ok, call(C, holt_registry, delete_meta, [Reg, key])),
    await_meta(Nodes, Reg, key, error),
    %% Names and data have nothing to do with each other.
    ?assertEqual(0, call(A, holt_registry, count, [Reg])).

unused_they_cost_nothing(Config) ->
    {Reg, Nodes} = start_everywhere(Config),
    everywhere(Nodes, fun() ->
        error = holt_registry:meta(Reg, key),
        ok = holt_registry:delete_meta(Reg, key),
        holt_ct:wait_until(fun() -> length(holt_cluster:members(Reg)) =:= length(Nodes) end),
        false = lists:keymember(meta, 1, gen_server:call(Reg, which_children)),
        false = holt_nif:is_open(holt_meta:name(Reg)),
        ok
    end).

wrong_use_says_what_is_wrong(Config) ->
    Reg = registry(Config),
    [A | _] = nodes_of(Config),
    _ = start_registry(A, #{name => Reg, value_bytes_max => 100, meta => #{key => 1}}),
    Badarg = fun(Function, Arguments) ->
        call(A, fun() -> holt_ct:badarg(fun() -> apply(holt_registry, Function, Arguments) end) end)
    end,
    None = "no registry named nowhere on this node",
    Fun = fun() -> ok end,
    Large = binary:copy(<<"x">>, 100),
    Cases = [
        {1, None, meta, [nowhere, key]},
        {1, None, put_meta, [nowhere, key, 1]},
        {1, None, delete_meta, [nowhere, key]},
        {1, "no registry named \"text\" on this node", meta, ["text", key]},
        {2, "a key cannot hold a fun", meta, [Reg, Fun]},
        {2, "a key cannot hold a fun", put_meta, [Reg, Fun, 1]},
        {2, "a key cannot hold a fun", delete_meta, [Reg, Fun]},
        {3, "the value takes at least 106 bytes, more than the registry's value_bytes_max of 100",
            put_meta, [Reg, key, Large]}
    ],
    _ = [
        ?assertEqual([{At, Text}], Badarg(Name, Arguments))
     || {At, Text, Name, Arguments} <- Cases
    ],
    ?assertEqual({ok, 1}, call(A, holt_registry, meta, [Reg, key])),
    %% What cannot be put at the start is no reason to go without it.
    Start = fun(Meta) ->
        call(A, fun() ->
            _ = process_flag(trap_exit, true),
            Limits = #{value_bytes_max => 100, orphan_ms => 100},
            holt_registry:start_link(Limits#{name => bad_meta, meta => Meta})
        end)
    end,
    ?assertEqual({error, {bad_meta, Fun, fun_in_key}}, Start([{Fun, 1}])),
    ?assertMatch({error, {bad_meta, key, {too_large, 106, 100}}}, Start([{key, Large}])),
    call(A, fun() -> holt_ct:wait_until(fun() -> not holt_nif:is_open(bad_meta) end) end).

%% Whoever has them tells who comes.
who_starts_late_has_them(Config) ->
    Reg = registry(Config),
    [A, B, C] = Nodes = nodes_of(Config),
    _ = start_registry(A, #{name => Reg}),
    ok = call(A, holt_registry, put_meta, [Reg, key, 1]),
    _ = [start_registry(Node, #{name => Reg}) || Node <- [B, C]],
    await_meta(Nodes, Reg, key, {ok, 1}).

%% A node that starts with the option does not undo what was decided since.
given_at_the_start_they_give_way(Config) ->
    Reg = registry(Config),
    [A, B, C] = Nodes = nodes_of(Config),
    Options = #{name => Reg, meta => [{limit, 10}, {mode, fast}]},
    _ = start_registry(A, Options),
    %% Without a wait.
    ?assertEqual({ok, 10}, call(A, holt_registry, meta, [Reg, limit])),
    ok = call(A, holt_registry, put_meta, [Reg, limit, 20]),
    _ = start_registry(B, Options),
    ?assertMatch({ok, _}, call(B, holt_registry, meta, [Reg, limit])),
    _ = start_registry(C, #{name => Reg}),
    await_meta(Nodes, Reg, limit, {ok, 20}),
    await_meta(Nodes, Reg, mode, {ok, fast}),
    ok = call(B, holt_registry, stop, [Reg]),
    _ = start_registry(B, Options),
    await_meta(Nodes, Reg, limit, {ok, 20}).

%% A release with other options, one node after the other.
later_start_has_the_word(Config) ->
    Reg = registry(Config),
    Nodes = nodes_of(Config),
    _ = [start_registry(Node, #{name => Reg, meta => #{limit => 10}}) || Node <- Nodes],
    await_meta(Nodes, Reg, limit, {ok, 10}),
    lists:foreach(
        fun(Node) ->
            ok = call(Node, holt_registry, stop, [Reg]),
            call(Node, fun() -> holt_ct_cluster:tick() end),
            _ = start_registry(Node, #{name => Reg, meta => #{limit => 15}}),
            await_meta(Nodes, Reg, limit, {ok, 15})
        end,
        Nodes
    ).

they_outlive_the_node_that_put_them(Config) ->
    {Reg, [A, B, C] = Nodes} = start_everywhere(Config),
    ok = call(A, holt_registry, put_meta, [Reg, key, 1]),
    await_meta(Nodes, Reg, key, {ok, 1}),
    ok = call(A, holt_registry, stop, [Reg]),
    await_meta([B, C], Reg, key, {ok, 1}),
    ok = call(B, holt_registry, put_meta, [Reg, key, 2]),
    _ = start_registry(A, #{name => Reg}),
    await_meta(Nodes, Reg, key, {ok, 2}).

they_follow_the_list_of_members(Config) ->
    {Reg, [A, B, C] = Nodes} = start_everywhere(Config),
    ok = call(A, holt_registry, put_meta, [Reg, key, 1]),
    await_meta(Nodes, Reg, key, {ok, 1}),
    ok = call(A, holt_cluster, set_members, [Reg, [A, B]]),
    await_members([A, B], Reg, [A, B]),
    await_members([C], Reg, [C]),
    %% Each side goes on with what it has.
    ok = call(A, holt_registry, put_meta, [Reg, key, 2]),
    ok = call(C, holt_registry, put_meta, [Reg, of_c, 3]),
    await_meta([A, B], Reg, key, {ok, 2}),
    ?assertEqual({ok, 1}, call(C, holt_registry, meta, [Reg, key])),
    ?assertEqual(error, call(B, holt_registry, meta, [Reg, of_c])),
    ok = call(B, holt_cluster, set_members, [Reg, Nodes]),
    await_members(Nodes, Reg, Nodes),
    await_meta(Nodes, Reg, of_c, {ok, 3}),
    await_meta(Nodes, Reg, key, {ok, 2}),
    ok = call(B, holt_cluster, leave, [Reg]),
    await_members([A, C], Reg, [A, C]),
    ok = call(B, holt_registry, put_meta, [Reg, key, 4]),
    ok = call(A, holt_registry, put_meta, [Reg, last, 1]),
    await_meta([C], Reg, last, {ok, 1}),
    ?assertEqual({ok, 2}, call(C, holt_registry, meta, [Reg, key])),
    ?assertEqual(error, call(B, holt_registry, meta, [Reg, last])).

registries_of_two_names_are_joined(Config) ->
    Reg = registry(Config),
    [A, B | _] = nodes_of(Config),
    Other = of_another_name,
    try
        _ = start_registry(A, #{name => Reg}),
        _ = start_registry(A, #{name => Other}),
        _ = start_registry(B, #{name => Other}),
        %% A join lists only the members that have met by then.
        ok = call(B, holt_cluster, await_ready, [Other, #{members => 2}]),
        ok = call(B, holt_registry, put_meta, [Other, key, 1]),
        ok = call(A, holt_cluster, join, [Reg, {Other, B}]),
        await_meta([A], Reg, key, {ok, 1}),
        await_meta([A, B], Other, key, {ok, 1}),
        ok = call(A, holt_registry, put_meta, [Reg, key, 2]),
        await_meta([A, B], Other, key, {ok, 2})
    after
        _ = [stop_registry(Node, Other) || Node <- [A, B]]
    end.

root_is_killed_and_adopted(Config) ->
    {Reg, [A | Others] = Nodes} = start_everywhere(Config),
    ok = call(A, holt_registry, put_meta, [Reg, key, 1]),
    await_meta(Nodes, Reg, key, {ok, 1}),
    Actor = fun() -> maps:get(actor, holt_cluster:info(holt_meta:name(Reg))) end,
    Before = call(A, Actor),
    call(A, fun() ->
        ok = holt_ct:kill(whereis(Reg)),
        {ok, 1} = holt_registry:meta(Reg, key),
        ok = holt_registry:put_meta(Reg, key, 2)
    end),
    _ = start_registry(A, #{name => Reg}),
    ?assertEqual(Before, call(A, Actor)),
    await_meta(Others, Reg, key, {ok, 2}),
    %% The map alone: its parent starts it again.
    call(A, fun() ->
        Map = holt_meta:name(Reg),
        Root = whereis(Map),
        ok = holt_ct:kill(Root),
        holt_ct:wait_until(fun() -> is_pid(whereis(Map)) andalso whereis(Map) =/= Root end),
        ok = holt_registry:put_meta(Reg, key, 3)
    end),
    ?assertEqual(Before, call(A, Actor)),
    await_meta(Nodes, Reg, key, {ok, 3}).

root_is_killed_for_good(Config) ->
    Reg = registry(Config),
    [A | _] = nodes_of(Config),
    _ = start_registry(A, #{name => Reg, orphan_ms => 200}),
    ok = call(A, holt_registry, put_meta, [Reg, key, 1]),
    call(A, fun() ->
        ok = holt_ct:kill(whereis(Reg)),
        holt_ct:wait_until(fun() ->
            not (holt_nif:is_open(Reg) orelse holt_nif:is_open(holt_meta:name(Reg)))
        end)
    end),
    %% Ended before its time.
    _ = start_registry(A, #{name => Reg, orphan_ms => 600000, meta => [{key, 1}]}),
    call(A, fun() ->
        ok = holt_ct:kill(whereis(Reg)),
        ok = holt_registry:stop(Reg),
        false = holt_nif:is_open(holt_meta:name(Reg))
    end).

application_is_restarted(Config) ->
    {Reg, [A | _] = Nodes} = start_everywhere(Config),
    ok = call(A, holt_registry, put_meta, [Reg, key, 1]),
    await_meta(Nodes, Reg, key, {ok, 1}),
    call(A, fun() ->
        ok = application:stop(holt),
        {ok, 1} = holt_registry:meta(Reg, key),
        ok = holt_registry:put_meta(Reg, key, 2),
        ok = application:start(holt)
    end),
    await_meta(Nodes, Reg, key, {ok, 2}).

%% A connected node without the registry, or with another one, hears nothing of them.
nobody_else_has_them(Config) ->
    Reg = registry(Config),
    [A, B, C] = nodes_of(Config),
    _ = [start_registry(Node, #{name => Reg}) || Node <- [A, B]],
    _ = start_registry(C, #{name => another_one}),
    ok = call(A, holt_registry, put_meta, [Reg, key, 1]),
    await_meta([B], Reg, key, {ok, 1}),
    ?assertEqual(error, call(C, holt_registry, meta, [another_one, key])),
    ?assertEqual([another_one], maps:get(instances, call(C, holt_cluster, info, []))),
    stop_registry(C, another_one).

%%--------------------------------------------------------------------
%% Internal

await_meta(Nodes, Reg, Key, Answer) ->
    everywhere(Nodes, fun() ->
        holt_ct:wait_until(fun() ->
            Found = holt_registry:meta(Reg, Key),
            Found =:= Answer orelse Found
        end)
    end).

%% Of the registry, and of its data.
await_members(Nodes, Reg, Members) ->
    everywhere(Nodes, fun() ->
        lists:foreach(
            fun(Name) ->
                Expected = lists:sort([{Name, Node} || Node <- Members]),
                holt_ct:wait_until(fun() ->
                    Found = holt_cluster:members(Name),
                    Found =:= Expected orelse Found
                end)
            end,
            [Reg, holt_meta:name(Reg)]
        )
    end).
