%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Asks PostgreSQL whether this node may write to holt's table, and writes nothing.
%%
%% The usual check takes no lock, so it neither waits for a `CREATE INDEX' nor holds a connection
%% meanwhile.  A new node also runs an update of no row, which does wait: it must not take entities
%% that it cannot load.
-module(holt_postgres_check).

-export([run/2]).

-spec run(holt_postgres_query:handle(), holt_store_health:question()) -> ok | {error, term()}.
run(Handle, first) ->
    case ask(Handle, check) of
        ok -> ask(Handle, write_check);
        Error -> Error
    end;
run(Handle, _Question) ->
    ask(Handle, check).

-spec ask(holt_postgres_query:handle(), check | write_check) -> ok | {error, term()}.
ask(#{table := Table} = Handle, Statement) ->
    case holt_postgres_query:run(Handle, Statement, []) of
        {ok, [[0, 1]]} -> ok;
        {ok, [[0, 0]]} -> {error, {no_privilege, Table}};
        {ok, [[1, _IsAllowed]]} -> {error, read_only};
        Other -> holt_postgres_query:failure(Other)
    end.
