%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Copies one snapshot of a store's file, on a read-only connection of its own.
%%
%% The copy gets its name only when it is whole and on the disk.  It gets it as a hard link, which
%% unlike a rename cannot replace a file.
-module(holt_sqlite_backup).

-export([run/3]).

-type result() :: ok | {error, holt_sqlite_error:reason()}.

%% @doc The work outlives a caller that is killed, since ProcessOne's driver must not be closed in
%% the middle of a statement.
-spec run(holt_sqlite_driver:driver(), From :: binary(), To :: binary()) -> result().
run(Driver, From, To) ->
    BackUp = fun() ->
        _ = process_flag(trap_exit, true),
        back_up(Driver, From, To)
    end,
    %% Without a timeout, erpc would run the function in the caller.
    erpc:call(node(), BackUp, holt_deadline:timeout_ms(infinity)).

-spec back_up(holt_sqlite_driver:driver(), From :: binary(), To :: binary()) -> result().
back_up(Driver, From, To) ->
    Partial = iolist_to_binary([To, ".partial-", binary:encode_hex(rand:bytes(4))]),
    try
        _Exists = value(file:read_file_info(From)),
        Copy = fun(Db) -> copy(Db, holt_sqlite_schema:inspect(Db), Partial, To) end,
        holt_sqlite_file:with(Driver, From, read, Copy)
    catch
        throw:{sqlite, Why} -> {error, holt_sqlite_error:reason(From, Why)}
    after
        _ = file:delete(Partial)
    end.

-spec copy(holt_sqlite_driver:db(), empty | restored | current, Partial, To) -> result() when
    Partial :: binary(), To :: binary().
copy(_Db, empty, _Partial, _To) ->
    throw({sqlite, foreign});
copy(Db, _Store, Partial, To) ->
    try
        ok = check_free(To),
        ok = holt_sqlite_file:check_directory(filename:dirname(To)),
        ok = value(file:write_file(Partial, <<>>, [exclusive])),
        %% Some file systems have no modes.
        _ = file:change_mode(Partial, 8#600),
        [] = holt_sqlite_driver:query(Db, "VACUUM INTO ?1", [Partial]),
        ok = sync(Partial, [read, write]),
        ok = publish(Partial, To),
        sync(filename:dirname(To), [read, directory])
    catch
        throw:{sqlite, Why} when Why =/= damaged -> {error, holt_sqlite_error:reason(To, Why)}
    end.

-spec check_free(Path :: binary()) -> ok.
check_free(Path) ->
    case file:read_link_info(Path) of
        {ok, _Info} -> throw({sqlite, eexist});
        {error, _Missing} -> ok
    end.

-spec publish(Partial :: binary(), To :: binary()) -> ok.
publish(Partial, To) ->
    case file:make_link(Partial, To) of
        {error, NoLinks} when NoLinks =:= eperm; NoLinks =:= enotsup ->
            ok = check_free(To),
            value(file:rename(Partial, To));
        Result ->
            value(Result)
    end.

-spec sync(Path :: binary(), [read | write | directory]) -> ok.
sync(Path, Modes) ->
    File = value(file:open(Path, [raw | Modes])),
    try
        value(file:sync(File))
    after
        _ = file:close(File)
    end.

-spec value(ok | {ok, term()} | {error, atom()}) -> term().
value(ok) -> ok;
value({ok, Value}) -> Value;
value({error, Posix}) -> throw({sqlite, Posix}).
