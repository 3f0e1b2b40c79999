%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls the functions of an entity's module, among them those that turn a row into a value.
-module(holt_entity_callback).

-export([call/3, init/2, migrate/2, convert/3]).

-type failure() :: {error, holt_entity:failure()}.

%% @doc Calls a function.  A thrown value is its result, as in gen_server.
-spec call(module(), atom(), [term()]) -> {ok, term()} | failure().
call(Module, Function, Arguments) ->
    try
        {ok, apply(Module, Function, Arguments)}
    catch
        throw:Result -> {ok, Result};
        exit:Reason -> {error, {crashed, Reason}};
        error:Reason:Stack -> {error, {crashed, {Reason, own_frames(Stack)}}}
    end.

-spec own_frames(erlang:stacktrace()) -> erlang:stacktrace().
own_frames([Top | Stack]) ->
    [Top | lists:takewhile(fun(Frame) -> element(1, Frame) =/= ?MODULE end, Stack)];
own_frames([]) ->
    [].

%% @doc Returns the first value of an entity, its stored form, and the actions of `init/1'.
-spec init(module(), Id :: term()) -> {ok, term(), Dumped :: term(), Actions :: term()} | failure().
init(Module, Id) ->
    case call(Module, init, [holt_entity_sandbox:id(Id)]) of
        {ok, {ok, Value}} -> initial(Module, Value, []);
        {ok, {ok, Value, Actions}} -> initial(Module, Value, Actions);
        {ok, {stop, Reason}} -> {error, {init_stopped, Reason}};
        {ok, Other} -> {error, {bad_return, init, Other}};
        {error, Why} -> {error, Why}
    end.

-spec initial(module(), term(), Actions :: term()) -> {ok, term(), term(), term()} | failure().
initial(Module, Value, Actions) ->
    case convert(Module, dump, Value) of
        {ok, Dumped} -> {ok, Value, Dumped, Actions};
        {error, Why} -> {error, Why}
    end.

%% @doc Returns the stored form of a row's state in this node's version.
-spec migrate(holt_entity_config:config(), holt_entity_row:row()) -> {ok, term()} | failure().
migrate(#{version := Own}, #{version := Own, state := State}) ->
    {ok, State};
migrate(#{version := Own}, #{version := Stored}) when Stored > Own ->
    {error, {newer_version, Stored, Own}};
migrate(#{name := Module, version := Own}, #{version := Stored, state := State}) ->
    IsDefined = erlang:function_exported(Module, migrate, 2),
    case IsDefined andalso call(Module, migrate, [Stored, State]) of
        false -> {error, {no_migration, Stored, Own}};
        {ok, {ok, Migrated}} -> {ok, Migrated};
        {ok, Other} -> {error, {bad_return, migrate, Other}};
        {error, Why} -> {error, Why}
    end.

%% @doc Converts between a value and its stored form.
-spec convert(module(), dump | load, term()) -> {ok, term()} | failure().
convert(Module, Function, State) ->
    case erlang:function_exported(Module, Function, 1) of
        true -> call(Module, Function, [State]);
        false -> {ok, State}
    end.
