%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends the claims that {@link holt_entity_leasing} decides on, and notes whether this node
%% wakes the type's entities.
%%
%% A type without alarms and expiry has due rows only for stored casts.  So a node claims its lease
%% only from when it has written such a row, or has found one.
-module(holt_entity_lease).

-export([may_wake/1, note_due_row/1, renew/3, after_read/3, release/1]).

-define(RELEASE_MS, 500).

-type config() :: holt_entity_config:config().
-type lease() :: holt_entity_leasing:lease().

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
            _ = renew(at_once, holt_entity_leasing:new(), Config),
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

%% @doc Returns `skipped' if no statement was sent.
-spec renew(holt_poller:time(), lease(), config()) -> {ok | skipped | {error, term()}, lease()}.
renew(When, Lease, #{supervisor := Sup, store := Store} = Config) ->
    case may_claim(Lease, Config) of
        true ->
            Claim = fun() -> holt_entity_leasing:claim(actors(Sup)) end,
            #{result := Result} = holt_poller:probe(Store, {lease, Claim}, When),
            renewed(Result, Lease, Config);
        false ->
            {skipped, Lease}
    end.

%% A member without a quorum can wake no entity, so it keeps no other cluster from that.
-spec may_claim(lease(), config()) -> boolean().
may_claim(_Lease, #{is_postgres := false}) ->
    false;
may_claim(Lease, #{supervisor := Sup} = Config) ->
    holt_entity_leasing:may_claim(holt_deadline:new(0), Lease) andalso is_wanted(Config) andalso
        holt_nif:children_quorate(Sup) =:= true.

-spec renewed({ok, IsHeld :: boolean()} | {error, term()}, lease(), config()) ->
    {ok | {error, term()}, lease()}.
renewed({ok, true}, Lease, Config) -> {ok, step(granted, Lease, Config)};
renewed({ok, false}, Lease, Config) -> {ok, step(denied, Lease, Config)};
renewed({error, Reason}, Lease, Config) -> {{error, Reason}, step(failed, Lease, Config)}.

%% @doc Takes the result of a read that has stood in for a renewal.
-spec after_read({Renewal :: skipped | refused, Read :: term()}, lease(), config()) -> lease().
after_read({refused, ok}, Lease, Config) -> step(unsupported, Lease, Config);
after_read({skipped, ok}, Lease, _Config) -> Lease;
after_read({_Renewal, {error, _}}, Lease, Config) -> step(failed, Lease, Config).

-spec step(holt_entity_leasing:event(), lease(), config()) -> lease().
step(Event, Lease, Config) ->
    {Next, Effects} = holt_entity_leasing:step(Event, holt_deadline:new(0), Lease),
    lists:foreach(fun(Effect) -> perform(Effect, Config) end, Effects),
    Next.

-spec perform(holt_entity_leasing:effect(), config()) -> ok.
perform(wake_entities, #{host := Table, supervisor := Sup}) ->
    true = ets:insert(Table, {lease}),
    holt_node_facts:put({?MODULE, Sup}, element(1, holt_nif:version(Sup)));
perform(wake_none, #{host := Table}) ->
    true = ets:delete(Table, lease),
    ok;
perform(warn, #{name := Type}) ->
    holt_entity_log:shared_table(Type).

%% @doc Leaves the lease to the other members, or ends it if this is the last.
-spec release(config()) -> ok.
release(#{host := Table, supervisor := Sup, store := Store}) ->
    Claim = fun() -> holt_entity_leasing:release(actors(Sup)) end,
    Release = fun() -> holt_poller:probe(Store, {lease, Claim}, at_once) end,
    _ = is_held(Table) andalso holt_deadline:within(Release, ?RELEASE_MS),
    ok.

%% A type that has crashed on this node has not released its lease, and goes on with it.
-spec actors(Supervisor :: atom()) -> holt_entity_leasing:actors().
actors(Sup) ->
    case holt_nif:info(Sup) of
        #{actor := Own, actors := All} ->
            Others = [
                {Actor, Sight}
             || #{actor := Actor, sight := Sight} <- All,
                Actor =/= Own,
                not holt_actor:is_daemon(Actor)
            ],
            Former = [A || A <- [holt_node_facts:get({?MODULE, Sup})], is_integer(A)],
            Present = [Actor || {Actor, Sight} <- Others, Sight =/= absent],
            {Own, Present, Former ++ [Actor || {Actor, _} <- Others]};
        {invalid, _} ->
            {0, [], []}
    end.
