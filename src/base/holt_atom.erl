%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Names of processes and tables that are derived from the name of an instance.
-module(holt_atom).

-export([derive/3]).

-define(CHARACTERS_MAX, 255).

%% @doc Return the name with a prefix and a suffix.  If that is too long for an atom, a digest
%% replaces the name.  The result is the same on every node.
-spec derive(Prefix :: string(), Name :: atom(), Suffix :: string()) -> atom().
derive(Prefix, Name, Suffix) ->
    case Prefix ++ atom_to_list(Name) ++ Suffix of
        Whole when length(Whole) =< ?CHARACTERS_MAX ->
            list_to_atom(Whole);
        _ ->
            Digest = binary:encode_hex(erlang:md5(atom_to_binary(Name))),
            list_to_atom(Prefix ++ binary_to_list(Digest) ++ Suffix)
    end.
