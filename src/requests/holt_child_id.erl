%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the id of a child by its process.  The process's node knows it.  If that node does not
%% answer, {@link holt_pid_index} searches the local records.
-module(holt_child_id).

-export([id_of/2]).

-type found() :: {ok, Id :: term()} | {error, not_found} | holt_nif:invalid().

%% @doc Returns the id.  A generated id is never reused, so a process that has just moved stands for
%% its successor.
-spec id_of(Name :: atom(), pid()) -> found().
id_of(Name, Pid) ->
    case {ask(Name, Pid), holt_children:find_config(Name), holt_marks:moved_child(Pid)} of
        {{error, not_found}, {ok, #{ids := generated}}, [Id]} -> {ok, Id};
        {Found, _, _} -> Found
    end.

-spec ask(atom(), pid()) -> found().
ask(Name, Pid) when node(Pid) =:= node() ->
    holt_orders:give_pid(Name, Pid, id);
ask(Name, Pid) ->
    Ask = fun() -> holt_orders:give_pid(Name, Pid, id) end,
    IsAlive = holt_heartbeat:state(node(Pid)) =:= alive,
    case IsAlive andalso holt_deadline:within(Ask, holt_heartbeat:late_ms()) of
        {ok, {error, {_NoAnswer, _}}} -> search(Name, Pid);
        {ok, Answer} -> Answer;
        _ -> search(Name, Pid)
    end.

-spec search(atom(), pid()) -> found().
search(Name, Pid) ->
    Owners = [Child || {_, Of} = Child <- holt_pid_index:owners(Name, Pid), Of =:= Pid],
    case [Id || {Id, _} = Child <- Owners, holt_pid_index:is_recorded(Name, Child)] of
        [Id] -> {ok, Id};
        [] -> {error, not_found}
    end.
