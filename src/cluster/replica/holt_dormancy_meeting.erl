%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Waits until a default instance that has just woken has the entries of its peers.
%%
%% A node without the instance never answers a hello, so each node is asked whether it runs one.
-module(holt_dormancy_meeting).

-export([await/0, await_put_off/2, candidates/1]).

%% A frozen node delays the first call by this time, which is less than the `settle_ms' of a boot.
-define(ASK_MS, 800).
%% A node that runs the instance, and has not greeted by then, has refused this one.
-define(GREET_MS, 3000).
%% A frozen node is silent before then, unless `silence_ms' is raised.
-define(PUT_OFF_MS, 10000).

-spec await() -> ok.
await() ->
    Deadline = holt_deadline:new(?GREET_MS),
    Asked = lists:filter(fun is_expected/1, nodes()),
    Answers = holt_remote:multicall(Asked, holt_nif, is_open, [holt_default], ?ASK_MS),
    Peers = [Node || {Node, {ok, true}} <- Answers],
    Try = fun() -> not lists:any(fun is_expected/1, unmet(Peers)) orelse again end,
    _MetOrLate = holt_deadline:poll(Try, Deadline, false),
    ok.

%% @doc Waits while a peer is needed, and one that was frozen at the first use may yet be met.  A
%% stop would wait for it likewise, had it been a member.
-spec await_put_off(Instance :: atom(), NeedsPeer :: fun(() -> boolean())) -> ok.
await_put_off(Name, NeedsPeer) ->
    Try = fun() ->
        case unmet(holt_dormancy:put_off(Name)) =/= [] andalso NeedsPeer() of
            true -> again;
            false -> ok
        end
    end,
    holt_deadline:poll(Try, holt_deadline:new(?PUT_OFF_MS), ok).

%% @doc Returns the nodes that the default instance would accept as members.
-spec candidates([node()]) -> [node()].
candidates(Nodes) ->
    [
        Node
     || {ok, Members} <- [holt_members:load(holt_default)],
        Node <- Nodes,
        Node =/= node(),
        holt_members:on_node(Node, Members) =/= []
    ].

-spec is_expected(node()) -> boolean().
is_expected(Node) ->
    lists:member(Node, nodes()) andalso holt_heartbeat:state(Node) =:= alive andalso
        not holt_release:is_refused(Node) andalso candidates([Node]) =/= [].

-spec unmet([node()]) -> [node()].
unmet([]) ->
    [];
unmet(Nodes) ->
    lists:usort([Node || Part <- holt_dormancy:parts(), Node <- Nodes -- met(Part)]).

-spec met(Part :: atom()) -> [node()].
met(Part) ->
    holt_view:nodes([
        Actor
     || #{sight := connected} = Actor <- holt_view:all(Part), holt_view:is_synchronized(Actor)
    ]).
