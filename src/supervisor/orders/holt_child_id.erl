%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the id of a child by its process.  The process's node knows it.  If that node does not
%% answer, {@link holt_pid_index} searches the local records.
-module(holt_child_id).

-export([id_of/2, moved/2]).

-export_type([found/0]).

-type found() :: {ok, Id :: term()} | {error, not_found} | holt_nif:invalid().

%% @doc Returns the id.  A process whose child has just moved stands for its successor.
-spec id_of(Name :: atom(), pid()) -> found().
id_of(Name, Pid) ->
    case ask(Name, Pid) of
        {error, not_found} -> moved(Name, Pid);
        Found -> Found
    end.

%% @doc Returns the id of the child that a process was when its move began.
-spec moved(atom(), pid()) -> {ok, Id :: term()} | {error, not_found}.
moved(Name, Pid) ->
    case {holt_marks:moved_child(Pid), holt_children:find_config(Name)} of
        {[Id], {ok, #{ids := generated}}} ->
            {ok, Id};
        {[Id], {ok, #{ids := unique}}} ->
            case is_same_child(Name, Id, Pid) of
                true -> {ok, Id};
                false -> {error, not_found}
            end;
        _ ->
            {error, not_found}
    end.

%% A unique id may also name a child of another supervisor, or a new child that was started after
%% the moved one had ended.
-spec is_same_child(atom(), Id :: term(), pid()) -> boolean().
is_same_child(Name, Id, Pid) ->
    holt_marks:moved_holder(Name, {Pid, holt_nif:child_origin(Name, Id)}) =:= [Pid].

-spec ask(atom(), pid()) -> found().
ask(Name, Pid) when node(Pid) =:= node() ->
    holt_orders:give_pid(Name, Pid, id);
ask(Name, Pid) ->
    Ask = fun() -> holt_orders:give_pid(Name, Pid, id) end,
    IsAlive = holt_heartbeat:state(node(Pid)) =:= alive,
    case IsAlive andalso holt_deadline:within(Ask, holt_heartbeat:late_ms()) of
        {ok, {error, {_NoAnswer, _}}} -> search(Name, Pid);
        {ok, {error, not_found}} -> search_if_lost(Name, Pid);
        {ok, Answer} -> Answer;
        _ -> search(Name, Pid)
    end.

%% A node that has disconnected is no member, and was not asked.  Its children await their failover.
-spec search_if_lost(atom(), pid()) -> found().
search_if_lost(Name, Pid) ->
    case holt_remote:is_linked(node(Pid)) of
        true -> {error, not_found};
        false -> search(Name, Pid)
    end.

-spec search(atom(), pid()) -> found().
search(Name, Pid) ->
    Owners = holt_pid_index:owners(Name, Pid),
    case [Id || {Id, _} = Child <- Owners, holt_pid_index:is_recorded(Name, Child)] of
        [Id] -> {ok, Id};
        [] -> miss(holt_nif:is_open(Name))
    end.

%% A supervisor that has stopped here has no records, but may have the child on another node.
-spec miss(IsOpen :: boolean()) -> {error, not_found} | holt_nif:invalid().
miss(true) -> {error, not_found};
miss(false) -> {invalid, no_instance}.
