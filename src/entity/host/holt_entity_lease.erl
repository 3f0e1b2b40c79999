%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which of two unconnected clusters on one PostgreSQL table wakes a type's entities.
%% A console beside a server would otherwise run its alarms, and fence its entities.
%%
%% The lease is a row that lists the members of a cluster, and every member renews it.  A node may
%% do so if the row lists it, or was written by a member that it knows, even a lost one.  So both
%% sides of a netsplit go on.  Nothing but the place of an alarm depends on the lease.
%%
%% A type without alarms and expiry has due rows only for stored casts.  So a node claims its lease
%% only from when it has written such a row, or has found one.
-module(holt_entity_lease).

-export([may_wake/1, note_due_row/1, new/0, renew/3, after_read/3, is_sought/1, release/1]).

-export_type([lease/0]).

%% Outlasts the pause between two probes and one that times out.
-define(LEASE_MS, 6000).
-define(RELEASE_MS, 500).
%% A node that has just started is refused until it has connected to its cluster.
-define(WARN_MS, 10000).

-type config() :: holt_entity_config:config().
%% `yielding': after an outage, the cluster that held the lease gets this time to renew it.
-opaque lease() ::
    unknown | held | {refused, SinceMs :: integer()} | warned | {yielding, UntilMs :: integer()}.

%% @doc Returns whether this node is to wake the entities whose rows it has found due.
-spec may_wake(config()) -> boolean().
may_wake(#{is_postgres := false}) ->
    true;
may_wake(#{host := Table} = Config) ->
    case is_wanted(Config) of
        true ->
            ok;
        false ->
            ok = note_due_row(Config),
            _ = renew(at_once, new(), Config),
            ok
    end,
    is_held(Table).

%% The table is gone if the type's supervisor was killed.
-spec is_held(Table :: atom()) -> boolean().
is_held(Table) ->
    ets:whereis(Table) =/= undefined andalso ets:member(Table, lease).

%% @doc Notes that the type has a row which is, or will be, due.
-spec note_due_row(config()) -> ok.
note_due_row(#{host := Table}) ->
    _ = ets:member(Table, wanted) orelse ets:insert(Table, {wanted}),
    ok.

-spec is_wanted(config()) -> boolean().
is_wanted(#{host := Table} = Config) ->
    holt_entity_config:has_deadlines(Config) orelse ets:member(Table, wanted).

-spec new() -> lease().
new() ->
    unknown.

%% @doc Returns `skipped' if no statement was sent.
-spec renew(holt_poller:time(), lease(), config()) -> {ok | skipped | {error, term()}, lease()}.
renew(When, Lease, #{supervisor := Sup, store := Store} = Config) ->
    case may_claim(Lease, Config) of
        true ->
            Claim = fun() -> claim(actors(Sup), ?LEASE_MS) end,
            #{result := Result} = holt_poller:probe(Store, {lease, Claim}, When),
            renewed(Result, Lease, Config);
        false ->
            {skipped, Lease}
    end.

%% A member without a quorum can wake no entity, so it keeps no other cluster from that.
-spec may_claim(lease(), config()) -> boolean().
may_claim(_Lease, #{is_postgres := false}) ->
    false;
may_claim({yielding, Until}, _Config) ->
    holt_deadline:left(Until) =:= 0;
may_claim(_Lease, #{supervisor := Sup} = Config) ->
    is_wanted(Config) andalso holt_nif:children_quorate(Sup) =:= true.

-spec renewed({ok, IsHeld :: boolean()} | {error, term()}, lease(), config()) ->
    {ok | {error, term()}, lease()}.
renewed({ok, true}, _Lease, #{host := Table, supervisor := Sup}) ->
    true = ets:insert(Table, {lease}),
    ok = holt_node_facts:put({?MODULE, Sup}, element(1, holt_nif:version(Sup))),
    {ok, held};
renewed({ok, false}, Lease, #{name := Type, host := Table}) ->
    true = ets:delete(Table, lease),
    {ok, refused(Lease, holt_deadline:new(0), Type)};
renewed({error, Reason}, Lease, _Config) ->
    {{error, Reason}, yield(Lease)}.

-spec refused(lease(), NowMs :: integer(), module()) -> lease().
refused({refused, Since}, Now, Type) when Now - Since >= ?WARN_MS ->
    ok = holt_entity_log:shared_table(Type),
    warned;
refused(Lease, _Now, _Type) when Lease =:= warned; element(1, Lease) =:= refused ->
    Lease;
refused(_Lease, Now, _Type) ->
    {refused, Now}.

-spec yield(lease()) -> lease().
yield(Lease) when Lease =:= unknown; Lease =:= held -> Lease;
yield(_OfOtherCluster) -> {yielding, holt_deadline:new(?LEASE_MS)}.

%% @doc Takes the result of a read that has stood in for a renewal.  A table may serve the entities
%% and yet refuse the lease's row, as one that is partitioned by kind does.  Then every node wakes
%% entities.
-spec after_read({Renewal :: skipped | refused, Read :: term()}, lease(), config()) -> lease().
after_read({refused, ok}, Lease, #{host := Table}) ->
    true = ets:insert(Table, {lease}),
    Lease;
after_read({skipped, ok}, Lease, _Config) ->
    Lease;
after_read({_Renewal, {error, _}}, Lease, _Config) ->
    yield(Lease).

%% @doc Returns whether this node has been refused for only a moment, and should ask again soon.
-spec is_sought(lease()) -> boolean().
is_sought({refused, _Since}) -> true;
is_sought(_Lease) -> false.

%% @doc Leaves the lease to the other members, or ends it if this is the last.
-spec release(config()) -> ok.
release(#{host := Table, supervisor := Sup, store := Store}) ->
    Claim = fun() ->
        case actors(Sup) of
            {Own, [], Known} -> {<<>>, encode([Own | Known]), 0};
            {Own, Peers, Known} -> {encode(Peers), encode([Own | Known]), ?LEASE_MS}
        end
    end,
    Release = fun() -> holt_poller:probe(Store, {lease, Claim}, at_once) end,
    _ = is_held(Table) andalso holt_deadline:within(Release, ?RELEASE_MS),
    ok.

-spec claim(Actors :: tuple(), Ms :: pos_integer()) -> holt_postgres_lease:claim().
claim({Own, Peers, Known}, Ms) ->
    {encode([Own | Peers]), encode([Own | Known]), Ms}.

%% A type that has crashed on this node has not released its lease, and goes on with it.
-spec actors(Supervisor :: atom()) -> {Own :: Actor, Present :: [Actor], Known :: [Actor]} when
    Actor :: holt_nif:actor() | 0.
actors(Sup) ->
    case holt_nif:info(Sup) of
        #{actor := Own, actors := All} ->
            %% A daemon's actor is even: include/holt/member.h.
            Others = [{A, S} || #{actor := A, sight := S} <- All, A =/= Own, A rem 2 =:= 1],
            Former = [A || A <- [holt_node_facts:get({?MODULE, Sup})], is_integer(A)],
            Present = [Actor || {Actor, Sight} <- Others, Sight =/= absent],
            {Own, Present, Former ++ [Actor || {Actor, _} <- Others]};
        {invalid, _} ->
            {0, [], []}
    end.

-spec encode([holt_nif:actor() | 0]) -> binary().
encode(Actors) ->
    <<<<Actor:64>> || Actor <- Actors>>.
