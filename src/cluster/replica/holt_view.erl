%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The members of an instance, as this node's replica sees them.
%%
%% Each start of a member is an actor, so a member that has restarted can be both absent and
%% present.  The functions take the name of an instance, or a result of `holt_nif:info/1' where
%% several answers have to agree or the result comes from a peer.  A stopped instance has no actors.
-module(holt_view).

-export([all/1, others/1, present/1, absent/1, is_synchronized/1]).
-export([members/1, nodes/1, versions/2]).

-export_type([actor/0, source/0]).

-compile({no_auto_import, [nodes/1]}).

-type actor() :: #{
    actor := holt_nif:actor(),
    member := holt_nif:member(),
    sight := self | connected | vouched | suspect | absent,
    %% Its entries are visible here, and this replica has all that it had when it joined.
    shown := boolean(),
    caught_up := boolean(),
    %% Its last change that this replica has, and the last one that it is known to have made.
    version := non_neg_integer(),
    written := non_neg_integer(),
    atom() => term()
}.
-type source() :: atom() | map() | holt_nif:invalid().

%% @doc Returns every actor, this node's own included.
-spec all(source()) -> [actor()].
all(Name) when is_atom(Name) -> all(holt_nif:info(Name));
all(#{actors := Actors}) -> Actors;
all({invalid, _}) -> [].

-spec others(source()) -> [actor()].
others(Source) ->
    [Actor || #{sight := Sight} = Actor <- all(Source), Sight =/= self].

%% @doc Returns the other actors that are not known to be lost, daemons included.
-spec present(source()) -> [actor()].
present(Source) ->
    [Actor || #{sight := Sight} = Actor <- others(Source), Sight =/= absent].

-spec absent(source()) -> [actor()].
absent(Source) ->
    [Actor || #{sight := absent} = Actor <- all(Source)].

%% @doc Returns whether this replica has an actor's entries, and shows them.
-spec is_synchronized(actor()) -> boolean().
is_synchronized(#{shown := IsShown, caught_up := IsCaughtUp}) ->
    IsShown andalso IsCaughtUp.

%% @doc Returns the members of some actors, sorted and each once.
-spec members([actor()]) -> [holt_nif:member()].
members(Actors) ->
    lists:usort([Member || #{member := Member} <- Actors]).

%% @doc Returns the nodes of some actors, sorted and each once.
-spec nodes([actor()]) -> [node()].
nodes(Actors) ->
    lists:usort([Node || #{member := {_, Node}} <- Actors]).

%% @doc Returns how far the replica has the changes of the actors on some nodes.
-spec versions(source(), [node()]) -> [{holt_nif:actor(), non_neg_integer()}].
versions(Source, Nodes) ->
    [
        {Actor, Version}
     || #{actor := Actor, member := {_, Node}, version := Version} <- all(Source),
        lists:member(Node, Nodes)
    ].
