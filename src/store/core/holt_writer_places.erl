%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether {@link holt_writer} has a place for another statement.
%%
%% A slow statement lets another one start, up to a second limit, since the cause may be its own.
%% Beside other types, one whose own writes are slow does not get the last place.  Its statements
%% count as slow from their start, so the others need not wait until that shows.
%%
%% The writer normally runs at most half of `store_concurrency' statements at once.  It runs further
%% ones for a distant store, and the last only when statements are slow.
-module(holt_writer_places).

-export([new/0, check/4, has_spare/2, started/3, look/3, ended/4]).

-export_type([places/0]).

-include("holt_writer_statement.hrl").

-define(SLOW_MS, 500).

-type id() :: holt_writer_core:statement_id().
-type type() :: holt_entity_store:id().
-type limits() :: {Max :: pos_integer(), MaxWithSlow :: pos_integer()} | unlimited.
-type speed() :: quick | slow.

-record(places, {
    slow = #{} :: #{id() => []},
    %% How the last write of each type has gone.
    types = #{} :: #{type() => speed()}
}).

-opaque places() :: #places{}.

-spec new() -> places().
new() ->
    #places{}.

%% @doc Returns `reserved' if only another type may have the place.
-spec check(type(), limits(), running(), places()) -> free | reserved | full.
check(_Type, unlimited, _Running, _Places) ->
    free;
check(_Type, {Max, MaxWithSlow}, Running, #places{slow = Slow}) when
    map_size(Running) - map_size(Slow) >= Max; map_size(Running) >= MaxWithSlow
->
    full;
%% With only two places, one slow entity would hold up all others of its type.
check(Type, {_Max, MaxWithSlow}, Running, Places) ->
    IsLast = MaxWithSlow > 2 andalso map_size(Running) =:= MaxWithSlow - 1,
    case IsLast andalso holds_up_others([Type], Places) of
        true -> reserved;
        false -> free
    end.

%% @doc Returns whether a batch for a distant store may take a place beyond the first limit.  The
%% last one remains for the time when the running statements turn out to be slow.
-spec has_spare(limits(), running()) -> boolean().
has_spare(unlimited, _Running) ->
    false;
has_spare({_Max, MaxWithSlow}, Running) ->
    map_size(Running) < MaxWithSlow - 1.

-spec holds_up_others([type()], places()) -> boolean().
holds_up_others([Type], #places{types = Types}) ->
    map_size(Types) > 1 andalso maps:get(Type, Types, quick) =:= slow;
holds_up_others(_NoneOrSeveral, _Places) ->
    false.

-spec started(id(), #statement{}, places()) -> places().
started(Id, Statement, #places{slow = Slow} = Places) ->
    case holds_up_others(writers(Statement), Places) of
        true -> Places#places{slow = Slow#{Id => []}};
        false -> Places
    end.

%% @doc Finds the statements that have become slow.
-spec look(running(), NowMs :: integer(), places()) -> places().
look(Running, Now, Places) ->
    Mark = fun(Id, Statement, #places{slow = Slow} = Next) ->
        case speed(Statement, Now) of
            slow -> note(slow, writers(Statement), Next#places{slow = Slow#{Id => []}});
            quick -> Next
        end
    end,
    maps:fold(Mark, Places, Running).

-spec ended(id(), #statement{}, NowMs :: integer(), places()) -> places().
ended(Id, Statement, Now, #places{slow = Slow} = Places) ->
    note(speed(Statement, Now), writers(Statement), Places#places{slow = maps:remove(Id, Slow)}).

-spec writers(#statement{}) -> [type()].
writers(#statement{lanes = Lanes}) ->
    [Type || {Type, _, _} = Lane <- Lanes, holt_writer_lanes:is_commit(Lane)].

-spec speed(#statement{}, NowMs :: integer()) -> speed().
speed(#statement{began_ms = BeganMs}, Now) when Now - BeganMs >= ?SLOW_MS -> slow;
speed(_Statement, _Now) -> quick.

%% A slow statement of several types says nothing about any one of them.
-spec note(speed(), Writers :: [type()], places()) -> places().
note(slow, [_, _ | _], Places) ->
    Places;
note(Speed, Types, #places{types = Known} = Places) ->
    Places#places{types = maps:merge(Known, maps:from_keys(Types, Speed))}.
