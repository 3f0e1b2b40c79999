%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Writes to the map of {@link holt_store_map}, with timestamps that favour the older cluster.
%%
%% Of concurrent entries the map shows the one with the latest timestamp. The writes of new nodes
%% that have yet to join should not hide the cluster's states: {@link holt_store_map_conflicts} can
%% put back only what the map's log holds, and nodes of release 0.3.0 put back nothing.
%%
%% So the entry `founded' holds the time of a cluster's first write. The later that is, the further
%% in the past the cluster's clock starts, and it runs at a hundredth of the speed. A cluster that
%% is a minute younger than another needs 100 minutes to reach the other's first timestamp.
%%
%% Release 0.3.0 writes with the real time. A cluster with its states does so too, and has 0 there.
-module(holt_store_map_clock).

-export([put/3, lower_founded/2]).

%% 2020-01-01 in Unix milliseconds. A clock starts as long before it as its cluster came after it.
-define(MIRROR_MS, 1577836800000).
-define(SLOWDOWN, 100).

-spec put(Map :: atom(), Key :: term(), Value :: term()) -> ok | {error, term()}.
put(Map, Key, Value) ->
    case holt_nif:get(Map, founded) of
        {Founded} when is_integer(Founded) ->
            put(Map, Key, Value, Founded);
        _ ->
            Now = erlang:system_time(millisecond),
            _ = put(Map, founded, Now, Now),
            put(Map, Key, Value, Now)
    end.

%% @doc Notes that the cluster was founded no later than this.
-spec lower_founded(Map :: atom(), Ms :: integer()) -> ok.
lower_founded(Map, Ms) ->
    case holt_nif:get(Map, founded) of
        {Founded} when Founded =< Ms ->
            ok;
        _ ->
            _ = put(Map, founded, Ms, Ms),
            ok
    end.

-spec put(atom(), term(), term(), FoundedMs :: integer()) -> ok | {error, term()}.
put(Map, Key, Value, Founded) ->
    Binary = holt_value:encode(Value),
    case holt_nif:put(Map, Key, Binary, age_ms(Founded)) of
        ok -> ok;
        {_, Cause} -> {error, Cause}
    end.

-spec age_ms(FoundedMs :: integer()) -> non_neg_integer().
age_ms(0) ->
    0;
age_ms(Founded) ->
    Now = erlang:system_time(millisecond),
    Clock = 2 * ?MIRROR_MS - Founded + (Now - Founded) div ?SLOWDOWN,
    max(0, Now - Clock).
