%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads and writes the record of a keeper's child.  Runs in the keeper.
-module(holt_keeper_record).

-include("../child/holt_if.hrl").
-include("holt_keeper.hrl").

-export([adopt/2, spec/1, with_backup/2, review/2, place/3, pin/1, pause/2, change_groups/3]).
-export([depart/3, finish/1, report/3]).

%% A child that moves again within this time takes along the versions of its previous move.
-define(INHERIT_MS, 5000).

-type changed() :: {ok, holt_nif:seq() | 0} | {error, not_found}.

%% @doc Returns the state of a keeper for a child that has run before, or exits.
-spec adopt(Name :: atom(), Id :: term()) -> #data{}.
adopt(Name, Id) ->
    #{quarantine_ms := Ms} = Config = holt_children:config(Name),
    Record = holt_child:read(Name, Id),
    case not holt_child:is_presumed_dead(Record, Config) andalso Record of
        {here, Said, #{restart := Restart, shutdown := Shutdown} = Child} ->
            _ = is_map_key(static, Child) andalso holt_children:notify_static(Name, {static, Id}),
            Status = ?IF({Said, Ms} =:= {quarantined, infinity}, quarantined, waiting),
            Move = holt_child:move(Said),
            Notes = [
                {arrived_ms, erlang:monotonic_time(millisecond)}
             || is_map_key(versions, Move)
            ],
            _ = is_pid(Said) andalso holt_reports:failover(Name, Id, Said),
            Data = #data{
                name = Name,
                id = Id,
                life = holt_lifecycle:new(Status, Restart, Shutdown),
                move = maps:remove(pinned, Move),
                notes = maps:from_list([{former, Said} || is_pid(Said)] ++ Notes)
            },
            _ = Status =:= quarantined andalso review(run, Data),
            ?IF(is_map_key(pinned, Move), pin(Data), Data);
        Other ->
            _ = Other =:= false andalso holt_nif:child_end(Name, Id),
            ok = holt_keepers:leave(Name, Id),
            exit({shutdown, {left, Id}})
    end.

%% @doc Returns the specification, if this member owns the child.
-spec spec(#data{}) -> [holt_child:child()].
spec(#data{name = Name, id = Id}) ->
    [Child || {here, _, Child} <- [holt_child:read(Name, Id)]].

-spec with_backup(holt_child:restart(), #data{}) -> #data{}.
with_backup(Restart, #data{name = Name, id = Id, notes = Notes} = Data) ->
    #{restart_temporary_on_node_down := IsKept} = holt_children:config(Name),
    case Restart =:= temporary andalso not IsKept andalso holt_nif:child_get(Name, Id) of
        {here, Value, _, _, _, _, _} -> Data#data{notes = Notes#{backup => Value}};
        _ -> Data
    end.

%% @doc Compares the record with the process after a task of the core.  A netsplit may have changed
%% the record.  `outranked': another copy has won.  `none': the child may not run here.
-spec review(Task :: run | stop, #data{}) -> {owner | outranked | none, #data{}}.
review(Task, #data{name = Name, id = Id, life = Life, notes = Notes} = Data) ->
    Pid = holt_lifecycle:pid(Life),
    case {holt_nif:child_get(Name, Id), holt_nif:children_quorate(Name)} of
        {{here, Value, _, _, _, _, IsConfirmed}, true} ->
            {Said, Child} = holt_child:decode(Value),
            Now = ?IF(is_pid(Pid), Pid, Said),
            IsRival = is_rival(Said, Data),
            _ = IsRival orelse holt_named:repair_groups(Id, Pid, Child, holt_children:config(Name)),
            Fitted = holt_named:for_members(Id, Child, holt_children:config(Name)),
            %% A child that was given to this member is confirmed only once this member claims it.
            IsCurrent = Now =:= Said andalso IsConfirmed andalso Fitted =:= Child,
            IsLost =
                IsRival orelse (not IsCurrent andalso say(Now, Fitted, false, Data) =:= exists),
            {?IF(IsLost, outranked, owner), Data};
        {{absent, _, _, _, _, _, _}, true} when Task =:= run ->
            {owner, Data};
        %% While a netsplit heals, the winner's record may arrive before its member is visible.
        {{Owner, _, _, _, _, _, _}, true} when Owner =/= here ->
            {outranked, Data};
        {none, true} when is_pid(Pid), is_map_key(backup, Notes) ->
            %% The other side of a netsplit has presumed this temporary child dead.
            {_, Child} = holt_child:decode(map_get(backup, Notes)),
            {hd([owner || {ok, _} <- [say(Pid, Child, true, Data)]] ++ [none]), Data};
        _ ->
            {none, Data}
    end.

%% A move that this keeper has not seen, with a state or the versions of a saved one, comes from
%% another copy.  That copy has won, and was moved here before this one had been stopped.
-spec is_rival(holt_child:state(), #data{}) -> boolean().
is_rival(Said, #data{move = Move, life = Life}) ->
    Theirs = maps:with([state, held, versions], holt_child:move(Said)),
    Theirs =/= #{} andalso
        (is_pid(holt_lifecycle:pid(Life)) orelse Theirs =/= maps:with(maps:keys(Theirs), Move)).

%% @doc Returns the task that chooses a member, or `here' if nothing speaks against this one.
-spec place(holt_lifecycle:why(), pid() | none, #data{}) ->
    here | fun(() -> {holt_lifecycle:event(), holt_child:move()}).
place(Why, Pid, #data{name = Name, id = Id, move = Move, notes = Notes} = Data) ->
    Record = holt_child:read(Name, Id),
    Specs = [Child || {_, _, Child} <- [Record]],
    Stays =
        case {Why, Record} of
            {start, {here, _, Child}} -> holt_placement:starts_here(Name, Child, Move);
            {start, _} -> true;
            {conflict, {here, Said, _}} -> not is_rival(Said, Data);
            {balance, _} -> is_map_key(pinned, Notes) andalso pin(Data) =:= Data;
            _ -> false
        end,
    Task = fun() ->
        Profile = holt_handoff:profile(Name, Pid, Specs, Why),
        {Place, Fitted} = holt_placement:place(Name, Id, Why, Record, Move, Profile),
        {{placed, Place, Fitted}, mark(Why, Place, maps:remove(pinned, Move))}
    end,
    ?IF(Stays, here, Task).

-spec mark(holt_lifecycle:why(), holt_placement:place(), Move) -> Move when
    Move :: holt_child:move().
mark({request, _}, {to, _, _}, Move) -> Move#{pinned => true};
mark(rescue, {to, _, _}, Move) -> Move#{tried => [node() | maps:get(tried, Move, []) -- [node()]]};
mark(_Why, _Place, Move) -> Move.

%% @doc Makes active redistribution leave the child where it is until the members change.
-spec pin(#data{}) -> #data{}.
pin(#data{name = Name, notes = Notes} = Data) ->
    Data#data{notes = Notes#{pinned => erlang:phash2(holt_attributes:all(Name))}}.

%% @doc Writes that the child has no process.  A state that was handed over stays in the record.
-spec pause(waiting | restarting | quarantined, #data{}) -> #data{}.
pause(Status, #data{move = Move} = Data) ->
    Stored = holt_transfer:stored(Move),
    State =
        case {Status, maps:with([state, held], Stored) =:= #{}} of
            {waiting, _} -> holt_child:moving(line, Stored);
            {_, true} -> Status;
            {_, false} -> holt_child:moving(line, Stored#{failed => true})
        end,
    _ = [say(State, Child, false, Data) || Child <- spec(Data)],
    Data.

-spec change_groups(holt_named:change(), pid() | none, #data{}) ->
    {ok, holt_nif:seq() | 0} | {error, term()}.
change_groups(Change, Pid, #data{name = Name, id = Id} = Data) ->
    case holt_child:read(Name, Id) of
        {here, State, Child} ->
            Save = fun(Changed) -> say(State, Changed, false, Data) end,
            holt_named:change_groups(Id, Change, Pid, Child, Save, holt_children:config(Name));
        _ ->
            {error, not_found}
    end.

%% @doc Passes on a child whose process has exited.  If the target has gone, the child stays for
%% another keeper to place.  If another copy has won, that copy gets the state.
-spec depart(holt_nif:member() | line | here, State :: binary() | none, #data{}) -> changed().
depart(To, State, #data{name = Name, id = Id, move = Before, notes = Notes} = Data) ->
    Move = ?IF(is_binary(State), (maps:remove(held, Before))#{state => State}, Before),
    Record = holt_keepers:has(Name, Id) andalso holt_child:read(Name, Id),
    IsOwner = [Said || {here, Said, _} <- [Record], not is_rival(Said, Data)] =/= [],
    Target = ?IF(To =:= line orelse lists:member(To, holt_placement:takers(Name)), To, here),
    _ = is_map_key(began, Notes) andalso report({moved, Target, Move}, none, Data),
    case Record of
        {_, Said, Child} when IsOwner ->
            ok = holt_children:notify(Name, {done, {conflict, Id}, ok}),
            Kept = maps:with([groups, more_groups, names], Child),
            give(Target, Said, maps:merge(maps:get(replacement, Notes, Child), Kept), Move, Data);
        _ ->
            ok = holt_children:notify(Name, {merge, Id, ?IF(is_tuple(Record), Move, #{})}),
            {ok, 0}
    end.

-spec give(
    holt_nif:member() | line | here, holt_child:state(), holt_child:child(), Move, #data{}
) ->
    changed()
when
    Move :: holt_child:move().
give(To, Said, Child, Move, #data{name = Name, id = Id, notes = Notes} = Data) ->
    IsRecent = [At || #{arrived_ms := At} <- [Notes], holt_deadline:left(At + ?INHERIT_MS) > 0],
    Inherited = hd([Versions || IsRecent =/= [], #{versions := #{} = Versions} <- [Move]] ++ [#{}]),
    Versions = maps:merge(Inherited, holt_causal:versions(Name)),
    Spec = holt_named:for_target(Id, To, Child, holt_children:config(Name)),
    Sent = holt_transfer:send(Name, Id, To, Spec, maps:remove(failed, Move)),
    Moving = fun(Carried) -> holt_child:moving(hd([To, line] -- [here]), Carried) end,
    IsKept = {Said, map_get(quarantine_ms, holt_children:config(Name))} =:= {quarantined, infinity},
    IsWritten = not IsKept orelse is_map_key(replacement, Notes),
    case IsWritten andalso say(Moving(Sent#{versions => Versions}), Spec, false, Data) of
        {error, {too_large, _, _}} ->
            %% The record has no room for the versions, so the sender waits for them.
            _ = [holt_replica:barrier(Of, ?INHERIT_MS) || {Of, _, _} <- maps:values(Versions)],
            _ = say(Moving(maps:remove(versions, Sent)), Spec, false, Data),
            ok;
        _ ->
            ok
    end,
    changed(?IF(To =/= here, holt_placement:give(Name, Id, To), {ok, 0})).

%% @doc Ends the record.
-spec finish(#data{}) -> changed().
finish(#data{name = Name, id = Id} = Data) ->
    ok = report(ended, none, Data),
    changed(holt_keepers:has(Name, Id) andalso holt_named:end_record(Name, Id)).

-spec changed(term()) -> changed().
changed({ok, Seq}) -> {ok, Seq};
changed(_) -> {error, not_found}.

%% @doc Logs a step in the child's life, and emits its telemetry event.
-spec report(term(), pid() | none, #data{}) -> ok.
report({silent, Member}, _Pid, #data{name = Name}) ->
    holt_readiness:silent(Name, Member);
report(What, Pid, #data{name = Name, id = Id, notes = Notes}) ->
    holt_reports:child(Name, Id, What, Notes#{pid => Pid}).

%% The keeper of an instance that has ended leaves the record to the keepers of the next one.
-spec say(holt_child:state(), holt_child:child(), IsNew :: boolean(), #data{}) ->
    {ok, holt_nif:seq()} | exists | {error, term()}.
say(State, Child, IsNew, #data{name = Name, id = Id}) ->
    case holt_keepers:has(Name, Id) of
        true -> holt_child:write(Name, Id, State, Child, IsNew);
        false -> exists
    end.
