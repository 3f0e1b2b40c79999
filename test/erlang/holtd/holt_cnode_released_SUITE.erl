%% SPDX-License-Identifier: Apache-2.0
%% @doc The client library, holtd and the relay, each with the other parts of release 0.5.0.
-module(holt_cnode_released_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4]).
-import(holt_ct_program, [attach/1, run/2, run/4, run/5, run/6, post/6, result/1, next/1]).
-import(holt_ct_program, [expect/3]).

-define(E, holt_ct_entity).
-define(RELEASE, "0.5.0").
-define(WAIT_MS, 50000).

suite() -> [{timetrap, {minutes, 15}}].

all() -> [old_programs, an_old_daemon, old_relays].

init_per_suite(Config) ->
    case holt_ct:extended(true, false) andalso build() of
        {ok, Old} -> holt_ct_daemon:init_suite([{old, Old} | holt_ct_daemon:init_case(?E, Config)]);
        _ -> {skip, "it is extended, or git lacks release 0.5.0"}
    end.

end_per_suite(_Config) -> ok.

%% One has the old library linked in.  The other has only been compiled with the old header.
old_programs(Config) ->
    Nodes = start_with_registry(),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon(Config, Path, Nodes, ["--instance", "programs"]),
    Run = fun(Name) ->
        C = holt_ct_program:start(old(Name, Config), Path),
        {ok, _, _} = run(C, connect),
        ?assertMatch({badarg, _, _}, run(C, register, ?E, {program, Name})),
        use_released_functions(C, Name, Nodes)
    end,
    lists:foreach(Run, ["static", "dynamic"]),
    holt_daemon:stop(Daemon),
    holt_test:stop().

an_old_daemon(Config) ->
    Nodes = start_with_registry(),
    Path = holt_ct_program:socket_path(),
    Peers = [lists:concat(["--peer=", Node]) || Node <- Nodes],
    Args = ["--socket", Path, "--instance", "programs" | Peers],
    Wrap = "shift; exec '" ++ old("priv/holtd", Config) ++ "' \"$@\"",
    Name = holt_ct_daemon:daemon_name(),
    Daemon = holt_ct_daemon:start_daemon(Name, Config, Args, #{wrap => Wrap}),
    _ = holt_daemon:await_line("serving C programs", Daemon),
    {C, _} = attach(Path),
    Functions = [
        call_entity, call_retry, cast_confirmed, get, entries, members, watch_name, watch_group,
        unwatch, standby
    ],
    [expect(unsupported, "needs holtd 0.6.0", run(C, F, ?E, 1, 0)) || F <- Functions],
    Later = [call_async, cancel, lookup, set_value],
    [expect(unsupported, "needs holtd 0.10.0", run(C, F, ?E, 1, 0)) || F <- Later],
    ?assertMatch({ok, 1, _}, run(C, call, ?E, still_attached, {add, n})),
    use_released_functions(C, id, Nodes),
    holt_daemon:stop(Daemon),
    holt_test:stop().

%% A node of this release refuses one of 0.5.0, so the nodes are upgraded to 0.6.0.
old_relays(Config) ->
    Ebin = filename:join([os:getenv("HOLT_RELEASES", "none"), "0.6.0", "holt", "ebin"]),
    case filelib:is_dir(Ebin) of
        true -> upgrade_relays(#{args => ["-pa", Ebin]}, Config);
        false -> {skip, "0.6.0 is not built; tools/run-tests builds it if git has it"}
    end.

upgrade_relays(Upgraded, Config) ->
    #{nodes := [Old, Other] = Nodes} = Cluster = start_cluster(["-pa", old("ebin", Config)]),
    ?assertEqual({ok, "0.5.0"}, call(Old, application, get_key, [holt, vsn])),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon(Config, Path, Nodes, ["--no-vote"]),
    [{C, _}, {Caster, _}] = [attach(Path), attach(Path)],
    ?assertMatch({ok, 1, _}, run(C, call, ?E, 1, {add, n})),
    [
        expect(not_ready, "runs holt 0.5.0 or older", run(C, Function, ?E, 1, {add, n}, 1000))
     || Function <- [call_retry, call_confirm, cast_confirmed]
    ],
    {ok, _, _} = run(Caster, cast, ?E, 2, {add, n}),

    %% A waiting call goes through the first new node, to an entity on an old one.
    post(C, call_retry, ?E, 1, {add, n}, ?WAIT_MS),
    New = holt_test:add_node(Cluster, Upgraded),
    ?assertMatch({ok, 2, _}, result(C)),
    {ok, _, _} = run(C, cast_confirmed, ?E, 1, {add, n}),
    ?assertMatch({ok, #{n := 3}, _}, run(C, call_confirm, ?E, 1, get)),
    ?assertNotEqual(New, node(call(Old, holt_entity, whereis, [?E, 1]))),
    expect(not_ready, "earlier casts", run(Caster, call_retry, ?E, 2, {add, n}, 1000)),

    post(C, count_calls, ?E, 3, {add, n}, ?WAIT_MS),
    await_ready([New | Nodes]),
    ok = holt_test:kill(Old),
    ?assertMatch({ok, _, _}, run(element(1, attach(Path)), call_retry, ?E, 3, get)),
    await_ready([New, Other, holt_test:add_node(Cluster, Upgraded)]),
    ok = holt_test:shutdown(Other),
    ?assertMatch({ok, 2, _}, run(Caster, call_retry, ?E, 2, {add, n})),
    post(C, call_retry, ?E, 3, get, ?WAIT_MS),
    {ok, Count, Count} = result(C),
    ?assertMatch({ok, #{n := Count}, _}, result(C)),
    lists:foreach(fun holt_ct_program:stop/1, [C, Caster]),
    holt_daemon:stop(Daemon),
    holt_test:stop().

%%--------------------------------------------------------------------
%% Helpers

use_released_functions(C, Id, [A | _]) ->
    {ok, Pid, _} = run(C, connect),
    {ok, _, _} = run(C, cast, ?E, Id, {add, n}),
    ?assertMatch({ok, 2, _}, run(C, call, ?E, Id, {add, n})),
    {ok, _, _} = run(C, register, programs, Id),
    ?assertMatch({ok, Pid, _}, run(C, whereis, programs, Id)),
    {ok, _, _} = run(C, join, ?E, room),
    ?assertMatch({ok, _, 1}, run(C, publish, ?E, room, hello)),
    ?assertEqual({info, hello, none}, next(C)),
    holt_ct:wait_until(fun() -> element(1, run(C, whereis, ?E, Id)) =:= ok end),
    {ok, _, Monitor} = run(C, monitor, ?E, Id),
    ok = call(A, holt_entity, stop, [?E, Id]),
    ?assertMatch({ok, {down, _, _}, Monitor}, run(C, next)),
    {ok, _, _} = run(C, unregister, programs, Id),
    holt_ct_program:stop(C).

start_with_registry() ->
    #{nodes := Nodes} = start_cluster([]),
    Registry = holt_registry:child_spec(#{name => programs, members => auto}),
    [{ok, _} = call(Node, supervisor, start_child, [holt_test_app, Registry]) || Node <- Nodes],
    Nodes.

start_cluster(Args) ->
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(2, #{
            children => [holt_entity:child_spec(?E, #{settle_ms => 200})],
            env => [{holt, [{default, false}]}],
            args => Args,
            cookie => holt_ct
        }),
    await_ready(Nodes),
    Cluster.

await_ready(Nodes) ->
    Options = #{members => length(Nodes), timeout => ?WAIT_MS},
    [ok = call(Node, holt_entity, await_ready, [?E, Options]) || Node <- Nodes].

old(Name, Config) ->
    filename:join(proplists:get_value(old, Config), Name).

build() ->
    Ebin = filename:dirname(code:which(holt_registry)),
    Root = string:trim(os:cmd(["git -C '", Ebin, "' rev-parse --show-toplevel"])),
    Directory = lists:concat([Root, "/_build/otp-", erlang:system_info(otp_release), "/programs"]),
    Script = filename:join(Root, "test/c/program/build-released"),
    Output = os:cmd(["'", Script, "' ", ?RELEASE, " '", Directory, "' 2>&1; echo $?"]),
    case {lists:last(string:lexemes(Output, "\n")), filelib:is_regular(Script)} of
        {"0", true} -> {ok, Directory ++ "/holt"};
        {"77", true} -> none;
        {_, false} -> none;
        _ -> error({not_built, Output})
    end.
