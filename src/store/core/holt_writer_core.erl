%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which statements {@link holt_writer} runs, and what their results mean.
%%
%% ```
%%   entity --job--> copy --> lane --> statement --> replies to the callers
%%      ^                                  |
%%      '-------- acknowledgement ---------'
%% '''
%%
%% A batch needs no timer: it is what has queued up while the last statements ran.
-module(holt_writer_core).

-export([new/1, step/3]).

-export_type([writer/0, event/0, effect/0, statement_id/0]).

-include("holt_writer.hrl").

%% A statement that takes longer lets another one start, since the cause may be its own.
-define(SLOW_MS, 500).
%% How often the running statements are looked at.
-define(TICK_MS, 50).
%% A forecast reads all jobs that wait, so the next one follows a millisecond later for so many.
-define(FORECAST_JOBS_PER_MS, 100).
-define(BATCH_BYTES, (1 bsl 20)).
-define(CONFIRM_MS, 5000).

-type entity() :: term().
-type statement_id() :: pos_integer().
-type results() :: [holt_entity_store:result()] | {crashed, Reason :: term()}.
-type timer() :: tick | {resume, [entity()]}.
-type event() ::
    {submit, entity(), #profile{}, Key :: binary(), #job{}}
    | {confirm, entity(), holt_writer_copy:waiter()}
    | {cancel | exited, entity()}
    | {abandon, #profile{}}
    | {finished, statement_id(), results(), Duration :: integer()}
    | {timer, timer()}.
-type effect() ::
    {monitor, entity()}
    | {start, statement_id(), [entity()], {holt_entity_store:store(), Operation :: atom(), list()}}
    | {kill, statement_id()}
    | {acknowledge, entity(), holt_writer_copy:ack()}
    | {timer, Ms :: non_neg_integer(), timer()}
    | {publish, holt_entity_store:id(), holt_writer_lanes:load()}.

-record(statement, {
    lane :: holt_writer_lanes:name(),
    entities :: [entity(), ...],
    began_ms :: integer(),
    limit_ms :: pos_integer(),
    is_slow = false :: boolean()
}).

-record(batch, {
    entities = [] :: [entity()],
    calls = [] :: [[term()]],
    keys = #{} :: #{binary() => []},
    bytes = 0 :: non_neg_integer()
}).

-record(writer, {
    now :: integer(),
    copies = #{} :: #{entity() => holt_writer_copy:copy()},
    lanes = holt_writer_lanes:new() :: holt_writer_lanes:lanes(),
    statements = #{} :: #{statement_id() => #statement{}},
    next_id = 1 :: statement_id(),
    slow = 0 :: non_neg_integer(),
    is_ticking = false :: boolean(),
    %% When the store has last answered.
    answered_ms :: integer(),
    outage :: holt_writer_outage:outage(),
    forecast = holt_writer_forecast:new() :: holt_writer_forecast:forecast(),
    next_forecast_ms :: integer(),
    effects = [] :: [effect()]
}).

-opaque writer() :: #writer{}.

-spec new(NowMs :: integer()) -> writer().
new(Now) ->
    Outage = holt_writer_outage:new(Now),
    #writer{now = Now, answered_ms = Now, outage = Outage, next_forecast_ms = Now}.

-spec step(event(), NowMs :: integer(), writer()) -> {writer(), [effect()]}.
step(Event, Now, #writer{lanes = Before} = Writer) ->
    Next = tick_later(dispatch(event(Event, Writer#writer{now = Now}))),
    Changed = holt_writer_lanes:changed_loads(Before, Next#writer.lanes),
    Published = [{publish, Store, Load} || {Store, Load} <- Changed],
    {Next#writer{effects = []}, Published ++ lists:reverse(Next#writer.effects)}.

-spec event(event(), #writer{}) -> #writer{}.
event({submit, Entity, Profile, Key, Job}, Writer) ->
    Submit = fun(Copy) -> holt_writer_copy:submit(Job, Copy) end,
    update(Entity, Submit, admit(Entity, Profile, Key, Writer));
event({confirm, Entity, Waiter}, #writer{now = Now} = Writer) ->
    Until = Now + ?CONFIRM_MS,
    Job = #job{operation = renew, class = background, checkers = [Waiter], until = Until},
    update(Entity, fun(Copy) -> holt_writer_copy:submit(Job, Copy) end, Writer);
event({cancel, Entity}, Writer) ->
    update(Entity, fun holt_writer_copy:cancel/1, Writer);
%% Its waiting job is dropped, since a late load would fence its successor.
event({exited, Entity}, #writer{copies = Copies} = Writer) ->
    Writer#writer{copies = maps:remove(Entity, Copies)};
event({abandon, #profile{id = Store, ms = Ms}}, #writer{now = Now, outage = Outage} = Writer) ->
    case holt_writer_outage:has_lasted(Ms, Now, Outage) of
        true -> abandon(Store, Writer);
        false -> Writer
    end;
event({finished, Id, Results, Duration}, #writer{statements = All} = Writer) when
    is_map_key(Id, All)
->
    {Statement, Ended} = end_statement(Id, Writer),
    finish(Statement, Results, Duration, note_answer(Statement, Ended));
event({finished, _Killed, _Results, _Duration}, Writer) ->
    Writer;
event({timer, tick}, #writer{statements = All} = Writer) ->
    maps:fold(fun watch/3, shed(Writer#writer{is_ticking = false}), All);
event({timer, {resume, Entities}}, Writer) ->
    Resume = fun(Copy) -> {[], holt_writer_copy:resume(Copy)} end,
    lists:foldl(fun(Entity, Next) -> update(Entity, Resume, Next) end, Writer, Entities).

-spec admit(entity(), #profile{}, Key :: binary(), #writer{}) -> #writer{}.
admit(Entity, _Profile, _Key, #writer{copies = Copies} = Writer) when is_map_key(Entity, Copies) ->
    Writer;
admit(Entity, Profile, Key, #writer{copies = Copies} = Writer) ->
    Admitted = Writer#writer{copies = Copies#{Entity => holt_writer_copy:new(Profile, Key)}},
    add({monitor, Entity}, Admitted).

-spec update(entity(), fun((Copy) -> {[holt_writer_copy:ack()], Copy}), #writer{}) -> #writer{} when
    Copy :: holt_writer_copy:copy().
update(Entity, Fun, #writer{copies = Copies} = Writer) ->
    case Copies of
        #{Entity := Copy} -> replace(Entity, Copy, Fun(Copy), Writer);
        #{} -> Writer
    end.

%% A copy that changes its lane stays listed in the old one, where it is skipped.
-spec replace(entity(), Before :: Copy, {[holt_writer_copy:ack()], Copy}, #writer{}) ->
    #writer{}
when
    Copy :: holt_writer_copy:copy().
replace(Entity, Before, {Acks, Copy}, #writer{copies = Copies, lanes = Lanes} = Writer) ->
    Effects = lists:reverse([{acknowledge, Entity, Ack} || Ack <- Acks], Writer#writer.effects),
    Replaced = Writer#writer{copies = Copies#{Entity := Copy}, effects = Effects},
    case {holt_writer_copy:lane(Before), holt_writer_copy:lane(Copy)} of
        {Same, Same} ->
            Replaced;
        {_, none} ->
            Replaced;
        {_, Lane} ->
            Profile = holt_writer_copy:profile(Copy),
            Longer = holt_writer_lanes:add(Lane, Profile, Entity, Writer#writer.now, Lanes),
            Forecast = holt_writer_forecast:queued(Lane, Writer#writer.forecast),
            Replaced#writer{lanes = Longer, forecast = Forecast}
    end.

-spec add(effect(), #writer{}) -> #writer{}.
add(Effect, #writer{effects = Effects} = Writer) ->
    Writer#writer{effects = [Effect | Effects]}.

%%--------------------------------------------------------------------
%% Starting statements

-spec dispatch(#writer{}) -> #writer{}.
dispatch(#writer{lanes = Lanes} = Writer) ->
    case holt_writer_lanes:next(Lanes) of
        {Lane, Profile} ->
            case has_place(Profile#profile.places, Writer) of
                true -> dispatch(serve(Lane, Profile, Writer));
                false -> Writer
            end;
        none ->
            Writer
    end.

-spec has_place({pos_integer(), pos_integer()} | unlimited, #writer{}) -> boolean().
has_place(unlimited, _Writer) ->
    true;
has_place({Max, MaxWithSlow}, #writer{statements = All, slow = Slow}) ->
    map_size(All) - Slow < Max andalso map_size(All) < MaxWithSlow.

-spec serve(holt_writer_lanes:name(), #profile{}, #writer{}) -> #writer{}.
serve(Lane, Profile, #writer{lanes = Lanes} = Writer) ->
    {Batch, Filled} = fill(Lane, holt_writer_lanes:size_max(Lane, Lanes), #batch{}, Writer),
    Rest = holt_writer_lanes:taken(Lane, Filled#writer.lanes),
    start(Lane, Profile, Batch, Filled#writer{lanes = Rest}).

-spec fill(holt_writer_lanes:name(), Max :: pos_integer(), #batch{}, #writer{}) ->
    {#batch{}, #writer{}}.
fill(Lane, Max, #batch{keys = Keys, bytes = Bytes} = Batch, #writer{lanes = Lanes} = Writer) ->
    HasRoom = map_size(Keys) < Max andalso Bytes < ?BATCH_BYTES,
    case HasRoom andalso holt_writer_lanes:out(Lane, Writer#writer.now, Lanes) of
        {Entity, Rest} ->
            Shorter = Writer#writer{lanes = Rest},
            {Larger, Next} = include(Entity, waiting(Lane, Entity, Writer), Batch, Shorter),
            fill(Lane, Max, Larger, Next);
        _FullOrEmpty ->
            {Batch, Writer}
    end.

-spec waiting(holt_writer_lanes:name(), entity(), #writer{}) -> holt_writer_copy:copy() | none.
waiting(Lane, Entity, #writer{copies = Copies}) ->
    case is_map_key(Entity, Copies) andalso holt_writer_copy:lane(map_get(Entity, Copies)) of
        Lane -> map_get(Entity, Copies);
        _ -> none
    end.

-spec include(entity(), holt_writer_copy:copy() | none, #batch{}, #writer{}) ->
    {#batch{}, #writer{}}.
include(_Entity, none, Batch, Writer) ->
    {Batch, Writer};
include(Entity, Copy, #batch{keys = Keys} = Batch, #writer{copies = Copies, now = Now} = Writer) ->
    Key = holt_writer_copy:key(Copy),
    case is_map_key(Key, Keys) orelse holt_writer_copy:start(Now, Copy) of
        %% In one statement, two copies of an entity would get the same token.
        true ->
            Paused = Writer#writer{copies = Copies#{Entity := holt_writer_copy:pause(Copy)}},
            {Batch, add({timer, 0, {resume, [Entity]}}, Paused)};
        expired ->
            {Batch, replace(Entity, Copy, holt_writer_copy:cancel(Copy), Writer)};
        {Arguments, Started} ->
            Larger = #batch{
                entities = [Entity | Batch#batch.entities],
                calls = [Arguments | Batch#batch.calls],
                keys = Keys#{Key => []},
                bytes = Batch#batch.bytes + holt_writer_copy:bytes(Copy)
            },
            {Larger, Writer#writer{copies = Copies#{Entity := Started}}}
    end.

-spec start(holt_writer_lanes:name(), #profile{}, #batch{}, #writer{}) -> #writer{}.
start(_Lane, _Profile, #batch{entities = []}, Writer) ->
    Writer;
start(Lane, #profile{store = Store, ms = Ms}, Batch, #writer{next_id = Id, now = Now} = Writer) ->
    Entities = lists:reverse(Batch#batch.entities),
    Work = {Store, holt_writer_lanes:operation(Lane), lists:reverse(Batch#batch.calls)},
    Statement = #statement{lane = Lane, entities = Entities, began_ms = Now, limit_ms = Ms},
    Statements = maps:put(Id, Statement, Writer#writer.statements),
    add({start, Id, Entities, Work}, Writer#writer{statements = Statements, next_id = Id + 1}).

%%--------------------------------------------------------------------
%% Slow statements

-spec tick_later(#writer{}) -> #writer{}.
tick_later(#writer{statements = All, is_ticking = false} = Writer) when map_size(All) > 0 ->
    add({timer, ?TICK_MS, tick}, Writer#writer{is_ticking = true});
tick_later(Writer) ->
    Writer.

-spec watch(statement_id(), #statement{}, #writer{}) -> #writer{}.
watch(Id, #statement{began_ms = BeganMs} = Statement, #writer{now = Now} = Writer) when
    Now - BeganMs >= Statement#statement.limit_ms
->
    refuse_if_silent(Statement, kill(Id, Writer));
watch(Id, #statement{began_ms = BeganMs, is_slow = false} = Statement, Writer) when
    Writer#writer.now - BeganMs >= ?SLOW_MS
->
    #writer{statements = All, slow = Slow} = Writer,
    Writer#writer{statements = All#{Id := Statement#statement{is_slow = true}}, slow = Slow + 1};
watch(_Id, _Statement, Writer) ->
    Writer.

%% A store that has answered nothing in all this time would fail the waiting jobs one batch after
%% another, each with an unknown outcome.
-spec refuse_if_silent(#statement{}, #writer{}) -> #writer{}.
refuse_if_silent(#statement{lane = {_, read, _}}, Writer) ->
    Writer;
refuse_if_silent(#statement{began_ms = BeganMs}, #writer{answered_ms = AnsweredMs} = Writer) when
    AnsweredMs > BeganMs
->
    Writer;
refuse_if_silent(#statement{lane = {Store, _, _}}, #writer{lanes = Lanes} = Writer) ->
    {Listed, Cleared} = holt_writer_lanes:clear(Store, Lanes),
    Refuse = fun({Lane, Entity}, Next) ->
        case waiting(Lane, Entity, Next) of
            none -> Next;
            Copy -> replace(Entity, Copy, holt_writer_copy:refuse(timeout, Copy), Next)
        end
    end,
    lists:foldl(Refuse, Writer#writer{lanes = Cleared}, Listed).

%% Ends all jobs of one entity type as their time limits would.
-spec abandon(holt_entity_store:id(), #writer{}) -> #writer{}.
abandon(Store, #writer{copies = Copies, statements = All} = Writer) ->
    Refuse = fun(Entity, Copy, Next) ->
        case holt_writer_copy:is_waiting(Store, Copy) of
            true -> replace(Entity, Copy, holt_writer_copy:refuse(timeout, Copy), Next);
            false -> Next
        end
    end,
    Kill = fun
        (Id, #statement{lane = {Its, Work, _}}, Next) when Its =:= Store, Work =/= read ->
            kill(Id, Next);
        (_Id, _OfOtherTypeOrShared, Next) ->
            Next
    end,
    maps:fold(Kill, maps:fold(Refuse, Writer, Copies), All).

-spec kill(statement_id(), #writer{}) -> #writer{}.
kill(Id, Writer) ->
    {Statement, Ended} = end_statement(Id, add({kill, Id}, Writer)),
    finish(Statement, {crashed, timeout}, 0, Ended).

%%--------------------------------------------------------------------
%% Overload

%% Refuses the calls that would time out.  All places are taken while a job waits.
-spec shed(#writer{}) -> #writer{}.
shed(#writer{now = Now, next_forecast_ms = Next} = Writer) when Now < Next ->
    Writer;
shed(#writer{now = Now, statements = All, forecast = Before} = Writer) ->
    Lanes = [
        {Work, Max, jobs(Lane, Listed, Writer)}
     || {{_, Work, _} = Lane, Max, Listed} <- holt_writer_lanes:of_calls(Writer#writer.lanes)
    ],
    {Late, Forecast} = holt_writer_forecast:late(Lanes, max(1, map_size(All)), Now, Before),
    Pause = lists:sum([length(Jobs) || {_, _, Jobs} <- Lanes]) div ?FORECAST_JOBS_PER_MS,
    Next = Writer#writer{forecast = Forecast, next_forecast_ms = Now + Pause},
    Shed = fun(Entity, Shorter) -> update(Entity, fun holt_writer_copy:shed/1, Shorter) end,
    %% An entity can be listed twice.
    lists:foldl(Shed, Next, lists:usort(Late)).

-spec jobs(holt_writer_lanes:name(), [{entity(), ArrivedMs :: integer()}], #writer{}) ->
    [holt_writer_forecast:job()].
jobs(Lane, Listed, Writer) ->
    [
        {Entity, ArrivedMs, holt_writer_copy:deadline(Copy)}
     || {Entity, ArrivedMs} <- Listed, Copy <- [waiting(Lane, Entity, Writer)], Copy =/= none
    ].

%%--------------------------------------------------------------------
%% Results

-spec end_statement(statement_id(), #writer{}) -> {#statement{}, #writer{}}.
end_statement(Id, #writer{statements = All, slow = Slow} = Writer) ->
    {Statement, Others} = maps:take(Id, All),
    case Statement#statement.is_slow of
        true -> {Statement, Writer#writer{statements = Others, slow = Slow - 1}};
        false -> {Statement, Writer#writer{statements = Others}}
    end.

%% A database can answer polls and checks of tokens while all its commits hang.
-spec note_answer(#statement{}, #writer{}) -> #writer{}.
note_answer(#statement{lane = {_, Work, _}}, Writer) when Work =:= read; Work =:= renew -> Writer;
note_answer(_Statement, #writer{now = Now} = Writer) -> Writer#writer{answered_ms = Now}.

-spec finish(#statement{}, results(), Duration :: integer(), #writer{}) -> #writer{}.
finish(#statement{entities = Entities} = Statement, {crashed, Reason}, Duration, Writer) ->
    finish(Statement, [{unknown, Reason} || _ <- Entities], Duration, Writer);
finish(#statement{lane = Lane, entities = Entities} = Statement, Results, Duration, Writer) ->
    #writer{now = Now, lanes = Lanes} = Writer,
    Measured = {length(Entities), Now - Statement#statement.began_ms},
    IsServed = lists:any(fun is_served/1, Results),
    Resized = Writer#writer{
        lanes = holt_writer_lanes:finished(Lane, Measured, IsServed, Now, Lanes),
        forecast = forecast(IsServed, Statement, Writer),
        outage = outage(Statement, Results, Writer)
    },
    Apply = fun(Row, Applied) -> apply_result(Row, Duration, Applied) end,
    {Paused, Next} = lists:foldl(Apply, {#{}, Resized}, lists:zip(Entities, Results)),
    maps:fold(fun resume_later/3, Next, Paused).

-spec forecast(IsServed :: boolean(), #statement{}, #writer{}) -> holt_writer_forecast:forecast().
forecast(true, Statement, #writer{now = Now, forecast = Forecast}) ->
    #statement{lane = Lane, entities = Entities, began_ms = BeganMs} = Statement,
    holt_writer_forecast:served(Lane, length(Entities), BeganMs, Now, Forecast);
forecast(false, _Statement, #writer{forecast = Forecast}) ->
    Forecast.

%% Polls and checks of tokens go on while a table takes no writes.
-spec outage(#statement{}, [holt_entity_store:result()], #writer{}) -> holt_writer_outage:outage().
outage(#statement{lane = {_, Work, _}}, _Results, Writer) when Work =:= read; Work =:= renew ->
    Writer#writer.outage;
outage(#statement{began_ms = BeganMs}, Results, #writer{now = Now, outage = Outage}) ->
    holt_writer_outage:note(Results, BeganMs, Now, Outage).

-spec is_served(holt_entity_store:result()) -> boolean().
is_served({in_doubt, _Token, Failure}) -> is_served(Failure);
is_served({Class, _Reason}) -> Class =:= ok;
is_served(_SuccessOrFenced) -> true.

%% Collects the entities that pause, by the length of the pause.
-spec apply_result({entity(), holt_entity_store:result()}, Duration :: integer(), Applied) ->
    Applied
when
    Applied :: {#{pos_integer() => [entity()]}, #writer{}}.
apply_result({Entity, Result}, Duration, {Paused, #writer{copies = Copies} = Writer}) when
    is_map_key(Entity, Copies)
->
    Copy = map_get(Entity, Copies),
    case holt_writer_copy:finish(Result, Duration, Writer#writer.now, Copy) of
        {pause, Ms, Next} ->
            Together = [Entity | maps:get(Ms, Paused, [])],
            {Paused#{Ms => Together}, replace(Entity, Copy, {[], Next}, Writer)};
        Finished ->
            {Paused, replace(Entity, Copy, Finished, Writer)}
    end;
apply_result(_OfExitedEntity, _Duration, Applied) ->
    Applied.

%% The jitter separates two statements that have failed because of each other.
-spec resume_later(Ms :: pos_integer(), [entity(), ...], #writer{}) -> #writer{}.
resume_later(Ms, [First | _] = Entities, #writer{now = Now} = Writer) ->
    add({timer, holt_backoff:jitter(Ms, {First, Now}), {resume, Entities}}, Writer).
