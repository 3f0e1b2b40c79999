%% SPDX-License-Identifier: Apache-2.0
%% @doc Nodes for the benchmarks: other OS processes, driven over standard input and
%% output by a conductor that is no node itself.
-module(bench_nodes).

-export([setup/2, previous/1, start/4, with/4, connect/1, disconnect/2]).
-export([call/4, call/5, kill/1, terminate/1, stop/1, name/1, os_pid/1]).

-export_type([setup/0, bench_node/0]).

-define(BOOT_MS, 20000).
-define(CALL_MS, 280000).

-record(node, {
    peer :: pid(),
    name :: node(),
    os_pid :: string()
}).

-opaque bench_node() :: #node{}.
-type setup() :: #{
    work := string(),
    ebin := string(),
    unique := string(),
    epmd := inet:port_number(),
    %% For the command line of each node.
    args => [string()]
}.

%% @doc Work is the folder of the compiled benchmarks.  Which processes are started is
%% noted in its file `pids'.  The epmd is one of our own, on a port of its own.
-spec setup(string(), string()) -> setup().
setup(Work, Ebin) ->
    Unique = string:lowercase(integer_to_list(rand:uniform(1 bsl 40), 36)),
    #{work => Work, ebin => Ebin, unique => Unique, epmd => start_epmd(Work, 5)}.

%% @doc Returns the setup for the build in `HOLT_PREVIOUS'.  Its daemon is beside its beams.
-spec previous(setup()) -> setup().
previous(Setup) ->
    Ebin = os:getenv("HOLT_PREVIOUS", ""),
    filelib:is_regular(filename:join(Ebin, "holt.app")) orelse
        error({"HOLT_PREVIOUS must be the ebin directory of a build of holt", Ebin}),
    Setup#{ebin := Ebin}.

%% @doc What the function does with connected nodes of these letters, that have holt and those
%% of the others that can be run here; nothing, when there are none.
-spec with(setup(), Letters :: [string()], [bench_peers:contender()], Fun) -> ok when
    Fun :: fun(([bench_node()], [bench_peers:contender()], [bench_rows:other()]) -> term()).
with(Setup, Letters, Others, Fun) ->
    case bench_peers:beside(Others) of
        [] ->
            ok;
        Beside ->
            Contenders = [holt | [Other || {Other, _} <- Beside]],
            Nodes = [start(Setup, Letter, Contenders, []) || Letter <- Letters],
            connect(Nodes),
            _ = Fun(Nodes, Contenders, Beside),
            lists:foreach(fun stop/1, Nodes)
    end.

%% @doc Start a node with these contenders and with arguments of its own; the same letter makes
%% the same name.
-spec start(setup(), string(), [bench_peers:contender()], [string()]) -> bench_node().
start(Setup, Letter, Contenders, More) ->
    #{work := Work, ebin := Ebin, unique := Unique, epmd := Epmd} = Setup,
    {ok, Peer, Name} = peer:start(#{
        name => list_to_atom(Letter ++ "_" ++ Unique),
        host => "127.0.0.1",
        longnames => true,
        connection => standard_io,
        peer_down => continue,
        shutdown => close,
        wait_boot => ?BOOT_MS,
        env => [{"ERL_EPMD_PORT", integer_to_list(Epmd)}],
        args =>
            ["-pa", Ebin, Work | bench_peers:paths()] ++
            maps:get(args, Setup, []) ++
            ["-setcookie", Unique, "-start_epmd", "false"] ++
            ["-kernel", "inet_dist_use_interface", "{127,0,0,1}"] ++
            ["-kernel", "prevent_overlapping_partitions", "false"] ++
            ["-logger", "level", "error", "-kernel", "logger_level", "error" | More]
    }),
    OsPid = peer:call(Peer, os, getpid, []),
    note_pid(Work, OsPid),
    Node = #node{peer = Peer, name = Name, os_pid = OsPid},
    Defaults = [{store, holt_store_map}, {save_init, false}],
    ok = call(Node, application, set_env, [holt, entity_defaults, Defaults]),
    ok = call(Node, bench_names, start, [Contenders]),
    Node.

%% @doc Each with each.
-spec connect([bench_node()]) -> ok.
connect(Nodes) ->
    Names = lists:sort([name(Node) || Node <- Nodes]),
    [
        true = call(Node, net_kernel, connect_node, [To])
     || Node <- Nodes, To <- Names, name(Node) < To
    ],
    %% Each contender of each node hears of a name on each of the others.
    [
        begin
            ok = call(Node, bench_names, greet, []),
            [ok = call(Other, bench_names, await_all, [1]) || Other <- Nodes],
            ok = call(Node, bench_names, disown, []),
            [ok = call(Other, bench_names, await_all, [0]) || Other <- Nodes]
        end
     || length(Nodes) > 1, Node <- Nodes
    ],
    ok.

%% @doc Cut the link between two nodes.
-spec disconnect(bench_node(), bench_node()) -> ok.
disconnect(Node, #node{name = Other}) ->
    true = call(Node, erlang, disconnect_node, [Other]),
    ok.

-spec call(bench_node(), module(), atom(), [term()]) -> term().
call(Node, M, F, A) ->
    call(Node, M, F, A, ?CALL_MS).

-spec call(bench_node(), module(), atom(), [term()], timeout()) -> term().
call(#node{peer = Peer}, M, F, A, Timeout) ->
    peer:call(Peer, M, F, A, Timeout).

%% @doc kill -9.
-spec kill(bench_node()) -> ok.
kill(#node{peer = Peer, os_pid = OsPid}) ->
    [] = os:cmd("kill -KILL " ++ OsPid),
    peer:stop(Peer).

%% @doc Sends SIGTERM, and returns the nanoseconds until the node has exited.
-spec terminate(bench_node()) -> integer().
terminate(#node{peer = Peer, os_pid = OsPid}) ->
    Start = bench_names:now_ns(),
    [] = os:cmd("kill -TERM " ++ OsPid),
    ok = bench_names:await(fun() -> peer:get_state(Peer) =:= running end, false),
    Ns = bench_names:now_ns() - Start,
    ok = peer:stop(Peer),
    Ns.

-spec stop(bench_node()) -> ok.
stop(#node{peer = Peer}) ->
    peer:stop(Peer).

-spec name(bench_node()) -> node().
name(#node{name = Name}) ->
    Name.

-spec os_pid(bench_node()) -> string().
os_pid(#node{os_pid = OsPid}) ->
    OsPid.

%%--------------------------------------------------------------------
%% Internal

start_epmd(_Work, 0) ->
    error(no_epmd);
start_epmd(Work, Tries) ->
    {ok, Socket} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}]),
    {ok, Number} = inet:port(Socket),
    ok = gen_tcp:close(Socket),
    Port = open_port({spawn_executable, os:find_executable("epmd")}, [
        {args, ["-address", "127.0.0.1", "-port", integer_to_list(Number)]},
        exit_status
    ]),
    {os_pid, OsPid} = erlang:port_info(Port, os_pid),
    note_pid(Work, integer_to_list(OsPid)),
    case await_epmd(Port, Number, erlang:monotonic_time(millisecond) + ?BOOT_MS) of
        ok -> Number;
        error -> start_epmd(Work, Tries - 1)
    end.

await_epmd(Port, Number, Deadline) ->
    case gen_tcp:connect({127, 0, 0, 1}, Number, [binary, {active, false}], ?BOOT_MS) of
        {ok, Socket} ->
            %% It is asked for names, because it complains about callers who say nothing.
            ok = gen_tcp:send(Socket, <<1:16, $n>>),
            {ok, <<Number:32, _/binary>>} = gen_tcp:recv(Socket, 0, ?BOOT_MS),
            gen_tcp:close(Socket);
        {error, _} ->
            receive
                {Port, {exit_status, _}} -> error
            after 5 ->
                case erlang:monotonic_time(millisecond) > Deadline of
                    true -> error;
                    false -> await_epmd(Port, Number, Deadline)
                end
            end
    end.

note_pid(Work, OsPid) ->
    ok = file:write_file(filename:join(Work, "pids"), [OsPid, $\n], [append]).
