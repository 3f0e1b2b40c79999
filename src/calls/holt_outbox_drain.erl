%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets an instance that is about to stop wait for its casts in {@link holt_outbox}.
-module(holt_outbox_drain).

-export([await/2, step_ms/0, is_over/0]).

%% The wait ends when no cast was delivered for this time.  It is also all that a member waits if
%% another one can take the casts.
-define(STEP_MS, 5000).
%% The last member waits so long in all, and then drops and counts the casts that are left.
-define(LAST_MS, 20000).
%% What a stopping node waits for each further instance, once one has used up its step.
-define(BRIEF_MS, 250).

%% @doc Waits until the casts to an instance, or to a kind of target, are delivered, as long as they
%% make progress.
-spec await(InstanceOrKind :: atom(), Member :: last | not_last) -> ok.
await(Scope, Member) ->
    Deadline =
        case Member of
            last -> last_deadline();
            not_last -> holt_deadline:new(not_last_ms())
        end,
    ok = await(Scope, holt_backlog:progress(Scope), Deadline),
    case {holt_backlog:progress(Scope), holt_node_stop:phase()} of
        {Progress, stopping} when Progress =/= empty ->
            holt_node_facts:put({?MODULE, has_waited}, true);
        _EmptyOrRunning ->
            ok
    end.

-spec step_ms() -> pos_integer().
step_ms() ->
    ?STEP_MS.

%% @doc Returns whether the last node's stop has used up its time for casts.
-spec is_over() -> boolean().
is_over() ->
    case holt_node_facts:get(?MODULE) of
        none -> false;
        Deadline -> holt_deadline:left(Deadline) =:= 0
    end.

%% All queues are served during any wait, so a full one has counted for the later instances too.
%% An outage would otherwise cost a step for each of them, and the node would be killed before it
%% passes its casts on.
-spec not_last_ms() -> pos_integer().
not_last_ms() ->
    case holt_node_facts:get({?MODULE, has_waited}) of
        true -> ?BRIEF_MS;
        none -> ?STEP_MS
    end.

-spec await(atom(), Before :: non_neg_integer() | empty, holt_deadline:deadline()) -> ok.
await(Scope, Before, Deadline) ->
    HasWaited = holt_node_facts:get({?MODULE, has_waited}) =:= true,
    Result = step(HasWaited, Scope, min(holt_deadline:new(?STEP_MS), Deadline)),
    case {holt_backlog:progress(Scope), holt_deadline:left(Deadline)} of
        {Now, Left} when Result =:= stalled; Now =:= empty; Now =:= Before; Left =:= 0 -> ok;
        {Now, _} -> await(Scope, Now, Deadline)
    end.

%% The queues that an earlier wait has given up on are still there, and are not waited for again.
%% Nothing announces that only those are left, so the later waits poll.
-spec step(HasWaited :: boolean(), atom(), holt_deadline:deadline()) -> empty | stalled | late.
step(true, Scope, Deadline) ->
    Try = fun() ->
        case holt_backlog:progress(Scope) =/= empty andalso holt_outbox:is_live(Scope, ?STEP_MS) of
            true -> again;
            false -> stalled
        end
    end,
    holt_deadline:poll(Try, Deadline, late);
step(false, Scope, Deadline) ->
    Try = fun() ->
        case holt_backlog:progress(Scope) of
            empty -> empty;
            _ -> again
        end
    end,
    holt_wait:until([holt_backlog:empty_topic(Scope)], Try, Deadline, late).

%% The instances of a stopping node share one deadline, since an entity may keep casting to itself.
-spec last_deadline() -> holt_deadline:deadline().
last_deadline() ->
    case {holt_node_stop:phase(), holt_node_facts:get(?MODULE)} of
        {stopping, none} ->
            Deadline = holt_deadline:new(?LAST_MS),
            ok = holt_node_facts:put(?MODULE, Deadline),
            Deadline;
        {stopping, Deadline} ->
            Deadline;
        _ ->
            holt_deadline:new(?LAST_MS)
    end.
