%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's monitors of the database, in the place of holt_store_server.  A node that
%% has lost the database gives up its entities and alarms.
-module(holt_sim_monitor).

-export([start/1, relieve_peers/1, observed/2, is_able/1]).

-import(holt_sim, [at/3, between/2]).

-include("holt_sim.hrl").

%% An entity that has not stopped by then is killed.
-define(EVICT_MS, 10000).

start(Node) ->
    put({health, Node}, holt_store_health:new(holt_sim:now())),
    relieve_peers(Node),
    step(Node, timeout).

%% A node without the database takes entities while it is the last.  As in holt_entity_hosting, it
%% gives them up to one that is new or has been silent.
relieve_peers(Node) ->
    Unable = [Peer || Peer <- holt_sim:nodes(), not is_able(Peer), holt_sim_entity:on(Peer) =/= []],
    [evict(Peer) || holt_sim_sql:outage(Node) =:= none, Peer <- Unable, Peer =/= Node].

%% The map has no monitor.
is_able(Node) ->
    Health = get({health, Node}),
    Health =:= undefined orelse holt_store_health:verdict(Health) =:= able.

%% A write has succeeded, or any statement has failed.
observed(Node, Result) ->
    holt_store_health:awaits(get({health, Node})) =:= Result andalso step(Node, {observed, Result}).

step(Node, Event) ->
    WasAble = is_able(Node),
    {Health, Effects} = holt_store_health:step(Event, holt_sim:now(), get({health, Node})),
    put({health, Node}, Health),
    WasAble andalso not is_able(Node) andalso give_up(Node),
    [execute(Effect, Node) || Effect <- Effects],
    Timer = holt_sim:id(),
    put({health_timer, Node}, Timer),
    Ms = holt_store_health:timeout(holt_sim:now(), Health),
    Fire = fun() -> get({health_timer, Node}) =:= Timer andalso step(Node, timeout) end,
    Ms =:= infinity orelse at(Ms, Node, Fire).

give_up(Node) ->
    holt_sim:trace("node ~p gives up", [Node]),
    ?ENSURE(holt_sim_sql:has_failed_alone(Node), {gave_up_without_cause, Node}),
    evict(Node).

evict(Node) ->
    put(members_changed_ms, holt_sim:now()),
    holt_sim_entity:shut_down(Node, [{move, 5000}]),
    Copies = holt_sim_entity:on(Node),
    holt_sim:note_trouble(?EVICT_MS),
    at(?EVICT_MS, Node, fun() -> holt_sim_entity:kill(Copies) end).

execute({check, Id, _LimitMs}, Node) ->
    Result = hd([ok || holt_sim_sql:outage(Node) =:= none] ++ [error]),
    at(between(0, 3), Node, fun() -> step(Node, {checked, Id, Result}) end);
execute({ask, Doubt}, Node) ->
    [send(Peer, {ask, Node, Doubt}) || Peer <- holt_sim:nodes(), Peer =/= Node, is_able(Peer)];
execute({report, Peer, Doubt, Counts}, Node) ->
    send(Peer, {report, Node, Doubt, Counts}).

send(Node, Event) ->
    at(between(0, 2), Node, fun() -> step(Node, Event) end).
