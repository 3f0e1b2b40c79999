%% SPDX-License-Identifier: Apache-2.0
%% @doc A seeded simulation of unconnected clusters that use one entity.  Their writes and looks run
%% at any moment between their start and their answer, which may be late or get lost.  Examples of
%% the roster's other rules follow.
-module(holt_roster_tests).

-include_lib("eunit/include/eunit.hrl").

-define(KIND, <<"kind">>).
-define(NODES, [1, 2, 3, 4]).
-define(STEPS, 1500).

-record(node, {roster, confirmed_ms = none}).
%% A member of the cluster `holder' has the row's token.
-record(world, {now = 0, table = #{}, holder = none, nodes, pending = [], counts = #{}}).

no_trusted_copy_has_lost_its_token_test_() ->
    {timeout, 300, fun() ->
        Add = fun(Seed, Sum) -> maps:merge_with(fun(_, A, B) -> A + B end, run(Seed), Sum) end,
        Counts = lists:foldl(Add, #{}, lists:seq(1, 200)),
        ?assertMatch(#{trusted := Reads, go := _, wait := _, joins := _} when Reads > 1000, Counts)
    end}.

run(Seed) ->
    _ = rand:seed(exsss, Seed),
    World = #world{nodes = maps:from_list([{Id, #node{roster = new(Id)}} || Id <- ?NODES])},
    Step = fun(Number, Last) -> step(Seed, Number, Last) end,
    (lists:foldl(Step, World, lists:seq(1, ?STEPS)))#world.counts.

cluster(Id) when Id >= 3 -> [3, 4];
cluster(Id) -> [Id].

%% Mostly one node is at work, so that the others' stays end.
step(Seed, Step, #world{now = Now} = Before) ->
    World = deliver(Before#world{now = Now + one_of([0, 0, 1, 20, 200, 900])}),
    Main = 1 + (Step div 150) rem length(?NODES),
    Id = one_of([one_of(?NODES) | lists:duplicate(40, Main)]),
    act(one_of([write, look, look, take, read, read]), Id, Seed, World).

act(take, Id, _Seed, #world{now = Now, nodes = Nodes} = World) ->
    #node{roster = Roster} = Node = map_get(Id, Nodes),
    case holt_roster_member:before_takeover(Now, member(Roster)) of
        go ->
            Loaded = Nodes#{Id := Node#node{confirmed_ms = Now}},
            count(why(Now, Roster), World#world{holder = cluster(Id), nodes = Loaded});
        wait ->
            count(wait, World);
        Statement ->
            send(Statement, Id, World)
    end;
act(read, Id, Seed, #world{now = Now, nodes = Nodes, holder = Holder} = World) ->
    #node{roster = Roster, confirmed_ms = Ms} = Node = map_get(Id, Nodes),
    case holt_roster_member:trust(member(Roster)) of
        {After, Until} when Ms =/= none, Now < Until, After =:= any orelse After < Ms ->
            ?assertEqual({Seed, cluster(Id)}, {Seed, Holder}),
            count(trusted, World);
        _Checks ->
            Checked = hd([Now || Holder =:= cluster(Id)] ++ [none]),
            World#world{nodes = Nodes#{Id := Node#node{confirmed_ms = Checked}}}
    end;
act(Statement, Id, _Seed, World) ->
    send(Statement, Id, World).

%% A member that is not settled itself goes on beside a stranger only because a peer is.
why(Now, Roster) ->
    case {holt_roster:entries(Now, Roster), holt_roster_member:has_strangers(member(Roster))} of
        {[{hosts, _, _, plain}], true} -> joins;
        _AloneOrSettled -> go
    end.

%% A write that says `settled' is in time, as a load is here.  The views cover late ones, which the
%% entities' simulator plays.
send(write, Id, #world{now = Now, nodes = Nodes, pending = Pending} = World) ->
    [{hosts, _, _, How}] = Entries = holt_roster:entries(Now, (map_get(Id, Nodes))#node.roster),
    Delay = hd([min(delay(), 1000) || How =:= settled] ++ [delay()]),
    World#world{pending = [{Now + Delay, Id, Now, {write, Entries}} | Pending]};
send(look, Id, #world{now = Now, pending = Pending} = World) ->
    World#world{pending = [{Now + delay(), Id, Now, look} | Pending]}.

deliver(#world{now = Now, pending = Pending} = World) ->
    {Due, Later} = lists:partition(fun(Event) -> element(1, Event) =< Now end, Pending),
    lists:foldl(fun event/2, World#world{pending = Later}, lists:sort(Due)).

event({_At, Id, Began, {write, Entries}}, #world{now = Now, table = Table} = World) ->
    Written = maps:from_keys(Entries, Now + holt_roster_entry:valid_ms()),
    answer(Id, Began, {written, Entries}, World#world{table = maps:merge(Table, Written)});
event({_At, Id, Began, look}, #world{table = Table} = World) ->
    answer(Id, Began, {found, maps:to_list(Table)}, World);
event({_At, Id, Began, Answer}, #world{now = Now, nodes = Nodes} = World) ->
    #node{roster = Roster} = Node = map_get(Id, Nodes),
    Next =
        case Answer of
            {written, Entries} -> holt_roster:written(Entries, stored, Began, Now, Roster);
            {found, Seen} -> holt_roster:looked(Seen, Began, Now, ask(Id, false), Roster)
        end,
    World#world{nodes = Nodes#{Id := Node#node{roster = Next}}}.

answer(Id, Began, Answer, #world{now = Now, pending = Pending} = World) ->
    World#world{pending = [{Now + delay(), Id, Began, Answer} || rand:uniform(10) > 1] ++ Pending}.

delay() ->
    one_of([0, 0, 0, 1, 5, 5, 300, 3000, 12000]).

count(What, #world{counts = Counts} = World) ->
    World#world{counts = maps:update_with(What, fun(Count) -> Count + 1 end, 1, Counts)}.

one_of(Choices) ->
    lists:nth(rand:uniform(length(Choices)), Choices).

%%--------------------------------------------------------------------
%% Examples

member_that_starts_no_entity_shows_no_view_test() ->
    Roles = fun(Views) ->
        Roster = holt_roster:set_views(?KIND, Views, 0, new(1)),
        [Role || {Role, _, _, _} <- holt_roster:entries(0, Roster)]
    end,
    Views = [idle, shut, holt_roster_entry:view(1, 3, [])],
    ?assertEqual([[hosts], [hosts], [hosts, takes]], lists:map(Roles, Views)).

idle_member_that_is_alone_is_ready_and_writes_nothing_test() ->
    Roster = holt_roster:prepare(?KIND, 0, new(1)),
    ?assertMatch({look, _}, holt_roster:upkeep(0, ask(1, false), Roster)),
    Looked = holt_roster:looked([], 0, 1, ask(1, false), Roster),
    ?assertEqual(ready, readiness(Looked)),
    ?assertMatch({none, _}, holt_roster:upkeep(60000, ask(1, false), Looked)).

%% Its entry would make a seed script wait, which has already begun.
idle_member_that_was_ready_alone_does_not_stay_beside_a_script_test() ->
    Ready = holt_roster:looked([], 0, 1, ask(1, false), holt_roster:prepare(?KIND, 0, new(1))),
    Seen = [{{hosts, ?KIND, 2, plain}, 11000}],
    Looked = holt_roster:looked(Seen, 1000, 1001, ask(1, false), Ready),
    ?assertMatch({none, _}, holt_roster:upkeep(1001, ask(1, false), Looked)).

%% The probes may be further apart than an entry is valid.  Two idle nodes must not keep each other
%% on the roster for good.
idle_member_stays_beside_a_stranger_for_a_while_test() ->
    Poll = fun(Now, Before) ->
        Seen = [{{hosts, ?KIND, 2, plain}, Now + 5000}],
        Looked = holt_roster:looked(Seen, Now, Now, ask(1, false), Before),
        Next =
            case holt_roster:upkeep(Now, ask(1, false), Looked) of
                {{write, Entries}, Due} -> holt_roster:written(Entries, stored, Now, Now, Due);
                {none, Same} -> Same
            end,
        {{readiness(Next), holt_roster_member:before_takeover(Now, member(Next))}, Next}
    end,
    Prepared = holt_roster:prepare(?KIND, 0, new(1)),
    {States, _} = lists:mapfoldl(Poll, Prepared, lists:seq(0, 50000, 1000)),
    Expected = [{waiting, look}, {waiting, wait}, {ready, go}, {ready, write}],
    ?assertEqual(Expected, lists:uniq(States)),
    ?assertEqual([{ready, go}], lists:usort(lists:sublist(States, 4, 28))).

%% A load would otherwise meet the entry of a killed peer after this member's own has ended.
member_outlasts_a_killed_peer_that_had_all_entities_test() ->
    {{write, Entries}, Busy} = holt_roster:upkeep(0, ask(1, true), new(1)),
    Written = holt_roster:written(Entries, stored, 0, 0, Busy),
    Seen = [{{hosts, ?KIND, 2, plain}, 15000}],
    Looked = holt_roster:looked(Seen, 7000, 7000, ask(1, false), Written),
    {Statement, _Roster} = holt_roster:upkeep(7000, ask(1, false), Looked),
    ?assertEqual({write, [{hosts, ?KIND, 1, settled}]}, Statement).

only_users_with_the_same_list_are_left_out_test() ->
    Same = holt_roster_entry:digest([<<"ab">>]),
    Other = holt_roster_entry:digest([<<"a">>, <<"b">>]),
    Takes = [holt_roster_entry:takes(?KIND, holt_roster_entry:view(Id, 3, [])) || Id <- [1, 2, 3]],
    Lists = [{1, Same}, {2, Other}, {<<"nonode@nohost">>, Same}, {<<"nonode@nohost">>, 0}],
    Uses = [{uses, ?KIND, User, Digest} || {User, Digest} <- Lists],
    Seen = holt_roster:without_list(?KIND, [<<"ab">>], [{Entry, 60000} || Entry <- Takes ++ Uses]),
    ?assertEqual([2, 3, <<"nonode@nohost">>], holt_roster:users(?KIND, Seen, 0)).

entries_keep_their_bytes_test() ->
    View = holt_roster_entry:view(7, 3, [{8, 9}]),
    Formats = [
        {{hosts, <<"k">>, 7, plain}, <<1, 13:16, "$holt_hosts/k", 7:64, 0:64>>},
        {{hosts, <<"k">>, 7, settled}, <<1, 13:16, "$holt_hosts/k", 7:64, 1:64>>},
        {{takes, <<"k">>, 7, View}, <<1, 1:16, "k", 7:64, 3:64, 8:64, 9:64>>},
        {{runs, <<"k">>, 7, none}, <<1, 13:16, "$holt_tasks/k", 7:64, 0:64>>},
        {{uses, <<"k">>, 7, 5}, <<1, 13:16, "$holt_index/k", 7:64, 5:64>>},
        {{left, any, 7, none}, <<1, 10:16, "$holt_left", 7:64, 0:64>>}
    ],
    Both = [{holt_roster_entry:decode(B), holt_roster_entry:encode(E)} || {E, B} <- Formats],
    ?assertEqual(Formats, Both),
    ?assertEqual(holt_roster_entry:anonymous(any), holt_roster_entry:decode(<<2, "later">>)).

new(Id) ->
    Empty = holt_roster:new(false, 0),
    Joined = holt_roster:join(?KIND, [], holt_roster_wakers:new(1000, unwanted), Empty),
    holt_roster:set_actor(?KIND, Id, ask(Id, false), Joined).

ask(Id, HasEntities) ->
    fun
        (cluster, ?KIND) -> cluster(Id);
        (has_entities, ?KIND) -> HasEntities
    end.

member(Roster) ->
    map_get(member, map_get(?KIND, holt_roster:summaries(Roster))).

readiness(Roster) ->
    map_get(readiness, map_get(?KIND, holt_roster:summaries(Roster))).
