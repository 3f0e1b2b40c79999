%% SPDX-License-Identifier: Apache-2.0
%% @doc An account as an entity.
%%
%% A transfer touches two accounts, and entities have no transactions. So the payer saves the debit
%% together with a pending credit and an alarm, and the alarm delivers the credit. Alarms fire at
%% least once, so the payee remembers how much it has received from each payer.
-module(bank_account).

-behaviour(holt_entity).

-export([transfer/3, statement/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_continue/2, handle_alarm/1]).

-define(OPENING_BALANCE, 1000).
-define(RETRY, #{retry => true, timeout => 50000}).
-define(RESEND_MS, 500).

transfer(From, To, Amount) ->
    holt_entity:call(?MODULE, From, {transfer, To, Amount}, ?RETRY).

statement(Id) ->
    holt_entity:call(?MODULE, Id, statement, maps:put(confirm, true, ?RETRY)).

init(_Id) ->
    {ok, #{balance => ?OPENING_BALANCE, sent => #{}, received => #{}, pending => #{}}}.

handle_call({transfer, _To, Amount}, _From, #{balance := Balance} = State) when Amount > Balance ->
    {reply, {error, insufficient_funds}, State};
handle_call({transfer, To, Amount}, _From, #{balance := Balance, sent := Sent} = State) ->
    Total = maps:get(To, Sent, 0) + Amount,
    Pending = (map_get(pending, State))#{To => Total},
    Next = State#{balance := Balance - Amount, sent := Sent#{To => Total}, pending := Pending},
    {reply, ok, Next, {alarm, 0}};
handle_call(statement, _From, #{balance := Balance, pending := Pending} = State) ->
    {reply, #{balance => Balance, pending => map_size(Pending)}, State}.

%% A credit carries the total that the payer has ever sent, so a repeated one adds nothing.
handle_cast({credit, Payer, Total}, #{balance := Balance, received := Received} = State) ->
    New = max(0, Total - maps:get(Payer, Received, 0)),
    Credited = Received#{Payer => maps:get(Payer, Received, 0) + New},
    Confirm = {continue, {confirm, Payer, Total}},
    {noreply, State#{balance := Balance + New, received := Credited}, Confirm};
handle_cast({confirmed, Payee, Total}, #{pending := Pending} = State) ->
    Left = maps:filter(fun(To, Sent) -> {To, Sent} =/= {Payee, Total} end, Pending),
    {noreply, State#{pending := Left}}.

%% This runs after the save, so the payer never hears of a credit that was not stored.
handle_continue({confirm, Payer, Total}, State) ->
    holt_entity:cast(?MODULE, Payer, {confirmed, holt_entity:id(), Total}),
    {noreply, State}.

handle_alarm(#{pending := Pending} = State) ->
    Credit = fun(To, Total) -> holt_entity:cast(?MODULE, To, {credit, holt_entity:id(), Total}) end,
    maps:foreach(Credit, Pending),
    {noreply, State, [{alarm, ?RESEND_MS} || Pending =/= #{}]}.
