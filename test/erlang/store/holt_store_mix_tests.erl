%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs holt_store_identity on simulated nodes, some with the map and some with one database.
%% Answers are late or missing, and an entity may still write after its node has been refused.
-module(holt_store_mix_tests).

-include_lib("eunit/include/eunit.hrl").

%% `answer' is the event of the work under way, and `inbox' has those that wait for it.  A map's
%% states stay on their node, as if replication lagged for ever.
-record(node, {side, state, answer = none, inbox = [], has_entities = false, has_states = false}).
-record(world, {nodes = #{}, has_rows = false, is_faulty = true, marks = #{}}).

the_two_sides_never_both_serve_test_() ->
    seeds(fun() ->
        Rule = fun(World) ->
            Maps = maps:values(maps:with(named(map, World), World#world.nodes)),
            IsUsed = fun(Node) -> Node#node.has_entities orelse Node#node.has_states end,
            ?assertNot(serving(database, World) =/= [] andalso lists:any(IsUsed, Maps))
        end,
        Settled = settle(run(settle(boot(pick([map, database]), #world{})), Rule)),
        case [Node || #node{has_states = true} = Node <- maps:values(Settled#world.nodes)] of
            [] -> assert_winner(database, Settled);
            _ -> assert_winner(map, Settled)
        end
    end).

map_with_states_is_never_interrupted_test_() ->
    seeds(fun() ->
        Rule = fun(World) ->
            ?assertEqual({passed, []}, {verdict(1, World), serving(database, World)})
        end,
        assert_winner(map, settle(run(map_with_states(), Rule)))
    end).

database_with_rows_beats_all_maps_test_() ->
    seeds(fun() ->
        Start = (map_with_states())#world{has_rows = true},
        assert_winner(database, settle(run(Start, fun(_World) -> ok end)))
    end).

%% The nodes with the database leave one by one.  Some of the maps are empty.
refused_map_serves_its_states_once_the_databases_have_gone_test_() ->
    seeds(fun() ->
        Start = (map_with_states())#world{has_rows = true},
        Refused = settle(run(Start, fun(_World) -> ok end)),
        Rule = fun(#world{nodes = Nodes} = World) ->
            MayServe = [
                Name
             || named(database, World) =:= [],
                {Name, #node{has_states = true}} <- maps:to_list(Nodes)
            ],
            ?assertEqual([], serving(map, World) -- MayServe),
            MayServe
        end,
        Leave = fun(Name, World) -> steps(200, fun disturb/1, Rule, stop(Name, World)) end,
        Left = settle(lists:foldl(Leave, Refused, named(database, Refused))),
        ?assertMatch([1 | _], Rule(Left)),
        ?assertEqual(Rule(Left), serving(map, Left))
    end).

moved_map_stays_refused_once_the_database_has_gone_test() ->
    Refused = settle(boot(database, (map_with_states())#world{has_rows = true})),
    Unnoticed = Refused#world{marks = #{map => moved}},
    ?assertEqual([], serving(map, settle(stop(2, Unnoticed)))).

database_is_not_interrupted_by_new_maps_test_() ->
    seeds(fun() ->
        Rule = fun(World) ->
            ?assertEqual({passed, []}, {verdict(1, World), serving(map, World)})
        end,
        run(settle(boot(database, #world{})), Rule)
    end).

%% The map stalls at any point of its start, maybe with an answer that is about to be outdated.
database_waits_for_a_map_that_is_starting_test_() ->
    seeds(fun() ->
        Work = fun(Name, Start) ->
            Step = fun(_, World) ->
                ?assert(serving(map, World) =:= [] orelse serving(database, World) =:= []),
                act(work, Name, World)
            end,
            lists:foldl(Step, Start, lists:seq(1, rand:uniform(14)))
        end,
        Both = boot(map, boot(database, #world{is_faulty = false})),
        assert_winner(database, settle(lists:foldl(Work, Both, [1, 2, 1, 2])))
    end).

refusal_outlasts_the_peer_and_a_restart_test() ->
    Alone = settle(stop(1, settle(boot(database, map_with_states())))),
    ?assertEqual({refused, {peer_has_map, 1}}, verdict(2, settle(act(restart, 2, Alone)))).

empty_map_resumes_only_if_the_database_was_not_used_test() ->
    Yielded = settle(boot(database, settle(boot(map, #world{})))),
    ?assertEqual(passed, verdict(1, settle(stop(2, Yielded)))),
    Used = settle(act(activate, 2, Yielded)),
    ?assertEqual({refused, {peer_has_database, 2}}, verdict(1, settle(stop(2, Used)))).

copy_admits_the_refused_node_once_it_is_complete_test() ->
    Refused = settle(boot(database, map_with_states())),
    Partial = mark(#{database => incomplete}, Refused#world{has_rows = true}),
    assert_winner(map, Partial),
    Committed = mark(#{database => incomplete, map => moved}, Partial),
    ?assertEqual([], serving(map, Committed) ++ serving(database, Committed)),
    Opened = mark(#{map => moved}, Committed),
    ?assertEqual({{refused, moved}, passed}, {verdict(1, Opened), verdict(2, Opened)}),
    ?assert(holt_store_identity:is_paused(state(1, Opened))),
    ?assertNot(holt_store_identity:is_paused(state(3, settle(boot(map, Opened))))).

joiner_waits_for_the_mark_of_a_closed_map_test() ->
    Closed = mark(#{map => moved}, map_with_states()),
    Joined = boot(map, Closed#world{marks = #{}, is_faulty = false}),
    Worked = lists:foldl(fun(_, World) -> act(work, 2, World) end, Joined, lists:seq(1, 20)),
    ?assertEqual(pending, verdict(2, Worked)),
    assert_winner(map, settle(Worked)).

%%--------------------------------------------------------------------

seeds(Run) ->
    holt_store_identity_tests:seeds(Run).

assert_winner(Side, World) ->
    ?assertEqual(named(Side, World), serving(map, World) ++ serving(database, World)).

map_with_states() ->
    act(write, 1, act(activate, 1, settle(boot(map, #world{})))).

mark(Marks, World) ->
    settle(each({inform, {resurvey, 1}}, World#world{marks = Marks})).

%% Writes are rare, so that many runs have an empty map at the takeover.
run(Start, Rule) ->
    Actions = [activate, activate, passivate, retry, retry, retry | lists:duplicate(14, work)],
    Step = fun(World) ->
        Name = pick(maps:keys(World#world.nodes)),
        case rand:uniform(40) of
            1 -> act(write, Name, World);
            _ -> act(pick(Actions), Name, World)
        end
    end,
    Join = fun(Side, World) -> steps(pick([2, 30, 200]), Step, Rule, boot(Side, World)) end,
    lists:foldl(Join, Start, [pick([map, database]), database, map, pick([map, database])]).

steps(0, _Step, _Rule, World) ->
    World;
steps(Count, Step, Rule, World) ->
    Rule(World),
    steps(Count - 1, Step, Rule, Step(World)).

%% A node asks a peer again after its announcement, and all of them after its own restart.
disturb(#world{nodes = Nodes} = World) ->
    [Name, Peer] = [pick(maps:keys(Nodes)) || _ <- [name, peer]],
    Rare = pick([restart, {inform, {forget, Peer}}]),
    act(pick([Rare, retry, retry | lists:duplicate(7, work)]), Name, World).

settle(World) ->
    Round = [passivate, retry | lists:duplicate(15, work)],
    Actions = lists:append(lists:duplicate(6, Round)),
    (lists:foldl(fun each/2, World#world{is_faulty = false}, Actions))#world{is_faulty = true}.

each(Action, #world{nodes = Nodes} = World) ->
    lists:foldl(fun(Name, Next) -> act(Action, Name, Next) end, World, maps:keys(Nodes)).

boot(Side, #world{nodes = Nodes} = World) ->
    Name = lists:max([0 | maps:keys(Nodes)]) + 1,
    State = holt_store_identity:new(Side, {Name, Name}, passed),
    set(Name, #node{side = Side, state = State}, World).

stop(Name, #world{nodes = Nodes} = World) ->
    each({inform, {connection, Name}}, World#world{nodes = maps:remove(Name, Nodes)}).

act(Action, Name, World) ->
    act(Action, Name, node_of(Name, World), World).

act({inform, Event}, Name, #node{inbox = Inbox} = Node, World) ->
    set(Name, Node#node{inbox = lists:uniq(Inbox ++ [Event])}, World);
act(retry, Name, #node{state = State, answer = Answer}, World) ->
    case Answer =:= none andalso holt_store_identity:retry_ms(State) =/= infinity of
        true -> act({inform, retry}, Name, World);
        false -> World
    end;
act(activate, Name, Node, World) ->
    case verdict(Name, World) of
        passed -> act({inform, called}, Name, Node#node{has_entities = true}, World);
        _ -> World
    end;
act(passivate, Name, Node, World) ->
    set(Name, Node#node{has_entities = false}, World);
act(write, _Name, #node{has_entities = false}, World) ->
    World;
act(write, Name, #node{side = map} = Node, World) ->
    set(Name, Node#node{has_states = true}, World);
act(write, _Name, #node{side = database}, World) ->
    World#world{has_rows = true};
act(restart, Name, #node{side = Side, state = State, has_states = HasStates}, World) ->
    New = holt_store_identity:new(Side, {Name, Name}, holt_store_identity:lasting_verdict(State)),
    set(Name, #node{side = Side, state = New, has_states = HasStates}, World);
act(work, Name, #node{answer = none, inbox = [], state = State} = Node, World) ->
    Work = holt_store_identity:next(maps:keys(World#world.nodes) -- [Name], State),
    set(Name, Node#node{answer = answer(Work, Name, Node, World)}, World);
act(work, Name, #node{answer = Answer, inbox = Inbox, state = State} = Node, World) ->
    Next = lists:foldl(fun holt_store_identity:step/2, State, lists:delete(none, [Answer | Inbox])),
    set(Name, Node#node{answer = none, inbox = [], state = Next}, World).

answer(idle, _Name, _Node, _World) ->
    none;
answer(survey, _Name, #node{side = Side}, World) ->
    {surveyed, table(Side, World)};
answer({ask, Peers}, _Name, #node{side = Side, state = State}, World) ->
    %% Any other node passes for lack of evidence if its peers are silent.
    IsRefused = holt_store_identity:lasting_verdict(State) =/= passed,
    Ask = fun
        (Peer) when Side =:= map, IsRefused -> or_fault(standing(Side, Peer), silent, World);
        (Peer) -> standing(Side, Peer)
    end,
    {asked, [{Peer, Ask(node_of(Peer, World))} || Peer <- Peers]};
answer({compare, Peers}, _Name, _Node, World) ->
    {compared, [{Peer, find(standing(database, node_of(Peer, World)))} || Peer <- Peers]};
answer({weigh, Peers}, Name, #node{side = Side} = Node, World) ->
    Stances = [{P, or_fault(stance(Name, node_of(P, World)), silent, World)} || P <- Peers],
    case {table(Side, World), Side} of
        {ok, database} -> {weighed, World#world.has_rows, Stances};
        {ok, map} -> {weighed, Node#node.has_states, Stances};
        _ -> {weighed, unknown, Stances}
    end;
answer(FoundOrPromote, _Name, _Node, _World) ->
    FoundOrPromote.

table(Side, #world{marks = Marks}) when is_map_key(Side, Marks) -> {closed, map_get(Side, Marks)};
table(map, _World) -> ok;
table(database, World) -> or_fault(ok, {failed, down}, World).

standing(Side, #node{side = Side, state = State}) -> holt_store_identity:standing(State);
standing(_Side, _Peer) -> mixed.

find(none) -> none;
find(Lineage) -> {same, Lineage}.

stance(Asker, #node{side = database, state = State}) ->
    holt_store_identity:database_stance(Asker, State);
stance(_Asker, #node{state = State, has_entities = HasEntities, has_states = HasStates}) ->
    holt_store_mix:map_stance(holt_store_identity:phase(State), HasEntities, HasStates).

or_fault(Result, _Fault, #world{is_faulty = false}) -> Result;
or_fault(Result, Fault, _World) -> pick([Fault | lists:duplicate(7, Result)]).

named(Side, #world{nodes = Nodes}) ->
    [Name || {Name, #node{side = Its}} <- maps:to_list(Nodes), Its =:= Side].

serving(Side, World) -> [Name || Name <- named(Side, World), verdict(Name, World) =:= passed].
verdict(Name, World) -> holt_store_identity:verdict(state(Name, World)).
state(Name, World) -> (node_of(Name, World))#node.state.
node_of(Name, #world{nodes = Nodes}) -> map_get(Name, Nodes).
set(Name, Node, #world{nodes = Nodes} = World) -> World#world{nodes = Nodes#{Name => Node}}.
pick(List) -> lists:nth(rand:uniform(length(List)), List).
