%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Knows which stored value `after_save/1' has yet to get.
%%
%% The writer merges the writes that wait together, and acknowledges the latest.  Only the value of
%% that one has been in the store.
-module(holt_entity_after_save).

-export([new/0, loaded/2, writes/3, stored/2, release/1, is_due/1, take/1]).

-export_type([after_save/0]).

-record(after_save, {
    %% The stored form of the last value that was loaded or handed to the writer.
    last = none :: {Dumped :: term()} | none,
    %% The writes under way that change or remove the state, the latest first.
    writes = [] :: [{Number :: pos_integer(), {Value :: term()} | removed}],
    unshown = none :: {Value :: term()} | none,
    is_due = false :: boolean()
}).

-opaque after_save() :: #after_save{}.

-spec new() -> after_save().
new() ->
    #after_save{}.

%% @doc Notes a state that has just been restored.  The result of `init/1' is not stored.
-spec loaded(holt_entity_state:state(), after_save()) -> after_save().
loaded(State, AfterSave) ->
    case holt_entity_state:row(State) of
        #{marks := #{blank := true}} ->
            AfterSave;
        #{state := Dumped} ->
            Value = holt_entity_state:value(State),
            release(AfterSave#after_save{last = {Dumped}, unshown = {Value}})
    end.

%% @doc Notes the state that a job writes.  Many writes change only casts, receipts or the alarm.
-spec writes(Number :: pos_integer(), holt_entity_state:state(), after_save()) -> after_save().
writes(Number, State, #after_save{last = Last, writes = Writes} = AfterSave) ->
    case holt_entity_state:is_restored(State) andalso holt_entity_state:row(State) of
        false ->
            AfterSave;
        #{marks := #{blank := true}} ->
            AfterSave#after_save{last = none, writes = [{Number, removed} | Writes]};
        #{state := Dumped} when Last =:= {Dumped} ->
            AfterSave;
        #{state := Dumped} ->
            Write = {Number, {holt_entity_state:value(State)}},
            AfterSave#after_save{last = {Dumped}, writes = [Write | Writes]}
    end.

%% @doc Notes that the jobs up to this one have succeeded.
-spec stored(Number :: non_neg_integer(), after_save()) -> after_save().
stored(Number, #after_save{writes = Writes} = AfterSave) ->
    case lists:splitwith(fun({Its, _}) -> Its > Number end, Writes) of
        {_All, []} -> AfterSave;
        {Later, [{_, removed} | _]} -> AfterSave#after_save{writes = Later};
        {Later, [{_, {_} = Value} | _]} -> AfterSave#after_save{writes = Later, unshown = Value}
    end.

%% @doc Lets the callback get the last stored value, unless it has had that.
-spec release(after_save()) -> after_save().
release(#after_save{unshown = none} = AfterSave) -> AfterSave;
release(AfterSave) -> AfterSave#after_save{is_due = true}.

-spec is_due(after_save()) -> boolean().
is_due(#after_save{is_due = IsDue}) ->
    IsDue.

-spec take(after_save()) -> {Value :: term(), after_save()}.
take(#after_save{unshown = {Value}} = AfterSave) ->
    {Value, AfterSave#after_save{unshown = none, is_due = false}}.
