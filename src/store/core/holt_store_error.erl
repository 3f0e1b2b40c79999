%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Judges the errors of a store.  An error carries all that this needs, so a node that does not
%% run the entity's type comes to the same result.
%%
%% Any store may pass on PostgreSQL's errors, so their codes are part of the behaviour.
-module(holt_store_error).

-export([is_of_row/1, is_unexplained/1, is_rejection/1, original/1, cause/1]).
-export([needs_trial/1, judge_trial/2, has_same_code/2, denies_writes/1]).

-export_type([cause/0]).

%% `row': the data of one row.  `lock': another transaction has that row, or another cluster may.
%% `refusal': the store answers, but may take no row, as when it is read-only.  `outage': it has
%% given no clear answer.
-type cause() :: none | row | lock | refusal | outage.

%% @doc Returns whether an error lies in the data of the row, so that no repeat can succeed.  The
%% class `rejected' proves only that nothing was stored.
-spec is_of_row(Reason :: term()) -> boolean().
is_of_row({invalid_row, _Detail}) -> true;
is_of_row({hidden_by_policy, _Table}) -> true;
is_of_row({rolled_back, _OfAnotherChange}) -> false;
is_of_row({sequence_behind, _Table, _Reason}) -> false;
is_of_row(Reason) -> holt_postgres_error:is_of_one_row(Reason).

%% @doc Returns whether only its code blames the row for an error.  The writer passes such an error
%% on as it is only after {@link holt_store_trial} has shown that the table takes other rows.
-spec needs_trial(Reason :: term()) -> boolean().
needs_trial({invalid_row, _Detail}) -> false;
needs_trial(Reason) -> is_of_row(Reason) andalso holt_postgres_error:is_of_one_row(Reason).

%% @doc Returns whether a trial has met the same refusal.  An `other_error' may pass, or may be a
%% lasting objection to the trial's own row.
-spec judge_trial(Reason :: term(), holt_entity_store:result()) ->
    passed | refused | undecided | other_error.
judge_trial(_Reason, ok) -> passed;
judge_trial(_Reason, {ok, _Token, _Bytes}) -> passed;
judge_trial(Reason, {in_doubt, _Token, Failure}) -> judge_trial(Reason, Failure);
judge_trial(_Reason, fenced) -> undecided;
judge_trial(_Reason, {transient, _}) -> undecided;
judge_trial(_Reason, {unknown, timeout}) -> undecided;
judge_trial(Reason, {_Class, Its}) ->
    case has_same_code(Reason, Its) of
        true -> refused;
        false -> other_error
    end.

%% @doc Returns whether two errors are PostgreSQL's, with one code.  Their messages may name rows.
-spec has_same_code(Reason :: term(), Other :: term()) -> boolean().
has_same_code(Reason, Other) ->
    Code = holt_postgres_error:sqlstate(Reason),
    Code =/= none andalso Code =:= holt_postgres_error:sqlstate(Other).

-spec denies_writes(Reason :: term()) -> boolean().
denies_writes(Reason) -> holt_postgres_error:denies_writes(Reason).

%% @doc Returns whether a refusal does not say if it is of one row or of all.
-spec is_unexplained(holt_entity_store:result()) -> boolean().
is_unexplained({rejected, {rolled_back, _OfAnotherChange}}) -> false;
is_unexplained({rejected, Reason}) -> holt_postgres_error:classify(Reason) =:= unknown;
is_unexplained(_Other) -> false.

%% @doc Returns whether a request has failed with such an error.
-spec is_rejection(Failure :: term()) -> boolean().
is_rejection({outcome_unknown, Why}) -> is_rejection(Why);
is_rejection({store_error, Reason}) -> is_of_row(Reason);
is_rejection(_Other) -> false.

%% @doc Returns a failure with the store's own reason.  `rolled_back' tells a request that can be
%% repeated that the cause may be another's change, or the whole table.
-spec original(Failure :: term()) -> term().
original({outcome_unknown, Why}) -> {outcome_unknown, original(Why)};
original({store_error, {rolled_back, Reason}}) -> {store_error, Reason};
original(Failure) -> Failure.

%% @doc Returns why the store has not performed an operation.  Fencing is no failure of the store.
-spec cause(holt_entity_store:result()) -> cause().
cause({in_doubt, _Token, Failure}) ->
    cause(Failure);
cause({transient, Reason}) when Reason =:= locked; Reason =:= other_cluster ->
    lock;
cause({transient, _Reason}) ->
    outage;
cause({Class, Reason}) when Class =/= ok ->
    case is_of_row(Reason) of
        true -> row;
        false when Class =:= unknown -> outage;
        false -> refusal
    end;
cause(_SuccessOrFenced) ->
    none.
