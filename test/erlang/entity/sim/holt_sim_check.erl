%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules that the simulator checks.
%%
%% It notes which job carries each result of a callback, and takes the result for stored when the
%% database writes that job or a later one of the same copy.  The sums in the rows show that this
%% is true.
-module(holt_sim_check).

%% Callers
-export([called/2, answered/2, repaired/3]).
%% Callbacks and machines
-export([restores/2, runs/3, ran/2, after_save/2, stepped/4]).
%% The database
-export([taken_over/2, written/3]).
%% The end
-export([unfinished/0, is_full/0, finish/0]).

-import(holt_sim, [fetch/2, update/3]).

-include("entity/core/holt_entity.hrl").
-include("store/core/holt_writer.hrl").

%% A token is good for 3 s, and a check of it may be a little late.
-define(STALE_MS, 3100).

ensure(true, _Violation) -> ok;
ensure(false, Violation) -> error({violation, Violation}).

%%--------------------------------------------------------------------
%% Callers

called(Id, Ticket) ->
    put({is_once, Id}, Ticket =:= none).

answered(Id, {ok, _}) ->
    #{changes := Changes, deletes := Deletes} = get({script, Id}),
    IsStored = get({stored, Id}) =:= true orelse get({has_failed, Id}) =:= true,
    ensure(IsStored orelse not (Changes orelse Deletes), {acknowledged_but_not_stored, Id});
answered(Id, {refused, _}) ->
    update(refused, [], fun(Ids) -> [Id | Ids] end);
answered(_Id, {unknown, _}) ->
    ok.

repaired(discard, {cast, Stream, Number}, {ok, done}) ->
    ensure(get({left_row, Stream, Number}) =:= true, {discard_not_stored, Number});
repaired(_Action, _Item, _Result) ->
    ok.

%%--------------------------------------------------------------------
%% Callbacks

unix_ms(Copy) ->
    (holt_sim:clocks(holt_sim_entity:node_of(Copy)))#now.unix_ms.

restores(Copy, #{alarm := Alarm, marks := Marks, outbox := Outbox} = Row) ->
    #{expire_ms := Ms} = holt_sim:setting(config),
    Now = unix_ms(Copy),
    MayExpire = Ms =/= infinity andalso Alarm =:= none andalso holt_entity_outbox:is_empty(Outbox),
    ensure(not MayExpire orelse maps:get(changed, Marks, Now) + Ms > Now, {expired_state, Copy}),
    put({has_waited, Copy}, Alarm =:= none orelse Alarm > Now),
    put({is_restored, Copy}, true),
    in_store(Copy, Row).

%% Notes a state that this copy has loaded or written.  A job that is merged into a later one does
%% not get here.
in_store(Copy, #{marks := #{blank := true}}) ->
    erase({unshown, Copy}),
    erase({last_state, Copy});
in_store(Copy, #{state := Value}) ->
    update({states, Copy}, [], fun(Values) -> Values ++ [Value] end),
    put({last_state, Copy}, Value) =:= Value orelse put({unshown, Copy}, Value).

%% The values come in the order in which they were stored.
after_save(Copy, Value) ->
    Stored = lists:dropwhile(fun(Other) -> Other =/= Value end, fetch({states, Copy}, [])),
    ensure(Stored =/= [], {after_save_of_unstored_state, Copy}),
    put({states, Copy}, tl(Stored)),
    get({unshown, Copy}) =:= Value andalso erase({unshown, Copy}).

%% Only a failure of the store lets a copy exit without showing its last state.
has_shown_all(Copy) ->
    get({unshown, Copy}) =:= undefined orelse get({store_failed, Copy}) =:= true.

runs(Copy, Id, #run{callback = Callback, source = Source, value = {_, Alarm}}) ->
    put({running, Copy}, #{id => Id, callback => Callback}),
    update({owed, Copy}, [], fun(Owed) -> Owed -- [Id] end),
    Earlier = put({source, Id}, Source),
    IsRepeated = Earlier =/= undefined,
    ensure(not IsRepeated orelse get({is_once, Id}) =/= true, {handled_twice, Id}),
    ensure(not IsRepeated orelse Earlier =:= Source, {request_id_changed, Id}),
    IsStored = is_tuple(Source) andalso is_binary(element(1, Source)),
    ensure(not IsStored orelse get({sent, Id}) =/= undefined, {cast_before_its_save, Id}),
    HasWaited =
        put({has_waited, Copy}, Callback =:= handle_alarm orelse Callback =:= handle_continue),
    Callback =:= handle_call andalso HasWaited =/= true andalso is_timely(Copy, Id, Alarm).

%% Nothing has run for this call, so it sees neither a due alarm nor an old state.
is_timely(Copy, Id, Alarm) ->
    Faults = holt_sim:setting(faults),
    IsDue = Alarm =/= none andalso element(1, Alarm) =< unix_ms(Copy),
    ensure(not IsDue orelse get(has_failed_alarm) =:= true, {call_ahead_of_alarm, Id}),
    #{store_queue_max := QueueMax} = holt_sim:setting(config),
    IsCalm = [store, freeze] -- Faults =:= [store, freeze] andalso QueueMax > 2,
    Age = holt_sim:now() - fetch({fenced_ms, Copy}, holt_sim:now()),
    ensure(not IsCalm orelse Age =< ?STALE_MS, {stale_copy_answers, Id}).

ran(Copy, Run) ->
    put({running, Copy}, Run).

stepped(Copy, Entity, Event, Effects) ->
    case {Event, Effects} of
        {{returned, _}, [{run, #run{callback = fill}}]} -> ok;
        {{stored, _, {error, _}}, _} -> put({store_failed, Copy}, true);
        {{returned, _}, _} -> concluded(erase({running, Copy}), Copy, Effects);
        _ -> ok
    end,
    [
        carry(Copy, Number, {discard, element(1, binary_to_term(Cast)), Stream, Position})
     || [{emit, {discarded, {cast, _, Cast}}}, {store, #job{number = Number}, Orders} | _] <-
            tails(Effects),
        {Stream, {skip, Position}} <- Orders
    ],
    lists:foreach(fun(Effect) -> effect(Effect, Copy, Entity) end, Effects).

tails([]) -> [];
tails(List) -> [List | tails(tl(List))].

concluded(undefined, _Copy, _Effects) ->
    ok;
concluded(#{id := Id, callback := Callback} = Run, Copy, Effects) ->
    Writes = [Number || {store, #job{number = Number} = Job, _} <- Effects, is_write(Job)],
    case [Notice || {emit, Notice} <- Effects, Notice =:= overloaded orelse is_failure(Notice)] of
        [overloaded | _] ->
            ensure(Callback =:= handle_call orelse Callback =:= handle_cast, {result_dropped, Id});
        [_Failure | _] ->
            put({has_failed, Id}, Callback =:= handle_cast);
        [] ->
            #{amount := Amount, deletes := Deletes, owes := Owes} = Run,
            update({owed, Copy}, [], fun(Owed) -> Owed ++ Owes end),
            accepted(Run, Amount > 0 orelse Deletes, Writes, Copy)
    end.

%% The results of stored casts may share a later write, whose inbox shows them.
accepted(#{id := Id} = Run, HasChanged, Writes, Copy) ->
    case get({sent, Id}) of
        undefined ->
            ensure(not HasChanged orelse Writes =/= [], {result_dropped, Id}),
            HasChanged andalso carry(Copy, hd(Writes), {run, Run});
        _Stored ->
            update({gathered, Copy}, [], fun(Runs) -> Runs ++ [Run] end)
    end.

carry_gathered(Copy, #job{number = Number, operation = {save, Data, _}}) ->
    IsInRow = fun(#{id := Id}) ->
        {Stream, Position} = get({source, Id}),
        case holt_entity_inbox:admit(Stream, none, 1, map_get(inbox, decode(Data))) of
            {ok, Last} -> Last >= Position;
            _NoRecord -> false
        end
    end,
    {Written, Later} = lists:splitwith(IsInRow, fetch({gathered, Copy}, [])),
    put({gathered, Copy}, Later),
    [carry(Copy, Number, {run, Run}) || Run <- Written];
carry_gathered(_Copy, _Job) ->
    ok.

is_failure({failed, _}) -> true;
is_failure({alarm_failed, _, _}) -> true;
is_failure(_Notice) -> false.

is_write(#job{operation = {save, _, _}}) -> true;
is_write(#job{operation = Operation}) -> Operation =:= delete.

carry(Copy, Number, Item) ->
    update({carried, Copy}, [], fun(Items) -> Items ++ [{Number, Item}] end).

effect({store, #job{number = Number, operation = Operation} = Job, Releases}, Copy, Entity) ->
    carry_gathered(Copy, Job),
    Casts = [
        {element(1, binary_to_term(Cast)), {Entity, Receiver}}
     || {_, {parcel, #{receiver := {_, Receiver}, casts := Stored}}} <- Releases, Cast <- Stored
    ],
    update({owed, Copy}, [], fun(Owed) -> Owed -- [Id || {Id, _} <- Casts] end),
    [carry(Copy, Number, {cast, Id, Pair}) || {Id, Pair} <- Casts],
    is_write(Job) andalso is_blank(Operation) andalso carry(Copy, Number, clear);
effect({cast, Casts}, Copy, _Entity) ->
    Ids = [Id || {_, Messages} <- maps:values(Casts), {Id, _} <- Messages],
    update({owed, Copy}, [], fun(Owed) -> Owed -- Ids end);
effect({emit, {failed, Why}}, Copy, _Entity) ->
    put({has_failed, Copy}, true),
    [put(full_ms, holt_sim:now()) || {backlog_too_large, _, _} <- [Why]];
effect({emit, {alarm_failed, _, _}}, _Copy, _Entity) ->
    put(has_failed_alarm, true);
effect({exit, _}, Copy, _Entity) ->
    ensure(has_shown_all(Copy), {stored_state_not_shown, Copy}),
    ensure(fetch({gathered, Copy}, []) =:= [], {result_dropped, Copy}),
    Owed = fetch({owed, Copy}, []),
    ensure(Owed =:= [] orelse get({has_failed, Copy}) =:= true, {continuation_or_cast_lost, Owed});
effect(_Other, _Copy, _Entity) ->
    ok.

is_blank(delete) -> true;
is_blank({save, Data, _Due}) -> is_map_key(blank, map_get(marks, decode(Data))).

row(none) -> holt_entity_row:blank(1);
row(Data) -> decode(Data).

decode(Data) ->
    {ok, Row} = holt_entity_row:decode(Data),
    Row.

%%--------------------------------------------------------------------
%% The database

taken_over(Key, Copy) ->
    case put({holder, Key}, Copy) of
        Before when Before =:= undefined; Before =:= Copy -> erase({fenced_ms, Copy});
        Before -> erase({fenced_ms, Copy}), put({fenced_ms, Before}, holt_sim:now())
    end.

written({Copy, Number}, Key, Data) ->
    {ok, Entity} = holt_entity_key:decode(Key),
    put({holder, Key}, hd([undefined || Data =:= none] ++ [Copy])),
    {Items, Later} = lists:splitwith(fun({N, _}) -> N =< Number end, fetch({carried, Copy}, [])),
    put({carried, Copy}, Later),
    [commit(Item, Entity) || {_, Item} <- Items],
    get({is_restored, Copy}) =:= true andalso in_store(Copy, row(Data)),
    Sum =
        case Data =:= none orelse decode(Data) of
            #{marks := Marks, state := {Stored, _}} when not is_map_key(blank, Marks) -> Stored;
            _Blank -> 0
        end,
    ensure(Sum =:= fetch({sum, Entity}, 0), {wrong_state, Entity}).

commit(clear, Entity) ->
    #{expire_ms := Ms} = holt_sim:setting(config),
    HadState = fetch({sum, Entity}, 0) > 0,
    ensure(not HadState orelse Ms =/= infinity orelse holt_sim:setting(deletes), {cleared, Entity}),
    HadState andalso put({was_deleted, Entity}, true),
    put({sum, Entity}, 0);
commit({cast, Id, Pair}, _Entity) ->
    put({sent, Id}, Pair),
    update(unapplied, [], fun(Ids) -> Ids ++ [Id] end);
%% An attempt that is under way may still apply the cast, but only once.
commit({discard, Id, Stream, Number}, _Entity) ->
    put({left_row, Stream, Number}, true),
    put({sent, Id}, discarded),
    put(unapplied, get(unapplied) -- [Id]);
commit({run, #{id := Id, amount := Amount, deletes := Deletes} = Run}, Entity) ->
    update({sum, Entity}, 0, fun(Sum) -> Sum + Amount end),
    IsRepeated = put({stored, Id}, true) =:= true,
    case get({sent, Id}) of
        undefined ->
            %% A delete also removes the receipts.
            MayRepeat = get({was_deleted, Entity}) =:= true andalso get({is_once, Id}) =/= true,
            IsRequest = lists:member(map_get(callback, Run), [handle_call, handle_cast]),
            ensure(not IsRepeated orelse (MayRepeat andalso IsRequest), {stored_twice, Id});
        discarded ->
            ensure(not IsRepeated, {cast_applied_twice, Id});
        Pair ->
            ensure(not IsRepeated, {cast_applied_twice, Id}),
            [Next | _] = [Other || Other <- get(unapplied), get({sent, Other}) =:= Pair],
            ensure(Next =:= Id, {cast_out_of_order, Id}),
            put(unapplied, get(unapplied) -- [Id])
    end,
    Deletes andalso put({was_deleted, Entity}, true).

%%--------------------------------------------------------------------
%% The end

%% Returns what has yet to happen after the faults.
unfinished() ->
    Rows = [decode(Data) || {_, Data, _} <- maps:values(holt_sim_store:rows())],
    [{casts, Ids} || [_ | _] = Ids <- [get(unapplied)]] ++
        [requests || holt_sim_client:open_requests() > 0] ++
        [outbox || #{outbox := Outbox} <- Rows, not holt_entity_outbox:is_empty(Outbox)] ++
        [blank_row || #{marks := #{blank := true}} <- Rows] ++
        [alarm || #{alarm := Alarm} <- Rows, Alarm =/= none].

%% Casts may fail for good at the hard limit of a row, which is logged.
is_full() ->
    is_integer(get(full_ms)) andalso holt_sim:now() - get(full_ms) < 30000.

finish() ->
    [ensure(get({stored, Id}) =/= true, {refused_but_stored, Id}) || Id <- fetch(refused, [])].
