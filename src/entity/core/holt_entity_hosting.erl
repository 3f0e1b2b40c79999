%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether this node runs the entities of a type.  {@link holt_entity_host} carries
%% out the effects.
%%
%% Each member publishes a status beside its weight:
%%
%% ```
%%   able       it has the store: a complete map, or a database by {@link holt_store_health}
%%   unable     it lacks the store, but has only just begun to, or no other member has it
%%   withheld   it lacks the store while another member has it, so its weight is 0
%% '''
%%
%% A database counts only once it has passed {@link holt_store_check}.  A member with other rows
%% than the cluster's is withheld even if it is the last.
%%
%% A member also publishes whether it is booting.  It then <em>stands by</em>, with a weight of 0,
%% while a booted member takes entities.  It keeps its status, so the peers still synchronize with
%% it and their saves wait for it, and it can take over at once.
%%
%% Entities start only while the <em>gate</em> is open, and it opens for one view of the members.
%% After each change the host first synchronizes with its peers ({@link holt_entity_sync}).  Two
%% members that are first for an id, each in its own view, therefore do not both start it: the later
%% one has the name of the earlier one's entity.
%%
%% Which of two members comes first for an id depends on those two alone.  So the host leaves out a
%% peer if neither has changed since their last synchronization, and the join of a third node causes
%% no traffic between them.
%%
%% After a synchronization has failed, the map may lack saves.  The member then joins anew, so the
%% others take its entities until it has caught up.
%%
%% On a stopping node a member may `leave' before its turn ({@link holt_entity_leave}).  It comes
%% back if no peer takes entities any more, since the processes that have yet to stop may need them.
%% It also does so when it is asked to `stay', for an entity that may run on no other member.  That
%% ends a standby too.
-module(holt_entity_hosting).

-export([new/1, is_away/1, step/3]).

-export_type([hosting/0, view/0, member/0, gate/0, eviction/0, job/0, sync/0, event/0, effect/0]).

%% A member that lacks the store for less than this time keeps its weight, and its callers wait.
-define(GRACE_MS, 300).
%% Each joiner makes the others' maps wait for a moment, which must not take them out of service.
%% But for this time a member may have met only others that are as new as it is.
-define(JOINED_MS, 5000).
-define(RESTORING_MS, 10).
%% A booting member stands by so long for booted ones that lack the store, as they do for a moment
%% when it joins.  A call with the default timeout outlasts this.
-define(PATIENCE_MS, 3000).

-type member() :: #{
    weight := non_neg_integer(), status := holt_attributes:status(), is_booting := boolean()
}.
-type view() :: #{
    %% What an entity compares, to learn whether this is still the view.
    id := term(),
    %% The run of the registry that holds the names of the local entities.
    incarnation := term(),
    has_quorum := boolean(),
    %% A local map has yet to get the entries of its peers.
    is_restoring := boolean(),
    rows := holt_store_identity:verdict(),
    is_booting := boolean(),
    own := member(),
    %% The weight that the user has set, which a drain does not change.
    given_weight := non_neg_integer(),
    peers := [member()],
    %% For this member and each peer's node, a term that changes whenever that member does.
    marks := #{node() | own => term()},
    nodes := [node()]
}.
%% A caller waits for a gate that is `pending', and goes elsewhere if it is `closed'.
-type gate() :: {open, ViewId :: term()} | pending | closed.
-type eviction() :: stay | after_replies | early | at_once.
-type job() :: warm_up | {synchronize, Number :: pos_integer()}.
%% `lost': the nodes that have gone.  `is_new': the peers' saves may not have waited for this
%% member.  `unchanged': the peers to leave out.
-type sync() :: #{lost := [node()], is_new := boolean(), unchanged := [node()]}.
-type event() ::
    {view, view()} | {has_database, boolean()} | {done | failed, job()} | drained | leave | stay.
-type effect() ::
    {gate, gate()}
    | {status, holt_attributes:status()}
    | {booting, boolean()}
    | {weight, withhold | restore}
    | {warm_up, Lost :: [node()]}
    | {synchronize, Number :: pos_integer(), sync()}
    | {evict, eviction()}
    | evict_nameless
    | {look, Ms :: non_neg_integer()}.

-type stance() :: {holt_attributes:status(), Standby :: on | off | ended}.

-record(hosting, {
    view = none :: view() | none,
    gate = pending :: gate(),
    eviction = stay :: eviction(),

    has_database :: boolean(),
    %% Since when the maps have been complete, while a peer took entities.
    joined_at = none :: integer() | none,
    %% A map that has its first copy has yet to index it, and to get the writes since.
    join = done :: restoring | restored | warming_up | done,
    lacks_since = none :: integer() | none,
    %% The user has drained this member, so it gets no weight back with the store.
    is_drained = false :: boolean(),
    has_left = false :: boolean(),
    %% After `ended' it takes entities for the rest of its boot.
    standby = off :: on | off | ended,
    %% Since when this booting member has had the store, while no booted one has.
    ahead_since = none :: integer() | none,

    %% Counts the views.  One that returns, as after a short netsplit, gets a new number.
    number = 0 :: non_neg_integer(),
    %% The synchronization that is running, with the lost nodes that it waits for.
    synchronizing = none :: {Number :: pos_integer(), Lost :: [node()]} | none,
    %% The number of the view for which one has last succeeded.
    synchronized = none :: pos_integer() | none,
    %% The peers that have not changed, nor has this member, since a synchronization began.
    unchanged = [] :: [node()],
    %% The nodes that have gone, and that no synchronization has waited for.
    lost = [] :: [node()],
    %% This member has lacked the store since then, so its peers' saves may not have waited for it.
    is_new = true :: boolean()
}).

-opaque hosting() :: #hosting{}.

%% @doc Returns the state of a host that has yet to see a view.
-spec new(IsMonitored :: boolean()) -> hosting().
new(IsMonitored) ->
    #hosting{has_database = not IsMonitored}.

%% @doc Returns whether this member has left before its turn, or stands by.  Otherwise `stay'
%% changes nothing.
-spec is_away(hosting()) -> boolean().
is_away(#hosting{has_left = HasLeft, standby = Standby}) ->
    HasLeft orelse Standby =:= on.

%% @doc The first event is a view.  After an effect that publishes something the next one is, too.
-spec step(event(), NowMs :: integer(), hosting()) -> {hosting(), [effect()]}.
step(Event, Now, Before) ->
    {Joining, OfMaps} = warm_up(event(Event, Now, Before)),
    Noted = note_lead(Now, note_lack(Now, Joining)),
    {Published, OfStatus} = publish(Event, {status(Now, Noted), standby(Event, Now, Noted)}, Noted),
    {Gated, OfGate} = set_gate(gate(OfStatus, Published), Published),
    {Synchronizing, OfPeers} = synchronize(OfStatus, Gated),
    {Next, OfEntities} = evict(Before, Synchronizing),
    %% The gate shuts before the peers can learn of a weight of 0.
    {Next, OfGate ++ OfStatus ++ OfMaps ++ OfPeers ++ OfEntities ++ look(Now, Next)}.

-spec event(event(), NowMs :: integer(), hosting()) -> hosting().
%% A host that has crashed may have left its member standing by.
event({view, #{own := #{is_booting := true, weight := 0}}} = Event, Now, Hosting) when
    Hosting#hosting.view =:= none, Hosting#hosting.standby =:= off
->
    event(Event, Now, Hosting#hosting{standby = on});
event({view, View}, Now, Hosting) ->
    note_join(Now, (count_view(View, Hosting))#hosting{view = View});
event({has_database, HasDatabase}, _Now, Hosting) ->
    Hosting#hosting{has_database = HasDatabase};
event({done, warm_up}, _Now, #hosting{join = warming_up} = Hosting) ->
    Hosting#hosting{join = done};
event({failed, warm_up}, _Now, #hosting{join = warming_up} = Hosting) ->
    Hosting#hosting{join = restored};
event({done, {synchronize, Number}}, _Now, #hosting{synchronizing = {Number, _}} = Hosting) ->
    Hosting#hosting{synchronizing = none, synchronized = Number};
event({failed, {synchronize, Number}}, _Now, #hosting{synchronizing = {Number, _}} = Hosting) ->
    join_anew(Hosting#hosting{synchronizing = none, lost = unawaited(Hosting), unchanged = []});
event({Outcome, _OutdatedJob}, _Now, Hosting) when Outcome =:= done; Outcome =:= failed ->
    Hosting;
event(drained, _Now, Hosting) ->
    Hosting#hosting{is_drained = true, has_left = false};
event(Event, _Now, Hosting) when Event =:= leave; Event =:= stay ->
    Hosting.

-spec join_anew(hosting()) -> hosting().
join_anew(#hosting{join = done} = Hosting) -> Hosting#hosting{join = restored};
join_anew(Joining) -> Joining.

-spec unawaited(hosting()) -> [node()].
unawaited(#hosting{synchronizing = {_, Taken}, lost = Lost}) -> lists:usort(Taken ++ Lost);
unawaited(#hosting{synchronizing = none, lost = Lost}) -> Lost.

-spec count_view(view(), hosting()) -> hosting().
count_view(#{id := Id}, #hosting{view = #{id := Id}} = Hosting) ->
    Hosting;
count_view(#{nodes := Nodes} = View, #hosting{view = Former, number = Number} = Hosting) ->
    Gone = [Node || #{nodes := Known} <- [Former], Node <- Known -- Nodes],
    Hosting#hosting{
        number = Number + 1,
        lost = lists:usort(Gone ++ Hosting#hosting.lost),
        unchanged = [Node || Node <- Hosting#hosting.unchanged, is_same(Node, Former, View)]
    }.

-spec is_same(node(), Former :: view(), view()) -> boolean().
is_same(Node, #{marks := Before}, #{marks := After}) ->
    maps:with([own, Node], Before) =:= maps:with([own, Node], After).

%%--------------------------------------------------------------------
%% The status

-spec note_join(NowMs :: integer(), hosting()) -> hosting().
note_join(Now, #hosting{joined_at = At} = Hosting) when At =/= none, Now - At >= ?JOINED_MS ->
    Hosting;
note_join(_Now, #hosting{view = #{is_restoring := true}} = Hosting) ->
    Hosting#hosting{join = restoring, joined_at = none};
note_join(Now, #hosting{join = restoring} = Hosting) ->
    note_join(Now, Hosting#hosting{join = restored});
note_join(Now, #hosting{view = #{peers := Peers}, joined_at = At} = Hosting) ->
    MayTake = fun(Peer) -> takes_entities(Peer) orelse may_stand_by(Peer) end,
    case At =:= none andalso lists:any(MayTake, Peers) of
        true -> Hosting#hosting{joined_at = Now};
        false -> Hosting
    end.

-spec warm_up(hosting()) -> {hosting(), [effect()]}.
warm_up(#hosting{join = restored} = Hosting) ->
    {Hosting#hosting{join = warming_up}, [{warm_up, unawaited(Hosting)}]};
warm_up(Hosting) ->
    {Hosting, []}.

-spec takes_entities(member()) -> boolean().
takes_entities(#{weight := Weight}) ->
    Weight > 0.

-spec may_stand_by(member()) -> boolean().
may_stand_by(#{is_booting := IsBooting, status := Status}) ->
    IsBooting andalso Status =/= withheld.

-spec note_lack(NowMs :: integer(), hosting()) -> hosting().
note_lack(Now, #hosting{has_database = HasDatabase, lacks_since = Since} = Hosting) ->
    #{rows := Rows} = Hosting#hosting.view,
    case HasDatabase andalso Rows =:= passed andalso Hosting#hosting.join =:= done of
        true -> Hosting#hosting{lacks_since = none};
        false when Since =:= none -> Hosting#hosting{lacks_since = Now, is_new = true};
        false -> Hosting#hosting{is_new = true}
    end.

-spec status(NowMs :: integer(), hosting()) -> holt_attributes:status().
status(_Now, #hosting{lacks_since = none}) ->
    able;
status(_Now, #hosting{view = #{rows := {refused, _}}}) ->
    withheld;
status(Now, #hosting{lacks_since = Since} = Hosting) ->
    case Now - Since >= ?GRACE_MS andalso has_able_peer(Hosting) of
        true -> withheld;
        false -> unable
    end.

%% A member shows a moment before its status does, and may well have the store.
-spec has_able_peer(hosting()) -> boolean().
has_able_peer(#hosting{view = #{peers := Peers}}) ->
    IsAble = fun(#{weight := Weight, status := Status}) ->
        Weight > 0 andalso (Status =:= able orelse Status =:= none)
    end,
    lists:any(IsAble, Peers).

%% Returns the statuses of the booted peers that take entities, if this member is booting.
-spec booted_statuses(hosting()) -> [holt_attributes:status()].
booted_statuses(#hosting{view = #{is_booting := false}}) ->
    [];
booted_statuses(#hosting{view = #{peers := Peers}}) ->
    [Status || #{is_booting := false, status := Status} = Peer <- Peers, takes_entities(Peer)].

%% The time runs on while the booted peer is withheld.  Otherwise the two could keep giving way to
%% each other, each on the other's last weight.
-spec note_lead(NowMs :: integer(), hosting()) -> hosting().
note_lead(Now, #hosting{lacks_since = Lack, ahead_since = Since} = Hosting) ->
    Statuses = booted_statuses(Hosting),
    IsAhead = Lack =:= none andalso not lists:member(able, Statuses),
    case {IsAhead, lists:member(unable, Statuses)} of
        {true, true} when Since =:= none -> Hosting#hosting{ahead_since = Now};
        {true, _} -> Hosting;
        {false, _} -> Hosting#hosting{ahead_since = none}
    end.

%% A peer without a status may be booting too, and a standby would passivate the local entities.
-spec standby(event(), NowMs :: integer(), hosting()) -> on | off | ended.
standby(_Event, _Now, #hosting{standby = ended}) ->
    ended;
standby(stay, _Now, #hosting{standby = on}) ->
    ended;
standby(_Event, Now, #hosting{ahead_since = Since}) when
    Since =/= none, Now - Since >= ?PATIENCE_MS
->
    off;
standby(_Event, _Now, #hosting{standby = Standby} = Hosting) ->
    Statuses = booted_statuses(Hosting),
    HasBooted = lists:member(able, Statuses) orelse lists:member(unable, Statuses),
    case {HasBooted, lists:member(none, Statuses)} of
        {true, _} -> on;
        {false, true} -> Standby;
        {false, false} -> off
    end.

%% The host may have restored the weight just after the user has set it to 0.
-spec publish(event(), stance(), hosting()) -> {hosting(), [effect()]}.
publish(drained, _Stance, Hosting) ->
    {Hosting, [{weight, withhold}]};
publish(leave, Stance, #hosting{view = #{own := Own}} = Hosting) ->
    case takes_entities(Own) andalso has_able_peer(Hosting) of
        true -> {Hosting#hosting{has_left = true}, [{weight, withhold}]};
        false -> publish(Stance, Hosting)
    end;
publish(Event, Stance, #hosting{has_left = true, view = #{peers := Peers}} = Hosting) ->
    case Event =/= stay andalso lists:any(fun takes_entities/1, Peers) of
        true -> publish(Stance, Hosting);
        false -> {Hosting#hosting{has_left = false}, [{weight, restore}]}
    end;
publish(_Event, Stance, Hosting) ->
    publish(Stance, Hosting).

%% The weight comes back before the end of the boot shows, and goes after the status has changed.
%% So no peer takes this member for drained.
-spec publish(stance(), hosting()) -> {hosting(), [effect()]}.
publish({Status, Standby}, #hosting{view = #{own := Own, is_booting := IsBooting}} = Hosting) ->
    WasAside = map_get(status, Own) =:= withheld orelse Hosting#hosting.standby =:= on,
    IsAside = Status =:= withheld orelse Standby =:= on,
    Next = Hosting#hosting{standby = Standby},
    Changes =
        [{status, Status} || Status =/= map_get(status, Own)] ++
            [{booting, IsBooting} || IsBooting =/= map_get(is_booting, Own)],
    case {WasAside, IsAside, takes_entities(Own)} of
        {_, true, true} ->
            {Next#hosting{is_drained = false}, Changes ++ [{weight, withhold}]};
        {false, true, false} ->
            {Next#hosting{is_drained = map_get(given_weight, Next#hosting.view) > 0}, Changes};
        {true, false, _} when not Hosting#hosting.is_drained ->
            {Next, [{weight, restore} | Changes]};
        _ ->
            {Next, Changes}
    end.

%% Nothing announces that a map is complete, or that the grace or the patience is over.
-spec look(NowMs :: integer(), hosting()) -> [effect()].
look(Now, #hosting{ahead_since = Since}) when Since =/= none, Now - Since < ?PATIENCE_MS ->
    [{look, Since + ?PATIENCE_MS - Now}];
look(Now, #hosting{lacks_since = Since} = Hosting) ->
    case Hosting#hosting.join =:= restoring of
        true -> [{look, ?RESTORING_MS}];
        false when Since =/= none, Now - Since < ?GRACE_MS -> [{look, Since + ?GRACE_MS - Now}];
        false -> []
    end.

%%--------------------------------------------------------------------
%% The gate

-spec gate(Changes :: [effect()], hosting()) -> gate().
gate([_ | _], _Hosting) ->
    pending;
gate([], #hosting{view = #{has_quorum := false}}) ->
    closed;
gate([], #hosting{view = #{own := #{weight := 0}}}) ->
    closed;
%% A peer that is drained or has lost its store may yet show that this member has other rows.
gate([], #hosting{view = #{rows := pending, peers := [_ | _]}}) ->
    pending;
gate([], #hosting{view = #{id := Id}, number = Number, synchronized = Number} = Hosting) ->
    IsBehind = Hosting#hosting.lacks_since =/= none andalso has_able_peer(Hosting),
    %% A peer that has yet to show its status may turn out to be booted.
    case IsBehind orelse lists:member(none, booted_statuses(Hosting)) of
        true -> pending;
        false -> {open, Id}
    end;
gate([], _Hosting) ->
    pending.

-spec set_gate(gate(), hosting()) -> {hosting(), [effect()]}.
set_gate(Gate, #hosting{gate = Gate} = Hosting) -> {Hosting, []};
set_gate(Gate, Hosting) -> {Hosting#hosting{gate = Gate}, [{gate, Gate}]}.

-spec synchronize(Changes :: [effect()], hosting()) -> {hosting(), [effect()]}.
synchronize([], #hosting{gate = pending, synchronizing = none, number = Number} = Hosting) when
    Hosting#hosting.synchronized =/= Number
->
    #hosting{lost = Lost, is_new = IsNew, view = #{marks := Marks}} = Hosting,
    Unchanged = [Node || not IsNew, Node <- Hosting#hosting.unchanged],
    Begun = Hosting#hosting{
        synchronizing = {Number, Lost},
        lost = [],
        is_new = false,
        unchanged = maps:keys(maps:remove(own, Marks))
    },
    {Begun, [{synchronize, Number, #{lost => Lost, is_new => IsNew, unchanged => Unchanged}}]};
synchronize(_Changes, Hosting) ->
    {Hosting, []}.

%%--------------------------------------------------------------------
%% The running entities

-spec evict(Before :: hosting(), hosting()) -> {hosting(), [effect()]}.
evict(#hosting{view = Former, eviction = Last}, #hosting{view = View} = Hosting) ->
    IsOnlyStandby = only_stands_by(Hosting),
    Eviction =
        case eviction(View) of
            after_replies when Hosting#hosting.has_left -> early;
            after_replies when IsOnlyStandby -> stay;
            Usual -> Usual
        end,
    HasLostNames =
        Former =/= none andalso map_get(incarnation, Former) =/= map_get(incarnation, View),
    Changed = [{evict, Eviction} || Eviction =/= Last],
    {Hosting#hosting{eviction = Eviction}, Changed ++ [evict_nameless || HasLostNames]}.

%% Such a member keeps the entities that it took while no peer was booted.  Its boot is likely to
%% end soon, and an eviction would cut off their tasks and deferred replies.  It shows as booting
%% until its weight is back, which is one view after the standby has ended.
-spec only_stands_by(hosting()) -> boolean().
only_stands_by(#hosting{is_drained = false, view = #{own := #{is_booting := true}} = View}) ->
    #{own := #{status := Status}, rows := Rows, given_weight := Weight} = View,
    Status =/= withheld andalso Rows =:= passed andalso Weight > 0;
only_stands_by(#hosting{}) ->
    false.

%% The last member keeps its entities when it is drained.
-spec eviction(view()) -> eviction().
eviction(#{has_quorum := false}) ->
    at_once;
eviction(#{rows := {refused, copying}}) ->
    after_replies;
eviction(#{rows := {refused, _}}) ->
    at_once;
eviction(#{own := #{weight := Weight}, peers := Peers}) ->
    case Weight =:= 0 andalso lists:any(fun takes_entities/1, Peers) of
        true -> after_replies;
        false -> stay
    end.
