%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs holt_copy_plan on simulated stores.  Copies to two targets run at once and die at any
%% statement, nodes take live copies for dead, and every statement may run again or late.  Clients
%% write to any store that lets them, as on a node that has heard of no copy.
-module(holt_copy_plan_tests).

-include_lib("eunit/include/eunit.hrl").

-define(SEEDS, 400).
-define(EVENTS, 600).
-define(TYPES, [cart, order]).
-define(KEYS, [1, 2]).
-define(TARGETS, [left, right]).

-record(world, {
    %% By `{Store, Type}'.
    marks = #{},
    rows = #{},
    %% The rows of each type, as its clients have been told.
    acknowledged = #{},
    %% Each process is a function that takes one step, and returns the next or `done'.
    processes = [],
    sent = [],
    number = 0,
    %% Changes the actions of a plan, to show that the rules can fail.
    mutate = fun(Actions) -> Actions end
}).

rules_hold_test_() ->
    {timeout, 120, fun() ->
        Ends = [run(Seed, #world{}) || Seed <- lists:seq(1, ?SEEDS)],
        Phases = lists:usort(lists:append(Ends)),
        All = [clearing, closed, closing, copied, incomplete, moved, reopened, verified],
        ?assertEqual(All, Phases)
    end}.

rules_catch_wrong_plans_test_() ->
    Without = fun(Name) -> fun(All) -> [A || A <- All, name(A) =/= Name] end end,
    OpenFirst = fun(All) ->
        {Moves, Others} = lists:partition(fun(Action) -> name(Action) =:= moved end, All),
        Others ++ Moves
    end,
    Runs = fun(Mutate) -> [run(Seed, #world{mutate = Mutate}) || Seed <- lists:seq(1, ?SEEDS)] end,
    [
        {timeout, 120, ?_assertError({broken, _, Rule}, Runs(Mutate))}
     || {Rule, Mutate} <- [{one_serves, OpenFirst}, {repeat_finishes, Without(clear)}]
    ].

name({swap, _Side, _Type, _Old, {Phase, _}}) -> Phase;
name(Action) when is_tuple(Action) -> element(1, Action);
name(Action) -> Action.

%% Returns the phases at the end of the faults.
run(Seed, First) ->
    _ = rand:seed(exsss, Seed),
    try
        Event = fun(_, World) -> check(event(rand:uniform(200), World)) end,
        Faulty = lists:foldl(Event, First, lists:seq(1, rand:uniform(?EVENTS))),
        Settled = settle_all(Faulty#world{processes = []}),
        Refusals = lists:usort([refusal(source, Type, Settled) || Type <- ?TYPES]),
        rule(one_commit_point, Refusals =:= [none] orelse Refusals =:= [moved]),
        Repeat = fun(To, World) -> finish(copy({To, repeat}, To), World) end,
        #world{sent = Sent} = Repeated = lists:foldl(Repeat, Settled, ?TARGETS),
        Last = lists:foldl(fun(Late, World) -> check(late(Late, World)) end, Repeated, Sent),
        Serving = lists:usort([serving(Type, Last) || Type <- ?TYPES]),
        rule(repeat_finishes, Serving =:= [[left]] orelse Serving =:= [[right]]),
        [Phase || {Phase, _} <- maps:values(Faulty#world.marks)]
    catch
        throw:Rule -> error({broken, Seed, Rule})
    end.

check(#world{acknowledged = Acknowledged} = World) ->
    [rule(one_serves, length(serving(Type, World)) =< 1) || Type <- ?TYPES],
    [
        rule(nothing_lost, rows(Store, Type, World) =:= maps:get(Type, Acknowledged, #{}))
     || Type <- ?TYPES, Store <- serving(Type, World)
    ],
    World.

rule(_Name, true) -> ok;
rule(Name, false) -> throw(Name).

%% The store check keeps the nodes off a target that has no mark.
serving(Type, World) ->
    [
        Store
     || Store <- [source | ?TARGETS],
        Store =:= source orelse mark(Store, Type, World) =/= none,
        holt_copy_plan:barrier(mark(Store, Type, World)) =:= none
    ].

event(Draw, #world{processes = Processes, number = Number} = World) when Draw =< 4 ->
    World#world{processes = [copy(Number, pick(?TARGETS)) | Processes], number = Number + 1};
event(Draw, #world{processes = Processes} = World) when Draw =< 10 ->
    World#world{processes = [settle(pick(?TYPES)) | Processes]};
event(Draw, #world{sent = [_ | _] = Sent} = World) when Draw =< 35 ->
    late(pick(Sent), World);
event(Draw, #world{processes = [_ | _] = Processes} = World) when Draw > 65 ->
    Process = pick(Processes),
    Without = World#world{processes = Processes -- [Process]},
    case {Process(Without), Draw} of
        %% The process dies while its statement is on its way.
        {{_Next, #world{sent = Sent}}, 200} -> Without#world{sent = Sent};
        {{Next, After}, _} when Next =:= done; Draw =:= 199 -> After;
        {{Next, After}, _} -> After#world{processes = [Next | Without#world.processes]}
    end;
event(_Draw, World) ->
    Type = pick(?TYPES),
    lists:foldl(fun(Store, Before) -> write(Store, Type, Before) end, World, serving(Type, World)).

write(Store, Type, #world{acknowledged = Acknowledged, number = Number} = World) ->
    {Key, Before} = {pick(?KEYS), rows(Store, Type, World)},
    Rows = pick([Before#{Key => Number}, maps:remove(Key, Before)]),
    Told = World#world{acknowledged = Acknowledged#{Type => Rows}, number = Number + 1},
    set_rows(Store, Type, Rows, Told).

finish(done, World) ->
    World;
finish(Process, World) ->
    {Next, After} = Process(World),
    finish(Next, check(After)).

%%--------------------------------------------------------------------
%% The processes

settle_all(World) ->
    lists:foldl(fun(Type, Before) -> finish(settle(Type), Before) end, World, ?TYPES).

settle(Type) ->
    read(source, Type, fun(Mark) ->
        case holt_copy_plan:refusal(Mark) of
            copying -> read(source, hd(?TYPES), fun(OfLeader) -> settle(Type, Mark, OfLeader) end);
            _Settled -> done
        end
    end).

settle(Type, Mark, OfLeader) ->
    {Whose, Old, New} = holt_copy_plan:settle(Type, Mark, OfLeader),
    send({swap, source, Whose, Old, New}, fun(_HasNew) -> settle(Type) end).

copy(Id, To) ->
    find(?TYPES, [], {term_to_binary(Id), node(), ?TYPES}, To).

find([Type | Types], Found, Copy, To) ->
    read(To, Type, fun(Target) ->
        read(source, Type, fun(Source) ->
            find(Types, Found ++ [{Type, Source, Target}], Copy, To)
        end)
    end);
find([], Found, Copy, To) ->
    fun(#world{mutate = Mutate} = World) ->
        case holt_copy_plan:plan(Copy, Found) of
            {ok, Steps} -> {act(Mutate(lists:append([All || {_, All} <- Steps])), To), World};
            {error, _Obstacle} -> {done, World}
        end
    end.

act([], _To) ->
    done;
act([{copy, Type, Mark} | Actions], To) ->
    fun(World) ->
        Imports = [{import, Type, Mark, Row} || Row <- maps:to_list(rows(source, Type, World))],
        {act(Imports ++ Actions, To), World}
    end;
act([Action | Actions], To) ->
    send(statement(Action, To), fun
        (true) -> act(Actions, To);
        (false) -> done
    end).

statement({swap, target, Type, Old, New}, To) -> {swap, To, Type, Old, New};
statement({swap, source, _, _, _} = Swap, _To) -> Swap;
statement(Action, To) -> {Action, To}.

read(Store, Type, Then) ->
    fun(World) -> {Then(mark(Store, Type, World)), World} end.

send(Statement, Then) ->
    fun(#world{sent = Sent} = World) ->
        {Result, After} = execute(Statement, World#world{sent = [Statement | Sent]}),
        {Then(Result), After}
    end.

%%--------------------------------------------------------------------
%% The stores

late(Statement, World) ->
    element(2, execute(Statement, World)).

execute({swap, Store, Type, Old, New}, #world{marks = Marks} = World) ->
    case mark(Store, Type, World) of
        Old -> {true, World#world{marks = Marks#{{Store, Type} => New}}};
        Other -> {Other =:= New, World}
    end;
execute({{clear, Type, Mark}, To}, World) ->
    if_marked(To, Type, Mark, #{}, World);
execute({{import, Type, Mark, {Key, Value}}, To}, World) ->
    if_marked(To, Type, Mark, maps:merge(#{Key => Value}, rows(To, Type, World)), World);
execute({{check_empty, Type, _Why}, To}, World) ->
    {rows(To, Type, World) =:= #{}, World};
execute({{verify, Type}, To}, World) ->
    {rows(To, Type, World) =:= rows(source, Type, World), World};
execute(_WithoutEffectOnRows, World) ->
    {true, World}.

if_marked(Store, Type, Mark, Rows, World) ->
    case mark(Store, Type, World) of
        Mark -> {true, set_rows(Store, Type, Rows, World)};
        _Other -> {false, World}
    end.

mark(Store, Type, #world{marks = Marks}) -> maps:get({Store, Type}, Marks, none).

refusal(Store, Type, World) -> holt_copy_plan:refusal(mark(Store, Type, World)).

rows(Store, Type, #world{rows = Rows}) -> maps:get({Store, Type}, Rows, #{}).

set_rows(Store, Type, New, #world{rows = Rows} = World) ->
    World#world{rows = Rows#{{Store, Type} => New}}.

pick(List) -> lists:nth(rand:uniform(length(List)), List).
