%% SPDX-License-Identifier: Apache-2.0
%% @doc holtd with the programs that operators use: Chromium, promtool and systemd.
-module(holt_cnode_monitoring_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/4]).
-import(holt_ct_browser, [eval/2, await/3]).

-define(REGISTRY, 'Elixir.Shop.Registry').

suite() -> [{timetrap, {minutes, 5}}].

all() -> [status_page_in_chromium, metrics_pass_promtool, unit_passes_systemd_analyze].

init_per_suite(Config) -> holt_ct_daemon:init_suite(Config).
end_per_suite(_Config) -> ok.
init_per_testcase(Case, Config) -> holt_ct_daemon:init_case(Case, Config).
end_per_testcase(_Case, _Config) -> ok.

status_page_in_chromium(Config) ->
    holt_ct_cluster:with_nodes(2, holt_ct_cluster:no_overlap(), fun(Nodes) ->
        Daemon = holt_ct_http:start_shop(Config, Nodes),
        Url = ["http://127.0.0.1:", integer_to_list(holt_ct_http:port(Daemon)), "/"],
        holt_ct_browser:with_page(private(Config, "profile"), Url, fun(Page) ->
            await(Page, text("#summary .badge"), "ready"),
            counts_follow_the_cluster(Page, Nodes),
            markup_stays_text(Page, Daemon, hd(Nodes)),
            assets_are_local(Page),
            holt_ct_browser:screenshot(Page, private(Config, "status-page.png")),
            failures_are_shown(Page, Daemon, Nodes)
        end)
    end).

counts_follow_the_cluster(Page, [A, B] = Nodes) ->
    _ = holt_ct_daemon:register_many(A, ?REGISTRY, 1200),
    _ = holt_ct_daemon:register_many(B, ?REGISTRY, 3),
    Children = [
        call(A, holt_supervisor, start_child, ['Elixir.Shop.Supervisor', holt_ct_child:spec(N)])
     || N <- lists:seq(1, 40)
    ],
    await(Page, row(1, A), "present,1,200,0"),
    await(Page, row(1, B), "present,3,0"),
    lists:foreach(
        fun(Node) ->
            Count = length([Pid || {ok, Pid} <- Children, node(Pid) =:= Node]),
            await(Page, row(2, Node), ["present,", integer_to_list(Count), ",0"])
        end,
        Nodes
    ),
    await(Page, text("main b"), "1,203|40|0").

markup_stays_text(Page, Daemon, Node) ->
    Markup = "'></code><img src=x onerror=document.title=1><script>1</script>&amp;é",
    Key = unicode:characters_to_binary(Markup),
    _ = call(Node, holt_ct_daemon, register_keys, [?REGISTRY, [Key]]),
    holt_ct_daemon:await_count(Node, Daemon, ?REGISTRY, 1204),
    _ = eval(Page, ["document.forms[0].q.value = `", Markup, "`"]),
    _ = eval(Page, "document.querySelector('button').click()"),
    await(Page, text("#results td:nth-child(-n+3)"), [
        $", Markup, "\"|Shop.Registry|", atom_to_list(Node)
    ]),
    ?assertEqual(Markup, eval(Page, "document.forms[0].q.value")),
    ?assertEqual("0", eval(Page, "document.querySelectorAll('img, body script').length")).

assets_are_local(Page) ->
    await(Page, "document.readyState", "complete"),
    ?assertEqual("flex", eval(Page, "getComputedStyle(document.forms[0]).display")),
    Origins = "performance.getEntriesByType('resource').map(r => new URL(r.name).origin)",
    ?assertEqual(eval(Page, "location.origin"), eval(Page, ["[...new Set(", Origins, ")]"])).

failures_are_shown(Page, Daemon, [A, _] = Nodes) ->
    "" = os:cmd(lists:append(["kill -KILL" | [" " ++ call(N, os, getpid, []) || N <- Nodes]])),
    await(Page, text(".badge"), "not ready|disconnected|disconnected|disconnected"),
    await(Page, [row(1, A), "[0].split(' ')[0]"], "absent"),
    await(Page, text("p.warn"), "Children waiting, restarting or quarantined: 40"),
    await(Page, "document.getElementById('offline').hidden", "true"),
    holt_daemon:stop(Daemon),
    await(Page, "document.getElementById('offline').hidden", "false").

text(Selector) ->
    ["[...document.querySelectorAll('", Selector, "')].map(e => e.textContent).join('|')"].

%% The cells after a node's name in the table of the Nth instance.
row(N, Node) ->
    io_lib:format(
        "[...document.querySelectorAll('main section:nth-child(~b) tr')]"
        ".map(r => [...r.cells].map(c => c.textContent)).find(r => r[0] == '~s').slice(1)",
        [N, Node]
    ).

metrics_pass_promtool(Config) ->
    holt_ct_cluster:with_nodes(1, [], fun(Nodes) ->
        Daemon = holt_ct_http:start_shop(Config, Nodes),
        {200, Metrics} = holt_ct_http:get(holt_ct_http:port(Daemon), "/metrics"),
        holt_daemon:stop(Daemon),
        ?assertMatch({match, _}, re:run(Metrics, "\nholt_clock_seconds{.*} -?[0-9.]+\n")),
        ?assertEqual({0, ""}, promtool(Config, Metrics)),
        ?assertMatch({3, _}, promtool(Config, string:replace(Metrics, "_seconds", "_ms", all)))
    end).

promtool(Config, Metrics) ->
    File = private(Config, "metrics"),
    ok = file:write_file(File, Metrics),
    shell("PATH=$PATH:$1/_build/tools; promtool check metrics <\"$2\"", [root(), File]).

unit_passes_systemd_analyze(Config) ->
    {ok, Unit} = file:read_file(filename:join(root(), "examples/c_node/holtd.service")),
    Program = [$", holt_test_daemon:program("holtd"), $"],
    File = private(Config, "holtd.service"),
    ok = file:write_file(File, string:replace(Unit, "/usr/local/bin/holtd", Program)),
    Verify = "cd \"$1\" && systemd-analyze verify --recursive-errors=no ./holtd.service",
    ?assertEqual({0, ""}, shell(Verify, [filename:dirname(File)])).

shell(Script, Args) ->
    holt_daemon:command("/bin/sh", ["-c", Script, "sh" | Args]).

private(Config, Name) ->
    filename:join(proplists:get_value(priv_dir, Config), Name).

root() ->
    hd(string:split(code:which(?MODULE), "/_build/", trailing)).
