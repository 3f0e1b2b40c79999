%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls a {@link holt_store}.  A store that raises, hangs or returns nonsense yields an error,
%% which no caller can take for a missing row.
-module(holt_entity_store).

-export([open/2, with_concurrency/2, with_owner/2, child_specs/1]).
-export([load/3, queued/3, row_bytes_max/2, offers/2]).
-export([call/3, release/1, explain/1]).
%% For holt_writer
-export([id/1, writer/1, timeout/1, places/1, is_batching/1, perform/4]).

-export_type([store/0, id/0, result/0]).

-define(IS_OWN(Module),
    (Module =:= holt_store_map orelse Module =:= 'Elixir.Holt.Store.Map' orelse
        Module =:= holt_store_postgres orelse Module =:= 'Elixir.Holt.Store.Postgres')
).

-record(store, {
    id :: reference(),
    %% The test for which the operations run.
    owner = none :: pid() | none,
    module :: module(),
    handle :: holt_store:handle(),
    ms :: pos_integer(),
    writer :: atom(),
    is_batching :: boolean(),
    concurrency = 1 :: pos_integer()
}).

-opaque store() :: #store{}.
-type id() :: reference() | {reference(), Owner :: pid()}.
-type success() :: ok | {ok, term()} | {ok, holt_store:token(), binary() | none}.
-type result() :: success() | fenced | {holt_store:error_class(), Reason :: term()}.

%% @doc Checks the option `store'.  It does not contact the store.
-spec open(term(), holt_store:context()) -> {ok, store()} | {error, holt_options:cause()}.
open(Module, Context) when is_atom(Module) ->
    open({Module, []}, Context);
open({Module, Given} = Store, Context) when is_atom(Module) ->
    _ = code:ensure_loaded(Module),
    case erlang:function_exported(Module, acquire, 3) andalso holt_options:merge(Given, #{}) of
        {ok, Options} -> init(Module, Options, Context);
        _ -> not_a_store(Store)
    end;
open(Other, _Context) ->
    not_a_store(Other).

-spec init(module(), map(), holt_store:context()) -> {ok, store()} | {error, holt_options:cause()}.
init(Module, Options, #{timeout := Ms} = Context) ->
    case Module:init(Options, Context) of
        {ok, Handle} ->
            {ok, #store{
                id = make_ref(),
                module = Module,
                handle = Handle,
                ms = Ms,
                writer = writer_name(Module, Options),
                is_batching = erlang:function_exported(Module, batch, 3)
            }};
        {error, Cause} ->
            {error, Cause}
    end.

%% Entity types whose options differ only in the table use the same connections.
-spec writer_name(module(), Options :: map()) -> atom().
writer_name(Module, Options) ->
    Hash = erlang:phash2(maps:remove(table, Options), 1 bsl 32),
    holt_atom:derive("holt.", Module, ".writer." ++ integer_to_list(Hash, 36)).

-spec not_a_store(term()) -> {error, holt_options:cause()}.
not_a_store(Term) ->
    {error, {bad_option, store, Term, "a holt_store module or {Module, Options}"}}.

-spec with_concurrency(pos_integer(), store()) -> store().
with_concurrency(Concurrency, Store) ->
    Store#store{concurrency = Concurrency}.

%% @doc Returns the store as the entities of one test use it.  Two tests share no statement.
-spec with_owner(pid() | none, store()) -> store().
with_owner(Owner, Store) ->
    Store#store{owner = Owner}.

%% @doc Returns the length of a lane of the store's writer, and how long a new job would wait there.
-spec load(holt_writer_lanes:work(), call | background, store()) ->
    {Length :: non_neg_integer(), Ms :: non_neg_integer()}.
load(Work, Class, Store) ->
    holt_writer_lanes:load(writer(Store), {id(Store), Work, Class}).

%% @doc Returns how many entities wait in these lanes.
-spec queued([holt_writer_lanes:work()], [call | background], store()) -> non_neg_integer().
queued(Works, Classes, Store) ->
    lists:sum([element(1, load(Work, Class, Store)) || Work <- Works, Class <- Classes]).

%% @doc Returns the size of the largest row that the store takes.  A user's store has been promised
%% the type's limit, as `bytes_max' in its context.
-spec row_bytes_max(Promised :: pos_integer(), store()) -> pos_integer().
row_bytes_max(_Promised, #store{module = Module}) when ?IS_OWN(Module) -> 16000000;
row_bytes_max(Promised, _Store) -> Promised.

%% @doc Returns `ok' if the store has the optional callbacks that read its rows.
-spec offers([{list, 3} | {peek, 2}], store()) -> ok | {invalid, holt_error:cause()}.
offers(Callbacks, #store{module = Module}) ->
    IsDefined = fun({Name, Arity}) -> erlang:function_exported(Module, Name, Arity) end,
    case lists:dropwhile(IsDefined, Callbacks) of
        [] -> ok;
        [{Name, Arity} | _] -> {invalid, {no_store_callback, Module, Name, Arity}}
    end.

-spec child_specs(store()) -> [supervisor:child_spec()].
child_specs(#store{module = Module, handle = Handle}) ->
    [Spec || erlang:function_exported(Module, child_specs, 1), Spec <- Module:child_specs(Handle)].

%% @doc Runs an operation at once, with the store's time limit.  Operations on the rows of entities
%% go through {@link holt_writer} instead.
-spec call(store(), acquire | renew | due | list | peek | release, [term()]) ->
    success() | {error, term()}.
call(#store{ms = Ms} = Store, Function, Arguments) ->
    try holt_deadline:within(fun() -> invoke(Store, Function, Arguments) end, Ms) of
        {ok, Result} -> checked(Function, Result);
        timeout -> {error, timeout}
    catch
        exit:Reason -> {error, Reason}
    end.

-spec release(store()) -> ok.
release(#store{module = Module} = Store) ->
    _ = erlang:function_exported(Module, release, 1) andalso call(Store, release, []),
    ok.

%% @doc Describes a store's error for the log.
-spec explain(term()) -> unicode:chardata().
explain({missing_table, Table}) ->
    ["the table ", Table, " does not exist; run the SQL of holt_store_postgres:schema/1"];
explain({sequence_behind, Table, Reason}) ->
    [
        ["the token sequence of ", Table, " is behind its rows, as after an import, and holt"],
        [" cannot advance it (", holt_error:show(Reason, 20), "); run SELECT setval("],
        ["pg_get_serial_sequence('", Table, "', 'token'), max(token)) FROM ", Table]
    ];
explain(not_synchronized) ->
    "this node's map has yet to receive the states of its peers";
explain(locked) ->
    "another transaction has kept the row locked";
explain(timeout) ->
    "it did not answer in time";
explain(Reason) ->
    holt_error:show(Reason, 20).

%%--------------------------------------------------------------------
%% For the writer

-spec id(store()) -> id().
id(#store{id = Id, owner = none}) -> Id;
id(#store{id = Id, owner = Owner}) -> {Id, Owner}.

-spec writer(store()) -> atom().
writer(#store{writer = Name}) -> Name.

-spec timeout(store()) -> pos_integer().
timeout(#store{ms = Ms}) -> Ms.

-spec is_batching(store()) -> boolean().
is_batching(#store{is_batching = IsBatching}) -> IsBatching.

%% @doc Returns how many statements may run at once, without and with those that are slow.  Fewer
%% statements make larger batches.  The map has no connections to run out of, and a test has its
%% own.
-spec places(store()) -> {pos_integer(), pos_integer()} | unlimited.
places(#store{owner = Owner}) when is_pid(Owner) -> unlimited;
places(#store{module = holt_store_map}) -> unlimited;
places(#store{module = 'Elixir.Holt.Store.Map'}) -> unlimited;
places(#store{is_batching = true, concurrency = Max}) -> {(Max + 1) div 2, Max};
places(#store{concurrency = Max}) -> {Max, 2 * Max}.

%% @doc Runs calls of one operation in the calling process, and returns a result for each.
-spec perform(store(), single | batch, holt_store:operation(), Calls :: [[term()], ...]) ->
    [result(), ...].
perform(Store, single, Operation, [Arguments]) ->
    [classified(checked(Operation, invoke(Store, Operation, Arguments)), Store)];
perform(Store, batch, Operation, Calls) ->
    Results =
        case invoke(Store, batch, [Operation, Calls]) of
            Each when length(Each) =:= length(Calls) -> Each;
            Other -> lists:duplicate(length(Calls), checked(batch, Other))
        end,
    [classified(checked(Operation, Result), Store) || Result <- Results].

-spec invoke(store(), atom(), [term()]) -> term().
invoke(#store{module = Module, handle = Handle, owner = Owner}, Function, Arguments) ->
    _ = Owner =:= none orelse put('$callers', [Owner]),
    try
        apply(Module, Function, [Handle | Arguments])
    catch
        _:Raised -> {error, Raised}
    end.

-spec checked(atom(), term()) -> success() | {error, term()}.
checked(_Function, {error, _} = Error) -> Error;
checked(acquire, {ok, Token, Data} = Ok) when is_integer(Token), is_binary(Data) -> Ok;
checked(acquire, {ok, Token, none} = Ok) when is_integer(Token) -> Ok;
checked(save, {ok, Token} = Ok) when is_integer(Token) -> Ok;
checked(due, {ok, Alarms} = Ok) when is_list(Alarms) -> Ok;
checked(list, {ok, Rows} = Ok) when is_list(Rows) -> Ok;
checked(peek, {ok, Data} = Ok) when is_binary(Data); Data =:= none -> Ok;
checked(Function, ok) when Function =:= renew; Function =:= delete; Function =:= release -> ok;
checked(Function, Other) -> {error, {bad_return, Function, Other}}.

-spec classified(success() | {error, term()}, store()) -> result().
classified({error, fenced}, _Store) ->
    fenced;
classified({error, Reason}, #store{module = Module} = Store) ->
    case erlang:function_exported(Module, classify, 2) andalso invoke(Store, classify, [Reason]) of
        transient -> {transient, Reason};
        rejected -> {rejected, Reason};
        _ -> {unknown, Reason}
    end;
classified(Success, _Store) ->
    Success.
