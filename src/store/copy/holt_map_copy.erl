%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The map as the source of a copy.  Its mark ({@link holt_copy_plan}) is an entry.
%%
%% The map has no compare-and-swap.  So a swap takes a lock on all connected members, gets their
%% writes, and keeps the lock until they have its own.  Like a save, it is not safe in a netsplit.
-module(holt_map_copy).

-export([features/0, mark/1, swap_mark/3, barrier/1]).

-define(KEY, copy).

-type handle() :: #{name := atom(), timeout := pos_integer(), atom() => term()}.
-type mark() :: holt_copy_plan:mark().

-spec features() -> holt_store_features:features().
features() ->
    #{mark => fun ?MODULE:mark/1, swap_mark => fun ?MODULE:swap_mark/3}.

-spec mark(handle()) -> {ok, mark()}.
mark(#{name := Map}) ->
    {ok, read(Map)}.

%% @doc Returns why the map takes no load or save.
-spec barrier(Map :: atom()) -> holt_copy_plan:refusal() | none.
barrier(Map) ->
    holt_copy_plan:barrier(read(Map)).

-spec read(Map :: atom()) -> mark().
read(Map) ->
    case holt_read:entry(Map, ?KEY) of
        {ok, Mark} -> Mark;
        _UnmarkedOrStopped -> none
    end.

-spec swap_mark(handle(), Old :: mark(), New :: mark()) -> {ok, boolean()} | {error, term()}.
swap_mark(#{name := Map, timeout := Ms}, Old, New) ->
    {Peers, _Unreachable} = holt_store_map_peers:by_reach(Map),
    HasCaughtUp = fun(Peer) -> holt_store_map_peers:catch_up(Map, Peer, Ms) =:= ok end,
    Swap = fun() ->
        case lists:all(HasCaughtUp, Peers) andalso read(Map) of
            false -> {error, replica_behind};
            Mark when Mark =:= Old; Mark =:= New -> write(Map, New, Ms);
            _Other -> {ok, false}
        end
    end,
    global:trans({{?MODULE, Map}, self()}, Swap, [node() | [Node || {_, {_, Node}} <- Peers]]).

-spec write(Map :: atom(), mark(), Ms :: pos_integer()) -> {ok, true} | {error, term()}.
write(Map, Mark, Ms) ->
    ok = holt_store_map_clock:put(Map, ?KEY, Mark),
    case holt_replica:await_acks(Map, holt_store_map_copies:fence(Map), all, Ms) of
        ok -> {ok, true};
        {error, Reason} -> {error, Reason}
    end.
