%% SPDX-License-Identifier: Apache-2.0
%% @doc SQLite's driver and files for the tests.
-module(holt_ct_sqlite).

-export([add_driver/0, sql/2, sql/3]).

%% Debian's driver also loads into the other OTP releases.  exqlite needs Elixir, which Common Test
%% does not have on its path.
add_driver() ->
    ok = code:add_pathsz(filelib:wildcard("/usr/lib/erlang/lib/p1_sqlite3*/ebin")),
    case {code:lib_dir(exqlite), code:lib_dir(elixir)} of
        {[_ | _], {error, bad_name}} ->
            Elixir = os:cmd("elixir -e 'IO.write(:code.lib_dir(:elixir))' 2>/dev/null"),
            code:add_pathsz([filename:join(Elixir, "ebin")]);
        _NotNeeded ->
            ok
    end.

%% Runs a statement on a connection of its own.
sql(Path, Sql) -> sql(Path, Sql, []).
sql(Path, Sql, Parameters) ->
    {ok, Driver} = holt_sqlite_driver:find(),
    Run = fun(Db) -> holt_sqlite_driver:query(Db, Sql, Parameters) end,
    try
        holt_sqlite_file:with(Driver, holt_sqlite_file:path(Path), write, Run)
    catch
        throw:{sqlite, locked} ->
            timer:sleep(1),
            sql(Path, Sql, Parameters)
    end.
