%% SPDX-License-Identifier: Apache-2.0
%% @doc The `query' function for holt_store_postgres, on one connection of the p1_pgsql driver.
%% A real application would use its connection pool.
-module(bank_db).

-behaviour(gen_server).

-export([start_link/1, query/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

start_link(Port) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Port, []).

%% Returns `{ok, Rows}', where a row is a list of integers and binaries, or `{error, Reason}'.
query(Sql, Parameters) ->
    gen_server:call(?MODULE, {Sql, Parameters}, infinity).

init(Port) ->
    Login = [{user, "postgres"}, {database, "postgres"}, {as_binary, true}],
    {ok, Db} = pgsql:connect([{host, "127.0.0.1"}, {port, Port} | Login]),
    link(Db),
    {ok, Db}.

%% pquery/3 sends a statement together with its commit, so a node that freezes holds no lock. It
%% needs a valid statement that returns columns, which prepare/3 checks.
handle_call({Sql, Parameters}, _From, Db) ->
    case pgsql:prepare(Db, "", Sql) of
        {ok, _, _, []} -> {reply, rows(pgsql:execute(Db, "", Parameters)), Db};
        {ok, _, _, _Columns} -> {reply, rows(pgsql:pquery(Db, Sql, Parameters)), Db};
        {error, Reason} -> {reply, {error, Reason}, Db}
    end.

handle_cast(_Message, Db) -> {noreply, Db}.

handle_info(_Notice, Db) -> {noreply, Db}.

rows({ok, _Command, _Status, _Columns, Log}) ->
    case lists:keyfind(error_message, 1, Log) of
        {_, Reason} -> {error, Reason};
        false -> {ok, [lists:map(fun value/1, Row) || Row <- Log, is_list(Row)]}
    end;
rows({ok, _NoRows}) ->
    {ok, []};
rows({error, Reason}) ->
    {error, Reason}.

value({int8, Digits}) -> binary_to_integer(Digits);
value({_Type, Bytes}) -> Bytes.
