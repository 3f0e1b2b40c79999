%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Encodes and authenticates gossip packets. docs/internals/wire.md has the format, and
%% c_src/node/discovery/gossip_packet.c is the daemon's implementation.
-module(holt_gossip_packet).

-export([key/1, encode/2, decode/2, bytes_max/0]).

-export_type([packet/0, error/0]).

-define(MAGIC, "HOLT").
-define(VERSION, 1).
-define(BYTES_MAX, 512).
-define(MAC_BYTES, 32).

%% `query' asks the receivers to announce themselves at once.
-type packet() :: #{
    name := binary(), time_us := non_neg_integer(), interval_ms := 0..65535, query := boolean()
}.
-type error() :: oversized | malformed | bad_version | bad_hmac.

%% @doc Returns the size of the largest valid packet.
-spec bytes_max() -> pos_integer().
bytes_max() ->
    ?BYTES_MAX.

%% @doc Derives the packet key from the secret.
-spec key(Secret :: binary()) -> binary().
key(Secret) ->
    mac(Secret, <<"holt gossip key">>).

-spec encode(packet(), Key :: binary()) -> binary().
encode(#{name := Name, time_us := Time, interval_ms := Interval, query := IsQuery}, Key) ->
    Flags = maps:get(IsQuery, #{true => 1, false => 0}),
    Body = <<?MAGIC, ?VERSION, Flags, Interval:16, Time:64, (byte_size(Name)), Name/binary>>,
    <<Body/binary, (mac(Key, Body))/binary>>.

%% @doc Decodes a packet. Unknown flags and bytes between the name and the HMAC are ignored.
-spec decode(binary(), Key :: binary()) -> {ok, packet()} | {error, error()}.
decode(Bytes, _Key) when byte_size(Bytes) > ?BYTES_MAX ->
    {error, oversized};
decode(<<?MAGIC, Version, _/binary>>, _Key) when Version =/= ?VERSION ->
    {error, bad_version};
decode(
    <<?MAGIC, _, _:7, Query:1, Interval:16, Time:64, Size, Name:Size/binary, Rest/binary>> = Bytes,
    Key
) when byte_size(Rest) >= ?MAC_BYTES ->
    {Body, Mac} = split_binary(Bytes, byte_size(Bytes) - ?MAC_BYTES),
    Packet = #{name => Name, time_us => Time, interval_ms => Interval, query => Query =:= 1},
    case {crypto:hash_equals(Mac, mac(Key, Body)), holt_node_name:is_valid(Name)} of
        {true, true} -> {ok, Packet};
        {true, false} -> {error, malformed};
        {false, _} -> {error, bad_hmac}
    end;
decode(_Bytes, _Key) ->
    {error, malformed}.

-spec mac(binary(), binary()) -> binary().
mac(Key, Data) ->
    crypto:mac(hmac, sha256, Key, Data).
