%% SPDX-License-Identifier: Apache-2.0
%% @doc A seeded simulator for {@link holt_drop_rule}.
%%
%% Two to four members run children that all want one name.  Netsplits overlap, are noticed late,
%% and members crash.  Replicas exchange their state at random times, and a drop takes one step at a
%% time.  In the end exactly one child runs, unless a user has terminated one.  `SEED=7' replays a
%% run.
-module(holt_drop_rule_tests).

-include_lib("eunit/include/eunit.hrl").

-define(RUNS, 1500).
-define(EVENTS, 400).

-record(member, {
    %% The replica: `{anchor | ended | marked, Id, Start}' and `{claim, Id, {Rank, Owner}}'.
    facts = [] :: ordsets:ordset(tuple()),
    %% The members that it counts as present, and those that it really reaches.
    view :: [pos_integer()],
    side :: [pos_integer()],
    %% `running', `{waiting, Twin}' or `{dropping, Twin, Holder, Steps}' by id.
    keepers = #{} :: map()
}).

-record(world, {rule, voters, members, terminates, terminated = [], next = 1}).

one_of_the_duplicates_remains_test_() ->
    Seeds =
        case os:getenv("SEED") of
            false -> lists:seq(1, ?RUNS);
            Seed -> [list_to_integer(Seed)]
        end,
    {timeout, 300, ?_assertEqual(none, first_failure(Seeds, rule()))}.

each_part_of_the_rule_is_needed_test_() ->
    #{steps := Steps, without_holder := WithoutHolder} = rule(),
    Without = fun(Step) ->
        Fewer = fun(Voters, Present) ->
            case Steps(Voters, Present) of
                wait -> wait;
                All -> All -- [Step]
            end
        end,
        #{steps => Fewer}
    end,
    As = fun(From, To) ->
        #{without_holder => fun(Is) -> WithoutHolder(maps:get(Is, #{From => To}, Is)) end}
    end,
    Faults = [
        {"no majority is heard", Without(hear)},
        {"a marked original is not renewed", Without({renew, if_marked})},
        {"a half does not renew", Without({renew, always})},
        {"a drop counts as a termination", As(dropped, terminated)},
        {"a termination counts as a drop", As(terminated, dropped)}
    ],
    Play = fun(Fault) -> first_failure(lists:seq(1, 10 * ?RUNS), maps:merge(rule(), Fault)) end,
    [{Title, {timeout, 300, ?_assertNotEqual(none, Play(Fault))}} || {Title, Fault} <- Faults].

rule() ->
    #{
        steps => fun(Voters, Present) -> holt_drop_rule:steps(Voters, Present, true) end,
        without_holder => fun holt_drop_rule:without_holder/1
    }.

first_failure([], _Rule) ->
    none;
first_failure([Seed | Seeds], Rule) ->
    try play(Seed, Rule) of
        ok -> first_failure(Seeds, Rule)
    catch
        throw:Failure -> {seed, Seed, Failure}
    end.

%%--------------------------------------------------------------------
%% A run

play(Seed, Rule) ->
    _ = rand:seed(exsss, Seed),
    All = lists:seq(1, pick([2, 3, 3, 3, 4])),
    Members = maps:from_list([{At, #member{view = [At], side = [At]}} || At <- All]),
    Apart = #world{rule = Rule, voters = length(All), members = Members, terminates = chance(4)},
    Started = lists:foldl(fun start/2, Apart, All),
    check(rest(repeat(?EVENTS, fun event/1, heal(Started)))).

event(#world{members = Members} = World) ->
    At = pick(maps:keys(Members)),
    case rand:uniform(100) of
        N when N =< 4 -> split(World);
        N when N =< 6 -> heal(World);
        7 -> crash(At, World);
        8 -> terminate(At, World);
        N when N =< 20 -> notice(At, World);
        N when N =< 35 -> sync(pick((member(At, World))#member.side), At, World);
        _ -> work(At, World)
    end.

rest(#world{members = Members} = World) ->
    All = maps:keys(Members),
    Turn = fun(At, W) -> lists:foldl(fun(To, Acc) -> sync(At, To, Acc) end, work(At, W), All) end,
    Round = fun(W) -> lists:foldl(Turn, W, All) end,
    until_steady(Round, lists:foldl(fun notice/2, heal(World), All), 200).

until_steady(_Round, _World, 0) ->
    throw(never_rests);
until_steady(Round, World, Left) ->
    Next = Round(World),
    case Next =:= World andalso states(World) =:= [running || _ <- records(World)] of
        true -> World;
        false -> until_steady(Round, Next, Left - 1)
    end.

check(#world{terminated = Terminated} = World) ->
    case states(World) of
        [running] -> ok;
        [] when Terminated =/= [] -> ok;
        States -> throw({children, States})
    end.

records(#world{members = Members, voters = Voters} = World) ->
    [Id || Id <- lists:seq(1, Voters), starts(hd(maps:keys(Members)), Id, World) =/= []].

states(#world{members = Members}) ->
    [State || #member{keepers = Keepers} <- maps:values(Members), State <- maps:values(Keepers)].

%%--------------------------------------------------------------------
%% Faults and users

split(#world{members = Members} = World) ->
    {Left, Right} = lists:partition(fun(_) -> chance(2) end, maps:keys(Members)),
    connect(Right, connect(Left, World)).

heal(#world{members = Members} = World) ->
    connect(maps:keys(Members), World).

connect(Side, World) ->
    lists:foldl(fun(At, W) -> store(At, (member(At, W))#member{side = Side}, W) end, World, Side).

notice(At, World) ->
    #member{side = Side} = Member = member(At, World),
    store(At, Member#member{view = Side}, World).

%% At least half of the voters survive, or no duplicate could be dropped.
crash(At, #world{voters = Voters, members = Members} = World) when
    2 * (map_size(Members) - 1) >= Voters
->
    Forget = fun(_, #member{side = Side} = Member) -> Member#member{side = Side -- [At]} end,
    World#world{members = maps:map(Forget, maps:remove(At, Members))};
crash(_At, World) ->
    World.

start(At, #world{next = Id} = World) ->
    Recorded = write(At, [{anchor, Id, Id}, {claim, Id, {0, At}}], World#world{next = Id + 1}),
    keep(At, Id, running, Recorded).

terminate(At, #world{terminates = true, terminated = Terminated} = World) ->
    case [Id || {Id, running} <- maps:to_list((member(At, World))#member.keepers)] of
        [Id | _] -> finish(At, Id, World#world{terminated = [Id | Terminated]});
        [] -> World
    end;
terminate(_At, World) ->
    World.

%%--------------------------------------------------------------------
%% Members

work(At, World) ->
    Ids = lists:seq(1, World#world.voters),
    lists:foldl(fun(Id, W) -> work(At, Id, W) end, World, Ids).

work(At, Id, World) ->
    #member{view = View, keepers = Keepers} = member(At, World),
    case {owner(At, Id, World), maps:get(Id, Keepers, none)} of
        {none, _} ->
            World;
        {{_, At}, none} ->
            keep(At, Id, {waiting, none}, World);
        {{_, At}, running} ->
            contest(At, Id, World);
        {{_, At}, {waiting, Twin}} ->
            judge(At, Id, Twin, World);
        {{_, At}, {dropping, Twin, Holder, Steps}} ->
            drop(At, Id, {Twin, Holder, Steps}, World);
        {{Rank, Owner}, _} ->
            case not lists:member(Owner, View) andalso chance(2) of
                true -> take_over(At, Id, Rank, World);
                false -> World
            end
    end.

take_over(At, Id, Rank, World) ->
    keep(At, Id, {waiting, none}, write(At, [{claim, Id, {Rank + rand:uniform(9), At}}], World)).

%% A child gives way only to one whose record it has.
contest(At, Id, World) ->
    case [Twin || {_, Other} <- holders(At, Id, World), Twin <- twin(At, Other, World)] of
        [Twin | _] -> keep(At, Id, {waiting, Twin}, World);
        [] -> World
    end.

judge(At, Id, Twin, #world{rule = #{steps := Steps}, voters = Voters} = World) ->
    case holders(At, Id, World) of
        [] ->
            without_holder(At, Id, Twin, World);
        [{_, Other} = Holder | _] ->
            case {twin(At, Other, World), Steps(Voters, length((member(At, World))#member.view))} of
                {[], _} -> World;
                {[Next], wait} -> keep(At, Id, {waiting, Next}, World);
                {[Next], All} -> keep(At, Id, {dropping, Next, Holder, All}, World)
            end
    end.

without_holder(At, Id, none, World) ->
    keep(At, Id, running, World);
without_holder(At, Id, {Other, Start}, #world{rule = #{without_holder := Rule}} = World) ->
    Original =
        case {starts(At, Other, World), has(At, {marked, Other, Start}, World)} of
            {[_ | _], _} -> present;
            {[], true} -> dropped;
            {[], false} -> terminated
        end,
    case Rule(Original) of
        finish -> finish(At, Id, World);
        start when Original =:= terminated -> throw({takes_the_place_of, Other});
        start -> keep(At, Id, running, World)
    end.

drop(At, Id, {Twin, Holder, [Step | Steps]}, World) ->
    case perform(Step, At, Id, Holder, World) of
        false -> keep(At, Id, {waiting, Twin}, World);
        Next -> review(At, keep(At, Id, {dropping, Twin, Holder, Steps}, Next))
    end.

perform({ready, _}, _At, _Id, _Holder, World) ->
    World;
perform(recorded, At, _Id, {Owner, Other}, World) ->
    is_owner(Owner, owner(At, Other, World)) andalso World;
perform(mark, At, Id, _Holder, World) ->
    write(At, [{marked, Id, Start} || Start <- starts(At, Id, World)], World);
perform(hear, At, _Id, _Holder, #world{voters = Voters} = World) ->
    Peers = lists:sublist(shuffle((member(At, World))#member.side -- [At]), Voters div 2),
    Exchange = fun(Peer, W) -> sync(Peer, At, sync(At, Peer, W)) end,
    length(Peers) =:= Voters div 2 andalso lists:foldl(Exchange, World, Peers);
perform(drop, At, Id, _Holder, World) ->
    IsMarked = fun(Start) -> has(At, {marked, Id, Start}, World) end,
    lists:all(IsMarked, starts(At, Id, World)) andalso finish(At, Id, World);
perform({renew, if_marked}, At, Id, {_, Other} = Holder, World) ->
    case twin(At, Other, World) of
        [] ->
            false;
        [{_, Start}] ->
            case has(At, {marked, Other, Start}, World) of
                true -> perform({renew, always}, At, Id, Holder, World);
                false -> World
            end
    end;
perform({renew, always}, At, _Id, {Owner, Other}, #world{next = Start} = World) ->
    lists:member(Owner, (member(At, World))#member.side) andalso
        is_owner(Owner, owner(Owner, Other, World)) andalso
        sync(Owner, At, write(Owner, [{anchor, Other, Start}], World#world{next = Start + 1})).

finish(At, Id, World) ->
    review(At, write(At, [{ended, Id, Start} || Start <- starts(At, Id, World)], World)).

%% The other children that have the name, as far as this member can see.
holders(At, Id, World) ->
    [
        {Owner, Other}
     || Owner <- (member(At, World))#member.side,
        {Other, running} <- maps:to_list((member(Owner, World))#member.keepers),
        Other =/= Id
    ].

%%--------------------------------------------------------------------
%% Replicas

sync(From, To, World) ->
    review(To, write(To, (member(From, World))#member.facts, World)).

%% A keeper leaves when its record has ended, or has another owner.
review(At, World) ->
    #member{keepers = Keepers} = Member = member(At, World),
    IsOwn = fun(Id, _State) -> is_owner(At, owner(At, Id, World)) end,
    store(At, Member#member{keepers = maps:filter(IsOwn, Keepers)}, World).

twin(At, Id, World) ->
    [{Id, lists:max(Starts)} || [_ | _] = Starts <- [starts(At, Id, World)]].

starts(At, Id, World) ->
    #member{facts = Facts} = member(At, World),
    [Start || {anchor, Of, Start} <- Facts, Of =:= Id, not lists:member({ended, Id, Start}, Facts)].

owner(At, Id, World) ->
    case starts(At, Id, World) of
        [] -> none;
        _ -> lists:max([Claim || {claim, Of, Claim} <- (member(At, World))#member.facts, Of =:= Id])
    end.

is_owner(At, {_Rank, Owner}) -> At =:= Owner;
is_owner(_At, none) -> false.

has(At, Fact, World) ->
    lists:member(Fact, (member(At, World))#member.facts).

write(At, New, World) ->
    #member{facts = Facts} = Member = member(At, World),
    store(At, Member#member{facts = ordsets:union(Facts, ordsets:from_list(New))}, World).

keep(At, Id, State, World) ->
    #member{keepers = Keepers} = Member = member(At, World),
    store(At, Member#member{keepers = Keepers#{Id => State}}, World).

member(At, #world{members = Members}) ->
    map_get(At, Members).

store(At, Member, #world{members = Members} = World) ->
    World#world{members = Members#{At := Member}}.

%%--------------------------------------------------------------------
%% Chance

pick(List) ->
    lists:nth(rand:uniform(length(List)), List).

chance(OneIn) ->
    rand:uniform(OneIn) =:= 1.

shuffle(List) ->
    [Item || {_, Item} <- lists:sort([{rand:uniform(), Item} || Item <- List])].

repeat(0, _Fun, Acc) -> Acc;
repeat(Count, Fun, Acc) -> repeat(Count - 1, Fun, Fun(Acc)).
