%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Builds the missing indexes of a type, for the writing connection.
%%
%% A build holds the file's lock while it reads all rows, and a node that cannot build an index
%% keeps trying.  So a unique one is built only after a read has found no duplicates.
%%
%% That read is slow too.  It is repeated only when the two rows that it has found no longer share
%% their value.  It picks them at random, so few reads are needed in whichever order many duplicates
%% are mended.
-module(holt_sqlite_indexes).

-export([add/3]).

-export_type([duplicates/0]).

-type db() :: holt_sqlite_driver:db().
-type index() :: holt_sqlite_schema:index().
%% What the last read has found, for each unique index that is not built yet.
-type duplicates() :: #{index() => RowIds :: [integer()]}.
-type result() :: {ok | {failed, holt_sqlite_error:why()}, duplicates()}.

%% @doc Stops at the first index that cannot be built.  The next call takes the returned map.
-spec add(db(), [index()], duplicates()) -> result().
add(_Db, [], Known) ->
    {ok, Known};
add(Db, [Index | Others], Known) ->
    case add_one(Db, Index, Known) of
        {ok, Next} -> add(Db, Others, Next);
        Failed -> Failed
    end.

-spec add_one(db(), index(), duplicates()) -> result().
add_one(Db, {sorted, _Fields} = Index, Known) ->
    {holt_sqlite_schema:add_index(Db, Index), Known};
add_one(Db, {unique, _Kind, Field} = Index, Known) ->
    case duplicates(Db, Index, maps:find(Index, Known)) of
        [] ->
            build(Db, Index, Known);
        Rows ->
            {{failed, {not_unique, Field, keys(Db, Rows)}}, Known#{Index => Rows}}
    end.

-spec keys(db(), RowIds :: [integer()]) -> [holt_store:key()].
keys(Db, Rows) ->
    Sql = "SELECT key FROM holt_store WHERE rowid IN (?1, ?2) ORDER BY key",
    lists:append(holt_sqlite_driver:query(Db, Sql, Rows)).

-spec duplicates(db(), index(), Last :: {ok, [integer()]} | error) -> [integer()].
duplicates(_Db, _Index, {ok, []}) ->
    [];
duplicates(Db, Index, {ok, Rows}) ->
    case holt_sqlite_schema:find_duplicates(Db, Index, Rows) of
        [] -> duplicates(Db, Index, error);
        Same -> Same
    end;
duplicates(Db, Index, error) ->
    case holt_sqlite_schema:has_index(Db, Index) of
        true -> [];
        false -> holt_sqlite_schema:find_duplicates(Db, Index, all)
    end.

%% The wait for the lock repeats no read.  Another node may save a duplicate meanwhile, and then the
%% build fails.
-spec build(db(), index(), duplicates()) -> result().
build(Db, Index, Known) ->
    try holt_sqlite_schema:add_index(Db, Index) of
        ok -> {ok, maps:remove(Index, Known)}
    catch
        throw:{sqlite, locked} -> {{failed, locked}, Known#{Index => []}};
        throw:{sqlite, Why} -> {{failed, Why}, maps:remove(Index, Known)}
    end.
