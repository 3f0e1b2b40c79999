%% SPDX-License-Identifier: Apache-2.0
%% @doc Maps on one node: every function, every refusal, who is told, every end.
-module(holt_crdt_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, init_per_suite/1, end_per_suite/1, init_per_testcase/2, end_per_testcase/2]).
-export([tell/3]).
-compile([export_all, nowarn_export_all]).

all() ->
    [
        value_is_put_found_and_deleted,
        pid_of_the_map_will_do,
        keys_are_compared_exactly,
        values_of_all_kinds,
        many_entries_are_listed_once,
        eight_processes_put_at_once,
        names_and_entries_do_not_mix,
        wrong_use_says_what_is_wrong,
        options_are_checked,
        subscribers_are_told,
        on_diffs_is_told_all_in_order,
        on_diffs_that_raises_hurts_nobody,
        on_diffs_that_blocks_catches_up,
        maps_on_one_node_become_neighbours,
        crashes_lose_nothing,
        stopped_map_is_gone,
        deltas_are_carried,
        deltas_get_lost_and_come_twice,
        deltas_that_nobody_takes_cost_nothing,
        deltas_are_carried_slowly,
        deltas_that_are_none_are_refused
    ].

init_per_suite(Config) ->
    {ok, _} = application:ensure_all_started(holt),
    Config.

end_per_suite(_Config) ->
    application:stop(holt).

%% Every case has a map of its own, by the name of the case, and starts it.
init_per_testcase(Case, Config) ->
    [{map, Case}, {running, instances()} | Config].

end_per_testcase(_Case, Config) ->
    {ok, _} = application:ensure_all_started(holt),
    Started = instances() -- proplists:get_value(running, Config),
    _ = [holt_instance:stop(Name, normal, infinity) || Name <- Started],
    ok.

instances() ->
    [Name || {Name, _} <- holt_nif:instances()].

%%--------------------------------------------------------------------
%% Entries

value_is_put_found_and_deleted(Config) ->
    Map = start(Config),
    ?assertEqual(error, holt_crdt:get(Map, key)),
    ?assertEqual(none, holt_crdt:get(Map, key, none)),
    ?assertEqual(ok, holt_crdt:put(Map, key, {some, "value"})),
    ?assertEqual({ok, {some, "value"}}, holt_crdt:get(Map, key)),
    ?assertEqual({some, "value"}, holt_crdt:get(Map, key, none)),
    ?assertEqual(ok, holt_crdt:put(Map, key, 2)),
    ?assertEqual({ok, 2}, holt_crdt:get(Map, key)),
    ?assertEqual(1, holt_crdt:count(Map)),
    ?assertEqual([{key, 2}], holt_crdt:to_list(Map)),
    ?assertEqual(ok, holt_crdt:delete(Map, key)),
    ?assertEqual(ok, holt_crdt:delete(Map, key)),
    ?assertEqual(error, holt_crdt:get(Map, key)),
    ?assertEqual([], holt_crdt:to_list(Map)),
    ?assertEqual(0, holt_crdt:count(Map)).

pid_of_the_map_will_do(Config) ->
    Map = start(Config),
    Root = whereis(Map),
    ok = holt_crdt:put(Root, key, 1),
    ?assertEqual({ok, 1}, holt_crdt:get(Map, key)),
    ?assertEqual([{key, 1}], holt_crdt:to_list(Root)),
    NotOne = "no map named ",
    [{1, Words}] = holt_ct:badarg(fun() -> holt_crdt:put(self(), key, 1) end),
    ?assertEqual(NotOne, lists:sublist(Words, length(NotOne))),
    ?assertEqual(ok, holt_crdt:stop(Root)),
    ?assertEqual(undefined, whereis(Map)).

keys_are_compared_exactly(Config) ->
    Map = start(Config),
    Keys = [
        1, 1.0, -1, a, "a", <<"a">>, [a], {a}, #{a => 1}, #{a => 1.0}, [], <<>>, self(), <<1:3>>
    ],
    _ = [holt_crdt:put(Map, Key, {value, Key}) || Key <- Keys],
    ?assertEqual(length(Keys), holt_crdt:count(Map)),
    _ = [?assertEqual({ok, {value, Key}}, holt_crdt:get(Map, Key)) || Key <- Keys],
    _ = [ok = holt_crdt:delete(Map, Key) || Key <- Keys, Key =/= 1],
    ?assertEqual([{1, {value, 1}}], holt_crdt:to_list(Map)).

%% Small and large ones go different ways.
values_of_all_kinds(Config) ->
    Map = start(Config),
    Values = [
        undefined,
        nil,
        encoded,
        [],
        <<>>,
        0.0,
        1 bsl 3000,
        <<5:7>>,
        fun erlang:node/0,
        fun() -> Config end,
        self(),
        make_ref(),
        #{nested => [#{deep => {"down", <<"there">>}}]},
        lists:seq(1, 5000),
        lists:seq(1, 90000),
        binary:copy(<<"x">>, 10000),
        binary:copy(<<"x">>, 1000000)
    ],
    _ = [ok = holt_crdt:put(Map, {value, N}, Value) || {N, Value} <- lists:enumerate(Values)],
    _ = [
        ?assertEqual({ok, Value}, holt_crdt:get(Map, {value, N}))
     || {N, Value} <- lists:enumerate(Values)
    ],
    ?assertEqual(
        [{{value, N}, Value} || {N, Value} <- lists:enumerate(Values)],
        lists:keysort(1, holt_crdt:to_list(Map))
    ).

many_entries_are_listed_once(Config) ->
    Map = start(Config),
    Count = 20000,
    _ = [ok = holt_crdt:put(Map, {key, N}, N) || N <- lists:seq(1, Count)],
    %% Some go and come while somebody reads.
    Busy = spawn_link(fun Loop() ->
        _ = [holt_crdt:put(Map, {busy, N}, N) || N <- lists:seq(1, 100)],
        _ = [holt_crdt:delete(Map, {busy, N}) || N <- lists:seq(1, 100)],
        Loop()
    end),
    Sum = fun({{What, _}, N}, Sums) -> maps:update_with(What, fun(S) -> S + N end, N, Sums) end,
    All = Count * (Count + 1) div 2,
    _ = [?assertMatch(#{key := All}, holt_crdt:fold(Map, Sum, #{})) || _ <- lists:seq(1, 20)],
    true = unlink(Busy),
    holt_ct:kill(Busy),
    _ = [holt_crdt:delete(Map, {busy, N}) || N <- lists:seq(1, 100)],
    ?assertEqual(Count, holt_crdt:count(Map)),
    ?assertEqual([{{key, N}, N} || N <- lists:seq(1, Count)], lists:sort(holt_crdt:to_list(Map))).

%% Each finds what it has put; of what all have put one is left.
eight_processes_put_at_once(Config) ->
    Map = start(Config),
    Puts = fun(By) ->
        _ = [
            begin
                ok = holt_crdt:put(Map, {By, N}, N),
                {ok, N} = holt_crdt:get(Map, {By, N}),
                ok = holt_crdt:put(Map, common, {By, N}),
                {ok, {_, _}} = holt_crdt:get(Map, common)
            end
         || N <- lists:seq(1, 2000)
        ],
        ok
    end,
    Putters = [spawn_monitor(fun() -> ok = Puts(By) end) || By <- lists:seq(1, 8)],
    _ = [
        receive
            {'DOWN', Monitor, process, Pid, Reason} -> ?assertEqual(normal, Reason)
        end
     || {Pid, Monitor} <- Putters
    ],
    ?assertEqual(16001, holt_crdt:count(Map)),
    ?assertMatch({ok, {_, 2000}}, holt_crdt:get(Map, common)).

names_and_entries_do_not_mix(Config) ->
    Map = start(Config),
    Reg = a_registry,
    {ok, _} = holt_registry:start_link(#{name => Reg}),
    AMap = lists:concat([Map, " is a map, not a registry"]),
    Names = [
        fun() -> holt_registry:register(Map, key, 1) end,
        fun() -> holt_registry:register(Map, [{key, 1}]) end,
        fun() -> holt_registry:unregister(Map, key) end,
        fun() -> holt_registry:lookup(Map, key) end,
        fun() -> holt_registry:keys(Map, self()) end,
        fun() -> holt_registry:count(Map) end,
        fun() -> holt_registry:count(Map, node()) end,
        fun() -> holt_registry:to_list(Map) end,
        fun() -> holt_registry:prefix(Map, <<>>) end,
        fun() -> holt_registry:select(Map, [{{'_', '_', '_'}, [], ['$_']}]) end,
        fun() -> holt_registry:await(Map, key, 0) end,
        fun() -> holt_registry:subscribe(Map, all) end,
        fun() -> holt_registry:explain(Map, key) end,
        fun() -> holt_registry:meta(Map, key) end,
        fun() -> holt_registry:put_meta(Map, key, 1) end
    ],
    _ = [?assertEqual([{1, AMap}], holt_ct:badarg(Fun)) || Fun <- Names],
    Entries = [
        fun() -> holt_crdt:put(Reg, key, 1) end,
        fun() -> holt_crdt:get(Reg, key) end,
        fun() -> holt_crdt:get(Reg, key, none) end,
        fun() -> holt_crdt:delete(Reg, key) end,
        fun() -> holt_crdt:count(Reg) end,
        fun() -> holt_crdt:to_list(Reg) end,
        fun() -> holt_crdt:fold(Reg, fun(_, Acc) -> Acc end, []) end,
        fun() -> holt_crdt:subscribe(Reg, {key, a}) end,
        fun() -> holt_crdt:set_neighbours(Reg, []) end,
        fun() -> holt_crdt:stop(Reg) end,
        fun() -> holt_crdt:stop(Reg, shutdown) end,
        fun() -> holt_crdt:stop(Reg, shutdown, 5000) end
    ],
    _ = [?assertEqual([{1, "a_registry is not a map"}], holt_ct:badarg(Fun)) || Fun <- Entries],
    ok = holt_registry:stop(Reg).

%%--------------------------------------------------------------------
%% Wrong use

wrong_use_says_what_is_wrong(Config) ->
    Map = start(Config, #{key_bytes_max => 300, value_bytes_max => 1000}),
    Fun = fun() -> ok end,
    None = "no map named nowhere on this node",
    NoKey = "a key cannot hold a fun",
    Large = binary:copy(<<"x">>, 1000),
    Deep = lists:foldl(fun(_, Key) -> {Key} end, key, lists:seq(1, 90)),
    Cases = [
        {1, None, fun() -> holt_crdt:put(nowhere, key, 1) end},
        {1, None, fun() -> holt_crdt:get(nowhere, key) end},
        {1, None, fun() -> holt_crdt:delete(nowhere, key) end},
        {1, None, fun() -> holt_crdt:to_list(nowhere) end},
        {1, None, fun() -> holt_crdt:count(nowhere) end},
        {1, None, fun() -> holt_crdt:stop(nowhere) end},
        {1, None, fun() -> holt_crdt:set_neighbours(nowhere, [Map]) end},
        {1, None, fun() -> holt_crdt:subscribe(nowhere, all) end},
        {1, "no map named \"text\" on this node", fun() -> holt_crdt:count("text") end},
        {2, NoKey, fun() -> holt_crdt:put(Map, Fun, 1) end},
        {2, NoKey, fun() -> holt_crdt:get(Map, {1, [Fun]}) end},
        {2, NoKey, fun() -> holt_crdt:get(Map, Fun, 1) end},
        {2, NoKey, fun() -> holt_crdt:delete(Map, #{Fun => 1}) end},
        {2, NoKey, fun() -> holt_crdt:subscribe(Map, {key, Fun}) end},
        {2, "the key is nested more than 64 levels deep", fun() -> holt_crdt:put(Map, Deep, 1) end},
        {2, "the encoded key exceeds the map's key_bytes_max; shorten it or raise the limit",
            fun() -> holt_crdt:put(Map, Large, 1) end},
        {3, "the value takes at least 1006 bytes, more than the map's value_bytes_max of 1000",
            fun() -> holt_crdt:put(Map, key, Large) end},
        {2, "not a fun of two arguments", fun() -> holt_crdt:fold(Map, Fun, 1) end},
        {2, "not a filter: all, {key, Key} or {prefix, Binary}", fun() ->
            holt_crdt:subscribe(Map, {prefix, a})
        end},
        {3, "there is no option what", fun() -> holt_crdt:subscribe(Map, all, #{what => 1}) end}
    ],
    _ = [
        ?assertEqual({N, [{At, Text}]}, {N, holt_ct:badarg(Wrong)})
     || {N, {At, Text, Wrong}} <- lists:enumerate(Cases)
    ],
    NoList = "not a list of nodes, local map names, {Name, Node} or pids of maps",
    Set = fun(Neighbours) -> fun() -> holt_crdt:set_neighbours(Map, Neighbours) end end,
    _ = [
        ?assertEqual([{2, NoList}], holt_ct:badarg(Set(Wrong)))
     || Wrong <- [1, a, [1], [{a, b, c}], [a | b], [{a, b}]]
    ],
    %% Nothing has come of all that.
    ?assertEqual([], holt_crdt:to_list(Map)),
    ?assertEqual([{Map, node()}], holt_cluster:members(Map)).

options_are_checked(Config) ->
    Map = proplists:get_value(map, Config),
    Start = fun(Options) ->
        [{1, Text}] = holt_ct:badarg(fun() -> holt_crdt:start_link(Options) end),
        Text
    end,
    ?assertEqual("the option name is missing", Start(#{})),
    NoOption = fun(Option) -> "there is no option " ++ atom_to_list(Option) end,
    _ = [
        ?assertEqual(NoOption(Option), Start(#{name => Map, Option => 1}))
     || Option <- [keys, conflict, owner_only, quorum, listeners, meta, storage_module, meta_of]
    ],
    OfRegistry = fun() -> holt_registry:start_link(#{name => Map, on_diffs => 1}) end,
    ?assertEqual([{1, NoOption(on_diffs)}], holt_ct:badarg(OfRegistry)),
    NotOnDiffs =
        "the option on_diffs must be a fun of one argument or {Module, Function, Arguments} of an "
        "exported function, which takes the changes as its last argument, not ",
    ?assertEqual(NotOnDiffs ++ "1", Start(#{name => Map, on_diffs => 1})),
    NoFunction = {lists, reverse, [1, 2]},
    ?assertEqual(
        NotOnDiffs ++ "{lists,reverse,[1,2]}", Start(#{name => Map, on_diffs => NoFunction})
    ),
    %% What delta_crdt has, and a list.
    OfDeltaCrdt = [{sync_interval, 20}, {max_sync_size, infinite}],
    {ok, Root} = holt_crdt:start_link([{name, Map} | OfDeltaCrdt]),
    ?assertEqual({error, {already_started, Root}}, holt_crdt:start_link(#{name => Map})),
    ?assertMatch(
        #{id := Map, start := {holt_crdt, start_link, [_]}, type := supervisor},
        holt_crdt:child_spec([{name, Map}])
    ).

%%--------------------------------------------------------------------
%% Watching

subscribers_are_told(Config) ->
    Map = start(Config),
    ok = holt_crdt:put(Map, <<"a.1">>, 1),
    ok = holt_crdt:put(Map, b, 1),
    All = holt_crdt:subscribe(Map, all, #{initial => false}),
    Key = holt_crdt:subscribe(Map, {key, b}),
    Prefix = holt_crdt:subscribe(Map, {prefix, <<"a.">>}),
    ok = holt_crdt:put(Map, b, 2),
    ok = holt_crdt:delete(Map, <<"a.1">>),
    ok = holt_crdt:delete(Map, nothing),
    ok = holt_crdt:put(Map, <<"a.2">>, undefined),
    PutB = #{type => put, key => b, value => 2, previous => 1},
    DeletedA = #{type => deleted, key => <<"a.1">>, previous => 1},
    PutA = #{type => put, key => <<"a.2">>, value => undefined},
    ?assertEqual([PutB, DeletedA, PutA], events(All, 3)),
    ?assertEqual([#{type => put, key => b, value => 1, initial => true}, PutB], events(Key, 2)),
    ?assertEqual(
        [#{type => put, key => <<"a.1">>, value => 1, initial => true}, DeletedA, PutA],
        events(Prefix, 3)
    ),
    _ = [ok = holt_crdt:unsubscribe(Map, Ref) || Ref <- [All, Key, Prefix]],
    ok = holt_crdt:put(Map, b, 3),
    holt_ct:wait_until(fun() -> ets:tab2list(holt_subscriptions) =:= [] end),
    ?assertEqual({messages, []}, process_info(self(), messages)).

on_diffs_is_told_all_in_order(Config) ->
    Map = start(Config, #{on_diffs => {?MODULE, tell, [self(), diffs]}}),
    ok = holt_crdt:put(Map, a, 1),
    %% Until the callback has the existing entries, a change only becomes part of those.
    ?assertEqual([{put, a, 1}], diffs(1)),
    ok = holt_crdt:put(Map, a, 2),
    ok = holt_crdt:delete(Map, a),
    ok = holt_crdt:put(Map, b, 1),
    %% Nothing has changed by that.
    ok = holt_crdt:put(Map, b, 1),
    ok = holt_crdt:put(Map, c, 1),
    ?assertEqual([{put, a, 2}, {delete, a}, {put, b, 1}, {put, c, 1}], diffs(4)),
    %% Who comes later is told what there is.
    Root = whereis(Map),
    holt_ct:kill(Root),
    _ = start(Config, #{on_diffs => {?MODULE, tell, [self(), diffs]}}),
    ?assertEqual([{put, b, 1}, {put, c, 1}], lists:sort(diffs(2))),
    ok = holt_crdt:delete(Map, c),
    ?assertEqual([{delete, c}], diffs(1)).

on_diffs_that_raises_hurts_nobody(Config) ->
    Self = self(),
    Map = start(Config, #{
        on_diffs => fun(Diffs) ->
            Self ! {diffs, Diffs},
            error(on_purpose)
        end
    }),
    Children = gen_server:call(Map, which_children),
    _ = [
        begin
            ok = holt_crdt:put(Map, N, N),
            ?assertEqual([{put, N, N}], diffs(1))
        end
     || N <- lists:seq(1, 100)
    ],
    ?assertEqual(Children, gen_server:call(Map, which_children)).

%% It is told less, but in the end what is there; and neither the map nor its end wait for it.
on_diffs_that_blocks_catches_up(Config) ->
    Self = self(),
    Map = start(Config, #{
        on_diffs => fun(Diffs) ->
            Self ! {diffs, self(), Diffs},
            receive
                go_on -> ok
            end
        end,
        subscriber_messages_max => 5
    }),
    Keys = lists:seq(1, 20000),
    ok = holt_crdt:put(Map, gone, 1),
    Blocked =
        receive
            {diffs, Pid, [{put, gone, 1}]} -> Pid
        end,
    _ = [ok = holt_crdt:put(Map, Key rem 2000, Key) || Key <- Keys],
    ok = holt_crdt:delete(Map, gone),
    {message_queue_len, Length} = process_info(Blocked, message_queue_len),
    ?assert(Length < 30),
    Expected = maps:from_list(holt_crdt:to_list(Map)),
    ?assertEqual(Expected, replay(Blocked, Expected, #{gone => 1})),
    ok = holt_crdt:put(Map, last, 1),
    receive
        {diffs, Blocked, [{put, last, 1}]} -> ok
    end,
    %% The callback blocks again. A stop that waited for it would have to kill it in the end.
    Monitor = monitor(process, Blocked),
    ok = holt_crdt:stop(Map),
    receive
        {'DOWN', Monitor, process, Blocked, Reason} -> ?assertEqual(shutdown, Reason)
    end.

replay(Blocked, Expected, Expected) ->
    Blocked ! go_on,
    Expected;
replay(Blocked, Expected, Copy) ->
    Blocked ! go_on,
    receive
        {diffs, Blocked, Diffs} ->
            ?assertNotEqual([], Diffs),
            replay(Blocked, Expected, lists:foldl(fun apply_diff/2, Copy, Diffs))
    after 10000 -> error({not_told, map_size(Copy), map_size(Expected)})
    end.

apply_diff({put, Key, Value}, Copy) -> Copy#{Key => Value};
apply_diff({delete, Key}, Copy) -> maps:remove(Key, Copy).

%%--------------------------------------------------------------------
%% Instances on one node

maps_on_one_node_become_neighbours(Config) ->
    Map = start(Config),
    Others = [neighbour_1, neighbour_2],
    [One, Two] = [
        begin
            {ok, Root} = holt_crdt:start_link(#{name => Name}),
            Root
        end
     || Name <- Others
    ],
    _ = [ok = holt_crdt:put(M, M, 1) || M <- [Map | Others]],
    %% By name and by pid; oneself is no mistake.
    ?assertEqual(ok, holt_crdt:set_neighbours(Map, [Map, neighbour_1, Two])),
    All = lists:sort([{M, 1} || M <- [Map | Others]]),
    _ = [await_list(M, All) || M <- [Map | Others]],
    ok = holt_crdt:delete(neighbour_1, neighbour_2),
    ok = holt_crdt:put(neighbour_2, Map, 2),
    Left = lists:sort([{Map, 2}, {neighbour_1, 1}]),
    _ = [await_list(M, Left) || M <- [Map | Others]],
    %% Both sides go on with what they have.
    ?assertEqual(ok, holt_crdt:set_neighbours(Map, [])),
    ok = holt_crdt:put(Map, mine, 1),
    ok = holt_crdt:put(One, theirs, 1),
    _ = [await_list(M, lists:sort([{theirs, 1} | Left])) || M <- Others],
    await_list(Map, lists:sort([{mine, 1} | Left])),
    _ = [holt_crdt:stop(M) || M <- Others].

crashes_lose_nothing(Config) ->
    Map = start(Config),
    Kill = fun(Name) ->
        Pid = whereis(Name),
        holt_ct:kill(Pid),
        holt_ct:wait_until(fun() -> Name =:= Map orelse is_pid(whereis(Name)) end)
    end,
    ok = holt_crdt:put(Map, a, 1),
    ok = Kill(holt_replica:process_name(Map)),
    ok = holt_crdt:put(Map, b, 2),
    ok = Kill(holt_events:process_name(Map)),
    ok = Kill(Map),
    %% An orphan can be read and written.
    ok = holt_crdt:put(Map, c, 3),
    Entries = [{a, 1}, {b, 2}, {c, 3}],
    ?assertEqual(Entries, lists:sort(holt_crdt:to_list(Map))),
    _ = start(Config),
    ?assertEqual(Entries, lists:sort(holt_crdt:to_list(Map))),
    ok = application:stop(holt),
    ok = holt_crdt:delete(Map, a),
    ok = application:start(holt),
    ?assertEqual([{b, 2}, {c, 3}], lists:sort(holt_crdt:to_list(Map))).

stopped_map_is_gone(Config) ->
    Map = start(Config),
    ok = holt_crdt:put(Map, a, 1),
    ok = holt_crdt:stop(Map, shutdown, 5000),
    ?assertMatch([{1, "no map named " ++ _}], holt_ct:badarg(fun() -> holt_crdt:get(Map, a) end)),
    _ = start(Config),
    ?assertEqual([], holt_crdt:to_list(Map)).

%%--------------------------------------------------------------------
%% Without distribution: neither has heard of the other but by what the test carries

deltas_are_carried(Config) ->
    {Map, Other} = start_two(Config),
    ok = holt_crdt:put(Map, a, 1),
    ok = holt_crdt:put(Other, b, 2),
    carry(Map, Other, fun(Deltas) -> Deltas end),
    ?assertEqual([{a, 1}, {b, 2}], lists:sort(holt_crdt:to_list(Map))),
    %% It is a member like others, and each has the other's entries as its own.
    ?assertEqual(lists:sort([{Map, node()}, {Other, node()}]), holt_cluster:members(Map)),
    ok = holt_crdt:delete(Map, b),
    ok = holt_crdt:put(Other, a, 3),
    carry(Map, Other, fun(Deltas) -> Deltas end),
    ?assertEqual([{a, 3}], holt_crdt:to_list(Map)),
    %% A new life of the replica process: whoever takes begins anew.
    holt_observer:kill_registered(holt_replica:process_name(Map)),
    ok = holt_crdt:put(Map, c, 1),
    carry(Map, Other, fun(Deltas) -> Deltas end),
    ?assertEqual([{a, 3}, {c, 1}], lists:sort(holt_crdt:to_list(Other))).

%% A third is lost, a third comes twice, and nothing in its order.
deltas_get_lost_and_come_twice(Config) ->
    {Map, Other} = start_two(Config),
    _ = [ok = holt_crdt:put(Map, N, {map, N}) || N <- lists:seq(1, 10000)],
    _ = [ok = holt_crdt:put(Other, N, {other, N}) || N <- lists:seq(5001, 12000)],
    _ = rand:seed(exsss, {1, 2, 3}),
    carry(Map, Other, fun(Deltas) ->
        Kept = [Delta || Delta <- Deltas ++ Deltas, rand:uniform(3) > 1],
        [Delta || {_, Delta} <- lists:sort([{rand:uniform(), Delta} || Delta <- Kept])]
    end),
    ?assertEqual(12000, length(holt_crdt:to_list(Map))),
    ?assertEqual(12000, holt_crdt:count(Map)).

deltas_that_nobody_takes_cost_nothing(Config) ->
    {Map, Other} = start_two(Config),
    {ok, _} = holt_crdt:take_delta(Map, {Other, node()}),
    _ = [ok = holt_crdt:put(Map, N, N) || N <- lists:seq(1, 50000)],
    Replica = whereis(holt_replica:process_name(Map)),
    true = erlang:garbage_collect(Replica),
    {memory, Bytes} = process_info(Replica, memory),
    ?assert(Bytes < 1000000),
    carry(Map, Other, fun(Deltas) -> Deltas end),
    ?assertEqual(50000, holt_crdt:count(Other)).

%% Each trip takes longer than any timeout of the two maps.
deltas_are_carried_slowly(_Config) ->
    Options = #{members => [], vector_interval_ms => 10, probe_ms => 10},
    [{ok, _} = holt_crdt:start_link(Options#{name => Name}) || Name <- [slow_a, slow_b]],
    _ = [ok = holt_crdt:put(slow_a, N, N) || N <- lists:seq(1, 10000)],
    carry(slow_a, slow_b, fun(Deltas) ->
        timer:sleep(150),
        Deltas
    end),
    ?assertEqual(10000, holt_crdt:count(slow_b)),
    [ok = holt_crdt:stop(Name) || Name <- [slow_a, slow_b]].

deltas_that_are_none_are_refused(Config) ->
    {Map, Other} = start_two(Config),
    Replica = whereis(holt_replica:process_name(Map)),
    ok = holt_crdt:put(Other, a, 1),
    {ok, Hello} = holt_crdt:take_delta(Other, {Map, node()}),
    {ok, NotForUs} = holt_crdt:take_delta(Other, {somebody, 'else@nowhere'}),
    ?assertEqual({error, malformed}, holt_crdt:merge(Map, <<>>)),
    ?assertEqual({error, malformed}, holt_crdt:merge(Map, <<"holt">>)),
    ?assertEqual({error, not_for_us}, holt_crdt:merge(Map, NotForUs)),
    Bits = bit_size(Hello),
    _ = [
        begin
            <<Before:At/bitstring, Bit:1, After/bitstring>> = Hello,
            _ = holt_crdt:merge(Map, <<Before/bitstring, (1 - Bit):1, After/bitstring>>),
            _ = holt_crdt:merge(Map, binary:part(Hello, 0, At div 8))
        end
     || At <- lists:seq(0, Bits - 1)
    ],
    ?assertEqual(Replica, whereis(holt_replica:process_name(Map))),
    Wrong = [
        {"not the {Name, Node} of another map", fun() -> holt_crdt:take_delta(Map, Other) end},
        {"not the {Name, Node} of another map", fun() ->
            holt_crdt:take_delta(Map, {Map, node()})
        end},
        {"not a binary", fun() -> holt_crdt:merge(Map, {ok, Hello}) end}
    ],
    _ = [?assertEqual([{2, Text}], holt_ct:badarg(Fun)) || {Text, Fun} <- Wrong],
    carry(Map, Other, fun(Deltas) -> Deltas end),
    ?assertEqual([{a, 1}], holt_crdt:to_list(Map)).

start_two(Config) ->
    Map = start(Config, #{vector_interval_ms => 20}),
    {ok, _} = holt_crdt:start_link(#{name => carried_to, vector_interval_ms => 20}),
    {Map, carried_to}.

%% Back and forth, until both have the same and nothing else is to be said.
carry(Map, Other, Way) ->
    holt_ct:wait_until(fun() ->
        lists:foreach(
            fun({From, To}) ->
                _ = [holt_crdt:merge(To, Delta) || Delta <- Way(take_all(From, To))]
            end,
            [{Map, Other}, {Other, Map}]
        ),
        holt_cluster:in_sync(Map) andalso holt_cluster:in_sync(Other) andalso
            lists:sort(holt_crdt:to_list(Map)) =:= lists:sort(holt_crdt:to_list(Other))
    end, 60000).

take_all(From, To) ->
    case holt_crdt:take_delta(From, {To, node()}) of
        {ok, Delta} -> [Delta | take_all(From, To)];
        none -> []
    end.

%%--------------------------------------------------------------------
%% Internal

%% @private
tell(To, Tag, Diffs) ->
    To ! {Tag, Diffs}.

start(Config) ->
    start(Config, #{}).

%% Linked to nobody, so that it can be killed.
start(Config, Options) ->
    Map = proplists:get_value(map, Config),
    {ok, Root} = holt_crdt:start_link(Options#{name => Map}),
    true = unlink(Root),
    Map.

await_list(Map, List) ->
    holt_ct:wait_until(fun() ->
        Found = lists:sort(holt_crdt:to_list(Map)),
        Found =:= List orelse Found
    end).

%% So many events of this subscription.
events(_Ref, Count) when Count =< 0 ->
    [];
events(Ref, Count) ->
    receive
        {holt, Ref, _Token, Events} -> Events ++ events(Ref, Count - length(Events))
    after 5000 -> error({missing, Count})
    end.

diffs(Count) when Count =< 0 ->
    [];
diffs(Count) ->
    receive
        {diffs, Diffs} -> Diffs ++ diffs(Count - length(Diffs))
    after 5000 -> error({missing, Count})
    end.
