%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets the readers of a new map wait for the entries of the connected nodes.
%%
%% A node that does not run the map never answers its greeting.  So one process per map monitors the
%% replica process of each possible member, and exits when the map has caught up with those that
%% exist.  The first one would not do, since it may be as new as this one.  The readers wait for
%% that exit, and later ones find the nodes that it has checked among the node's facts.
-module(holt_first_copy).

-export([await/3]).
%% For spawn/3
-export([check/3]).

-import(holt_deadline, [left/1]).

-define(POLL_MS, 5).

%% The map itself, or the registry whose metadata it holds.  That map may have yet to start.
-type owner() :: atom().
%% The members whose replica processes are monitored, or were found missing.
-type asked() :: #{holt_nif:member() => asked | missing}.

%% @doc Returns when no connected node may have entries that the map lacks, or after `Ms'.
-spec await(Map :: atom(), owner(), Ms :: non_neg_integer()) -> ok.
await(Map, Owner, Ms) ->
    Nodes = nodes(connected),
    case Nodes =:= [] orelse holt_node_facts:get({?MODULE, Map}) =:= checked(Owner, Nodes) of
        true -> ok;
        false -> await_check(Map, Owner, holt_deadline:new(Ms))
    end.

%% The actor tells this run of the instance from an earlier one.
-spec checked(owner(), [node()]) -> term().
checked(Owner, Nodes) ->
    {element(1, holt_nif:version(Owner)), Nodes}.

-spec await_check(Map :: atom(), owner(), holt_deadline:deadline()) -> ok.
await_check(Map, Owner, Deadline) ->
    case left(Deadline) of
        0 ->
            ok;
        Ms ->
            Monitor = monitor(process, checker(Map, Owner, Deadline)),
            receive
                {'DOWN', Monitor, process, _, checked} -> ok;
                {'DOWN', Monitor, process, _, _Other} -> await(Map, Owner, left(Deadline))
            after Ms ->
                true = demonitor(Monitor, [flush]),
                ok
            end
    end.

-spec checker(Map :: atom(), owner(), holt_deadline:deadline()) -> pid().
checker(Map, Owner, Deadline) ->
    case whereis(process_name(Map)) of
        undefined -> spawn(?MODULE, check, [Map, Owner, Deadline]);
        Pid -> Pid
    end.

-spec process_name(Map :: atom()) -> atom().
process_name(Map) ->
    holt_atom:derive("holt.", Map, ".first_copy").

-spec check(Map :: atom(), owner(), holt_deadline:deadline()) -> no_return().
check(Map, Owner, Deadline) ->
    try
        register(process_name(Map), self())
    catch
        error:badarg -> exit(second)
    end,
    exit(check(Map, Owner, Deadline, #{})).

-spec check(atom(), owner(), holt_deadline:deadline(), asked()) -> checked | late.
check(Map, Owner, Deadline, Asked) ->
    Nodes = nodes(connected),
    Behind = possible_members(Map, Owner, Nodes) -- caught_up(Map),
    case {[Member || Member <- Behind, maps:get(Member, Asked, new) =/= missing], left(Deadline)} of
        {[], _} ->
            ok = holt_node_facts:put({?MODULE, Map}, checked(Owner, Nodes)),
            checked;
        {_, 0} ->
            late;
        {Awaited, _} ->
            check(Map, Owner, Deadline, pause(lists:foldl(fun ask/2, Asked, Awaited)))
    end.

-spec ask(holt_nif:member(), asked()) -> asked().
ask(Member, Asked) when is_map_key(Member, Asked) ->
    Asked;
ask({Name, Node} = Member, Asked) ->
    _ = monitor(process, {holt_replica:process_name(Name), Node}, [{tag, {missing, Member}}]),
    Asked#{Member => asked}.

-spec pause(asked()) -> asked().
pause(Asked) ->
    receive
        {{missing, Member}, _Monitor, process, _, _} -> Asked#{Member := missing}
    after ?POLL_MS -> Asked
    end.

-spec possible_members(Map :: atom(), owner(), [node()]) -> [holt_nif:member()].
possible_members(Map, Owner, Nodes) ->
    case holt_nif:is_open(Owner) andalso holt_members:load(Owner) of
        {ok, Members} ->
            [
                {map_name(Name, Map, Owner), Node}
             || Node <- Nodes -- idle_daemons(Map, Owner),
                may_be_member(Node),
                {Name, _} <- holt_members:on_node(Node, Members)
            ];
        _Stopped ->
            []
    end.

%% A daemon runs the map of a registry's metadata even if it is empty.  Nothing starts it here then.
-spec idle_daemons(Map :: atom(), owner()) -> [node()].
idle_daemons(Map, Owner) ->
    [
        Node
     || not holt_nif:is_open(Map),
        #{member := {_, Node}, actor := Actor} <- holt_view:present(Owner),
        holt_actor:is_daemon(Actor)
    ].

-spec map_name(PeerName :: atom(), Map :: atom(), owner()) -> atom().
map_name(Name, Map, Map) -> Name;
map_name(Name, _Map, _Registry) -> holt_meta:name(Name).

%% Most hidden nodes are tools, and erl_call does not answer a monitor.  A daemon greets first.
-spec may_be_member(node()) -> boolean().
may_be_member(Node) ->
    IsVisible = lists:member(Node, nodes()) orelse init:get_argument(hidden) =/= error,
    HasGreeted = fun({Name, _}) -> lists:member(Node, holt_view:nodes(holt_view:present(Name))) end,
    holt_remote:is_linked(Node) andalso not holt_release:is_refused(Node) andalso
        (IsVisible orelse lists:any(HasGreeted, holt_nif:instances())).

-spec caught_up(Map :: atom()) -> [holt_nif:member()].
caught_up(Map) ->
    [Member || #{member := Member, caught_up := true} <- holt_view:present(Map)].
