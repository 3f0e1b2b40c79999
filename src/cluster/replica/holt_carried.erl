%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Messages to a member that Erlang distribution does not reach: somebody carries them.
%%
%% What would be sent over a link waits in a box until it is taken, as one binary each, a delta.
%% The box is small; whoever finds it full does as with a link that is busy, and says later what is
%% missing then.  So one that nobody comes for costs a box.
%%
%% ```
%%   a delta:  "holt" 1 crc32 kind | to: name, node | from: name, node | what there is to say
%%               4    1   4    1       u16 bytes ...
%% '''
%%
%% It may come from anywhere, changed or made up.  What was changed on the way is noticed by its
%% sum; of the rest nothing is believed before the native code has looked at it, and it makes few
%% atoms.
-module(holt_carried).

-export([new/0, put/2, take/1, heard/1, silent_ms/1]).
-export([encode/3, decode/1, member/2]).

-export_type([box/0, message/0, names/0]).

%% Deltas in a box.
-define(DELTAS_MAX, 8).

%% After so long without a word from a member it is taken for gone.
-define(SILENT_MS, 60000).

%% Atoms that deltas may make, in a life of the replica process.
-define(ATOMS_MAX, 1000).

-define(VERSION, 1).
-define(HELLO, 1).
-define(DATA, 2).
-define(HEADER_BYTES, 17).

-type message() :: {hello, binary()} | {data, Header :: binary(), Body :: binary()}.
%% A name and a node, as a delta has them.
-type names() :: {binary(), binary()}.

-record(box, {
    deltas = queue:new() :: queue:queue(binary()),
    heard_ms = erlang:monotonic_time(millisecond) :: integer()
}).

-opaque box() :: #box{}.

%%--------------------------------------------------------------------
%% Boxes

%% @doc An empty one, for a member that has just been heard of.
-spec new() -> box().
new() ->
    #box{}.

%% @doc One more delta, if there is room.
-spec put(binary(), box()) -> box() | full.
put(Delta, #box{deltas = Deltas} = Box) ->
    case queue:len(Deltas) < ?DELTAS_MAX of
        true -> Box#box{deltas = queue:in(Delta, Deltas)};
        false -> full
    end.

%% @doc The oldest one.
-spec take(box()) -> {{ok, binary()} | none, box()}.
take(#box{deltas = Deltas} = Box) ->
    case queue:out(Deltas) of
        {{value, Delta}, Rest} -> {{ok, Delta}, Box#box{deltas = Rest}};
        {empty, _} -> {none, Box}
    end.

%% @doc Its member has sent something.
-spec heard(box()) -> box().
heard(Box) ->
    Box#box{heard_ms = erlang:monotonic_time(millisecond)}.

%% @doc How long until its member is taken for gone, if nothing comes?
-spec silent_ms(box()) -> integer().
silent_ms(#box{heard_ms = HeardMs}) ->
    HeardMs + ?SILENT_MS - erlang:monotonic_time(millisecond).

%%--------------------------------------------------------------------
%% Deltas

-spec encode(From :: holt_nif:member(), To :: holt_nif:member(), message()) -> binary().
encode({FromName, FromNode}, {ToName, ToNode}, Message) ->
    {Kind, Bytes} =
        case Message of
            {hello, Hello} -> {?HELLO, Hello};
            {data, Header, Body} -> {?DATA, [Header, Body]}
        end,
    Names = [string(Atom) || Atom <- [ToName, ToNode, FromName, FromNode]],
    Sealed = [Kind, Names, Bytes],
    iolist_to_binary([<<"holt", ?VERSION, (erlang:crc32(Sealed)):32>>, Sealed]).

-spec string(atom()) -> iodata().
string(Atom) ->
    Bytes = atom_to_binary(Atom),
    [<<(byte_size(Bytes)):16>>, Bytes].

-spec decode(binary()) -> {ok, From :: names(), To :: names(), message()} | error.
decode(<<"holt", ?VERSION, Sum:32, Sealed/binary>>) ->
    case erlang:crc32(Sealed) of
        Sum -> unseal(Sealed);
        _ -> error
    end;
decode(_) ->
    error.

-spec unseal(binary()) -> {ok, From :: names(), To :: names(), message()} | error.
unseal(
    <<Kind, ToNameSize:16, ToName:ToNameSize/binary, ToNodeSize:16, ToNode:ToNodeSize/binary,
        FromNameSize:16, FromName:FromNameSize/binary, FromNodeSize:16,
        FromNode:FromNodeSize/binary, Bytes/binary>>
) ->
    From = {FromName, FromNode},
    To = {ToName, ToNode},
    case {Kind, Bytes} of
        {?HELLO, _} ->
            {ok, From, To, {hello, Bytes}};
        {?DATA, <<Header:?HEADER_BYTES/binary, Body/binary>>} ->
            {ok, From, To, {data, Header, Body}};
        _ ->
            error
    end;
unseal(_) ->
    error.

%% @doc Whom a delta names; and how many atoms have been made by now.
-spec member(names(), Atoms :: non_neg_integer()) ->
    {ok, holt_nif:member(), Atoms :: non_neg_integer()} | error.
member({Name, Node}, Atoms) ->
    try
        {ok, {binary_to_existing_atom(Name), binary_to_existing_atom(Node)}, Atoms}
    catch
        error:badarg when Atoms < ?ATOMS_MAX ->
            try
                {ok, {binary_to_atom(Name), binary_to_atom(Node)}, Atoms + 2}
            catch
                error:_ -> error
            end;
        error:_ ->
            error
    end.
