%% SPDX-License-Identifier: Apache-2.0
-module(holt_type_mark_tests).

-include_lib("eunit/include/eunit.hrl").

-define(OLD, <<"Elixir.Shop.Wallet">>).
-define(NEW, <<"Elixir.Shop.Purse">>).

misspelt_old_name_is_refused_test() ->
    [
        ?assertEqual({stray, [?OLD]}, judge(?NEW, Name, [<<"shop">>]))
     || Name <- [none, <<"Shop.Wallet">>, <<"Elixir.Shop.Walet">>]
    ].

new_name_settles_the_old_rows_test() ->
    [
        ?assertMatch(
            {ok, [{Name, #{is_settled := false}}, {?OLD, #{is_settled := true}}]},
            judge(?NEW, Name, [<<"shop">>])
        )
     || Name <- [?NEW, <<"purses">>]
    ].

renamed_application_is_told_from_another_service_test() ->
    ?assertEqual({stray, [?OLD]}, judge(<<"Elixir.Market.Wallet">>, none, [])),
    ?assertMatch({ok, [_Own]}, judge(<<"Elixir.Mail.Inbox">>, none, [])).

mark_of_a_later_release_is_left_alone_test() ->
    Type = #{kind => ?OLD, mark => mark(?OLD), is_named => false},
    Found = #{?OLD => {holt_type_mark:decode(<<2, 0, 0, 0>>), true}},
    ?assertEqual({ok, []}, holt_type_mark:judge(Type, Found, fun(_What, _Name) -> false end)).

judge(Module, StoredAs, Here) ->
    Kind = hd([StoredAs || StoredAs =/= none] ++ [Module]),
    Type = #{kind => Kind, mark => mark(Module), is_named => StoredAs =/= none},
    Found = #{?OLD => {mark(?OLD), true}},
    holt_type_mark:judge(Type, Found, fun(_What, Name) -> lists:member(Name, Here) end).

mark(Module) ->
    holt_type_mark:decode(holt_type_mark:encode(holt_type_mark:new(Module, <<"shop">>, false))).
