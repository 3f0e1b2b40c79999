%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator of entities: the world, its virtual time and its faults.
%%
%% One process runs the shipped pure modules for two or three nodes, and keeps the world in its
%% dictionary.  A seed decides everything.  Faults and load end after a while, and then all work has
%% to finish.  holt_sim_check has the rules.
-module(holt_sim).

-export([search/2, run/1]).
-export([now/0, clocks/1, at/3, setting/1, has_fault/1, is_troubled/1, note_trouble/1]).
-export([note_work/1, inject/2]).
-export([is_graceful/0, nodes/0, takers/0, is_alive/1, is_frozen/1]).
-export([freeze/1, id/0, between/2, chance/1, one_of/1, delay/0, fetch/2, update/3, trace/2]).

-include("entity/core/holt_entity.hrl").

-compile({no_auto_import, [now/0, nodes/0]}).

-define(UNIX_MS, 1800000000000).
-define(DRAIN_MS, 1200000).
-define(FULL_MS, 30000).
%% A run that takes more ids is in a loop, in which its clock may hardly move.
-define(IDS_MAX, 2000000).
-define(FAULTS, [kill, stop, clock, messages, passivation, members, crash]).
%% The map may lose changes if a node freezes or two copies run.
-define(SQL_FAULTS, [freeze, store, slow, outage, second_copy, constraint, write_pause]).
-define(FOCUSES, [
    batches, batches, streams, streams, outage, backlog, senders, parting, herd, hot,
    alarms, erasure, constraint, failing, queued, waiting, deploys, readers, readers, steps,
    tasks, tasks, tasks, tasks, fan_out, repeats, repeats
]).

%% Returns `ok', or a seed that fails and why.
search(First, Count) ->
    Width = erlang:system_info(schedulers_online),
    Last = First + Count - 1,
    Workers = [
        spawn_monitor(fun() -> exit(search(First + Offset, Last, Width)) end)
     || Offset <- lists:seq(0, Width - 1)
    ],
    collect(Workers).

search(Seed, Last, _Step) when Seed > Last ->
    ok;
search(Seed, Last, Step) ->
    case run(Seed) of
        {ok, _Digest} -> search(Seed + Step, Last, Step);
        {failed, Why} -> {Seed, Why}
    end.

collect([]) ->
    ok;
collect(Workers) ->
    receive
        {'DOWN', Monitor, _, Pid, ok} ->
            collect(Workers -- [{Pid, Monitor}]);
        {'DOWN', _, _, _, Failure} ->
            [demonitor(Monitor, [flush]) andalso exit(Pid, kill) || {Pid, Monitor} <- Workers],
            Failure
    end.

%% The digest tells whether two runs were the same.
run(Seed) ->
    Play = fun() ->
        try play(Seed) of
            Digest -> exit({ok, Digest})
        catch
            error:{violation, Why} -> exit({failed, Why});
            error:Reason:Stack -> exit({failed, {Reason, Stack}})
        end
    end,
    {_, Monitor} = spawn_opt(Play, [monitor, {min_heap_size, 100000}]),
    receive
        {'DOWN', Monitor, _, _, Result} -> Result
    end.

play(Seed) ->
    rand:seed(exsss, Seed),
    [put(Key, Value) || {Key, Value} <- [{nodes, []}, {heap, gb_trees:empty()}]],
    [put(Key, 0) || Key <- [now, id, trouble_ms]],
    put(is_traced, os:getenv("HOLT_DEBUG") =:= "1"),
    Settings = draw_settings(),
    put(settings, Settings#{
        timeouts => Seed rem 4 =:= 1,
        strands => Seed rem 4 =:= 2,
        %% The larger size exceeds a small row by itself.
        large_bytes => hd([2600 || Seed rem 8 =:= 7] ++ [200])
    }),
    trace("~p", [get(settings)]),
    [start_node() || _ <- lists:seq(1, between(2, 3))],
    has_fault(lag) andalso inject(lag, one_of(nodes())),
    LoadMs = setting(load_ms),
    [at(between(0, LoadMs), world, fun holt_sim_client:act/0) || _ <- lists:seq(1, setting(acts))],
    [at(between(0, LoadMs), world, fun inject/0) || _ <- lists:seq(1, between(0, 6))],
    at(setting(faults_ms), world, fun await_rest/0),
    loop(),
    holt_sim_replies:finish(),
    erlang:phash2({now(), get(id), holt_sim_store:rows()}).

draw_settings() ->
    LoadMs = one_of([20, 300, 3000, 20000]),
    Bytes = one_of([300, 600, 600, 2000, 1048576]),
    Share = one_of([15, 45, 45, 45]),
    Store = one_of([postgres, postgres, postgres, postgres, postgres, custom, map, map, map]),
    Config = #{
        name => sim,
        kind => <<"sim">>,
        version => 1,
        idle_ms => one_of([1, 50, 2000, 120000]),
        expire_ms => one_of([infinity, infinity, infinity, 100, 3000]),
        max_active => infinity,
        handoff_ms => 5000,
        state_bytes_max => Bytes,
        row_bytes_max => one_of([16000000, 16000000, 16000000, 16000000, max(Bytes, 2500)]),
        store_queue_max => one_of([2, 50000, 50000]),
        store_ms => 4000,
        sandbox => chance(10),
        poll_ms => 2000,
        index => chance(50),
        concurrency => one_of([infinity, infinity, infinity, 1, 2]),
        features => maps:from_keys([Its || Store =:= postgres, Its <- [atomic, costly_due]], true)
    },
    focus(draw_focus(Store), #{
        config => Config,
        store => Store,
        load => [call, call, retry, retry, confirm, confirm, casts, casts, info, other],
        acts => between(3, 25),
        entities => between(1, 5),
        types => one_of([1, 3, 3]),
        %% What the stored form of each value has besides it.
        ballast => <<>>,
        %% The handlers of further entities leave the value as it is.
        stateful => infinity,
        load_ms => LoadMs,
        faults_ms => LoadMs + one_of([100, 3000, 30000]),
        faults => [lag || Store =:= map] ++ [F || F <- faults(Store), chance(Share)],
        %% The percentage of statements, messages or callbacks that a fault meets.
        rate => one_of([2, 8, 20]),
        %% How late a late message or statement is, and how often its sender notices.
        delays => [50, 2000, 15000, 100000],
        drops => 75,
        outages => [1000, 10000, 10000, 70000],
        %% What the handler of a cast takes besides, and how long another entity keeps a place.
        cast_ms => [0],
        other_job_ms => [0],
        slow_ms => one_of([30, 200, 700, 1500]),
        callback_ms => [0, 0, 0, 0, 0, 1, 5, 30, 300],
        %% How far ahead an alarm is set, and what its handler takes besides.
        alarm_in_ms => [0, 10, 3000],
        alarm_ms => [0],
        %% The timeout of a call with `retry', and what its handler takes besides.
        retry_ms => [5000],
        retried_handler_ms => [0],
        %% How many alarms may follow a message, each set by the one before.
        steps => 0,
        %% How far messages lead to further ones, and the percentages of some things that they do.
        depth => one_of([1, 2, 3]),
        changes => one_of([30, 80, 80]),
        %% Whether such a handler changes the value depends on the value that it finds.
        declines => 0,
        alarms => one_of([10, 10, 40]),
        tasks => 0,
        task_names => [a, b],
        task_ms => [0, 5, 300, 3000, 8000, 40000],
        names => one_of([[], [], [a, b, c]]),
        defers => one_of([8, 8, 40]),
        deletes => chance(50),
        %% Some stored casts and alarms always crash, and an operator repairs what fails.
        operator => one_of([none, none, none, none, none, none, prompt, patient]),
        %% The operator lets an alarm fail so many times.
        ignored_failures => 0,
        %% How many entities of a node may wait for a place before alarms stay in the store.
        room => one_of([1, 2, 10000]),
        poison => 15
    }).

draw_focus(Store) ->
    case {Store, os:getenv("SIM_FOCUS")} of
        {map, false} -> one_of([deploys, tasks, tasks | lists:duplicate(17, none)]);
        {_, false} -> hd([one_of(?FOCUSES) || chance(60)] ++ [none]);
        {_, Name} -> list_to_atom(Name)
    end.

faults(map) -> ?FAULTS;
faults(_Sql) -> ?FAULTS ++ ?SQL_FAULTS.

%% Batches of casts for one entity, whose attempts reach several copies.
focus(batches, Settings) ->
    Settings#{
        load := [casts],
        entities := 1,
        depth := 1,
        faults := [freeze, messages, second_copy, passivation],
        changes := 50,
        delays := [300, 800, 800, 100000],
        drops := 100,
        rate := 35,
        deletes := false,
        operator := none
    };
%% Calls whose attempts outlast their reply, their timeout and the entity's row.
focus(repeats, #{config := Config} = Settings) ->
    LoadMs = one_of([3000, 20000, 150000]),
    Settings#{
        config := Config#{concurrency := infinity, expire_ms := one_of([infinity, 100, 3000])},
        load := [retry, retry, retry, delete],
        acts := between(3, 8),
        entities := 1,
        depth := 0,
        alarms := 0,
        defers := 0,
        declines := 50,
        operator := none,
        retry_ms := [5000, 5000, 250000],
        retried_handler_ms := [0, 0, 0, 10000, 100000, 200000],
        load_ms := LoadMs,
        faults_ms := LoadMs + 100,
        faults := [messages, second_copy | [Fault || Fault <- [freeze, store], chance(50)]],
        drops := 100,
        rate := 35
    };
%% A few stored casts that come late, to entities that stay active and often have no row.
focus(streams, #{config := Config, faults := Faults} = Settings) ->
    Settings#{
        config := Config#{idle_ms := 120000},
        acts := between(4, 10),
        entities := between(2, 3),
        stateful := 1,
        depth := 1,
        alarms := 0,
        operator := none,
        faults := [messages | [Fault || Fault <- Faults, chance(30)]],
        delays := [2000, 100000],
        drops := 40,
        rate := 20
    };
%% Casts that wait for hours, behind other entities or slow handlers, through any fault.
focus(waiting, #{config := Config, faults := Faults} = Settings) ->
    LoadMs = one_of([200000, 600000, 7200000]),
    Places = one_of([1, 1, 1, infinity]),
    Settings#{
        config := Config#{
            concurrency := Places,
            sandbox := false,
            state_bytes_max := 1048576,
            row_bytes_max := 16000000
        },
        load := [casts, casts, casts, retry, retry, other_job, other_job],
        acts := between(10, 20),
        entities := between(1, 4),
        stateful := one_of([1, infinity]),
        depth := one_of([0, 0, 1]),
        alarms := 0,
        operator := none,
        cast_ms := one_of([[0, 0, 300, 70000, 150000] | [[0, 300] || Places =:= 1]]),
        other_job_ms := [40000, LoadMs div 2],
        load_ms := LoadMs,
        faults_ms := LoadMs + 100,
        faults := [one_of([kill, stop, crash]) | Faults -- [slow]]
    };
%% The same with only graceful stops.
focus(deploys, Settings) ->
    LoadMs = one_of([1000, 1000, 300000]),
    #{config := Config} = Waiting = focus(waiting, Settings),
    Waiting#{
        config := Config#{expire_ms := infinity},
        changes := 30,
        cast_ms := [0, 300, 3000],
        other_job_ms := [LoadMs div 2],
        load_ms := LoadMs,
        faults_ms := LoadMs + 100,
        faults := [stop, stop, passivation]
    };
%% Alarms that fall due in an outage.
focus(outage, #{config := Config} = Settings) ->
    Settings#{
        config := Config#{idle_ms := 50},
        load := [call],
        acts := between(3, 8),
        depth := 1,
        alarms := 80,
        operator := none,
        load_ms := 3000,
        faults_ms := 3100,
        faults := [one_of([outage, outage, write_pause])],
        outages := [70000]
    };
%% Several alarms of one entity, which come due together, and some of which fail.
focus(alarms, #{config := Config} = Settings) ->
    Settings#{
        config := Config#{state_bytes_max := 1048576, row_bytes_max := 16000000},
        acts := between(4, 10),
        entities := 1,
        depth := 1,
        alarms := 60,
        names := [a, b, c],
        operator := one_of([none, prompt])
    };
%% Long jobs, whose steps outlast the freshness of a token.
focus(steps, Settings) ->
    (focus(alarms, Settings))#{
        steps := 6,
        depth := 0,
        names := one_of([[], [], [a]]),
        deletes := false,
        operator := none,
        alarm_in_ms := one_of([[0], [0, 1], [1]]),
        alarm_ms := one_of([[300], [3500], [3500]]),
        load_ms := 20000,
        faults_ms := 20100
    };
%% Alarms that fail until their pauses are the longest, while others are set and nodes go.
focus(failing, Settings) ->
    (focus(alarms, Settings))#{
        load := [call],
        acts := between(4, 10),
        entities := 2,
        names := one_of([[], [a, b]]),
        load_ms := 100000,
        faults_ms := 100100,
        faults := [members | [Fault || Fault <- [kill, stop], chance(50)]],
        operator := prompt,
        ignored_failures := 5,
        poison := 40
    };
%% More alarms than may wait for a place, behind slow handlers.
focus(queued, Settings) ->
    #{config := Config} = Failing = focus(failing, Settings),
    Failing#{
        config := Config#{concurrency := 1, idle_ms := 2000, sandbox := false},
        acts := between(15, 25),
        entities := 12,
        names := one_of([[], [], [a]]),
        alarms := 100,
        deletes := false,
        alarm_in_ms := [10000, 30000, 30000, 60000],
        alarm_ms := one_of([[5000, 20000], [300, 20000, 120000]]),
        faults_ms := 3600000,
        room := 1,
        ignored_failures := 1,
        poison := 15
    };
%% Erasures that meet stored casts which are late or fail.
focus(erasure, Settings) ->
    (focus(streams, Settings))#{
        load := [call, call, erase],
        acts := between(6, 14),
        stateful := one_of([1, infinity]),
        load_ms := 300,
        faults_ms := 3300,
        operator := one_of([none, prompt])
    };
%% Casts that fail, and others that add to their backlog in a small row.
focus(backlog, #{config := Config} = Settings) ->
    Settings#{
        config := Config#{state_bytes_max := 600, row_bytes_max := 2500},
        load := [call, casts, casts],
        acts := between(8, 16),
        entities := between(2, 3),
        depth := 2,
        operator := prompt
    };
%% Casts of several senders that keep coming while their entity has no room for some.
focus(senders, Settings) ->
    (focus(backlog, Settings))#{
        load := [casts],
        entities := 1,
        depth := 1,
        load_ms := 1000,
        faults_ms := 1100,
        faults := [],
        deletes := false,
        callback_ms := [1, 30, 30],
        poison := 40
    };
%% Passivations that meet deferred replies.
focus(parting, Settings) ->
    LoadMs = one_of([300, 300, 8000]),
    Settings#{
        load := [call, retry],
        acts := between(3, 8),
        depth := 0,
        defers := 80,
        load_ms := LoadMs,
        faults_ms := LoadMs + 100,
        faults := [passivation]
    };
%% More calls than a slow store or a slow handler can serve.
focus(herd, #{faults := Faults} = Settings) ->
    Settings#{
        load := [call, call, call, retry, confirm, casts, info],
        acts := between(30, 80),
        entities := one_of([2, 8, 20]),
        depth := 0,
        callback_ms := one_of([map_get(callback_ms, Settings), [300]]),
        faults := [slow | Faults],
        faults_ms := map_get(load_ms, Settings) + 10000
    };
%% Many changes of a large state, which reach the writer as patches.
focus(hot, #{config := Config} = Settings) ->
    (focus(herd, Settings))#{
        config := Config#{state_bytes_max := 1048576, row_bytes_max := 16000000},
        acts := between(20, 40),
        entities := 1,
        ballast := binary:copy(<<0>>, 33000),
        load_ms := 300,
        faults_ms := 3000,
        callback_ms := [0, 0, 1],
        changes := 80
    };
%% Changes that share their writes with some that the table rejects.
focus(constraint, Settings) ->
    Settings#{
        load := [call, retry, retry, casts],
        entities := between(1, 2),
        depth := between(0, 1),
        load_ms := 20,
        faults := [constraint | [write_pause || chance(30)]]
    };
%% Copies that stay active and are seldom called, beside others that write.
focus(readers, #{config := Config, faults := Faults} = Settings) ->
    LoadMs = one_of([20000, 60000, 200000]),
    Settings#{
        config := Config#{idle_ms := 120000, expire_ms := infinity, sandbox := false},
        load := [call],
        acts := between(20, 40),
        entities := between(1, 2),
        depth := 0,
        changes := 30,
        alarms := 0,
        defers := 0,
        operator := none,
        load_ms := LoadMs,
        faults_ms := LoadMs + 100,
        faults := [second_copy | Faults -- [members]],
        rate := 20
    };
%% Tasks that are replaced, cancelled and interrupted, beside all other work.
focus(tasks, #{config := Config, faults := Faults} = Settings) ->
    IsSql = map_get(store, Settings) =/= map,
    LoadMs = one_of([300, 3000, 20000, 60000]),
    Settings#{
        config := Config#{state_bytes_max := 1048576, row_bytes_max := 16000000},
        acts := between(3, 12),
        entities := between(1, 3),
        depth := between(1, 2),
        tasks := 50,
        load_ms := LoadMs,
        faults_ms := LoadMs + one_of([100, 30000]),
        faults := [one_of([kill, stop, linger, passivation | [script || IsSql]]) | Faults]
    };
%% Many tasks of one entity that end together.
focus(fan_out, Settings) ->
    #{config := Config, faults := Faults} = Tasks = focus(tasks, Settings),
    Tasks#{
        config := Config#{concurrency := one_of([infinity, infinity, infinity, 2])},
        load := [call, call, retry, casts],
        acts := between(3, 8),
        entities := 1,
        depth := 1,
        deletes := false,
        load_ms := 3000,
        faults_ms := 3100,
        faults := [Fault || Fault <- Faults, chance(30)],
        tasks := 90,
        task_names := lists:seq(1, 30),
        task_ms := one_of([[300], [300, 301, 305]]),
        callback_ms := one_of([[0], [5, 30, 60]])
    };
focus(none, Settings) ->
    Settings.

setting(Key) ->
    map_get(Key, get(settings)).

%%--------------------------------------------------------------------
%% Time

now() ->
    get(now).

clocks(Node) ->
    UnixMs = ?UNIX_MS + now() + fetch({skew, Node}, 0),
    #now{ms = now(), unix_ms = UnixMs, real_ms = UnixMs}.

%% Runs a function after so many milliseconds, once its node is not frozen, and if that still lives.
at(Ms, Node, Fun) ->
    put(heap, gb_trees:insert({now() + Ms, id()}, {Node, Fun}, get(heap))),
    ok.

loop() ->
    {{Ms, _}, {Node, Fun}, Rest} = gb_trees:take_smallest(get(heap)),
    put(heap, Rest),
    put(now, Ms),
    get(id) < ?IDS_MAX orelse error({violation, livelock}),
    case Node =:= world orelse (is_alive(Node) andalso get({frozen, Node})) of
        false -> ok;
        Held when is_list(Held) -> put({frozen, Node}, [Fun | Held]);
        _Runs -> Fun()
    end,
    get(is_over) =:= true orelse loop().

%% The time for the rest of the work begins after the last slow handler.
note_work(Ms) ->
    Ms >= ?FULL_MS andalso update(work_ms, 0, fun(Until) -> max(Until, now() + Ms) end).

await_rest() ->
    Left = [frozen || lists:any(fun is_frozen/1, nodes())] ++ holt_sim_check:unfinished(),
    Ms = now() - max(setting(faults_ms), fetch(work_ms, 0)),
    case Left =:= [] orelse (Ms > ?FULL_MS andalso holt_sim_check:is_full()) of
        true -> put(is_over, true);
        false when Ms > ?DRAIN_MS -> error({violation, {never_finished, Left}});
        false -> at(max(500, abs(Ms) div 4), world, fun await_rest/0)
    end.

%%--------------------------------------------------------------------
%% Nodes and faults

nodes() ->
    get(nodes).

is_alive(Node) ->
    lists:member(Node, nodes()).

is_frozen(Node) ->
    get({frozen, Node}) =/= undefined.

%% Returns the nodes that start entities and poll for them.
takers() ->
    Awake = [Node || Node <- nodes(), not is_frozen(Node), Node =/= get(leaving)],
    Able = lists:filter(fun holt_sim_monitor:is_able/1, Awake),
    hd([Some || [_ | _] = Some <- [Able, Awake, nodes()]]).

start_node() ->
    Node = id(),
    put(nodes, [Node | nodes()]),
    erase(leaving),
    inject(members, Node),
    case setting(store) of
        map -> holt_sim_map:joined(Node);
        _ -> holt_sim_monitor:start(Node)
    end,
    holt_sim_store:start_writer(Node),
    holt_sim_poller:start(Node).

%% Returns whether this fault meets the current statement, message or callback.
is_troubled(Fault) ->
    has_fault(Fault) andalso chance(setting(rate)) andalso note_trouble(0) =:= ok.

has_fault(Fault) ->
    now() < setting(faults_ms) andalso lists:member(Fault, setting(faults)).

%% Notes that a fault lasts for this time.
note_trouble(Ms) ->
    update(trouble_ms, 0, fun(Until) -> max(Until, now() + Ms) end).

is_graceful() ->
    lists:usort(setting(faults)) -- [stop, passivation, members] =:= [] andalso
        setting(operator) =:= none.

inject() ->
    holt_sim_poller:stir(),
    Fault = one_of([passivation | setting(faults)]),
    has_fault(Fault) andalso inject(Fault, one_of(nodes())).

%% One node goes at a time, and another takes its place.
inject(Fault, Node) when Fault =:= kill; Fault =:= stop; Fault =:= script ->
    get(leaving) =:= undefined andalso leave(Fault, Node);
%% The application serves on after its signal.
inject(linger, Node) ->
    case get(leaving) of
        undefined ->
            put(leaving, Node),
            at(one_of([15000, 60000]), world, fun() -> leave(stop, Node) end);
        _Other ->
            ok
    end;
inject(members, _Node) ->
    put(members_changed_ms, now());
inject(freeze, Node) ->
    freeze(Node);
inject(clock, Node) ->
    put({skew, Node}, one_of([-1, 1]) * one_of([300, 8000, 90000]));
inject(passivation, Node) ->
    Parts = [{part, Allowance} || Allowance <- [50, early, early, {0, 100}, {50, 5000}]],
    holt_sim_entity:shut_down(Node, [{stop, shutdown}, {move, 5000}, make_way | Parts]),
    %% Calls of some nodes and entities seem to wait for their casts.
    Senders =
        [{node, holt_sim_client:node_name(Other)} || Other <- nodes(), chance(40)] ++
            [{entity, {sim, Entity}} || Entity <- lists:seq(1, setting(entities)), chance(60)],
    [holt_sim_entity:post(Copy, {hurry, Senders}) || Copy <- holt_sim_entity:on(one_of(nodes()))];
inject(crash, Node) ->
    note_trouble(0),
    holt_sim_entity:kill([Copy || Copy <- holt_sim_entity:on(Node), chance(50)]);
inject(outage, Node) ->
    holt_sim_sql:begin_outage(Node);
inject(write_pause, _Node) ->
    holt_sim_constraint:pause_writes();
inject(lag, Node) ->
    holt_sim_map:lag(Node);
inject(_OfEachMessage, _Node) ->
    ok.

%% A node that stops passivates its entities, finishes its calls, and leaves its map and its casts
%% to an heir.
leave(stop, Node) ->
    put(leaving, Node),
    holt_sim_entity:shut_down(Node, [{part, early}, {part, {0, 5000}}, {part, {5000, 5000}}]),
    setting(store) =:= map orelse holt_sim_store:abandon(Node),
    IsIdle = holt_sim_entity:on(Node) =:= [] andalso holt_sim_client:open_requests(Node) =:= 0,
    case IsIdle andalso holt_sim_map:has_heir(Node) of
        true ->
            holt_sim_queue:pass_on(Node),
            leave(kill, Node);
        false ->
            at(one_of([20, 1000]), world, fun() -> leave(stop, Node) end)
    end;
%% A script waits only for the entities that have had tasks, and then halts.
leave(script, Node) ->
    put(leaving, Node),
    put({script_ends, Node}, true),
    WithTasks = [Copy || Copy <- holt_sim_entity:on(Node), get({has_had_task, Copy}) =:= true],
    [holt_sim_entity:post(Copy, {part, 5000}) || Copy <- WithTasks],
    case WithTasks of
        [] -> holt_sim_tasks:script_halts(Node), leave(kill, Node);
        _ -> at(1000, world, fun() -> leave(script, Node) end)
    end;
leave(kill, Node) ->
    trace("node ~p goes", [Node]),
    put({gone_ms, Node}, now()),
    put(leaving, Node),
    put(nodes, nodes() -- [Node]),
    note_trouble(0),
    inject(members, Node),
    holt_sim_map:gone(Node),
    holt_sim_entity:node_lost(Node),
    at(one_of([0, 300, 3000]), world, fun start_node/0).

freeze(Node) ->
    case is_frozen(Node) of
        true ->
            ok;
        false ->
            trace("node ~p freezes", [Node]),
            put({frozen, Node}, []),
            holt_sim_client:frozen(Node),
            Ms = one_of([100, 3000, 20000, 200000]),
            note_trouble(Ms),
            at(Ms, world, fun() -> thaw(Node) end)
    end.

thaw(Node) ->
    trace("node ~p thaws", [Node]),
    [at(0, Node, Fun) || Fun <- lists:reverse(erase({frozen, Node}))],
    is_alive(Node) andalso holt_sim_monitor:is_able(Node) andalso
        holt_sim_monitor:relieve_peers(Node).

%%--------------------------------------------------------------------
%% Helpers

id() ->
    put(id, get(id) + 1) + 1.

between(Min, Max) ->
    Min + rand:uniform(Max - Min + 1) - 1.

chance(Percent) ->
    rand:uniform(100) =< Percent.

one_of(List) ->
    lists:nth(rand:uniform(length(List)), List).

delay() ->
    one_of(setting(delays)).

fetch(Key, Default) ->
    case get(Key) of
        undefined -> Default;
        Value -> Value
    end.

update(Key, Default, Fun) ->
    put(Key, Fun(fetch(Key, Default))),
    ok.

trace(Format, Arguments) ->
    get(is_traced) andalso io:format(user, "~7b " ++ Format ++ "~n", [now() | Arguments]).
