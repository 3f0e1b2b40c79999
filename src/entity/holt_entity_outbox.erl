%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The casts that an entity has stored with its changes, and has yet to see applied.
%%
%% The casts to one receiver form a stream, in which they are numbered from 1.  A stream is closed
%% once the store has the sender's row without its casts, and is never used again.  Its id is
%% random, so a sender that is deleted and created again cannot repeat a number.
%%
%% ```
%%   stream id:  Unix milliseconds:48 | random:64 | {Type, Id} of the sender, as an external term
%% '''
-module(holt_entity_outbox).

-export([new_stream/1, opened_ms/1, sender/1]).
-export([append/4, drop_through/3, parcels/1, bytes/2]).

-export_type([outbox/0, stream/0, address/0, parcel/0]).

-type address() :: {Type :: module(), Id :: term()}.
-type stream() :: binary().
%% The casts are external terms, the latest first.  `Last' is the number of that one.
-type outbox() :: #{address() => {stream(), Last :: pos_integer(), Casts :: [binary(), ...]}}.
%% Casts in their order.  Those before `Base' have left the row.
-type parcel() :: #{
    receiver := address(),
    stream := stream(),
    base := pos_integer(),
    first := pos_integer(),
    casts := [binary(), ...]
}.

-spec new_stream(Sender :: address()) -> stream().
new_stream(Sender) ->
    <<Random:8/binary, _/binary>> = erlang:md5(term_to_binary({make_ref(), os:system_time()})),
    Address = term_to_binary(Sender, [{minor_version, 2}]),
    <<(os:system_time(millisecond)):48, Random/binary, Address/binary>>.

-spec opened_ms(stream()) -> non_neg_integer().
opened_ms(<<Ms:48, _/binary>>) ->
    Ms.

-spec sender(stream()) -> address().
sender(<<_Ms:48, _Random:64, Address/binary>>) ->
    binary_to_term(Address).

%% @doc Adds casts, given the latest first, after the last one of a stream.
-spec append(address(), {stream(), Last :: non_neg_integer()}, [term(), ...], outbox()) ->
    {parcel(), outbox()}.
append(Receiver, {Stream, Last}, Messages, Outbox) ->
    New = [term_to_binary(Message, [{minor_version, 2}]) || Message <- Messages],
    Unsent = unsent(Receiver, Outbox),
    Parcel = #{
        receiver => Receiver,
        stream => Stream,
        base => Last + 1 - length(Unsent),
        first => Last + 1,
        casts => lists:reverse(New)
    },
    {Parcel, Outbox#{Receiver => {Stream, Last + length(New), New ++ Unsent}}}.

%% @doc Removes a receiver's casts up to this number.
-spec drop_through(address(), Number :: non_neg_integer(), outbox()) -> outbox().
drop_through(Receiver, Number, Outbox) ->
    case map_get(Receiver, Outbox) of
        {_, Last, _} when Number >= Last ->
            maps:remove(Receiver, Outbox);
        {_, Last, Casts} when Number =< Last - length(Casts) ->
            Outbox;
        {Stream, Last, Casts} ->
            Outbox#{Receiver := {Stream, Last, lists:sublist(Casts, Last - Number)}}
    end.

%% @doc Returns all casts, for an entity that has just loaded them.
-spec parcels(outbox()) -> [parcel()].
parcels(Outbox) ->
    [
        #{
            receiver => Receiver,
            stream => Stream,
            base => Last + 1 - length(Casts),
            first => Last + 1 - length(Casts),
            casts => lists:reverse(Casts)
        }
     || {Receiver, {Stream, Last, Casts}} <- maps:to_list(Outbox)
    ].

-spec bytes(address(), outbox()) -> non_neg_integer().
bytes(Receiver, Outbox) ->
    iolist_size(unsent(Receiver, Outbox)).

-spec unsent(address(), outbox()) -> [binary()].
unsent(Receiver, Outbox) ->
    case Outbox of
        #{Receiver := {_Stream, _Last, Casts}} -> Casts;
        #{} -> []
    end.
