%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc How {@link holt_entity_machine} retries or discards a stored cast, an alarm or a task.
%%
%% Neither runs a callback first, so both work on an entity whose state cannot be restored.  The
%% reply is `done', or `not_found' if the cast or that alarm has left the row.
-module(holt_entity_repair).

-export([item/2, key/1, repair/2]).

-export_type([operation/0, item/0]).

-include("holt_entity_machine.hrl").

-define(TASK, '$holt_task').

-type operation() :: {repair, retry | discard, item()}.
%% A cast is named only while it is the first of its stream, so all before it are applied.
-type item() ::
    {cast, holt_stored_casts:stream(), Number :: pos_integer()}
    | {alarm, (Due :: integer()) | {Due :: integer(), Name :: term()}}.

%% @doc A task has the form of a named alarm, with a reserved tag around its name.
-spec item(holt_entity_schedule:key(), Due :: integer()) -> item().
item(unnamed, Due) -> {alarm, Due};
item({task, Name}, Due) -> {alarm, {Due, {?TASK, Name}}};
item({named, Name}, Due) -> {alarm, {Due, Name}}.

-spec key(item()) -> holt_entity_schedule:key().
key({alarm, {_Due, {?TASK, Name}}}) -> {task, Name};
key({alarm, {_Due, Name}}) -> {named, Name};
key({alarm, _Due}) -> unnamed.

-spec repair(#request{}, #machine{}) -> #machine{}.
repair(#request{operation = {repair, Action, Item}} = Request, #machine{state = State} = Machine) ->
    case {find(Action, Item, State), Action} of
        {error, _} -> not_found(Request, Machine);
        {{ok, Found}, retry} -> retry(Item, Found, done(Request, Machine));
        {{ok, Found}, discard} -> discard(Item, Found, Request, Machine)
    end.

-spec find(retry | discard, item(), holt_entity_state:state()) ->
    {ok, holt_entity_machine:discarded()} | error.
find(_Action, {cast, Stream, Number}, State) ->
    case holt_stored_casts:find(Stream, Number, holt_entity_state:outbox(State)) of
        {ok, Receiver, Cast} -> {ok, {cast, Receiver, Cast}};
        error -> error
    end;
find(_Action, {alarm, {Due, _Name}} = Item, State) ->
    case holt_entity_schedule:time(key(Item), holt_entity_state:row(State)) of
        Due -> {ok, {alarm, key(Item)}};
        _OtherOrNone -> error
    end;
%% A poller that cannot wake an entity knows only when its row is due.  That time must not discard a
%% named alarm: it may be meant for an unnamed one that has gone.
find(Action, {alarm, Due}, State) ->
    Row = holt_entity_state:row(State),
    case {holt_entity_schedule:time(unnamed, Row), holt_entity_schedule:first(Row)} of
        {Due, _} ->
            {ok, {alarm, unnamed}};
        {_, Due} when Action =:= retry ->
            {ok, {alarm, holt_entity_schedule:next(Due, Due, #{}, Row)}};
        _OtherOrNone ->
            error
    end.

-spec done(#request{}, #machine{}) -> #machine{}.
done(Request, Machine) ->
    holt_entity_effects:reply(Request, done, Machine).

%% The write that removes the item may still be under way, and fail.
-spec not_found(#request{}, #machine{}) -> #machine{}.
not_found(Request, Machine) ->
    Waiters = holt_entity_effects:waiter(Request, not_found, read, Machine),
    holt_entity_effects:answer(Waiters, [], Request, Machine).

%% The order must not overtake the casts of a row that has just been loaded.
-spec retry(item(), holt_entity_machine:discarded(), #machine{}) -> #machine{}.
retry({cast, Stream, _Number}, _Found, Machine) ->
    holt_entity_effects:answer([], [{Stream, retry}], #request{operation = wake}, Machine);
retry({alarm, _Due}, {alarm, Key}, #machine{state = State} = Machine) ->
    Row = holt_entity_schedule:resume(Key, holt_entity_state:row(State)),
    Resumed = Machine#machine{state = holt_entity_state:set_row(Row, State)},
    holt_entity_effects:append(#request{operation = alarm}, Resumed).

%% The courier skips the cast only after the save.  Otherwise the cast could stay in the row, and
%% yet be overtaken by the next.  The receiver accepts a gap in the numbers.
-spec discard(item(), holt_entity_machine:discarded(), #request{}, #machine{}) -> #machine{}.
discard({cast, Stream, Number}, {cast, Receiver, _} = Found, Request, Machine) ->
    #machine{state = State} = Machine,
    Report = {Receiver, Stream, Number, moving},
    {true, Outbox} = holt_stored_casts:report(Report, holt_entity_state:outbox(State)),
    Next = Machine#machine{state = holt_entity_state:set_outbox(Outbox, State)},
    save(Found, [{Stream, {skip, Number}}], Request, Next);
discard({alarm, _Due}, {alarm, Key} = Found, Request, #machine{state = State} = Machine) ->
    {ok, Next} = holt_entity_state:set_alarms([{Key, none}], none, State),
    Followed = holt_entity_tasks:follow(Machine#machine{state = Next}),
    save(Found, [], Request, holt_entity_effects:arm_alarm(Followed)).

-spec save(holt_entity_machine:discarded(), [holt_entity_effects:release()], #request{}, Machine) ->
    Machine
when
    Machine :: #machine{}.
save(Found, Releases, Request, Machine) ->
    Waiters = holt_entity_effects:waiter(Request, done, change, Machine),
    Logged = holt_entity_effects:add({emit, {discarded, Found}}, Machine),
    holt_entity_streams:save_again(Waiters, Releases, Request, Logged).
