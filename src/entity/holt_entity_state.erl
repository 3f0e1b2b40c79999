%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An entity's copy of its row: decoding, migrating and encoding it.  Runs in the entity.
-module(holt_entity_state).

-export([new/3, value/1, alarm/1, set_alarm/2, is_changed/2, update/4, tidy/1]).
-export([receipt/2, remember/3, forget/2, is_crowded/1, apply_callback/3]).

-export_type([state/0]).

-record(state, {
    config :: holt_entity_config:config(),
    value :: term(),
    alarm :: holt_store:due(),
    %% The last row that was loaded or saved, after migration and less the returned receipts.
    row :: holt_entity_row:row(),
    %% The stored row has a returned receipt that should not stay there.
    is_untidy = false :: boolean()
}).

-opaque state() :: #state{}.
-type failure() :: {error, holt_entity:failure()}.
-type receipts() :: holt_entity_receipts:receipts().

%% @doc Makes a state from a stored row, or by `init/1'.  Also returns the actions of `init/1'.
-spec new(holt_entity_config:config(), Id :: term(), binary() | none) ->
    {ok, state(), Actions :: term()} | failure().
new(Config, Id, Data) ->
    try restore(Data, Id, Config) of
        {Value, #{alarm := Alarm} = Row, Actions} ->
            {ok, #state{config = Config, value = Value, alarm = Alarm, row = Row}, Actions}
    catch
        throw:{?MODULE, Why} -> {error, Why}
    end.

-spec restore(binary() | none, term(), holt_entity_config:config()) ->
    {Value :: term(), holt_entity_row:row(), Actions :: term()}.
restore(none, Id, #{name := Module, version := Version}) ->
    {Value, Actions} =
        case callback(Module, init, [Id]) of
            {ok, Initial} -> {Initial, []};
            {ok, Initial, Given} -> {Initial, Given};
            {stop, Reason} -> throw({?MODULE, {init_stopped, Reason}});
            Other -> throw({?MODULE, {bad_return, init, Other}})
        end,
    State = optional(Module, dump, Value),
    Row = #{version => Version, state => State, alarm => none, receipts => #{}, horizon => 0},
    {Value, Row, Actions};
restore(Data, _Id, #{name := Module, version := Own}) ->
    case holt_entity_row:decode(Data) of
        {ok, #{version := Stored}} when Stored > Own ->
            throw({?MODULE, {newer_version, Stored, Own}});
        {ok, #{version := Stored, state := Old} = Row} ->
            State = migrate(Module, Stored, Own, Old),
            {optional(Module, load, State), Row#{version := Own, state := State}, []};
        {error, Why} ->
            throw({?MODULE, {undecodable_state, Why}})
    end.

-spec migrate(module(), integer(), integer(), term()) -> term().
migrate(_Module, Version, Version, State) ->
    State;
migrate(Module, Stored, Own, State) ->
    _ = erlang:function_exported(Module, migrate, 2) orelse
        throw({?MODULE, {no_migration, Stored, Own}}),
    case callback(Module, migrate, [Stored, State]) of
        {ok, Migrated} -> Migrated;
        Other -> throw({?MODULE, {bad_return, migrate, Other}})
    end.

-spec value(state()) -> term().
value(#state{value = Value}) -> Value.

-spec alarm(state()) -> holt_store:due().
alarm(#state{alarm = Alarm}) -> Alarm.

-spec set_alarm(holt_store:due(), state()) -> state().
set_alarm(Alarm, State) -> State#state{alarm = Alarm}.

%% @doc Returns whether the value or the alarm differs from that of the last save.
-spec is_changed(Value :: term(), state()) -> boolean().
is_changed(Value, #state{value = Value, alarm = Alarm, row = #{alarm := Alarm}}) -> false;
is_changed(_Value, _State) -> true.

%% @doc Returns the row to write, with these receipts, if the value or the alarm has changed or if
%% `IsForced'.
-spec update(Value :: term(), receipts(), IsForced :: boolean(), state()) ->
    {changed, Data :: binary(), state()} | {unchanged, state()} | failure().
update(Value, Receipts, IsForced, #state{config = #{name := Module}, alarm = Alarm} = State) ->
    #state{row = Row} = Next = State#state{value = Value},
    try {optional(Module, dump, Value), Row} of
        {Same, #{state := Same, alarm := Alarm}} when not IsForced -> {unchanged, Next};
        {Dumped, _} -> encode(Row#{state := Dumped, alarm := Alarm}, Receipts, Next)
    catch
        throw:{?MODULE, Why} -> {error, Why}
    end.

%% @doc Returns the row to write before the entity stops, if it has to lose returned receipts.
-spec tidy(state()) -> {changed, Data :: binary(), state()} | {unchanged, state()} | failure().
tidy(#state{is_untidy = true, row = #{alarm := Alarm} = Row} = State) ->
    encode(Row, #{}, State#state{alarm = Alarm});
tidy(State) ->
    {unchanged, State}.

-spec encode(holt_entity_row:row(), receipts(), state()) ->
    {changed, binary(), state()} | failure().
encode(Row, Receipts, #state{config = #{state_bytes_max := Max}} = State) ->
    Next = holt_entity_receipts:add(Receipts, Row),
    case holt_entity_receipts:encode(Next, Receipts, Max) of
        {ok, Data} -> {changed, Data, State#state{row = Next, is_untidy = false}};
        {too_large, Bytes} -> {error, {state_too_large, Bytes, Max}}
    end.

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

%% @doc Leaves a receipt out of the next write.
-spec forget(holt_entity_row:ticket(), state()) -> state().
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

%% @doc Calls a function of the user's module.  A thrown value is its result, as in gen_server.
-spec apply_callback(module(), atom(), [term()]) -> {ok, term()} | failure().
apply_callback(Module, Function, Arguments) ->
    try
        {ok, apply(Module, Function, Arguments)}
    catch
        throw:Result -> {ok, Result};
        exit:Reason -> {error, {crashed, Reason}};
        error:Reason:Stack -> {error, {crashed, {Reason, Stack}}}
    end.

-spec callback(module(), atom(), [term()]) -> term().
callback(Module, Function, Arguments) ->
    case apply_callback(Module, Function, Arguments) of
        {ok, Result} -> Result;
        {error, Why} -> throw({?MODULE, Why})
    end.

-spec optional(module(), dump | load, term()) -> term().
optional(Module, Function, State) ->
    case erlang:function_exported(Module, Function, 1) of
        true -> callback(Module, Function, [State]);
        false -> State
    end.
