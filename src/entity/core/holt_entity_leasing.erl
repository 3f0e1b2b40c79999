%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which of two unconnected clusters on one PostgreSQL table wakes a type's entities.
%% A console beside a server would otherwise run its alarms, and fence its entities.
%% {@link holt_entity_lease} carries out the effects.
%%
%% The lease is a row that lists the members of a cluster, and every member renews it.  A node may
%% do so if the row lists it, or was written by a member that it knows, even a lost one.  So both
%% sides of a netsplit go on, until one has a new member: then that side may wake all entities.
%% Nothing but the place of an alarm depends on the lease.
-module(holt_entity_leasing).

-export([new/0, may_claim/2, claim/1, release/1, step/3, is_sought/1]).

-export_type([lease/0, actors/0, event/0, effect/0]).

%% Outlasts the pause between two probes and one that times out.
-define(LEASE_MS, 6000).
%% A node that has just started is refused until it has connected to its cluster.
-define(WARN_MS, 10000).

%% `yielding': after an outage, the cluster that held the lease gets this time to renew it.
-opaque lease() ::
    unknown | held | {refused, SinceMs :: integer()} | warned | {yielding, UntilMs :: integer()}.
-type actor() :: holt_nif:actor() | 0.
%% The known members include those that are lost.
-type actors() :: {Own :: actor(), Present :: [actor()], Known :: [actor()]}.
%% `failed': the store has not answered a claim or a read.  `unsupported': the table serves the
%% entities and yet refuses the lease's row, as one that is partitioned by kind does.
-type event() :: granted | denied | failed | unsupported.
-type effect() :: wake_entities | wake_none | warn.

-spec new() -> lease().
new() ->
    unknown.

-spec may_claim(NowMs :: integer(), lease()) -> boolean().
may_claim(Now, {yielding, Until}) -> Now >= Until;
may_claim(_Now, _Lease) -> true.

%% @doc Returns the claim that takes or renews the lease for this member's cluster.
-spec claim(actors()) -> holt_postgres_lease:claim().
claim({Own, Present, Known}) ->
    {encode([Own | Present]), encode([Own | Known]), ?LEASE_MS}.

%% @doc Returns the claim that leaves the lease to the other members, or ends it if there are none.
-spec release(actors()) -> holt_postgres_lease:claim().
release({Own, [], Known}) -> {<<>>, encode([Own | Known]), 0};
release({Own, Present, Known}) -> {encode(Present), encode([Own | Known]), ?LEASE_MS}.

-spec encode([actor()]) -> binary().
encode(Actors) ->
    <<<<Actor:64>> || Actor <- Actors>>.

-spec step(event(), NowMs :: integer(), lease()) -> {lease(), [effect()]}.
step(granted, _Now, _Lease) ->
    {held, [wake_entities]};
step(unsupported, _Now, Lease) ->
    {Lease, [wake_entities]};
step(denied, Now, {refused, Since}) when Now - Since >= ?WARN_MS ->
    {warned, [wake_none, warn]};
step(denied, _Now, {refused, _Since} = Lease) ->
    {Lease, [wake_none]};
step(denied, _Now, warned) ->
    {warned, [wake_none]};
step(denied, Now, _Lease) ->
    {{refused, Now}, [wake_none]};
step(failed, _Now, Lease) when Lease =:= unknown; Lease =:= held ->
    {Lease, []};
step(failed, Now, _OfOtherCluster) ->
    {{yielding, Now + ?LEASE_MS}, []}.

%% @doc Returns whether this node has been refused for only a moment, and should ask again soon.
-spec is_sought(lease()) -> boolean().
is_sought({refused, _Since}) -> true;
is_sought(_Lease) -> false.
