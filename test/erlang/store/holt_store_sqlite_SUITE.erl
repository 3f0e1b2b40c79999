%% SPDX-License-Identifier: Apache-2.0
%% @doc What only a store in a file meets.  The entity suites have the rest, in groups named
%% `sqlite'.
-module(holt_store_sqlite_SUITE).

-include_lib("kernel/include/file.hrl").
-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [wait_until/1, wait_until/2, await_equal/2, badarg/1]).
-import(holt_ct_sqlite, [new_path/1, sql/2, store/1]).
-import(holt_ct_writer, [call/2, async/3, spawn_call/1, results/1]).

-define(E, holt_ct_entity).
-define(S, holt_store_sqlite).
-define(WAIT_MS, 60000).
-define(RETRY, #{retry => true, timeout => ?WAIT_MS}).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [
        format_1_opens,
        bad_files_stay_as_they_are,
        missing_directory_is_awaited,
        last_user_closes_the_file,
        moved_file_takes_no_write,
        deleted_log_takes_no_write,
        lost_log_is_not_saved_under_another_reader,
        write_that_loses_its_log_is_not_acknowledged,
        log_that_cannot_be_moved_in_is_set_aside,
        shm_of_the_next_file_stays,
        dump_opens,
        work_of_a_killed_caller_never_begins,
        mark_closes_one_kind,
        polling_lease_stays_with_its_cluster,
        unique_field_fails_one_row,
        refused_unique_index_takes_no_lock,
        refused_unique_index_names_entities,
        pages_use_an_index,
        backup_is_a_snapshot,
        new_files_are_private,
        deleted_state_is_overwritten,
        deleted_state_goes_after_a_kill,
        deleted_state_goes_beside_another_program,
        only_a_local_disk_is_looked_at_directly,
        release_creates_no_file_by_a_relative_path,
        wrong_use_is_explained,
        foreign_lock_is_an_outage,
        node_with_another_file_is_refused,
        two_os_processes_lose_nothing_in_a_kill
    ] ++
        holt_ct:extended([
            replaced_file_gets_no_old_log,
            damage_in_a_large_file_ends_all_writes,
            file_that_is_mounted_alone_is_refused,
            node_without_its_log_leaves_the_next_one_alone,
            migration_sees_another_os_process,
            full_disk_is_an_outage,
            missing_driver_is_named
        ]).

init_per_testcase(_Case, Config) -> holt_ct_local:set_up(Config).
end_per_testcase(_Case, _Config) -> holt_ct_local:tear_down().

%% Never regenerate the fixture: it stands for the files that users have.
format_1_opens(Config) ->
    Path = fixture(Config),
    Schema = "SELECT sql FROM sqlite_master ORDER BY name",
    Before = sql(Path, Schema),
    Options = #{indexes => [[status, total]], unique => [name]},
    Lots = handle(Path, Options),
    ?assertEqual([<<"b">>, <<"a">>], keys(Lots, query([], {desc, <<"total">>}))),
    ?assertMatch({error, {invalid_row, _}}, insert(Lots, <<"c">>, #{<<"name">> => <<"tea">>})),
    ?assertMatch({ok, T, none} when T > (1 bsl 48) + 1, ?S:acquire(Lots, <<"job">>, 1)),
    holt_ct_local:start(#{store => store(Path)}),
    await_equal({ok, #{n => 2, alarm => 1}}, fun() -> holt_entity:peek(?E, {cart, 7}) end),
    %% Any change to what holt creates needs a new format.
    New = new_path(Config),
    ok = ?S:check(handle(New, Options), first),
    ?assertEqual({Before, Before}, {sql(Path, Schema), sql(New, Schema)}).

bad_files_stay_as_they_are(Config) ->
    {ok, Good} = file:read_file(fixture(Config)),
    <<Head:4096/binary, _:4096/binary, Tail/binary>> = Good,
    Write = fun(Bytes) -> fun(Path) -> ok = file:write_file(Path, Bytes) end end,
    Spoilers = [
        {read_only, fun(Path) -> file:change_mode(Path, 8#444) end},
        {foreign, Write(<<"\n">>)},
        {foreign, Write(binary:copy(<<"some text\n">>, 1000))},
        {foreign, fun(Path) -> sql(Path, "PRAGMA application_id = 0") end},
        {foreign, fun(Path) -> crash_with(Path, "PRAGMA application_id = 7", Config) end},
        {{newer_format, 2}, fun(Path) -> crash_with(Path, "PRAGMA user_version = 2", Config) end},
        {damaged, Write(Head)},
        {damaged, Write([Head, binary:copy(<<7>>, 4096), Tail])}
    ],
    Try = fun({Why, Spoil}) ->
        Path = fixture(Config),
        Spoil(Path),
        Before = file:read_file(Path),
        holt_ct_local:start(#{store => store(Path)}),
        await_equal(Why, fun unready/0),
        ?assertExit({{store_error, {sqlite, #{reason := Why}}}, _}, call(a, {add, n})),
        ?assertExit({{store_error, {sqlite, #{path := Path}}}, _}, holt_entity:peek(?E, a)),
        stop(),
        ?assertEqual({Why, true}, {Why, Before =:= file:read_file(Path)})
    end,
    lists:foreach(Try, Spoilers).

%% The file is too large for a check of all its pages when it is opened.
damage_in_a_large_file_ends_all_writes(Config) ->
    Path = fixture(Config),
    sql(Path, "UPDATE holt_store SET data = zeroblob(65000000) WHERE kind = 'lot' AND key = x'61'"),
    {ok, File} = file:open(Path, [read, write]),
    ok = file:pwrite(File, 1000000, binary:copy(<<255>>, 8192)),
    ok = file:close(File),
    holt_ct_local:start(#{store => store(Path)}),
    1 = call(a, {add, n}),
    ?assertEqual(damaged, reason(?S:peek(handle(Path), <<"a">>))),
    ?assertExit({{store_error, {sqlite, #{reason := damaged}}}, _}, call(a, {add, n})),
    await_problem("is damaged"),
    ?assertEqual({ok, #{n => 1}}, holt_entity:peek(?E, a)),
    stop(),
    ok = file:delete(Path).

%% Leaves a file as after a crash, with a change that is only in its write-ahead log.  The first
%% statement opens the file, which empties the log.
crash_with(Path, Sql, Config) ->
    Live = fixture(Config),
    write(handle(Live), "SELECT 1"),
    write(handle(Live), Sql),
    {ok, _} = file:copy(<<Live/binary, "-wal">>, <<Path/binary, "-wal">>).

missing_directory_is_awaited(Config) ->
    Directory = new_path(Config),
    holt_ct_local:start(#{store => store(<<Directory/binary, "/é ?#%.db"/utf8>>)}),
    await_equal(no_directory, fun unready/0),
    ok = file:make_dir(Directory),
    await_equal(ok, fun unready/0),
    ?assertEqual(1, call(a, {add, n})).

last_user_closes_the_file(Config) ->
    Path = new_path(Config),
    holt_ct_local:start(#{store => store(Path)}),
    holt_ct_lots:start(#{store => store(binary_to_list(Path))}),
    1 = call(a, {add, n}),
    ok = holt_ct_lots:call(a, {put, #{}}),
    ?assertMatch([_], [N || N <- registered(), lists:prefix("holt.sqlite.write", atom_to_list(N))]),
    ?assertEqual([[2]], write(handle(Path), "PRAGMA synchronous")),
    holt_ct_lots:stop(),
    ?assert(filelib:is_file(<<Path/binary, "-wal">>)),
    stop(),
    Copy = new_path(Config),
    ok = file:rename(Path, Copy),
    holt_ct_local:start(#{store => store(Copy)}),
    ?assertEqual(#{n => 1}, call(a, get)).

moved_file_takes_no_write(Config) ->
    [Path, Other] = [new_path(Config), new_path(Config)],
    holt_ct_local:start(#{store => store(Path)}),
    1 = call(a, {add, n}),
    ok = file:rename(Path, Other),
    wait_until(fun() -> ?S:check(handle(Path), usual) =/= ok end),
    ?assertExit({{store_error, {sqlite, #{reason := replaced}}}, _}, call(a, {add, n})),
    ok = file:rename(Other, Path),
    ?assertEqual(2, holt_entity:call(?E, a, {add, n}, ?RETRY)).

%% The bind mounts stay within one device.
file_that_is_mounted_alone_is_refused(Config) ->
    Root = binary_to_list(new_path(Config)),
    ok = file:make_dir(Root),
    with_own_mounts(fun() ->
        Run = fun(Script) -> "" = os:cmd("cd '" ++ Root ++ "' && " ++ Script) end,
        Start = fun(Path) -> holt_ct_local:start(#{store => store(filename:join(Root, Path))}) end,
        Run("mkdir volume 'my data' && touch volume/db 'my data/db' && ln -s 'my data/db' link"),
        Run("mount --bind volume/db 'my data/db'"),
        holt_ct_local:set_up([]),
        Refuse = fun(Path) ->
            Start(Path),
            await_equal(mount_point, fun unready/0),
            await_problem("mount the directory"),
            ?assertExit({{store_error, {sqlite, #{reason := mount_point}}}, _}, call(a, {add, n})),
            stop()
        end,
        lists:foreach(Refuse, ["my data/db", "link"]),
        ?assertEqual(0, filelib:file_size(Root ++ "/volume/db")),
        Run("mount --bind volume 'my data'"),
        Start("link"),
        ?assertEqual(1, call(a, {add, n}))
    end).

deleted_log_takes_no_write(Config) ->
    Delete = fun(Endings) ->
        fun(Path) -> [ok = file:delete(iolist_to_binary([Path, End])) || End <- Endings] end
    end,
    DropLocksAndLook = fun(Path) ->
        {ok, _} = file:read_file(Path),
        "1\n" = shell(Path, "'SELECT count(*) FROM holt_store'")
    end,
    DeleteBeforeFirstRead = fun(Path) ->
        #{driver := Driver, names := #{write := Writer}} = handle(Path),
        ok = sys:suspend(Writer),
        (Delete(["-wal"]))(Path),
        Read = fun(Db) -> catch holt_sqlite_driver:query(Db, "SELECT * FROM holt_store") end,
        _ = holt_sqlite_file:with(Driver, Path, read, Read),
        ?assertEqual({ok, <<>>}, file:read_file(<<Path/binary, "-wal">>)),
        ok = sys:resume(Writer)
    end,
    Try = fun(Spoil) ->
        Path = new_path(Config),
        holt_ct_local:start(#{store => store(Path)}),
        1 = call(a, {add, n}),
        Spoil(Path),
        wait_until(fun() -> ?S:check(handle(Path), usual) =/= ok end),
        ?assertExit({{store_error, {sqlite, #{reason := replaced}}}, _}, call(a, {add, n})),
        stop(),
        holt_ct_local:start(#{store => store(Path)}),
        ?assertEqual(2, call(a, {add, n})),
        stop()
    end,
    Deletions = lists:map(Delete, [["-wal"], ["-shm"], ["-wal", "-shm"]]),
    lists:foreach(Try, [DropLocksAndLook, DeleteBeforeFirstRead | Deletions]).

lost_log_is_not_saved_under_another_reader(Config) ->
    #{path := Path, names := #{write := Writer}} = handle(new_path(Config)),
    holt_ct_local:start(#{store => store(Path)}),
    1 = call(a, {add, n}),
    ok = sys:suspend(Writer),
    [ok = file:delete(<<Path/binary, Log/binary>>) || Log <- [<<"-wal">>, <<"-shm">>]],
    Shell = hold(Path, "BEGIN;\nSELECT 1 FROM sqlite_master WHERE 0;"),
    ?assertEqual({ok, <<>>}, file:read_file(<<Path/binary, "-wal">>)),
    Before = contents(Path),
    Lines = <<Path/binary, ".lines">>,
    ok = logger:add_handler(?MODULE, holt_ct_log, #{config => {file, Lines}}),
    ok = sys:resume(Writer),
    stop(),
    ok = logger:remove_handler(?MODULE),
    ?assertMatch([_], holt_ct_log:lines_in(Lines, "may have used the file")),
    ?assert(contents(Path) =:= Before),
    port_close(Shell).

write_that_loses_its_log_is_not_acknowledged(Config) ->
    #{path := Path} = Handle = handle(new_path(Config)),
    Delete = fun(_Db) -> file:delete(<<Path/binary, "-wal">>) end,
    {error, Reason} = holt_sqlite_connection:run(Handle, write, Delete),
    ?assertEqual(unknown, ?S:classify(Handle, Reason)).

%% The old node is frozen, with a change in its deleted log, until the new one has used the file.
node_without_its_log_leaves_the_next_one_alone(Config) ->
    Try = fun({New, End}) ->
        #{path := Path, names := #{write := Writer}} = handle(new_path(Config)),
        Files = [Path, <<Path/binary, "-wal">>],
        holt_ct_local:start(#{store => store(Path)}),
        1 = call(a, {add, n}),
        ok = sys:suspend(Writer),
        FrozenAt = os:system_time(second),
        {ok, _DropsTheLocks} = file:read_file(Path),
        [ok = file:delete(<<Path/binary, Log/binary>>) || Log <- [<<"-wal">>, <<"-shm">>]],
        wait_until(fun() -> os:system_time(millisecond) > 1000 * FrozenAt + 1100 end),
        start_on(New, Path),
        [1 = holt_test:call(New, holt_ct_writer, call, [Id, {add, n}]) || Id <- [b, c]],
        End(New),
        Before = lists:map(fun contents/1, Files),
        ok = sys:resume(Writer),
        ?assertExit({{store_error, {sqlite, #{reason := replaced}}}, _}, call(a, {add, n})),
        stop(),
        ?assert(Before =:= lists:map(fun contents/1, Files)),
        ?assertEqual([[<<"ok">>]], sql(Path, "PRAGMA integrity_check")),
        ?assertEqual([[2]], sql(Path, "SELECT count(*) FROM holt_store"))
    end,
    Stop = fun(Node) -> holt_test:call(Node, fun stop/0) end,
    lists:foreach(Try, lists:zip(cluster(#{connect => false}), [Stop, fun holt_test:kill/1])).

contents(Path) ->
    case file:read_file(Path) of
        {ok, Bytes} -> Bytes;
        {error, enoent} -> <<>>
    end.

%% The log goes at the stop, or earlier for a new node that starts beside the old one.
replaced_file_gets_no_old_log(Config) ->
    Try = fun(BeforeStop) ->
        [Path, Moved, Backup] = [new_path(Config) || _ <- [path, moved, backup]],
        holt_ct_local:start(#{store => store(Path)}),
        1 = call(a, {add, n}),
        ok = ?S:backup(Path, #{to => Backup}),
        [call(Id, {add, n}) || Id <- [a | lists:seq(1, 200)]],
        ok = file:rename(Path, Moved),
        ok = file:rename(Backup, Path),
        Count = BeforeStop(Path),
        stop(),
        assert_serves(Moved, 2),
        assert_serves(Path, Count)
    end,
    StartNewNode = fun(Path) ->
        wait_until(fun() -> not filelib:is_file(<<Path/binary, "-shm">>) end),
        #{nodes := [New]} = holt_test:start_cluster(1, #{connect => false}),
        start_on(New, Path),
        2 = holt_test:call(New, holt_ct_writer, call, [a, {add, n}]),
        ok = holt_test:kill(New),
        2
    end,
    lists:foreach(Try, [fun(_Path) -> 1 end, StartNewNode]).

log_that_cannot_be_moved_in_is_set_aside(Config) ->
    [Path, Moved] = [new_path(Config), new_path(Config)],
    holt_ct_local:start(#{store => store(Path)}),
    1 = call(a, {add, n}),
    Shell = hold(Path, "BEGIN;\nSELECT 1 FROM holt_store WHERE 0;"),
    2 = call(a, {add, n}),
    ok = file:rename(Path, Moved),
    stop(),
    port_close(Shell),
    [Aside] = filelib:wildcard(binary_to_list(Path) ++ "-*"),
    ok = file:rename(Aside, <<Moved/binary, "-wal">>),
    assert_serves(Moved, 2).

shm_of_the_next_file_stays(Config) ->
    [Path, Moved] = [new_path(Config), new_path(Config)],
    #{driver := Driver} = handle(Path),
    {Db, Watch} = holt_sqlite_watch:open(Driver, Path),
    Shm = <<Path/binary, "-shm">>,
    ok = file:rename(Shm, <<Moved/binary, ".old">>),
    ok = file:write_file(Shm, "of the next file"),
    ok = file:rename(Path, Moved),
    ok = holt_sqlite_watch:close(Db, Watch),
    ?assertNot(filelib:is_file(<<Path/binary, "-wal">>)),
    ?assertEqual({ok, <<"of the next file">>}, file:read_file(Shm)).

dump_opens(Config) ->
    [Path, Dumped, Cloned] = [new_path(Config) || _ <- [path, dumped, cloned]],
    holt_ct_local:start(#{store => store(Path)}),
    1 = call(a, {add, n}),
    stop(),
    "" = shell(Path, [".dump | sqlite3 '", Dumped, "'"]),
    shell(Path, ["'.clone ", Cloned, "'"]),
    ok = ?S:backup(Dumped, #{to => new_path(Config)}),
    Header = "SELECT * FROM pragma_application_id, pragma_user_version",
    [assert_serves(File, 1) || File <- [Dumped, Cloned]],
    ?assertEqual(sql(Path, Header), sql(Dumped, Header)),
    [sql(Path, ["PRAGMA ", Field, " = 0"]) || Field <- ["application_id", "user_version"]],
    sql(Path, "DROP TABLE holt_probes"),
    ?assertEqual(foreign, reason(?S:check(handle(Path), first))).

assert_serves(Path, Count) ->
    holt_ct_local:start(#{store => store(Path)}),
    ?assertEqual(Count + 1, call(a, {add, n})),
    stop(),
    ?assertEqual([[<<"ok">>]], sql(Path, "PRAGMA integrity_check")).

foreign_lock_is_an_outage(Config) ->
    Path = new_path(Config),
    holt_ct_local:start(#{store => store(Path)}),
    1 = call(a, {add, n}),
    Shell = hold(Path, "BEGIN IMMEDIATE;"),
    Call = async(a, {add, n}, ?RETRY),
    ok = holt_entity:cast(?E, b, {add, n}),
    await_problem("another program has locked"),
    ?assertEqual({ok, #{n => 1}}, holt_entity:peek(?E, a)),
    port_close(Shell),
    ?assertEqual([2], results([Call])),
    await_equal({ok, #{n => 1}}, fun() -> holt_entity:peek(?E, b) end).

work_of_a_killed_caller_never_begins(Config) ->
    #{names := #{write := Name}} = Handle = handle(new_path(Config)),
    ok = ?S:check(Handle, first),
    ok = sys:suspend(Name),
    Caller = spawn(fun() -> insert(Handle, <<"a">>, #{}) end),
    await_equal({message_queue_len, 1}, fun() ->
        process_info(whereis(Name), message_queue_len)
    end),
    holt_ct:kill(Caller),
    ok = sys:resume(Name),
    ?assertEqual({ok, 0, none}, ?S:acquire(Handle, <<"a">>, none)).

mark_closes_one_kind(Config) ->
    #{path := Path} = Handle = handle(new_path(Config)),
    {ok, Token} = insert(Handle, <<"a">>, #{}),
    sql(Path, "INSERT INTO holt_marks (kind, mark) VALUES ('lot', 'moved'), ('open', '')"),
    ?assertEqual({error, moved}, ?S:save(Handle, <<"a">>, Token, <<>>, none)),
    ?assertEqual({error, moved}, ?S:acquire(Handle, <<"missing">>, none)),
    ?assertThrow({sqlite, marked}, sql(Path, "DELETE FROM holt_store")),
    Both = [[{Kind, <<"b">>}, 0, <<>>, none] || Kind <- [<<"lot">>, <<"open">>]],
    ?assertMatch([{error, moved}, {ok, _}], holt_sqlite_rows:batch(Handle, save, Both, #{})).

polling_lease_stays_with_its_cluster(Config) ->
    Handle = handle(new_path(Config)),
    [A, B, C] = [binary:copy(<<Byte>>, 8) || Byte <- [0, 200, 255]],
    Claim = fun(Members, Ms) ->
        Actors = iolist_to_binary(Members),
        {ok, [IsGranted]} = holt_sqlite_roster:claim(Handle, [{<<"kind">>, {Actors, Actors, Ms}}]),
        IsGranted
    end,
    ?assert(Claim([A], 600000)),
    ?assertNot(Claim([C], 600000)),
    ?assert(Claim([B, A], 600000)),
    ?assert(Claim([A], 0)),
    ?assert(Claim([C], 600000)).

unique_field_fails_one_row(Config) ->
    #{path := Path} = Handle = handle(new_path(Config), #{unique => [name]}),
    Row = fun({N, Name}) -> row(<<N>>, #{<<"name">> => Name, <<"n">> => 1}) end,
    Calls = lists:map(Row, lists:enumerate([1, 1, nil, nil])),
    [{ok, _}, {error, {invalid_row, _}}, {ok, T3}, {ok, T4}] = ?S:batch(Handle, save, Calls),
    Update = fun(N, Token, Name) -> [<<N>>, Token | lists:nthtail(2, Row({N, Name}))] end,
    ?assertMatch(
        [{error, fenced}, {error, {invalid_row, _}}, {ok, _}],
        ?S:batch(Handle, save, [Update(1, 1, 5), Update(3, T3, 1), Update(4, T4, 2)])
    ),
    ?assertEqual([<<1>>, <<3>>, <<4>>], keys(Handle, query([], none))),
    ?assertMatch([{ok, _}, {ok, _} | _], ?S:batch(Handle#{kind := <<"other">>}, save, Calls)),
    ?assertEqual({not_unique, <<"n">>}, reason(?S:check(handle(Path, #{unique => [n]}), first))).

%% With the lock held by another program, an attempt to build the index would fail with `locked'.
refused_unique_index_takes_no_lock(Config) ->
    #{path := Path} = Plain = handle(new_path(Config)),
    [{ok, Token} | _] = [insert(Plain, <<N>>, #{<<"name">> => N div 2}) || N <- [0, 1, 2]],
    [{ok, _} = insert(Plain, <<N>>, #{<<"name">> => nil}) || N <- [3, 4]],
    [{ok, _} = insert(Plain#{kind := <<"other">>}, <<N>>, #{<<"name">> => 1}) || N <- [0, 1]],
    ok = holt_sqlite_connection:join(Plain),
    Unique = handle(Path, #{unique => [name]}),
    Shell = hold(Path, "BEGIN IMMEDIATE;"),
    Scan = {holt_sqlite_schema, has_index, 2},
    1 = erlang:trace_pattern(Scan, true, [call_count]),
    [?assertEqual({not_unique, <<"name">>}, reason(?S:check(Unique, first))) || _ <- "again"],
    ?assertEqual({call_count, 1}, erlang:trace_info(Scan, call_count)),
    port_close(Shell),
    await_equal(ok, fun() -> ?S:delete(Plain, <<0>>, Token) end),
    ?assertEqual(ok, ?S:check(Unique, first)),
    ?assertMatch({error, {invalid_row, _}}, insert(Plain, <<5>>, #{<<"name">> => 1})).

refused_unique_index_names_entities(Config) ->
    #{path := Path} = Plain = handle(new_path(Config)),
    Insert = fun({Id, N}) -> insert(Plain, holt_entity_key:encode(Id), #{<<"name">> => N}) end,
    [{ok, _}, {ok, _}, {ok, _}] = lists:map(Insert, [{101, 1}, {102, 2}, {103, 1}]),
    {error, {sqlite, #{explanation := Text}}} = ?S:check(handle(Path, #{unique => [name]}), first),
    ?assertMatch({_, _}, binary:match(Text, <<"name, such as 101 and 103;">>)).

%% SQLite's count of steps stands for the time.  A scan takes several for each of the rows.
pages_use_an_index(Config) ->
    Plain = handle(new_path(Config)),
    Fields = fun(N) -> #{<<"s">> => N div 1000, <<"t">> => N rem 2, <<"u">> => N} end,
    ?S:batch(Plain, save, [row(<<N:16>>, Fields(N)) || N <- lists:seq(0, 3999)]),
    Indexed = handle(map_get(path, Plain), #{indexes => [[s], [s, t], [u]]}),
    Rank = fun holt_store:rank/1,
    In = fun(Values) -> [{<<"s">>, in, lists:map(Rank, Values)}] end,
    Range = [{<<"u">>, '>=', Rank(1)}, {<<"u">>, '<', Rank(3990)}],
    Queries = [
        (query(Where, Order))#{'after' := After}
     || {Where, Order, Value} <- [
            {In([3]), none, nil},
            {In([2, 3]), none, nil},
            {In([3]), {asc, <<"t">>}, 0},
            {In([2, 3]), {desc, <<"t">>}, 1},
            {[], {desc, <<"s">>}, 3},
            {Range, {asc, <<"u">>}, 3500},
            {Range, {desc, <<"u">>}, 3500}
        ],
        After <- [none, {Rank(Value), <<3500:16>>}]
    ],
    Scanned = [{Query, [_, _, _] = keys(Plain, Query)} || Query <- Queries],
    [?assertEqual(Keys, keys(Indexed, Query)) || {Query, Keys} <- Scanned],
    ?assertEqual([], [{Q, N} || Q <- Queries, N <- [steps(Indexed, Q)], N > 1000 orelse N =:= 0]).

%% Repeats the statements of a query in SQLite's shell, since the drivers have no statistics.
steps(#{path := Path, names := #{scan := Name}} = Handle, Query) ->
    1 = erlang:trace_pattern({holt_sqlite_driver, query, 3}, true, []),
    1 = erlang:trace(whereis(Name), true, [call]),
    keys(Handle, Query),
    1 = erlang:trace(whereis(Name), false, [call]),
    erlang:trace_pattern({holt_sqlite_driver, query, 3}, false, []),
    Script = <<Path/binary, ".sql">>,
    ok = file:write_file(Script, [".stats vmstep\n" | traced(erlang:trace_delivered(all))]),
    Output = os:cmd(lists:flatten(io_lib:format("sqlite3 -quote '~ts' < '~ts'", [Path, Script]))),
    lists:sum([list_to_integer(N) || "VM-steps: " ++ N <- string:lexemes(Output, "\n")]).

traced(Ref) ->
    Bind = fun(Value, Sql) -> string:replace(Sql, "?", literal(Value)) end,
    receive
        {trace, _, call, {_, _, [_, Sql, Values]}} ->
            [lists:foldl(Bind, Sql, Values), ";\n" | traced(Ref)];
        {trace_delivered, _, Ref} ->
            []
    end.

literal({blob, Bytes}) -> ["x'", binary:encode_hex(Bytes), "'"];
literal(Text) when is_binary(Text) -> ["'", Text, "'"];
literal(Integer) -> integer_to_list(Integer).

backup_is_a_snapshot(Config) ->
    [Path, To] = [new_path(Config), new_path(Config)],
    holt_ct_local:start(#{store => store(Path)}),
    Add = fun() -> [call(Id, {add, n}) || _ <- lists:seq(1, 50), Id <- [a, b]] end,
    Add(),
    ok = file:change_mode(Path, 8#644),
    Load = spawn_call(Add),
    ok = ?S:backup(Path, #{to => To}),
    ?assertEqual(100, lists:last(hd(results([Load])))),
    Before = file:read_file(To),
    ?assertEqual(eexist, reason(?S:backup(Path, #{to => To}))),
    ?assertEqual(eexist, reason(?S:backup(Path, #{to => Path}))),
    ?assertEqual(no_directory, reason(?S:backup(Path, #{to => [To, "/copy"]}))),
    ?assertEqual(enoent, reason(?S:backup([To, "1"], #{to => [To, "2"]}))),
    Files = filelib:wildcard(unicode:characters_to_list([To, "*"])),
    ?assertEqual([Before], lists:map(fun file:read_file/1, Files)),
    ?assertMatch({ok, #file_info{mode = 8#100600}}, file:read_file_info(To)),
    stop(),
    holt_ct_local:start(#{store => store(To)}),
    [#{n := A}, #{n := B}] = [call(Id, get) || Id <- [a, b]],
    ?assert(B >= 50 andalso lists:member(A - B, [0, 1])).

%% The path is a symbolic link to a file that does not exist yet.
new_files_are_private(Config) ->
    [Path, Link] = [new_path(Config), new_path(Config)],
    ok = file:make_symlink(Path, Link),
    holt_ct_local:start(#{store => store(Link)}),
    ok = call(a, {set, token, secret}),
    Files = [unicode:characters_to_list([Path, End]) || End <- ["", "-wal", "-shm"]],
    Modes = [Mode || File <- Files, {ok, #file_info{mode = Mode}} <- [file:read_file_info(File)]],
    ?assertEqual([8#100600, 8#100600, 8#100600], Modes).

deleted_state_is_overwritten(Config) ->
    Path = new_path(Config),
    holt_ct_local:start(#{store => store(Path)}),
    erase_one_of_two(Path),
    await_erasure(Path).

deleted_state_goes_after_a_kill(Config) ->
    Path = new_path(Config),
    #{nodes := [Node]} = holt_test:start_cluster(1, #{}),
    start_on(Node, Path),
    holt_test:call(Node, fun() ->
        erase_one_of_two(Path),
        #{names := #{write := Writer}} = handle(Path),
        sys:suspend(Writer)
    end),
    ok = holt_test:kill(Node),
    holt_ct_local:start(#{store => store(Path)}),
    await_erasure(Path).

%% The program keeps the log from going when holt closes the file.
deleted_state_goes_beside_another_program(Config) ->
    Path = new_path(Config),
    holt_ct_local:start(#{store => store(Path)}),
    1 = call(a, {add, n}),
    Shell = hold(Path, "SELECT 1 FROM holt_store WHERE 0;"),
    erase_one_of_two(Path),
    stop(),
    await_erasure(Path),
    port_close(Shell).

erase_one_of_two(Path) ->
    [ok = call(Id, {set, n, binary:copy(Id, 3000)}) || Id <- [<<"ERASED">>, <<"STAYING">>]],
    ?assert(files_have(Path, "ERASEDERASED")),
    ok = holt_entity:delete(?E, <<"ERASED">>).

await_erasure(Path) ->
    wait_until(fun() -> not files_have(Path, "ERASEDERASED") end, ?WAIT_MS),
    ?assert(files_have(Path, "STAYINGSTAYING")).

%% Another program reads the files, since a read in this one would drop SQLite's locks.
files_have(Path, Text) ->
    os:cmd(unicode:characters_to_list(["grep -l ", Text, " \"", Path, "\"*"])) =/= "".

%% /proc stands for a file system that is not known to be local.
only_a_local_disk_is_looked_at_directly(Config) ->
    Path = fixture(Config),
    Direct = holt_nif:file_identity(Path, local),
    {ok, #file_info{major_device = Device, inode = Inode}} = file:read_file_info(Path),
    ?assertEqual({Device, Inode}, Direct),
    ?assertEqual(Direct, holt_nif:file_identity(Path, other)),
    ?assertEqual(missing, holt_nif:file_identity(<<Path/binary, "-none">>, local)),
    ?assertEqual(unknown, holt_nif:file_identity(<<Path/binary, "/below">>, other)),
    ?assertEqual(unknown, holt_nif:file_identity(binary:copy(<<"/a">>, 5000), local)),
    ?assertEqual(local, holt_sqlite_mounts:disk([<<"/">>])),
    ?assertEqual(other, holt_sqlite_mounts:disk([<<"/">>, <<"/proc/self">>])).

release_creates_no_file_by_a_relative_path(Config) ->
    Path = unicode:characters_to_list(new_path(Config)),
    Relative = #{store => store(filename:basename(Path)), settle_ms => 1},
    #{nodes := [Node]} = holt_test:start_cluster(1, #{}),
    holt_test:call(Node, fun() ->
        ok = holt_ct_sqlite:add_driver(),
        true = os:putenv("RELEASE_ROOT", filename:dirname(Path)),
        ok = file:set_cwd(filename:dirname(Path)),
        [{2, Text}] = badarg(fun() -> holt_entity:start_link(?E, Relative) end),
        ?assertNotEqual(nomatch, string:find(Text, "give an absolute path")),
        ?assertNot(filelib:is_file(Path)),
        holt_ct_local:start(#{store => store(Path)}),
        1 = call(a, {add, n}),
        stop(),
        holt_ct_local:start(Relative),
        ?assertEqual(2, call(a, {add, n}))
    end).

wrong_use_is_explained(_Config) ->
    Start = fun(Given) ->
        badarg(fun() -> holt_entity:start_link(?E, #{store => {?S, Given}}) end)
    end,
    [{2, "the option path must be" ++ _}] = Start(#{}),
    [[{2, "the option path must be" ++ _}] = Start(#{path => P}) || P <- [nil, "", ":memory:"]],
    [{2, "there is no option repo" ++ _}] = Start(#{path => "a", repo => a}),
    [{2, "the option indexes must be" ++ _}] = Start(#{path => "a", indexes => [status]}),
    [{2, "the option unique must be" ++ _}] = Start(#{path => "a", unique => ['a\'']}),
    [{1, "not the path of a file"}] = badarg(fun() -> ?S:backup(7, #{to => "a"}) end),
    [{2, "the option to must be" ++ _}] = badarg(fun() -> ?S:backup("a", #{}) end).

%% The nodes are not connected, create the file together, and keep taking each other's entity.
two_os_processes_lose_nothing_in_a_kill(Config) ->
    Path = new_path(Config),
    Nodes = cluster(#{connect => false}),
    Acknowledged = counters:new(2, []),
    Add = fun Add(N, Node) ->
        Count = holt_test:call(Node, holt_entity, call, [?E, a, {add, N}, ?RETRY]),
        counters:add(Acknowledged, N, 1),
        Count = counters:get(Acknowledged, N),
        Add(N, Node)
    end,
    Clients = [
        spawn_call(fun() -> start_on(Node, Path), catch Add(N, Node) end)
     || {N, Node} <- lists:enumerate(Nodes)
    ],
    Await = fun(N) ->
        Goal = counters:get(Acknowledged, N) + 10,
        wait_until(fun() -> counters:get(Acknowledged, N) > Goal end, ?WAIT_MS)
    end,
    lists:foreach(Await, [1, 2]),
    ?assertMatch([_], lists:append([holt_ct_log:lines(N, "created the empty") || N <- Nodes])),
    ok = holt_test:kill(hd(Nodes)),
    Await(2),
    ok = holt_test:kill(lists:last(Nodes)),
    results(Clients),
    holt_ct_local:start(#{store => store(Path)}),
    Unanswered = [map_get(N, call(a, get)) - counters:get(Acknowledged, N) || N <- [1, 2]],
    ?assertEqual([], lists:usort(Unanswered) -- [0, 1]).

migration_sees_another_os_process(Config) ->
    Path = new_path(Config),
    Children = [holt_entity:child_spec(?E, #{store => store(Path), settle_ms => 1})],
    [A, B] = cluster(#{children => Children}),
    [1 = holt_test:call(A, holt_entity, call, [?E, Id, {add, n}]) || Id <- lists:seq(1, 30)],
    ?assertEqual(ok, holt_test:call(A, holt_entity, migrate_all, [?E])),
    holt_ct_local:start(#{store => store(Path)}),
    ?assertEqual({error, {unconnected_nodes, 2}}, holt_entity:migrate_all(?E)),
    ok = holt_test:shutdown(A),
    ok = holt_test:kill(B),
    ?assertEqual({error, {unconnected_nodes, 1}}, holt_entity:migrate_all(?E)),
    write(handle(Path), "UPDATE holt_leases SET until = until - 60001"),
    ?assertEqual(ok, holt_entity:migrate_all(?E)).

%% The node has a small file system in a mount namespace of its own.
full_disk_is_an_outage(Config) ->
    Directory = binary_to_list(new_path(Config)),
    ok = file:make_dir(Directory),
    with_own_mounts(fun() ->
        "" = os:cmd("mount -t tmpfs -o size=4m tmpfs '" ++ Directory ++ "'"),
        [Path, Filler, To] = [filename:join(Directory, Name) || Name <- ["db", "filler", "to"]],
        Fill = fun() -> {error, enospc} = file:write_file(Filler, <<0:(8 * 5000000)>>) end,
        holt_ct_local:set_up([]),
        Fill(),
        holt_ct_local:start(#{store => store(Path)}),
        await_equal(disk_full, fun unready/0),
        ok = file:delete(Filler),
        1 = holt_entity:call(?E, a, {add, n}, ?RETRY),
        Fill(),
        %% A write that met the filling, or an emptied log, may leave room for a small change.
        Large = crypto:strong_rand_bytes(300000),
        Call = async(a, {add, Large}, ?RETRY),
        ok = holt_entity:cast(?E, b, {add, Large}),
        await_problem("is full"),
        ?assertEqual({ok, #{n => 1}}, holt_entity:peek(?E, a)),
        ?assertEqual(disk_full, reason(?S:backup(Path, #{to => To}))),
        ?assertEqual([], filelib:wildcard(To ++ "*")),
        ok = file:delete(Filler),
        ?assertEqual([1], results([Call])),
        ?assertEqual({ok, #{n => 1, Large => 1}}, holt_entity:peek(?E, a)),
        await_equal({ok, #{Large => 1}}, fun() -> holt_entity:peek(?E, b) end)
    end).

node_with_another_file_is_refused(Config) ->
    [Old, New] = cluster(#{}),
    start_on(Old, new_path(Config)),
    1 = holt_test:call(Old, holt_ct_writer, call, [a, {add, n}]),
    start_on(New, new_path(Config)),
    await_equal({other_rows, Old}, fun() -> holt_test:call(New, fun unready/0) end),
    wait_until(fun() -> holt_ct_log:lines(New, "PostgreSQL with holt_entity:copy_all") =/= [] end),
    ?assertEqual(2, holt_test:call(Old, holt_ct_writer, call, [a, {add, n}])).

missing_driver_is_named(_Config) ->
    on_peer(#{}, fun() ->
        IsDriver = fun(Ebin) -> filelib:wildcard("{sqlite3,exqlite}.app", Ebin) =/= [] end,
        lists:foreach(fun code:del_path/1, lists:filter(IsDriver, code:get_path())),
        holt_ct_local:set_up([]),
        [{2, "the SQLite store needs a driver; add {sqlite3" ++ _}] =
            badarg(fun() -> holt_entity:start_link(?E, #{store => store("a")}) end)
    end).

%%--------------------------------------------------------------------

fixture(Config) ->
    Path = new_path(Config),
    {ok, _} = file:copy(filename:join(proplists:get_value(data_dir, Config), "format_1.db"), Path),
    Path.

stop() -> gen_server:stop('holt.holt_ct_entity.entities').

unready() ->
    case holt_cluster:readiness() of
        {error, [{no_store, ?E, {sqlite, #{reason := Why}}}]} -> Why;
        {error, [{no_store, ?E, Reason}]} -> Reason;
        Other -> Other
    end.

await_problem(Text) ->
    Problems = fun() -> io_lib:format("~0tp", [map_get(problems, holt_cluster:status())]) end,
    wait_until(fun() -> string:find(Problems(), Text) =/= nomatch end, 30000).

cluster(Options) ->
    #{nodes := Nodes} = holt_test:start_cluster(2, Options#{env => [{holt, [{default, false}]}]}),
    lists:foreach(fun holt_ct_log:record/1, Nodes),
    Nodes.

start_on(Node, Path) ->
    holt_test:call(Node, holt_ct_local, start, [#{store => store(Path)}]).

with_own_mounts(Fun) ->
    on_peer(#{exec => {os:find_executable("unshare"), ["-rm", os:find_executable("erl")]}}, Fun).

%% Runs SQLite's shell, with arguments that are quoted for `sh'.
shell(Path, Arguments) ->
    os:cmd(unicode:characters_to_list(["sqlite3 -cmd '.timeout 60000' '", Path, "' ", Arguments])).

%% Returns the port of a shell that has begun a transaction.
hold(Path, Sql) ->
    Shell = open_port({spawn_executable, os:find_executable("sqlite3")}, [{args, [Path]}]),
    port_command(Shell, [".timeout 60000\n", Sql, "\nSELECT 'held';\n"]),
    {data, "held\n"} = holt_ct_local:received(Shell),
    Shell.

on_peer(Options, Fun) ->
    {ok, Peer, _} = peer:start_link(Options#{connection => standard_io, wait_boot => ?WAIT_MS}),
    try
        ok = peer:call(Peer, code, add_pathsz, [code:get_path()], infinity),
        peer:call(Peer, erlang, apply, [Fun, []], infinity)
    after
        peer:stop(Peer)
    end.

handle(Path) -> handle(Path, #{}).
handle(Path, Options) ->
    {ok, Handle} = ?S:init(Options#{path => Path}, #{kind => <<"lot">>, timeout => ?WAIT_MS}),
    Handle.

write(Handle, Sql) ->
    holt_sqlite_connection:run(Handle, write, fun(Db) -> holt_sqlite_driver:query(Db, Sql) end).

row(Key, Fields) -> [Key, 0, <<"data">>, none, #{id => <<"id">>, fields => Fields}].
insert(Handle, Key, Fields) -> apply(?S, save, [Handle | row(Key, Fields)]).
reason({error, {sqlite, #{reason := Why}}}) -> Why.

query(Where, Order) ->
    #{where => Where, order_by => Order, 'after' => none, limit => 3, read => keys}.

keys(Handle, Query) ->
    {ok, Rows} = ?S:select(Handle, Query),
    [Key || #{key := Key} <- Rows].
