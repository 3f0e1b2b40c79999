%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Validates the settings `discovery' and `gossip', and the options of the built-in sources.
-module(holt_discovery_options).

-export([sources/0, validate/2, text/1]).

-export_type([source/0]).

-type source() :: {module(), Options :: map()}.
-type error() :: {bad_setting, Path :: atom() | [term()], Value :: term(), Expected :: string()}.

%% @doc Returns the configured sources with their validated options.
-spec sources() -> {ok, [source()]} | {error, error()}.
sources() ->
    try
        Gossip = gossip(application:get_env(holt, gossip, false)),
        {ok, Gossip ++ discovery(application:get_env(holt, discovery, []))}
    catch
        throw:{bad_setting, _, _, _} = Error -> {error, Error}
    end.

-spec gossip(term()) -> [source()].
gossip(false) ->
    [];
gossip(true) ->
    %% The error then explains the missing secret.
    gossip(#{});
gossip(Options) ->
    case holt_options:merge(Options, #{}) of
        {ok, #{} = Map} -> [source([gossip], holt_gossip, Map)];
        {error, _} -> refuse(gossip, Options, "false, or options as a map or keyword list")
    end.

-spec discovery(term()) -> [source()].
discovery([]) ->
    [];
discovery([{Module, Options} | Rest]) when is_atom(Module) ->
    _ = code:ensure_loaded(Module),
    lists:all(fun(Name) -> erlang:function_exported(Module, Name, 1) end, [init, poll]) orelse
        refuse(discovery, Module, "a module with the behaviour holt_discovery"),
    case holt_options:merge(Options, #{}) of
        {ok, #{} = Map} -> [source([discovery, Module], Module, Map) | discovery(Rest)];
        {error, _} -> refuse([discovery, Module], Options, "options as a map or keyword list")
    end;
discovery(Other) ->
    refuse(discovery, Other, "a list of {Module, Options}").

-spec source([atom()], module(), map()) -> source().
source(Path, Module, Options) ->
    _ = code:ensure_loaded(Module),
    case erlang:function_exported(Module, validate, 1) andalso Module:validate(Options) of
        false -> {Module, Options};
        {ok, Valid} -> {Module, Valid};
        {error, {secret, missing, Expected}} -> refuse(Path ++ [secret], missing, Expected);
        {error, {secret, _, Expected}} -> refuse(Path ++ [secret], redacted, Expected);
        {error, {Key, Value, Expected}} -> refuse(Path ++ [Key], Value, Expected)
    end.

-spec refuse(atom() | [term()], term(), string()) -> no_return().
refuse(Path, Value, Expected) ->
    throw({bad_setting, Path, redact(Value), Expected}).

%% The error ends up in the log.
-spec redact(term()) -> term().
redact({secret, _}) -> {secret, redacted};
redact([Head | Tail]) -> [redact(Head) | redact(Tail)];
redact(Tuple) when is_tuple(Tuple) -> list_to_tuple(redact(tuple_to_list(Tuple)));
redact(Map) when is_map(Map) -> maps:from_list(redact(maps:to_list(Map)));
redact(Other) -> Other.

%% @doc Validates the options of a source, and adds the defaults.  An unknown option comes first.
-spec validate(map(), holt_validator:table()) -> {ok, map()} | {error, holt_discovery:invalid()}.
validate(Options, Table) ->
    Known = lists:sort(holt_validator:names(Table)),
    case {holt_validator:only(Known, Options), holt_validator:validate(Options, Table)} of
        {{error, {unknown_option, Key}}, _} ->
            {error, {Key, unknown_option, lists:concat(["one of " | lists:join(", ", Known)])}};
        {_, {error, {bad_option, Key, Value, Expected}}} ->
            {error, {Key, Value, Expected}};
        {_, {ok, Valid}} ->
            {ok, Valid}
    end.

%% @doc Parses a non-empty string or binary of printable ASCII characters without spaces.
-spec text(term()) -> string().
text(Value) ->
    [_ | _] = Text = unicode:characters_to_list(Value),
    true = lists:all(fun(Character) -> Character > $\s andalso Character =< $~ end, Text),
    Text.
