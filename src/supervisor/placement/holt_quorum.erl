%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Asks a user's distribution module twice a second whether enough members are present, in a
%% process of its own.  It also has the children placed again when the members have changed.
-module(holt_quorum).

-export([start_link/2, look/2]).

-define(LOOK_MS, 500).

%% @doc Begins, if this distribution is a module.  The process ends with the calling one.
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
    IsActive = map_get(redistribution, holt_children:config(Name)) =:= active,
    _ = IsActive andalso Members =/= Before andalso holt_children:notify(Name, balance),
    timer:sleep(?LOOK_MS),
    go_on(Name, Module, Members).

%% @doc Asks now.  An exception is logged, and changes nothing.
-spec look(Name :: atom(), module()) -> ok.
look(Name, Module) ->
    look(Name, Module, holt_distribution:infos(Name, [])).

-spec look(Name :: atom(), module(), [holt_distribution:info()]) -> ok.
look(_Name, _Module, []) ->
    ok;
look(Name, Module, Infos) ->
    Config = holt_children:config(Name),
    try not holt_strategy:has_quorum(Module, Infos) of
        IsLacking ->
            Before = holt_keepers:fact(Config, lacks_quorum) =:= true,
            ok = holt_keepers:set_fact(Config, lacks_quorum, IsLacking),
            _ = IsLacking =:= Before orelse holt_distribution:tune(Name),
            ok
    catch
        Class:Reason:Stack ->
            Text = "the quorum callback of ~ts failed, so its last answer stands: ~ts",
            _ =
                holt_log:may_say(Name, callbacks) andalso
                    holt_reports:log(error, Name, Text, [Module, {Class, Reason, Stack}]),
            ok
    end.
