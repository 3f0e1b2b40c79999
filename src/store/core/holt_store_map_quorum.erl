%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a save to {@link holt_store_map} is stored, and when a load has the last save.
%%
%% A save is on two nodes when it returns.  So of any set that has all nodes but one, some node has
%% it.  A load asks the peers for their version of the key, and waits until its own replica is
%% behind none of those that have answered.  No entity waits for anything before it exits, and one
%% slow replica holds up only its own loads of the keys that it lacks.
-module(holt_store_map_quorum).

-export([is_saved/2, has_heard_enough/4, is_behind/2]).

-export_type([copies/0, version/0]).

%% How many peers have the map, and how many have acknowledged the save.
-type copies() :: {Peers :: non_neg_integer(), Acked :: non_neg_integer()}.
%% The tokens of a key's state and of its tombstone in one replica.
-type version() :: {State :: holt_store:token() | none, Deleted :: holt_store:token() | none}.

%% @doc Returns whether a save may return.  A daemon often shares the host of this node, and no load
%% can ask it.  So it counts only while no other node has the map.
-spec is_saved(Nodes :: copies(), Daemons :: copies()) -> boolean().
is_saved({0, 0}, {Daemons, Acked}) -> Acked >= min(1, Daemons);
is_saved({_Nodes, Acked}, _Daemons) -> Acked > 0.

%% @doc Returns whether a load has enough answers.  `Peers' includes those that have gone since this
%% node last had all their writes, and a joiner that it may not have met.  With one of them, every
%% peer that is reachable has to answer.
%%
%% So they have before the load finds no state.  A first save that has timed out may be on one node
%% alone.  It would outrank the state that this load leads to, and with it acknowledged changes.
-spec has_heard_enough(Peers :: [Peer], Reachable :: [Peer], Own :: version(), Answers) -> boolean()
when
    Answers :: #{Peer => version()}.
has_heard_enough(Peers, Reachable, Own, Answers) ->
    Answered = maps:keys(Answers),
    Reachable -- Answered =:= [] orelse
        (length(Peers -- Answered) =< 1 andalso has_state([Own | maps:values(Answers)])).

-spec has_state([version()]) -> boolean().
has_state(Versions) ->
    {States, Tombstones} = lists:unzip(Versions),
    IsDeleted = fun(State) ->
        lists:any(fun(Deleted) -> holt_store_map_token:is_deleted(State, Deleted) end, Tombstones)
    end,
    lists:any(fun(State) -> State =/= none andalso not IsDeleted(State) end, States).

%% @doc Returns whether a replica lacks a save or a delete that a peer has.
-spec is_behind(Own :: version(), Theirs :: version()) -> boolean().
is_behind({Same, _}, {Same, _}) when Same =/= none ->
    false;
is_behind(Own, Theirs) ->
    lacks_save(Own, Theirs) orelse lacks_delete(Own, Theirs).

-spec lacks_save(Own :: version(), Theirs :: version()) -> boolean().
lacks_save(_Own, {none, _}) ->
    false;
lacks_save({State, Deleted}, {Theirs, _}) ->
    IsNewer = State =:= none orelse holt_store_map_token:outranks(Theirs, State),
    IsNewer andalso not holt_store_map_token:is_deleted(Theirs, Deleted).

%% A new state needs the tombstone of its predecessor, which would otherwise outrank it.
-spec lacks_delete(Own :: version(), Theirs :: version()) -> boolean().
lacks_delete(_Own, {_, none}) -> false;
lacks_delete({none, Own}, {_, Deleted}) -> not holt_store_map_token:is_deleted(Deleted, Own);
lacks_delete({State, _}, {_, Deleted}) -> holt_store_map_token:is_deleted(State, Deleted).
