%% SPDX-License-Identifier: Apache-2.0
%% @doc C programs that read maps, list groups, watch, and stand by for a name.
-module(holt_cnode_reads_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4, wait_until/1]).
-import(holt_ct_program, [attach/1, run/2, run/4, run/5, run/6, next/1, expect/3]).

-define(OK, {ok, _, _}).

all() -> [{group, shared}].

groups() ->
    Cases = [
        reads_a_map, lists_a_group, watches_a_name, watches_a_group, stands_by,
        a_new_daemon_waits_for_every_member, a_slow_watcher_skips_old_holders,
        standbys_keep_the_order_of_their_results
    ],
    Extended = [
        a_slow_watcher_catches_up, listings_and_watches_are_bounded, standbys_need_the_quorum,
        standbys_outlast_a_change_of_the_conflict_rule
    ],
    [{shared, [parallel], Cases ++ holt_ct:extended(Extended)}].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(none, Config)).
end_per_suite(_Config) -> ok.
init_per_group(Group, Config) -> holt_ct_daemon:init_group(Group, Config).
end_per_group(Group, Config) -> holt_ct_daemon:end_group(Group, Config).

init_per_testcase(Case, Config) ->
    [{registry, Case}, {path, holt_ct_program:socket_path()} | Config].

end_per_testcase(_Case, Config) -> file:delete(path(Config)).

reads_a_map(Config) ->
    with_program(holt_crdt, #{}, Config, fun(Map, [A, _], C, Daemon) ->
        ?assertEqual([[]], pages(C, entries, Map, null)),
        expect(not_found, "no such key", run(C, get, Map, 1)),
        Large = [{{large, N}, binary:copy(<<N>>, 60000)} || N <- lists:seq(1, 100)],
        Entries = [{N, #{n => N}} || N <- lists:seq(1, 5000)] ++ [{none, undefined} | Large],
        call(A, fun() -> [ok = holt_crdt:put(Map, Key, Value) || {Key, Value} <- Entries] end),
        holt_ct_daemon:await_count(A, Daemon, Map, length(Entries)),
        ?assertMatch({ok, #{n := 7}, _}, run(C, get, Map, 7)),
        ?assertMatch({ok, undefined, _}, run(C, get, Map, none)),
        Pages = pages(C, entries, Map, null),
        ?assert(lists:sort(Entries) =:= lists:sort(lists:append(Pages))),
        ?assert(lists:max(lists:map(fun length/1, Pages)) < 1100),
        expect(badarg, "cursor is NULL", run(C, entries, Map, null)),
        expect(badarg, "expected a group scope", run(C, members, Map, room, 0)),
        expect(badarg, "expected a registry with unique keys", run(C, watch_name, Map, key))
    end).

lists_a_group(Config) ->
    with_program(holt_names, #{}, Config, fun(Names, [A, B], C, Daemon) ->
        ?assertEqual([[]], pages(C, members, Names, room)),
        Members = join(A, Names, room, 1500, a) ++ join(B, Names, room, 1500, b),
        holt_ct_daemon:await_answer(A, Daemon, {group_count, Names, room}, 3000),
        ?assertEqual(lists:sort(Members), members(C, Names, room)),

        %% Members that leave during a listing hide no others.
        {ok, {First, Cursor}, _} = run(C, members, Names, room, 0),
        ?assertEqual(1000, length(First)),
        {Leaving, Staying} = lists:split(300, Members -- First),
        call(A, fun() -> [exit(Pid, kill) || {Pid, _} <- Leaving ++ First] end),
        holt_ct_daemon:await_answer(A, Daemon, {group_count, Names, room}, 1700),
        Rest = lists:append(pages(C, members, Names, room, Cursor)),
        ?assertEqual(lists:sort(Staying), lists:sort(Rest)),
        expect(not_found, "has been used or has expired", run(C, members, Names, room, Cursor)),
        expect(badarg, "expected a map", run(C, get, Names, key)),
        %% The program exits in the middle of this one.
        ?assertMatch({ok, {_, Next}, _} when Next > 0, run(C, members, Names, room, 0))
    end).

watches_a_name(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, [A, B], C, Daemon) ->
        {ok, _, Watch} = run(C, watch_name, Reg, key),
        ?assertEqual({ok, {holder, undefined, none}, Watch}, run(C, next)),
        First = call(A, holt_ct, register, [Reg, key, 1, []]),
        ?assertEqual({holder, 1, First}, next(C)),

        %% A subscriber on a node shares the daemon's replica with the program.
        call(A, fun() ->
            Holtd = {holtd, holt_test_daemon:node_of(Daemon)},
            {ok, Ref} = gen_server:call(Holtd, {watch, Reg, all}),
            holt_ct:do(First, fun() -> holt_registry:update_value(Reg, key, fun(_) -> 2 end) end),
            receive
                {holt, Ref, _, [#{type := updated}]} -> gen_server:call(Holtd, {unwatch, Ref})
            end
        end),
        ?assertEqual({holder, 2, First}, next(C)),
        _ = call(B, holt_ct, register, [Reg, other, 3, []]),
        true = call(A, erlang, exit, [First, kill]),
        ?assertEqual({holder, undefined, none}, next(C)),

        holt_ct_cluster:await_name([B], Reg, key, undefined),
        Second = call(B, holt_ct, register, [Reg, key, 4, []]),
        ?assertEqual({holder, 4, Second}, next(C)),
        {ok, _, Ended} = run(C, watch_name, Reg, key),
        ?OK = run(C, unwatch, null, null, null, Ended),
        holt_ct_cluster:stop_registry(B, Reg),
        ?assertEqual({ok, {holder, undefined, none}, Watch}, run(C, next)),
        ?OK = run(C, unwatch, null, null, null, Watch),
        ?OK = run(C, register, Reg, key),
        assert_idle(C)
    end).

watches_a_group(Config) ->
    with_program(holt_group, #{}, Config, fun(Scope, [A, B], C, _Daemon) ->
        {ok, _, Watch} = run(C, watch_group, Scope, room),
        ?assertEqual({ok, {resync, room, none}, Watch}, run(C, next)),
        _ = join(A, Scope, other, 1, none),
        [{Pid, 1}] = join(A, Scope, room, 1, 1),
        ?assertEqual({joined, 1, Pid}, next(C)),
        ok = call(A, holt_group, join, [Scope, room, Pid, 2]),
        ?assertEqual({joined, 2, Pid}, next(C)),
        true = call(A, erlang, exit, [Pid, kill]),
        ?assertEqual({left, 2, Pid}, next(C)),

        {Other, Self} = attach(path(Config)),
        ?OK = run(Other, join, Scope, room, program),
        ?assertEqual({joined, program, Self}, next(C)),
        holt_ct_program:kill(Other),
        ?assertEqual({left, program, Self}, next(C)),

        Staying = join(A, Scope, room, 500, a),
        Copy = follow(C, Scope, #{}, Staying ++ join(B, Scope, room, 500, b)),
        ok = call(B, holt_group, stop, [Scope]),
        follow(C, Scope, Copy, Staying)
    end).

%% The daemon has the names of its one peer long before those of the other member.
a_new_daemon_waits_for_every_member(Config) ->
    Reg = holt_ct_cluster:registry(Config),
    [A, B] = Nodes = holt_ct_cluster:nodes_of(Config),
    start_everywhere(holt_registry, #{}, Config),
    _ = call(A, holt_ct, register, [Reg, first, 1, []]),
    Holder = call(B, holt_ct, register, [Reg, leader, 2, []]),
    holt_ct_cluster:await_name(Nodes, Reg, leader, Holder),
    Replica = holt_remote:process_name(Reg),
    ok = call(B, sys, suspend, [Replica]),

    Started = erlang:monotonic_time(millisecond),
    Daemon = holt_ct_program:start_daemon(Config, path(Config), [A], []),
    {C, _} = attach(path(Config)),
    holt_ct_program:post(C, register, Reg, leader, null, 0),
    wait_until(fun() -> is_pid(holt_ct_daemon:ask(A, Daemon, {whereis, Reg, first})) end),
    ok = call(B, sys, resume, [Replica]),
    Result = holt_ct_program:result(C),
    %% A request that was answered only after the daemon's wait proves nothing.
    case Result of
        {taken, _, _} -> ?assert(call(B, erlang, is_process_alive, [Holder]));
        _ -> ?assert(erlang:monotonic_time(millisecond) - Started >= 3000, Result)
    end,
    holt_ct_program:stop(C),
    holt_daemon:stop(Daemon).

stands_by(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, [A, B] = Nodes, First, Daemon) ->
        Name = {atom_to_list(Reg), leader},
        Holder = call(B, holt_ct, register, [Reg, leader, holder, []]),
        wait_until(fun() -> element(2, run(First, whereis, Reg, leader)) =:= Holder end),
        [{Gone, _}, {Second, SecondPid}, {Third, ThirdPid}] = [attach(path(Config)) || _ <- "123"],
        ?OK = run(Gone, standby, Reg, leader),
        ?OK = run(Second, standby, Reg, leader, second),
        expect(taken, "is a standby", run(Second, standby, Reg, leader)),
        holt_ct_cluster:tick(),
        Beam = call(A, fun() ->
            Pid = holt_ct:start(),
            ok = holt_ct:do(Pid, fun() -> holt_registry:standby(Reg, leader, beam) end),
            Pid
        end),
        holt_ct:await(B, fun() -> length(holt_nif:explain(Reg, leader)) =:= 4 end),
        holt_ct_daemon:await_sync(A, Daemon, Reg),
        holt_ct_cluster:tick(),
        ?OK = run(Third, standby, Reg, leader, third),
        ?OK = run(Gone, unregister, Reg, leader),
        expect(not_found, "does not hold", run(Gone, unregister, Reg, leader)),
        lists:foreach(fun assert_idle/1, [Gone, Second, Third]),

        %% The line is Second, Beam and Third.  The holder's name goes with its member.
        holt_ct_cluster:stop_registry(B, Reg),
        ?assertEqual({promoted, Name, SecondPid}, next(Second)),
        holt_ct:await(A, fun() -> holt_registry:lookup(Reg, leader) =:= [{SecondPid, second}] end),
        holt_ct_program:kill(Second),
        holt_ct_cluster:await_name(Nodes -- [B], Reg, leader, Beam),
        assert_idle(Third),
        true = call(A, erlang, exit, [Beam, kill]),
        ?assertEqual({promoted, Name, ThirdPid}, next(Third)),

        %% Other processes can take the name away.
        holt_ct_cluster:await_name([A], Reg, leader, ThirdPid),
        ok = call(A, holt_registry, unregister, [Reg, leader]),
        ?assertEqual({demoted, Name, none}, next(Third)),
        ?OK = run(Third, standby, Reg, leader),
        ?assertEqual({promoted, Name, ThirdPid}, next(Third)),
        holt_ct_cluster:await_name([A], Reg, leader, ThirdPid),
        Heir = call(A, holt_ct, start, []),
        ok = call(A, holt_registry, give_away, [Reg, leader, Heir]),
        Lost = lists:sort([next(Third), next(Third)]),
        ?assertEqual([{conflict, Name, Heir}, {demoted, Name, Heir}], Lost),
        ?OK = run(Third, standby, Reg, leader),
        true = call(A, erlang, exit, [Heir, kill]),
        ?assertEqual({promoted, Name, ThirdPid}, next(Third)),
        ?OK = run(Third, unregister, Reg, leader),
        ?assertEqual({demoted, Name, none}, next(Third)),
        assert_idle(Gone),
        lists:foreach(fun holt_ct_program:stop/1, [Gone, Third])
    end).

%% All these changes would fit into the socket's buffer.
a_slow_watcher_skips_old_holders(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, _Nodes, C, _Daemon) ->
        {Writer, Pid} = attach(path(Config)),
        ?OK = run(C, watch_name, Reg, key),
        [
            begin
                ?OK = run(Writer, register, Reg, key, N),
                ?OK = run(Writer, unregister, Reg, key)
            end
         || N <- lists:seq(1, 50)
        ],
        ?OK = run(Writer, register, Reg, key, last),
        ?assertEqual({holder, undefined, none}, next(C)),
        ?assertEqual({holder, last, Pid}, next(C)),
        assert_idle(C),
        holt_ct_program:stop(Writer)
    end).

%% The programs have attached in the opposite order, and several requests share a millisecond.
standbys_keep_the_order_of_their_results(Config) ->
    with_program(holt_registry, #{}, Config, fun(Reg, _Nodes, _C, _Daemon) ->
        Line = lists:reverse([attach(path(Config)) || _ <- lists:seq(1, 6)]),
        [?OK = run(C, standby, Reg, leader) || {C, _} <- Line],
        lists:foreach(
            fun({C, Pid}) ->
                ?assertMatch({promoted, _, Pid}, next(C)),
                holt_ct_program:stop(C)
            end,
            Line
        )
    end).

%% The changes have 60 MB, for which a program that got them all would be dropped.
a_slow_watcher_catches_up(Config) ->
    with_program(holt_names, #{}, Config, fun(Names, [A, _], C, Daemon) ->
        {Writer, Pid} = attach(path(Config)),
        ?OK = run(C, watch_group, Names, room),
        ?OK = run(C, watch_name, Names, key),
        [
            begin
                ?OK = run(Writer, join, Names, room, <<N:15000/unit:8>>),
                ?OK = run(Writer, register, Names, key, <<N:15000/unit:8>>),
                ?OK = run(Writer, unregister, Names, key)
            end
         || N <- lists:seq(1, 2000)
        ],
        ?OK = run(Writer, join, Names, room, last),
        ?OK = run(Writer, register, Names, key, last),
        Events = take(C, [{holder, last, Pid}, {resync, room, none}, {resync, room, none}]),
        ?assert(erlang:external_size(Events) < 4 bsl 20),
        ?assertEqual([{Pid, last}], members(C, Names, room)),
        ?assertMatch(#{programs := #{dropped := 0}}, holt_ct_daemon:ask(A, Daemon, info)),
        holt_ct_program:stop(Writer)
    end).

listings_and_watches_are_bounded(Config) ->
    with_program(holt_group, #{}, Config, fun(Scope, [A, _], C, Daemon) ->
        _ = join(A, Scope, room, 1001, none),
        holt_ct_daemon:await_answer(A, Daemon, {group_count, Scope, room}, 1001),
        Start = fun(Program) ->
            {ok, {_, Cursor}, _} = run(Program, members, Scope, room, 0),
            Cursor
        end,
        [Oldest, Second | _] = [Start(C) || _ <- lists:seq(1, 9)],
        expect(not_found, "expired", run(C, members, Scope, room, Oldest)),
        ?assertMatch({ok, {[_], 0}, _}, run(C, members, Scope, room, Second)),

        %% The listings that other programs have abandoned make way.
        Idle = Start(C),
        Others = [element(1, attach(path(Config))) || _ <- lists:seq(1, 32)],
        _ = [Start(Other) || Other <- Others, _ <- lists:seq(1, 8)],
        expect(not_found, "expired", run(C, members, Scope, room, Idle)),
        ?assertEqual(1001, length(members(C, Scope, room))),
        lists:foreach(fun holt_ct_program:stop/1, Others),

        Watch = fun(N) -> run(C, watch_group, Scope, <<N:8000/unit:8>>) end,
        [{ok, _, First} | _] = Results = lists:map(Watch, lists:seq(1, 520)),
        expect(no_memory, "exceed 4 MiB", lists:last(Results)),
        ?OK = run(C, unwatch, null, null, null, First),
        ?OK = Watch(0)
    end).

standbys_need_the_quorum(Config) ->
    with_program(holt_registry, #{quorum => 3}, Config, fun(Reg, [_, B], C, _Daemon) ->
        ?OK = run(C, register, Reg, key),
        expect(taken, "already holds", run(C, standby, Reg, key)),
        holt_ct_cluster:stop_registry(B, Reg),
        wait_until(fun() -> element(1, run(C, register, Reg, key)) =:= no_quorum end),
        expect(no_quorum, "has no quorum", run(C, standby, Reg, other)),
        assert_idle(C)
    end).

%% The daemon replaces its replica when its first BEAM member has another rule.  That member's
%% holder outranks both standbys, which stay in line.
standbys_outlast_a_change_of_the_conflict_rule(Config) ->
    [A, _] = holt_ct_cluster:nodes_of(Config),
    Reg = holt_ct_cluster:registry(Config),
    Name = {atom_to_list(Reg), leader},
    _ = holt_ct:start_registry(A, #{name => Reg, conflict => keep_oldest}),
    Daemon = holt_ct_program:start_daemon(Config, path(Config), [], ["--option=keys=unique"]),
    [{First, FirstPid}, {Second, SecondPid}] = [attach(path(Config)) || _ <- "12"],
    [?OK = run(C, standby, Reg, leader) || C <- [First, Second]],
    ?assertEqual({promoted, Name, FirstPid}, next(First)),
    Holder = call(A, holt_ct, register, [Reg, leader, undefined, []]),
    true = call(A, net_kernel, connect_node, [holt_test_daemon:node_of(Daemon)]),
    ?assertEqual({demoted, Name, Holder}, next(First)),
    true = call(A, erlang, exit, [Holder, kill]),
    ?assertEqual({promoted, Name, FirstPid}, next(First)),
    holt_ct_program:stop(First),
    ?assertEqual({promoted, Name, SecondPid}, next(Second)),
    %% The daemon stops with a standby attached.
    holt_daemon:stop(Daemon),
    holt_ct_program:stop(Second).

%%--------------------------------------------------------------------
%% Helpers

start_everywhere(Module, Options, Config) ->
    Name = holt_ct_cluster:registry(Config),
    holt_ct_cluster:everywhere(holt_ct_cluster:nodes_of(Config), fun() ->
        {ok, _} = application:ensure_all_started(holt),
        {ok, Root} = Module:start_link(Options#{name => Name}),
        unlink(Root)
    end).

with_program(Module, Options, Config, Fun) ->
    Name = holt_ct_cluster:registry(Config),
    Nodes = holt_ct_cluster:nodes_of(Config),
    start_everywhere(Module, Options, Config),
    Daemon = holt_ct_program:start_daemon(Config, path(Config), Nodes, []),
    _ = holt_ct_daemon:members(Nodes, Name, [Daemon]),
    {Program, _} = attach(path(Config)),
    Fun(Name, Nodes, Program, Daemon),
    holt_ct_program:stop(Program),
    holt_daemon:stop(Daemon).

path(Config) -> proplists:get_value(path, Config).

%% The request makes sure that the daemon has had its turn.
assert_idle(C) ->
    ?OK = run(C, demonitor, null, null, null, 0),
    ?assertMatch({timeout, _, _}, run(C, next, null, null, null, 0)).

join(Node, Scope, Group, Count, Meta) ->
    call(Node, fun() ->
        Groups = proplists:get_value(groups, holt_parts:all(Scope), Scope),
        Pids = [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, Count)],
        [ok = holt_group:join(Groups, Group, Pid, Meta) || Pid <- Pids],
        [{Pid, Meta} || Pid <- Pids]
    end).

pages(C, Function, Instance, Group) ->
    pages(C, Function, Instance, Group, 0).

pages(C, Function, Instance, Group, Cursor) ->
    case run(C, Function, Instance, Group, Cursor) of
        {ok, {Page, 0}, _} -> [Page];
        {ok, {Page, Next}, _} -> [Page | pages(C, Function, Instance, Group, Next)]
    end.

members(C, Scope, Group) ->
    lists:sort(lists:append(pages(C, members, Scope, Group))).

%% Keeps a copy of the group as holt/client.h describes it, until it has these members.
follow(C, Scope, Copy, Members) ->
    case Copy =:= maps:from_list(Members) orelse next(C) of
        true -> Copy;
        {joined, Meta, Pid} -> follow(C, Scope, Copy#{Pid => Meta}, Members);
        {left, _, Pid} -> follow(C, Scope, maps:remove(Pid, Copy), Members);
        {resync, Group, _} -> follow(C, Scope, maps:from_list(members(C, Scope, Group)), Members)
    end.

%% Returns the messages up to the last of the expected ones.
take(_C, []) ->
    [];
take(C, Expected) ->
    Message = next(C),
    [Message | take(C, Expected -- [Message])].
