%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which member starts an entity when several try at once.  That can happen while any
%% member places entities otherwise than by hash.  A name takes time to replicate, and the map
%% compares tokens locally, so both copies would save, and one save would be lost.
%%
%% A member first reserves the id, on its own node.  It then asks its <em>rivals</em>, the other
%% hosts, for their names, and takes the name only once it has them all.  So of two members, at
%% least one finds the other's reservation or name.  Between two reservations the lesser node name
%% wins, as in the mutual exclusion of Ricart and Agrawala.
%%
%% A question changes nothing, and no member holds anything for another.  A member that joins has
%% changed the views of its peers before it asks, and they then begin anew.
%%
%% {@link holt_entity_reservation} carries this out.
-module(holt_entity_rivals).

-export([rivals/2, answer/3]).

-export_type([member/0]).

-type member() :: #{can_host := boolean(), places_by_hash := boolean()}.

%% @doc Returns the members to ask.  Their weights do not matter: one that is drained or stopping
%% may still run the entity.
-spec rivals(Own :: node(), #{node() => member()}) -> [node()].
rivals(Own, Members) ->
    case lists:all(fun(#{places_by_hash := IsByHash}) -> IsByHash end, maps:values(Members)) of
        true -> [];
        false -> [Node || {Node, #{can_host := true}} <- maps:to_list(Members), Node =/= Own]
    end.

%% @doc Returns how a member answers a rival.
%%
%% The loser of two reservations may have had its answer before the winner reserved, and then goes
%% on.  So it sends its names only when its reservation has ended.  A later one finds the winner's.
-spec answer(Own :: node(), Asker :: node(), IsReserved :: boolean()) ->
    names | names_after_reservation | give_way.
answer(_Own, _Asker, false) -> names;
answer(Own, Asker, true) when Own < Asker -> give_way;
answer(_Own, _Asker, true) -> names_after_reservation.
