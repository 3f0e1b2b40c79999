%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives the state of a copy that has lost to the winner, which may be moving or down.
-module(holt_merge).

-export([run/3]).

%% The longest pause between two deliveries.
-define(PAUSE_MS, 1000).

%% @doc Returns when the winner has the state, the child has ended, or this member cannot wait.
-spec run(Name :: atom(), Id :: term(), holt_child:move()) -> ok.
run(Name, Id, Move) ->
    case holt_transfer:load(Name, Id, Move) of
        #{state := State} -> deliver(Name, Id, State, 1);
        #{} -> ok
    end.

-spec deliver(atom(), term(), binary(), PauseMs :: pos_integer()) -> ok.
deliver(Name, Id, State, PauseMs) ->
    case holt_orders:give(Name, Id, {resolve, State}) of
        ok -> ok;
        _ -> deliver_later(Name, Id, State, PauseMs)
    end.

%% A member that stops waits about a second for a winner that is down.
-spec deliver_later(atom(), term(), binary(), PauseMs :: pos_integer()) -> ok.
deliver_later(Name, Id, State, PauseMs) ->
    HasTime = PauseMs < ?PAUSE_MS orelse holt_keepers:is_open(Name),
    case HasTime andalso holt_child:read(Name, Id) =/= none of
        true ->
            timer:sleep(PauseMs),
            deliver(Name, Id, State, min(2 * PauseMs, ?PAUSE_MS));
        false ->
            holt_reports:child(Name, Id, {stops, no_winner}, #{})
    end.
