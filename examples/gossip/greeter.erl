%% SPDX-License-Identifier: Apache-2.0
%% @doc Registers one name and greets the holder of another, without knowing its node.
-module(greeter).

-export([main/1]).

-spec main([string()]) -> ok.
main([Own, Other]) ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, _} = holt_registry:start_link(#{name => people}),
    yes = holt_registry:register_name({people, Own}, self()),
    {Pid, _Value} = holt_registry:await(people, Other, 60000),
    Pid ! {hello, Own},
    receive
        {hello, Other} -> io:format("~s: hello from ~s on ~s~n", [Own, Other, node(Pid)])
    end,
    init:stop().
