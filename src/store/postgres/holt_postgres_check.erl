%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Asks PostgreSQL whether this node may write to holt's table.  The statement writes nothing
%% and takes no lock, so it neither waits for a `CREATE INDEX' nor holds a connection meanwhile.
-module(holt_postgres_check).

-export([run/1]).

-spec run(holt_postgres_query:handle()) -> ok | {error, term()}.
run(#{table := Table} = Handle) ->
    case holt_postgres_query:run(Handle, check, []) of
        {ok, [[0, 1]]} -> ok;
        {ok, [[0, 0]]} -> {error, {no_privilege, Table}};
        {ok, [[1, _IsAllowed]]} -> {error, read_only};
        Other -> holt_postgres_query:failure(Other)
    end.
