%% SPDX-License-Identifier: Apache-2.0
%% @doc Has promtool run the shipped alert rules on the metrics of real nodes.
-module(holt_ct_alerts).

-export([check/3, scrape/1, check_since/4]).

%% @doc Returns `ok' if exactly these alerts fire once the nodes' metrics have stayed as they are.
check(Expected, Nodes, Config) ->
    Samples = scrape(Nodes),
    run(Expected, Samples, Samples, "5m", Config).

%% @doc Like {@link check/3}, after only 90 s.  Every 15 s, the counters grow as they have since an
%% earlier scrape.  A node that has gone since keeps its samples, as it does until its next scrape.
check_since(Expected, Earlier, Nodes, Config) ->
    run(Expected, Earlier, maps:merge(Earlier, scrape(Nodes)), "90s", Config).

run(Expected, Earlier, Latest, Time, Config) ->
    Root = holt_cnode_monitoring_SUITE:root(),
    Sample = "          - {labels: '{alertname=\"~s\"}', value: 1}~n",
    Test = [
        ["rule_files: ['", Root, "/examples/prometheus/alerts.yml']\n"],
        "evaluation_interval: 15s\n",
        "tests:\n  - interval: 15s\n    input_series:\n",
        [series(Node, maps:get(Node, Earlier, #{}), Own) || {Node, Own} <- maps:to_list(Latest)],
        "    promql_expr_test:\n",
        "      - expr: max by (alertname) (ALERTS{alertstate=\"firing\"})\n",
        ["        eval_time: ", Time, "\n        exp_samples:\n"],
        [io_lib:format(Sample, [Alert]) || Alert <- Expected]
    ],
    Name = io_lib:format("alerts~b.yml", [erlang:unique_integer([positive])]),
    File = filename:join(proplists:get_value(priv_dir, Config), Name),
    ok = file:write_file(File, Test),
    Command = "PATH=$PATH:$1/_build/tools; promtool test rules \"$2\"",
    case holt_cnode_monitoring_SUITE:shell(Command, [Root, File]) of
        {0, _} -> ok;
        {_, Output} -> Output
    end.

scrape(Nodes) ->
    maps:from_list([{Node, samples(Node)} || Node <- Nodes]).

samples(Node) ->
    Text = holt_test:call(Node, holt_metrics, text, []),
    Options = [multiline, global, {capture, all_but_first, binary}],
    {match, Samples} = re:run(Text, "^(holt_.*)} (.*)$", Options),
    maps:from_list([{Series, binary_to_integer(Value)} || [Series, Value] <- Samples]).

series(Node, Earlier, Samples) ->
    Format = "      - {series: '~s,job=\"shop\",instance=\"~s\"}', values: '~b+~bx20'}~n",
    [
        io_lib:format(Format, [Series, Node, Value, growth(Series, Value, Earlier)])
     || {Series, Value} <- maps:to_list(Samples)
    ].

growth(Series, Value, Earlier) ->
    case string:find(Series, "_total{") of
        nomatch -> 0;
        _ -> Value - maps:get(Series, Earlier, 0)
    end.
