%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides how many wakes a sweep of {@link holt_entity_alarms} runs at once.
%%
%% With a distant store, wakes mostly wait for round trips, and more of them share each statement.
%% So the window grows by one with each wake, up to a size that follows the store's delay.
%%
%% But callbacks may use the application's pool, and a crowded pool looks like distance too.  Each
%% slow callback therefore shrinks the window.  The duration of a wake would be no guide to that,
%% since it also grows when the node is busy.
-module(holt_alarm_window).

-export([new/1, is_full/1, started/2, ended/4, excuse/1]).

-export_type([window/0, wake/0]).

-define(SIZE_MIN, 32).
%% Fills two statements.
-define(SIZE_MAX, 256).
-define(SIZE_PER_MS, 8).
%% The largest window then has no more slow callbacks than the smallest can have.
-define(SLOW_WEIGHT, (?SIZE_MAX div ?SIZE_MIN)).

%% A later wake has a greater number.
-type wake() :: integer().

-record(window, {
    slow_callbacks :: integer(),
    %% A whole window's callbacks may be counted before the first of their wakes ends.  So this goes
    %% below the minimum by as much as the ends of those wakes will add.
    size = ?SIZE_MIN :: integer(),
    counted = gb_sets:new() :: gb_sets:set(wake())
}).

-opaque window() :: #window{}.

-spec new(SlowCallbacks :: integer()) -> window().
new(Slow) ->
    #window{slow_callbacks = Slow}.

-spec is_full(window()) -> boolean().
is_full(#window{size = Size, counted = Counted}) ->
    gb_sets:size(Counted) >= max(?SIZE_MIN, Size).

-spec started(wake(), window()) -> window().
started(Wake, #window{counted = Counted} = Window) ->
    Window#window{counted = gb_sets:insert(Wake, Counted)}.

%% @doc Takes the end of a wake, the time of a round trip, and the type's slow callbacks so far.
-spec ended(wake(), TripMs :: non_neg_integer(), SlowCallbacks :: integer(), window()) -> window().
ended(Wake, TripMs, Slow, #window{size = Size, counted = Counted, slow_callbacks = Before}) ->
    Wanted = Size + 1 - ?SLOW_WEIGHT * (Slow - Before),
    Limit = min(max(?SIZE_MIN, ?SIZE_PER_MS * TripMs), ?SIZE_MAX),
    #window{
        size = max(?SIZE_MIN - ?SIZE_MAX, min(Wanted, Limit)),
        counted = gb_sets:delete_any(Wake, Counted),
        slow_callbacks = Slow
    }.

%% @doc Stops counting the oldest wakes, as many as the smallest window has.  Handlers that block
%% thus pile up no faster with a distant store.
-spec excuse(window()) -> window().
excuse(#window{counted = Counted} = Window) ->
    Oldest = lists:sublist(gb_sets:to_list(Counted), ?SIZE_MIN),
    Window#window{counted = gb_sets:subtract(Counted, gb_sets:from_ordset(Oldest))}.
