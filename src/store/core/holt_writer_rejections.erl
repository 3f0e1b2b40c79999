%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers whose change the store has rejected, until the entity is loaded again.
%%
%% The entity has run ahead of that write, so it has to stop.  Its successor gets the same cast,
%% alarm or call again, and fails it as it would after a crash, without running the handler.  If a
%% rejection is not remembered, the handler runs and the store rejects its change once more.
%%
%% The same goes for an alarm in whose handler the entity was killed, as by `max_heap_size'.  Only
%% the successor can store its pause.  If that one loads before the writer has seen the exit, the
%% handler runs once more.
%%
%% Any other kill, and the rejection of a request that is not repeated, has the source `none'.  It
%% fails no request, but shows {@link holt_entity_tasks} that the entity has crashed.
-module(holt_writer_rejections).

-export([new/0, add/4, take/2]).

-export_type([rejections/0, rejection/0]).

-define(COUNT_MAX, 4096).
%% Some entities are never loaded again, so a full memory is emptied.  This time comes first, or a
%% flood would push out each rejection before its use.
-define(FULL_MS, 10000).

-type row() :: {holt_entity_store:id(), holt_store:key()}.
-type rejection() :: {rejected, Source :: term(), holt_entity:failure()}.

-record(rejections, {
    rows = #{} :: #{row() => rejection()},
    added_ms = 0 :: integer()
}).

-opaque rejections() :: #rejections{}.

-spec new() -> rejections().
new() ->
    #rejections{}.

-spec add(row(), rejection(), NowMs :: integer(), rejections()) -> rejections().
add(Row, Rejection, Now, #rejections{rows = Rows}) when map_size(Rows) < ?COUNT_MAX ->
    #rejections{rows = Rows#{Row => Rejection}, added_ms = Now};
add(Row, Rejection, Now, #rejections{added_ms = Ms}) when Now - Ms >= ?FULL_MS ->
    add(Row, Rejection, Now, new());
add(_Row, _Rejection, _Now, Full) ->
    Full.

-spec take(row(), rejections()) -> {rejection(), rejections()} | none.
take(Row, #rejections{rows = Rows} = Rejections) ->
    case maps:take(Row, Rows) of
        {Rejection, Others} -> {Rejection, Rejections#rejections{rows = Others}};
        error -> none
    end.
