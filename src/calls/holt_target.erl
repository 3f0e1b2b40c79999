%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A kind of target of {@link holt_call} and {@link holt_outbox}: how to find its process, and
%% which outcomes prove that a request was not handled.  The loop, the deadline, the waiting and the
%% queue are the same for all kinds.
%%
%% An address names one target of the kind.  A request is the kind's own record of what the caller
%% wants and of what has happened to it so far.
-module(holt_target).

-export_type([target/0, result/0, outcome/0, step/0, message/0]).

-type target() :: {Kind :: module(), Address :: term()}.
-type result() :: {ok, Reply :: term()} | {exit, Reason :: term()} | {invalid, holt_error:cause()}.
%% `closed': nothing was sent, because the gate is closed or the node is suspect or in question.
-type outcome() :: {ok, Reply :: term()} | {exit, Reason :: term()} | closed.

%% `again': look for the process at once.  `pause': do so after a backoff, since no change will
%% announce that a failure is over.  `wait': do so when the closed gate or the target has changed.
%% `rest': do so after this time, unless the courier is woken (holt_backlog:topic/2).
%% `await', from absent/4: do so when the target or one of these topics has changed.
%% `amended', for a courier: the outcome is unknown, and its batch is to be repeated in this form.
-type step() ::
    {done, result() | {amended, Messages :: [term(), ...]}}
    | {send, pid(), Request :: term()}
    | {again | pause | wait, Request :: term()}
    | {rest, Ms :: pos_integer(), Request :: term()}
    | {await, [holt_wait:topic()]}.

%% `casts' is a call without a timeout, to a process whose gate never closes.  Plain messages have
%% the outcome `{ok, Count}': a busy connection may take only the first ones.
-type message() :: {call | casts, term()} | {messages, [term(), ...]}.

%% Looks for the process on this node, without side effects.  `wait': one of the topics will change.
%% Any other term goes to absent/4.
-callback resolve(Address :: term(), Request :: term()) -> pid() | wait | term().
%% Decides what to do about a target that has no process, and may start one.
-callback absent(Resolved :: term(), Address :: term(), Request :: term(), Deadline) -> step() when
    Deadline :: holt_deadline:deadline().
%% Returns the changes after which resolve/2 may have another result, or `none' if nothing announces
%% them.
-callback topics(Address :: term()) -> [holt_wait:topic()] | none.
%% Returns what to send to the process.  `Ms' is the time until the deadline.
-callback message(pid(), Address :: term(), Request :: term(), Deadline, Ms) -> message() when
    Deadline :: holt_deadline:deadline(), Ms :: non_neg_integer().
%% Decides whether an outcome is final.  A request may be sent again only if that is safe.
-callback judge(outcome(), pid(), Address :: term(), Request :: term()) -> step().
%% Returns the result of a request whose deadline has passed between two attempts.
-callback late(Address :: term(), Request :: term()) -> result().

%% Returns whether the target acknowledges casts.  Such casts are always queued, and others only if
%% they have to wait.
-callback confirms_casts() -> boolean().
%% Returns the request that delivers queued casts.  It succeeds with `{ok, Count}' for the first
%% ones.  A target that acknowledges casts applies those of a ticket once, and repeats its count.
%% Any other kind also gets `direct', for a sender's own attempt, and may succeed with the outcome
%% of a loan in the place of the count ({@link holt_loan}).
-callback cast_request([Cast :: term(), ...], holt_cast_delivery:attempt() | direct) ->
    Request :: term().
%% Returns whether the target is in a move, which is no reason to refuse casts.
-callback is_moving(Address :: term()) -> boolean().
%% For a target that acknowledges casts: returns whether they are kept after this failure.
-callback is_outage(Address :: term(), Why :: term()) -> boolean().
%% For such a target: decides whether a request waits behind its sender's casts, or fails now.
-callback behind(Address :: term(), Request :: term(), holt_deadline:deadline()) -> wait | result().
%% For such a target: returns the route of a new queue in {@link holt_cast_window}.
-callback route(Address :: term(), Sender :: pid()) -> Route :: term().
%% For such a target: does the work of a route's pacer.
-callback pace(Route :: term()) -> ok.
%% Returns the instance that the target belongs to.
-callback instance(Address :: term()) -> atom().
%% Logs that casts were given up.
-callback dropped(Address :: term(), Count :: pos_integer(), Why :: term()) -> ok.
%% For a target that acknowledges casts: logs what a stopping node gives up of one instance.
-callback dropped_in_stop([{Address :: term(), Count :: pos_integer()}, ...], Why :: term()) -> ok.
%% The nodes that take a stopping node's casts if no other runs the instance.
-callback successors(Address :: term()) -> [node()].
%% For a target that reports failed starts: returns whether another node runs the instance.
-callback has_peers(Instance :: atom()) -> boolean().
%% For a target that acknowledges casts: returns whether it belongs to a test's sandbox.
-callback is_of_test(Address :: term()) -> boolean().

%% For a kind that is sent nothing, or whose casts wait in the queues of another.
-optional_callbacks([message/5, judge/4, cast_request/2, is_moving/1, dropped/3]).
-optional_callbacks([route/2, pace/1]).
-optional_callbacks([
    is_outage/2, behind/3, dropped_in_stop/2, successors/1, has_peers/1, is_of_test/1
]).
