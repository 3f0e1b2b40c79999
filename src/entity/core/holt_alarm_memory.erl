%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which due rows the poller of a type wakes, from what their entities have answered.
%% It has one entry for each due row of this node.  All times are Unix milliseconds.
%%
%% A row stays due while its work waits, which may take hours.  The poller leaves it alone as long
%% as the process that has the work lives, and reads many such rows less often.  The process
%% of a row with tasks is looked up at every poll, even one that does not read the row, since only a
%% wake starts those tasks again.  If no poll had seen them running, a backlog can delay that by one
%% `poll_ms' per page of waiting rows, and at most `SKIP_MS_MAX'.
%%
%% Only so many alarms may wait for a turn in a process.  But the store does not say why a row is
%% due, so each further row gets one `tend', which does all but run an alarm.  The rows that do have
%% an alarm are then `queued' here, and are woken in their order when there is room.
-module(holt_alarm_memory).

-export([new/2, start/0, recheck_ms/0]).
-export([found/4, skip/3, swept/3, claim/4, answered/4]).
-export([overdue/2, oldest/1]).

-export_type([memory/0, view/0, range/0, answer/0, result/0, report/0]).

%% A process that has waiting work is asked again after this time, in case it has lost its timer.
-define(RECHECK_MS, 600000).
%% Any other entity that has work with its row is asked again after at most this time.
-define(LATER_MS_MAX, 60000).
%% All rows are read at least this often.
-define(SKIP_MS_MAX, 60000).
%% A save, or a change of the members, may take this time to show.
-define(SETTLE_MS, 10000).

-type row() :: holt_store:alarm().
%% The rows after the first, up to the second.
-type range() :: {row(), row()}.
%% `members' changes when they do.  `room': how many more alarms may wait for a turn.
-type view() :: #{
    now := integer(),
    members := term(),
    room := non_neg_integer() | infinity,
    whereis := fun((holt_store:key()) -> Process :: term())
}.
%% `parked': an alarm waits for a turn.  `waiting': casts do.  `running': the process has taken
%% tasks.  `paused': an alarm has failed, and the row has been saved with this time.
-type answer() ::
    done
    | {later, AlarmMs :: timeout()}
    | {parked, Process :: term()}
    | {waiting | running, AlarmMs :: timeout(), Process :: term()}
    | {paused, AlarmMs :: non_neg_integer(), holt_store:due() | unknown}
    | {queued, NeedsRecheck :: boolean()}.
%% `entity': its callback or its row.  `outage': the store or a full queue.
-type result() :: {ok, answer()} | timeout | {failed, entity | outage}.
-type report() :: none | {failed, Failures :: pos_integer(), PauseMs :: pos_integer()}.

-record(entry, {
    status = new :: new | asked | done | later | waiting | paused | queued | failed,
    %% It is asked again at this time, or at `orphan_at' if its process has gone.
    at = 0 :: integer() | never,
    process = none :: term(),
    orphan_at = never :: integer() | never,
    %% The members when it was asked.
    members :: term(),
    %% Since when it may have an alarm that has not run.  A row is also due for its casts.
    late_since = none :: integer() | none,
    %% Its entity has said that an alarm is due.
    has_alarm = false :: boolean(),
    %% Its entity has once answered `running'.  The row may keep its time through other answers.
    has_tasks = false :: boolean(),
    %% The wakes that have failed in a row, and those of them that were no outage.
    failures = 0 :: non_neg_integer(),
    own_failures = 0 :: non_neg_integer()
}).

-record(memory, {
    poll_ms :: pos_integer(),
    page :: pos_integer(),
    entries = gb_trees:empty() :: gb_trees:tree(row(), #entry{}),
    queued = gb_sets:new() :: gb_sets:set(row()),
    late = gb_sets:new() :: gb_sets:set({Since :: integer(), row()}),
    %% The members at the last sweep, and since when they are the same.
    members = {none, 0} :: {term(), integer()},
    %% When the last sweep began, and the last one that has read all rows.
    swept_at = 0 :: integer(),
    whole_at = 0 :: integer(),
    %% The rest counts from the end of that one, or a slow store would get none.
    whole_ended_at = 0 :: integer(),
    has_skipped = false :: boolean(),
    waiting = 0 :: non_neg_integer()
}).

-opaque memory() :: #memory{}.

-spec new(PollMs :: pos_integer(), RowsPerPage :: pos_integer()) -> memory().
new(PollMs, Page) ->
    #memory{poll_ms = PollMs, page = Page}.

%% @doc Returns a position before all rows.
-spec start() -> row().
start() ->
    {-1, <<>>}.

-spec recheck_ms() -> pos_integer().
recheck_ms() ->
    ?RECHECK_MS.

%%--------------------------------------------------------------------
%% Sweeps

%% @doc Takes all rows of this node in a range, and returns the rows to claim.
-spec found(range(), [row()], view(), memory()) -> {[row()], memory()}.
found(Range, Found, #{room := Room} = View, Memory) ->
    Rows = ordsets:from_list(Found),
    Known = [Row || {Row, _} <- within(Range, Memory)],
    Pruned = lists:foldl(fun forget/2, Memory, ordsets:subtract(Known, Rows)),
    Add = fun(Row, Before) -> enter(Row, entry(Row, Before), Before) end,
    Next = lists:foldl(Add, Pruned, ordsets:subtract(Rows, Known)),
    Ready = [Row || Row <- Rows, is_ready(Row, entry(Row, Next), View)],
    {ordsets:union(first(Room, gb_sets:iterator(Next#memory.queued)), Ready), Next}.

-spec first(Count :: non_neg_integer() | infinity, gb_sets:iter(Element)) -> [Element].
first(Count, _Iterator) when Count =:= 0; Count =:= infinity ->
    [];
first(Count, Iterator) ->
    case gb_sets:next(Iterator) of
        {Row, Later} -> [Row | first(Count - 1, Later)];
        none -> []
    end.

%% @doc Returns where a sweep goes on after its first page, and the rows to claim before there.
%% Each page of waiting rows lets one poll skip to the rows that have become due lately.
-spec skip(Last :: row(), view(), memory()) -> {{After :: row(), [row()]}, memory()}.
skip(Last, View, Memory) ->
    Recent = {Memory#memory.swept_at - ?SETTLE_MS, <<>>},
    case Last < Recent andalso may_skip(View, Memory) of
        true ->
            Unread = within({Last, Recent}, Memory),
            Ready = [Row || {Row, Entry} <- Unread, is_ready_unread(Row, Entry, View)],
            {{Recent, Ready}, Memory#memory{has_skipped = true}};
        false ->
            {{Last, []}, Memory}
    end.

%% A row that is not read may no longer be due.  Only tasks are worth a wake that may be in vain.
-spec is_ready_unread(row(), #entry{}, view()) -> boolean().
is_ready_unread(Row, #entry{has_tasks = true} = Entry, View) -> is_ready(Row, Entry, View);
is_ready_unread(_Row, #entry{status = done}, _View) -> false;
is_ready_unread(_Row, #entry{at = At}, #{now := Now}) -> At =< Now.

-spec may_skip(view(), memory()) -> boolean().
may_skip(#{now := Now, members := Members}, #memory{members = {Members, Since}} = Memory) ->
    #memory{poll_ms = PollMs, page = Page, waiting = Waiting, whole_at = WholeAt} = Memory,
    Ms = min(Waiting div Page * PollMs, ?SKIP_MS_MAX),
    Since + ?SETTLE_MS < WholeAt andalso WholeAt =< Now andalso
        Now < Memory#memory.whole_ended_at + Ms;
may_skip(_OtherMembers, _Memory) ->
    false.

%% @doc Ends a sweep that began at this time.
-spec swept(Began :: integer(), view(), memory()) -> {Overdue :: non_neg_integer(), memory()}.
swept(Began, View, #memory{entries = Entries, queued = Queued} = Memory) ->
    All = gb_trees:to_list(Entries),
    Overdue = overdue(Began, Memory),
    Waiting = gb_sets:size(Queued) + length([Row || {Row, #entry{status = waiting}} <- All]),
    Next = note_members(View, Memory#memory{swept_at = Began, waiting = Waiting}),
    case Memory#memory.has_skipped of
        true -> {Overdue, Next#memory{has_skipped = false}};
        false -> {Overdue, Next#memory{whole_at = Began, whole_ended_at = map_get(now, View)}}
    end.

%% @doc Counts the rows whose alarm has been due for two polls, whatever it waits for.
-spec overdue(Now :: integer(), memory()) -> non_neg_integer().
overdue(Now, #memory{late = Late, poll_ms = PollMs}) ->
    Size = gb_sets:size(Late),
    Size - length(first(Size, gb_sets:iterator_from({Now - 2 * PollMs, start()}, Late))).

%% @doc Returns the row whose alarm has been due the longest.
-spec oldest(memory()) -> {Since :: integer(), row()} | none.
oldest(#memory{late = Late}) ->
    case gb_sets:is_empty(Late) of
        true -> none;
        false -> gb_sets:smallest(Late)
    end.

-spec note_members(view(), memory()) -> memory().
note_members(#{members := Same}, #memory{members = {Same, _}} = Memory) -> Memory;
note_members(#{members := Members, now := Now}, Memory) -> Memory#memory{members = {Members, Now}}.

%%--------------------------------------------------------------------
%% Wakes

%% The node on which an alarm has failed may have gone, and the pause with it.
-spec is_ready(row(), #entry{}, view()) -> boolean().
is_ready(_Row, #entry{at = At}, #{now := Now}) when At =< Now ->
    true;
is_ready({_, Key}, #entry{status = waiting, process = Process} = Entry, View) ->
    #{now := Now, members := Members, whereis := Whereis} = View,
    MayAsk = Entry#entry.orphan_at =< Now orelse Entry#entry.members =/= Members,
    MayAsk andalso Whereis(Key) =/= Process;
is_ready(_Row, #entry{status = Status, members = Then}, #{members := Members}) ->
    (Status =:= paused orelse Status =:= later) andalso Then =/= Members.

%% @doc Returns what to ask of the entity of a row that was read at this time.  Unless that is
%% `none', {@link answered/4} has to follow.
-spec claim(row(), ReadAt :: integer(), view(), memory()) -> {wake | tend | none, memory()}.
claim(Row, ReadAt, #{members := Members} = View, Memory) ->
    Entry = entry(Row, Memory),
    Since = min(Entry#entry.late_since, ReadAt),
    Asked = Entry#entry{status = asked, at = never, members = Members, late_since = Since},
    case {Entry, is_ready(Row, Entry, View), has_room(Row, View, Memory)} of
        %% Only a later read shows whether the row has another alarm of the same time.
        {#entry{status = done, at = At}, _, _} when ReadAt =< At -> {none, Memory};
        {#entry{status = queued}, _, true} -> {wake, enter(Row, Asked, Memory)};
        {_, true, true} -> {wake, enter(Row, Asked, Memory)};
        {_, true, false} -> {tend, enter(Row, Asked, Memory)};
        {_, false, _} -> {none, Memory}
    end.

-spec has_room(row(), view(), memory()) -> boolean().
has_room(Row, #{room := Room}, #memory{queued = Queued}) ->
    Room =/= 0 andalso (gb_sets:is_empty(Queued) orelse Row =< gb_sets:smallest(Queued)).

%% @doc Takes the result of a wake.  After a timeout the handler may still be running.
-spec answered(row(), result(), Now :: integer(), memory()) -> {report(), memory()}.
answered({Due, Key} = Row, {ok, Answer}, Now, Memory) ->
    #entry{members = Members, late_since = Since} = Asked = entry(Row, Memory),
    Answered = with_tasks(Asked, of_answer(Answer, Due, Now)),
    Entry = with_alarm(Answer, Since, Answered#entry{members = Members}),
    case Answer of
        {paused, _, Saved} when is_integer(Saved) ->
            {none, enter({Saved, Key}, Entry, enter(Row, of_answer(done, Due, Now), Memory))};
        _ ->
            {none, enter(Row, Entry, Memory)}
    end;
answered(Row, timeout, Now, Memory) ->
    {none, enter(Row, (entry(Row, Memory))#entry{status = new, at = Now}, Memory)};
answered(Row, {failed, Cause}, Now, #memory{poll_ms = PollMs} = Memory) ->
    Asked = entry(Row, Memory),
    #entry{failures = Failures, own_failures = Own, late_since = Since} = Asked,
    %% An outage does not lengthen the pause, which would otherwise outlast it by minutes.
    {Earlier, OwnNow} =
        case Cause of
            entity -> {Own, Own + 1};
            outage -> {0, Own}
        end,
    Ms = holt_entity_schedule:pause_ms(Earlier, PollMs, {Row, Now}),
    Entry = #entry{status = failed, at = Now + Ms, failures = Failures + 1, own_failures = OwnNow},
    Failed = with_tasks(Asked, Entry#entry{late_since = Since}),
    {{failed, Failures + 1, Ms}, enter(Row, Failed, Memory)}.

-spec with_tasks(Before :: #entry{}, #entry{}) -> #entry{}.
with_tasks(#entry{has_tasks = true}, Entry) -> Entry#entry{has_tasks = true};
with_tasks(#entry{has_tasks = false}, Entry) -> Entry.

-spec with_alarm(answer(), Since :: integer() | none, #entry{}) -> #entry{}.
with_alarm(Answer, Since, Entry) ->
    case is_tuple(Answer) andalso lists:member(element(1, Answer), [parked, queued, paused]) of
        true -> Entry#entry{late_since = Since, has_alarm = true};
        false -> Entry
    end.

-spec of_answer(answer(), Due :: integer(), Now :: integer()) -> #entry{}.
of_answer({later, AlarmMs}, Due, Now) ->
    #entry{status = later, at = Now + min(AlarmMs, later_ms(Due, Now))};
of_answer({parked, Process}, _Due, Now) ->
    waiting(Process, Now + ?RECHECK_MS, Now);
%% A sender that is evicted, or whose cast stops it, must not be activated at every poll.
of_answer({waiting, AlarmMs, Process}, Due, Now) ->
    waiting(Process, Now + min(AlarmMs, ?RECHECK_MS), Now + later_ms(Due, Now));
of_answer({running, AlarmMs, Process}, _Due, Now) ->
    (waiting(Process, Now + min(AlarmMs, ?RECHECK_MS), Now))#entry{has_tasks = true};
of_answer({paused, AlarmMs, _Saved}, _Due, Now) ->
    #entry{status = paused, at = Now + AlarmMs};
of_answer({queued, true}, _Due, Now) ->
    #entry{status = queued, at = Now + ?RECHECK_MS};
of_answer({queued, false}, _Due, _Now) ->
    #entry{status = queued, at = never};
of_answer(_DoneOrExpired, _Due, Now) ->
    #entry{status = done, at = Now}.

-spec waiting(Process :: term(), At :: integer(), OrphanAt :: integer()) -> #entry{}.
waiting(Process, At, OrphanAt) ->
    #entry{status = waiting, at = At, process = Process, orphan_at = OrphanAt}.

-spec later_ms(Due :: integer(), Now :: integer()) -> non_neg_integer().
later_ms(Due, Now) ->
    min(max(0, Now - Due) div 2, ?LATER_MS_MAX).

%%--------------------------------------------------------------------
%% Entries

-spec entry(row(), memory()) -> #entry{}.
entry({Due, _} = Row, #memory{entries = Entries}) ->
    case gb_trees:lookup(Row, Entries) of
        {value, Entry} -> Entry;
        none -> #entry{late_since = Due}
    end.

-spec enter(row(), #entry{}, memory()) -> memory().
enter(Row, Entry, #memory{entries = Entries, queued = Queued} = Memory) ->
    Next = set_late(Row, lateness(Row, Entry), Memory),
    Entered = Next#memory{entries = gb_trees:enter(Row, Entry, Entries)},
    case Entry#entry.status of
        queued -> Entered#memory{queued = gb_sets:add(Row, Queued)};
        _ -> Entered#memory{queued = gb_sets:delete_any(Row, Queued)}
    end.

%% The row of an entity without a state is due only for its removal.
-spec lateness(row(), #entry{}) -> Since :: integer() | none.
lateness({Due, _Key}, #entry{late_since = Since, has_alarm = HasAlarm}) ->
    case HasAlarm orelse not holt_entity_due:may_be_blank(Due) of
        true -> Since;
        false -> none
    end.

%% Comes before the change of the row's entry.
-spec set_late(row(), Since :: integer() | none, memory()) -> memory().
set_late(Row, Since, #memory{late = Late} = Memory) ->
    Others = gb_sets:delete_any({lateness(Row, entry(Row, Memory)), Row}, Late),
    case Since of
        none -> Memory#memory{late = Others};
        _ -> Memory#memory{late = gb_sets:insert({Since, Row}, Others)}
    end.

%% The entity may have changed its row for a wake whose answer is still on its way.
-spec forget(row(), memory()) -> memory().
forget(Row, #memory{entries = Entries, queued = Queued} = Memory) ->
    case gb_trees:take(Row, Entries) of
        {#entry{status = asked}, _} ->
            Memory;
        {_, Others} ->
            Next = set_late(Row, none, Memory),
            Next#memory{entries = Others, queued = gb_sets:delete_any(Row, Queued)}
    end.

-spec within(range(), memory()) -> [{row(), #entry{}}].
within({After, _} = Range, #memory{entries = Entries}) ->
    take(Range, gb_trees:iterator_from(After, Entries)).

-spec take(range(), gb_trees:iter(row(), #entry{})) -> [{row(), #entry{}}].
take({After, Last} = Range, Iterator) ->
    case gb_trees:next(Iterator) of
        {After, _, Later} -> take(Range, Later);
        {Row, Entry, Later} when Row =< Last -> [{Row, Entry} | take(Range, Later)];
        _NoneOrBeyond -> []
    end.
