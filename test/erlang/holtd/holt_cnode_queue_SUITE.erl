%% SPDX-License-Identifier: Apache-2.0
%% @doc C programs with a backlog of messages, a forked child or no connection.
%%
%% A program reads its socket only during a command, so messages queue up between commands.
-module(holt_cnode_queue_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4]).
-import(holt_ct_program, [run/2, run/4, run/5, run/6, next/1, expect/3]).

-define(OK, {ok, _, _}).
-define(MIB, (1 bsl 20)).

all() -> [{group, shared}].

groups() ->
    [
        {shared, [parallel], [
            a_burst_is_delivered, only_stalled_programs_are_dropped, the_largest_is_dropped,
            the_cause_passes_a_full_socket, requests_skip_the_backlog, replies_wait_for_the_caller,
            a_child_abandons_the_client, a_null_client_is_refused
        ]}
    ].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(none, Config)).
end_per_suite(_Config) -> ok.

init_per_group(shared, Config) -> [{nodes, holt_ct:start_nodes(1, [])} | Config].
end_per_group(shared, Config) -> holt_ct_daemon:end_group(shared, Config).

init_per_testcase(Case, Config) ->
    [{registry, Case}, {path, holt_ct_program:socket_path()} | Config].

end_per_testcase(_Case, Config) -> file:delete(path(Config)).

%% The daemon queues 40 MiB. The reply to a call then comes behind 136 MiB.
a_burst_is_delivered(Config) ->
    with_daemon(holt_registry, Config, fun(_, Node) ->
        {C, Pid} = attach(Config),
        send(Node, Pid, 5, 8 * ?MIB),
        Server = call(Node, erlang, spawn, [?MODULE, send_and_reply, [12, 8 * ?MIB]]),
        ?assertMatch({ok, sent, _}, run(C, call, null, Server, send)),
        ?OK = run(C, skip, null, null, null, 16),
        ?assertMatch({info, <<_:(8 * ?MIB)/binary>>, _}, next(C)),
        holt_ct_program:stop(C)
    end).

send_and_reply(Count, Bytes) ->
    receive
        {'$gen_call', {Pid, _} = From, send} ->
            send(node(), Pid, Count, Bytes),
            gen_server:reply(From, sent)
    end.

%% The slow program takes messages that its library has read already, so its socket stays full.
only_stalled_programs_are_dropped(Config) ->
    with_daemon(holt_registry, Config, fun(Reg, Node) ->
        [{Slow, SlowPid}, {Stalled, StalledPid}, {Watcher, _}] = [attach(Config) || _ <- "123"],
        ?OK = run(Watcher, monitor, null, StalledPid),
        send(Node, SlowPid, 600, 0),
        send(Node, SlowPid, 34, ?MIB),
        send(Node, StalledPid, 34, ?MIB),
        holt_ct:wait_until(fun() ->
            {info, <<>>, _} = next(Slow),
            case run(Watcher, next, null, null, null, 100) of
                {ok, Down, _} -> Down =:= {down, dropped, StalledPid};
                {timeout, _, _} -> false
            end
        end),
        ?OK = run(Slow, register, Reg, alive),
        expect(disconnected, "not reading; over 32 MiB", run(Stalled, next)),
        lists:foreach(fun holt_ct_program:stop/1, [Slow, Stalled, Watcher])
    end).

the_largest_is_dropped(Config) ->
    with_daemon(holt_registry, Config, fun(Reg, Node) ->
        [{Large, LargePid}, {Small, SmallPid}] = [attach(Config) || _ <- "12"],
        send(Node, SmallPid, 8, ?MIB),
        send(Node, LargePid, 100, 0),
        lists:foreach(
            fun(_) ->
                {info, <<>>, _} = next(Large),
                send(Node, LargePid, 1, 8 * ?MIB)
            end,
            lists:seq(1, 64)
        ),
        expect(disconnected, "exceed 512 MiB", run(Large, register, Reg, large)),
        ?OK = run(Small, register, Reg, small),
        lists:foreach(fun holt_ct_program:stop/1, [Large, Small])
    end).

%% The socket fills up at a different place of a frame for each size, and no message is damaged.
the_cause_passes_a_full_socket(Config) ->
    with_daemon(holt_group, Config, fun(Scope, Node) ->
        [
            begin
                {C, Pid} = attach(Config),
                ?OK = run(C, join, Scope, Pid),
                holt_ct:await(Node, fun() -> holt_group:count(Scope, Pid) =:= 1 end),
                Count = ?MIB div Bytes,
                case How of
                    send -> send(Node, Pid, Count, Bytes);
                    publish -> publish(Config, Pid, Count, Bytes)
                end,
                call(Node, erlang, exit, [Pid, kill]),
                holt_ct:await(Node, fun() -> holt_group:count(Scope, Pid) =:= 0 end),
                expect(disconnected, "exit.Pid, kill", read_all(C, payload(Bytes))),
                holt_ct_program:stop(C)
            end
         || How <- [send, publish], Bytes <- [3001, 16000, 20000, 70000, ?MIB]
        ]
    end).

publish(Config, Group, Count, Bytes) ->
    {C, _} = attach(Config),
    Scope = proplists:get_value(registry, Config),
    [?OK = run(C, publish, Scope, Group, payload(Bytes)) || _ <- lists:seq(1, Count)],
    holt_ct_program:stop(C).

read_all(C, Payload) ->
    case run(C, next) of
        {ok, {info, Payload, _}, _} -> read_all(C, Payload);
        Other -> Other
    end.

%% A request that went through the backlog again would stop at the scrambled frame.
requests_skip_the_backlog(Config) ->
    with_daemon(holt_registry, Config, fun(Reg, Node) ->
        {C, Pid} = attach(Config),
        Target = call(Node, erlang, spawn, [timer, sleep, [infinity]]),
        {ok, _, Ended} = run(C, monitor, null, Target),
        {ok, _, Kept} = run(C, monitor, null, Target),
        send(Node, Pid, 3, 1),
        call(Node, erlang, exit, [Target, kill]),
        {exited, _, _} = run(C, call, null, Target, wait),
        {info, _, _} = next(C),
        ?OK = run(C, scramble),
        ?OK = run(C, register, Reg, key),
        ?OK = run(C, demonitor, null, null, null, Ended),
        ?OK = run(C, scramble),
        ?assertEqual([{info, payload(1), none} || _ <- "12"], [next(C), next(C)]),
        ?assertMatch({ok, {down, _, Target}, Kept}, run(C, next)),
        ?assertMatch({ok, Pid, _}, run(C, whereis, Reg, key)),
        ?assertMatch({timeout, _, _}, run(C, next, null, null, null, 0)),
        ?OK = run(C, monitor, null, {init, Node}),
        holt_ct_program:stop(C)
    end).

%% Short replies do not wait for a result, yet many of them must not count as a flood.
replies_wait_for_the_caller(Config) ->
    with_daemon(holt_registry, Config, fun(_, Node) ->
        [{C, _}, {Caller, CallerPid}] = [attach(Config) || _ <- "12"],
        send(Node, CallerPid, 5, ?MIB),
        Reply = fun() -> run(C, reply, null, {CallerPid, tag}, payload(3000)) end,
        ?OK = run(C, set_timeout, null, null, null, 500),
        ?assertMatch({Code, _, _} when Code =:= busy; Code =:= timeout, until_error(Reply)),
        ?OK = run(C, set_timeout, null, null, null, 20000),
        ?OK = run(Caller, skip, null, null, null, 5),
        ?OK = Reply(),
        lists:foreach(fun holt_ct_program:stop/1, [C, Caller])
    end).

until_error(Fun) ->
    case Fun() of
        ?OK -> until_error(Fun);
        Error -> Error
    end.

a_child_abandons_the_client(Config) ->
    with_daemon(holt_registry, Config, fun(Reg, Node) ->
        {C, _} = attach(Config),
        {ok, _, Child} = run(C, fork),
        try
            ?OK = run(C, register, Reg, key),
            holt_ct:await(Node, fun() -> holt_registry:count(Reg) =:= 1 end),
            holt_ct_program:kill(C),
            holt_ct:await(Node, fun() -> holt_registry:count(Reg) =:= 0 end)
        after
            ?assertEqual("", os:cmd("kill -KILL " ++ integer_to_list(Child)))
        end
    end).

a_null_client_is_refused(Config) ->
    C = holt_ct_program:start(path(Config)),
    ?OK = run(C, set_timeout),
    [
        expect(badarg, "client is NULL", run(C, Function, names, key, value))
     || Function <- [
            register, unregister, whereis, join, leave, publish, send, cast, call, monitor,
            demonitor, next, reply
        ]
    ],
    expect(badarg, "client is NULL", run(C, reply, null, null, value)),
    holt_ct_program:stop(C).

%%--------------------------------------------------------------------
%% Helpers

with_daemon(Module, Config, Fun) ->
    Name = proplists:get_value(registry, Config),
    [Node] = holt_ct_cluster:nodes_of(Config),
    call(Node, fun() ->
        {ok, _} = application:ensure_all_started(holt),
        {ok, Root} = Module:start_link(#{name => Name}),
        unlink(Root)
    end),
    Daemon = holt_ct_program:start_daemon(Config, path(Config), [Node], []),
    _ = holt_ct_daemon:members([Node], Name, [Daemon]),
    Fun(Name, Node),
    holt_daemon:stop(Daemon).

path(Config) -> proplists:get_value(path, Config).

attach(Config) -> holt_ct_program:attach(path(Config)).

%% Returns once the daemon has the messages.
send(Node, Pid, Count, Bytes) when Node =:= node() ->
    Payload = payload(Bytes),
    lists:foreach(fun(_) -> Pid ! Payload end, lists:seq(1, Count)),
    #{} = gen_server:call({holtd, node(Pid)}, info, 20000),
    ok;
send(Node, Pid, Count, Bytes) ->
    call(Node, ?MODULE, send, [Node, Pid, Count, Bytes]).

payload(Bytes) -> <<-1:Bytes/unit:8>>.
