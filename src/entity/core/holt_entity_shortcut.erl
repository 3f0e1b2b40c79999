%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes a call straight to its callback, when no stage of {@link holt_entity_machine} would
%% hold it up.  That is so until a time which only a step of the machine can change.
%%
%% The call must be one by id, in time, without a ticket, a confirmation or a chain.  A result that
%% is only a reply can be sent at once.  The machine gets any other as the event `ran'.
-module(holt_entity_shortcut).

-export([begin_call/4]).

-include("holt_entity_machine.hrl").

-spec begin_call(Message :: term(), Caller :: pid(), #now{}, #machine{}) ->
    {#run{}, #machine{}} | busy.
begin_call(Message, Caller, Now, #machine{shortcut = unknown} = Machine) ->
    begin_call(Message, Caller, Now, Machine#machine{shortcut = shortcut(Machine)});
%% `none' is later than any time.
begin_call(Message, Caller, Now, #machine{shortcut = {Until, Due, Run}} = Machine) when
    Now#now.ms < Until, Now#now.unix_ms < Due
->
    Tag = Machine#machine.counter + 1,
    Used = Machine#machine{counter = Tag, used_ms = Now#now.ms},
    {Run#run{arguments = [Message], caller = {Caller, Tag}}, Used};
begin_call(_Message, _Caller, _Now, _Machine) ->
    busy.

-spec shortcut(#machine{}) -> shortcut().
shortcut(#machine{config = #{expire_ms := ExpireMs}, state = State} = Machine) ->
    case is_quiet(Machine) andalso holt_entity_freshness:good_until(Machine#machine.freshness) of
        Until when is_integer(Until) ->
            Due = holt_entity_due:first_time(holt_entity_state:row(State), ExpireMs),
            {Until, Due, holt_entity_effects:new_run(handle_call, [], Machine)};
        _BusyOrUnconfirmed ->
            none
    end.

%% With `max_active' each call has to note its use.
-spec is_quiet(#machine{}) -> boolean().
is_quiet(#machine{waits = none, agenda = [], phase = running, parting = none} = Machine) when
    map_size(Machine#machine.deferred) =:= 0,
    not is_map_key(timeout, Machine#machine.timers),
    map_get(max_active, Machine#machine.config) =:= infinity
->
    not holt_entity_saves:is_writing(Machine#machine.saves) andalso
        holt_entity_state:is_restored(Machine#machine.state) andalso
        not holt_entity_first_state:is_unsaved(Machine) andalso
        holt_entity_pace:waiting(Machine#machine.pace) =:= 0 andalso
        not holt_entity_streams:has_turn(Machine#machine.streams) andalso
        not holt_entity_after_save:is_due(Machine#machine.after_save);
is_quiet(_Machine) ->
    false.
