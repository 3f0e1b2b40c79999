%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds and kills the local processes of a singleton.
%%
%% A process is in the tree if a process of the tree has spawned it and is linked to it.  A link
%% alone is not enough, and neither is having been spawned there.
%%
%% When a process exits, its links are lost, and those of its children that trap exits live on as
%% orphans.  Only a search of the node finds them, by their parent or their `$ancestors'.
-module(holt_singleton_tree).

-export([new/0, add/2, stop_survivors/1, orphans/1, is_orphan/2, kill/2]).

-export_type([tree/0]).

%% The processes that have been seen in the tree, alive or not.
-opaque tree() :: #{pid() => true}.

-spec new() -> tree().
new() ->
    #{}.

%% @doc Adds these processes, and those that are now below them.
-spec add([pid()], tree()) -> tree().
add(Roots, Tree) ->
    maps:merge(Tree, maps:from_keys(walk(Roots), true)).

%% @doc Stops the known processes that do not trap exits and have outlived their parent, because
%% its exit reason was `normal'.
-spec stop_survivors(tree()) -> ok.
stop_survivors(Tree) ->
    _ = [
        exit(Pid, shutdown)
     || Pid <- maps:keys(Tree),
        is_gone(parent(Pid)),
        process_info(Pid, trap_exit) =:= {trap_exit, false}
    ],
    ok.

%% @doc Searches the node for the orphans of the tree.
-spec orphans(tree()) -> [pid()].
orphans(Tree) ->
    Entities = [Pid || #{host := Host} <- holt_entity_config:hosted(), Pid <- held(whereis(Host))],
    Candidates = lists:filter(fun is_candidate/1, processes() -- Entities),
    case orphans(Candidates, Tree) of
        %% An orphan may have exited between the look at its child and the look at itself.
        [] -> orphans(Candidates, Tree);
        Orphans -> Orphans
    end.

-spec orphans([pid()], tree()) -> [pid()].
orphans(Pids, Tree) ->
    [Pid || Pid <- Pids, is_orphan(Pid, Tree)].

%% An entity outlives its parent, and belongs to its host.  It would have to be scheduled to show
%% its `$ancestors', which takes many seconds for all entities of a busy node.
-spec held(Host :: pid() | undefined) -> [pid() | port()].
held(undefined) ->
    [];
held(Host) ->
    case process_info(Host, [links, parent]) of
        [{links, Links}, {parent, Supervisor}] -> lists:delete(Supervisor, Links);
        undefined -> []
    end.

%% Only a process that traps exits can be an orphan.  A keeper does, and is spawned by the caller of
%% `start_child', but it belongs to its supervisor.
-spec is_candidate(term()) -> boolean().
is_candidate(Other) when not is_pid(Other); node(Other) =/= node() ->
    false;
is_candidate(Pid) ->
    case process_info(Pid, [trap_exit, initial_call]) of
        [_, {initial_call, {holt_keeper, _, _}}] -> false;
        [{trap_exit, Traps}, _] -> Traps;
        undefined -> false
    end.

%% @doc Returns whether a process still runs although its parent in the tree has exited.
-spec is_orphan(pid(), tree()) -> boolean().
is_orphan(Pid, Tree) ->
    Parent = parent(Pid),
    is_gone(Parent) andalso descends(Pid, Parent, Tree) andalso not is_detached(Pid, Parent).

-spec is_gone(Parent :: pid() | none) -> boolean().
is_gone(none) -> false;
is_gone(Parent) -> not is_process_alive(Parent).

-spec descends(pid(), Parent :: pid(), tree()) -> boolean().
descends(_Pid, Parent, Tree) when is_map_key(Parent, Tree) ->
    true;
descends(Pid, _Parent, Tree) ->
    case process_info(Pid, dictionary) of
        {dictionary, Entries} -> has_any(proplists:get_value('$ancestors', Entries), Tree);
        undefined -> false
    end.

-spec has_any(Ancestors :: term(), tree()) -> boolean().
has_any([Ancestor | Rest], Tree) -> is_map_key(Ancestor, Tree) orelse has_any(Rest, Tree);
has_any(_End, _Tree) -> false.

%% An OTP server terminates when its linked parent exits.  One that waits for its next request
%% instead was started without a link.  The link remains until the exit signal has arrived.
-spec is_detached(pid(), Parent :: pid()) -> boolean().
is_detached(Pid, Parent) ->
    case process_info(Pid, [status, current_function, links]) of
        [{status, waiting}, {current_function, Function}, {links, Links}] ->
            is_server_loop(Function) andalso not lists:member(Parent, Links);
        _ ->
            false
    end.

-spec is_server_loop(mfa() | undefined) -> boolean().
is_server_loop({erlang, hibernate, _}) ->
    true;
is_server_loop({Module, Function, _}) ->
    lists:member(Module, [gen_server, gen_statem, gen_event]) andalso
        lists:member(Function, [loop, loop_receive, loop_hibernate, fetch_msg]);
is_server_loop(undefined) ->
    false.

%% @doc Kills these processes, those below them and all orphans, and returns when they are dead.
%% The search for orphans comes last, because it takes a while on a node with many processes.
-spec kill(Roots :: [pid()], tree()) -> ok.
kill(Roots, Tree) ->
    Pids = walk(Roots ++ orphans(maps:keys(Tree), Tree)),
    Monitors = [monitor(process, Pid) || Pid <- Pids],
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Pids),
    await_all(maps:from_keys(Monitors, true)),
    %% A process may have started another one since the walk.
    Seen = maps:merge(Tree, maps:from_keys(Pids, true)),
    case orphans(Seen) of
        [] -> ok;
        Orphans -> kill(Orphans, Seen)
    end.

-spec await_all(Monitors :: #{reference() => true}) -> ok.
await_all(Monitors) when map_size(Monitors) =:= 0 ->
    ok;
await_all(Monitors) ->
    receive
        {'DOWN', Monitor, process, _, _} when is_map_key(Monitor, Monitors) ->
            await_all(maps:remove(Monitor, Monitors))
    end.

%% Each process comes before its children, so a supervisor is killed before it can restart them.
-spec walk([pid()]) -> [pid()].
walk(Pids) ->
    lists:flatmap(fun(Pid) -> [Pid | walk(children(Pid))] end, Pids).

-spec children(pid()) -> [pid()].
children(Pid) ->
    [Other || Other <- lists:usort(attached(Pid)), parent(Other) =:= Pid].

%% Some supervisors replace the link with a monitor while they wait for a child to stop.
-spec attached(pid()) -> [term()].
attached(Pid) when node(Pid) =/= node() ->
    [];
attached(Pid) ->
    case {process_info(Pid, [links, monitors]), proc_lib:initial_call(Pid)} of
        {[{links, Links}, {monitors, Monitors}], {supervisor, _, _}} ->
            Links ++ [Other || {process, Other} <- Monitors, is_candidate(Other)];
        {[{links, Links}, _], _} ->
            Links;
        {undefined, _} ->
            []
    end.

%% Returns the local parent of a local process that is alive.
-spec parent(term()) -> pid() | none.
parent(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, parent) of
        {parent, Parent} when is_pid(Parent), node(Parent) =:= node() -> Parent;
        _ -> none
    end;
parent(_Other) ->
    none.
