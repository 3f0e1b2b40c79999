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
%% A cast leaves the sender's row only after its receiver has stored that record.  So an erasure
%% that has failed halfway can be repeated.
-module(holt_entity_erasure).

-export([new/1, skips/1, skipped/3, drop/1, dropped/2]).

-export_type([erasure/0, unsent/0, skip/0, drop/0]).

-type stream() :: holt_entity_outbox:stream().
-type unsent() ::
    {stream(), holt_entity_outbox:address(), holt_entity_outbox:kind(), Last :: pos_integer()}.
-type skip() :: {stream(), holt_entity_inbox:proof(), Last :: pos_integer()}.
%% The casts that are in question, and whether their receiver has skipped them.
-type drop() :: [{stream(), Last :: pos_integer(), IsSkipped :: boolean()}].

%% A challenge becomes a proof when the sender has answered after it.
-opaque erasure() :: #{
    stream() => {unsent(), {proof | challenge, holt_entity_inbox:proof()} | skipped}
}.

%% @doc Begins with the casts that the entity had when it was deleted.
-spec new([unsent()]) -> erasure().
new(Unsent) ->
    maps:from_list([{Stream, {Casts, {proof, none}}} || {Stream, _, _, _} = Casts <- Unsent]).

%% @doc Returns what to send to the receivers.  The erasure is complete if there is nothing.
-spec skips(erasure()) -> [{holt_entity_outbox:address(), holt_entity_outbox:kind(), skip()}].
skips(Erasure) ->
    [
        {Receiver, Kind, {Stream, Proof, Last}}
     || {{Stream, Receiver, Kind, Last}, {proof, Proof}} <- maps:values(Erasure)
    ].

%% @doc Takes a receiver's reply.
-spec skipped(stream(), holt_entity_streams:reply(), erasure()) -> erasure().
skipped(Stream, Reply, Erasure) ->
    {Casts, _} = map_get(Stream, Erasure),
    case Reply of
        {applied, _Last} -> Erasure#{Stream := {Casts, skipped}};
        {challenge, _} -> Erasure#{Stream := {Casts, Reply}}
    end.

%% @doc Returns what to send to the sender, after the receivers' replies.
-spec drop(erasure()) -> drop().
drop(Erasure) ->
    [{Stream, Last, Step =:= skipped} || {{Stream, _, _, Last}, Step} <- maps:values(Erasure)].

%% @doc Takes the sender's reply: the streams that still have some of those casts.
-spec dropped([stream()], erasure()) -> erasure().
dropped(Streams, Erasure) ->
    Prove = fun(_Stream, {Casts, {_, Proof}}) -> {Casts, {proof, Proof}} end,
    maps:map(Prove, maps:with(Streams, Erasure)).
