%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers the nodes that a supervisor has lost without a stop.
%%
%% Such a node may run copies of children.  While it is connected, a registry that is not holt's may
%% list them under the children's names.
-module(holt_lost_nodes).

-export([add/2, note_returns/1, may_hold_names/1]).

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
    Absent = holt_view:members(holt_view:absent(Name)),
    Lost = [Node || {_, Node} = Member <- Absent, lists:member(Member, Gone)],
    Latest = lists:usort(Lost) ++ (lost(Config) -- Lost),
    holt_keepers:set_fact(Config, lost_nodes, lists:sublist(Latest, ?LOST_MAX)).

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

-spec lost(config()) -> [node()].
lost(Config) ->
    case holt_keepers:fact(Config, lost_nodes) of
        none -> [];
        Nodes -> Nodes
    end.
