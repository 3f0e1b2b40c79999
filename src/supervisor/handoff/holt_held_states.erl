%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The table of the handed-over states that this member holds.  {@link holt_custody} decides
%% how long each one stays.
-module(holt_held_states).

-export([keep/4, keep_sent/3, keep_for_winner/4, note_receipt/2, delete/2]).
-export([fetch/2, review/2, sweep/2, is_empty/1]).

-export_type([key/0]).

-type key() :: {Id :: term(), holt_custody:token()}.
-type copy() :: holt_custody:copy().

%% @doc Stores the state of a child that leaves this member.  If the child only passes through, the
%% copy that came with it stays.
-spec keep(Name :: atom(), key(), State :: binary(), holt_custody:history()) -> ok.
keep(Name, Key, State, History) ->
    Copy = new(Name, Key),
    _ = ets:insert_new(table(Name), {Key, Copy#{history := History}, State}),
    ok.

%% @doc Stores a state that a peer has sent ahead of its record.
-spec keep_sent(Name :: atom(), key(), State :: binary()) -> ok.
keep_sent(Name, Key, State) ->
    Copy = new(Name, Key),
    true = ets:insert(table(Name), {Key, Copy#{from := peer}, State}),
    ok.

%% @doc Stores the state of a copy that has lost a conflict.  The winner may come from a start on
%% the other side of a netsplit, so any origin will do, unless the state was moving already.
-spec keep_for_winner(Name :: atom(), key(), State :: binary(), holt_custody:history()) -> ok.
keep_for_winner(Name, Key, State, History) ->
    Origin =
        case ets:lookup(table(Name), Key) of
            [{_, #{origin := Known}, _}] -> Known;
            [] -> any
        end,
    Copy = (new(Name, Key))#{kind := losing, origin := Origin, history := History},
    true = ets:insert(table(Name), {Key, Copy, State}),
    ok.

-spec new(Name :: atom(), key()) -> copy().
new(Name, {Id, Token}) ->
    Kind =
        case is_integer(Token) of
            true -> moving;
            false -> spare
        end,
    #{
        token => Token,
        history => [],
        origin => origin(Name, Id),
        kind => Kind,
        from => own,
        since => erlang:monotonic_time(millisecond)
    }.

%% Another origin normally shows that the child was terminated and started anew.  But during a
%% netsplit, an unconfirmed claim can also lose to a start of the same id on the other side.
-spec origin(Name :: atom(), Id :: term()) -> holt_custody:origin() | any.
origin(Name, Id) ->
    case {holt_nif:child_get(Name, Id), holt_nif:child_origin(Name, Id)} of
        {{_, _, _, _, _, _, IsConfirmed}, {Actor, _} = Origin} when is_integer(Actor) ->
            case IsConfirmed orelse is_whole(Name) of
                true -> Origin;
                false -> any
            end;
        _NoRecord ->
            any
    end.

-spec is_whole(Name :: atom()) -> boolean().
is_whole(Name) ->
    case holt_nif:census(Name) of
        {Voters, Present} when is_integer(Voters) -> Present >= Voters;
        {invalid, _} -> false
    end.

%% @doc Notes that a process has a state.  The copy stays while the record names it: if that
%% process's node is lost before its record has spread, the next owner asks for the state again.
-spec note_receipt(Name :: atom(), key()) -> ok.
note_receipt(Name, Key) ->
    case ets:lookup(table(Name), Key) of
        [{_, #{kind := moving} = Copy, _}] ->
            _ = ets:update_element(table(Name), Key, {2, Copy#{kind := spare}}),
            ok;
        _ ->
            ok
    end.

-spec delete(Name :: atom(), key()) -> ok.
delete(Name, Key) ->
    true = ets:delete(table(Name), Key),
    ok.

-spec fetch(Name :: atom(), key()) -> binary() | none.
fetch(Name, Key) ->
    case ets:lookup(table(Name), Key) of
        [{_, _, State}] -> State;
        [] -> none
    end.

%% @doc Returns a copy, and the verdict on it by the record as it is now.
-spec review(Name :: atom(), key()) -> {holt_custody:verdict(), copy(), State :: binary()} | none.
review(Name, {Id, _Token} = Key) ->
    case ets:lookup(table(Name), Key) of
        [{_, Copy, State}] -> {holt_custody:verdict(Copy, record(Name, Id), settled), Copy, State};
        [] -> none
    end.

%% @doc Deletes the copies that are not needed any more, and returns those that are to be merged.
%% The `last' sweep of a member that stops also returns those whose children have no process yet.
-spec sweep(Name :: atom(), periodic | last) -> [key()].
sweep(Name, When) ->
    Now = erlang:monotonic_time(millisecond),
    Verdicts = [
        {holt_custody:verdict(Copy, record(Name, Id), age(Copy, When, Now)), Key, Copy}
     || [{Id, _} = Key, Copy] <- ets:match(table(Name), {'$1', '$2', '_'})
    ],
    Unneeded = [Key || {Verdict, Key, _} <- Verdicts, Verdict =:= release orelse Verdict =:= ended],
    lists:foreach(fun(Key) -> delete(Name, Key) end, Unneeded),
    Due = [Key || {merge, Key, _} <- Verdicts],
    Waiting = [{Key, Copy} || {wait, Key, Copy} <- Verdicts],
    case When of
        periodic ->
            ok = limit(Name, Waiting),
            Due;
        last ->
            Due ++ [Key || {Key, _} <- Waiting]
    end.

-spec age(copy(), periodic | last, Now :: integer()) -> integer() | settled.
age(#{since := Since}, periodic, Now) -> Now - Since;
age(_Copy, last, _Now) -> settled.

-spec limit(Name :: atom(), Waiting :: [{key(), copy()}]) -> ok.
limit(Name, Waiting) ->
    ById = maps:groups_from_list(fun({{Id, _}, _}) -> Id end, fun({_, Copy}) -> Copy end, Waiting),
    Discard = fun(Id, #{token := Token}) ->
        ok = delete(Name, {Id, Token}),
        holt_reports:child(Name, Id, {unmerged, too_many}, #{})
    end,
    Limit = fun(Id, Copies) ->
        lists:foreach(fun(Copy) -> Discard(Id, Copy) end, holt_custody:surplus(Copies))
    end,
    maps:foreach(Limit, ById).

-spec record(Name :: atom(), Id :: term()) -> holt_custody:child_record().
record(Name, Id) ->
    case {holt_child:read(Name, Id), holt_nif:child_origin(Name, Id)} of
        {{Owner, State, _}, {Actor, _} = Origin} when is_integer(Actor) -> {Owner, State, Origin};
        _ -> none
    end.

-spec is_empty(Name :: atom()) -> boolean().
is_empty(Name) ->
    ets:info(table(Name), size) =:= 0.

-spec table(Name :: atom()) -> ets:tid().
table(Name) ->
    map_get(states, holt_children:config(Name)).
