%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs a statement of the writer, without the calls that may not take a row yet.
%%
%% A load and a first save take a row from any other copy.  Their type must be known to its table
%% ({@link holt_store_types}), and other clusters must know of this one
%% ({@link holt_store_occupancy}).  A job can wait long in the writer, so this is the last moment to
%% test that.  The writer repeats a call that has to wait, as it does for a locked row.
-module(holt_store_takeover).

-export([perform/2]).

%% The token of a key that has no row, in the stores that announce.
-define(NO_ROW, 0).

-type call() :: holt_entity_store:call().
-type result() :: holt_entity_store:result().

%% @doc Like {@link holt_entity_store:perform/2}.
-spec perform(holt_store:operation() | read, [call(), ...]) -> [result(), ...].
perform(Operation, [{Store, _Arguments} | _] = Calls) ->
    case holt_entity_store:has(announce, Store) of
        true -> perform_admitted(Operation, Calls);
        false -> holt_entity_store:perform(Operation, Calls)
    end.

-spec perform_admitted(holt_store:operation() | read, [call(), ...]) -> [result(), ...].
perform_admitted(read, [{_Store, [Read]}] = Calls) ->
    Results = holt_entity_store:perform(read, Calls),
    _ = [
        holt_store_occupancy:after_poll([Store || {Store, _After} <- Searches])
     || {due, Searches, _Now, _Max} <- [Read], [{ok, _Pages}] <- [Results]
    ],
    Results;
perform_admitted(Operation, [{Store, _Arguments} | _] = Calls) ->
    Admit = fun(Call, Known) -> admit(Operation, Call, Known) end,
    {Verdicts, _ByType} = lists:mapfoldl(Admit, #{}, Calls),
    Results =
        case [Call || {ok, Call} <- lists:zip(Verdicts, Calls)] of
            [] -> [];
            Admitted -> holt_entity_store:perform(Operation, Admitted)
        end,
    ok = holt_store_occupancy:after_work(Store),
    merge(Verdicts, Results).

-spec admit(holt_store:operation(), call(), Known) -> {Verdict, Known} when
    Verdict :: ok | holt_entity_store:failure(), Known :: #{map() => Verdict}.
admit(Operation, {Store, Arguments}, Known) ->
    case takes_row(Operation, Arguments) andalso holt_entity_store:identity(Store) of
        false ->
            {ok, Known};
        Type when is_map_key(Type, Known) ->
            {map_get(Type, Known), Known};
        Type ->
            Verdict = verdict(Store),
            {Verdict, Known#{Type => Verdict}}
    end.

-spec takes_row(holt_store:operation(), Arguments :: [term(), ...]) -> boolean().
takes_row(acquire, _Arguments) -> true;
takes_row(save, [_Key, Token | _]) -> Token =:= ?NO_ROW;
takes_row(_RenewOrDelete, _Arguments) -> false.

%% A sandbox is not enrolled.
-spec verdict(holt_entity_store:store()) -> ok | holt_entity_store:failure().
verdict(Store) ->
    case holt_store_occupancy:is_enrolled(Store) andalso holt_store_types:admit(Store) of
        false -> ok;
        ok -> holt_store_occupancy:before_takeover(Store);
        Failure -> Failure
    end.

-spec merge([ok | holt_entity_store:failure()], OfAdmitted :: [result()]) -> [result()].
merge([ok | Verdicts], [Result | Results]) -> [Result | merge(Verdicts, Results)];
merge([Failure | Verdicts], Results) -> [Failure | merge(Verdicts, Results)];
merge([], []) -> [].
