%% SPDX-License-Identifier: Apache-2.0
%% @doc A strategy that draws lots among those whose label `takes' is true, and crashes where that
%% is no boolean.
-module(holt_ct_labels).

-behaviour(holt_distribution).

-export([choose/2, has_quorum/1]).

choose(_Spec, Members) ->
    case [Member || #{member := Member, state := present} = Info <- Members, takes(Info)] of
        [] -> {error, nobody_takes};
        Takers -> {ok, lists:nth(rand:uniform(length(Takers)), Takers)}
    end.

has_quorum(_Members) ->
    true.

takes(#{labels := Labels}) ->
    maps:get(takes, Labels, false).
