%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the announcements of {@link holt_occupancy} in `holt_leases'.  A key is the identity
%% of the OS process, and then the actor.
-module(holt_sqlite_occupancy).

-export([announce/2, look/2, look/3, last_look/1, leave/1]).

-import(holt_sqlite_driver, [query/3]).

-define(PREFIX, "$holt_hosts/").
%% No token is trusted for nearly as long after a check.
-define(KEPT_MS, 60000).

-type db() :: holt_sqlite_driver:db().
-type handle() :: holt_sqlite_connection:handle().

-spec announce(handle(), [{Kind :: binary(), holt_nif:actor()}, ...]) -> ok | {error, term()}.
announce(Handle, Hosts) ->
    Delete = "DELETE FROM holt_leases WHERE kind GLOB '" ?PREFIX "*' AND until < ?1",
    Insert = "REPLACE INTO holt_leases VALUES ('" ?PREFIX "' || ?1, ?2, 0, ?3)",
    Id = holt_sqlite_presence:id(),
    holt_sqlite_connection:run(Handle, write, fun(Db) ->
        Now = os:system_time(millisecond),
        Until = Now + holt_occupancy:valid_ms(),
        [] = query(Db, Delete, [Now - ?KEPT_MS]),
        Rows = [[Kind, {blob, <<Id/binary, Actor:64>>}, Until] || {Kind, Actor} <- Hosts],
        lists:foreach(fun(Row) -> query(Db, Insert, Row) end, Rows)
    end).

%% @doc Ends the announcements of this OS process, which closes the file.
-spec leave(db()) -> ok.
leave(Db) ->
    Sql =
        "UPDATE holt_leases SET until = min(until, ?2)"
        " WHERE kind GLOB '" ?PREFIX "*' AND substr(key, 1, 16) = ?1",
    [] = query(Db, Sql, [{blob, holt_sqlite_presence:id()}, os:system_time(millisecond)]),
    ok.

-spec look(handle(), Kinds :: [binary()]) -> ok | {error, term()}.
look(Handle, Kinds) ->
    holt_sqlite_connection:run(Handle, read, fun(Db) -> look(Db, Handle, Kinds) end).

%% @doc Must come first in its transaction, whose later reads are as old as the first.
-spec look(db(), handle(), Kinds :: [binary()]) -> ok.
look(Db, #{path := Path}, Kinds) ->
    Sql = <<
        "SELECT kind, substr(key, 17), until FROM holt_leases WHERE kind GLOB '" ?PREFIX "*'"
    >>,
    Began = holt_deadline:now_ms(),
    Rows = query(Db, Sql, []),
    %% Both clocks round down, and an end must not seem earlier than it is.
    Offset = 1 - os:system_time(millisecond) + holt_deadline:now_ms(),
    Found = [{Kind, {Host, Ms + Offset}} || [<<?PREFIX, Kind/binary>>, <<Host:64>>, Ms] <- Rows],
    ByKind = maps:groups_from_list(fun({Kind, _}) -> Kind end, fun({_, Its}) -> Its end, Found),
    Publish = fun(Kind) ->
        holt_node_facts:put({?MODULE, Path, Kind}, {Began, maps:get(Kind, ByKind, [])})
    end,
    lists:foreach(Publish, Kinds).

-spec last_look(handle()) -> holt_occupancy:look().
last_look(#{path := Path, kind := Kind}) ->
    holt_node_facts:get({?MODULE, Path, Kind}).
