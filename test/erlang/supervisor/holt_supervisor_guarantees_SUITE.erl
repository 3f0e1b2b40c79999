%% SPDX-License-Identifier: Apache-2.0
%% @doc What a supervisor guarantees although a node lags or is cut off silently.
%%
%% All cases use the same three nodes. Children start on the last one, unless a case says otherwise.
-module(holt_supervisor_guarantees_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/2, call/4]).
-import(holt_ct_cluster, [nodes_of/1, everywhere/2]).

-define(WAIT_MS, 60000).
%% A request that does not wait for a lagging replica is done within this time.
-define(LAG_MS, 200).

suite() ->
    [{timetrap, {minutes, 2}}].

all() ->
    [
        second_member_has_the_specification,
        caller_sees_the_name_come_and_go,
        child_sees_what_its_caller_wrote,
        child_takes_the_name_of_a_terminated_one,
        successor_sees_what_its_predecessor_wrote,
        child_waits_for_the_entries_of_a_new_map,
        silent_minority_stops_before_the_majority_starts
    ].

init_per_suite(Config) ->
    Nodes = holt_ct:start_nodes(3, holt_ct_cluster:no_overlap()),
    _ = [{module, _} = call(Node, code, ensure_loaded, [?MODULE]) || Node <- Nodes],
    [{nodes, lists:sort(Nodes)} | Config].

end_per_suite(Config) ->
    holt_ct:stop_nodes(nodes_of(Config)).

end_per_testcase(_Case, Config) ->
    Instances = [{holt_supervisor, sup}, {holt_registry, names}, {holt_crdt, map}],
    everywhere(nodes_of(Config), fun() ->
        [ok = Module:stop(Name) || {Module, Name} <- Instances, holt_nif:is_open(Name)]
    end).

second_member_has_the_specification(Config) ->
    [A | Others] = start_supervisor(nodes_of(Config), local),
    Start = fun() ->
        {ok, _} = holt_supervisor:start_child(sup, holt_ct_child:spec(1)),
        [erpc:call(Node, holt_supervisor, which_children, [sup]) || Node <- Others]
    end,
    ?assertMatch([_ | _], lists:append(during_lag(sup, Others, A, Start))).

caller_sees_the_name_come_and_go(Config) ->
    [A, _, _] = start_beside(holt_registry, names, Config),
    Start = fun() ->
        {ok, Pid} = holt_supervisor:start_child(sup, named(1)),
        {Pid, holt_registry:whereis_name({names, key})}
    end,
    ?assertMatch({Pid, Pid} when node(Pid) =/= A, during_lag(names, [A], A, Start)),
    Terminate = fun() ->
        ok = holt_supervisor:terminate_child(sup, 1),
        holt_registry:whereis_name({names, key})
    end,
    ?assertEqual(undefined, during_lag(names, [A], A, Terminate)).

child_sees_what_its_caller_wrote(Config) ->
    [A, _, C] = start_beside(holt_crdt, map, Config),
    Start = fun() ->
        ok = holt_crdt:put(map, key, written),
        holt_supervisor:start_child(sup, reader())
    end,
    {ok, Pid} = during_lag(map, [C], A, Start),
    ?assertEqual({C, {ok, written}}, {node(Pid), seen_by(Pid)}).

child_takes_the_name_of_a_terminated_one(Config) ->
    [A, B, C] = start_beside(holt_registry, names, Config),
    {ok, _} = call(A, holt_supervisor, start_child, [sup, named(1)]),
    {ok, First} = call(A, holt_supervisor, move, [sup, 1, B]),
    holt_ct_cluster:await_name([C], names, key, First),
    Replace = fun() ->
        ok = holt_supervisor:terminate_child(sup, 1),
        holt_supervisor:start_child(sup, named(2))
    end,
    ?assertMatch({ok, Pid} when node(Pid) =:= C, during_lag(names, [C], A, Replace)).

successor_sees_what_its_predecessor_wrote(Config) ->
    [A, _, C] = start_beside(holt_crdt, map, Config),
    {ok, First} = call(C, holt_supervisor, start_child, [sup, reader()]),
    Move = fun() ->
        ok = gen_server:call(First, {put, written}),
        holt_supervisor:move(sup, reader, A)
    end,
    {ok, Successor} = during_lag(map, [A], C, Move),
    ?assertEqual({A, {ok, written}}, {node(Successor), seen_by(Successor)}).

child_waits_for_the_entries_of_a_new_map(Config) ->
    [A, B, C] = Nodes = nodes_of(Config),
    start([A, B], holt_crdt, #{name => map}),
    ok = call(A, holt_crdt, put, [map, key, written]),
    holt_ct:await_equal({ok, written}, fun() -> call(B, holt_crdt, get, [map, key]) end),
    start_supervisor(Nodes, ?MODULE),
    Start = fun() ->
        start_here(holt_crdt, #{name => map}),
        holt_supervisor:start_child(sup, reader())
    end,
    {ok, Pid} = during_lag(map, [A, B], C, Start),
    ?assertEqual({C, {ok, written}}, {node(Pid), seen_by(Pid)}).

silent_minority_stops_before_the_majority_starts(Config) ->
    [Minority | Majority] = Nodes = start_supervisor(nodes_of(Config), uniform_quorum),
    Ids = lists:seq(1, 30),
    Specs = [holt_ct_child:spec(Id, #{end_ms => 300}) || Id <- Ids],
    _ = [{ok, _} = call(Minority, holt_supervisor, start_child, [sup, Spec]) || Spec <- Specs],
    ?assertNotEqual([], running([Minority])),
    ok = holt_test:await_in_sync(sup, ?WAIT_MS),
    set_reading(Minority, Majority, false),
    HasFailedOver = fun() ->
        %% Listing all processes without a pause would take a processor from the nodes.
        timer:sleep(25),
        Started = running(Majority),
        ?assertEqual([], [Id || Id <- running([Minority]), lists:member(Id, Started)]),
        Started =:= Ids
    end,
    try
        holt_ct:wait_until(HasFailedOver, ?WAIT_MS)
    after
        set_reading(Minority, Majority, true)
    end,
    holt_ct:await_ready(Nodes, sup),
    holt_ct:await_equal(Ids, fun() -> running(Nodes) end).

%%--------------------------------------------------------------------
%% The nodes

start_beside(Module, Name, Config) ->
    Nodes = start(nodes_of(Config), Module, #{name => Name}),
    start_supervisor(Nodes, ?MODULE).

%% A first start waits for `settle_ms' and loads code. That could outlast a lag, and so hide it.
start_supervisor(Nodes, Distribution) ->
    start(Nodes, holt_supervisor, #{name => sup, distribution => Distribution, settle_ms => 200}),
    everywhere(Nodes, fun() ->
        {ok, _} = holt_supervisor:start_child(sup, holt_ct_child:spec(node())),
        ok = holt_supervisor:terminate_child(sup, node())
    end),
    everywhere(Nodes, fun() ->
        holt_ct:await_equal([], fun() -> holt_supervisor:which_children(sup) end)
    end),
    Nodes.

start(Nodes, Module, #{name := Name} = Options) ->
    everywhere(Nodes, fun() -> start_here(Module, Options) end),
    holt_ct:await_ready(Nodes, Name),
    Nodes.

start_here(Module, Options) ->
    {ok, Root} = Module:start_link(Options),
    true = unlink(Root).

%% Runs a fun on the node `Caller', while an instance on the nodes `Lagging' replicates nothing.
during_lag(Instance, Lagging, Caller, Fun) ->
    Replica = holt_replica:process_name(Instance),
    call(Caller, fun() ->
        _ = [ok = sys:suspend({Replica, Node}) || Node <- Lagging],
        Request = erpc:send_request(node(), Fun),
        Early = erpc:wait_response(Request, ?LAG_MS),
        _ = [ok = sys:resume({Replica, Node}) || Node <- Lagging],
        case Early of
            {response, Result} -> Result;
            no_response -> erpc:receive_response(Request, ?WAIT_MS)
        end
    end).

%% The connections stay open, and keep what is sent meanwhile.
set_reading(Node, Peers, IsActive) ->
    Set = fun(At, From) ->
        ok = call(At, fun() ->
            {_, Socket} = lists:keyfind(From, 1, erlang:system_info(dist_ctrl)),
            inet:setopts(Socket, [{active, IsActive}])
        end)
    end,
    _ = [Set(At, From) || Peer <- Peers, {At, From} <- [{Node, Peer}, {Peer, Node}]],
    ok.

running(Nodes) ->
    lists:sort([Id || Node <- Nodes, {Id, _} <- call(Node, holt_ct_child, lives, [])]).

%%--------------------------------------------------------------------
%% The children

choose(_Child, Members) ->
    {ok, lists:max([Member || #{member := Member, state := present} <- Members])}.

has_quorum(_Members) ->
    true.

named(Id) ->
    #{id => Id, start => {holt_ct, start_link, [{via, holt_registry, {names, key}}]}}.

reader() ->
    #{id => reader, start => {gen_server, start_link, [?MODULE, key, []]}}.

seen_by(Reader) ->
    call(node(Reader), gen_server, call, [Reader, seen]).

init(Key) ->
    {ok, {Key, holt_crdt:get(map, Key)}}.

handle_call(seen, _From, {_Key, Seen} = State) ->
    {reply, Seen, State};
handle_call({put, Value}, _From, {Key, _Seen} = State) ->
    {reply, holt_crdt:put(map, Key, Value), State}.
