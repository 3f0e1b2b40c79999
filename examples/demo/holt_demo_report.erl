%% SPDX-License-Identifier: Apache-2.0
%% @doc Prints, times and checks the steps of the demo.
-module(holt_demo_report).

-export([say/2, tell/2, measured/2, check/3, unexpected/3, timed/1, now_ms/0]).

-spec say(string(), [term()]) -> ok.
say(Format, Arguments) ->
    io:format("~n" ++ Format ++ "~n", Arguments).

-spec tell(string(), [term()]) -> ok.
tell(Format, Arguments) ->
    io:format("    " ++ Format ++ "~n", Arguments).

-spec measured(iodata(), number()) -> ok.
measured(What, Ms) ->
    io:format("    ~-68ts ~9.2f ms~n", [What, Ms * 1.0]).

-spec check(iodata(), term(), term()) -> ok.
check(_What, Expected, Expected) ->
    ok;
check(What, Expected, Instead) ->
    unexpected(What, Expected, Instead).

-spec unexpected(iodata(), term(), term()) -> no_return().
unexpected(What, Expected, Instead) ->
    throw({unexpected, What, Expected, Instead}).

-spec timed(fun(() -> Result)) -> {Ms :: float(), Result}.
timed(Fun) ->
    Start = erlang:monotonic_time(microsecond),
    Result = Fun(),
    {(erlang:monotonic_time(microsecond) - Start) / 1000, Result}.

-spec now_ms() -> integer().
now_ms() ->
    erlang:monotonic_time(millisecond).
