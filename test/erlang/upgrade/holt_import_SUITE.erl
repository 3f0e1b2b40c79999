%% SPDX-License-Identifier: Apache-2.0
%% @doc Upgrades real nodes from release 0.1.0, which tools/build-released builds.
-module(holt_import_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct_deploy, [add_node/1, keys/2, call_all/3, await_once/2, settle/2]).
-import(holt_test, [call/2, call/4]).

-define(UNIQUE, #{supervisor => #{ids => unique}}).
-define(QUORUM, #{supervisor => #{distribution => uniform_quorum}}).

all() ->
    [
        rolling_deploy,
        old_nodes_stop_together,
        last_old_node_is_killed,
        new_writes_survive_a_second_import,
        netsplit_heals,
        minority_takes_over_nothing,
        instances_start_late,
        mismatch_is_logged
    ].

suite() ->
    [{timetrap, {minutes, 3}}].

init_per_suite(Config) ->
    case filelib:is_dir(released()) of
        true -> Config;
        false -> {skip, "git lacks release 0.1.0; run git fetch --unshallow"}
    end.

end_per_suite(_Config) ->
    ok.

rolling_deploy(_Config) ->
    #{nodes := [First | _]} = Old = start_old(3, #{}),
    Entries = maps:from_list([{none, undefined} | [{N, {N}} || N <- lists:seq(1, 3000)]]),
    ok = write(First, Entries),
    ok = call(First, holt_registry, put_meta, [shop_names, region, north]),
    Saving = keys([{saving, Kind} || Kind <- holt_ct_deploy:usual_kinds()], 100),
    Others = keys([ignore, temporary, in_init, supervisor, {nested, ignore}], 20),
    Step = fun(Number, {Before, Keys}) ->
        #{nodes := [Oldest | Rest] = All} = add_node(Before),
        ok = await_entries([lists:last(All)], Entries),
        Added = holt_ct_deploy:on_each(All, fun start_ten_and_terminate_five/0),
        _ = call_all(Before, Saving, {set, Number}),
        ok = holt_test:shutdown(Oldest),
        After = Before#{nodes := Rest},
        Running = await_once(After, lists:append([Keys | Added])),
        ?assertEqual(#{Number => length(Saving)}, call_all(After, Saving, get)),
        {After, maps:keys(Running)}
    end,
    Started = maps:keys(await_once(Old, start_children(First, Saving ++ Others))),
    {#{nodes := Nodes} = New, Kept} = lists:foldl(Step, {Old, Started}, [1, 2, 3]),
    Pids = maps:values(settle(New, Kept)),
    ?assertEqual(lists:sort(Nodes), lists:usort([node(Pid) || Pid <- Pids])),
    ok = await_entries(Nodes, Entries),
    [?assertEqual({ok, north}, call(N, holt_registry, meta, [shop_names, region])) || N <- Nodes].

start_ten_and_terminate_five() ->
    Keys = [{shop_names, error, {node(), erlang:unique_integer()}} || _ <- lists:seq(1, 10)],
    {Kept, Ended} = lists:split(5, [{Key, {ok, _} = holt_ct_shop:add(Key)} || Key <- Keys]),
    [ok = holt_supervisor:terminate_child(shop_workers, Pid) || {_, {ok, Pid}} <- Ended],
    [Key || {Key, _} <- Kept].

old_nodes_stop_together(_Config) ->
    Writer = #{id => writer, start => {proc_lib, start_link, [?MODULE, write_at_shutdown, []]}},
    [Map | Others] = holt_ct_shop:tree(#{}),
    #{nodes := Old} = Cluster = start_old(2, #{}, #{children => [Map, Writer | Others]}),
    Keys = start_children(hd(Old), keys([error], 20)),
    #{nodes := [_, _, New]} = add_node(Cluster),
    ok = await_import(New),
    ok = holt_test:shutdown(Old),
    _ = settle(Cluster#{nodes := [New]}, Keys),
    await_entries([New], maps:from_keys([{O, N} || O <- Old, N <- lists:seq(1, 1000)], last)).

write_at_shutdown() ->
    process_flag(trap_exit, true),
    proc_lib:init_ack({ok, self()}),
    receive
        {'EXIT', _, shutdown} -> ok
    end,
    [ok = holt_crdt:put(shop_saved, {node(), N}, last) || N <- lists:seq(1, 1000)],
    exit(shutdown).

last_old_node_is_killed(_Config) ->
    #{nodes := [Old, A, B]} = Cluster = add_node(add_node(start_old(1, ?UNIQUE))),
    [Ended, Deleted | Keys] = start_children(Old, keys(holt_ct_deploy:usual_kinds(), 5)),
    Unnamed = #{id => unnamed, start => {gen_event, start_link, []}},
    {ok, Pid} = supervisor(A, start_child, Unnamed),
    [
        ?assertEqual({error, {already_started, Pid}}, supervisor(Node, start_child, Unnamed))
     || Node <- [Old, A, B]
    ],
    ?assertMatch(#{pid := Pid}, supervisor(B, explain, unnamed)),
    ?assert(lists:keymember(Pid, 2, call(B, holt_supervisor, which_children, [shop_workers]))),
    ok = supervisor(B, terminate_child, unnamed),
    ok = supervisor(A, terminate_child, Ended),
    ok = supervisor(Old, terminate_child, Deleted),
    ok = write(Old, #{last => write}),
    ok = call(Old, holt_registry, put_meta, [shop_names, last, write]),
    ok = await_import(B),
    ?assertEqual({ok, write}, call(B, holt_crdt, get, [shop_saved, last])),
    ?assertEqual({ok, write}, call(B, holt_registry, meta, [shop_names, last])),
    ok = holt_test:kill(Old),
    settle(Cluster#{nodes := [A, B]}, Keys).

new_writes_survive_a_second_import(_Config) ->
    #{nodes := [Old, Other]} = Cluster = start_old(2, #{}),
    ok = write(Old, #{a => 1, b => 1, c => 1, d => 1}),
    #{nodes := [_, _, Leader]} = Three = add_node(Cluster),
    ok = await_import(Leader),
    ok = write(Leader, #{a => new, b => deleted}),
    #{nodes := [_, _, _, Follower]} = add_node(Three),
    ok = await_import(Follower),
    ok = holt_test:kill(Leader),
    ok = write(Old, #{c => 2, d => deleted}),
    ok = await_entries([Follower], #{a => new, c => 2}),
    ok = holt_test:shutdown(Old),
    ok = await_import(Follower),
    ok = await_entries([Follower], #{a => new, c => 2}),
    ok = write(Other, #{a => later}),
    ok = await_entries([Follower], #{a => later, c => 2}),
    %% The last old node comes back empty.
    ok = holt_test:restart(Other),
    ok = write(Other, #{e => 1}),
    await_entries([Follower], #{a => later, c => 2, e => 1}).

netsplit_heals(_Config) ->
    #{nodes := [Old, New]} = Cluster = add_node(start_old(1, ?UNIQUE)),
    [Ended | Keys] = start_children(Old, keys(holt_ct_deploy:usual_kinds(), 5)),
    ok = write(Old, #{a => 1, b => 1, c => 1}),
    ok = await_import(New),
    ok = holt_test:partition([Old], [New]),
    _ = holt_ct_deploy:await_running([New], [Ended | Keys]),
    ok = supervisor(New, terminate_child, Ended),
    ok = write(Old, #{a => old, c => deleted, d => old}),
    ok = write(New, #{a => new, b => deleted}),
    ok = holt_test:heal(Cluster),
    ok = await_entries([New], #{a => new, d => old}),
    _ = holt_ct_deploy:await_running([Old], []),
    ok = holt_test:shutdown(Old),
    settle(Cluster#{nodes := [New]}, Keys).

minority_takes_over_nothing(_Config) ->
    %% Otherwise OTP may also disconnect the old nodes from each other.
    Stable = #{prevent_overlapping_partitions => false},
    #{nodes := [A, B, New]} = Cluster = add_node(start_old(2, ?QUORUM, Stable)),
    Keys = start_children(A, keys([error], 10)),
    ok = await_import(New),
    Before = await_once(Cluster, Keys),
    ok = holt_test:partition([A, B], [New]),
    ?assertEqual({error, timeout}, call(New, holt_cluster, await_import, [500])),
    ?assertEqual([], holt_ct_deploy:running([New])),
    ?assertEqual(Before, await_once(Cluster, Keys)),
    ok = await_import(New),
    ok = holt_test:shutdown(A),
    ok = holt_test:shutdown(B),
    settle(Cluster#{nodes := [New]}, Keys).

instances_start_late(_Config) ->
    #{nodes := [Old, New]} = add_node(start_old(1, #{})),
    Initial = #{name => sup, children => [#{id => one, start => {gen_event, start_link, []}}]},
    true = launch(Old, holt_supervisor, Initial),
    true = launch(Old, holt_registry, #{name => names, meta => [{given, old}, {put, old}]}),
    ok = call(Old, holt_registry, put_meta, [names, put, changed]),
    true = launch(Old, holt_crdt, #{name => private, members => [Old]}),
    ok = call(Old, holt_crdt, put, [private, key, value]),
    true = launch(New, holt_supervisor, Initial),
    true = launch(New, holt_registry, #{name => names, meta => [{given, new}, {put, new}]}),
    true = launch(New, holt_crdt, #{name => private}),
    ok = await_import(New),
    Children = fun() -> call(New, holt_supervisor, which_children, [sup]) end,
    holt_ct:wait_until(fun() -> length(Children()) =:= 1 end),
    ?assertEqual({ok, new}, call(New, holt_registry, meta, [names, given])),
    ?assertEqual({ok, changed}, call(New, holt_registry, meta, [names, put])),
    ?assertEqual([], call(New, holt_crdt, to_list, [private])),
    true = launch(Old, holt_crdt, #{name => small}),
    true = launch(New, holt_crdt, #{name => small, value_bytes_max => 1024}),
    ok = call(Old, holt_crdt, put, [small, large, <<0:2000/unit:8>>]),
    ?assertEqual({error, {refused, small, [large]}}, await_import(New)),
    ?assertError(badarg, holt_cluster:await_import(soon)).

mismatch_is_logged(Config) ->
    #{nodes := [Old]} = Cluster = start_old(1, #{}),
    [Log, Cookie] = [filename:join(proplists:get_value(priv_dir, Config), F) || F <- [log, cookie]],
    New = holt_test:add_node(Cluster, #{args => [], connect => false}),
    ok = call(New, logger, add_handler, [file, logger_std_h, #{config => #{file => Log}}]),
    ok = call(New, logger, set_primary_config, [level, notice]),
    ok = holt_test:heal(Cluster),
    Read = fun() ->
        _ = call(New, logger_std_h, filesync, [file]),
        element(2, file:read_file(Log))
    end,
    await_text(Read, "version; upgrade the older side"),
    await_text(Read, "runs holt 0.1.0; upgrade that node"),
    ok = file:write_file(Cookie, atom_to_list(call(Old, erlang, get_cookie, []))),
    ok = file:change_mode(Cookie, 8#600),
    Arguments =
        ["--name", "d_" ++ atom_to_list(Old), "--sname", "--cookie-file", Cookie] ++
            ["--listen", "127.0.0.1", "--peer", atom_to_list(Old)] ++
            ["--instance", "shop_saved", "--option", "keys=map"],
    Daemon = holt_test_daemon:start(Arguments, #{}),
    await_text(fun() -> holt_test_daemon:lines(Daemon) end, "; upgrade the older side"),
    holt_test_daemon:close(Daemon).

await_text(Read, Text) ->
    holt_ct:wait_until(fun() -> string:find(Read(), Text) =/= nomatch orelse Read() end).

%%--------------------------------------------------------------------
%% Helpers

released() ->
    filename:join([os:getenv("HOLT_RELEASED"), "holt", "ebin"]).

start_old(Count, ShopOptions) ->
    start_old(Count, ShopOptions, #{}).

%% Nodes that are added later run the current build.
start_old(Count, ShopOptions, Options) ->
    All = Options#{args => ["-pa", released()]},
    #{nodes := Nodes} = Cluster = holt_ct_deploy:start(Count, ShopOptions, All),
    [?assertEqual(released(), filename:dirname(call(N, code, which, [holt_nif]))) || N <- Nodes],
    Cluster#{added => #{args => []}}.

launch(Node, Module, Options) ->
    call(Node, fun() -> unlink(element(2, {ok, _} = Module:start_link(Options))) end).

supervisor(Node, Function, Argument) ->
    call(Node, holt_supervisor, Function, [shop_workers, Argument]).

start_children(Node, Keys) ->
    _ = call(Node, fun() -> [{ok, _} = holt_ct_shop:add(Key) || Key <- Keys] end),
    Keys.

write(Node, Entries) ->
    Write = fun
        (Key, deleted) -> ok = holt_crdt:delete(shop_saved, Key);
        (Key, Value) -> ok = holt_crdt:put(shop_saved, Key, Value)
    end,
    call(Node, maps, foreach, [Write, Entries]).

await_import(Node) ->
    call(Node, holt_cluster, await_import, [30000]).

await_entries(Nodes, Entries) ->
    holt_ct_deploy:poll(fun() ->
        Maps = [maps:from_list(call(Node, holt_crdt, to_list, [shop_saved])) || Node <- Nodes],
        case lists:usort(Maps) of
            [Entries] -> {ok, ok};
            Found -> [{map_size(Map), maps:to_list(Map) -- maps:to_list(Entries)} || Map <- Found]
        end
    end).
