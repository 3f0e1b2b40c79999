%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The queues of {@link holt_scheduler}, as a pure data structure.
%%
%% A job is one kind of work for one child, and is known at most once: queued, active, delayed, or
%% parked until something changes.  There is a lane for each kind of work and start function, so
%% slow workers do not delay others.  A lane admits as many jobs as its window allows.
%%
%% Starts and offers share a lane, whose window follows the starts.  It grows by one for a quick
%% start, shrinks by one for a start that had to queue somewhere, and is halved by a failure.
-module(holt_lanes).

-include("holt_if.hrl").

-export([new/0, add/5, admit/3, done/4, promote/2, drop/2, wake/1, weigh/3, tick/4, due/1]).
-export([overdue/2, find/2, is_busy/1, counts/1]).

-export_type([lanes/0, kind/0, key/0, lane/0, outcome/0]).

%% Windows: of moves; of conflicts; and the least and most of starts that run side by side.  A move
%% holds a slot here and one at its target while its process stops, which may take seconds.
-define(MOVES, 4096).
-define(CONFLICTS, 1024).
-define(STARTS_MIN, 32).
-define(STARTS_MAX, 4096).
%% Jobs that are quicker than this gain nothing from a larger window than this.
-define(QUICK_MS, 200).
-define(QUICK_STARTS, 128).
%% The states on their way to one lane, and the time that a start may spend in a queue.
-define(WINDOW_BYTES, 33554432).
-define(QUEUE_MS, 1000).
%% A job that takes longer is overdue.
-define(SLOT_MS, 30000).

-type kind() :: start | offer | move | conflict.
-type key() :: {kind(), Id :: term()}.
-type lane() :: {start | move | conflict, holt_readiness:function_name() | none}.
-type outcome() :: ok | {started, Ms :: integer()} | failed | park | {retry, Ms :: integer()}.
-type job() :: {lane(), Data :: term()}.
%% `serial': the starts go through one server, such as a local supervisor.
-type style() :: unknown | serial | parallel.

-record(lane, {
    %% Children that are down go before offers of children that still run.
    queue = queue:new() :: queue:queue(key()),
    offers = queue:new() :: queue:queue(key()),
    active = 0 :: non_neg_integer(),
    window = 1 :: pos_integer(),
    style = unknown :: style(),
    fastest_ms = infinity :: timeout(),
    state_bytes = 1 :: pos_integer(),
    is_stalled = false :: boolean()
}).

-record(lanes, {
    lanes = #{} :: #{lane() => #lane{}},
    queued = #{} :: #{key() => job()},
    %% `again': it was added once more.  `stale': it may not be parked, as things have changed.
    active = #{} :: #{key() => {job(), Since :: integer(), none | stale | {again, term()}}},
    parked = #{} :: #{key() => job()},
    delayed = #{} :: #{key() => {job(), Due :: integer()}},
    calendar = gb_sets:new() :: gb_sets:set({Due :: integer(), key()})
}).

-opaque lanes() :: #lanes{}.

-spec new() -> lanes().
new() -> #lanes{}.

%% @doc Adds a job, at once or for a later time.  It replaces a job of the same key that waits.
-spec add(key(), lane(), Data :: term(), Due :: now | integer(), lanes()) -> lanes().
add(Key, _Lane, Data, _Due, #lanes{active = Active} = All) when is_map_key(Key, Active) ->
    All#lanes{active = Active#{Key := setelement(3, map_get(Key, Active), {again, Data})}};
add(Key, Lane, Data, now, #lanes{queued = Queued} = All) when
    element(1, map_get(Key, Queued)) =:= Lane
->
    All#lanes{queued = Queued#{Key := {Lane, Data}}};
add(Key, Name, Data, now, All) ->
    #lanes{queued = Queued} = Without = drop(Key, All),
    Lane =
        case {Key, lane(Name, All)} of
            {{offer, _}, #lane{offers = Offers} = L} -> L#lane{offers = queue:in(Key, Offers)};
            {_, #lane{queue = Queue} = L} -> L#lane{queue = queue:in(Key, Queue)}
        end,
    store(Name, Lane, Without#lanes{queued = Queued#{Key => {Name, Data}}});
add(Key, Lane, Data, Due, All) ->
    #lanes{delayed = Delayed, calendar = Calendar} = Without = drop(Key, All),
    Without#lanes{
        delayed = Delayed#{Key => {{Lane, Data}, Due}}, calendar = gb_sets:add({Due, Key}, Calendar)
    }.

%% @doc Removes a job that waits.  Its place in a queue is skipped later.
-spec drop(key(), lanes()) -> lanes().
drop(Key, #lanes{queued = Queued, parked = Parked, delayed = Delayed} = All) ->
    case Delayed of
        #{Key := {_, Due}} ->
            Calendar = gb_sets:delete({Due, Key}, All#lanes.calendar),
            All#lanes{delayed = maps:remove(Key, Delayed), calendar = Calendar};
        #{} ->
            All#lanes{queued = maps:remove(Key, Queued), parked = maps:remove(Key, Parked)}
    end.

%% @doc Returns the jobs that are due and fit into their windows, and makes them active.  `Style'
%% describes a lane of starts, or returns `paused'.
-spec admit(Now :: integer(), Style :: fun((lane()) -> style() | paused), lanes()) ->
    {[{key(), Data :: term()}], lanes()}.
admit(Now, Style, #lanes{calendar = Calendar, delayed = Delayed} = All) ->
    case due(All) =< Now andalso gb_sets:smallest(Calendar) of
        {_, Key} ->
            {{Lane, Data}, _} = map_get(Key, Delayed),
            admit(Now, Style, add(Key, Lane, Data, now, All));
        false ->
            Fill = fun(Name, Lane, Acc) -> fill(Name, Lane, Style, Now, Acc) end,
            {Admitted, Next} = maps:fold(Fill, {[], All}, All#lanes.lanes),
            {lists:reverse(Admitted), Next}
    end.

-spec fill(lane(), #lane{}, fun((lane()) -> style() | paused), integer(), Acc) -> Acc when
    Acc :: {[{key(), term()}], lanes()}.
fill({Kind, _} = Name, #lane{style = Known} = Lane, Style, Now, {Admitted, All} = Acc) ->
    case is_backlogged(Lane) andalso (Kind =/= start orelse Style(Name)) of
        false -> Acc;
        paused -> Acc;
        true when Kind =:= move -> take(Name, Lane#lane{window = ?MOVES}, Now, Admitted, All);
        true -> take(Name, Lane#lane{window = ?CONFLICTS}, Now, Admitted, All);
        New when Known =/= unknown; New =:= unknown -> take(Name, Lane, Now, Admitted, All);
        New -> take(Name, resize(0, Lane#lane{style = New}), Now, Admitted, All)
    end.

-spec take(lane(), #lane{}, integer(), Admitted, lanes()) -> {Admitted, lanes()} when
    Admitted :: [{key(), term()}].
take(Name, #lane{active = Count} = Lane, Now, Admitted, #lanes{queued = Queued} = All) ->
    case Count < Lane#lane.window andalso out(Lane) of
        {Key, Rest} when element(1, map_get(Key, Queued)) =:= Name ->
            {{_, Data} = Job, Left} = maps:take(Key, Queued),
            Next = All#lanes{queued = Left, active = (All#lanes.active)#{Key => {Job, Now, none}}},
            take(Name, Rest#lane{active = Count + 1}, Now, [{Key, Data} | Admitted], Next);
        {_Dropped, Rest} ->
            take(Name, Rest, Now, Admitted, All);
        false ->
            {Admitted, store(Name, Lane, All)}
    end.

-spec out(#lane{}) -> {key(), #lane{}} | false.
out(#lane{queue = Queue, offers = Offers, active = Count, state_bytes = Bytes} = Lane) ->
    case queue:out(Queue) of
        {{value, Key}, Rest} ->
            {Key, Lane#lane{queue = Rest}};
        _ ->
            not queue:is_empty(Offers) andalso Count * Bytes < ?WINDOW_BYTES andalso
                {queue:get(Offers), Lane#lane{offers = queue:drop(Offers)}}
    end.

%% @doc Frees the slot of an active job.
-spec done(key(), outcome(), Now :: integer(), lanes()) -> lanes().
done(Key, Outcome, Now, #lanes{active = Active, parked = Parked} = All) when
    is_map_key(Key, Active)
->
    {{{Name, Data} = Job, Since, Mark}, Left} = maps:take(Key, Active),
    #lane{active = Count} = Lane = lane(Name, All),
    Freed = adapt(Outcome, Now - Since, Lane#lane{active = Count - 1, is_stalled = false}),
    Next = store(Name, Freed, All#lanes{active = Left}),
    case {Mark, Outcome} of
        {_, {retry, Ms}} ->
            add(Key, Name, hd([D || {again, D} <- [Mark]] ++ [Data]), Now + Ms, Next);
        {{again, New}, _} ->
            add(Key, Name, New, now, Next);
        {stale, park} ->
            add(Key, Name, Data, now, Next);
        {none, park} ->
            Next#lanes{parked = Parked#{Key => Job}};
        _ ->
            Next
    end;
done(_Key, _Outcome, _Now, All) ->
    All.

-spec adapt(outcome(), JobMs :: integer(), #lane{}) -> #lane{}.
adapt({started, Ms}, JobMs, #lane{fastest_ms = Before, window = Window, active = Count} = Lane) ->
    Timed = Lane#lane{fastest_ms = min(Before, Ms)},
    IsUsed = is_backlogged(Lane) andalso 2 * Count + 2 >= Window,
    if
        Ms > 2 * Timed#lane.fastest_ms + ?QUEUE_MS -> resize(-1, Timed);
        IsUsed, Window < ?QUICK_STARTS orelse JobMs > ?QUICK_MS -> resize(1, Timed);
        true -> resize(0, Timed)
    end;
adapt(failed, _JobMs, #lane{window = Window} = Lane) ->
    resize(-(Window div 2), Lane);
adapt(_Outcome, _JobMs, Lane) ->
    Lane.

-spec resize(integer(), #lane{}) -> #lane{}.
resize(By, #lane{window = Window, style = Style, fastest_ms = Ms} = Lane) ->
    Most = ?IF(Style =:= serial andalso is_integer(Ms), ?QUEUE_MS div max(Ms, 1), ?STARTS_MAX),
    Lane#lane{window = max(?IF(Style =:= parallel, ?STARTS_MIN, 1), min(Window + By, Most))}.

%% @doc Hands the slot of an accepted offer to the start of its child.
-spec promote(Id :: term(), lanes()) -> lanes().
promote(Id, #lanes{active = Active} = All) ->
    {{{Lane, _}, Since, _}, Left} = maps:take({offer, Id}, Active),
    drop({start, Id}, All#lanes{active = Left#{{start, Id} => {{Lane, start}, Since, none}}}).

%% @doc Queues all parked jobs again.
-spec wake(lanes()) -> lanes().
wake(#lanes{active = Active, parked = Parked} = All) ->
    Marked = maps:map(
        fun
            (_, {Job, Since, none}) -> {Job, Since, stale};
            (_, Slot) -> Slot
        end,
        Active
    ),
    Add = fun(Key, {Lane, Data}, Acc) -> add(Key, Lane, Data, now, Acc) end,
    maps:fold(Add, All#lanes{active = Marked, parked = #{}}, Parked).

%% @doc Notes the size of a state that has arrived for an accepted offer.
-spec weigh(Id :: term(), Bytes :: non_neg_integer(), lanes()) -> lanes().
weigh(Id, Bytes, #lanes{active = #{} = Active} = All) when is_map_key({offer, Id}, Active) ->
    {{Name, _}, _, _} = map_get({offer, Id}, Active),
    #lane{state_bytes = Before} = Lane = lane(Name, All),
    store(Name, Lane#lane{state_bytes = max(Bytes, (7 * Before + Bytes) div 8 + 1)}, All);
weigh(_Id, _Bytes, All) ->
    All.

%% @doc To be called once a second.  Frees the slots of overdue jobs, and forgets idle lanes.
%%
%% Starts that have not finished may be slow, or may hang.  Only for a queued job that is urgent are
%% more of them risked: the window doubles, unless they wait for one server.  It doubles too
%% while many of its slots wait for processes that are slow to stop.
-spec tick(Now :: integer(), Start, IsUrgent, lanes()) -> lanes() when
    Start :: fun((key()) -> in_call | starting | none),
    IsUrgent :: fun((key(), Data :: term()) -> boolean()).
tick(Now, Start, IsUrgent, #lanes{active = Active, queued = Queued} = Before) ->
    Note = fun(Key, {Name, Data}, Acc) ->
        ?IF(not is_map_key(Name, Acc) andalso IsUrgent(Key, Data), Acc#{Name => true}, Acc)
    end,
    Urgent = maps:fold(Note, #{}, Queued),
    Jobs = maps:to_list(Active),
    Old = [
        Key
     || {Key, {{Name, _}, Since, _}} <- Jobs,
        Since + ?SLOT_MS < Now,
        is_map_key(Name, Urgent) orelse Start(Key) =:= none
    ],
    #lanes{lanes = Lanes} = All = lists:foldl(fun(K, A) -> done(K, ok, Now, A) end, Before, Old),
    Tick = fun(Name, #lane{active = Count, window = Window, style = Style} = Lane) ->
        Slow = [Id || {{offer, Id}, {{Of, _}, At, _}} <- Jobs, Of =:= Name, At + ?QUEUE_MS < Now],
        IsWaiting = Lane#lane.is_stalled orelse 4 * length(Slow) >= Window,
        IsFull = IsWaiting andalso Style =/= serial andalso Count >= Window,
        IsStuck = IsFull andalso is_map_key(Name, Urgent),
        Starts = [Start(Key) || IsStuck, {Key, {{Of, _}, _, _}} <- Jobs, Of =:= Name],
        By = ?IF(IsStuck andalso not lists:member(in_call, Starts), Window, 0),
        (Count > 0 orelse is_backlogged(Lane)) andalso
            {true, resize(By, Lane#lane{is_stalled = true})}
    end,
    All#lanes{lanes = maps:filtermap(Tick, Lanes)}.

%% @doc Returns the active jobs that are overdue.
-spec overdue(Now :: integer(), lanes()) -> [key()].
overdue(Now, #lanes{active = Active}) ->
    [Key || {Key, {_, Since, _}} <- maps:to_list(Active), Since + ?SLOT_MS < Now].

%% @doc Returns when the next delayed job is due.
-spec due(lanes()) -> integer() | infinity.
due(#lanes{calendar = Calendar}) ->
    ?IF(not gb_sets:is_empty(Calendar), element(1, gb_sets:smallest(Calendar)), infinity).

-spec find(key(), lanes()) -> {active | queued, Data :: term()} | none.
find(Key, #lanes{active = Active, queued = Queued}) ->
    case {Active, Queued} of
        {#{Key := {{_, Data}, _, _}}, _} -> {active, Data};
        {_, #{Key := {_, Data}}} -> {queued, Data};
        _ -> none
    end.

%% @doc Returns whether a job is queued or active, or a move is delayed.
-spec is_busy(lanes()) -> boolean().
is_busy(#lanes{queued = Queued, active = Active, delayed = Delayed}) ->
    map_size(Queued) + map_size(Active) > 0 orelse lists:keymember(move, 1, maps:keys(Delayed)).

-spec counts(lanes()) -> #{lanes | queued | active | parked | delayed => non_neg_integer()}.
counts(#lanes{lanes = L, queued = Q, active = A, parked = P, delayed = D}) ->
    #{
        lanes => map_size(L),
        queued => map_size(Q),
        active => map_size(A),
        parked => map_size(P),
        delayed => map_size(D)
    }.

-spec is_backlogged(#lane{}) -> boolean().
is_backlogged(#lane{queue = Queue, offers = Offers}) ->
    not (queue:is_empty(Queue) andalso queue:is_empty(Offers)).

-spec lane(lane(), lanes()) -> #lane{}.
lane(Name, #lanes{lanes = Lanes}) -> maps:get(Name, Lanes, #lane{}).

-spec store(lane(), #lane{}, lanes()) -> lanes().
store(Name, Lane, #lanes{lanes = Lanes} = All) -> All#lanes{lanes = Lanes#{Name => Lane}}.
