%% SPDX-License-Identifier: Apache-2.0
%% @doc holtd with a name server that never answers, in a network namespace.
-module(holt_cnode_resolver_SUITE).

-export([all/0, init_per_suite/1, end_per_suite/1]).
-export([stops_during_a_lookup/1]).

all() -> [stops_during_a_lookup].

init_per_suite(Config) ->
    case holt_ct_daemon:init_suite(Config) of
        {skip, _} = Skip -> Skip;
        _ -> holt_ct_netns:require([], Config)
    end.

end_per_suite(_Config) -> ok.

%% Discovery and dialling both use the resolver, which gives up only after 150 s.
stops_during_a_lookup(Config) ->
    [Host] = holt_ct_netns:hosts(1),
    Resolver = filename:join(proplists:get_value(priv_dir, Config), "resolv.conf"),
    ok = file:write_file(Resolver, "nameserver 127.0.0.1\noptions timeout:30 attempts:5\n"),
    Server = holt_ct_netns:start_node(Host, none, []),
    Socket = holt_ct_netns:call(Server, fun open_port_53/0),
    [
        begin
            Daemon = start_daemon(Host, Resolver, Flags),
            {ok, _Query} = holt_ct_netns:call(Server, fun() -> gen_udp:recv(Socket, 0, 20000) end),
            holt_daemon:stop(Daemon)
        end
     || Flags <- [["--dns-query=app.test", "--dns-basename=app"], ["--peer=app@pod.test"]]
    ].

open_port_53() ->
    {ok, Socket} = gen_udp:open(53, [{ip, loopback}, {active, false}]),
    ok = gen_udp:controlling_process(Socket, spawn(timer, sleep, [infinity])),
    Socket.

start_daemon(#{pid := Namespace}, Resolver, Flags) ->
    Enter = "exec nsenter --net --target " ++ Namespace ++ " unshare --mount",
    Mount = "mount --bind \"$RESOLVER\" /etc/resolv.conf && exec \"$@\"",
    holt_test_daemon:start(
        ["--name", "holtd@10.78.0.1", "--dist-port=4370", "--instance=names" | Flags],
        #{
            wrap => Enter ++ " sh -c '" ++ Mount ++ "' sh \"$@\"",
            env => [{"RELEASE_COOKIE", "netns"}, {"RESOLVER", Resolver}]
        }
    ).
