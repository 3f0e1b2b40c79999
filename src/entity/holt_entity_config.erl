%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks the options of an entity type, and publishes them on this node.
-module(holt_entity_config).

-export([parse/2, publish/1, find/1, check/2, is_entity/1]).

-export_type([config/0]).

-type config() :: #{
    name := module(),
    store := holt_entity_store:store(),
    idle_ms := timeout(),
    expire_ms := timeout(),
    sandbox := boolean(),
    counters := holt_entity_metrics:counters(),
    version := non_neg_integer(),
    max_active := pos_integer() | infinity,
    state_bytes_max := pos_integer(),
    store_queue_max := pos_integer(),
    poll_ms := pos_integer(),
    %% The options of the names instance.
    names := map(),
    %% The names of its supervisor and of its tables.
    supervisor := atom(),
    lru := atom(),
    backoff := atom(),
    atom() => term()
}.

-define(DEFAULTS, #{
    store => holt_store_map,
    stored_as => default,
    idle_ms => 120000,
    expire_ms => infinity,
    sandbox => false,
    version => 1,
    max_active => infinity,
    state_bytes_max => 1048576,
    store_ms => 4000,
    store_concurrency => 4,
    store_queue_max => 50000,
    poll_ms => 1000
}).

%% Options of supervisors that an entity type takes.  The map takes those about members too.
-define(OF_MEMBERS, [members, node_allow, node_deny, settle_ms]).
-define(OF_PLACEMENT, [distribution, attributes, redistribution, takeover_ms, handoff_ms]).

-spec parse(module() | term(), Options :: term()) -> {ok, config()} | {error, holt_error:cause()}.
parse(Module, Options) ->
    try
        _ = is_entity(Module) orelse throw({?MODULE, not_an_entity}),
        All = ok(holt_options:merge(Options, ?DEFAULTS)),
        Names = (maps:with(?OF_MEMBERS ++ ?OF_PLACEMENT, All))#{name => Module},
        Own = maps:without(?OF_MEMBERS ++ ?OF_PLACEMENT, All),
        maps:foreach(fun(Key, Value) -> ok(check(Key, Value)) end, Own),
        _ = ok(holt_names_options:parse(Names)),
        Store = ok(holt_entity_store:open(map_get(store, Own), context(Module, All))),
        {ok, Own#{
            name => Module,
            names => Names,
            counters => holt_entity_metrics:new(),
            store := holt_entity_store:with_concurrency(map_get(store_concurrency, Own), Store),
            supervisor => holt_parts:name(Module, processes),
            lru => holt_atom:derive("holt.", Module, ".lru"),
            backoff => holt_atom:derive("holt.", Module, ".backoff")
        }}
    catch
        throw:{?MODULE, Cause} -> {error, Cause}
    end.

-spec ok({ok, Result} | {error, holt_error:cause()}) -> Result.
ok({ok, Result}) -> Result;
ok({error, Cause}) -> throw({?MODULE, Cause}).

-spec is_entity(term()) -> boolean().
is_entity(Module) ->
    is_atom(Module) andalso code:ensure_loaded(Module) =:= {module, Module} andalso
        erlang:function_exported(Module, init, 1).

-spec context(module(), map()) -> holt_store:context().
context(Module, #{stored_as := StoredAs, store_ms := Ms, state_bytes_max := Bytes} = All) ->
    #{
        use => entities,
        name => Module,
        kind => hd([StoredAs || is_binary(StoredAs)] ++ [atom_to_binary(Module)]),
        timeout => Ms,
        bytes_max => Bytes,
        members => maps:with(?OF_MEMBERS, All)
    }.

-spec check(term(), term()) -> {ok, term()} | {error, holt_options:cause()}.
check(Key, Value) ->
    case rule(Key, Value) of
        {true, _} -> {ok, Value};
        {false, Expected} -> {error, {bad_option, Key, Value, Expected}};
        unknown -> {error, {unknown_option, Key}}
    end.

-spec rule(term(), term()) -> {boolean(), Expected :: string()} | unknown.
rule(store, _Store) ->
    {true, ""};
rule(stored_as, Text) ->
    IsText = is_binary(Text) andalso unicode:characters_to_binary(Text) =:= Text,
    IsName = IsText andalso between(1, 255, byte_size(Text)) andalso not has_zero(Text),
    {Text =:= default orelse IsName, "a UTF-8 binary of 1 to 255 bytes"};
rule(idle_ms, Ms) ->
    {Ms =:= infinity orelse between(1, 16#ffffffff, Ms), "milliseconds from 1 on or infinity"};
rule(expire_ms, Ms) ->
    {Ms =:= infinity orelse between(1, 1 bsl 48, Ms), "milliseconds from 1 on or infinity"};
rule(sandbox, Flag) ->
    {is_boolean(Flag), "true or false"};
rule(Key, Ms) when Key =:= store_ms; Key =:= poll_ms ->
    {between(1, 16#ffffffff, Ms), "milliseconds from 1 on"};
rule(Key, Count) when Key =:= store_concurrency; Key =:= store_queue_max ->
    {between(1, 1 bsl 32, Count), "an integer from 1 on"};
rule(version, Version) ->
    {is_integer(Version) andalso Version >= 0, "an integer from 0 on"};
rule(max_active, Max) ->
    {Max =:= infinity orelse between(1, 1 bsl 32, Max), "an integer from 1 on or infinity"};
rule(state_bytes_max, Bytes) ->
    {between(1, 16000000, Bytes), "an integer from 1 to 16000000"};
rule(_Key, _Value) ->
    unknown.

-spec has_zero(binary()) -> boolean().
has_zero(Text) ->
    binary:match(Text, <<0>>) =/= nomatch.

-spec between(integer(), integer(), term()) -> boolean().
between(Min, Max, Number) ->
    is_integer(Number) andalso Number >= Min andalso Number =< Max.

-spec publish(config()) -> ok.
publish(#{name := Name} = Config) ->
    persistent_term:put({?MODULE, Name}, Config).

%% @doc Returns the configuration of a type that runs, or has run, on this node.
-spec find(module() | term()) -> config() | {invalid, no_instance}.
find(Name) ->
    persistent_term:get({?MODULE, Name}, {invalid, no_instance}).
