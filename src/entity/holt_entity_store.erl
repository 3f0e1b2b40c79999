%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls a {@link holt_store} with a time limit.  A store that raises, hangs or returns
%% nonsense yields an error, which no caller can take for a missing row.
-module(holt_entity_store).

-export([open/2, child_specs/1, call/3, release/1, explain/1]).

-export_type([store/0]).

%% Entity types with the same store and options share a queue.
-opaque store() :: {module(), holt_store:handle(), TimeoutMs :: pos_integer(), Queue :: term()}.

%% @doc Checks the option `store'.  It does not contact the store.
-spec open(term(), holt_store:context()) -> {ok, store()} | {error, holt_options:cause()}.
open(Module, Context) when is_atom(Module) ->
    open({Module, []}, Context);
open({Module, Given} = Store, #{timeout := Ms} = Context) when is_atom(Module) ->
    _ = code:ensure_loaded(Module),
    case erlang:function_exported(Module, acquire, 3) andalso holt_options:merge(Given, #{}) of
        {ok, Options} ->
            case Module:init(Options, Context) of
                {ok, Handle} -> {ok, {Module, Handle, Ms, queue(Module, Options)}};
                {error, Cause} -> {error, Cause}
            end;
        _ ->
            not_a_store(Store)
    end;
open(Other, _Context) ->
    not_a_store(Other).

%% The map is in memory, so it has no connections to run out of.
-spec queue(module(), Options :: map()) -> term().
queue(Module, _Options) when Module =:= holt_store_map; Module =:= 'Elixir.Holt.Store.Map' -> none;
queue(Module, Options) -> {Module, maps:remove(table, Options)}.

-spec not_a_store(term()) -> {error, holt_options:cause()}.
not_a_store(Term) ->
    {error, {bad_option, store, Term, "a holt_store module or {Module, Options}"}}.

-spec child_specs(store()) -> [supervisor:child_spec()].
child_specs({Module, Handle, _, _}) ->
    [Spec || erlang:function_exported(Module, child_specs, 1), Spec <- Module:child_specs(Handle)].

-spec call(store(), acquire | save | renew | delete | due | release, [term()]) ->
    ok | {ok, term()} | {ok, holt_store:token(), binary() | none} | {error, term()}.
call({Module, Handle, Ms, Queue}, Function, Arguments) ->
    Call = fun() ->
        try
            apply(Module, Function, [Handle | Arguments])
        catch
            _:Raised -> {error, Raised}
        end
    end,
    try holt_store_queue:run(Queue, Call, Ms) of
        {ok, Result} -> checked(Function, Result);
        timeout -> {error, timeout}
    catch
        exit:Reason -> {error, Reason}
    end.

-spec checked(atom(), term()) -> ok | tuple().
checked(_Function, {error, _} = Error) -> Error;
checked(acquire, {ok, Token, Data} = Ok) when is_integer(Token), is_binary(Data) -> Ok;
checked(acquire, {ok, Token, none} = Ok) when is_integer(Token) -> Ok;
checked(save, {ok, Token} = Ok) when is_integer(Token) -> Ok;
checked(due, {ok, Alarms} = Ok) when is_list(Alarms) -> Ok;
checked(Function, ok) when Function =:= renew; Function =:= delete; Function =:= release -> ok;
checked(Function, Other) -> {error, {bad_return, Function, Other}}.

-spec release(store()) -> ok.
release({Module, _, _, _} = Store) ->
    _ = erlang:function_exported(Module, release, 1) andalso call(Store, release, []),
    ok.

%% @doc Describes a store's error for the log.
-spec explain(term()) -> unicode:chardata().
explain({missing_table, Table}) ->
    ["the table ", Table, " does not exist; run the SQL of holt_store_postgres:schema/1"];
explain(not_synchronized) ->
    "this node's map has yet to receive the states of its peers";
explain(timeout) ->
    "it did not answer in time";
explain(Reason) ->
    holt_error:show(Reason, 20).
