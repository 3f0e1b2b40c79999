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

handle_call({Sql, Parameters}, _From, Db) ->
    case pgsql:prepare(Db, "", Sql) of
        {ok, _, _, _} -> {reply, rows(pgsql:execute(Db, "", Parameters)), Db};
        {error, Reason} -> {reply, {error, Reason}, Db}
    end.

handle_cast(_Message, Db) -> {noreply, Db}.

handle_info(_Notice, Db) -> {noreply, Db}.

rows({ok, {_, [[_ | _] | _] = Rows}}) -> {ok, [lists:map(fun value/1, Row) || Row <- Rows]};
rows({ok, _NoRows}) -> {ok, []};
rows({error, Reason}) -> {error, Reason}.

value({int8, Digits}) -> binary_to_integer(Digits);
value({_Type, Bytes}) -> Bytes.
