%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether a store refuses all rows of an entity type, or only one.
%%
%% PostgreSQL's error does not tell.  A trigger that pauses all writes, an audit table without a
%% partition and the stop before a wraparound have the same codes as a bad row.  So a <em>trial</em>
%% inserts, changes and deletes a blank row of that type.  A custom store gets
%% {@link holt_store_rewrite} instead.
%%
%% A row that a failed trial leaves behind is due soon, and the poller has it removed.
-module(holt_store_trial).

-export([run/1]).

%% Trials on one key fence each other, but each key may be left with a row.
-define(KEYS, 64).

-type store() :: holt_entity_store:store().
-type result() :: holt_entity_store:result().

%% @doc Returns a trial's result for each refusal.
-spec run([holt_entity_store:call(), ...]) -> [result(), ...].
run([{Store, _} | _] = Refusals) ->
    run(holt_entity_store:trial(Store), [Refusal || {_Store, Refusal} <- Refusals], Store).

%% Where no trial is possible, the code decides, and a noted outage stays.  Casts outlast a refused
%% load in any case.
-spec run(own_row | rewrite | none, [list(), ...], store()) -> [result(), ...].
run(own_row, Refusals, Store) ->
    {Saved, Deleted} = write(holt_entity_key:of_trial(rand:uniform(?KEYS)), Store),
    Result = fun
        ([delete, Reason | _]) -> report(Reason, Deleted, Store);
        ([_LoadOrSave, Reason | _]) -> report(Reason, Saved, Store)
    end,
    lists:map(Result, Refusals);
run(rewrite, [[Work, Reason, Key, Token]], Store) when Work =/= acquire ->
    [report(Reason, holt_store_rewrite:run(Key, Token, Store), Store)];
run(_Impossible, Refusals, _Store) ->
    [ok || _ <- Refusals].

-spec write(holt_store:key(), store()) -> {Saved :: result(), Deleted :: result()}.
write(Key, Store) ->
    case save(perform(acquire, [Key, none], Store), Key, Store) of
        {ok, Token, _Bytes} -> {ok, perform(delete, [Key, Token], Store)};
        Failure -> {Failure, Failure}
    end.

-spec save(Acquired :: result(), holt_store:key(), store()) -> result().
save({ok, Token, _Data}, Key, Store) ->
    {Data, Due} = holt_entity_store:trial_row(none, Store),
    perform(save, [Key, Token, Data, Due], Store);
save(Failure, _Key, _Store) ->
    Failure.

-spec perform(holt_store:operation(), [term(), ...], store()) -> result().
perform(Operation, Arguments, Store) ->
    hd(holt_entity_store:perform(Operation, [{Store, Arguments}])).

%% The health checks write nothing, so they pass in such an outage.
-spec report(Reason :: term(), result(), store()) -> result().
report(Reason, Result, Store) ->
    case holt_store_error:judge_trial(Reason, Result) of
        refused -> ok = holt_store_status:note(Store, {failed, entity, Reason, 0});
        passed -> ok = holt_store_status:note(Store, {succeeded, entity});
        _Neither -> ok
    end,
    Result.
