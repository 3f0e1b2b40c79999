%% SPDX-License-Identifier: Apache-2.0
-module(holt_writer_lanes_tests).

-include_lib("eunit/include/eunit.hrl").

calls_and_polls_pass_the_alarms_of_many_types_test() ->
    Alarms = [{Type, save, background} || Type <- lists:seq(1, 100)],
    {Call, Poll} = {{cart, save, call}, {cart, read, poll}},
    Add = fun(Name, Lanes) -> holt_writer_lanes:add(Name, profile, self(), 0, Lanes) end,
    Filled = lists:foldl(Add, holt_writer_lanes:new(), Alarms ++ [Call, Call, Poll]),
    [First, Second | Others] = Alarms,
    ?assertEqual([First, Call, Poll, Second, Call | Others], served(Filled)).

served(Lanes) ->
    case holt_writer_lanes:next([], Lanes) of
        {Name, _Store} ->
            {_Entity, Rest} = holt_writer_lanes:out(Name, 0, Lanes),
            [Name | served(holt_writer_lanes:taken(Name, Rest))];
        none ->
            []
    end.
