%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives the state of a copy that has lost to the winner, which may be moving or down.
-module(holt_merge).

-export([run/4]).

%% The longest pause between two attempts.  A member that stops gives up when it is reached.
-define(PAUSE_MS, 1000).

%% @doc Makes one attempt, after a pause of this length.  Exits with `{later, Move, PauseMs}' if the
%% scheduler is to queue another, so a winner that stays down holds no slot.
-spec run(Name :: atom(), Id :: term(), holt_child:move(), PauseMs :: non_neg_integer()) -> ok.
run(Name, Id, Move, PauseMs) ->
    case holt_transfer:load(Name, Id, Move) of
        #{state := State} ->
            MayWait = PauseMs < ?PAUSE_MS orelse holt_keepers:is_open(Name),
            NextMs = min(2 * PauseMs + 1, ?PAUSE_MS),
            case deliver(Name, Id, State) of
                ok -> ok;
                down when MayWait -> exit({later, #{state => State}, NextMs});
                _ -> holt_reports:child(Name, Id, {stops, no_winner}, #{})
            end;
        #{} ->
            ok
    end.

%% The winner's member is asked only if the record names a process.
-spec deliver(Name :: atom(), Id :: term(), State :: binary()) -> ok | down | ended.
deliver(Name, Id, State) ->
    case holt_child:read(Name, Id) of
        {_, Pid, _} when is_pid(Pid) ->
            case holt_orders:give(Name, Id, {resolve, State}) of
                ok -> ok;
                _ -> down
            end;
        {_, _Down, _} ->
            down;
        none ->
            ended
    end.
