%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The alarms of a row: its unnamed one, its named ones, and the pauses of those that have
%% failed.  All times are Unix milliseconds.
%%
%% A pause holds only under the start of the type, on some node, at which it began.  Any other may
%% have newer code.  So the row stays due, and the poller of the next node finds it.
%%
%% Tasks ({@link holt_entity_tasks}) have times and pauses too, and a finished one runs as an alarm.
%% One that the entity has taken is not due for it, but keeps the row due for a successor.
-module(holt_entity_schedule).

-export([new/0, to_binary/1, from_binary/1, has_named/1, named/2, count_max/0]).
-export([time/2, first/1, earliest/1, indexed/2, next/4, is_due/3, mark/2, paused/1, failures/2]).
-export([set/3, pause/4, pause/5, pause_ms/3, resume/2, adopt/3]).
-export([tasks/1, has_tasks/1, taken/1, starts/1, load_tasks/2, set_tasks/2, take/2, give_back/2]).
-export([outcomes/2, without_outcomes/1]).

-export_type([schedule/0, key/0, task_change/0]).

-define(COUNT_MAX, 1000).
-define(PAUSE_MS_MAX, 300000).
%% Every save writes all alarms, so a longer list is compressed once, when it changes.
-define(PLAIN_MAX, 32).
%% The poller never finds the row of a task that ends within this time.
-define(TAKEN_MS, 2000).

-type key() :: unnamed | {named | task, Name :: term()}.
-type tasks() :: #{Name :: term() => holt_entity_tasks:task()}.
-type task_change() :: {taken | free, holt_entity_tasks:task()} | none.
-type row() :: holt_entity_row:row().
-type alarm() :: {At :: integer(), Serial :: pos_integer(), Name :: term()}.

-record(schedule, {
    %% The earliest first.
    named = [] :: [alarm()],
    %% An alarm's serial and this salt tell it from one with the same name and time that has fired.
    salt = <<>> :: binary(),
    serial = 0 :: non_neg_integer(),
    pauses = #{} :: #{key() => {NotBefore :: integer(), Failures :: pos_integer()}},
    %% The start of the type, on some node, under which the pauses began.
    incarnation = none :: term(),
    %% The row stores the tasks beside the rest, but not which of them are taken.
    tasks = #{} :: tasks(),
    taken = #{} :: #{Name :: term() => []},
    %% These follow from the rest: when the first named alarm or task may run, and the stored form.
    first = none :: holt_store:due(),
    encoded = <<>> :: binary()
}).

-opaque schedule() :: #schedule{}.

-spec new() -> schedule().
new() ->
    #schedule{}.

-spec count_max() -> pos_integer().
count_max() ->
    ?COUNT_MAX.

-spec has_named(row()) -> boolean().
has_named(#{schedule := #schedule{named = Named}}) ->
    Named =/= [].

%% @doc Returns the times of the named alarms, but for that which is running.
-spec named(Running :: key() | none, schedule()) -> #{Name :: term() => integer()}.
named(Running, #schedule{named = Named}) ->
    maps:from_list([{Name, At} || {At, _, Name} <- Named, {named, Name} =/= Running]).

%%--------------------------------------------------------------------
%% The stored form

-spec to_binary(schedule()) -> binary().
to_binary(#schedule{encoded = Encoded}) ->
    Encoded.

-spec from_binary(binary()) -> schedule().
from_binary(<<>>) ->
    #schedule{};
from_binary(Encoded) ->
    {Named, Salt, Serial, Pauses, Incarnation} = binary_to_term(Encoded),
    #schedule{
        named = Named,
        salt = Salt,
        serial = Serial,
        pauses = Pauses,
        incarnation = Incarnation,
        first = first_named(Named, Pauses),
        encoded = Encoded
    }.

-spec derive(schedule()) -> schedule().
derive(#schedule{named = [], pauses = Pauses} = Schedule) when map_size(Pauses) =:= 0 ->
    with_first(#schedule{tasks = Schedule#schedule.tasks, taken = Schedule#schedule.taken});
derive(#schedule{named = Named, salt = Salt, serial = Serial, pauses = Pauses} = Schedule) ->
    Stored = {Named, Salt, Serial, Pauses, Schedule#schedule.incarnation},
    Options = [{minor_version, 2} | [{compressed, 1} || length(Named) > ?PLAIN_MAX]],
    with_first(Schedule#schedule{encoded = term_to_binary(Stored, Options)}).

-spec with_first(schedule()) -> schedule().
with_first(#schedule{named = Named, pauses = Pauses} = Schedule) ->
    OfTasks = [not_before({task, Name}, At, Pauses) || {Name, #{at := At}} <- free(Schedule)],
    Schedule#schedule{first = lists:min([first_named(Named, Pauses) | OfTasks])}.

%% `none' is later than any time.
-spec first_named([alarm()], Pauses :: map()) -> holt_store:due().
first_named([], _Pauses) ->
    none;
first_named([{At, _, Name} | Later], Pauses) ->
    case not_before({named, Name}, At, Pauses) of
        At -> At;
        NotBefore -> min(NotBefore, first_named(Later, Pauses))
    end.

-spec not_before(key(), holt_store:due(), Pauses :: map()) -> holt_store:due().
not_before(Key, At, Pauses) ->
    case Pauses of
        #{Key := {NotBefore, _Failures}} -> max(At, NotBefore);
        #{} -> At
    end.

%%--------------------------------------------------------------------
%% Questions

%% @doc Returns the time to which an alarm is set.
-spec time(key(), row()) -> holt_store:due().
time(unnamed, #{alarm := At}) ->
    At;
time({task, Name}, #{schedule := #schedule{tasks = Tasks}}) ->
    case Tasks of
        #{Name := #{at := At}} -> At;
        #{} -> none
    end;
time({named, Name}, #{schedule := Schedule}) ->
    case find(Name, Schedule) of
        [{At, _, _}] -> At;
        [] -> none
    end.

-spec find(Name :: term(), schedule()) -> [alarm()].
find(Name, #schedule{named = Named}) ->
    [Alarm || {_, _, Its} = Alarm <- Named, Its =:= Name].

%% @doc Returns what no other setting of an alarm has.
-spec mark(key(), row()) -> term().
mark(unnamed, #{marks := Marks}) ->
    maps:get(alarm, Marks, none);
mark({named, Name}, #{schedule := #schedule{salt = Salt} = Schedule}) ->
    [{_, Serial, _}] = find(Name, Schedule),
    {Salt, Serial}.

%% @doc Returns the earliest time at which an alarm may run.
-spec first(row()) -> holt_store:due().
first(#{alarm := At, schedule := #schedule{first = First, pauses = Pauses}}) ->
    min(not_before(unnamed, At, Pauses), First).

%% @doc Returns the earliest time to which an alarm is set, whether or not that has a pause.
-spec earliest(row()) -> holt_store:due().
earliest(#{alarm := At, schedule := #schedule{named = Named} = Schedule}) ->
    OfNamed = [First || {First, _, _} <- lists:sublist(Named, 1)],
    lists:min([At | OfNamed] ++ [Its || {_, #{at := Its}} <- free(Schedule)]).

%% @doc Returns the time at which the store is to have the row due for its alarms.  A pause puts
%% that off only until `Soon'.  Each save thus changes it, and the poller learns of a new alarm.
-spec indexed(Soon :: integer(), row()) -> holt_store:due().
indexed(_Soon, #{alarm := none, schedule := #schedule{first = none, tasks = Tasks}}) when
    map_size(Tasks) =:= 0
->
    none;
indexed(Soon, Row) ->
    OfTaken = [At + ?TAKEN_MS || #{at := At} <- maps:values(taken(Row))],
    lists:min([first(Row), max(earliest(Row), Soon) | OfTaken]).

-spec is_due(key(), Now :: integer(), row()) -> boolean().
is_due(Key, Now, #{schedule := #schedule{pauses = Pauses, tasks = Tasks}} = Row) ->
    not_before(Key, time(Key, Row), Pauses) =< Now andalso has_handler(Key, Tasks).

-spec has_handler(key(), tasks()) -> boolean().
has_handler({task, Name}, Tasks) -> is_finished(map_get(Name, Tasks));
has_handler(_Alarm, _Tasks) -> true.

%% @doc Returns the earliest alarm that was set to a time up to `Until', and may run now.
-spec next(Until :: integer(), Now :: integer(), Except :: #{key() => _}, row()) -> key() | none.
next(Until, Now, Except, #{alarm := At, schedule := Schedule} = Row) ->
    #schedule{named = Named, pauses = Pauses} = Schedule,
    IsPassedOver = fun({Time, _, Key}) ->
        is_map_key(Key, Except) orelse not_before(Key, Time, Pauses) > Now
    end,
    Unnamed = [{At, 0, unnamed} || At =< Until],
    case first(Row) =< Now andalso lists:merge(Unnamed, due(Until, Named)) of
        false -> none;
        Due -> key_of_first(lists:dropwhile(IsPassedOver, with_outcomes(Due, Until, Schedule)))
    end.

-spec with_outcomes(Due, Until :: integer(), schedule()) -> Due when
    Due :: [{At :: integer(), Serial :: integer(), key()}].
with_outcomes(Due, Until, Schedule) ->
    Outcomes = [
        {At, 0, {task, Name}}
     || {Name, #{at := At} = Task} <- free(Schedule), At =< Until, is_finished(Task)
    ],
    lists:merge(Due, lists:sort(Outcomes)).

-spec due(Until :: integer(), [alarm()]) -> [{At :: integer(), Serial :: integer(), key()}].
due(Until, [{At, Serial, Name} | Later]) when At =< Until ->
    [{At, Serial, {named, Name}} | due(Until, Later)];
due(_Until, _Later) ->
    [].

-spec key_of_first([{integer(), integer(), key()}]) -> key() | none.
key_of_first([{_, _, Key} | _]) -> Key;
key_of_first([]) -> none.

%% @doc Returns the alarms that have failed since they were set.
-spec paused(row()) -> [key()].
paused(#{schedule := #schedule{pauses = Pauses}}) ->
    maps:keys(Pauses).

-spec failures(key(), row()) -> non_neg_integer().
failures(Key, #{schedule := #schedule{pauses = Pauses}}) ->
    case Pauses of
        #{Key := {_, Failures}} -> Failures;
        #{} -> 0
    end.

%%--------------------------------------------------------------------
%% Changes

%% @doc Sets or removes alarms, in this order.  One that is set to the time it has stays as it is.
%% A task can only be removed.
-spec set([{key(), holt_store:due()}], Unique :: term(), row()) ->
    {ok, row()} | {error, {too_many_alarms, Count :: pos_integer(), Max :: pos_integer()}}.
set(Changes, Unique, Row) ->
    Mark = binary:part(erlang:md5(term_to_binary(Unique)), 0, 8),
    SetUnnamed = fun(At, Before) -> set_unnamed(At, Mark, Before) end,
    #{schedule := Schedule} = Next = lists:foldl(SetUnnamed, Row, [At || {unnamed, At} <- Changes]),
    case set_named([{Name, At} || {{named, Name}, At} <- Changes], Mark, Schedule) of
        #schedule{named = Named} when length(Named) > ?COUNT_MAX ->
            {error, {too_many_alarms, length(Named), ?COUNT_MAX}};
        Changed ->
            Removed = [{Name, none} || {{task, Name}, none} <- Changes],
            {ok, set_tasks(Removed, Next#{schedule := Changed})}
    end.

-spec set_unnamed(holt_store:due(), Mark :: binary(), row()) -> row().
set_unnamed(At, _Mark, #{alarm := At} = Row) ->
    Row;
set_unnamed(none, _Mark, #{marks := Marks} = Row) ->
    without_pause(unnamed, Row#{alarm := none, marks := maps:remove(alarm, Marks)});
set_unnamed(At, Mark, #{marks := Marks} = Row) ->
    without_pause(unnamed, Row#{alarm := At, marks := Marks#{alarm => Mark}}).

-spec without_pause(key(), row()) -> row().
without_pause(Key, #{schedule := #schedule{pauses = Pauses} = Schedule} = Row) ->
    case maps:take(Key, Pauses) of
        {_, Others} -> Row#{schedule := derive(Schedule#schedule{pauses = Others})};
        error -> Row
    end.

-spec set_named([{Name :: term(), holt_store:due()}], Salt :: binary(), schedule()) -> schedule().
set_named([], _Salt, Schedule) ->
    Schedule;
set_named(Changes, Salt, #schedule{named = Named} = Schedule) ->
    Before = maps:from_list([{Name, Alarm} || {_, _, Name} = Alarm <- Named]),
    case lists:foldl(fun set_one/2, {Before, Schedule}, Changes) of
        {Before, _} -> Schedule;
        {After, Next} when Named =:= [] -> with_named(After, Next#schedule{salt = Salt});
        {After, Next} -> with_named(After, Next)
    end.

-spec set_one({Name :: term(), holt_store:due()}, Draft) -> Draft when
    Draft :: {#{term() => alarm()}, schedule()}.
set_one({Name, At}, {Alarms, #schedule{serial = Serial, pauses = Pauses} = Schedule} = Draft) ->
    Unpaused = Schedule#schedule{pauses = maps:remove({named, Name}, Pauses)},
    case Alarms of
        #{Name := {At, _, _}} -> Draft;
        _ when At =:= none -> {maps:remove(Name, Alarms), Unpaused};
        _ -> {Alarms#{Name => {At, Serial + 1, Name}}, Unpaused#schedule{serial = Serial + 1}}
    end.

-spec with_named(#{term() => alarm()}, schedule()) -> schedule().
with_named(Alarms, Schedule) ->
    derive(Schedule#schedule{named = lists:sort(maps:values(Alarms))}).

%% @doc Begins the pause of an alarm whose handler has failed.
-spec pause(key(), Now :: integer(), {holt_entity_config:config(), Salt :: term()}, row()) ->
    {Failures :: pos_integer(), Ms :: pos_integer(), row()}.
pause(Key, Now, Setting, Row) ->
    pause(Key, failures(Key, Row), Now, Setting, Row).

%% @doc Begins the pause after a failure that so many others have preceded.
-spec pause(key(), non_neg_integer(), integer(), {holt_entity_config:config(), term()}, row()) ->
    {Failures :: pos_integer(), Ms :: pos_integer(), row()}.
pause(Key, Earlier, Now, {#{poll_ms := PollMs, incarnation := Incarnation}, Salt}, Row) ->
    #{schedule := #schedule{pauses = Pauses}} = Row,
    Ms = pause_ms(Earlier, PollMs, Salt),
    {Earlier + 1, Ms, with_pauses(Pauses#{Key => {Now + Ms, Earlier + 1}}, Incarnation, Row)}.

%% @doc Returns the pause after a failure that so many others have preceded.
-spec pause_ms(Earlier :: non_neg_integer(), PollMs :: pos_integer(), Salt :: term()) ->
    pos_integer().
pause_ms(Earlier, PollMs, Salt) ->
    holt_backoff:jitter(holt_backoff:pause(Earlier, {PollMs, 4, ?PAUSE_MS_MAX}), Salt).

%% @doc Lets an alarm that has failed run again at once.
-spec resume(key(), row()) -> row().
resume(Key, #{schedule := #schedule{pauses = Pauses, incarnation = Incarnation}} = Row) ->
    case Pauses of
        #{Key := {_, Failures}} -> with_pauses(Pauses#{Key := {0, Failures}}, Incarnation, Row);
        #{} -> Row
    end.

%% @doc Takes over a row that has just been loaded, and ends the pauses that no longer hold.  The
%% failures still count, or the pause of an entity that keeps changing nodes would never grow.
-spec adopt(Incarnation :: term(), Now :: integer(), row()) -> {ended, row()} | same.
adopt(Incarnation, Now, #{schedule := #schedule{pauses = Pauses, incarnation = Began}} = Row) ->
    Adopt = fun
        (_Key, {NotBefore, _} = Pause) when Began =:= Incarnation, NotBefore > Now -> Pause;
        (_Key, {_Over, Failures}) -> {0, Failures}
    end,
    case maps:map(Adopt, Pauses) of
        Pauses -> same;
        Adopted -> {ended, with_pauses(Adopted, Incarnation, Row)}
    end.

-spec with_pauses(Pauses :: map(), Incarnation :: term(), row()) -> row().
with_pauses(Pauses, Incarnation, #{schedule := Schedule} = Row) ->
    Row#{schedule := derive(Schedule#schedule{pauses = Pauses, incarnation = Incarnation})}.

%%--------------------------------------------------------------------
%% Tasks

-spec tasks(schedule()) -> tasks().
tasks(#schedule{tasks = Tasks}) ->
    Tasks.

-spec has_tasks(row()) -> boolean().
has_tasks(#{schedule := #schedule{tasks = Tasks}}) ->
    map_size(Tasks) > 0.

-spec taken(row()) -> tasks().
taken(#{schedule := #schedule{tasks = Tasks, taken = Taken}}) ->
    maps:intersect(Taken, Tasks).

-spec free(schedule()) -> [{Name :: term(), holt_entity_tasks:task()}].
free(#schedule{tasks = Tasks, taken = Taken}) ->
    [Entry || {Name, _} = Entry <- maps:to_list(Tasks), not is_map_key(Name, Taken)].

-spec is_finished(holt_entity_tasks:task()) -> boolean().
is_finished(#{stage := {finished, _Outcome}}) -> true;
is_finished(_Task) -> false.

%% @doc Returns when each task that needs an attempt can be taken.
-spec starts(row()) -> [{At :: integer(), Name :: term()}].
starts(#{schedule := #schedule{pauses = Pauses} = Schedule}) ->
    [
        {not_before({task, Name}, At, Pauses), Name}
     || {Name, #{at := At} = Task} <- free(Schedule), not is_finished(Task)
    ].

%% @doc Adds the stored tasks to the result of {@link from_binary/1}.
-spec load_tasks(tasks(), schedule()) -> schedule().
load_tasks(Tasks, Schedule) ->
    with_first(Schedule#schedule{tasks = Tasks}).

%% @doc Replaces or removes tasks, in this order, and ends their pauses.
-spec set_tasks([{Name :: term(), task_change()}], row()) -> row().
set_tasks([], Row) ->
    Row;
set_tasks(Changes, Row) ->
    Keys = [{task, Name} || {Name, _} <- Changes],
    #{schedule := Schedule} = lists:foldl(fun without_pause/2, Row, Keys),
    Row#{schedule := with_first(lists:foldl(fun set_task/2, Schedule, Changes))}.

-spec set_task({Name :: term(), task_change()}, schedule()) -> schedule().
set_task({Name, none}, #schedule{tasks = Tasks, taken = Taken} = Schedule) ->
    Schedule#schedule{tasks = maps:remove(Name, Tasks), taken = maps:remove(Name, Taken)};
set_task({Name, {free, Task}}, #schedule{tasks = Tasks, taken = Taken} = Schedule) ->
    Schedule#schedule{tasks = Tasks#{Name => Task}, taken = maps:remove(Name, Taken)};
set_task({Name, {taken, Task}}, #schedule{tasks = Tasks, taken = Taken} = Schedule) ->
    Schedule#schedule{tasks = Tasks#{Name => Task}, taken = Taken#{Name => []}}.

-spec take(Names :: [term()], row()) -> row().
take(Names, #{schedule := #schedule{taken = Taken} = Schedule} = Row) ->
    More = maps:merge(Taken, maps:from_keys(Names, [])),
    Row#{schedule := with_first(Schedule#schedule{taken = More})}.

-spec give_back(Names :: [term()], row()) -> row().
give_back(Names, #{schedule := #schedule{taken = Taken} = Schedule} = Row) ->
    Row#{schedule := with_first(Schedule#schedule{taken = maps:without(Names, Taken)})}.

%% @doc Returns the finished tasks, but for those whose handler has a pause.
-spec outcomes(Now :: integer(), row()) -> [{Name :: term(), holt_entity_tasks:task()}].
outcomes(Now, #{schedule := #schedule{tasks = Tasks, pauses = Pauses}}) ->
    [
        Entry
     || {Name, Task} = Entry <- maps:to_list(Tasks),
        is_finished(Task),
        not_before({task, Name}, Now, Pauses) =:= Now
    ].

-spec without_outcomes(row()) -> row().
without_outcomes(#{schedule := Schedule} = Row) ->
    set_tasks([{Name, none} || {Name, Task} <- free(Schedule), is_finished(Task)], Row).
