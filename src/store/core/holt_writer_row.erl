%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What an entity hands to {@link holt_writer} for a row: its bytes, or the means to make them.
%% A row that a later save replaces is then never encoded.  A row may carry the fields of its
%% state.
-module(holt_writer_row).

-export([deferred/3, indexed/2, index/1, bytes/1, to_binary/1]).

-export_type([row/0, index/0]).

-record(deferred, {
    encode :: fun((term()) -> binary()),
    source :: term(),
    bytes_max :: pos_integer()
}).

-record(indexed, {row :: binary() | #deferred{}, index :: index()}).

-type row() :: binary() | #deferred{} | #indexed{}.
%% `keep' leaves the stored fields as they are, and `none' removes them.
-type index() :: keep | none | holt_entity_index:fields().

-spec deferred(fun((Source) -> binary()), Source, BytesMax :: pos_integer()) -> row().
deferred(Encode, Source, BytesMax) ->
    #deferred{encode = Encode, source = Source, bytes_max = BytesMax}.

-spec indexed(row(), index()) -> row().
indexed(#indexed{row = Row}, Index) -> indexed(Row, Index);
indexed(Row, keep) -> Row;
indexed(Row, Index) -> #indexed{row = Row, index = Index}.

-spec index(row()) -> index().
index(#indexed{index = Index}) -> Index;
index(_Row) -> keep.

%% @doc Returns the size of a row, or of a deferred one an upper bound.
-spec bytes(row()) -> non_neg_integer().
bytes(#indexed{row = Row}) -> bytes(Row);
bytes(#deferred{bytes_max = Bytes}) -> Bytes;
bytes(Data) -> byte_size(Data).

-spec to_binary(row()) -> binary().
to_binary(#indexed{row = Row}) -> to_binary(Row);
to_binary(#deferred{encode = Encode, source = Source}) -> Encode(Source);
to_binary(Data) -> Data.
