%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps a new child from taking the name of a child that is between two processes.
%%
%% During a move or a failover the names of a child, and of the processes below it, are free.  A
%% caller that starts the child "unless it runs" would create a second child, which would miss the
%% state of the first.  So a new child that finds such a name free waits until the successor has it.
-module(holt_succession).

-export([await_holder/3, await_turn/2]).

%% After this time the new child takes the name, and the old one is dropped as its duplicate.
-define(WAIT_MS, 30000).
%% A child that ends instead does not wake the caller.
-define(LOOK_MS, 500).

-type child() :: {Id :: term(), Former :: pid()}.

%% @doc Returns the holder of a name that is free now, once no child of the supervisor needs it.
-spec await_holder(Supervisor :: atom(), Registry :: atom(), Key :: term()) -> pid() | undefined.
await_holder(Sup, Registry, Key) ->
    case states(Sup, Registry, Key) of
        [] -> undefined;
        States -> await(States, Sup, Registry, Key, holt_deadline:new(?WAIT_MS))
    end.

%% @doc Does the same before a registration, if the caller is part of a new child's start.
-spec await_turn(Registry :: term(), Key :: term()) -> ok.
await_turn(Registry, Key) ->
    _ = [
        await_holder(Sup, Registry, Key)
     || Sup <- holt_lineage:first_start(), holt_nif:whereis(Registry, Key) =:= undefined
    ],
    ok.

%% The wait is for the name, which comes before `init' returns: two children may start each other.
%% It lasts one more look after the record has changed, as the name may arrive later.
-spec await([pending | started], atom(), atom(), term(), holt_deadline:deadline()) ->
    pid() | undefined.
await(States, Sup, Registry, Key, Deadline) ->
    IsWaiting = lists:member(pending, States) andalso holt_deadline:left(Deadline) > 0,
    case holt_events:await(Registry, Key, ?LOOK_MS) of
        {Holder, _} when is_pid(Holder) ->
            Holder;
        {error, timeout} when IsWaiting ->
            await(states(Sup, Registry, Key), Sup, Registry, Key, Deadline);
        _ ->
            undefined
    end.

%% Returns how far the children are that may have had this name.
-spec states(atom(), atom(), term()) -> [pending | started].
states(Sup, Registry, Key) ->
    [
        state(State, Former)
     || {Id, Former} <- moved(Registry, Key) ++ lost(Sup, Registry, Key),
        {_, State, _} <- [holt_child:read(Sup, Id)]
    ].

-spec state(holt_child:state(), Former :: pid()) -> pending | started.
state(Former, Former) -> pending;
state({moving, #{failed := _}}, _Former) -> started;
state({moving, _}, _Former) -> pending;
state(_State, _Former) -> started.

%% Every node learns of a move before the process stops.  A move that is called off opens the gate.
-spec moved(atom(), term()) -> [child()].
moved(Registry, Key) ->
    [
        {Id, Pid}
     || Pid <- holt_marks:moved_holder(Registry, Key),
        holt_gate:is_closed(Pid),
        Id <- holt_marks:moved_child(Pid)
    ].

%% A registry hides the names of a lost node, and keeps them.
-spec lost(atom(), atom(), term()) -> [child()].
lost(Sup, Registry, Key) ->
    [
        Child
     || [_ | _] = Rows <- [holt_nif:explain(Registry, Key)],
        #{pid := Pid, visible := false} <- Rows,
        is_pid(Pid) andalso not holt_remote:is_linked(node(Pid)),
        Child <- holt_pid_index:owners(Sup, Pid)
    ].
