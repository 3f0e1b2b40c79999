%% SPDX-License-Identifier: Apache-2.0
%% @doc C programs as processes of a cluster, through the client library.
-module(holt_cnode_program_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4]).
-import(holt_ct_program, [attach/1, run/2, run/4, run/5, run/6, post/6, result/1, next/1, via/2]).
-import(holt_ct_program, [expect/3]).

-define(OK, {ok, _, _}).

all() -> [{group, shared}, {group, alone}].

groups() ->
    [
        {shared, [parallel], [
            is_called_by_name, calls_and_sends, exits_reach_monitors_and_links,
            receives_exit_signals, programs_call_each_other, joins_groups, others_change_its_names,
            conflicts_follow_the_rule, respects_the_quorum, registers_again_after_a_restart,
            loses_its_peer, mistakes_have_a_text, a_thousand_clients, requests_survive_moves,
            calls_through_the_relay, a_group_shares_a_large_message,
            a_join_that_is_on_its_way_counts, follows_the_option_publish
        ]},
        {alone, [], [
            nodes_without_a_relay, an_oversized_message_is_logged,
            a_frozen_node_without_a_member_refuses_no_publish
        ]}
    ].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(none, Config)).
end_per_suite(_Config) -> ok.
init_per_group(_Group, Config) -> holt_ct_daemon:init_group(shared, Config).
end_per_group(_Group, Config) -> holt_ct_daemon:end_group(shared, Config).

init_per_testcase(Case, Config) ->
    [{registry, Case}, {path, holt_ct_program:socket_path()} | Config].

end_per_testcase(_Case, Config) -> file:delete(path(Config)).

is_called_by_name(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, [A, B], C, Pid) ->
        ?OK = run(C, register, Reg, {sensor, 1}, #{unit => celsius}),
        ?assertMatch({ok, Pid, _}, run(C, whereis, Reg, {sensor, 1})),
        await_lookup(B, Reg, {sensor, 1}, [{Pid, #{unit => celsius}}]),
        await_lookup(A, Reg, {sensor, 1}, [{Pid, #{unit => celsius}}]),
        Via = via(Reg, {sensor, 1}),
        call(A, fun() -> gen_server:cast(Via, 1), Pid ! {plain, 2} end),
        ?assertEqual([{cast, 1, none}, {info, {plain, 2}, none}], [next(C), next(C)]),
        Callers = [async(Node, gen_server, call, [Via, Node, 20000]) || Node <- [A, B]],
        [{call, First, From}, {call, Second, _}] = [next(C), next(C)],
        ?OK = run(C, reply, null, null, {is, Second}),
        ?OK = run(C, reply, null, From, {is, First}),
        ?assertEqual([{is, A}, {is, B}], lists:map(fun await/1, Callers)),
        post(C, echo, null, null, null, 0),
        call(A, fun() ->
            Terms = [rand:bytes(3000000), 1 bsl 100, fun lists:sum/1, #{a => 1, b => self()}],
            [Term = gen_server:call(Via, Term, 20000) || Term <- Terms],
            Pid ! stop
        end),
        ?OK = result(C),
        ?OK = run(C, unregister, Reg, {sensor, 1}),
        await_lookup(B, Reg, {sensor, 1}, [])
    end).

calls_and_sends(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, [A, _], C, Pid) ->
        Server = server(A, Reg, server, C),
        true = call(A, erlang, register, [calls_and_sends_server, Server]),
        [
            begin
                ?assertMatch({ok, {Pid, 1}, _}, run(C, call, Registry, To, {echo, 1})),
                ?OK = run(C, send, Registry, To, {send, Pid, 2}),
                ?OK = run(C, cast, Registry, To, {send, Pid, 3}),
                ?assertMatch({ok, {Pid, 4}, _}, run(C, call, Registry, To, {echo, 4})),
                ?assertEqual([{info, 2, none}, {info, 3, none}], [next(C), next(C)])
            end
         || {Registry, To} <- [{Reg, server}, {null, Server}, {null, {calls_and_sends_server, A}}]
        ],
        ?assertMatch({timeout, _, _}, run(C, call, Reg, server, hold, 50)),
        ?assertMatch({ok, released, _}, run(C, call, Reg, server, release)),
        ?assertMatch({timeout, _, _}, run(C, next, null, null, null, 0)),
        holt_ct:await(A, fun() ->
            not lists:member(Pid, element(2, process_info(Server, monitored_by)))
        end),
        ?assertMatch({not_found, _, _}, run(C, call, Reg, nobody, hello)),
        ?assertMatch({exited, _, noproc}, run(C, call, null, {nobody, A}, hello)),
        ?assertMatch({no_connection, _, _}, run(C, call, null, {nobody, no@where}, hello)),
        {ok, _, Kept} = run(C, monitor, Reg, server),
        {ok, _, Ended} = run(C, monitor, null, Server),
        ?assertMatch({exited, _, {shutdown, 7}}, run(C, call, Reg, server, {stop, {shutdown, 7}})),
        ?OK = run(C, demonitor, null, null, null, Ended),
        ?assertEqual({ok, {down, {shutdown, 7}, Server}, Kept}, run(C, next)),
        ?assertMatch({timeout, _, _}, run(C, next, null, null, null, 0))
    end).

exits_reach_monitors_and_links(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, [A, _], _, _) ->
        Pids = [
            begin
                {C, Pid} = attach(path(Config)),
                ?OK = run(C, register, Reg, name),
                await_lookup(A, Reg, name, [{Pid, undefined}]),
                Caller = async(A, ?MODULE, watch_and_call, [Pid]),
                {call, wait, _} = next(C),
                _ = End(C, Pid),
                ?assertEqual([Reason, Reason, Reason], await(Caller)),
                await_lookup(A, Reg, name, []),
                ?assertEqual([noproc, noproc, noproc], call(A, ?MODULE, watch_and_call, [Pid])),
                Pid
            end
         || {Reason, End} <- [
                {disconnected, fun(C, _) -> holt_ct_program:kill(C) end},
                {normal, fun(C, _) -> holt_ct_program:stop(C) end},
                {killed, fun(C, Pid) ->
                    call(A, erlang, exit, [Pid, kill]),
                    expect(disconnected, "exit.Pid, kill", run(C, next)),
                    holt_ct_program:stop(C)
                end}
            ]
        ],
        ?assertEqual(3, length(lists:usort(Pids)))
    end).

watch_and_call(Pid) ->
    process_flag(trap_exit, true),
    Monitor = monitor(process, Pid),
    link(Pid),
    {'EXIT', {Reason, _}} = (catch gen_server:call(Pid, wait, infinity)),
    [Reason, receive {'DOWN', Monitor, _, _, R} -> R end, receive {'EXIT', Pid, R2} -> R2 end].

receives_exit_signals(Config) ->
    with_program(holt_registry, #{}, Config, fun(_, [A, _], C, Pid) ->
        call(A, fun() ->
            {_, Monitor} = spawn_monitor(fun() -> link(Pid), unlink(Pid), exit(unlinked) end),
            receive {'DOWN', Monitor, _, _, _} -> ok end
        end),
        Linked = call(A, fun() -> spawn(fun() -> link(Pid), exit(crashed) end) end),
        ?assertEqual({exit, crashed, Linked}, next(C)),
        call(A, erlang, exit, [Pid, shutdown]),
        ?assertMatch({exit, shutdown, _}, next(C))
    end).

programs_call_each_other(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, Nodes, C, Pid) ->
        OtherPath = holt_ct_program:socket_path(),
        Other = holt_ct_program:start_daemon(Config, OtherPath, Nodes, ["--no-vote"]),
        [
            begin
                {Server, ServerPid} = attach(Path),
                ?OK = run(Server, register, Reg, Path),
                holt_ct:wait_until(fun() -> element(1, run(C, monitor, Reg, Path)) =:= ok end),
                post(C, call, Reg, Path, ping, 20000),
                ?assertMatch({call, ping, {Pid, _}}, next(Server)),
                ?OK = run(Server, reply, null, null, pong),
                ?assertMatch({ok, pong, _}, result(C)),
                post(C, call, Reg, Path, ping, 20000),
                {call, ping, _} = next(Server),
                holt_ct_program:kill(Server),
                ?assertMatch({exited, _, disconnected}, result(C)),
                ?assertEqual({down, disconnected, ServerPid}, next(C))
            end
         || Path <- [path(Config), OtherPath]
        ],
        holt_daemon:stop(Other)
    end).

joins_groups(Config) ->
    with_program(holt_group, #{}, Config, fun(Scope, [A, B], C, Pid) ->
        [{Silent, SilentPid}, {Dying, DyingPid}] = [attach(path(Config)) || _ <- [1, 2]],
        [?OK = run(P, join, Scope, room, old) || P <- [C, Silent, Dying]],
        ?OK = run(C, join, Scope, room, new),
        Members = lists:sort([{Pid, new}, {SilentPid, old}, {DyingPid, old}]),
        holt_ct:await(A, fun() -> lists:sort(holt_group:members(Scope, room)) =:= Members end),
        ?assertEqual({ok, 3}, call(A, holt_group, publish, [Scope, room, news])),
        [?assertEqual({info, news, none}, next(P)) || P <- [C, Silent, Dying]],
        Caller = async(A, holt_group, multi_call, [Scope, room, read, 2000]),
        [{call, read, _} = next(P) || P <- [C, Silent, Dying]],
        ?OK = run(C, reply, null, null, 21),
        holt_ct_program:kill(Dying),
        {Replies, Failed} = await(Caller),
        ?assertEqual({[{Pid, 21}], [SilentPid, DyingPid]}, {Replies, lists:sort(Failed)}),
        ?OK = run(Silent, leave, Scope, room),
        {ok, Server} = call(B, gen_server, start, [?MODULE, [], []]),
        ok = call(B, holt_group, join, [Scope, room, Server]),
        ok = call(B, holt_group, join, [Scope, other, SilentPid]),
        holt_ct:await(B, fun() -> holt_cluster:in_sync(Scope) end),
        ?assertMatch({ok, _, 2}, run(C, publish, Scope, room, {send, SilentPid, relayed})),
        ?assertEqual({info, {send, SilentPid, relayed}, none}, next(C)),
        ?assertEqual({info, relayed, none}, next(Silent)),
        ?assertMatch({ok, _, 1}, run(C, publish, Scope, other, hello)),
        ok = call(B, holt_group, leave, [Scope, other, SilentPid]),
        ?assertMatch({ok, _, 0}, run(C, publish, Scope, other, hello)),
        holt_ct_program:stop(Silent)
    end).

%% A suspended replica neither sends its node's joins nor applies those of the daemon.
a_join_that_is_on_its_way_counts(Config) ->
    with_program(holt_group, #{}, Config, fun(Scope, [A, B], C, Pid) ->
        {ok, Server} = call(A, gen_server, start, [?MODULE, [], []]),
        [ok = call(Node, sys, suspend, [holt_replica:process_name(Scope)]) || Node <- [A, B]],
        ok = call(A, holt_group, join, [Scope, room, Server]),
        ?assertMatch({ok, _, 0}, run(C, publish, Scope, room, {send, Pid, heard})),
        ?assertEqual({info, heard, none}, next(C)),
        ?OK = run(C, join, Scope, hall, meta),
        ?assertEqual({ok, 0}, call(A, holt_group, publish, [Scope, hall, news])),
        ?assertEqual({info, news, none}, next(C)),
        [ok = call(Node, sys, resume, [holt_replica:process_name(Scope)]) || Node <- [A, B]]
    end).

%% A program's messages arrive in order, so the second one shows that the first was not sent.
follows_the_option_publish(Config) ->
    with_program(holt_group, #{publish => members}, Config, fun(Scope, [A, _], C, Pid) ->
        Replica = holt_replica:process_name(Scope),
        {ok, Server} = call(A, gen_server, start, [?MODULE, [], []]),
        ok = call(A, sys, suspend, [Replica]),
        ok = call(A, holt_group, join, [Scope, room, Server]),
        ?assertMatch({ok, _, 0}, run(C, publish, Scope, room, {send, Pid, early})),
        ok = call(A, sys, resume, [Replica]),
        Publish = fun() -> element(3, run(C, publish, Scope, room, {send, Pid, late})) end,
        holt_ct:await_equal(1, Publish),
        ?assertEqual({info, late, none}, next(C))
    end).

%% Afterwards the connection still has room for a send.
a_frozen_node_without_a_member_refuses_no_publish(Config) ->
    with_program(holt_group, #{}, Config, fun(Scope, [_, B], C, _) ->
        Large = binary:copy(<<0>>, 500000),
        ok = holt_test:freeze(B),
        try
            [?OK = run(C, publish, Scope, room, Large) || _ <- lists:seq(1, 60)],
            ?OK = run(C, send, null, {nobody, B}, hello)
        after
            ok = holt_test:thaw(B)
        end
    end).

others_change_its_names(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, [A, B], C, Pid) ->
        Options = #{pid => Pid, sync => all},
        ?assertMatch({ok, _}, call(A, holt_registry, register, [Reg, key, 1, Options])),
        ?assertEqual([{Pid, 1}], call(B, holt_registry, lookup, [Reg, key])),
        ?assertEqual(
            {error, {already_registered, Pid}},
            call(B, holt_registry, register, [Reg, key, 2, Options])
        ),
        Server = server(A, Reg, server, C),
        expect(taken, atom_to_list(A), run(C, register, Reg, server)),
        expect(not_found, "does not hold", run(C, unregister, Reg, server)),
        ok = call(A, holt_registry, give_away, [Reg, server, Pid]),
        ?assertMatch({ok, Pid, _}, run(C, whereis, Reg, server)),
        ok = call(A, holt_registry, give_away, [Reg, key, Server]),
        ?assertEqual({conflict, {atom_to_list(Reg), key}, Server}, next(C)),
        Update = [Reg, server, Pid, fun(_) -> 2 end],
        ?assertEqual({error, unsupported}, call(A, holt_registry, update_value, Update)),
        ok = call(B, holt_registry, unregister_key, [Reg, server]),
        expect(not_found, "no process", run(C, whereis, Reg, server))
    end).

%% The daemon starts alone, and learns the rule after the program has registered.
conflicts_follow_the_rule(Config) ->
    [A, _] = holt_ct_cluster:nodes_of(Config),
    [
        begin
            Reg = list_to_atom(lists:concat([conflicts_, Label, ProgramFirst])),
            _ = holt_ct:start_registry(A, #{name => Reg, conflict => Rule}),
            Own = [{registry, Reg} | Config],
            Daemon = holt_ct_program:start_daemon(Own, path(Config), [], ["--option=keys=unique"]),
            {C, Pid} = attach(path(Config)),
            %% Two registrations in one millisecond would be a tie.
            ProgramFirst andalso run(C, register, Reg, key),
            timer:sleep(5),
            Rival = call(A, holt_ct, register, [Reg, key, undefined, []]),
            timer:sleep(5),
            ProgramFirst orelse run(C, register, Reg, key),
            ?OK = run(C, register, Reg, uncontested),
            true = call(A, net_kernel, connect_node, [holt_test_daemon:node_of(Daemon)]),
            await_lookup(A, Reg, uncontested, [{Pid, undefined}]),
            case Winner of
                rival -> ?assertEqual({conflict, {atom_to_list(Reg), key}, Rival}, next(C));
                program -> holt_ct:await(A, fun() -> not is_process_alive(Rival) end)
            end,
            Holder = maps:get(Winner, #{rival => Rival, program => Pid}),
            await_lookup(A, Reg, key, [{Holder, undefined}]),
            ?assertMatch({ok, Holder, _}, run(C, whereis, Reg, key)),
            holt_ct_program:stop(C),
            holt_daemon:stop(Daemon)
        end
     || {Label, Rule, ProgramFirst, Winner} <- [
            {newest, keep_newest, true, program},
            {newest, keep_newest, false, rival},
            {oldest, keep_oldest, false, rival},
            {custom, {?MODULE, resolve}, true, rival}
        ]
    ].

resolve(_Registry, _Key, {Pid, _, _}, _) -> Pid.

respects_the_quorum(Config) ->
    with_program(holt_registry, #{quorum => 3}, Config, fun(Reg, [A, B], C, Pid) ->
        ?OK = run(C, register, Reg, key),
        await_lookup(A, Reg, key, [{Pid, undefined}]),
        holt_ct_cluster:stop_registry(B, Reg),
        holt_ct:wait_until(fun() -> element(1, run(C, register, Reg, key)) =:= no_quorum end),
        expect(no_quorum, "has no quorum", run(C, register, Reg, other))
    end).

registers_again_after_a_restart(Config) ->
    Reg = registers_again_after_a_restart,
    [A, _] = holt_ct_cluster:nodes_of(Config),
    C = holt_ct_program:start(path(Config)),
    expect(disconnected, "cannot connect.*--socket", run(C, connect)),
    _ = holt_ct:start_registry(A, #{name => Reg}),
    [
        begin
            Daemon = holt_ct_program:start_daemon(Config, path(Config), [A], []),
            {ok, Pid, _} = run(C, connect),
            ?OK = run(C, register, Reg, key),
            await_lookup(A, Reg, key, [{Pid, undefined}]),
            Caller = async(A, ?MODULE, watch_and_call, [Pid]),
            {call, wait, _} = next(C),
            Stop(Daemon),
            expect(disconnected, Text, run(C, next)),
            expect(disconnected, Text, run(C, register, Reg, key)),
            ?assertMatch([_, Reason, Reason], await(Caller)),
            await_lookup(A, Reg, key, [])
        end
     || {Stop, Text, Reason} <- [
            {fun holt_test_daemon:kill/1, "closed the connection", noconnection},
            {fun holt_daemon:stop/1, "the daemon is stopping", shutdown}
        ]
    ],
    ?assertEqual({error, enoent}, file:read_link_info(path(Config))),
    holt_ct_program:stop(C).

loses_its_peer(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, [A, _], C, Pid) ->
        Server = server(A, Reg, server, C),
        ?OK = run(C, monitor, null, Server),
        ?assertMatch({exited, _, noconnection}, run(C, call, null, Server, {disconnect, Pid})),
        ?assertEqual({down, noconnection, Server}, next(C))
    end).

mistakes_have_a_text(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, [A, _], C, Pid) ->
        Twice = {raw, <<116, 2:32, 97, 1, 106, 98, 1:32, 106>>},
        ?OK = run(C, register, Reg, {raw, <<97, 1>>}),
        ?assertMatch({ok, Pid, _}, run(C, whereis, Reg, 1)),
        [
            expect(Code, Text, run(C, Function, Instance, X, Y))
         || {Code, Text, Function, Instance, X, Y} <- [
                {badarg, "registry is", register, null, key, null},
                {badarg, "key is NULL", register, Reg, null, null},
                {badarg, "value .4 bytes. is not", register, Reg, key, {raw, <<104, 2, 97, 1>>}},
                {badarg, "key_bytes_max is 8192", register, Reg, <<0:80000>>, null},
                {badarg, "value_bytes_max is 1048576", register, Reg, key, <<0:9000000>>},
                {badarg, "contain a fun", register, Reg, fun lists:sum/1, null},
                {badarg, "limit is 16 MiB", send, null, {init, A}, <<0:140000000>>},
                {badarg, "same key twice", send, null, {init, A}, Twice},
                {badarg, "pid or .Name, Node", send, null, name, hello},
                {badarg, "cannot call itself", call, Reg, 1, hello},
                {badarg, "not a message of type HOLT_CALL", reply, null, null, hello},
                {no_instance, "--instance other", register, other, key, null},
                {no_instance, "write Elixir.Names", register, 'Names', key, null}
            ]
        ],
        expect(badarg, "without groups", run(C, join, Reg, room)),
        expect(badarg, "without groups", run(C, publish, Reg, room, hello))
    end).

a_thousand_clients(Config) ->
    with_program(holt_names, #{}, Config, fun(Names, [A, _], C, _) ->
        post(C, crowd, Names, crowd, null, 1000),
        call(A, fun() ->
            Scope = holt_parts:name(Names, groups),
            holt_ct:wait_until(fun() -> holt_group:count(Scope, crowd) =:= 1000 end, 60000),
            holt_ct:await_equal(1000, fun() -> holt_registry:count(Names) end),
            [N = holt_names:call(Names, N, N) || N <- lists:seq(1, 1000)],
            {Replies, []} = holt_group:multi_call(Scope, crowd, hi, 20000),
            1000 = length(lists:usort([Pid || {Pid, hi} <- Replies]))
        end),
        post(C, set_timeout, null, null, null, 20000),
        [?OK, ?OK] = [result(C), result(C)],
        holt_ct:await(A, fun() -> holt_registry:count(Names) =:= 0 end)
    end).

requests_survive_moves(Config) ->
    with_counter(Config, fun(Names, Nodes, C, _) ->
        Move = fun(_, Count) ->
            {ok, {Pid, Count}, _} = run(C, call, Names, counter, count),
            [To] = Nodes -- [node(Pid)],
            Mover = async(To, holt_names, move, [Names, counter, To]),
            Last = count_until_moved(C, Names, Count, To),
            ?assertMatch({ok, _}, await(Mover)),
            Last
        end,
        ?assert(lists:foldl(Move, 0, [1, 2, 3]) > 0)
    end).

%% Each request checks that all earlier ones have arrived once, and in order.
count_until_moved(C, Names, Count, To) ->
    [?OK = run(C, cast, Names, counter, {next, Count + N}) || N <- lists:seq(1, 20)],
    {ok, {Pid, Seen}, _} = run(C, call, Names, counter, count),
    ?assertEqual(Count + 20, Seen),
    case node(Pid) of
        To -> Seen;
        _ -> count_until_moved(C, Names, Seen, To)
    end.

calls_through_the_relay(Config) ->
    with_counter(Config, fun(Names, Nodes, C, Pid) ->
        ?assertMatch({ok, {Pid, 1}, _}, run(C, call, Names, counter, {echo, 1})),
        [?assertMatch({not_found, _, _}, run(C, F, Names, nobody, 1)) || F <- [call, cast, send]],
        [
            begin
                ?assertMatch({exited, _, Reason}, run(C, call, Names, counter, {stop, Reason})),
                ?assertMatch({ok, {_, 0}, _}, run(C, call, Names, counter, count))
            end
         || Reason <- [{shutdown, 7}, noproc]
        ],
        ?assertMatch({timeout, _, _}, run(C, call, Names, counter, hold, 200)),
        ?assertMatch({ok, released, _}, run(C, call, Names, counter, release)),
        {Other, _} = attach(path(Config)),
        ?OK = run(Other, register, Names, program),
        ?OK = run(C, cast, Names, program, direct),
        ?assertEqual({cast, direct, none}, next(Other)),
        ?OK = run(Other, send, Names, counter, {send, Pid, last}),
        holt_ct_program:stop(Other),
        ?assertEqual({info, last, none}, next(C)),
        %% The other cases of the group have trips too, but none for ever.
        Trips = lists:append([call(Node, holt_ct_program, trips, []) || Node <- Nodes]),
        [holt_ct:await(node(Trip), fun() -> not is_process_alive(Trip) end) || Trip <- Trips]
    end).

nodes_without_a_relay(Config) ->
    with_counter(Config, fun(Names, Nodes, C, Pid) ->
        [ok = call(Node, supervisor, terminate_child, [holt_sup, holt_relay]) || Node <- Nodes],
        ?assertMatch({ok, {Pid, 1}, _}, run(C, call, Names, counter, {echo, 1})),
        ?OK = run(C, cast, Names, counter, {send, Pid, 2}),
        ?assertEqual({info, 2, none}, next(C)),
        [{ok, _} = call(Node, supervisor, restart_child, [holt_sup, holt_relay]) || Node <- Nodes],
        holt_ct:wait_until(fun() ->
            ?OK = run(C, call, Names, counter, {echo, 3}),
            lists:any(fun(N) -> call(N, holt_ct_program, trips, []) =/= [] end, Nodes)
        end)
    end).

%% A copy for each member would take 600 MiB.
a_group_shares_a_large_message(Config) ->
    with_program(holt_names, #{}, Config, fun(Names, [A, _], C, Self) ->
        Members = [attach(path(Config)) || _ <- lists:seq(1, 40)],
        [?OK = run(P, join, Names, room) || {P, _} <- Members],
        holt_ct:await(A, fun() -> length(holt_names:members(Names, room)) =:= 40 end),
        Holtd = {holtd, node(Self)},
        ?assertEqual(40, call(A, gen_server, call, [Holtd, {group_count, Names, room}, 20000])),
        Large = binary:copy(rand:bytes(1024), 15 * 1024),
        Small = rand:bytes(2000),
        [?assertMatch({ok, _, 40}, run(C, publish, Names, room, M)) || M <- [Small, a, Large, b]],
        Caller = async(A, holt_names, multi_call, [Names, room, Small, 100]),
        [] = await(Caller),
        ?assertMatch({ok, _, 40}, run(C, publish, Names, room, last)),
        [{First, _} | _] = Members,
        ?assert([{info, M, none} || M <- [Small, a, Large, b]] =:= [next(First) || _ <- "1234"]),
        ?assertMatch([{call, Small, _}, {info, _, _}], lists:sort([next(First), next(First)])),
        [holt_ct_program:kill(P) || {P, _} <- Members]
    end).

an_oversized_message_is_logged(Config) ->
    [A, _] = holt_ct_cluster:nodes_of(Config),
    _ = holt_ct:start_registry(A, #{name => an_oversized_message_is_logged}),
    Daemon = holt_ct_program:start_daemon(Config, path(Config), [A], []),
    _ = holt_daemon:await_line("is up", Daemon),
    Node = holt_test_daemon:node_of(Daemon),
    call(A, fun() -> {holtd, Node} ! binary:copy(<<0:8192>>, 65 * 1024), ok end),
    _ = holt_daemon:await_line("warning.*too large.*at most 64 MiB", Daemon),
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% A server

init([]) -> {ok, none};
init(counter) -> {ok, 0}.

handle_call(count, _, Count) -> {reply, {self(), Count}, Count};
handle_call({holt, begin_handoff}, _, Count) -> {reply, {resume, slowly(Count)}, Count};
handle_call({echo, Term}, {Caller, _}, State) -> {reply, {Caller, Term}, State};
handle_call(hold, From, _) -> {noreply, From};
handle_call(release, _, Held) -> {reply, released, gen_server:reply(Held, late)};
handle_call({stop, Reason}, _, State) -> {stop, Reason, State};
handle_call({disconnect, Pid}, _, _) -> {noreply, disconnect_node(node(Pid))}.

handle_cast({next, Next}, Count) when Next =:= Count + 1 -> {noreply, Next};
handle_cast({holt, end_handoff, Count}, _) -> {noreply, Count};
handle_cast({send, Pid, Message}, _) -> {noreply, Pid ! Message}.

handle_info({holt, die}, State) -> {stop, shutdown, slowly(State)};
handle_info(Message, State) -> handle_cast(Message, State).

slowly(Term) ->
    timer:sleep(200),
    Term.

%%--------------------------------------------------------------------
%% Helpers

with_program(Module, Options, Config, Fun) ->
    Name = proplists:get_value(registry, Config),
    Nodes = holt_ct_cluster:nodes_of(Config),
    holt_ct_cluster:everywhere(Nodes, fun() ->
        {ok, _} = application:ensure_all_started(holt),
        {ok, Root} = Module:start_link(Options#{name => Name}),
        unlink(Root)
    end),
    Daemon = holt_ct_program:start_daemon(Config, path(Config), Nodes, []),
    _ = holt_ct_daemon:members(Nodes, Name, [Daemon]),
    {Program, Pid} = attach(path(Config)),
    Fun(Name, Nodes, Program, Pid),
    holt_ct_program:stop(Program),
    holt_daemon:stop(Daemon).

with_counter(Config, Fun) ->
    Options = #{handoff => true, handoff_tag => holt, restart => permanent},
    with_program(holt_names, Options, Config, fun(Names, [A, _] = Nodes, C, Pid) ->
        Start = [Names, counter, gen_server, start_link, [?MODULE, counter, []]],
        {ok, _} = call(A, holt_names, register_name, Start),
        holt_ct:wait_until(fun() -> element(1, run(C, whereis, Names, counter)) =:= ok end),
        Fun(Names, Nodes, C, Pid)
    end).

path(Config) -> proplists:get_value(path, Config).

server(Node, Registry, Key, Program) ->
    {ok, Pid} = call(Node, gen_server, start, [via(Registry, Key), ?MODULE, [], []]),
    holt_ct:wait_until(fun() -> element(2, run(Program, whereis, Registry, Key)) =:= Pid end),
    Pid.

async(Node, Module, Function, Arguments) ->
    Self = self(),
    spawn_link(fun() -> Self ! {self(), call(Node, Module, Function, Arguments)} end).

await(Task) ->
    receive
        {Task, Result} -> Result
    after 30000 -> error(no_result)
    end.

await_lookup(Node, Registry, Key, Expected) ->
    call(Node, fun() ->
        holt_ct:await_equal(Expected, fun() -> holt_registry:lookup(Registry, Key) end)
    end).
