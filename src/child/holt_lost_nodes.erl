%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers the nodes that a supervisor has lost without a stop.
%%
%% Such a node may run copies of children.  While it is connected, a registry that is not holt's may
%% list them under the children's names.  It is <em>unchecked</em> until it has returned and has
%% decided on its provisional children ({@link holt_provisional}).
-module(holt_lost_nodes).

-export([add/2, note_returns/1, may_hold_names/1]).
-export([add_unchecked/2, checked/2, is_unchecked/2]).

%% Most lost nodes have crashed and never return, so only the latest are remembered.
-define(LOST_MAX, 32).
%% The time for a node that has returned to stop its copies.
-define(RETURN_MS, 30000).

-type config() :: holt_children:config().

%% @doc Runs in the scheduler, which may not have seen that a member was draining for a stop.  The
%% core does not list a member that has stopped as absent.
-spec add(Gone :: [holt_nif:member()], config()) -> ok.
add([], _Config) ->
    ok;
add(Gone, #{name := Name} = Config) ->
    Lost = [
        Node
     || #{actors := Actors} <- [holt_nif:info(Name)],
        #{member := {_, Node} = Member, sight := absent} <- Actors,
        lists:member(Member, Gone)
    ],
    add(lost_nodes, lists:usort(Lost), Config).

%% @doc Runs in the scheduler.
-spec add_unchecked([node()], config()) -> ok.
add_unchecked(New, Config) ->
    add(unchecked_nodes, New, Config).

%% @doc Runs in the scheduler.
-spec checked(node(), config()) -> ok.
checked(Node, #{name := Name} = Config) ->
    Left = lists:delete(Node, list(unchecked_nodes, Config)),
    ok = holt_keepers:set_fact(Config, unchecked_nodes, Left),
    holt_wait:wake_all(Name).

-spec is_unchecked(node(), config()) -> boolean().
is_unchecked(Node, Config) ->
    lists:member(Node, list(unchecked_nodes, Config)).

%% @doc Runs in the scheduler.
-spec note_returns(config()) -> ok.
note_returns(Config) ->
    case lists:partition(fun holt_remote:is_linked/1, lost(Config)) of
        {[], _} ->
            ok;
        {_Returned, Lost} ->
            ok = holt_keepers:set_fact(Config, returning_until, holt_deadline:new(?RETURN_MS)),
            holt_keepers:set_fact(Config, lost_nodes, Lost)
    end.

%% @doc Returns whether a lost node is connected but silent, or has just returned.
-spec may_hold_names(config()) -> boolean().
may_hold_names(Config) ->
    IsConnected = lists:any(fun(Node) -> lists:member(Node, nodes()) end, lost(Config)),
    case holt_keepers:fact(Config, returning_until) of
        none -> IsConnected;
        Deadline -> IsConnected orelse holt_deadline:left(Deadline) > 0
    end.

-spec add(lost_nodes | unchecked_nodes, [node()], config()) -> ok.
add(Key, New, Config) ->
    holt_keepers:set_fact(Config, Key, lists:sublist(New ++ (list(Key, Config) -- New), ?LOST_MAX)).

-spec lost(config()) -> [node()].
lost(Config) ->
    list(lost_nodes, Config).

-spec list(lost_nodes | unchecked_nodes, config()) -> [node()].
list(Key, Config) ->
    case holt_keepers:fact(Config, Key) of
        none -> [];
        Nodes -> Nodes
    end.
