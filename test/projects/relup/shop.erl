%% SPDX-License-Identifier: Apache-2.0
%% An application with a supervisor, a names instance, a singleton and an entity type.
-module(shop).

-export([start/2, stop/1, init/1]).

start(_Type, []) ->
    {ok, Pid} = supervisor:start_link(?MODULE, []),
    io:format("the shop is open~n"),
    {ok, Pid}.

stop(_State) ->
    ok.

init([]) ->
    Children = [
        holt_supervisor:child_spec(#{name => shop_tills}),
        holt_names:child_spec(#{name => shop_names}),
        holt_singleton:child_spec(shop_till:child_spec(main_till)),
        holt_entity:child_spec(shop_purse, #{
            store => holt_store_map, save_init => false, redistribution => passive
        })
    ],
    {ok, {#{intensity => 0}, Children}}.
