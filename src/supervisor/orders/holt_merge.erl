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
attempt(Name, Id, {merge, Copy, State}) -> deliver(may_ignore(Name, Id), Name, Id, Copy, State);
attempt(_Name, _Id, {wait, _, _}) -> down;
attempt(_Name, _Id, {ended, #{kind := losing}, _}) -> {failed, {stops, no_winner}};
attempt(_Name, _Id, {ended, _, _}) -> done;
attempt(_Name, _Id, {release, _, _}) -> done;
attempt(_Name, _Id, {keep, _, _}) -> keep;
attempt(_Name, _Id, none) -> keep.

%% Release 0.2.0 never answers an order that it does not know.  A later release looks the same for a
%% moment after it has connected, so this is no reason to give a state up.
-spec may_ignore(Name :: atom(), Id :: term()) -> boolean().
may_ignore(Name, Id) ->
    case holt_nif:child_get(Name, Id) of
        {present, _, {_, Node}, _, _, _, _} ->
            holt_remote:is_linked(Node) andalso not holt_gate:has_gate(Node);
        _ ->
            false
    end.

%% A keeper of release 0.5.0 or earlier has no history.  Its process cannot have the state of a
%% loser, but it may have a moving one.
-spec deliver(MayIgnore :: boolean(), atom(), Id :: term(), holt_custody:copy(), binary()) ->
    done | down | {failed, Report :: term()}.
deliver(true, Name, Id, #{kind := losing}, State) ->
    outcome(holt_orders:give(Name, Id, {resolve, State}));
deliver(true, _Name, _Id, _Moving, _State) ->
    down;
deliver(false, Name, Id, Copy, State) ->
    #{token := Token, history := History, origin := Origin, kind := Kind} = Copy,
    case holt_orders:give(Name, Id, {resolve, State, {Token, History, Origin}}) of
        {error, unsupported} when Kind =:= losing ->
            outcome(holt_orders:give(Name, Id, {resolve, State}));
        {error, unsupported} ->
            {failed, {unmerged, earlier_release}};
        Answer ->
            outcome(Answer)
    end.

-spec outcome(Answer :: term()) -> done | down.
outcome(ok) -> done;
outcome(_AgainOrError) -> down.

-spec give_up(Name :: atom(), holt_held_states:key(), Report :: term()) -> ok.
give_up(Name, {Id, _Token} = Key, Report) ->
    ok = holt_held_states:delete(Name, Key),
    holt_reports:child(Name, Id, Report, #{}).
