%% SPDX-License-Identifier: Apache-2.0
%% @doc Accounts that pay each other by casts, and the tellers of a node.
%%
%% Each payment has the next number from its payer to its payee, so the states show whether any was
%% lost, doubled or overtaken.  Tellers with `{journal, File}' also give each a reference, which the
%% payer books, and which they append to the file once the call has returned.
-module(holt_ct_account).

-behaviour(holt_entity).

-export([init/1, handle_call/3, handle_cast/2, index/1]).
-export([tellers/1, start_link/1, pause/1, transfers/0, progress/2, states/0, booked/0, audit/0]).

-define(ACCOUNTS, 40).
-define(TELLERS, 8).
-define(RETRY, #{retry => true, timeout => 50000}).

init(_Id) ->
    {ok, #{balance => 0, sent => #{}, received => #{}, disorder => 0}}.

handle_call({pay, To, Amount, How}, _From, State) ->
    {reply, ok, pay(To, Amount, How, State)};
handle_call(get, _From, State) ->
    {reply, State, State}.

pay(To, Amount, {booked, Reference}, State) ->
    pay(To, Amount, stored, State#{booked => [Reference | maps:get(booked, State, [])]});
pay(To, Amount, How, #{balance := Balance, sent := Sent} = State) ->
    Number = maps:get(To, Sent, 0) + 1,
    ok = cast(How, To, {credit, holt_entity:id(), Number, Amount}),
    State#{balance := Balance - Amount, sent := Sent#{To => Number}}.

cast(stored, To, Credit) -> holt_entity:cast(?MODULE, To, Credit);
cast(before_the_save, To, Credit) -> holt_outbox:send({holt_target_entity, {?MODULE, To}}, Credit).

handle_cast({pay, To, Amount, How}, State) ->
    {noreply, pay(To, Amount, How, State)};
handle_cast({credit, From, Number, Amount}, #{balance := Balance, received := Received} = State) ->
    {Count, Sum} = maps:get(From, Received, {0, 0}),
    {noreply, State#{
        balance := Balance + Amount,
        received := Received#{From => {Count + 1, Sum + Number}},
        disorder := map_get(disorder, State) + length([x || Number =/= Count + 1])
    }}.

index(#{balance := Balance}) ->
    #{balance => Balance, is_overdrawn => Balance < 0}.

tellers(How) ->
    #{id => tellers, start => {?MODULE, start_link, [How]}}.

start_link(How) ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    true = ets:insert(?MODULE, [{transfers, 0}, {busy, 0}, {is_paused, true}]),
    {ok, spawn_link(fun() ->
        [spawn_link(fun() -> teller(How, {node(), N}, 0) end) || N <- lists:seq(1, ?TELLERS)],
        timer:sleep(infinity)
    end)}.

%% Now and then a teller passivates the payer, which may have unsent casts.
teller(How, Name, Turn) ->
    Draw = fun(What, Range) -> 1 + erlang:phash2({What, Name, Turn}, Range) end,
    ets:update_counter(?MODULE, busy, 1),
    IsPaused = ets:lookup_element(?MODULE, is_paused, 2),
    Payer = Draw(payer, ?ACCOUNTS),
    Payment = {pay, Draw(payee, ?ACCOUNTS), Draw(amount, 100), How},
    Result = IsPaused orelse (catch transfer(Payer, Payment)),
    Result =:= ok andalso Draw(stop, 200) =:= 1 andalso (catch holt_entity:stop(?MODULE, Payer)),
    ets:update_counter(?MODULE, busy, -1),
    case Result of
        ok -> ets:update_counter(?MODULE, transfers, 1);
        _PausedOrFailed -> timer:sleep(20)
    end,
    teller(How, Name, Turn + 1).

transfer(Payer, {pay, To, Amount, {journal, File}}) ->
    Reference = (os:system_time() bsl 27) + erlang:phash2({node(), self()}),
    ok = transfer(Payer, {pay, To, Amount, {booked, Reference}}),
    file:write_file(File, <<(integer_to_binary(Reference))/binary, ".\n">>, [append, raw]);
transfer(Payer, Payment) ->
    holt_entity:call(?MODULE, Payer, Payment, ?RETRY).

%% Returns when no transfer is under way.
pause(IsPaused) ->
    true = ets:insert(?MODULE, {is_paused, IsPaused}),
    IsQuiet = fun() -> not IsPaused orelse ets:lookup_element(?MODULE, busy, 2) =:= 0 end,
    holt_test:wait_until(IsQuiet, erlang:monotonic_time(millisecond) + 60000),
    ok.

transfers() ->
    ets:lookup_element(?MODULE, transfers, 2).

%% Waits until the tellers of each node have made so many more transfers.
progress(Nodes, More) ->
    Goals = [{Node, holt_test:call(Node, ?MODULE, transfers, []) + More} || Node <- Nodes],
    Reached = fun(Node, Goal) ->
        ok = timer:sleep(20),
        holt_test:call(Node, ?MODULE, transfers, []) >= Goal
    end,
    [holt_ct:wait_until(fun() -> Reached(Node, Goal) end, 90000) || {Node, Goal} <- Goals].

states() ->
    Read = fun(Id) -> holt_entity:call(?MODULE, Id, get, maps:put(confirm, true, ?RETRY)) end,
    maps:from_list([{Id, Read(Id)} || Id <- lists:seq(1, ?ACCOUNTS)]).

booked() ->
    lists:append([Booked || #{booked := Booked} <- maps:values(states())]).

audit() ->
    States = states(),
    Sum = fun(Key) -> lists:sum([map_get(Key, State) || State <- maps:values(States)]) end,
    Pairs = [
        {From, To, maps:get(To, Sent, 0), maps:get(From, Received, {0, 0})}
     || {From, #{sent := Sent}} <- maps:to_list(States),
        {To, #{received := Received}} <- maps:to_list(States)
    ],
    #{
        total => Sum(balance),
        disorder => Sum(disorder),
        transfers => lists:sum([Count || {_, _, Count, _} <- Pairs]),
        wrong => [Pair || {_, _, N, Got} = Pair <- Pairs, Got =/= {N, N * (N + 1) div 2}]
    }.
