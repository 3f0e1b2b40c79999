%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An entity's copy of its row: loading, migrating and saving it.  Runs in the entity.
-module(holt_entity_state).

-export([load/2, delete/2, value/1, alarm/1, set_alarm/2, is_changed/2, save/4, confirm/1]).
-export([receipt/2, forget/2, apply_callback/3]).

-export_type([state/0]).

%% A receipt outlasts its caller's deadline by this time, which covers the offset between clocks.
-define(SKEW_MS, 60000).

-record(state, {
    config :: holt_entity_config:config(),
    id :: term(),
    key :: binary(),
    token :: holt_store:token(),
    value :: term(),
    alarm :: holt_store:due(),
    %% What the store has, after migration and less the receipts that callers have returned.
    row :: holt_entity_row:row()
}).

-opaque state() :: #state{}.
-type failure() :: {error, holt_entity:failure()}.
-type receipts() :: #{holt_entity_row:ticket() => holt_entity_row:receipt()}.

%% @doc Takes the row over from any other copy.  Also returns the actions that `init/1' asked for.
-spec load(holt_entity_config:config(), Id :: term()) ->
    {ok, state(), Actions :: term()} | failure().
load(#{name := Name, store := Store} = Config, Id) ->
    Began = erlang:monotonic_time(),
    Key = holt_entity_key:encode(Id),
    case holt_entity_store:call(Store, acquire, [Key, none]) of
        {ok, Token, Data} ->
            try restore(Data, Id, Config) of
                {Value, #{alarm := Alarm} = Row, Actions} ->
                    Metadata = #{id => Id, stored => Data =/= none},
                    ok = holt_bell:tell(Name, [holt, entity, activate], since(Began), Metadata),
                    State = #state{
                        config = Config,
                        id = Id,
                        key = Key,
                        token = Token,
                        value = Value,
                        alarm = Alarm,
                        row = Row
                    },
                    {ok, State, Actions}
            catch
                throw:{?MODULE, Why} -> {error, Why}
            end;
        {error, Reason} ->
            {error, {store_error, Reason}}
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

%% @doc Removes the row, whether or not this node can read it.
-spec delete(holt_entity_config:config(), Id :: term()) -> ok | failure().
delete(#{store := Store}, Id) ->
    Key = holt_entity_key:encode(Id),
    case holt_entity_store:call(Store, acquire, [Key, none]) of
        {ok, Token, _} -> written(holt_entity_store:call(Store, delete, [Key, Token]));
        {error, Reason} -> {error, {store_error, Reason}}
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

%% @doc Writes the value and the alarm, with these receipts, if either has changed or if `IsForced'.
-spec save(Value :: term(), receipts(), IsForced :: boolean(), state()) ->
    {saved | unchanged, state()} | failure().
save(Value, Receipts, IsForced, #state{config = #{name := Module}, alarm = Alarm} = State) ->
    #state{row = Row} = Next = State#state{value = Value},
    try {optional(Module, dump, Value), Row} of
        {Same, #{state := Same, alarm := Alarm}} when not IsForced -> {unchanged, Next};
        {Dumped, _} -> write(with_receipts(Receipts, Row#{state := Dumped, alarm := Alarm}), Next)
    catch
        throw:{?MODULE, Why} -> {error, Why}
    end.

-spec with_receipts(receipts(), holt_entity_row:row()) -> holt_entity_row:row().
with_receipts(New, #{receipts := Old, horizon := Horizon} = Row) ->
    Limit = os:system_time(millisecond) - ?SKEW_MS,
    Expired = [Ticket || {Deadline, _} = Ticket <- maps:keys(Old), Deadline < Limit],
    Row#{
        receipts := maps:merge(maps:without(Expired, Old), New),
        horizon := lists:max([Horizon | [Deadline || {Deadline, _} <- Expired]])
    }.

-spec write(holt_entity_row:row(), state()) -> {saved, state()} | failure().
write(Row, #state{config = Config, key = Key, token = Token, alarm = Alarm} = State) ->
    #{name := Name, store := Store, state_bytes_max := Max} = Config,
    Began = erlang:monotonic_time(),
    Data = holt_entity_row:encode(Row),
    Bytes = byte_size(Data),
    case Bytes =< Max andalso holt_entity_store:call(Store, save, [Key, Token, Data, Alarm]) of
        {ok, Next} ->
            Measurements = (since(Began))#{bytes => Bytes},
            ok = holt_bell:tell(Name, [holt, entity, save], Measurements, #{id => State#state.id}),
            {saved, State#state{token = Next, row = Row}};
        false ->
            {error, {state_too_large, Bytes, Max}};
        Error ->
            written(Error)
    end.

-spec written(ok | {error, term()}) -> ok | failure().
written(ok) -> ok;
written({error, fenced}) -> {error, fenced};
written({error, Reason}) -> {error, {outcome_unknown, {store_error, Reason}}}.

%% @doc Checks that no other copy has taken the row over.
-spec confirm(state()) -> ok | failure().
confirm(#state{config = #{store := Store}, key = Key, token = Token}) ->
    case holt_entity_store:call(Store, renew, [Key, Token, none]) of
        ok -> ok;
        {error, fenced} -> {error, fenced};
        {error, Reason} -> {error, {store_error, Reason}}
    end.

%% @doc Returns what is known of an earlier attempt of a request.
-spec receipt(holt_entity_row:ticket() | none, state()) ->
    holt_entity_row:receipt() | new | expired.
receipt(none, _State) ->
    new;
receipt({Deadline, _} = Ticket, #state{row = #{receipts := Receipts, horizon := Horizon}}) ->
    case Receipts of
        #{Ticket := Receipt} -> Receipt;
        #{} when Deadline =< Horizon -> expired;
        #{} -> new
    end.

%% @doc Leaves a receipt out of the next write.
-spec forget(holt_entity_row:ticket(), state()) -> state().
forget(Ticket, #state{row = #{receipts := Receipts} = Row} = State) ->
    State#state{row = Row#{receipts := maps:remove(Ticket, Receipts)}}.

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

-spec since(integer()) -> #{duration := integer()}.
since(Began) ->
    #{duration => erlang:monotonic_time() - Began}.
