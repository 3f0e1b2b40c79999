%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about what is stored, with a model of the state of each copy and of each row.
%%
%% It notes which job carries each state, and takes the state for stored when the store has that job
%% or a later one of the same copy.  Comparing the row with the model shows that this is true.
-module(holt_sim_states).

-export([changes_nothing/2]).
-export([of_copy/1, stored/1, is_stored/1, was_current/3, is_expired/3, row/1, times/1]).
-export([event/2, failed/3, accepted/3, effect/2, carry/3, carried_in/2, written/3]).
-export([restores/2, after_save/2]).

-import(holt_sim, [fetch/2, update/3]).
-import(holt_sim_entity, [entity_of/1, unix_ms/1]).

-include("holt_sim.hrl").

%% The casts that a lost node has left in a row are delivered after this time.
-define(RESUME_MS, 3000).
-define(KEPT_MS, 60000).
-define(RECORDS_BYTES, 256).

%% Returns the latest state of a copy, which may not be stored yet.
of_copy(Copy) ->
    fetch({state, Copy}, #state{}).

stored(Entity) ->
    fetch({stored, Entity}, #state{}).

is_stored(Key) ->
    Key =:= 0 orelse get({is_stored, Key}) =:= true.

%% Returns whether the store has had this value at some time since an id was made.
was_current(Entity, Value, Id) ->
    fetch({replaced, Entity, Value}, Id) >= Id.

is_expired(#state{alarms = Alarms, tasks = Tasks, changed_ms = ChangedMs}, Outbox, Now) ->
    #{expire_ms := Ms} = holt_sim:setting(config),
    Ms =/= infinity andalso ChangedMs =/= none andalso ChangedMs + Ms =< Now andalso
        map_size(Alarms) + map_size(Tasks) =:= 0 andalso holt_stored_casts:is_empty(Outbox).

row(none) ->
    holt_entity_row:blank(1);
row(Data) ->
    {ok, #{state := Dumped} = Row} = holt_entity_row:decode(holt_writer_row:to_binary(Data)),
    Row#{state := holt_sim_handler:load(Dumped)}.

%% Returns the times of the alarms in a row or a state.
times(#state{alarms = Alarms}) ->
    maps:map(fun(_Key, {At, _Id}) -> At end, Alarms);
times(#{alarm := Unnamed, schedule := Schedule}) ->
    ByName = maps:to_list(holt_entity_schedule:named(none, Schedule)),
    Named = [{{named, Name}, At} || {Name, At} <- ByName],
    maps:from_list([{unnamed, Unnamed} || Unnamed =/= none] ++ Named).

%%--------------------------------------------------------------------
%% Copies

%% A copy loads again only after it has removed its row.  It waits only for its own saves, although
%% the map may show it one that has timed out.
event({stored, _, {loaded, Data, _}}, Copy) ->
    put({loader, entity_of(Copy)}, Copy),
    State = (fetch({state_in, entity_of(Copy), Data}, #state{}))#state{key = 0},
    get({state, Copy}) =:= undefined andalso [put({Of, Copy}, State) || Of <- [state, written]];
event(_Other, _Copy) ->
    ok.

%% The writer fails a job, and so all later ones.  It may refuse only those of calls.
failed(Copy, Number, Why) ->
    Lost = [Cause || {N, {Cause, _, _}} <- fetch({carried, Copy}, []), N =< Number],
    IsRefused = put({store_failed, Copy}, true) =/= true andalso Why =:= overloaded,
    IsRefusable = fun(Cause) -> is_refusable(Cause, Copy) end,
    ?ENSURE(not IsRefused orelse lists:all(IsRefusable, Lost), {result_dropped, Copy}).

%% A call may have found its entity expired.
is_refusable(#result{id = Id}, Copy) -> get({is_by_id, Copy, Id}) =:= true;
is_refusable(Cause, _Copy) -> Cause =:= clear.

%% Takes a result, and returns whether it has changed the state.  The results of stored casts may
%% share a later write, whose inbox shows them.
accepted(#result{id = Id, key = Key, value = Value} = Result, Copy, Effects) ->
    ?ENSURE(is_integer(Value), {state_too_large, Id}),
    ?ENSURE(Value >= 0, {state_unindexable, Id}),
    Before = of_copy(Copy),
    Deletes = Result#result.deletes orelse get({is_deleted, Copy}) =:= true,
    Deletes andalso put({is_deleted, Copy}, true),
    Deletes andalso put(last_clear, holt_sim:id()),
    Deletes andalso update({deleted_ms, Id}, unix_ms(Copy), fun(First) -> First end),
    After = next(Result#result{deletes = Deletes}, Before, unix_ms(Copy)),
    HasChanged = Deletes orelse After =/= Before orelse has_save(Result),
    Writes = [Job || {store, #job{operation = Operation} = Job, _} <- Effects, is_write(Operation)],
    HasCasts = [x || {store, _, Releases} <- Effects, {_, {parcel, _}} <- Releases] =/= [],
    Change = {Result#result{deletes = Deletes}, Before, After#state{key = Key}},
    case {holt_sim_casts:is_stored(Id), HasChanged orelse HasCasts} of
        {true, _} ->
            put({state, Copy}, After#state{key = Key}),
            update({gathered, Copy}, [], fun(Changes) -> Changes ++ [Change] end);
        {false, true} ->
            ?ENSURE(Writes =/= [], {result_dropped, Id}),
            put({state, Copy}, After#state{key = Key}),
            carry(Copy, (hd(Writes))#job.number, Change);
        {false, false} ->
            ok
    end,
    HasChanged.

%% Neither the action `save' nor the continuation of a deletion changes the state.
changes_nothing(#result{fired = Fired, deletes = Deletes} = Result, Copy) ->
    Before = of_copy(Copy),
    After = next(Result, Before, unix_ms(Copy)),
    IsSame = After#state{changed_ms = Before#state.changed_ms} =:= Before,
    get({is_deleted, Copy}) =:= true orelse (IsSame andalso Fired =:= none andalso not Deletes).

next(#result{deletes = true}, _Before, _Now) ->
    #state{};
next(#result{fired = Fired, value = Value, alarms = Actions} = Result, Before, Now) ->
    IsFirstSave = Before#state.changed_ms =:= none andalso has_save(Result),
    Set = fun({Key, Action}, Alarms) -> alarm(Key, Action, Alarms, Now) end,
    Alarms = lists:foldl(Set, maps:remove(Fired, Before#state.alarms), Actions),
    Handled = [{Name, cancel} || {task, Name} <- [Fired]],
    Tasks = lists:foldl(fun task/2, Before#state.tasks, Handled ++ Result#result.tasks),
    case Before#state{value = Value, alarms = Alarms, tasks = Tasks} of
        Before when not IsFirstSave -> Before;
        Changed -> Changed#state{changed_ms = Now}
    end.

%% The action `save' needs a write.  It stores the result of `init/1', and postpones no expiry.
has_save(#result{id = Id}) ->
    map_get(then, get({script, Id})) =:= save.

alarm(Key, cancel, Alarms, _Now) -> maps:remove(Key, Alarms);
alarm(Key, {in, Ms, Id}, Alarms, Now) -> alarm(Key, {at, Now + Ms, Id}, Alarms, Now);
alarm(Key, {at, At, _Id}, Alarms, _Now) when element(1, map_get(Key, Alarms)) =:= At -> Alarms;
alarm(Key, {at, At, Id}, Alarms, _Now) -> Alarms#{Key => {At, Id}}.

task({Name, cancel}, Tasks) -> maps:remove(Name, Tasks);
task({Name, Id}, Tasks) -> Tasks#{Name => Id}.

is_write({save, _, _}) -> true;
is_write(Operation) -> Operation =:= delete.

effect({store, #job{number = Number, operation = delete}, _}, Copy) ->
    writes(Number, row(none), Copy);
effect({store, #job{number = Number, operation = {save, Data, Due}}, _}, Copy) ->
    #{row_bytes_max := Max} = holt_sim:setting(config),
    #{receipts := Receipts, outbox := Outbox} = Row = row(Data),
    IsResumed = Due =< unix_ms(Copy) + ?RESUME_MS,
    ?ENSURE(IsResumed orelse holt_stored_casts:is_empty(Outbox), {due_late, entity_of(Copy)}),
    %% Tickets may take a row a little beyond its limit.  So may a write without a handler's result,
    %% which counts a failure or keeps what is left of a ticket.
    Bytes = holt_writer_row:bytes(Data),
    HasResult =
        lists:keymember(Number, 1, fetch({carried, Copy}, [])) orelse
            fetch({gathered, Copy}, []) =/= [],
    Room = Max + lists:sum([?RECORDS_BYTES || not HasResult]),
    ?ENSURE(Bytes =< Room orelse map_size(Receipts) > 0, {row_too_large, Copy}),
    ?ENSURE(byte_size(holt_writer_row:to_binary(Data)) =< Bytes, {size_underrated, Copy}),
    holt_sim_replies:saved(Row, unix_ms(Copy)),
    writes(Number, Row, Copy);
effect({emit, {discarded, {alarm, {task, Name}}}}, Copy) ->
    Before = of_copy(Copy),
    {repair, discard, Item} = holt_sim_turns:operation(Copy),
    ?ENSURE(holt_entity_repair:key(Item) =:= {task, Name}, {task_lost, Copy}),
    After = Before#state{key = holt_sim:id(), tasks = maps:remove(Name, Before#state.tasks)},
    put({discarded, Copy}, {discard, Before, After});
effect({emit, {discarded, {alarm, Key}}}, Copy) ->
    Before = of_copy(Copy),
    {{At, _}, Others} = maps:take(Key, Before#state.alarms),
    Discard = {repair, discard, holt_entity_repair:item(Key, At)},
    ?ENSURE(holt_sim_turns:operation(Copy) =:= Discard, {alarm_lost, Copy}),
    put({discarded, Copy}, {discard, Before, Before#state{key = holt_sim:id(), alarms = Others}});
effect({run, #run{callback = fill}}, Copy) ->
    put(last_clear, holt_sim:id()),
    put({fill_began_ms, Copy}, unix_ms(Copy));
effect({exit, _}, Copy) ->
    HasShownAll = get({unshown, Copy}) =:= undefined orelse get({store_failed, Copy}) =:= true,
    ?ENSURE(HasShownAll, {stored_state_not_shown, Copy}),
    ?ENSURE(fetch({gathered, Copy}, []) =:= [], {result_dropped, Copy});
effect(_Other, _Copy) ->
    ok.

writes(Number, #{inbox := Inbox} = Row, Copy) ->
    IsInRow = fun({#result{id = Id}, _, _}) -> holt_sim_casts:is_applied_in(Inbox, Id) end,
    {Written, Later} = lists:splitwith(IsInRow, stamp(fetch({gathered, Copy}, []), Copy)),
    put({gathered, Copy}, Later),
    [carry(Copy, Number, Change) || Change <- Written],
    case {erase({discarded, Copy}), Row, of_copy(Copy)} of
        {{_, _, After} = Discard, _, _} ->
            put({state, Copy}, After),
            carry(Copy, Number, Discard);
        {_, #{marks := #{blank := true}}, #state{changed_ms = Ms} = Before} when Ms =/= none ->
            Later =:= [] andalso clears(Number, Before, Row, Copy);
        _ ->
            ok
    end.

%% The time of a change is that of its write.
stamp(Gathered, Copy) ->
    Stamp = fun
        (#state{changed_ms = none} = Blank) -> Blank;
        (State) -> State#state{changed_ms = unix_ms(Copy)}
    end,
    case [x || {_, Before, After} <- Gathered, Before#state{key = 0} =/= After#state{key = 0}] of
        [] ->
            Gathered;
        _Changes ->
            put({state, Copy}, Stamp(of_copy(Copy))),
            [{Result, Before, Stamp(After)} || {Result, Before, After} <- Gathered]
    end.

%% Only a delete or an expiry removes a state.  If the row has to stay, `fill' runs between the
%% decision and the write, and the clock may step back meanwhile.
clears(Number, Before, #{outbox := Outbox, receipts := Receipts}, Copy) ->
    Replies = [Id || {reply, {Id, _Key, _Value}} <- maps:values(Receipts)],
    ?ENSURE(Replies =:= [], {reply_outlasts_delete, Replies}),
    Now = max(unix_ms(Copy), fetch({fill_began_ms, Copy}, 0)),
    erase({fill_began_ms, Copy}),
    IsDeleted = lists:member(holt_sim_turns:operation(Copy), [delete, erase]),
    ?ENSURE(IsDeleted orelse is_expired(Before, Outbox, Now), {state_removed, Copy}),
    After = #state{key = holt_sim:id()},
    put({state, Copy}, After),
    carry(Copy, Number, {clear, Before, After}).

%% Notes that a job carries a change, or a function to run when it is stored.
carry(Copy, Number, Item) ->
    update({carried, Copy}, [], fun(Items) -> Items ++ [{Number, Item}] end).

%%--------------------------------------------------------------------
%% Rows

%% Notes which state a row has that the store begins to show.
carried_in({Copy, Number}, Data) ->
    holt_sim_poller:stir(),
    Entity = entity_of(Copy),
    States = [After || {N, {_, _, After}} <- fetch({carried, Copy}, []), N =< Number],
    State = lists:last([get({written, Copy}) | States]),
    Data =:= none orelse put({state_in, Entity, Data}, State).

%% The store has a job for good.
written({Copy, Number}, Data, Due) ->
    Entity = entity_of(Copy),
    {Items, Later} = lists:splitwith(fun({N, _}) -> N =< Number end, fetch({carried, Copy}, [])),
    put({carried, Copy}, Later),
    [commit(Item, Entity) || {_, Item} <- Items],
    Data =:= none andalso
        update({cleared, Entity}, {0, none}, fun({_, By}) -> {holt_sim:id(), By} end),
    Row = row(Data),
    put({written, Copy}, stored(Entity)),
    put({outbox, Entity}, map_get(outbox, Row)),
    [put({has_receipt, Ticket}, true) || Ticket <- maps:keys(map_get(receipts, Row))],
    put({horizon, Entity}, map_get(horizon, Row)),
    get({is_restored, Copy}) =:= true andalso in_store(Copy, Row),
    ?ENSURE(has_state(Row, stored(Entity)), {wrong_state, Entity}),
    put({due, Entity}, Due),
    holt_sim_tasks:written(Copy, Row, Due),
    ?ENSURE(Data =:= none orelse Due =< latest_due(Row, Entity), {due_late, Entity}),
    indexed(erase({index, Copy, Number}), Row, Entity).

%% The store's fields are those of its state after every write.  A removal takes them along.
indexed(Index, Row, Entity) ->
    Fields = hd([fetch({fields, Entity}, none) || Index =:= keep] ++ [Index]),
    Expected =
        case {Row, holt_sim_handler:fields(map_get(state, Row))} of
            {#{marks := #{blank := true}}, _} -> none;
            {_, {ok, Own}} -> Own;
            {_, unknown} -> none
        end,
    ?ENSURE(lists:member(Fields, [Expected, undefined]), {wrong_fields, Entity}),
    put({fields, Entity}, Expected).

has_state(#{marks := #{blank := true}} = Row, #state{changed_ms = Ms}) ->
    map_size(times(Row)) + map_size(holt_sim_tasks:in_row(Row)) =:= 0 andalso Ms =:= none;
has_state(#{state := Value} = Row, #state{changed_ms = Ms} = State) ->
    Ms =/= none andalso Value =:= State#state.value andalso times(Row) =:= times(State) andalso
        maps:keys(holt_sim_tasks:in_row(Row)) =:= maps:keys(State#state.tasks).

%% A blank row, and one with casts, is due at some time.  `none' is later than any.
latest_due(#{outbox := Outbox}, Entity) ->
    #{expire_ms := Ms} = holt_sim:setting(config),
    #state{changed_ms = ChangedMs, tasks = Tasks} = State = stored(Entity),
    Alarm = first_alarm(maps:to_list(times(State)), Entity),
    case ChangedMs =/= none andalso holt_stored_casts:is_empty(Outbox) of
        false -> min(Alarm, 1 bsl 62);
        true when Alarm =:= none, Ms =/= infinity, map_size(Tasks) =:= 0 -> ChangedMs + Ms;
        true -> Alarm
    end.

first_alarm(Alarms, Entity) ->
    lists:min([none | [holt_sim_schedule:not_before(any, Entity, Alarm) || Alarm <- Alarms]]).

commit({Cause, Before, #state{key = Key, value = Value} = After}, Entity) ->
    #state{value = Old, alarms = Alarms, tasks = Tasks} = stored(Entity),
    ?ENSURE(Tasks =:= Before#state.tasks, {task_lost, Entity}),
    ?ENSURE({Old, Alarms} =:= {Before#state.value, Before#state.alarms}, {change_lost, Entity}),
    put({replaced, Entity, Old}, holt_sim:id()),
    erase({replaced, Entity, Value}),
    put({stored, Entity}, After),
    put({is_stored, Key}, true),
    case Cause of
        #result{deletes = Deletes} ->
            stored_once(Cause, Entity),
            Deletes andalso put({cleared, Entity}, {holt_sim:id(), Cause#result.id});
        clear ->
            put({cleared, Entity}, {holt_sim:id(), none});
        discard ->
            ok
    end;
commit(Fun, _Entity) ->
    Fun().

%% In PostgreSQL no attempt of a call is stored after its reply, unless a clock is far off.
stored_once(#result{id = Id, callback = Callback} = Result, Entity) ->
    IsFinal =
        get({has_returned, Id}) =:= true andalso holt_sim:setting(store) =:= postgres andalso
            not lists:member(clock, holt_sim:setting(faults)),
    ?ENSURE(not IsFinal, {stored_after_reply, Id}),
    case put({stored_at, Id}, holt_sim:id()) of
        undefined -> holt_sim_casts:applied(Result);
        When -> ?ENSURE(may_repeat(Id, Callback, When, Entity), {stored_twice, Id})
    end.

%% A delete keeps the ticket of a call until its deadline, and that of the deleting call for at most
%% a minute.  It removes the receipts of casts.
may_repeat(Id, Callback, When, Entity) ->
    case {get({ticket, Id}), fetch({cleared, Entity}, {0, none})} of
        {undefined, _} ->
            false;
        {{DeadlineMs, _}, {ClearedAt, _}} when Callback =:= handle_call ->
            #now{unix_ms = Now} = holt_sim:clocks(world),
            IsOver = Now >= min(DeadlineMs, fetch({deleted_ms, Id}, DeadlineMs) + ?KEPT_MS),
            ClearedAt > When andalso (IsOver orelse lists:member(clock, holt_sim:setting(faults)));
        %% Each of the batches that have had this cast has lost its receipt.
        {batch, {ClearedAt, _}} ->
            ClearedAt > Id
    end.

%%--------------------------------------------------------------------
%% after_save/1

restores(Copy, Row) ->
    ?ENSURE(has_state(Row, of_copy(Copy)), {wrong_state_restored, Copy}),
    put({is_restored, Copy}, true),
    in_store(Copy, Row).

%% Notes a state that this copy has loaded or written.  A job that is merged into a later one does
%% not get here.
in_store(Copy, #{marks := #{blank := true}}) ->
    erase({unshown, Copy}),
    erase({last_value, Copy});
in_store(Copy, #{state := Value}) ->
    case put({last_value, Copy}, Value) of
        Value ->
            ok;
        _Other ->
            update({values, Copy}, [], fun(Values) -> Values ++ [Value] end),
            put({unshown, Copy}, Value)
    end.

%% The values come at most once, and in the order in which they were stored.
after_save(Copy, Value) ->
    Stored = lists:dropwhile(fun(Other) -> Other =/= Value end, fetch({values, Copy}, [])),
    ?ENSURE(Stored =/= [], {after_save_of_unstored_state, Copy}),
    put({values, Copy}, tl(Stored)),
    get({unshown, Copy}) =:= Value andalso erase({unshown, Copy}).
