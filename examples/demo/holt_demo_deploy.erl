%% SPDX-License-Identifier: Apache-2.0
%% @doc The last part of the demo: named, supervised processes survive a netsplit and a rolling
%% deploy.
-module(holt_demo_deploy).

-include("holt_demo.hrl").

-export([run/2]).

-import(holt_demo_cluster, [call/4, connect/2, disconnect/2]).
-import(holt_demo_report, [say/2, tell/2, measured/2, check/3, timed/1, now_ms/0]).

-define(CARTS, 300).
-define(NETSPLIT_SECONDS, 3).

%% @doc Runs on three connected nodes, and returns the three that replace them.
-spec run([#node{}], Setup :: map()) -> [#node{}].
run([A | _] = Nodes, Setup) ->
    say("~b shopping carts start as named GenServers under the distributed supervisor.", [?CARTS]),
    lists:foreach(fun(Node) -> await_members(Node, 3) end, Nodes),
    _ = step("each cart runs on one node and is found from all three", Nodes, fun() ->
        each_cart(A, fun(Id) -> {ok, _} = holt_demo_cart:open(Id) end)
    end),
    show_placement(Nodes),
    netsplit(Nodes),
    deploy(Nodes, Setup).

-spec netsplit([#node{}]) -> ok.
netsplit([A, B, C] = Nodes) ->
    say("Netsplit: node c is disconnected from a and b for ~b seconds.", [?NETSPLIT_SECONDS]),
    Majority = step("each side has started the carts it could not reach", [A, B], fun() ->
        disconnect(C, [A, B]),
        await_carts([C])
    end),
    show_placement(Nodes),
    timer:sleep(timer:seconds(?NETSPLIT_SECONDS)),
    say("The netsplit heals, and the duplicates on the minority side stop.", []),
    Healed = step("each cart runs once and holds its name", Nodes, fun() -> connect(C, [A, B]) end),
    show_placement(Nodes),
    check("the number of carts restarted on the majority side", 0, length(Majority -- Healed)),
    tell("no cart on the majority side was restarted", []).

-spec deploy([#node{}], map()) -> [#node{}].
deploy(Nodes, Setup) ->
    say("Rolling deploy: nodes with new names replace a, b and c, which get SIGTERM.", []),
    tell("Every cart gets one more item before each step. A cart saves its items", []),
    tell("in the replicated map in terminate/2 and reads them in init/1.", []),
    Letters = ["d", "e", "f"],
    New = lists:foldl(fun(Letter, Old) -> replace(Old, Letter, Setup) end, Nodes, Letters),
    Contents = lists:usort(each_cart(hd(New), fun holt_demo_cart:items/1)),
    check("the items of the carts", [Letters], Contents),
    tell("all ~b carts run once, hold their names and have all 3 items", [?CARTS]),
    New.

-spec replace([#node{}], string(), map()) -> [#node{}].
replace([#node{peer = Peer, os_pid = OsPid} = Old | Rest] = Nodes, Letter, Setup) ->
    _ = each_cart(Old, fun(Id) -> holt_demo_cart:add(Id, Letter) end),
    New = holt_demo_cluster:start_node(Setup, Letter, 1),
    connect(New, Nodes),
    await_members(New, 4),
    What = io_lib:format("~s has joined; ~s stops and hands over its carts", [Letter, letter(Old)]),
    _ = step(What, [New | Rest], fun() -> [] = os:cmd("kill -TERM " ++ OsPid) end),
    await(fun() -> peer:get_state(Peer) =/= running orelse {still_running, Old#node.name} end),
    peer:stop(Peer),
    show_placement(Rest ++ [New]),
    Rest ++ [New].

%% Times an action until each cart runs once on these nodes, and returns the pids.
-spec step(iodata(), [#node{}], fun(() -> term())) -> [pid()].
step(What, Nodes, Action) ->
    {Ms, ok} = timed(fun() ->
        _ = Action(),
        await_carts(Nodes)
    end),
    measured(What, Ms),
    running(Nodes).

-spec await_carts([#node{}]) -> ok.
await_carts(Nodes) ->
    await(fun() ->
        Running = running(Nodes),
        Named = [lists:sort(each_cart(Node, fun holt_demo_cart:pid/1)) || Node <- Nodes],
        lists:usort(Named) =:= [Running] orelse
            #{carts_running => length(Running), unnamed => [length(Running -- N) || N <- Named]}
    end).

-spec await_members(#node{}, pos_integer()) -> ok.
await_members(Node, Count) ->
    Options = #{members => Count, timeout => ?DEADLINE_MS},
    check("joining the cluster", ok, call(Node, holt_cluster, await_ready, [demo_carts, Options])).

-spec await(fun(() -> term())) -> ok.
await(Condition) ->
    holt_test:wait_until(Condition, now_ms() + ?DEADLINE_MS).

-spec running([#node{}]) -> [pid()].
running(Nodes) ->
    lists:sort([Pid || Node <- Nodes, Pid <- call(Node, holt_demo_cart, running, [])]).

-spec each_cart(#node{}, fun((pos_integer()) -> Result)) -> [Result].
each_cart(Node, Fun) ->
    call(Node, lists, map, [Fun, lists:seq(1, ?CARTS)]).

-spec show_placement([#node{}]) -> ok.
show_placement(Nodes) ->
    Counts = [io_lib:format("~b on ~s", [length(running([N])), letter(N)]) || N <- Nodes],
    tell("  carts: ~s", [lists:join(", ", Counts)]).

-spec letter(#node{}) -> string().
letter(#node{name = Name}) ->
    lists:sublist(atom_to_list(Name), 1).
