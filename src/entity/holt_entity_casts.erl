%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Handles casts that have arrived together, so that their changes share a write.
%%
%% The casts have one ticket.  The entity handles as many of the first ones as it likes, and their
%% number is its reply and its receipt.  A repeat only learns that number, and the sender delivers
%% the others under a new ticket.
-module(holt_entity_casts).

-export([run/3]).

-include("holt_entity_data.hrl").

%% After this time the other requests in the mailbox get their turn.
-define(TURN_MS, 50).

%% @doc Handles at least one cast.  One that fails counts as handled, and is the last.
-spec run([term(), ...], #request{}, #data{}) ->
    {ok, holt_entity_step:then(), #data{}} | {failed, holt_entity:failure(), #data{}}.
run(Messages, Request, Data) ->
    run(Messages, 1, holt_deadline:new(?TURN_MS), Request, Data).

-spec run([term(), ...], Count :: pos_integer(), holt_deadline:deadline(), #request{}, #data{}) ->
    {ok, holt_entity_step:then(), #data{}} | {failed, holt_entity:failure(), #data{}}.
run([Message | Others], Count, Deadline, Request, #data{state = State} = Data) ->
    %% A stopping sender may have another node repeat casts that have changed nothing.
    Noted = Data#data{state = holt_entity_state:remember(Request#request.ticket, Count, State)},
    Unanswered = Request#request{from = none, ticket = none},
    case holt_entity_step:run(handle_cast, [Message], Unanswered, Noted) of
        {ok, Then, Next} ->
            case Then =:= wait andalso Others =/= [] andalso holt_deadline:left(Deadline) > 0 of
                true ->
                    Untimed = holt_entity_timers:cancel(timeout, Next),
                    run(Others, Count + 1, Deadline, Request, Untimed);
                false ->
                    {ok, Then, answer(Count, Request, Next)}
            end;
        {error, Why} ->
            {failed, Why, answer(Count, Request, Data)}
    end.

-spec answer(Count :: pos_integer(), #request{}, #data{}) -> #data{}.
answer(Count, Request, #data{saves = Saves} = Data) ->
    Waiters = holt_entity_request:waiter(Request, Count, earlier),
    Data#data{saves = holt_entity_saves:answer(Waiters, Request, Saves)}.
