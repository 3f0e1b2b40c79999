%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which of two unconnected clusters on one table wakes a type's entities.
%% A console beside a server would otherwise run its alarms, and fence its entities.
%% {@link holt_entity_lease} carries out the effects.
%%
%% The lease is a row that lists the members of a cluster that take entities, and each of them
%% renews it.  A node may do so if the row lists it, or was written by a member that it knows, even
%% a lost one.  So both sides of a netsplit go on, until one has a new member: then that side may
%% wake all entities.  Nothing but the place of an alarm depends on the lease.
-module(holt_entity_leasing).

-export([new/0, interval_ms/2, may_claim/2, claim/2, release/2, step/4]).

-export_type([lease/0, actors/0, event/0, effect/0]).

-define(INTERVAL_MS_MIN, 1500).
%% Outlasts the usual interval and a statement that times out.
-define(LEASE_MS_MIN, 6000).
%% A node is also refused until it has connected to its cluster, or until the lease of a cluster
%% that was killed has expired.  So it warns only this long after that.
-define(WARN_MS, 4000).

-define(MAY_BE_OURS(Lease), (Lease =:= unknown orelse Lease =:= held orelse Lease =:= renewing)).

%% `renewing': the last renewal has failed.
%% `yielding': after an outage, the cluster that held the lease gets this time to renew it.
-opaque lease() ::
    unknown
    | held
    | renewing
    | {refused, SinceMs :: integer()}
    | warned
    | {yielding, UntilMs :: integer()}.
-type actor() :: holt_nif:actor() | 0.
%% The known members include those that are lost.
-type actors() :: {Own :: actor(), Takers :: [actor()], Known :: [actor()]}.
%% `failed': the store has not taken a claim.  `unsupported': the table serves the
%% entities and yet refuses the lease's row, as one that is partitioned by kind does.
-type event() :: granted | denied | failed | unsupported.
-type effect() :: wake_entities | wake_none | warn.

-spec new() -> lease().
new() ->
    unknown.

%% @doc Returns the time between two claims.  It is a multiple of `poll_ms', so that a claim never
%% wakes a database that sleeps between polls.  A holder repeats a failed renewal soon.
-spec interval_ms(PollMs :: pos_integer(), lease()) -> pos_integer().
interval_ms(_PollMs, renewing) -> ?INTERVAL_MS_MIN;
interval_ms(PollMs, _Lease) -> (?INTERVAL_MS_MIN + PollMs - 1) div PollMs * PollMs.

-spec lease_ms(PollMs :: pos_integer()) -> pos_integer().
lease_ms(PollMs) ->
    max(?LEASE_MS_MIN, 2 * interval_ms(PollMs, held)).

-spec may_claim(NowMs :: integer(), lease()) -> boolean().
may_claim(Now, {yielding, Until}) -> Now >= Until;
may_claim(_Now, _Lease) -> true.

%% @doc Returns the claim that takes or renews the lease for this member's cluster.
-spec claim(actors(), PollMs :: pos_integer()) -> holt_store_features:claim().
claim({Own, Takers, Known}, PollMs) ->
    {encode([Own | Takers]), encode([Own | Known]), lease_ms(PollMs)}.

%% @doc Returns the claim that leaves the lease to the other members, or ends it if there are none.
-spec release(actors(), PollMs :: pos_integer()) -> holt_store_features:claim().
release({Own, [], Known}, _PollMs) -> {<<>>, encode([Own | Known]), 0};
release({Own, Takers, Known}, PollMs) -> {encode(Takers), encode([Own | Known]), lease_ms(PollMs)}.

-spec encode([actor()]) -> binary().
encode(Actors) ->
    <<<<Actor:64>> || Actor <- Actors>>.

-spec step(event(), NowMs :: integer(), PollMs :: pos_integer(), lease()) -> {lease(), [effect()]}.
step(granted, _Now, _PollMs, _Lease) ->
    {held, [wake_entities]};
step(unsupported, _Now, _PollMs, Lease) when ?MAY_BE_OURS(Lease) ->
    {held, [wake_entities]};
step(denied, Now, PollMs, {refused, Since} = Lease) ->
    case Now - Since >= lease_ms(PollMs) + ?WARN_MS of
        true -> {warned, [wake_none, warn]};
        false -> {Lease, [wake_none]}
    end;
step(denied, _Now, _PollMs, warned) ->
    {warned, [wake_none]};
step(denied, Now, _PollMs, _Lease) ->
    {{refused, Now}, [wake_none]};
step(failed, _Now, _PollMs, Lease) when ?MAY_BE_OURS(Lease) ->
    {renewing, []};
%% A table that has had another cluster's lease supports it, and now refuses all writes.
step(_FailedOrUnsupported, Now, _PollMs, _OfOtherCluster) ->
    {{yielding, Now + ?LEASE_MS_MIN}, []}.
