%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Performs the operations on the rows of entities in {@link holt_store_sqlite}.  A batch is
%% one transaction, in which a row that breaks a unique index fails alone.
-module(holt_sqlite_rows).

-export([batch/4, reindex/2, save/3]).

-import(holt_sqlite_driver, [query/3]).

%% The token of a key that has no row.
-define(NO_ROW, 0).
-define(ROW, " WHERE kind = ?1 AND key = ?2").
-define(OWN_ROW, ?ROW " AND token = ?3 RETURNING token").
-define(UPDATE, "UPDATE holt_store SET token = token + 1, data = ?4, due = nullif(?5, -1)").

-type db() :: holt_sqlite_driver:db().
-type handle() :: holt_sqlite_connection:handle().
%% The arguments of the store's callback after the handle.
-type call() :: [term(), ...].
-type written() :: {ok, holt_store:token()} | {error, term()}.

%% @doc Returns a result for each call, whose key is `{Kind, Key}'.  A lone update needs no `BEGIN'
%% and `COMMIT', and leaves the test of the mark to the trigger.
-spec batch(handle(), holt_store:operation(), [call()], Signing :: term()) -> [term()].
batch(Handle, save, [[{Kind, Key}, Token | Rest]] = Calls, _Signing) when Token =/= ?NO_ROW ->
    Update = fun(Db) -> save(Db, Kind, [Key, Token | Rest]) end,
    case holt_sqlite_connection:run(Handle, statement, Update) of
        {error, {sqlite, #{reason := marked}}} -> each(Handle, write, fun save/3, Calls);
        Result -> [Result]
    end;
batch(Handle, save, Calls, _Signing) ->
    each(Handle, write, fun save/3, Calls);
batch(Handle, acquire, Calls, _Signing) ->
    each(Handle, write, fun acquire/3, Calls);
batch(Handle, renew, Calls, _Signing) ->
    each(Handle, read, fun renew/3, Calls);
batch(Handle, delete, Calls, _Signing) ->
    each(Handle, write, fun delete/3, Calls).

-spec reindex(handle(), [holt_store:update()]) -> {ok, [holt_store:skipped()]} | {error, term()}.
reindex(#{kind := Kind} = Handle, Updates) ->
    holt_sqlite_connection:run(Handle, write, fun(Db) ->
        case marks(Db) of
            #{Kind := Mark} -> {error, Mark};
            #{} -> {ok, lists:append([set_index(Db, Kind, Update) || Update <- Updates])}
        end
    end).

-spec each(handle(), read | write, fun((db(), binary(), call()) -> term()), [call()]) -> [term()].
each(Handle, Mode, Operation, Calls) ->
    Work = fun(Db) ->
        Marks = marks(Db),
        [
            case Marks of
                #{Kind := Mark} -> {error, Mark};
                #{} -> Operation(Db, Kind, [Key | Rest])
            end
         || [{Kind, Key} | Rest] <- Calls
        ]
    end,
    case holt_sqlite_connection:run(Handle, Mode, Work) of
        {error, _} = Error -> [Error || _ <- Calls];
        Results -> Results
    end.

%% Returns the kinds that a copy has closed.  The triggers do not suffice: a row that has yet to be
%% copied fires none, and would load as a new entity.
-spec marks(db()) -> #{Kind :: binary() => copying | moved | incomplete}.
marks(Db) ->
    Rows = query(Db, <<"SELECT kind, mark FROM holt_marks WHERE mark <> ''">>, []),
    maps:from_list([{Kind, binary_to_atom(Mark)} || [Kind, Mark] <- Rows]).

-spec acquire(db(), Kind :: binary(), call()) -> {ok, holt_store:token(), binary() | none}.
acquire(Db, Kind, [Key, none]) ->
    Sql = <<"UPDATE holt_store SET token = token + 1" ?ROW " RETURNING token, data">>,
    case query(Db, Sql, [Kind, {blob, Key}]) of
        [[Token, Data]] -> {ok, Token, Data};
        [] -> {ok, ?NO_ROW, none}
    end.

-spec save(db(), Kind :: binary(), call()) -> written().
save(Db, Kind, [Key, Token, Data, none | Index]) ->
    save(Db, Kind, [Key, Token, Data, -1 | Index]);
save(Db, Kind, [Key, ?NO_ROW, Data, Due | Index]) ->
    Sql = <<
        "INSERT INTO holt_store (kind, key, token, data, due, id, ranks) VALUES (?1, ?2,"
        " (SELECT last + 1 FROM holt_tokens), ?3, nullif(?4, -1), nullif(?5, -1), nullif(?6, -1))"
        " ON CONFLICT (kind, key) DO NOTHING RETURNING token"
    >>,
    write(Db, Sql, [Kind, {blob, Key}, {blob, Data}, Due | index_columns(Index)]);
save(Db, Kind, [Key, Token, Data, Due]) ->
    write(Db, <<?UPDATE ?OWN_ROW>>, [Kind, {blob, Key}, Token, {blob, Data}, Due]);
save(Db, Kind, [Key, Token, Data, Due | Index]) ->
    Sql = <<?UPDATE ", id = ?6, ranks = nullif(?7, -1)" ?OWN_ROW>>,
    write(Db, Sql, [Kind, {blob, Key}, Token, {blob, Data}, Due | index_columns(Index)]).

-spec renew(db(), Kind :: binary(), call()) -> ok | {error, fenced}.
renew(Db, Kind, [Key, Token, none]) ->
    case query(Db, <<"SELECT token FROM holt_store" ?ROW>>, [Kind, {blob, Key}]) of
        [[Token]] -> ok;
        [] when Token =:= ?NO_ROW -> ok;
        _Other -> {error, fenced}
    end.

-spec delete(db(), Kind :: binary(), call()) -> ok | {error, term()}.
delete(Db, Kind, [Key, ?NO_ROW]) ->
    renew(Db, Kind, [Key, ?NO_ROW, none]);
delete(Db, Kind, [Key, Token]) ->
    case write(Db, <<"DELETE FROM holt_store" ?OWN_ROW>>, [Kind, {blob, Key}, Token]) of
        {ok, _Token} -> ok;
        Error -> Error
    end.

-spec set_index(db(), Kind :: binary(), holt_store:update()) -> [holt_store:skipped()].
set_index(Db, Kind, {Key, Token, Index}) ->
    Sql = <<"UPDATE holt_store SET id = ?4, ranks = nullif(?5, -1)" ?OWN_ROW>>,
    case write(Db, Sql, [Kind, {blob, Key}, Token | index_columns([Index])]) of
        {ok, _Token} -> [];
        {error, fenced} -> [{Key, changed}];
        Error -> [{Key, Error}]
    end.

%% -1 stands for NULL.
-spec index_columns([holt_store:index()]) -> [binary() | -1].
index_columns([]) ->
    [-1, -1];
index_columns([#{id := Id, fields := none}]) ->
    [Id, -1];
index_columns([#{id := Id, fields := Fields}]) ->
    Ranks = maps:map(fun(_Name, Value) -> holt_index_text:rank(Value) end, Fields),
    [Id, holt_index_text:json(Ranks)].

-spec write(db(), Sql :: binary(), [holt_sqlite_driver:parameter()]) -> written().
write(Db, Sql, Parameters) ->
    try query(Db, Sql, Parameters) of
        [[Token]] -> {ok, Token};
        [] -> {error, fenced}
    catch
        throw:{sqlite, {constraint, Message}} -> {error, {invalid_row, Message}}
    end.
