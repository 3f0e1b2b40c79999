%% SPDX-License-Identifier: Apache-2.0
%% @doc Stores entities and leases in one PostgreSQL table, through your own driver.
%%
%% The database issues the fencing tokens and refuses writes of a stale copy, so no acknowledged
%% change is lost in a crash, a freeze or a netsplit. All nodes must use the same primary. A
%% failover to an asynchronous replica can lose changes and rewind tokens.
%%
%% Create the table with the statements of {@link schema/1}. Several entity types and singletons
%% can share it.
%%
%% == Options ==
%%
%% <ul>
%% <li>`query': `{Module, Function, Arguments}'. Required. It is called with the SQL text and a list
%%     of parameters, integers and binaries, appended to `Arguments'. It runs the statement in a
%%     transaction of its own and returns `{ok, Rows}', `{ok, #{rows := Rows}}' or
%%     `{error, Reason}'. A row is a list or tuple of integers and binaries.</li>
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
-export([init/2, acquire/3, save/5, renew/4, delete/3, due/4]).

-type handle() :: #{
    query := {module(), atom(), [term()]},
    kind := binary(),
    table := binary(),
    sql := #{atom() => binary()}
}.

-define(DEFAULTS, #{table => <<"holt_store">>}).

%% The token of a key that has no row.  The sequence starts at 1.
-define(NO_ROW, 0).

-define(ROW, " WHERE kind = $1 AND key = $2").
-define(OWN_ROW, ?ROW " AND token = $3").
-define(FROM_NOW(Parameter), "clock_timestamp() + " Parameter "::bigint * interval '1 ms'").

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
        {ok, _Name, Table} ->
            [
                <<"CREATE TABLE ", Table/binary, " (\n"
                    "  kind text NOT NULL,\n"
                    "  key bytea NOT NULL,\n"
                    "  token bigint GENERATED ALWAYS AS IDENTITY,\n"
                    "  data bytea NOT NULL DEFAULT '',\n"
                    "  due_ms bigint,\n"
                    "  lease_until timestamptz,\n"
                    "  PRIMARY KEY (kind, key)\n"
                    ")">>,
                <<"CREATE INDEX ON ", Table/binary, " (kind, due_ms, key)"
                    " WHERE due_ms IS NOT NULL">>
            ];
        {error, Cause} ->
            ?BADARG(Cause, [Options])
    end.

%% @private
-spec init(map(), holt_store:context()) -> {ok, handle()} | {error, holt_store:refusal()}.
init(Options, #{kind := Kind}) ->
    Query = maps:get(query, Options, undefined),
    case table({ok, maps:merge(?DEFAULTS, maps:remove(query, Options))}) of
        {ok, Name, Table} ->
            Sql = maps:map(fun(_, Parts) -> iolist_to_binary(Parts) end, statements(Table)),
            Expected = "{Module, Function, Arguments} of a function that also takes SQL and "
                "parameters",
            case is_query(Query) of
                true -> {ok, #{query => Query, kind => Kind, table => Name, sql => Sql}};
                false -> {error, {bad_option, query, Query, Expected}}
            end;
        {error, Cause} ->
            {error, Cause}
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

%% `token = DEFAULT' draws from the sequence, so a key that was deleted never gets a token twice.
-spec statements(Table :: binary()) -> #{atom() => iodata()}.
statements(Table) ->
    #{
        acquire => ["UPDATE ", Table, " SET token = DEFAULT" ?ROW " RETURNING token, data"],
        insert => [
            ["INSERT INTO ", Table, " (kind, key, data, due_ms)"],
            " VALUES ($1, $2, $3, NULLIF($4::bigint, -1)) ON CONFLICT DO NOTHING RETURNING token"
        ],
        update => [
            ["UPDATE ", Table, " SET data = $4, due_ms = NULLIF($5::bigint, -1)"],
            ?OWN_ROW " RETURNING token"
        ],
        token => ["SELECT token FROM ", Table, ?ROW],
        delete => ["DELETE FROM ", Table, ?OWN_ROW " RETURNING token"],
        due => [
            ["SELECT due_ms, key FROM ", Table, " WHERE kind = $1 AND due_ms <= $2"],
            " AND (due_ms, key) > ($3::bigint, $4::bytea) ORDER BY due_ms, key LIMIT $5"
        ],
        lease => [
            ["INSERT INTO ", Table, " AS held (kind, key, lease_until)"],
            " VALUES ($1, $2, " ?FROM_NOW("$3") ") ON CONFLICT (kind, key)",
            " DO UPDATE SET token = DEFAULT, lease_until = " ?FROM_NOW("$3"),
            " WHERE held.lease_until <= clock_timestamp() RETURNING token"
        ],
        renew => [
            ["UPDATE ", Table, " SET lease_until = " ?FROM_NOW("$4")],
            ?OWN_ROW " AND lease_until > clock_timestamp() RETURNING token"
        ]
    }.

%% @private
-spec acquire(handle(), holt_store:key(), pos_integer() | none) ->
    {ok, holt_store:token(), binary() | none} | {error, term()}.
acquire(Handle, Key, none) ->
    case query(Handle, acquire, [Key]) of
        {ok, [[Token, Data]]} when is_integer(Token), is_binary(Data) -> {ok, Token, Data};
        {ok, []} -> {ok, ?NO_ROW, none};
        Other -> failure(Other)
    end;
acquire(Handle, Key, LeaseMs) ->
    case token(query(Handle, lease, [Key, LeaseMs])) of
        {ok, Token} -> {ok, Token, none};
        {error, fenced} -> {error, held};
        Error -> Error
    end.

%% @private
-spec save(handle(), holt_store:key(), holt_store:token(), binary(), holt_store:due() | -1) ->
    {ok, holt_store:token()} | {error, term()}.
save(Handle, Key, Token, Data, none) -> save(Handle, Key, Token, Data, -1);
save(Handle, Key, ?NO_ROW, Data, Due) -> token(query(Handle, insert, [Key, Data, Due]));
save(Handle, Key, Token, Data, Due) -> token(query(Handle, update, [Key, Token, Data, Due])).

%% @private
-spec renew(handle(), holt_store:key(), holt_store:token(), non_neg_integer() | none) ->
    ok | {error, term()}.
renew(Handle, Key, Token, none) ->
    case token(query(Handle, token, [Key])) of
        {ok, Token} -> ok;
        {ok, _Other} -> {error, fenced};
        {error, fenced} when Token =:= ?NO_ROW -> ok;
        Error -> Error
    end;
renew(Handle, Key, Token, LeaseMs) ->
    done(token(query(Handle, renew, [Key, Token, LeaseMs]))).

%% @private
-spec delete(handle(), holt_store:key(), holt_store:token()) -> ok | {error, term()}.
delete(Handle, Key, ?NO_ROW) -> renew(Handle, Key, ?NO_ROW, none);
delete(Handle, Key, Token) -> done(token(query(Handle, delete, [Key, Token]))).

%% @private
-spec due(handle(), integer(), holt_store:alarm(), pos_integer()) ->
    {ok, [holt_store:alarm()]} | {error, term()}.
due(Handle, Now, {Due, Key}, Max) ->
    case query(Handle, due, [Now, Due, Key, Max]) of
        {ok, Rows} -> {ok, lists:map(fun([At, Of]) when is_integer(At) -> {At, Of} end, Rows)};
        Error -> Error
    end.

-spec token({ok, [list()]} | {error, term()}) -> {ok, holt_store:token()} | {error, term()}.
token({ok, [[Token]]}) when is_integer(Token) -> {ok, Token};
token({ok, []}) -> {error, fenced};
token(Other) -> failure(Other).

-spec done({ok, holt_store:token()} | {error, term()}) -> ok | {error, term()}.
done({ok, _Token}) -> ok;
done(Error) -> Error.

-spec failure(term()) -> {error, term()}.
failure({error, Reason}) -> {error, Reason};
failure(Other) -> {error, {bad_return, query, Other}}.

-spec query(handle(), atom(), [integer() | binary()]) -> {ok, [list()]} | {error, term()}.
query(#{query := {Module, Function, Arguments}, kind := Kind, sql := Sql} = Handle, Name, Values) ->
    case apply(Module, Function, Arguments ++ [map_get(Name, Sql), [Kind | Values]]) of
        {ok, #{rows := Rows}} when is_list(Rows) -> {ok, lists:map(fun columns/1, Rows)};
        {ok, Rows} when is_list(Rows) -> {ok, lists:map(fun columns/1, Rows)};
        {error, Reason} -> {error, explained(Reason, Handle)};
        Other -> failure(Other)
    end.

-spec columns(list() | tuple()) -> list().
columns(Row) when is_tuple(Row) -> tuple_to_list(Row);
columns(Row) -> Row.

%% Every driver's error holds the SQLSTATE somewhere.
-spec explained(Reason :: term(), handle()) -> term().
explained(Reason, #{table := Table}) ->
    case is_missing_table(Reason) of
        true -> {missing_table, Table};
        false -> Reason
    end.

-spec is_missing_table(term()) -> boolean().
is_missing_table(Code) when Code =:= <<"42P01">>; Code =:= "42P01" -> true;
is_missing_table([Head | Tail]) -> is_missing_table(Head) orelse is_missing_table(Tail);
is_missing_table(Tuple) when is_tuple(Tuple) -> is_missing_table(tuple_to_list(Tuple));
is_missing_table(Map) when is_map(Map) -> is_missing_table(maps:values(Map));
is_missing_table(_Other) -> false.
