%% SPDX-License-Identifier: Apache-2.0
%% @doc A seeded simulation of four nodes that run one singleton in two modes.  A node reads the
%% others' claims one at a time, clocks are arbitrary, and nodes restart or meet late.
-module(holt_singleton_precedence_tests).

-include_lib("eunit/include/eunit.hrl").

-define(NODES, [a, b, c, d]).

-record(node, {mode, claim = none, unasked = [], rivals = []}).

connected_nodes_never_run_both_modes_test() ->
    lists:foreach(fun(Seed) -> run(Seed, fun one_mode/1, #{}) end, lists:seq(1, 300)).

nodes_that_have_begun_alone_agree_test() ->
    Alone = fun(Seed) ->
        _ = rand:seed(exsss, Seed),
        maps:from_list([{N, #node{mode = mode(), claim = active(N)}} || N <- ?NODES])
    end,
    lists:foreach(fun(Seed) -> run(Seed, fun(_) -> ok end, Alone(Seed)) end, lists:seq(1, 300)).

call_only_node_follows_the_hosts_test() ->
    ?assertEqual(take_part, holt_singleton_precedence:decide(call_only, [asking])),
    ?assertEqual(yield, holt_singleton_precedence:decide(call_only, [active(a)])).

run(Seed, Check, Given) ->
    _ = rand:seed(exsss, Seed),
    Start = maps:merge(maps:from_list([{N, #node{mode = mode()}} || N <- ?NODES]), Given),
    Step = fun(Actions) ->
        fun(_, World) ->
            Next = act(pick(Actions), pick(?NODES), World),
            Check(Next),
            Next
        end
    end,
    try
        Busy = lists:foldl(Step([restart | lists:duplicate(9, work)]), Start, lists:seq(1, 100)),
        settled(lists:foldl(Step([work]), Busy, lists:seq(1, 600)))
    catch
        error:Reason:Stack -> erlang:raise(error, {{seed, Seed}, Reason}, Stack)
    end.

one_mode(World) ->
    ?assert(length(active_modes(World)) =< 1, "both modes run").

settled(World) ->
    ?assertMatch([_], active_modes(World)).

active_modes(World) ->
    lists:usort([Mode || #node{mode = Mode, claim = {active, _}} <- maps:values(World)]).

act(restart, Name, World) ->
    World#{Name := #node{mode = mode()}};
act(work, Name, World) ->
    World#{Name := work(map_get(Name, World), Name, World)}.

work(#node{claim = none} = Node, Name, World) ->
    %% Its look before the claim may be out of date.
    case claims(pick(?NODES), Node, World) ++ claims(pick(?NODES), Node, World) of
        [] -> Node#node{claim = asking, unasked = ?NODES -- [Name], rivals = []};
        _Rivals -> Node
    end;
work(#node{claim = asking, unasked = [Next | Others], rivals = Rivals} = Node, _Name, World) ->
    Node#node{unasked = Others, rivals = claims(Next, Node, World) ++ Rivals};
work(#node{claim = asking, rivals = Rivals} = Node, Name, _World) ->
    decide(Rivals, Node, active(Name));
work(#node{claim = Claim} = Node, _Name, World) ->
    decide(claims(pick(?NODES), Node, World), Node, Claim).

decide(Rivals, #node{claim = Own} = Node, IfTakingPart) ->
    case holt_singleton_precedence:decide(Own, Rivals) of
        take_part -> Node#node{claim = IfTakingPart};
        yield -> Node#node{claim = none}
    end.

claims(Name, #node{mode = Own}, World) ->
    [C || #node{mode = Mode, claim = C} <- [map_get(Name, World)], Mode =/= Own, C =/= none].

active(Name) -> {active, {rand:uniform(3), Name}}.
mode() -> pick([lease, plain]).
pick(List) -> lists:nth(rand:uniform(length(List)), List).
