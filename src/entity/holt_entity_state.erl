%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An entity's copy of its row.  Runs in the entity.
%%
%% An entity that is only to finish its casts or to remove its row has no use for a value.  It stays
%% dormant, and calls none of the user's functions, until it is restored for a request.
-module(holt_entity_state).

-export([open/3, restore/1, is_restored/1, is_stored/1, row/1]).
-export([value/1, alarm/1, set_alarm/2, change/2, clear/1, fill/1, removed/1]).
-export([encode/3, encode_again/1]).
-export([receipt/2, remember/3, forget/2, is_crowded/1]).
-export([outbox/1, set_outbox/2, inbox/1, set_inbox/2]).
-export([is_needless/1, is_untidy/1, is_due_outdated/1]).

-export_type([state/0]).

-define(UNLIMITED, (1 bsl 32)).

-record(state, {
    config :: holt_entity_config:config(),
    id :: term(),
    is_restored = false :: boolean(),
    value :: term(),
    alarm :: holt_store:due(),
    %% The last row that was loaded or saved, after migration and less what is no longer needed.
    row :: holt_entity_row:row(),
    stored :: no | loaded | {saved, holt_store:due()},
    %% The stored row has something that should not stay there.
    is_untidy = false :: boolean()
}).

-opaque state() :: #state{}.
-type failure() :: {error, holt_entity:failure()}.
-type receipts() :: holt_entity_receipts:receipts().

%% @doc Makes a dormant state from what the store has.  `unreadable' stands for a row that is only
%% to be deleted.
-spec open(holt_entity_config:config(), Id :: term(), binary() | none | unreadable) ->
    {ok, state()} | failure().
open(#{version := Version} = Config, Id, none) ->
    Row = holt_entity_row:blank(Version),
    {ok, #state{config = Config, id = Id, alarm = none, row = Row, stored = no}};
open(Config, Id, unreadable) ->
    {ok, State} = open(Config, Id, none),
    {ok, State#state{stored = loaded}};
open(Config, Id, Data) ->
    case holt_entity_row:decode(Data) of
        {ok, #{alarm := Alarm} = Row} ->
            {ok, #state{config = Config, id = Id, alarm = Alarm, row = Row, stored = loaded}};
        {error, Why} ->
            {error, {undecodable_state, Why}}
    end.

%% @doc Makes the value from the row, or by `init/1'.  Also returns the actions of `init/1'.
-spec restore(state()) -> {ok, state(), Actions :: term()} | failure().
restore(#state{config = #{name := Module}, row = #{marks := #{blank := true}}} = State) ->
    case holt_entity_callback:init(Module, State#state.id) of
        {ok, Value, Dumped, Actions} -> {ok, restored(Value, Dumped, State), Actions};
        {error, Why} -> {error, Why}
    end;
restore(#state{config = #{name := Module} = Config, row = Row} = State) ->
    case holt_entity_callback:migrate(Config, Row) of
        {ok, Dumped} ->
            case holt_entity_callback:convert(Module, load, Dumped) of
                {ok, Value} -> {ok, restored(Value, Dumped, State), []};
                {error, Why} -> {error, Why}
            end;
        {error, Why} ->
            {error, Why}
    end.

-spec restored(Value :: term(), Dumped :: term(), state()) -> state().
restored(Value, Dumped, #state{config = #{version := Version}, row = Row} = State) ->
    State#state{is_restored = true, value = Value, row = Row#{version := Version, state := Dumped}}.

-spec is_restored(state() | none) -> boolean().
is_restored(#state{is_restored = IsRestored}) -> IsRestored;
is_restored(none) -> false.

%% @doc Returns whether the store has a row, if only a blank one.
-spec is_stored(state()) -> boolean().
is_stored(#state{stored = Stored}) -> Stored =/= no.

%% @doc Returns whether the stored row may be due at another time than a save would give it.  Its
%% time may be rounded, or rest on another `expire_ms'.
-spec is_due_outdated(state()) -> boolean().
is_due_outdated(#state{stored = {saved, Due}, row = Row, id = Id, config = Config}) ->
    Due =/= holt_entity_due:of_row(Row, Id, Config);
is_due_outdated(#state{stored = Stored}) ->
    Stored =:= loaded.

%% @doc Returns whether the store has a blank row that can be removed.
-spec is_needless(state()) -> boolean().
is_needless(#state{row = Row} = State) ->
    is_stored(State) andalso holt_entity_due:is_needless(Row).

-spec is_untidy(state()) -> boolean().
is_untidy(#state{is_untidy = IsUntidy}) -> IsUntidy.

-spec row(state()) -> holt_entity_row:row().
row(#state{row = Row}) -> Row.

-spec value(state()) -> term().
value(#state{value = Value}) -> Value.

%%--------------------------------------------------------------------
%% Changes

-spec alarm(state()) -> holt_store:due().
alarm(#state{alarm = Alarm}) -> Alarm.

%% Only a time that has come can be that of an alarm which has fired.
-spec set_alarm(holt_store:due(), state()) -> state().
set_alarm(Alarm, #state{alarm = Alarm} = State) ->
    State;
set_alarm(Alarm, #state{row = #{marks := Marks} = Row} = State) ->
    Next =
        case is_integer(Alarm) andalso Alarm =< os:system_time(millisecond) of
            true -> Marks#{alarm => binary:part(erlang:md5(term_to_binary(make_ref())), 0, 8)};
            false -> maps:remove(alarm, Marks)
        end,
    State#state{alarm = Alarm, row = Row#{marks := Next}}.

%% @doc Takes a callback's value, and says whether it or the alarm differs from what is stored.
-spec change(Value :: term(), state()) -> {changed | unchanged, state()} | failure().
change(Value, #state{value = Value, alarm = Alarm, row = #{alarm := Alarm}} = State) ->
    {unchanged, State};
change(Value, #state{config = #{name := Module}, alarm = Alarm, row = Row} = State) ->
    case {holt_entity_callback:convert(Module, dump, Value), Row} of
        {{ok, Same}, #{state := Same, alarm := Alarm}} ->
            {unchanged, State#state{value = Value}};
        {{ok, Dumped}, #{marks := Marks}} ->
            Next = Row#{state := Dumped, alarm := Alarm, marks := after_change(Marks)},
            {changed, State#state{value = Value, row = Next}};
        {{error, Why}, _} ->
            {error, Why}
    end.

-spec after_change(holt_entity_row:marks()) -> holt_entity_row:marks().
after_change(#{alarm := Nonce}) -> #{alarm => Nonce};
after_change(_Marks) -> #{}.

%% @doc Deletes the state and the alarm.
-spec clear(state()) -> state().
clear(#state{row = Row} = State) ->
    State#state{alarm = none, row = Row#{alarm := none, marks := #{blank => true}}}.

%% @doc Puts the result of `init/1' into a cleared row that has to stay.  That is what release 0.3.0
%% would find after a delete.
-spec fill(state()) -> state().
fill(#state{config = #{name := Module, version := Version}, id = Id, row = Row} = State) ->
    case holt_entity_effects:muted(Module, Id) of
        {ok, _Value, Dumped, _Actions} ->
            State#state{row = Row#{version := Version, state := Dumped}};
        {error, _ShownByTheNextLoad} ->
            State
    end.

%% @doc Notes that the row is being removed from the store.
-spec removed(state()) -> state().
removed(State) ->
    State#state{stored = no, is_untidy = false}.

%% @doc Returns the row to write, with these receipts.  Its casts may take it beyond
%% `state_bytes_max', up to `RowMax'.  `no_room': only they make it too large.
-spec encode(receipts(), RowMax :: pos_integer(), state()) ->
    {ok, Data :: binary(), holt_store:due(), state()} | no_room | failure().
encode(Receipts, RowMax, #state{config = #{state_bytes_max := Max, expire_ms := Ms}} = State) ->
    Kept = holt_entity_due:keep_for(maps:keys(Receipts), State#state.row),
    Row = stamp(Ms, holt_entity_receipts:add(Receipts, Kept)),
    case fit(Row, Receipts, Max, RowMax) of
        {ok, Data} ->
            Due = holt_entity_due:of_row(Row, State#state.id, State#state.config),
            {ok, Data, Due, State#state{row = Row, stored = {saved, Due}, is_untidy = false}};
        NoRoomOrError ->
            NoRoomOrError
    end.

-spec fit(holt_entity_row:row(), receipts(), Max :: pos_integer(), RowMax :: pos_integer()) ->
    {ok, Data :: binary()} | no_room | failure().
fit(Row, Receipts, Max, RowMax) ->
    case holt_entity_receipts:encode(Row, Receipts, Max) of
        {ok, Data} ->
            {ok, Data};
        {too_large, RowBytes} ->
            case holt_entity_receipts:encode(holt_entity_row:without_casts(Row), Receipts, Max) of
                {ok, _} when RowBytes > RowMax -> no_room;
                {ok, _} -> {ok, _} = holt_entity_receipts:encode(Row, Receipts, RowMax);
                {too_large, Bytes} -> {error, {state_too_large, Bytes, Max}}
            end
    end.

%% @doc Returns the row to write when nothing has been added to it.  Its size is then no reason to
%% fail: it may have been written under a larger `state_bytes_max'.
-spec encode_again(state()) -> {Data :: binary(), holt_store:due(), state()}.
encode_again(#state{config = Config} = State) ->
    Unlimited = State#state{config = Config#{state_bytes_max := ?UNLIMITED}},
    {ok, Data, Due, Saved} =
        case encode(#{}, ?UNLIMITED, State) of
            {ok, _, _, _} = Fitting -> Fitting;
            _TooLarge -> encode(#{}, ?UNLIMITED, Unlimited)
        end,
    {Data, Due, Saved#state{config = Config}}.

%% A row has no mark after a change, or if it was written without `expire_ms'.
-spec stamp(ExpireMs :: timeout(), holt_entity_row:row()) -> holt_entity_row:row().
stamp(Ms, #{marks := Marks} = Row) when
    Ms =:= infinity; is_map_key(changed, Marks); is_map_key(blank, Marks)
->
    Row;
stamp(Ms, #{marks := Marks} = Row) ->
    Row#{marks := Marks#{changed => holt_entity_due:time_of_change(Ms)}}.

%%--------------------------------------------------------------------
%% Receipts and casts

%% @doc Returns what is known of an earlier attempt of a request.
-spec receipt(holt_entity_row:ticket() | none, state()) ->
    holt_entity_row:receipt() | new | expired.
receipt(none, _State) -> new;
receipt(Ticket, #state{row = Row}) -> holt_entity_receipts:find(Ticket, Row).

%% @doc Notes how many casts of a ticket are handled, whether or not they lead to a write.
-spec remember(holt_entity_row:ticket() | none, Count :: pos_integer(), state()) -> state().
remember(none, _Count, State) ->
    State;
remember(Ticket, Count, #state{row = #{receipts := Receipts} = Row} = State) ->
    State#state{row = Row#{receipts := Receipts#{Ticket => {reply, Count}}}}.

%% @doc Leaves a receipt or a closed stream out of the next write.
-spec forget(holt_entity_row:ticket() | {stream, holt_entity_outbox:stream()}, state()) -> state().
forget({stream, Stream}, #state{row = #{inbox := Inbox} = Row} = State) ->
    case holt_entity_inbox:close(Stream, Inbox) of
        {ok, Smaller} -> State#state{row = Row#{inbox := Smaller}, is_untidy = true};
        unknown -> State
    end;
forget(Ticket, #state{row = #{receipts := Receipts} = Row, is_untidy = WasUntidy} = State) ->
    case maps:take(Ticket, Receipts) of
        {Receipt, Others} ->
            IsUntidy = WasUntidy orelse holt_entity_receipts:is_worth_a_write(Ticket, Receipt),
            State#state{row = Row#{receipts := Others}, is_untidy = IsUntidy};
        error ->
            State
    end.

-spec is_crowded(state()) -> boolean().
is_crowded(#state{row = Row}) ->
    holt_entity_receipts:is_crowded(Row).

-spec outbox(state()) -> holt_entity_outbox:outbox().
outbox(#state{row = #{outbox := Outbox}}) -> Outbox.

-spec set_outbox(holt_entity_outbox:outbox(), state()) -> state().
set_outbox(Same, #state{row = #{outbox := Same}} = State) ->
    State;
set_outbox(Outbox, #state{row = Row} = State) ->
    State#state{row = Row#{outbox := Outbox}, is_untidy = true}.

-spec inbox(state()) -> holt_entity_inbox:inbox().
inbox(#state{row = #{inbox := Inbox}}) -> Inbox.

-spec set_inbox(holt_entity_inbox:inbox(), state()) -> state().
set_inbox(Inbox, #state{row = Row} = State) ->
    State#state{row = Row#{inbox := Inbox}}.
