%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Encodes an id as the key of its row.  The bytes are holt's canonical form
%% (include/holt/key.h), so every OTP release produces the same ones.
-module(holt_entity_key).

-export([of_id/1, encode/1, decode/1, of_check/0, of_trial/1, sandbox_range/0, is_of_sandbox/1]).

%% PostgreSQL indexes keys of up to 2,704 bytes.
-define(BYTES_MAX, 2048).
%% HOLT_KEY_DEPTH_MAX, beyond which no registry takes a name.
-define(DEPTH_MAX, 64).
%% The start of a tuple of four, whose first element is an atom of 13 bytes.
-define(SANDBOX, 104, 4, 119, 13).

-type unstorable() :: not_an_id | {id_too_large, Bytes :: integer(), Max :: integer()}.

%% @doc Like {@link encode/1} for the id of an entity, which is also the name of its process.
-spec of_id(term()) -> binary() | {invalid, unstorable() | key_too_deep}.
of_id(Id) ->
    case holt_size:check(Id, ?BYTES_MAX) of
        ok ->
            case fits(Id, ?DEPTH_MAX) of
                true -> to_key(Id);
                false -> {invalid, key_too_deep}
            end;
        {too_large, Bytes} ->
            {invalid, {id_too_large, Bytes, ?BYTES_MAX}}
    end.

%% An empty container takes no level, and nor does the tail of a list.
-spec fits(term(), Levels :: integer()) -> boolean().
fits([_ | _] = List, Levels) -> Levels > 0 andalso all_fit(List, Levels - 1);
fits(Tuple, Levels) when is_tuple(Tuple) -> fits(tuple_to_list(Tuple), Levels);
fits(Map, Levels) when is_map(Map) -> fits(maps:keys(Map) ++ maps:values(Map), Levels);
fits(_Scalar, _Levels) -> true.

-spec all_fit(Elements :: term(), Levels :: integer()) -> boolean().
all_fit([Head | Tail], Levels) -> fits(Head, Levels) andalso all_fit(Tail, Levels);
all_fit(Tail, Levels) -> fits(Tail, Levels).

-spec encode(term()) -> binary() | {invalid, unstorable()}.
encode(Id) ->
    case holt_size:check(Id, ?BYTES_MAX) of
        ok -> to_key(Id);
        {too_large, Bytes} -> {invalid, {id_too_large, Bytes, ?BYTES_MAX}}
    end.

-spec to_key(term()) -> binary() | {invalid, unstorable()}.
to_key(Id) ->
    try iolist_to_binary(bytes(Id)) of
        Key when byte_size(Key) =< ?BYTES_MAX -> Key;
        Key -> {invalid, {id_too_large, byte_size(Key), ?BYTES_MAX}}
    catch
        throw:not_an_id -> {invalid, not_an_id}
    end.

-spec decode(binary()) -> {ok, Id :: term()} | error.
decode(Key) ->
    try
        {ok, binary_to_term(<<131, Key/binary>>)}
    catch
        error:badarg -> error
    end.

%% @doc Returns the key with which holt tests a store.  It has no state.
-spec of_check() -> binary().
of_check() ->
    iolist_to_binary(bytes('$holt_check')).

%% @doc Returns one of the further keys of {@link holt_store_trial}.
-spec of_trial(pos_integer()) -> binary().
of_trial(Number) ->
    iolist_to_binary(bytes({'$holt_check', Number})).

%% @doc Returns the bounds of the keys that {@link holt_entity_sandbox} gives to the ids of tests.
%% Their rows stay in a store that does not roll them back.
-spec sandbox_range() -> {First :: binary(), Beyond :: binary()}.
sandbox_range() ->
    {<<?SANDBOX, "$holt_sandbox">>, <<?SANDBOX, "$holt_sandboy">>}.

-spec is_of_sandbox(Key :: binary()) -> boolean().
is_of_sandbox(Key) ->
    {First, Beyond} = sandbox_range(),
    First =< Key andalso Key < Beyond.

-spec bytes(term()) -> iodata().
bytes([]) ->
    <<106>>;
bytes(List) when is_list(List) ->
    elements(List, 0, []);
bytes(Tuple) when is_tuple(Tuple), tuple_size(Tuple) < 256 ->
    [104, tuple_size(Tuple) | [bytes(Element) || Element <- tuple_to_list(Tuple)]];
bytes(Tuple) when is_tuple(Tuple) ->
    [<<105, (tuple_size(Tuple)):32>> | [bytes(Element) || Element <- tuple_to_list(Tuple)]];
bytes(Map) when is_map(Map) ->
    Pairs = [[iolist_to_binary(bytes(Key)), bytes(Value)] || {Key, Value} <- maps:to_list(Map)],
    [<<116, (map_size(Map)):32>> | lists:sort(Pairs)];
bytes(Scalar) when is_number(Scalar); is_atom(Scalar); is_bitstring(Scalar) ->
    <<131, Bytes/binary>> = term_to_binary(Scalar, [{minor_version, 2}]),
    Bytes;
bytes(_Other) ->
    throw(not_an_id).

-spec elements(term(), non_neg_integer(), iodata()) -> iodata().
elements([Head | Tail], Count, Bytes) -> elements(Tail, Count + 1, [Bytes, bytes(Head)]);
elements(Tail, Count, Bytes) -> [<<108, Count:32>>, Bytes, bytes(Tail)].
