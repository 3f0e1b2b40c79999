%% SPDX-License-Identifier: Apache-2.0
%% @doc Has promtool run the shipped alert rules on the metrics of real nodes.
-module(holt_ct_alerts).

-export([check/3]).

%% @doc Returns `ok' if exactly these alerts fire once the nodes' metrics have stayed as they are.
check(Expected, Nodes, Config) ->
    Root = holt_cnode_monitoring_SUITE:root(),
    Sample = "          - {labels: '{alertname=\"~s\"}', value: 1}~n",
    Test = [
        ["rule_files: ['", Root, "/examples/prometheus/alerts.yml']\n"],
        "tests:\n  - interval: 1m\n    input_series:\n",
        lists:map(fun series/1, Nodes),
        "    promql_expr_test:\n",
        "      - expr: max by (alertname) (ALERTS{alertstate=\"firing\"})\n",
        "        eval_time: 5m\n        exp_samples:\n",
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

series(Node) ->
    Text = holt_test:call(Node, holt_metrics, text, []),
    Options = [multiline, global, {capture, all_but_first, binary}],
    {match, Samples} = re:run(Text, "^(holt_.*)} (.*)$", Options),
    Format = "      - {series: '~s,job=\"shop\",instance=\"~s\"}', values: '~s+0x5'}~n",
    [io_lib:format(Format, [Series, Node, Value]) || [Series, Value] <- Samples].
