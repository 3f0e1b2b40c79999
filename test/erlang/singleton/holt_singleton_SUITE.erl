%% SPDX-License-Identifier: Apache-2.0
%% @doc Singletons on real nodes, with and without a lease.
-module(holt_singleton_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/2, badarg/1]).
-import(holt_test, [call/4]).

-define(WAIT_MS, 60000).
-define(LEASE_MS, 3000).
-define(CHILD, #{id => job, start => {?MODULE, start_link, []}}).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [tokens_grow_in_postgres, tokens_grow_in_sqlite] ++
        holt_ct:extended([
            lease_fences_through_faults,
            sigterm_hands_the_lease_over_at_once,
            sigterm_hands_a_lease_in_sqlite_over,
            without_a_store_it_converges,
            wrong_use_names_the_option
        ]).

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

without_a_store_it_converges(_Config) ->
    Nodes = cluster([holt_singleton:child_spec(?CHILD)]),
    First = await_one(Nodes),
    ?assertEqual(error, call(node(First), holt_singleton, token, [job])),
    ?assertEqual(First, call(hd(Nodes), gen_server, call, [{via, holt_singleton, job}, pid])),
    true = call(node(First), erlang, exit, [First, kill]),
    Holder = node(await_one(Nodes, First)),
    Others = Nodes -- [Holder],
    ok = holt_test:partition([Holder], Others),
    await_one(Others),
    await_one([Holder]),
    ok = holt_test:heal(),
    Healed = node(await_one(Nodes)),
    ok = holt_test:kill(Healed),
    Second = node(await_one(Nodes -- [Healed])),
    ok = holt_test:shutdown(Second),
    await_one(Nodes -- [Healed, Second]).

tokens_grow_in_postgres(Config) ->
    Db = proplists:get_value(db, Config),
    tokens_grow(Db, #{}),
    {ok, _} = holt_ct_postgres:sql(Db, <<"TRUNCATE holt_store">>).

tokens_grow_in_sqlite(Config) ->
    Store = holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
    tokens_grow(proplists:get_value(db, Config), #{store => Store}).

%% The lease is released after a crash of the child, and in a stop of its node.
tokens_grow(Db, Options) ->
    Nodes = cluster(with_lease(Db, Options#{poll_ms => 100})),
    Holder = fun(Among, Former) ->
        Pid = await_one(Among, Former),
        {ok, Token} = call(node(Pid), holt_singleton, token, [job]),
        {node(Pid), Pid, Token}
    end,
    {First, Crashing, T1} = Holder(Nodes, none),
    true = call(First, erlang, exit, [Crashing, kill]),
    {Stopping, _, T2} = Holder(Nodes, Crashing),
    ok = holt_test:shutdown(Stopping),
    {_, _, T3} = Holder(Nodes -- [Stopping], none),
    ?assertEqual([T1, T2, T3], lists:usort([T1, T2, T3])),
    holt_test:stop().

%% The child keeps writing its token to a guarded table, also when it has become stale.
lease_fences_through_faults(Config) ->
    Db = proplists:get_value(db, Config),
    Sql = fun(Text) -> element(2, {ok, _} = holt_ct_postgres:sql(Db, iolist_to_binary(Text))) end,
    Sql("CREATE TABLE guard AS SELECT 0::bigint AS token"),
    Sql("CREATE TABLE accepted (n bigserial, token bigint)"),
    %% The database's own clock shows how long each lease stayed unclaimed.
    Sql("CREATE TABLE gaps (ms bigint)"),
    Sql([
        "CREATE FUNCTION gap() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO gaps ",
        "VALUES (floor(1000 * extract(epoch FROM clock_timestamp() - OLD.lease_until))); ",
        "RETURN NEW; END $$"
    ]),
    Sql("CREATE TRIGGER t AFTER UPDATE OF token ON holt_store FOR EACH ROW EXECUTE FUNCTION gap()"),
    Nodes = cluster(with_lease(Db, #{lease_ms => ?LEASE_MS, poll_ms => 100})),
    Holder = fun(Among) ->
        Pid = await_one(Among),
        {ok, Token} = call(node(Pid), holt_singleton, token, [job]),
        wait_until(fun() -> hd(hd(Sql("SELECT token FROM guard"))) >= Token end, ?WAIT_MS),
        {node(Pid), Pid, Token}
    end,
    {Frozen, Stale, T1} = Holder(Nodes),
    ok = holt_test:freeze(Frozen),
    {_, _, T2} = Holder(Nodes -- [Frozen]),
    ok = holt_test:thaw(Frozen),
    ?assertNotEqual({ok, T1}, call(Frozen, holt_singleton, token, [job])),
    wait_until(fun() -> not call(Frozen, erlang, is_process_alive, [Stale]) end, ?WAIT_MS),
    ?assertEqual({ok, []}, call(Frozen, ?MODULE, write, [T1])),

    %% The watchdog kills a child that ignores its exit signal before the lease has expired.
    {Cut, Deaf, _} = Holder(Nodes),
    ok = call(Cut, gen_server, call, [Deaf, hang_in_terminate]),
    ok = call(Cut, holt_ct_postgres, fault, [cut]),
    {_, _, T3} = Holder(Nodes -- [Cut]),
    ?assertNot(call(Cut, erlang, is_process_alive, [Deaf])),
    ok = call(Cut, holt_ct_postgres, fault, [none]),

    %% A lost connection is no reason to take over, and a crash is.
    {Isolated, Pid, _} = Holder(Nodes),
    ok = holt_test:partition([Isolated], Nodes -- [Isolated]),
    Until = fun() -> Sql("SELECT extract(epoch FROM lease_until)::bigint FROM holt_store") end,
    [[Before]] = Until(),
    wait_until(fun() -> hd(hd(Until())) > Before + 1 end, ?WAIT_MS),
    ?assert(length(copies(Nodes)) =< 1),
    ok = holt_test:heal(),
    true = call(Isolated, erlang, exit, [Pid, kill]),
    {Killed, _, T4} = Holder(Nodes),
    ok = holt_test:kill(Killed),
    {_, _, T5} = Holder(Nodes -- [Killed]),
    ok = holt_ct_postgres:crash(Db),
    wait_until(fun() -> copies(Nodes -- [Killed]) =:= [] end, ?WAIT_MS),
    ok = holt_ct_postgres:recover(Db),
    {_, _, T6} = Holder(Nodes -- [Killed]),
    ?assertEqual([T1, T2, T3, T4, T5, T6], lists:usort([T1, T2, T3, T4, T5, T6])),
    Accepted = lists:append(Sql("SELECT token FROM accepted ORDER BY n")),
    ?assertEqual(lists:sort(Accepted), Accepted),
    Gaps = lists:append(Sql("SELECT ms FROM gaps")),
    ct:log("milliseconds from the end of a lease to the next: ~w", [Gaps]),
    ?assert(length(Gaps) >= 5 andalso lists:min(Gaps) >= 0).

%% Neither the lease nor a poll ends within the test's time.
sigterm_hands_the_lease_over_at_once(Config) ->
    Db = proplists:get_value(db, Config),
    {ok, _} = holt_ct_postgres:sql(Db, <<"TRUNCATE holt_store">>),
    hands_over(Db, #{}).

sigterm_hands_a_lease_in_sqlite_over(Config) ->
    Store = holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
    hands_over(proplists:get_value(db, Config), #{store => Store}).

hands_over(Db, Options) ->
    Nodes = cluster(with_lease(Db, Options#{lease_ms => 3600000, poll_ms => 3600000})),
    Pid = await_one(Nodes),
    First = node(Pid),
    [Other | _] = Nodes -- [First],
    ok = holt_test:partition([First], Nodes -- [First]),
    wait_until(fun() -> call(Other, holt_singleton, whereis, [job]) =:= undefined end, ?WAIT_MS),
    ok = holt_test:heal(),
    ?assertEqual(Pid, await_one(Nodes)),
    Client = call(Other, erlang, spawn, [?MODULE, call_and_cast, [0]]),
    ok = holt_test:shutdown(First),
    Second = await_one(Nodes -- [First]),
    {Sent, Handled} = call(Other, gen_server, call, [Client, stop, ?WAIT_MS]),
    ?assertEqual(lists:seq(1, Sent), Handled),
    Via = {via, holt_singleton, job},
    [?assertEqual(Second, call(Node, gen_server, call, [Via, pid])) || Node <- Nodes -- [First]].

wrong_use_names_the_option(_Config) ->
    Says = fun(Start, Options) ->
        [{1, Text}] = badarg(fun() -> holt_singleton:start_link(Options) end),
        ?assertEqual(Start, lists:sublist(Text, length(Start)))
    end,
    Store = holt_ct_postgres:store(#{}),
    Says("the option child must be", no_such_module),
    Says("the option store must be a store that", #{child => ?CHILD, store => holt_store_map}),
    Says("the option store must be given", #{child => ?CHILD, lease_ms => 1000}),
    Says("the option lease_ms must be", #{child => ?CHILD, store => Store, lease_ms => 5}),
    Says("there is no option lease", [{child, ?CHILD}, {lease, 5}]),
    [{1, "no singleton with" ++ _}] = badarg(fun() -> holt_singleton:call(job, pid) end),
    [{1, "no singleton with" ++ _}] = badarg(fun() -> holt_singleton:cast(job, pid) end),
    ?assertEqual({undefined, error}, {holt_singleton:whereis(job), holt_singleton:token(job)}).

%%--------------------------------------------------------------------

with_lease(Db, Options) ->
    Singleton = maps:merge(#{child => ?CHILD, store => holt_ct_postgres:store(#{})}, Options),
    [holt_ct_postgres:pool(Db), holt_singleton:child_spec(Singleton)].

cluster(Children) ->
    Quiet = ["-kernel", "logger_level", "none"],
    Options = #{children => Children, env => [{holt, [{default, false}]}], args => Quiet},
    map_get(nodes, holt_test:start_cluster(3, Options)).

%% The child returns each number in a message, and the reply to the next call follows it.
call_and_cast(Sent) ->
    ok = holt_singleton:cast(job, {echo, self(), Sent + 1}),
    true = is_pid(holt_singleton:call(job, pid, ?WAIT_MS)),
    receive
        {'$gen_call', From, stop} ->
            {messages, Echoes} = process_info(self(), messages),
            gen_server:reply(From, {Sent + 1, [N || N <- Echoes, is_integer(N)]})
    after 1 -> call_and_cast(Sent + 1)
    end.

copies(Nodes) ->
    [Pid || Node <- Nodes, Pid <- [call(Node, erlang, whereis, [?MODULE])], is_pid(Pid)].

%% Waits until one copy runs on these nodes, and all of them show it.
await_one(Nodes) -> await_one(Nodes, none).
await_one(Nodes, Former) ->
    Find = fun() ->
        Shown = [call(Node, holt_singleton, whereis, [job]) || Node <- Nodes],
        case {copies(Nodes), lists:usort(Shown)} of
            {[Pid], [Pid]} when Pid =/= Former -> Pid;
            _ -> again
        end
    end,
    Found = holt_deadline:poll(Find, holt_deadline:new(?WAIT_MS), no_single_copy),
    ?assert(is_pid(Found)),
    Found.

%%--------------------------------------------------------------------
%% The child

start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

init([]) ->
    process_flag(trap_exit, true),
    [spawn_link(fun() -> keep_writing(Token) end) || {ok, Token} <- [holt_singleton:token(job)]],
    {ok, ok}.

handle_call(pid, _From, State) -> {reply, self(), State};
handle_call(hang_in_terminate, _From, _State) -> {reply, ok, hang}.

handle_cast({echo, To, Number}, State) ->
    To ! Number,
    {noreply, State}.

terminate(_Reason, State) -> State =:= hang andalso timer:sleep(infinity).

keep_writing(Token) ->
    write(Token),
    timer:sleep(20),
    keep_writing(Token).

write(Token) ->
    Sql = <<
        "WITH passed AS (UPDATE guard SET token = $1 WHERE token <= $1 RETURNING token) "
        "INSERT INTO accepted (token) SELECT token FROM passed RETURNING token"
    >>,
    holt_ct_postgres:query(Sql, [Token]).
