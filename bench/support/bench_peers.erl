%% SPDX-License-Identifier: Apache-2.0
%% @doc On a node: the contenders, and one way to speak to each of them.
%%
%% `holt', `pg' and `global' know processes by name on all nodes, as do `syn', `horde', `swarm',
%% `tracker' (Phoenix.Tracker) and `group' (phoenixframework/group);
%% `gproc' and `elixir' (its Registry) those of this node.  `ets',
%% a table of this node, is the floor under all of them.  Names are the same terms everywhere, and
%% everybody runs with the options that it has by itself.
-module(bench_peers).

%% On the conductor
-export([beside/1, titles/1, version/1, paths/0]).
%% On a node
-export([start/1, started/0, telling/0, add/3, remove/3, find/2, count/1]).
-export([has_lost/3, delete_empty_groups/0]).
%% Of Phoenix.Tracker
-export([init/1, handle_diff/2]).

-export_type([contender/0]).

-type contender() ::
    holt | pg | ets | ets_mixed | global | elixir | syn | gproc | horde | swarm | tracker | group.

-define(REGISTRY, 'Elixir.Registry').
-define(HORDE, 'Elixir.Horde.Registry').
-define(SWARM, 'Elixir.Swarm').
-define(TRACKER, 'Elixir.Phoenix.Tracker').
-define(GROUP, 'Elixir.Group').
-define(TOPIC, <<"bench">>).

%%--------------------------------------------------------------------
%% Who is there

%% @doc Of these contenders those that can be run here, as a row wants them.
-spec beside([contender()]) -> [bench_rows:other()].
beside(Contenders) ->
    [Other || {Contender, _} = Other <- titles(Contenders), version(Contender) =/= none].

%% @doc What they are called in a table.
-spec titles([contender()]) -> [bench_rows:other()].
titles(Contenders) ->
    [{Contender, title(Contender)} || Contender <- Contenders].

%% @doc What its application says that it is.
-spec version(contender()) -> string() | none.
version(Contender) ->
    App = app(Contender),
    Ebins = [filename:join(code:lib_dir(Otp), "ebin") || Otp <- [kernel, stdlib]] ++ paths(),
    case file:path_consult(Ebins, atom_to_list(App) ++ ".app") of
        {ok, [{application, App, Keys}], _} -> proplists:get_value(vsn, Keys);
        {error, _} -> none
    end.

app(Contender) when Contender =:= pg; Contender =:= global -> kernel;
app(Contender) when Contender =:= ets; Contender =:= ets_mixed -> stdlib;
app(tracker) -> phoenix_pubsub;
app(Contender) -> Contender.

%% @doc Folders of compiled code: Elixir's, and those in the folders that ERL_LIBS has named.
-spec paths() -> [file:filename()].
paths() ->
    Elixir = [
        filename:join(Ebin, Path)
     || Ebin <- [os:getenv("ELIXIR_EBIN", "")], Ebin =/= "", Path <- ["", "../../logger/ebin"]
    ],
    Folders = string:lexemes(os:getenv("PEERS", ""), ":"),
    Elixir ++ lists:append([filelib:wildcard(filename:join(Each, "*/ebin")) || Each <- Folders]).

title(ets_mixed) -> "ets, write_concurrency";
title(elixir) -> "Elixir's Registry";
title(horde) -> "Horde";
title(swarm) -> "Swarm";
title(tracker) -> "Phoenix.Tracker";
title(group) -> "Group";
title(postgrex) -> "Postgrex";
title(delta_crdt) -> "DeltaCrdt";
title(Contender) -> atom_to_list(Contender).

%%--------------------------------------------------------------------
%% On a node

%% @doc Start them, owned by this process.
-spec start([contender()]) -> ok.
start(Contenders) ->
    ok = persistent_term:put(?MODULE, Contenders -- [delta_crdt]),
    lists:foreach(fun start_one/1, Contenders).

%% @doc Who has been started on this node, and has names?
-spec started() -> [contender()].
started() ->
    persistent_term:get(?MODULE).

%% @doc Those of them that tell other nodes.
-spec telling() -> [contender()].
telling() ->
    started() -- [ets, ets_mixed, elixir, gproc].

start_one(holt) ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, _} = holt_registry:start_link(#{name => bench});
start_one(pg) ->
    {ok, _} = pg:start_link(bench_pg);
start_one(ets) ->
    bench_ets = ets:new(bench_ets, [named_table, public, {read_concurrency, true}]);
start_one(ets_mixed) ->
    Concurrency = [{read_concurrency, true}, {write_concurrency, true}],
    bench_ets_mixed = ets:new(bench_ets_mixed, [named_table, public | Concurrency]);
start_one(global) ->
    %% A process may have several names, as in all others.
    application:set_env(kernel, global_multi_name_action, allow);
start_one(elixir) ->
    {ok, _} = application:ensure_all_started(elixir),
    {ok, _} = ?REGISTRY:start_link([{name, bench_elixir}, {keys, unique}]);
start_one(syn) ->
    {ok, _} = application:ensure_all_started(syn),
    ok = syn:add_node_to_scopes([bench]);
start_one(gproc) ->
    {ok, _} = application:ensure_all_started(gproc);
start_one(horde) ->
    {ok, _} = application:ensure_all_started(horde),
    {ok, _} = ?HORDE:start_link([{name, bench_horde}, {keys, unique}, {members, auto}]);
start_one(swarm) ->
    %% It answers nobody until it has looked for others for so long.
    ok = application:load(swarm),
    ok = application:set_env(swarm, sync_nodes_timeout, 0),
    {ok, _} = application:ensure_all_started(swarm);
start_one(group) ->
    {ok, _} = application:ensure_all_started(group),
    {ok, _} = ?GROUP:start_link([{name, bench_group}, {log, false}]);
start_one(delta_crdt) ->
    {ok, _} = application:ensure_all_started(delta_crdt);
start_one(tracker) ->
    {ok, _} = application:ensure_all_started(phoenix_pubsub),
    {ok, _} = 'Elixir.Phoenix.PubSub.Supervisor':start_link([{name, bench_pubsub}]),
    Options = [{name, bench_tracker}, {pubsub_server, bench_pubsub}],
    {ok, _} = ?TRACKER:start_link(?MODULE, Options, Options).

%% @private
init(Options) ->
    {ok, Options}.

%% @private
handle_diff(_Diff, State) ->
    {ok, State}.

-spec add(contender(), Key :: term(), pid()) -> ok.
add(holt, Key, Pid) ->
    yes = holt_registry:register_name({bench, Key}, Pid),
    ok;
add(pg, Key, Pid) ->
    pg:join(bench_pg, Key, Pid);
add(ets, Key, Pid) ->
    true = ets:insert(bench_ets, {Key, Pid}),
    ok;
add(ets_mixed, Key, Pid) ->
    true = ets:insert(bench_ets_mixed, {Key, Pid}),
    ok;
add(global, Key, Pid) ->
    yes = global:register_name(Key, Pid),
    ok;
add(elixir, Key, Pid) ->
    %% It lets processes register themselves only.
    {ok, _} = bench_names:as(Pid, fun() -> ?REGISTRY:register(bench_elixir, Key, nil) end),
    ok;
add(syn, Key, Pid) ->
    syn:register(bench, Key, Pid);
add(gproc, Key, Pid) ->
    true = gproc:reg_other({n, l, Key}, Pid),
    ok;
add(horde, Key, Pid) ->
    yes = ?HORDE:register_name({bench_horde, Key}, Pid),
    ok;
add(swarm, Key, Pid) ->
    yes = ?SWARM:register_name(Key, Pid),
    ok;
add(group, Key, Pid) ->
    ok = bench_names:as(Pid, fun() -> ?GROUP:register(bench_group, text(Key), #{}) end);
add(tracker, Key, Pid) ->
    {ok, _} = ?TRACKER:track(bench_tracker, Pid, ?TOPIC, Key, #{}),
    ok.

-spec remove(contender(), Key :: term(), pid()) -> ok.
remove(holt, Key, _Pid) ->
    holt_registry:unregister(bench, Key);
remove(pg, Key, Pid) ->
    pg:leave(bench_pg, Key, Pid);
remove(ets, Key, _Pid) ->
    true = ets:delete(bench_ets, Key),
    ok;
remove(ets_mixed, Key, _Pid) ->
    true = ets:delete(bench_ets_mixed, Key),
    ok;
remove(global, Key, _Pid) ->
    _ = global:unregister_name(Key),
    ok;
remove(elixir, Key, Pid) ->
    bench_names:as(Pid, fun() -> ?REGISTRY:unregister(bench_elixir, Key) end);
remove(syn, Key, _Pid) ->
    syn:unregister(bench, Key);
remove(gproc, Key, Pid) ->
    true = gproc:unreg_other({n, l, Key}, Pid),
    ok;
remove(horde, Key, Pid) ->
    %% What its function does when Pid calls it.
    gen_server:call(bench_horde, {unregister, Key, Pid});
remove(swarm, Key, _Pid) ->
    ?SWARM:unregister_name(Key);
remove(group, Key, Pid) ->
    bench_names:as(Pid, fun() -> ?GROUP:unregister(bench_group, text(Key)) end);
remove(tracker, Key, Pid) ->
    ?TRACKER:untrack(bench_tracker, Pid, ?TOPIC, Key).

-spec find(contender(), Key :: term()) -> pid() | undefined.
find(holt, Key) ->
    holt_registry:whereis_name({bench, Key});
find(pg, Key) ->
    one(pg:get_members(bench_pg, Key));
find(ets, Key) ->
    one([element(2, Row) || Row <- ets:lookup(bench_ets, Key)]);
find(ets_mixed, Key) ->
    one([element(2, Row) || Row <- ets:lookup(bench_ets_mixed, Key)]);
find(global, Key) ->
    global:whereis_name(Key);
find(elixir, Key) ->
    ?REGISTRY:whereis_name({bench_elixir, Key});
find(syn, Key) ->
    case syn:lookup(bench, Key) of
        {Pid, _} -> Pid;
        undefined -> undefined
    end;
find(gproc, Key) ->
    gproc:where({n, l, Key});
find(horde, Key) ->
    ?HORDE:whereis_name({bench_horde, Key});
find(swarm, Key) ->
    ?SWARM:whereis_name(Key);
find(group, Key) ->
    one([Pid || {Pid, _} <- [?GROUP:lookup(bench_group, text(Key))]]);
find(tracker, Key) ->
    one([Pid || {Pid, _} <- ?TRACKER:get_by_key(bench_tracker, ?TOPIC, Key)]).

%% Group takes only binary keys, so workloads that time its calls use those.
text(Key) when is_binary(Key) -> Key;
text(Key) -> iolist_to_binary(io_lib:format("~w", [Key])).

one([Pid]) -> Pid;
one([]) -> undefined.

%% @doc How many names it has; O(1) for all that are asked often.
-spec count(contender()) -> non_neg_integer().
count(holt) -> holt_registry:count(bench);
count(pg) -> ets:info(bench_pg, size);
count(ets) -> ets:info(bench_ets, size);
count(ets_mixed) -> ets:info(bench_ets_mixed, size);
count(global) -> ets:info(global_names, size);
count(elixir) -> ?REGISTRY:count(bench_elixir);
count(syn) -> syn:registry_count(bench);
count(gproc) -> ets:select_count(gproc, [{{{{n, l, '_'}, n}, '_', '_'}, [], [true]}]);
count(horde) -> ?HORDE:count(bench_horde);
count(swarm) -> ets:info(swarm_registry, size);
count(group) -> lists:sum([ets:info(Table, size) || Table <- group_tables()]);
count(tracker) -> ets:info(bench_tracker_shard0, size).

%% @doc Returns whether the names of a lost node are gone, given one of them and the number of all
%% other names.  pg removes them in one callback, but its count does not fall from OTP 29 on.
-spec has_lost(contender(), Key :: term(), Others :: non_neg_integer()) -> boolean().
has_lost(pg, Key, _Others) ->
    find(pg, Key) =:= undefined andalso sys:statistics(bench_pg, get) =:= {ok, no_statistics};
has_lost(Contender, _Key, Others) ->
    count(Contender) =:= Others.

%% @doc Deletes the rows that pg keeps, from OTP 29 on, of groups that another node has left empty.
-spec delete_empty_groups() -> ok.
delete_empty_groups() ->
    _ = sys:replace_state(bench_pg, fun(State) ->
        true = ets:match_delete(bench_pg, {'_', [], '_'}),
        State
    end),
    ok.

%% Group's own count scans its tables.
group_tables() ->
    #{num_shards := Shards} = ?GROUP:get_config(bench_group),
    ['Elixir.Group.Replica.Data':reg_by_key_table(bench_group, I) || I <- lists:seq(0, Shards - 1)].
