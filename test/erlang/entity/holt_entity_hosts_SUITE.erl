%% SPDX-License-Identifier: Apache-2.0
%% @doc Where entities run, and what they cost their node and the others.
-module(holt_entity_hosts_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/2]).
-import(holt_test, [call/2, call/4]).

-define(E, holt_ct_entity).
-define(SUP, 'holt_ct_entity.processes').
-define(MAP, 'holt_ct_entity.state').
-define(TREE, 'holt.holt_ct_entity.entities').
-define(WAIT_MS, 30000).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [slow_join_starts_no_entity_out_of_line, activation_waits_for_the_writes_of_a_lost_node] ++
        holt_ct:extended([
            failing_alarms_run_again_when_their_node_stops,
            failing_alarms_run_again_when_their_node_is_killed,
            node_that_cannot_catch_up_leaves_its_entities_to_the_others,
            entity_is_a_process_and_a_name,
            first_call_loads_no_code_of_entities,
            call_to_a_new_peer_keeps_its_deadline_chain_and_metadata,
            activated_entity_waits_for_a_slow_call,
            stop_waits_for_deferred_replies,
            joiner_serves_before_it_has_settled,
            node_without_the_database_takes_nothing,
            unconnected_node_leaves_the_alarms_to_the_cluster,
            table_that_refuses_the_lease_has_its_alarms,
            call_ends_when_the_last_newer_node_stops,
            joiner_is_not_awaited_until_it_has_the_map,
            save_waits_for_a_member_while_another_joins,
            skew_evens_out_unless_the_user_objects
        ]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

init_per_testcase(_Case, Config) ->
    ok = holt_ct_load:reset(proplists:get_value(db, Config)),
    Config.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

%% Neither an activation nor a stop nor a kill writes to the supervisor, so the peers have no work.
entity_is_a_process_and_a_name(Config) ->
    Pool = holt_ct_postgres:pool(proplists:get_value(db, Config)),
    #{nodes := [A, B, C]} = cluster(3, [Pool, type(#{store => holt_ct_postgres:store(#{})})]),
    AreAble = fun() -> call(C, holt_ct_types, are_able, [?E, [A, B, C]]) end,
    wait_until(fun() -> AreAble() andalso takers(C) =:= [A, B, C] end, ?WAIT_MS),
    Ids = lists:seq(1, 1500),
    Records = fun() -> call(C, holt_nif, children_count, [?SUP]) end,
    Processes = fun() -> call(A, erlang, system_info, [process_count]) end,
    Before = Processes(),
    ?assertEqual([1], add(C, Ids)),
    ?assertEqual({0, 0}, Records()),
    Own = [Pid || {_, Pid} <- call(C, holt_names, registered, [?E]), node(Pid) =:= A],
    wait_until(fun() -> Processes() - Before < length(Own) + 50 end, ?WAIT_MS),
    Bytes = fun() -> lists:max([element(2, process_info(Pid, memory)) || Pid <- Own]) end,
    wait_until(fun() -> call(A, Bytes) < 4000 end, ?WAIT_MS),

    %% More entities than are passivated at a time wait in a handler, and delay no other.
    {Slow, [_ | _]} = lists:split(300, Own),
    Wait = fun(State) -> receive continue -> {noreply, State} end end,
    [call(A, erlang, send, [Pid, Wait]) || Pid <- Slow],
    _ = call(A, erlang, spawn, [gen_server, stop, [?TREE, shutdown, infinity]]),
    wait_until(fun() -> call(A, lists, filter, [fun is_process_alive/1, Own]) =:= Slow end, 4000),
    call(A, fun() -> [Pid ! continue || Pid <- Slow] end),
    ?assertEqual([2], add(C, Ids)),
    ok = holt_test:kill(B),
    wait_until(fun() -> hosts(C) -- [A] =:= [C] orelse hosts(C) end, ?WAIT_MS),
    ?assertEqual([3], add(C, Ids)),
    ?assertEqual({0, 0}, Records()).

first_call_loads_no_code_of_entities(_Config) ->
    #{nodes := [A]} = cluster(1, [type(#{})]),
    Loaded = fun() -> [atom_to_list(Module) || Module <- call(A, erlang, loaded, [])] end,
    wait_until(fun() -> lists:member("holt_entity_balance", Loaded()) end, ?WAIT_MS),
    %% The first search for problems loads code too, a second after the boot.
    tick = call(A, erlang, send, [holt_problems, tick]),
    _ = call(A, sys, get_state, [holt_problems]),
    Before = [?MODULE_STRING | Loaded()],
    ?assertEqual([1], add(A, [first])),
    Prefixes = ["holt_entity", "holt_store", "holt_target", "holt_writer"],
    ?assertEqual([], [M || M <- Loaded() -- Before, P <- Prefixes, lists:prefix(P, M)]).

%% A node whose failure detector is suspended gets no time from its peer, as if they had just met.
call_to_a_new_peer_keeps_its_deadline_chain_and_metadata(_Config) ->
    Type = type(#{metadata => [request_id]}),
    #{nodes := [A, B]} = cluster(2, [Type], [{silence_ms, infinity}]),
    [OnA, OnB] = [id_on(Node) || Node <- [A, B]],
    ok = call(A, sys, suspend, [holt_heartbeat]),
    ok = call(A, holt_peer_clock, forget, [B]),

    Show = fun(_From, State) -> {reply, logger:get_process_metadata(), State} end,
    WithMetadata = fun() ->
        ok = logger:set_process_metadata(#{request_id => 7}),
        holt_entity:call(?E, OnB, Show, ?WAIT_MS)
    end,
    %% The first call activates the entity, and the second finds it.
    [?assertMatch(#{request_id := 7}, call(A, WithMetadata)) || _ <- [1, 2]],

    Forward = fun(To, Request) ->
        fun(_From, State) -> {reply, catch holt_entity:call(?E, To, Request), State} end
    end,
    Cycle = call(A, holt_entity, call, [?E, OnA, Forward(OnB, Forward(OnA, get)), ?WAIT_MS]),
    ?assertMatch({'EXIT', {{call_cycle, _}, _}}, Cycle),

    Pid = call(B, holt_entity, whereis, [?E, OnB]),
    ?assertEqual(B, node(Pid)),
    ok = call(B, sys, suspend, [Pid]),
    Late = call(A, fun() -> catch holt_entity:call(?E, OnB, {add, late}, 300) end),
    ?assertMatch({'EXIT', {timeout, _}}, Late),
    %% The entity compares whole milliseconds.
    ok = timer:sleep(5),
    ok = call(B, sys, resume, [Pid]),
    ?assertEqual(#{}, call(A, holt_entity, call, [?E, OnB, get, ?WAIT_MS])),
    ?assertEqual(none, call(A, holt_peer_clock, convert, [B, 0])),
    ok = call(A, sys, resume, [holt_heartbeat]).

%% The activation's answer lies in the connection for longer than an unused entity stays.
activated_entity_waits_for_a_slow_call(_Config) ->
    #{nodes := [A, B]} = cluster(2, [type(#{})], [{silence_ms, infinity}]),
    Id = id_on(B),
    %% The load of a stored state needs no answer from the peer.
    _ = call(B, holt_entity, call, [?E, Id, {add, first}, ?WAIT_MS]),
    {B, Socket} = lists:keyfind(B, 1, call(A, erlang, system_info, [dist_ctrl])),
    Find = fun() -> call(B, holt_entity, whereis, [?E, Id]) end,
    ok = call(B, holt_entity, stop, [?E, Id]),
    holt_ct:await_equal(undefined, fun() -> call(A, holt_entity, whereis, [?E, Id]) end),
    ok = call(A, inet, setopts, [Socket, [{active, false}]]),
    Self = fun(_From, State) -> {reply, self(), State} end,
    Call = erpc:send_request(node(), fun() ->
        call(A, holt_entity, call, [?E, Id, Self, ?WAIT_MS])
    end),
    holt_ct:await_equal(true, fun() -> is_pid(Find()) end),
    Activated = Find(),
    ok = timer:sleep(1500),
    ok = call(A, inet, setopts, [Socket, [{active, true}]]),
    ?assertEqual(Activated, erpc:receive_response(Call)).

stop_waits_for_deferred_replies(_Config) ->
    #{nodes := [A, B]} = cluster(2, [type(#{distribution => local})]),
    Defer = fun(From, State) -> {noreply, State#{cache => From}} end,
    Answer = fun(#{cache := From} = State) ->
        ok = gen_server:reply(From, done),
        {noreply, State}
    end,
    ?assertEqual([1], add(A, [owing])),
    ?assertEqual([1], add(A, [idle])),
    [Owing, Idle] = [call(A, holt_entity, whereis, [?E, Id]) || Id <- [owing, idle]],
    wait_until(fun() -> call(B, holt_entity, whereis, [?E, owing]) =:= Owing end, ?WAIT_MS),
    First = async(B, owing, Defer),
    Read = fun() -> call(A, holt_entity, call, [?E, owing, get]) end,
    wait_until(fun() -> is_map_key(cache, Read()) end, ?WAIT_MS),
    _ = call(A, erlang, spawn, [gen_server, stop, [?TREE, shutdown, infinity]]),
    wait_until(fun() -> not call(A, erlang, is_process_alive, [Idle]) end, ?WAIT_MS),

    %% A later call waits for the successor, since it could otherwise defer its reply too.
    Later = async(B, owing, fun(_From, Any) -> {reply, node(), Any} end),
    _ = call(A, erlang, send, [Owing, Answer]),
    ?assertEqual([done, B], [receive {Caller, Reply} -> Reply end || Caller <- [First, Later]]).

async(Node, Id, Request) ->
    Test = self(),
    Call = fun() -> catch holt_entity:call(?E, Id, Request, ?WAIT_MS) end,
    spawn_link(fun() -> Test ! {self(), call(Node, Call)} end).

joiner_serves_before_it_has_settled(_Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, [type(#{})]),
    Unsettled = holt_entity:child_spec(?E, #{settle_ms => 10 * ?WAIT_MS}),
    New = holt_test:add_node(Cluster, #{children => [Unsettled]}),
    wait_until(fun() -> length(takers(A)) =:= 2 end, ?WAIT_MS),
    IsServing = fun() ->
        ?assertEqual([1], add(A, [erlang:unique_integer() || _ <- lists:seq(1, 10)])),
        lists:member(New, hosts(A))
    end,
    wait_until(IsServing, ?WAIT_MS).

%% B's gate stays as the test sets it.  A node without the type may place its request on any member.
slow_join_starts_no_entity_out_of_line(_Config) ->
    #{nodes := [A, B] = Nodes} = cluster(2, [type(#{})]),
    AreAble = fun(Node) -> call(Node, holt_ct_types, are_able, [?E, Nodes]) end,
    wait_until(fun() -> lists:all(AreAble, Nodes) end, ?WAIT_MS),
    Id = id_on(B),
    #{host := Host} = Config = call(B, holt_entity_config, find, [?E]),
    Where = fun(_From, State) -> {reply, node(), State} end,
    ?assertEqual(B, call(A, holt_entity, call, [?E, Id, Where, ?WAIT_MS])),
    ok = call(A, holt_entity, stop, [?E, Id]),
    ok = call(B, sys, suspend, [Host]),
    [Open] = call(B, ets, lookup, [Host, gate]),

    %% The host has yet to start.
    Unborn = fun() ->
        ok = holt_entity_gate:new_table(Config#{host := unborn}),
        holt_entity_gate:enter(Config#{host := unborn}, Id, any, A)
    end,
    ?assertEqual(pending, call(B, Unborn)),

    ok = call(B, holt_entity_gate, set, [closed, Config]),
    _ = call(B, erlang, spawn, [?MODULE, begin_to_open_after_a_refusal, [Config]]),
    wait_until(fun() -> is_pid(call(B, erlang, whereis, [?MODULE])) end, ?WAIT_MS),
    Caller = async(A, Id, Where),
    wait_until(fun() -> call(B, erlang, whereis, [?MODULE]) =:= undefined end, ?WAIT_MS),
    %% This takes 2 s, which is longer than a caller waits for the members to agree.
    ?assertEqual({error, not_ready}, call(A, holt_entity_server, start, [?E, Id])),
    ?assertEqual([], hosts(A)),

    true = call(B, ets, insert, [Host, Open]),
    ?assertEqual(B, receive {Caller, Reply} -> Reply end),
    ok = call(A, holt_entity, stop, [?E, Id]),
    {ok, Pid} = call(A, holt_entity_server, start, [?E, Id]),
    ?assertEqual(B, node(Pid)),
    ok = call(B, sys, resume, [Host]).

begin_to_open_after_a_refusal(Config) ->
    1 = erlang:trace_pattern({holt_entity_gate, enter, 4}, [{'_', [], [{return_trace}]}], [global]),
    _ = erlang:trace(new_processes, true, [call]),
    true = register(?MODULE, self()),
    receive
        {trace, _, return_from, _, closed} -> holt_entity_gate:set(pending, Config)
    end.

node_without_the_database_takes_nothing(Config) ->
    #{nodes := [A, B], cluster := Cluster} = cluster(2, postgres(Config)),
    Cut = #{id => cut, start => {?MODULE, cut_database, []}},
    New = holt_test:add_node(Cluster, #{children => [Cut | postgres(Config)]}),
    Nodes = ready([A, B, New]),
    Ids = lists:seq(1, 60),
    ?assertEqual([1], add(New, Ids)),
    ?assertEqual(lists:sort([A, B]), hosts(New)),
    ?assertEqual({error, [{no_store, ?E, econnrefused}]}, call(New, holt_cluster, readiness, [])),
    await_alarms(A, Ids, 1),

    %% It takes its share when it has the database.  One that loses it gives its share up.
    ok = call(New, holt_ct_postgres, fault, [none]),
    wait_until(fun() -> is_ready(New) andalso takers(A) =:= Nodes end, ?WAIT_MS),
    call(A, fun() -> [ok = holt_entity:stop(?E, Id) || Id <- Ids] end),
    ?assertEqual([2], add(A, Ids)),
    ?assertEqual(Nodes, hosts(A)),
    ok = holt_ct_log:record(B),
    ignore = call(B, ?MODULE, cut_database, []),
    wait_until(fun() -> hosts(A) =:= Nodes -- [B] end, ?WAIT_MS),
    ?assertEqual([3], add(B, Ids)),
    ?assertNot(is_ready(B)),
    Lines = fun() -> holt_ct_log:lines(B, "leaves its entities and alarms to the other nodes") end,
    wait_until(fun() -> Lines() =/= [] end, ?WAIT_MS),
    ?assertMatch([_], Lines()),

    %% When no node has it, nothing moves.
    Active = lists:sort(call(A, holt_names, registered, [?E])),
    ok = cut_and_count(Nodes, fun holt_ct_postgres:is_health_check/1),
    wait_until(fun() -> lists:min([counted(Node) || Node <- Nodes]) >= 12 end, ?WAIT_MS),
    ?assertEqual(Active, lists:sort(call(A, holt_names, registered, [?E]))),
    ?assertEqual([true, true], [is_ready(A), is_ready(New)]).

cut_database() ->
    holt_ct_postgres:fault({through, fun(_Sql, _Parameters, _Run) -> {error, econnrefused} end}),
    ignore.

%% Cuts the database off these nodes, and counts some of their statements.
cut_and_count(Nodes, IsCounted) ->
    Cut = fun() ->
        Counter = counters:new(1, []),
        ok = persistent_term:put(?MODULE, Counter),
        Fail = fun(Sql, _Parameters, _Run) ->
            IsCounted(Sql) andalso counters:add(Counter, 1, 1),
            {error, econnrefused}
        end,
        holt_ct_postgres:fault({through, Fail})
    end,
    lists:foreach(fun(Node) -> ok = call(Node, Cut) end, Nodes).

counted(Node) ->
    call(Node, fun() -> counters:get(persistent_term:get(?MODULE), 1) end).

unconnected_node_leaves_the_alarms_to_the_cluster(Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, postgres(Config)),
    wait_until(fun() -> is_ready(A) end, ?WAIT_MS),
    Console = holt_test:add_node(Cluster, #{connect => false}),
    ok = holt_ct_log:record(Console),
    Ids = lists:seq(1, 30),
    await_alarms(A, Ids, 1),
    Warnings = fun() -> holt_ct_log:lines(Console, "two clusters share the table") end,
    wait_until(fun() -> Warnings() =/= [] end, ?WAIT_MS),
    ?assertEqual([], hosts(Console)),

    %% The lease expires in an outage, from which the other node is the first to recover.
    ok = cut_and_count([A, Console], fun holt_ct_postgres:is_lease/1),
    Expire = <<"UPDATE holt_store SET lease_until = now() WHERE lease_until IS NOT NULL">>,
    wait_until(fun() -> counted(Console) > 0 end, ?WAIT_MS),
    {ok, _} = holt_ct_postgres:sql(proplists:get_value(db, Config), Expire),
    ok = call(Console, holt_ct_postgres, fault, [none]),
    Finding = fun() -> holt_store_status:status(map_get(store, holt_entity_config:find(?E))) end,
    wait_until(fun() -> call(Console, Finding) =:= ok end, ?WAIT_MS),
    ok = call(A, holt_ct_postgres, fault, [none]),
    await_alarms(A, Ids, 2),
    ?assertEqual([], hosts(Console)),

    ok = call(A, holt_entity, call, [?E, last, {alarm, 500}]),
    ok = holt_test:shutdown(A),
    HasFired = fun() -> call(Console, holt_entity, peek, [?E, last]) =:= {ok, #{alarm => 1}} end,
    wait_until(HasFired, ?WAIT_MS).

table_that_refuses_the_lease_has_its_alarms(Config) ->
    Check = <<"ALTER TABLE holt_store ADD CHECK (kind = 'holt_ct_entity')">>,
    {ok, _} = holt_ct_postgres:sql(proplists:get_value(db, Config), Check),
    #{nodes := [A]} = cluster(1, postgres(Config)),
    await_alarms(A, [1, 2], 1),
    ?assert(is_ready(A)).

joiner_is_not_awaited_until_it_has_the_map(_Config) ->
    #{nodes := [A], cluster := Cluster} = cluster(1, [type(#{})]),
    Ids = lists:seq(1, 40),
    ?assertEqual([1], add(A, Ids)),
    New = holt_test:add_node(Cluster, #{connect => false}),

    %% It takes no entity from a node that it has yet to meet.
    Enter = fun() -> holt_entity_gate:enter(holt_entity_config:find(?E), 1, any, A) end,
    ?assertEqual(#{}, call(New, holt_entity, call, [?E, alone, get])),
    ?assertEqual(pending, call(New, Enter)),

    %% The two maps meet, and the joiner's then gets none of the states.
    ok = call(New, ?MODULE, stall_after_greeting, []),
    ok = holt_test:heal(),
    wait_until(fun() -> length(call(A, holt_nif, members, [?MAP])) =:= 2 end, ?WAIT_MS),
    ?assertEqual([2], add(A, Ids)),
    call(A, fun() -> [ok = holt_entity:stop(?E, Id) || Id <- Ids] end),
    ?assertEqual([3], add(New, Ids)),
    ?assertEqual({[A], false}, {hosts(New), is_ready(New)}),

    ok = call(New, persistent_term, put, [?MODULE, resumed]),
    wait_until(fun() -> is_ready(New) andalso length(takers(A)) =:= 2 end, ?WAIT_MS),
    ok = holt_test:shutdown(A),
    ?assertEqual([4], add(New, Ids)).

%% Holds the map's replica process at the first message that has a state of an entity.
stall_after_greeting() ->
    Stall = fun(State, Event, _Name) ->
        HasState = binary:match(term_to_binary(Event), <<"holt", 1>>) =/= nomatch,
        IsResumed = fun() -> persistent_term:get(?MODULE, none) =:= resumed end,
        HasState andalso wait_until(IsResumed, ?WAIT_MS),
        State
    end,
    sys:install(holt_replica:process_name(?MAP), {Stall, none}).

save_waits_for_a_member_while_another_joins(_Config) ->
    #{nodes := [A, B], cluster := Cluster} = cluster(2, [type(#{distribution => local})]),
    ?assertEqual([1], add(A, [own])),
    New = holt_test:add_node(Cluster, #{connect => false}),
    Replica = holt_replica:process_name(?MAP),
    ok = call(New, sys, suspend, [Replica]),
    ok = holt_test:heal(),
    Status = fun() -> call(A, holt_attributes, status_of, [?SUP, New]) end,
    wait_until(fun() -> Status() =:= withheld end, ?WAIT_MS),
    ok = call(B, sys, suspend, [Replica]),
    Early = call(A, fun() -> catch holt_entity:call(?E, own, {add, n}, 500) end),
    [ok = call(Node, sys, resume, [Replica]) || Node <- [B, New]],
    ?assertMatch({'EXIT', {timeout, _}}, Early).

activation_waits_for_the_writes_of_a_lost_node(_Config) ->
    {Id, B, C} = lose_node_ahead_of_its_successor(),
    Early = call(B, fun() -> catch holt_entity:call(?E, Id, get, 500) end),
    {'EXIT', {Why, {holt_entity, call, _}}} = Early,
    ?assert(lists:member(Why, [timeout, no_node_available]), Why),
    ok = call(C, sys, resume, [holt_replica:process_name(?MAP)]),
    ?assertEqual([3], add(B, [Id])).

%% The kill stands for the timeout of the wait.
node_that_cannot_catch_up_leaves_its_entities_to_the_others(_Config) ->
    {Id, B, C} = lose_node_ahead_of_its_successor(),
    ok = holt_ct_log:record(C),
    Fail = fun() ->
        #{host := Host} = holt_entity_config:find(?E),
        {monitors, Jobs} = process_info(whereis(Host), monitors),
        [exit(Pid, kill) || {process, Pid} <- Jobs, is_pid(Pid)]
    end,
    Warnings = fun() -> holt_ct_log:lines(C, "has not caught up with the other nodes") end,
    wait_until(fun() -> is_list(call(C, Fail)) andalso Warnings() =/= [] end, ?WAIT_MS),
    ?assertEqual([3], add(B, [Id])),
    ?assertEqual({[B], false}, {takers(B), is_ready(C)}),
    ok = call(C, sys, resume, [holt_replica:process_name(?MAP)]),
    wait_until(fun() -> takers(B) =:= [B, C] end, ?WAIT_MS),
    ok = call(B, holt_entity, stop, [?E, Id]),
    ?assertEqual({[4], [C]}, {add(B, [Id]), hosts(B)}).

%% An entity's last save has reached B, and its next node C can get it only from B.
lose_node_ahead_of_its_successor() ->
    #{nodes := [A, B, C]} = cluster(3, [type(#{})]),
    Line = [{?SUP, A}, {?SUP, C}],
    IsOfAThenC = fun(Id) -> call(B, holt_nif, child_line, [?SUP, Id, 2]) =:= Line end,
    {value, Id} = lists:search(IsOfAThenC, lists:seq(1, 1000)),
    ?assertEqual([1], add(B, [Id])),
    ok = holt_test:await_in_sync(?MAP, ?WAIT_MS),
    ok = call(C, sys, suspend, [holt_replica:process_name(?MAP)]),
    ?assertEqual([2], add(B, [Id])),
    ok = holt_test:kill(A),
    %% The supervisor and the registry each confirm the loss, and a call follows the registry.
    wait_until(fun() -> takers(B) =:= [B, C] andalso hosts(B) =:= [] end, ?WAIT_MS),
    {Id, B, C}.

%% The types differ only in their options, and all their entities begin on one node.
skew_evens_out_unless_the_user_objects(_Config) ->
    Objections = [#{redistribution => passive}, #{idle_ms => infinity}, #{distribution => local}],
    Types = lists:zip([?E, passive_type, lasting_type, local_type], [#{} | Objections]),
    Specs = [holt_entity:child_spec(Type, Options#{settle_ms => 200}) || {Type, Options} <- Types],
    Define = #{id => define, start => {holt_ct_types, define, [[Type || {Type, _} <- tl(Types)]]}},
    #{nodes := [A], cluster := Cluster} = cluster(1, [Define | Specs]),
    Ids = lists:seq(1, 200),
    Touch = fun() -> [holt_entity:call(Type, Id, get) || {Type, _} <- Types, Id <- Ids] end,
    call(A, Touch),
    Defer = fun(_From, State) -> {noreply, State} end,
    Waiting = [{waiting, N} || N <- lists:seq(1, 20)],
    call(A, fun() -> [spawn(holt_entity, call, [?E, Id, Defer, infinity]) || Id <- Waiting] end),
    wait_until(fun() -> call(A, holt_nif, count, [?E]) =:= 220 end, ?WAIT_MS),
    New = holt_test:add_node(Cluster),
    OnNew = fun(Type) -> call(A, holt_nif, count_node, [Type, New]) end,
    wait_until(fun() -> call(A, Touch) =/= [] andalso OnNew(?E) > 70 end, ?WAIT_MS),
    Kept = [call(A, holt_entity, whereis, [?E, Id]) || Id <- Waiting],
    ?assertEqual([A], lists:usort([node(Pid) || Pid <- Kept])),
    ?assertEqual([0, 0, 0], [OnNew(Type) || {Type, _} <- tl(Types)]).

failing_alarms_run_again_when_their_node_stops(Config) ->
    failing_alarms_run_again(shutdown, Config).

failing_alarms_run_again_when_their_node_is_killed(Config) ->
    failing_alarms_run_again(kill, Config).

%% On the first node a pause lasts five minutes, and the entities with named alarms stay active.
%% The handler works on the second node for even ids, as if a deploy had repaired it.
failing_alarms_run_again(End, Config) ->
    Children = fun(PollMs) ->
        Options = #{store => holt_ct_postgres:store(#{}), poll_ms => PollMs},
        [holt_ct_postgres:pool(proplists:get_value(db, Config)), type(Options)]
    end,
    #{nodes := [A], cluster := Cluster} = cluster(1, Children(timer:hours(1))),
    Handler = fun(State) ->
        {true, 0} = {node() =/= A, holt_entity:id() rem 2},
        {noreply, State#{fired => true}}
    end,
    Set = fun(_From, State) ->
        case holt_entity:id() > 40 of
            true -> {reply, ok, State#{{on_alarm, mail} => Handler}, {alarm, mail, 0}};
            false -> {reply, ok, State#{on_alarm => Handler}, {alarm, 0}}
        end
    end,
    Stuck = fun(Node) ->
        lists:sort([Id || #{receiver := {_, Id}} <- call(Node, holt_entity, stuck, [?E])])
    end,
    Ids = lists:seq(1, 80),
    [ok = call(A, holt_entity, call, [?E, Id, Set, ?WAIT_MS]) || Id <- Ids],
    wait_until(fun() -> Stuck(A) =:= Ids orelse Stuck(A) end, ?WAIT_MS),

    B = holt_test:add_node(Cluster, #{children => Children(50)}),
    _ = ready([A, B]),
    Overdue = fun() ->
        holt_entity_metrics:get(holt_entity_config:find(?E), entity_alarms_overdue)
    end,
    wait_until(fun() -> call(B, Overdue) > 0 end, ?WAIT_MS),
    ok = holt_test:End(A),
    {Repaired, Failing} = lists:partition(fun(Id) -> Id rem 2 =:= 0 end, Ids),
    wait_until(fun() -> Stuck(B) =:= Failing orelse Stuck(B) end, ?WAIT_MS),
    HasFired = fun(Id) -> is_map_key(fired, element(2, holt_entity:peek(?E, Id))) end,
    wait_until(fun() -> call(B, lists, filter, [HasFired, Ids]) =:= Repaired end, ?WAIT_MS).

%% The older node has refused the state, and the call is waiting for the newer one when that stops.
call_ends_when_the_last_newer_node_stops(Config) ->
    Children = fun(Version) ->
        Type = type(#{store => holt_ct_postgres:store(#{}), version => Version}),
        [holt_ct_postgres:pool(proplists:get_value(db, Config)), Type]
    end,
    #{nodes := [Newer], cluster := Cluster} = cluster(1, Children(2)),
    Ids = lists:seq(1, 40),
    ?assertEqual([1], add(Newer, Ids)),
    ok = call(Newer, lists, foreach, [fun(Id) -> ok = holt_entity:stop(?E, Id) end, Ids]),
    Older = holt_test:add_node(Cluster, #{children => Children(1)}),
    Nodes = ready([Newer, Older]),
    wait_until(fun() -> call(Older, holt_ct_types, are_able, [?E, Nodes]) end, ?WAIT_MS),
    wait_until(fun() -> takers(Older) =:= Nodes andalso hosts(Older) =:= [] end, ?WAIT_MS),
    Id = id_on(Older),
    ?assert(lists:member(Id, Ids)),

    ok = call(Newer, sys, suspend, [holt_children:host_name(?SUP)]),
    ok = call(Newer, fun() -> holt_entity_gate:set(pending, holt_entity_config:find(?E)) end),
    Call = fun() -> catch holt_entity:call(?E, Id, get, 4 * ?WAIT_MS) end,
    Test = self(),
    _ = spawn_link(fun() -> Test ! {result, call(Older, Call)} end),
    IsActivating = fun(Pid) ->
        case proc_lib:initial_call(Pid) of
            {holt_entity_server, become, _} -> true;
            _ -> false
        end
    end,
    IsAsked = fun() -> lists:any(IsActivating, processes()) end,
    wait_until(fun() -> call(Newer, IsAsked) end, ?WAIT_MS),
    ok = holt_test:shutdown(Newer),
    receive
        {result, Result} -> ?assertMatch({'EXIT', {{newer_version, 2, 1}, _}}, Result)
    after ?WAIT_MS -> ct:fail(call_still_waits)
    end.

%%--------------------------------------------------------------------

cluster(Size, Children) ->
    cluster(Size, Children, []).

cluster(Size, Children, Env) ->
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(Size, #{
            children => Children,
            env => [{holt, [{default, false} | Env]}],
            args => ["-kernel", "logger_level", "warning"]
        }),
    #{nodes => ready(Nodes), cluster => Cluster}.

postgres(Config) ->
    Options = #{store => holt_ct_postgres:store(#{}), poll_ms => 100},
    [holt_ct_postgres:pool(proplists:get_value(db, Config)), type(Options)].

type(Options) ->
    holt_entity:child_spec(?E, Options#{settle_ms => 200}).

ready(Nodes) ->
    Options = #{members => length(Nodes), timeout => ?WAIT_MS},
    [ok = call(Node, holt_entity, await_ready, [?E, Options]) || Node <- Nodes],
    lists:sort(Nodes).

id_on(Node) ->
    IsFirst = fun(Id) -> holt_distribution:in_line(?SUP, Id, []) =:= {ok, {?SUP, Node}} end,
    hd(call(Node, lists, filter, [IsFirst, lists:seq(1, 100)])).

is_ready(Node) ->
    call(Node, holt_cluster, is_ready, []).

takers(Node) ->
    lists:sort([Taker || {_, Taker} <- call(Node, holt_placement, takers, [?SUP])]).

hosts(Node) ->
    lists:usort([node(Pid) || {_, Pid} <- call(Node, holt_names, registered, [?E])]).

%% Calls without `retry', and returns the distinct counts.
add(Node, Ids) ->
    Add = fun(Id) -> holt_entity:call(?E, Id, {add, n}, ?WAIT_MS) end,
    lists:usort([Count || {_, Count} <- call(Node, holt_parallel, map, [Add, Ids, ?WAIT_MS])]).

%% Sets alarms, passivates the entities, and waits until each has had so many alarms.
await_alarms(Node, Ids, Count) ->
    Set = fun(Id) ->
        ok = holt_entity:call(?E, Id, {alarm, 300}, #{retry => true, timeout => ?WAIT_MS}),
        holt_entity:stop(?E, Id)
    end,
    ok = call(Node, lists, foreach, [Set, Ids]),
    Alarms = fun(Id) -> maps:get(alarm, element(2, holt_entity:peek(?E, Id)), 0) end,
    Counts = fun() -> lists:usort(call(Node, lists, map, [Alarms, Ids])) end,
    wait_until(fun() -> Counts() =:= [Count] end, ?WAIT_MS).
