%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules that the steps of a long job keep no request or stop waiting.
-module(holt_sim_steps).

-export([posted/2, taken/2, begins/1, runs/3, accepted/2, may_wait/2, may_rest_until/1]).

-import(holt_sim, [fetch/2, update/3]).

-include("holt_sim.hrl").

-define(QUIET_MS, 250).

%% Ids grow, so they give the order of what happens within a millisecond.
posted(Copy, Event) ->
    update({posted, Copy}, [], fun(Earlier) -> Earlier ++ [{Event, holt_sim:id()}] end).

taken(Copy, Event) ->
    {value, {_, At}, Others} = lists:keytake(Event, 1, get({posted, Copy})),
    put({posted, Copy}, Others),
    put({last_posted_at, Copy}, At),
    is_batch(Event) andalso took_batch(Copy).

%% A turn that waits for room takes stored casts, and a due alarm goes ahead of each batch.
took_batch(Copy) ->
    put({casts_taken_at, Copy}, holt_sim:id()),
    put({alarms_in_a_row, Copy}, []).

is_batch({request, #request{operation = {Kind, _}}}) -> Kind =:= casts orelse Kind =:= stream;
is_batch(Event) -> Event =:= turn orelse Event =:= granted.

%% The message that was taken last begins a turn.
begins(Copy) ->
    put({turn_posted_at, Copy}, get({last_posted_at, Copy})),
    put({alarms_in_a_row, Copy}, []).

runs(_Copy, _Id, #run{callback = handle_continue}) ->
    ok;
runs(Copy, Id, #run{alarm = Key}) when Key =/= none ->
    Waiting = [At || {Event, At} <- get({posted, Copy}), is_call_or_stop(Event)],
    LastRun = fetch({run_at, Copy, Key}, 0),
    IsStep = get({set_by, Id}) =:= {Copy, Key} andalso not get({is_by_id, Copy, Id}),
    HasWaited = lists:any(fun(At) -> At < LastRun end, Waiting),
    ?ENSURE(not (IsStep andalso HasWaited), {behind_two_steps, Id}),
    %% A turn runs an alarm twice if the first run was ahead of a request that has expired.
    InARow = get({alarms_in_a_row, Copy}),
    ?ENSURE(Waiting =:= [] orelse not lists:member(Key, InARow -- [Key]), {mailbox_not_read, Id}),
    ?ENSURE(not (IsStep andalso follows_cast_at_once(Copy)), {no_time_for_next_batch, Id}),
    put({step_began_ms, Copy}, holt_sim:now()),
    erase({cast_ms, Copy}),
    put({alarms_in_a_row, Copy}, [Key | InARow]),
    put({run_at, Copy, Key}, holt_sim:id()),
    put({running_alarm, Copy}, Key);
runs(Copy, _Id, #run{callback = handle_cast}) ->
    put({cast_ms, Copy}, holt_sim:now()),
    put({casts_taken_at, Copy}, holt_sim:id()),
    request_runs(Copy);
runs(Copy, _Id, _Request) ->
    request_runs(Copy).

request_runs(Copy) ->
    put({alarms_in_a_row, Copy}, []),
    erase({running_alarm, Copy}).

%% Only an entity with one alarm is judged, since another alarm may use up the rest.
follows_cast_at_once(Copy) ->
    Now = holt_sim:now(),
    #{sandbox := IsSandbox} = holt_sim:setting(config),
    IsJudged = {holt_sim:setting(names), holt_sim:setting(tasks)} =:= {[], 0} andalso not IsSandbox,
    IsJudged andalso Now < fetch({rest_ends_ms, Copy}, 0) andalso
        Now < fetch({cast_ms, Copy}, -?QUIET_MS) + ?QUIET_MS.

is_call_or_stop({request, #request{origin = Origin}}) -> Origin =:= call;
is_call_or_stop({Tag, _}) -> lists:member(Tag, [stop, part, move]);
is_call_or_stop(_Event) -> false.

%% Notes the alarms that an alarm's handler, or its continuation, has left due.
accepted(#result{alarms = Alarms}, Copy) ->
    [
        update({latest_rest_ms, Copy}, 0, fun(Ms) -> max(Ms, rest_end(Copy)) end)
     || get({running_alarm, Copy}) =/= undefined
    ],
    [
        begin
            put({set_by, Id}, {Copy, Key}),
            put({set_at, Id}, holt_sim:id()),
            put({rest_ends_ms, Copy}, rest_end(Copy))
        end
     || Key <- [get({running_alarm, Copy})],
        Key =/= undefined,
        {_, {Kind, Ms, Id}} <- Alarms,
        {Kind, Ms} =:= {in, 0} orelse (Kind =:= at andalso Ms =< holt_sim_entity:unix_ms(Copy))
    ].

rest_end(Copy) ->
    holt_sim:now() + (holt_sim:now() - get({step_began_ms, Copy})).

%% Only casts begin a rest, which is no longer than a step before it.
may_rest_until(Copy) ->
    case get({casts_taken_at, Copy}) of
        undefined -> 0;
        _ -> min(fetch({latest_rest_ms, Copy}, 0), holt_sim:now() + ?QUIET_MS)
    end.

%% A due alarm may let a message go first if it has run before, and an alarm's handler has set it
%% again while that message was waiting, or before a batch of casts.
may_wait(Copy, {Key, Id}) ->
    CastsAt = fetch({casts_taken_at, Copy}, 0),
    case {get({run_at, Copy, Key}), get({set_at, Id})} of
        {Run, Set} when Run =:= undefined; Set =:= undefined -> false;
        {Run, Set} -> Set > get({turn_posted_at, Copy}) orelse Run < CastsAt
    end.
