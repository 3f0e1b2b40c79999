%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which side serves an entity type while some nodes keep it in the map and others in a
%% database.  It is a part of {@link holt_store_identity}.
%%
%% A database with rows of the type wins, then a map with states, and then an empty database.  Each
%% node has a <em>phase</em>, and reads the <em>stances</em> of the other side again and again.
%%
%% An empty map may get a state at any moment.  So the database first claims the type.  Each map
%% node then stops its entities, and only afterwards says whether it is still empty.  If one is
%% not, the database is refused and the maps resume.
%%
%% Before it serves, a node publishes that intent (`claiming' or `waiting') and then reads the other
%% side once more.  So of two nodes that are about to serve, one sees the other.
%%
%% A refused map with states serves them again once the database's nodes have gone, as after a
%% rollback: it has the only copy of those states.  An empty one has nothing to offer, and would
%% only hide the database's rows, so it stays refused.
%%
%% A database that is refused stays so until it has rows or its VM restarts.  An empty map serves
%% again after `reopen', after its VM's restart, or if the database was never used.
-module(holt_store_mix).

-export([of_database/3, of_map/3, database_stance/2, map_stance/3]).

-export_type([side/0, phase/0, stance/0, rows/0]).

-type side() :: map | database.
%% Only `serving' and `prevailing' serve.  A database is `prevailing' once it has seen its rows.  A
%% map that has `yielded' resumes when the claim ends.
-type phase() :: waiting | claiming | serving | prevailing | {yielded | refused, To :: node()}.
%% `has_rows' includes a database that may have rows by now.
-type stance() :: has_rows | silent | claims | waits | is_refused | hosts | starts | has_stopped.
%% `unknown': the store does not answer, or cannot serve the type.
-type rows() :: boolean() | unknown.
-type stances() :: [{node(), stance()}].

%% @doc Returns the next phase of a node with a database.
-spec of_database(phase(), rows(), OfMaps :: stances()) -> phase().
of_database(Phase, HasRows, _Maps) when Phase =:= prevailing; HasRows =:= true ->
    prevailing;
of_database(Phase, HasRows, Maps) ->
    case {Phase, HasRows, first([has_rows, silent, hosts, starts, has_stopped], Maps)} of
        {{refused, _}, _, none} -> Phase;
        {_, _, none} -> serving;
        {_, _, {_, silent}} -> Phase;
        {serving, _, {_, Stance}} when Stance =:= starts; Stance =:= has_stopped -> serving;
        {{refused, _}, unknown, _} -> Phase;
        {_, unknown, _} -> waiting;
        {_, false, {Node, has_rows}} -> refuse(Node, Phase, Maps);
        {claiming, false, {_, has_stopped}} -> serving;
        {_, false, _Empty} -> claiming
    end.

%% @doc Returns the next phase of a node with the map.
-spec of_map(phase(), rows(), OfDatabases :: stances()) -> phase().
of_map(Phase, HasStates, Databases) ->
    case {Phase, first([has_rows, claims, silent, waits, is_refused], Databases)} of
        {_, {Node, has_rows}} -> refuse(Node, Phase, Databases);
        {{refused, Node}, {Node, is_refused}} -> waiting;
        {{refused, _}, {_, is_refused}} when HasStates =:= true -> waiting;
        {{refused, _}, none} when HasStates =:= true -> waiting;
        {{refused, _}, _} -> Phase;
        {_, {Node, claims}} -> {yielded, Node};
        {_, {_, silent}} -> Phase;
        {{yielded, _}, _NoClaim} -> waiting;
        {_WaitingOrServing, _NoClaim} -> serving
    end.

%% Returns a peer with the earliest of these stances.
-spec first([stance()], stances()) -> {node(), stance()} | none.
first(Order, Peers) ->
    case [Peer || Stance <- Order, {_, Its} = Peer <- lists:sort(Peers), Its =:= Stance] of
        [First | _] -> First;
        [] -> none
    end.

%% Each new verdict is logged, so a refusal names the same peer while that one is its cause.
-spec refuse(node(), phase(), stances()) -> phase().
refuse(Node, Phase, Peers) ->
    case lists:member(Phase, [{refused, By} || {By, has_rows} <- Peers]) of
        true -> Phase;
        false -> {refused, Node}
    end.

%% @doc Returns what a node with a database says to a map whose stance it has read.
-spec database_stance(phase(), IsCalled :: boolean()) -> stance().
database_stance(prevailing, _IsCalled) -> has_rows;
database_stance(serving, true) -> has_rows;
database_stance(waiting, _IsCalled) -> waits;
database_stance({refused, _}, _IsCalled) -> is_refused;
database_stance(_ClaimingOrUnused, _IsCalled) -> claims.

%% @doc Returns what a node with the map says.  It has to read the arguments in this order.
-spec map_stance(phase(), HasEntities :: boolean(), rows()) -> stance().
map_stance(_Phase, _HasEntities, true) -> has_rows;
map_stance(_Phase, _HasEntities, unknown) -> silent;
map_stance(waiting, _HasEntities, false) -> starts;
map_stance({_YieldedOrRefused, _}, false, false) -> has_stopped;
map_stance(_Phase, _HasEntities, false) -> hosts.
