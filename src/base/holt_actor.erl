%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what the number of a member's incarnation says about it: include/holt/member.h.
-module(holt_actor).

-export([is_daemon/1]).

-spec is_daemon(holt_nif:actor()) -> boolean().
is_daemon(Actor) ->
    Actor rem 2 =:= 0.
