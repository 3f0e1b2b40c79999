%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Follows the members of a map or supervisor that run release 0.1.0 until all have gone.
%%
%% Each new member that meets an old one starts this process.  The one that holds the old members
%% ({@link holt_import_hold}) is the leader.  It polls one of them, reads once more when
%% any of them stops, and takes over the children after the last.  The others keep a copy of its
%% merge base, so that one can succeed it.  The base outlives the import, because old members may
%% return from a netsplit.
-module(holt_import).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([start_link/1, found/2, sync/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, format_status/1]).

-import(holt_import_source, [attempt/1]).

-define(POLL_MS, 50).
-define(FLUSH_MS, 1000).
-define(SYNC_MS, 10000).

-type member() :: holt_nif:member().

-record(data, {
    name :: atom(),
    config :: holt_options:config(),
    %% The old members, by the monitors of their roots.
    old = #{} :: #{reference() => member()},
    %% Members that have not said whether they are old.
    silent = [] :: [member()],
    leader = none :: none | {pid(), reference()},
    timer = make_ref() :: reference(),
    %% Shared with the followers.  The view is that of the source at the last read.
    base = #{} :: holt_import_merge:base(),
    view = {[], []} :: {[holt_nif:actor()], [member()]},
    %% Of the leader.  The first member is the source, and the cursors are in its log and ours.
    held = [] :: [{member(), holt_import_hold:hold()}],
    followers = [] :: [pid()],
    theirs = none :: holt_import_source:cursor(),
    ours = none :: holt_import_source:cursor()
}).

%% @doc Starts the process below the instance's root.
-spec start_link(holt_options:config()) -> gen_server:start_ret().
start_link(#{name := Name} = Config) ->
    gen_server:start_link({local, process_name(Name)}, ?MODULE, Config, []).

%% @doc Reports a member that may be old.
-spec found(Name :: atom(), member()) -> ok.
found(Name, Member) ->
    gen_server:cast(process_name(Name), {found, Member}).

%% @doc Waits until this node has what the old members hold now.  Returns the keys that could not
%% be imported.
-spec sync(Name :: atom(), holt_deadline:deadline()) -> {ok, Refused :: [term()]} | timeout.
sync(Name, Deadline) ->
    Try = fun() ->
        try gen_server:call(process_name(Name), sync, holt_deadline:left(Deadline)) of
            {Node, Version, Refused} ->
                case holt_peer_writes:await(Name, {maybe_peer, Node}, Version, Deadline) of
                    Failed when Failed =:= late; Failed =:= orphaned -> again;
                    _ArrivedOrGone -> {ok, Refused}
                end;
            _NotYet ->
                again
        catch
            exit:{noproc, _} -> {ok, []};
            exit:_ -> again
        end
    end,
    holt_deadline:poll(Try, Deadline, timeout).

-spec process_name(atom()) -> atom().
process_name(Name) ->
    holt_atom:derive("holt.", Name, ".import").

%%--------------------------------------------------------------------
%% gen_server callbacks

%% @private
-spec init(holt_options:config()) -> {ok, #data{}}.
init(#{name := Name} = Config) ->
    {ok, publish(#data{name = Name, config = Config})}.

%% @private
-spec handle_call(sync | held | {stopping, member()}, gen_server:from(), #data{}) ->
    {reply, term(), #data{}} | {noreply, #data{}}.
handle_call(sync, _From, #data{silent = [_ | _] = Silent} = Data) ->
    {reply, again, lists:foldl(fun add/2, Data#data{silent = []}, Silent)};
handle_call(sync, From, #data{leader = {Leader, _}} = Data) ->
    Ask = fun() -> gen_server:call(Leader, sync, ?SYNC_MS) end,
    _ = spawn(fun() -> gen_server:reply(From, attempt(Ask)) end),
    {noreply, Data};
handle_call(sync, _From, #data{name = Name} = Data) ->
    case step(Data) of
        {ok, #data{base = Base} = Next} ->
            Refused = maps:keys(maps:filter(fun(_, Value) -> Value =:= refused end, Base)),
            {reply, {node(), holt_nif:version(Name), Refused}, Next};
        {again, Next} ->
            {reply, again, Next}
    end;
handle_call(held, _From, Data) ->
    {reply, Data#data.held, Data};
handle_call({stopping, Member}, From, Data) ->
    {_, #data{view = {Actors, Seen}} = Read} = read(Data),
    gen_server:reply(From, ok),
    {noreply, poll(drop(Member, Read#data{view = {Actors, Seen -- [Member]}}))}.

%% @private
-spec handle_cast({found, member()}, #data{}) -> {noreply, #data{}}.
handle_cast({found, Member}, Data) ->
    {noreply, add(Member, Data)}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({timeout, Timer, poll}, #data{timer = Timer} = Data) ->
    {noreply, poll(Data)};
handle_info({follow, Pid}, #data{held = [_ | _], followers = Followers} = Data) ->
    #data{base = Base, view = View} = Data,
    _ = lists:member(Pid, Followers) orelse send(Pid, {base, self(), Base, View}),
    _ = monitor(process, Pid, [{tag, follower}]),
    {noreply, Data#data{followers = lists:usort([Pid | Followers])}};
handle_info({follower, _, process, Pid, _}, #data{followers = Followers} = Data) ->
    {noreply, Data#data{followers = Followers -- [Pid]}};
handle_info({base, Leader, Base, View}, Data) ->
    Follower = (resign(Data))#data{leader = {Leader, monitor(process, Leader)}, base = Base},
    {noreply, share(#{}, View, Follower)};
handle_info({patch, Leader, Patch, View}, #data{leader = {Leader, _}} = Data) ->
    {noreply, share(Patch, View, Data)};
handle_info({resigned, Leader}, #data{leader = {Leader, _}} = Data) ->
    {noreply, poll(Data#data{leader = none})};
handle_info({'DOWN', Monitor, process, _, _}, #data{leader = {_, Monitor}} = Data) ->
    {noreply, poll(Data#data{leader = none})};
handle_info({'DOWN', Monitor, process, _, _}, #data{old = Old} = Data) when
    is_map_key(Monitor, Old)
->
    {noreply, poll(drop(map_get(Monitor, Old), Data))};
handle_info(_Stale, Data) ->
    {noreply, Data}.

%% @private
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(#{state := #data{name = Name, old = Old, base = Base}} = Status) ->
    Status#{state := #{name => Name, old => maps:values(Old), keys => map_size(Base)}}.

%%--------------------------------------------------------------------
%% Old members

-spec add(member(), #data{}) -> #data{}.
add({_, Node} = Member, #data{name = Name, old = Old, config = Config} = Data) ->
    Find = fun() -> holt_import_source:root(Member, Config) end,
    case lists:member(Member, maps:values(Old)) orelse attempt(Find) of
        Root when is_pid(Root) ->
            Await = holt_syntax:hint("holt_cluster:await_import/1", "Holt.Cluster.await_import/1"),
            ?LOG_NOTICE(
                "holt: instance ~ts imports from ~ts, which runs holt 0.1.0; upgrade that node, "
                "and call ~s here before stopping the last old one",
                [holt_log:instance(Name), Node, Await],
                holt_log:meta(Name, #{member => Member})
            ),
            schedule(0, publish(Data#data{old = Old#{monitor(process, Root) => Member}}));
        {failed, _} ->
            Data#data{silent = lists:usort([Member | Data#data.silent])};
        _ ->
            Data
    end.

-spec drop(member(), #data{}) -> #data{}.
drop(Member, #data{old = Old, held = Held} = Data) ->
    _ = [holt_import_hold:release(Hold) || {M, Hold} <- Held, M =:= Member],
    Left = Data#data{
        old = maps:filter(fun(_, M) -> M =/= Member end, Old),
        held = lists:keydelete(Member, 1, Held)
    },
    case Held of
        [{Member, _} | _] -> Left#data{theirs = none};
        _ -> Left
    end.

%% All importers try the members in the same order, and yield at the first that is taken.
-spec hold([member()], #data{}) -> #data{}.
hold([], Data) ->
    Data;
hold([Member | Members], #data{held = Held, config = #{keys := Type}} = Data) ->
    case holt_import_hold:take(Member, Type) of
        {ok, Hold} -> hold(Members, Data#data{held = Held ++ [{Member, Hold}]});
        taken -> resign(Data);
        failed -> Data
    end.

-spec resign(#data{}) -> #data{}.
resign(#data{held = Held, followers = Followers} = Data) ->
    _ = [holt_import_hold:release(Hold) || {_, Hold} <- Held],
    _ = [send(Pid, {resigned, self()}) || Pid <- Followers],
    Data#data{held = [], followers = [], theirs = none, ours = none}.

%%--------------------------------------------------------------------
%% Importing

-spec poll(#data{}) -> #data{}.
poll(#data{leader = {_, _}} = Data) ->
    publish(Data);
poll(Data) ->
    case step(Data) of
        {ok, #data{held = []} = Finished} -> Finished;
        {_, Next} -> schedule(?POLL_MS, Next)
    end.

-spec schedule(non_neg_integer(), #data{}) -> #data{}.
schedule(Ms, Data) ->
    Data#data{timer = erlang:start_timer(Ms, self(), poll)}.

-spec step(#data{}) -> {ok | again, #data{}}.
step(#data{name = Name, old = Old, held = Held} = Data) ->
    case [holt_members:is_out(Members) || {ok, Members} <- [holt_members:load(Name)]] of
        [true] ->
            {ok, publish((resign(Data))#data{old = #{}, base = #{}, view = {[], []}})};
        _ when Old =:= #{} ->
            finish(Data);
        _ ->
            read(hold(lists:sort(maps:values(Old)) -- [Member || {Member, _} <- Held], Data))
    end.

-spec read(#data{}) -> {ok | again, #data{}}.
read(#data{held = []} = Data) ->
    {again, Data};
read(#data{name = Name, held = [{Source, _} | _]} = Data) ->
    case attempt(fun() -> read(Source, Data) end) of
        #data{} = Next ->
            {ok, Next};
        {failed, Reason} ->
            _ =
                holt_log:may_say(Name, stalls) andalso
                    ?LOG_WARNING(
                        "holt: instance ~ts cannot read from ~ts, and will retry: ~ts",
                        [
                            holt_log:instance(Name),
                            holt_log:member(Name, Source),
                            holt_error:show(Reason, 20)
                        ],
                        holt_log:meta(Name, #{member => Source})
                    ),
            {again, Data}
    end.

-spec read(member(), #data{}) -> #data{}.
read(Source, #data{name = Name, config = #{keys := Type}, base = Base} = Data) ->
    Self = {Name, node()},
    _ = Data#data.theirs =:= none andalso prepare(Source, Self),
    Ours = holt_import_source:head(Self),
    {Actors, _} = View = holt_import_source:view(Source),
    {Scope, Read, Theirs} = holt_import_source:read(Source, Type, Data#data.theirs),
    %% An old member that restarted alone is empty, but has deleted nothing.
    IsRelated = Actors -- element(1, Data#data.view) =/= Actors,
    Missing = maps:from_keys([K || Scope =:= all, K <- maps:keys(Base)], deleted),
    {Forgotten, Changes} =
        case IsRelated of
            true -> {#{}, maps:merge(Missing, Read)};
            false -> {restart(Source, Read, Missing, Data), Read}
        end,
    Before = holt_import_merge:patch(Forgotten, Base),
    Touched = holt_import_source:log(Self, Data#data.ours),
    Patch =
        case Type of
            map -> holt_import_merge:entries(Name, Changes, Touched, Before);
            children -> holt_import_merge:children(Name, Source, Changes, Touched, Before)
        end,
    share(maps:merge(Forgotten, Patch), View, Data#data{theirs = Theirs, ours = Ours}).

%% A key that the source has yet to receive from its peers must not count as deleted.
-spec prepare(Source :: member(), Self :: member()) -> ok.
prepare(Source, Self) ->
    ok = holt_import_source:call(Source, holt_replica, await_ready, [#{settle => 0}, ?FLUSH_MS]),
    holt_import_source:watch(Self).

%% Returns the patch that makes a base for an old cluster not read before.
-spec restart(member(), holt_import_source:changes(), Base, #data{}) -> Base when
    Base :: holt_import_merge:base().
restart(_Source, _Read, Clear, #data{name = Name, config = #{keys := children}, base = Base}) ->
    _ = holt_import_merge:adopt(Name, Base),
    Clear;
restart(_Source, _Read, Clear, #data{config = #{meta := []}}) ->
    Clear;
restart(Source, Read, Clear, #data{config = #{meta := Own}}) ->
    maps:merge(Clear, holt_import_merge:defaults(Own, holt_import_source:given(Source), Read)).

%% No old member is left.
-spec finish(#data{}) -> {ok | again, #data{}}.
finish(#data{config = #{keys := map}, view = {Actors, _}} = Data) ->
    {ok, resign(share(#{}, {Actors, []}, Data))};
finish(#data{name = Name, config = Config, base = Base, view = {Actors, Lost}} = Data) ->
    #{children := #{distribution := Distribution}} = Config,
    case Distribution =:= uniform_quorum andalso length(Lost) >= length(holt_nif:members(Name)) of
        true ->
            %% The lost members may be the majority side of a netsplit.
            {again, resign(Data)};
        false ->
            %% The children may have saved their state to a map as they stopped.
            Deadline = holt_deadline:new(?SYNC_MS),
            _ = [sync(M, Deadline) || {M, _} <- holt_nif:instances(), is_integer(holt_nif:size(M))],
            {ok, resign(share(holt_import_merge:adopt(Name, Base), {Actors, []}, Data))}
    end.

%% The followers get a patch after the writes that it stands for.
-spec share(holt_import_merge:base(), {[holt_nif:actor()], [member()]}, #data{}) -> #data{}.
share(Patch, View, #data{view = View} = Data) when Patch =:= #{} ->
    publish(Data);
share(Patch, {_, Seen} = View, #data{name = Name, base = Base, followers = Followers} = Data) ->
    _ = Data#data.leader =:= none andalso holt_replica:barrier(Name, ?FLUSH_MS),
    _ = [send(Pid, {patch, self(), Patch, View}) || Pid <- Followers],
    Next = Data#data{base = holt_import_merge:patch(Patch, Base), view = View},
    publish(lists:foldl(fun add/2, Next, Seen -- element(2, Data#data.view))).

%% A follower keeps the last old member listed until the leader has taken over its children.
-spec publish(#data{}) -> #data{}.
publish(#data{old = Old, leader = {_, _}} = Data) when Old =:= #{} ->
    Data;
publish(#data{name = Name, old = Old, view = {_, Seen}} = Data) ->
    ok = holt_legacy_status:publish(Name, lists:sort(maps:values(Old)), Seen =/= []),
    Data.

-spec send(pid(), term()) -> ok.
send(Pid, Message) ->
    _ = erlang:send(Pid, Message, [noconnect]),
    ok.
