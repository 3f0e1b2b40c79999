%% SPDX-License-Identifier: Apache-2.0
%% @doc A seeded simulation of three hosts.  Weights and names travel on separate channels, each in
%% order and with any delay.  Nodes lose and regain the database, are drained and weighed, and one
%% may be killed.  A synchronization or a warm-up may fail.
%%
%% In a run with callers, each node has one that may overrule the members.  Weights then arrive
%% within a tick, and names and synchronizations still take any time.
%%
%% In a run with boots, the nodes finish booting one by one.
%%
%% In a run with rivals, some nodes start entities wherever they are called, and one may join late.
%% Questions and answers come in any order, or twice, or never.
-module(holt_entity_hosting_tests).

-include_lib("eunit/include/eunit.hrl").

-define(NODES, [a, b, c]).
-define(SEEDS, 400).
-define(CALLER_SEEDS, 200).
-define(RIVAL_SEEDS, 200).
-define(BOOT_SEEDS, 200).
-define(STEPS, 800).

-define(ABLE, #{weight => 1, status => able, is_booting => false}).

-record(node, {
    hosting = holt_entity_hosting:new(true),
    %% What this node has published, the latest first, and how much of each peer's it has seen.
    entries = [#{weight => 1, status => none, is_booting => false}],
    seen = #{a => 1, b => 1, c => 1},
    claims = [],
    seen_claims = #{a => 0, b => 0, c => 0},
    running = [],
    given_weight = 1,
    is_drained = false,
    has_database = true,
    is_booting = false,
    gate = pending,
    %% The number, the lost nodes, and what is still awaited of each peer.
    sync = none,
    is_warming_up = false,
    caught_up = [],
    refusals = holt_entity_refusals:new(),
    %% The view in which a process has found the gate open, and has yet to reserve.
    entering = none,
    %% The number of the reservation, its view, and each rival's answer or `asked'.
    reservation = none
}).

no_seed_breaks_a_rule_test_() ->
    {timeout, 120, fun() ->
        Starts = [play(Seed, fun(Effect) -> Effect end) || Seed <- lists:seq(1, ?SEEDS)],
        ?assert(lists:sum(Starts) > 5 * ?SEEDS)
    end}.

no_boot_breaks_a_rule_test_() ->
    {timeout, 120, fun() ->
        Starts = [play_boots(Seed) || Seed <- lists:seq(1, ?BOOT_SEEDS)],
        ?assert(lists:sum(Starts) > 5 * ?BOOT_SEEDS)
    end}.

%% The map of a member that was alone is incomplete for a moment, as another joins.
booting_member_takes_over_only_from_one_that_keeps_lacking_the_store_test() ->
    Booting = #{weight => 0, status => able, is_booting => true},
    View = fun(Status) ->
        Members = #{a => Booting, b => maps:put(status, Status, ?ABLE)},
        {view, (view(a, Members, 1))#{is_booting := true}}
    end,
    {Able, _} = holt_entity_hosting:step(View(able), 0, holt_entity_hosting:new(false)),
    {Waiting, [{look, Ms}]} = holt_entity_hosting:step(View(unable), 100, Able),
    {_, Early} = holt_entity_hosting:step(View(unable), 99 + Ms, Waiting),
    {_, Late} = holt_entity_hosting:step(View(unable), 100 + Ms, Waiting),
    ?assertEqual({[], [restore]}, {[W || {weight, W} <- Early], [W || {weight, W} <- Late]}).

%% Members that leave at the same time may each count on the other.
members_that_leave_early_never_all_stay_away_test_() ->
    Play = fun(Seed) -> length(open_nodes(play_stop(Seed, [leave]))) end,
    {timeout, 120, ?_assertEqual(1, lists:min(lists:map(Play, lists:seq(1, 50))))}.

members_that_are_asked_to_stay_take_entities_unless_drained_test_() ->
    Stay = fun(Name, World) -> act(stay, Name, World) end,
    Play = fun(Seed) ->
        Drained = act(drain, c, play_stop(Seed, [leave, stay])),
        open_nodes(lists:foldl(Stay, Drained, ?NODES))
    end,
    {timeout, 120, ?_assertEqual([[a, b]], lists:usort(lists:map(Play, lists:seq(1, 50))))}.

play_stop(Seed, Events) ->
    rand:seed(exsss, Seed),
    Actions = Events ++ [look, {deliver, entry}, {deliver, claim}, sync, start],
    Step = fun(_, World) -> act(pick(Actions), pick(?NODES), World) end,
    lists:foldl(Step, settle(new(fun(Effect) -> Effect end)), lists:seq(1, 30)).

open_nodes(World) ->
    #{nodes := Nodes} = settle(World),
    lists:sort([Name || {Name, #node{gate = {open, _}}} <- maps:to_list(Nodes)]).

entities_start_twice_without_the_synchronization_test() ->
    Skip = fun
        ({synchronize, Number, #{lost := Lost}}) -> {skip_peers, Number, Lost};
        (Effect) -> Effect
    end,
    ?assertError({started_twice, _}, [play(Seed, Skip) || Seed <- lists:seq(1, ?SEEDS)]).

no_caller_starts_a_second_copy_test_() ->
    {timeout, 120, fun() ->
        Starts = [play_callers(Seed, holt_entity_refusals) || Seed <- lists:seq(1, ?CALLER_SEEDS)],
        ?assert(lists:sum(Starts) > 5 * ?CALLER_SEEDS)
    end}.

entities_start_twice_if_any_old_refusal_counts_test_() ->
    Play = fun() -> [play_callers(Seed, hasty) || Seed <- lists:seq(1, ?CALLER_SEEDS)] end,
    {timeout, 120, ?_assertError({started_twice, _}, Play())}.

no_rival_starts_a_second_copy_test_() ->
    {timeout, 120, fun() ->
        Starts = [play_rivals(Seed, none) || Seed <- lists:seq(1, ?RIVAL_SEEDS)],
        ?assert(lists:sum(Starts) > 2 * ?RIVAL_SEEDS)
    end}.

each_step_of_a_reservation_is_needed_test_() ->
    Play = fun(Flaw) -> [play_rivals(Seed, Flaw) || Seed <- lists:seq(1, ?RIVAL_SEEDS)] end,
    [
        {lists:flatten(io_lib:write(Flaw)), {timeout, 120, ?_assertError({Rule, _}, Play(Flaw))}}
     || {Flaw, Rule} <- [
            {none_asks, started_twice},
            {hash_does_not_ask, started_twice},
            {outdated_view, started_twice},
            {{give_way, names}, started_twice},
            {{names_after_reservation, names}, started_twice},
            {{give_way, names_after_reservation}, never_started}
        ]
    ].

placement_by_hash_asks_no_peer_test() ->
    Members = maps:from_keys(?NODES, #{can_host => true, places_by_hash => true}),
    ?assertEqual([], holt_entity_rivals:rivals(a, Members)),
    CallOnly = #{can_host => false, places_by_hash => false},
    ?assertEqual([b], holt_entity_rivals:rivals(a, Members#{c := CallOnly})).

caller_overrules_members_that_keep_refusing_test() ->
    Plan = fun(Answers) ->
        Add = fun({Refusal, Member, View, Ms}, Earlier) ->
            holt_entity_refusals:add(Refusal, Member, View, Ms, Earlier)
        end,
        holt_entity_refusals:plan(view, lists:foldl(Add, holt_entity_refusals:new(), Answers))
    end,
    [First, Last] = [{closed, a, view, Ms} || Ms <- [0, 1000]],
    ?assertEqual({overrule, [a]}, Plan([First, Last])),
    ?assertEqual({overrule, [a, b]}, Plan([First, Last, {closed, b, view, 1001}])),
    ?assertEqual({overrule, []}, Plan([{not_first, a, view, Ms} || Ms <- [0, 1000]])),
    ?assertEqual(in_line, Plan([First, {closed, a, view, 999}])),
    ?assertEqual(in_line, Plan([First, {pending, a, view, 500}, Last])),
    ?assertEqual(in_line, Plan([{closed, a, earlier, 0}, Last])),
    ?assertEqual(in_line, Plan([{closed, a, earlier, Ms} || Ms <- [0, 1000]])).

only_a_peer_that_has_changed_is_awaited_test() ->
    Able = ?ABLE,
    Step = fun(Members, Before) ->
        {Next, Effects} = holt_entity_hosting:step({view, view(a, Members, 1)}, 0, Before),
        [{Number, Nodes}] = [{N, Nodes} || {synchronize, N, #{unchanged := Nodes}} <- Effects],
        {Nodes, element(1, holt_entity_hosting:step({done, {synchronize, Number}}, 0, Next))}
    end,
    Views = [
        #{a => Able, b => Able},
        #{a => Able, b => Able, c => Able},
        #{a => Able, b => Able#{weight := 2}, c => Able},
        #{a => Able#{weight := 2}, b => Able#{weight := 2}, c => Able}
    ],
    {Unchanged, _} = lists:mapfoldl(Step, holt_entity_hosting:new(false), Views),
    ?assertEqual([[], [b], [c], []], Unchanged).

outage_of_all_nodes_changes_nothing_test() ->
    rand:seed(exsss, 1),
    Before = settle(new(fun(Effect) -> Effect end)),
    Lose = fun(Name, World) -> change(Name, fun(N) -> N#node{has_database = false} end, World) end,
    After = settle(lists:foldl(Lose, Before, ?NODES)),
    Entries = fun(World) -> [(node_of(Name, World))#node.entries || Name <- ?NODES] end,
    ?assertEqual(Entries(Before), Entries(After)).

only_a_member_that_has_just_joined_gives_way_for_its_map_test() ->
    Able = ?ABLE,
    View = fun(IsRestoring) ->
        {view, (view(a, #{a => Able, b => Able}, 1))#{is_restoring := IsRestoring}}
    end,
    Effects = fun(Ms) ->
        {Joined, _} = holt_entity_hosting:step(View(false), 0, holt_entity_hosting:new(false)),
        {Restoring, _} = holt_entity_hosting:step(View(true), Ms, Joined),
        element(2, holt_entity_hosting:step(View(true), Ms + 1000, Restoring))
    end,
    ?assert(lists:member({weight, withhold}, Effects(100))),
    ?assertEqual([], Effects(60000)).

play(Seed, Fault) ->
    rand:seed(exsss, Seed),
    Step = fun(_, World) -> act(pick(actions()), pick(names(World)), World) end,
    Played = lists:foldl(Step, new(Fault), lists:seq(1, ?STEPS)),
    ok = check_at_rest(Seed, settle(Played)),
    lists:sum([length((node_of(Name, Played))#node.claims) || Name <- names(Played)]).

play_boots(Seed) ->
    rand:seed(exsss, Seed),
    Step = fun(_, World) -> act(pick(boot_actions()), pick(names(World)), World) end,
    Begin = fun(Node) ->
        publish(#{status => unable, is_booting => true}, Node#node{is_booting = true})
    end,
    Nodes = maps:from_list([{Name, pick([#node{}, Begin(#node{})])} || Name <- ?NODES]),
    First = #{now => 0, fault => fun(Effect) -> Effect end, nodes => Nodes},
    Played = lists:foldl(Step, lists:foldl(fun look/2, First, ?NODES), lists:seq(1, ?STEPS)),
    Rested = settle(Played),
    ok = check_at_rest(Seed, Rested),
    ok = check_at_rest(Seed, settle(lists:foldl(fun boot/2, Rested, names(Rested)))),
    lists:sum([length((node_of(Name, Played))#node.claims) || Name <- names(Played)]).

boot_actions() ->
    case rand:uniform(400) of
        1 -> [boot];
        _ -> actions()
    end.

boot(Name, World) ->
    look(Name, change(Name, fun(Node) -> Node#node{is_booting = false} end, World)).

play_callers(Seed, Callers) ->
    rand:seed(exsss, Seed),
    Step = fun(_, World) -> act_timely(pick(caller_actions()), pick(names(World)), World) end,
    First = (new(fun(Effect) -> Effect end))#{callers => Callers},
    Played = lists:foldl(Step, First, lists:seq(1, ?STEPS)),
    lists:sum([length((node_of(Name, Played))#node.claims) || Name <- names(Played)]).

caller_actions() ->
    case rand:uniform(40) of
        1 -> [rejoin, rejoin, rejoin, database, {weigh, 5}, {weigh, 0}, fail];
        _ -> [probe, tick, tick, {deliver, claim}, sync, sync, sync, start]
    end.

%% All callers want one entity, which is passivated often.
act_timely(tick, Name, World) ->
    Current = lists:foldl(fun deliver_entries/2, act(tick, Name, World), names(World)),
    lists:foldl(fun attempt/2, Current, names(World));
act_timely(start, Name, World) ->
    attempt(Name, act(passivate, pick(names(World)), World));
act_timely(rejoin, Name, World) ->
    Refused = lists:foldl(fun attempt/2, act({weigh, 0}, Name, World), names(World)),
    act({weigh, 1}, Name, Refused);
act_timely(Action, Name, World) ->
    act(Action, Name, World).

deliver_entries(Name, #{nodes := Nodes} = World) ->
    Seen = maps:map(fun(_, #node{entries = All}) -> length(All) end, Nodes),
    look(Name, change(Name, fun(Node) -> Node#node{seen = Seen} end, World)).

new(Fault) ->
    World = #{now => 0, fault => Fault, nodes => maps:from_keys(?NODES, #node{})},
    lists:foldl(fun look/2, World, ?NODES).

actions() ->
    Common = [look, probe, tick, {deliver, entry}, {deliver, entry}, sync, sync, start, start],
    case rand:uniform(25) of
        1 -> [database, database, drain, {weigh, 1}, {weigh, 5}, {weigh, 0}, {weigh, 2}, kill];
        2 -> [passivate, passivate, passivate, fail];
        Number when Number < 5 -> [{deliver, claim}];
        _ -> Common
    end.

%% Time passes and every message arrives.
settle(World) ->
    Actions = [probe, tick, {deliver, entry}, {deliver, claim}, look, sync],
    Steps = [{Action, Name} || _ <- lists:seq(1, 60), Action <- Actions, Name <- names(World)],
    Step = fun
        ({{deliver, Kind}, Name}, Next) -> deliver_all(Kind, Name, Next);
        ({Action, Name}, Next) -> act(Action, Name, Next)
    end,
    lists:foldl(Step, World, Steps).

deliver_all(Kind, Name, World) ->
    lists:foldl(fun(Peer, Next) -> deliver(Kind, Peer, Name, Next) end, World, ?NODES -- [Name]).

%% A node with the database has its weight unless it is drained.  One without it has none, if a node
%% with the database takes entities.  Nor has a booting one, if that node is booted.
check_at_rest(Seed, World) ->
    Nodes = [node_of(Name, World) || Name <- names(World)],
    Takers = [W || #node{has_database = true, entries = [#{weight := W} | _]} <- Nodes, W > 0],
    Booted = [
        W
     || #node{has_database = true, is_booting = false, entries = [#{weight := W} | _]} <- Nodes,
        W > 0
    ],
    Check = fun(#node{entries = [#{weight := Weight} | _], gate = Gate} = Node) ->
        case Node of
            #node{is_drained = true} -> ?assertEqual(0, Weight, Seed);
            #node{has_database = false} when Takers =/= [] -> ?assertEqual(0, Weight, Seed);
            #node{is_booting = true} when Booted =/= [] -> ?assertEqual(0, Weight, Seed);
            #node{has_database = true} -> ?assertEqual(Node#node.given_weight, Weight, Seed);
            #node{has_database = false} -> ok
        end,
        ?assertEqual(Weight =:= 0, Gate =:= closed, Seed),
        Node#node.has_database andalso ?assertNotEqual(pending, Gate, Seed)
    end,
    lists:foreach(Check, Nodes).

%%--------------------------------------------------------------------
%% Actions

act(tick, _Name, #{now := Now} = World) ->
    World#{now := Now + rand:uniform(200)};
act(boot, Name, World) ->
    boot(Name, World);
act(look, Name, World) ->
    look(Name, World);
act(probe, Name, World) ->
    Others = [(node_of(Peer, World))#node.has_database || Peer <- names(World), Peer =/= Name],
    case {(node_of(Name, World))#node.has_database, lists:member(true, Others)} of
        {false, false} -> World;
        {HasDatabase, _} -> step({has_database, HasDatabase}, Name, look(Name, World))
    end;
act({deliver, Kind}, Name, World) ->
    deliver(Kind, pick(?NODES -- [Name]), Name, World);
act(sync, Name, World) ->
    end_warm_up(done, Name, synchronize((node_of(Name, World))#node.sync, Name, World));
act(fail, Name, World) ->
    fail((node_of(Name, World))#node.sync, Name, end_warm_up(failed, Name, World));
act(start, Name, World) ->
    start(rand:uniform(30), Name, World);
act(passivate, Name, World) ->
    change(Name, fun(Node) -> Node#node{running = []} end, World);
act(database, Name, World) ->
    change(Name, fun(Node) -> Node#node{has_database = not Node#node.has_database} end, World);
act(Event, Name, World) when Event =:= leave; Event =:= stay ->
    step(Event, Name, look(Name, World));
act(drain, Name, World) ->
    Drained = change(Name, fun(N) -> publish(#{weight => 0}, N#node{is_drained = true}) end, World),
    step(drained, Name, look(Name, Drained));
act({weigh, Weight}, Name, World) ->
    Weigh = fun(Node) ->
        publish(#{weight => Weight}, Node#node{given_weight = Weight, is_drained = false})
    end,
    look(Name, change(Name, Weigh, World));
act(kill, Name, #{nodes := Nodes} = World) when map_size(Nodes) =:= 3 ->
    World#{nodes := maps:remove(Name, Nodes)};
act(kill, _Name, World) ->
    World.

deliver(Kind, Peer, Name, #{nodes := Nodes} = World) ->
    #node{seen = Seen, seen_claims = Claims} = Node = node_of(Name, World),
    Next =
        case {Kind, Nodes} of
            {entry, #{Peer := #node{entries = All}}} ->
                Node#node{seen = Seen#{Peer => min(length(All), maps:get(Peer, Seen, 0) + 1)}};
            {claim, #{Peer := #node{claims = All}}} ->
                Count = min(length(All), map_get(Peer, Claims) + 1),
                Node#node{seen_claims = Claims#{Peer := Count}};
            {entry, _Killed} ->
                Node#node{seen = maps:remove(Peer, Seen)};
            {claim, _Killed} ->
                Node
        end,
    replace(Name, Next, World).

%% As holt_entity_sync: the peer gets this node's entry, and then this node the peer's names.
synchronize(none, _Name, World) ->
    World;
synchronize({Number, Lost, []}, Name, World) ->
    Ended = fun(Node) -> Node#node{sync = none, caught_up = Lost ++ Node#node.caught_up} end,
    step({done, {synchronize, Number}}, Name, look(Name, change(Name, Ended, World)));
synchronize({Number, Lost, Waits}, Name, World) ->
    Left = lists:flatmap(fun(Wait) -> await(Wait, Name, World) end, Waits),
    change(Name, fun(Node) -> Node#node{sync = {Number, Lost, Left}} end, World).

fail(none, _Name, World) ->
    World;
fail({Number, _Lost, _Waits}, Name, World) ->
    Ended = change(Name, fun(Node) -> Node#node{sync = none} end, World),
    step({failed, {synchronize, Number}}, Name, look(Name, Ended)).

end_warm_up(Outcome, Name, World) ->
    case node_of(Name, World) of
        #node{is_warming_up = true} = Node ->
            Ended = replace(Name, Node#node{is_warming_up = false}, World),
            step({Outcome, warm_up}, Name, look(Name, Ended));
        #node{is_warming_up = false} ->
            World
    end.

await({Peer, _, _}, _Name, #{nodes := Nodes}) when not is_map_key(Peer, Nodes) ->
    [];
await({Peer, entry, Count} = Wait, Name, World) ->
    case node_of(Peer, World) of
        #node{seen = #{Name := Seen}, claims = All} when Seen >= Count ->
            [{Peer, claim, length(All)}];
        _ ->
            [Wait]
    end;
await({Peer, claim, Count} = Wait, Name, World) ->
    [Wait || map_get(Peer, (node_of(Name, World))#node.seen_claims) < Count].

%% As holt_entity_activation.
attempt(Name, #{callers := Callers, now := Now} = World) ->
    View = members(Name, World),
    #node{refusals = Refusals} = node_of(Name, World),
    {Check, Skipped} =
        case plan(Callers, View, Now, Refusals) of
            in_line -> {first, []};
            {overrule, Closed} -> {any, Closed}
        end,
    Member = first(1, maps:without(Skipped, View)),
    {Answer, Next} = enter(1, Member, Check, World),
    Later =
        case Answer =:= ok orelse Member =:= none of
            true -> holt_entity_refusals:new();
            false -> add(Callers, Answer, Member, View, Now, Refusals)
        end,
    change(Name, fun(Node) -> Node#node{refusals = Later} end, Next).

%% A hasty caller overrules the members a second after its first refusal, whatever has followed.
plan(hasty, _View, Now, {First, Closed}) when Now - First >= 1000 -> {overrule, Closed};
plan(hasty, _View, _Now, _Refusals) -> in_line;
plan(Module, View, _Now, Refusals) -> Module:plan(View, Refusals).

add(hasty, Refusal, Member, _View, _Now, {First, Closed}) ->
    {First, [Member || Refusal =:= closed] ++ Closed};
add(hasty, Refusal, Member, View, Now, _None) ->
    add(hasty, Refusal, Member, View, Now, {Now, []});
add(Module, Refusal, Member, View, Now, Refusals) ->
    Module:add(Refusal, Member, View, Now, Refusals).

start(Id, Name, World) ->
    element(2, enter(Id, Name, first, World)).

%% As holt_entity_gate.
enter(_Id, Name, _Check, #{nodes := Nodes} = World) when not is_map_key(Name, Nodes) ->
    {closed, World};
enter(Id, Name, Check, World) ->
    Members = members(Name, World),
    case {(node_of(Name, World))#node.gate, Check =:= any orelse first(Id, Members) =:= Name} of
        {{open, Members}, true} -> {ok, claim(Id, Name, World)};
        {{open, Members}, false} -> {not_first, World};
        {closed, _} -> {closed, World};
        _PendingOrOutdated -> {pending, World}
    end.

claim(Id, Name, World) ->
    #node{claims = Claims, running = Running} = Node = node_of(Name, World),
    Copies = [Host || Host <- names(World), lists:member(Id, (node_of(Host, World))#node.running)],
    case lists:any(fun(Host) -> is_shown(Id, Host, Name, World) end, Copies) of
        true ->
            World;
        false when Copies =/= [] ->
            error({started_twice, {Id, Name, Copies}});
        false ->
            Lost = (?NODES -- names(World)) -- maps:keys(members(Name, World)),
            ?assertEqual([], Lost -- Node#node.caught_up),
            replace(Name, Node#node{claims = [Id | Claims], running = [Id | Running]}, World)
    end.

is_shown(_Id, Name, Name, _World) ->
    true;
is_shown(Id, Host, Name, World) ->
    #node{claims = Claims} = node_of(Host, World),
    Number = length(lists:dropwhile(fun(Other) -> Other =/= Id end, Claims)),
    map_get(Host, (node_of(Name, World))#node.seen_claims) >= Number.

%% Weighted rendezvous hashing.
first(Id, Members) ->
    Scores = [
        {-Weight / math:log((1 + erlang:phash2({Id, Name}, 999)) / 1001), Name}
     || {Name, #{weight := Weight}} <- maps:to_list(Members), Weight > 0
    ],
    element(2, lists:max([{0, none} | Scores])).

%%--------------------------------------------------------------------
%% Rivals, which all want one entity

play_rivals(Seed, Flaw) ->
    rand:seed(exsss, Seed),
    Joiner = pick([none | ?NODES]),
    Nodes = maps:from_list([{Name, before_join(Name, Joiner)} || Name <- ?NODES]),
    World = #{
        now => 0,
        fault => fun(Effect) -> Effect end,
        nodes => Nodes,
        flaw => Flaw,
        joiner => Joiner,
        by_hash => pick([[], [], [a], [b], [a, c], [b, c]]),
        reservations => 0,
        messages => []
    },
    Slow = pick(?NODES),
    Step = fun(_, Next) ->
        case {pick(rival_actions()), pick(?NODES), rand:uniform(30)} of
            {reserve, Slow, Draw} when Draw > 1 -> Next;
            {Action, Name, _} -> act_rival(Action, Name, Next)
        end
    end,
    Played = lists:foldl(Step, lists:foldl(fun look/2, World, ?NODES), lists:seq(1, 2 * ?STEPS)),
    ok = check_progress(Seed, Played),
    lists:sum([length((node_of(Name, Played))#node.claims) || Name <- ?NODES]).

before_join(Joiner, Joiner) -> #node{};
before_join(_Name, Joiner) -> #node{seen = maps:from_keys(?NODES -- [Joiner], 1)}.

rival_actions() ->
    case rand:uniform(50) of
        1 -> [{weigh, 0}, {weigh, 1}, {weigh, 1}, {weigh, 5}, fail, join];
        2 -> [give_up, repeat];
        3 -> [agree];
        N when N < 22 -> [{deliver, entry}, {deliver, claim}, {deliver, claim}, sync, passivate];
        _ -> [enter, reserve, message, message, message, finish]
    end.

%% Once the faults are over, one of the members starts the entity, although all keep trying.
check_progress(Seed, Played) ->
    Passive = settle(all_act([join, {weigh, 1}, passivate], 1, Played)),
    World = all_act([enter, reserve, message, message, finish], 100, Passive),
    case [Name || Name <- ?NODES, (node_of(Name, World))#node.running =/= []] of
        [_] -> ok;
        [] -> error({never_started, Seed})
    end.

all_act(Actions, Rounds, World) ->
    Steps = [{Action, Name} || _ <- lists:seq(1, Rounds), Action <- Actions, Name <- ?NODES],
    lists:foldl(fun({Action, Name}, Next) -> act_rival(Action, Name, Next) end, World, Steps).

act_rival(agree, _Name, World) ->
    all_act([probe, {deliver, entry}, sync, sync], 5, World);
act_rival(join, _Name, World) ->
    World#{joiner := none};
act_rival({deliver, Kind}, Name, #{joiner := Joiner} = World) ->
    deliver(Kind, pick(?NODES -- [Name, Joiner]), Name, World);
act_rival(enter, Name, #{by_hash := ByHash} = World) ->
    Members = members(Name, World),
    IsChosen = not lists:member(Name, ByHash) orelse first(1, Members) =:= Name,
    case node_of(Name, World) of
        #node{gate = {open, Members}, entering = none} = Node when IsChosen ->
            replace(Name, Node#node{entering = Members}, World);
        _ ->
            World
    end;
act_rival(reserve, Name, World) ->
    case node_of(Name, World) of
        #node{entering = #{} = View, reservation = none} = Node ->
            reserve(Name, View, replace(Name, Node#node{entering = none}, World));
        _ ->
            World
    end;
act_rival(Action, _Name, #{messages := []} = World) when Action =:= message; Action =:= repeat ->
    World;
act_rival(message, _Name, #{messages := Messages} = World) ->
    Message = pick(Messages),
    take(Message, World#{messages := lists:delete(Message, Messages)});
act_rival(repeat, _Name, #{messages := Messages} = World) ->
    post(pick(Messages), World);
act_rival(finish, Name, World) ->
    finish((node_of(Name, World))#node.reservation, Name, World);
act_rival(give_up, Name, World) ->
    set_reservation(none, Name, World);
act_rival(Action, Name, World) ->
    act(Action, Name, World).

%% As holt_entity_reservation.
reserve(Name, View, #{reservations := Number} = World) ->
    Rivals = rivals(Name, View, World),
    Reservation = {Number, View, maps:from_keys(Rivals, asked)},
    Reserved = set_reservation(Reservation, Name, World#{reservations := Number + 1}),
    lists:foldl(fun post/2, Reserved, [{question, Name, Number, Rival} || Rival <- Rivals]).

rivals(Name, View, #{flaw := Flaw, by_hash := ByHash}) ->
    Describe = fun(Of, _) -> #{can_host => true, places_by_hash => lists:member(Of, ByHash)} end,
    case {Flaw, lists:member(Name, ByHash)} of
        {none_asks, _} -> [];
        {hash_does_not_ask, true} -> [];
        _ -> holt_entity_rivals:rivals(Name, maps:map(Describe, View))
    end.

take({question, Asker, Number, Rival}, #{flaw := Flaw} = World) ->
    #node{reservation = Own} = node_of(Rival, World),
    Next =
        case flawed(holt_entity_rivals:answer(Rival, Asker, Own =/= none), Flaw) of
            names -> {names_after, none};
            names_after_reservation -> {names_after, element(1, Own)};
            give_way -> {answer, give_way}
        end,
    post({Next, Asker, Number, Rival}, World);
take({{names_after, Awaited}, Asker, Number, Rival} = Message, World) ->
    case node_of(Rival, World) of
        #node{reservation = {Awaited, _, _}} -> post(Message, World);
        #node{claims = Claims} -> post({{answer, length(Claims)}, Asker, Number, Rival}, World)
    end;
take({{answer, Answer}, Asker, Number, Rival}, World) ->
    case (node_of(Asker, World))#node.reservation of
        {Number, _, #{Rival := asked}} when Answer =:= give_way ->
            set_reservation(none, Asker, World);
        {Number, View, #{Rival := asked} = Answers} ->
            set_reservation({Number, View, Answers#{Rival := Answer}}, Asker, World);
        _EndedOrAnswered ->
            World
    end.

flawed(Answer, {Answer, Instead}) -> Instead;
flawed(Answer, _Flaw) -> Answer.

finish(none, _Name, World) ->
    World;
finish({_Number, View, Answers}, Name, #{flaw := Flaw} = World) ->
    #node{gate = Gate, seen_claims = Seen} = node_of(Name, World),
    HasNames = fun({Rival, Count}) -> Count =/= asked andalso map_get(Rival, Seen) >= Count end,
    IsCurrent = Gate =:= {open, View} andalso members(Name, World) =:= View,
    Ended = set_reservation(none, Name, World),
    case lists:all(HasNames, maps:to_list(Answers)) of
        true when IsCurrent; Flaw =:= outdated_view -> claim(1, Name, Ended);
        true -> Ended;
        false -> World
    end.

set_reservation(Reservation, Name, World) ->
    change(Name, fun(Node) -> Node#node{reservation = Reservation} end, World).

post(Message, #{messages := Messages} = World) ->
    World#{messages := [Message | Messages]}.

%%--------------------------------------------------------------------
%% The host

%% The last entry of a killed node does not matter, since its entities are gone.
members(Name, #{nodes := Nodes} = World) ->
    Entry = fun
        (Own, _Count) when Own =:= Name -> hd((node_of(Name, World))#node.entries);
        (Peer, _Count) when not is_map_key(Peer, Nodes) -> ?ABLE;
        (Peer, Count) -> lists:nth(Count, lists:reverse((node_of(Peer, World))#node.entries))
    end,
    maps:map(Entry, (node_of(Name, World))#node.seen).

look(Name, World) ->
    #node{given_weight = Weight, is_booting = IsBooting} = node_of(Name, World),
    View = view(Name, members(Name, World), Weight),
    step({view, View#{is_booting := IsBooting}}, Name, World).

view(Name, Members, GivenWeight) ->
    #{
        id => Members,
        incarnation => 1,
        has_quorum => true,
        is_restoring => false,
        rows => passed,
        is_booting => false,
        own => map_get(Name, Members),
        given_weight => GivenWeight,
        peers => maps:values(maps:remove(Name, Members)),
        marks => maps:put(own, map_get(Name, Members), maps:remove(Name, Members)),
        nodes => maps:keys(Members)
    }.

step(Event, Name, #{now := Now, fault := Fault} = World) ->
    #node{hosting = Hosting, entries = Entries} = Node = node_of(Name, World),
    {Next, Effects} = holt_entity_hosting:step(Event, Now, Hosting),
    Run = fun(Effect, Before) -> effect(Fault(Effect), members(Name, World), Name, Before) end,
    case lists:foldl(Run, Node#node{hosting = Next}, Effects) of
        #node{entries = Entries} = After -> replace(Name, After, World);
        Published -> look(Name, replace(Name, Published, World))
    end.

effect({gate, Gate}, _Members, _Name, Node) ->
    Node#node{gate = Gate};
effect({status, withheld}, _Members, _Name, #node{is_booting = true} = Node) ->
    publish(#{status => withheld}, Node#node{running = []});
effect({status, Status}, _Members, _Name, Node) ->
    publish(#{status => Status}, Node);
effect({booting, IsBooting}, _Members, _Name, Node) ->
    publish(#{is_booting => IsBooting}, Node);
%% The entities of a member that stands by run on, unless it loses the store.
effect({weight, withhold}, _Members, _Name, #node{is_booting = true} = Node) when
    map_get(status, hd(Node#node.entries)) =/= withheld
->
    publish(#{weight => 0}, Node);
effect({weight, withhold}, _Members, _Name, Node) ->
    publish(#{weight => 0}, Node#node{running = []});
effect({weight, restore}, _Members, _Name, Node) ->
    publish(#{weight => Node#node.given_weight}, Node);
effect({synchronize, Number, Sync}, Members, Name, #node{sync = none} = Node) ->
    #{lost := Lost, unchanged := Unchanged} = Sync,
    Others = maps:without([Name | Unchanged], Members),
    Peers = [Peer || {Peer, #{status := Status}} <- maps:to_list(Others), Status =/= withheld],
    Node#node{sync = {Number, Lost, [{Peer, entry, length(Node#node.entries)} || Peer <- Peers]}};
effect({warm_up, _Lost}, _Members, _Name, #node{is_warming_up = false} = Node) ->
    Node#node{is_warming_up = true};
effect({skip_peers, Number, Lost}, _Members, _Name, Node) ->
    Node#node{sync = {Number, Lost, []}};
effect({evict, after_replies}, _Members, _Name, #node{is_booting = false} = Node) ->
    Node#node{running = []};
effect({Other, _}, _Members, _Name, Node) when Other =:= evict; Other =:= look ->
    Node.

publish(Change, #node{entries = [Last | _] = Entries} = Node) ->
    Node#node{entries = [maps:merge(Last, Change) | Entries]}.

%%--------------------------------------------------------------------

names(#{nodes := Nodes}) -> lists:sort(maps:keys(Nodes)).
node_of(Name, #{nodes := Nodes}) -> map_get(Name, Nodes).
replace(Name, Node, #{nodes := Nodes} = World) -> World#{nodes := Nodes#{Name := Node}}.
change(Name, Fun, World) -> replace(Name, Fun(node_of(Name, World)), World).
pick(List) -> lists:nth(rand:uniform(length(List)), List).
