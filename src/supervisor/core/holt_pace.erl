%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc How many jobs one lane of {@link holt_lanes} admits, as a pure data structure.
%%
%% A job either starts a process, or waits for one to stop.  An accepted offer is of the second
%% sort.
%%
%% The <em>window</em> bounds the starts.  It grows by one for a quick start, shrinks by one for a
%% start that had to queue somewhere, and is halved by a failure.  Starts that are seen in the queue
%% of a connection pool take their slots away, since the application's requests wait behind them.
%% It never exceeds the option `max_starts', or children would stop long before they can start.
%%
%% Waits share the window while processes stop quickly, so that few children are down at a time.
%% Waits that make no progress are <em>set aside</em>: they keep their slots but leave the window,
%% and three times as many may follow.  Slow stops therefore run side by side.  The <em>credit</em>
%% bounds them: as many in one period as the lane can start in that time.
%%
%% A wait also makes no progress if its node lacks CPU time, and more waits would then only keep
%% more callers at closed gates.  So a beat does not count while the waits queue for the CPU, many
%% waits get longer to show progress than few, and moves that nothing forces follow one window at a
%% time.
-module(holt_pace).

-export([new/2, set_style/2, hint/2, weigh/2]).
-export([has_room/2, take/3, free/4, beat/3, due/2, tick/2, set_aside/2, is_overtaken/2]).
-export([is_suspect/2, is_current_wait/2, restart_beat/2, relieve/2]).

-export_type([pace/0, class/0, style/0, hint/0, slot/0, result/0]).

%% The least and the most starts that run side by side.
-define(STARTS_MIN, 32).
-define(STARTS_MAX, 4096).
%% The least if they queue for a pool, which other work may keep busy for ever.
-define(POOLED_MIN, 4).
%% Starts that are quicker than this gain nothing from a larger window than this.
-define(QUICK_MS, 200).
-define(QUICK_STARTS, 128).
%% The time that a start may spend in a queue.
-define(QUEUE_MS, 1000).
%% The bytes of the states on their way to one lane.
-define(WINDOW_BYTES, 33554432).
%% The window of a lane that starts nothing, and the most waits that any lane sets aside.
-define(FIXED, 256).
-define(ASIDE_MAX, 32768).
%% The interval at which the progress of waits is judged, and the period of the credit.
-define(BEAT_MS, 100).
-define(PERIOD_MS, 2000).
%% A beat lasts a millisecond longer for so many waits.
-define(WAITS_PER_MS, 5).

%% `wanted': a start that another one waits for.  It is never in the window.
%% `urgent': the child has to leave its member.  `relaxed': it can keep running there.
-type class() :: wanted | start | urgent | relaxed.
%% `unknown': no start has succeeded here yet.  `serial': the starts go through one server, such as
%% a local supervisor.  `fixed': the lane starts nothing.
-type style() :: unknown | serial | parallel | fixed.
%% How a child has started on the member that offers it.
-type hint() :: {serial | parallel, Ms :: non_neg_integer()}.
-type result() :: {started, Ms :: integer(), IsBacklogged :: boolean()} | failed | ok.
-opaque slot() :: {start, SinceMs :: integer()} | {wait, Generation :: integer()} | aside.

-record(pace, {
    style :: style(),
    window :: pos_integer(),
    %% The window after the first start, which only a pool's queue lowers, and the largest one.
    least :: pos_integer(),
    most :: pos_integer(),
    %% The slots that are in the window.  Only the waits of the current generation are.
    starts = 0 :: non_neg_integer(),
    waits = 0 :: non_neg_integer(),
    generation = 0 :: non_neg_integer(),
    %% The waits that were set aside, and how many of them use up this period's credit.
    aside = 0 :: non_neg_integer(),
    charged = 0 :: non_neg_integer(),
    period_ms = 0 :: integer(),
    %% When the current beat began, and how many waits have ended in it.
    beat_ms = 0 :: integer(),
    ended = 0 :: non_neg_integer(),
    hint = none :: hint() | none,
    fastest_ms = infinity :: timeout(),
    mean_ms = none :: number() | none,
    state_bytes = 1 :: pos_integer(),
    %% When the latest start began that has succeeded.
    latest_ms = none :: integer() | none,
    %% No start has ended since the last tick.
    is_stalled = false :: boolean()
}).

-opaque pace() :: #pace{}.

-spec new(unknown | fixed, MaxStarts :: pos_integer() | infinity) -> pace().
new(unknown, Max) ->
    #pace{style = unknown, window = 1, least = min(?STARTS_MIN, Max), most = min(?STARTS_MAX, Max)};
new(fixed, _Max) ->
    #pace{style = fixed, window = ?FIXED, least = ?FIXED, most = ?FIXED}.

%% @doc Notes what the first successful start has shown.
-spec set_style(unknown | serial | parallel, pace()) -> pace().
set_style(Style, #pace{style = unknown} = Pace) -> resize(0, Pace#pace{style = Style});
set_style(_Style, Pace) -> Pace.

%% @doc Notes the start time that another member has recorded.  The shortest counts, because the
%% others may include time in a queue.
-spec hint(hint(), pace()) -> pace().
hint({_, Ms}, #pace{hint = {_, Shortest}} = Pace) when Shortest =< Ms -> Pace;
hint(Hint, Pace) -> Pace#pace{hint = Hint}.

%% @doc Notes the size of a state that has arrived.
-spec weigh(Bytes :: non_neg_integer(), pace()) -> pace().
weigh(Bytes, #pace{state_bytes = Before} = Pace) ->
    Pace#pace{state_bytes = max(Bytes, (7 * Before + Bytes) div 8 + 1)}.

%%--------------------------------------------------------------------
%% Slots

-spec has_room(class(), pace()) -> boolean().
has_room(wanted, _Pace) ->
    true;
has_room(start, #pace{starts = Starts, window = Window}) ->
    Starts < Window;
has_room(relaxed, #pace{style = unknown, starts = Starts, waits = Waits, aside = Aside}) ->
    %% This member may lack something that the start needs, so one child tries it first.
    Starts + Waits + Aside =:= 0;
has_room(relaxed, #pace{starts = Starts, waits = Waits, window = Window} = Pace) ->
    Starts + Waits < Window andalso has_room(urgent, Pace);
has_room(urgent, #pace{starts = Starts, waits = Waits} = Pace) ->
    Starts + Waits < min(limit(Pace), states_max(Pace)).

-spec limit(pace()) -> integer().
limit(#pace{aside = 0, window = Window}) ->
    Window;
limit(#pace{aside = Aside, charged = Charged} = Pace) ->
    {Window, Credit} = capacity(Pace),
    min(max(Window, 3 * Aside), min(Credit - Charged, ?ASIDE_MAX - Aside)).

%% Returns the window and the credit.  Until a start has succeeded here, they follow the hint.
-spec capacity(pace()) -> {Window :: pos_integer(), Credit :: pos_integer()}.
capacity(#pace{style = Style, window = Window} = Pace) ->
    {Least, Starts} =
        case {Style, Pace} of
            {fixed, _} -> {Window, ?ASIDE_MAX};
            {serial, #pace{fastest_ms = Ms}} when is_integer(Ms) -> {Window, per_period(1, Ms)};
            {parallel, #pace{mean_ms = Ms}} when is_number(Ms) -> {Window, per_period(Window, Ms)};
            {_, #pace{hint = {serial, Ms}}} -> {Window, per_period(1, Ms)};
            {_, #pace{hint = {parallel, Ms}}} -> parallel_capacity(Pace, Ms);
            {_, #pace{hint = none}} -> parallel_capacity(Pace, ?QUICK_MS)
        end,
    {Least, min(max(Least, Starts), states_max(Pace))}.

-spec parallel_capacity(pace(), Ms :: number()) -> {pos_integer(), non_neg_integer()}.
parallel_capacity(#pace{window = Window} = Pace, Ms) ->
    Least = max(Window, Pace#pace.least),
    {Least, per_period(Least, Ms)}.

-spec per_period(SideBySide :: pos_integer(), Ms :: number()) -> non_neg_integer().
per_period(SideBySide, Ms) ->
    trunc(SideBySide * ?PERIOD_MS / max(Ms, 1)).

-spec states_max(pace()) -> pos_integer().
states_max(#pace{state_bytes = Bytes}) ->
    ?WINDOW_BYTES div Bytes + 1.

-spec take(class(), Now :: integer(), pace()) -> {slot(), pace()}.
take(wanted, _Now, Pace) ->
    {aside, Pace};
take(start, Now, #pace{starts = Starts} = Pace) ->
    {{start, Now}, Pace#pace{starts = Starts + 1}};
take(_Class, Now, #pace{waits = 0, generation = Generation} = Pace) ->
    {{wait, Generation}, Pace#pace{waits = 1, beat_ms = Now, ended = 0}};
take(_Class, _Now, #pace{waits = Waits, generation = Generation} = Pace) ->
    {{wait, Generation}, Pace#pace{waits = Waits + 1}}.

-spec free(slot(), result(), Now :: integer(), pace()) -> pace().
free({start, Since}, Result, Now, #pace{starts = Starts} = Pace) ->
    adapt(Result, Since, Now, Pace#pace{starts = Starts - 1, is_stalled = false});
free({wait, Generation}, _Result, _Now, #pace{generation = Generation} = Pace) ->
    Pace#pace{waits = Pace#pace.waits - 1, ended = Pace#pace.ended + 1};
free({wait, _Earlier}, _Result, _Now, #pace{aside = Aside, charged = Charged} = Pace) ->
    Pace#pace{aside = Aside - 1, charged = min(Charged, Aside - 1)};
free(aside, _Result, _Now, Pace) ->
    Pace.

%%--------------------------------------------------------------------
%% The window

-spec adapt(result(), Since :: integer(), Now :: integer(), pace()) -> pace().
adapt({started, Ms, IsBacklogged}, Since, Now, #pace{window = Window} = Before) ->
    Pace = note_start(Ms, Since, Before),
    HasQueued = Ms > 2 * Pace#pace.fastest_ms + ?QUEUE_MS,
    IsUsed = IsBacklogged andalso 2 * (Pace#pace.starts + Pace#pace.waits) + 2 >= Window,
    MayGain = Window < ?QUICK_STARTS orelse Now - Since > ?QUICK_MS,
    case {HasQueued, IsUsed andalso MayGain} of
        {true, _} -> resize(-1, Pace);
        {false, true} -> resize(1, Pace);
        {false, false} -> resize(0, Pace)
    end;
adapt(failed, _Since, _Now, #pace{window = Window} = Pace) ->
    resize(-(Window div 2), Pace);
adapt(ok, _Since, _Now, Pace) ->
    Pace.

-spec note_start(Ms :: integer(), Since :: integer(), pace()) -> pace().
note_start(Ms, Since, #pace{mean_ms = none} = Pace) ->
    Pace#pace{fastest_ms = Ms, mean_ms = Ms, latest_ms = Since};
note_start(Ms, Since, #pace{fastest_ms = Fastest, mean_ms = Mean, latest_ms = Latest} = Pace) ->
    Pace#pace{
        fastest_ms = min(Fastest, Ms),
        mean_ms = (15 * Mean + Ms) / 16,
        latest_ms = max(Latest, Since)
    }.

-spec resize(integer(), pace()) -> pace().
resize(By, #pace{style = parallel, window = Window, least = Least, most = Most} = Pace) ->
    Pace#pace{window = max(Least, min(Window + By, Most))};
resize(By, #pace{style = serial, window = Window, fastest_ms = Ms} = Pace) when is_integer(Ms) ->
    Pace#pace{window = max(1, lists:min([Window + By, ?QUEUE_MS div max(Ms, 1), Pace#pace.most]))};
resize(By, #pace{window = Window, most = Most} = Pace) ->
    Pace#pace{window = max(1, min(Window + By, Most))}.

%% @doc Notes that so many starts wait for a connection.  One of them keeps the pool busy.
-spec relieve(Queued :: pos_integer(), pace()) -> pace().
relieve(Queued, #pace{starts = Starts, window = Window, least = Least} = Pace) ->
    Fits = max(?POOLED_MIN, Starts - Queued + 1),
    Pace#pace{window = min(Window, Fits), least = min(Least, Fits)}.

%% @doc To be called once a second.  Starts that have not ended may be slow, or may hang.  The
%% window doubles if none has ended since the last tick, and the caller says that more may be
%% risked.
-spec tick(MayRisk :: boolean(), pace()) -> pace().
tick(true, #pace{is_stalled = true, style = Style, starts = Starts, window = Window} = Pace) when
    Starts >= Window, Style =/= serial
->
    resize(Window, Pace);
tick(_MayRisk, Pace) ->
    Pace#pace{is_stalled = true}.

%% @doc Returns whether a start that began much later has succeeded.  This child is slow then, and
%% not the lane.
-spec is_overtaken(slot(), pace()) -> boolean().
is_overtaken({start, Since}, #pace{latest_ms = Latest}) when is_integer(Latest) ->
    Since + ?QUICK_MS < Latest;
is_overtaken(_Slot, _Pace) ->
    false.

%% @doc Returns whether a start that has run for so long takes far longer than such starts did on
%% another member, while none has succeeded here.
-spec is_suspect(Ms :: integer(), pace()) -> boolean().
is_suspect(Ms, #pace{mean_ms = none, hint = {_, Usual}}) -> Ms > 4 * Usual + ?QUEUE_MS;
is_suspect(_Ms, _Pace) -> false.

%% @doc Takes a start out of the window.
-spec set_aside(slot(), pace()) -> {slot(), pace()}.
set_aside({start, _}, #pace{starts = Starts} = Pace) -> {aside, Pace#pace{starts = Starts - 1}};
set_aside(Slot, Pace) -> {Slot, Pace}.

%%--------------------------------------------------------------------
%% Slow stops

%% @doc To be called when a wait of this class is next in the queue, and again when {@link due/2}
%% says so.  Renews the credit, and sets the waits aside if few have ended in the last beat.
-spec beat(urgent | relaxed, Now :: integer(), pace()) -> pace().
beat(relaxed, _Now, #pace{style = unknown} = Pace) ->
    Pace;
beat(Class, Now, #pace{charged = Charged, period_ms = Since} = Pace) when
    Charged > 0, Since + ?PERIOD_MS =< Now
->
    beat(Class, Now, Pace#pace{charged = 0});
beat(_Class, Now, #pace{waits = Waits, beat_ms = Since} = Pace) when
    Waits =:= 0; Now < Since + ?BEAT_MS + Waits div ?WAITS_PER_MS
->
    Pace;
beat(_Class, Now, #pace{waits = Waits, ended = Ended} = Pace) when 4 * Ended >= Waits ->
    Pace#pace{beat_ms = Now, ended = 0};
beat(_Class, Now, #pace{waits = Waits, aside = Aside, charged = Charged} = Pace) ->
    PeriodMs =
        case Charged of
            0 -> Now;
            _ -> Pace#pace.period_ms
        end,
    Pace#pace{
        waits = 0,
        generation = Pace#pace.generation + 1,
        aside = Aside + Waits,
        charged = Charged + Waits,
        period_ms = PeriodMs
    }.

%% @doc Returns whether this is one of the waits that the next beat judges.
-spec is_current_wait(slot(), pace()) -> boolean().
is_current_wait(Slot, #pace{generation = Generation}) ->
    Slot =:= {wait, Generation}.

%% @doc Gives the waits another beat, because they have lacked CPU time in this one.
-spec restart_beat(Now :: integer(), pace()) -> pace().
restart_beat(Now, Pace) ->
    Pace#pace{beat_ms = Now, ended = 0}.

%% @doc Returns when time alone may make room for a wait of this class.
-spec due(urgent | relaxed, pace()) -> integer() | infinity.
due(relaxed, #pace{style = unknown}) ->
    infinity;
due(_Class, #pace{waits = Waits, beat_ms = Since}) when Waits > 0 ->
    Since + ?BEAT_MS + Waits div ?WAITS_PER_MS;
due(_Class, #pace{charged = Charged, period_ms = Since}) when Charged > 0 ->
    Since + ?PERIOD_MS;
due(_Class, _Pace) ->
    infinity.
