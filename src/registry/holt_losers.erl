%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes the names from the copies of children that have lost in a netsplit.
%%
%% Peers hide all names of this member until then ({@link holt_admission}), so they must not depend
%% on how long a loser takes to stop.
-module(holt_losers).

-export([remove_names/3, unadmitted/1]).
%% For other nodes
-export([remove_names/2]).

%% How long the losers keep their names while the winners' are hidden here.  After an even split
%% each side has losers, and would wait for the other.
-define(WINNERS_MS, 250).

-type row() :: {Id :: term(), Keeper :: pid(), Doing :: pid() | atom()}.

%% @doc Calls {@link remove_names/2} on another node.
-spec remove_names(Remote, Supervisor :: atom(), Registry :: atom()) -> IsDone :: boolean() when
    Remote :: holt_route:remote().
remove_names(Remote, Sup, Registry) ->
    case Remote(code, ensure_loaded, [?MODULE]) of
        {module, _} -> Remote(?MODULE, remove_names, [Sup, Registry]);
        {error, _} -> have_stopped(Remote, Sup)
    end.

%% Up to release 0.4.0, a loser keeps its names until it exits.  The losers are the keepers that a
%% member has beyond the children that it owns.
-spec have_stopped(holt_route:remote(), Supervisor :: atom()) -> boolean().
have_stopped(Remote, Sup) ->
    case Remote(holt_nif, children_count, [Sup]) of
        {invalid, _} -> true;
        {_, Owned} -> Remote(ets, info, [holt_children:process_name(Sup), size]) =< Owned
    end.

%% @doc Removes the names of this member's losers.  Returns false if some copy is undecided.
-spec remove_names(Supervisor :: atom(), Registry :: atom()) -> IsDone :: boolean().
remove_names(Sup, Registry) ->
    case holt_keepers:has_any(Sup) of
        true ->
            Rows = [Row || Row <- holt_keepers:all(Sup), standing(Sup, Row) =/= other],
            remove_all(Rows, Sup, Registry);
        false ->
            true
    end.

-spec remove_all([row()], Supervisor :: atom(), Registry :: atom()) -> IsDone :: boolean().
remove_all([], _Sup, _Registry) ->
    true;
remove_all(Rows, Sup, Registry) ->
    SeesWinners = fun() -> unadmitted(Registry) =:= [] orelse again end,
    _ = holt_deadline:poll(SeesWinners, holt_deadline:new(?WINNERS_MS), false),
    %% Peers wait for the names, so the stops of the losers must not compete for the CPU yet.
    ok = holt_children:notify(Sup, {healing, self()}),
    {Losers, Others} = lists:partition(fun(Row) -> standing(Sup, Row) =:= loser end, Rows),
    ok = holt_conflict_exit:save_names(Sup, [{Id, Pid} || {Id, _, Pid} <- Losers, is_pid(Pid)]),
    lists:foreach(fun(Row) -> dismiss(Row, Registry) end, Losers),
    lists:all(fun(Row) -> standing(Sup, Row) =:= other end, Others).

-spec standing(Supervisor :: atom(), row()) -> loser | undecided | other.
standing(Sup, {Id, _Keeper, Doing}) ->
    %% A review changes the record before the child ceases to be pending.
    IsPending = holt_provisional:is_pending(Sup, Id),
    case holt_child:read(Sup, Id) of
        none -> other;
        {here, Said, _} -> own_standing(Doing, IsPending orelse Said =/= Doing);
        {_Elsewhere, _, _} -> loser
    end.

%% A record of this member that does not name the running process has come from the winner, which
%% was moved here or lost.  But it looks the same just after a start, so only the keeper can tell.
-spec own_standing(Doing :: pid() | atom(), IsInDoubt :: boolean()) -> loser | undecided | other.
own_standing(Pid, true) when node(Pid) =:= node() ->
    case {is_process_alive(Pid), holt_marks:is_loser(Pid)} of
        {false, _} -> other;
        {true, true} -> loser;
        {true, false} -> undecided
    end;
own_standing(_Doing, _IsInDoubt) ->
    other.

%% The keeper is told first.  If the winner's node crashed now, it would otherwise go on with a
%% nameless process.  The child may have a new keeper by now, so only this row's processes count.
-spec dismiss(row(), Registry :: atom()) -> ok.
dismiss({_Id, Keeper, Doing}, Registry) ->
    ok = holt_keeper:notify(Keeper, dismissed),
    Tops = lists:usort([Doing | holt_keepers:spawned(Keeper)]),
    lists:foreach(fun(Pid) -> release_tree(Pid, Registry) end, Tops).

-spec release_tree(pid() | atom(), Registry :: atom()) -> ok.
release_tree(Pid, Registry) when node(Pid) =:= node() ->
    ok = holt_causal:release_names(Registry, Pid),
    lists:foreach(fun(Below) -> release_tree(Below, Registry) end, holt_keepers:spawned(Pid));
release_tree(_NoLocalProcess, _Registry) ->
    ok.

%% @doc Returns the members whose names a registry hides until they are admitted.
-spec unadmitted(Registry :: atom()) -> [{holt_nif:member(), holt_nif:actor(), pos_integer()}].
unadmitted(Registry) ->
    [
        {Member, Actor, Ticket}
     || #{actors := Actors} <- [holt_nif:info(Registry)],
        #{member := Member, actor := Actor, shown := false} <- Actors,
        Ticket <- [holt_nif:admission(Registry, Actor)],
        is_integer(Ticket)
    ].
