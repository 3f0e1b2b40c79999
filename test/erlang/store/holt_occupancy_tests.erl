%% SPDX-License-Identifier: Apache-2.0
%% @doc A seeded simulation of unconnected nodes that use one entity.  Their announcements and looks
%% run at any moment between their start and their answer, which may be late or get lost.
-module(holt_occupancy_tests).

-include_lib("eunit/include/eunit.hrl").

-define(NODES, [1, 2, 3]).
-define(STEPS, 1500).

-record(node, {stay = none, look = none, confirmed_ms = none}).
%% `holder' has the row's token.
-record(world, {now = 0, table = #{}, holder = none, nodes, pending = [], counts = #{}}).

no_trusted_copy_has_lost_its_token_test_() ->
    {timeout, 120, fun() ->
        Add = fun(Seed, Sum) -> maps:merge_with(fun(_, A, B) -> A + B end, run(Seed), Sum) end,
        Counts = lists:foldl(Add, #{}, lists:seq(1, 200)),
        ?assertMatch(#{trusted := Reads, go := _, wait := _} when Reads > 1000, Counts)
    end}.

run(Seed) ->
    _ = rand:seed(exsss, Seed),
    World = #world{nodes = maps:from_keys(?NODES, #node{})},
    Step = fun(Number, Last) -> step(Seed, Number, Last) end,
    (lists:foldl(Step, World, lists:seq(1, ?STEPS)))#world.counts.

%% Mostly one node is at work, so that the others' stays end.
step(Seed, Step, #world{now = Now} = Before) ->
    World = deliver(Before#world{now = Now + one_of([0, 0, 1, 20, 200, 900])}),
    Main = 1 + (Step div 150) rem length(?NODES),
    Id = one_of([one_of(?NODES) | lists:duplicate(40, Main)]),
    act(one_of([announce, look, look, take, read, read]), Id, Seed, World).

act(take, Id, _Seed, #world{now = Now, nodes = Nodes} = World) ->
    #node{stay = Stay, look = Look} = Node = map_get(Id, Nodes),
    case holt_occupancy:before_takeover(Stay, Look, [Id], Now) of
        go ->
            Loaded = Node#node{confirmed_ms = Now},
            count(go, World#world{holder = Id, nodes = Nodes#{Id := Loaded}});
        wait ->
            count(wait, World);
        Statement ->
            send(Statement, Id, World)
    end;
act(read, Id, Seed, #world{now = Now, nodes = Nodes, holder = Holder} = World) ->
    #node{stay = Stay, look = Look, confirmed_ms = Ms} = Node = map_get(Id, Nodes),
    case holt_occupancy:trust(Stay, Look, [Id]) of
        {After, Until} when Ms =/= none, Now < Until, After =:= any orelse After < Ms ->
            ?assertEqual({Seed, Id}, {Seed, Holder}),
            count(trusted, World);
        _Checks ->
            Checked = hd([Now || Holder =:= Id] ++ [none]),
            World#world{nodes = Nodes#{Id := Node#node{confirmed_ms = Checked}}}
    end;
act(Statement, Id, _Seed, World) ->
    send(Statement, Id, World).

send(Statement, Id, #world{now = Now, pending = Pending} = World) ->
    World#world{pending = [{Now + delay(), Id, Now, {run, Statement}} | Pending]}.

deliver(#world{now = Now, pending = Pending} = World) ->
    {Due, Later} = lists:partition(fun(Event) -> element(1, Event) =< Now end, Pending),
    lists:foldl(fun event/2, World#world{pending = Later}, lists:sort(Due)).

event({_At, Id, Began, {run, announce}}, #world{now = Now, table = Table} = World) ->
    Until = Now + holt_occupancy:valid_ms(),
    answer(Id, Began, announced, World#world{table = Table#{Id => Until}});
event({_At, Id, Began, {run, look}}, #world{table = Table} = World) ->
    answer(Id, Began, {found, maps:to_list(Table)}, World);
event({_At, Id, Began, Answer}, #world{now = Now, nodes = Nodes} = World) ->
    #node{stay = Stay} = Node = map_get(Id, Nodes),
    Next =
        case Answer of
            announced -> Node#node{stay = holt_occupancy:extend(Stay, Began, Now)};
            {found, Hosts} -> Node#node{look = {Began, Hosts}}
        end,
    World#world{nodes = Nodes#{Id := Next}}.

answer(Id, Began, Answer, #world{now = Now, pending = Pending} = World) ->
    World#world{pending = [{Now + delay(), Id, Began, Answer} || rand:uniform(10) > 1] ++ Pending}.

delay() ->
    one_of([0, 0, 0, 1, 5, 5, 300, 3000, 12000]).

count(What, #world{counts = Counts} = World) ->
    World#world{counts = maps:update_with(What, fun(Count) -> Count + 1 end, 1, Counts)}.

one_of(Choices) ->
    lists:nth(rand:uniform(length(Choices)), Choices).
