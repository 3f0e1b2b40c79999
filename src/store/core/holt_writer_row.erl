%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What an entity hands to {@link holt_writer} for a row: its bytes, or the means to make them.
%% A row that a later save replaces is then never encoded.
-module(holt_writer_row).

-export([deferred/3, bytes/1, to_binary/1]).

-export_type([row/0]).

-record(deferred, {
    encode :: fun((term()) -> binary()),
    source :: term(),
    bytes_max :: pos_integer()
}).

-type row() :: binary() | #deferred{}.

-spec deferred(fun((Source) -> binary()), Source, BytesMax :: pos_integer()) -> row().
deferred(Encode, Source, BytesMax) ->
    #deferred{encode = Encode, source = Source, bytes_max = BytesMax}.

%% @doc Returns the size of a row, or of a deferred one an upper bound.
-spec bytes(row()) -> non_neg_integer().
bytes(#deferred{bytes_max = Bytes}) -> Bytes;
bytes(Data) -> byte_size(Data).

-spec to_binary(row()) -> binary().
to_binary(#deferred{encode = Encode, source = Source}) -> Encode(Source);
to_binary(Data) -> Data.
