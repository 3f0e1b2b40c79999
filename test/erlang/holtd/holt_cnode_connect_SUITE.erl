%% SPDX-License-Identifier: Apache-2.0
%% @doc holtd and the holt command in clusters with TLS, IPv6 or no epmd.
-module(holt_cnode_connect_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, init_per_suite/1, end_per_suite/1]).
-export([tls/1, tls_1_2_without_epmd/1, tls_refusals/1, tls_renewal/1, bad_tls_files/1]).
-export([tls_1_2_renegotiation/1, without_epmd/1, ipv6/1, cookies/1, learned_types/1]).

-define(COOKIE, "connect_secret").
-define(ENV, [{"RELEASE_COOKIE", ?COOKIE}]).

all() ->
    [
        tls, tls_1_2_without_epmd, tls_refusals, tls_renewal, bad_tls_files,
        tls_1_2_renegotiation, without_epmd, ipv6, cookies, learned_types
    ].

init_per_suite(Config) ->
    Hosts = "IP:127.0.0.1,IP:127.0.0.2,IP:127.0.0.3,DNS:127.0.0.1,DNS:127.0.0.3",
    [certificate(Ca, [], Config) || Ca <- ["ca", "other_ca"]],
    [
        certificate(Name, [
            "-CA", path(Ca ++ ".pem", Config), "-CAkey", path(Ca ++ ".key", Config),
            "-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=" ++ Names
        ], Config)
     || {Name, Ca, Names} <- [
            {"node", "ca", Hosts},
            {"shared", "ca", "DNS:app.test,DNS:127.0.0.9"},
            {"foreign", "other_ca", Hosts}
        ]
    ],
    holt_ct_daemon:init_suite(Config).

end_per_suite(_Config) -> ok.

tls(Config) ->
    Tls = tls_flags("node", Config),
    replicates({"127.0.0.1", tls_args('tlsv1.3', Config)}, {"127.0.0.1", Tls}).

tls_1_2_without_epmd(Config) ->
    replicates_without_epmd(tls_args('tlsv1.2', Config), tls_flags("node", Config)).

%% The node renegotiates as a server and as a client, each time after 100 records.
tls_1_2_renegotiation(Config) ->
    Args = tls_args('tlsv1.2', [{renegotiate_at, 100}], Config),
    {Peer, Node} = beam("127.0.0.1", Args),
    Tls = tls_flags("node", Config),
    Caller = daemon("127.0.0.1", ["--peer", atom_to_list(Node) | Tls]),
    holt_daemon:await_line(" is up", Caller),
    Daemons = [Caller, daemon("127.0.0.1", Tls)],
    Names = lists:map(fun holt_test_daemon:node_of/1, Daemons),
    on(Peer, fun() ->
        [
            begin
                Requests = [gen_server:send_request({holtd, N}, info) || _ <- lists:seq(1, 20)],
                Replies = [gen_server:receive_response(R, 20000) || R <- Requests],
                [{reply, #{network := #{up := 1}}} = Reply || Reply <- Replies]
            end
         || N <- Names, _ <- lists:seq(1, 150)
        ]
    end),
    lists:foreach(fun holt_daemon:stop/1, Daemons),
    peer:stop(Peer).

without_epmd(_Config) ->
    replicates_without_epmd([], []).

ipv6(_Config) ->
    case gen_tcp:listen(0, [{ip, {0, 0, 0, 0, 0, 0, 0, 1}}]) of
        {ok, _} -> replicates({"::1", ["-proto_dist", "inet6_tcp"]}, {"::1", []});
        {error, _} -> {skip, "no IPv6 loopback"}
    end.

tls_refusals(Config) ->
    Tls = tls_flags("node", Config),
    Daemon = daemon("127.0.0.1", tls_flags("shared", Config)),
    Peer = ["--peer", name(Daemon)],
    Any = ["--tls-server-name", "disable"],
    OtherCa = ["--tls-ca-file", path("other_ca.pem", Config)],
    [
        begin
            expect(3, Command, holt(Daemon, ["status" | Flags])),
            Caller = daemon("127.0.0.1", Peer ++ Flags),
            holt_daemon:await_line(Log, Caller),
            holt_daemon:stop(Caller)
        end
     || {Flags, Command, Log} <- [
            {Tls, "not valid for 127.0.0.1", "not valid for 127.0.0.1.*--tls-server-name"},
            {Tls ++ ["--tls-server-name", "b.test"], "not valid for b.test", "for b.test"},
            {Tls ++ Any ++ OtherCa, "against --tls-ca-file", "against --tls-ca-file"},
            {tls_flags("foreign", Config) ++ Any, "accepts --tls-cert-file", "cannot reach"},
            {[], "if it uses TLS", "cannot reach"}
        ]
    ],
    holt_daemon:await_line("warning.* at 127.0.0.1: TLS: its certificate fails", Daemon),
    holt_daemon:await_line("does not seem to use TLS", Daemon),
    {ok, _} = application:ensure_all_started(ssl),
    _ = ssl:connect({127, 0, 0, 1}, holt_daemon:port_of(Daemon), [{verify, verify_none}]),
    holt_daemon:await_line("give the peer a client certificate", Daemon),
    [
        ?assertMatch({0, _}, holt(Daemon, ["status", "--tls-server-name", Name | Tls]))
     || Name <- ["app.test", "127.0.0.9", "disable"]
    ],
    Plain = daemon("127.0.0.1", []),
    expect(3, "check that it uses TLS", holt(Plain, ["status" | Tls])),
    holt_daemon:await_line("it uses TLS; give holtd --tls-cert-file", Plain),
    Secure = daemon("127.0.0.1", ["--peer", name(Plain) | Tls]),
    holt_daemon:await_line("check that it runs -proto_dist inet_tls", Secure),
    lists:foreach(fun holt_daemon:stop/1, [Daemon, Plain, Secure]).

tls_renewal(Config) ->
    Install = fun(From, Ext) ->
        _ = file:delete(path("live" ++ Ext, Config)),
        ok = file:make_symlink(path(From ++ Ext, Config), path("live" ++ Ext, Config))
    end,
    [Install("shared", Ext) || Ext <- [".pem", ".key"]],
    Daemon = daemon("127.0.0.1", tls_flags("live", Config)),
    Status = ["status" | tls_flags("node", Config)],
    expect(3, "not valid for", holt(Daemon, Status)),
    Install("node", ".pem"),
    expect(3, "not valid for", holt(Daemon, Status)),
    holt_daemon:await_line("cannot reload the TLS files: --tls-key-file", Daemon),
    Install("node", ".key"),
    ?assertMatch({0, _}, holt(Daemon, Status)),
    holt_daemon:stop(Daemon).

bad_tls_files(Config) ->
    [
        expect(2, [Flag, " .*", File, ": .*; expected"],
            run(Program, Args ++ tls_flags("node", Config) ++ [Flag, path(File, Config)], ?ENV))
     || {Program, Args} <- [
            {"holtd", ["--name", "d@127.0.0.1", "--instance", "m"]},
            {"holt", ["--node", "d@127.0.0.1", "status"]}
        ],
        {Flag, File} <- [
            {"--tls-cert-file", "missing"}, {"--tls-key-file", "ca.key"},
            {"--tls-ca-file", "ca.key"}
        ]
    ].

cookies(Config) ->
    Home = [{"HOME", path("", Config)}, {"XDG_CONFIG_HOME", ""}, {"RELEASE_COOKIE", ""}],
    Args = ["--name", "d@127.0.0.1", "--instance", "m"],
    expect(2, "no cookie in .*/.erlang.cookie.*RELEASE_COOKIE", run("holtd", Args, Home)),
    File = path(".erlang.cookie", Config),
    ok = file:write_file(File, "from_home"),
    Both = lists:sublist(Home, 2) ++ ?ENV,
    Daemons = [FromHome, FromEnv, FromFlag] = [
        daemon("127.0.0.1", Flags, Env)
     || {Flags, Env} <- [{[], Home}, {[], Both}, {["--cookie-file", File], Both}]
    ],
    Status = fun(Daemon, Env) -> run("holt", ["--node", name(Daemon), "status"], Env) end,
    [?assertMatch({0, _}, Status(Daemon, Home)) || Daemon <- [FromHome, FromFlag]],
    [?assertMatch({0, _}, Status(Daemon, Both)) || Daemon <- Daemons],
    expect(3, "rejected the cookie from .*/.erlang.cookie", Status(FromEnv, Home)),
    expect(3, "knows no node \"d\"", run("holt", ["--node", "d@127.0.0.1", "status"], Both)),
    lists:foreach(fun holt_daemon:stop/1, Daemons).

learned_types(_Config) ->
    Types = [{u, unique}, {d, duplicate}, {g, group}, {s, children}, {late, map}],
    Instances = lists:append([["--instance", atom_to_list(Name)] || {Name, _} <- Types]),
    %% Two daemons that meet first must not settle on a type between them.
    First = daemon("127.0.0.1", Instances),
    Second = daemon("127.0.0.1", ["--peer", name(First) | Instances]),
    holt_daemon:await_line("is up", First),
    expect(4, "no peer has.*--option keys=", holt(First, ["get", "late", "k"])),
    {Peer, _} = beam("127.0.0.1", []),
    on(Peer, fun() ->
        Holtd = {holtd, holt_test_daemon:node_of(First)},
        {ok, Watch} = gen_server:call(Holtd, {watch, late, all}),
        {ok, _} = holt_registry:start_link(#{name => u}),
        {ok, _} = holt_registry:start_link(#{name => d, keys => duplicate}),
        {ok, _} = holt_group:start_link(#{name => g}),
        {ok, _} = holt_supervisor:start_link(#{name => s}),
        {ok, _} = holt_crdt:start_link(#{name => late}),
        ok = holt_crdt:put(late, k, v),
        [holt_ct:wait_until(fun() -> length(holt_cluster:members(N)) =:= 3 end) || {N, _} <- Types],
        await_key(Watch, k)
    end),
    [
        holt_daemon:await_line(lists:concat([" ", Name, ": keys=", Type]), Daemon)
     || {Name, Type} <- Types, Daemon <- [First, Second]
    ],
    lists:foreach(fun holt_daemon:stop/1, [First, Second]),
    peer:stop(Peer).

await_key(Watch, Key) ->
    receive
        {holt, Watch, _, Events} ->
            lists:member(Key, [K || #{key := K} <- Events]) orelse await_key(Watch, Key)
    end.

%%--------------------------------------------------------------------
%% Helpers

replicates_without_epmd(Args, Flags) ->
    %% Reserves the port number, which the nodes use on other loopback addresses.
    {ok, Reserved} = gen_tcp:listen(0, [{ip, loopback}]),
    {ok, Number} = inet:port(Reserved),
    Port = integer_to_list(Number),
    Fixed = ["--dist-port", Port | Flags],
    replicates({"127.0.0.2", ["-erl_epmd_port", Port | Args]}, {"127.0.0.3", Fixed}),
    Daemon = daemon("127.0.0.3", Fixed),
    expect(3, "use --dist-port", holt(Daemon, ["status" | Flags])),
    expect(3, ["the node on that port is ", name(Daemon)],
        holt(Daemon, ["status", "--node", "other@127.0.0.3" | Fixed])),
    holt_daemon:stop(Daemon).

%% Each side dials once, and megabytes pass in both directions.
replicates({Host, Args}, {DaemonHost, Flags}) ->
    {Peer, Node} = beam(Host, Args),
    Entries = fun() -> [{N, binary:copy(<<N:32>>, 1000)} || N <- lists:seq(1, 1000)] end,
    on(Peer, fun() ->
        {ok, Map} = holt_crdt:start_link(#{name => m}),
        unlink(Map),
        [ok = holt_crdt:put(m, Key, Value) || {Key, Value} <- Entries()]
    end),
    Caller = daemon(DaemonHost, ["--peer", atom_to_list(Node) | Flags]),
    holt_daemon:await_line("is up .outgoing", Caller),
    holt_ct:wait_until(fun() -> holt(Caller, ["count", "m" | Flags]) =:= {0, "1000\n"} end),
    holt_daemon:stop(Caller),
    Called = daemon(DaemonHost, Flags),
    on(Peer, fun() ->
        Holtd = {holtd, holt_test_daemon:node_of(Called)},
        holt_ct:wait_until(fun() -> gen_server:call(Holtd, {count, m}, 20000) =:= 1000 end),
        Requests = [{gen_server:send_request(Holtd, {get, m, K}), V} || {K, V} <- Entries()],
        [{reply, {ok, V}} = gen_server:receive_response(R, 20000) || {R, V} <- Requests]
    end),
    {0, List} = holt(Called, ["list", "m", "--limit", "50" | Flags]),
    ?assert(length(List) > 100000),
    holt_daemon:stop(Called),
    peer:stop(Peer).

beam(Host, Args) ->
    {ok, Address} = inet:parse_address(Host),
    {ok, Peer, Node} = peer:start_link(#{
        name => peer:random_name(), host => Host, longnames => true,
        connection => standard_io, wait_boot => 60000,
        args => Args ++ [
            "-setcookie", ?COOKIE, "-start_epmd", "false", "-kernel", "inet_dist_use_interface",
            lists:flatten(io_lib:write(Address)),
            "-pa" | [filename:dirname(code:which(M)) || M <- [holt, holt_ct, ?MODULE]]
        ]
    }),
    on(Peer, fun() -> {ok, _} = application:ensure_all_started(holt) end),
    {Peer, Node}.

on(Peer, Fun) ->
    peer:call(Peer, erlang, apply, [fun() -> Fun(), ok end, []], 60000).

daemon(Host, Flags) -> daemon(Host, Flags, ?ENV).

daemon(Host, Flags, Env) ->
    Name = peer:random_name("holtd") ++ "@" ++ Host,
    Args = ["--name", Name, "--listen", Host, "--instance", "m" | Flags],
    Daemon = holt_test_daemon:start(Args, #{env => Env}),
    _ = holt_daemon:port_of(Daemon),
    Daemon.

name(Daemon) -> atom_to_list(holt_test_daemon:node_of(Daemon)).

holt(Daemon, Args) ->
    run("holt", ["--node", name(Daemon), "--timeout-ms", "15000" | Args], ?ENV).

run(Program, Args, Env) ->
    Settings = [Name ++ "=" ++ Value || {Name, Value} <- Env],
    holt_daemon:command("/usr/bin/env", Settings ++ [holt_test_daemon:program(Program) | Args]).

expect(Status, Regex, {Actual, Output}) ->
    ?assertEqual({Status, match}, {Actual, re:run(Output, Regex, [{capture, none}])}, Output).

path(File, Config) -> filename:join(proplists:get_value(priv_dir, Config), File).

certificate(Name, Args, Config) ->
    {0, _} = holt_daemon:command(os:find_executable("openssl"), [
        "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
        "-subj", "/CN=" ++ Name,
        "-out", path(Name ++ ".pem", Config), "-keyout", path(Name ++ ".key", Config) | Args
    ]).

tls_flags(Name, Config) ->
    [
        "--tls-cert-file", path(Name ++ ".pem", Config),
        "--tls-key-file", path(Name ++ ".key", Config),
        "--tls-ca-file", path("ca.pem", Config)
    ].

tls_args(Version, Config) ->
    tls_args(Version, [], Config).

tls_args(Version, More, Config) ->
    Options = More ++ [
        {certfile, path("node.pem", Config)}, {keyfile, path("node.key", Config)},
        {cacertfile, path("ca.pem", Config)}, {verify, verify_peer}, {versions, [Version]}
    ],
    File = path("tls.conf", Config),
    Sides = [{server, [{fail_if_no_peer_cert, true} | Options]}, {client, Options}],
    ok = file:write_file(File, io_lib:format("~p.~n", [Sides])),
    ["-proto_dist", "inet_tls", "-ssl_dist_optfile", File].
