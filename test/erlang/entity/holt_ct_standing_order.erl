%% SPDX-License-Identifier: Apache-2.0
%% @doc Standing orders, whose alarms have accounts of holt_ct_account pay each other.
-module(holt_ct_standing_order).

-behaviour(holt_entity).

-export([init/1, handle_call/3, handle_alarm/2]).
-export([open/0, runs/0, close/0]).

-define(IDS, lists:seq(1, 5)).
-define(PERIOD_MS, 500).
%% In the year 2100.
-define(REVIEW_MS, 4102444800000).
-define(RETRY, #{retry => true, timeout => 50000}).

init(_Id) ->
    {ok, 0}.

handle_call(open, _From, Runs) ->
    {reply, ok, Runs, [{alarm, pay, ?PERIOD_MS}, {alarm, review, {at, ?REVIEW_MS}}]};
handle_call(close, _From, Runs) ->
    {reply, {Runs, holt_entity:alarms()}, Runs, {alarm, pay, cancel}}.

handle_alarm(pay, Runs) ->
    Id = holt_entity:id(),
    ok = holt_entity:cast(holt_ct_account, Id, {pay, Id + 1, 10, {booked, {Id, Runs + 1}}}),
    {noreply, Runs + 1, {alarm, pay, ?PERIOD_MS}}.

open() ->
    lists:foreach(fun(Id) -> ok = holt_entity:call(?MODULE, Id, open, ?RETRY) end, ?IDS).

%% Returns how often each has run.  It activates none, so that only their alarms do.
runs() ->
    [element(2, holt_entity:peek(?MODULE, Id)) || Id <- ?IDS].

%% Checks their alarms, stops the payments, and returns the references of all that were made.
close() ->
    lists:flatmap(fun close/1, ?IDS).

close(Id) ->
    {Runs, #{pay := _, review := ?REVIEW_MS}} = holt_entity:call(?MODULE, Id, close, ?RETRY),
    [{Id, Run} || Run <- lists:seq(1, Runs)].
