%% SPDX-License-Identifier: Apache-2.0
%% @doc A property of the scheduler, its lanes, readiness and many keepers together.
%%
%% A scenario is a supervisor on three nodes, a few healthy children among odd ones, and a list of
%% commands that overlap in time. Whatever the odd children do, and whatever is done to them:
%%
%% <ul>
%% <li>every request is answered;</li>
%% <li>every call to a healthy child succeeds, and it can be moved, drained and terminated;</li>
%% <li>each healthy child ends up running once, with all that it has acknowledged;</li>
%% <li>no other child is lost or doubled, and a terminated one stays gone;</li>
%% <li>every slot is freed and every gate reopens.</li>
%% </ul>
%%
%% The test uses the public API. It finds a keeper as the parent of its child. `SEED' is the first
%% seed and `SCENARIOS' their number. A scenario that fails is shrunk for `SHRINK_SECONDS'.
-module(holt_independence_SUITE).

-compile([export_all, nowarn_export_all]).

-define(TOGETHER, 12).
-define(HEALTHY, 8).
-define(ODD_KINDS, [failing, failing, ignoring, slow, crashing, linked, busy]).
%% This is less than the 30 s after which a blamed node is tried again.
-define(WAIT_MS, 12000).

suite() ->
    [{timetrap, {minutes, 5 + number("SCENARIOS", 0) div 20}}].

all() ->
    [children_are_independent].

end_per_testcase(_Case, _Config) ->
    holt_test:stop().

children_are_independent(_Config) ->
    #{nodes := Nodes} = holt_test:start_cluster(3),
    _ = [ok = holt_test:call(Node, logger, set_primary_config, [level, none]) || Node <- Nodes],
    %% OTP can raise `badfun' when several processes call a fun whose module is not loaded yet:
    %% https://github.com/erlang/otp/issues/10205
    _ = [{module, _} = holt_test:call(Node, code, ensure_loaded, [?MODULE]) || Node <- Nodes],
    First = number("SEED", 1),
    Count = number("SCENARIOS", holt_ct:extended(48, ?TOGETHER)),
    play_seeds(lists:seq(First, First + Count - 1), Nodes).

play_seeds([], _Nodes) ->
    ok;
play_seeds(Seeds, Nodes) ->
    {Now, Later} = lists:split(min(?TOGETHER, length(Seeds)), Seeds),
    case failures([draw(Seed) || Seed <- Now], Nodes) of
        [] -> play_seeds(Later, Nodes);
        Failures -> report(Failures, Nodes)
    end.

report([First | _] = Failures, Nodes) ->
    _ = [print("seed ~b: ~0tP", [Seed, Why, 40]) || {#{seed := Seed}, Why} <- Failures],
    Deadline = now_ms() + 1000 * number("SHRINK_SECONDS", 40),
    {#{seed := Failed} = Smallest, Reason} = shrink(First, Nodes, Deadline),
    print("shrunk to ~tp~nwhich fails with ~tP", [Smallest, Reason, 40]),
    Replay = io_lib:format("make test ONLY=~s SEED=~b SCENARIOS=1", [?MODULE, Failed]),
    holt_ct_watch:violation({lists:flatten(Replay), Reason}).

print(Format, Arguments) ->
    io:format(user, Format ++ "~n", Arguments).

number(Variable, Default) ->
    case os:getenv(Variable, "") of
        "" -> Default;
        Text -> list_to_integer(Text)
    end.

now_ms() ->
    erlang:monotonic_time(millisecond).

%%--------------------------------------------------------------------
%% Scenarios

%% Members are numbered. The first one always runs, and all callers are on its node.
draw(Seed) ->
    _ = rand:seed(exsss, Seed),
    Kinds = [pick(?ODD_KINDS) || _ <- lists:seq(1, rand:uniform(3))],
    Odd = lists:usort([{Kind, N} || Kind <- Kinds, N <- lists:seq(1, 1 + rand:uniform(4))]),
    Healthy = [{healthy, N} || N <- lists:seq(1, ?HEALTHY)],
    Commands = [{pick([0, 0, 5, 30, 150]), command(Healthy, Odd)} || _ <- lists:seq(1, 24)],
    #{
        seed => Seed,
        redistribution => pick([passive, active]),
        restart => pick([permanent, transient]),
        children => Healthy ++ Odd,
        commands => Commands
    }.

command(Healthy, Odd) ->
    Any = pick(pick([Healthy, Odd])),
    pick([
        {start, Any},
        {start, {pick([healthy | ?ODD_KINDS]), 100 + rand:uniform(1000000)}},
        {terminate, Any},
        {restart, Any},
        {move, Any, rand:uniform(3)},
        {move, Any, rand:uniform(3)},
        {call, Any},
        {kill_child, pick(Odd)},
        {kill_keeper, pick(Odd)},
        {drain, pick([2, 3])},
        {stop_and_start, pick([2, 3])}
    ]).

pick(List) ->
    lists:nth(rand:uniform(length(List)), List).

%% Plays variants that each lack a share of the commands, and goes on with the smallest that fails.
shrink({#{commands := Commands} = Scenario, _} = Failure, Nodes, Deadline) ->
    Count = length(Commands),
    Variants = lists:usort([
        Scenario#{commands := lists:sublist(Commands, From) ++ drop(From + Size, Commands)}
     || Size <- [max(1, Count div Parts) || Parts <- [2, 4, 8]],
        From <- lists:seq(0, Count - 1, Size)
    ]),
    case now_ms() < Deadline andalso failures(Variants, Nodes) of
        [_ | _] = Failures ->
            Sized = [{length(map_get(commands, S)), F} || {S, _} = F <- Failures],
            {_, Smallest} = lists:min(Sized),
            shrink(Smallest, Nodes, Deadline);
        _ ->
            Failure
    end.

drop(Count, List) ->
    lists:nthtail(min(Count, length(List)), List).

%% Each scenario has a supervisor of its own, so several can be played at once.
failures(Scenarios, [Front | _] = Nodes) ->
    Requests = [erpc:send_request(Front, ?MODULE, play, [S, Nodes]) || S <- Scenarios],
    Results = [erpc:receive_response(Request) || Request <- Requests],
    [{Scenario, Why} || {Scenario, {failed, Why}} <- lists:zip(Scenarios, Results)].

%%--------------------------------------------------------------------
%% Playing, on the first node

play(#{children := Children, commands := Commands} = Scenario, Nodes) ->
    Sup = list_to_atom("independent_" ++ integer_to_list(erlang:unique_integer([positive]))),
    World = Scenario#{sup => Sup, nodes => Nodes, book => ets:new(book, [public, bag])},
    try
        _ = [ok = start_member(Node, World) || Node <- Nodes],
        _ = [ok = await_member(Node, World) || Node <- Nodes],
        _ = [{ok, _} = start_child(Id, World) || Id <- Children],
        _ = erpc:multicall(Nodes, holt_ct_neighbour, spoil, [Sup]),
        Client = launch(client, fun() -> client(World) end),
        Requests = lists:foldl(fun(Step, Acc) -> issue(Step, Acc, World) end, [], Commands),
        lists:foreach(fun await_answer/1, lists:reverse(Requests)),
        true = ets:insert(map_get(book, World), {finished}),
        ok = await_answer(Client),
        ok = check_children(World),
        ok = check_rest(World)
    catch
        throw:Why -> {failed, Why};
        Class:Reason:Stack -> {failed, {Class, Reason, lists:sublist(Stack, 2)}}
    after
        _ = erpc:multicall(Nodes, ?MODULE, kill_member, [Sup])
    end.

%% Commands overlap, except that those for one child, and those for members, keep their order.
issue({PauseMs, Command}, Requests, World) ->
    timer:sleep(PauseMs),
    Earlier = [Pid || {Other, Pid, _} <- Requests, subject(Other) =:= subject(Command)],
    Run = fun() ->
        lists:foreach(fun await_exit/1, Earlier),
        run(Command, World)
    end,
    [launch(Command, Run) | Requests].

subject({Name, _Member}) when Name =:= drain; Name =:= stop_and_start -> members;
subject(Command) -> element(2, Command).

launch(Command, Run) ->
    {Pid, Monitor} = spawn_monitor(fun() -> exit({result, catch Run()}) end),
    {Command, Pid, Monitor}.

await_exit(Pid) ->
    Monitor = monitor(process, Pid),
    receive
        {'DOWN', Monitor, process, Pid, _} -> ok
    end.

await_answer({Command, Pid, Monitor}) ->
    receive
        {'DOWN', Monitor, process, Pid, {result, ok}} -> ok;
        {'DOWN', Monitor, process, Pid, {result, Wrong}} -> throw({Command, Wrong})
    after ?WAIT_MS + 2000 ->
        throw({Command, no_answer, process_info(Pid, current_stacktrace)})
    end.

%% Calls the healthy children that no command terminates, until the last command has finished.
client(#{children := Children, commands := Commands, book := Book} = World) ->
    Ids = [Id || {healthy, _} = Id <- Children, not lists:keymember({terminate, Id}, 2, Commands)],
    Wrong = [{Id, Result} || Id <- Ids, Result <- [run({call, Id}, World)], Result =/= ok],
    case {Wrong, ets:member(Book, finished)} of
        {[], false} ->
            timer:sleep(30),
            client(World);
        {[], true} ->
            ok;
        _ ->
            Wrong
    end.

%% Returns `ok', or what was wrong with the answer.
run({start, Id}, World) ->
    Existed = exists(Id, World),
    judge(Id, start_child(Id, World), fun
        ({ok, _}) -> not Existed;
        ({error, {already_started, _}}) -> Existed;
        (_) -> false
    end);
run({terminate, Id}, #{sup := Sup, book := Book} = World) ->
    Existed = exists(Id, World),
    Answer = holt_supervisor:terminate_child(Sup, Id),
    true = ets:delete(Book, Id),
    case {Answer, Existed, may_end(Id, World)} of
        {ok, true, _} -> ok;
        {{error, not_found}, false, _} -> ok;
        {{error, not_found}, true, true} -> ok;
        _ -> {answer, Answer, existed, Existed}
    end;
run({restart, Id}, #{sup := Sup} = World) ->
    Existed = exists(Id, World),
    judge(Id, holt_supervisor:restart_child(Sup, Id), fun
        ({error, not_found}) -> not Existed;
        ({error, running}) -> Existed;
        %% It was between two processes.
        ({ok, _}) -> Existed;
        (_) -> false
    end);
run({move, Id, Member}, #{sup := Sup, nodes := Nodes} = World) ->
    Existed = exists(Id, World),
    judge(Id, holt_supervisor:move(Sup, Id, lists:nth(Member, Nodes)), fun
        ({error, not_found}) -> not Existed;
        ({ok, _}) -> Existed;
        %% A member may be draining or stopping, and the child may be in another move.
        ({error, {Why, _Node}}) -> lists:member(Why, [no_node_available, no_instance]);
        ({error, not_running}) -> Existed;
        (_) -> false
    end);
run({call, {healthy, _} = Id}, #{sup := Sup, book := Book} = World) ->
    Item = erlang:unique_integer([positive]),
    case {exists(Id, World), catch holt_supervisor:call(Sup, Id, {add, Item}, ?WAIT_MS)} of
        {true, ok} -> note(Book, {Id, {item, Item}});
        {false, {'EXIT', {noproc, _}}} -> ok;
        Wrong -> Wrong
    end;
run({call, Id}, #{sup := Sup}) ->
    _ = (catch holt_supervisor:call(Sup, Id, items, 500)),
    ok;
run({kill_child, Id}, World) ->
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, pids(Id, World));
run({kill_keeper, Id}, World) ->
    Kill = fun(Pid) -> erpc:call(node(Pid), ?MODULE, kill_parent, [Pid]) end,
    lists:foreach(Kill, pids(Id, World));
run({drain, Member}, #{sup := Sup, nodes := Nodes}) ->
    Node = lists:nth(Member, Nodes),
    %% A child that starts nowhere may stay, so the drain need not return `ok'.
    _ = holt_supervisor:drain({Sup, Node}, #{timeout => 0}),
    await(fun() -> [{not_drained, Id} || {{healthy, _} = Id, _} <- alive(Sup, [Node])] end),
    erpc:call(Node, holt_cluster, attributes, [Sup, #{weight => 1}]);
run({stop_and_start, Member}, #{sup := Sup, nodes := Nodes} = World) ->
    Node = lists:nth(Member, Nodes),
    ok = erpc:call(Node, holt_supervisor, stop, [Sup]),
    ok = start_member(Node, World),
    await_member(Node, World).

%% An odd child may get any answer, as long as it gets one.
judge({healthy, _}, Answer, IsRight) ->
    case IsRight(Answer) of
        true -> ok;
        false -> {answer, Answer}
    end;
judge(_Odd, _Answer, _IsRight) ->
    ok.

start_child(Id, #{sup := Sup, restart := Restart, book := Book}) ->
    Answer = holt_supervisor:start_child(Sup, holt_ct_neighbour:spec(Sup, Id, Restart)),
    case Answer of
        {ok, _} -> ok = note(Book, {Id, started});
        _ -> ok
    end,
    Answer.

note(Book, Entry) ->
    true = ets:insert(Book, Entry),
    ok.

exists(Id, #{book := Book}) ->
    ets:member(Book, Id).

pids(Id, #{sup := Sup}) ->
    [Pid || {Of, Pid, _, _} <- holt_supervisor:which_children(Sup), Of =:= Id, is_pid(Pid)].

kill_parent(Pid) ->
    case process_info(Pid, parent) of
        {parent, Keeper} -> exit(Keeper, kill);
        undefined -> true
    end.

%%--------------------------------------------------------------------
%% Members

start_member(Node, #{sup := Sup, nodes := Nodes, redistribution := Redistribution}) ->
    Options = #{
        name => Sup,
        members => Nodes,
        redistribution => Redistribution,
        handoff => true,
        handoff_ms => 3000,
        backoff => #{initial => 20, factor => 2, max => 200},
        quarantine_ms => 300
    },
    erpc:call(Node, fun() ->
        %% With the caller's group leader, it would log on the caller's node.
        true = group_leader(whereis(user), self()),
        {ok, Root} = holt_supervisor:start_link(Options),
        true = unlink(Root),
        ok
    end).

await_member(Node, #{sup := Sup}) ->
    erpc:call(Node, holt_cluster, await_ready, [Sup, #{members => 3, timeout => ?WAIT_MS}]).

kill_member(Sup) ->
    [exit(Root, kill) || Root <- [whereis(Sup)], is_pid(Root)].

%%--------------------------------------------------------------------
%% The oracle

check_children(#{sup := Sup, nodes := Nodes, book := Book} = World) ->
    Expected = [Id || {Id, started} <- ets:tab2list(Book)],
    await(fun() ->
        Alive = [Id || {Id, _} <- alive(Sup, Nodes)],
        Lists = [holt_supervisor:which_children({Sup, Node}) || Node <- Nodes],
        Listed = [[Id || {Id, _, _, _} <- List] || List <- Lists],
        Kept = [Id || Id <- Expected, not may_end(Id, World)],
        lists:usort(
            [{doubled_or_returned, Id} || Ids <- [Alive | Listed], Id <- Ids -- Expected] ++
                [{lost, Id} || Ids <- Listed, Id <- Kept -- Ids] ++
                [{down, Id} || {Kind, _} = Id <- Kept -- Alive, can_run(Kind)]
        )
    end),
    lists:foreach(fun(Id) -> check_items(Id, World) end, [Id || {healthy, _} = Id <- Expected]).

can_run(Kind) ->
    lists:member(Kind, [healthy, slow, linked, busy]).

%% As in OTP, a link carries `shutdown' from a child that is terminated, and that ends a transient
%% one. No move may do the same.
may_end({ignoring, _}, _World) ->
    true;
may_end({linked, _}, #{restart := transient, commands := Commands}) ->
    lists:any(fun({_, Command}) -> stops_linked(Command) end, Commands);
may_end(_Id, _World) ->
    false.

stops_linked({terminate, {linked, _}}) -> true;
stops_linked(_Command) -> false.

check_items(Id, #{sup := Sup, book := Book}) ->
    Acknowledged = lists:sort([Item || {_, {item, Item}} <- ets:lookup(Book, Id)]),
    case lists:sort(holt_supervisor:call(Sup, Id, items, ?WAIT_MS)) of
        Acknowledged -> ok;
        Items -> throw({state, Id, lost, Acknowledged -- Items, extra, Items -- Acknowledged})
    end.

%% Children that keep crashing or failing take a slot now and then, which the check allows.
check_rest(#{sup := Sup, nodes := Nodes}) ->
    Pids = [Pid || {_, Pid} <- alive(Sup, Nodes)],
    Courier = holt_courier:process_name(Sup),
    IsOurs = fun({_, Subject, Details}) ->
        lists:member(Subject, [Sup | Pids]) orelse Details =:= Courier
    end,
    Answers = erpc:multicall(Nodes, holt_ct_rest, await, [IsOurs, ?WAIT_MS]),
    case lists:usort(Answers) of
        [{ok, []}] -> ok;
        _ -> throw({not_at_rest, Answers})
    end.

alive(Sup, Nodes) ->
    lists:append([erpc:call(Node, holt_ct_neighbour, alive, [Sup]) || Node <- Nodes]).

%% Waits until the function finds nothing wrong.
await(Find) ->
    await(Find, now_ms() + ?WAIT_MS).

await(Find, Deadline) ->
    case {Find(), now_ms() < Deadline} of
        {[], _} ->
            ok;
        {_, true} ->
            timer:sleep(50),
            await(Find, Deadline);
        {Wrong, false} ->
            throw(Wrong)
    end.
