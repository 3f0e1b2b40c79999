%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tracks the states that a keeper's process has been given, so that it gets none twice.  Runs
%% in the keeper.
-module(holt_keeper_history).

-include("holt_keeper.hrl").

-export([started/1, merge/3, next_move/2]).

%% @doc Notes that a new process has been given the state of the move, if that has one.
-spec started(#data{}) -> #data{}.
started(#data{name = Name, id = Id, move = Move} = Data) ->
    ok = holt_transfer:acknowledge(Name, Id, Move),
    Before = maps:get(history, Move, history(Data)),
    set_history(holt_custody:remember(holt_custody:token(Move), Before), Data).

%% @doc Sends the process `resolve_conflict', unless it has had this state or is a later child.
%% After `ignored' the sender may delete the state too.
-spec merge(State :: binary(), holt_custody:label(), #data{}) ->
    {merged, #data{}} | ignored | again.
merge(State, Label, #data{name = Name, id = Id} = Data) ->
    case holt_custody:accept(Label, holt_nif:child_origin(Name, Id), history(Data)) of
        {merge, History} -> resolve(State, History, Data);
        _KnownOrEnded -> ignored
    end.

%% Behind a closed gate the process may have been asked for its own state already.
-spec resolve(State :: binary(), holt_custody:history(), #data{}) -> {merged, #data{}} | again.
resolve(State, History, #data{name = Name, id = Id, life = Life, notes = Notes} = Data) ->
    case holt_lifecycle:takes_state(Life) andalso not is_map_key(gate, Notes) of
        true ->
            Pid = holt_lifecycle:pid(Life),
            case holt_handoff:resolve(Pid, State, holt_children:config(Name)) of
                ok -> ok;
                unsupported -> ok = holt_reports:child(Name, Id, {unmerged, handoff_tag}, #{})
            end,
            {merged, set_history(History, Data)};
        false ->
            again
    end.

%% @doc Returns the move for the child's next process, given what this one has handed over.
-spec next_move(State :: binary() | none, #data{}) -> holt_child:move().
next_move(none, #data{move = Move, notes = #{history := History}}) ->
    Move#{history => History};
next_move(none, #data{move = Move}) ->
    Move;
next_move(State, Data) ->
    Move = maps:without([held, token], next_move(none, Data)),
    Move#{state => State}.

-spec history(#data{}) -> holt_custody:history().
history(#data{notes = Notes}) ->
    maps:get(history, Notes, []).

-spec set_history(holt_custody:history(), #data{}) -> #data{}.
set_history([], Data) -> Data;
set_history(History, #data{notes = Notes} = Data) -> Data#data{notes = Notes#{history => History}}.
