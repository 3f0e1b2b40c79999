%% SPDX-License-Identifier: Apache-2.0
%% @doc A seeded simulator for {@link holt_list_plan}.
%%
%% Users change a table, and then start or terminate the child unless their request dies.  Rounds
%% take one step at a time.  Members crash, are split, and exchange their replicas at random times.
%% `SEED=7' replays a run.
-module(holt_list_plan_tests).

-include_lib("eunit/include/eunit.hrl").

-define(RUNS, 600).
-define(EVENTS, 300).
-define(ROWS, 3).

-record(member, {
    %% The replica: `{started, Origin, Id, Row, By}' and `{ended, Origin}'.
    facts = [] :: ordsets:ordset(tuple()),
    side = 1 :: 1 | 2,
    is_failing = false :: boolean(),
    %% `{noted, Scope, Records}', `{read, Scope, Records, Table}' or `{steps, Steps}'.
    round = none :: tuple() | none
}).

-record(world, {
    ids :: unique | generated,
    fault :: atom(),
    members :: #{Age :: pos_integer() => #member{}},
    %% Each row with the time of its commit.
    table = #{} :: #{pos_integer() => pos_integer()},
    %% What the users' requests have yet to do.
    requests = [] :: [{start | terminate, Row :: pos_integer()}],
    now = 1 :: pos_integer()
}).

the_children_follow_the_table_test_() ->
    Seeds =
        case os:getenv("SEED") of
            false -> lists:seq(1, ?RUNS);
            Seed -> [list_to_integer(Seed)]
        end,
    {timeout, 300, ?_assertEqual(none, first_failure(Seeds, none))}.

each_precaution_is_needed_test_() ->
    Faults = [records_after_the_read, orders_by_id, failure_is_empty],
    Play = fun(Fault) -> first_failure(lists:seq(1, 10 * ?RUNS), Fault) end,
    [{atom_to_list(Fault), {timeout, 300, ?_assertNotEqual(none, Play(Fault))}} || Fault <- Faults].

the_oldest_member_that_can_reads_test() ->
    [Old, Own, New] = [standing(Age, #{}) || Age <- [1, 2, 3]],
    ?assertEqual(follows, holt_list_plan:role(Own, [Old, New])),
    ?assertEqual({reads, all}, holt_list_plan:role(Own, [Old#{is_failing := true}, New])),
    ?assertEqual({reads, all}, holt_list_plan:role(Own, [Old#{can_read := false}])),
    ?assertEqual({reads, add}, holt_list_plan:role(Own, [unlisted, New])),
    ?assertEqual(follows, holt_list_plan:role(Own#{can_read := false}, [])).

only_older_children_end_a_cold_start_test() ->
    In = fun(Phase) -> standing(1, #{phase => Phase}) end,
    ?assertEqual(warm, holt_list_plan:phase(In(joining), true, [unlisted, In(joining)])),
    ?assertEqual(unread, holt_list_plan:phase(In(joining), false, [unlisted])),
    ?assertEqual(following, holt_list_plan:phase(In(joining), true, [In(starting)])),
    ?assertEqual(unread, holt_list_plan:phase(In(following), true, [])),
    ?assertEqual(warm, holt_list_plan:phase(In(failed), false, [In(warm)])),
    Failing = (In(failed))#{is_failing := true},
    ?assertEqual(failed, holt_list_plan:phase(In(joining), true, [Failing])),
    ?assertEqual(warm, holt_list_plan:phase(In(warm), false, [Failing])).

standing(Age, Changes) ->
    Usual = #{can_read => true, is_failing => false, is_booting => false, phase => warm},
    maps:merge(Usual#{age => {Age, node()}}, Changes).

%%--------------------------------------------------------------------
%% Runs

first_failure([], _Fault) ->
    none;
first_failure([Seed | Seeds], Fault) ->
    try play(Seed, Fault) of
        ok -> first_failure(Seeds, Fault)
    catch
        throw:Failure -> {Seed, Failure}
    end.

play(Seed, Fault) ->
    _ = rand:seed(exsss, Seed),
    Members = maps:from_keys(lists:seq(1, rand:uniform(3)), #member{}),
    First = #world{ids = pick([unique, generated]), fault = Fault, members = Members, now = 4},
    Events = [commit, delete, request, request, exchange, crash, split, heal, fail],
    Weighted = Events ++ lists:duplicate(8, round),
    Step = fun(_, World) -> tick(event(pick(Weighted), World)) end,
    #world{table = Table} = Last = rest(lists:foldl(Step, First, lists:seq(1, ?EVENTS))),
    Expected = lists:sort(maps:keys(Table)),
    [
        lists:sort([Row || {started, _, _, Row, _} <- live(Member)]) =:= Expected orelse
            throw({differs, Expected, live(Member)})
     || Member <- maps:values(Last#world.members)
    ],
    ok.

%% Rounds that are under way end, and then one more has to do.
rest(World) ->
    Ages = maps:keys(World#world.members),
    Finish = fun(Age, Acc) -> finish_round(Age, Acc) end,
    Quiet = level(lists:foldl(Finish, event(heal, World), Ages)),
    Oldest = lists:min(Ages),
    level(finish_round(Oldest, step(Oldest, Quiet))).

finish_round(Age, World) ->
    case member(Age, World) of
        #member{round = none} -> World;
        _ -> finish_round(Age, step(Age, World))
    end.

level(#world{members = Members} = World) ->
    Facts = ordsets:union([Own || #member{facts = Own} <- maps:values(Members)]),
    World#world{members = maps:map(fun(_, Member) -> Member#member{facts = Facts} end, Members)}.

event(commit, #world{table = Table, now = Now} = World) ->
    Row = rand:uniform(?ROWS),
    request(start, Row, World#world{table = maps:merge(#{Row => Now}, Table)});
event(delete, #world{table = Table} = World) ->
    Row = rand:uniform(?ROWS),
    request(terminate, Row, World#world{table = maps:remove(Row, Table)});
event(request, #world{requests = []} = World) ->
    World;
event(request, #world{requests = [Request | Later]} = World) ->
    carry_out(Request, any(World), World#world{requests = Later});
event(exchange, World) ->
    [From, To] = [any(World), any(World)],
    case {member(From, World), member(To, World)} of
        {#member{side = Side, facts = Facts}, #member{side = Side}} -> write(To, Facts, World);
        _Apart -> World
    end;
event(crash, #world{members = Members, now = Now} = World) ->
    {#member{side = Side}, Others} = maps:take(any(World), Members),
    World#world{members = Others#{Now => #member{side = Side}}};
event(split, World) ->
    update(any(World), fun(Member) -> Member#member{side = 2} end, World);
event(heal, #world{members = Members} = World) ->
    World#world{members = maps:map(fun(_, Member) -> Member#member{side = 1} end, Members)};
event(fail, World) ->
    fail_read(any(World), World);
event(round, World) ->
    step(any(World), World).

%%--------------------------------------------------------------------
%% Users

%% A fifth of the requests die after their change of the table.
request(Do, Row, #world{requests = Requests} = World) ->
    World#world{requests = Requests ++ [{Do, Row} || rand:uniform(5) > 1]}.

carry_out({start, Row}, Age, #world{ids = Ids, now = Now} = World) ->
    Id = map_get(Ids, #{unique => Row, generated => {caller, Now}}),
    start(Age, Id, Row, caller, World);
carry_out({terminate, Row}, Age, World) ->
    stop(Age, [Origin || {started, Origin, _, Its, _} <- live(Age, World), Its =:= Row], World).

start(Age, Id, Row, By, #world{now = Now} = World) ->
    case lists:keymember(Row, 4, live(Age, World)) of
        true -> World;
        false -> tick(write(Age, [{started, Now, Id, Row, By}], World))
    end.

stop(Age, Origins, World) ->
    write(Age, [{ended, Origin} || Origin <- Origins], World).

%%--------------------------------------------------------------------
%% Rounds

step(Age, World) ->
    #member{round = Round} = member(Age, World),
    advance(Round, Age, World).

advance(none, Age, #world{members = Members} = World) ->
    #member{side = Side} = member(Age, World),
    Standings = [
        {Its, standing(Its, #{is_failing => IsFailing})}
     || {Its, #member{side = Own, is_failing = IsFailing}} <- maps:to_list(Members), Own =:= Side
    ],
    {Own, Peers} = maps:take(Age, maps:from_list(Standings)),
    case holt_list_plan:role(Own, maps:values(Peers)) of
        {reads, all} -> set_round(Age, {noted, stop, records(Age, World)}, World);
        follows -> World
    end;
advance({noted, Scope, Records}, Age, #world{table = Table} = World) ->
    Healthy = update(Age, fun(Member) -> Member#member{is_failing = false} end, World),
    set_round(Age, {read, Scope, Records, Table}, Healthy);
advance({read, Scope, Noted, Table}, Age, #world{fault = Fault} = World) ->
    Records =
        case Fault of
            records_after_the_read -> records(Age, World);
            _ -> Noted
        end,
    Listed = maps:map(fun(_Row, _Committed) -> spec end, Table),
    {Orders, Missing} = holt_list_plan:orders(Records, Listed, Scope),
    Stops = [{stop, Record, is_map_key(Row, Table)} || {stop, #{key := Row} = Record} <- Orders],
    _ = [throw({brought_back, Row}) || #{key := Row} <- Noted, lists:member(Row, Missing)],
    set_round(Age, {steps, Stops ++ [{add, Row} || Row <- Missing]}, World);
advance({steps, []}, Age, World) ->
    set_round(Age, none, World);
advance({steps, [Step | Steps]}, Age, World) ->
    perform(Step, Age, set_round(Age, {steps, Steps}, World)).

fail_read(Age, #world{fault = Fault} = World) ->
    case member(Age, World) of
        #member{round = {noted, Scope, Records}} when Fault =:= failure_is_empty ->
            set_round(Age, {read, Scope, Records, #{}}, World);
        #member{round = {noted, _, _}} ->
            update(Age, fun(Member) -> Member#member{round = none, is_failing = true} end, World);
        _ ->
            World
    end.

perform({add, Row}, Age, #world{ids = Ids} = World) ->
    start(Age, map_get(Ids, #{unique => Row, generated => {added, Row}}), Row, round, World);
perform({stop, #{id := Id, origin := Origin, key := Row}, IsExtra}, Age, World) ->
    Origins = origins(Id, Age, World),
    IgnoresOrigin = World#world.fault =:= orders_by_id,
    case Origins =/= [] andalso (hd(Origins) =:= Origin orelse IgnoresOrigin) of
        true ->
            %% Of a child that two members have started, the order is for the copy that counts.
            Committed = maps:get(Row, World#world.table, never),
            _ = not IsExtra andalso hd(Origins) > Committed andalso throw({new_child_stopped, Id}),
            stop(Age, Origins, World);
        false ->
            World
    end.

records(Age, World) ->
    Live = live(Age, World),
    [
        #{
            key => Row,
            id => Id,
            origin => Origin,
            spec => spec,
            kind => nameless,
            is_added => By =:= round
        }
     || {started, Origin, Id, Row, By} <- Live
    ].

%%--------------------------------------------------------------------
%% Replicas

%% The starts of one id are one child, and the oldest is its origin.
live(#member{} = Member) ->
    lists:ukeysort(3, starts(Member)).

live(Age, World) ->
    live(member(Age, World)).

starts(#member{facts = Facts}) ->
    Ended = maps:from_list([{Origin, []} || {ended, Origin} <- Facts]),
    [Start || {started, Origin, _, _, _} = Start <- Facts, not is_map_key(Origin, Ended)].

origins(Id, Age, World) ->
    [Origin || {started, Origin, Its, _, _} <- starts(member(Age, World)), Its =:= Id].

write(Age, Facts, World) ->
    Add = fun(#member{facts = Own} = Member) ->
        Member#member{facts = ordsets:union(Own, ordsets:from_list(Facts))}
    end,
    update(Age, Add, World).

set_round(Age, Round, World) ->
    update(Age, fun(Member) -> Member#member{round = Round} end, World).

update(Age, Change, #world{members = Members} = World) ->
    World#world{members = maps:update_with(Age, Change, Members)}.

member(Age, #world{members = Members}) -> map_get(Age, Members).

any(#world{members = Members}) -> pick(maps:keys(Members)).

pick(Items) -> lists:nth(rand:uniform(length(Items)), Items).

tick(#world{now = Now} = World) -> World#world{now = Now + 1}.
