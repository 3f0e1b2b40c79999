%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the marks of {@link holt_type_mark} in `holt_leases', so that the file keeps its
%% format.  A row's kind is `$holt_types/' and then the type's kind, and its key is the mark.
-module(holt_sqlite_types).

-export([read/2, write/2]).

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

-spec write(handle(), marks()) -> ok | {error, term()}.
write(Handle, Marks) ->
    Delete = <<"DELETE FROM holt_leases WHERE kind = '" ?PREFIX "' || ?1">>,
    Insert = <<"INSERT INTO holt_leases VALUES ('" ?PREFIX "' || ?1, ?2, 0, 0)">>,
    holt_sqlite_connection:run(Handle, write, fun(Db) ->
        Replace = fun({Kind, Mark}) ->
            [] = query(Db, Delete, [Kind]),
            [] = query(Db, Insert, [Kind, {blob, Mark}])
        end,
        lists:foreach(Replace, Marks)
    end).
