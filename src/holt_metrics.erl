%% SPDX-License-Identifier: Apache-2.0
%% @doc Collects the metrics of all instances on this node, as terms or for Prometheus.
%%
%% Counters start at 0 with their instance. For a `holtd', the command `holt metrics' prints the
%% same metrics. The metrics reference (docs/reference/observability.md) lists them.
-module(holt_metrics).

-compile({parse_transform, holt_doc}).

-export([collect/0, text/0]).

-export_type([sample/0]).

-type sample() :: #{
    name := atom(),
    kind := counter | gauge,
    unit := atom(),
    help := binary(),
    labels := #{name := atom(), atom() => atom()},
    value := integer()
}.
%% One value of a metric.
%%
%% The label `name' identifies the instance. Per-member samples add `member_name' and `member_node',
%% and some metrics add a label such as `state' or `kind'.

%% Name, kind, unit, help.
-type metric() :: {atom(), counter | gauge, atom(), binary()}.

%% @doc Returns the current samples of all instances, grouped by metric.
%%
%% ```
%%   1> {ok, _} = holt_registry:start_link(#{name => doc_metrics}).
%%   2> [V || #{name := names, labels := #{name := doc_metrics},
%%          value := V} <- holt_metrics:collect()].
%%   [0]
%% '''
-spec collect() -> [sample()].
collect() ->
    Names = lists:sort([Name || {Name, _OrphanMs} <- holt_nif:instances()]),
    Samples = maps:groups_from_list(
        fun({Metric, _, _}) -> Metric end,
        lists:append([samples(Name) || Name <- Names]) ++ holt_problem_metrics:samples(Names) ++
            holt_discovery_metrics:samples()
    ),
    [
        #{
            name => Metric,
            kind => Kind,
            unit => Unit,
            help => Help,
            labels => Labels,
            value => Value
        }
     || {Metric, Kind, Unit, Help} <- metrics(), {_, Labels, Value} <- maps:get(Metric, Samples, [])
    ].

%% @doc Returns the samples of {@link collect/0} in the Prometheus text format.
%%
%% Metric names have the prefix `holt_', and counters the suffix `_total'. Serve the result as
%% `text/plain; version=0.0.4'.
-spec text() -> unicode:unicode_binary().
text() ->
    {Lines, _} = lists:mapfoldl(
        fun(#{name := Name} = Sample, Former) ->
            {[[head(Sample) || Name =/= Former] | line(Sample)], Name}
        end,
        none,
        collect()
    ),
    <<_/binary>> = unicode:characters_to_binary(Lines).

%%--------------------------------------------------------------------
%% Numbers

%% What the native code has, and what only an instance with processes has.
-spec metrics() -> [metric()].
metrics() ->
    holt_nif:metrics() ++
        [
            {events_queued, gauge, messages, <<"Mailbox length of the events process">>},
            {contests, counter, names, <<"Name conflicts resolved by a custom function">>},
            {contests_failed, counter, names, <<"Failed calls of the conflict function">>},
            {losers_killed, counter, processes, <<"Conflict losers killed after the grace time">>},
            {undecodable_reads, counter, values, <<"Reads of values that this VM cannot decode">>},
            {unknown_name_messages, counter, messages, <<"Messages dropped for an unknown name">>}
        ] ++ holt_entity_metrics:metrics() ++ holt_reports:metrics() ++
        holt_problem_metrics:metrics() ++ holt_discovery_metrics:metrics().

-spec samples(atom()) -> [{Metric :: atom(), Labels :: map(), integer()}].
samples(Name) ->
    case holt_nif:samples(Name, queued(holt_replica:process_name(Name))) of
        {invalid, _} ->
            %% It has ended since it was listed.
            [];
        Native ->
            Events = {events_queued, none, queued(holt_events:process_name(Name))},
            Reads = {undecodable_reads, none, holt_value:undecodable_reads(Name)},
            Unknown = {unknown_name_messages, none, holt_target_process:unknown_count(Name)},
            Children = holt_reports:samples(Name) ++ holt_entity_metrics:samples(Name),
            Counts = [{Metric, none, N} || {Metric, N} <- maps:to_list(holt_contest:counts(Name))],
            [
                {Metric, labels(Name, About), Value}
             || {Metric, About, Value} <- Native ++ [Events, Reads, Unknown | Counts] ++ Children
            ]
    end.

-spec queued(Process :: atom()) -> non_neg_integer().
queued(Process) ->
    case whereis(Process) of
        Pid when is_pid(Pid) -> holt_subscribers:queue_length(Pid);
        _ -> 0
    end.

-spec labels(atom(), none | {atom(), atom() | holt_nif:member()}) -> map().
labels(Name, none) -> #{name => Name};
labels(Name, {member, {Of, Node}}) -> #{name => Name, member_name => Of, member_node => Node};
labels(Name, {Label, Value}) -> #{name => Name, Label => Value}.

%%--------------------------------------------------------------------
%% Text

-spec head(sample()) -> iolist().
head(#{kind := Kind, help := Help} = Sample) ->
    Name = full_name(Sample),
    ["# HELP ", Name, $\s, Help, "\n# TYPE ", Name, $\s, atom_to_list(Kind), $\n].

-spec line(sample()) -> iolist().
line(#{labels := Labels, value := Value} = Sample) ->
    %% The instance first.
    {Name, Others} = maps:take(name, Labels),
    Pairs = [label(Pair) || Pair <- [{name, Name} | lists:sort(maps:to_list(Others))]],
    [full_name(Sample), ${, lists:join($,, Pairs), "} ", integer_to_list(Value), $\n].

-spec full_name(sample()) -> iolist().
full_name(#{name := Name, kind := counter}) -> ["holt_", atom_to_list(Name), "_total"];
full_name(#{name := Name}) -> ["holt_", atom_to_list(Name)].

-spec label({atom(), atom()}) -> iolist().
label({Label, Value}) ->
    [atom_to_list(Label), "=\"", lists:map(fun escape/1, atom_to_list(Value)), $"].

-spec escape(char()) -> char() | string().
escape($\n) -> "\\n";
escape($") -> "\\\"";
escape($\\) -> "\\\\";
escape(Character) -> Character.
