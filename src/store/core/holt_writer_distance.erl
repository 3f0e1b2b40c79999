%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Estimates the time of a round trip to the store, as that of the quickest statement in this
%% period and the last one.
%%
%% Locks, large rows and a busy node make some statements slow, and distance makes all of them slow.
%% So one quick statement lowers the estimate, and only a whole period without one raises it.
-module(holt_writer_distance).

-export([new/1, served/3, trip_ms/1]).

-export_type([distance/0]).

%% A period has at least this length and so many statements.  A pause of the store thus fills none.
-define(PERIOD_MS, 500).
-define(PERIOD_STATEMENTS, 8).

-record(distance, {
    since_ms :: integer(),
    statements = 0 :: non_neg_integer(),
    quickest_ms = infinity :: timeout(),
    trip_ms = 0 :: non_neg_integer()
}).

-opaque distance() :: #distance{}.

-spec new(NowMs :: integer()) -> distance().
new(Now) ->
    #distance{since_ms = Now}.

%% @doc Takes the duration of a statement that has succeeded.  A failure may need no round trip.
-spec served(Ms :: non_neg_integer(), NowMs :: integer(), distance()) -> distance().
served(Ms, Now, #distance{since_ms = Since, trip_ms = TripMs} = Distance) ->
    Count = Distance#distance.statements + 1,
    Quickest = min(Ms, Distance#distance.quickest_ms),
    case Count >= ?PERIOD_STATEMENTS andalso Now - Since >= ?PERIOD_MS of
        true ->
            #distance{since_ms = Now, trip_ms = Quickest};
        false ->
            Distance#distance{statements = Count, quickest_ms = Quickest, trip_ms = min(Ms, TripMs)}
    end.

-spec trip_ms(distance()) -> non_neg_integer().
trip_ms(#distance{trip_ms = Ms}) ->
    Ms.
