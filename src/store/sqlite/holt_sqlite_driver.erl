%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The calls of the two SQLite drivers: exqlite, and ProcessOne's `sqlite3'.  A failure is
%% thrown as `{sqlite, holt_sqlite_error:why()}'.  Only the process that has opened a connection may
%% use it, and that process must trap exits.
%%
%% No statement waits for a lock, since ProcessOne's driver runs all connections of a file on one
%% thread.  No parameter is `NULL', since that driver leaks memory for each.
-module(holt_sqlite_driver).

-export([find/0, advice/0, open/3, close/1, query/2, query/3, transaction/3]).

-export_type([driver/0, db/0, parameter/0, row/0]).

-define(EXQLITE, 'Elixir.Exqlite.Sqlite3').
-define(PREPARED_MAX, 200).
-define(CHUNK_ROWS, 200).

-type driver() :: {exqlite | sqlite3, module()}.
-opaque db() ::
    {exqlite, module(), reference(), Prepared :: ets:tid()} | {sqlite3, module(), pid()}.
-type parameter() :: integer() | Text :: binary() | {blob, binary()}.
-type row() :: [integer() | binary() | none].

-spec find() -> {ok, driver()} | error.
find() ->
    IsMissing = fun({_Name, Module}) -> code:ensure_loaded(Module) =/= {module, Module} end,
    case lists:dropwhile(IsMissing, [{exqlite, ?EXQLITE}, {sqlite3, sqlite3}]) of
        [Driver | _] -> {ok, Driver};
        [] -> error
    end.

%% @doc Says how to get a driver.
-spec advice() -> unicode:chardata().
advice() ->
    holt_syntax:hint(
        "the SQLite store needs a driver; add {sqlite3, \"~> 1.1\"} to the deps in rebar.config, "
        "and sqlite3 to your applications",
        "the SQLite store needs a driver; add {:exqlite, \"~> 0.44\"} to the deps in mix.exs"
    ).

%% @doc Opens a file by its absolute path.  With `write', a missing file is created.
-spec open(driver(), Path :: binary(), read | write) -> db().
open({exqlite, Module}, Path, Mode) ->
    Connection = value(Module:open(Path, [{mode, readonly} || Mode =:= read])),
    Db = {exqlite, Module, Connection, ets:new(?MODULE, [private])},
    _ = query(Db, "PRAGMA busy_timeout = 0"),
    Db;
open({sqlite3, _} = Driver, Path, read) ->
    open(Driver, iolist_to_binary(["file:", uri_string:quote(Path, "/"), "?mode=ro"]), write);
open({sqlite3, Module}, Path, write) ->
    Name = unicode:characters_to_list(Path, file:native_name_encoding()),
    {sqlite3, Module, value(Module:open(anonymous, [{file, Name}]))}.

%% @doc Returns when the file is closed.
-spec close(db()) -> ok.
close({exqlite, Module, Connection, Prepared} = Db) ->
    ok = release_statements(Db),
    true = ets:delete(Prepared),
    _ = Module:close(Connection),
    ok;
close({sqlite3, Module, Pid}) ->
    true = unlink(Pid),
    try
        Module:close_timeout(Pid, infinity)
    catch
        exit:_HasCrashed -> ok
    end.

%% @doc Runs a function in a transaction, which an exception rolls back.  One for writes takes the
%% file's lock first.
-spec transaction(db(), read | write, fun((db()) -> Result)) -> Result.
transaction(Db, Mode, Work) ->
    [] = query(Db, map_get(Mode, #{read => <<"BEGIN">>, write => <<"BEGIN IMMEDIATE">>})),
    try
        Result = Work(Db),
        [] = query(Db, <<"COMMIT">>),
        Result
    catch
        Class:Reason:Stack ->
            ok = roll_back(Db),
            erlang:raise(Class, Reason, Stack)
    end.

%% After some errors, SQLite has already rolled back.
-spec roll_back(db()) -> ok.
roll_back(Db) ->
    try query(Db, <<"ROLLBACK">>) of
        _ -> ok
    catch
        throw:{sqlite, _NoTransaction} -> ok
    end.

-spec query(db(), Sql :: iodata()) -> [row()].
query(Db, Sql) ->
    query(Db, Sql, []).

-spec query(db(), Sql :: iodata(), [parameter()]) -> [row()].
query({exqlite, Module, Connection, _Prepared} = Db, Sql, Parameters) ->
    Statement = prepare(Db, iolist_to_binary(Sql)),
    ok = Module:bind(Statement, Parameters),
    Rows = value(Module:fetch_all(Connection, Statement, ?CHUNK_ROWS)),
    [lists:map(fun cell/1, Row) || Row <- Rows];
query({sqlite3, Module, Pid}, Sql, Parameters) ->
    case Module:sql_exec_timeout(Pid, Sql, Parameters, infinity) of
        ok -> [];
        {rowid, _} -> [];
        [_Columns, {rows, Rows}] -> [lists:map(fun cell/1, tuple_to_list(Row)) || Row <- Rows];
        [_Columns, _Rows, {error, _Code, Message}] -> fail(Message);
        {error, _Code, Message} -> fail(Message)
    end.

-spec cell(term()) -> integer() | binary() | none.
cell(Null) when Null =:= nil; Null =:= null -> none;
cell({blob, Bytes}) -> Bytes;
cell(Value) -> Value.

-spec prepare(db(), Sql :: binary()) -> reference().
prepare({exqlite, Module, Connection, Prepared} = Db, Sql) ->
    case ets:lookup(Prepared, Sql) of
        [{_, Statement}] ->
            Statement;
        [] ->
            ok = make_room(ets:info(Prepared, size), Db),
            Statement = value(Module:prepare(Connection, Sql)),
            true = ets:insert(Prepared, {Sql, Statement}),
            Statement
    end.

-spec make_room(Count :: non_neg_integer(), db()) -> ok.
make_room(Count, _Db) when Count < ?PREPARED_MAX -> ok;
make_room(_Count, Db) -> release_statements(Db).

-spec release_statements(db()) -> ok.
release_statements({exqlite, Module, Connection, Prepared}) ->
    Release = fun({_Sql, Statement}) -> Module:release(Connection, Statement) end,
    lists:foreach(Release, ets:tab2list(Prepared)),
    true = ets:delete_all_objects(Prepared),
    ok.

-spec value({ok, Value} | {error, atom() | unicode:chardata()}) -> Value.
value({ok, Value}) -> Value;
value({error, Message}) -> fail(Message).

-spec fail(atom() | unicode:chardata()) -> no_return().
fail(Message) ->
    Text = unicode:characters_to_binary(io_lib:format("~ts", [Message])),
    throw({sqlite, holt_sqlite_error:parse(Text)}).
