%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets one caller at a time start the child of a name or an id.
%%
%% Two starts exclude each other by themselves only on the same member.  Callers choose different
%% members if their specifications differ, if the placement is local or random, or if a member has
%% just joined, booted or begun to stop.  One of the two children would then be stopped, after its
%% caller has got its pid.
%%
%% The lock is one of `global', so nodes of every release can hold it.  It is set on the first two
%% members in an order that depends only on the key.  Callers that disagree about one member then
%% still have a node in common.  A node that does not answer in time is passed over.
-module(holt_start_lock).

-export([try_with/3, members/1]).

-define(NODES, 2).

%% @doc Calls `Do' with the lock, unless another process has it.  An exit releases it too.
-spec try_with(Supervisor :: atom(), Key :: term(), Do :: fun(() -> Result)) -> Result | busy.
try_with(Sup, Key, Do) ->
    Ranked = lists:sort([{erlang:phash2({Key, Node}), Node} || {_, Node} <- members(Sup)]),
    with_locks(lists:sublist(lists:uniq([Node || {_, Node} <- Ranked]), ?NODES), Key, Do).

%% @doc Returns the members that can be expected to answer, this one among them.
-spec members(Supervisor :: atom()) -> [holt_nif:member(), ...].
members(Sup) ->
    Peers = [
        Member
     || [_ | _] = Members <- [holt_nif:members(Sup)],
        {_, Node} = Member <- Members,
        lists:member(Node, nodes()),
        holt_heartbeat:state(Node) =:= alive
    ],
    [{Sup, node()} | Peers].

%% `global' has no timeout, and releases the lock of a process that exits.  So each node's lock is
%% held by a process of its own.
-spec with_locks([node()], Key :: term(), fun(() -> Result)) -> Result | busy.
with_locks([], _Key, Do) ->
    Do();
with_locks([Node | Nodes], Key, Do) ->
    Owner = self(),
    Holder = spawn_link(fun() -> hold(Owner, Key, Node) end),
    try
        receive
            {Holder, false} -> busy;
            {Holder, true} -> with_locks(Nodes, Key, Do)
        after holt_heartbeat:late_ms() -> with_locks(Nodes, Key, Do)
        end
    after
        true = unlink(Holder),
        true = exit(Holder, kill)
    end.

-spec hold(Owner :: pid(), Key :: term(), node()) -> ok.
hold(Owner, Key, Node) ->
    Owner ! {self(), global:set_lock({{?MODULE, Key}, self()}, [Node], 0)},
    timer:sleep(infinity).
