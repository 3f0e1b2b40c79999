%% SPDX-License-Identifier: Apache-2.0
%% @doc Groups beside those of `pg'.  How long does it take to join and to leave a
%% large one, to monitor it, and until all members on three nodes have a message?
-module(bench_groups).

%% On the conductor
-export([section/2]).
%% On a node
-export([start/1, join_leave/3, monitor_demonitor/4, publish/2, await/1]).

-export_type([contender/0]).

-type contender() :: holt | pg.

%% Its members are the same processes in both.
-define(GROUP, members).
%% A group of several sizes, and a scope of pg for it.
-define(SIZES, sizes).
-define(SIZES_PG, bench_groups_sizes).
%% How many of them on this node still wait for the message.
-define(WAITING, bench_groups_waiting).

-define(MEMBERS, 9999).
%% Members of a group, and how often somebody joins and leaves it.
-define(GROUPS, [{10, 20000}, {1000, 5000}, {100000, 100}]).
%% Members of a group, its other monitors, and how often a process monitors and demonitors it.
-define(MONITORED, [{1000, 1, 4000}, {1000, 0, 2000}, {10, 0, 20000}]).
%% A scheduler that spins would count as CPU time.
-define(NO_SPINNING, ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"]).

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("groups", "on three nodes, 10,000 members"),
    bench_nodes:with(Setup, ["a"], [pg], fun([A], Contenders, Beside) ->
        ok = bench_nodes:call(A, ?MODULE, start, [0]),
        lists:foreach(
            fun({Members, Times}) ->
                Each = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
                    bench_nodes:call(A, ?MODULE, join_leave, [Contender, Members, Times])
                end),
                What = io_lib:format("join and leave, ~b members", [Members]),
                Goals = maps:from_list([{pg, 1 / 4} || Members >= 100000]),
                bench_rows:row(What, time, holt, Beside, Goals, Each)
            end,
            ?GROUPS
        )
    end),
    bench_nodes:with(Setup#{args => ?NO_SPINNING}, ["a"], [pg], fun([A], Contenders, Beside) ->
        ok = bench_nodes:call(A, ?MODULE, start, [0]),
        lists:foreach(fun(Load) -> monitors(A, Load, Contenders, Beside, Rounds) end, ?MONITORED)
    end),
    bench_nodes:with(Setup, ["a", "b", "c"], [pg], fun(Nodes, Contenders, _) ->
        [ok = bench_nodes:call(Node, ?MODULE, start, [?MEMBERS div 3]) || Node <- Nodes],
        [ok = bench_nodes:call(Node, ?MODULE, await, [?MEMBERS]) || Node <- Nodes],
        Names = [bench_nodes:name(Node) || Node <- Nodes],
        All = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
            bench_nodes:call(hd(Nodes), ?MODULE, publish, [Contender, Names])
        end),
        [
            bench_rows:row(
                ["publish to 10k members, ", What],
                time,
                holt,
                [{pg, "get_members and !"}],
                #{pg => 1 / 1.5},
                bench_rows:part(Key, All)
            )
         || {What, Key} <- [{"the call", call}, {"until all have it", all}]
        ]
    end).

-spec monitors(bench_nodes:bench_node(), Load, [contender()], [bench_rows:other()], Rounds) ->
    ok
when
    Load :: {Members :: pos_integer(), Others :: 0..1, Times :: pos_integer()},
    Rounds :: pos_integer().
monitors(Node, {Members, Others, Times}, Contenders, Beside, Rounds) ->
    Each = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
        bench_nodes:call(Node, ?MODULE, monitor_demonitor, [Contender, Members, Others, Times])
    end),
    {Which, Goals} =
        case Others of
            0 -> {"lone", #{}};
            1 -> {"second", #{pg => 10}}
        end,
    What = io_lib:format("CPU of a ~s monitor, ~b members", [Which, Members]),
    bench_rows:row(What, time, holt, Beside, Goals, Each).

%%--------------------------------------------------------------------
%% On a node

%% @doc A scope, owned by a process that stays, and so many members of a group of it and of pg.
-spec start(Members :: pos_integer()) -> ok.
start(Members) ->
    Parent = self(),
    Holder = spawn(fun() ->
        {ok, _} = holt_group:start_link(#{name => bench_groups}),
        ok = persistent_term:put(?WAITING, atomics:new(1, [])),
        Pids = [spawn_link(fun member/0) || _ <- lists:seq(1, Members)],
        [ok = join(Contender, ?GROUP, Pids) || Contender <- [holt, pg], Members > 0],
        Parent ! {self(), ready},
        receive
            never -> ok
        end
    end),
    receive
        {Holder, ready} -> ok
    end.

%% @doc Wait until this node knows so many members.
-spec await(Members :: pos_integer()) -> ok.
await(Members) ->
    case {holt_group:count(bench_groups, ?GROUP), length(pg:get_members(bench_pg, ?GROUP))} of
        {Members, Members} ->
            ok;
        _ ->
            receive
            after 1 -> await(Members)
            end
    end.

%% @doc Nanoseconds for joining a group of so many members and leaving it again, on average.
-spec join_leave(contender(), Members :: pos_integer(), Times :: pos_integer()) -> float().
join_leave(Contender, Members, Times) ->
    Run = fun() -> again(Contender, self(), Times) end,
    in_group(Contender, Members, fun bench_names:now_ns/0, Run) / Times.

%% @doc CPU nanoseconds for a monitor and its demonitor beside so many other monitors, on average.
-spec monitor_demonitor(contender(), Members, Others :: non_neg_integer(), Times) -> float() when
    Members :: pos_integer(), Times :: pos_integer().
monitor_demonitor(Contender, Members, Others, Times) ->
    {Module, Scope} =
        case Contender of
            holt -> {holt_group, bench_groups};
            pg -> {pg, ?SIZES_PG}
        end,
    Monitor = fun(_) -> element(1, Module:monitor(Scope, ?SIZES)) end,
    Demonitor = fun(Ref) -> ok = Module:demonitor(Scope, Ref) end,
    Run = fun() ->
        Refs = lists:map(Monitor, lists:seq(1, Others)),
        lists:foreach(fun(N) -> Demonitor(Monitor(N)) end, lists:seq(1, Times)),
        lists:foreach(Demonitor, Refs)
    end,
    Cpu = fun() -> element(1, statistics(runtime)) * 1000000 end,
    in_group(Contender, Members, Cpu, Run) / Times.

%% Returns the nanoseconds that a function takes while the group has so many members.
-spec in_group(contender(), Members :: pos_integer(), Clock, fun(() -> ok)) -> integer() when
    Clock :: fun(() -> Nanoseconds :: integer()).
in_group(Contender, Members, Clock, Run) ->
    Pids = [spawn(fun member/0) || _ <- lists:seq(1, Members)],
    %% To leave a large group takes pg longer than all that is measured: it ends with its scope.
    {ok, Pg} = pg:start(?SIZES_PG),
    ok = join(Contender, ?SIZES, Pids),
    Start = Clock(),
    ok = Run(),
    End = Clock(),
    ok = gen_server:stop(Pg),
    [exit(Pid, kill) || Pid <- Pids],
    ok = await_empty(),
    End - Start.

again(_Contender, _Pid, 0) ->
    ok;
again(Contender, Pid, Times) ->
    ok = join(Contender, ?SIZES, Pid),
    ok = leave(Contender, ?SIZES, Pid),
    again(Contender, Pid, Times - 1).

await_empty() ->
    case holt_group:count(bench_groups, ?SIZES) of
        0 ->
            ok;
        _ ->
            receive
            after 1 -> await_empty()
            end
    end.

%% @doc Nanoseconds that the call takes, and until each member has the message.
-spec publish(contender(), Nodes :: [node()]) -> #{call | all => integer()}.
publish(Contender, Nodes) ->
    Self = self(),
    Waiters = [
        spawn_link(Node, fun() ->
            Members = length(pg:get_local_members(bench_pg, ?GROUP)),
            ok = atomics:put(persistent_term:get(?WAITING), 1, Members),
            true = register(?WAITING, self()),
            Self ! {self(), ready},
            receive
                {all, Now} -> Self ! {self(), Now}
            end
        end)
     || Node <- Nodes
    ],
    [
        receive
            {Waiter, ready} -> ok
        end
     || Waiter <- Waiters
    ],
    Start = bench_names:now_ns(),
    ok = send(Contender, {message, <<"of some length, as messages are">>}),
    Called = bench_names:now_ns(),
    Ends = [
        receive
            {Waiter, End} -> End
        end
     || Waiter <- Waiters
    ],
    #{call => Called - Start, all => lists:max(Ends) - Start}.

send(holt, Message) ->
    {ok, _} = holt_group:publish(bench_groups, ?GROUP, Message),
    ok;
send(pg, Message) ->
    lists:foreach(fun(Pid) -> Pid ! Message end, pg:get_members(bench_pg, ?GROUP)).

%%--------------------------------------------------------------------
%% Internal

join(holt, Group, Pids) -> holt_group:join(bench_groups, Group, Pids);
join(pg, Group, Pids) -> pg:join(pg_scope(Group), Group, Pids).

leave(holt, Group, Pids) -> holt_group:leave(bench_groups, Group, Pids);
leave(pg, Group, Pids) -> pg:leave(pg_scope(Group), Group, Pids).

pg_scope(?SIZES) -> ?SIZES_PG;
pg_scope(?GROUP) -> bench_pg.

%% The last one on this node that has it says so.
member() ->
    receive
        {message, _} ->
            _ = atomics:sub_get(persistent_term:get(?WAITING), 1, 1) =:= 0 andalso
                (?WAITING ! {all, bench_names:now_ns()}),
            member()
    end.
