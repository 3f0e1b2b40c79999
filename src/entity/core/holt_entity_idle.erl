%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when {@link holt_entity_machine} passivates an entity that is not used.
%%
%% Thousands of entities may wait for hours, for a place, a task or their stored casts.  They have
%% no timer meanwhile, and get one again when that wait is over.
%%
%% The timeout of a call or a cast is such a wait.  Any other timeout is not, since an entity that
%% ticks by renewing its timeout would never be passivated.
-module(holt_entity_idle).

-export([started/1, await_call/2, arm/1, rest/1, expired/1, is_busy/1]).
%% For the timeout that a callback returns
-export([is_use/1, set_timeout/3, end_timeout/1, drop_timeout/2]).

-export_type([pending/0]).

-include("holt_entity_machine.hrl").

%% The caller that has started an entity gets at least this time for its request, and a process
%% without a value waits so long for another.
-define(UNUSED_MS, 1000).
%% A caller without a timeout may have died.
-define(CALL_MS_MAX, 60000).
%% An entity that is idle but has work looks again after at least this time.
-define(BUSY_MS, 100).

%% The callback's timeout.  It is pending until it is handled, and so outlasts its timer.
-type pending() :: none | keeps_active | may_be_dropped.

-spec started(#machine{}) -> #machine{}.
started(#machine{config = #{idle_ms := Ms}} = Machine) ->
    holt_entity_effects:set_timer(idle, max(Ms, ?UNUSED_MS), Machine).

%% @doc Waits as long as the caller does, whose call may be in a full connection.
-spec await_call(Ms :: non_neg_integer(), #machine{}) -> #machine{}.
await_call(Ms, Machine) ->
    holt_entity_effects:set_timer(idle, max(min(Ms, ?CALL_MS_MAX), ?UNUSED_MS), Machine).

-spec arm(#machine{}) -> #machine{}.
arm(Machine) ->
    holt_entity_effects:set_timer(idle, idle_ms(Machine), Machine).

%% @doc Follows the last task of a step.
-spec rest(#machine{}) -> #machine{}.
rest(#machine{timers = #{idle := _}} = Machine) -> Machine;
rest(Machine) -> look_again(Machine).

%% @doc Takes the end of the timer.
-spec expired(#machine{}) -> #machine{}.
expired(#machine{used_ms = UsedMs, state = State, now = #now{ms = Now}} = Machine) ->
    Ms = idle_ms(Machine),
    case {holt_entity_state:is_restored(State) andalso UsedMs + Ms > Now, is_busy(Machine)} of
        {true, _} -> holt_entity_effects:set_timer(idle, UsedMs + Ms - Now, Machine);
        {false, true} -> look_again(Machine);
        {false, false} -> holt_entity_stop:stop({shutdown, idle}, Machine)
    end.

-spec look_again(#machine{}) -> #machine{}.
look_again(#machine{attempts = Attempts} = Machine) when map_size(Attempts) > 0 ->
    Machine;
look_again(#machine{timeout = keeps_active} = Machine) ->
    Machine;
look_again(Machine) ->
    case holt_entity_parking:keeps_active(Machine) orelse holt_entity_streams:has_unsent(Machine) of
        true -> Machine;
        false -> holt_entity_effects:set_timer(idle, busy_ms(Machine), Machine)
    end.

-spec idle_ms(#machine{}) -> timeout().
idle_ms(#machine{config = #{idle_ms := Ms}, state = State}) ->
    case holt_entity_state:is_restored(State) of
        true -> Ms;
        false -> ?UNUSED_MS
    end.

%% A wait for the store may be that of a plain message, which must not keep the entity active.  A
%% load and a deferred reply can take long.
-spec busy_ms(#machine{}) -> timeout().
busy_ms(#machine{waits = {flush, _}}) -> ?BUSY_MS;
busy_ms(#machine{waits = {check, _, _}}) -> ?BUSY_MS;
busy_ms(Machine) -> max(idle_ms(Machine), ?BUSY_MS).

-spec is_busy(#machine{}) -> boolean().
is_busy(#machine{agenda = Agenda, pace = Pace} = Machine) ->
    Agenda =/= [] orelse not ?OWES_NOTHING(Machine) orelse holt_entity_pace:waiting(Pace) > 0 orelse
        Machine#machine.waits =/= none orelse holt_entity_streams:is_busy(Machine) orelse
        holt_entity_parking:keeps_active(Machine) orelse Machine#machine.timeout =:= keeps_active.

%%--------------------------------------------------------------------
%% The timeout that a callback returns

%% @doc Returns whether a request is a call, a cast, or the continuation of one.
-spec is_use(#request{}) -> boolean().
is_use(#request{operation = {call, _}}) -> true;
is_use(#request{batch = #batch{}}) -> true;
is_use(#request{continues_use = ContinuesUse}) -> ContinuesUse.

-spec set_timeout(timeout(), IsOfUse :: boolean(), #machine{}) -> #machine{}.
set_timeout(infinity, _IsOfUse, Machine) ->
    end_timeout(Machine);
set_timeout(Ms, true, Machine) ->
    holt_entity_effects:set_timer(timeout, Ms, Machine#machine{timeout = keeps_active});
set_timeout(Ms, false, Machine) ->
    holt_entity_effects:set_timer(timeout, Ms, Machine#machine{timeout = may_be_dropped}).

%% @doc Follows the timeout, or a message that has come first.
-spec end_timeout(#machine{}) -> #machine{}.
end_timeout(#machine{timeout = none} = Machine) ->
    Machine;
end_timeout(Machine) ->
    holt_entity_effects:cancel_timer(timeout, Machine#machine{timeout = none}).

%% @doc Follows the start of a stop.  A passivation that drops a timeout is logged.  A failure has
%% its own line, and the user has asked for the other stops.
-spec drop_timeout(Reason :: term(), #machine{}) -> #machine{}.
drop_timeout(Reason, Machine) when
    Reason =:= shutdown;
    Reason =:= {shutdown, idle};
    Reason =:= {shutdown, max_active};
    Reason =:= {shutdown, process_redistribution}
->
    case has_timeout(Machine) of
        true -> holt_entity_effects:add({emit, {timeout_dropped, Reason}}, end_timeout(Machine));
        false -> Machine
    end;
drop_timeout(_Reason, Machine) ->
    end_timeout(Machine).

%% A timeout that has just fired may be on the agenda, behind the stop.
-spec has_timeout(#machine{}) -> boolean().
has_timeout(#machine{timeout = none, agenda = Agenda}) ->
    [] =/= [Request || #request{operation = {info, timeout}} = Request <- Agenda];
has_timeout(#machine{}) ->
    true.
