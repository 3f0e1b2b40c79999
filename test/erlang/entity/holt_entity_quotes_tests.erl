%% SPDX-License-Identifier: Apache-2.0
%% @doc What the failures of Erlang code show, for a module without `format_status/1'.
-module(holt_entity_quotes_tests).

-include_lib("eunit/include/eunit.hrl").

-define(STATE, #{item => <<"tea">>, pin => 1234, name => "ann", role => admin}).
-define(SHAPE, #{item => hidden, pin => hidden, name => hidden, role => admin}).

own_reasons_stay_test() ->
    Own = {use_bulk, <<"instead">>, "ann", #{pin => 1234}, {a, b, [1], [2]}},
    ?assertMatch({crashed, {Own, [_ | _]}}, failure(fun(_) -> error(Own) end)),
    ?assertEqual({crashed, Own}, hide({crashed, Own})),
    ?assertEqual({crashed, {badkey, 1}}, hide({crashed, {badkey, 1}})).

quoted_values_keep_their_shape_and_atoms_test() ->
    [
        ?assertMatch({crashed, {Expected, _}}, failure(Fun))
     || {Expected, Fun} <- [
            {{badmatch, {error, [?SHAPE]}}, fun(S) -> ok = id({error, [S]}) end},
            {{case_clause, ?SHAPE}, fun(S) -> case S of ok -> ok end end},
            {{badfun, ?SHAPE}, fun(S) -> S() end},
            {{badkey, hidden}, fun(S) -> map_get(map_get(item, S), S) end},
            {{badmap, hidden}, fun(S) -> maps:size(id(fun() -> S end)) end},
            {
                {badmatch, #{{hidden, 1} => a, {hidden, 2} => a}},
                fun(_) -> ok = id(#{1 => a, <<"key">> => a}) end
            }
        ]
    ],
    ?assertEqual({bad_return, init, {oops, ?SHAPE}}, hide({bad_return, init, {oops, ?STATE}})).

arguments_go_from_a_nested_stack_too_test() ->
    {crashed, Error} = raw(fun(S) -> lists:nth(0, [S]) end),
    ?assertMatch({function_clause, [{lists, _, [_, _], _} | _]}, Error),
    ?assertMatch(
        {crashed, {{function_clause, [{lists, _, 2, _} | _]}, {gen_server, call, [s, 5]}}},
        hide({crashed, {Error, {gen_server, call, [s, 5]}}})
    ).

message_of_a_handler_stays_test() ->
    ?assertMatch(
        {crashed, {function_clause, [{_, handle_cast, [{buy, <<"tea">>}, hidden], _} | _]}},
        failure(fun(S) -> holt_ct_entity:handle_cast(id({buy, <<"tea">>}), S) end)
    ).

large_value_crowds_out_no_other_test() ->
    Rows = lists:duplicate(300, lists:duplicate(300, lists:duplicate(10, {row, 1}))),
    {crashed, {{badmatch, Shape}, _}} = failure(fun(_) -> ok = id({Rows, {error, closed}}) end),
    ?assertMatch({_, {error, closed}}, Shape),
    ?assert(erlang:external_size(Shape) < 100000).

failure(Fun) ->
    Shown = hide(raw(Fun)),
    ?assertEqual(Shown, hide(Shown)),
    Shown.

raw(Fun) ->
    try
        Fun(?STATE)
    catch
        error:Reason:Stack -> {crashed, {Reason, Stack}}
    end.

hide(Why) -> holt_entity_redaction:failure(Why, holt_ct_entity, #{state => ?STATE}).
id(Term) -> hd(lists:reverse([Term])).
