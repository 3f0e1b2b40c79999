%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The life of one child on one node, as a pure state machine.
%%
%% ```
%%   down --> placing --> preparing --> starting --> running --> (its own exit) --> down
%%               |                                      |
%%               |      placing --> offering --> closing --> flushing --> asking
%%               |                                                          |
%%               '--> gone <-- stopping <-- dismissing <--------------------'
%% '''
%%
%% {@link holt_keeper} turns messages into events and carries out the actions.  A start or a move
%% begins when {@link holt_scheduler} admits it, and holds its slot until a `done' action or the
%% end.  Up to `asking' a move can be called off, and the process notices nothing.
-module(holt_lifecycle).

-include("holt_if.hrl").

-export([new/3, step/3, phase/1, pid/1, info/1, unaware/0, is_forced/1]).

-export_type([life/0, phase/0, why/0, event/0, action/0, failure/0]).

%% The time between `die' and the exit signal, for a process that has carried on.
-define(DIE_MS, 1000).
%% A crash so soon after a process was given a state is blamed on that state.
-define(STATE_MS, 1000).
%% The pause before work that could not be done is queued again.
-define(RETRY_MS, 500).

-type phase() ::
    down
    | placing
    | preparing
    | starting
    | running
    | offering
    | closing
    | flushing
    | asking
    | dismissing
    | stopping
    | gone.
%% `rescue': it keeps failing here.  `sigterm' drains, but with the exit reason of `stop'.
%% `evacuate' and `stop' do not leave it here if no member can run it, and `rush' waits for no
%% target.  `conflict': another copy has won.  `abandon': it may not run here any more.
-type why() ::
    start
    | rescue
    | balance
    | {request, holt_nif:member()}
    | replace
    | drain
    | sigterm
    | evacuate
    | stop
    | rush
    | conflict
    | abandon
    | finish.
-type from() :: gen_server:from().
-type state() :: binary() | none.
-type request() :: stop | release | restart | replace | holt_moves:request().
-type failure() ::
    ignore | killed | exists | duplicate | {taken, term()} | {error, term(), Now :: integer()}.
-type answer() :: restart | {resume, binary()} | {error, holt_handoff:refusal()}.
-type exit() :: #{now := integer(), node := running | booting | stopping, on_handoff := boolean()}.
-type event() ::
    {admitted, holt_lanes:kind() | none, why()}
    | {request, [from()], request()}
    | {placed, holt_placement:place(), holt_handoff:profile()}
    | prepared
    | {started, holt_keeper:started(), Ms :: integer()}
    | {failed, failure()}
    | {exited, Reason :: term(), exit()}
    | accepted
    | queued
    | refused
    | closed
    | flushed
    | {answered, answer()}
    | timeout
    | {signalled, traps | obeys | dead}
    | {given_state, Now :: integer()}
    | {lost_name, Until :: integer()}
    | outranked
    | {abandon, holt_handoff:profile()}
    | expired
    | requeue.
-type action() ::
    {place, why()}
    | prepare
    | start
    | {detach, pid()}
    | resign
    | pin
    | {cancel, Reason :: term()}
    | {enqueue, holt_lanes:kind(), why(), Ms :: non_neg_integer()}
    | {done, holt_lanes:kind(), holt_lanes:outcome()}
    | {record, waiting | restarting | quarantined}
    | {offer, holt_nif:member(), Terms :: term()}
    | {close, holt_nif:member() | line | here}
    | barrier
    | ask
    | die
    | {signal, Reason :: term()}
    | kill
    | {timer, timeout()}
    | {learn, holt_handoff:verdict()}
    | {reply, [from()], term()}
    | {report, term()}
    | {depart, holt_nif:member() | line | here, state(), [from()]}
    | {finish, [from()]}.

%% The start, move or stop that is under way.
-record(goal, {
    why :: why(),
    slot = none :: holt_lanes:kind() | none,
    waiters = [] :: [from()],
    to = here :: holt_nif:member() | line | here,
    process = unaware() :: holt_handoff:profile(),
    state = none :: state(),
    %% The process has handed over or was sent `die', so no exit is its own.
    released = false :: boolean(),
    %% The target, or the process, has yet to answer the last offer or barrier.
    silent = false :: boolean(),
    offer = none :: term(),
    signal = dead :: traps | obeys | dead
}).

-record(life, {
    phase :: phase(),
    pid :: pid() | none,
    restart :: holt_child:restart(),
    shutdown :: holt_child:shutdown(),
    restarts = holt_restarts:new() :: holt_restarts:restarts(),
    %% Why it has no process.
    status = waiting :: waiting | restarting | quarantined | {blocked, Ms :: pos_integer()},
    reason = none :: term(),
    goal = none :: #goal{} | none,
    excuse = none :: {lost_name | given_state, Until :: integer()} | none,
    %% The move that was called off while the process still owed its answer.
    unanswered = none :: #goal{} | none
}).

-opaque life() :: #life{}.

-define(IS_SETTLED(Phase), (Phase =:= down orelse Phase =:= running)).
-define(IS_ENDING(Phase), (Phase =:= dismissing orelse Phase =:= stopping)).
-define(IS_DRAINING(Phase), (Phase =:= closing orelse Phase =:= flushing)).

-spec new(pid() | waiting | quarantined, holt_child:restart(), holt_child:shutdown()) -> life().
new(Pid, Restart, Shutdown) when is_pid(Pid) ->
    #life{phase = running, pid = Pid, restart = Restart, shutdown = Shutdown};
new(Status, Restart, Shutdown) ->
    #life{phase = down, pid = none, status = Status, restart = Restart, shutdown = Shutdown}.

-spec phase(life()) -> phase().
phase(#life{phase = Phase}) -> Phase.

-spec pid(life()) -> pid() | none.
pid(#life{pid = Pid}) -> Pid.

-spec info(life()) -> holt_keeper:info().
info(#life{pid = Pid, status = Status, restarts = Restarts, reason = Reason}) ->
    State = ?IF(is_pid(Pid), running, ?IF(is_atom(Status), Status, waiting)),
    #{state => State, restarts => holt_restarts:count(Restarts), reason => Reason}.

%% @doc Returns the profile of a process that is not asked, and gets the exit signal only.
-spec unaware() -> holt_handoff:profile().
unaware() ->
    #{otp => false, ask => false, die => false, stays => false, bytes_max => 0}.

%% @doc Returns whether the process has to go even if it does not hand over.
-spec is_forced(why()) -> boolean().
is_forced(Why) ->
    lists:member(Why, [drain, sigterm, evacuate, stop, rush, conflict, replace, abandon, finish]).

%% @doc Applies an event.  An event that means nothing in the current phase changes nothing.
-spec step(event(), life(), holt_children:config()) -> {life(), [action()]}.
step(_Event, #life{phase = gone} = Life, _Config) ->
    {Life, []};
step({admitted, Slot, Why}, Life, Config) ->
    admitted(#goal{why = Why, slot = Slot}, Life, Config);
step({request, From, Request}, Life, _Config) ->
    request(Request, From, Life);
step({exited, Reason, Exit}, #life{pid = Pid} = Life, Config) when is_pid(Pid) ->
    exited(Reason, Exit, Life, Config);
step({answered, Answer}, #life{pid = Pid} = Life, _Config) when is_pid(Pid) ->
    answered(Answer, Life);
step({given_state, Now}, Life, _Config) ->
    {Life#life{excuse = {given_state, Now + ?STATE_MS}}, []};
step({lost_name, Until}, Life, _Config) ->
    {Life#life{excuse = {lost_name, Until}}, []};
step(outranked, #life{pid = none} = Life, _Config) ->
    depart(redirect(conflict, Life));
step(outranked, Life, _Config) ->
    {Life, [{enqueue, conflict, conflict, 0}]};
step({abandon, Profile}, #life{phase = Phase} = Life, _Config) when not ?IS_ENDING(Phase) ->
    #life{goal = Goal} = Next = redirect(abandon, Life),
    dismiss(Next#life{goal = Goal#goal{process = Profile, to = here}});
step(expired, Life, _Config) ->
    #life{goal = #goal{to = To} = Goal} = Next = redirect(stop, Life),
    signal(kill, Next#life{goal = Goal#goal{released = true, to = ?IF(To =:= here, line, To)}});
step(requeue, #life{phase = down} = Life, _Config) ->
    {Life, [{enqueue, start, start, 0}]};
step(Event, #life{phase = Phase, goal = #goal{} = Goal} = Life, Config) ->
    advance(Phase, Event, Goal, Life, Config);
step(_Event, Life, _Config) ->
    {Life, []}.

%%--------------------------------------------------------------------
%% Work begins

-spec admitted(#goal{}, life(), holt_children:config()) -> {life(), [action()]}.
admitted(#goal{why = Why} = Goal, #life{phase = Phase} = Life, Config) when ?IS_SETTLED(Phase) ->
    case {Why, Phase, Life#life.status, Config} of
        {start, down, quarantined, #{quarantine_ms := infinity}} ->
            {Life, done(Goal, ok)};
        {start, down, quarantined, _} ->
            place(Goal, Life#life{restarts = holt_restarts:new()});
        {_, running, _, _} when Why =:= start; Why =:= rescue -> {Life, done(Goal, ok)};
        {balance, down, quarantined, #{quarantine_ms := Ms}} when Ms =/= infinity ->
            place(Goal#goal{why = rescue}, Life);
        {balance, down, Status, _} when Status =/= waiting -> {Life, done(Goal, ok)};
        _ ->
            place(Goal, Life)
    end;
admitted(#goal{why = rush}, #life{phase = offering} = Life, Config) ->
    close(redirect(rush, Life), Config);
admitted(#goal{why = Why, slot = Slot} = Goal, #life{phase = Phase, goal = Now} = Life, _Config) ->
    case is_forced(Why) of
        true when Phase =:= asking, Now#goal.slot =:= none, Now#goal.waiters =:= [] ->
            %% The process is overdue with its answer, and is waited for no longer.
            dismiss(Life#life{goal = Now#goal{why = Why, slot = Slot}});
        false when is_pid(Life#life.pid) ->
            {Life, done(Goal, ok)};
        _ ->
            {Life, done(Goal, {retry, ?RETRY_MS div 10})}
    end.

-spec request(request(), [from()], life()) -> {life(), [action()]}.
request(stop, From, #life{phase = Phase} = Life) ->
    #life{goal = #goal{waiters = Others} = Goal} = Next = redirect(finish, Life),
    {Joined, Displaced} = lists:partition(fun(_) -> why(Life) =:= finish end, Others),
    Finishing = Next#life{goal = Goal#goal{waiters = From ++ Joined}},
    Stopped = ?IF(Phase =:= stopping, {Finishing, []}, signal(shutdown, Finishing)),
    also([{reply, Displaced, {error, not_found}} || Displaced =/= []], Stopped);
request(release, From, #life{phase = Phase} = Life) when ?IS_ENDING(Phase) ->
    request(stop, From, Life);
request(release, From, #life{pid = Pid} = Life) ->
    Released = [{cancel, unregistered} | [{detach, Pid} || is_pid(Pid)]],
    also(Released, request(stop, From, Life#life{pid = none}));
request(restart, From, #life{phase = down} = Life) ->
    place(#goal{why = start, waiters = From}, Life#life{restarts = holt_restarts:new()});
request(restart, From, #life{pid = Pid} = Life) when is_pid(Pid) ->
    {Life, [{reply, From, {error, running}}]};
request(replace, From, #life{phase = Phase} = Life) when ?IS_SETTLED(Phase) ->
    place(#goal{why = replace, waiters = From}, Life);
request({move, To, ask}, From, #life{phase = Phase} = Life) when ?IS_SETTLED(Phase) ->
    place(#goal{why = {request, To}, waiters = From}, Life);
request({move, To, State}, From, #life{phase = Phase} = Life) when ?IS_SETTLED(Phase) ->
    place(#goal{why = {request, To}, waiters = From, state = State, released = true}, Life);
request({move, _, State}, [], #life{goal = Goal} = Life) when is_binary(State) ->
    %% The process supplies its state during a move, as from terminate/2.
    {Life#life{goal = Goal#goal{state = State, released = true}}, []};
request(_Request, From, Life) ->
    {Life, [{reply, From, again}]}.

-spec place(#goal{}, life()) -> {life(), [action()]}.
place(#goal{why = Why} = Goal, Life) ->
    {Life#life{phase = placing, goal = Goal}, [{place, Why}]}.

%%--------------------------------------------------------------------
%% Work goes on

-spec advance(phase(), event(), #goal{}, life(), holt_children:config()) -> {life(), [action()]}.
advance(placing, {placed, Place, Profile}, Goal, Life, Config) ->
    placed(Place, Life#life{goal = Goal#goal{process = Profile}}, Config);
advance(preparing, prepared, _Goal, Life, _Config) ->
    {Life#life{phase = starting}, [start]};
advance(starting, {started, Started, Ms}, _Goal, Life, _Config) ->
    settle({started, Ms}, Started, Life#life{pid = element(2, Started), reason = none});
advance(Phase, {failed, Why}, _Goal, Life, Config) when Phase =:= preparing; Phase =:= starting ->
    failed(Why, Life, Config);
advance(offering, accepted, _Goal, Life, Config) ->
    close(Life, Config);
advance(offering, queued, Goal, Life, _Config) ->
    {Life#life{goal = Goal#goal{silent = false}}, []};
advance(offering, timeout, #goal{silent = false} = Goal, Life, Config) ->
    offer(Life#life{goal = Goal#goal{silent = true}}, Config);
advance(offering, timeout, Goal, Life, Config) ->
    also([{report, {silent, Goal#goal.to}}], advance(offering, refused, Goal, Life, Config));
advance(Phase, refused, Goal, Life, _Config) when Phase =:= offering; ?IS_DRAINING(Phase) ->
    case Goal of
        #goal{why = {request, {_, Node}}} -> call_off({no_node_available, Node}, Life);
        _ -> also([{cancel, refused}], place(Goal#goal{to = here, silent = false}, Life))
    end;
advance(closing, closed, #goal{process = #{otp := true}}, Life, _Config) ->
    {Life#life{phase = flushing}, [barrier]};
advance(Phase, Event, _Goal, Life, _Config) when
    {Phase, Event} =:= {closing, closed}; {Phase, Event} =:= {flushing, flushed}
->
    ask(Life);
advance(Phase, timeout, #goal{why = Why, released = IsReleased}, Life, _) when
    ?IS_DRAINING(Phase)
->
    case IsReleased orelse is_forced(Why) of
        true -> also([{learn, busy} | [{report, overdue_calls} || Phase =:= closing]], ask(Life));
        false when Why =:= balance -> settle({retry, ?RETRY_MS}, {error, handoff_timeout}, Life);
        false -> call_off(handoff_timeout, Life)
    end;
advance(asking, flushed, #goal{slot = none, waiters = [], silent = true, why = Why}, Life, _) when
    Why =:= balance
->
    unanswered(Life);
advance(asking, flushed, Goal, Life, _Config) ->
    {Life#life{goal = Goal#goal{silent = false}}, []};
advance(asking, timeout, #goal{why = Why, silent = IsBusy} = Goal, Life, _Config) ->
    case is_forced(Why) of
        true ->
            also([{learn, ?IF(IsBusy, busy, silent)}], dismiss(Life));
        false when IsBusy ->
            %% It is still inside its callback.  Requests must not queue up behind that.
            Overdue = Life#life{goal = Goal#goal{why = balance, slot = none, waiters = []}},
            Reply = reply(Goal, {error, handoff_timeout}),
            {Overdue, [{learn, busy} | done(Goal, ok) ++ Reply]};
        false ->
            unanswered(Life)
    end;
advance(dismissing, flushed, #goal{silent = true} = Goal, Life, _Config) ->
    {Life#life{goal = Goal#goal{silent = false}}, [{timer, ?DIE_MS}]};
advance(dismissing, timeout, #goal{silent = false, why = Why}, Life, _Config) ->
    signal(exit_reason(Why), Life);
advance(stopping, {signalled, How}, Goal, Life, _Config) ->
    {Life#life{goal = Goal#goal{signal = How}}, []};
advance(Phase, timeout, Goal, Life, _Config) when ?IS_ENDING(Phase) ->
    also([{report, killed}], signal(kill, Life#life{goal = Goal#goal{released = true}}));
advance(_Phase, _Event, _Goal, Life, _Config) ->
    {Life, []}.

-spec placed(holt_placement:place(), life(), holt_children:config()) -> {life(), [action()]}.
placed(here, #life{goal = #goal{why = start}} = Life, _Config) ->
    {Life#life{phase = preparing}, [prepare]};
placed({to, To, _}, #life{pid = none, goal = Goal} = Life, _Config) ->
    depart(Life#life{goal = Goal#goal{to = To}});
placed({to, To, none}, #life{goal = Goal} = Life, Config) ->
    close(Life#life{goal = Goal#goal{to = To}}, Config);
placed({to, To, Terms}, #life{goal = Goal} = Life, Config) ->
    offer(Life#life{goal = Goal#goal{to = To, offer = Terms}}, Config);
placed(_Stays, #life{pid = none, goal = #goal{released = true}} = Life, _Config) ->
    depart(Life);
placed(here, Life, _Config) ->
    settle(ok, {ok, 0}, Life);
placed({error, Reason}, Life, _Config) ->
    call_off(Reason, Life);
placed({How, Reason}, #life{goal = #goal{why = Why}, reason = Before} = Life, _Config) ->
    Outcome = maps:get(How, #{later => {retry, ?RETRY_MS}}, park),
    case Why =:= start andalso How =/= checking of
        true ->
            Waiting = Life#life{status = waiting, reason = Reason},
            Record = [{record, waiting} || Reason =/= Before],
            also(Record, settle(Outcome, {error, Reason}, Waiting));
        false ->
            settle(Outcome, again, Life)
    end.

-spec offer(life(), holt_children:config()) -> {life(), [action()]}.
offer(#life{goal = #goal{to = To, offer = Terms}} = Life, #{handoff_ms := Ms}) ->
    {Life#life{phase = offering}, [{offer, To, Terms}, {timer, Ms}]}.

%% Callers wait while the gate is closed, so a move that can wait gives up well before they do.
-spec close(life(), holt_children:config()) -> {life(), [action()]}.
close(#life{goal = #goal{why = Why, to = To}} = Life, #{handoff_ms := Ms}) ->
    {Life#life{phase = closing}, [{close, To}, {timer, ?IF(Why =:= balance, Ms div 2, Ms)}]}.

-spec ask(life()) -> {life(), [action()]}.
ask(#life{goal = #goal{released = false, process = #{ask := Ms, otp := IsOtp}} = Goal} = Life) when
    is_integer(Ms)
->
    Asking = Life#life{phase = asking, unanswered = none, goal = Goal#goal{silent = IsOtp}},
    {Asking, [ask | [barrier || IsOtp]] ++ [{timer, Ms}]};
ask(Life) ->
    dismiss(Life).

%% A late answer is still an answer: the process may have stopped serving requests.
-spec answered(answer(), life()) -> {life(), [action()]}.
answered({resume, State}, #life{goal = Goal, unanswered = Earlier} = Life) when
    byte_size(State) > map_get(bytes_max, Goal#goal.process), Earlier =:= none
->
    answered({error, {too_large, byte_size(State), map_get(bytes_max, Goal#goal.process)}}, Life);
answered({error, Why}, #life{phase = asking, goal = Goal} = Life) ->
    case is_forced(Goal#goal.why) of
        true -> also([{learn, aware}, {report, {stops, Why}}], dismiss(release(none, Life)));
        false -> also([{learn, aware}, pin], call_off(Why, Life))
    end;
answered({error, _}, Life) ->
    {Life#life{unanswered = none}, [{learn, aware}]};
answered(Answer, #life{phase = Phase} = Life) when ?IS_ENDING(Phase) ->
    {release(Answer, Life), [{learn, aware}]};
answered(Answer, #life{phase = asking} = Life) ->
    also([{learn, aware}], dismiss(release(Answer, Life)));
answered(Answer, #life{goal = Goal, unanswered = #goal{to = To, process = Profile}} = Life) ->
    Current = ?IF(Goal =/= none, Goal, #goal{why = balance}),
    Late = Life#life{goal = Current#goal{to = To, process = Profile}},
    also([{learn, aware}, {close, To}], dismiss(release(Answer, Late)));
answered(_Answer, Life) ->
    {Life, []}.

%% A state that was supplied with the request outranks the process's own.
-spec release(answer() | none, life()) -> life().
release(Answer, #life{goal = #goal{state = Given} = Goal} = Life) ->
    State =
        case Answer of
            {resume, Own} when Given =:= none -> Own;
            _ -> Given
        end,
    Life#life{unanswered = none, goal = Goal#goal{state = State, released = true}}.

-spec unanswered(life()) -> {life(), [action()]}.
unanswered(#life{goal = Goal} = Life) ->
    also([{learn, silent}, pin], call_off(handoff_timeout, Life#life{unanswered = Goal})).

%% An OTP process that does not answer the barrier behind `die' is cleaning up.
-spec dismiss(life()) -> {life(), [action()]}.
dismiss(#life{pid = Pid, goal = #goal{process = #{die := true, otp := IsOtp}} = Goal} = Life) when
    is_pid(Pid)
->
    Ms =
        case Life#life.shutdown of
            Shutdown when is_integer(Shutdown), IsOtp orelse Goal#goal.released -> Shutdown;
            infinity when IsOtp -> infinity;
            _ -> 0
        end,
    Owed = ?IF(Life#life.phase =:= asking andalso not Goal#goal.released, Goal, none),
    Dismissed = Goal#goal{released = true, silent = IsOtp},
    {
        Life#life{phase = dismissing, goal = Dismissed, unanswered = Owed},
        [die | [barrier || IsOtp]] ++ [{timer, max(Ms, ?DIE_MS)}]
    };
dismiss(#life{phase = Phase, goal = #goal{why = Why} = Goal} = Life) ->
    Owed = ?IF(Phase =:= asking andalso not Goal#goal.released, Goal, none),
    signal(exit_reason(Why), Life#life{unanswered = Owed}).

-spec signal(Reason :: term(), life()) -> {life(), [action()]}.
signal(_Reason, #life{pid = none} = Life) ->
    depart(Life);
signal(Reason, #life{shutdown = Shutdown} = Life) when Reason =:= kill; Shutdown =:= brutal_kill ->
    {Life#life{phase = stopping}, [kill, {timer, infinity}]};
signal(Reason, #life{shutdown = Shutdown} = Life) ->
    {Life#life{phase = stopping}, [{signal, Reason}, {timer, Shutdown}]}.

-spec exit_reason(why()) -> term().
exit_reason(Why) ->
    case lists:member(Why, [sigterm, stop, rush, replace, abandon, finish]) of
        true -> shutdown;
        false -> {shutdown, process_redistribution}
    end.

%%--------------------------------------------------------------------
%% The process exits, or fails to start

-spec exited(Reason :: term(), exit(), life(), holt_children:config()) -> {life(), [action()]}.
exited(Reason, Exit, #life{phase = Phase, goal = Goal, unanswered = Owed} = Before, Config) ->
    Life = Before#life{pid = none, excuse = none, unanswered = none},
    IsCrash = not holt_error:is_orderly(Reason),
    Cause = cause(Reason, IsCrash, Exit, Before),
    IsFinal = Cause =:= own andalso not holt_child:is_restarted(Life#life.restart, Reason),
    case Goal of
        #goal{released = true} when Phase =:= placing ->
            {Life, []};
        #goal{released = true} ->
            also([{report, {stops, handoff_timeout}} || Owed =/= none], depart(Life));
        _ when Phase =:= asking, IsCrash ->
            also([{learn, {crashed, Reason}}, {report, {stops, Reason}}], depart(Life));
        _ when Phase =:= stopping ->
            IsOwn = IsFinal andalso Owed =:= none andalso is_unsignalled(Reason, IsCrash, Goal),
            Lost = [{report, {stops, handoff_timeout}} || Owed =/= none],
            also(Lost, depart(?IF(IsOwn, redirect(finish, Life), Life)));
        _ when Cause =:= node_stops ->
            also([{cancel, exited}, resign], place((redirect(stop, Life))#life.goal, Life));
        _ when IsFinal ->
            also([{report, {exited, Reason}} || IsCrash], depart(redirect(finish, Life)));
        _ when Cause =:= lost_name ->
            retry(0, again, Life#life{status = restarting, reason = Reason});
        _ ->
            Lost = [{report, rejected} || Cause =:= given_state],
            Reports = [{report, {exited, Reason}} | Lost],
            also(Reports, crashed(Reason, map_get(now, Exit), Life, Config))
    end.

%% A named process may run before its application has started and after that has stopped.
-spec cause(term(), IsCrash :: boolean(), exit(), life()) ->
    own | node_stops | lost_name | given_state | excused.
cause(Reason, IsCrash, #{now := Now, node := Node, on_handoff := OnHandoff}, #life{} = Life) ->
    case Life#life.excuse of
        _ when Node =:= stopping, IsCrash orelse Reason =:= shutdown -> node_stops;
        {lost_name, Until} when Now =< Until -> lost_name;
        {given_state, Until} when Now < Until, IsCrash, Reason =/= killed -> given_state;
        _ when Node =:= booting, IsCrash orelse Reason =:= shutdown -> excused;
        _ when IsCrash, OnHandoff -> excused;
        _ -> own
    end.

%% Returns whether the exit signal cannot have caused this exit.
-spec is_unsignalled(Reason :: term(), IsCrash :: boolean(), #goal{}) -> boolean().
is_unsignalled(_Reason, _IsCrash, #goal{signal = dead}) ->
    true;
is_unsignalled(Reason, IsCrash, #goal{signal = How, why = Why, process = #{otp := IsOtp}}) ->
    Reason =/= exit_reason(Why) andalso Reason =/= killed andalso
        (How =:= obeys orelse (IsOtp andalso not IsCrash)).

-spec failed(failure(), life(), holt_children:config()) -> {life(), [action()]}.
failed(Final, Life, _Config) when Final =:= exists; Final =:= ignore; Final =:= duplicate ->
    Last = #goal{why = ?IF(Final =:= exists, abandon, finish)},
    also(reply(Life#life.goal, {error, not_found}), depart(Life#life{goal = Last}));
failed(killed, Life, _Config) ->
    retry(0, {error, killed}, Life#life{status = restarting, reason = killed});
failed({taken, {_, _, Holder} = Refusal}, #life{status = Status} = Life, _Config) ->
    %% A stale name is free within milliseconds, so the waits begin short.
    IsFirst = is_atom(Status),
    Before = ?IF(IsFirst, 2, element(2, Status)),
    Ms = min(2 * Before, ?RETRY_MS),
    Blocked = Life#life{status = {blocked, Ms}, reason = {name_taken, Refusal}},
    Report = [{report, {name_taken, Refusal}} || Ms =:= ?RETRY_MS, Before < Ms],
    Record = [{record, waiting} || IsFirst],
    also(Report ++ Record, retry(Ms, {error, {already_started, Holder}}, Blocked));
failed({error, Reason, Now}, Life, Config) ->
    {#life{status = Status} = Next, Actions} = crashed(Reason, Now, Life, Config),
    IsRescued = Status =:= quarantined andalso map_get(quarantine_ms, Config) =/= infinity,
    {Next,
        [{report, {start_error, Reason}} | Actions] ++ [{enqueue, move, rescue, 0} || IsRescued]}.

-spec crashed(Reason :: term(), integer(), life(), holt_children:config()) -> {life(), [action()]}.
crashed(Reason, Now, #life{restarts = Restarts} = Life, #{quarantine_ms := Most} = Config) ->
    case holt_restarts:next(Now, Config, Restarts) of
        {again, Ms, Next} ->
            Restarting = Life#life{status = restarting, restarts = Next, reason = Reason},
            also([{record, restarting} || Ms > 0], retry(Ms, {error, Reason}, Restarting));
        too_often ->
            Ms = holt_restarts:quarantine_ms(Most, Now),
            Quarantined = Life#life{status = quarantined, reason = Reason},
            Actions = [{report, quarantined}, {record, quarantined}],
            also(Actions, retry(Ms, {error, Reason}, Quarantined))
    end.

%% Queues the next start.  A move that the exit has interrupted is queued again too.
-spec retry(timeout(), Answer :: term(), life()) -> {life(), [action()]}.
retry(Ms, Answer, #life{phase = Phase} = Life) ->
    {Next, Actions} =
        case why(Life) of
            start -> settle(?IF(Phase =:= starting, failed, ok), Answer, Life);
            _ -> settle({retry, 0}, again, Life)
        end,
    {Next, Actions ++ [{enqueue, start, start, Ms} || Ms =/= infinity]}.

%%--------------------------------------------------------------------
%% Work ends

-spec call_off(Reason :: term(), life()) -> {life(), [action()]}.
call_off(Reason, #life{goal = #goal{waiters = Waiters}} = Life) ->
    also([{report, {stays, Reason}} || Waiters =:= []], settle(ok, {error, Reason}, Life)).

-spec settle(holt_lanes:outcome(), Answer :: term(), life()) -> {life(), [action()]}.
settle(Outcome, Answer, #life{pid = Pid, goal = Goal} = Life) ->
    Settled = Life#life{phase = ?IF(is_pid(Pid), running, down), goal = none},
    Reason =
        case Answer of
            {error, Why} -> Why;
            _ -> exited
        end,
    {Settled, [{cancel, Reason} | done(Goal, Outcome) ++ reply(Goal, Answer)]}.

-spec depart(life()) -> {life(), [action()]}.
depart(#life{goal = #goal{why = finish, waiters = Waiters}} = Life) ->
    {Life#life{phase = gone, goal = none}, [{finish, Waiters}]};
depart(#life{goal = #goal{to = To, state = State, waiters = Waiters}} = Life) ->
    {Life#life{phase = gone, goal = none}, [{depart, To, State, Waiters}]}.

%% Gives the work under way, or new work, another purpose.  Nothing overrides a termination.
-spec redirect(why(), life()) -> life().
redirect(Why, #life{goal = none} = Life) -> Life#life{goal = #goal{why = Why}};
redirect(_Why, #life{goal = #goal{why = finish}} = Life) -> Life;
redirect(Why, #life{goal = Goal} = Life) -> Life#life{goal = Goal#goal{why = Why}}.

-spec why(life()) -> why() | none.
why(#life{goal = #goal{why = Why}}) -> Why;
why(#life{goal = none}) -> none.

-spec done(#goal{} | none, holt_lanes:outcome()) -> [action()].
done(Goal, Outcome) -> [{done, Slot, Outcome} || #goal{slot = Slot} <- [Goal], Slot =/= none].

-spec reply(#goal{} | none, term()) -> [action()].
reply(Goal, Answer) -> [{reply, To, Answer} || #goal{waiters = [_ | _] = To} <- [Goal]].

-spec also([action()], {life(), [action()]}) -> {life(), [action()]}.
also(First, {Life, Actions}) -> {Life, First ++ Actions}.
