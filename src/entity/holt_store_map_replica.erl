%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Writes to this node's replica of the map of {@link holt_store_map}.
%%
%% Of concurrent entries the map shows the one with the latest timestamp. A node that has yet to
%% join therefore backdates its writes, so that they cannot hide the states of the cluster. Nodes
%% of release 0.3.0 depend on that, because they do not put back a hidden state.
-module(holt_store_map_replica).

-export([new/1, stage/1, put/3]).

-export_type([replica/0]).

%% 2020-01-01 in Unix milliseconds.
-define(MIRROR_MS, 1577836800000).

-opaque replica() :: {Map :: atom(), HasJoined :: atomics:atomics_ref()}.

-spec new(Map :: atom()) -> replica().
new(Map) ->
    {Map, atomics:new(1, [])}.

%% @doc Returns `alone' until the map has a peer, and `joining' until it has the states of one.
%% Once it has returned `joined', it always does.
-spec stage(replica()) -> alone | joining | joined.
stage({Map, HasJoined}) ->
    case atomics:get(HasJoined, 1) of
        1 -> joined;
        0 -> observe_stage(Map, HasJoined)
    end.

-spec observe_stage(atom(), atomics:atomics_ref()) -> alone | joining | joined.
observe_stage(Map, HasJoined) ->
    %% The peers are read first, so one that connects in between is not taken for synchronized.
    Acks = holt_nif:acks(Map, 0),
    case {Acks, holt_nif:restoring(Map)} of
        {_, Sources} when is_integer(Sources), Sources > 0 ->
            joining;
        {{Peers, _}, 0} when is_integer(Peers), Peers > 0 ->
            ok = atomics:put(HasJoined, 1, 1),
            joined;
        _ ->
            alone
    end.

-spec put(replica(), Key :: term(), Value :: term()) -> ok | {error, term()}.
put({Map, _} = Replica, Key, Value) ->
    Binary = holt_value:encode(Value),
    case holt_nif:put(Map, Key, Binary, age_ms(stage(Replica))) of
        ok -> ok;
        {_, Cause} -> {error, Cause}
    end.

%% The time is mirrored at a date in the past. Of two nodes that have both been alone, the one that
%% wrote first then has the later timestamps.
-spec age_ms(alone | joining | joined) -> non_neg_integer().
age_ms(joined) -> 0;
age_ms(_) -> 2 * max(0, os:system_time(millisecond) - ?MIRROR_MS).
