%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The metrics of discovery. They have no samples while it is off.
-module(holt_discovery_metrics).

-export([metrics/0, samples/0]).

%% @doc Returns the name, kind, unit and help text of each metric.
-spec metrics() -> [{atom(), counter | gauge, atom(), binary()}].
metrics() ->
    [
        {discovery_connected, gauge, nodes, <<"1 if a discovered node is connected, else 0">>},
        {discovery_connect_failures, counter, attempts, <<"Failed attempts to connect">>},
        {discovery_sources_failing, gauge, sources, <<"Sources whose last poll failed">>},
        {discovery_packets, counter, packets, <<"Packets sent, accepted and dropped">>}
    ].

%% @doc Returns the samples. Those of sources with the same module are added up.
-spec samples() -> [{Metric :: atom(), Labels :: map(), integer()}].
samples() ->
    #{sources := Sources, nodes := Nodes, connect_failures := Failures} = holt_discovery:info(),
    Connected = [
        {{discovery_connected, #{source => Module, node => Node}}, flag(Status =:= connected)}
     || {Node, #{found_by := Modules, status := Status}} <- maps:to_list(Nodes),
        Status =/= excluded,
        Module <- Modules
    ],
    Failed = [
        {{discovery_connect_failures, #{reason => Reason}}, Count}
     || {Reason, Count} <- maps:to_list(Failures)
    ],
    All = Connected ++ Failed ++ lists:flatmap(fun of_source/1, Sources),
    Series = maps:groups_from_list(fun({Key, _}) -> Key end, fun({_, Value}) -> Value end, All),
    [
        {Metric, Labels#{name => holt_discovery}, lists:sum(Values)}
     || {{Metric, Labels}, Values} <- lists:sort(maps:to_list(Series))
    ].

-spec of_source(holt_discovery:source_info()) -> [{{atom(), map()}, integer()}].
of_source(#{module := Module, status := Status, packets := Packets}) ->
    Counts = [
        {{discovery_packets, #{source => Module, result => Result}}, Count}
     || {Result, Count} <- maps:to_list(Packets)
    ],
    [{{discovery_sources_failing, #{source => Module}}, flag(is_tuple(Status))} | Counts].

-spec flag(boolean()) -> 0 | 1.
flag(true) -> 1;
flag(false) -> 0.
