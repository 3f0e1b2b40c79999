%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether {@link holt_writer} has a place for another statement.
%%
%% A slow statement lets another one start, up to a second limit, since the cause may be its own.
%% Beside other types, one whose own writes are slow does not get the last place.  Its statements
%% count as slow from their start, so the others need not wait until that shows.
-module(holt_writer_places).

-export([new/0, check/3, started/4, look/2, ended/3]).

-export_type([places/0]).

-define(SLOW_MS, 500).

-type id() :: holt_writer_core:statement_id().
-type type() :: holt_entity_store:id().
-type limits() :: {Max :: pos_integer(), MaxWithSlow :: pos_integer()} | unlimited.
-type speed() :: quick | slow.

-record(statement, {
    %% The types for which it writes.
    types :: [type()],
    began_ms :: integer()
}).

-record(places, {
    running = #{} :: #{id() => #statement{}},
    slow = #{} :: #{id() => []},
    %% How the last write of each type has gone.
    types = #{} :: #{type() => speed()}
}).

-opaque places() :: #places{}.

-spec new() -> places().
new() ->
    #places{}.

%% @doc Returns `reserved' if only another type may have the place.
-spec check(type(), limits(), places()) -> free | reserved | full.
check(_Type, unlimited, _Places) ->
    free;
check(_Type, {Max, MaxWithSlow}, #places{running = Running, slow = Slow}) when
    map_size(Running) - map_size(Slow) >= Max; map_size(Running) >= MaxWithSlow
->
    full;
%% With only two places, one slow entity would hold up all others of its type.
check(Type, {_Max, MaxWithSlow}, #places{running = Running} = Places) ->
    IsLast = MaxWithSlow > 2 andalso map_size(Running) =:= MaxWithSlow - 1,
    case IsLast andalso holds_up_others([Type], Places) of
        true -> reserved;
        false -> free
    end.

-spec holds_up_others([type()], places()) -> boolean().
holds_up_others([Type], #places{types = Types}) ->
    map_size(Types) > 1 andalso maps:get(Type, Types, quick) =:= slow;
holds_up_others(_NoneOrSeveral, _Places) ->
    false.

%% @doc Notes a statement that writes for these types.  One that only reads has none.
-spec started(id(), [type()], NowMs :: integer(), places()) -> places().
started(Id, Types, Now, #places{running = Running, slow = Slow} = Places) ->
    Started = Places#places{running = Running#{Id => #statement{types = Types, began_ms = Now}}},
    case holds_up_others(Types, Places) of
        true -> Started#places{slow = Slow#{Id => []}};
        false -> Started
    end.

%% @doc Finds the statements that have become slow.
-spec look(NowMs :: integer(), places()) -> places().
look(Now, #places{running = Running} = Places) ->
    Mark = fun(Id, Statement, #places{slow = Slow} = Next) ->
        case speed(Statement, Now) of
            slow -> note(slow, Statement, Next#places{slow = Slow#{Id => []}});
            quick -> Next
        end
    end,
    maps:fold(Mark, Places, Running).

-spec ended(id(), NowMs :: integer(), places()) -> places().
ended(Id, Now, #places{running = Running, slow = Slow} = Places) ->
    {Statement, Others} = maps:take(Id, Running),
    Freed = Places#places{running = Others, slow = maps:remove(Id, Slow)},
    note(speed(Statement, Now), Statement, Freed).

-spec speed(#statement{}, NowMs :: integer()) -> speed().
speed(#statement{began_ms = BeganMs}, Now) when Now - BeganMs >= ?SLOW_MS -> slow;
speed(_Statement, _Now) -> quick.

%% A slow statement of several types says nothing about any one of them.
-spec note(speed(), #statement{}, places()) -> places().
note(slow, #statement{types = [_, _ | _]}, Places) ->
    Places;
note(Speed, #statement{types = Types}, #places{types = Known} = Places) ->
    Places#places{types = maps:merge(Known, maps:from_keys(Types, Speed))}.
