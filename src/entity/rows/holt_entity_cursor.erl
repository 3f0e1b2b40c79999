%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Turns the position of a listing into a cursor, and back.
%%
%% A `text' cursor is fit for a URL.  Its checksum also covers the type and the order, so that a
%% damaged cursor, or that of another listing, is refused.  It is no signature and needs none: a
%% position only skips rows, and is never decoded into a term.
%%
%% A `key' cursor is the bare key.  Users keep cursors, so that form has to stay.  No key begins
%% with the mark of a text cursor.
-module(holt_entity_cursor).

-export([encode/2, decode/2]).

-export_type([format/0]).

-type format() :: key | {text, Kind :: binary(), holt_store:order()}.

-define(MARK, $_).

-spec encode(holt_store:position(), format()) -> binary().
encode({_Rank, Key}, key) ->
    Key;
encode({Rank, Key}, {text, Kind, Order}) ->
    Body = <<(byte_size(Rank)):16, Rank/binary, Key/binary>>,
    Listing = [Kind, [[0, atom_to_binary(Direction), Name] || {Direction, Name} <- [Order]], 0],
    Base64 = base64:encode(<<(erlang:crc32([Listing, Body])):32, Body/binary>>),
    <<?MARK, <<<<(swap(Char))>> || <<Char>> <= Base64, Char =/= $=>>/binary>>.

-spec decode(binary(), format()) -> {ok, holt_store:position()} | error.
decode(<<?MARK, _/binary>>, key) ->
    error;
decode(Key, key) ->
    {ok, {<<>>, Key}};
decode(Cursor, Format) ->
    try
        <<?MARK, Text/binary>> = Cursor,
        Padding = binary:copy(<<"=">>, -byte_size(Text) band 3),
        Base64 = <<<<(swap(Char))>> || <<Char>> <= <<Text/binary, Padding/binary>>>>,
        <<_Checksum:32, Bytes:16, Rank:Bytes/binary, Key/binary>> = base64:decode(Base64),
        Cursor = encode({Rank, Key}, Format),
        true = is_text(Rank),
        {ok, {Rank, Key}}
    catch
        error:_ -> error
    end.

%% Converts between the plain alphabet of Base64 and that for URLs.
-spec swap(byte()) -> byte().
swap($+) -> $-;
swap($-) -> $+;
swap($/) -> $_;
swap($_) -> $/;
swap(Char) -> Char.

-spec is_text(binary()) -> boolean().
is_text(Rank) ->
    unicode:characters_to_binary(Rank) =:= Rank andalso binary:match(Rank, <<0>>) =:= nomatch.
