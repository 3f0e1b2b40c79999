%% SPDX-License-Identifier: Apache-2.0
%% @doc No query misses a row in silence while the nodes of a type have different fields.
%%
%% This module is the type.  Each node's `index/1' returns the fields of its own release.
-module(holt_entity_fields_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4, shutdown/1]).

-define(WAIT_MS, 60000).
-define(BOTH, [status, disputed]).

suite() ->
    [{timetrap, {minutes, 4}}].

all() ->
    [{group, postgres}, {group, sqlite}].

groups() ->
    Cases =
        [
            reindex_counts_only_for_the_fields_of_all_members,
            reindex_counts_beside_another_cluster_with_the_same_fields,
            marks_1_are_read,
            roster_1_is_read
        ] ++
            holt_ct:extended([
                empty_type_gains_no_field_that_a_member_lacks,
                reindex_beside_another_cluster_says_so,
                copy_gives_all_fields_to_its_target,
                upgrade_and_rollback_fail_no_query,
                rollback_drops_later_fields,
                rows_from_before_the_index_are_not_trusted,
                previous_release_without_the_index_is_not_trusted,
                previous_release_reads_a_tagged_mark
            ]),
    [{postgres, Cases}, {sqlite, Cases}].

init_per_group(Group, Config) -> holt_entity_renaming_SUITE:init_per_group(Group, Config).
end_per_group(Group, Config) -> holt_entity_renaming_SUITE:end_per_group(Group, Config).

init_per_testcase(Case, Given) ->
    Config = holt_entity_renaming_SUITE:init_per_testcase(Case, Given),
    Version2 = holt_store_postgres:schema(#{from => 1, version => 2}),
    [holt_store_check_SUITE:sql(Config, Sql) || lists:keymember(db, 1, Config), Sql <- Version2],
    Config.

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

reindex_counts_only_for_the_fields_of_all_members(Config) ->
    #{nodes := [Old]} = Cluster = start({current, [status]}, Config),
    dispute(Old, 1, 10),
    New = add(Cluster, {current, ?BOTH}, Config),
    ?assertEqual({error, {older_members, [Old]}}, reindex(New)),
    dispute(Old, 11, 20),
    ?assertEqual({20, needs_reindex}, counts(New)),
    Other = add(Cluster, {current, ?BOTH}, Config),
    ok = shutdown(Old),
    ?assertEqual(ok, reindex(Other)),
    ?assertEqual({20, 20}, counts(New)),

    RolledBack = add(Cluster, {current, [status]}, Config),
    dispute(RolledBack, 21, 30),
    ?assertEqual({30, needs_reindex}, counts(New)).

%% Never regenerate these files.  They have three disputed invoices.  `status' is the first list,
%% `disputed' has had a `reindex', and that of `paid' has not counted.
marks_1_are_read(Config) ->
    restore("field_marks_1", Config),
    #{nodes := [Node]} = start({current, [paid | ?BOTH]}, Config),
    ?assertEqual({3, 3}, counts(Node)),
    ?assertEqual(needs_reindex, call(Node, ?MODULE, count, [paid])).

%% Never regenerate these files.  A node with only `status' has left.  Then two unconnected nodes
%% with both fields have become settled beside each other.  Each of the three has stored an invoice.
roster_1_is_read(Config) ->
    restore("roster_1", Config),
    prolong_entries(Config),
    #{nodes := [Node]} = start({current, ?BOTH}, Config),
    #{store := Store} = call(Node, holt_entity_config, find, [?MODULE]),
    {ok, Seen} = call(Node, holt_entity_store, use, [Store, read_roster, []]),
    {Own, _Seq} = call(Node, holt_nif, version, [?MODULE]),
    ?assertMatch([_, _], [Actor || {{hosts, _, Actor, settled}, _Until} <- Seen, Actor =/= Own]),
    ?assertEqual({error, {unconnected_nodes, 2}}, call(Node, holt_entity, migrate_all, [?MODULE])),
    ?assertEqual({3, needs_reindex}, counts(Node)),
    ?assertEqual({ok, {3, 3}}, {reindex(Node), counts(Node)}).

empty_type_gains_no_field_that_a_member_lacks(Config) ->
    #{nodes := [Old]} = Cluster = start({current, [status]}, Config),
    New = add(Cluster, {current, ?BOTH}, Config),
    dispute(Old, 1, 10),
    ?assertEqual({10, needs_reindex}, counts(New)).

%% As in a release task that runs after the deploy.
reindex_counts_beside_another_cluster_with_the_same_fields(Config) ->
    run({current, [status]}, fun(Node) -> dispute(Node, 1, 10) end, Config),
    #{nodes := [Server]} = start({current, ?BOTH}, Config),
    dispute(Server, 11, 20),
    ?assertEqual({20, needs_reindex}, counts(Server)),
    ?assertEqual(ok, run({current, ?BOTH}, fun reindex/1, Config)),
    ?assertEqual({20, 20}, counts(Server)).

%% As in a release task that runs before the deploy.
reindex_beside_another_cluster_says_so(Config) ->
    #{nodes := [Old]} = start({current, [status]}, Config),
    dispute(Old, 1, 10),
    #{nodes := [Task]} = start({current, ?BOTH}, Config),
    ?assertEqual({error, {unconnected_nodes, 1}}, reindex(Task)),
    ?assertEqual({10, needs_reindex}, counts(Task)).

copy_gives_all_fields_to_its_target(Config) ->
    run({current, [status]}, fun(Node) -> dispute(Node, 1, 10) end, Config),
    To = holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
    Copy = fun(Node) -> {ok, _} = call(Node, holt_entity, copy_all, [[?MODULE], #{to => To}]) end,
    run({current, ?BOTH}, Copy, Config),
    ?assertEqual({10, 10}, run({current, ?BOTH}, fun counts/1, [{store, To} | Config])).

%% Each node saves and counts without a pause, from its start until it is replaced.
upgrade_and_rollback_fail_no_query(Config) ->
    with_previous(fun() ->
        #{nodes := [First]} = Cluster = start({previous, ?BOTH}, Config),
        Second = add(Cluster, {previous, ?BOTH}, Config),
        dispute(First, 1, 120),
        ok = reindex(First),
        Replace = fun(Release, {[Oldest, Staying], Saved}) ->
            New = start_client(add(Cluster, {Release, ?BOTH}, Config)),
            OfOldest = stop_client(Oldest),
            {[Staying, New], Saved + OfOldest}
        end,
        Releases = [current, current, previous, previous, current, current],
        Begin = {[start_client(First), start_client(Second)], 120},
        {Clients, Saved} = lists:foldl(Replace, Begin, Releases),
        Total = Saved + lists:sum(lists:map(fun stop_client/1, Clients)),
        ?assertEqual({Total, Total}, run({current, ?BOTH}, fun counts/1, Config))
    end).

%% No node meets one of the other release.
rollback_drops_later_fields(Config) ->
    with_previous(fun() ->
        run({previous, [status]}, fun(Node) -> dispute(Node, 1, 10) end, Config),
        ?assertEqual(10, run({current, [status]}, fun(Node) -> count(Node, status) end, Config)),
        Reindex = fun(Node) -> {reindex(Node), counts(Node)} end,
        ?assertEqual({ok, {10, 10}}, run({current, ?BOTH}, Reindex, Config)),
        run({previous, [status]}, fun(Node) -> dispute(Node, 11, 20) end, Config),
        ?assertEqual({20, needs_reindex}, run({current, ?BOTH}, fun counts/1, Config)),
        ?assertEqual({ok, {20, 20}}, run({current, ?BOTH}, Reindex, Config)),
        run({previous, []}, fun(Node) -> dispute(Node, 21, 21) end, Config),
        ?assertEqual({needs_reindex, needs_reindex}, run({current, ?BOTH}, fun counts/1, Config))
    end).

rows_from_before_the_index_are_not_trusted(Config) ->
    with_previous(fun() ->
        run({previous, ?BOTH}, fun(Node) -> dispute(Node, 1, 120) end, Config),
        run({previous, []}, fun(Node) -> dispute(Node, 121, 121) end, Config),
        #{nodes := [Node]} = start({current, ?BOTH}, Config),
        ?assertEqual({needs_reindex, needs_reindex}, counts(Node)),
        ?assertEqual({ok, {121, 121}}, {reindex(Node), counts(Node)})
    end).

%% The table is still empty when the new node starts.
previous_release_without_the_index_is_not_trusted(Config) ->
    with_previous(fun() ->
        #{nodes := [Old]} = Cluster = start({previous, []}, Config),
        New = add(Cluster, {current, ?BOTH}, Config),
        dispute(Old, 1, 10),
        ?assertEqual({error, {older_members, [Old]}}, reindex(New)),
        ?assertEqual({needs_reindex, needs_reindex}, counts(New))
    end).

%% It refuses a renamed type, and neither it nor its copy takes the field mark for a type.
previous_release_reads_a_tagged_mark(Config) ->
    with_previous(fun() ->
        Renamed = holt_entity_renaming_SUITE,
        New = Renamed:start_node([], Config),
        Store = proplists:get_value(store, Config),
        Options = #{store => Store, stored_as => <<"invoice">>, index => ?BOTH, save_init => false},
        ok = call(New, ?MODULE, define_indexed, [invoice]),
        ok = call(New, Renamed, start_type, [invoice, Options]),
        ok = call(New, holt_entity, call, [invoice, 1, dispute, ?WAIT_MS]),
        ok = shutdown(New),

        Old = Renamed:start_node(args(previous), Config),
        Renamed:deploy(Old, [bill], Config),
        Renamed:await_readiness({error, [{no_store, bill, {stray_rows, [<<"invoice">>]}}]}, Old),
        Renamed:deploy(Old, [{bill, #{stored_as => <<"invoice">>}}, added], Config),
        Renamed:await_readiness(ok, Old),
        To = #{to => holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config))},
        ?assertEqual({ok, #{bill => 1}}, call(Old, holt_entity, copy_all, [[bill], To]))
    end).

%%--------------------------------------------------------------------

restore(Name, Config) ->
    File = filename:join(proplists:get_value(data_dir, Config), Name),
    case proplists:get_value(store, Config) of
        {holt_store_sqlite, #{path := Path}} ->
            {ok, _} = file:copy(File ++ ".db", Path);
        _Postgres ->
            {ok, Dump} = file:read_file(File ++ ".sql"),
            Statements = ["DROP TABLE holt_store" | binary:split(Dump, <<";\n">>, [global, trim])],
            [holt_store_check_SUITE:sql(Config, Sql) || Sql <- Statements]
    end.

%% Has the entries of the roster last for another hour.
prolong_entries(Config) ->
    case proplists:get_value(store, Config) of
        {holt_store_sqlite, #{path := Path}} ->
            Until = integer_to_list(os:system_time(millisecond) + 3600000),
            Sql = ["UPDATE holt_leases SET until = ", Until, " WHERE until > 0"],
            holt_ct_sqlite:sql(Path, Sql);
        _Postgres ->
            Sql = "UPDATE holt_store SET lease_until = now() + interval '1 hour'",
            holt_store_check_SUITE:sql(Config, [Sql, " WHERE kind = '$holt_nodes'"])
    end.

with_previous(Case) ->
    case holt_ct_release:missing(holt_ct_release:previous()) of
        false -> Case();
        Why -> {skip, Why}
    end.

start(Release, Config) ->
    #{nodes := [Node]} = Cluster = holt_test:start_cluster(1, node_options(Release, Config)),
    _ = ready(Node, Release),
    Cluster.

add(Cluster, Release, Config) ->
    ready(holt_test:add_node(Cluster, node_options(Release, Config)), Release).

%% Runs a release on one node, which stops before the next starts.
run(Release, Use, Config) ->
    #{nodes := [Node]} = start(Release, Config),
    Result = Use(Node),
    ok = shutdown(Node),
    Result.

ready(Node, {Holt, _Fields}) ->
    holt_store_check_SUITE:await_readiness(ok, Node),
    {ok, Version} = call(Node, application, get_key, [holt, vsn]),
    ?assertEqual(Holt =:= previous, list_to_binary(Version) =:= holt_ct_release:previous()),
    Node.

node_options({Holt, Fields}, Config) ->
    Options = #{
        store => proplists:get_value(store, Config),
        index => Fields =/= [] andalso (Holt =:= previous orelse Fields),
        save_init => false,
        settle_ms => 1,
        store_ms => 30000
    },
    Type = #{id => ?MODULE, start => {?MODULE, start_link, [Fields, Options]}, type => supervisor},
    #{
        children => proplists:get_value(pool, Config) ++ [Type],
        env => [{holt, [{default, false}]}],
        args => ["-kernel", "logger_level", "warning" | args(Holt)]
    }.

args(previous) -> holt_ct_release:args(holt_ct_release:previous());
args(current) -> [].

dispute(Node, First, Last) ->
    ok = call(Node, lists, foreach, [fun ?MODULE:dispute/1, lists:seq(First, Last)]).

reindex(Node) ->
    call(Node, holt_entity, reindex, [?MODULE]).

counts(Node) ->
    {count(Node, status), count(Node, disputed)}.

count(Node, Field) ->
    call(Node, ?MODULE, count, [Field]).

start_client(Node) ->
    {Node, call(Node, erlang, spawn, [?MODULE, client, [0, []]])}.

%% Stops its node too, and returns how many invoices it has saved.
stop_client({Node, Client}) ->
    {ok, {Saved, Faults}} = call(Node, gen, call, [Client, stop, stop, ?WAIT_MS]),
    ?assertMatch({true, []}, {Saved > 0, Faults}),
    ok = shutdown(Node),
    Saved.

%%--------------------------------------------------------------------
%% On the nodes

start_link(Fields, Options) ->
    persistent_term:put(?MODULE, Fields),
    holt_entity:start_link(?MODULE, Options).

dispute(Id) ->
    ok = holt_entity:call(?MODULE, Id, dispute, #{retry => true, timeout => ?WAIT_MS}).

count(Field) ->
    try
        holt_entity:count(?MODULE, #{where => #{Field => true}})
    catch
        exit:{{needs_reindex, Field}, _} -> needs_reindex
    end.

%% Each query has to find the invoices that were stored before it.
client(Saved, Faults) ->
    Round = fun() ->
        dispute({node(), Saved}),
        Stored = holt_entity:fold(?MODULE, fun(Id, Ids) -> [Id | Ids] end, []),
        Count = holt_entity:count(?MODULE, #{where => #{status => true}}),
        Where = #{where => #{disputed => true}},
        Found = holt_entity:fold(?MODULE, fun(Id, Ids) -> [Id | Ids] end, [], Where),
        {Stored -- Found, Count >= length(Stored)}
    end,
    All = Faults ++ [Fault || Fault <- [catch Round()], Fault =/= {[], true}],
    receive
        {stop, From, stop} -> gen:reply(From, {Saved + 1, All})
    after 20 -> client(Saved + 1, All)
    end.

%% Only this node has the module.
define_indexed(Type) ->
    Forms = merl:quote([
        lists:concat(["-module(", Type, ")."]),
        "-export([init/1, handle_call/3, index/1]).",
        "init(_Id) -> {ok, 0}.",
        "handle_call(dispute, _From, _State) -> {reply, ok, 1}.",
        "index(_State) -> #{}."
    ]),
    {ok, Type, Code} = compile:forms(erl_syntax:revert_forms(Forms)),
    {module, Type} = code:load_binary(Type, "nofile", Code),
    ok.

init(_Id) -> {ok, #{}}.

handle_call(dispute, _From, _State) -> {reply, ok, #{status => true, disputed => true}}.

index(State) -> maps:with(persistent_term:get(?MODULE), State).
