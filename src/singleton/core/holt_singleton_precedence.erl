%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether a node takes part in a singleton that other nodes run in the other mode:
%% with a lease where this one has none, or the reverse.  See {@link holt_singleton_mode}.
%%
%% A node publishes its claim before it reads those of its rivals.  So of two connected nodes that
%% begin at once, at least one sees the other and yields, whatever their clocks say.  Two nodes can
%% both take part only if they could not ask each other.  Then the later one yields when they meet.
-module(holt_singleton_precedence).

-export([decide/2]).

-export_type([claim/0]).

%% `asking': the node waits for the answers of its rivals.  `active': it has taken part since this
%% time.  The node's name decides between equal times.
-type claim() :: asking | {active, {SinceMs :: integer(), node()}}.

-spec decide(Own :: claim() | call_only, Rivals :: [claim()]) -> take_part | yield.
decide(Own, Rivals) ->
    case lists:any(fun(Rival) -> yields_to(Rival, Own) end, Rivals) of
        true -> yield;
        false -> take_part
    end.

-spec yields_to(Rival :: claim(), Own :: claim() | call_only) -> boolean().
yields_to(_Rival, asking) -> true;
yields_to(asking, _Own) -> false;
yields_to({active, _}, call_only) -> true;
yields_to({active, Theirs}, {active, Ours}) -> Theirs < Ours.
