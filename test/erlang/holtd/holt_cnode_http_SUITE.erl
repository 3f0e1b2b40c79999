%% SPDX-License-Identifier: Apache-2.0
%% @doc holtd's HTTP server and health checks.
-module(holt_cnode_http_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/4]).
-import(holt_ct_cluster, [nodes_of/1, registry/1, start_everywhere/1]).
-import(holt_ct_daemon, [holt/3, await_count/4, register_many/3]).
-import(holt_ct_http, [get/2, request/2, await/3]).

-define(assertContains(Part, Text), ?assertNotMatch({nomatch, _}, {string:find(Text, Part), Text})).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [
        address_option,
        address_in_use,
        requests,
        idle_clients_do_not_block_probes,
        daemons_alone_are_not_ready,
        readiness_follows_the_last_node,
        {group, shared}
    ].

groups() ->
    [
        {shared, [], [
            refused_peers_are_not_ready,
            every_instance_must_be_ready,
            ready_after_the_first_copy,
            search,
            search_groups,
            stop_during_searches
        ]}
    ].

init_per_suite(Config) -> holt_ct_daemon:init_suite(Config).
end_per_suite(_Config) -> ok.
init_per_group(Group, Config) -> holt_ct_daemon:init_group(Group, Config).
end_per_group(Group, Config) -> holt_ct_daemon:end_group(Group, Config).
init_per_testcase(Case, Config) -> holt_ct_daemon:init_case(Case, Config).
end_per_testcase(Case, Config) -> holt_ct_daemon:end_case(Case, Config).

%%--------------------------------------------------------------------
%% The server

address_option(Config) ->
    File = filename:join(proplists:get_value(priv_dir, Config), "http.conf"),
    ok = file:write_file(File, "http = 0\n"),
    Serves = fun(Args) ->
        Daemon = holt_ct_daemon:start_daemon(Config, Args),
        _ = holt_daemon:port_of(Daemon),
        Found = string:find(holt_test_daemon:lines(Daemon), "serving http://127.0.0.1:"),
        holt_daemon:stop(Daemon),
        Found =/= nomatch
    end,
    ?assertNot(Serves([])),
    ?assert(Serves(["--config", File])),
    [?assert(Serves(["--http", Good])) || Good <- [":0", "localhost:0", "127.0.0.1:0"]],
    lists:foreach(
        fun(Bad) ->
            {2, Error} = holt_daemon:command(holt_test_daemon:program("holtd"), ["--http", Bad]),
            ?assertContains(["--http ", Bad, ": expected a port"], Error)
        end,
        ["", "65536", "127.0.0.1", "127.0.0.1:", "::1", "[::1]", "[::1:80", "a b:80"]
    ).

address_in_use(Config) ->
    {First, Port} = start(Config, [], []),
    {1, Error} = holt_daemon:command(holt_test_daemon:program("holtd"), [
        "--name", holt_ct_daemon:daemon_name(), "--sname", "--instance", "any",
        "--cookie-file", proplists:get_value(cookie_file, Config), "--http", integer_to_list(Port)
    ]),
    ?assertContains([integer_to_list(Port), ": address already in use; give --http"], Error),
    holt_daemon:stop(First).

requests(Config) ->
    {Daemon, Port} = start(Config, [], ["--instance", "<i>\"\e"]),
    ?assertMatch({404, _}, get(Port, "/nothing")),
    ?assertMatch({405, _, _}, request(Port, "POST / HTTP/1.1\r\nHost: localhost")),
    ?assertMatch({200, _, <<>>}, request(Port, "HEAD / HTTP/1.1\r\nHost: [::1]:80")),
    ?assertMatch({403, _, _}, request(Port, "GET / HTTP/1.1\r\nHost: localhost.example")),
    {200, Headers, _} = request(Port, "GET /metrics HTTP/1.1\r\nHost: db1.example"),
    ?assertContains("Content-Type: text/plain; version=0.0.4", Headers),
    ?assertMatch({200, _}, get(Port, "/?q=%ff%25s%00")),
    await(Port, "/", {200, "<h2>&#60;i&#62;&#34;"}),
    await(Port, "/ready", {503, "^[^\e]+$"}),
    lists:foreach(
        fun(Garbage) ->
            Socket = holt_ct_http:connect(Port),
            _ = gen_tcp:send(Socket, Garbage),
            ?assertNotEqual({error, timeout}, gen_tcp:recv(Socket, 0, 30000))
        end,
        [<<1, 255, "\r\n\r\n">>, ["GET /?q=", binary:copy(<<"a">>, 100000)]]
    ),
    ?assertEqual({200, <<"ok\n">>}, get(Port, "/health")),
    holt_daemon:stop(Daemon).

idle_clients_do_not_block_probes(Config) ->
    {Daemon, Port} = start(Config, [], []),
    Idle = [holt_ct_http:connect(Port) || _ <- lists:seq(1, 200)],
    ?assertEqual({200, <<"ok\n">>}, get(Port, "/health")),
    [?assertEqual({error, closed}, gen_tcp:recv(S, 0, 5000)) || S <- lists:sublist(Idle, 100)],
    holt_daemon:stop(Daemon).

stop_during_searches(Config) ->
    {Reg, [A | _] = Nodes} = start_everywhere(Config),
    _ = register_many(A, Reg, 20000),
    {Daemon, Port} = start(Config, Nodes, []),
    await_count(A, Daemon, Reg, 20000),
    Sockets = [holt_ct_http:connect(Port) || _ <- lists:seq(1, 20)],
    [ok = gen_tcp:send(Socket, "GET /?q=name HTTP/1.0\r\n\r\n") || Socket <- Sockets],
    ok = gen_tcp:close(hd(Sockets)),
    ?assertMatch({200, _}, get(Port, "/health")),
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% Health

readiness_follows_the_last_node(Config) ->
    holt_ct_cluster:with_nodes(1, [], fun([Node]) ->
        Name = atom_to_list(registry(Config)),
        {Daemon, Port} = start(Config, [Node], []),
        assert_unready(Config, Daemon, "no_peers"),
        _ = holt_ct:start_registry(Node, #{name => registry(Config)}),
        await(Port, "/ready", {200, "\tready\t"}),
        await(Port, "/metrics", {200, "\nholt_ready{.*} 1\n(?s).*\nholt_in_sync{[^}]*} 1\n"}),
        Line = Name ++ "\tready\treplicating from the cluster\n",
        ?assertEqual({0, Line}, holt(Config, Daemon, ["health"])),
        "" = os:cmd("kill -KILL " ++ call(Node, os, getpid, [])),
        assert_unready(Config, Daemon, "disconnected"),
        holt_daemon:stop(Daemon)
    end).

refused_peers_are_not_ready(Config) ->
    {_, Nodes} = start_everywhere(Config),
    {Daemon, _} = start(Config, Nodes, ["--option", "keys=map"]),
    assert_unready(Config, Daemon, "refused"),
    holt_daemon:stop(Daemon).

assert_unready(Config, Daemon, State) ->
    {Name, Port} = {atom_to_list(registry(Config)), holt_ct_http:port(Daemon)},
    await(Port, "/ready", {503, [Name, $\t, State, $\t]}),
    ?assertEqual({200, <<"ok\n">>}, get(Port, "/health")),
    {200, Metrics} = get(Port, "/metrics"),
    [?assertContains([M, "{name=\"", Name, "\"} 0\n"], Metrics) || M <- ["ready", "in_sync"]],
    lists:foreach(
        fun({Args, Status, Part}) ->
            {Status, Output} = holt(Config, Daemon, Args),
            ?assertContains(Part, Output)
        end,
        [
            {["health"], 1, [$\t, State, $\t]},
            {["health", "--json"], 1, "\"ready\":false"},
            {["in_sync", Name], 1, "false"},
            {["status", "--json"], 0, "\"in_sync\":false"},
            {["info", Name], 0, "in_sync\tfalse"}
        ]
    ).

daemons_alone_are_not_ready(Config) ->
    {First, Port} = start(Config, [], ["--option", "keys=unique"]),
    {Second, _} = start(Config, [holt_test_daemon:node_of(First)], ["--option", "keys=unique"]),
    await(Port, "/", {200, "present \\(daemon\\)"}),
    ?assertMatch({503, _}, get(Port, "/ready")),
    lists:foreach(fun holt_daemon:stop/1, [First, Second]).

every_instance_must_be_ready(Config) ->
    {Reg, Nodes} = start_everywhere(Config),
    Meta = atom_to_list(Reg) ++ ".meta",
    {Daemon, Port} = start(Config, Nodes, ["--instance", Meta, "--instance", "typo"]),
    await(Port, "/ready", {503, "\tready\t.*\n.*meta\tready\t.*\ntypo\tno_peers\t"}),
    ?assertMatch({1, _}, holt(Config, Daemon, ["health"])),
    ?assertMatch({0, _}, holt(Config, Daemon, ["health", Meta])),
    ?assertMatch({4, _}, holt(Config, Daemon, ["health", "unknown"])),
    holt_daemon:stop(Daemon).

ready_after_the_first_copy(Config) ->
    [A | _] = nodes_of(Config),
    Options = #{name => registry(Config), message_bytes_max => 4096, window_bytes => 4096},
    _ = holt_ct:start_registry(A, Options),
    _ = register_many(A, registry(Config), 20000),
    {Daemon, Port} = start(Config, [A], []),
    Metrics = await(Port, "/metrics", {200, "holt_ready{.*} 1"}),
    Names = re:run(Metrics, "holt_names{.*} (.*)", [{capture, all_but_first, list}]),
    ?assertEqual({match, ["20000"]}, Names),
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% Search

search(Config) ->
    [A | _] = Nodes = nodes_of(Config),
    Daemon = holt_ct_http:start_shop(Config, Nodes),
    Port = holt_ct_http:port(Daemon),
    Long = <<"long", (binary:copy(<<"é"/utf8>>, 2000))/binary>>,
    Keys = [<<"user">>, #{id => 1}, Long | [{user, N} || N <- lists:seq(1, 1500)]],
    Pid = call(A, holt_ct_daemon, register_keys, ['Elixir.Shop.Registry', Keys]),
    ok = call(A, holt_crdt, put, ['Elixir.Shop.State', cart, <<"private">>]),
    Sup = 'Elixir.Shop.Supervisor',
    {ok, Child} = call(A, holt_supervisor, start_child, [Sup, holt_ct_child:spec(cart)]),
    await_count(A, Daemon, 'Elixir.Shop.Registry', length(Keys)),
    await(Port, "/?q=cart", {200, ["(?s)>2 matches.*Supervisor<td>", atom_to_list(node(Child))]}),
    Find = fun(Query) -> element(2, {200, _} = get(Port, ["/?q=", uri_string:quote(Query)])) end,
    [
        ?assertContains(">1 match<", Find(Query))
     || Query <- ["{:user, 7}", "{user,7}", " USER, 1500", "%{id: 1}", "#{id => 1}", "<<\"user"]
    ],
    ?assertContains(string:trim(call(A, erlang, pid_to_list, [Pid]), both, "<>"), Find("id")),
    ?assertContains(">1,501 matches</h2> <span class=dim>showing 101<", Find("user")),
    ?assertContains("<tbody><tr><td><code>&#34;user&#34;<", Find("user")),
    ?assertContains("é</code><span class=dim>&hellip; (3,705 more bytes)", Find("long")),
    ?assertContains(">0 matches", Find("private")),
    ?assertEqual(nomatch, string:find(Find("cart"), "private")),
    ?assertEqual(nomatch, string:find(Find(" "), "results")),
    ok = call(A, holt_supervisor, terminate_child, [Sup, Child]),
    await(Port, "/?q=cart", {200, "(?s)>1 match<.*map entry"}),
    holt_daemon:stop(Daemon).

search_groups(Config) ->
    {Reg, [A, B] = Nodes} = {registry(Config), nodes_of(Config)},
    _ = [holt_ct:start_registry(Node, #{name => Reg, keys => duplicate}) || Node <- Nodes],
    _ = [call(Node, holt_ct_daemon, register_keys, [Reg, [lobby]]) || Node <- [A, A, B]],
    {Daemon, Port} = start(Config, Nodes, ["--option", "keys=duplicate"]),
    await(Port, "/?q=lob", {200, ["(?s)>1 match<.*", atom_to_list(A), " \\(2\\).*>3 in all"]}),
    holt_daemon:stop(Daemon).

start(Config, Peers, Args) ->
    PeerArgs = lists:append([["--peer", atom_to_list(Peer)] || Peer <- Peers]),
    Daemon = holt_ct_daemon:start_daemon(Config, ["--http", "0" | Args ++ PeerArgs]),
    {Daemon, holt_ct_http:port(Daemon)}.
