%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides what becomes of a state that a stopped process has handed over.
%%
%% Each state has a token.  A member that holds a copy keeps it while the child's record names that
%% token.  A takeover on the other side of a netsplit can replace the record at any time, so a
%% record without the token does not show that a process has the state.  Only a receipt does.
%% Without one, the holder sends the state to the child's keeper, which merges it into the process.
%%
%% A receipt can be lost, and two holders can send the same state.  So a keeper has a history: the
%% tokens of the states that its process and that process's predecessors were given.
-module(holt_custody).

-export([verdict/3, surplus/1, accept/3, remember/2, token/1]).

-export_type([token/0, history/0, origin/0, kind/0, copy/0, child_record/0, verdict/0, label/0]).

%% The time for a record or a receipt that is on its way.
-define(PAUSE_MS, 1000).
%% How long a copy from a peer waits for its record before it may be deleted.
-define(RECORD_MS, 30000).
%% The most tokens in a history, and the most copies that wait for one child on one member.
-define(HISTORY_MAX, 16).
-define(WAITING_MAX, 8).

%% A pair says that no receipt is due.  A stored record may have one.
-type token() :: integer() | {node(), integer()}.
%% The newest first.
-type history() :: [token()].
%% The start that created the child; see holt_nif:child_origin/2.
-type origin() :: {holt_nif:actor(), holt_nif:seq()}.
%% `moving': no process is known to have it.  `losing': it comes from a copy of the child that has
%% lost a conflict.  `spare': a process has it, or no receipt will say so.
-type kind() :: moving | losing | spare.
-type copy() :: #{
    token := token(),
    history := history(),
    origin := origin() | any,
    kind := kind(),
    from := own | peer,
    since := integer()
}.
-type child_record() :: {holt_nif:child_state(), holt_child:state(), origin()} | none.
%% `keep': the record names it, or may be about to.  `wait': the child has no process to merge it
%% into.  `ended': the child has been terminated.
-type verdict() :: keep | wait | merge | release | ended.
%% What a keeper is told about a state.
-type label() :: {token(), history(), origin() | any}.

%% @doc Returns what to do with a copy.  With `settled' for the age, nothing more is waited for.
-spec verdict(copy(), child_record(), AgeMs :: integer() | settled) -> verdict().
verdict(#{token := Token, from := From} = Copy, Record, AgeMs) ->
    case is_named(Token, Record) of
        true -> keep;
        false -> unless_early(unnamed(Copy, Record), From, AgeMs)
    end.

-spec is_named(token(), child_record()) -> boolean().
is_named(Token, {_Owner, {moving, #{} = Move}, _Origin}) -> token(Move) =:= Token;
is_named(_Token, _Record) -> false.

-spec unnamed(copy(), child_record()) -> verdict().
unnamed(#{kind := spare}, _Record) ->
    release;
unnamed(_Copy, none) ->
    ended;
unnamed(#{origin := Origin}, {Owner, State, Current}) ->
    case is_same_child(Origin, Current) of
        false -> ended;
        true when is_pid(State), Owner =/= absent -> merge;
        true -> wait
    end.

%% A copy is stored before its record is written, and the record of the new process can overtake
%% the receipt.
-spec unless_early(verdict(), From :: own | peer, AgeMs :: integer() | settled) -> verdict().
unless_early(Verdict, _From, settled) -> Verdict;
unless_early(_Verdict, _From, AgeMs) when AgeMs < ?PAUSE_MS -> keep;
unless_early(release, peer, AgeMs) when AgeMs < ?RECORD_MS -> keep;
unless_early(ended, peer, AgeMs) when AgeMs < ?RECORD_MS -> keep;
unless_early(Verdict, _From, _AgeMs) -> Verdict.

-spec is_same_child(origin() | any, Current :: term()) -> boolean().
is_same_child(any, _Current) -> true;
is_same_child(Origin, Current) -> Origin =:= Current.

%% @doc Returns the oldest of the copies that wait for one child, if there are too many.
-spec surplus([copy()]) -> [copy()].
surplus(Waiting) when length(Waiting) =< ?WAITING_MAX ->
    [];
surplus(Waiting) ->
    NewestFirst = lists:sort(fun(#{since := A}, #{since := B}) -> A >= B end, Waiting),
    lists:nthtail(?WAITING_MAX, NewestFirst).

%% @doc Decides whether a keeper merges a state into its process, and returns its next history.
-spec accept(label(), Current :: origin() | term(), history()) ->
    {merge, history()} | known | ended.
accept({Token, Earlier, Origin}, Current, History) ->
    case {is_same_child(Origin, Current), lists:member(Token, History)} of
        {false, _} -> ended;
        {true, true} -> known;
        {true, false} -> {merge, remember(Token, History ++ (Earlier -- History))}
    end.

%% @doc Adds a token to a history.
-spec remember(token() | none, history()) -> history().
remember(none, History) -> History;
remember(Token, History) -> lists:sublist([Token | lists:delete(Token, History)], ?HISTORY_MAX).

%% @doc Returns the token of a move's state.
-spec token(holt_child:move()) -> token() | none.
token(#{held := {Token, _Holders}}) -> Token;
token(#{token := Token}) -> Token;
token(#{}) -> none.
