%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether an instance is ready, for the node's readiness check ({@link holt_ready})
%% and for the callers that wait for one instance ({@link holt_waiters}).
-module(holt_replica_readiness).

-export([reasons/2, members/1]).

-export_type([member/0]).

-type reason() ::
    holt_release:refusal()
    | {not_synchronized, Instance :: atom(), [node()]}
    | {admitting_voter | restarting, Instance :: atom()}.
-type member() :: #{member := holt_nif:member(), sight := atom(), is_synchronized := boolean()}.

%% @doc Returns what keeps an instance from being ready.  `Behind' has the nodes whose data the
%% caller requires and this node lacks.
-spec reasons(Instance :: atom(), Behind :: [node()]) -> [reason()].
reasons(Name, Behind) ->
    case {holt_release:blockers(Name), lists:usort(Behind)} of
        {[], []} -> of_vote(Name);
        {[], Nodes} -> [{not_synchronized, Name, Nodes}];
        {Refusals, _} -> Refusals
    end.

%% A deploy stops the next node once this one is ready, so this one needs its vote by then.
-spec of_vote(Instance :: atom()) -> [reason()].
of_vote(Name) ->
    case holt_nif:voters(Name) of
        {_, _, false} -> [];
        {_, _, true} -> [{admitting_voter, Name}];
        {invalid, _} -> [{restarting, Name}]
    end.

%% @doc Returns the members of these actors, and whether this node has the data of each.  A
%% call-only peer neither counts nor is waited for, so it is left out.
-spec members([holt_view:actor()]) -> [member()].
members(Actors) ->
    [
        #{member => Member, sight => Sight, is_synchronized => holt_view:is_synchronized(Actor)}
     || #{member := Member, sight := Sight, actor := Id} = Actor <- Actors,
        Sight =:= self orelse not holt_actor:is_call_only(Id)
    ].
