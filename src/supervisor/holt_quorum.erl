%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Asks a module of the user, again and again, whether those who are there are enough: what
%% runs has to stop when they are not ({@link holt_distribution}).  Where children follow the
%% members, their keepers hear from here that these have changed.
%%
%% It does so in a process of its own.  What the module raises is logged, and changes nothing; if it
%% hangs, nobody else does.
-module(holt_quorum).

-include_lib("kernel/include/logger.hrl").

-export([start_link/2, look/2]).

%% Between two looks, in milliseconds.
-define(LOOK_MS, 500).

%% @doc Begin, if this distribution is a module; the process ends with the calling one.
-spec start_link(Name :: atom(), holt_distribution:distribution()) -> ok.
start_link(Name, Distribution) ->
    _ =
        holt_distribution:is_module(Distribution) andalso
            spawn_link(fun() -> go_on(Name, Distribution, #{}) end),
    ok.

-spec go_on(atom(), module(), Before :: map() | holt_nif:invalid()) -> no_return().
go_on(Name, Module, Before) ->
    ok = look(Name, Module),
    Members = holt_attributes:all(Name),
    _ = [
        holt_keeper:cast(Keeper, balance)
     || Members =/= Before,
        #{redistribution := active} <- [holt_children:config(Name)],
        {_, Keeper, _} <- holt_keepers:all(Name)
    ],
    receive
    after ?LOOK_MS -> go_on(Name, Module, Members)
    end.

%% @doc Ask now.
-spec look(Name :: atom(), module()) -> ok.
look(Name, Module) ->
    Before = holt_keepers:has_quorum(Name),
    case ask(Name, Module, Before) of
        Before ->
            ok;
        Now ->
            ok = holt_keepers:set_quorum(Name, Now),
            holt_distribution:tune(Name)
    end.

-spec ask(atom(), module(), boolean()) -> boolean().
ask(Name, Module, Before) ->
    try
        holt_strategy:has_quorum(Module, holt_distribution:infos(Name, []))
    catch
        Class:Reason:Stack ->
            _ =
                holt_log:may_say(Name, callbacks) andalso
                    ?LOG_ERROR(
                        "holt: supervisor ~p: ~p does not say whether there is a quorum: ~0tP",
                        [Name, Module, {Class, Reason, Stack}, 30],
                        holt_log:meta(Name, #{})
                    ),
            Before
    end.
