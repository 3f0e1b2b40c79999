%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Under `compat => horde', restarts a child in backoff or quarantine when a start asks for it.
%%
%% Horde has neither state, so its users call `start_child' before each request and expect a pid.
%% The start finds the child by its id, or by a name that its start function was refused.  It then
%% sends the request of `restart_child', which the previous release knows too.
%%
%% A keeper runs one start at a time, so concurrent requests queue behind the first.  If that start
%% succeeds, they find the process.  If it fails, the keeper gives its error to each request that
%% was made before the failure.
-module(holt_revival).

-export([by_id/2, by_name/4, call_keeper/2]).

-export_type([result/0]).

%% The child's start may be waiting for the caller.
-define(WAIT_MS, 30000).
-define(LOOK_MS, 500).

%% `ended': the child has no record any more, so its id and names are free.
-type result() :: {error, term()} | ignore | ended.

%% @doc Returns the result of a start whose id belongs to a child that is down.  Two children that
%% start each other would wait for each other, so a start function restarts no child.
-spec by_id(Name :: atom(), Id :: term()) -> result().
by_id(Name, Id) ->
    case holt_compat:is_horde(Name) andalso holt_lineage:child_of(self()) of
        false -> {error, already_present};
        #{supervisor := Name, role := starting} -> {error, already_present};
        _OtherCaller -> revive(Name, Id)
    end.

%% @doc Answers a start on this member that was refused a name of the child `Holder', as {@link
%% holt_orders:obey/3} does.  A start function that answers a taken name with `ignore' keeps that
%% result, as in Horde.
-spec by_name(Name :: atom(), Id :: term(), holt_child:child(), {Holder, Refused}) -> term() when
    Holder :: term(),
    Refused :: ignore | {error, already_present}.
by_name(Name, Id, Child, {Holder, Refused}) ->
    case revive(Name, Holder) of
        ended -> holt_orders:start_here(Name, Id, Child);
        {error, {already_started, _}} when Refused =:= ignore -> ignore;
        Result -> Result
    end.

-spec revive(Name :: atom(), Id :: term()) -> result().
revive(Name, Id) ->
    case holt_deadline:within(fun() -> restart(Name, Id) end, ?WAIT_MS) of
        {ok, Result} -> Result;
        timeout -> {error, already_present}
    end.

-spec restart(Name :: atom(), Id :: term()) -> result().
restart(Name, Id) ->
    case holt_orders:give(Name, Id, restart) of
        Started when element(1, Started) =:= ok -> {error, {already_started, element(2, Started)}};
        {error, running} -> find_process(Name, Id, holt_nif:child_get(Name, Id));
        {error, not_found} -> ended;
        {error, ignore} -> ignore;
        {error, Reason} -> {error, Reason};
        _BusyOrStopped -> {error, already_present}
    end.

%% Another request has restarted it.  The record may be on its way, or the process has crashed.
-spec find_process(atom(), Id :: term(), holt_nif:child() | none | holt_nif:invalid()) -> result().
find_process(Name, Id, {_, _, _, _, _, _, _} = Record) ->
    case holt_arrival:phase(Record) of
        {running, Pid} ->
            {error, {already_started, Pid}};
        _Down ->
            ok = holt_reservations:await_change(Name, Id, Record, ?LOOK_MS),
            restart(Name, Id)
    end;
find_process(_Name, _Id, _NoRecord) ->
    ended.

%% @doc Has a keeper on this node restart its child.
-spec call_keeper(Name :: atom(), Keeper :: pid()) -> term().
call_keeper(Name, Keeper) ->
    case holt_compat:is_horde(Name) of
        true -> holt_keeper:call(Keeper, {restart, erlang:monotonic_time()});
        false -> holt_keeper:call(Keeper, restart)
    end.
