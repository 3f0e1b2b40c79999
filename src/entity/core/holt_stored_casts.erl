%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The casts that an entity has stored with its changes, and has yet to see applied.
%%
%% The casts to one receiver form a stream, in which they are numbered from 1.  A stream is closed
%% once the store has the sender's row without its casts, and is never used again.  Its id is
%% random, so a sender that is deleted and created again cannot repeat a number.
%%
%% ```
%%   stream id:  Unix milliseconds:48 | random:64 | {Type, Id} of the sender | its stored name
%%
%%   {holt, outbox}  =>  #{{Type, Id} => {Stream, Last, Casts}}       entries of the row
%%   {holt, kinds}   =>  #{Type => StoredName}
%% '''
%%
%% The address in the id and each cast are external terms, and the cast's context may follow it
%% ({@link holt_entity_envelope}).  The latest cast comes first, and has the number `Last'.  A
%% stored name is left out where it is the type's own.  It lets a cast find a receiver whose module
%% has been renamed.
-module(holt_stored_casts).

-export([new/0, from_entries/1, to_entries/1, new_stream/4, opened_ms/1, sender/1]).
-export([add/4, append/3, parcels/1, report/2, close/2]).
-export([is_empty/1, is_open/2, unsent/1, unsent/2, holds/3, find/3, kinds/1]).
-export([bytes/1, bytes/2, failure/2, failing_bytes/1, failing_size/1, moving_bytes/2]).

-export_type([outbox/0, stream/0, address/0, kind/0, casts/0, parcel/0]).

-define(OUTBOX, {holt, outbox}).
-define(KINDS, {holt, kinds}).

-type address() :: {Type :: module(), Id :: term()}.
%% A type's name in the store.
-type kind() :: binary().
-type stream() :: binary().
%% What a callback has cast, the latest first.
-type casts() :: #{address() => {kind(), [term(), ...]}}.
%% Casts in their order.
-type parcel() :: #{
    receiver := address(),
    kind := kind(),
    stream := stream(),
    first := pos_integer(),
    casts := [binary(), ...]
}.

-record(outbox, {
    unsent = #{} :: #{address() => {stream(), Last :: pos_integer(), Casts :: [binary(), ...]}},
    kinds = #{} :: #{module() => kind()},
    %% The rest is not stored.  The streams that have no casts, and may get more or be closed:
    drained = #{} :: #{address() => {stream(), Last :: pos_integer(), IsResting :: boolean()}},
    failing = #{} :: #{address() => failing | crashing},
    %% What the unsent casts and the ids of their streams take.
    bytes = 0 :: non_neg_integer()
}).

-opaque outbox() :: #outbox{}.

-spec new() -> outbox().
new() ->
    #outbox{}.

-spec from_entries(map()) -> outbox().
from_entries(#{?OUTBOX := Unsent} = Entries) ->
    Own = maps:from_list([{Type, atom_to_binary(Type)} || {Type, _} <- maps:keys(Unsent)]),
    #outbox{
        unsent = Unsent,
        kinds = maps:merge(Own, maps:get(?KINDS, Entries, #{})),
        bytes = lists:sum(lists:map(fun size_of/1, maps:values(Unsent)))
    };
from_entries(_Entries) ->
    #outbox{}.

-spec to_entries(outbox()) -> map().
to_entries(#outbox{unsent = Unsent}) when map_size(Unsent) =:= 0 ->
    #{};
to_entries(#outbox{unsent = Unsent, kinds = Kinds}) ->
    case maps:filter(fun(Type, Kind) -> Kind =/= atom_to_binary(Type) end, Kinds) of
        Named when map_size(Named) > 0 -> #{?OUTBOX => Unsent, ?KINDS => Named};
        _None -> #{?OUTBOX => Unsent}
    end.

%% @doc Returns the id of a stream, given a term that no other stream has.
-spec new_stream(Sender :: address(), kind(), Unique :: term(), UnixMs :: integer()) -> stream().
new_stream({Type, _} = Sender, Kind, Unique, Now) ->
    <<Random:8/binary, _/binary>> = erlang:md5(term_to_binary(Unique)),
    Address = term_to_binary(Sender, [{minor_version, 2}]),
    iolist_to_binary([<<Now:48>>, Random, Address | [Kind || Kind =/= atom_to_binary(Type)]]).

-spec opened_ms(stream()) -> non_neg_integer().
opened_ms(<<Ms:48, _/binary>>) ->
    Ms.

-spec sender(stream()) -> {address(), kind()}.
sender(<<_Ms:48, _Random:64, Rest/binary>>) ->
    {{Type, _} = Address, Bytes} = binary_to_term(Rest, [used]),
    case Rest of
        <<_:Bytes/binary>> -> {Address, atom_to_binary(Type)};
        <<_:Bytes/binary, Kind/binary>> -> {Address, Kind}
    end.

%%--------------------------------------------------------------------
%% Changes

%% @doc Adds a cast to those of a running callback.
-spec add(address(), kind(), Message :: term(), casts()) -> casts().
add(Receiver, Kind, Message, Casts) ->
    {_, Earlier} = maps:get(Receiver, Casts, {Kind, []}),
    Casts#{Receiver => {Kind, [Message | Earlier]}}.

%% @doc Adds a callback's casts.  The function returns the id for a receiver without a stream.
-spec append(casts(), fun((address()) -> stream()), outbox()) -> {[parcel()], outbox()}.
append(Casts, NewStream, Outbox) ->
    Append = fun({Receiver, {Kind, Messages}}, Before) ->
        append(Receiver, Kind, Messages, open(Receiver, NewStream, Before), Before)
    end,
    lists:mapfoldl(Append, Outbox, maps:to_list(Casts)).

-spec open(address(), fun((address()) -> stream()), outbox()) ->
    {stream(), Last :: non_neg_integer(), Unsent :: [binary()]}.
open(Receiver, NewStream, #outbox{unsent = Unsent, drained = Drained}) ->
    case {Unsent, Drained} of
        {#{Receiver := Entry}, _} -> Entry;
        {_, #{Receiver := {Stream, Last, _IsResting}}} -> {Stream, Last, []};
        _ -> {NewStream(Receiver), 0, []}
    end.

-spec append(address(), kind(), [term(), ...], {stream(), integer(), [binary()]}, outbox()) ->
    {parcel(), outbox()}.
append({Type, _} = Receiver, Kind, Messages, {Stream, Last, Earlier}, Outbox) ->
    #outbox{unsent = Unsent, kinds = Kinds, drained = Drained, bytes = Bytes} = Outbox,
    New = lists:map(fun holt_entity_envelope:to_binary/1, Messages),
    Parcel = #{
        receiver => Receiver,
        kind => Kind,
        stream => Stream,
        first => Last + 1,
        casts => lists:reverse(New)
    },
    {Parcel, Outbox#outbox{
        unsent = Unsent#{Receiver => {Stream, Last + length(New), New ++ Earlier}},
        kinds = Kinds#{Type => Kind},
        drained = maps:remove(Receiver, Drained),
        bytes = Bytes + iolist_size([New | [Stream || Earlier =:= []]])
    }}.

%% @doc Returns all casts, for an entity that has just loaded them.
-spec parcels(outbox()) -> [parcel()].
parcels(#outbox{unsent = Unsent, kinds = Kinds}) ->
    [
        #{
            receiver => Receiver,
            kind => map_get(Type, Kinds),
            stream => Stream,
            first => Last + 1 - length(Casts),
            casts => lists:reverse(Casts)
        }
     || {{Type, _} = Receiver, {Stream, Last, Casts}} <- maps:to_list(Unsent)
    ].

%% @doc Takes a courier's report, and returns whether casts have left the outbox.  A report may come
%% twice, also after its stream was closed.
-spec report(holt_stored_cast_sender:report(), outbox()) -> {HasShrunk :: boolean(), outbox()}.
report({Receiver, Stream, Applied, Condition}, #outbox{drained = Drained} = Outbox) ->
    case {Outbox#outbox.unsent, Drained} of
        {#{Receiver := {Stream, Last, Casts} = Entry}, _} ->
            Left = min(length(Casts), max(0, Last - Applied)),
            {Left < length(Casts), keep(Left, Receiver, Entry, Condition, Outbox)};
        {_, #{Receiver := {Stream, Applied, false}}} when Condition =:= resting ->
            {false, Outbox#outbox{drained = Drained#{Receiver := {Stream, Applied, true}}}};
        _ ->
            {false, Outbox}
    end.

-spec keep(non_neg_integer(), address(), Entry, holt_stored_cast_sender:condition(), outbox()) ->
    outbox()
when
    Entry :: {stream(), Last :: pos_integer(), [binary(), ...]}.
keep(0, Receiver, {Stream, Last, _} = Entry, Condition, Outbox) ->
    #outbox{unsent = Unsent, drained = Drained, failing = Failing, bytes = Bytes} = Outbox,
    Outbox#outbox{
        unsent = maps:remove(Receiver, Unsent),
        drained = Drained#{Receiver => {Stream, Last, Condition =:= resting}},
        failing = maps:remove(Receiver, Failing),
        bytes = Bytes - size_of(Entry)
    };
keep(Count, Receiver, {Stream, Last, Casts}, Condition, Outbox) ->
    #outbox{unsent = Unsent, failing = Failing, bytes = Bytes} = Outbox,
    {Kept, Dropped} = lists:split(Count, Casts),
    Outbox#outbox{
        unsent = Unsent#{Receiver := {Stream, Last, Kept}},
        failing =
            case Condition of
                _ when Condition =:= failing; Condition =:= crashing ->
                    Failing#{Receiver => Condition};
                _ ->
                    maps:remove(Receiver, Failing)
            end,
        bytes = Bytes - iolist_size(Dropped)
    }.

%% @doc Closes the streams that have no casts: all of them, or those whose couriers rest.  Their
%% receivers must not learn of that until the store has this outbox.
-spec close(all | resting, outbox()) -> {[stream()], outbox()}.
close(Which, #outbox{drained = Drained} = Outbox) ->
    IsClosed = fun(_Receiver, {_, _, IsResting}) -> IsResting orelse Which =:= all end,
    Closed = maps:filter(IsClosed, Drained),
    Streams = [Stream || {Stream, _, _} <- maps:values(Closed)],
    {Streams, Outbox#outbox{drained = maps:without(maps:keys(Closed), Drained)}}.

%%--------------------------------------------------------------------
%% Questions

-spec is_empty(outbox()) -> boolean().
is_empty(#outbox{unsent = Unsent}) ->
    map_size(Unsent) =:= 0.

-spec is_open(stream(), outbox()) -> boolean().
is_open(Stream, #outbox{unsent = Unsent, drained = Drained}) ->
    lists:keymember(Stream, 1, maps:values(Unsent) ++ maps:values(Drained)).

%% @doc Returns the streams that have casts, each with the number of its last.
-spec unsent(outbox()) -> [holt_entity_erasure:unsent()].
unsent(#outbox{unsent = Unsent, kinds = Kinds}) ->
    [
        {Stream, Receiver, map_get(Type, Kinds), Last}
     || {{Type, _} = Receiver, {Stream, Last, _}} <- maps:to_list(Unsent)
    ].

%% @doc Returns the last cast to a receiver, unless that is known to be applied.
-spec unsent(address(), outbox()) -> {stream(), Last :: pos_integer()} | none.
unsent(Receiver, #outbox{unsent = Unsent}) ->
    case Unsent of
        #{Receiver := {Stream, Last, _}} -> {Stream, Last};
        #{} -> none
    end.

%% @doc Returns whether any cast to a receiver, up to this number, is unsent.
-spec holds(address(), Number :: pos_integer(), outbox()) -> boolean().
holds(Receiver, Number, #outbox{unsent = Unsent}) ->
    {_, Last, Casts} = map_get(Receiver, Unsent),
    Last - length(Casts) < Number.

%% @doc Returns a cast with its receiver, unless it has left the outbox.
-spec find(stream(), Number :: integer(), outbox()) -> {ok, address(), Cast :: binary()} | error.
find(Stream, Number, #outbox{unsent = Unsent}) ->
    case [Entry || {_, {Its, _, _}} = Entry <- maps:to_list(Unsent), Its =:= Stream] of
        [{Receiver, {_, Last, Casts}}] when Number =< Last, Last - Number < length(Casts) ->
            {ok, Receiver, lists:nth(1 + Last - Number, Casts)};
        _ ->
            error
    end.

-spec kinds(outbox()) -> #{module() => kind()}.
kinds(#outbox{kinds = Kinds}) ->
    Kinds.

-spec bytes(outbox()) -> non_neg_integer().
bytes(#outbox{bytes = Bytes}) ->
    Bytes.

-spec bytes(address(), outbox()) -> non_neg_integer().
bytes(Receiver, #outbox{unsent = Unsent}) ->
    case Unsent of
        #{Receiver := Entry} -> size_of(Entry);
        #{} -> 0
    end.

-spec failure(address(), outbox()) -> failing | crashing | none.
failure(Receiver, #outbox{failing = Failing}) ->
    maps:get(Receiver, Failing, none).

-spec failing_bytes(outbox()) -> non_neg_integer().
failing_bytes(#outbox{failing = Failing} = Outbox) ->
    lists:sum([bytes(Receiver, Outbox) || Receiver <- maps:keys(Failing)]).

%% @doc Returns what the casts to failing receivers add to the encoded row, which is more than their
%% bytes.
-spec failing_size(outbox()) -> non_neg_integer().
failing_size(#outbox{failing = Failing}) when map_size(Failing) =:= 0 ->
    0;
failing_size(#outbox{unsent = Unsent, failing = Failing}) ->
    erlang:external_size(maps:with(maps:keys(Failing), Unsent)).

%% @doc Returns the size of the casts that are worth waiting for: neither those that keep failing,
%% nor those to the sender itself.
-spec moving_bytes(Sender :: address(), outbox()) -> non_neg_integer().
moving_bytes(Sender, #outbox{failing = Failing, bytes = Bytes} = Outbox) ->
    Bytes - failing_bytes(Outbox#outbox{failing = Failing#{Sender => failing}}).

-spec size_of({stream(), Last :: pos_integer(), [binary(), ...]}) -> pos_integer().
size_of({Stream, _Last, Casts}) ->
    byte_size(Stream) + iolist_size(Casts).
