%% SPDX-License-Identifier: Apache-2.0
%% @doc The conductor of the demo: starts the nodes, tells the story, checks it.
%%
%% It takes no part in the cluster, and speaks with its nodes over their standard input
%% and output: so it can cut every link between them and still ask both sides.
%%
%% ```
%%   conductor --stdio--> a ---+
%%        |                    |   Erlang distribution,
%%        +------stdio--> b ---+   found through an epmd of the demo's own
%%        |                    |
%%        +------stdio--> c ---+
%%        |                    |
%%        +---- starts    h ---+   holtd, the daemon in C: asked through a
%% '''
%%
%% The nodes connect only when they are told to (`dist_auto_connect never'), because
%% otherwise any message would mend a cut.  The daemon connects by itself: it is told of
%% a, and a tells it of the others.
-module(holt_demo).

-include("holt_demo.hrl").

-export([main/1]).

-import(holt_demo_cluster, [start_node/3, call/4, connect/2, disconnect/2, await_all/6, on/2]).
-import(holt_demo_cluster, [start_epmd/2, note_pid/2]).
-import(holt_demo_report, [say/2, tell/2, measured/2, check/3, unexpected/3, timed/1, now_ms/0]).

-define(NAMES_EACH, 1000).
-define(NAMES, (3 * ?NAMES_EACH)).

-record(daemon, {port :: port(), name :: node(), os_pid :: string()}).

%% @doc `main([WorkFolder, EbinFolder, Holtd])', as called by the script `run'.
-spec main([string()]) -> no_return().
main([Work, Ebin, Holtd]) ->
    Start = now_ms(),
    try
        story(Work, Ebin, Holtd),
        io:format("~nAll checks passed in ~.1f s.~n", [(now_ms() - Start) / 1000]),
        halt(0)
    catch
        throw:{unexpected, What, Expected, Instead} ->
            io:format(
                "~nFAILED: ~ts~n  expected  ~tp~n  but got   ~tp~n", [What, Expected, Instead]
            ),
            halt(1);
        Class:Reason:Stack ->
            io:format("~nFAILED: the demo crashed: ~tp~n~tp~n", [{Class, Reason}, Stack]),
            halt(1)
    end.

story(Work, Ebin, Holtd) ->
    io:format("holt demo: three nodes and a C-node, with netsplits, crashes and a deploy~n"),
    Setup = setup(Work, Ebin, Holtd),
    {A, B, C} = start_nodes(Setup),
    register_names([A, B, C]),
    find_names([A, B, C]),
    fight(A, B, C),
    Daemon = start_daemon([A, B, C], Setup),
    Account = holt_demo_account:open_on(C, [A, B, C]),
    kill(A, B, C),
    holt_demo_account:check_after_kill(Account, A),
    same_answers([A, B], Daemon),
    lose_each_other(A, B, Daemon),
    same_answers([A, B], Daemon),
    C2 = return(A, B, C, Daemon, Setup),
    Daemon2 = restart_daemon([A, B, C2], Daemon, Setup),
    stop_daemon(Daemon2),
    stop_nodes(holt_demo_deploy:run([A, B, C2], Setup)).

%%--------------------------------------------------------------------
%% 1. Three nodes

setup(Work, Ebin, Holtd) ->
    Unique = string:lowercase(integer_to_list(rand:uniform(1 bsl 40), 36)),
    Port = start_epmd(Work, 5),
    #{work => Work, ebin => Ebin, holtd => Holtd, unique => Unique, port => Port}.

start_nodes(Setup) ->
    say("Three Erlang nodes start, each with the registry 'demo'.", []),
    {Ms, [A, B, C]} = timed(fun() ->
        Places = [{"a", 1}, {"b", 1 + ?NAMES_EACH}, {"c", 1 + 2 * ?NAMES_EACH}],
        parallel(fun({Letter, First}) -> start_node(Setup, Letter, First) end, Places)
    end),
    [tell("~s, OS process ~s", [Name, Pid]) || #node{name = Name, os_pid = Pid} <- [A, B, C]],
    measured("all three nodes are up", Ms),
    {Join, _} = timed(fun() ->
        connect(A, [B, C]),
        connect(B, [C]),
        await_members([A, B, C], undefined)
    end),
    measured("the nodes are connected and the registries have found each other", Join),
    {A, B, C}.

await_members(Nodes, Daemon) ->
    Daemons = [{demo, Name} || #daemon{name = Name} <- [Daemon]],
    Expected = lists:sort(Daemons ++ [{demo, Name} || #node{name = Name} <- Nodes]),
    await_all("the members of the registry", Nodes, holt_cluster, members, [demo], Expected).

%%--------------------------------------------------------------------
%% 2. 3,000 names

register_names(Nodes) ->
    say("~b GenServers start on each node under {via, holt_registry, {demo, {counter, N}}}.", [
        ?NAMES_EACH
    ]),
    Took = parallel(fun(Node) -> call(Node, holt_demo_node, fill, [keys(Node)]) end, Nodes),
    {Ms, _} = timed(fun() -> await_count(Nodes, ?NAMES) end),
    [
        measured([Letter, ": all processes are started and registered"], Us / 1000)
     || {Letter, Us} <- lists:zip("abc", Took)
    ],
    measured(io_lib:format("from then until every node sees all ~b names", [?NAMES]), Ms).

find_names([A | _] = Nodes) ->
    say("Every node looks up every name and calls the process.", []),
    Expected = maps:from_list([{Name, ?NAMES_EACH} || #node{name = Name} <- Nodes]),
    Keys = keys(1, ?NAMES),
    Lookups = [call(Node, holt_demo_node, lookup_ns, [Keys]) || Node <- Nodes],
    {Ms, Answers} = timed(fun() ->
        parallel(fun(Node) -> call(Node, holt_demo_node, call_all, [Keys]) end, Nodes)
    end),
    [check("which node's processes answered", Expected, Answer) || Answer <- Answers],
    tell("a lookup takes ~.2f us", [lists:sum(Lookups) / length(Lookups) / 1000]),
    measured(io_lib:format("~b calls, two thirds of them to another node", [3 * ?NAMES]), Ms),
    say("Names are unique: {counter, 1} runs on node a, so node b cannot start it.", []),
    Holder = whereis_name(A, {counter, 1}),
    Again = call(lists:nth(2, Nodes), holt_demo_app, start_counter, [{counter, 1}]),
    check("starting a second {counter, 1}", {error, {already_started, Holder}}, Again),
    tell("b gets {error, {already_started, Pid}}, with Pid on ~s", [node(Holder)]).

%%--------------------------------------------------------------------
%% 3. A cut, and two of one name

fight(#node{name = AName} = A, #node{name = BName} = B, C) ->
    say("Netsplit: node b is disconnected from a and c.", []),
    {CutMs, _} = timed(fun() ->
        disconnect(B, [A, C]),
        await_count([A, C], ?NAMES - ?NAMES_EACH),
        await_count([B], ?NAMES_EACH)
    end),
    measured("each side sees only its own names; no process has exited", CutMs),

    say("During the netsplit, a and b each start a process named 'leader'.", []),
    {ok, APid} = call(A, holt_demo_app, start_counter, [leader, {born_on, a}]),
    await_leader([C], APid),
    await_later(B, [A, B, C]),
    {ok, BPid} = call(B, holt_demo_app, start_counter, [leader, {born_on, b}]),
    check("the leader as a sees it", APid, whereis_name(A, leader)),
    check("the leader as b sees it", BPid, whereis_name(B, leader)),
    tell("there are now two leaders, one on each side", []),

    say("The netsplit heals. Every node keeps the newer registration, which is b's.", []),
    Watcher = call(A, holt_demo_node, watch_exit, [APid]),
    {MeetMs, _} = timed(fun() ->
        connect(B, [A, C]),
        await_leader([A, B, C], BPid),
        await_count([A, B, C], ?NAMES + 1)
    end),
    measured(io_lib:format("one leader, ~b names on every node", [?NAMES + 1]), MeetMs),
    Reason = {shutdown, {name_conflict, {leader, {born_on, a}}, demo, BPid}},
    {ok, Exit} = call(A, holt_demo_node, watched, [Watcher]),
    check("the exit reason of the process that lost", Reason, Exit),
    tell("the process on a exits with the reason", []),
    tell("  {shutdown, {name_conflict, {leader, {born_on, a}}, demo, Pid}}", []),
    tell("where Pid is the winner on ~s", [node(BPid)]),
    Lookup = call(C, holt_registry, lookup, [demo, leader]),
    check("the leader as c looks it up", [{BPid, {born_on, b}}], Lookup),
    check_owners("the counters after the netsplit", [A, B, C], #{
        AName => ?NAMES_EACH, BName => ?NAMES_EACH, C#node.name => ?NAMES_EACH
    }).

%% What is newer is a matter of milliseconds, and of the clock of each Erlang VM.
await_later(Node, Nodes) ->
    Clocks = [call(Each, erlang, system_time, [millisecond]) || Each <- Nodes],
    await_all("a later time", [Node], holt_demo_node, is_later, [lists:max(Clocks)], true).

await_leader(Nodes, Pid) ->
    await_all(
        "the leader", Nodes, holt_registry, whereis_name, [{demo, leader}], Pid
    ).

%%--------------------------------------------------------------------
%% 4. kill -9

kill(A, B, #node{name = CName, os_pid = OsPid} = C) ->
    say("Node c crashes (kill -9 ~s).", [OsPid]),
    Left = ?NAMES + 1 - ?NAMES_EACH,
    Watchers = [{N, call(N, holt_demo_node, watch_down, [CName, Left])} || N <- [A, B]],
    %% The same clock for all OS processes of one machine.
    Kill = os:perf_counter(microsecond),
    [] = os:cmd("kill -KILL " ++ OsPid),
    lists:foreach(
        fun({Letter, {Node, Watcher}}) ->
            {ok, {NodeDown, Gone}} = call(Node, holt_demo_node, watched, [Watcher]),
            measured([Letter, ": from the kill until nodedown"], (NodeDown - Kill) / 1000),
            %% Whoever only looks may see it before the other process has read its clock.
            measured(
                [Letter, ": from nodedown until c's 1,000 names are removed"],
                max(0, Gone - NodeDown) / 1000
            ),
            Count = call(Node, holt_demo_node, count, []),
            check("the names left after the death of c", Left, Count),
            check("gone within a second", true, Gone - NodeDown < 1000000)
        end,
        lists:zip("ab", Watchers)
    ),
    peer:stop(C#node.peer),
    check_owners("the counters after the death of c", [A, B], #{
        A#node.name => ?NAMES_EACH, B#node.name => ?NAMES_EACH, undefined => ?NAMES_EACH
    }),
    tell("the other ~b names are unaffected", [Left]).

%%--------------------------------------------------------------------
%% 5. A cut that is none

lose_each_other(_A, _B, undefined) ->
    ok;
lose_each_other(A, #node{name = BName} = B, #daemon{name = Daemon}) ->
    say("Partial netsplit: a and b are disconnected, but the C-node still reaches both.", []),
    Watcher = call(A, holt_demo_node, watch_names, [keys(B)]),
    {CutMs, _} = timed(fun() ->
        disconnect(A, [B]),
        await_contact([A], BName, {vouched, {demo, Daemon}})
    end),
    measured("node a still sees all 1,000 names of b", CutMs),
    tell("  because ~s confirms that b is alive", [Daemon]),
    {NewMs, _} = timed(fun() ->
        {ok, Pid} = call(B, holt_demo_app, start_counter, [during_the_cut]),
        await_all("a new name", [A], holt_registry, whereis_name, [{demo, during_the_cut}], Pid)
    end),
    measured("a new name on b reaches node a through the C-node", NewMs),
    {HealMs, _} = timed(fun() ->
        connect(A, [B]),
        await_contact([A], BName, {direct, undefined})
    end),
    {ok, {Lookups, Missed}} = call(A, holt_demo_node, watched_names, [Watcher]),
    check("names of b that were missing on a", 0, Missed),
    measured(
        io_lib:format("reconnected; none of ~b lookups failed meanwhile", [Lookups]), HealMs
    ),
    ok = call(B, holt_registry, unregister, [demo, during_the_cut]),
    await_all("the name is free", [A], holt_registry, whereis_name, [{demo, during_the_cut}],
        undefined).

await_contact(Nodes, Of, Expected) ->
    await_all("the route to b", Nodes, holt_demo_node, contact, [Of], Expected).

%%--------------------------------------------------------------------
%% 6. The one that was killed comes back

return(A, B, C, Daemon, Setup) ->
    say("Node c restarts under the same name.", []),
    {Ms, C2} = timed(fun() -> start_node(Setup, "c", C#node.first) end),
    check("the name of the node that came back", C#node.name, C2#node.name),
    check("whether it is the same OS process", false, C#node.os_pid =:= C2#node.os_pid),
    measured("c is up", Ms),
    Nodes = [A, B, C2],
    {Join, _} = timed(fun() ->
        connect(C2, [A, B]),
        await_members(Nodes, Daemon),
        await_count(Nodes, ?NAMES + 1 - ?NAMES_EACH)
    end),
    measured("c sees the other nodes' names; its old names stay removed", Join),
    check_owners("the counters before c registers again", Nodes, #{
        A#node.name => ?NAMES_EACH, B#node.name => ?NAMES_EACH, undefined => ?NAMES_EACH
    }),
    {Fill, _} = timed(fun() ->
        _ = call(C2, holt_demo_node, fill, [keys(C2)]),
        await_count(Nodes, ?NAMES + 1)
    end),
    measured("1,000 new processes on c are visible on every node", Fill),
    Answers = [call(Node, holt_demo_node, call_all, [keys(C2)]) || Node <- Nodes],
    [
        check("the node that answers for c's names", #{C2#node.name => ?NAMES_EACH}, Each)
     || Each <- Answers
    ],
    tell("each of them answers a call from every node", []),
    C2.

%%--------------------------------------------------------------------
%% The C-node

start_daemon(Nodes, #{holtd := Holtd} = Setup) ->
    case filelib:is_regular(Holtd) of
        true ->
            say("The C-node holtd joins. It is given node a's name and discovers b and c.", []),
            {Ms, Daemon} = timed(fun() -> run_daemon(Nodes, Setup) end),
            tell("~s, OS process ~s", [Daemon#daemon.name, Daemon#daemon.os_pid]),
            measured("holtd is up and is a member of the registry", Ms),
            same_answers(Nodes, Daemon),
            Daemon;
        false ->
            say("Skipping the C-node, which is not built. 'make node' builds it.", []),
            undefined
    end.

run_daemon([A | _] = Nodes, #{holtd := Holtd, work := Work, unique := Unique, port := Port}) ->
    Cookie = filename:join(Work, "cookie"),
    ok = file:write_file(Cookie, [Unique, $\n]),
    ok = file:change_mode(Cookie, 8#600),
    Name = "h_" ++ Unique ++ "@127.0.0.1",
    Log = filename:join(Work, "holtd.log"),
    %% Its log is not part of the story.
    Program = open_port({spawn_executable, "/bin/sh"}, [
        {args, [
            "-c", "log=$1; shift; exec \"$@\" 2>>\"$log\"", "sh", Log,
            Holtd, "--name", Name, "--cookie-file", Cookie, "--listen", "127.0.0.1",
            "--instance", "demo", "--peer", atom_to_list(A#node.name)
        ]},
        {env, [{"ERL_EPMD_PORT", integer_to_list(Port)}]},
        exit_status
    ]),
    {os_pid, OsPid} = erlang:port_info(Program, os_pid),
    note_pid(Work, integer_to_list(OsPid)),
    Daemon = #daemon{
        port = Program, name = list_to_atom(Name), os_pid = integer_to_list(OsPid)
    },
    await_members(Nodes, Daemon),
    await_daemon(A, Daemon),
    Daemon.

%% Until it has as many names as a.
await_daemon(A, #daemon{name = Name}) ->
    Count = call(A, holt_demo_node, count, []),
    await_all("the names of the C-node", [A], holt_demo_node, daemon_count, [Name], Count).

%% It is asked by gen_server:call({holtd, Node}, {whereis, demo, Key}).
same_answers(_Nodes, undefined) ->
    ok;
same_answers([A | _] = Nodes, #daemon{name = Name} = Daemon) ->
    Keys = [leader | keys(1, ?NAMES)],
    await_daemon(A, Daemon),
    {Ms, Answers} = timed(fun() -> call(A, holt_demo_node, daemon_answers, [Name, Keys]) end),
    [
        check(on("the registered pids", Node), call(Each, holt_demo_node, answers, [Keys]), Answers)
     || #node{name = Node} = Each <- Nodes
    ],
    measured(
        io_lib:format("~b lookups on the C-node match the Erlang nodes", [length(Keys)]),
        Ms
    ).

restart_daemon(_Nodes, undefined, _Setup) ->
    undefined;
restart_daemon([A | _] = Nodes, #daemon{os_pid = OsPid} = Daemon, Setup) ->
    say("The C-node crashes (kill -9 ~s). No name is lost.", [OsPid]),
    end_daemon("KILL", Daemon),
    await_members(Nodes, undefined),
    check("the names without the C-node", ?NAMES + 1, call(A, holt_demo_node, count, [])),
    say("Node a starts 500 more processes. The C-node restarts and catches up.", []),
    _ = call(A, holt_demo_node, fill, [keys(?NAMES + 1, 500)]),
    {Ms, Daemon2} = timed(fun() -> run_daemon(Nodes, Setup) end),
    measured(io_lib:format("holtd is up and has all ~b names", [?NAMES + 501]), Ms),
    same_answers(Nodes, Daemon2),
    Daemon2.

stop_daemon(undefined) ->
    ok;
stop_daemon(Daemon) ->
    check("the exit code of the C-node", 0, end_daemon("TERM", Daemon)).

end_daemon(Signal, #daemon{port = Port, os_pid = OsPid}) ->
    [] = os:cmd("kill -" ++ Signal ++ " " ++ OsPid),
    receive
        {Port, {exit_status, Status}} -> Status
    after ?DEADLINE_MS -> unexpected("the C-node after the signal", exited, running)
    end.

stop_nodes(Nodes) ->
    lists:foreach(fun(#node{peer = Peer}) -> peer:stop(Peer) end, Nodes).

%%--------------------------------------------------------------------
%% Nodes

whereis_name(Node, Key) ->
    call(Node, holt_registry, whereis_name, [{demo, Key}]).

keys(#node{first = First}) ->
    keys(First, ?NAMES_EACH).

keys(First, Count) ->
    [{counter, N} || N <- lists:seq(First, First + Count - 1)].

await_count(Nodes, Count) ->
    await_all("the number of names", Nodes, holt_demo_node, count, [], Count).

check_owners(What, Nodes, Expected) ->
    lists:foreach(
        fun(#node{name = Name} = Node) ->
            Owners = call(Node, holt_demo_node, owners, [keys(1, ?NAMES)]),
            check(on(What, Name), Expected, Owners)
        end,
        Nodes
    ).

%% Like lists:map/2, all at once; what one of them throws or raises is raised here.
parallel(Fun, List) ->
    Workers = [
        spawn_monitor(fun() ->
            exit(
                try
                    {ok, Fun(Element)}
                catch
                    Class:Reason:Stack -> {Class, Reason, Stack}
                end
            )
        end)
     || Element <- List
    ],
    [
        receive
            {'DOWN', Monitor, process, Pid, {ok, Result}} -> Result;
            {'DOWN', Monitor, process, Pid, {Class, Why, Stack}} -> erlang:raise(Class, Why, Stack)
        end
     || {Pid, Monitor} <- Workers
    ].
