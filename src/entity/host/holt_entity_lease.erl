%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which of two unconnected clusters on one PostgreSQL table wakes a type's entities.
%% A console beside a server would otherwise run its alarms, and fence its entities.
%%
%% The lease is a row that lists the members of a cluster, and every member renews it.  A node may
%% do so if the row lists it, or was written by a member that it knows, even a lost one.  So both
%% sides of a netsplit go on.  Nothing but the place of an alarm depends on the lease.
-module(holt_entity_lease).

-export([is_held/1, new/0, renew/3, do_without/1, release/1]).

-export_type([lease/0]).

-define(LEASE_MS, 5000).
-define(RELEASE_MS, 500).
%% A node that has just started is refused until it has connected to its cluster.
-define(WARN_MS, 10000).

-type config() :: holt_entity_config:config().
-opaque lease() :: held | {refused, SinceMs :: integer()} | warned.

%% @doc Returns whether this node is to wake the entities whose rows are due.
-spec is_held(config()) -> boolean().
is_held(#{is_postgres := false}) -> true;
is_held(#{host := Table}) -> ets:member(Table, lease).

-spec new() -> lease().
new() ->
    held.

%% @doc A member without a quorum can wake no entity, so it keeps no other cluster from that.
-spec renew(holt_poller:time(), lease(), config()) -> {ok, lease()} | unsupported | {error, term()}.
renew(When, Lease, #{is_postgres := IsPostgres, supervisor := Sup, store := Store} = Config) ->
    case IsPostgres andalso holt_nif:children_quorate(Sup) of
        true ->
            Claim = fun() -> claim(actors(Sup), ?LEASE_MS) end,
            renewed(map_get(result, holt_poller:ask(Store, {lease, Claim}, When)), Lease, Config);
        _ ->
            unsupported
    end.

-spec renewed({ok, IsHeld :: boolean()} | {error, term()}, lease(), config()) ->
    {ok, lease()} | {error, term()}.
renewed({ok, true}, _Lease, #{host := Table}) ->
    true = ets:insert(Table, {lease}),
    {ok, held};
renewed({ok, false}, Lease, #{name := Type, host := Table}) ->
    true = ets:delete(Table, lease),
    {ok, refused(Lease, holt_deadline:new(0), Type)};
renewed({error, Reason}, _Lease, _Config) ->
    {error, Reason}.

-spec refused(lease(), NowMs :: integer(), module()) -> lease().
refused(held, Now, _Type) ->
    {refused, Now};
refused({refused, Since}, Now, Type) when Now - Since >= ?WARN_MS ->
    ok = holt_entity_log:shared_table(Type),
    warned;
refused(Lease, _Now, _Type) ->
    Lease.

%% @doc Has this node wake entities although it cannot write the lease.
-spec do_without(config()) -> true.
do_without(#{host := Table}) ->
    ets:insert(Table, {lease}).

%% @doc Leaves the lease to the other members, or ends it if this is the last.
-spec release(config()) -> ok.
release(#{is_postgres := IsPostgres, supervisor := Sup, store := Store} = Config) ->
    Claim = fun() ->
        case actors(Sup) of
            {Own, [], Known} -> {<<>>, encode([Own | Known]), 0};
            {Own, Peers, Known} -> {encode(Peers), encode([Own | Known]), ?LEASE_MS}
        end
    end,
    Release = fun() -> holt_poller:ask(Store, {lease, Claim}, at_once) end,
    IsHeld = IsPostgres andalso is_held(Config),
    _ = [holt_parallel:map(fun(_) -> Release() end, [lease], ?RELEASE_MS) || IsHeld],
    ok.

-spec claim(Actors :: tuple(), Ms :: pos_integer()) -> holt_postgres_lease:claim().
claim({Own, Peers, Known}, Ms) ->
    {encode([Own | Peers]), encode([Own | Known]), Ms}.

-spec actors(Supervisor :: atom()) -> {Own :: Actor, Present :: [Actor], Known :: [Actor]} when
    Actor :: holt_nif:actor() | 0.
actors(Sup) ->
    case holt_nif:info(Sup) of
        #{actor := Own, actors := All} ->
            %% A daemon's actor is even: include/holt/member.h.
            Others = [{A, S} || #{actor := A, sight := S} <- All, A =/= Own, A rem 2 =:= 1],
            {Own, [Actor || {Actor, Sight} <- Others, Sight =/= absent], [A || {A, _} <- Others]};
        {invalid, _} ->
            {0, [], []}
    end.

-spec encode([holt_nif:actor() | 0]) -> binary().
encode(Actors) ->
    <<<<Actor:64>> || Actor <- Actors>>.
