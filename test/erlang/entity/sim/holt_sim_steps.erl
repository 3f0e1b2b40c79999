%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules that the steps of a long job keep no call or stop in the mailbox.
-module(holt_sim_steps).

-export([posted/2, taken/2, begins/1, runs/3, accepted/2, may_wait/2]).

-import(holt_sim, [fetch/2, update/3]).

-include("holt_sim.hrl").

%% Ids grow, so they give the order of what happens within a millisecond.
posted(Copy, Event) ->
    update({posted, Copy}, [], fun(Earlier) -> Earlier ++ [{Event, holt_sim:id()}] end).

taken(Copy, Event) ->
    {value, {_, At}, Others} = lists:keytake(Event, 1, get({posted, Copy})),
    put({posted, Copy}, Others),
    put({last_posted_at, Copy}, At).

%% The message that was taken last begins a turn.
begins(Copy) ->
    put({turn_posted_at, Copy}, get({last_posted_at, Copy})),
    put({alarms_in_a_row, Copy}, []).

runs(_Copy, _Id, #run{callback = handle_continue}) ->
    ok;
runs(Copy, Id, #run{callback = handle_alarm, alarm = Key}) ->
    Waiting = [At || {Event, At} <- get({posted, Copy}), is_call_or_stop(Event)],
    LastRun = fetch({run_at, Copy, Key}, 0),
    IsStep = get({set_by, Id}) =:= {Copy, Key} andalso not get({is_by_id, Copy, Id}),
    HasWaited = lists:any(fun(At) -> At < LastRun end, Waiting),
    ?ENSURE(not (IsStep andalso HasWaited), {behind_two_steps, Id}),
    %% A turn runs an alarm twice if the first run was ahead of a request that has expired.
    InARow = get({alarms_in_a_row, Copy}),
    ?ENSURE(Waiting =:= [] orelse not lists:member(Key, InARow -- [Key]), {mailbox_not_read, Id}),
    put({alarms_in_a_row, Copy}, [Key | InARow]),
    put({run_at, Copy, Key}, holt_sim:id()),
    put({running_alarm, Copy}, Key);
runs(Copy, _Id, _Request) ->
    put({alarms_in_a_row, Copy}, []),
    erase({running_alarm, Copy}).

is_call_or_stop({request, #request{origin = Origin}}) -> Origin =:= call;
is_call_or_stop({Tag, _}) -> lists:member(Tag, [stop, part, move]);
is_call_or_stop(_Event) -> false.

%% Notes the alarms that an alarm's handler, or its continuation, has left due.
accepted(#result{alarms = Alarms}, Copy) ->
    [
        begin
            put({set_by, Id}, {Copy, Key}),
            put({set_at, Id}, holt_sim:id())
        end
     || Key <- [get({running_alarm, Copy})],
        Key =/= undefined,
        {_, {Kind, Ms, Id}} <- Alarms,
        {Kind, Ms} =:= {in, 0} orelse (Kind =:= at andalso Ms =< holt_sim_entity:unix_ms(Copy))
    ].

%% A due alarm may let a message go first if it has run before, and an alarm's handler has set it
%% again while that message was waiting.
may_wait(Copy, {Key, Id}) ->
    get({run_at, Copy, Key}) =/= undefined andalso
        fetch({set_at, Id}, 0) > get({turn_posted_at, Copy}).
