%% SPDX-License-Identifier: Apache-2.0
%% @doc SQLite's driver and files for the tests.
-module(holt_ct_sqlite).

-export([add_driver/0, new_path/1, store/1, sql/2, sql/3]).
-export([set_up/1, path/0, over/1]).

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

new_path(Config) ->
    Name = lists:concat([erlang:unique_integer([positive]), ".db"]),
    filename:join(proplists:get_value(priv_dir, Config), list_to_binary(Name)).

store(Path) ->
    {holt_store_sqlite, #{path => Path}}.

%% Gives a case a new file if it runs in a group named `sqlite'.
set_up(Config) ->
    case proplists:get_value(name, proplists:get_value(tc_group_properties, Config, [])) of
        sqlite -> persistent_term:put(?MODULE, new_path(Config));
        _Other -> persistent_term:put(?MODULE, none)
    end.

path() ->
    persistent_term:get(?MODULE, none).

%% Puts the case's file, if it has one, in the place of a suite's default store.
over(Defaults) ->
    case path() of
        none -> Defaults;
        Path -> Defaults#{store => store(Path)}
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
