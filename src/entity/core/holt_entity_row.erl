%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The stored form of an entity.  Every later release must read every format written here.
%%
%% ```
%%   format 1:  "holt" | 1 | CRC-32 of the rest | {Version, State, Alarm, Entries, Horizon}
%%   format 2:  "holt" | 2 | CRC-32 of the rest | {that tuple, Schedule, Tasks}
%% '''
%%
%% Only a row with tasks (holt_entity_tasks) has format 2.
%%
%% The tuple is in the external term format.  `Entries' is a map:
%%
%% ```
%%   {DeadlineMs, Unique}      a receipt (holt_entity_receipts)
%%   {0, marks}                the marks, below
%%   {Atom, _}                 unsent casts (holt_stored_casts), and what has been applied of
%%                             others' casts (holt_entity_inbox)
%% '''
%%
%% A receipt records the reply to a request that the caller may repeat, until some time after that
%% caller's deadline.  `Horizon' is the latest deadline among the receipts that have expired.  A
%% request with an earlier deadline is refused, so a wrong clock cannot make a change happen twice.
%% `deferred' is a receipt without its reply.
%%
%% A row with named alarms has this tuple instead:
%%
%% ```
%%   {10^20 + Version, {'$holt_alarms', Alarm, Schedule, State}, FirstAlarm, Entries, Horizon}
%% '''
%%
%% The offset in the version marks this form.  `Schedule' is a binary (holt_entity_schedule).
%%
%% Without named alarms, the schedule has at most the pause of the unnamed one.  It is then the mark
%% `pause => {Alarm, Schedule}'.  A stored row may have kept that mark beyond its alarm, so it
%% counts only for the alarm that it names.
%%
%% A stored row may lack the marks, or have entries that nothing reads, such as `{holt, inbox}'.
-module(holt_entity_row).

-export([blank/1, placeholder/0, encode/1, decode/1, without_backlog/1]).

-export_type([row/0, ticket/0, receipt/0, marks/0]).

-type ticket() :: {DeadlineMs :: integer(), Unique :: term()}.
-type receipt() :: {reply, term()} | deferred.
%% `blank': the entity has no state, and the row exists only for casts, or for its receipts.  The
%% state in it is never read.  `kept': the row stays until then, also after a delete.  `changed':
%% when the state last changed, if it expires.  `alarm': tells the alarm from an earlier one of the
%% same time.
-type marks() :: #{
    blank => true,
    kept | changed => UnixMs :: integer(),
    alarm => binary(),
    pause => {Alarm :: integer(), Schedule :: binary()}
}.
-type row() :: #{
    version := non_neg_integer(),
    state := term(),
    alarm := holt_store:due(),
    schedule := holt_entity_schedule:schedule(),
    receipts := #{ticket() => receipt()},
    horizon := integer(),
    marks := marks(),
    outbox := holt_stored_casts:outbox(),
    inbox := holt_entity_inbox:inbox()
}.

-define(FORMAT, 1).
-define(TASKS_FORMAT, 2).
-define(MARKS, {0, marks}).
-define(ALARMS, '$holt_alarms').
-define(ALARMS_VERSION, 100000000000000000000).

%% @doc Returns the row of an entity of which nothing is stored.
-spec blank(Version :: non_neg_integer()) -> row().
blank(Version) ->
    #{
        version => Version,
        state => undefined,
        alarm => none,
        schedule => holt_entity_schedule:new(),
        receipts => #{},
        horizon => 0,
        marks => #{blank => true},
        outbox => holt_stored_casts:new(),
        inbox => holt_entity_inbox:new()
    }.

%% @doc Returns the blank row that reserves a key for its first save.  Its version is above that
%% of any type, so a reader that ignores the mark `blank' refuses it.
-spec placeholder() -> binary().
placeholder() ->
    encode(blank(1 bsl 62)).

%% @doc Leaves out what does not count towards `state_bytes_max'.
-spec without_backlog(row()) -> row().
without_backlog(Row) ->
    Bare = holt_entity_schedule:without_outcomes(Row),
    Bare#{outbox := holt_stored_casts:new(), inbox := holt_entity_inbox:new()}.

-spec encode(row()) -> binary().
encode(#{schedule := Schedule} = Row) ->
    case holt_entity_schedule:tasks(Schedule) of
        None when map_size(None) =:= 0 ->
            seal(?FORMAT, to_tuple(pack(Row)));
        Tasks ->
            seal(?TASKS_FORMAT, {to_tuple(Row), holt_entity_schedule:to_binary(Schedule), Tasks})
    end.

-spec seal(Format :: byte(), tuple()) -> binary().
seal(Format, Tuple) ->
    Body = term_to_binary(Tuple, [{minor_version, 2}]),
    iolist_to_binary([<<"holt", Format, (erlang:crc32(Body)):32>>, Body]).

-spec to_tuple(row()) -> tuple().
to_tuple(#{version := Version, state := State, alarm := Alarm, horizon := Horizon} = Row) ->
    {Version, State, Alarm, entries(Row), Horizon}.

-spec from_tuple(tuple(), holt_entity_schedule:schedule()) -> row().
from_tuple({Version, State, Alarm, Entries, Horizon}, Schedule) ->
    #{
        version => Version,
        state => State,
        alarm => Alarm,
        schedule => Schedule,
        receipts => maps:filter(fun is_receipt/2, Entries),
        horizon => Horizon,
        marks => maps:get(?MARKS, Entries, #{}),
        outbox => holt_stored_casts:from_entries(Entries),
        inbox => holt_entity_inbox:from_entries(Entries)
    }.

-spec pack(row()) -> row().
pack(#{version := Version, state := State, alarm := Alarm, schedule := Schedule} = Row) ->
    case {holt_entity_schedule:has_named(Row), holt_entity_schedule:to_binary(Schedule)} of
        {true, Encoded} ->
            Row#{
                version := ?ALARMS_VERSION + Version,
                state := {?ALARMS, Alarm, Encoded, State},
                alarm := holt_entity_schedule:first(Row)
            };
        {false, <<>>} ->
            Row;
        {false, Encoded} ->
            Row#{marks := (map_get(marks, Row))#{pause => {Alarm, Encoded}}}
    end.

-spec unpack(row()) -> row().
unpack(#{version := Version, state := {?ALARMS, Alarm, Schedule, State}} = Row) when
    Version >= ?ALARMS_VERSION
->
    Row#{
        version := Version - ?ALARMS_VERSION,
        state := State,
        alarm := Alarm,
        schedule := holt_entity_schedule:from_binary(Schedule)
    };
unpack(#{alarm := Alarm, marks := #{pause := {Alarm, Pause}} = Marks} = Row) ->
    Row#{marks := maps:remove(pause, Marks), schedule := holt_entity_schedule:from_binary(Pause)};
unpack(#{marks := #{pause := _OfAnotherAlarm} = Marks} = Row) ->
    Row#{marks := maps:remove(pause, Marks)};
unpack(Row) ->
    Row.

-spec entries(row()) -> map().
entries(#{receipts := Receipts, marks := Marks, outbox := Outbox, inbox := Inbox}) ->
    Casts = maps:merge(holt_entity_inbox:to_entries(Inbox), holt_stored_casts:to_entries(Outbox)),
    case map_size(Marks) of
        0 -> maps:merge(Casts, Receipts);
        _ -> maps:merge(Casts#{?MARKS => Marks}, Receipts)
    end.

-spec decode(binary()) -> {ok, row()} | {error, {newer_format, byte()} | corrupt | unknown_term}.
decode(<<"holt", Format, Crc:32, Body/binary>>) when Format =< ?TASKS_FORMAT ->
    try erlang:crc32(Body) =:= Crc andalso binary_to_term(Body) of
        {_, _, _, #{}, _} = Tuple when Format =:= ?FORMAT ->
            {ok, unpack(from_tuple(Tuple, holt_entity_schedule:new()))};
        {{_, _, _, #{}, _} = Tuple, Encoded, #{} = Tasks} when Format =:= ?TASKS_FORMAT ->
            Alarms = holt_entity_schedule:from_binary(Encoded),
            {ok, from_tuple(Tuple, holt_entity_schedule:load_tasks(Tasks, Alarms))};
        _ ->
            {error, corrupt}
    catch
        error:badarg -> {error, unknown_term}
    end;
decode(<<"holt", Format, _/binary>>) when Format > ?TASKS_FORMAT ->
    {error, {newer_format, Format}};
decode(_Other) ->
    {error, corrupt}.

-spec is_receipt(Key :: term(), Value :: term()) -> boolean().
is_receipt({Deadline, _}, _Value) -> is_integer(Deadline) andalso Deadline > 0;
is_receipt(_Key, _Value) -> false.
