%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Stops a keeper's child, and writes to its record what becomes of it.
%% Runs in the process of {@link holt_keeper}.
-module(holt_keeper_stop).

-include("holt_keeper.hrl").

-export([cause/2, end_process/3, finish/1, lost/3, release/2, stop/3, stop/4]).
-export([take_lost/1, take_state/2]).

-import(holt_keeper_record, [moving/2, now_ms/0, record/2, record_groups/2, say/3]).

%% An exit that follows the loss of a name within the registry's grace time and this margin is not
%% the child's own.  The margin lets a supervisor escalate the loss of a grandchild.
-define(LOST_MS, 5000).

%% A crash so soon after a process was given a state is blamed on that state.
-define(STATE_MS, 1000).

%% A child that moves again within this time takes along the versions of its previous move.
-define(INHERIT_MS, 5000).

-spec lost(holt_lineage:refusal(), GraceMs :: pos_integer(), #data{}) -> #data{}.
lost(Refusal, GraceMs, Data) ->
    Data#data{lost = {Refusal, now_ms() + GraceMs + ?LOST_MS}}.

-spec take_lost(#data{}) -> #data{}.
take_lost(Data) ->
    receive
        {name_lost, _, Refusal, _, GraceMs} -> take_lost(lost(Refusal, GraceMs, Data))
    after 0 -> Data
    end.

%% Says what made the process exit.  Nothing that holt does to a process counts as its own exit.
%% Named processes may run before the user's application has started and after it has stopped, so
%% a crash while the node boots or shuts down is not their own either.
-spec cause(Reason :: term(), #data{}) -> own | holt | excused | node_stops.
cause(Reason, #data{name = Name, lost = Lost, asked = IsAsked, given_ms = GivenMs}) ->
    #{handoff := Handoff, names := Names} = Config = holt_children:config(Name),
    IsCrash = not holt_error:is_orderly(Reason),
    IsOurs = IsAsked orelse (Lost =/= none andalso now_ms() =< element(2, Lost)),
    IsOnState = GivenMs =/= none andalso now_ms() - GivenMs < ?STATE_MS andalso Reason =/= killed,
    IsOnHandoff = IsOnState orelse (Handoff andalso holt_handoff:caused(Reason, Config)),
    case Names =/= none andalso (IsCrash orelse Reason =:= shutdown) andalso init:get_status() of
        {stopping, _} -> node_stops;
        _ when IsOurs -> holt;
        {starting, Progress} when Progress =/= started -> excused;
        _ when IsCrash, IsOnHandoff -> excused;
        _ -> own
    end.

%% Stops the child, writes its fate to the record, and exits.
-spec stop(holt_keeper:fate(), Reason :: term(), #data{}) -> no_return().
stop(Fate, Reason, Data) ->
    stop(none, Fate, Reason, Data).

%% The same with a reply, after which the id may be started again.
-spec stop(gen_server:from() | none, holt_keeper:fate(), Reason :: term(), #data{}) -> no_return().
stop(From, Fate, Reason, #data{name = Name, id = Id} = Data) ->
    Ready = prepare(Fate, Data),
    _ = Fate =:= finish orelse Fate =:= leave orelse obey_removal(Ready),
    Final = end_process(Reason, Fate, Ready),
    Settled = settle(Final, last_requests(Ready)),
    ok = holt_keepers:leave(Name, Id),
    _ = From =:= none orelse gen_server:reply(From, Settled),
    exit({shutdown, {left, Id}}).

%% The process may have unregistered itself while it was asked for its state.
-spec obey_removal(#data{}) -> ok.
obey_removal(Data) ->
    receive
        {'$gen_call', From, release} -> release(From, Data);
        {'$gen_call', From, {stop, finish, Why}} -> stop(From, finish, Why, Data)
    after 0 -> ok
    end.

%% A member that stops or is drained gives its children away even if they do not hand over.
-spec prepare(holt_keeper:fate(), #data{}) -> #data{}.
prepare(give, #data{name = Name, id = Id} = Data) ->
    case holt_nif:members(Name) =/= [{Name, node()}] andalso take_state(ask, Data) of
        {ok, Ready} ->
            Ready;
        {error, Why} when Why =/= ignored ->
            ok = holt_reports:handoff_failed(Name, Id, stops, Why),
            Data;
        _ ->
            Data
    end;
prepare(_Fate, Data) ->
    Data.

%% Adds a state to the move: the given one, or the one that the process hands over.
-spec take_state(ask | binary(), #data{}) -> {ok, #data{}} | {error, holt_handoff:refusal()}.
take_state(ask, #data{name = Name, id = Id, child = Pid} = Data) ->
    #{handoff := Handoff} = Config = holt_children:config(Name),
    case Handoff andalso is_pid(Pid) andalso holt_handoff:request(Pid, Config) of
        false ->
            {ok, Data};
        restart ->
            {ok, Data#data{asked = true}};
        {resume, State} ->
            Record = holt_child:read(Name, Id),
            case [holt_handoff:pack(State, Child, Config) || {_, _, Child} <- [Record]] of
                [{ok, Packed}] -> take_state(Packed, Data);
                [TooLarge] -> TooLarge;
                [] -> {ok, Data}
            end;
        {exited, Reason} ->
            %% A process that does not know the request crashes on it.
            {ok, Data#data{asked = Reason =/= noproc andalso not holt_error:is_orderly(Reason)}};
        Refused ->
            Refused
    end;
take_state(Packed, #data{move = Move} = Data) ->
    {ok, Data#data{move = Move#{state => Packed}, asked = true}}.

%% What the process has asked for without waiting, up to its exit.
-spec last_requests(#data{}) -> #data{}.
last_requests(#data{move = Move} = Data) ->
    receive
        {'$gen_cast', {groups, Change}} ->
            _ = record_groups(Change, Data),
            last_requests(Data);
        {'$gen_cast', {move, _, Packed}} ->
            last_requests(Data#data{move = Move#{state => Packed}})
    after 0 -> Data
    end.

%% Ends the record, and lets the process live on without a keeper.
-spec release(gen_server:from(), #data{}) -> no_return().
release(From, #data{name = Name, id = Id, child = Pid} = Data) ->
    _ = is_pid(Pid) andalso holt_named:detach(Id, Pid, holt_children:config(Name)),
    {links, Links} = process_info(self(), links),
    lists:foreach(fun erlang:unlink/1, Links),
    stop(From, finish, shutdown, Data#data{child = quarantined}).

%% As a supervisor does: the reason, some time, and an end.  One that has ended for good by itself,
%% just before, is not to go on elsewhere.
-spec end_process(Reason :: term(), holt_keeper:fate(), #data{}) -> holt_keeper:fate().
end_process(_Reason, Fate, #data{child = Child}) when not is_pid(Child) ->
    Fate;
end_process(Reason, Fate, #data{child = Pid, name = Name, id = Id} = Data) ->
    #data{shutdown = Shutdown, restart = Restart} = Data,
    Result =
        case Fate =/= finish andalso holt_handoff:dismiss(Pid, holt_children:config(Name)) of
            true -> stopped;
            false -> holt_child_process:stop(Pid, Reason, Shutdown, {Name, Id})
        end,
    ok = holt_keepers:says(Name, Id, ended),
    ok = holt_causal:release_names(Pid),
    case Result of
        {exited, Own} ->
            case {cause(Own, take_lost(Data)), holt_child:is_restarted(Restart, Own)} of
                {own, false} -> finish;
                _ -> Fate
            end;
        stopped ->
            Fate
    end.

-spec settle(holt_keeper:fate(), #data{}) -> holt_keeper:stopped() | {error, not_found}.
settle(leave, #data{name = Name, id = Id, child = State, move = Move} = Data) ->
    ok = holt_reports:debug(Name, Id, "is stopped on this node", []),
    %% The record must not go on naming a process that holt has stopped.  A move that has
    %% arrived meanwhile names none, and keeps what it carries.
    _ = [
        say(moving(line, Move), Child, Data)
     || State =/= quarantined, {Said, Child} <- [record(Name, Id)], holt_child:move(Said) =:= #{}
    ],
    {ok, 0};
settle(finish, #data{name = Name, id = Id}) ->
    ok = holt_reports:debug(Name, Id, "has ended", []),
    changed(holt_nif:child_end(Name, Id));
settle(give, #data{name = Name, id = Id} = Data) ->
    case record(Name, Id) of
        {_, Child} -> settle({give, holt_placement:leaving(Name, Id, Child)}, Data);
        none -> changed(holt_placement:give(Name, Id, line))
    end;
settle({give, To}, #data{name = Name, id = Id, restart = Restart} = Data) ->
    #{quarantine_ms := QuarantineMs} = holt_children:config(Name),
    ok = holt_reports:debug(Name, Id, "moves to ~ts", [To]),
    Moving = moving(To, departure(Data)),
    _ = [
        say_moving(Moving, Child, Data)
     || Restart =:= temporary orelse Moving =/= {moving, line},
        {State, Child} <- [record(Name, Id)],
        {State, QuarantineMs} =/= {quarantined, infinity}
    ],
    changed(holt_placement:give(Name, Id, To)).

-spec departure(#data{}) -> holt_child:move().
departure(#data{name = Name, move = Move, arrived_ms = ArrivedMs}) ->
    Own = holt_causal:versions(Name),
    case {Move, now_ms() - ArrivedMs < ?INHERIT_MS} of
        {#{versions := #{} = Inherited}, true} -> Move#{versions := maps:merge(Inherited, Own)};
        _ -> Move#{versions => Own}
    end.

%% If the record has no room for the versions, the sender waits for them instead of the receiver.
-spec say_moving(holt_child:state(), holt_child:child(), #data{}) -> ok.
say_moving(Moving, Child, Data) ->
    case {say(Moving, Child, Data), Moving} of
        {{error, {too_large, _, _}}, {moving, #{to := To, versions := Versions} = Move}} ->
            _ = [holt_replica:barrier(Name, ?FORMER_MS) || {Name, _, _} <- maps:values(Versions)],
            say_moving(moving(To, maps:remove(versions, Move)), Child, Data);
        _ ->
            ok
    end.

-spec changed({ok, holt_nif:seq()} | {error, term()} | holt_nif:invalid()) ->
    holt_keeper:stopped() | {error, not_found}.
changed({ok, Seq}) -> {ok, Seq};
changed(_) -> {error, not_found}.

%% Ends the record, before the keeper leaves the table, and exits.
-spec finish(#data{}) -> no_return().
finish(#data{name = Name, id = Id} = Data) ->
    _ = settle(finish, Data),
    ok = holt_keepers:leave(Name, Id),
    exit(shutdown).
