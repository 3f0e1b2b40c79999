%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about overload: a result is refused only if something is full, and a call is
%% refused if something is.
-module(holt_sim_overload).

-export([event/2, effect/2, runs/2, refused/2, accepted/3]).

-include("holt_sim.hrl").

%% No row of the simulator reaches a limit of this size.
-define(LARGE_BYTES, 1000000).

event({mailbox, Calls, _}, Copy) ->
    put({calls, Copy}, Calls);
event({request, #request{origin = call}}, Copy) ->
    erase({has_waited, Copy});
event({report, {{_, Receiver}, _, _, Condition}}, Copy) ->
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

runs(Copy, #run{outbox = Outbox, has_deferred = HasDeferred}) ->
    put({before, Copy}, {Outbox, HasDeferred}).

refused(#result{id = Id, callback = Callback, casts = Casts}, Copy) ->
    Was = fun(Condition) -> [To || {_, To} <- Casts, get({was, Condition, Copy, To}) =:= true] end,
    IsFailing = Was(failing) ++ Was(crashing) =/= [],
    IsSmall = map_get(row_bytes_max, holt_sim:setting(config)) < ?LARGE_BYTES,
    HasCause =
        case {get({is_by_id, Id}), Callback, holt_sim_casts:is_stored(Id)} of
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
    IsMoving = holt_entity_outbox:bytes(Outbox) > holt_entity_outbox:failing_bytes(Outbox),
    map_size(Load) > 0 orelse (Casts =/= [] andalso IsMoving).

%% A refusal would lose the replies to deferred calls.
accepted(#result{id = Id} = Result, Copy, Effects) ->
    {Outbox, HasDeferred} = get({before, Copy}),
    Saves = [{Data, Releases} || {store, #job{operation = {save, Data, _}}, Releases} <- Effects],
    case {get({is_by_id, Id}) andalso not HasDeferred, Saves} of
        {true, [{Data, Releases} | _]} -> has_room(Result, Data, Releases, Outbox, Copy);
        _ -> ok
    end.

has_room(#result{id = Id}, Data, Releases, Outbox, Copy) ->
    #{state_bytes_max := Max, store_queue_max := QueueMax} = holt_sim:setting(config),
    ?ENSURE(get({calls, Copy}) < QueueMax, {mailbox_unbounded, Id}),
    ?ENSURE(not is_queue_full([holt_writer_lanes:save(Data)], Copy), {queue_unbounded, Id}),
    Receivers = [Receiver || {_, {parcel, #{receiver := Receiver}}} <- Releases],
    HasShare = fun(Receiver) -> 8 * holt_entity_outbox:bytes(Receiver, Outbox) > Max end,
    IsTooLarge =
        byte_size(Data) > Max andalso Receivers =/= [] andalso
            not holt_entity_outbox:is_empty(Outbox) andalso
            holt_entity_outbox:failing_bytes(Outbox) =:= 0,
    ?ENSURE(not IsTooLarge andalso not lists:any(HasShare, Receivers), {backlog_unbounded, Id}).
