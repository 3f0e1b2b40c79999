%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Moves a test's clock, and wakes its entities at the times that they have noted
%% ({@link holt_sandbox_times}).  Runs in the caller.
%%
%% The clock is held at each time until all that follows from it is done.  An entity whose own timer
%% fires meanwhile reads that clock too, and so runs no later alarm.
%%
%% Each time is visited once, so an entity that cannot be loaded holds up no other.  An alarm that
%% is set to a time already visited is due at once, and {@link holt_sandbox_waits} runs it.
-module(holt_sandbox_advance).

-export([run/2]).

%% For one alarm and what follows from it.  ExUnit ends a test after twice this time.
-define(STEP_MS, 30000).

-type result() :: {ok, ok} | {exit, timeout}.

%% @doc Moves the clock by this time.  Two processes of one test take turns.
-spec run(Owner :: pid(), Ms :: non_neg_integer()) -> result().
run(Owner, Ms) ->
    global:trans({{?MODULE, Owner}, self()}, fun() -> move(Owner, Ms) end, [node(Owner)]).

-spec move(Owner :: pid(), Ms :: non_neg_integer()) -> result().
move(Owner, Ms) ->
    From = holt_sandbox_clock:read(Owner),
    ok = holt_sandbox_clock:hold(Owner, From),
    Result = settle(Owner, first, {From, From + Ms}),
    ok = holt_sandbox_clock:resume(Owner),
    lists:foreach(fun holt_entity_server:clock_moved/1, holt_sandbox_work:entities(Owner)),
    Result.

%% The first wait is for the test's earlier casts, which may set alarms.
-spec settle(Owner :: pid(), holt_sandbox_work:due() | first, {integer(), integer()}) -> result().
settle(Owner, Last, Window) ->
    case holt_sandbox_waits:await_tried(Owner, ?STEP_MS) of
        ok -> visit(Owner, holt_sandbox_work:next_due(Owner, Last), Window);
        {error, timeout} -> {exit, timeout}
    end.

%% The alarm of a passive entity may have been due before, and the clock never goes back.
-spec visit(Owner :: pid(), holt_sandbox_work:due() | none, {integer(), integer()}) -> result().
visit(Owner, {due, At, {_Type, Id} = Entity} = Due, {From, Until} = Window) when At =< Until ->
    ok = holt_sandbox_clock:hold(Owner, max(From, At)),
    ok = holt_sandbox_work:note(Id, {alarm, Entity}),
    settle(Owner, Due, Window);
visit(Owner, _LaterOrNone, {_From, Until}) ->
    {ok, holt_sandbox_clock:hold(Owner, Until)}.
