%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A copy of who is in which groups, for those who have to be told of each member by itself,
%% also when a node goes or returns with all of them.
%%
%% Whoever has a copy subscribes to the same groups and hands it the events; it answers what has
%% changed:
%%
%% ```
%%   joined, updated, left           --> the same, if the copy does not have it yet
%%   member_up, member_down, missed  --> the copy compared with the rows
%% '''
%%
%% What was read for a comparison is ahead of the events that come after it.  Those change
%% nothing then, or lead over what was to the same end.
-module(holt_group_copy).

-export([new/3, fill/1, changes/2, compare/1]).

-export_type([copy/0, change/0]).

-record(copy, {
    scope :: atom(),
    groups :: groups(),
    %% Whether metadata are kept, and changes of them are changes.
    what :: terms | bare,
    %% {{Group, Pid}, Meta}
    rows = ets:new(?MODULE, [private]) :: ets:table()
}).

-opaque copy() :: #copy{}.

-type groups() :: all | {key, Group :: term()}.
-type row() :: {pid(), Meta :: term()}.
-type reason() :: holt_nif:reason() | {member_up | member_down, node()}.
-type change() ::
    {joined | left, reason(), Group :: term(), row()}
    | {updated, reason(), Group :: term(), Former :: row(), row()}.

%% @doc An empty copy of all groups or one, with metadata or without.  It belongs to the calling
%% process.
-spec new(Scope :: atom(), groups(), terms | bare) -> copy().
new(Scope, Groups, What) ->
    #copy{scope = Scope, groups = Groups, what = What}.

%% @doc Fill an empty copy: who is in which group?
-spec fill(copy()) -> #{Group :: term() => [pid()]}.
fill(Copy) ->
    lists:foldl(
        fun({joined, _, Group, {Pid, _}}, Groups) ->
            Groups#{Group => [Pid | maps:get(Group, Groups, [])]}
        end,
        #{},
        compare(Copy)
    ).

%% @doc What has changed by these events, in their order.
-spec changes([holt_events:event()], copy()) -> [change()].
changes(Events, Copy) ->
    lists:flatmap(fun(Event) -> change(Event, Copy) end, Events).

%% @doc What is different now: everybody who is gone, and then who has come, group by group.
-spec compare(copy()) -> [change()].
compare(Copy) ->
    compare(fun(_) -> true end, unknown, Copy).

%%--------------------------------------------------------------------
%% Internal

-spec change(holt_events:event(), copy()) -> [change()].
change(#{type := missed}, Copy) ->
    compare(Copy);
change(#{member := _, count := 0}, _Copy) ->
    [];
change(#{type := Type, member := {_, Node}}, Copy) ->
    compare(fun(Pid) -> node(Pid) =:= Node end, {Type, Node}, Copy);
change(#{type := unregistered, key := Group, pid := Pid, reason := Reason}, Copy) ->
    take(Group, Pid, Reason, Copy);
change(#{key := Group, pid := Pid, value := Meta} = Event, Copy) ->
    put(Group, Pid, Meta, maps:get(reason, Event, user), Copy).

-spec put(term(), pid(), term(), reason(), copy()) -> [change()].
put(Group, Pid, Value, Reason, #copy{what = What, rows = Rows}) ->
    Meta =
        case What of
            terms -> Value;
            bare -> undefined
        end,
    case ets:lookup(Rows, {Group, Pid}) of
        [{_, Meta}] ->
            [];
        Known ->
            true = ets:insert(Rows, {{Group, Pid}, Meta}),
            case Known of
                [] -> [{joined, Reason, Group, {Pid, Meta}}];
                [{_, Former}] -> [{updated, Reason, Group, {Pid, Former}, {Pid, Meta}}]
            end
    end.

-spec take(term(), pid(), reason(), copy()) -> [change()].
take(Group, Pid, Reason, #copy{rows = Rows}) ->
    [{left, Reason, Group, {Pid, Meta}} || {_, Meta} <- ets:take(Rows, {Group, Pid})].

%% Of these processes.
-spec compare(fun((pid()) -> boolean()), reason(), copy()) -> [change()].
compare(Is, Reason, #copy{scope = Scope, rows = Rows} = Copy) ->
    Gone = ets:foldl(
        fun({{Group, Pid} = Key, _Meta}, Keys) ->
            case Is(Pid) andalso holt_nif:has(Scope, Group, Pid) =/= true of
                true -> [Key | Keys];
                false -> Keys
            end
        end,
        [],
        Rows
    ),
    Left = [Change || {Group, Pid} <- Gone, Change <- take(Group, Pid, Reason, Copy)],
    lists:keysort(3, Left) ++ lists:keysort(3, lists:append(read(Is, Reason, Copy))).

-spec read(fun((pid()) -> boolean()), reason(), copy()) -> [[change()]].
read(Is, Reason, #copy{scope = Scope, groups = {key, Group}} = Copy) ->
    case holt_read:lookup(Scope, Group) of
        {invalid, _} -> [];
        Members -> [put(Group, Pid, Meta, Reason, Copy) || {Pid, Meta} <- Members, Is(Pid)]
    end;
read(Is, Reason, #copy{scope = Scope, groups = all, what = What} = Copy) ->
    Put = fun({Group, Pid, Meta}, Changes) ->
        case Is(Pid) of
            true -> [put(Group, Pid, Meta, Reason, Copy) | Changes];
            false -> Changes
        end
    end,
    case holt_read:fold(Scope, What, Put, []) of
        {ok, Changes} -> Changes;
        {invalid, _} -> []
    end.
