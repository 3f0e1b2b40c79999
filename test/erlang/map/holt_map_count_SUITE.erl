%% SPDX-License-Identifier: Apache-2.0
%% @doc A repeated `count' takes a short path, which must still note what the caller has learned.
-module(holt_map_count_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

all() ->
    [repeated_count_is_one_call_and_counts_as_a_miss].

repeated_count_is_one_call_and_counts_as_a_miss(_Config) ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, _} = holt_crdt:start_link(#{name => counted}),
    Keys = lists:seq(1, 20),
    _ = [ok = holt_crdt:put(counted, Key, 0) || Key <- Keys],
    _ = holt_ct:wait_until(fun() -> holt_nif:newness(counted) =:= alone end),
    %% So many reads leave one mark for the whole map, as a first count does, but no miss.
    _ = [{ok, 0} = holt_crdt:get(counted, Key) || Key <- Keys],
    ?assertEqual(maybe_read, holt_map_reads:basis(counted, missing)),
    Slow = {holt_map_access, before_scan, 1},
    1 = erlang:trace_pattern(Slow, true, [call_count]),
    ?assertEqual(20, holt_crdt:count(counted)),
    ?assertEqual({call_count, 0}, erlang:trace_info(Slow, call_count)),
    1 = erlang:trace_pattern(Slow, false, [call_count]),
    ?assertEqual(read, holt_map_reads:basis(counted, missing)),
    ok = holt_crdt:stop(counted),
    ?assertError(badarg, holt_crdt:count(counted)).
