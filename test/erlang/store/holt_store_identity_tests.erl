%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs holt_store_identity on simulated nodes that boot, connect, stop and lose their
%% database.  Answers are late, and announcements late or repeated.
-module(holt_store_identity_tests).

-include_lib("eunit/include/eunit.hrl").

-export([seeds/1]).

-define(SEEDS, 300).
-define(STEPS, 400).

%% `answer' is the event of the work under way.  `inbox' has the nodes to forget after that.
-record(node, {state, db, is_up = true, is_connected, answer = none, inbox = []}).

same_rows_are_never_refused_test_() ->
    seeds(fun() ->
        Rule = fun(World) -> ?assertEqual([], having(refused, World)) end,
        Settled = settle(run(#{}, [main], Rule)),
        ?assertEqual(maps:keys(Settled), having(passed, Settled))
    end).

one_database_remains_test_() ->
    seeds(fun() ->
        Settled = settle(run(#{}, [main, copy], fun(_World) -> ok end)),
        ?assertEqual([], having(pending, Settled) ++ having(failed, Settled)),
        ?assert(length(lists:usort([db(Name, Settled) || Name <- having(passed, Settled)])) =< 1)
    end).

%% A stray is older than every node of the cluster when it connects, but not than the cluster.
cluster_keeps_its_age_through_deploys_test() ->
    _ = rand:seed(exsss, 1),
    Stray = settle(boot(2, copy, true, #{})),
    Deploy = fun(Name, World) ->
        stop(hd(maps:keys(World)), settle(boot(Name, main, true, World)))
    end,
    Cluster = lists:foldl(Deploy, settle(boot(1, main, true, #{})), [3, 4, 5]),
    Met = settle(maps:merge(Cluster, Stray)),
    ?assertEqual({[5], [2]}, {having(passed, Met), having(refused, Met)}),
    ?assertEqual([2], having(refused, settle(stop(5, Met)))).

idle_stray_gives_way_to_a_younger_cluster_test_() ->
    seeds(fun() ->
        Cluster = settle(act(call, 3, boot(3, main, true, boot(2, main, true, #{})))),
        Met = maps:merge(stop(3, Cluster), settle(boot(1, copy, true, #{}))),
        Step = fun(_, World) -> act(pick([work, work, call]), pick([1, 2]), World) end,
        ?assertEqual([2], having(passed, settle(lists:foldl(Step, Met, lists:seq(1, 20)))))
    end).

%% The newcomer's clock is behind.
newcomer_never_passes_beside_a_peer_with_other_rows_test_() ->
    seeds(fun() ->
        Joined = boot(1, copy, true, boot(2, copy, true, settle(boot(9, main, true, #{})))),
        Step = fun(_, World) ->
            ?assertEqual([9], having(passed, World)),
            act(pick([work, work, work, retry, readmit]), pick([1, 2, 9]), World)
        end,
        ?assertEqual([1, 2], having(refused, settle(lists:foldl(Step, Joined, lists:seq(1, 60)))))
    end).

refusal_outlasts_a_restart_until_a_peer_finds_the_rows_test() ->
    _ = rand:seed(exsss, 1),
    Alone = stop(1, settle(boot(2, copy, true, settle(boot(1, main, true, #{}))))),
    Restarted = settle(rounds(act(restart, 2, act(outage, 2, Alone)))),
    ?assertEqual([2], having(refused, Restarted)),
    ?assertEqual([2, 3], having(passed, settle(boot(3, copy, true, Restarted)))).

refusal_names_one_peer_while_that_is_present_test() ->
    _ = rand:seed(exsss, 1),
    Refused = settle(boot(3, copy, true, settle(boot(2, main, true, #{})))),
    Joined = settle(boot(1, main, true, Refused)),
    Verdict = fun(World) -> holt_store_identity:verdict(state(3, World)) end,
    ?assertEqual({refused, {other_rows, 2}}, Verdict(Joined)),
    ?assertEqual({refused, {other_rows, 1}}, Verdict(settle(stop(2, Joined)))).

refusal_ends_when_the_type_of_the_peer_is_moved_test() ->
    _ = rand:seed(exsss, 1),
    Refused = settle(boot(2, copy, true, settle(boot(1, main, true, #{})))),
    Verdict = fun(Mark) ->
        Closed = step({surveyed, {closed, Mark}}, 1, Refused),
        Worked = lists:foldl(fun each/2, Closed, lists:duplicate(20, work)),
        holt_store_identity:verdict(state(2, Worked))
    end,
    ?assertEqual([{refused, {other_rows, 1}}, passed], lists:map(Verdict, [copying, moved])).

doubts_do_not_put_off_a_comparison_test() ->
    _ = rand:seed(exsss, 1),
    Met = maps:merge(settle(boot(1, main, true, #{})), settle(boot(2, copy, true, #{}))),
    Step = fun(_, World) -> act(work, 2, act(doubt, 2, World)) end,
    ?assertEqual([2], having(refused, lists:foldl(Step, Met, lists:seq(1, 10)))).

peer_without_its_store_blocks_no_deploy_test() ->
    _ = rand:seed(exsss, 1),
    Refused = settle(boot(1, copy, true, settle(boot(9, main, true, #{})))),
    Unproven = rounds(act(call, 2, boot(2, copy, true, act(outage, 9, Refused)))),
    ?assertEqual([2, 9], having(passed, Unproven)),
    ?assertEqual([9], having(passed, settle(Unproven))).

%%--------------------------------------------------------------------

seeds(Run) ->
    Try = fun(Seed) ->
        _ = rand:seed(exsss, Seed),
        try
            Run()
        catch
            error:Reason:Stack -> erlang:raise(error, {seed, Seed, Reason}, Stack)
        end
    end,
    {timeout, 120, fun() -> lists:foreach(Try, lists:seq(1, ?SEEDS)) end}.

run(Start, Dbs, Rule) ->
    Actions = [connect, disconnect, outage, restart, call, doubt, readmit, retry, retry],
    Step = fun(Time, World) ->
        ok = Rule(World),
        Names = maps:keys(World),
        case rand:uniform(30) of
            Roll when Names =:= []; Roll =< 2, length(Names) < 4 ->
                boot(Time, pick(Dbs), pick([true, true, false]), World);
            3 ->
                stop(pick(Names), World);
            _ ->
                act(pick(Actions ++ lists:duplicate(25, work)), pick(Names), World)
        end
    end,
    lists:foldl(Step, Start, lists:seq(1, ?STEPS)).

%% Ends all faults.  A node that has passed then has nothing left to do.
settle(World) ->
    Up = maps:map(fun(_Name, Node) -> Node#node{is_up = true} end, World),
    Settled = rounds(each(connect, Up)),
    Waits = [holt_store_identity:retry_ms(state(Name, Settled)) || Name <- having(passed, Settled)],
    ?assertEqual([], [Ms || Ms <- Waits, Ms =/= infinity]),
    Settled.

rounds(World) ->
    Round = [retry | lists:duplicate(20, work)],
    lists:foldl(fun each/2, World, lists:append(lists:duplicate(4, Round))).

each(Action, World) ->
    lists:foldl(fun(Name, Next) -> act(Action, Name, Next) end, World, maps:keys(World)).

%% A node's name is also the time of its boot.
boot(Name, Db, IsConnected, World) ->
    State = holt_store_identity:new(database, {Name, Name}, passed),
    World#{Name => #node{state = State, db = Db, is_connected = IsConnected}}.

stop(Name, World) ->
    maps:remove(Name, act(disconnect, Name, World)).

act(Action, Name, World) ->
    act(Action, Name, map_get(Name, World), World).

act(connect, Name, Node, World) ->
    World#{Name := Node#node{is_connected = true}};
act(disconnect, Name, #node{inbox = Inbox} = Node, World) ->
    Alone = Node#node{is_connected = false, inbox = Inbox ++ peers(Name, World)},
    (notify(peers(Name, World), Name, World))#{Name := Alone};
act(call, Name, _Node, World) ->
    step(called, Name, World);
act(Event, Name, #node{answer = none}, World) when Event =:= doubt; Event =:= readmit ->
    step(Event, Name, World);
act(Event, _Name, _Busy, World) when Event =:= doubt; Event =:= readmit ->
    World;
act(restart, Name, #node{state = State} = Node, World) ->
    Kept = holt_store_identity:lasting_verdict(State),
    New = holt_store_identity:new(database, {?STEPS, rand:uniform()}, Kept),
    World#{Name := Node#node{state = New, answer = none}};
act(outage, Name, Node, World) ->
    World#{Name := Node#node{is_up = not Node#node.is_up}};
act(retry, Name, #node{answer = none, state = State}, World) ->
    case holt_store_identity:retry_ms(State) of
        infinity -> World;
        _Ms -> step(retry, Name, World)
    end;
act(retry, _Name, _Busy, World) ->
    World;
act(work, Name, #node{answer = none, inbox = [Peer | Rest]} = Node, World) ->
    step({forget, Peer}, Name, World#{Name := Node#node{inbox = Rest}});
act(work, Name, #node{answer = none, state = State} = Node, World) ->
    Work = holt_store_identity:next(peers(Name, World), State),
    World#{Name := Node#node{answer = answer(Work, Node, World)}};
act(work, Name, #node{answer = Event} = Node, World) ->
    step(Event, Name, World#{Name := Node#node{answer = none}}).

answer(idle, _Node, _World) ->
    none;
answer(Work, _Node, _World) when Work =:= found; Work =:= promote ->
    Work;
answer(survey, #node{is_up = true}, _World) ->
    {surveyed, ok};
answer(survey, _Node, _World) ->
    {surveyed, {failed, down}};
answer({ask, Peers}, _Node, World) ->
    {asked, [{Peer, lineage(Peer, World)} || Peer <- Peers]};
answer({compare, _Peers}, #node{is_up = false}, _World) ->
    {compared, {error, down}};
answer({compare, Peers}, #node{db = Db}, World) ->
    {compared, [{Peer, find(Db, lineage(Peer, World), map_get(Peer, World))} || Peer <- Peers]}.

find(_Db, none, _Peer) -> none;
find(_Db, _Lineage, #node{is_up = false}) -> silent;
find(Db, Lineage, #node{db = Db}) -> {same, Lineage};
find(_Db, Lineage, _Peer) -> {other, Lineage}.

step(Event, Name, World) ->
    #node{state = State} = Node = map_get(Name, World),
    Next = World#{Name := Node#node{state = holt_store_identity:step(Event, State)}},
    New = lineage(Name, Next),
    Told = [P || New =/= lineage(Name, World), P <- peers(Name, World), lineage(P, World) =/= New],
    notify(Told ++ pick([[], Told]), Name, Next).

notify(Peers, Name, World) ->
    Add = fun(Node) -> Node#node{inbox = Node#node.inbox ++ [Name]} end,
    lists:foldl(fun(Peer, Next) -> maps:update_with(Peer, Add, Next) end, World, Peers).

peers(Name, World) ->
    Connected = [Peer || {Peer, #node{is_connected = true}} <- maps:to_list(World)],
    [Peer || lists:member(Name, Connected), Peer <- Connected -- [Name]].

having(Kind, World) ->
    Has = fun(Name) -> kind(holt_store_identity:verdict(state(Name, World))) =:= Kind end,
    lists:filter(Has, maps:keys(World)).

kind({Kind, _Reason}) -> Kind;
kind(Kind) -> Kind.

state(Name, World) -> (map_get(Name, World))#node.state.
db(Name, World) -> (map_get(Name, World))#node.db.
lineage(Name, World) -> holt_store_identity:standing(state(Name, World)).
pick(List) -> lists:nth(rand:uniform(length(List)), List).
