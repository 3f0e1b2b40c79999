%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about overload: a request is refused only if something is full.  If something is,
%% a call is refused and other work waits.
-module(holt_sim_overload).

-export([event/2, effect/2, arrives/3, runs/3, refused/2, accepted/3]).

-include("holt_sim.hrl").

%% After this time without progress, a larger backlog is allowed.
-define(STALL_MS, 5000).

event(started, Copy) ->
    put({stall_ms, Copy}, holt_sim:now() + ?STALL_MS);
event({mailbox, Calls, _}, Copy) ->
    put({calls, Copy}, Calls);
event({request, #request{origin = call}}, Copy) ->
    erase({has_waited, Copy});
%% These casts cannot wait, and may refill a backlog whose wait has just ended.
event({stranded, _Casts}, Copy) ->
    erase({is_backlog_full, Copy});
event(leaving, Copy) ->
    put({stall_ms, Copy}, 0);
event({Parting, Ms}, Copy) when Parting =:= part; Parting =:= move ->
    put({stall_ms, Copy}, min(get({stall_ms, Copy}), holt_sim:now() + Ms));
%% The casts to a failing receiver leave the backlog, and count again when it has recovered.
event({report, {{_, Receiver}, _, _, Condition}}, Copy) ->
    lists:member(Condition, [failing, crashing]) andalso erase({is_backlog_full, Copy}),
    put({was, Condition, Copy, Receiver}, true);
event(_Other, _Copy) ->
    ok.

%% A call that has waited for the store is no longer refused for its queue.
effect({store, #job{operation = acquire}, _}, Copy) ->
    IsCall = [x || #request{origin = call} <- [holt_sim_turns:request(Copy)]] =/= [],
    ?ENSURE(not IsCall orelse not is_queue_full([acquire, save], Copy), {queue_unbounded, Copy}),
    put({has_waited, Copy}, true);
effect({flush, _}, Copy) ->
    put({has_waited, Copy}, true);
effect(_Other, _Copy) ->
    ok.

is_queue_full(Works, Copy) ->
    #{store_queue_max := Max} = holt_sim:setting(config),
    #request{load = Load} = holt_sim_turns:request(Copy),
    Lengths = [Length || Work <- Works, #{{Work, call} := {Length, _}} <- [Load]],
    get({has_waited, Copy}) =/= true andalso lists:max([0 | Lengths]) >= Max.

%% The mailbox refuses a call only if it is at its limit, or the call has waited a quarter of its
%% time.
arrives(#request{origin = call, load = Load} = Request, [{emit, overloaded} | _], Copy) ->
    #request{ms = Ms, deadline = Deadline} = Request,
    #{store_queue_max := Max} = holt_sim:setting(config),
    IsFull = get({calls, Copy}) >= Max orelse 4 * (holt_sim:now() - (Deadline - Ms)) > Ms,
    ?ENSURE(IsFull orelse map_size(Load) > 0, {refused_early, Copy});
arrives(_Request, _Effects, _Copy) ->
    ok.

%% Work that can wait does so after such work has filled the backlog.  A copy that is about to stop,
%% or old enough to have stalled, may go on.
runs(Copy, Id, #run{outbox = Outbox, has_deferred = HasDeferred, callback = Callback}) ->
    put({before, Copy}, {Outbox, HasDeferred}),
    MustWait =
        erase({is_backlog_full, Copy}) =:= true andalso can_wait(Copy, Id, Callback) andalso
            holt_sim:now() < get({stall_ms, Copy}),
    Bytes = holt_stored_casts:moving_bytes({sim, holt_sim_entity:entity_of(Copy)}, Outbox),
    #{state_bytes_max := Max} = holt_sim:setting(config),
    ?ENSURE(not MustWait orelse 2 * Bytes =< Max, {backlog_unbounded, Id}).

%% An alarm may have run ahead of a request, and is then not held up.
can_wait(Copy, Id, Callback) ->
    IsById = get({is_by_id, Copy, Id}),
    not (IsById orelse holt_sim_casts:is_stored(Id) orelse Callback =:= handle_alarm).

refused(#result{id = Id, callback = Callback, casts = Casts}, Copy) ->
    Was = fun(Condition) -> [To || {_, To} <- Casts, get({was, Condition, Copy, To}) =:= true] end,
    IsFailing = Was(failing) ++ Was(crashing) =/= [],
    IsSmall = map_get(row_bytes_max, holt_sim:setting(config)) < ?LARGE_BYTES,
    HasCause =
        case {get({is_by_id, Copy, Id}), Callback, holt_sim_casts:is_stored(Id)} of
            {true, _, _} -> IsFailing orelse IsSmall orelse is_busy(Casts, Copy);
            {_, handle_cast, false} -> IsFailing orelse IsSmall;
            {_, handle_cast, true} -> Was(crashing) =/= [] andalso IsSmall;
            _ -> false
        end,
    ?ENSURE(HasCause, {result_dropped, Id}).

%% The casts to failing receivers take no room from others.
is_busy(Casts, Copy) ->
    {Outbox, _} = get({before, Copy}),
    #request{load = Load} = holt_sim_turns:request(Copy),
    IsMoving = holt_stored_casts:bytes(Outbox) > holt_stored_casts:failing_bytes(Outbox),
    map_size(Load) > 0 orelse (Casts =/= [] andalso IsMoving).

%% A refusal would lose the replies to deferred calls.
accepted(#result{id = Id, callback = Callback} = Result, Copy, Effects) ->
    {Outbox, HasDeferred} = get({before, Copy}),
    Saves = [{Data, Releases} || {store, #job{operation = {save, Data, _}}, Releases} <- Effects],
    case {get({is_by_id, Copy, Id}) andalso not HasDeferred, can_wait(Copy, Id, Callback), Saves} of
        {true, _, [{Data, Releases} | _]} -> has_room(Result, Data, Releases, Outbox, Copy);
        {_, true, [{Data, Releases} | _]} -> note_backlog(Data, Releases, Outbox, Copy);
        _ -> ok
    end.

note_backlog(Data, Releases, Outbox, Copy) ->
    IsHealthy = holt_stored_casts:failing_bytes(Outbox) =:= 0,
    put({is_backlog_full, Copy}, IsHealthy andalso is_backlog_full(Data, Releases, Outbox)).

has_room(#result{id = Id}, Data, Releases, Outbox, Copy) ->
    #{store_queue_max := QueueMax} = holt_sim:setting(config),
    ?ENSURE(get({calls, Copy}) < QueueMax, {mailbox_unbounded, Id}),
    ?ENSURE(not is_queue_full([holt_writer_lanes:save(Data)], Copy), {queue_unbounded, Id}),
    ?ENSURE(not is_backlog_full(Data, Releases, Outbox), {backlog_unbounded, Id}).

is_backlog_full(Data, Releases, Outbox) ->
    #{state_bytes_max := Max} = holt_sim:setting(config),
    Receivers = [Receiver || {_, {parcel, #{receiver := Receiver}}} <- Releases],
    HasShare = fun(Receiver) -> 8 * holt_stored_casts:bytes(Receiver, Outbox) > Max end,
    IsTooLarge =
        holt_writer_row:bytes(Data) > Max andalso Receivers =/= [] andalso
            not holt_stored_casts:is_empty(Outbox) andalso
            holt_stored_casts:failing_bytes(Outbox) =:= 0,
    IsTooLarge orelse lists:any(HasShare, Receivers).
