%% SPDX-License-Identifier: Apache-2.0
%% @doc An account as an entity.
%%
%% A transfer touches two accounts. The payer casts the credit from its callback, so holt stores
%% that cast together with the debit, and has the payee apply it once.
-module(bank_account).

-behaviour(holt_entity).

-export([transfer/3, balance/1]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(OPENING_BALANCE, 1000).

transfer(From, To, Amount) ->
    holt_entity:call(?MODULE, From, {transfer, To, Amount}).

balance(Id) ->
    holt_entity:call(?MODULE, Id, balance, #{confirm => true}).

init(_Id) ->
    {ok, ?OPENING_BALANCE}.

handle_call({transfer, _To, Amount}, _From, Balance) when Amount > Balance ->
    {reply, {error, insufficient_funds}, Balance};
handle_call({transfer, To, Amount}, _From, Balance) ->
    ok = holt_entity:cast(?MODULE, To, {credit, Amount}),
    {reply, ok, Balance - Amount};
handle_call(balance, _From, Balance) ->
    {reply, Balance, Balance}.

handle_cast({credit, Amount}, Balance) ->
    {noreply, Balance + Amount}.
