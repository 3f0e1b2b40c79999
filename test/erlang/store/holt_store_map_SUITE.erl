%% SPDX-License-Identifier: Apache-2.0
%% @doc What the map keeps when two states of one id meet.
-module(holt_store_map_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/2, call/4]).

-define(E, holt_ct_entity).
-define(MAP, 'holt_ct_entity.state').
-define(SUP, 'holt.holt_ct_entity.entities').
-define(RETRY, #{retry => true, timeout => 30000}).
-define(WAIT_MS, 30000).
-define(MANY, 10000).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [
        early_writes_cannot_hide_the_states_of_a_previous_release,
        first_state_stays_after_a_netsplit
    ] ++
        holt_ct:extended([
            tokens_rank_states,
            load_needs_every_save_and_delete_of_all_nodes_but_one
        ]).

tokens_rank_states(_Config) ->
    Previous = 1000,
    First = holt_store_map_token:first(none, 1, 2000),
    Second = holt_store_map_token:first(none, 1, 3000),
    Recreated = holt_store_map_token:first(First, 1, 4000),
    Next = fun(Token) -> holt_store_map_token:next(Token, 5000) end,
    [
        ?assertEqual({true, false}, {outranks(Kept, Other), outranks(Other, Kept)})
     || {Kept, Other} <- [
            {First, Next(Second)},
            {Next(First), First},
            {First + 1, First},
            {Recreated, Next(First)},
            {Second, Recreated},
            {Previous, First},
            {Next(Previous), First},
            {holt_store_map_token:first(Previous, 0, 5000), Previous},
            {Previous + 3600000000000, holt_store_map_token:first(Previous, 0, 5000)}
        ]
    ].

load_needs_every_save_and_delete_of_all_nodes_but_one(_Config) ->
    First = holt_store_map_token:first(none, 1, 1000),
    Saved = holt_store_map_token:next(First, 2000),
    Again = holt_store_map_token:first(Saved, 1, 3000),
    History = [{none, none}, {First, none}, {Saved, none}, {none, Saved}, {Again, Saved}],
    Numbered = lists:enumerate(History),
    IsBehind = fun holt_store_map_quorum:is_behind/2,
    [
        ?assertEqual({Own, Theirs, N < M}, {Own, Theirs, IsBehind(Own, Theirs)})
     || {N, Own} <- Numbered, {M, Theirs} <- Numbered
    ],
    %% A delete that has ended after its tombstone leaves the state.
    ?assertNot(holt_store_map_quorum:is_behind({Saved, Saved}, {Saved, Saved})),
    Heard = fun holt_store_map_quorum:has_heard_enough/4,
    Enough = fun(Peers, Reachable, Answered) ->
        Heard(Peers, Reachable, {First, none}, maps:from_keys(Answered, {none, none}))
    end,
    ?assertEqual([true, false], [Enough(Peers, Peers, []) || Peers <- [[a], [a, b]]]),
    ?assertEqual([true, false], [Enough(Peers, [a, b], [a]) || Peers <- [[a, b], [a, b, gone]]]),
    ?assert(Enough([a, gone, gone_too], [a], [a])),

    %% Every peer has to answer before a load finds no state.
    ?assertNot(Heard([a, b], [a, b], {none, none}, #{a => {none, none}})),
    ?assertNot(Heard([a, b], [a, b], {First, none}, #{a => {none, Saved}})),
    ?assert(Heard([a, b], [a, b], {none, none}, #{a => {First, none}})).

%% A map may still hold states with the tokens of release 0.3.0.  Their node has no conflicts
%% process here, so only their timestamps protect them.
early_writes_cannot_hide_the_states_of_a_previous_release(_Config) ->
    #{nodes := [Old]} = Cluster = cluster(1),
    ok = call(Old, supervisor, terminate_child, [?SUP, holt_store_map_conflicts]),
    Ids = lists:seq(1, 20),
    call(Old, fun() -> [ok = holt_crdt:put(?MAP, key(Id), previous_entry()) || Id <- Ids] end),
    [New, Other] = [holt_test:add_node(Cluster, #{connect => false}) || _ <- [1, 2]],
    ok = holt_test:partition([Old], [New, Other]),
    true = call(New, net_kernel, connect_node, [Other]),
    ready([New, Other]),
    ok = call(New, logger, set_primary_config, [level, warning]),
    ok = call(New, logger, add_handler, [?MODULE, ?MODULE, #{}]),
    [add(New, Id, new) || Id <- [only_new | Ids], _ <- [1, 2, 3]],
    ok = holt_test:heal(),
    ready([Old, New, Other]),
    wait_until(fun() -> discarded(New) =:= 20 end),
    %% No copy of a discarded state goes on answering.
    [?assertEqual(#{old => 1}, get(Node, Id)) || Node <- [Old, New], Id <- Ids],
    ?assertEqual(0, call(New, holt_store_map_clock, founded, [?MAP])),
    ?assertEqual(#{new => 3}, get(Old, only_new)),
    wait_until(fun() -> call(New, persistent_term, get, [?MODULE, 0]) =:= 10 end).

first_state_stays_after_a_netsplit(_Config) ->
    #{nodes := [A, B, C] = Nodes} = cluster(3),
    %% The conflicts process has to follow the map through a restart.
    Root = call(A, erlang, whereis, [?MAP]),
    true = call(A, erlang, exit, [Root, kill]),
    wait_until(fun() -> not lists:member(call(A, erlang, whereis, [?MAP]), [Root, undefined]) end),
    _ = call(A, supervisor, which_children, [?SUP]),
    ready(Nodes),
    [save(A, Id, shared) || Id <- [diverged, recreated, recreated_and_changed, replaced]],
    ok = holt_test:await_in_sync(?MAP, ?WAIT_MS),
    ok = holt_test:partition([A], [B, C]),
    wait_until(fun() -> [length(members(Node)) || Node <- Nodes] =:= [1, 2, 2] end),

    Many = lists:seq(1, ?MANY),
    [save(A, Id, first) || Id <- [diverged, deleted, busy]],
    Held = save(A, held, first),
    call(A, fun() -> [{ok, _} = store(save, [key(N), 0, row(first), none]) || N <- Many] end),
    {ok, _} = call(A, fun() -> store(save, [key(alarm), 0, row(first), 1 bsl 50]) end),
    %% The map's clock has to tick, so that it shows the second states.
    ok = timer:sleep(300),
    [delete(B, Id) || Id <- [recreated, recreated_and_changed, replaced]],
    [save(B, Id, second) || Id <- [diverged, deleted, recreated, recreated_and_changed]],
    Fenced = save(B, held, second),
    call(B, fun() -> [ok = put_new(key(N), row(second)) || N <- Many] end),
    {ok, _} = call(B, fun() -> store(save, [key(alarm), 0, row(second), 1 bsl 51]) end),
    delete(A, deleted),
    save(A, recreated_and_changed, first),
    Busy = save(B, busy, second),
    Writer = call(B, erlang, spawn, [fun() -> save_until_fenced(key(busy), Busy) end]),

    %% The copy of the first state saves while the second one is still shown.
    Conflicts = holt_store_map_conflicts:process_name(?MAP),
    ok = call(A, sys, suspend, [Conflicts]),
    ok = holt_test:heal(),
    wait_until(fun() -> stored(A, held) =:= #{second => 1} end),
    Saved = call(A, fun() ->
        {_, Saver} = spawn_monitor(fun() ->
            exit(store(save, [key(held), Held, row(again), none]))
        end),
        ok = timer:sleep(50),
        ok = sys:resume(Conflicts),
        receive
            {'DOWN', Saver, process, _, Result} -> Result
        end
    end),
    ?assertMatch({ok, _}, Saved),
    wait_until(fun() -> not call(B, erlang, is_process_alive, [Writer]) end),
    hidden_entry_reaches_its_rival(A, B, C),
    ok = holt_test:shutdown(A),
    Expected = #{
        held => #{again => 1},
        busy => #{first => 1},
        alarm => #{first => 1},
        diverged => #{second => 1},
        deleted => #{second => 1},
        recreated => #{second => 1},
        recreated_and_changed => #{second => 1},
        replaced => none
    },
    ok = holt_test:await_in_sync(?MAP, ?WAIT_MS),
    [?assertEqual(Expected, maps:map(fun(Id, _) -> stored(N, Id) end, Expected)) || N <- [B, C]],
    ?assertEqual([#{first => 1}], call(C, fun() -> lists:usort(lists:map(fun state/1, Many)) end)),
    Late = fun() -> store(save, [key(held), Fenced, row(second), none]) end,
    ?assertEqual({error, fenced}, call(B, Late)),
    Due = fun() -> store(due, [1 bsl 52, {-1, <<>>}, 10]) end,
    wait_until(fun() -> call(C, Due) =:= {ok, [{1 bsl 50, key(alarm)}]} end),
    ?assert(discarded(C) >= ?MANY + 3),

    %% Two sweeps leave nothing of the conflicts and the deletes, if no member lags between them.
    Conflicts = call(C, fun() -> sweep(Conflicts) end),
    ok = holt_test:await_in_sync(?MAP, ?WAIT_MS),
    Conflicts = call(C, fun() -> sweep(Conflicts) end),
    Keys = call(C, fun() -> [Key || {Key, _} <- holt_crdt:to_list(?MAP)] end),
    ?assertEqual([], [Key || Key <- Keys, not is_binary(Key)]).

%% The second state is saved again before the restored one arrives, and nothing is restored twice.
hidden_entry_reaches_its_rival(A, B, C) ->
    Conflicts = holt_store_map_conflicts:process_name(?MAP),
    Replica = holt_replica:process_name(?MAP),
    save(A, hidden, first),
    ok = holt_test:await_in_sync(?MAP, ?WAIT_MS),
    [ok = call(Node, sys, suspend, [Conflicts]) || Node <- [A, C]],
    Second = {call(B, ?MODULE, new_token, []), none, row(second)},
    ok = call(B, supervisor, terminate_child, [?SUP, holt_store_map_conflicts]),
    ok = call(B, holt_store_map_clock, put, [?MAP, key(hidden), Second]),
    {ok, _} = call(B, supervisor, restart_child, [?SUP, holt_store_map_conflicts]),
    wait_until(fun() -> stored(A, hidden) =:= #{second => 1} end),
    ok = call(B, sys, suspend, [Replica]),
    ok = call(B, holt_crdt, put, [?MAP, key(hidden), Second]),
    ok = call(A, sys, resume, [Conflicts]),
    ok = call(A, holt_store_map_conflicts, catch_up, [Conflicts]),
    ok = call(A, sys, suspend, [Conflicts]),
    ok = call(B, sys, resume, [Replica]),
    wait_until(fun() -> stored(B, hidden) =:= #{first => 1} end),
    [ok = call(Node, sys, resume, [Conflicts]) || Node <- [A, C]].

%%--------------------------------------------------------------------

cluster(Count) ->
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(Count, #{
            children => [holt_entity:child_spec(?E, #{settle_ms => 200})],
            env => [{holt, [{default, false}]}]
        }),
    ready(Nodes),
    Cluster.

ready(Nodes) ->
    Options = #{members => length(Nodes), timeout => ?WAIT_MS},
    [ok = call(Node, holt_entity, await_ready, [?E, Options]) || Node <- Nodes].

wait_until(Fun) -> holt_ct:wait_until(Fun, ?WAIT_MS).

outranks(Token, Other) -> holt_store_map_token:outranks(Token, Other).

members(Node) -> call(Node, holt_cluster, members, [?MAP]).

add(Node, Id, Name) -> call(Node, holt_entity, call, [?E, Id, {add, Name}, ?RETRY]).

get(Node, Id) -> call(Node, holt_entity, call, [?E, Id, get, ?RETRY]).

discarded(Node) ->
    Samples = call(Node, holt_metrics, collect, []),
    [Count] = [Value || #{name := states_discarded, value := Value} <- Samples],
    Count.

save(Node, Id, Name) ->
    call(Node, fun() ->
        {ok, Token, _} = store(acquire, [key(Id), none]),
        {ok, Next} = store(save, [key(Id), Token, row(Name), none]),
        Next
    end).

delete(Node, Id) ->
    call(Node, fun() ->
        {ok, Token, _} = store(acquire, [key(Id), none]),
        ok = store(delete, [key(Id), Token])
    end).

stored(Node, Id) -> call(Node, ?MODULE, state, [Id]).

%%--------------------------------------------------------------------
%% On the nodes

store(Function, Arguments) ->
    {ok, #{start := {_, _, [Handle]}}} = supervisor:get_childspec(?SUP, holt_store_map),
    apply(holt_store_map, Function, [Handle | Arguments]).

save_until_fenced(Key, Token) ->
    case store(save, [Key, Token, row(second), none]) of
        {ok, Next} -> save_until_fenced(Key, Next);
        {error, fenced} -> ok
    end.

%% It does not wait for a second member, as a save would.
put_new(Key, Row) -> holt_store_map_clock:put(?MAP, Key, {new_token(), none, Row}).

new_token() ->
    Founded = holt_store_map_clock:founded(?MAP),
    holt_store_map_token:first(none, Founded, os:system_time(nanosecond)).

sweep(Conflicts) ->
    Conflicts ! sweep,
    ok = holt_store_map_conflicts:catch_up(Conflicts),
    Conflicts.

state(Id) ->
    case holt_crdt:get(?MAP, key(Id)) of
        {ok, {_, _, Row}} -> map_get(state, element(2, holt_entity_row:decode(Row)));
        error -> none
    end.

key(Id) -> holt_entity_key:encode(Id).

previous_entry() -> {os:system_time(nanosecond), none, row(old)}.

%% Format 1, which every release reads.
row(Name) ->
    Body = term_to_binary({1, #{Name => 1}, none, #{}, 0}),
    <<"holt", 1, (erlang:crc32(Body)):32, Body/binary>>.

%% Counts the warnings about entities.
log(#{level := warning, meta := #{instance := ?E, id := _}}, _Config) ->
    persistent_term:put(?MODULE, persistent_term:get(?MODULE, 0) + 1);
log(_Event, _Config) ->
    ok.
