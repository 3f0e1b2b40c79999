%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A copy of the members of one group or of all, which turns events into joins and leaves.
%%
%% Events do not name each process: a member that goes or returns with all its processes is one
%% event, and `missed' names none.  Then the copy is compared with the replica.  That puts it ahead
%% of the events that are still queued.  Those change nothing, or lead through earlier states to the
%% same members.
%%
%% A copy is a term, so an older version shares all that has not changed with the current one.
-module(holt_group_copy).

-export([read/2, members/1, exits/1, follow/4, differences/2]).

-export_type([copy/0, groups/0, members/0, change/0]).

%% No group is empty.
-opaque copy() :: #{Group :: term() => #{pid() => []}}.
-type groups() :: all | {key, Group :: term()}.
-type members() :: #{Group :: term() => [pid()]}.
-type change() :: {join | leave, Group :: term(), [pid()]}.

%% @doc Returns the members that the replica has now.  A scope that has stopped has none.
-spec read(Scope :: atom(), groups()) -> copy().
read(Scope, {key, Group}) ->
    case holt_read:holders(Scope, Group) of
        [_ | _] = Pids -> #{Group => maps:from_keys(Pids, [])};
        _EmptyOrStopped -> #{}
    end;
read(Scope, all) ->
    Add = fun({Group, Pid, _}, Copy) -> change({join, Group, [Pid]}, Copy) end,
    case holt_read:fold(Scope, bare, Add, #{}) of
        {ok, Copy} -> Copy;
        {invalid, _} -> #{}
    end.

-spec members(copy()) -> members().
members(Copy) ->
    maps:map(fun(_Group, Pids) -> maps:keys(Pids) end, Copy).

%% @doc Returns the events that are still to come for local members that have exited.
-spec exits(members()) -> [holt_events:event()].
exits(Members) ->
    [
        holt_events_log:exited(Group, Pid)
     || {Group, Pids} <- maps:to_list(Members), Pid <- exited(Pids)
    ].

-spec exited([pid()]) -> [pid()].
exited([]) ->
    [];
exited(Pids) ->
    {Exited, Unchecked} = holt_nif:exited(Pids),
    Exited ++ exited(Unchecked).

%% @doc Applies events, and returns the changes in order.  Consecutive joins of one group are one
%% change, and so are leaves.
-spec follow([holt_events:event()], Scope :: atom(), groups(), copy()) -> {[change()], copy()}.
follow(Events, Scope, Groups, Before) ->
    Apply = fun(Event, {Reversed, Copy}) ->
        Changes = changes(Event, Scope, Groups, Copy),
        {lists:reverse(Changes, Reversed), lists:foldl(fun change/2, Copy, Changes)}
    end,
    {Reversed, After} = lists:foldl(Apply, {[], Before}, Events),
    {lists:foldl(fun prepend/2, [], Reversed), After}.

%% @doc Returns the changes that lead from one copy to another: all leaves, and then all joins.
-spec differences(From :: copy(), To :: copy()) -> [change()].
differences(From, To) ->
    only_in(From, To, leave) ++ only_in(To, From, join).

-spec only_in(copy(), Other :: copy(), join | leave) -> [change()].
only_in(Copy, Other, Type) ->
    lists:keysort(2, [
        {Type, Group, Only}
     || {Group, Pids} <- maps:to_list(Copy),
        Others <- [maps:get(Group, Other, #{})],
        [_ | _] = Only <- [[Pid || Pid <- maps:keys(Pids), not is_map_key(Pid, Others)]]
    ]).

-spec changes(holt_events:event(), Scope :: atom(), groups(), copy()) -> [change()].
changes(#{type := unregistered, key := Group, pid := Pid}, _Scope, _Groups, Copy) ->
    [{leave, Group, [Pid]} || is_member(Group, Pid, Copy)];
changes(#{key := Group, pid := Pid}, _Scope, _Groups, Copy) ->
    [{join, Group, [Pid]} || not is_member(Group, Pid, Copy)];
changes(#{member := _, count := 0}, _Scope, _Groups, _Copy) ->
    [];
changes(#{member := {_, Node}}, Scope, Groups, Copy) ->
    compare(fun(Pid) -> node(Pid) =:= Node end, Scope, Groups, Copy);
changes(#{type := missed}, Scope, Groups, Copy) ->
    compare(fun(_Pid) -> true end, Scope, Groups, Copy).

%% A read is no snapshot, and finds nothing in a scope that is stopping.  So each leave is checked.
-spec compare(fun((pid()) -> boolean()), Scope :: atom(), groups(), copy()) -> [change()].
compare(IsSelected, Scope, Groups, Copy) ->
    Counts = fun
        (join, _Group, Pid) -> IsSelected(Pid);
        (leave, Group, Pid) -> IsSelected(Pid) andalso holt_nif:has(Scope, Group, Pid) =:= false
    end,
    [
        {Type, Group, Selected}
     || {Type, Group, Pids} <- differences(Copy, read(Scope, Groups)),
        [_ | _] = Selected <- [[Pid || Pid <- Pids, Counts(Type, Group, Pid)]]
    ].

-spec is_member(Group :: term(), pid(), copy()) -> boolean().
is_member(Group, Pid, Copy) ->
    is_map_key(Pid, maps:get(Group, Copy, #{})).

-spec change(change(), copy()) -> copy().
change({join, Group, Pids}, Copy) ->
    Copy#{Group => maps:merge(maps:get(Group, Copy, #{}), maps:from_keys(Pids, []))};
change({leave, Group, Pids}, Copy) ->
    case maps:without(Pids, map_get(Group, Copy)) of
        Rest when map_size(Rest) =:= 0 -> maps:remove(Group, Copy);
        Rest -> Copy#{Group := Rest}
    end.

-spec prepend(change(), Later :: [change()]) -> [change()].
prepend({Type, Group, Pids}, [{Type, Group, More} | Later]) ->
    [{Type, Group, Pids ++ More} | Later];
prepend(Change, Later) ->
    [Change | Later].
