%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A subscriber's copy of an instance's rows, from which it learns of every changed row.
%%
%% Events do not name each row: a member that goes or returns with all its rows is one event, and
%% a slow subscriber gets `missed'.  The subscriber passes all its events to the copy:
%%
%% ```
%%   an event of one row             --> that change, unless the copy already has it
%%   member_up, member_down, missed  --> the differences between the copy and the replica
%% '''
%%
%% A comparison is ahead of the events that are still queued.  Those then change nothing, or lead
%% through earlier states to the same rows.  With duplicate keys a process may have the same row
%% twice, so while the copy is ahead, only the replica can tell whether a known row counts again.
-module(holt_subscriber_copy).

-export([new/2, fold/4, follow/5]).

-export_type([copy/0, change/0, reason/0]).

-record(copy, {
    name :: atom(),
    kind :: kind(),
    %% {slot(), [row()]}
    table :: ets:table(),
    %% It has read the replica since it last had all events.
    is_ahead = false :: boolean()
}).

-opaque copy() :: #copy{}.

-type kind() :: unique | duplicate | map | group.
%% A key, or `{Group, Pid}' because a group may be large.  Only a duplicate key has several rows.
-type slot() :: term().
%% An entry of a map has no pid.
-type row() :: {pid() | undefined, Value :: term()}.
-type reason() :: holt_nif:reason() | {member_up | member_down, node()}.
-type change() ::
    {added | removed, reason(), Key :: term(), row()}
    | {updated, reason(), Key :: term(), Former :: row(), row()}.

%% Selects the rows that a comparison is about.
-type filter() :: fun((row()) -> boolean()).
-type visit(Acc) :: fun((slot(), InReplica :: [row()], Acc) -> Acc).

%% @doc Returns an empty copy, which belongs to the calling process.
-spec new(Name :: atom(), kind()) -> copy().
new(Name, Kind) ->
    #copy{name = Name, kind = Kind, table = ets:new(?MODULE, [private])}.

%% @doc Applies events to the copy, and folds over the changes as it finds them.  A key's removed
%% rows come before its added ones.
-spec fold(fun((change(), Acc) -> Acc), Acc, [holt_events:event()], copy()) -> Acc.
fold(Fun, Acc, Events, Copy) ->
    lists:foldl(fun(Event, A) -> event(Event, Fun, A, Copy) end, Acc, Events).

%% @doc Does as {@link fold/4} with the events of a message, and returns the copy for the next one.
%% Duplicate keys need this.
-spec follow(Fun, Acc, [holt_events:event()], holt_events:token(), copy()) -> {Acc, copy()} when
    Fun :: fun((change(), Acc) -> Acc).
follow(Fun, Acc, Events, {_Epoch, Place}, #copy{name = Name, is_ahead = WasAhead} = Before) ->
    IsAhead = WasAhead orelse lists:any(fun(Event) -> not is_map_key(key, Event) end, Events),
    Copy = Before#copy{is_ahead = IsAhead},
    Result = fold(Fun, Acc, Events, Copy),
    {Result, Copy#copy{is_ahead = IsAhead andalso holt_events_log:head(Name) =/= {ok, Place}}}.

-spec event(holt_events:event(), fun((change(), Acc) -> Acc), Acc, copy()) -> Acc.
event(#{type := missed}, Fun, Acc, Copy) ->
    compare(fun(_Row) -> true end, unknown, Fun, Acc, Copy);
event(#{member := _, count := 0}, _Fun, Acc, _Copy) ->
    Acc;
event(#{type := Type, member := {_, Node}}, Fun, Acc, Copy) ->
    compare(fun({Pid, _}) -> node(Pid) =:= Node end, {Type, Node}, Fun, Acc, Copy);
event(#{key := Key} = Event, Fun, Acc, Copy) ->
    {Slot, Row} = locate(Key, maps:get(pid, Event, undefined), maps:get(value, Event, none), Copy),
    lists:foldl(Fun, Acc, apply_event(Event, Slot, Row, maps:get(reason, Event, user), Copy)).

%%--------------------------------------------------------------------
%% Events of one row

-spec apply_event(holt_events:event(), slot(), row(), reason(), copy()) -> [change()].
apply_event(#{type := Type}, Slot, Row, Reason, Copy) when
    Type =:= unregistered; Type =:= deleted
->
    remove(Slot, Row, Reason, Copy);
apply_event(#{type := registered, previous := {_, _} = Former}, Key, Row, Reason, Copy) when
    Copy#copy.kind =:= unique; Copy#copy.kind =:= duplicate
->
    Removed = remove(Key, Former, Reason, Copy),
    Removed ++ add(Key, Row, Reason, Copy);
apply_event(#{type := updated} = Event, Key, Row, Reason, #copy{kind = duplicate} = Copy) ->
    #{pid := Pid, previous := {_, Value}} = Event,
    Former = {Pid, Value},
    Known = rows(Key, Copy),
    case {lists:member(Former, Known), lists:member(Row, Known)} of
        {true, _} ->
            ok = store(Key, [Row | lists:delete(Former, Known)], Copy),
            %% A value that changed and changed back reaches a peer as one update.
            [{updated, Reason, Key, Former, Row} || Former =/= Row];
        {false, true} ->
            [];
        {false, false} ->
            add(Key, Row, Reason, Copy)
    end;
apply_event(_Event, Slot, Row, Reason, Copy) ->
    add(Slot, Row, Reason, Copy).

-spec add(slot(), row(), reason(), copy()) -> [change()].
add(Slot, Row, Reason, #copy{kind = Kind} = Copy) ->
    case rows(Slot, Copy) of
        Known when Kind =:= duplicate ->
            replace(Slot, Known, [], [Row || is_new(Slot, Row, Known, Copy)], Reason, Copy);
        [Row] ->
            [];
        Known ->
            replace(Slot, Known, Known, [Row], Reason, Copy)
    end.

-spec is_new(Key :: term(), row(), Known :: [row()], copy()) -> boolean().
is_new(Key, {Pid, Value} = Row, Known, #copy{name = Name, is_ahead = IsAhead}) ->
    case IsAhead andalso lists:member(Row, Known) andalso holt_read:values(Name, Key, Pid) of
        false -> true;
        {invalid, _} -> false;
        Values -> lists:member(Value, Values -- [Old || {Holder, Old} <- Known, Holder =:= Pid])
    end.

%% The copy may be ahead, with another value.  Only with duplicate keys is that another row.
-spec remove(slot(), row(), reason(), copy()) -> [change()].
remove(Slot, {Pid, _} = Row, Reason, #copy{kind = Kind} = Copy) ->
    case rows(Slot, Copy) of
        Known when Kind =:= duplicate ->
            replace(Slot, Known, [Row || lists:member(Row, Known)], [], Reason, Copy);
        [{Pid, _}] = Known ->
            replace(Slot, Known, Known, [], Reason, Copy);
        _ ->
            []
    end.

%%--------------------------------------------------------------------
%% Comparing with the replica

-spec compare(filter(), reason(), fun((change(), Acc) -> Acc), Acc, copy()) -> Acc.
compare(Is, Reason, Fun, Acc, #copy{kind = group} = Copy) ->
    %% All who left come first, group by group.
    Collect = fun(Slot, Now, Changes) -> reconcile(Slot, Now, Is, Reason, Copy) ++ Changes end,
    Left = fold_copy(Is, Collect, [], Copy),
    Present = fold_replica(Is, Collect, [], Copy),
    lists:foldl(Fun, Acc, lists:keysort(3, Left) ++ lists:keysort(3, Present));
compare(Is, Reason, Fun, Acc, Copy) ->
    Visit = fun(Slot, Now, A) -> lists:foldl(Fun, A, reconcile(Slot, Now, Is, Reason, Copy)) end,
    fold_replica(Is, Visit, fold_copy(Is, Visit, Acc, Copy), Copy).

-spec reconcile(slot(), InReplica :: [row()], filter(), reason(), copy()) -> [change()].
reconcile(Slot, Now, Is, Reason, #copy{kind = Kind} = Copy) ->
    Known = rows(Slot, Copy),
    case Kind =:= duplicate orelse lists:all(Is, Known ++ Now) of
        true ->
            Gone = lists:filter(Is, Known -- Now),
            replace(Slot, Known, Gone, lists:filter(Is, Now -- Known), Reason, Copy);
        false ->
            %% A unique name that goes from one member to another has an event of its own.
            []
    end.

%% Visits the slots of the copy that differ from the replica.
-spec fold_copy(filter(), visit(Acc), Acc, copy()) -> Acc.
fold_copy(Is, Visit, Acc, #copy{table = Table} = Copy) ->
    Each = fun({Slot, Known}, A) ->
        case lists:any(Is, Known) andalso read(Slot, Known, Copy) of
            Now when is_list(Now), Now =/= Known -> Visit(Slot, Now, A);
            _ -> A
        end
    end,
    ets:foldl(Each, Acc, Table).

%% Of groups and maps this finds only what is gone: fold_replica/4 reads their values.
-spec read(slot(), Known :: [row()], copy()) -> [row()].
read({Group, Pid}, Known, #copy{name = Name, kind = group}) ->
    [Row || holt_nif:has(Name, Group, Pid) =:= true, Row <- Known];
read(Key, Known, #copy{name = Name, kind = map}) ->
    [Row || holt_read:entry(Name, Key) =/= error, Row <- Known];
read(Key, Known, #copy{name = Name}) ->
    lookup(Name, Key, Known).

-spec lookup(Name :: atom(), Key :: term(), IfClosed :: [row()]) -> [row()].
lookup(Name, Key, IfClosed) ->
    case holt_read:lookup(Name, Key) of
        {invalid, _} -> IfClosed;
        Rows -> Rows
    end.

%% Visits the slots of the replica, which it reads in slices.
-spec fold_replica(filter(), visit(Acc), Acc, copy()) -> Acc.
fold_replica(_Is, Visit, Acc, #copy{name = Name, kind = map}) ->
    Each = fun({Key, Value}, A) -> Visit(Key, [{undefined, Value}], A) end,
    unless_closed(holt_read:fold_pairs(Name, Each, Acc), Acc);
fold_replica(Is, Visit, Acc, #copy{name = Name, kind = group} = Copy) ->
    Each = fun({Group, Pid, Meta}, A) ->
        {Slot, Row} = locate(Group, Pid, Meta, Copy),
        case Is(Row) of
            true -> Visit(Slot, [Row], A);
            false -> A
        end
    end,
    unless_closed(holt_read:fold(Name, terms, Each, Acc), Acc);
fold_replica(Is, Visit, Acc, Copy) ->
    fold_names(0, Is, Visit, Acc, Copy).

%% If the copy has a selected row of a key, that key has been compared.
-spec fold_names(Cursor :: non_neg_integer() | done, filter(), visit(Acc), Acc, copy()) -> Acc.
fold_names(done, _Is, _Visit, Acc, _Copy) ->
    Acc;
fold_names(Cursor, Is, Visit, Acc, #copy{name = Name} = Copy) ->
    case holt_nif:next(Name, Cursor, bare) of
        {invalid, _} ->
            Acc;
        {Slice, Next} ->
            Keys = lists:usort([Key || {Key, Pid, Value} <- Slice, Is({Pid, Value})]),
            New = [Key || Key <- Keys, not lists:any(Is, rows(Key, Copy))],
            Each = fun(Key, A) -> Visit(Key, lookup(Name, Key, []), A) end,
            fold_names(Next, Is, Visit, lists:foldl(Each, Acc, New), Copy)
    end.

%% An instance closes when it stops, and the subscriber stops with it.
-spec unless_closed({ok, Acc} | {invalid, holt_error:cause()}, Before :: Acc) -> Acc.
unless_closed({ok, Acc}, _Before) -> Acc;
unless_closed({invalid, _}, Before) -> Before.

%%--------------------------------------------------------------------
%% The table

-spec locate(Key :: term(), pid() | undefined, Value :: term(), copy()) -> {slot(), row()}.
locate(Group, Pid, Meta, #copy{kind = group}) -> {{Group, Pid}, {Pid, Meta}};
locate(Key, Pid, Value, #copy{}) -> {Key, {Pid, Value}}.

-spec key(slot(), copy()) -> term().
key({Group, _Pid}, #copy{kind = group}) -> Group;
key(Key, #copy{}) -> Key.

-spec replace(slot(), Known :: [row()], Gone :: [row()], New :: [row()], reason(), copy()) ->
    [change()].
replace(_Slot, _Known, [], [], _Reason, _Copy) ->
    [];
replace(Slot, Known, Gone, New, Reason, #copy{kind = Kind} = Copy) ->
    ok = store(Slot, lists:reverse(New, Known -- Gone), Copy),
    Key = key(Slot, Copy),
    case {Gone, New} of
        {[{Pid, _} = Former], [{Pid, _} = Row]} when Kind =/= duplicate ->
            [{updated, Reason, Key, Former, Row}];
        _ ->
            [{removed, Reason, Key, Row} || Row <- Gone] ++
                [{added, Reason, Key, Row} || Row <- New]
    end.

-spec rows(slot(), copy()) -> [row()].
rows(Slot, #copy{table = Table}) ->
    case ets:lookup(Table, Slot) of
        [{_, Rows}] -> Rows;
        [] -> []
    end.

-spec store(slot(), [row()], copy()) -> ok.
store(Slot, [], #copy{table = Table}) ->
    true = ets:delete(Table, Slot),
    ok;
store(Slot, Rows, #copy{table = Table}) ->
    true = ets:insert(Table, {Slot, Rows}),
    ok.
