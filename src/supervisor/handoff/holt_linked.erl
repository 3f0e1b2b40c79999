%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the processes that the exit of a moving child would take along.
%%
%% A link carries the exit reason `shutdown' like any other, and the keeper of the linked process
%% cannot tell that from its child's own decision to end.  So every node marks such processes when
%% the gate closes, which is before the exit ({@link holt_gate}).  The child's own node looks again
%% just before it stops the child.
-module(holt_linked).

-export([find/1, mark/2]).

%% The most processes that one search finds.
-define(FOUND_MAX, 1024).

%% @doc Returns the calling keeper's process with those below it, and the other processes, of any
%% node, that are linked to them.
-spec find(pid()) -> {Tree :: [pid(), ...], Linked :: [pid()]}.
find(Pid) ->
    case node(Pid) =:= node() andalso process_info(Pid, links) of
        {links, [Keeper]} when Keeper =:= self() ->
            {[Pid], []};
        _ ->
            Tree = holt_keepers:tree(Pid),
            Own = [self() | Tree],
            {Tree, follow(lists:usort(lists:flatmap(fun links/1, Tree)) -- Own, Own)}
    end.

%% @doc Marks those of these processes that are local, and those that their exits would reach, as
%% linked to a process that is about to move.  The list may come from a peer.  Returns the processes
%% of other nodes that are reached too and are not in the list, unless that is full.
-spec mark(Moving :: pid(), Linked :: [pid() | term()]) -> Further :: [pid()].
mark(_Moving, []) ->
    [];
mark(Moving, Linked) ->
    IsLocal = fun(Pid) -> is_pid(Pid) andalso node(Pid) =:= node() end,
    Reached = follow(lists:filter(IsLocal, Linked), [Moving]),
    {Local, Remote} = lists:partition(IsLocal, Reached),
    lists:foreach(fun(Pid) -> holt_marks:note_link(Pid, Moving) end, Local),
    lists:sublist(Remote -- Linked, max(0, ?FOUND_MAX - length(Linked))).

%% Returns these processes and those that their exits would reach, except the known ones.
-spec follow([pid()], Known :: [pid()]) -> [pid()].
follow([], _Known) ->
    [];
follow(Pids, Known) ->
    maps:keys(follow(Pids, maps:from_keys(Known, []), ?FOUND_MAX)) -- Known.

%% A process that traps exits may stop too, but it is not followed: a supervisor would lead to all
%% of its children.
-spec follow([pid()], Found, Left :: non_neg_integer()) -> Found when Found :: #{pid() => []}.
follow([Pid | Rest], Found, Left) when is_map_key(Pid, Found) ->
    follow(Rest, Found, Left);
follow([Pid | Rest], Found, Left) when Left > 0 ->
    case node(Pid) =:= node() andalso process_info(Pid, trap_exit) of
        {trap_exit, false} -> follow(links(Pid) ++ Rest, Found#{Pid => []}, Left - 1);
        _ -> follow(Rest, Found#{Pid => []}, Left - 1)
    end;
follow(_Rest, Found, _Left) ->
    Found.

-spec links(pid()) -> [pid()].
links(Pid) ->
    case node(Pid) =:= node() andalso process_info(Pid, links) of
        {links, Links} -> lists:filter(fun erlang:is_pid/1, Links);
        _ -> []
    end.
