%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Writes to the map of {@link holt_store_map}, with timestamps that favour the older cluster.
%%
%% Of concurrent entries the map shows the one with the latest timestamp. The writes of new nodes
%% that have yet to join should not hide the cluster's states: {@link holt_store_map_conflicts} can
%% put back only what the map's log holds.
%%
%% So a cluster's clock depends on when it was <em>founded</em>, by its first write. The later that
%% was, the further in the past the clock starts, and it runs at a hundredth of the speed. A cluster
%% that is a minute younger than another needs 100 minutes to reach the other's first timestamp.
%%
%% Each node uses the earliest time of founding that it has seen in a token. A token may have 0
%% there, which stands for the real time.
-module(holt_store_map_clock).

-export([reset/1, founded/1, observe/2, put/3]).

%% 2020-01-01 in Unix milliseconds. A clock starts as long before it as its cluster came after it.
-define(MIRROR_MS, 1577836800000).
-define(SLOWDOWN, 100).

-spec reset(Map :: atom()) -> ok.
reset(Map) ->
    holt_node_facts:put({?MODULE, Map}, none).

%% @doc Returns when the cluster was founded, in Unix nanoseconds. The first call may found it.
-spec founded(Map :: atom()) -> non_neg_integer().
founded(Map) ->
    case holt_node_facts:get({?MODULE, Map}) of
        none ->
            Now = erlang:system_time(nanosecond),
            ok = holt_node_facts:put({?MODULE, Map}, Now),
            Now;
        Founded ->
            Founded
    end.

%% Of two concurrent calls the later time may stay, until the next token corrects it.
-spec observe(Map :: atom(), holt_store:token()) -> ok.
observe(Map, Token) ->
    Founded = holt_store_map_token:founded(Token),
    case holt_node_facts:get({?MODULE, Map}) of
        Known when is_integer(Known), Known =< Founded -> ok;
        _ -> holt_node_facts:put({?MODULE, Map}, Founded)
    end.

-spec put(Map :: atom(), Key :: term(), Value :: term()) -> ok | {error, term()}.
put(Map, Key, Value) ->
    Binary = holt_value:encode(Value),
    case holt_nif:put(Map, Key, Binary, age_ms(founded(Map) div 1000000)) of
        ok -> ok;
        {_, Cause} -> {error, Cause}
    end.

-spec age_ms(FoundedMs :: integer()) -> non_neg_integer().
age_ms(0) ->
    0;
age_ms(FoundedMs) ->
    Now = erlang:system_time(millisecond),
    Clock = 2 * ?MIRROR_MS - FoundedMs + (Now - FoundedMs) div ?SLOWDOWN,
    max(0, Now - Clock).
