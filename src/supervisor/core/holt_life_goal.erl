%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of {@link holt_lifecycle} that sets, changes and ends the goal of a child's work.
-module(holt_life_goal).

-include("holt_life.hrl").

-export([is_forced/1, is_stop/1, exit_reason/1, place/2, redirect/2]).
-export([call_off/2, settle/3, depart/1, done/2, reply/2, also/2]).

-type life() :: holt_lifecycle:life().
-type step() :: holt_lifecycle:step().
-type why() :: holt_lifecycle:why().

-spec is_forced(why()) -> boolean().
is_forced(Why) ->
    lists:member(Why, [drain, sigterm, evacuate, stop, rush, conflict, replace, abandon, finish]).

%% @doc Returns whether the process has to go because its node or supervisor stops.
-spec is_stop(why()) -> boolean().
is_stop(Why) ->
    lists:member(Why, [sigterm, stop, rush]).

%% @doc Returns the reason of the exit signal.
-spec exit_reason(why()) -> term().
exit_reason(Why) ->
    case lists:member(Why, [sigterm, stop, rush, replace, abandon, finish]) of
        true -> shutdown;
        false -> {shutdown, process_redistribution}
    end.

%% @doc Begins the work, or begins it again, with the choice of a member.
-spec place(#goal{}, life()) -> step().
place(#goal{why = Why} = Goal, Life) ->
    {Life#life{phase = placing, goal = Goal}, [{place, Why}]}.

%% @doc Gives the work under way, or new work, another purpose.  Nothing overrides a termination.
-spec redirect(why(), life()) -> life().
redirect(Why, #life{goal = none} = Life) -> Life#life{goal = #goal{why = Why}};
redirect(_Why, #life{goal = #goal{why = finish}} = Life) -> Life;
redirect(Why, #life{goal = Goal} = Life) -> Life#life{goal = Goal#goal{why = Why}}.

%% @doc Gives up a move.  The reason is logged unless a caller gets it.
-spec call_off(Reason :: term(), life()) -> step().
call_off(Reason, #life{goal = #goal{waiters = []}} = Life) ->
    also([{report, {stays, Reason}}], settle(ok, {error, Reason}, Life));
call_off(Reason, Life) ->
    settle(ok, {error, Reason}, Life).

%% @doc Ends the work with the child still on this member: frees the slot and answers the callers.
-spec settle(holt_lanes:outcome(), Answer :: term(), life()) -> step().
settle(Outcome, Answer, #life{pid = Pid, goal = Goal} = Life) ->
    Phase =
        case Pid of
            none -> down;
            _ -> running
        end,
    Reason =
        case Answer of
            {error, Why} -> Why;
            _ -> exited
        end,
    Actions = [{cancel, Reason} | done(Goal, Outcome) ++ reply(Goal, Answer)],
    {Life#life{phase = Phase, goal = none}, Actions}.

%% @doc Ends the work with the child gone from this member.  The keeper's exit frees the slot.
-spec depart(life()) -> step().
depart(#life{goal = #goal{why = finish, waiters = Waiters}} = Life) ->
    {Life#life{phase = gone, goal = none}, [{finish, Waiters}]};
depart(#life{goal = #goal{to = To, state = State, waiters = Waiters}} = Life) ->
    {Life#life{phase = gone, goal = none}, [{depart, To, State, Waiters}]}.

%% @doc Returns the action that frees the goal's slot, if it has one.
-spec done(#goal{} | none, holt_lanes:outcome()) -> [holt_lifecycle:action()].
done(#goal{slot = Slot}, Outcome) when Slot =/= none -> [{done, Slot, Outcome}];
done(_Goal, _Outcome) -> [].

%% @doc Returns the action that answers the goal's callers, if it has any.
-spec reply(#goal{} | none, Answer :: term()) -> [holt_lifecycle:action()].
reply(#goal{waiters = [_ | _] = Waiters}, Answer) -> [{reply, Waiters, Answer}];
reply(_Goal, _Answer) -> [].

%% @doc Puts actions ahead of those of a step.
-spec also([holt_lifecycle:action()], step()) -> step().
also(First, {Life, Actions}) ->
    {Life, First ++ Actions}.
