%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What an entity has applied of the stored casts to it: the last number of each open stream
%% ({@link holt_entity_outbox}).  That number is stored in the same write as the cast's change.
%%
%% A closed stream is forgotten, but an outdated copy of its sender may still deliver its casts.  So
%% the horizon keeps the latest time at which a forgotten stream was opened.  The sender of an
%% unknown stream that is no newer gets a challenge, and returns it after the store has confirmed
%% its token.  A current sender has casts only of streams that were never closed.  No clock has to
%% be right for this.
%%
%% The entries in the row have the form of receipts, so release 0.3.0 can look them up
%% ({@link holt_entity_old_receiver}):
%%
%% ```
%%   {stream, Stream}          => {reply, Last}
%%   {cast, {Stream, Number}}  => {reply, ok}       written by release 0.3.0
%%   {holt, inbox}             => {Horizon, ClosedMs}
%% '''
-module(holt_entity_inbox).

-export([new/0, from_entries/1, to_entries/1]).
-export([admit/4, applied/3, close/2, streams/1, count/1, closed_ms/1]).

-export_type([inbox/0, proof/0]).

-define(HORIZON, {holt, inbox}).
-define(CHALLENGES_MAX, 10000).

-type stream() :: holt_entity_outbox:stream().
-type proof() :: reference() | none.

-record(inbox, {
    streams = #{} :: #{{stream, stream()} => {reply, Last :: non_neg_integer()}},
    horizon = 0 :: non_neg_integer(),
    %% When a stream was last forgotten, in Unix milliseconds.
    closed_ms = 0 :: non_neg_integer(),
    %% These are not stored.
    challenges = #{} :: #{stream() => reference()}
}).

-opaque inbox() :: #inbox{}.

-spec new() -> inbox().
new() ->
    #inbox{}.

-spec from_entries(map()) -> inbox().
from_entries(Entries) ->
    maps:fold(fun from_entry/3, #inbox{}, Entries).

-spec from_entry(Key :: term(), Value :: term(), inbox()) -> inbox().
from_entry({stream, Stream}, {reply, Last}, Inbox) when is_integer(Last) ->
    applied(Stream, Last, Inbox);
from_entry({cast, {Stream, Number}}, _Receipt, Inbox) ->
    applied(Stream, Number, Inbox);
from_entry(?HORIZON, {Horizon, ClosedMs}, Inbox) ->
    Inbox#inbox{horizon = Horizon, closed_ms = ClosedMs};
from_entry(_Key, _Value, Inbox) ->
    Inbox.

-spec to_entries(inbox()) -> map().
to_entries(#inbox{streams = Streams, closed_ms = 0}) ->
    Streams;
to_entries(#inbox{streams = Streams, horizon = Horizon, closed_ms = ClosedMs}) ->
    Streams#{?HORIZON => {Horizon, ClosedMs}}.

%% @doc Returns the last applied number of a stream whose casts may be handled.
-spec admit(stream(), proof(), StreamsMax :: pos_integer(), inbox()) ->
    {ok, Last :: non_neg_integer()} | {challenge, reference(), inbox()} | full.
admit(Stream, Proof, Max, #inbox{streams = Streams, horizon = Horizon} = Inbox) ->
    case {Streams, Inbox#inbox.challenges} of
        {#{{stream, Stream} := {reply, Last}}, _} ->
            {ok, Last};
        _ when map_size(Streams) >= Max ->
            full;
        {_, #{Stream := Proof}} ->
            {ok, 0};
        _ ->
            case holt_entity_outbox:opened_ms(Stream) > Horizon of
                true -> {ok, 0};
                false -> challenge(Stream, Inbox)
            end
    end.

%% A sender whose challenge is dropped gets another.
-spec challenge(stream(), inbox()) -> {challenge, reference(), inbox()}.
challenge(Stream, #inbox{challenges = All} = Inbox) when map_size(All) >= ?CHALLENGES_MAX ->
    challenge(Stream, Inbox#inbox{challenges = #{}});
challenge(Stream, #inbox{challenges = All} = Inbox) ->
    Challenge = make_ref(),
    {challenge, Challenge, Inbox#inbox{challenges = All#{Stream => Challenge}}}.

-spec applied(stream(), Number :: non_neg_integer(), inbox()) -> inbox().
applied(Stream, Number, #inbox{streams = Streams, challenges = Challenges} = Inbox) ->
    {reply, Last} = maps:get({stream, Stream}, Streams, {reply, 0}),
    Inbox#inbox{
        streams = Streams#{{stream, Stream} => {reply, max(Last, Number)}},
        challenges = maps:remove(Stream, Challenges)
    }.

%% @doc Forgets a stream that its sender has closed.
-spec close(stream(), inbox()) -> {ok, inbox()} | unknown.
close(Stream, #inbox{streams = Streams, horizon = Horizon} = Inbox) ->
    case maps:take({stream, Stream}, Streams) of
        {_, Others} ->
            {ok, Inbox#inbox{
                streams = Others,
                horizon = max(Horizon, holt_entity_outbox:opened_ms(Stream)),
                closed_ms = os:system_time(millisecond)
            }};
        error ->
            unknown
    end.

-spec streams(inbox()) -> [stream()].
streams(#inbox{streams = Streams}) ->
    [Stream || {stream, Stream} <- maps:keys(Streams)].

-spec count(inbox()) -> non_neg_integer().
count(#inbox{streams = Streams}) ->
    map_size(Streams).

-spec closed_ms(inbox()) -> non_neg_integer().
closed_ms(#inbox{closed_ms = Ms}) ->
    Ms.
