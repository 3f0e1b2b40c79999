%% SPDX-License-Identifier: Apache-2.0
%% @doc How a singleton with a lease ends: the pace of its restarts, and the processes below it.
%%
%% This module is also the store, which keeps the lease in a table of the first node, and the child.
-module(holt_singleton_lease_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1]).
-import(holt_test, [call/2, call/4]).

-define(HOUR_MS, 3600000).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [failing_nodes_back_off, the_tree_is_dead_at_the_release, failed_renewal_is_repeated] ++
        holt_ct:extended([attempts_take_turns, stop_examines_no_entity]).

failing_nodes_back_off(_Config) ->
    [A, B] = Nodes = cluster(2),
    ok = holt_ct_log:record(A),
    Child = #{id => job, start => {?MODULE, start_flaky, [A]}},
    Start = fun(Node) -> call(Node, fun() -> start(Child, #{poll_ms => ?HOUR_MS}, A) end) end,
    Times = fun(Node) -> [Ms || {_, Ms} <- call(A, ets, lookup, [seen, {start, Node}])] end,
    [_, OnB] = lists:map(Start, Nodes),
    wait_until(fun() -> length(Times(A)) >= 4 andalso length(Times(B)) >= 4 end),
    lists:foreach(
        fun(Node) ->
            [_, Second, Third, Fourth | _] = Times(Node),
            ?assertMatch({X, Y} when X >= 1000 andalso Y >= 2000, {Third - Second, Fourth - Third})
        end,
        Nodes
    ),
    ?assertMatch([_], holt_ct_log:lines(A, "crashed or failed to start")),
    ?assertMatch([_], holt_ct_log:lines(A, "keeps failing on this node, 2 times")),

    %% B recovers and then leaves.  A has just failed again, and its timer cannot fire.
    Lease = call(A, erlang, whereis, [lease_name(A)]),
    wait_until(fun() -> call(A, ets, lookup, [store, lease]) =:= [] end),
    ok = call(A, fun() -> cancel_tick(Lease) end),
    ok = call(B, persistent_term, put, [is_healthy, true]),
    ok = call(B, gen_server, cast, [lease_name(B), leaving]),
    ?assertMatch({ok, Pid} when node(Pid) =:= B, call(B, holt_singleton, await, [job, 10000])),
    ok = call(A, persistent_term, put, [is_healthy, true]),
    ok = call(B, gen_server, stop, [OnB]),
    wait_until(fun() -> call(A, holt_singleton, token, [job]) =/= error end).

the_tree_is_dead_at_the_release(_Config) ->
    [Node] = cluster(1),
    ok = call(Node, fun() ->
        {ok, Sup} = holt_supervisor:start_link(#{name => others, settle_ms => 1}),
        true = unlink(Sup),
        ok
    end),
    Ends = [lease_runs_out, fenced, stuck_in_start, stuck_in_stop, top_killed, top_crashes, stop],
    [?assertEqual({End, [], []}, call(Node, ?MODULE, play, [End])) || End <- Ends],
    ?assertEqual({slow, [], []}, call(Node, ?MODULE, play, [slow])),
    ?assertMatch([_ | _], call(Node, ets, lookup, [seen, terminated])),
    ?assertEqual([], call(Node, ?MODULE, exit_normally, [])).

failed_renewal_is_repeated(_Config) ->
    [Node] = cluster(1),
    ok = call(Node, ?MODULE, fail_one_renewal, []).

fail_one_renewal() ->
    ok = refuse(once),
    _ = start(#{id => job, start => {gen_event, start_link, []}}, #{lease_ms => 9000}, node()),
    {ok, Pid} = holt_singleton:await(job, 10000),
    holt_ct:wait_until(fun() -> seen(renewed) =/= [] end, 30000),
    ?assertEqual({[], []}, {ets:lookup(store, refusal), seen(alive_at_release)}),
    ?assertEqual(Pid, holt_singleton:whereis(job)).

stop_examines_no_entity(_Config) ->
    [Node] = cluster(1),
    ok = call(Node, ?MODULE, stop_beside_entities, []).

stop_beside_entities() ->
    {ok, _} = holt_entity:start_link(holt_ct_entity, #{}),
    Stop = fun() ->
        Singleton = start(#{id => job, start => {gen_event, start_link, []}}, #{}, node()),
        {ok, _} = holt_singleton:await(job, 10000),
        gen_server:stop(Singleton)
    end,
    Alone = holt_ct_types:count_calls({holt_singleton_tree, is_orphan, 2}, Stop),
    [#{} = holt_entity:call(holt_ct_entity, Id, get, 30000) || Id <- lists:seq(1, 500)],
    Beside = holt_ct_types:count_calls({holt_singleton_tree, is_orphan, 2}, Stop),
    ?assertMatch({X, Y} when X > 0 andalso Y < X + 100, {Alone, Beside}).

attempts_take_turns(_Config) ->
    [Node] = cluster(1),
    ok = call(Node, ?MODULE, take_turns, []).

take_turns() ->
    true = register(attempts, self()),
    Start = fun(Id, Ms) ->
        Child = #{id => Id, start => {gen_event, start_link, []}},
        start(Child, #{lease_ms => Ms, poll_ms => ?HOUR_MS}, by_hand)
    end,
    Holder = Start(holder, 1000),
    ok = grant(attempt(holder)),
    {ok, _} = holt_singleton:await(holder, 10000),
    _ = Start(hanging, ?HOUR_MS),
    Hanging = attempt(hanging),
    [Queue] = [
        Pid
     || {_, Pid, _, _} <- supervisor:which_children(holt_writer_sup),
        {holt_singleton_queue, init, _} <- [proc_lib:initial_call(Pid)]
    ],
    Enqueue = fun({Id, Place}) ->
        Singleton = Start(Id, 1000),
        wait_until(fun() -> length(sys:get_state(Queue)) =:= Place end),
        Singleton
    end,
    [Stopped, _, _] = lists:map(Enqueue, [{stopped, 2}, {second, 3}, {third, 4}]),
    ok = gen_server:stop(Stopped),

    %% Six renewals take longer than the whole lease of the singletons that wait.
    Renewals = length(seen(renewed)),
    wait_until(fun() -> length(seen(renewed)) > Renewals + 6 end),
    ok = gen_server:stop(Holder),
    ?assertEqual([holt_entity_key:encode(holder)], seen(released)),
    ?assertEqual({messages, []}, process_info(self(), messages)),

    ok = grant(Hanging),
    [ok = grant(attempt(Id)) || Id <- [second, third]],
    [{ok, _} = holt_singleton:await(Id, 10000) || Id <- [hanging, second, third]],
    ok.

attempt(Id) ->
    receive
        {attempt, Key, Pid} ->
            ?assertEqual(holt_entity_key:encode(Id), Key),
            Pid
    after 10000 -> error({no_attempt, Id})
    end.

grant(Attempt) ->
    Attempt ! granted,
    ok.

%% The reason `normal' does not end a linked process.
exit_normally() ->
    true = ets:delete_all_objects(seen),
    _ = start(#{id => job, start => {?MODULE, start_with_link, []}}, #{}, node()),
    {ok, Top} = holt_singleton:await(job, 10000),
    %% The guard has looked at the tree once the lease process knows the child.
    Lease = map_get(lease, holt_singleton_sup:find(job)),
    wait_until(fun() -> supervisor:which_children(Lease) =/= [] end),
    ok = gen_server:stop(Top),
    wait_until(fun() -> seen(alive_at_release) =/= [] end),
    hd(seen(alive_at_release)).

%% Returns the processes of the tree that were alive at the release, and the others that are dead.
play(End) ->
    true = ets:delete_all_objects(seen),
    true = ets:delete_all_objects(store),
    true = ets:insert(store, {terminate_ms, terminate_ms(End)}),
    Child = #{
        id => job,
        start => {supervisor, start_link, [?MODULE, {top, End}]},
        type => supervisor,
        shutdown => shutdown(End)
    },
    Singleton = start(Child, #{lease_ms => lease_ms(End), poll_ms => ?HOUR_MS}, node()),
    wait_until(fun() -> seen(ready) =/= [] end),
    ok = cause(End, Singleton),
    wait_until(fun() -> seen(alive_at_release) =/= [] end),
    _ = catch gen_server:stop(Singleton),
    Dead = [Pid || Pid <- seen(other), not is_process_alive(Pid)],
    {End, hd(seen(alive_at_release)), Dead}.

terminate_ms(slow) -> 100;
terminate_ms(_End) -> infinity.

shutdown(End) when End =:= top_killed; End =:= top_crashes; End =:= stop -> 100;
shutdown(_End) -> infinity.

lease_ms(End) when End =:= top_killed; End =:= top_crashes; End =:= stop; End =:= slow -> ?HOUR_MS;
lease_ms(_End) -> 1000.

cause(stuck_in_start, _Singleton) ->
    refuse(fenced);
cause(End, Singleton) ->
    {ok, Top} = holt_singleton:await(job, 10000),
    cause(End, Top, Singleton).

cause(lease_runs_out, _Top, _Singleton) ->
    refuse(down);
cause(fenced, _Top, _Singleton) ->
    refuse(fenced);
cause(stuck_in_stop, Top, _Singleton) ->
    _ = spawn(supervisor, terminate_child, [Top, nested]),
    wait_until(fun() -> seen(terminating) =/= [] end),
    refuse(fenced);
cause(top_crashes, Top, _Singleton) ->
    %% The worker's parent is gone before the top is, so no link leads to the worker.
    [{nested, Nested, _, _}] = supervisor:which_children(Top),
    true = exit(Nested, kill),
    ok;
cause(End, Top, _Singleton) when End =:= top_killed; End =:= slow ->
    true = exit(Top, kill),
    ok;
cause(stop, _Top, Singleton) ->
    gen_server:stop(Singleton).

refuse(Why) ->
    true = ets:insert(store, {refusal, Why}),
    ok.

%%--------------------------------------------------------------------

cluster(Count) ->
    Options = #{env => [{holt, [{default, false}]}], args => ["-kernel", "logger_level", "none"]},
    #{nodes := [First | _] = Nodes} = holt_test:start_cluster(Count, Options),
    call(First, fun() ->
        Heir = {heir, spawn(timer, sleep, [infinity]), []},
        store = ets:new(store, [named_table, public, Heir]),
        seen = ets:new(seen, [named_table, public, duplicate_bag, Heir])
    end),
    Nodes.

start(Child, Options, StoreNode) ->
    Store = {?MODULE, #{node => StoreNode}},
    {ok, Pid} = holt_singleton:start_link(Options#{child => Child, store => Store, settle_ms => 1}),
    true = unlink(Pid),
    Pid.

lease_name(Node) ->
    map_get(lease, call(Node, holt_singleton_sup, find, [job])).

cancel_tick(Lease) ->
    [#{tick := Timer}] = [Map || #{tick := _} = Map <- tuple_to_list(sys:get_state(Lease))],
    erlang:cancel_timer(Timer, [{info, false}]).

see(Key, Value) ->
    true = ets:insert(seen, {Key, Value}),
    ok.

seen(Key) ->
    [Value || {_, Value} <- ets:lookup(seen, Key)].

%%--------------------------------------------------------------------
%% The store

init(#{node := Node}, _Context) ->
    {ok, Node}.

acquire(by_hand, Key, _Ms) ->
    attempts ! {attempt, Key, self()},
    receive
        granted -> {ok, 1, none}
    end;
acquire(Node, _Key, _Ms) ->
    case erpc:call(Node, ets, insert_new, [store, {lease, held}]) of
        true -> {ok, 1, none};
        false -> {error, held}
    end.

renew(by_hand, Key, _Token, 0) ->
    see(released, Key);
renew(by_hand, Key, _Token, _Ms) ->
    see(renewed, Key);
renew(Node, _Key, _Token, Ms) ->
    erpc:call(Node, ?MODULE, renew, [Ms]).

renew(0) ->
    ok = see(alive_at_release, lists:filter(fun is_process_alive/1, seen(tree))),
    true = ets:delete(store, lease),
    ok;
renew(_Ms) ->
    case ets:lookup(store, refusal) of
        [{refusal, once}] ->
            true = ets:delete(store, refusal),
            {error, down};
        [{refusal, Why}] ->
            {error, Why};
        [] ->
            see(renewed, true)
    end.

%%--------------------------------------------------------------------
%% The children

start_flaky(StoreNode) ->
    Start = {{start, node()}, erlang:monotonic_time(millisecond)},
    true = erpc:call(StoreNode, ets, insert, [seen, Start]),
    case persistent_term:get(is_healthy, false) of
        true -> gen_event:start_link();
        false -> {error, econnrefused}
    end.

start_with_link() ->
    gen_server:start_link(?MODULE, with_link, []).

init({top, End}) ->
    ok = see(tree, self()),
    Start = {supervisor, start_link, [?MODULE, {nested, End}]},
    {ok, {#{intensity => 0}, [#{id => nested, start => Start, type => supervisor}]}};
init({nested, End}) ->
    ok = see(tree, self()),
    Start = {gen_server, start_link, [?MODULE, {worker, End}, []]},
    {ok, {#{}, [#{id => worker, start => Start, shutdown => infinity}]}};
init({worker, End}) ->
    _ = process_flag(trap_exit, true),
    ok = see(tree, self()),
    {ok, _} = gen_server:start_link(?MODULE, helper, []),
    ok = start_others(End),
    ok = see(ready, true),
    case End of
        stuck_in_start -> timer:sleep(infinity);
        _ -> {ok, tree}
    end;
init(with_link) ->
    ok = see(tree, spawn_link(timer, sleep, [infinity])),
    {ok, other};
init(helper) ->
    _ = process_flag(trap_exit, true),
    ok = see(tree, self()),
    {ok, tree};
init(other) ->
    _ = process_flag(trap_exit, true),
    ok = see(other, self()),
    {ok, other}.

%% A server that is only linked, one that is only spawned here, and a child of a holt supervisor.
start_others(Id) ->
    {ok, Linked} = rpc:block_call(node(), gen_server, start, [?MODULE, other, []]),
    true = link(Linked),
    {ok, _} = gen_server:start(?MODULE, other, []),
    Start = {gen_server, start_link, [?MODULE, other, []]},
    {ok, _} = holt_supervisor:start_child(others, #{id => Id, start => Start}),
    ok.

handle_info(_Message, State) ->
    {noreply, State}.

terminate(_Reason, tree) ->
    ok = see(terminating, self()),
    timer:sleep(ets:lookup_element(store, terminate_ms, 2)),
    see(terminated, self());
terminate(_Reason, other) ->
    ok.
