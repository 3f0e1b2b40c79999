%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Changes the schema of a table that is in use.
%%
%% A statement that waits for a strong lock makes every later one wait too.  So it gives up soon,
%% and is sent again when the transactions that were in its way have ended.  Those waits happen in
%% the caller: a statement that waited in the server would deadlock with a concurrent index build.
-module(holt_postgres_migration).

-export([run/2]).

-export_type([step/0, context/0]).

-include_lib("kernel/include/logger.hrl").

%% A `share' lock conflicts with writers, and an `exclusive' one with readers too.
-type lock() :: share | exclusive.
-type step() ::
    {plain | concurrent, Sql :: binary()}
    | {lock(), Block :: iodata()}
    | {build, #{state | create | drop | analyze := binary()}}.
%% A query that fails must leave the caller's transaction usable.
-type context() :: #{
    query := fun((Sql :: binary()) -> holt_postgres_query:result()),
    table := holt_postgres_schema:table(),
    lock_timeout := pos_integer(),
    timeout := timeout(),
    deadline => holt_deadline:deadline()
}.
-type holder() :: {Pid :: integer(), Transaction :: binary(), Application :: binary()}.

-define(LOCK_NOT_AVAILABLE, <<"55P03">>).
-define(DEADLOCK, <<"40P01">>).
%% Saves have the table to themselves for this multiple of an attempt's time.
-define(REST, 4).
-define(LOOK_MS, 500).

%% @doc Returns the driver's error, or the text of a refusal.
-spec run([step()], context()) -> ok | {error, term()} | {refused, binary()}.
run(Steps, #{timeout := Timeout} = Given) ->
    Context = Given#{deadline => holt_deadline:new(holt_deadline:timeout_ms(Timeout))},
    try
        lists:foreach(fun(Step) -> step(Step, Context) end, Steps)
    catch
        throw:{?MODULE, Failure} -> Failure
    end.

-spec step(step(), context()) -> ok.
step({plain, Sql}, Context) ->
    _ = rows(Sql, Context),
    ok;
step({concurrent, Sql} = Step, Context) ->
    ok = await_builds(Context),
    case attempt(Sql, ?DEADLOCK, Context) of
        done -> ok;
        again -> step(Step, Context)
    end;
step({build, Statements}, Context) ->
    build(Statements, Context);
step({Lock, Block}, #{lock_timeout := Ms} = Context) ->
    case holders(own, Context) of
        [] -> change(Lock, with_lock_timeout(Block, Ms), Context);
        [_ | _] -> change_once(Lock, with_lock_timeout(Block, Ms), Context)
    end.

%%--------------------------------------------------------------------
%% Statements that block saves

%% The setting would otherwise last for the user's own statements in this transaction.
-spec with_lock_timeout(Block :: iodata(), Ms :: pos_integer()) -> binary().
with_lock_timeout(Block, Ms) ->
    iolist_to_binary([
        "DO $$ DECLARE earlier text := current_setting('lock_timeout'); BEGIN\n",
        ["PERFORM set_config('lock_timeout', '", integer_to_list(Ms), "', true);\n"],
        [Block, ";\nPERFORM set_config('lock_timeout', earlier, true); END $$"]
    ]).

-spec change(lock(), Sql :: binary(), context()) -> ok.
change(Lock, Sql, #{lock_timeout := Ms} = Context) ->
    Before = holders(Lock, Context),
    case attempt(Sql, ?LOCK_NOT_AVAILABLE, Context) of
        done ->
            ok;
        again ->
            Blockers = ordsets:intersection(Before, holders(Lock, Context)),
            ok = log_wait(Blockers, Context),
            ok = await_end(Blockers, Lock, ?REST * Ms, Context),
            change(Lock, Sql, Context)
    end.

%% This transaction already holds up saves, and would do so during a pause too.
-spec change_once(lock(), Sql :: binary(), context()) -> ok.
change_once(Lock, Sql, Context) ->
    case attempt(Sql, ?LOCK_NOT_AVAILABLE, Context) of
        done -> ok;
        again -> refuse(cannot_wait(holders(Lock, Context), "saves", Context))
    end.

%%--------------------------------------------------------------------
%% Concurrent builds

%% An index is invalid while it is being built, and after its build was interrupted.  Two sessions
%% may still begin at the same moment.  The server then aborts one, and both look again.
-spec build(#{atom() => binary()}, context()) -> ok.
build(#{state := State} = Statements, Context) ->
    ok = await_builds(Context),
    Next =
        case rows(State, Context) of
            [] -> create;
            [[0]] -> drop;
            [[1]] -> analyze
        end,
    case {Next, attempt(map_get(Next, Statements), ?DEADLOCK, Context)} of
        {analyze, done} -> ok;
        _ -> build(Statements, Context)
    end.

%% The random pause separates pods that boot together.
-spec await_builds(context()) -> ok.
await_builds(#{lock_timeout := Ms} = Context) ->
    ok = timer:sleep(erlang:phash2({node(), make_ref()}, min(Ms, ?LOOK_MS))),
    case holders(build, Context) of
        [] ->
            ok;
        Builders ->
            ok = log_wait(Builders, Context),
            ok = await_end(Builders, build, ?LOOK_MS, Context),
            await_builds(Context)
    end.

%%--------------------------------------------------------------------
%% Other sessions

%% The server does not know of this wait, and so would not end a deadlock.
-spec await_end([holder()], lock() | build, PauseMs :: pos_integer(), context()) -> ok.
await_end(Blockers, Lock, Ms, #{deadline := Deadline} = Context) ->
    _ = holt_deadline:left(Deadline) > 0 orelse refuse(timed_out(Blockers, Context)),
    case ordsets:intersection(Blockers, holders(behind, Context)) of
        [] -> ok;
        Behind -> refuse(cannot_wait(Behind, "that session", Context))
    end,
    ok = timer:sleep(min(Ms, holt_deadline:left(Deadline))),
    case ordsets:intersection(Blockers, holders(Lock, Context)) of
        [] -> ok;
        Left -> await_end(Left, Lock, ?LOOK_MS, Context)
    end.

%% A prepared transaction has no pid.
-spec holders(lock() | build | behind | own, context()) -> ordsets:ordset(holder()).
holders(Which, #{table := Table} = Context) ->
    Sql = [
        "SELECT coalesce(pid, 0)::bigint, virtualtransaction, coalesce(application_name, '')",
        " FROM pg_locks LEFT JOIN pg_stat_activity USING (pid) WHERE granted",
        " AND database = (SELECT oid FROM pg_database WHERE datname = current_database())",
        [" AND relation = to_regclass('", holt_postgres_schema:quoted(Table), "')"],
        [" AND locktype = 'relation' AND mode <> 'SIReadLock' AND ", holds(Which)]
    ],
    ordsets:from_list([list_to_tuple(Row) || Row <- rows(iolist_to_binary(Sql), Context)]).

%% Autovacuum has no user, and makes way for a build by itself.
-spec holds(lock() | build | behind | own) -> string().
holds(exclusive) ->
    "pid IS DISTINCT FROM pg_backend_pid()";
holds(share) ->
    holds(exclusive) ++ " AND mode LIKE '%Exclusive%'";
holds(build) ->
    holds(exclusive) ++ " AND mode = 'ShareUpdateExclusiveLock' AND usesysid IS NOT NULL";
holds(behind) ->
    "pg_backend_pid() IN (WITH RECURSIVE ahead (id) AS (SELECT unnest(pg_blocking_pids(pid))"
    " UNION SELECT unnest(pg_blocking_pids(id)) FROM ahead) SELECT id FROM ahead)";
holds(own) ->
    "pid = pg_backend_pid() AND mode IN"
    " ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')".

-spec log_wait([holder()], context()) -> ok.
log_wait(Blockers, Context) ->
    ?LOG_WARNING(
        "holt: ~ts; the migration waits for that, while saves go on",
        [in_use(Blockers, Context)],
        holt_log:meta()
    ).

-spec timed_out([holder()], context()) -> iodata().
timed_out(Blockers, #{timeout := Ms} = Context) ->
    [
        in_use(Blockers, Context),
        io_lib:format(", and the migration's timeout of ~ts ms is over;", [holt_error:show(Ms, 1)]),
        " run it again later, or raise the option timeout"
    ].

-spec cannot_wait([holder()], HeldUp :: string(), context()) -> iodata().
cannot_wait(Blockers, HeldUp, Context) ->
    [
        in_use(Blockers, Context),
        [", and the migration cannot wait, because its earlier statements hold up ", HeldUp],
        "; give this step a migration of its own"
    ].

-spec in_use([holder()], context()) -> iodata().
in_use(Blockers, #{table := Table}) ->
    ["the table ", holt_postgres_schema:name(Table), " is in use by ", sessions(Blockers)].

-spec sessions([holder()]) -> iodata().
sessions([]) -> "other sessions";
sessions(Blockers) -> lists:join(" and ", lists:map(fun session/1, lists:sublist(Blockers, 5))).

-spec session(holder()) -> iodata().
session({0, _, _}) -> "a prepared transaction";
session({Pid, _, <<>>}) -> ["the session with pid ", integer_to_list(Pid)];
session({Pid, Transaction, Name}) -> [session({Pid, Transaction, <<>>}), " (", Name, ")"].

%%--------------------------------------------------------------------
%% Queries

-spec attempt(Sql :: binary(), Transient :: binary(), context()) -> done | again.
attempt(Sql, Transient, #{query := Query}) ->
    case Query(Sql) of
        {ok, _Rows} ->
            done;
        {error, Reason} ->
            case holt_postgres_error:sqlstate(Reason) of
                Transient -> again;
                _Other -> throw({?MODULE, {error, Reason}})
            end
    end.

-spec rows(Sql :: binary(), context()) -> [list()].
rows(Sql, #{query := Query}) ->
    case Query(Sql) of
        {ok, Rows} -> Rows;
        {error, Reason} -> throw({?MODULE, {error, Reason}})
    end.

-spec refuse(Why :: iodata()) -> no_return().
refuse(Why) ->
    throw({?MODULE, {refused, iolist_to_binary(Why)}}).
