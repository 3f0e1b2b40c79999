%% SPDX-License-Identifier: Apache-2.0
%% @doc Five real nodes that share 2,000 children, in real trouble, judged by a record that is kept
%% outside holt ({@link holt_witness}, {@link holt_lives}).
%%
%% ```
%%   children, on five nodes --- witness ---\
%%   clients: start, stop, kill --- events --- holt_lives:check/2, at each rest
%%   troubles: kills, cuts, drains --------/
%% '''
%%
%%     SEED=n        the same troubles in the same order, though not at the same times
%%     HOLT_SOAK=s   for as many seconds
-module(holt_supervisor_real_SUITE).

-export([all/0, suite/0]).
-compile([export_all, nowarn_export_all]).

-define(SUP, holt_supervisor_real).
-define(NODES, 5).
-define(CHILDREN, holt_ct:extended(2000, 300)).

%% Each has its share of the children.
-define(CLIENTS, 5).

%% HOLT_SOAK adds rounds until its time is over.
-define(ROUNDS, holt_ct:extended(2, 1)).

%% By when each child has to run once after all is healed.
-define(REST_MS, 30000).

%% How many requests of clients come between two troubles, and how long one of them waits before
%% the next one, at most.
-define(WORK, 40).
-define(PAUSE_MS, 40).

all() ->
    [each_child_runs_once].

suite() ->
    [{timetrap, 216000 + 2 * run_ms()}].

run_ms() ->
    list_to_integer(os:getenv("HOLT_SOAK", "0")) * 1000.

each_child_runs_once(_Config) ->
    Seed = list_to_integer(os:getenv("SEED", integer_to_list(rand:uniform(1000000)))),
    ct:pal("SEED=~b", [Seed]),
    _ = rand:seed(exsss, Seed),
    #{nodes := Nodes} = Cluster = holt_test:start_cluster(?NODES, #{seed => Seed}),
    World = #{
        nodes => Nodes,
        seed => Seed,
        witness => holt_witness:start(),
        %% The nodes that clients may ask.
        open => ets:new(open, [public]),
        requests => counters:new(1, [])
    },
    try
        lists:foreach(fun(Node) -> start_sup(Node, World) end, Nodes),
        ok = holt_test:await_in_sync(?SUP, ?REST_MS),
        Clients = start_clients([{Number, 1, []} || Number <- lists:seq(1, ?CLIENTS)], World),
        ok = await_requests(?CHILDREN, World),
        End = erlang:monotonic_time(millisecond) + run_ms(),
        rounds(End, Clients, World, #{}, [])
    after
        holt_test:stop(Cluster)
    end.

%%--------------------------------------------------------------------
%% Rounds: troubles in any order, then rest; one member comes last, and moves nothing

rounds(End, Clients, World, Before, Counts) ->
    lists:foreach(
        fun(Trouble) ->
            ok = note({trouble, holt_record:now_ns(), Trouble}, World),
            ok = trouble(Trouble, World),
            ok = await_requests(?WORK, World)
        end,
        shuffled([kill, kill_two, cut, drain, stop, crash])
    ),
    Left = stop_clients(Clients),
    Late = last_to_come(World),
    ok = holt_test:heal(),
    {Quiet, Count} = rest(World, Before),
    ok = join(Late, World),
    {Known, _} = rest(World, Quiet),
    All = [Count | Counts],
    case length(All) < ?ROUNDS orelse erlang:monotonic_time(millisecond) < End of
        true ->
            rounds(End, start_clients(Left, World), World, Known, All);
        false ->
            %% rebar3 shows what Common Test prints only after a failure.
            io:format(user, "~n~b rounds: ~p~n", [length(All), lists:foldl(fun sum/2, #{}, All)])
    end.

sum(One, Other) ->
    maps:merge_with(
        fun
            (longest_gap_ms, A, B) -> max(A, B);
            (_, A, B) -> A + B
        end,
        One,
        Other
    ).

%% All that are dead are started again, but for one; if there is none then a member leaves.
last_to_come(World) ->
    case closed(World) of
        [] ->
            Late = leaver(World),
            ok = stop_sup(Late, World),
            Late;
        [Late | Others] ->
            lists:foreach(fun(Node) -> restart(Node, World) end, Others),
            Late
    end.

join(Node, World) ->
    Begin = holt_record:now_ns(),
    _ = is_running(Node) orelse holt_test:restart(Node),
    ok = start_sup(Node, World),
    ok = await_met(World),
    ok = holt_test:await_in_sync(?SUP, ?REST_MS),
    note({joined, Begin, holt_record:now_ns(), Node}, World).

%%--------------------------------------------------------------------
%% Troubles

trouble(kill, World) ->
    _ = length(open(World)) > 3 orelse restart(hd(closed(World)), World),
    kill([any(open(World))], World);
trouble(kill_two, World) ->
    ok = restart_all(World),
    kill(lists:sublist(shuffled(open(World)), 2), World);
trouble(cut, World) ->
    %% One alone, or some.
    {Left, Right} = lists:split(rand:uniform(2), shuffled(open(World))),
    lists:foreach(
        fun({One, Other}) ->
            ok = note({cut, holt_record:now_ns(), One, Other}, World),
            ok = holt_test:cut(One, Other)
        end,
        [{One, Other} || One <- Left, Other <- Right]
    );
trouble(drain, World) ->
    Node = leaver(World),
    ok = note({trouble, holt_record:now_ns(), {drain, Node}}, World),
    ok = holt_test:call(Node, fun drain/0),
    ok = stop_sup(Node, World),
    start_sup(Node, World);
trouble(stop, World) ->
    Node = leaver(World),
    ok = stop_sup(Node, World),
    start_sup(Node, World);
trouble(crash, World) ->
    Name = fun(Module) -> fun() -> [whereis(Module:process_name(?SUP))] end end,
    Some = fun() -> lists:sublist([Keeper || {_, Keeper, _} <- holt_keepers:all(?SUP)], 5) end,
    _ = [kill_processes(Which, World) || Which <- [Name(holt_children), Name(holt_replica), Some]],
    Node = kill_processes(fun() -> [whereis(?SUP)] end, World),
    ok = note({trouble, holt_record:now_ns(), {root, Node}}, World),
    start_sup(Node, World).

%% On a node; or what is known of some that are left.
drain() ->
    case holt_supervisor:drain(?SUP, #{timeout => ?REST_MS}) of
        ok ->
            ok;
        Error ->
            Left = [
                {holt_supervisor:explain(?SUP, Id), holt_keepers:find(?SUP, Id)}
             || {Id, _, _, _} <- holt_supervisor:which_children(?SUP),
                {here, _, _, _, _, _, _} <- [holt_nif:child_get(?SUP, Id)]
            ],
            {Error, lists:sublist(Left, 5)}
    end.

%% Who is to leave: what he alone has started, or has heard of the dead, would be lost with him, so
%% all have met before, and know the same of them.
leaver(World) ->
    ok = holt_test:heal(),
    ok = note({healed, holt_record:now_ns()}, World),
    ok = await_met(World),
    AreLevel = fun() ->
        Known = lists:usort(known_of_dead(World)),
        length(Known) =:= 1 orelse {known_of_dead, Known}
    end,
    ok = holt_ct:wait_until(AreLevel, ?REST_MS),
    any(open(World)).

known_of_dead(World) ->
    [
        lists:sort([
            {Actor, Version, Fingerprint}
         || #{actor := Actor, sight := Sight, version := Version, fingerprint := Fingerprint} <-
                maps:get(actors, holt_test:call(At, holt_cluster, info, [?SUP])),
            Sight =/= self,
            Sight =/= connected,
            Fingerprint =/= 0
        ])
     || At <- open(World)
    ].

await_met(World) ->
    Up = open(World),
    All = #{members => length(Up), timeout => ?REST_MS},
    lists:foreach(
        fun(At) -> ok = holt_test:call(At, holt_cluster, await_ready, [?SUP, All]) end, Up
    ).

kill(Nodes, World) ->
    _ = [ets:delete(maps:get(open, World), Node) || Node <- Nodes],
    Begin = holt_record:now_ns(),
    %% In the same instant.
    _ = os:cmd(lists:concat(["kill -KILL" | [" " ++ holt_test:os_pid(Node) || Node <- Nodes]])),
    holt_ct:wait_until(fun() -> not lists:any(fun is_running/1, Nodes) end),
    End = holt_record:now_ns(),
    lists:foreach(fun(Node) -> note({killed, Begin, End, Node}, World) end, Nodes).

is_running(Node) ->
    try
        is_list(holt_test:os_pid(Node))
    catch
        error:badarg -> false
    end.

restart_all(World) ->
    lists:foreach(fun(Node) -> restart(Node, World) end, closed(World)).

restart(Node, World) ->
    ok = holt_test:restart(Node),
    start_sup(Node, World).

kill_processes(Which, World) ->
    Node = any(open(World)),
    ok = note({trouble, holt_record:now_ns(), {crash, Node}}, World),
    _ = holt_test:call(Node, fun() ->
        [{exit(Pid, kill), holt_ct:exit_of(Pid)} || Pid <- Which(), is_pid(Pid)]
    end),
    Node.

%% Crashes come faster here than anybody's patience, and so do members.
start_sup(Node, #{open := Open}) ->
    Options = #{
        name => ?SUP,
        settle_ms => 200,
        vector_interval_ms => 200,
        max_restarts => 1000,
        backoff => #{initial => 10}
    },
    ok = holt_test:call(Node, fun() ->
        %% Children are killed on purpose.
        ok = logger:set_primary_config(level, critical),
        {ok, Root} = holt_supervisor:start_link(Options),
        true = unlink(Root),
        ok
    end),
    true = ets:insert(Open, {Node}),
    ok.

stop_sup(Node, #{open := Open}) ->
    true = ets:delete(Open, Node),
    holt_test:call(Node, holt_supervisor, stop, [?SUP]).

open(#{open := Open}) ->
    lists:sort([Node || {Node} <- ets:tab2list(Open)]).

closed(#{nodes := Nodes} = World) ->
    Nodes -- open(World).

%%--------------------------------------------------------------------
%% Clients

%% Each has ids of its own, so nobody ends what another one is about to start.
start_clients(Clients, World) ->
    [spawn_link(fun() -> client(Client, World) end) || Client <- Clients].

stop_clients(Clients) ->
    _ = [Client ! {stop, self()} || Client <- Clients],
    [
        receive
            {Client, Left} -> Left
        end
     || Client <- Clients
    ].

client({_, _, Ids} = Client, World) ->
    IsFull = length(Ids) >= ?CHILDREN div ?CLIENTS,
    receive
        {stop, From} -> From ! {self(), Client}
    after case IsFull of
        true -> rand:uniform(?PAUSE_MS);
        false -> 0
    end ->
        Next =
            case IsFull of
                true -> end_one(Client, World);
                false -> start_one(Client, World)
            end,
        ok = counters:add(maps:get(requests, World), 1, 1),
        client(Next, World)
    end.

start_one({Number, Next, Ids}, #{witness := Witness} = World) ->
    Restart = lists:nth(1 + Next rem 2, [permanent, transient]),
    Id = {Restart, Number, Next},
    Spec = (holt_ct_child:spec(Id, #{witness => Witness}))#{restart => Restart},
    case ask(started, start_child, Spec, Id, World) of
        {ok, _} -> {Number, Next + 1, [Id | Ids]};
        _ -> {Number, Next + 1, Ids}
    end.

end_one({Number, Next, Ids}, #{witness := Witness} = World) ->
    Id = any(Ids),
    Pid = holt_witness:find(Witness, Id),
    case {rand:uniform(3), Id} of
        {1, _} when is_pid(Pid) ->
            %% It is started again.
            true = exit(Pid, kill),
            {Number, Next, Ids};
        {2, {transient, _, _}} when is_pid(Pid) ->
            ok = holt_ct_child:exit(Pid, normal),
            {Number, Next, lists:delete(Id, Ids)};
        _ ->
            _ = ask(stopped, terminate_child, Id, Id, World),
            {Number, Next, lists:delete(Id, Ids)}
    end.

ask(What, Function, Argument, Id, World) ->
    Node = any(open(World)),
    Begin = holt_record:now_ns(),
    Answer =
        try
            holt_test:call(Node, holt_supervisor, Function, [?SUP, Argument])
        catch
            %% Its node, or the supervisor there, has ended.
            Class:Reason -> {Class, Reason}
        end,
    End =
        case Answer of
            ok -> holt_record:now_ns();
            {ok, _} -> holt_record:now_ns();
            _ -> infinity
        end,
    ok = note({What, Begin, End, Node, Id}, World),
    Answer.

await_requests(Count, #{requests := Requests}) ->
    Until = counters:get(Requests, 1) + Count,
    IsDone = fun() ->
        Now = counters:get(Requests, 1),
        Now >= Until orelse {requests, Now, Until}
    end,
    holt_ct:wait_until(IsDone, 60000).

note(Event, #{witness := Witness}) ->
    holt_witness:note(Witness, Event).

%%--------------------------------------------------------------------
%% At rest

%% Nothing is going on and nothing is in the way: soon the record has to be good, and all members
%% know what is there.
rest(#{witness := Witness} = World, Before) ->
    Begin = erlang:monotonic_time(millisecond),
    {Events, Known} = rest_until(Begin + ?REST_MS, World, Before),
    Count = holt_lives:count(Events),
    ct:pal("at rest after ~b ms: ~p", [erlang:monotonic_time(millisecond) - Begin, Count]),
    ok = holt_witness:forget(Witness),
    {Known, Count}.

rest_until(Deadline, #{witness := Witness, seed := Seed} = World, Before) ->
    Up = open(World),
    Lives = lists:sort(lists:append([holt_test:call(At, fun holt_ct_child:lives/0) || At <- Up])),
    Events = holt_witness:events(Witness) ++ [{rest, holt_record:now_ns(), Lives}],
    {Violations, Known} = holt_lives:check(Events, Before),
    Differences = [{known, At, difference(At, Lives)} || At <- Up],
    Wrong = Violations ++ [D || {_, _, Both} = D <- Differences, Both =/= {[], []}],
    case Wrong =:= [] orelse erlang:monotonic_time(millisecond) > Deadline of
        true when Wrong =:= [] ->
            {Events, Known};
        true ->
            Some = lists:sublist(Wrong, 5),
            ct:pal("SEED=~b~n~b wrong: ~p", [Seed, length(Wrong), Some]),
            ct:pal("of ~P", [story(element(2, hd(Wrong)), Events), 10000]),
            _ = [
                ct:pal("~p says ~p", [At, holt_test:call(At, holt_cluster, Function, [?SUP])])
             || At <- Up, Function <- [info, peers]
            ],
            holt_ct_watch:violation({wrong, length(Wrong), Some, {seed, Seed}});
        false ->
            rest_until(Deadline, World, Before)
    end.

%% Which children a member does not know, and which it knows that are not there.
difference(Node, Lives) ->
    Children = holt_test:call(Node, holt_supervisor, which_children, [?SUP]),
    Known = lists:sort([{Id, Pid} || {Id, Pid, _, _} <- Children]),
    {ordsets:subtract(Lives, Known), ordsets:subtract(Known, Lives)}.

%% All that is known of a child, and what has happened to nodes.
story(Id, Events) ->
    [
        {Event, [node(Pid) || Pid <- tuple_to_list(Event), is_pid(Pid)]}
     || Event <- Events,
        element(1, Event) =/= rest,
        lists:member(Id, tuple_to_list(Event)) orelse
            lists:member(element(1, Event), [killed, cut, healed, joined, trouble])
    ].

shuffled(List) ->
    [Item || {_, Item} <- lists:sort([{rand:uniform(), Item} || Item <- List])].

any(List) ->
    lists:nth(rand:uniform(length(List)), List).
