%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Shows a child to an operator without its start arguments, which may be secret.
%%
%% A generated id tells the reader nothing, and a record has only the hashes of a child's names.  So
%% the keeper of such a child has the names in its dictionary.  There they can be read after the
%% process has exited, and while the keeper is in a start function.
-module(holt_child_label).

-export([own/0, remember/1, names/2, text/2, source/1, text/3, redact/3, redact_for/3]).

-export_type([name/0]).

-define(NAMES, '$holt_label').
-define(NAMES_MAX, 3).
%% A shorter string may be part of any other by chance.
-define(PART_BYTES_MIN, 8).
%% So many strings of the arguments are looked for inside other strings.
-define(PARTS_MAX, 100).

-type name() :: {Registry :: atom(), Key :: term()}.
%% The terms that are hidden, and the strings that are hidden inside of others too.
-type secrets() :: {#{term() => []}, parts()}.
%% A pattern of the strings' first bytes, and the strings, the longest first.
-type parts() :: {Heads :: binary:cp(), [binary()]} | none.

%% @doc Returns the names that the calling keeper has remembered.
-spec own() -> [name()].
own() ->
    case get(?NAMES) of
        undefined -> [];
        Names -> Names
    end.

-spec remember([name()]) -> ok.
remember([]) ->
    ok;
remember(Names) ->
    _ = put(?NAMES, lists:sublist(Names, ?NAMES_MAX)),
    ok.

%% @doc Returns the first names of a child with a generated id, if its keeper is on this node.
-spec names(Supervisor :: atom(), Id :: term()) -> [name()].
names(Sup, Id) ->
    [
        Name
     || {ok, Keeper} <- [holt_keepers:find(Sup, Id)],
        {dictionary, Entries} <- [process_info(Keeper, dictionary)],
        Name <- proplists:get_value(?NAMES, Entries, [])
    ].

%% @doc Returns a child's id, or what stands for a generated one.
-spec text(Supervisor :: atom(), Id :: term()) -> unicode:chardata().
text(Sup, Id) ->
    case {holt_children:find_config(Sup), holt_child:read(Sup, Id)} of
        {{ok, #{ids := generated}}, {_, _, #{start := {Module, Function, _}}}} ->
            text(names(Sup, Id), Module, Function);
        _ ->
            holt_error:show(Id, 30)
    end.

-spec text([name()], module(), Function :: atom()) -> unicode:chardata().
text(Names, Module, Function) ->
    Start = [holt_error:show(Module, 10), holt_syntax:hint(":", "."), atom_to_list(Function)],
    case [holt_error:show(Key, 10) || {_Registry, Key} <- Names] of
        [] -> Start;
        Keys -> [lists:join(", ", Keys), " (", Start, ")"]
    end.

%% @doc Names the function that lists a supervisor's children, without its arguments.
-spec source(holt_children:config()) -> unicode:chardata().
source(#{source := {Module, Function, Arguments}}) ->
    [text([], Module, Function), $/, integer_to_list(length(Arguments))].

%% @doc Hides a child's start arguments in the reason of its exit or of its failed start.
-spec redact(Reason :: term(), Supervisor :: atom(), Id :: term()) -> term().
redact(Reason, _Sup, _Id) when is_atom(Reason) ->
    Reason;
redact(Reason, Sup, Id) ->
    case {holt_child:read(Sup, Id), holt_children:find_config(Sup)} of
        {{_, _, Child}, {ok, Config}} -> redact_for(Reason, Child, Config);
        _Gone -> holt_exit_reason:kind(Reason)
    end.

%% @doc Does the same for a child that may have no record, with the options of its supervisor.
-spec redact_for(Reason :: term(), holt_child:child(), Options :: map()) -> term().
redact_for(Reason, Child, Options) ->
    Others = maps:values(maps:with([extra_arguments, singleton_arguments], Options)),
    without_arguments(Reason, lists:append([arguments(Child) | Others])).

-spec arguments(holt_child:child()) -> [term()].
arguments(#{start := {_, _, Arguments}}) when is_list(Arguments) -> Arguments;
arguments(_Encoded) -> [].

%% Hides the arguments that are lists or maps, and the strings in any argument.  A stack trace or
%% an exception may quote them, and so may a state that was built from them.
-spec without_arguments(Reason :: term(), Arguments :: [term()]) -> term().
without_arguments(Reason, Arguments) ->
    Strings = holt_term_scan:fold(fun add_string/2, [], list_to_tuple(Arguments)),
    Whole = [Term || Term <- Arguments, is_list(Term) orelse is_map(Term)],
    Parts = [Text || Text <- Strings, is_binary(Text), byte_size(Text) >= ?PART_BYTES_MIN],
    Hidden = maps:without([[], #{}, <<>>], maps:from_keys(Whole ++ Strings, [])),
    hide(Reason, {Hidden, parts(lists:sublist(Parts, ?PARTS_MAX))}).

%% A pattern of several strings takes 2 kB for each of their bytes, so it has only their heads.
-spec parts([binary()]) -> parts().
parts([]) ->
    none;
parts(Strings) ->
    Heads = binary:compile_pattern([binary:part(Text, 0, ?PART_BYTES_MIN) || Text <- Strings]),
    {Heads, lists:sort(fun(A, B) -> byte_size(A) >= byte_size(B) end, Strings)}.

-spec add_string(holt_term_scan:part(), Found) -> Found when Found :: [binary() | string()].
add_string({leaf, Text}, Found) when is_binary(Text) -> [Text | Found];
add_string({string, List}, Found) -> [List, list_to_binary(List) | Found];
add_string(_Other, Found) -> Found.

%% A stack frame and an exception's message keep their types, which formatters rely on.
-spec hide(term(), secrets()) -> term().
hide(Text, {Hidden, _Parts}) when is_binary(Text), is_map_key(Text, Hidden) ->
    <<"(hidden)">>;
hide(Text, {_Hidden, {Heads, Parts}}) when is_binary(Text) ->
    case binary:match(Text, Heads) of
        nomatch -> Text;
        _Found -> lists:foldl(fun hide_part/2, Text, Parts)
    end;
hide(Term, {Hidden, _Parts}) when is_map_key(Term, Hidden) ->
    hidden;
hide({Module, Function, Arguments, Location}, Secrets) when
    is_atom(Module), is_atom(Function), is_list(Arguments), is_list(Location)
->
    {Module, Function, hide_each(Arguments, Secrets), hide_each(Location, Secrets)};
hide(Other, Secrets) ->
    hide_each(Other, Secrets).

-spec hide_part(Part :: binary(), Text :: binary()) -> binary().
hide_part(Part, Text) when byte_size(Part) > byte_size(Text) -> Text;
hide_part(Part, Text) -> binary:replace(Text, Part, <<"(hidden)">>, [global]).

-spec hide_each(term(), secrets()) -> term().
hide_each(Term, Secrets) ->
    holt_term_scan:map(fun(Part) -> hide(Part, Secrets) end, Term).
