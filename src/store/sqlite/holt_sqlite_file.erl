%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Opens a store's file, and creates it if there is none.  Failures are thrown, as by {@link
%% holt_sqlite_driver}.
%%
%% A file that holt cannot use must stay as it is.  So a read-only connection inspects it first: any
%% other would move the write-ahead log into the file when it closes.
%%
%% Only the driver may open the file.  Closing any other descriptor of it would drop all the locks
%% that this OS process has on it.
-module(holt_sqlite_file).

-export([path/1, real_path/1, info/1, check_directory/1, open/3, with/4]).

-import(holt_sqlite_driver, [query/2]).

-include_lib("kernel/include/file.hrl").
-include_lib("kernel/include/logger.hrl").

-define(PAGE_BYTES_MIN, 512).
%% A check of all pages of a larger file would hold up each boot.
-define(CHECKED_BYTES_MAX, 64000000).

-type db() :: holt_sqlite_driver:db().
-type driver() :: holt_sqlite_driver:driver().

%% @doc Returns a user's path in its absolute form.  Raises an error if it is not that of a file.
-spec path(term()) -> binary().
path(Given) ->
    <<_, _/binary>> = Path = unicode:characters_to_binary(Given),
    nomatch = binary:match(Path, [<<0>>, <<":memory:">>]),
    filename:absname(Path).

%% @doc Returns the path without symbolic links, beside which SQLite keeps the log.  It reads
%% nothing from the file.
-spec real_path(db()) -> binary().
real_path(Db) ->
    [[_Number, <<"main">>, Path] | _Others] = query(Db, "PRAGMA database_list"),
    Path.

%% @doc Returns a connection.  The file must be open for `write' before it is opened for `read'.
%% The write-ahead log exists from then on.
-spec open(driver(), Path :: binary(), read | write) -> db().
open(Driver, Path, read) ->
    connect(Driver, Path, read, fun(_Db) -> ok end);
open(Driver, Path, write) ->
    ok = check_directory(filename:dirname(Path)),
    Files = [Path, <<Path/binary, "-wal">>, <<Path/binary, "-shm">>],
    lists:foreach(fun check_access/1, [Info || File <- Files, {ok, Info} <- [info(File)]]),
    ok = check_or_create(Driver, Path),
    connect(Driver, Path, write, fun(Db) -> set_up(Db, Path) end).

%% SQLite gives the log the mode of the file.  The driver creates it, since the path may be a
%% symbolic link to nothing yet.  Some file systems have no modes.
-spec create(driver(), Path :: binary()) -> ok.
create(Driver, Path) ->
    with(Driver, Path, write, fun(_Db) ->
        _ = file:change_mode(Path, 8#600),
        ok
    end).

%% @doc Runs a function with a connection of its own, and without any checks.
-spec with(driver(), Path :: binary(), read | write, fun((db()) -> Result)) -> Result.
with(Driver, Path, Mode, Work) ->
    Db = holt_sqlite_driver:open(Driver, Path, Mode),
    try
        Work(Db)
    after
        holt_sqlite_driver:close(Db)
    end.

-spec connect(driver(), Path :: binary(), read | write, SetUp :: fun((db()) -> ok)) -> db().
connect(Driver, Path, Mode, SetUp) ->
    Db = holt_sqlite_driver:open(Driver, Path, Mode),
    Settings = [
        "synchronous = FULL",
        "fullfsync = ON",
        "temp_store = MEMORY",
        "secure_delete = ON",
        "journal_size_limit = 33554432"
    ],
    try
        lists:foreach(fun(Setting) -> query(Db, ["PRAGMA ", Setting]) end, Settings),
        ok = SetUp(Db),
        Db
    catch
        Class:Reason:Stack ->
            ok = holt_sqlite_driver:close(Db),
            erlang:raise(Class, Reason, Stack)
    end.

-spec check_directory(Path :: binary()) -> ok.
check_directory(Directory) ->
    case info(Directory) of
        {ok, #file_info{type = directory} = Info} -> check_access(Info);
        {error, eacces} -> throw({sqlite, read_only});
        _MissingOrFile -> throw({sqlite, no_directory})
    end.

%% The mode counts for root too, whom the system would let write.
-spec check_access(#file_info{}) -> ok.
check_access(#file_info{access = read_write, mode = Mode}) when Mode band 8#222 =/= 0 -> ok;
check_access(_Info) -> throw({sqlite, read_only}).

%% SQLite would take a file of one byte for empty.
-spec check_or_create(driver(), Path :: binary()) -> ok.
check_or_create(Driver, Path) ->
    case info(Path) of
        {error, enoent} ->
            create(Driver, Path);
        {error, Posix} ->
            throw({sqlite, Posix});
        {ok, #file_info{type = regular, size = Bytes}} when Bytes =:= 0; Bytes >= ?PAGE_BYTES_MIN ->
            with(Driver, Path, read, fun(Db) ->
                ok = check_mount(real_path(Db)),
                inspect(Db, Bytes)
            end);
        {ok, _Other} ->
            throw({sqlite, foreign})
    end.

%% The write-ahead log would lie beside the mount point, and be lost with the container.
-spec check_mount(RealPath :: binary()) -> ok.
check_mount(Path) ->
    case holt_sqlite_mounts:is_mount_point(Path) of
        true -> throw({sqlite, mount_point});
        false -> ok
    end.

-spec inspect(db(), Bytes :: non_neg_integer()) -> ok.
inspect(_Db, 0) ->
    ok;
inspect(Db, Bytes) ->
    try holt_sqlite_schema:inspect(Db) of
        empty -> ok;
        _Store when Bytes =< ?CHECKED_BYTES_MAX -> check_pages(Db);
        _Large -> ok
    catch
        %% The file has a journal to roll back, which holt never leaves.
        throw:{sqlite, read_only} -> throw({sqlite, foreign})
    end.

-spec check_pages(db()) -> ok.
check_pages(Db) ->
    case query(Db, "PRAGMA quick_check(1)") of
        [[<<"ok">>]] -> ok;
        _Findings -> throw({sqlite, damaged})
    end.

-spec set_up(db(), Path :: binary()) -> ok.
set_up(Db, Path) ->
    ok = check_library(Db),
    _NotForeign = holt_sqlite_schema:inspect(Db),
    ok = use_wal(Db, query(Db, "PRAGMA journal_mode")),
    %% This read opens the log.
    case holt_sqlite_schema:inspect(Db) of
        current -> ok;
        _Incomplete -> log(holt_sqlite_driver:transaction(Db, write, fun complete/1), Path)
    end.

-spec check_library(db()) -> ok.
check_library(Db) ->
    [[Version]] = query(Db, "SELECT sqlite_version()"),
    case [binary_to_integer(Part) || Part <- string:lexemes(Version, ".")] >= [3, 38] of
        true -> ok;
        false -> throw({sqlite, {old_library, Version}})
    end.

%% The switch writes only the header.  It needs no journal file, which a crash could leave behind.
-spec use_wal(db(), Mode :: [holt_sqlite_driver:row()]) -> ok.
use_wal(_Db, [[<<"wal">>]]) ->
    ok;
use_wal(Db, _Other) ->
    _ = query(Db, "PRAGMA journal_mode = MEMORY"),
    case query(Db, "PRAGMA journal_mode = WAL") of
        [[<<"wal">>]] -> ok;
        _Refused -> throw({sqlite, <<"no write-ahead log is possible; use a local disk">>})
    end.

%% Another OS process may have done this before this one got the lock.
-spec complete(db()) -> created | found.
complete(Db) ->
    case holt_sqlite_schema:inspect(Db) of
        empty ->
            ok = holt_sqlite_schema:create(Db),
            created;
        restored ->
            ok = holt_sqlite_schema:set_header(Db),
            found;
        current ->
            found
    end.

-spec log(created | found, Path :: binary()) -> ok.
log(created, Path) ->
    ?LOG_NOTICE(
        "holt: created the empty store ~ts; if it should have states, check its path and volume",
        [Path],
        holt_log:meta(holt_store_sqlite, #{path => Path})
    );
log(found, _Path) ->
    ok.

-spec info(Path :: binary()) -> {ok, #file_info{}} | {error, atom()}.
info(Path) ->
    file:read_file_info(Path, [raw, {time, posix}]).
