%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lists the children and singletons of this node that are down after a crash, or have crashed
%% lately.  A child in a crash loop runs between its crashes, and its problem goes on meanwhile.
-module(holt_crashes).

-export([down/3, up/2, is_down/2, hangs/2, list/1, is_failing/1]).

-export_type([crashes/0]).

%% A run of this length ends a series of crashes.
-define(HEALTHY_MS, 10000).
-define(LOOP_CRASHES, 3).
%% A start that hangs is reported each second.
-define(HANG_MS, 3000).

%% The detail of the condition `{child, Instance, Id}'.
-type crashes() :: {down | up, InSeries :: non_neg_integer(), KindOfError :: atom()}.

%% @doc Notes that the calling process waits to restart its child.  A permanent child may exit
%% normally as often as it likes.
-spec down(Instance :: atom(), Id :: term(), Reason :: term()) -> ok.
down(Name, Id, {Wrapper, Reason}) when Wrapper =:= start_error; Wrapper =:= error ->
    down(Name, Id, Reason);
down(Name, Id, Reason) ->
    Count =
        case {holt_exit_reason:is_orderly(Reason), holt_conditions:find({child, Name, Id})} of
            {true, _} -> 0;
            {false, {ok, {_, Earlier, _}}} -> Earlier + 1;
            {false, error} -> 1
        end,
    holt_conditions:hold({child, Name, Id}, {down, Count, holt_exit_reason:kind(Reason)}).

-spec up(Instance :: atom(), Id :: term()) -> ok.
up(Name, Id) ->
    Key = {child, Name, Id},
    case holt_conditions:find(Key) of
        {ok, {down, Count, Kind}} -> holt_conditions:note(Key, {up, Count, Kind}, ?HEALTHY_MS);
        _NotDown -> ok
    end.

%% @doc Returns whether this node waits to restart a child.
-spec is_down(Instance :: atom(), Id :: term()) -> boolean().
is_down(Name, Id) ->
    case holt_conditions:find({child, Name, Id}) of
        {ok, {down, _Count, _Kind}} -> true;
        _NotDown -> false
    end.

%% @doc Notes that a child's start function is overdue, and returns whether that is new.
-spec hangs(Instance :: atom(), Id :: term()) -> boolean().
hangs(Name, Id) ->
    IsNew = holt_conditions:find({start_hangs, Name, Id}) =:= error,
    ok = holt_conditions:note({start_hangs, Name, Id}, none, ?HANG_MS),
    IsNew.

-spec list([holt_conditions:condition()]) -> [{{Instance :: atom(), Id :: term()}, crashes()}].
list(Conditions) ->
    Crashed = [{{Name, Id}, Crashes} || {{child, Name, Id}, Crashes} <- Conditions],
    Hung = [{{Name, Id}, {down, 0, start_hangs}} || {{start_hangs, Name, Id}, _} <- Conditions],
    maps:to_list(maps:from_list(Crashed ++ Hung)).

-spec is_failing(crashes()) -> boolean().
is_failing({down, _Count, _Kind}) -> true;
is_failing({up, Count, _Kind}) -> Count >= ?LOOP_CRASHES.
