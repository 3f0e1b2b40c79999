%% SPDX-License-Identifier: Apache-2.0
%% @doc C programs that call and cast to entities and singletons.
-module(holt_cnode_targets_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/4]).
-import(holt_ct_program, [run/5]).

-define(TYPE, holt_ct_entity).

all() -> [{group, shared}].

groups() -> [{shared, [], [reaches_entities, reaches_a_singleton]}].

init_per_suite(Config) -> holt_ct_daemon:init_suite(holt_ct_daemon:init_case(none, Config)).
end_per_suite(_Config) -> ok.
init_per_group(Group, Config) -> holt_ct_daemon:init_group(Group, Config).
end_per_group(Group, Config) -> holt_ct_daemon:end_group(Group, Config).

reaches_entities(Config) ->
    Start = fun() -> holt_entity:start_link(?TYPE, #{}) end,
    with_program(?TYPE, ?TYPE, Start, Config, fun([A, _], C) ->
        ?assertMatch({ok, 1, _}, run(C, call, ?TYPE, new, {add, c})),
        ok = call(A, holt_entity, stop, [?TYPE, new]),
        ?assertMatch({ok, 2, _}, run(C, call, ?TYPE, new, {add, c})),

        %% The casts start the entity, and the call waits behind them.
        [{ok, _, _} = run(C, cast, ?TYPE, {cart, 7}, {add, c}) || _ <- lists:seq(1, 50)],
        ?assertMatch({ok, #{c := 50}, _}, run(C, call, ?TYPE, {cart, 7}, get)),
        ?assertEqual(#{c => 50}, call(A, holt_entity, call, [?TYPE, {cart, 7}, get])),

        Refused = {shutdown, {init_stopped, no_such_account}},
        ?assertMatch({exited, _, Refused}, run(C, call, ?TYPE, refused, get)),
        Pid = call(A, erlang, self, []),
        [?assertMatch({exited, _, _}, run(C, F, ?TYPE, Pid, get)) || F <- [call, cast]]
    end).

reaches_a_singleton(Config) ->
    Child = #{id => billing, start => {gen_server, start_link, [?MODULE, 0, []]}},
    Start = fun() -> holt_singleton:start_link(Child) end,
    with_program('Holt', holt_default, Start, Config, fun(Nodes, C) ->
        Count = fun(Casts) ->
            [{ok, _, _} = run(C, cast, 'Holt', billing, add) || _ <- lists:seq(1, Casts)],
            {ok, {Pid, Casts}, _} = run(C, call, 'Holt', billing, take),
            node(Pid)
        end,
        Ready = ['billing.singleton', #{members => 2, timeout => 60000}],
        [ok = call(Node, holt_cluster, await_ready, Ready) || Node <- Nodes],
        First = Count(0),
        ok = call(First, gen_server, stop, ['holt.billing.singleton.sup']),
        ?assertEqual(Nodes -- [First], [Count(20)]),
        ?assertMatch({not_found, _, _}, run(C, call, 'Holt', nobody, take))
    end).

%%--------------------------------------------------------------------

with_program(Flag, Instance, Start, Config, Fun) ->
    Nodes = holt_ct_cluster:nodes_of(Config),
    holt_ct_cluster:everywhere(Nodes, fun() ->
        {ok, _} = application:ensure_all_started(holt),
        {ok, Root} = Start(),
        unlink(Root)
    end),
    Path = holt_ct_program:socket_path(),
    Daemon = holt_ct_program:start_daemon([{registry, Flag} | Config], Path, Nodes, []),
    _ = holt_ct_daemon:members(Nodes, Instance, [Daemon]),
    {Program, _Pid} = holt_ct_program:attach(Path),
    Fun(Nodes, Program),
    holt_ct_program:stop(Program),
    holt_daemon:stop(Daemon).

init(Count) -> {ok, Count}.

handle_call(take, _From, Count) -> {reply, {self(), Count}, 0}.

handle_cast(add, Count) -> {noreply, Count + 1}.
