%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gathers the failures of a store, so that a node logs one outage instead of each of them.
%%
%% Its checks do not show every outage: a table that is locked, or a disk that is full, passes them.
%% So a failed piece of work counts too, until such work succeeds again or none has failed for a
%% while.
-module(holt_store_outage).

-export([checked/3, failed/4, succeeded/2, is_known/1, explains/2]).
-export([group/1, count_call/2, take_calls/1]).

-export_type([work/0, group/0]).

-define(FAILURE_MS, 10000).

-type store() :: holt_entity_store:store().
-type work() :: entity | poll | lease.
%% The stores with one pool and table, or with one custom module and its options.
-type group() :: {Writer :: atom(), holt_cluster:store()}.

-spec group(store()) -> group().
group(Store) ->
    {holt_entity_store:writer(Store), holt_entity_store:describe(Store)}.

%% @doc Takes the result of the calling process's latest check.
-spec checked(store(), Check :: term(), holt_store_evidence:finding()) -> ok.
checked(Store, Check, {error, Reason}) ->
    holt_conditions:hold({store, group(Store), {check, Check}}, Reason);
checked(Store, Check, _PassedOrNone) ->
    Key = {store, group(Store), {check, Check}},
    case holt_conditions:find(Key) of
        {ok, _Reason} ->
            OfWork = [{store, group(Store), Work} || Work <- [entity, poll, lease]],
            lists:foreach(fun holt_conditions:release/1, [Key | OfWork]);
        error ->
            ok
    end.

%% @doc The first failure is logged at once, since a script may not live until the next look.
%% Work that repeats counts as failed beyond its next try.
-spec failed(store(), work(), Reason :: term(), NextTryMs :: non_neg_integer()) -> ok.
failed(Store, Work, Reason, NextTryMs) ->
    Key = {store, group(Store), Work},
    Before = holt_conditions:find(Key),
    ok = holt_conditions:note(Key, Reason, NextTryMs + ?FAILURE_MS),
    case Before of
        error -> gen_server:cast(holt_problems, look);
        {ok, _} -> ok
    end.

-spec succeeded(store(), work()) -> ok.
succeeded(Store, Work) ->
    holt_conditions:expire({store, group(Store), Work}).

%% @doc Returns whether entities or the monitor currently fail to use the store.
-spec is_known(store()) -> boolean().
is_known(Store) ->
    holt_conditions:find({store, group(Store), entity}) =/= error orelse fails_checks(Store).

-spec fails_checks(store()) -> boolean().
fails_checks(Store) ->
    is_tuple(holt_store_evidence:last(Store)).

%% @doc Returns the store's reason if a failure is not that of one row.  The errors of a custom
%% store do not show that, so its checks decide.
-spec explains(store(), holt_entity:failure() | term()) -> {true, Reason :: term()} | false.
explains(Store, {outcome_unknown, Why}) ->
    explains(Store, Why);
explains(_Store, {store_error, locked}) ->
    false;
explains(Store, {store_error, {rolled_back, Reason}}) ->
    explains(Store, {store_error, Reason});
explains(Store, {store_error, Reason}) ->
    case is_of_store(holt_store_error:is_of_row(Reason), Reason, Store) of
        true -> {true, Reason};
        false -> false
    end;
explains(_Store, _Other) ->
    false.

%% holt_store_trial has noted an error that only seems to be of one row.
-spec is_of_store(SeemsOfRow :: boolean(), Reason :: term(), store()) -> boolean().
is_of_store(true, Reason, Store) ->
    case holt_conditions:find({store, group(Store), entity}) of
        {ok, Known} -> holt_store_error:has_same_code(Reason, Known);
        error -> false
    end;
is_of_store(false, _Reason, Store) ->
    holt_entity_store:has(clear_errors, Store) orelse fails_checks(Store).

%% @doc Counts a call of this node that has failed, if the store is the likely cause.
-spec count_call(store(), Why :: term()) -> ok.
count_call(Store, {outcome_unknown, Why}) ->
    count_call(Store, Why);
count_call(Store, Why) ->
    IsDelayed = lists:member(Why, [timeout, overloaded, no_node_available]),
    case explains(Store, Why) =/= false orelse (IsDelayed andalso is_known(Store)) of
        true -> add_call(group(Store));
        false -> ok
    end.

%% A peer's entity may fail a call before this node notices the outage, or without that.  The
%% condition lets the count of such calls end.
-spec add_call(group()) -> ok.
add_call(Group) ->
    ok = holt_conditions:note({failed_calls, Group}, none, ?FAILURE_MS),
    holt_node_facts:increment({?MODULE, Group}).

%% @doc Returns the number of those calls, and counts from 0 again.
-spec take_calls(group()) -> non_neg_integer().
take_calls(Group) ->
    holt_node_facts:take({?MODULE, Group}, 0).
