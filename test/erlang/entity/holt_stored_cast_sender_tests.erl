%% SPDX-License-Identifier: Apache-2.0
-module(holt_stored_cast_sender_tests).

-include_lib("eunit/include/eunit.hrl").

%% The VM's monotonic clock is far below zero.
-define(NOW, -576460751000).

rests_if_its_only_cast_is_discarded_before_a_delivery_test() ->
    New = holt_stored_cast_sender:new({cart, 1}, stream, when_idle),
    Parcel = #{first => 1, casts => [term_to_binary(clear)]},
    {Ready, []} = holt_stored_cast_sender:step({parcel, Parcel}, ?NOW, New),
    {Empty, [{passed, 1}]} = holt_stored_cast_sender:step({skip, 1}, ?NOW, Ready),
    ?assertEqual(0, holt_stored_cast_sender:wait_ms(?NOW, Empty)),
    ?assertMatch(
        {_, [{report, {_, stream, 1, resting}}]}, holt_stored_cast_sender:step(timeout, ?NOW, Empty)
    ).
