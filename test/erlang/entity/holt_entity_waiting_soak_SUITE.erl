%% SPDX-License-Identifier: Apache-2.0
%% @doc Casts and alarms wait under `concurrency' on real nodes, through a rolling deploy, an outage
%% of PostgreSQL and the kill of a node.
%%
%% There are `WAITING_JOBS' casts and as many alarms.  About half of them run during
%% `WAITING_SECONDS', and then the rest at full speed.  The outage lasts for `OUTAGE_SECONDS'.
-module(holt_entity_waiting_soak_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_test, [call/4]).

-define(J, holt_ct_jobs).
-define(CONCURRENCY, 8).
%% A handler's result may be unsaved or unacknowledged for so long.
-define(SAVE_MS, 2000).
%% Memory may exceed that of idle nodes by a fixed amount, and by one for each job that waits.
-define(SLACK_BYTES, (12 bsl 20)).
-define(JOB_BYTES, (32 bsl 10)).
%% The allocators and hash tables may keep so much for each job that there has been.
-define(RESIDUE_BYTES, 1024).

suite() ->
    [{timetrap, {seconds, 2 * seconds() + 1800}}].

all() ->
    [waiting_work_is_neither_lost_nor_repeated].

init_per_suite(Config) -> [{db, holt_ct_postgres:start()} | Config].
end_per_suite(Config) -> holt_ct_postgres:stop(proplists:get_value(db, Config)).

waiting_work_is_neither_lost_nor_repeated(Config) ->
    Steps = [{0, submit}, {15, deploy}, {45, outage}, {75, kill}, {90, hurry}],
    World = lists:foldl(fun play/2, start(Config), Steps),
    Checks = [lost, wrong_states, lasting_rows, memory_kept, repeated, memory_exceeded],
    Findings = [{Check, ?MODULE:Check(World)} || Check <- Checks],
    ?assertEqual([], [{Check, length(L), lists:sublist(L, 5)} || {Check, [_ | _] = L} <- Findings]).

start(Config) ->
    Db = proplists:get_value(db, Config),
    File = filename:join(proplists:get_value(priv_dir, Config), "runs"),
    ok = file:write_file(File, <<>>),
    Options = #{store => holt_ct_postgres:store(#{}), concurrency => ?CONCURRENCY, idle_ms => 2000},
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(2, #{
            children => [holt_ct_postgres:pool(Db), holt_entity:child_spec(?J, Options)],
            env => [{holt, [{default, false}]}, ?J:env(File, job_ms())],
            args => ["-kernel", "logger_level", "none"]
        }),
    ready(Nodes),
    World = #{db => Db, file => File, cluster => Cluster, nodes => Nodes, began => now_ms()},
    World#{idle_bytes => memory(Nodes), samples => [], faults => []}.

%% Of each 200 jobs, 20 go to one stateful id and 20 to one stateless id.
plan() ->
    [
        {{How, lists:nth(1 + N rem 2, [stateful, stateless]), hd(Jobs)}, Jobs}
     || Block <- lists:seq(0, jobs() - 200, 200),
        {How, First} <- [{cast, Block}, {alarm, jobs() + Block}],
        Many <- [[lists:seq(First + 1, First + 20), lists:seq(First + 21, First + 40)]],
        {N, Jobs} <- lists:enumerate(Many ++ [[First + Job] || Job <- lists:seq(41, 200)])
    ].

%%--------------------------------------------------------------------
%% Steps

play({Percent, Step}, #{began := Began} = World) ->
    ok = timer:sleep(max(0, Began + 10 * Percent * seconds() - now_ms())),
    sample(Step, ?MODULE:Step(World)).

submit(#{nodes := [Sender | _]} = World) ->
    [ok] = lists:usort(map_plan(Sender, fun(Work) -> ?J:submit(Work, now_ms() + 1000) end)),
    World.

%% The second new node joins after the last stop, so no sender can have passed casts on to it.
deploy(#{nodes := Olds} = World) ->
    #{nodes := [First | _]} = add_node(World),
    [ok = holt_test:shutdown(Old) || Old <- Olds],
    #{nodes := [Second, First]} = Next = add_node(World#{nodes := [First]}),
    await_queue(Second),
    %% No run of the deploy is to be taken for one that the outage has interrupted.
    ok = timer:sleep(job_ms() + ?SAVE_MS),
    Next.

outage(#{db := Db, nodes := Nodes} = World) ->
    lists:foreach(fun await_queue/1, Nodes),
    Began = now_ms(),
    ok = holt_ct_postgres:crash(Db),
    ok = timer:sleep(1000 * setting("OUTAGE_SECONDS", 2)),
    ok = holt_ct_postgres:recover(Db),
    note_fault(Nodes, Began, World).

kill(#{nodes := [Victim, Survivor]} = World) ->
    await_queue(Victim),
    Began = now_ms(),
    ok = holt_test:kill(Victim),
    add_node(note_fault([Victim], Began, World#{nodes := [Survivor]})).

hurry(#{nodes := Nodes} = World) ->
    [ok = call(Node, ?J, hurry, []) || Node <- Nodes],
    World.

note_fault(Nodes, Began, #{faults := Faults} = World) ->
    World#{faults := [{Nodes, Began - job_ms() - ?SAVE_MS, now_ms()} | Faults]}.

%% The queue is measured first, since it shrinks meanwhile.
sample(Step, #{samples := Samples, began := Began} = World) ->
    Waiting = length(not_run(World)),
    Bytes = growth(World),
    Figures = [(now_ms() - Began) div 1000, Step, Waiting, Bytes div max(1, Waiting)],
    io:format(user, "waiting: ~b s, after ~s: ~b jobs, ~b bytes per job~n", Figures),
    World#{samples := [{Step, Waiting, Bytes} | Samples]}.

%%--------------------------------------------------------------------
%% Checks, each of which returns what is wrong

lost(World) ->
    until_none(fun() -> not_run(World) end).

%% The casts to one id keep their order.
wrong_states(#{nodes := [Node | _]}) ->
    Wrong = fun({Id, Jobs}) ->
        Stored = holt_entity:peek(?J, Id),
        [{Id, Stored} || not is_right(Id, Jobs, Stored)]
    end,
    until_none(fun() -> lists:append(map_plan(Node, Wrong)) end).

is_right({cast, stateless, _}, _Jobs, Stored) -> Stored =:= error;
is_right({cast, stateful, _}, Jobs, Stored) -> Stored =:= {ok, Jobs};
is_right({alarm, stateless, _}, _Jobs, Stored) -> Stored =:= {ok, []};
is_right({alarm, stateful, _}, Jobs, {ok, Done}) -> lists:sort(Done) =:= Jobs;
is_right({alarm, stateful, _}, _Jobs, error) -> false.

%% A row may keep a receipt for minutes.  A short run only checks that it is due for removal.
lasting_rows(#{db := Db}) ->
    Sql = iolist_to_binary([
        "SELECT key FROM holt_store WHERE position('cast' IN key) > 0",
        " AND position('stateless' IN key) > 0",
        [" AND due_ms IS NULL" || seconds() < 300],
        " LIMIT 100"
    ]),
    until_none(fun() ->
        {ok, Rows} = holt_ct_postgres:sql(Db, Sql),
        [holt_entity_key:decode(Key) || [Key] <- Rows]
    end).

memory_kept(#{samples := Samples} = World) ->
    Peak = lists:max([Bytes || {_, _, Bytes} <- Samples]),
    Max = min(Peak div 2, ?SLACK_BYTES + 2 * jobs() * ?RESIDUE_BYTES),
    Kept = until_none(fun() -> [Bytes || Bytes <- [growth(World)], Bytes > Max] end),
    io:format(user, "waiting: ~b bytes at the peak, ~b at the end~n", [Peak, growth(World)]),
    Kept.

memory_exceeded(#{samples := Samples}) ->
    [Sample || {_, Jobs, Bytes} = Sample <- Samples, Bytes > ?SLACK_BYTES + Jobs * ?JOB_BYTES].

%% Each run but a job's last must have met a fault.  If its result had been stored, wrong_states/1
%% would also show that.
repeated(#{file := File, faults := Faults, began := Began}) ->
    Runs = ?J:runs(File),
    Repeated = [
        {Id, Job, Run}
     || {Id, Jobs} <- plan(),
        Job <- Jobs,
        is_map_key(Job, Runs),
        Run <- lists:droplast(map_get(Job, Runs))
    ],
    Kinds = maps:groups_from_list(fun({{How, State, _}, _, _}) -> {How, State} end, Repeated),
    Counts = maps:map(fun(_Kind, Own) -> length(Own) end, Kinds),
    io:format(user, "waiting: repeated runs: ~0p~n", [Counts]),
    lists:sort([
        {Id, Job, Node, Ms - Began}
     || {Id, Job, {Node, Ms} = Run} <- Repeated,
        not lists:any(fun(Fault) -> has_met(Run, Fault) end, Faults)
    ]).

has_met({Node, Ms}, {Nodes, FromMs, UntilMs}) ->
    lists:member(Node, Nodes) andalso FromMs =< Ms andalso Ms =< UntilMs.

%%--------------------------------------------------------------------

%% Returns what is left at the deadline, so that the other checks still run.
until_none(Find) ->
    until_none(Find, holt_deadline:new(60000 + 500 * seconds())).

until_none(Find, Deadline) ->
    Found = Find(),
    case Found =/= [] andalso holt_deadline:left(Deadline) > 0 of
        true -> timer:sleep(500), until_none(Find, Deadline);
        false -> Found
    end.

not_run(#{file := File}) ->
    Runs = ?J:runs(File),
    [{Id, Job} || {Id, Jobs} <- plan(), Job <- Jobs, not is_map_key(Job, Runs)].

%% Runs a function for each id on a node, a part of them at a time.
map_plan(Node, Fun) ->
    Map = fun(Part) -> call(Node, holt_parallel, map, [Fun, Part, 50000]) end,
    [Result || {_Work, Result} <- lists:flatmap(Map, parts(plan()))].

parts(Plan) when length(Plan) > 50 ->
    {Part, Rest} = lists:split(50, Plan),
    [Part | parts(Rest)];
parts(Plan) ->
    [Plan].

add_node(#{cluster := Cluster, nodes := Others} = World) ->
    Nodes = [holt_test:add_node(Cluster) | Others],
    ready(Nodes),
    World#{nodes := Nodes}.

ready(Nodes) ->
    Options = #{members => length(Nodes), timeout => 50000},
    [ok = call(Node, holt_entity, await_ready, [?J, Options]) || Node <- Nodes].

await_queue(Node) ->
    holt_ct:wait_until(fun() -> call(Node, ?J, waiting, []) > jobs() div 10 end, 120000).

growth(#{nodes := Nodes, idle_bytes := Idle}) -> memory(Nodes) - Idle.
memory(Nodes) -> lists:sum([call(Node, ?J, memory, []) || Node <- Nodes]).

now_ms() -> os:system_time(millisecond).

job_ms() -> 2 * ?CONCURRENCY * 1000 * seconds() div jobs().
jobs() -> max(200, setting("WAITING_JOBS", 1000)).
seconds() -> setting("WAITING_SECONDS", 35).

setting(Name, Default) ->
    list_to_integer(os:getenv(Name, integer_to_list(Default))).
