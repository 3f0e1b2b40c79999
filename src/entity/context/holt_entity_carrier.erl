%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls the {@link holt_context} modules of an entity type.  None of them can fail a request.
-module(holt_entity_carrier).

%% For the configuration
-export([parse/1, are_keys/1]).
%% For any sender
-export([wrap/2, capture/1]).
%% For the entity
-export([new/0, restore/4, note_result/2, reset/2, note_save/3, saved/5]).

-export_type([modules/0, carrier/0]).

-include("../core/holt_entity.hrl").

-define(BYTES_MAX, 2048).

-type modules() :: [{module(), Options :: term()}].
-type config() :: holt_entity_config:config().

-record(carrier, {
    %% The latest first.
    restored = [] :: [{module(), Options :: term(), Restored :: term()}],
    result = ok :: ok | {error, term()},
    %% The saves that are under way, the latest first, and when each was handed over.
    saves = [] :: [{Number :: pos_integer(), Native :: integer(), holt_entity_envelope:context()}]
}).

-opaque carrier() :: #carrier{}.

%% @doc Checks the option `context'.
-spec parse(Given :: term()) -> {ok, modules()} | {error, holt_error:cause()}.
parse(Given) when length(Given) >= 0 ->
    Modules = lists:map(fun with_options/1, Given),
    case [{Entry, Expected} || Entry <- Given, Expected <- check(with_options(Entry))] of
        [] -> {ok, Modules};
        [{Entry, Expected} | _] -> {error, {bad_option, context, Entry, Expected}}
    end;
parse(Other) ->
    {error, {bad_option, context, Other, "a list of context modules"}}.

-spec with_options(Entry :: term()) -> {Module :: term(), Options :: term()}.
with_options({Module, Options}) -> {Module, Options};
with_options(Module) -> {Module, []}.

%% Returns what is expected of an entry, if it is something else.
-spec check({Module :: term(), Options :: term()}) -> [string()].
check({'Elixir.Holt.Context.Logger', Keys}) ->
    check({holt_context_logger, Keys});
check({holt_context_logger, Keys}) ->
    [
        "a list in which the module for Logger is paired with a list of its keys"
     || Keys =:= [] orelse not are_keys(Keys)
    ];
check({Module, _Options}) ->
    case is_atom(Module) andalso code:ensure_loaded(Module) of
        {module, Module} ->
            [
                lists:concat(["a list of modules that define ", Name, "/", Arity])
             || {Name, Arity} <- [{capture, 1}, {restore, 3}, {reset, 2}],
                not erlang:function_exported(Module, Name, Arity)
            ];
        _ ->
            ["a list of modules that exist, each alone or paired with its options"]
    end.

%% @doc Checks for a list of Logger metadata keys.
-spec are_keys(term()) -> boolean().
are_keys(Keys) when length(Keys) >= 0 -> lists:all(fun is_atom/1, Keys);
are_keys(_Other) -> false.

%% @doc Adds the calling process's context to a message for a type.
-spec wrap(Message :: term(), config() | holt_nif:invalid()) -> term().
wrap(Message, #{context := [_ | _] = Modules} = Config) ->
    holt_entity_envelope:wrap(Message, capture(capture, Modules, Config));
wrap(Message, _Config) ->
    Message.

%% @doc Returns the calling process's context.
-spec capture(config()) -> holt_entity_envelope:context().
capture(#{context := Modules} = Config) ->
    capture(capture, Modules, Config).

-spec capture(capture | capture_alarm, modules(), config()) -> holt_entity_envelope:context().
capture(Function, Modules, Config) ->
    [
        {Module, Term}
     || {Module, Options} <- Modules,
        {ok, Result} <- [call(Module, Function, [Options], Config)],
        Term <- checked(Result, Module, Function, Config)
    ].

-spec checked(Result :: term(), module(), Function :: atom(), config()) -> [term()].
checked(none, _Module, _Function, _Config) ->
    [];
checked({ok, Term}, Module, Function, Config) ->
    case holt_size:estimate(Term, ?BYTES_MAX) of
        Bytes when Bytes =< ?BYTES_MAX -> [Term];
        Bytes -> failed(Module, Function, {context_too_large, Bytes, ?BYTES_MAX}, Config)
    end;
checked(Other, Module, Function, Config) ->
    failed(Module, Function, {bad_return, Function, Other}, Config).

%%--------------------------------------------------------------------
%% The entity

-spec new() -> carrier().
new() ->
    #carrier{}.

%% @doc Begins the context of a callback.  A stored cast may name a module that the type no longer
%% has.
-spec restore(#run{}, Id :: term(), config(), carrier()) -> carrier().
restore(#run{callback = Callback} = Run, Id, Config, Carrier) ->
    #{name := Type, context := Modules} = Config,
    Handler = #{name => Type, id => holt_entity_sandbox:id(Id), callback => Callback},
    Context = context(Run, Config),
    Restored = [
        {Module, Options, Result}
     || {Module, Options} <- Modules,
        {_, Term} <- [lists:keyfind(Module, 1, Context)],
        {ok, Result} <- [call(Module, restore, [Term, Handler, Options], Config)]
    ],
    Carrier#carrier{restored = lists:reverse(Restored)}.

-spec context(#run{}, config()) -> holt_entity_envelope:context().
context(#run{callback = handle_alarm}, #{context := Modules} = Config) ->
    Capturing = [Entry || {M, _} = Entry <- Modules, erlang:function_exported(M, capture_alarm, 1)],
    capture(capture_alarm, Capturing, Config);
context(#run{context = Context}, _Config) ->
    Context.

%% @doc Notes that the handler has failed, or that its result cannot be stored.
-spec note_result({error, Why :: term()}, carrier()) -> carrier().
note_result(_Failure, #carrier{restored = []} = Carrier) -> Carrier;
note_result(Failure, Carrier) -> Carrier#carrier{result = Failure}.

-spec reset(config(), carrier()) -> carrier().
reset(_Config, #carrier{restored = []} = Carrier) ->
    Carrier;
reset(Config, #carrier{restored = Restored, result = Result} = Carrier) ->
    _ = [call(Module, reset, [Own, Result], Config) || {Module, _, Own} <- Restored],
    Carrier#carrier{restored = [], result = ok}.

%% @doc Notes the job that saves the change of the last handler.
-spec note_save(Number :: pos_integer(), config(), carrier()) -> carrier().
note_save(_Number, _Config, #carrier{restored = []} = Carrier) ->
    Carrier;
note_save(Number, Config, #carrier{restored = Restored, saves = Saves} = Carrier) ->
    Modules = [{M, Options} || {M, Options, _} <- Restored, erlang:function_exported(M, saved, 2)],
    New = [{Number, erlang:monotonic_time(), capture(capture, Modules, Config)} || Modules =/= []],
    Carrier#carrier{saves = New ++ Saves}.

%% @doc Takes the writer's acknowledgement, which covers all earlier jobs.
-spec saved(Number, holt_writer_entity:result(), term(), config(), carrier()) -> carrier() when
    Number :: non_neg_integer().
saved(_Number, _Result, _Id, _Config, #carrier{saves = []} = Carrier) ->
    Carrier;
saved(Number, Result, Id, #{name := Type} = Config, #carrier{saves = Saves} = Carrier) ->
    {Later, Done} = lists:splitwith(fun({Its, _, _}) -> Its > Number end, Saves),
    Entity = #{name => Type, id => holt_entity_sandbox:id(Id)},
    _ = [
        call(Module, saved, [Term, maps:merge(Entity, Save)], Config)
     || {_, Handed, Context} <- Done, Save <- save(Result, Handed), {Module, Term} <- Context
    ],
    Carrier#carrier{saves = Later}.

%% The writer's time is rounded down to a millisecond.  A failed save may have had many statements.
-spec save(holt_writer_entity:result(), Handed :: integer()) -> [map()].
save({saved, #{duration := Duration}, Ms}, Handed) ->
    Began = max(Handed, erlang:convert_time_unit(Ms, millisecond, native)),
    [#{result => ok, start_time => Began, duration => Duration}];
save({error, Why}, Handed) ->
    Duration = erlang:monotonic_time() - Handed,
    [#{result => {error, Why}, start_time => Handed, duration => Duration}];
save(_RemovedSince, _Handed) ->
    [].

-spec call(module(), Function :: atom(), Arguments :: [term()], config()) -> {ok, term()} | [].
call(Module, Function, Arguments, Config) ->
    try
        {ok, apply(Module, Function, Arguments)}
    catch
        _:Reason:Stack -> failed(Module, Function, {crashed, {Reason, Stack}}, Config)
    end.

-spec failed(module(), Function :: atom(), Why :: term(), config()) -> [].
failed(Module, Function, Why, #{name := Type}) ->
    ok = holt_entity_log:context_failed(Type, Module, Function, Why),
    [].
