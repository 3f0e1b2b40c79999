%% SPDX-License-Identifier: Apache-2.0
%% @doc Groups as the daemon tells of them, among real nodes, and `holt top' on a terminal.
-module(holt_cnode_groups_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, groups/0, init_per_suite/1, end_per_suite/1]).
-export([init_per_group/2, end_per_group/2, init_per_testcase/2, end_per_testcase/2]).
-compile([export_all, nowarn_export_all]).

-import(holt_ct_daemon, [
    start_daemon/2, start_daemon/3, peer_name/1, ask/3, holt/3, await_count/4,
    members/3
]).

-define(DEADLINE_MS, 20000).

all() ->
    [{group, shared}].

groups() ->
    [
        {shared, [], [
            groups_are_those_of_the_nodes,
            large_groups_are_told_whole,
            names_are_no_groups,
            changes_are_those_of_groups,
            command_line_tells_of_groups,
            top_says_what_members_do,
            top_draws_on_a_terminal,
            top_gives_the_terminal_back,
            top_waits_for_the_daemon
        ]}
    ].

init_per_suite(Config) ->
    holt_ct_daemon:init_suite(Config).

end_per_suite(_Config) ->
    ok.

init_per_group(Group, Config) ->
    holt_ct_daemon:init_group(Group, Config).

end_per_group(Group, Config) ->
    holt_ct_daemon:end_group(Group, Config).

init_per_testcase(Case, Config) ->
    holt_ct_daemon:init_case(Case, Config).

end_per_testcase(Case, Config) ->
    holt_ct_daemon:end_case(Case, Config).

%%--------------------------------------------------------------------
%% Groups

%% Every question has the answer that holt_group gives on a node.
groups_are_those_of_the_nodes(Config) ->
    {Scope, [A, B] = Nodes, Daemon} = start(Config),
    Rooms = [room, {room, 7}, <<"räum"/utf8>>, "room", 7.0, #{room => 7}],
    OfA = join(A, Scope, Rooms, 3, #{nick => "ann"}),
    _ = join(B, Scope, tl(Rooms), 2, undefined),
    await_count(A, Daemon, Scope, 3 * 6 + 2 * 5),
    holt_ct_cluster:await_count([A], Scope, 3 * 6 + 2 * 5),
    Same = fun(Function, Arguments, Request) ->
        Theirs = holt_ct:call(A, holt_group, Function, [Scope | Arguments]),
        ?assertEqual({Arguments, sorted(Theirs)}, {Arguments, sorted(ask(A, Daemon, Request))})
    end,
    Same(groups, [], {groups, Scope}),
    Same(count, [], {group_count, Scope}),
    lists:foreach(
        fun(Room) ->
            Same(members, [Room], {group_members, Scope, Room}),
            Same(count, [Room], {group_count, Scope, Room}),
            [
                Same(count, [Room, Node], {group_count, Scope, Room, Node})
             || Node <- ['no@where' | Nodes]
            ]
        end,
        [nobody | Rooms]
    ),
    ?assertMatch([{_, _}, {_, _}], ask(A, Daemon, {group_members, Scope, room, #{limit => 2}})),
    ?assertEqual(
        lists:sort([{Pid, #{nick => "ann"}} || Pid <- OfA]),
        lists:sort(ask(B, Daemon, {group_members, Scope, {room, 7}, #{node => A, limit => 9}}))
    ),
    ?assertEqual(
        lists:sort([{room, 3} | [{Room, 5} || Room <- tl(Rooms)]]),
        lists:sort(pages(A, Daemon, Scope, #{limit => 1}))
    ),
    %% Who ends has left.
    [holt_ct:call(A, holt_ct, kill, [Pid]) || Pid <- OfA],
    await_count(A, Daemon, Scope, 2 * 5),
    ?assertEqual([], ask(A, Daemon, {group_members, Scope, room})),
    ?assertEqual(5, ask(A, Daemon, {group_count, Scope})),
    holt_daemon:stop(Daemon).

%% In pieces: nobody else waits for them.
large_groups_are_told_whole(Config) ->
    {Scope, [A, B], Daemon} = start(Config),
    Pids = join(A, Scope, [large], 20000, <<"0123456789">>),
    await_count(A, Daemon, Scope, 20000),
    Members = lists:sort([{Pid, <<"0123456789">>} || Pid <- Pids]),
    Askers = [
        spawn_monitor(fun() -> exit(ask(Node, Daemon, {group_members, Scope, large})) end)
     || Node <- [A, B, A, B]
    ],
    [
        receive
            {'DOWN', Ref, process, Pid, Answer} -> ?assert(Members =:= lists:sort(Answer))
        after ?DEADLINE_MS -> error(no_answer)
        end
     || {Pid, Ref} <- Askers
    ],
    {0, Out} = holt(Config, Daemon, ["groups", atom_to_list(Scope), "large"]),
    ?assertEqual(20000, length(string:lexemes(Out, "\n"))),
    #{loop := Loop} = ask(A, Daemon, info),
    ct:pal("~p", [Loop]),
    holt_ct:call(A, fun() -> [exit(Pid, kill) || Pid <- Pids] end),
    holt_daemon:stop(Daemon).

names_are_no_groups(Config) ->
    {Reg, [A | _]} = holt_ct_cluster:start_everywhere(Config),
    Daemon = start_daemon(Config, ["--peer", peer_name(A)]),
    await_count(A, Daemon, Reg, 0),
    [
        ?assertMatch({error, {no_groups, <<_:10/binary, _/binary>>}}, ask(A, Daemon, Request))
     || Request <- [
            {groups, Reg}, {groups, Reg, #{}}, {group_members, Reg, key}, {group_count, Reg},
            {group_count, Reg, key}, {group_count, Reg, key, A}
        ]
    ],
    {4, Refused} = holt(Config, Daemon, ["groups", atom_to_list(Reg)]),
    ?assertNotEqual(nomatch, string:find(Refused, ": keys of this")),
    holt_daemon:stop(Daemon).

%% The same maps that holt_group:subscribe/2 has.
changes_are_those_of_groups(Config) ->
    {Scope, [A, B], Daemon} = start(Config),
    Holtd = {holtd, holt_test_daemon:node_of(Daemon)},
    Events = holt_ct:call(B, fun() ->
        {ok, Ref} = gen_server:call(Holtd, {watch, Scope, {key, room}}),
        Pid = holt_ct:start(),
        Next = fun() ->
            receive
                {holt, Ref, _, [Event]} -> Event
            after ?DEADLINE_MS -> error(nothing_heard)
            end
        end,
        ok = holt_group:join(Scope, room, Pid, 1),
        Joined = Next(),
        {ok, _} = holt_group:update_member(Scope, room, Pid, fun(1) -> 2 end),
        Updated = Next(),
        ok = holt_group:leave(Scope, room, Pid),
        {Pid, [Joined, Updated, Next()]}
    end),
    {Pid, [Joined, Updated, Left]} = Events,
    ?assertEqual(
        #{
            type => joined, group => room, pid => Pid, meta => 1, previous => undefined,
            reason => user
        },
        Joined
    ),
    ?assertMatch(#{type := updated, meta := 2, previous := {Pid, 1}}, Updated),
    ?assertMatch(#{type := left, meta := 2, previous := {Pid, 2}, reason := user}, Left),
    ?assertEqual(0, ask(A, Daemon, {group_count, Scope})),
    holt_daemon:stop(Daemon).

command_line_tells_of_groups(Config) ->
    {Scope, [A | _], Daemon} = start(Config),
    Name = atom_to_list(Scope),
    Holt = fun(Args) -> holt(Config, Daemon, ["groups", Name | Args]) end,
    ?assertEqual({0, ""}, Holt([])),
    [One] = join(A, Scope, [{room, 7}], 1, #{nick => "ann"}),
    _ = join(A, Scope, [<<"hall/1">>], 5, undefined),
    await_count(A, Daemon, Scope, 6),
    {0, Groups} = Holt([]),
    ?assertEqual(
        ["<<\"hall/1\">>\t5", "{room,7}\t1"], lists:sort(string:lexemes(Groups, "\n"))
    ),
    ?assertEqual({0, "<<\"hall/1\">>\t5\n"}, Holt(["--prefix", "hall/"])),
    Node = atom_to_list(A),
    {0, Members} = Holt(["{room, 7}"]),
    ?assertMatch({match, _}, re:run(Members, "^<'?" ++ Node ++ "'?\\.[0-9.]+>\t'?" ++ Node ++
        "'?\t#\\{nick => \"ann\"\\}\n$")),
    {0, Some} = Holt(["<<\"hall/1\">>", "--limit", "2"]),
    ?assertMatch([_, _, "2 of 5 members"], string:lexemes(Some, "\n")),
    {0, Json} = Holt(["{room,7}", "--json"]),
    ?assertMatch({match, _}, re:run(Json, "^{\"members\":\\[{\"pid\":\"<.*\",\"node\":\"" ++ Node ++
        "\",\"meta\":\"#{nick => .*\"}\\],\"count\":1}\n$")),
    {0, "{\"groups\":[{\"group\":\"" ++ _} = Holt(["--json"]),
    ?assertEqual({1, ""}, Holt(["nobody"])),
    ?assertEqual({1, "{\"members\":[],\"count\":0}\n"}, Holt(["nobody", "--json"])),
    ?assertMatch({2, "holt: invalid key at" ++ _}, Holt(["{room"])),
    ?assertMatch({2, _}, Holt(["a", "b"])),
    ?assertMatch({4, _}, holt(Config, Daemon, ["groups", "another"])),
    holt_ct:call(A, holt_ct, kill, [One]),
    await_count(A, Daemon, Scope, 5),
    ?assertEqual({1, ""}, Holt(["{room, 7}"])),
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% Top

top_says_what_members_do(Config) ->
    {Scope, [A, B] = Nodes, Daemon} = start(Config),
    Name = atom_to_list(Scope),
    _ = join(A, Scope, [room], 7, undefined),
    await_count(A, Daemon, Scope, 7),
    Holt = fun(Args) -> holt(Config, Daemon, ["top", Name, "--interval-ms", "100" | Args]) end,
    {0, Out} = Holt(["--once"]),
    [Head | Lines] = string:lexemes(Out, "\n"),
    ?assertEqual("instance\tmember\tstate\trows\trate\tlag\tin_flight_bytes\tmemory_bytes", Head),
    ?assertEqual(1 + length(Nodes), length(Lines)),
    [OfA] = [Line || Line <- Lines, string:find(Line, peer_name(A)) =/= nomatch],
    ?assertMatch({match, _}, re:run(OfA, "\tpresent\t7\t0\\.0\t0\t0\tundefined$")),
    {0, "[{\"instance\":\"" ++ _ = Json} = Holt(["--once", "--json"]),
    ?assertMatch({match, _}, re:run(Json, "\"present\",\"rows\":7,\"rate\":0.0,\"lag\":0,")),
    %% As long as somebody reads, and changes are seen in it.
    Port = port(Config, Daemon, ["top", "--interval-ms", "50"]),
    await_output(Port, "^instance"),
    _ = join(B, Scope, [room], 500, undefined),
    Rate = "^" ++ Name ++ "\t.*" ++ peer_name(B) ++ ".*\tpresent\t[0-9]+\t[1-9][0-9.]*\t",
    await_output(Port, Rate),
    true = port_close(Port),
    ?assertMatch({4, _}, holt(Config, Daemon, ["top", "another"])),
    ?assertMatch({2, _}, holt(Config, Daemon, ["top", Name, "--interval-ms", "0"])),
    holt_daemon:stop(Daemon).

%% Lines that fit, drawn again when something is different; q ends it.
top_draws_on_a_terminal(Config) ->
    {Scope, [A | _], Daemon} = start(Config),
    Terminal = terminal(Config, Daemon, "stty rows 20 cols 120", ["--interval-ms", "100"]),
    Line = fun(Node, Rows) ->
        atom_to_list(Scope) ++ " +" ++ peer_name(Node) ++ " +present +" ++ Rows ++ " "
    end,
    await_output(Terminal, "\e\\[\\?1049h"),
    await_output(Terminal, Line(A, "0")),
    _ = join(A, Scope, [room], 1234, undefined),
    await_output(Terminal, Line(A, "1,234")),
    press(Terminal, "q"),
    ?assertMatch({0, _}, given_back(Terminal)),
    %% Four lines of thirty columns: one member at a time.
    Small = terminal(Config, Daemon, "stty rows 4 cols 30", ["--interval-ms", "100"]),
    await_output(Small, "1 to 1 of 3; arrows and space \e"),
    press(Small, "\e[B"),
    await_output(Small, "2 to 2 of 3"),
    press(Small, "  "),
    await_output(Small, "3 to 3 of 3"),
    press(Small, "\e[5~"),
    await_output(Small, "2 to 2 of 3"),
    press(Small, "q"),
    {0, Output} = given_back(Small),
    Text = re:replace(Output, "\e\\[[?0-9]*[a-zA-Z]", "", [global, {return, list}, unicode]),
    [?assert(length(Shown) =< 30) || Shown <- string:lexemes(Text, "\r\n")],
    holt_daemon:stop(Daemon).

%% Whatever ends it.
top_gives_the_terminal_back(Config) ->
    {_Scope, _Nodes, Daemon} = start(Config),
    lists:foreach(
        fun({Signal, Status}) ->
            Terminal = terminal(Config, Daemon, "echo pid=$$", []),
            Pid = await_output(Terminal, "pid=([0-9]+)"),
            await_output(Terminal, "INSTANCE"),
            "" = os:cmd("kill -" ++ Signal ++ " " ++ Pid),
            ?assertMatch({Status, _}, given_back(Terminal))
        end,
        [{"TERM", 128 + 15}, {"INT", 128 + 2}, {"HUP", 128 + 1}]
    ),
    holt_daemon:stop(Daemon).

%% It says that the daemon has gone, and goes on when that is back.
top_waits_for_the_daemon(Config) ->
    {Scope, [A | _], Daemon} = start(Config),
    Terminal = terminal(Config, Daemon, "stty rows 20 cols 120", ["--interval-ms", "100"]),
    await_output(Terminal, "INSTANCE"),
    Name = atom_to_list(holt_test_daemon:node_of(Daemon)),
    ok = holt_test_daemon:kill(Daemon),
    await_output(Terminal, "the connection was lost|it is not running"),
    Again = start_daemon(Name, Config, ["--option", "keys=group", "--peer", peer_name(A)]),
    _ = join(A, Scope, [room], 77, undefined),
    await_output(Terminal, "present +77 "),
    press(Terminal, "q"),
    ?assertMatch({0, _}, given_back(Terminal)),
    %% Where there is no terminal to wait at it ends.
    Port = port(Config, Again, ["top", "--interval-ms", "50"]),
    await_output(Port, "instance"),
    ok = holt_test_daemon:kill(Again),
    ?assertMatch({3, _}, the_end(Port, "")).

%%--------------------------------------------------------------------
%% Scopes

%% The scope of this case on all nodes, and a daemon that has met them.
start(Config) ->
    Scope = holt_ct_cluster:registry(Config),
    Nodes = [A | _] = holt_ct_cluster:nodes_of(Config),
    lists:foreach(
        fun(Node) ->
            holt_ct:call(Node, fun() ->
                {ok, Root} = holt_group:start_link(#{name => Scope}),
                true = unlink(Root)
            end)
        end,
        Nodes
    ),
    Daemon = start_daemon(Config, ["--option", "keys=group", "--peer", peer_name(A)]),
    ok = holt_ct_daemon:await_members(A, Daemon, Scope, members(Nodes, Scope, [Daemon])),
    {Scope, Nodes, Daemon}.

%% So many processes in each of these groups.
join(Node, Scope, Groups, Count, Meta) ->
    holt_ct:call(Node, fun() ->
        Pids = [spawn(fun() -> receive stop -> ok end end) || _ <- lists:seq(1, Count)],
        [ok = holt_group:join(Scope, Group, Pids, Meta) || Group <- Groups],
        Pids
    end).

sorted(List) when is_list(List) -> lists:sort(List);
sorted(Other) -> Other.

pages(Node, Daemon, Scope, Options) ->
    case ask(Node, Daemon, {groups, Scope, Options}) of
        {Groups, done} -> Groups;
        {Groups, Next} -> Groups ++ pages(Node, Daemon, Scope, Options#{from => Next})
    end.

%%--------------------------------------------------------------------
%% Terminals

%% The command line, with what it writes as it comes.
port(Config, Daemon, Args) ->
    open_port(
        {spawn_executable, holt_test_daemon:program("holt")},
        [{args, command(Config, Daemon, Args)}, exit_status, hide, binary]
    ).

command(Config, Daemon, Args) ->
    [
        "--node", atom_to_list(holt_test_daemon:node_of(Daemon)),
        "--cookie-file", proplists:get_value(cookie_file, Config)
        | Args
    ].

%% `holt top' on a terminal of its own, after a line of shell there.
terminal(Config, Daemon, Shell, Args) ->
    Words = [holt_test_daemon:program("holt") | command(Config, Daemon, ["top" | Args])],
    Command = Shell ++ "; exec " ++ lists:join(" ", ["'" ++ Word ++ "'" || Word <- Words]),
    open_port({spawn_executable, os:find_executable("script")}, [
        {args, ["-qefc", lists:flatten(Command), "/dev/null"]},
        {env, [{"TERM", "xterm"}, {"SHELL", "/bin/sh"}]},
        exit_status,
        hide,
        binary
    ]).

press(Terminal, Keys) ->
    true = port_command(Terminal, Keys).

%% Wait until it has written something like this since the last time; the first group, if any.
await_output(Port, Regex) ->
    await_output(Port, Regex, <<>>, erlang:monotonic_time(millisecond) + ?DEADLINE_MS).

await_output(Port, Regex, Before, Deadline) ->
    Left = max(0, Deadline - erlang:monotonic_time(millisecond)),
    receive
        {Port, {data, Data}} when Left > 0 ->
            Output = <<Before/binary, Data/binary>>,
            case re:run(Output, Regex, [multiline, {capture, all, list}]) of
                {match, [_, Group]} -> Group;
                {match, _} -> ok;
                nomatch -> await_output(Port, Regex, Output, Deadline)
            end;
        {Port, {exit_status, Status}} ->
            error({exit_status, Status, Before})
    after Left -> error({not_written, Regex, Before})
    end.

the_end(Port, Output) ->
    receive
        {Port, {data, Data}} -> the_end(Port, [Output, Data]);
        {Port, {exit_status, Status}} -> {Status, iolist_to_binary(Output)}
    after ?DEADLINE_MS -> error({still_running, Output})
    end.

%% How it has ended, with the other screen left, and the cursor back.
given_back(Terminal) ->
    {Status, Output} = the_end(Terminal, ""),
    ?assertMatch({match, _}, re:run(Output, "\e\\[\\?25h\e\\[\\?1049l")),
    {Status, unicode:characters_to_list(Output)}.
