%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An entity's side of its couriers ({@link holt_entity_courier}), one for each open stream.
%% Runs in the entity.
%%
%% They are listed in the process dictionary, because a callback that calls a receiver has to find
%% its courier.  The entity tells a courier nothing directly.  Each message is a reply that waits in
%% the writer, so the courier gets it when the row is stored, and never if the save fails.
-module(holt_entity_couriers).

-export([append/3, hand_over/3, close/2, drop_delivered/1, is_backed_up/4]).
-export([receivers/0, is_open/2, has_unsent/1, await/2]).

%% The casts to one receiver may take this part of `state_bytes_max'.
-define(RECEIVER_SHARE, 8).

-type address() :: holt_entity_outbox:address().
-type outbox() :: holt_entity_outbox:outbox().
-type waiter() :: holt_writer_copy:waiter().

-record(courier, {
    pid :: pid(),
    monitor :: reference(),
    progress :: holt_entity_courier:progress(),
    stream :: holt_entity_outbox:stream(),
    %% The number of the last cast that was handed over.
    last = 0 :: non_neg_integer()
}).

%% @doc Adds a callback's casts to the outbox.  The entity may still drop the result.
-spec append(holt_entity_effects:casts(), Sender :: address(), outbox()) ->
    {[holt_entity_outbox:parcel()], outbox()}.
append(Casts, _Sender, Outbox) when map_size(Casts) =:= 0 ->
    {[], Outbox};
append(Casts, Sender, Outbox) ->
    Append = fun({Receiver, Messages}, Before) ->
        holt_entity_outbox:append(Receiver, position(Receiver, Sender), Messages, Before)
    end,
    lists:mapfoldl(Append, Outbox, maps:to_list(Casts)).

-spec position(Receiver :: address(), Sender :: address()) ->
    {holt_entity_outbox:stream(), Last :: non_neg_integer()}.
position(Receiver, Sender) ->
    case all() of
        #{Receiver := #courier{stream = Stream, last = Last}} -> {Stream, Last};
        #{} -> {holt_entity_outbox:new_stream(Sender), 0}
    end.

%% @doc Returns the replies that give casts to their couriers, and starts those if necessary.
-spec hand_over([holt_entity_outbox:parcel()], holt_entity_config:config(), Writer :: pid()) ->
    [waiter()].
hand_over(Parcels, #{name := Type}, Writer) ->
    [hand_over_one(Parcel, Type, Writer) || Parcel <- Parcels].

-spec hand_over_one(holt_entity_outbox:parcel(), module(), Writer :: pid()) -> waiter().
hand_over_one(#{receiver := Receiver, first := First, casts := Casts} = Parcel, Type, Writer) ->
    All = all(),
    Courier =
        case All of
            #{Receiver := Known} -> Known;
            #{} -> start(Parcel, Type, Writer)
        end,
    _ = put(?MODULE, All#{Receiver => Courier#courier{last = First + length(Casts) - 1}}),
    holt_entity_courier:waiter(Courier#courier.pid, {parcel, Parcel}).

-spec start(holt_entity_outbox:parcel(), module(), Writer :: pid()) -> #courier{}.
start(#{receiver := Receiver, stream := Stream}, Type, Writer) ->
    {Pid, Progress} = holt_entity_courier:start(Type, Writer, Receiver, Stream),
    Monitor = monitor(process, Pid, [{tag, ?MODULE}]),
    #courier{pid = Pid, monitor = Monitor, progress = Progress, stream = Stream}.

%% @doc Closes the streams to those of these receivers that have no cast in the outbox.  The replies
%% must wait until the store has that outbox.
-spec close([address()], outbox()) -> [waiter()].
close(Receivers, Outbox) ->
    All = all(),
    Closed = maps:with([Receiver || Receiver <- Receivers, not is_map_key(Receiver, Outbox)], All),
    _ = put(?MODULE, maps:without(maps:keys(Closed), All)),
    lists:map(fun close/1, maps:values(Closed)).

-spec close(#courier{}) -> waiter().
close(#courier{pid = Pid, monitor = Monitor}) ->
    true = demonitor(Monitor),
    holt_entity_courier:waiter(Pid, close).

-spec drop_delivered(outbox()) -> outbox().
drop_delivered(Outbox) when map_size(Outbox) =:= 0 ->
    Outbox;
drop_delivered(Outbox) ->
    All = all(),
    Drop = fun(Receiver, Before) ->
        #courier{progress = Progress} = map_get(Receiver, All),
        holt_entity_outbox:drop_through(Receiver, holt_entity_courier:delivered(Progress), Before)
    end,
    lists:foldl(Drop, Outbox, maps:keys(Outbox)).

%% @doc Returns whether a receiver has more than its share of the row.  Background work is held back
%% only for a receiver that fails, since it may be what drains a cycle of casts.  Those that fail
%% leave half of the row to the others.
-spec is_backed_up(address(), call | background, RowBytes :: pos_integer(), outbox()) -> boolean().
is_backed_up(Receiver, Class, RowBytes, Outbox) when is_map_key(Receiver, Outbox) ->
    HasItsShare = ?RECEIVER_SHARE * holt_entity_outbox:bytes(Receiver, Outbox) > RowBytes,
    case holt_entity_courier:is_failing((map_get(Receiver, all()))#courier.progress) of
        true -> HasItsShare orelse 2 * erlang:external_size(Outbox) > RowBytes;
        false -> HasItsShare andalso Class =:= call
    end;
is_backed_up(_Receiver, _Class, _RowBytes, _Outbox) ->
    false.

-spec receivers() -> [address()].
receivers() ->
    maps:keys(all()).

-spec is_open(address(), holt_entity_outbox:stream()) -> boolean().
is_open(Receiver, Stream) ->
    case all() of
        #{Receiver := #courier{stream = Stream}} -> true;
        #{} -> false
    end.

-spec has_unsent(address()) -> boolean().
has_unsent(Receiver) ->
    case all() of
        #{Receiver := #courier{progress = Progress, last = Last}} ->
            holt_entity_courier:delivered(Progress) < Last;
        #{} ->
            false
    end.

%% @doc Waits for at most this time, until the casts to these receivers are applied or keep failing.
%% The entity cannot wait for casts to itself.
-spec await([address()], Ms :: non_neg_integer()) -> ok.
await(Receivers, Ms) ->
    case lists:filter(fun has_unsent/1, Receivers) -- [holt_entity_identity:current()] of
        [] ->
            ok;
        Waiting ->
            Deadline = holt_deadline:new(Ms),
            lists:foreach(fun(To) -> await_one(map_get(To, all()), Deadline) end, Waiting)
    end.

-spec await_one(#courier{}, holt_deadline:deadline()) -> ok.
await_one(#courier{pid = Pid, progress = Progress, last = Last}, Deadline) ->
    case holt_entity_courier:is_failing(Progress) of
        true -> ok;
        false -> holt_entity_courier:await(Pid, Last, holt_deadline:left(Deadline))
    end.

-spec all() -> #{address() => #courier{}}.
all() ->
    case get(?MODULE) of
        undefined -> #{};
        All -> All
    end.
