%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps children that terminate each other from waiting for each other.
%%
%% A termination returns when the child has exited, and a child that traps exits does not exit while
%% it waits in such a call.  So it notes which process it waits for, and then follows the notes of
%% the others.  Each writes before it reads, so the last one to join a cycle finds it.
-module(holt_stop_cycle).

-export([terminate/3, is_trapping_child/0]).
%% For other nodes
-export([awaited_by/1]).

-define(AWAITED, '$holt_awaited').
-define(LENGTH_MAX, 64).

%% @doc Calls `Stop', which terminates the child.  Does not wait if that child waits for the caller.
-spec terminate(Name :: atom(), Id :: term(), Stop :: fun(() -> Result)) -> Result | ok.
terminate(Name, Id, Stop) ->
    case is_trapping_child() andalso holt_arrival:process(Name, Id) of
        Pid when is_pid(Pid), Pid =/= self() -> stop(Pid, Stop);
        _ -> Stop()
    end.

%% @doc Returns whether the caller could be part of a cycle.
-spec is_trapping_child() -> boolean().
is_trapping_child() ->
    {trap_exit, IsTrapping} = process_info(self(), trap_exit),
    case IsTrapping andalso holt_lineage:child_of(self()) of
        #{role := child} -> true;
        _ -> false
    end.

-spec stop(pid(), fun(() -> Result)) -> Result | ok.
stop(Pid, Stop) ->
    _ = put(?AWAITED, Pid),
    try leads_to_caller(Pid, ?LENGTH_MAX) of
        true ->
            _ = spawn(Stop),
            ok;
        false ->
            Stop()
    after
        erase(?AWAITED)
    end.

-spec leads_to_caller(pid() | none, Left :: non_neg_integer()) -> boolean().
leads_to_caller(Pid, _Left) when Pid =:= self() -> true;
leads_to_caller(Pid, Left) when is_pid(Pid), Left > 0 -> leads_to_caller(awaited_by(Pid), Left - 1);
leads_to_caller(_None, _Left) -> false.

%% @doc Returns the process for whose termination this one waits.
-spec awaited_by(pid()) -> pid() | none.
awaited_by(Pid) when node(Pid) =:= node() ->
    case process_info(Pid, dictionary) of
        {dictionary, Entries} -> proplists:get_value(?AWAITED, Entries, none);
        undefined -> none
    end;
awaited_by(Pid) ->
    try
        holt_remote:rpc(node(Pid), ?MODULE, awaited_by, [Pid], holt_heartbeat:late_ms())
    catch
        exit:_ -> none
    end.
