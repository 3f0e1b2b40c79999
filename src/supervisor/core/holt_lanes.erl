%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The queues of {@link holt_scheduler}, as a pure data structure.
%%
%% A job is one kind of work for one child, and is known at most once: queued, active, delayed, or
%% parked until something changes.  There is a lane for each kind of work and start function, so
%% slow workers do not delay others.  Children whose start has failed retry in a lane of their own.
%% {@link holt_pace} decides how many jobs of a lane are active.
%%
%% Offers share the lane of the starts that they lead to.  Children that are down go first, then
%% offers of children that have to move, and then the other offers.
%%
%% Only {@link done/4} frees a slot.  None expires.
-module(holt_lanes).

-export([new/0, new/1, add/4, admit/3, done/4, drop/2, left/2, wake/1, hint/3, weigh/3]).
-export([set_aside/2, expedite/2, excuse/3, relieve/3, has_queue/3, has_pending/2]).
-export([tick/3, due/1, overdue/2, suspects/2, find/2, is_busy/2, counts/1, sizes/1]).

-export_type([lanes/0, kind/0, key/0, lane/0, job/0, outcome/0, condition/0]).

%% A start that takes longer is overdue.
-define(OVERDUE_MS, 30000).
%% The longest delay of a job that was added again while it was active.
-define(AGAIN_MS, 50).

%% A younger start is not asked whether it waits for a pool.
-define(YOUNG_MS, 10).

%% So many waits of a lane are looked at.  It lacks CPU time if one in eight of them does.
-define(SAMPLE, 64).

-type kind() :: start | offer | move | conflict | merge.
-type key() :: {kind(), Id :: term()}.
-type lane() :: {start | retry | move | conflict | merge, holt_readiness:function_name() | none}.
-type job() :: {lane(), holt_pace:class(), Data :: term()}.
-type outcome() :: ok | {started, Ms :: integer()} | failed | park | {retry, Ms :: integer()}.
%% What is known about the starts of a lane.  `doubted': the first ones have failed, so offers that
%% can wait are not accepted.  `paused': nothing is admitted.
-type condition() :: unknown | serial | parallel | doubted | paused.

-record(lane, {
    %% A queue may have keys of jobs that were dropped.  They are skipped.
    queues = #{} :: #{holt_pace:class() => queue:queue(key())},
    %% The jobs that are queued or active.
    size = 0 :: non_neg_integer(),
    pace :: holt_pace:pace(),
    %% When time alone may make room for the next job.
    due = infinity :: integer() | infinity
}).

-record(active, {
    job :: job(),
    slot :: holt_pace:slot(),
    since :: integer(),
    %% `again': it was added once more.  `stale': it may not be parked, as things have changed.
    mark = none :: none | stale | {again, job()}
}).

-record(lanes, {
    max_starts :: pos_integer() | infinity,
    lanes = #{} :: #{lane() => #lane{}},
    queued = #{} :: #{key() => job()},
    active = #{} :: #{key() => #active{}},
    parked = #{} :: #{key() => job()},
    delayed = #{} :: #{key() => {job(), Due :: integer()}},
    calendar = gb_sets:new() :: gb_sets:set({Due :: integer(), key()})
}).

-opaque lanes() :: #lanes{}.

-type admitted() :: [{key(), Data :: term()}].

-spec new() -> lanes().
new() ->
    new(infinity).

-spec new(MaxStarts :: pos_integer() | infinity) -> lanes().
new(MaxStarts) ->
    #lanes{max_starts = MaxStarts}.

%%--------------------------------------------------------------------
%% Jobs that wait

%% @doc Adds a job, at once or for a later time.  It replaces a job of the same key that waits, and
%% follows one that is active.
-spec add(key(), job(), Due :: now | integer(), lanes()) -> lanes().
add(Key, {Name, Class, _} = Job, Due, #lanes{active = Active, queued = Queued} = All) ->
    case {Active, Queued, Due} of
        {#{Key := Running}, _, _} ->
            All#lanes{active = Active#{Key := Running#active{mark = {again, Job}}}};
        {_, #{Key := {Name, Class, _}}, now} ->
            All#lanes{queued = Queued#{Key := Job}};
        {_, _, now} ->
            enqueue(Key, Job, drop(Key, All));
        {_, _, _} ->
            delay(Key, Job, Due, drop(Key, All))
    end.

-spec enqueue(key(), job(), lanes()) -> lanes().
enqueue(Key, {Name, Class, _} = Job, #lanes{queued = Queued} = All) ->
    #lane{queues = Queues, size = Size} = Lane = lane(Name, All),
    Queue = queue:in(Key, maps:get(Class, Queues, queue:new())),
    Longer = Lane#lane{queues = Queues#{Class => Queue}, size = Size + 1},
    store(Name, Longer, All#lanes{queued = Queued#{Key => Job}}).

-spec delay(key(), job(), Due :: integer(), lanes()) -> lanes().
delay(Key, Job, Due, #lanes{delayed = Delayed, calendar = Calendar} = All) ->
    All#lanes{delayed = Delayed#{Key => {Job, Due}}, calendar = gb_sets:add({Due, Key}, Calendar)}.

%% @doc Removes a job that is not active.
-spec drop(key(), lanes()) -> lanes().
drop(Key, #lanes{queued = Queued, parked = Parked} = All) ->
    case maps:take(Key, Queued) of
        {{Name, _, _}, Rest} ->
            #lane{size = Size} = Lane = lane(Name, All),
            store(Name, Lane#lane{size = Size - 1}, All#lanes{queued = Rest});
        error ->
            drop_delayed(Key, All#lanes{parked = maps:remove(Key, Parked)})
    end.

-spec drop_delayed(key(), lanes()) -> lanes().
drop_delayed(Key, #lanes{delayed = Delayed, calendar = Calendar} = All) ->
    case maps:take(Key, Delayed) of
        {{_, Due}, Rest} ->
            All#lanes{delayed = Rest, calendar = gb_sets:delete({Due, Key}, Calendar)};
        error ->
            All
    end.

%% @doc Queues all parked jobs again.  An active job may be about to park because of what has just
%% changed, so it is queued again instead.
-spec wake(lanes()) -> lanes().
wake(#lanes{active = Active, parked = Parked} = All) ->
    Marked = maps:map(fun(_Key, Running) -> mark_stale(Running) end, Active),
    maps:fold(fun enqueue/3, All#lanes{active = Marked, parked = #{}}, Parked).

%% @doc Drops the delayed jobs of a keeper that has exited, and queues an offer of its child again.
-spec left(Id :: term(), lanes()) -> lanes().
left(Id, #lanes{parked = Parked} = Before) ->
    All = drop_delayed({start, Id}, drop_delayed({move, Id}, drop_delayed({conflict, Id}, Before))),
    case Parked of
        #{{offer, Id} := Job} -> add({offer, Id}, Job, now, All);
        #{} -> All
    end.

%% @doc Returns whether a child has any of the jobs that {@link left/2} is about.
-spec has_pending(Id :: term(), lanes()) -> boolean().
has_pending(Id, #lanes{parked = Parked, delayed = Delayed}) ->
    is_map_key({start, Id}, Delayed) orelse is_map_key({move, Id}, Delayed) orelse
        is_map_key({conflict, Id}, Delayed) orelse is_map_key({offer, Id}, Parked).

-spec mark_stale(#active{}) -> #active{}.
mark_stale(#active{mark = none} = Running) -> Running#active{mark = stale};
mark_stale(Running) -> Running.

%%--------------------------------------------------------------------
%% Admission

%% @doc Returns the jobs that are due and have room, and makes them active.  `Condition' is asked
%% about the lanes that start or move processes.
-spec admit(Now :: integer(), Condition :: fun((lane()) -> condition()), lanes()) ->
    {admitted(), lanes()}.
admit(Now, Condition, Before) ->
    #lanes{lanes = Lanes} = All = queue_due(Now, Before),
    Fill = fun(Name, Lane, Acc) -> fill(Name, Lane#lane{due = infinity}, Condition, Now, Acc) end,
    {Admitted, Next} = maps:fold(Fill, {[], All}, Lanes),
    {lists:reverse(Admitted), Next}.

-spec queue_due(Now :: integer(), lanes()) -> lanes().
queue_due(Now, #lanes{delayed = Delayed} = All) ->
    case first_delayed(All) of
        {Due, Key} when Due =< Now ->
            {Job, Due} = map_get(Key, Delayed),
            queue_due(Now, add(Key, Job, now, All));
        _ ->
            All
    end.

-spec first_delayed(lanes()) -> {Due :: integer(), key()} | {infinity, none}.
first_delayed(#lanes{calendar = Calendar}) ->
    case gb_sets:is_empty(Calendar) of
        true -> {infinity, none};
        false -> gb_sets:smallest(Calendar)
    end.

-spec fill(lane(), #lane{}, fun((lane()) -> condition()), integer(), Acc) -> Acc when
    Acc :: {admitted(), lanes()}.
fill(Name, #lane{queues = Queues} = Lane, _Condition, _Now, {Admitted, All}) when Queues =:= #{} ->
    {Admitted, store(Name, Lane, All)};
fill({Kind, _} = Name, #lane{pace = Pace} = Lane, Condition, Now, Acc) when
    Kind =:= start; Kind =:= retry
->
    case Condition(Name) of
        paused ->
            take([], Name, Lane, Now, Acc);
        doubted ->
            take([wanted, start, urgent], Name, Lane, Now, Acc);
        Style ->
            Styled = Lane#lane{pace = holt_pace:set_style(Style, Pace)},
            take([wanted, start, urgent, relaxed], Name, Styled, Now, Acc)
    end;
fill({Kind, _} = Name, Lane, Condition, Now, Acc) when Kind =:= move; Kind =:= conflict ->
    case Condition(Name) of
        paused -> take([], Name, Lane, Now, Acc);
        _ -> take([urgent, relaxed], Name, Lane, Now, Acc)
    end;
fill(Name, Lane, _Condition, Now, Acc) ->
    take([urgent], Name, Lane, Now, Acc).

%% A class has its turn only when the queues of all earlier ones are empty.
-spec take([holt_pace:class()], lane(), #lane{}, integer(), Acc) -> Acc when
    Acc :: {admitted(), lanes()}.
take([], Name, Lane, _Now, {Admitted, All}) ->
    {Admitted, store(Name, Lane, All)};
take([Class | Later] = Classes, Name, #lane{queues = Queues} = Lane, Now, {Admitted, All} = Acc) ->
    #lanes{queued = Queued, active = Active} = All,
    case queue:out(maps:get(Class, Queues, queue:new())) of
        {empty, _} ->
            take(Later, Name, Lane#lane{queues = maps:remove(Class, Queues)}, Now, Acc);
        {{value, Key}, Rest} ->
            Shorter = Lane#lane{queues = Queues#{Class := Rest}},
            case {Queued, room(Class, Now, Lane#lane.pace)} of
                {#{Key := {Name, Class, Data} = Job}, {yes, Pace}} ->
                    {Slot, Taken} = holt_pace:take(Class, Now, Pace),
                    Next = All#lanes{
                        queued = maps:remove(Key, Queued),
                        active = Active#{Key => #active{job = Job, slot = Slot, since = Now}}
                    },
                    More = {[{Key, Data} | Admitted], Next},
                    take(Classes, Name, Shorter#lane{pace = Taken}, Now, More);
                {#{Key := {Name, Class, _}}, {no, Pace, Due}} ->
                    take([], Name, Lane#lane{pace = Pace, due = Due}, Now, Acc);
                {_Dropped, _} ->
                    take(Classes, Name, Shorter, Now, Acc)
            end
    end.

-spec room(holt_pace:class(), Now :: integer(), Pace) ->
    {yes, Pace} | {no, Pace, Due :: integer() | infinity}
when
    Pace :: holt_pace:pace().
room(Class, Now, Pace) ->
    case holt_pace:has_room(Class, Pace) of
        true ->
            {yes, Pace};
        false when Class =:= start ->
            {no, Pace, infinity};
        false ->
            Beaten = holt_pace:beat(Class, Now, Pace),
            case holt_pace:has_room(Class, Beaten) of
                true -> {yes, Beaten};
                false -> {no, Beaten, holt_pace:due(Class, Beaten)}
            end
    end.

%% @doc Frees the slot of a job, if that is active.
-spec done(key(), outcome(), Now :: integer(), lanes()) -> lanes().
done(Key, Outcome, Now, #lanes{active = Active} = All) ->
    case maps:take(Key, Active) of
        {#active{job = {Name, _, _} = Job, slot = Slot, mark = Mark}, Rest} ->
            #lane{pace = Pace, size = Size} = Lane = lane(Name, All),
            Freed = holt_pace:free(Slot, result(Outcome, Lane), Now, Pace),
            Next = store(Name, Lane#lane{pace = Freed, size = Size - 1}, All#lanes{active = Rest}),
            follow_up(Key, Job, Mark, Outcome, Now, Next);
        error ->
            All
    end.

-spec result(outcome(), #lane{}) -> holt_pace:result().
result({started, Ms}, #lane{queues = Queues}) -> {started, Ms, Queues =/= #{}};
result(failed, _Lane) -> failed;
result(_Outcome, _Lane) -> ok.

-spec follow_up(key(), job(), none | stale | {again, job()}, outcome(), integer(), lanes()) ->
    lanes().
follow_up(Key, _Job, {again, Next}, {retry, Ms}, Now, All) ->
    %% The keeper chose this delay before it knew of the new job, which may be part of a stop.
    delay(Key, Next, Now + min(Ms, ?AGAIN_MS), All);
follow_up(Key, _Job, {again, Next}, _Outcome, _Now, All) ->
    enqueue(Key, Next, All);
follow_up(Key, Job, _Mark, {retry, Ms}, Now, All) ->
    delay(Key, Job, Now + Ms, All);
follow_up(Key, Job, stale, park, _Now, All) ->
    enqueue(Key, Job, All);
follow_up(Key, Job, none, park, _Now, #lanes{parked = Parked} = All) ->
    All#lanes{parked = Parked#{Key => Job}};
follow_up(_Key, _Job, _Mark, _Outcome, _Now, All) ->
    All.

%%--------------------------------------------------------------------
%% Pacing

%% @doc Notes how a child that is offered to this lane has started on its present member.
-spec hint(lane(), holt_pace:hint(), lanes()) -> lanes().
hint(Name, Hint, All) ->
    #lane{pace = Pace} = Lane = lane(Name, All),
    case holt_pace:hint(Hint, Pace) of
        Pace -> All;
        Hinted -> store(Name, Lane#lane{pace = Hinted}, All)
    end.

%% @doc Notes the size of a state that has arrived for an accepted offer.
-spec weigh(Id :: term(), Bytes :: non_neg_integer(), lanes()) -> lanes().
weigh(Id, Bytes, #lanes{active = Active} = All) ->
    case Active of
        #{{offer, Id} := #active{job = {Name, _, _}}} ->
            #lane{pace = Pace} = Lane = lane(Name, All),
            store(Name, Lane#lane{pace = holt_pace:weigh(Bytes, Pace)}, All);
        #{} ->
            All
    end.

%% @doc To be called before {@link admit/3}.  Keeps the waits of a lane from being set aside if they
%% only lack CPU time.  `LacksCpu' returns whether that is so for a job.
%%
%% The length of the run queue would not do.  Other work fills it too, and slow stops must
%% still overlap then.
-spec excuse(Now :: integer(), LacksCpu :: fun((key()) -> boolean()), lanes()) -> lanes().
excuse(Now, LacksCpu, #lanes{lanes = Lanes, active = Active} = All) ->
    Excuse = fun
        (Name, #lane{due = Due, pace = Pace} = Lane) when Due =< Now ->
            Sample = lists:sublist(current_waits(Name, Pace, Active), ?SAMPLE),
            case 8 * length(lists:filter(LacksCpu, Sample)) > length(Sample) of
                true -> Lane#lane{pace = holt_pace:restart_beat(Now, Pace)};
                false -> Lane
            end;
        (_Name, Lane) ->
            Lane
    end,
    All#lanes{lanes = maps:map(Excuse, Lanes)}.

%% @doc To be called before {@link admit/3}.  Shrinks the windows of the lanes whose starts wait for
%% a connection pool.  `IsQueued' returns whether that is so for a child.
-spec relieve(Now :: integer(), IsQueued :: fun((Id :: term()) -> boolean()), lanes()) -> lanes().
relieve(Now, IsQueued, Before) ->
    Queued = [
        Name
     || {{start, Id}, #active{job = {Name, _, _}, since = Since}} <- starts(Before),
        Since + ?YOUNG_MS < Now,
        IsQueued(Id)
    ],
    Relieve = fun(Name, Its, All) ->
        #lane{pace = Pace} = Lane = lane(Name, All),
        store(Name, Lane#lane{pace = holt_pace:relieve(length(Its), Pace)}, All)
    end,
    maps:fold(Relieve, Before, maps:groups_from_list(fun(Name) -> Name end, Queued)).

-spec current_waits(lane(), holt_pace:pace(), #{key() => #active{}}) -> [key()].
current_waits(Name, Pace, Active) ->
    [
        Key
     || {Key, #active{job = {Of, _, _}, slot = Slot}} <- maps:to_list(Active),
        Of =:= Name,
        holt_pace:is_current_wait(Slot, Pace)
    ].

%% @doc To be called once a second.  Makes room beside starts that are slow or hang, and forgets
%% idle lanes.  `IsInCall' returns whether the start of a child waits for a server.
-spec tick(Now :: integer(), IsInCall :: fun((Id :: term()) -> boolean()), lanes()) -> lanes().
tick(Now, IsInCall, Before) ->
    Starts = starts(Before),
    All = lists:foldl(fun(Start, Acc) -> review_start(Start, Now, Acc) end, Before, Starts),
    Tick = fun
        (_Name, #lane{size = 0}) ->
            false;
        (Name, #lane{pace = Pace} = Lane) ->
            %% More starts would only queue at the same server.
            Ids = [Id || {{_, Id}, #active{job = {Of, _, _}}} <- Starts, Of =:= Name],
            MayRisk = is_urgent(Lane) andalso (Ids =:= [] orelse not lists:all(IsInCall, Ids)),
            {true, Lane#lane{pace = holt_pace:tick(MayRisk, Pace)}}
    end,
    All#lanes{lanes = maps:filtermap(Tick, All#lanes.lanes)}.

%% A start leaves the window if later ones have succeeded, or if it is overdue and holds up children
%% that cannot wait.
-spec review_start({key(), #active{}}, Now :: integer(), lanes()) -> lanes().
review_start({Key, #active{job = {Name, _, _}, slot = Slot, since = Since}}, Now, All) ->
    #lane{pace = Pace} = Lane = lane(Name, All),
    IsOverdue = Since + ?OVERDUE_MS < Now,
    case holt_pace:is_overtaken(Slot, Pace) orelse (IsOverdue andalso is_urgent(Lane)) of
        true -> set_aside(Key, All);
        false -> All
    end.

%% @doc Takes a start out of the window, if it is active.
-spec set_aside(key(), lanes()) -> lanes().
set_aside(Key, #lanes{active = Active} = All) ->
    case Active of
        #{Key := #active{job = {Name, _, _}, slot = Slot} = Running} ->
            #lane{pace = Pace} = Lane = lane(Name, All),
            {Aside, Freed} = holt_pace:set_aside(Slot, Pace),
            Next = All#lanes{active = Active#{Key := Running#active{slot = Aside}}},
            store(Name, Lane#lane{pace = Freed}, Next);
        #{} ->
            All
    end.

%% @doc Has a start admitted next, whatever the window, if it is queued.
-spec expedite(key(), lanes()) -> lanes().
expedite(Key, #lanes{queued = Queued} = All) ->
    case Queued of
        #{Key := {Name, start, Data}} -> add(Key, {Name, wanted, Data}, now, All);
        #{} -> All
    end.

%% A member that stops may have tens of thousands of active jobs, and no start among them.
-spec starts(lanes()) -> [{key(), #active{}}].
starts(#lanes{lanes = Lanes, active = Active}) ->
    case [Kind || {Kind, _} <- maps:keys(Lanes), Kind =:= start orelse Kind =:= retry] of
        [] -> [];
        _ -> [Job || {{start, _}, _} = Job <- maps:to_list(Active)]
    end.

-spec is_urgent(#lane{}) -> boolean().
is_urgent(#lane{queues = Queues}) ->
    is_map_key(start, Queues) orelse is_map_key(urgent, Queues).

%%--------------------------------------------------------------------
%% Questions

%% @doc Returns the children whose starts are overdue.
-spec overdue(Now :: integer(), lanes()) -> [Id :: term()].
overdue(Now, All) ->
    [Id || {{start, Id}, #active{since = Since}} <- starts(All), Since + ?OVERDUE_MS < Now].

%% @doc Returns the starts that seem to hang on a member that has yet to show that it can do them.
-spec suspects(Now :: integer(), lanes()) -> [{Id :: term(), holt_readiness:function_name()}].
suspects(Now, All) ->
    [
        {Id, Function}
     || {{start, Id}, #active{job = {{_, Function} = Name, _, _}, since = Since}} <- starts(All),
        holt_pace:is_suspect(Now - Since, (lane(Name, All))#lane.pace)
    ].

%% @doc Returns when {@link admit/3} has to be called again if nothing else happens.
-spec due(lanes()) -> integer() | infinity.
due(#lanes{lanes = Lanes} = All) ->
    {Due, _Key} = first_delayed(All),
    lists:min([Due | [At || #lane{due = At} <- maps:values(Lanes)]]).

%% @doc Returns whether jobs of a class have been left waiting in a lane, or added since.
-spec has_queue(lane() | term(), holt_pace:class() | term(), lanes()) -> boolean().
has_queue(Name, Class, #lanes{lanes = Lanes}) ->
    case Lanes of
        #{Name := #lane{queues = #{Class := _}}} -> true;
        #{} -> false
    end.

-spec find(key(), lanes()) -> {active | queued, Data :: term()} | none.
find(Key, #lanes{active = Active, queued = Queued, parked = Parked}) ->
    case {Active, Queued, Parked} of
        {#{Key := #active{job = {_, _, Data}}}, _, _} -> {active, Data};
        {_, #{Key := {_, _, Data}}, _} -> {queued, Data};
        {_, _, #{Key := {_, _, Data}}} when element(1, Key) =:= offer -> {queued, Data};
        _ -> none
    end.

%% @doc Returns whether a job of these kinds is queued, active or delayed.  A delayed start does
%% not count, as it is that of a child in backoff or quarantine.
-spec is_busy(Kinds :: [start | retry | move | conflict | merge], lanes()) -> boolean().
is_busy(Kinds, #lanes{lanes = Lanes, delayed = Delayed}) ->
    HasJobs = fun({{Kind, _}, #lane{size = Size}}) ->
        Size > 0 andalso lists:member(Kind, Kinds)
    end,
    IsAwaited = fun({Kind, _}) -> Kind =/= start andalso lists:member(Kind, Kinds) end,
    lists:any(HasJobs, maps:to_list(Lanes)) orelse lists:any(IsAwaited, maps:keys(Delayed)).

-spec counts(lanes()) -> #{lanes | queued | active | parked | delayed => non_neg_integer()}.
counts(#lanes{} = All) ->
    #{
        lanes => map_size(All#lanes.lanes),
        queued => map_size(All#lanes.queued),
        active => map_size(All#lanes.active),
        parked => map_size(All#lanes.parked),
        delayed => map_size(All#lanes.delayed)
    }.

%% @doc Returns how many jobs of each lane are queued or active.
-spec sizes(lanes()) -> [{lane(), non_neg_integer()}].
sizes(#lanes{lanes = Lanes}) ->
    [{Name, Size} || {Name, #lane{size = Size}} <- maps:to_list(Lanes)].

-spec lane(lane(), lanes()) -> #lane{}.
lane({Kind, _} = Name, #lanes{lanes = Lanes, max_starts = Max}) ->
    case Lanes of
        #{Name := Lane} -> Lane;
        #{} when Kind =:= start; Kind =:= retry -> #lane{pace = holt_pace:new(unknown, Max)};
        #{} -> #lane{pace = holt_pace:new(fixed, Max)}
    end.

-spec store(lane(), #lane{}, lanes()) -> lanes().
store(Name, Lane, #lanes{lanes = Lanes} = All) ->
    All#lanes{lanes = Lanes#{Name => Lane}}.
