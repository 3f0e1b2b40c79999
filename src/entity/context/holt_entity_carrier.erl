%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls the {@link holt_context} modules of an entity type.  None of them can fail a request.
-module(holt_entity_carrier).

%% For any sender
-export([are_modules/1, modules/1, wrap/2]).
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
    %% The saves that are under way, the latest first.
    saves = [] :: [{Number :: pos_integer(), holt_entity_envelope:context()}]
}).

-opaque carrier() :: #carrier{}.

%% @doc Checks the option `context'.
-spec are_modules(term()) -> boolean().
are_modules(Given) when length(Given) >= 0 -> lists:all(fun is_module/1, modules(Given));
are_modules(_Other) -> false.

-spec is_module({term(), Options :: term()}) -> boolean().
is_module({'Elixir.Holt.Context.Logger', Keys}) ->
    is_module({holt_context_logger, Keys});
is_module({holt_context_logger, Keys}) when length(Keys) > 0 ->
    lists:all(fun is_atom/1, Keys);
is_module({holt_context_logger, _NoKeys}) ->
    false;
is_module({Module, _Options}) ->
    IsExported = fun({Name, Arity}) -> erlang:function_exported(Module, Name, Arity) end,
    is_atom(Module) andalso code:ensure_loaded(Module) =:= {module, Module} andalso
        lists:all(IsExported, [{capture, 1}, {restore, 3}, {reset, 2}]).

-spec modules(Given :: list()) -> modules().
modules([{Module, Options} | Others]) -> [{Module, Options} | modules(Others)];
modules([Module | Others]) -> [{Module, []} | modules(Others)];
modules([]) -> [].

%% @doc Adds the calling process's context to a message for a type.
-spec wrap(Message :: term(), config() | holt_nif:invalid()) -> term().
wrap(Message, #{context := [_ | _] = Modules} = Config) ->
    holt_entity_envelope:wrap(Message, capture(Modules, Config));
wrap(Message, _Config) ->
    Message.

-spec capture(modules(), config()) -> holt_entity_envelope:context().
capture(Modules, Config) ->
    [
        {Module, Term}
     || {Module, Options} <- Modules,
        {ok, Result} <- [call(Module, capture, [Options], Config)],
        Term <- checked(Result, Module, Config)
    ].

-spec checked(Result :: term(), module(), config()) -> [term()].
checked(none, _Module, _Config) ->
    [];
checked({ok, Term}, Module, Config) ->
    case erlang:external_size(Term) of
        Bytes when Bytes =< ?BYTES_MAX -> [Term];
        Bytes -> failed(Module, capture, {context_too_large, Bytes, ?BYTES_MAX}, Config)
    end;
checked(Other, Module, Config) ->
    failed(Module, capture, {bad_return, capture, Other}, Config).

%%--------------------------------------------------------------------
%% The entity

-spec new() -> carrier().
new() ->
    #carrier{}.

%% @doc Begins the context of a callback.  A stored cast may name a module that the type no longer
%% has.
-spec restore(#run{}, Id :: term(), config(), carrier()) -> carrier().
restore(#run{context = Context, callback = Callback}, Id, Config, Carrier) ->
    #{name := Type, context := Modules} = Config,
    Handler = #{name => Type, id => holt_entity_sandbox:id(Id), callback => Callback},
    Restored = [
        {Module, Options, Result}
     || {Module, Options} <- Modules,
        {_, Term} <- [lists:keyfind(Module, 1, Context)],
        {ok, Result} <- [call(Module, restore, [Term, Handler, Options], Config)]
    ],
    Carrier#carrier{restored = lists:reverse(Restored)}.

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
    Carrier#carrier{saves = [{Number, capture(Modules, Config)} || Modules =/= []] ++ Saves}.

%% @doc Takes the writer's acknowledgement, which covers all earlier jobs.
-spec saved(Number :: non_neg_integer(), holt_writer_copy:result(), term(), config(), carrier()) ->
    carrier().
saved(_Number, _Result, _Id, _Config, #carrier{saves = []} = Carrier) ->
    Carrier;
saved(Number, Result, Id, #{name := Type} = Config, #carrier{saves = Saves} = Carrier) ->
    {Later, Done} = lists:splitwith(fun({Its, _}) -> Its > Number end, Saves),
    _ = [
        call(Module, saved, [Term, save(Type, Id, Ms, Duration)], Config)
     || {saved, #{duration := Duration}, Ms} <- [Result],
        {_, Context} <- Done,
        {Module, Term} <- Context
    ],
    Carrier#carrier{saves = Later}.

-spec save(module(), Id :: term(), BeganMs :: integer(), Duration :: integer()) ->
    holt_context:save().
save(Type, Id, Ms, Duration) ->
    Began = erlang:convert_time_unit(Ms, millisecond, native),
    #{name => Type, id => holt_entity_sandbox:id(Id), start_time => Began, duration => Duration}.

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
