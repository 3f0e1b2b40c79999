%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads and writes the record of a keeper's child.  Runs in the keeper.
-module(holt_keeper_record).

-include("holt_keeper.hrl").

-export([adopt/2, spec/1, with_backup/2, review/2, dismiss/1, note_conflict/1, place/3, pin/1]).
-export([withdraw/1]).
-export([pause/2, change_groups/3, announce_static/3, depart/3, finish/1, report/3]).

%% A child that moves again within this time takes along the versions of its previous move.
-define(INHERIT_MS, 5000).

-type target() :: holt_nif:member() | line | here.
-type token() :: holt_revocation:token() | none.
-type placed() :: {holt_lifecycle:event(), holt_child:move()}.
-type changed() :: {ok, holt_nif:seq() | 0} | {error, not_found}.

%% @doc Returns the state of a keeper for a child that has run before, or exits.
-spec adopt(Name :: atom(), Id :: term()) -> #data{}.
adopt(Name, Id) ->
    _ = holt_revocation:review(Name, Id),
    Record = holt_child:read(Name, Id),
    case {holt_child:is_presumed_dead(Record, holt_children:config(Name)), Record} of
        {false, {here, Said, Child}} ->
            ok = announce_static(Name, Id, Child),
            #data{notes = Notes} = Data = adopt(Name, Id, Said, Child),
            Data#data{notes = Notes#{doubts_ignore => true}};
        {true, {here, _, _}} ->
            _ = holt_nif:child_end(Name, Id),
            leave(Name, Id);
        _NotOurs ->
            leave(Name, Id)
    end.

-spec adopt(Name :: atom(), Id :: term(), holt_child:state(), holt_child:child()) -> #data{}.
adopt(Name, Id, Said, #{restart := Restart, shutdown := Shutdown} = Child) ->
    Life = holt_lifecycle:new(waiting, Restart, Shutdown, self()),
    Data = #data{name = Name, id = Id, life = Life},
    case {Said, holt_children:config(Name)} of
        {quarantined, #{quarantine_ms := infinity}} ->
            %% No start will claim the record, so the review does.
            Quarantined = Data#data{
                life = holt_lifecycle:new(quarantined, Restart, Shutdown, self())
            },
            _ = review(run, Quarantined),
            Quarantined;
        {Former, _} when is_pid(Former) ->
            ok = holt_reports:failover(Name, Id, Former),
            Data#data{notes = #{former => Former}};
        _ ->
            note_target(Child, arrive(holt_child:move(Said), Data))
    end.

-spec note_target(holt_child:child(), #data{}) -> #data{}.
note_target(Child, #data{name = Name, move = Move, notes = Notes} = Data) ->
    case maps:get(to, Move, line) =:= {Name, node()} andalso not holt_child:is_packed(Child) of
        true -> Data#data{notes = Notes#{sent_here => true}};
        false -> Data
    end.

-spec arrive(holt_child:move(), #data{}) -> #data{}.
arrive(#{pinned := _} = Move, Data) ->
    pin(arrive(maps:remove(pinned, Move), Data));
arrive(#{versions := _} = Move, Data) ->
    Data#data{move = Move, notes = #{arrived_ms => erlang:monotonic_time(millisecond)}};
arrive(Move, Data) ->
    Data#data{move = Move}.

-spec leave(Name :: atom(), Id :: term()) -> no_return().
leave(Name, Id) ->
    ok = holt_keepers:leave(Name, Id),
    exit({shutdown, {review, Id}}).

%% @doc Tells {@link holt_static} that this member now has a static child.
-spec announce_static(Name :: atom(), Id :: term(), holt_child:child()) -> ok.
announce_static(Name, Id, #{static := _}) -> holt_children:notify_static(Name, {static, Id});
announce_static(_Name, _Id, _Child) -> ok.

%% @doc Returns the specification, if this member owns the child.
-spec spec(#data{}) -> [holt_child:child()].
spec(#data{name = Name, id = Id}) ->
    case holt_child:read(Name, Id) of
        {here, _, Child} -> [Child];
        _ -> []
    end.

-spec with_backup(holt_child:restart(), #data{}) -> #data{}.
with_backup(Restart, #data{name = Name, id = Id, notes = Notes} = Data) ->
    #{restart_temporary_on_node_down := IsKept} = holt_children:config(Name),
    case Restart =:= temporary andalso not IsKept andalso holt_nif:child_get(Name, Id) of
        {here, Value, _, _, _, _, _} -> Data#data{notes = Notes#{backup => Value}};
        _ -> Data
    end.

%% @doc Compares the record with the process after a task of the core.  A netsplit may have changed
%% the record.  `outranked': another copy has won.  `none': the child may not run here.  The task is
%% `ended' if this node has ended the record.
-spec review(Task :: run | stop | ended, #data{}) -> {owner | outranked | none, #data{}}.
review(Task, #data{name = Name, id = Id, life = Life, notes = Notes} = Data) ->
    Pid = holt_lifecycle:pid(Life),
    case {holt_nif:child_get(Name, Id), holt_nif:children_quorate(Name)} of
        {{here, Value, _, _, _, _, IsConfirmed}, true} ->
            {Said, Child} = holt_child:decode(Value),
            case is_rival(Said, Data) of
                true -> {outranked, dismiss(Data)};
                false -> {reassert(Said, Child, IsConfirmed, Data), Data}
            end;
        {{absent, _, _, _, _, _, _}, true} when Task =:= run ->
            {owner, Data};
        %% While a netsplit heals, the winner's record may arrive before its member is visible.
        {{Owner, _, _, _, _, _, _}, true} when Owner =/= here ->
            _ = is_pid(Pid) andalso holt_marks:watch_writes(),
            {outranked, Data};
        {none, true} when is_pid(Pid), is_map_key(backup, Notes) ->
            %% The other side of a netsplit has presumed this temporary child dead.
            {_, Child} = holt_child:decode(map_get(backup, Notes)),
            case say(Pid, Child, true, Data) of
                {ok, _} -> {owner, Data};
                _ -> {none, Data}
            end;
        {none, true} when Task =/= ended ->
            case holt_nif:child_verdict(Name, Id) of
                superseded -> {none, dismiss(Data)};
                _ -> {none, Data}
            end;
        _ ->
            {none, Data}
    end.

%% Writes the record again unless it is current.  A child that was given to this member is confirmed
%% only once this member claims it.
-spec reassert(holt_child:state(), holt_child:child(), IsConfirmed :: boolean(), #data{}) ->
    owner | outranked.
reassert(Said, Child, IsConfirmed, #data{name = Name, id = Id, life = Life} = Data) ->
    Config = holt_children:config(Name),
    Pid = holt_lifecycle:pid(Life),
    _ = holt_named:repair_groups(Id, Pid, Child, Config),
    State =
        case Pid of
            none -> Said;
            _ -> Pid
        end,
    case State =:= Said andalso IsConfirmed of
        true ->
            owner;
        false ->
            case say(State, Child, false, Data) of
                exists -> outranked;
                _ -> owner
            end
    end.

%% Returns whether a record of this member comes from another copy.  That copy has won.  It was then
%% moved here, or its node was lost, before this one had been stopped.
-spec is_rival(holt_child:state(), #data{}) -> boolean().
is_rival(_Said, #data{notes = #{dismissed := true}}) ->
    true;
is_rival(Said, #data{name = Name, life = Life}) when is_pid(Said) ->
    case holt_lifecycle:pid(Life) of
        Pid when Pid =:= Said; Pid =:= none -> false;
        Pid -> not is_renamed(Said, Pid, Name)
    end;
is_rival(Said, #data{move = Move, life = Life}) ->
    Theirs = maps:with([state, held, versions], holt_child:move(Said)),
    Theirs =/= #{} andalso
        (is_pid(holt_lifecycle:pid(Life)) orelse Theirs =/= maps:with(maps:keys(Theirs), Move)).

%% After distribution has started or stopped, the record has the process under the node's former
%% name.  Its number is the same, but so may be that of a process on a peer.
-spec is_renamed(Said :: pid(), pid(), Name :: atom()) -> boolean().
is_renamed(Said, Pid, Name) ->
    [_, SaidNumber] = string:split(pid_to_list(Said), "."),
    [_, Number] = string:split(pid_to_list(Pid), "."),
    SaidNumber =:= Number andalso
        not lists:member(node(Said), holt_view:nodes(holt_view:all(Name)) -- [node()]).

%% @doc Makes the process a duplicate for good, whatever the record says from now on.
-spec dismiss(#data{}) -> #data{}.
dismiss(#data{life = Life, notes = Notes} = Data) ->
    _ = [holt_duplicate:note_copy(Pid) || Pid <- [holt_lifecycle:pid(Life)], is_pid(Pid)],
    Data#data{notes = Notes#{dismissed => true}}.

%% @doc Takes a stale process out of the record, since it may be slow to stop.  If another member
%% may run a copy, that member gets the child.
-spec withdraw(#data{}) -> ok.
withdraw(#data{name = Name, id = Id} = Data) ->
    To =
        case holt_nif:child_displaced(Name, Id) of
            {ok, Member} -> Member;
            _ -> here
        end,
    case holt_child:read(Name, Id) of
        {here, Said, Child} when is_pid(Said) ->
            lists:foreach(fun holt_duplicate:note_copy/1, holt_keepers:process(Name, Id)),
            Written = say(moving(To, #{}), Child, false, Data),
            _ = [holt_placement:give(Name, Id, To) || To =/= here, {ok, _} <- [Written]],
            ok;
        _ ->
            ok
    end.

%% @doc Dismisses the process when its turn to stop has come, unless the record names it again.
-spec note_conflict(#data{}) -> #data{}.
note_conflict(#data{name = Name, id = Id} = Data) ->
    case holt_child:read(Name, Id) of
        {here, Said, _} ->
            case is_rival(Said, Data) of
                true -> dismiss(Data);
                false -> Data
            end;
        {_Elsewhere, _, _} ->
            dismiss(Data);
        none ->
            Data
    end.

%% @doc Chooses a member, or returns a task that does so if that may take time.
-spec place(holt_lifecycle:why(), pid() | none, #data{}) ->
    {placed() | fun(() -> placed()), #data{}}.
place(Why, none, #data{notes = #{sent_here := _} = Notes} = Data) ->
    place(Why, none, Data#data{notes = maps:remove(sent_here, Notes)});
place(Why, none, #data{name = Name, id = Id} = Data) ->
    {place(Why, none, holt_child:read(Name, Id), Data), Data};
place(Why, Pid, #data{name = Name, id = Id, notes = Notes} = Data) ->
    case holt_nif:child_get(Name, Id) of
        {Owner, Value, _, _, _, _, _} ->
            {Said, Child} = holt_child:decode(Value),
            Noted = Data#data{notes = Notes#{record => {Said, Value}}},
            {place(Why, Pid, {Owner, Said, Child}, Data), Noted};
        _ ->
            {place(Why, Pid, none, Data), Data}
    end.

-spec place(holt_lifecycle:why(), pid() | none, Record :: tuple() | none, #data{}) ->
    placed() | fun(() -> placed()).
place(Why, Pid, Record, #data{name = Name, id = Id, move = Move, notes = Notes} = Data) ->
    Specs =
        case Record of
            {_, _, Spec} -> [Spec];
            none -> []
        end,
    Stays =
        case {Why, Record} of
            {start, {here, State, Child}} -> holt_placement:starts_here(Name, State, Child, Move);
            {start, _} -> true;
            {conflict, {_, _, _}} -> not is_map_key(dismissed, Notes);
            {balance, _} -> is_map_key(pinned, Notes) andalso pin(Data) =:= Data;
            _ -> false
        end,
    Keeper = self(),
    Task = fun() ->
        Profile = holt_probe:profile(Name, Pid, Specs, Why),
        {Place, Fitted} = holt_placement:place(Name, Id, Why, Record, Move, Profile),
        Next = with_read(holt_settling:read_maps(Name, Keeper, Pid), maps:remove(pinned, Move)),
        {{placed, Place, Fitted}, mark(Name, Why, Place, Next)}
    end,
    case Stays of
        true ->
            {{placed, here, holt_lifecycle:unaware()}, Move};
        false ->
            case holt_placement:may_wait(Name, Why, Specs) of
                true -> Task;
                false -> Task()
            end
    end.

-spec with_read(Maps :: [atom()], Move) -> Move when Move :: holt_child:move().
with_read([], Move) -> Move;
with_read(Maps, Move) -> Move#{read => Maps}.

-spec mark(Name :: atom(), holt_lifecycle:why(), holt_placement:place(), Move) -> Move when
    Move :: holt_child:move().
mark(_Name, {request, _}, {to, _, _}, Move) -> Move#{pinned => true};
mark(Name, rescue, {to, _, _}, Move) -> holt_trials:leave(Name, Move);
mark(_Name, _Why, _Place, Move) -> Move.

%% @doc Makes active redistribution leave the child where it is until the members change.
-spec pin(#data{}) -> #data{}.
pin(#data{name = Name, notes = Notes} = Data) ->
    Data#data{notes = Notes#{pinned => erlang:phash2(holt_attributes:all(Name))}}.

%% @doc Writes that the child has no process.  A state that was handed over stays in the record.
-spec pause(waiting | restarting | quarantined, #data{}) -> #data{}.
pause(Status, #data{name = Name, move = Move} = Data) ->
    #{replace_failing := MayReplace} = holt_children:config(Name),
    IsReplaceable = MayReplace andalso holt_failing:lacks_code(Data),
    Stored = holt_transfer:stored(Move),
    State =
        case {Status, maps:with([state, held], Stored) =:= #{}} of
            {waiting, _} when IsReplaceable -> holt_child:moving(line, Stored#{failed => true});
            {waiting, _} -> holt_child:moving(line, Stored);
            {_, true} -> Status;
            {_, false} -> holt_child:moving(line, Stored#{failed => true})
        end,
    lists:foreach(fun(Child) -> say(State, Child, false, Data) end, spec(Data)),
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
%% another keeper to place.  If another copy has won, that copy gets the state.  Also returns where
%% the child has gone, which is `here' unless this call has given it away.
-spec depart(target(), State :: binary() | none, #data{}) -> {changed(), target()}.
depart(Chosen, State, #data{name = Name, notes = Notes} = Data) ->
    Move = holt_keeper_history:next_move(State, Data),
    To =
        case Chosen =:= line orelse holt_placement:is_taker(Name, Chosen) of
            true -> Chosen;
            false -> here
        end,
    case Notes of
        #{began := _} -> ok = report({moved, To, Move}, none, Data);
        #{} -> ok
    end,
    case give_as_placed(To, Move, Data) of
        {ok, _Seq} = Given -> {Given, To};
        error -> give_current(To, Move, Data)
    end.

%% Most records stay as they were when the target was chosen.  A state is left to give_current/3,
%% because it has to be sent before the write, and only if the child is still this member's.
-spec give_as_placed(target(), holt_child:move(), #data{}) -> {ok, holt_nif:seq()} | error.
give_as_placed(To, Move, #data{notes = #{record := {Said, Value}} = Notes} = Data) when
    To =/= here,
    is_pid(Said),
    not (is_map_key(state, Move) orelse is_map_key(held, Move)),
    not (is_map_key(replacement, Notes) orelse is_map_key(dismissed, Notes))
->
    #data{name = Name, id = Id} = Data,
    State = moving(To, (maps:remove(failed, Move))#{versions => versions(Move, Data)}),
    case holt_keepers:has(Name, Id) of
        true -> holt_child:pass_unchanged(Name, Id, State, Value, holt_placement:actor(Name, To));
        false -> error
    end;
give_as_placed(_To, _Move, _Data) ->
    error.

-spec give_current(target(), holt_child:move(), #data{}) -> {changed(), target()}.
give_current(To, Move, #data{name = Name, id = Id} = Data) ->
    case holt_keepers:has(Name, Id) andalso holt_nif:child_get(Name, Id) of
        {here, Value, _, _, _, _, _} -> give(To, Value, Move, Data);
        {_Elsewhere, _, _, _, _, _, _} -> merge(Move, Data);
        _Ended -> {{ok, 0}, here}
    end.

-spec merge(holt_child:move(), #data{}) -> {changed(), here}.
merge(Move, #data{name = Name, id = Id}) ->
    ok = holt_transfer:send_to_winner(Name, Id, Move),
    {{ok, 0}, here}.

-spec next_spec(holt_child:child(), holt_keeper:notes()) -> holt_child:child().
next_spec(Child, #{replacement := New}) ->
    maps:merge(maps:with([groups, more_groups, names], Child), New);
next_spec(Child, _Notes) ->
    Child.

%% A quarantine without an end goes along with the child, unless that has a new specification.
-spec give(target(), Value :: binary(), holt_child:move(), #data{}) -> {changed(), target()}.
give(To, Value, Move, #data{name = Name, notes = Notes} = Data) ->
    {Said, Child} = holt_child:decode(Value),
    IsReplaced = is_map_key(replacement, Notes) orelse is_map_key(makes_way, Move),
    case {is_rival(Said, Data), Said, holt_children:config(Name)} of
        {true, _, _} ->
            merge(Move, Data);
        {false, quarantined, #{quarantine_ms := infinity}} when not IsReplaced ->
            give_unchanged(To, Data);
        _ ->
            case write_move(To, next_spec(Child, Notes), holt_child:token(Value), Move, Data) of
                {ok, _Seq} = Given when To =/= here -> {Given, To};
                _ -> give_unchanged(To, Data)
            end
    end.

-spec give_unchanged(target(), #data{}) -> {changed(), target()}.
give_unchanged(here, _Data) ->
    {{ok, 0}, here};
give_unchanged(To, #data{name = Name, id = Id}) ->
    case holt_placement:give(Name, Id, To) of
        {ok, _Seq} = Given -> {Given, To};
        _ -> {{error, not_found}, here}
    end.

-spec write_move(target(), holt_child:child(), token(), holt_child:move(), #data{}) ->
    holt_child:written().
write_move(To, Child, Token, Move, #data{name = Name, id = Id} = Data) ->
    Versions = versions(Move, Data),
    Sent = holt_transfer:send(Name, Id, To, Child, maps:remove(failed, Move)),
    case pass(To, Child, Token, Sent#{versions => Versions}, Data) of
        {error, {too_large, _, _}} ->
            %% The record has no room for the versions, so the sender waits for them.
            _ = [holt_replica:barrier(Of, ?INHERIT_MS) || {Of, _, _} <- maps:values(Versions)],
            pass(To, Child, Token, maps:without([versions, history], Sent), Data);
        Written ->
            Written
    end.

%% Sending a state takes time, in which the target may have gone, or this instance.
-spec pass(target(), holt_child:child(), token(), holt_child:move(), #data{}) ->
    holt_child:written().
pass(here, Child, _Token, Move, Data) ->
    say(moving(here, Move), Child, false, Data);
pass(To, Child, Token, Move, #data{name = Name, id = Id}) ->
    Actor = holt_placement:actor(Name, To),
    case holt_keepers:has(Name, Id) of
        true -> holt_child:pass(Name, Id, moving(To, Move), Child, Token, Actor);
        false -> exists
    end.

-spec moving(target(), holt_child:move()) -> holt_child:state().
moving(here, Move) -> holt_child:moving(line, Move);
moving(To, Move) -> holt_child:moving(To, Move).

-spec versions(holt_child:move(), #data{}) -> holt_causal:versions().
versions(Move, #data{name = Name, notes = Notes}) ->
    maps:merge(inherited(Move, Notes), holt_causal:versions(Name)).

-spec inherited(holt_child:move(), holt_keeper:notes()) -> holt_causal:versions().
inherited(#{versions := #{} = Versions}, #{arrived_ms := At}) ->
    case holt_deadline:left(At + ?INHERIT_MS) of
        0 -> #{};
        _ -> Versions
    end;
inherited(_Move, _Notes) ->
    #{}.

%% @doc Ends the record.
-spec finish(#data{}) -> changed().
finish(#data{name = Name, id = Id} = Data) ->
    ok = report(ended, none, Data),
    ok = holt_children:notify_observer(Name, {ended, self()}),
    case holt_keepers:has(Name, Id) of
        true -> changed(holt_named:end_record(Name, Id));
        false -> {error, not_found}
    end.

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
