%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the marks of {@link holt_type_mark} in `holt_leases', so that the file keeps its
%% format.  A row's kind is `$holt_types/' and then the type's kind, and its key is the mark.
-module(holt_sqlite_types).

-export([read/2, find/2, write/2, swap/4]).

-import(holt_sqlite_driver, [query/3]).

-define(PREFIX, "$holt_types/").

-type handle() :: holt_sqlite_connection:handle().
-type marks() :: [{Kind :: binary(), Mark :: binary()}].

%% @doc Returns all marks, and which of their kinds and the given ones have rows.
-spec read(handle(), Kinds :: [binary(), ...]) -> {ok, marks(), [binary()]} | {error, term()}.
read(Handle, Kinds) ->
    Sql = <<"SELECT kind, key FROM holt_leases WHERE kind GLOB '" ?PREFIX "*'">>,
    First = <<"SELECT 1 FROM holt_store WHERE kind = ?1 LIMIT 1">>,
    holt_sqlite_connection:run(Handle, read, fun(Db) ->
        Marks = [{Kind, Mark} || [<<?PREFIX, Kind/binary>>, Mark] <- query(Db, Sql, [])],
        All = lists:usort(Kinds ++ [Kind || {Kind, _Mark} <- Marks]),
        {ok, Marks, [Kind || Kind <- All, query(Db, First, [Kind]) =/= []]}
    end).

-spec find(handle(), Kinds :: [binary(), ...]) -> {ok, marks()} | {error, term()}.
find(Handle, Kinds) ->
    holt_sqlite_connection:run(Handle, read, fun(Db) ->
        {ok, [{Kind, Mark} || Kind <- Kinds, Mark <- [stored(Db, Kind)], Mark =/= none]}
    end).

-spec write(handle(), marks()) -> ok | {error, term()}.
write(Handle, Marks) ->
    holt_sqlite_connection:run(Handle, write, fun(Db) ->
        lists:foreach(fun({Kind, Mark}) -> replace(Db, Kind, Mark) end, Marks)
    end).

%% @doc Replaces a mark, and returns false if it is not the expected one.
-spec swap(handle(), Kind :: binary(), Old :: binary() | none, New :: binary()) ->
    {ok, boolean()} | {error, term()}.
swap(Handle, Kind, Old, New) ->
    holt_sqlite_connection:run(Handle, write, fun(Db) ->
        {ok, stored(Db, Kind) =:= Old andalso replace(Db, Kind, New) =:= ok}
    end).

-spec stored(holt_sqlite_driver:db(), Kind :: binary()) -> binary() | none.
stored(Db, Kind) ->
    case query(Db, <<"SELECT key FROM holt_leases WHERE kind = '" ?PREFIX "' || ?1">>, [Kind]) of
        [] -> none;
        [[Mark]] -> Mark
    end.

-spec replace(holt_sqlite_driver:db(), Kind :: binary(), Mark :: binary()) -> ok.
replace(Db, Kind, Mark) ->
    Delete = <<"DELETE FROM holt_leases WHERE kind = '" ?PREFIX "' || ?1">>,
    Insert = <<"INSERT INTO holt_leases VALUES ('" ?PREFIX "' || ?1, ?2, 0, 0)">>,
    [] = query(Db, Delete, [Kind]),
    [] = query(Db, Insert, [Kind, {blob, Mark}]),
    ok.
