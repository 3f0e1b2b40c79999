%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Causal order across instances.
%%
%% Each instance replicates on its own, so a supervisor's reply or hand-over can overtake what the
%% child wrote to a registry or a map.  Such a message therefore carries the sender's versions of
%% its other instances, and the receiver waits until its own replicas have reached them.
%%
%% A request to start a child carries versions too, so that the start sees what its caller wrote.
%% Only the instances in {@link holt_child_instances} count.
%%
%% Every wait has a deadline.  A missed deadline is logged, and the caller goes on.
-module(holt_causal).

-include_lib("kernel/include/logger.hrl").

-export([new_table/0, sweep/0, note/1, note_own/1, history/1, inherit/1]).
-export([versions/1, pending/1, await/1, release_names/1, release_names/2, await_release/1]).
-export([maps/0, is_ready/2, has_new_map/0, is_incomplete/1, catch_up/2, catch_up/3]).
-export([is_restoring/0, is_restoring/1, await_restored/0, flush/2, note_heir/1]).

-export_type([versions/0]).

-type versions() :: #{holt_nif:actor() => {Instance :: atom(), node(), holt_nif:seq()}}.

-define(WAIT_MS, 5000).
%% Enough for the peers that keep up, which then need no repair from the heir.
-define(WITH_HEIR_MS, 250).
-define(RESTORE_MS, 30000).
%% How long a peer has to greet a new map, and to say what it has of a lost node.
-define(GREET_MS, 3000).
-define(ASK_MS, 2000).

%% Other processes may keep exiting, so the removal of dead processes' names needs a bound.
-define(REAPS_MAX, 10000).

%% @doc Creates the table of {@link note/1} for the calling process.  It has a row per actor:
%% `{Actor, Version, Deadline}'.
-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    ok.

%% @doc Notes writes that were made for a caller on this node, maybe by another node.  They are kept
%% for as long as a wait for them could last.
-spec note(versions() | term()) -> ok.
note(Versions) when is_map(Versions) -> maps:foreach(fun note/2, Versions);
note(_Malformed) -> ok.

%% @doc Notes this node's writes to a supervisor and, in a names instance, to its registry.  Each
%% start writes to these, so {@link history/1} has only their noted versions.  Otherwise every start
%% would wait for those of other callers.
-spec note_own(Supervisor :: atom()) -> ok.
note_own(Name) ->
    note(versions_of(written_by_starts(Name))).

-spec written_by_starts(Supervisor :: atom()) -> [Instance :: atom()].
written_by_starts(Name) ->
    case holt_children:find_config(Name) of
        {ok, #{names := #{registry := Registry}}} -> [Name, Registry];
        _ -> [Name]
    end.

%% Concurrent callers must not lower a version.  If the row expires between the first two steps,
%% the third one inserts it.
-spec note(Actor :: term(), Version :: term()) -> term().
note(Actor, {_Name, _Node, Seq} = Version) when is_integer(Actor), is_integer(Seq) ->
    Row = {Actor, Version, holt_deadline:new(?WAIT_MS)},
    Raise = [{{Actor, {'_', '_', '$1'}, '_'}, [{'<', '$1', Seq}], [{const, Row}]}],
    try
        ets:insert_new(?MODULE, Row) orelse ets:select_replace(?MODULE, Raise) =:= 1 orelse
            ets:insert_new(?MODULE, Row)
    catch
        %% The application is stopped.
        error:badarg -> false
    end;
note(_Actor, _Malformed) ->
    false.

%% @doc Returns what a start has to see that a caller on this node asks of this supervisor.
-spec history(Supervisor :: atom()) -> versions().
history(Name) ->
    maps:merge(noted(), versions_of(written() -- written_by_starts(Name))).

-spec noted() -> versions().
noted() ->
    try
        case ets:info(?MODULE, size) of
            0 ->
                #{};
            _ ->
                ok = sweep(),
                maps:from_list([{Actor, Version} || {Actor, Version, _} <- ets:tab2list(?MODULE)])
        end
    catch
        error:badarg -> #{}
    end.

%% @doc Deletes the old notes.
-spec sweep() -> ok.
sweep() ->
    Old = [{{'_', '_', '$1'}, [{'<', '$1', holt_deadline:new(0)}], [true]}],
    _ = ets:select_delete(?MODULE, Old),
    ok.

%% @doc Takes on the history of a caller on another node, before a start on its behalf.
-spec inherit(versions() | term()) -> ok.
inherit(Versions) ->
    ok = note(Versions),
    await(Versions).

%% @doc Returns what this node has written to all instances but `Except'.
-spec versions(Except :: atom()) -> versions().
versions(Except) ->
    versions_of(written() -- [Except]).

-spec versions_of(Instances :: [atom()]) -> versions().
versions_of(Names) ->
    versions_of(Names, #{}).

-spec versions_of(Instances :: [atom()], versions()) -> versions().
versions_of([], Versions) ->
    Versions;
versions_of([Name | Rest], Versions) ->
    case holt_nif:version(Name) of
        {Actor, Seq} when is_integer(Seq), Seq > 0 ->
            versions_of(Rest, Versions#{Actor => {Name, node(), Seq}});
        _ ->
            versions_of(Rest, Versions)
    end.

%% @doc Returns the versions that this node has yet to reach.  They come from a peer: malformed
%% entries are left out, and so are instances that do not run here.
-spec pending(versions() | term()) -> versions().
pending(Versions) when map_size(Versions) > 0 ->
    maps:from_list([{Actor, Of} || {Actor, Of} <- maps:to_list(Versions), is_pending(Actor, Of)]);
pending(_NoneOrMalformed) ->
    #{}.

-spec is_pending(term(), term()) -> boolean().
is_pending(Actor, {Name, Node, Seq}) when is_atom(Name) ->
    holt_waiters:is_condition({reached, Node, Actor, Seq}) andalso
        case holt_nif:reached(Name, Actor, Seq) of
            {invalid, _} -> registries_of_meta(Name) =/= [];
            Reached -> Reached =/= true
        end;
is_pending(_Actor, _Malformed) ->
    false.

%% A registry starts the map for its metadata on first use.
-spec registries_of_meta(atom()) -> [atom()].
registries_of_meta(Map) ->
    Text = atom_to_list(Map),
    [
        Name
     || Name <- instances(), lists:prefix(atom_to_list(Name), Text), holt_meta:name(Name) =:= Map
    ].

%% @doc Waits until this node has reached these versions.
-spec await(versions() | term()) -> ok.
await(Versions) ->
    Deadline = holt_deadline:new(?WAIT_MS),
    maps:foreach(fun(Actor, Version) -> await(Actor, Version, Deadline) end, pending(Versions)).

-spec await(holt_nif:actor(), {atom(), node(), holt_nif:seq()}, integer()) -> ok.
await(Actor, {Name, Node, Seq}, Deadline) ->
    %% The registry's root may be stopping, and waiting for the caller.
    Start = fun() -> lists:map(fun holt_meta:start_meta/1, registries_of_meta(Name)) end,
    _ = holt_nif:is_open(Name) orelse holt_deadline:within(Start, holt_deadline:left(Deadline)),
    case holt_peer_writes:await(Name, {maybe_peer, Node}, {Actor, Seq}, Deadline) of
        late -> late(Name, Node);
        _ -> ok
    end.

%% @doc Returns whether a successor of these processes has nothing to wait for.
-spec is_ready(Formers :: [pid()], versions() | term()) -> boolean().
is_ready(Formers, Versions) ->
    IsLeft = fun(Pid) -> node(Pid) =:= node() orelse showing(Pid) =/= [] end,
    not (has_new_map() orelse is_restoring() orelse lists:any(IsLeft, Formers)) andalso
        pending(Versions) =:= #{}.

%% @doc Returns whether a local map is receiving its first copy, or the entries of a daemon.
-spec is_restoring() -> boolean().
is_restoring() ->
    lists:any(fun is_restoring/1, written()).

-spec is_restoring(Name :: atom()) -> boolean().
is_restoring(Name) ->
    Sources = holt_nif:restoring(Name),
    is_integer(Sources) andalso Sources > 0.

-spec maps() -> [atom()].
maps() ->
    maps(written()).

-spec maps(Instances :: [atom()]) -> [atom()].
maps(Names) ->
    [Name || Name <- Names, is_integer(holt_nif:size(Name))].

%% @doc Returns whether a map has started since the maps were last found complete.
-spec has_new_map() -> boolean().
has_new_map() ->
    holt_map_kind:started_ms() =/= none.

%% @doc Returns whether a map that has just started may have yet to get its first copy.
-spec is_incomplete(Map :: atom()) -> boolean().
is_incomplete(Name) ->
    StartedMs = holt_map_kind:started_ms(),
    is_integer(StartedMs) andalso
        (holt_deadline:left(StartedMs + ?GREET_MS) > 0 orelse is_restoring(Name)).

%% @doc Waits until the local maps have a first copy, and the entries of the connected daemons.
%% A child would otherwise find no state in a map, and overwrite the saved one.
-spec await_restored() -> ok.
await_restored() ->
    StartedMs = holt_map_kind:started_ms(),
    _ = [
        holt_replica:wait(Name, greeted, holt_deadline:left(StartedMs + ?GREET_MS))
     || StartedMs =/= none andalso nodes(connected) =/= [],
        Name <- maps(instances()),
        holt_nif:members(Name) =:= [{Name, node()}]
    ],
    _ = [
        ?LOG_WARNING(
            "holt: map ~ts did not get its entries within ~b ms; a child may miss entries",
            [holt_log:instance(Name), ?RESTORE_MS],
            holt_log:meta(Name, #{})
        )
     || Name <- instances(),
        is_restoring(Name),
        holt_replica:wait(Name, restored, ?RESTORE_MS) =:= {error, timeout},
        holt_log:may_say(Name, members)
    ],
    IsOld = is_integer(StartedMs) andalso holt_deadline:left(StartedMs + ?GREET_MS) =:= 0,
    _ = IsOld andalso holt_map_kind:forget_start(StartedMs),
    ok.

%% @doc Waits until the local maps have all that a surviving member has from the nodes that a
%% supervisor has lost.  A node that has restarted under its name is both absent and present.
-spec catch_up(Supervisor :: atom(), JustLost :: [node()]) -> ok.
catch_up(Sup, JustLost) ->
    View = holt_nif:info(Sup),
    Present = [node() | holt_view:nodes(holt_view:present(View))],
    Absent = holt_view:nodes(holt_view:absent(View)) -- Present,
    {Behind, _Silent} = catch_up(maps(), lists:usort(JustLost ++ Absent), Present),
    lists:foreach(fun({Name, Node}) -> late(Name, Node) end, Behind).

%% @doc Waits as {@link catch_up/2} does, for these maps and nodes.  `Returned' has nodes that are
%% back, although a map may have yet to see them.  Returns the survivors whose entries have not
%% arrived in time, and those that have not answered.
-spec catch_up(Maps :: [atom()], Lost :: [node()], Returned :: [node()]) ->
    {Behind :: [{Map :: atom(), node()}], Silent :: [node()]}.
catch_up(Maps, Lost, Returned) ->
    Deadline = holt_deadline:new(?ASK_MS + ?RESTORE_MS),
    Survivors = [
        {Name, Member}
     || Name <- Maps,
        #{member := {_, Node} = Member, sight := Sight} <- holt_view:others(Name),
        Sight =/= absent orelse lists:member(Node, Returned),
        lists:member(Node, nodes() -- Lost)
    ],
    Calls = [{Node, holt_nif, info, [Peer]} || {_, {Peer, Node}} <- Survivors],
    Answers = lists:zip(Survivors, holt_remote:multicall(Calls, ?ASK_MS)),
    Behind = [
        {Name, Node}
     || {{Name, {_, Node}}, {ok, View}} <- Answers,
        Version <- holt_view:versions(View, Lost),
        holt_peer_writes:await(Name, {holder, Node}, Version, Deadline) =:= late
    ],
    {Behind, [Node || {{_, {_, Node}}, {error, _}} <- Answers]}.

%% @doc Removes the names of a local process that has exited, so that {@link versions/1} covers
%% their removal.  The replica processes would remove them a moment later.
-spec release_names(pid()) -> ok.
release_names(Pid) when node(Pid) =:= node() ->
    _ = [reap(Name, Pid, ?REAPS_MAX) || Name <- holt_child_instances:list(naming)],
    ok;
release_names(_Remote) ->
    ok.

%% @doc Removes the names of a local process from one registry, as if it had exited.
-spec release_names(Registry :: atom(), pid()) -> ok.
release_names(Name, Pid) ->
    reap(Name, Pid, ?REAPS_MAX).

-spec reap(atom(), pid(), non_neg_integer()) -> ok.
reap(Name, Pid, Left) ->
    case holt_nif:reap(Name, Pid) of
        more when Left > 0 -> reap(Name, Pid, Left - 1);
        _ -> ok
    end.

%% @doc Waits, before a failover, until the registries have noticed the loss too: they show no name
%% of the child's former process, and none of its node if that is unreachable.
-spec await_release(Former :: pid()) -> ok.
await_release(Former) ->
    Deadline = holt_deadline:new(?WAIT_MS),
    _ = [
        late(Name, node(Former))
     || Name <- showing(Former),
        {error, timeout} <- [
            holt_replica:wait(Name, {released, Former}, holt_deadline:left(Deadline))
        ]
    ],
    ok.

-spec showing(pid()) -> [atom()].
showing(Pid) ->
    [Name || Name <- holt_child_instances:list(naming), not holt_waiters:is_released(Name, Pid)].

%% @doc Waits, before a map or a supervisor stops or pauses, until its peers have all its entries.
%% The names of a registry end with it, so there is nothing to flush.
-spec flush(Name :: atom(), stop | pause) -> ok.
flush(Name, Why) ->
    HasHeir = holt_node_facts:get({?MODULE, heir, Name}) =:= element(1, holt_nif:version(Name)),
    Ms =
        case HasHeir of
            true -> ?WITH_HEIR_MS;
            false -> ?WAIT_MS
        end,
    case holt_nif:fence(Name, Why =:= stop) =:= true andalso await_acks(Name, Why, Ms) of
        {error, timeout} when not HasHeir ->
            _ = [
                ?LOG_WARNING(
                    "holt: instance ~ts stops, but only ~b of ~b peers acknowledged "
                    "its last writes within ~b ms; writes that reached no peer are lost",
                    [holt_log:instance(Name), Acked, Peers, ?WAIT_MS],
                    holt_log:meta(Name, #{})
                )
             || {_, Seq} <- [holt_nif:version(Name)],
                is_integer(Seq),
                {Peers, Acked} <- [holt_nif:acks(Name, Seq)],
                is_integer(Acked)
            ],
            ok;
        _ ->
            ok
    end.

%% A barrier also waits for a supervisor's attributes, and its stop has just changed its weight.
%% The goodbye makes that round trip unnecessary, but only for peers that have a connection.
-spec await_acks(Name :: atom(), stop | pause, Ms :: pos_integer()) ->
    ok | {error, timeout | no_instance}.
await_acks(Name, Why, Ms) ->
    case Why =:= stop andalso have_all_acked(holt_nif:version(Name), holt_nif:info(Name)) of
        true -> ok;
        false -> holt_replica:barrier(Name, Ms)
    end.

-spec have_all_acked(Version :: tuple(), Info :: map() | holt_nif:invalid()) -> boolean().
have_all_acked({_Actor, Seq}, #{peers := Peers} = Info) ->
    Done = [Member || #{member := Member, up := true, acked := Acked} <- Peers, Acked >= Seq],
    IsDone = fun(#{member := Member, sight := Sight}) ->
        Sight =:= connected andalso lists:member(Member, Done)
    end,
    lists:all(IsDone, holt_view:present(Info));
have_all_acked(_Version, {invalid, _}) ->
    false.

%% @doc Notes that a member which stays has all entries of a map that is about to stop, and that the
%% others can get them from there.  The note holds for this run of the map, whose writers must have
%% stopped.  Its version may still grow, by the fences of peers.
-spec note_heir(Map :: atom()) -> ok.
note_heir(Map) ->
    holt_node_facts:put({?MODULE, heir, Map}, element(1, holt_nif:version(Map))).

-spec late(atom(), node()) -> ok.
late(Name, Node) ->
    _ =
        holt_log:may_say(Name, members) andalso
            holt_log_merge:log(
                warning,
                Name,
                Node,
                "holt: ~ts did not catch up with ~ts in time; "
                "a child or its caller may read stale entries",
                [Node],
                #{node => Node}
            ),
    ok.

-spec written() -> [atom()].
written() ->
    holt_child_instances:list(written).

-spec instances() -> [atom()].
instances() ->
    [Name || {Name, _OrphanMs} <- holt_nif:instances()].
