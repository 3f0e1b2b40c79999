%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Explains why {@link holt_entity_index} has refused a result of `index/1', or a value.
-module(holt_entity_fields).

-export([explain/1, problem/1, valid_name/0]).

-include("core/holt_entity_index.hrl").

-spec explain(holt_entity_index:why()) -> unicode:chardata().
explain({not_a_map, Type}) ->
    ["index/1 returned ", type(Type), "; return a map of fields"];
explain({too_many_fields, Count}) ->
    io_lib:format("index/1 returned ~b fields; return at most ~b", [Count, ?FIELDS_MAX]);
explain({bad_name, {type, Type}}) ->
    ["index/1 returned ", type(Type), " that cannot name a field; use ", valid_name()];
explain({bad_name, Atom}) ->
    ["index/1 returned the field name ", holt_error:show(Atom, 10), "; use ", valid_name()];
explain({field, Name, duplicate}) ->
    ["index/1 returned the field ", Name, " as an atom and as a string; return it once"];
explain({field, Name, Problem}) ->
    ["the field ", Name, " of index/1 is ", problem(Problem)].

-spec valid_name() -> string().
valid_name() ->
    "an atom or binary of at most " ++ integer_to_list(?NAME_BYTES_MAX) ++
        " ASCII letters, digits, underscores and question marks".

%% @doc Says what a value is, and how to fix it.
-spec problem(holt_entity_index:problem()) -> unicode:chardata().
problem(nul) ->
    "a string with a NUL byte, which PostgreSQL cannot store; remove it";
problem(not_utf8) ->
    "a binary that is not UTF-8; encode it, for example in Base64";
problem({too_long, Bytes}) ->
    io_lib:format("a string of ~b bytes; shorten it to at most ~b", [Bytes, ?TEXT_BYTES_MAX]);
problem(number_too_large) ->
    "a number of more than 40 digits; scale it down, or use a string";
problem(bad_time) ->
    "an invalid date or time; use the ISO calendar and the years 1 to 9999";
problem({unsupported, Type}) ->
    [type(Type), "; convert it to a binary string, a number, a boolean, an atom, a date or a time"].

-spec type(holt_entity_index:type()) -> unicode:chardata().
type({struct, Name}) -> ["a ", string:replace(atom_to_binary(Name), "Elixir.", ""), " struct"];
type(atom) -> "an atom";
type(other) -> "a pid, port, reference, function or bitstring";
type(Type) -> ["a ", atom_to_list(Type)].
