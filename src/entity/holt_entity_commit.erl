%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Hands what a callback has done to the writer, as one write: its change or the entity's
%% deletion, its casts and its replies.
-module(holt_entity_commit).

-export([commit/3, touch/1]).

-export_type([result/0]).

-include("holt_entity_data.hrl").
-include("holt_entity_change.hrl").

%% The casts that are returned do not fit into the row.  The entity is to send them after the save.
%% After an error nothing has been handed over or answered.
-type result() :: {ok, holt_entity_effects:casts(), #data{}} | {error, holt_entity:failure()}.
-type state() :: holt_entity_state:state().

-spec commit(#change{}, #request{}, #data{}) -> result().
commit(#change{is_deleted = true} = Change, Request, #data{state = State} = Data) ->
    store(Change, State, Request, Data);
commit(#change{value = Value} = Change, Request, #data{state = State} = Data) ->
    case holt_entity_state:change(Value, State) of
        {changed, Next} ->
            store(Change, Next, Request, Data);
        {unchanged, Next} ->
            case Request#request.is_saved orelse must_store(Change#change.casts, Data) of
                true -> store(Change, Next, Request, Data);
                false -> answer(Change, Request, Data#data{state = Next})
            end;
        {error, Why} ->
            {error, Why}
    end.

%% Casts leave unsaved only if the state that they rest on is stored, and they overtake none.
-spec must_store(holt_entity_effects:casts(), #data{}) -> boolean().
must_store(Casts, _Data) when map_size(Casts) =:= 0 ->
    false;
must_store(Casts, #data{saves = Saves}) ->
    holt_entity_saves:lead(Saves) =/= none orelse
        lists:any(fun holt_entity_couriers:has_unsent/1, maps:keys(Casts)).

-spec answer(#change{}, #request{}, #data{}) -> result().
answer(#change{replies = Replies, casts = Casts}, Request, #data{saves = Saves} = Data) ->
    IsConfirmed = lists:any(fun({#request{confirm = Confirm}, _, _}) -> Confirm end, Replies),
    case IsConfirmed andalso holt_entity_saves:is_overloaded(renew, Request, Saves) of
        true ->
            {error, overloaded};
        false ->
            _ = map_size(Casts) =:= 0 orelse holt_entity_effects:send_unsaved(Casts),
            Asked = Request#request{confirm = IsConfirmed},
            Sent = holt_entity_saves:answer(waiters(Replies, read), Asked, Saves),
            {ok, #{}, touch(Data#data{saves = Sent})}
    end.

-spec store(#change{}, state(), #request{}, #data{}) -> result().
store(#change{casts = Casts} = Change, State, Request, #data{config = #{name := Type}} = Data) ->
    Unsent = holt_entity_couriers:drop_delivered(holt_entity_state:outbox(State)),
    case is_backed_up(Change, Unsent, Request, Data) of
        true ->
            {error, overloaded};
        false ->
            {Parcels, Outbox} = holt_entity_couriers:append(Casts, {Type, Data#data.id}, Unsent),
            Next = holt_entity_state:set_outbox(Outbox, State),
            case write(Change, Parcels, row_bytes_max(Casts, Unsent, Data), Next, Request, Data) of
                no_room when map_size(Casts) > 0, map_size(Unsent) =:= 0 ->
                    store_without_casts(Change, State, Request, Data);
                no_room ->
                    {error, overloaded};
                Result ->
                    Result
            end
    end.

%% Only casts that add to a backlog are refused at `state_bytes_max'.
-spec row_bytes_max(holt_entity_effects:casts(), holt_entity_outbox:outbox(), #data{}) ->
    pos_integer().
row_bytes_max(Casts, Unsent, #data{config = #{state_bytes_max := Max, store := Store}}) ->
    case map_size(Casts) > 0 andalso map_size(Unsent) > 0 of
        true -> Max;
        false -> holt_entity_store:row_bytes_max(Max, Store)
    end.

%% A refusal would lose the replies to earlier calls.
-spec is_backed_up(#change{}, holt_entity_outbox:outbox(), #request{}, #data{}) -> boolean().
is_backed_up(#change{casts = Casts}, _Unsent, _Request, _Data) when map_size(Casts) =:= 0 ->
    false;
is_backed_up(#change{casts = Casts, replies = Replies}, Unsent, #request{class = Class}, Data) ->
    #data{config = #{state_bytes_max := Max}} = Data,
    IsBackedUp = fun(To) -> holt_entity_couriers:is_backed_up(To, Class, Max, Unsent) end,
    lists:any(IsBackedUp, maps:keys(Casts)) andalso not lists:keymember(earlier, 3, Replies).

%% No amount of waiting would make room for these casts.
-spec store_without_casts(#change{}, state(), #request{}, #data{}) -> result().
store_without_casts(#change{casts = Casts} = Change, State, Request, Data) ->
    case store(Change#change{casts = #{}}, State, Request, Data) of
        {ok, _None, Next} -> {ok, Casts, Next};
        {error, Why} -> {error, Why}
    end.

-spec write(#change{}, Parcels, Max :: pos_integer(), state(), #request{}, #data{}) ->
    result() | no_room
when
    Parcels :: [holt_entity_outbox:parcel()].
write(#change{is_deleted = true, replies = Replies} = Change, Parcels, Max, State, Request, Data) ->
    Cleared = holt_entity_state:clear(State),
    HasNoReceipt = map_size(receipts(Replies, Data#data.deferred)) =:= 0,
    case HasNoReceipt andalso holt_entity_due:is_needless(holt_entity_state:row(Cleared)) of
        true ->
            Closed = holt_entity_couriers:close(holt_entity_couriers:receivers(), #{}),
            Waiters = waiters(Replies, change) ++ Closed,
            Sent = holt_entity_saves:delete(Waiters, Request, Data#data.saves),
            {ok, #{}, Data#data{state = holt_entity_state:removed(Cleared), saves = Sent}};
        false ->
            Filled = holt_entity_state:fill(Cleared),
            write(Change#change{is_deleted = false}, Parcels, Max, Filled, Request, Data)
    end;
write(#change{replies = Replies}, Parcels, Max, State, Request, Data) ->
    case holt_entity_state:encode(receipts(Replies, Data#data.deferred), Max, State) of
        {ok, Row, Due, Next} ->
            #data{config = Config, state = Before, saves = Saves} = Data,
            case holt_entity_saves:is_overloaded(holt_writer_lanes:save(Row), Request, Saves) of
                true ->
                    {error, overloaded};
                false ->
                    Writer = holt_entity_saves:writer(Saves),
                    Couriers = holt_entity_couriers:hand_over(Parcels, Config, Writer),
                    Waiters = waiters(Replies, change) ++ Couriers,
                    Value = holt_entity_state:value(Before),
                    Sent = holt_entity_saves:save(Row, Due, Value, Waiters, Request, Saves),
                    {ok, #{}, touch(Data#data{state = Next, saves = Sent})}
            end;
        NoRoomOrError ->
            NoRoomOrError
    end.

%% A change may belong to any call that is still deferred, so none of those is handled again.
-spec receipts([reply()], Deferred :: map()) -> holt_entity_receipts:receipts().
receipts(Replies, Deferred) ->
    maps:from_list(
        [{T, {reply, Reply}} || {#request{ticket = {_, _} = T}, Reply, _} <- Replies] ++
            [{T, deferred} || {#request{ticket = {_, _} = T}, _} <- maps:values(Deferred)]
    ).

-spec waiters([reply()], Current :: change | read) -> [holt_writer_copy:waiter()].
waiters([], _Current) ->
    [];
waiters([{Request, Reply, current} | Replies], Current) ->
    holt_entity_request:waiter(Request, Reply, Current) ++ waiters(Replies, Current);
waiters([{Request, Reply, earlier} | Replies], Current) ->
    holt_entity_request:waiter(Request, Reply, earlier) ++ waiters(Replies, Current).

%% @doc Notes a use for `max_active'.  An entity that has deferred a reply is not evicted.
-spec touch(#data{}) -> #data{}.
touch(#data{config = #{max_active := infinity}} = Data) ->
    Data;
touch(#data{config = Config, place = Place, deferred = Deferred} = Data) when Deferred =:= #{} ->
    Data#data{place = holt_entity_lru:touch(Place, Config)};
touch(#data{config = Config, place = Place} = Data) ->
    Data#data{place = holt_entity_lru:remove(Place, Config)}.
