%% SPDX-License-Identifier: Apache-2.0
%% @doc C programs that call and cast to entities and singletons.
-module(holt_cnode_targets_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/4]).
-import(holt_ct_program, [run/5, run/6]).

-define(TYPE, holt_ct_entity).

all() -> [{group, shared}, entities_can_be_down, singletons_can_be_down].

groups() -> [{shared, [], [reaches_entities, reaches_a_singleton]}].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(none, Config)).
end_per_suite(_Config) -> ok.
init_per_group(Group, Config) -> holt_ct_daemon:init_group(Group, Config).
end_per_group(Group, Config) -> holt_ct_daemon:end_group(Group, Config).

reaches_entities(Config) ->
    Start = fun() -> holt_entity:start_link(?TYPE, #{}) end,
    with_program(?TYPE, [], ?TYPE, Start, Config, fun([A, _] = Nodes, C, Self) ->
        ?assertMatch({ok, 1, _}, run(C, call, ?TYPE, new, {add, c})),
        ok = call(A, holt_entity, stop, [?TYPE, new]),
        ?assertMatch({ok, 2, _}, run(C, call, ?TYPE, new, {add, c})),

        %% The casts start the entity, and the call waits behind them.
        [{ok, _, _} = run(C, cast, ?TYPE, {cart, 7}, {add, c}) || _ <- lists:seq(1, 50)],
        ?assertMatch({ok, #{c := 50}, _}, run(C, call, ?TYPE, {cart, 7}, get)),
        ?assertEqual(#{c => 50}, call(A, holt_entity, call, [?TYPE, {cart, 7}, get])),

        %% A plain message reaches only an active entity.
        {ok, _, _} = run(C, send, ?TYPE, new, plain),
        holt_ct:await(A, fun() -> holt_entity:call(?TYPE, new, get) =:= #{c => 2, plain => 1} end),
        ?assertMatch({not_found, _, _}, run(C, send, ?TYPE, passive, plain)),

        %% It stays behind the casts.
        Reset = fun(State) -> append(0, maps:remove(plain, State)) end,
        [{ok, _, _} = run(C, cast, ?TYPE, new, Reset) || _ <- lists:seq(1, 20)],
        {ok, _, _} = run(C, send, ?TYPE, new, plain),
        ?assertMatch({ok, #{plain := 1}, _}, run(C, call, ?TYPE, new, get)),

        Refused = {shutdown, {init_stopped, no_such_account}},
        ?assertMatch({exited, _, Refused}, run(C, call, ?TYPE, refused, get)),
        [?assertMatch({exited, _, _}, run(C, F, ?TYPE, Self, get)) || F <- [call, cast]],

        %% An entity skips a call that the program has given up.
        Entity = call(A, holt_entity, whereis, [?TYPE, {cart, 7}]),
        Home = node(Entity),
        ok = call(Home, sys, suspend, [Entity]),
        ?assertMatch({timeout, _, _}, run(C, call, ?TYPE, {cart, 7}, {add, late}, 200)),
        Mark = {{abandoned, '_'}, '_', '_'},
        holt_ct:await(Home, fun() -> ets:match(holt_marks, Mark) =/= [] end),
        ok = call(Home, sys, resume, [Entity]),
        ?assertMatch({ok, State, _} when State =:= #{c => 50}, run(C, call, ?TYPE, {cart, 7}, get)),
        casts_keep_their_order(Nodes, C)
    end).

%% The type stops on the node that relays the casts, which are slow and so have a queue there.
casts_keep_their_order(Nodes, C) ->
    Cast = fun(N) -> {ok, _, _} = run(C, cast, ?TYPE, log, fun(Log) -> append(N, Log) end) end,
    Cast(0),
    {ok, _, _} = run(C, call, ?TYPE, log, get),
    Relay = node(call(hd(Nodes), holt_entity, whereis, [?TYPE, log])),
    lists:foreach(Cast, lists:seq(1, 50)),
    Stop = call(Relay, erlang, spawn, [gen_server, stop, ['holt.holt_ct_entity.entities']]),
    Last = cast_during(Stop, Cast, 51),
    {ok, #{log := Log}, _} = run(C, call, ?TYPE, log, get),
    ?assertEqual(lists:seq(Last, 0, -1), Log).

cast_during(Stop, Cast, Number) ->
    IsStopping = call(node(Stop), erlang, is_process_alive, [Stop]),
    lists:foreach(Cast, lists:seq(Number, Number + 19)),
    case IsStopping of
        true -> cast_during(Stop, Cast, Number + 20);
        false -> Number + 19
    end.

append(Number, State) ->
    timer:sleep(2),
    {noreply, State#{log => [Number | maps:get(log, State, [])]}}.

%% The casts fill the node's queue for the entity, and then the daemon's.  If that takes 5 s, the
%% node drops them instead.  Until then it holds the trip up, so a cast that waited would be `busy'.
entities_can_be_down(Config) ->
    on_own_nodes(fun fill_an_entity/1, Config).

%% An entity that waits for its store has a process, and so would not be down.
fill_an_entity(Config) ->
    Start = fun() -> holt_entity:start_link(?TYPE, #{}) end,
    Id = {crashes, in_init},
    with_program(?TYPE, [], ?TYPE, Start, Config, fun(_Nodes, C, _Self) ->
        ?assertMatch({exited, _, _}, run(C, call, ?TYPE, Id, get)),
        {ok, _, _} = run(C, set_timeout, null, null, null, 2000),
        ?assertMatch(
            {Code, _, _} when Code =:= not_found orelse Code =:= ok,
            run(C, many_casts, ?TYPE, Id, <<0:(1 bsl 23)>>, 200)
        )
    end).

reaches_a_singleton(Config) ->
    Child = #{id => billing, start => {gen_server, start_link, [?MODULE, 0, []]}},
    Start = fun() -> holt_singleton:start_link(Child) end,
    Flags = ["--instance=billing"],
    with_program('Holt', Flags, holt_default, Start, Config, fun(Nodes, C, _Self) ->
        Count = fun(Casts) ->
            [{ok, _, _} = run(C, cast, 'Holt', billing, add) || _ <- lists:seq(1, Casts)],
            {ok, {Pid, Casts}, _} = run(C, call, 'Holt', billing, take),
            node(Pid)
        end,
        Ready = ['billing.singleton', #{members => 2, timeout => 60000}],
        [ok = call(Node, holt_cluster, await_ready, Ready) || Node <- Nodes],
        First = Count(0),
        [
            holt_ct_program:expect(badarg, "instance Holt", run(C, F, billing, billing, add))
         || F <- [call, cast, call_entity, cast_confirmed]
        ],
        ok = call(First, gen_server, stop, ['holt.billing.singleton.sup']),
        ?assertEqual(Nodes -- [First], [Count(20)]),

        %% A node whose tree has yet to start knows nothing of the singleton.
        true = call(First, persistent_term, erase, [{holt_singleton_sup, billing}]),
        [Other] = Nodes -- [First],
        ok = call(Other, supervisor, terminate_child, [holt_sup, holt_relay]),
        ?assertEqual(Other, Count(20)),
        ?assertMatch({not_found, _, _}, run(C, call, 'Holt', nobody, take))
    end).

%% One has a record that shows its backoff, and the other has a lease.
singletons_can_be_down(Config) ->
    on_own_nodes(fun fill_singletons/1, Config).

fill_singletons(Config) ->
    [A | _] = holt_ct_cluster:nodes_of(Config),
    Owner = call(A, erlang, spawn, [timer, sleep, [infinity]]),
    Options = [named_table, public, {heir, Owner, []}],
    store = call(A, ets, new, [store, Options]),
    seen = call(A, ets, new, [seen, [duplicate_bag | Options]]),
    Store = {holt_singleton_lease_SUITE, #{node => A}},
    Child = fun(Id) -> #{id => Id, start => {gen_server, start_link, [?MODULE, fragile, []]}} end,
    Start = fun() ->
        {ok, First} = holt_singleton:start_link(#{child => Child(recorded)}),
        true = unlink(First),
        holt_singleton:start_link(#{child => Child(leased), store => Store})
    end,
    with_program('Holt', [], holt_default, Start, Config, fun(Nodes, C, _Self) ->
        Ids = [recorded, leased],
        Pids = [Pid || Id <- Ids, {ok, {Pid, _}, _} <- [run(C, call, 'Holt', Id, take)]],
        [ok = call(Node, persistent_term, put, [{?MODULE, fails}, true]) || Node <- Nodes],
        [true = call(node(Pid), erlang, exit, [Pid, kill]) || Pid <- Pids],
        Fill = fun(Id) -> run(C, many_casts, 'Holt', Id, <<0:(1 bsl 23)>>, 100) end,
        [?assertMatch({not_found, _, Count} when Count >= 16, Fill(Id)) || Id <- Ids]
    end).

%%--------------------------------------------------------------------

%% The casts are still waiting at the end, so the nodes are killed.
on_own_nodes(Fun, Config) ->
    Own = holt_ct_daemon:init_group(shared, Config),
    try
        Fun(Own)
    after
        lists:foreach(fun holt_test:kill/1, holt_ct_cluster:nodes_of(Own))
    end.

with_program(Flag, Flags, Instance, Start, Config, Fun) ->
    Nodes = holt_ct_cluster:nodes_of(Config),
    holt_ct_cluster:everywhere(Nodes, fun() ->
        {ok, _} = application:ensure_all_started(holt),
        {ok, Root} = Start(),
        unlink(Root)
    end),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon([{registry, Flag} | Config], Path, Nodes, Flags),
    _ = holt_ct_daemon:members(Nodes, Instance, [Daemon]),
    {Program, Pid} = holt_ct_program:attach(Path),
    Fun(Nodes, Program, Pid),
    holt_ct_program:stop(Program),
    holt_daemon:stop(Daemon).

init(fragile) ->
    case persistent_term:get({?MODULE, fails}, false) of
        true -> {stop, database_is_down};
        false -> {ok, 0}
    end;
init(Count) ->
    {ok, Count}.

handle_call(take, _From, Count) -> {reply, {self(), Count}, 0}.

handle_cast(add, Count) -> {noreply, Count + 1}.
