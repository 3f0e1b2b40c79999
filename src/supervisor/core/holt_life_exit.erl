%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of {@link holt_lifecycle} that decides what follows an exit or a failed start.
-module(holt_life_exit).

-include("holt_life.hrl").

-import(holt_life_goal, [also/2, depart/1, redirect/2]).

-export([exited/4, failed/3, needs_receipt/1, purpose/1, awareness/1]).

-export_type([purpose/0]).

%% The first and the last pause before a start that has returned `ignore' is repeated.  They double,
%% and add up to five seconds.
-define(IGNORED_MS, 10).
-define(IGNORED_MAX_MS, 2560).

-type life() :: holt_lifecycle:life().
-type step() :: holt_lifecycle:step().
-type config() :: holt_children:config().
%% Only an exit that is the child's `own' can end it for good.  `excused' is restarted whatever its
%% restart type, but counts as a crash.
-type cause() :: own | node_stops | lost_name | by_link | given_state | excused.
%% Why a process gets its exit signal.  `needs_peer': its record has no target, and lasts only as
%% long as another member does.  `abandoned': its record is left as it is.
-type purpose() :: ends | moves | needs_peer | abandoned.

%%--------------------------------------------------------------------
%% Exits

-spec exited(Reason :: term(), holt_lifecycle:exit(), life(), config()) -> step().
exited(Reason, #{now := Now} = Exit, #life{phase = Phase, goal = Goal} = Before, Config) ->
    Life = Before#life{pid = none, excuse = none, unanswered = none},
    IsCrash = not holt_exit_reason:is_orderly(Reason),
    Cause = cause(Reason, IsCrash, Exit, Before),
    IsFinal = Cause =:= own andalso not holt_exit_reason:is_restarted(Life#life.restart, Reason),
    case Goal of
        #goal{released = true} when Phase =:= placing ->
            %% The process has supplied its state and exited before its target was chosen.
            {Life, []};
        #goal{released = true} ->
            also(report_unanswered(Before), depart(Life));
        _ when Phase =:= asking, IsCrash, Cause =/= by_link ->
            also([{learn, {crashed, Reason}}, {report, {stops, Reason}}], depart(Life));
        _ when Phase =:= stopping ->
            case IsFinal andalso is_unsignalled(Reason, IsCrash, Before) of
                true -> depart(redirect(finish, Life));
                false -> also(report_unanswered(Before), depart(Life))
            end;
        _ when IsFinal, IsCrash ->
            also([{report, {exited, Reason}}], depart(redirect(finish, Life)));
        _ when IsFinal ->
            depart(redirect(finish, Life));
        _ ->
            restart(Cause, Reason, Now, Life, Config)
    end.

%% A named process may run before its application has started and after that has stopped.
-spec cause(Reason :: term(), IsCrash :: boolean(), holt_lifecycle:exit(), life()) -> cause().
cause(Reason, IsCrash, #{now := Now} = Exit, #life{excuse = Excuse, restart = Restart}) ->
    case {Exit, Excuse} of
        {#{node := stopping}, _} when IsCrash; Reason =:= shutdown -> node_stops;
        {_, {lost_name, Until}} when Now =< Until -> lost_name;
        {#{by_link := true}, _} -> by_link;
        {_, {given_state, Until}} when Now < Until, IsCrash, Reason =/= killed -> given_state;
        {#{node := booting}, _} when IsCrash; Reason =:= shutdown -> excused;
        {#{on_handoff := true}, _} when IsCrash -> excused;
        %% The exit may as well be the child's own, so the backoff has to limit such restarts.  A
        %% temporary child is not worth the risk of running a finished job twice.
        {#{in_stop := true}, _} when Restart =:= transient -> excused;
        _ -> own
    end.

%% The process may have exited by itself just before the exit signal reached it.
-spec is_unsignalled(Reason :: term(), IsCrash :: boolean(), life()) -> boolean().
is_unsignalled(_Reason, _IsCrash, #life{unanswered = #goal{}}) ->
    false;
is_unsignalled(killed, _IsCrash, #life{shutdown = brutal_kill}) ->
    false;
is_unsignalled(_Reason, _IsCrash, #life{goal = #goal{signal = dead}}) ->
    true;
is_unsignalled(_Reason, _IsCrash, #life{goal = #goal{signal = reached}}) ->
    false;
is_unsignalled(Reason, IsCrash, #life{goal = #goal{why = Why} = Goal}) ->
    IsOurs = Reason =:= holt_life_goal:exit_reason(Why) orelse Reason =:= killed,
    case Goal of
        _ when IsOurs -> false;
        #goal{signal = obeys} -> true;
        #goal{signal = traps, process = #{otp := IsOtp}} -> IsOtp andalso not IsCrash
    end.

%% @doc Returns whether the process is to show that it has reached its exit signal.  Its reason does
%% not: `terminate/2' may exit with any, for example in a call to a child that stops too.
-spec needs_receipt(life()) -> boolean().
needs_receipt(#life{restart = permanent}) -> false;
needs_receipt(#life{goal = #goal{why = finish}}) -> false;
needs_receipt(#life{goal = #goal{released = true}}) -> false;
needs_receipt(#life{goal = #goal{process = #{otp := IsOtp}}}) -> IsOtp.

%% @doc Returns whether a process that is being stopped has been told so.  `untold': an exit would
%% be its own.  `asked': it may be handling the request for its state, and exit before it replies.
-spec awareness(life()) -> told | asked | untold.
awareness(#life{goal = #goal{released = true}}) ->
    told;
awareness(#life{phase = asking, goal = #goal{silent = IsBusy, process = #{otp := IsOtp}}}) when
    IsBusy; not IsOtp
->
    asked;
awareness(#life{phase = stopping, unanswered = Unanswered, shutdown = Shutdown} = Life) ->
    #life{goal = #goal{signal = Signal}} = Life,
    IsAhead = Signal =:= dead orelse (Signal =:= traps andalso needs_receipt(Life)),
    case IsAhead andalso Unanswered =:= none andalso Shutdown =/= brutal_kill of
        true -> untold;
        false -> told
    end;
awareness(#life{}) ->
    untold.

%% @doc Returns what is to become of a child whose process is being stopped.
-spec purpose(life()) -> purpose().
purpose(#life{goal = #goal{why = Why, to = To}}) ->
    case {Why, To} of
        {finish, _} -> ends;
        {conflict, _} -> ends;
        {abandon, _} -> abandoned;
        {replace, _} -> moves;
        {_, here} -> abandoned;
        {evacuate, line} -> moves;
        {_, line} -> needs_peer;
        {_, _Member} -> moves
    end.

-spec report_unanswered(life()) -> [holt_lifecycle:action()].
report_unanswered(#life{unanswered = none}) -> [];
report_unanswered(#life{}) -> [{report, {stops, handoff_timeout}}].

-spec restart(cause(), Reason :: term(), Now :: integer(), life(), config()) -> step().
restart(node_stops, _Reason, _Now, Life, _Config) ->
    #life{goal = Goal} = redirect(stop, Life),
    also([{cancel, exited}, resign], holt_life_goal:place(Goal, Life));
restart(lost_name, Reason, _Now, Life, _Config) ->
    %% The verdict on a duplicate can take seconds.  The record would list the dead process, and a
    %% slot for starts would be closed to a failover.
    Down = Life#life{status = restarting, reason = Reason},
    also([{record, waiting}], enqueue(retry, 0, holt_life_goal:settle({retry, 0}, again, Down)));
restart(by_link, Reason, _Now, Life, _Config) ->
    also([{report, by_link}], retry(0, again, Life#life{status = restarting, reason = Reason}));
restart(given_state, Reason, Now, Life, Config) ->
    also([{report, {exited, Reason}}, {report, rejected}], crashed(Reason, Now, 0, Life, Config));
restart(_OwnOrExcused, Reason, Now, Life, Config) ->
    also([{report, {exited, Reason}}], crashed(Reason, Now, 0, Life, Config)).

%%--------------------------------------------------------------------
%% Failed starts

-spec failed(holt_lifecycle:failure(), life(), config()) -> step().
failed(exists, Life, _Config) ->
    give_up(abandon, Life);
failed(Final, Life, _Config) when Final =:= ignore; Final =:= duplicate ->
    give_up(finish, Life);
failed({ignored, MayHaveCopy}, Life, _Config) ->
    ignored(MayHaveCopy, Life);
failed(killed, Life, _Config) ->
    retry(0, {error, killed}, Life#life{status = restarting, reason = killed});
failed(skipped, Life, _Config) ->
    also([{record, restarting}], retry(?RETRY_MS, again, Life#life{status = restarting}));
failed({taken, Refusal}, Life, _Config) ->
    blocked(Refusal, Life);
failed({Kind, Reason, Now}, Life, #{quarantine_ms := QuarantineMs} = Config) ->
    %% Starts that fail slowly, or wait behind many others, may never be frequent enough for a
    %% quarantine, so they too lead to another member.  A slow start leaves time to find one.
    {#life{status = Status} = Next, Actions} =
        case Kind of
            slow_error -> crashed(Reason, Now, ?RETRY_MS, Life, Config);
            _ -> crashed(Reason, Now, 0, Life, Config)
        end,
    Reported = [{report, {start_error, Reason}} | Actions],
    case Status =:= quarantined orelse Kind =/= error of
        true when QuarantineMs =/= infinity -> {Next, Reported ++ [{enqueue, move, rescue, 0}]};
        _ -> {Next, Reported}
    end.

-spec give_up(abandon | finish, life()) -> step().
give_up(Why, #life{goal = Goal} = Life) ->
    Replies = holt_life_goal:reply(Goal, {error, not_found}),
    also(Replies, depart(Life#life{goal = #goal{why = Why}})).

%% The child may take its name in a registry that is not holt's, and that may still list its former
%% process.  The time does not run out while another copy may still hold the name.
-spec ignored(MayHaveCopy :: boolean(), life()) -> step().
ignored(MayHaveCopy, #life{status = Status} = Life) ->
    case Status of
        {ignored, Ms} when Ms < ?IGNORED_MAX_MS, not MayHaveCopy -> repeat(2 * Ms, Life);
        {ignored, _} when MayHaveCopy -> repeat(?IGNORED_MAX_MS div 2, Life);
        {ignored, _} -> also([{report, ignored}], give_up(finish, Life));
        _ -> also([{record, waiting}], repeat(?IGNORED_MS, Life))
    end.

-spec repeat(Ms :: pos_integer(), life()) -> step().
repeat(Ms, Life) ->
    retry(Ms, {error, ignore}, Life#life{status = {ignored, Ms}, reason = ignore}).

%% A stale name is free within milliseconds, so the waits begin short.  The record is written for
%% the first wait, and the log for the first long one.
-spec blocked(holt_lineage:refusal(), life()) -> step().
blocked({_, _, Holder} = Refusal, #life{status = Status} = Life) ->
    {Ms, Actions} =
        case Status of
            {blocked, ?RETRY_MS} -> {?RETRY_MS, []};
            {blocked, Last} when 2 * Last < ?RETRY_MS -> {2 * Last, []};
            {blocked, _} -> {?RETRY_MS, [{report, {name_taken, Refusal}}]};
            _ -> {4, [{record, waiting}]}
        end,
    Blocked = Life#life{status = {blocked, Ms}, reason = {name_taken, Refusal}},
    also(Actions, retry(Ms, {error, {already_started, Holder}}, Blocked)).

%%--------------------------------------------------------------------
%% The next start

-spec crashed(Reason :: term(), Now :: integer(), LeastMs :: non_neg_integer(), life(), config()) ->
    step().
crashed(Reason, Now, LeastMs, #life{restarts = Restarts, seed = Seed} = Life, Config) ->
    Answer = {error, Reason},
    Down = Life#life{status = restarting, reason = Reason},
    case holt_restarts:next(Now, Seed, Config, Restarts) of
        {again, 0, Next} when LeastMs =:= 0 ->
            retry(0, Answer, Down#life{restarts = Next});
        {again, Ms, Next} ->
            Retried = retry(max(Ms, LeastMs), Answer, Down#life{restarts = Next}),
            also([{record, restarting}], Retried);
        too_often ->
            Ms = holt_restarts:quarantine_ms(map_get(quarantine_ms, Config), Now, Seed),
            Actions = [{report, quarantined}, {record, quarantined}],
            also(Actions, retry(Ms, Answer, Down#life{status = quarantined}))
    end.

%% Queues the next start.  After a failed start that is in a lane of its own, where it holds up no
%% healthy child.  A move that the exit has interrupted is queued again too.
-spec retry(timeout(), Answer :: term(), life()) -> step().
retry(Ms, Answer, #life{phase = starting, goal = #goal{why = start}} = Life) ->
    enqueue(retry, Ms, holt_life_goal:settle(failed, Answer, Life));
retry(Ms, Answer, #life{goal = #goal{why = Why}} = Life) when Why =:= start; Why =:= trial ->
    enqueue(retry, Ms, holt_life_goal:settle(ok, Answer, Life));
retry(Ms, _Answer, Life) ->
    enqueue(start, Ms, holt_life_goal:settle({retry, 0}, again, Life)).

-spec enqueue(start | retry, timeout(), step()) -> step().
enqueue(_Lane, infinity, Step) -> Step;
enqueue(Lane, Ms, {Life, Actions}) -> {Life, Actions ++ [{enqueue, start, Lane, Ms}]}.
