%% SPDX-License-Identifier: Apache-2.0
-module(holt_entity_courier_tests).

-include_lib("eunit/include/eunit.hrl").

%% The VM's monotonic clock is far below zero.
-define(NOW, -576460751000).

rests_if_its_only_cast_is_discarded_before_a_delivery_test() ->
    New = holt_entity_courier:new({cart, 1}, stream, when_idle),
    Parcel = #{first => 1, casts => [term_to_binary(clear)]},
    {Ready, []} = holt_entity_courier:step({parcel, Parcel}, ?NOW, New),
    {Empty, [{passed, 1}]} = holt_entity_courier:step({skip, 1}, ?NOW, Ready),
    ?assertEqual(0, holt_entity_courier:wait_ms(?NOW, Empty)),
    ?assertMatch(
        {_, [{report, {_, stream, 1, resting}}]}, holt_entity_courier:step(timeout, ?NOW, Empty)
    ).
