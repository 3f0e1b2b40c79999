%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives a held state to the process of its child, which may be moving or down.
-module(holt_merge).

-export([run/3]).

%% The pauses between attempts double up to this length.  After that the scheduler's sweep queues
%% the state again when the child has a process, and a member that stops gives up.
-define(PAUSE_MS, 1000).

%% @doc Makes one attempt, after a pause of this length.  Exits with `{later, PauseMs}' if the
%% scheduler is to queue another, so a child that stays down holds no slot.
-spec run(Name :: atom(), holt_held_states:key(), PauseMs :: non_neg_integer()) -> ok.
run(Name, {Id, _Token} = Key, PauseMs) ->
    case attempt(Name, Id, holt_held_states:review(Name, Key)) of
        keep ->
            ok;
        done ->
            holt_held_states:delete(Name, Key);
        {failed, Report} ->
            give_up(Name, Key, Report);
        down when PauseMs < ?PAUSE_MS ->
            exit({later, min(2 * PauseMs + 1, ?PAUSE_MS)});
        down ->
            case holt_keepers:is_open(Name) of
                true -> ok;
                false -> give_up(Name, Key, {stops, no_winner})
            end
    end.

-spec attempt(Name :: atom(), Id :: term(), Review) -> keep | done | down | {failed, term()} when
    Review :: {holt_custody:verdict(), holt_custody:copy(), State :: binary()} | none.
attempt(Name, Id, {merge, Copy, State}) -> deliver(Name, Id, Copy, State);
attempt(_Name, _Id, {wait, _, _}) -> down;
attempt(_Name, _Id, {ended, #{kind := losing}, _}) -> {failed, {stops, no_winner}};
attempt(_Name, _Id, {ended, _, _}) -> done;
attempt(_Name, _Id, {release, _, _}) -> done;
attempt(_Name, _Id, {keep, _, _}) -> keep;
attempt(_Name, _Id, none) -> keep.

-spec deliver(Name :: atom(), Id :: term(), holt_custody:copy(), State :: binary()) -> done | down.
deliver(Name, Id, #{token := Token, history := History, origin := Origin}, State) ->
    case holt_orders:give(Name, Id, {resolve, State, {Token, History, Origin}}) of
        ok -> done;
        _AgainOrError -> down
    end.

-spec give_up(Name :: atom(), holt_held_states:key(), Report :: term()) -> ok.
give_up(Name, {Id, _Token} = Key, Report) ->
    ok = holt_held_states:delete(Name, Key),
    holt_reports:child(Name, Id, Report, #{}).
