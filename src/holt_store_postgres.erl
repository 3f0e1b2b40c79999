%% SPDX-License-Identifier: Apache-2.0
%% @doc Stores entities and leases in one PostgreSQL table, through your own driver.
%%
%% The database issues the fencing tokens and refuses writes of a stale copy, so no acknowledged
%% change is lost in a crash, a freeze or a netsplit. All nodes must use the same primary. A
%% failover to an asynchronous replica can lose changes and rewind tokens, and so can a crash of
%% the server with `synchronous_commit = off'.
%%
%% Create the table with the statements of {@link schema/1}. Several entity types and singletons
%% can share it.
%%
%% == Options ==
%%
%% <ul>
%% <li>`query': `{Module, Function, Arguments}'. Required. It is called with the SQL text and a list
%%     of parameters, integers and binaries, appended to `Arguments'. It runs the statement in a
%%     transaction of its own and returns `{ok, Rows}', `{error, Reason}', or the result of
%%     Postgrex, pgo or epgsql. A row is a list or tuple of integers and binaries. Several processes
%%     call it at once, so it cannot be the function of a bare connection.</li>
%% <li>`resends': whether that function may send a statement more than once. Nothing is lost either
%%     way, but with `true' a save that fails has an unknown outcome. Defaults to `true', except for
%%     `{pgo, query, []}'.</li>
%% <li>`table': the table's name, with an optional schema: lower-case letters, digits and
%%     underscores. Defaults to `holt_store'.</li>
%% </ul>
%%
%% ```
%%   1> [Table, _Index] = holt_store_postgres:schema(#{table => <<"app.carts">>}).
%%   2> hd(binary:split(Table, <<" (">>)).
%%   <<"CREATE TABLE \"app\".\"carts\"">>
%% '''
-module(holt_store_postgres).

-compile({parse_transform, holt_doc}).

-behaviour(holt_store).

-include("holt_badarg.hrl").

-export([schema/0, schema/1]).
-export([init/2, acquire/3, save/5, renew/4, delete/3, due/4, batch/3, classify/2]).
-export([list/3, peek/2]).

-type handle() :: holt_postgres_query:handle().

-define(DEFAULTS, #{table => <<"holt_store">>}).

%% @equiv schema(#{})
-spec schema() -> [binary()].
schema() ->
    schema(#{}).

%% @doc Returns the SQL statements that create the table and its index, for your migration.
%%
%% The only option is `table'. An invalid name raises `badarg'.
-spec schema(#{table => atom() | binary() | string()} | [{table, term()}]) -> [binary()].
schema(Options) ->
    case table(holt_options:merge(Options, ?DEFAULTS)) of
        {ok, _Name, Table} -> holt_postgres_sql:schema(Table);
        {error, Cause} -> ?BADARG(Cause, [Options])
    end.

%% @private
-spec init(map(), holt_store:context()) -> {ok, handle()} | {error, holt_store:refusal()}.
init(Options, #{kind := Kind}) ->
    Query = maps:get(query, Options, undefined),
    Resends = maps:get(resends, Options, Query =/= {pgo, query, []}),
    Others = maps:merge(?DEFAULTS, maps:without([query, resends], Options)),
    case {table({ok, Others}), check_query(Query)} of
        {{error, Cause}, _} ->
            {error, Cause};
        {_, {expected, Expected}} ->
            {error, {bad_option, query, Query, Expected}};
        _ when not is_boolean(Resends) ->
            {error, {bad_option, resends, Resends, "true or false"}};
        {{ok, Name, Table}, ok} ->
            {ok, #{
                query => Query,
                resends => Resends,
                facts => holt_postgres_facts:new(),
                kind => Kind,
                placeholder => holt_entity_row:placeholder(),
                placeholder_due => fun holt_entity_due:of_placeholder/1,
                table => Name,
                sql => holt_postgres_sql:statements(Table)
            }}
    end.

%% These drivers have no pool and do not reconnect.  With epgsql, two callers on one connection can
%% even run each other's statement.
-spec check_query(term()) -> ok | {expected, string()}.
check_query({Driver, _, _}) when
    Driver =:= epgsql; Driver =:= epgsqla; Driver =:= epgsqli; Driver =:= pgsql
->
    {expected,
        "a function of your own that gives a connection to one caller at a time and reconnects, "
        "as under \"Drivers\" in the guide to entities"};
check_query({pgo, query, [_ | _]}) ->
    {expected, "{pgo, query, []}, or a function of your own that passes pgo its options last"};
check_query(Query) ->
    Expected = "{Module, Function, Arguments} of a function that also takes SQL and parameters",
    case is_query(Query) of
        true -> ok;
        false -> {expected, Expected}
    end.

-spec is_query(term()) -> boolean().
is_query({Module, Function, Arguments}) when
    is_atom(Module), is_atom(Function), length(Arguments) >= 0
->
    _ = code:ensure_loaded(Module),
    erlang:function_exported(Module, Function, length(Arguments) + 2);
is_query(_Other) ->
    false.

%% SQL has no parameters for names, so a name is restricted to plain identifiers, and quoted.
-spec table({ok, map()} | {error, holt_options:cause()}) ->
    {ok, Name :: binary(), Quoted :: binary()} | {error, holt_options:cause()}.
table({ok, #{table := Given} = Options}) when map_size(Options) =:= 1 ->
    Name = text(Given),
    case re:run(Name, "\\A([a-z_][a-z0-9_]{0,62}\\.)?[a-z_][a-z0-9_]{0,62}\\z") of
        {match, _} ->
            {ok, Name, <<$", (binary:replace(Name, <<".">>, <<"\".\"">>))/binary, $">>};
        nomatch ->
            Expected = "a name or schema.name of lower-case letters, digits and underscores",
            {error, {bad_option, table, Given, Expected}}
    end;
table({ok, Options}) ->
    {error, {unknown_option, hd(maps:keys(Options) -- [table])}};
table({error, Cause}) ->
    {error, Cause}.

-spec text(term()) -> binary().
text(Name) when is_atom(Name), Name =/= nil, Name =/= undefined -> atom_to_binary(Name);
text(Name) when is_binary(Name) -> Name;
text(Name) -> iolist_to_binary([Name || io_lib:latin1_char_list(Name)]).

%% @private
-spec acquire(handle(), holt_store:key(), pos_integer() | none) ->
    {ok, holt_store:token(), binary() | none} | {error, term()}.
acquire(Handle, Key, none) ->
    hd(batch(Handle, acquire, [[Key, none]]));
acquire(#{kind := Kind} = Handle, Key, LeaseMs) ->
    Result = holt_postgres_query:with_growing_token(Handle, lease, [Kind, Key, LeaseMs]),
    case token(holt_postgres_facts:take(Result, [Handle])) of
        {ok, Token} -> {ok, Token, none};
        {error, fenced} -> {error, held};
        Error -> Error
    end.

%% @private
-spec save(handle(), holt_store:key(), holt_store:token(), binary(), holt_store:due()) ->
    {ok, holt_store:token()} | {error, term()}.
save(Handle, Key, Token, Data, Due) ->
    hd(batch(Handle, save, [[Key, Token, Data, Due]])).

%% @private
-spec renew(handle(), holt_store:key(), holt_store:token(), non_neg_integer() | none) ->
    ok | {error, term()}.
renew(Handle, Key, Token, none) ->
    hd(batch(Handle, renew, [[Key, Token, none]]));
renew(Handle, Key, Token, LeaseMs) ->
    done(token(query(Handle, renew, [Key, Token, LeaseMs]))).

%% @private
-spec delete(handle(), holt_store:key(), holt_store:token()) -> ok | {error, term()}.
delete(Handle, Key, Token) ->
    hd(batch(Handle, delete, [[Key, Token]])).

%% @private
-spec due(handle(), integer(), holt_store:alarm(), pos_integer()) ->
    {ok, [holt_store:alarm()]} | {error, term()}.
due(Handle, Now, After, Max) ->
    case holt_postgres_due:find(Handle, [{Handle, After}], Now, Max) of
        {ok, [Alarms]} -> {ok, Alarms};
        Error -> Error
    end.

%% @private
-spec list(handle(), holt_store:key(), pos_integer()) ->
    {ok, [{holt_store:key(), holt_store:due()}]} | {error, term()}.
list(Handle, After, Max) ->
    case query(Handle, list, [After, Max]) of
        {ok, Rows} -> {ok, lists:map(fun listed/1, Rows)};
        Error -> Error
    end.

-spec listed(Columns :: list()) -> {holt_store:key(), holt_store:due()}.
listed([Key, -1]) -> {Key, none};
listed([Key, Due]) when is_integer(Due) -> {Key, Due}.

%% @private
-spec peek(handle(), holt_store:key()) -> {ok, binary() | none} | {error, term()}.
peek(#{placeholder := Placeholder} = Handle, Key) ->
    case query(Handle, peek, [Key]) of
        {ok, [[Placeholder]]} -> {ok, none};
        {ok, [[Data]]} when is_binary(Data) -> {ok, Data};
        {ok, []} -> {ok, none};
        Other -> holt_postgres_query:failure(Other)
    end.

%% @private
-spec batch(handle(), holt_store:operation(), [Arguments :: list()]) -> [Result :: term()].
batch(#{kind := Kind} = Handle, Operation, Calls) ->
    holt_postgres_batch:run(Handle, Operation, [[{Kind, Key} | Rest] || [Key | Rest] <- Calls]).

%% @private
-spec classify(handle(), Reason :: term()) -> holt_store:error_class().
classify(_Handle, Reason) ->
    holt_postgres_error:classify(Reason).

-spec token({ok, [list()]} | {error, term()}) -> {ok, holt_store:token()} | {error, term()}.
token({ok, [[Token]]}) when is_integer(Token) -> {ok, Token};
token({ok, []}) -> {error, fenced};
token(Other) -> holt_postgres_query:failure(Other).

-spec done({ok, holt_store:token()} | {error, term()}) -> ok | {error, term()}.
done({ok, _Token}) -> ok;
done(Error) -> Error.

-spec query(handle(), atom(), [integer() | binary()]) -> holt_postgres_query:result().
query(Handle, Name, Values) ->
    holt_postgres_query:run(Handle, Name, Values).
