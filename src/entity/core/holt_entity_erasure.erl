%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides how the stored casts of a deleted entity are discarded, so that no late attempt
%% applies one.  The caller acts as a second courier for each stream ({@link holt_entity_streams}),
%% and has its receiver record the casts as applied without handling them.
%%
%% ```
%%   sender             caller             receiver
%%     |<-----erase-------|                   |
%%     |------unsent----->|-------skip------->|
%%     |                  |<----challenge-----|      only for a stream that it has no record of
%%     |<-----drop--------|                   |
%%     |------unsent----->|----skip, proof--->|      after the store has confirmed the sender
%%     |<-----drop--------|<-----applied------|      once that is stored
%%     |----no unsent---->|
%% '''
%%
%% Each stream goes at its own pace, or the casts to the others would be applied while one receiver
%% is busy.  A cast leaves the sender's row only after its receiver has stored that record.  So an
%% erasure that has failed halfway can be repeated.
-module(holt_entity_erasure).

-export([new/1, take_skips/1, skipped/3, take_drop/1, dropped/2, receivers/1]).

-export_type([erasure/0, unsent/0, skip/0, drop/0]).

-type stream() :: holt_stored_casts:stream().
-type address() :: holt_stored_casts:address().
-type proof() :: holt_entity_inbox:proof().
-type unsent() :: {stream(), address(), holt_stored_casts:kind(), Last :: pos_integer()}.
-type skip() :: {stream(), proof(), Last :: pos_integer()}.
%% The casts that are in question, and whether their receiver has skipped them.
-type drop() :: [{stream(), Last :: pos_integer(), IsSkipped :: boolean()}].

-record(erasure, {
    open :: #{stream() => unsent()},
    %% The skips to send, the receivers' replies since the last drop, and those that it is about.
    skips :: [{stream(), proof()}],
    replies = [] :: [{stream(), holt_entity_streams:reply()}],
    asked = [] :: [{stream(), holt_entity_streams:reply()}]
}).

-opaque erasure() :: #erasure{}.

%% @doc Begins with the casts that the entity had when it was deleted.
-spec new([unsent()]) -> erasure().
new(Unsent) ->
    #erasure{
        open = maps:from_list([{Stream, Casts} || {Stream, _, _, _} = Casts <- Unsent]),
        skips = [{Stream, none} || {Stream, _, _, _} <- Unsent]
    }.

%% @doc Returns what to send to the receivers.
-spec take_skips(erasure()) -> {[{address(), holt_stored_casts:kind(), skip()}], erasure()}.
take_skips(#erasure{open = Open, skips = Skips} = Erasure) ->
    Requests = [
        {Receiver, Kind, {Stream, Proof, Last}}
     || {Stream, Proof} <- Skips, {_, Receiver, Kind, Last} <- [map_get(Stream, Open)]
    ],
    {Requests, Erasure#erasure{skips = []}}.

%% @doc Takes a receiver's reply.
-spec skipped(stream(), holt_entity_streams:reply(), erasure()) -> erasure().
skipped(Stream, Reply, #erasure{replies = Replies} = Erasure) ->
    Erasure#erasure{replies = [{Stream, Reply} | Replies]}.

%% @doc Returns what to send to the sender, if there are new replies and it has answered the last.
-spec take_drop(erasure()) -> {drop(), erasure()} | none.
take_drop(#erasure{open = Open, replies = [_ | _] = Replies, asked = []} = Erasure) ->
    Drop = [
        {Stream, element(4, map_get(Stream, Open)), Tag =:= applied}
     || {Stream, {Tag, _}} <- Replies
    ],
    {Drop, Erasure#erasure{replies = [], asked = Replies}};
take_drop(_Erasure) ->
    none.

%% @doc Takes the sender's reply: the streams that still have some of those casts.  It has come
%% after their challenges, which makes those proofs.
-spec dropped([stream()], erasure()) -> erasure().
dropped(Streams, #erasure{open = Open, skips = Skips, asked = Asked} = Erasure) ->
    Proven = maps:to_list(maps:with(Streams, maps:from_list(Asked))),
    Erasure#erasure{
        open = maps:without([Stream || {Stream, _} <- Asked] -- Streams, Open),
        skips = [{Stream, Proof} || {Stream, {challenge, Proof}} <- Proven] ++ Skips,
        asked = []
    }.

%% @doc Returns the receivers that may still apply a cast.  The erasure is complete without any.
-spec receivers(erasure()) -> [address()].
receivers(#erasure{open = Open}) ->
    [Receiver || {_, Receiver, _, _} <- maps:values(Open)].
