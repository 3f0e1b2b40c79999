%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The pauses between attempts that keep failing.
-module(holt_backoff).

-export([pause/2, jitter/2]).

-export_type([policy/0]).

-type policy() :: {FirstMs :: pos_integer(), Factor :: 2..6, MaxMs :: pos_integer()}.

%% @doc Returns the pause after a failure that so many others have preceded.
-spec pause(Earlier :: non_neg_integer(), policy()) -> pos_integer().
pause(Earlier, {Ms, _Factor, MaxMs}) when Earlier =:= 0; Ms >= MaxMs -> min(Ms, MaxMs);
pause(Earlier, {Ms, Factor, MaxMs}) -> pause(Earlier - 1, {Factor * Ms, Factor, MaxMs}).

%% @doc Shortens a pause by up to a quarter, so that attempts which have failed together are not
%% repeated together.  Each of them has to pass another `Salt'.
-spec jitter(Ms :: pos_integer(), Salt :: term()) -> pos_integer().
jitter(Ms, Salt) ->
    Ms - erlang:phash2(Salt, max(1, Ms div 4)).
