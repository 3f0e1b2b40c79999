%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The writes of an entity that no callback causes: dropping delivered casts, closing streams,
%% and removing a row that is no longer needed.
-module(holt_entity_upkeep).

-export([resume_casts/1, rested/2, wake/2, audit/3, answer_repeat/3, before_stop/1]).

-include("holt_entity_data.hrl").

%% A stopping entity waits so long for its casts.  Those that take longer stay in its row.
-define(STOP_MS, 200).

-type waiter() :: holt_writer_copy:waiter().

%% @doc Delivers the casts in a row that has just been loaded.
-spec resume_casts(#data{}) -> #data{}.
resume_casts(#data{config = Config, state = State, saves = Saves} = Data) ->
    Parcels = holt_entity_outbox:parcels(holt_entity_state:outbox(State)),
    Waiters = holt_entity_couriers:hand_over(Parcels, Config, holt_entity_saves:writer(Saves)),
    Data#data{saves = holt_entity_saves:answer(Waiters, #request{}, Saves)}.

%% @doc Stores the progress of a courier that has come to rest, and of the others that have.
-spec rested(holt_entity_outbox:address(), #data{}) -> #data{}.
rested(Receiver, Before) ->
    #data{state = State} = Data = drop_delivered(Before),
    Outbox = holt_entity_state:outbox(State),
    tidy(holt_entity_couriers:close([Receiver | also_rested()], Outbox), #request{}, Data).

-spec also_rested() -> [holt_entity_outbox:address()].
also_rested() ->
    receive
        {holt_entity_courier, Receiver} -> [Receiver | also_rested()]
    after 0 -> []
    end.

%% @doc Answers the poller, which has found the row due although no alarm may fire.  The reply says
%% how long the entity can do without another such request.
-spec wake(#request{}, #data{}) -> #data{}.
wake(Request, #data{state = State} = Data) ->
    AlarmMs = holt_entity_timers:alarm_in(Data),
    Waiters = holt_entity_request:waiter(Request, {later, AlarmMs}, read),
    case holt_entity_state:row(State) of
        #{outbox := Outbox} when map_size(Outbox) > 0 ->
            tidy(Waiters, Request, Data);
        #{marks := #{blank := true}} ->
            tidy(Waiters, Request, holt_entity_audit:at_once(Data));
        #{alarm := Alarm} ->
            IsFailing = Alarm =/= none andalso Alarm =< os:system_time(millisecond),
            case holt_entity_state:is_due_outdated(State) andalso not IsFailing of
                true -> save(Waiters, Request, Data);
                false -> tidy(Waiters, Request, Data)
            end
    end.

%% @doc Tells a receiver whether a stream is closed.  Only the copy that has the token can know.
-spec audit({holt_entity_outbox:address(), holt_entity_outbox:stream()}, #request{}, #data{}) ->
    #data{}.
audit({Receiver, Stream}, Request, Data) ->
    case holt_entity_couriers:is_open(Receiver, Stream) of
        true ->
            ok = holt_entity_request:reply(Request, open),
            Data;
        false ->
            Waiters = holt_entity_request:waiter(Request, closed, read),
            answer(Waiters, Request#request{confirm = true}, Data)
    end.

%% @doc Answers a repeated request whose change is in the row.  The first write may have reached
%% only this node's replica of a map, so it is repeated.  PostgreSQL shows only what is committed.
-spec answer_repeat([waiter()], #request{}, #data{}) -> #data{}.
answer_repeat(Waiters, Request, #data{config = #{store := Store}} = Data) ->
    case holt_entity_store:is_postgres(Store) of
        true -> answer(Waiters, Request, Data);
        false -> save(Waiters, Request, Data)
    end.

%% @doc Leaves as little as possible in the row, since the entity's successor may never come.
-spec before_stop(#data{}) -> #data{}.
before_stop(Before) ->
    Receivers = holt_entity_couriers:receivers(),
    ok = holt_entity_couriers:await(Receivers, ?STOP_MS),
    Returned = holt_entity_mailbox:returned_tickets(),
    #data{state = State} = Data = drop_delivered(holt_entity_prepare:forget(Returned, Before)),
    Waiters = holt_entity_couriers:close(Receivers, holt_entity_state:outbox(State)),
    tidy(Waiters, #request{ms = 0}, Data).

-spec drop_delivered(#data{}) -> #data{}.
drop_delivered(#data{state = State} = Data) ->
    Outbox = holt_entity_couriers:drop_delivered(holt_entity_state:outbox(State)),
    Data#data{state = holt_entity_state:set_outbox(Outbox, State)}.

-spec tidy([waiter()], #request{}, #data{}) -> #data{}.
tidy(Waiters, Request, #data{state = State} = Data) ->
    case holt_entity_state:is_untidy(State) andalso holt_entity_state:is_stored(State) of
        true -> save(Waiters, Request, Data);
        false -> answer(Waiters, Request, Data)
    end.

%% Writes the row again, and then sends these replies.
-spec save([waiter()], #request{}, #data{}) -> #data{}.
save(Waiters, Request, #data{state = State, saves = Saves} = Data) ->
    {Row, Due, Next} = holt_entity_state:encode_again(State),
    Value = holt_entity_state:value(State),
    Sent = holt_entity_saves:save(Row, Due, Value, Waiters, Request, Saves),
    Data#data{state = Next, saves = Sent}.

-spec answer([waiter()], #request{}, #data{}) -> #data{}.
answer(Waiters, Request, #data{saves = Saves} = Data) ->
    Data#data{saves = holt_entity_saves:answer(Waiters, Request, Saves)}.
