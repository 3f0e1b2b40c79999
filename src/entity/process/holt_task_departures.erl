%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether the host of a task has left gracefully, even before this node joined.
%%
%% Each entity of a node that has gone comes with the same question.  This member sees a later
%% departure itself, so it keeps each peer's answer until the members change.  One process at a time
%% asks for the missing answers, and the entities wait for that process.
-module(holt_task_departures).

-export([has_left/2]).

-define(ASK_MS, 2000).

-type answers() :: #{node() => Departed :: [holt_nif:actor()]}.

%% @doc Returns whether any member has seen this actor of a type's supervisor leave.
-spec has_left(holt_nif:actor(), Supervisor :: atom()) -> boolean().
has_left(Actor, Sup) ->
    case is_known(Actor, Sup) of
        true ->
            true;
        false ->
            {_Pid, Monitor} = spawn_monitor(fun() -> ask_or_wait(Sup) end),
            ok = await_exit(Monitor),
            is_known(Actor, Sup)
    end.

-spec is_known(holt_nif:actor(), Supervisor :: atom()) -> boolean().
is_known(Actor, Sup) ->
    {_Peers, Answers} = kept(Sup),
    lists:member(Actor, lists:append([holt_entity_signers:departed(Sup) | maps:values(Answers)])).

%% If the holder of the name exits before it is monitored, it has stored its answers.
-spec ask_or_wait(Supervisor :: atom()) -> ok.
ask_or_wait(Sup) ->
    Name = holt_atom:derive("holt.", Sup, ".departures"),
    try register(Name, self()) of
        true -> ask(Sup)
    catch
        error:badarg -> await_exit(monitor(process, Name))
    end.

-spec ask(Supervisor :: atom()) -> ok.
ask(Sup) ->
    Peers = lists:sort(holt_entity_remote:hosts(Sup) -- [node()]),
    Known =
        case kept(Sup) of
            {Peers, Earlier} -> Earlier;
            _OfOtherPeers -> #{}
        end,
    Missing = Peers -- maps:keys(Known),
    Answers = holt_remote:multicall(Missing, holt_entity_signers, departed, [Sup], ?ASK_MS),
    New = maps:from_list([{Node, Departed} || {Node, {ok, Departed}} <- Answers]),
    holt_node_facts:put({?MODULE, Sup}, {Peers, maps:merge(Known, New)}).

-spec kept(Supervisor :: atom()) -> {Peers :: [node()], answers()}.
kept(Sup) ->
    case holt_node_facts:get({?MODULE, Sup}) of
        none -> {[], #{}};
        Kept -> Kept
    end.

-spec await_exit(Monitor :: reference()) -> ok.
await_exit(Monitor) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    end.
