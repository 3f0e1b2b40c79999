%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc SQLite as the source or target of a copy.
%%
%% A row of `holt_marks' has the mark ({@link holt_copy_plan}) as its `detail'.  Its column `mark'
%% says why the kind is barred for all writers, or is empty.
-module(holt_sqlite_copy).

-export([features/0, mark/1, swap_mark/3, last_token/1, clear/3, import/3, raise_tokens/2]).
-export([unique_fields/1]).

-import(holt_sqlite_driver, [query/3]).

-type db() :: holt_sqlite_driver:db().
-type handle() :: holt_sqlite_connection:handle().
-type mark() :: holt_copy_plan:mark().
-type result(Value) :: {ok, Value} | {error, term()}.

-spec features() -> holt_store_features:features().
features() ->
    #{
        mark => fun ?MODULE:mark/1,
        swap_mark => fun ?MODULE:swap_mark/3,
        last_token => fun ?MODULE:last_token/1,
        unique_fields => fun ?MODULE:unique_fields/1,
        clear => fun ?MODULE:clear/3,
        import => fun ?MODULE:import/3,
        raise_tokens => fun ?MODULE:raise_tokens/2
    }.

-spec mark(handle()) -> result(mark()).
mark(#{kind := Kind} = Handle) ->
    holt_sqlite_connection:run(Handle, read, fun(Db) -> read_mark(Db, Kind) end).

-spec swap_mark(handle(), Old :: mark(), New :: mark()) -> result(boolean()).
swap_mark(#{kind := Kind} = Handle, Old, New) ->
    holt_sqlite_connection:run(Handle, write, fun(Db) ->
        case read_mark(Db, Kind) of
            {ok, Old} ->
                ok = write_mark(Db, Kind, New),
                {ok, true};
            {ok, Other} ->
                {ok, Other =:= New};
            {error, Reason} ->
                {error, Reason}
        end
    end).

-spec read_mark(db(), Kind :: binary()) -> result(mark()).
read_mark(Db, Kind) ->
    case query(Db, <<"SELECT detail FROM holt_marks WHERE kind = ?1">>, [Kind]) of
        [] -> {ok, none};
        [[Bytes]] -> holt_copy_codec:decode(Bytes)
    end.

-spec write_mark(db(), Kind :: binary(), mark()) -> ok.
write_mark(Db, Kind, Mark) ->
    Barrier =
        case holt_copy_plan:barrier(Mark) of
            none -> <<>>;
            Why -> atom_to_binary(Why)
        end,
    Sql = <<"REPLACE INTO holt_marks (kind, mark, detail) VALUES (?1, ?2, ?3)">>,
    [] = query(Db, Sql, [Kind, Barrier, {blob, holt_copy_codec:encode(Mark)}]),
    ok.

-spec unique_fields(handle()) -> {ok, [binary()]}.
unique_fields(#{indexes := Indexes}) ->
    {ok, [Field || {unique, _Kind, Field} <- Indexes]}.

-spec last_token(handle()) -> result(holt_store:token()).
last_token(Handle) ->
    holt_sqlite_connection:run(Handle, read, fun(Db) ->
        [[Last]] = query(Db, <<"SELECT last FROM holt_tokens">>, []),
        {ok, Last}
    end).

-spec raise_tokens(handle(), Min :: holt_store:token()) -> result(WasBelow :: boolean()).
raise_tokens(Handle, Min) ->
    Sql = <<"UPDATE holt_tokens SET last = ?1 WHERE last < ?1 RETURNING last">>,
    holt_sqlite_connection:run(Handle, write, fun(Db) -> {ok, query(Db, Sql, [Min]) =/= []} end).

-spec clear(handle(), mark(), After :: holt_store:key()) ->
    result({holt_store:key(), Deleted :: integer()} | done).
clear(#{kind := Kind} = Handle, Mark, _After) ->
    Sql = <<
        "DELETE FROM holt_store WHERE rowid IN"
        " (SELECT rowid FROM holt_store WHERE kind = ?1 LIMIT 1000) RETURNING key"
    >>,
    if_marked(Handle, Mark, {ok, done}, fun(Db) ->
        case lists:append(query(Db, Sql, [Kind])) of
            [] -> {ok, done};
            Keys -> {ok, {lists:max(Keys), length(Keys)}}
        end
    end).

%% @doc A row that is `fenced' has come with an earlier attempt.
-spec import(handle(), mark(), [holt_store_features:copied(), ...]) -> result(boolean()).
import(#{kind := Kind} = Handle, Mark, Rows) ->
    Calls = [
        [{Kind, Key}, 0, Data, Due | [Index || Index =/= none]]
     || {Key, Data, Due, Index} <- Rows
    ],
    if_marked(Handle, Mark, {ok, false}, fun(Db) ->
        Results = holt_sqlite_rows:save_all(Db, Calls),
        case [Reason || {error, Reason} <- Results, Reason =/= fenced] of
            [] -> {ok, true};
            [First | _] -> {error, First}
        end
    end).

%% The barrier is lifted within the transaction, where no other connection sees that.
-spec if_marked(handle(), mark(), Otherwise :: Result, fun((db()) -> Result)) ->
    Result | {error, term()}.
if_marked(#{kind := Kind} = Handle, Mark, Otherwise, Write) ->
    holt_sqlite_connection:run(Handle, write, fun(Db) ->
        case read_mark(Db, Kind) of
            {ok, Mark} ->
                ok = write_mark(Db, Kind, none),
                Result = Write(Db),
                ok = write_mark(Db, Kind, Mark),
                Result;
            _OfAnotherPhase ->
                Otherwise
        end
    end).
