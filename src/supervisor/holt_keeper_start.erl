%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts a keeper's child, and starts it again after an exit, a quarantine or a wait.
%% Runs in the process of {@link holt_keeper}.
-module(holt_keeper_start).

-include("holt_keeper.hrl").

-export([ended/2, place/3, restart/1, retry/1, run/3]).

-import(holt_keeper_record, [leave/2, moving/2, now_ms/0, record/2, spec/1]).
-import(holt_keeper_record, [say/3, with_backup/1, write/4]).
-import(holt_keeper_stop, [cause/2, end_process/3, finish/1, stop/3, take_lost/1]).

%% Starts a child that this member owns, passes it on, or has it wait for a member.
-spec place(holt_child:state(), holt_child:child(), #data{}) ->
    {holt_keeper:started() | {error, term()}, #data{}}.
place(State, Child, #data{name = Name, id = Id} = Data) ->
    case holt_placement:arrived(Name, Id, State, Child) of
        here ->
            attempt(Child, Data);
        {ok, Member} ->
            case holt_nif:child_may_move(Name, Id) of
                true -> stop({give, Member}, shutdown, Data);
                _ -> wait({moving, Member}, Child, Data)
            end;
        {error, Reason} ->
            wait(Reason, Child, Data)
    end.

%% The record says so once: most members have to agree to what it says before the child may move.
-spec wait(Reason, holt_child:child(), #data{}) -> {{error, Reason}, #data{}}.
wait(Reason, Child, #data{child = Before} = Data) ->
    Timer = erlang:start_timer(?PLACE_MS, self(), restart),
    Waiting = Data#data{child = {waiting, Timer}, reason = Reason},
    case Before of
        {waiting, _} -> {{error, Reason}, Waiting};
        _ -> {{error, Reason}, pause(moving(line, Data#data.move), Child, Waiting)}
    end.

%% Runs the start function once, and writes the new process to the record.
-spec run(holt_child:child(), IsNew :: boolean(), #data{}) ->
    {started, holt_keeper:started(), holt_nif:seq(), #data{}}
    | {failed, ignore | exists | {error, term()}, holt_dispute:dispute() | none}.
run(Child, IsNew, #data{name = Name, id = Id} = Data) ->
    Held = held(Data),
    ok = holt_lineage:begin_start(Name, Id),
    Config = holt_children:config(Name),
    case launch(Child, Config, Data) of
        {Started, Attached, #data{child = Pid} = Running} ->
            _ = holt_lineage:end_start(),
            case write(Pid, Attached, IsNew, Data) of
                {ok, Seq} ->
                    ok = holt_reports:started(Config, Id, Pid, Child),
                    {started, Started, Seq, with_backup(Running)};
                Refused ->
                    _ = end_process(shutdown, leave, Running),
                    {failed, Refused, none}
            end;
        Refused ->
            Refusals = holt_lineage:end_start() ++ Held ++ held(take_lost(Data)),
            {failed, Refused, holt_dispute:blame(Refused, Refusals)}
    end.

%% Starts the process, and gives it the state of its predecessor before it gets its name.
-spec launch(holt_child:child(), holt_children:config(), #data{}) ->
    {holt_keeper:started(), holt_child:child(), #data{}} | ignore | exists | {error, term()}.
launch(Child, Config, #data{id = Id, move = Move} = Data) ->
    ok = holt_handoff:offer(Move, Config),
    case holt_named:start(Id, Child, Config) of
        {Pid, Started} when is_pid(Pid) ->
            IsKeeper = holt_keepers:runs(Config, Id, Pid),
            ok = holt_handoff:deliver(Pid),
            Running = Data#data{
                child = Pid,
                reason = none,
                lost = none,
                move = maps:remove(state, Move),
                given_ms = hd([now_ms() || is_map_key(state, Move)] ++ [none])
            },
            case IsKeeper andalso holt_named:attach(Id, Pid, Child, Config) of
                {ok, Attached} ->
                    {Started, Attached, Running};
                false ->
                    _ = end_process(shutdown, leave, Running),
                    exists;
                Refused ->
                    _ = end_process(shutdown, leave, Running),
                    Refused
            end;
        Refused ->
            Refused
    end.

%% The name that the child has lost, if another process still holds it.
-spec held(#data{}) -> [holt_lineage:refusal()].
held(#data{lost = {{Registry, Key, _}, _}}) ->
    [{Registry, Key, Holder} || Holder <- [holt_nif:whereis(Registry, Key)], is_pid(Holder)];
held(_Data) ->
    [].

%% Handles the exit of the child's process.
-spec ended(Reason :: term(), #data{}) -> #data{}.
ended(Reason, #data{name = Name, id = Id, restart = Restart} = Data) ->
    case {cause(Reason, Data), spec(Data)} of
        {_, []} ->
            leave(Name, Id);
        {node_stops, _} ->
            _ = holt_nif:children_tune(Name, weight, 0),
            ok = holt_causal:release_names(Data#data.child),
            stop(give, shutdown, Data#data{child = quarantined});
        {holt, [Child]} ->
            resume(Reason, Child, Data);
        {Cause, [Child]} ->
            IsRestarted = Cause =:= excused orelse holt_child:is_restarted(Restart, Reason),
            _ =
                (IsRestarted orelse not holt_error:is_orderly(Reason)) andalso
                    report(child_terminated, Reason, Child, Data),
            _ = IsRestarted orelse finish(Data),
            crashed(Reason, Child, Data)
    end.

%% Starts the child again whatever its restart type, without counting a crash.
-spec resume(Reason :: term(), holt_child:child(), #data{}) -> #data{}.
resume(Reason, Child, #data{name = Name, id = Id} = Data) ->
    ok = holt_keepers:says(Name, Id, ended),
    Timer = erlang:start_timer(0, self(), restart),
    pause(restarting, Child, Data#data{child = {restarting, Timer}, reason = Reason}).

-spec crashed(Reason :: term(), holt_child:child(), #data{}) -> #data{}.
crashed(Reason, Child, #data{name = Name, id = Id, restarts = Restarts} = Data) ->
    ok = holt_keepers:says(Name, Id, ended),
    Now = erlang:monotonic_time(millisecond),
    case holt_restarts:next(Now, holt_children:config(Name), Restarts) of
        {again, Ms, Next} ->
            %% Also if that is at once: whoever has asked for its end meanwhile comes first.
            Timer = erlang:start_timer(Ms, self(), restart),
            Waiting = Data#data{child = {restarting, Timer}, restarts = Next, reason = Reason},
            case Ms of
                0 -> Waiting;
                _ -> pause(restarting, Child, Waiting)
            end;
        too_often ->
            #{quarantine_ms := Ms} = holt_children:config(Name),
            ok = holt_reports:given_up(Name, Id, Ms),
            pause(quarantined, Child, Data#data{child = quarantine(Ms), reason = Reason})
    end.

-spec quarantine(pos_integer() | infinity) -> holt_keeper:state().
quarantine(infinity) ->
    quarantined;
quarantine(Ms) ->
    {quarantined, erlang:start_timer(holt_restarts:quarantine_ms(Ms), self(), restart)}.

%% A stale name is free within milliseconds, so the waits begin short.  Only a long one is logged.
-spec block(holt_dispute:dispute(), holt_child:child(), #data{}) -> #data{}.
block({Refusal, _} = Dispute, Child, #data{name = Name, id = Id, child = Before} = Data) ->
    Blocked = fun(Ms) ->
        Timer = erlang:start_timer(Ms, self(), restart),
        Data#data{child = {blocked, Timer, Dispute, Ms}, reason = {name_taken, Refusal}}
    end,
    ok = holt_keepers:says(Name, Id, ended),
    case Before of
        {blocked, _, _, Ms} when 2 * Ms < ?PLACE_MS ->
            Blocked(2 * Ms);
        {blocked, _, _, Ms} ->
            _ = Ms =:= ?PLACE_MS orelse holt_reports:name_taken(Name, Id, Refusal),
            Blocked(?PLACE_MS);
        _ ->
            pause(moving(line, Data#data.move), Child, Blocked(4))
    end.

%% The timer of a child that does not run has expired.
-spec retry(#data{}) -> #data{}.
retry(#data{name = Name, id = Id, child = {blocked, _, {Refusal, _} = Dispute, _}} = Data) ->
    case [{holt_dispute:judge(Dispute, {Name, Id}, Child), Child} || Child <- spec(Data)] of
        [{wait, Child}] ->
            block(Dispute, Child, Data);
        [{duplicate, _}] ->
            ok = holt_reports:duplicate(Name, Id, Refusal),
            finish(Data);
        _ ->
            element(2, restart(Data))
    end;
retry(#data{child = {quarantined, _}} = Data) ->
    element(2, restart(Data#data{restarts = holt_restarts:new()}));
retry(Data) ->
    element(2, restart(Data)).

-spec pause(holt_child:state(), holt_child:child(), #data{}) -> #data{}.
pause(State, Child, #data{move = #{state := _} = Move} = Data) when is_atom(State) ->
    %% The handed-over state stays in the record until a process has it.
    pause(moving(line, Move#{failed => true}), Child, Data);
pause(State, Child, #data{name = Name, id = Id} = Data) ->
    case say(State, Child, Data) of
        exists -> leave(Name, Id);
        %% The record is as large as before.
        _ -> Data
    end.

-spec restart(#data{}) -> {holt_keeper:started() | {error, term()}, #data{}}.
restart(#data{name = Name, id = Id, child = Now} = Data) ->
    case record(Name, Id) of
        {State, Child} when element(1, Now) =:= waiting -> place(State, Child, Data);
        {_, Child} -> attempt(Child, Data);
        none -> leave(Name, Id)
    end.

%% What goes wrong is one more crash.
-spec attempt(holt_child:child(), #data{}) -> {holt_keeper:started() | {error, term()}, #data{}}.
attempt(Child, #data{name = Name, id = Id} = Data) ->
    ok = holt_keepers:says(Name, Id, starting),
    case run(Child, false, Data) of
        {started, Started, _Seq, Running} ->
            {Started, Running};
        {failed, exists, _} ->
            leave(Name, Id);
        {failed, _, {{_, _, Holder}, _} = Dispute} ->
            {{error, {already_started, Holder}}, block(Dispute, Child, Data)};
        {failed, ignore, none} ->
            _ = holt_keepers:is_hurried(Name, Id) orelse finish(Data),
            {{error, killed}, resume(killed, Child, Data)};
        {failed, {error, Reason}, none} ->
            %% One that is stopped on its way is no failure.
            _ =
                Reason =/= killed andalso
                    report(start_error, Reason, Child, Data#data{child = quarantined}),
            {{error, Reason}, crashed(Reason, Child, Data)}
    end.

-spec report(
    start_error | child_terminated | shutdown_error | shutdown,
    Reason :: term(),
    holt_child:child(),
    #data{}
) -> ok.
report(Error, Reason, Child, #data{name = Name, id = Id, child = State}) ->
    Pid =
        case is_pid(State) of
            true -> State;
            false -> undefined
        end,
    holt_reports:failed(Name, Error, Reason, holt_child:reported(Id, Pid, Child)).
