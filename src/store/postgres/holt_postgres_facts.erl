%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What inserts, polls and leases report about the database, in two leading columns: the size
%% of the table, and whether commits are asynchronous.
%%
%% PostgreSQL keeps the plan of a prepared statement until the table is next analysed, and the plan
%% for a small table is to scan it.  So each statement ends in a comment with the table's order of
%% magnitude.  When the table has doubled, the text changes and the driver prepares it again.
-module(holt_postgres_facts).

-include_lib("kernel/include/logger.hrl").

-export([new/0, columns/1, take/2, with_size/2, without_size/1]).

-export_type([facts/0]).

%% Holds the number of bits of the table's size in bytes.
-opaque facts() :: atomics:atomics_ref().

-define(COMMENT(Tens, Ones), <<" /* size ", Tens, Ones, " */">>).

-spec new() -> facts().
new() ->
    atomics:new(1, []).

-spec columns(Table :: binary()) -> iodata().
columns(Table) ->
    [
        ["(SELECT pg_relation_size('", Table, "')),"],
        " (current_setting('synchronous_commit') = 'off')::int::bigint"
    ].

%% @doc Removes the columns from a result, and notes them for these users of one table.
-spec take(holt_postgres_query:result(), [holt_postgres_query:handle(), ...]) ->
    holt_postgres_query:result().
take({ok, [[Bytes, Asynchronous | _] | _] = Rows}, [#{table := Table} | _] = Handles) ->
    Bits = byte_size(integer_to_binary(Bytes, 2)),
    lists:foreach(fun(#{facts := Facts}) -> atomics:put(Facts, 1, Bits) end, Handles),
    case Asynchronous =:= 1 andalso holt_node_facts:put_new({?MODULE, Table}, warned) of
        true -> warn(Table);
        false -> ok
    end,
    {ok, [lists:nthtail(2, Row) || Row <- Rows]};
take(EmptyOrError, _Handles) ->
    EmptyOrError.

-spec warn(Table :: binary()) -> ok.
warn(Table) ->
    ?LOG_WARNING(
        "holt: synchronous_commit is off for the table ~ts, so a crash of PostgreSQL can lose "
        "acknowledged changes and repeat tokens; set it to on for holt's connections",
        [Table],
        holt_log:meta()
    ).

-spec with_size(Sql :: binary(), facts()) -> binary().
with_size(Sql, Facts) ->
    Bits = atomics:get(Facts, 1),
    iolist_to_binary([Sql, ?COMMENT(($0 + Bits div 10), ($0 + Bits rem 10))]).

%% @doc Returns the part of a statement that never changes.  A statement that is named after it
%% replaces its earlier form on the connection.  A query by field has no size, and is not to be kept
%% prepared: it has any number of forms, and its best plan depends on its values.
-spec without_size(Sql :: binary()) -> binary() | none.
without_size(Sql) ->
    case split_binary(Sql, byte_size(Sql) - byte_size(?COMMENT($0, $0))) of
        {Constant, ?COMMENT(_, _)} -> Constant;
        _ -> none
    end.
