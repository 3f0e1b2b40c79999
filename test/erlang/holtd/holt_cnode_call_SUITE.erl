%% SPDX-License-Identifier: Apache-2.0
%% @doc `holt call' and `holt cast'.
-module(holt_cnode_call_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4]).
-import(holt_ct_declared, [holt/2, await/3, expect/4]).

-define(TYPE, holt_ct_entity).
-define(BILLING, 'Elixir.Shop.Billing').

suite() -> [{timetrap, {minutes, 3}}].

all() -> [{group, shared}] ++ holt_ct:extended([without_the_default_instance, lost_nodes]).

groups() ->
    Extended = holt_ct:extended([mistakes, a_large_reply, calls_are_bounded, c_programs]),
    Cases = [
        entities, overload, singletons, a_finished_singleton, names_and_children, abandoned_calls,
        bare_words_in_ids, ids_are_no_names, an_early_holder_of_an_id_is_dropped
    ],
    [{shared, [], Cases ++ Extended}].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(none, Config)).
end_per_suite(_Config) -> ok.

init_per_group(shared, Config) ->
    Shared = holt_ct_daemon:init_group(shared, Config),
    holt_ct_declared:start(holt_ct_cluster:nodes_of(Shared), [
        {holt_entity, [?TYPE, #{}]},
        {holt_singleton, [holt_ct_declared:singleton(?BILLING)]},
        {holt_singleton, [(holt_ct_declared:singleton(import))#{restart => transient}]},
        {holt_registry, [#{name => reg}]},
        {holt_supervisor, [#{name => sup}]},
        {holt_group, [#{name => scope}]},
        {holt_crdt, [#{name => map}]}
    ]),
    Shared.

end_per_group(Group, Config) -> holt_ct_daemon:end_group(Group, Config).

entities(Config) ->
    with_daemon(Config, [?TYPE], fun([A, _], Site) ->
        ?assertEqual({0, "1\n"}, holt(Site, [call, ?TYPE, 7, "{add, c}"])),
        ?assertEqual({0, ""}, holt(Site, [cast, ?TYPE, 7, "{:add, :c}"])),
        await(Site, ["--elixir", call, ?TYPE, 7, ":get"], "^%{c: 2}\n"),
        Json = holt(Site, [call, ?TYPE, 7, get, "--json"]),
        ?assertEqual({0, "{\"reply\":\"#{c => 2}\"}\n"}, Json),
        ?assertEqual(#{c => 2}, call(A, holt_entity, call, [?TYPE, 7, get])),
        Cast = [cast, ?TYPE, "<<\"new\">>", "{add, c}", "--json"],
        ?assertEqual({0, "{\"accepted\":true}\n"}, holt(Site, Cast)),
        holt_ct:await(A, fun() -> holt_entity:call(?TYPE, <<"new">>, get) =:= #{c => 1} end),
        ok = call(A, holt_entity, call, [?TYPE, closure, {set, f, fun() -> A end}]),
        expect(Site, [call, ?TYPE, closure, get], 0, "^#{f => #Fun"),
        Refused = "failed with {init_stopped,no_such_account}; nothing was stored \\(failed\\)",
        expect(Site, [call, ?TYPE, refused, get], 4, Refused),
        expect(Site, [call, ?TYPE, refused, get, "--json"], 4, "^{\"error\":\"failed\",\"detail\""),
        expect(Site, [call, ?TYPE, 7, unknown], 4, "failed with {crashed,.*nothing was stored")
    end).

bare_words_in_ids(Config) ->
    with_daemon(Config, [?TYPE, reg], fun([A, _], Site) ->
        [
            expect(Site, ["--elixir", Command, ?TYPE, Id, "{:add, :c}"], 2, Spellings)
         || Command <- [call, cast],
            {Id, Spellings} <- [
                {anna, "'\"anna\"' for a string or ':anna' for an atom"},
                {"{:user, anna}", "'{:user, \"anna\"}' .* '{:user, :anna}'"}
            ]
        ],
        [expect(Site, [call, ?TYPE, Id, get], 0, "^#{}") || Id <- [anna, "{:user, anna}"]],
        [expect(Site, ["--elixir", call, ?TYPE, Id, get], 0, "^%{}") || Id <- [":anna", nil]],
        await(Site, ["--elixir", whereis, ?TYPE, anna], "^<"),
        {ok, _} = call(A, holt_ct_declared, counter, [{via, holt_registry, {reg, anna}}]),
        await(Site, ["--elixir", call, reg, anna, get], "^0\n")
    end).

ids_are_no_names(Config) ->
    Path = holt_ct_program:socket_path(),
    [A, _] = Nodes = holt_ct_cluster:nodes_of(Config),
    1 = call(A, holt_entity, call, [?TYPE, active, {add, c}]),
    Daemon = holt_ct_program:start_daemon([{registry, ?TYPE} | Config], Path, Nodes, []),
    {C, Pid} = holt_ct_program:attach(Path),
    [
        holt_ct_program:expect(badarg, "is an entity type", holt_ct_program:run(C, F, ?TYPE, Id))
     || F <- [register, standby], Id <- [passive, active]
    ],
    _ = holt_ct_daemon:members(Nodes, ?TYPE, [Daemon]),
    ?assertEqual(no, call(A, holt_registry, register_name, [{?TYPE, passive}, Pid])),
    ?assertMatch({ok, _, _}, holt_ct_program:run(C, join, ?TYPE, group)),
    ok = call(A, holt_entity, stop, [?TYPE, active]),
    Add = fun(Id) -> call(A, holt_entity, call, [?TYPE, Id, {add, c}]) end,
    ?assertEqual([1, 2], lists:map(Add, [passive, active])),
    holt_ct_program:stop(C),
    holt_daemon:stop(Daemon).

%% A daemon that has met no node takes the instance for a registry.
an_early_holder_of_an_id_is_dropped(Config) ->
    Path = holt_ct_program:socket_path(),
    [A, _] = Nodes = holt_ct_cluster:nodes_of(Config),
    Flags = ["--option=keys=unique"],
    Daemon = holt_ct_program:start_daemon([{registry, ?TYPE} | Config], Path, [], Flags),
    [Holder, Standby, Other] = Programs = [element(1, holt_ct_program:attach(Path)) || _ <- "123"],
    {ok, _, _} = holt_ct_program:run(Holder, register, ?TYPE, early),
    {ok, _, _} = holt_ct_program:run(Standby, standby, ?TYPE, early),
    true = call(A, net_kernel, connect_node, [holt_test_daemon:node_of(Daemon)]),
    _ = holt_ct_daemon:members(Nodes, ?TYPE, [Daemon]),
    [
        holt_ct_program:expect(disconnected, "an entity type", holt_ct_program:run(C, next))
     || C <- [Holder, Standby]
    ],
    ?assertMatch({ok, 1, _}, holt_ct_program:run(Other, call_entity, ?TYPE, early, {add, c})),
    lists:foreach(fun holt_ct_program:stop/1, Programs),
    holt_daemon:stop(Daemon).

%% The calls would take 3 s, so the entity refuses some of them.
overload(Config) ->
    Path = holt_ct_program:socket_path(),
    [A, _] = Nodes = holt_ct_cluster:nodes_of(Config),
    {_, Daemon} = holt_ct_declared:start_daemon(Config, Nodes, [?TYPE], ["--socket", Path]),
    Programs = [element(1, holt_ct_program:attach(Path)) || _ <- lists:seq(1, 30)],
    {ok, _, _} = holt_ct_program:run(hd(Programs), call, ?TYPE, busy, get),
    [holt_ct_program:post(C, call, ?TYPE, busy, {sleep, 100}, 2000) || C <- Programs],
    Results = lists:map(fun holt_ct_program:result/1, Programs),
    ?assertMatch([_ | _], [R || {exited, _, {shutdown, overloaded}} = R <- Results], Results),

    %% These are the requests of 30 `holt call' commands that start at the same time.
    Holtd = {holtd, holt_test_daemon:node_of(Daemon)},
    Answers = call(A, fun() ->
        Request = {call, ?TYPE, busy, {sleep, 100}, 2000},
        Ids = [gen_server:send_request(Holtd, Request) || _ <- lists:seq(1, 30)],
        [gen_server:receive_response(Id, 30000) || Id <- Ids]
    end),
    ?assert(lists:member({reply, {failed, overloaded}}, Answers), Answers),
    lists:foreach(fun holt_ct_program:stop/1, Programs),
    holt_daemon:stop(Daemon).

%% As on a BEAM node, a call waits for a restart and a cast is accepted.
a_finished_singleton(Config) ->
    with_daemon(Config, [import], fun([A, _] = Nodes, Site) ->
        await(Site, [call, import, get], "^0\n"),
        expect(Site, [call, import, quit], 5, "exited with {shutdown,asked}"),
        HasFinished = fun() -> is_map_key(finished, holt_singleton:explain(import)) end,
        [holt_ct:await(Node, HasFinished) || Node <- Nodes],
        await(Site, [status], "not running; may have finished"),
        expect(Site, [explain, import], 0, "may have finished; Holt.Singleton.explain/1"),
        Call = [call, import, get, "--timeout-ms=200"],
        expect(Site, Call, 1, "no process runs, because the singleton has finished; [^;]*$"),
        expect(Site, [cast, import, add], 0, "no process of import runs; the cast is dropped if"),
        ok = call(A, holt_singleton, restart, [import]),
        expect(Site, [call, import, get], 0, "^[01]\n")
    end).

a_large_reply(Config) ->
    with_daemon(Config, [?BILLING], fun(_Nodes, Site) ->
        Call = [call, ?BILLING, "{zeros, 40000000}", "--timeout-ms=30000"],
        expect(Site, Call, 5, "the reply exceeds the 32 MiB that holtd passes on; the request may")
    end).

singletons(Config) ->
    with_daemon(Config, [?BILLING, 'Holt'], fun(_Nodes, Site) ->
        await(Site, [status], "running on"),
        ?assertEqual({0, ""}, holt(Site, [cast, 'Shop.Billing', add])),
        await(Site, [call, 'Shop.Billing', get], "^1\n"),
        ?assertEqual({0, "1\n"}, holt(Site, [call, 'Holt', 'Shop.Billing', get])),
        expect(Site, [call, 'Shop.Billing', quit], 5, "exited with {shutdown,asked}"),
        %% This call waits for the restart.
        ?assertEqual({0, "0\n"}, holt(Site, [call, 'Shop.Billing', get])),
        expect(Site, [call, 'Shop.Billing', "{echo, \"a\"}"], 2, "add --elixir"),
        Echo = ["--elixir", call, 'Shop.Billing', "{:echo, \"a\"}"],
        ?assertEqual({0, "\"a\"\n"}, holt(Site, Echo))
    end).

names_and_children(Config) ->
    with_daemon(Config, ['Holt', reg, sup], fun([A, B], Site) ->
        Start = [holt_ct_declared, 0, []],
        {ok, _} = call(A, holt, register_name, [counter, gen_server, start_link, Start]),
        {ok, _} = call(B, holt_ct_declared, counter, [{via, holt_registry, {reg, counter}}]),
        {ok, _} = call(A, holt_supervisor, start_child, [sup, holt_ct_declared:singleton(counter)]),
        lists:foreach(
            fun(Instance) ->
                await(Site, [call, Instance, counter, get], "^0\n"),
                ?assertEqual({0, ""}, holt(Site, [cast, Instance, counter, add])),
                await(Site, [call, Instance, counter, get], "^1\n"),
                expect(Site, [call, Instance, counter, quit], 5, "exited with {shutdown,asked}"),
                [expect(Site, [C, Instance, nobody, get], 1, "not_found") || C <- [call, cast]]
            end,
            ['Holt', reg, sup]
        )
    end).

mistakes(Config) ->
    with_daemon(Config, [?TYPE, ?BILLING, scope, map], fun([A, _], {_, Daemon} = Site) ->
        expect(Site, [call, ?TYPE], 2, "an argument is missing"),
        expect(Site, [call, ?TYPE, get], 2, "only a singleton needs no key"),
        expect(Site, [call, ?BILLING, 7, get], 2, "a singleton; leave out the key"),
        expect(Site, [call, ?TYPE, "{1,", get], 2, "invalid key at the end of \"{1,\": "),
        expect(Site, [ring, ?BILLING, "\"anna\""], 0, "warning: \"anna\" was read as in Erlang"),
        expect(Site, [cast, ?TYPE, 7, "{add,"], 2, "invalid request"),
        expect(Site, [call, ?TYPE, 7, "#{a => 1, a => 2}"], 2, "the same key twice"),
        Large = lists:concat(["<<\"", lists:duplicate(70000, $a), "\">>"]),
        expect(Site, [call, ?TYPE, 7, Large], 2, "up to 64 KiB"),
        expect(Site, [call, ?TYPE, 7, get, "--timeout-ms=0"], 2, "needs 1 or more"),
        expect(Site, [call, other, 7, get], 4, "no_instance"),
        expect(Site, [call, scope, 7, get], 4, "not_unique"),
        expect(Site, [call, map, 7, get], 4, "a_map"),
        expect(Site, [call, 'holt_ct_entity.processes', 7, get], 4, "leave out the suffix"),
        Ask = fun(Ms) -> holt_ct_daemon:ask(A, Daemon, {call, ?TYPE, 7, get, Ms}) end,
        [?assertMatch({error, {bad_option, _}}, Ask(Ms)) || Ms <- [infinity, -1, 3600001]]
    end).

%% An entity skips a call whose command has timed out, and other calls do not wait for it.
abandoned_calls(Config) ->
    with_daemon(Config, [?TYPE], fun([A, _], Site) ->
        ?assertEqual({0, "1\n"}, holt(Site, [call, ?TYPE, slow, "{add, c}"])),
        holt_ct:await(A, fun() -> is_pid(holt_entity:whereis(?TYPE, slow)) end),
        Entity = call(A, holt_entity, whereis, [?TYPE, slow]),
        Home = node(Entity),
        ok = call(Home, sys, suspend, [Entity]),
        Late = [call, ?TYPE, slow, "{add, late}", "--timeout-ms=300"],
        expect(Site, Late, 5, ["no answer from ", atom_to_list(Home), ".*may have been handled"]),
        [?assertEqual({0, "#{}\n"}, holt(Site, [call, ?TYPE, N, get])) || N <- lists:seq(20, 29)],
        Mark = {{abandoned, '_'}, '_', '_'},
        holt_ct:await(Home, fun() -> ets:match(holt_marks, Mark) =/= [] end),
        ok = call(Home, sys, resume, [Entity]),
        ?assertEqual({0, "#{c => 1}\n"}, holt(Site, [call, ?TYPE, slow, get]))
    end).

%% Each answer finds its own caller, in any order, and a repeated one finds none.
calls_are_bounded(Config) ->
    with_daemon(Config, [reg], fun([A, _], {_, Daemon} = Site) ->
        {ok, _} = call(A, holt_ct_declared, counter, [{via, holt_registry, {reg, holder}}]),
        await(Site, [call, reg, holder, get], "^0\n"),
        Holtd = {holtd, holt_test_daemon:node_of(Daemon)},
        call(A, fun() ->
            Hold = fun() ->
                Id = gen_server:send_request(Holtd, {call, reg, holder, {hold, self()}, 60000}),
                receive {held, From} -> {Id, From} after 30000 -> error(not_held) end
            end,
            Held = lists:enumerate([Hold() || _ <- lists:seq(1, 64)]),
            {error, {busy, _}} = gen_server:call(Holtd, {call, reg, holder, get, 1000}),
            [gen_server:reply(From, N) || {N, {_, From}} <- lists:reverse(Held)],
            [{reply, {ok, N}} = gen_server:receive_response(Id, 30000) || {N, {Id, _}} <- Held],
            {Last, LastFrom} = Hold(),
            [gen_server:reply(From, stale) || {_, {_, From}} <- Held],
            gen_server:reply(LastFrom, fresh),
            {reply, {ok, fresh}} = gen_server:receive_response(Last, 30000),
            %% The daemon stops with this one under way.
            Hold()
        end)
    end).

c_programs(Config) ->
    Path = holt_ct_program:socket_path(),
    Nodes = holt_ct_cluster:nodes_of(Config),
    Flags = ["--socket", Path],
    {_, Daemon} = Site = holt_ct_declared:start_daemon(Config, Nodes, [reg, 'Holt'], Flags),
    {Program, _} = holt_ct_program:attach(Path),
    Test = self(),
    lists:foreach(
        fun(Instance) ->
            {ok, _, _} = holt_ct_program:run(Program, register, Instance, camera),
            await(Site, [cast, Instance, camera, zoom], "^$"),
            ?assertMatch({cast, zoom, _}, holt_ct_program:next(Program)),
            spawn_link(fun() -> Test ! {done, holt(Site, [call, Instance, camera, ping])} end),
            ?assertMatch({call, ping, _}, holt_ct_program:next(Program)),
            {ok, _, _} = holt_ct_program:run(Program, reply, null, null, pong),
            receive {done, Result} -> ?assertEqual({0, "pong\n"}, Result) end
        end,
        [reg, 'Holt']
    ),
    holt_ct_program:stop(Program),
    holt_daemon:stop(Daemon).

without_the_default_instance(Config) ->
    holt_ct_cluster:with_nodes(1, [], fun([A] = Nodes) ->
        call(A, fun() ->
            _ = application:stop(holt),
            ok = application:set_env(holt, default, false)
        end),
        holt_ct_declared:start(Nodes, [{holt_singleton, [holt_ct_declared:singleton(billing)]}]),
        ?assertNot(call(A, holt_nif, is_open, [holt_default])),
        with_daemon([{nodes, Nodes} | Config], [billing], fun(_, Site) ->
            ?assertMatch({0, _}, holt(Site, [cast, billing, add])),
            ?assertEqual({0, "1\n"}, holt(Site, [call, billing, get]))
        end)
    end).

lost_nodes(Config) ->
    holt_ct_cluster:with_nodes(1, [], fun([A] = Nodes) ->
        holt_ct_declared:start(Nodes, [{holt_entity, [?TYPE, #{}]}]),
        with_daemon([{nodes, Nodes} | Config], [?TYPE], fun(_, Site) ->
            ?assertEqual({0, "#{}\n"}, holt(Site, [call, ?TYPE, 7, get])),
            Entity = call(A, holt_entity, whereis, [?TYPE, 7]),
            ok = call(A, sys, suspend, [Entity]),
            Test = self(),
            Words = [call, ?TYPE, 7, get, "--timeout-ms=60000"],
            spawn_link(fun() -> Test ! {done, holt(Site, Words)} end),
            holt_ct:await(A, fun() -> process_info(Entity, messages) =/= {messages, []} end),
            "" = os:cmd("kill -KILL " ++ call(A, os, getpid, [])),
            receive
                {done, {Status, Output}} ->
                    ?assertMatch({5, [_ | _]}, {Status, string:find(Output, "(noconnection)")})
            end,
            expect(Site, [call, ?TYPE, 7, get, "--timeout-ms=300"], 4, "no BEAM member")
        end)
    end).

with_daemon(Config, Names, Fun) ->
    Nodes = holt_ct_cluster:nodes_of(Config),
    {_, Daemon} = Site = holt_ct_declared:start_daemon(Config, Nodes, Names, []),
    Fun(Nodes, Site),
    holt_daemon:stop(Daemon).
