%% SPDX-License-Identifier: Apache-2.0
%% @doc The `query' function for holt_store_postgres, on one connection of the epgsql driver.  It
%% connects for the first statement, and again after the connection has closed.
%%
%% ```
%%   {ok, _} = my_db:start_link(#{host => "localhost", username => "app", database => "app"}),
%%   Store = {holt_store_postgres, #{query => {my_db, query, []}, resends => false}}.
%% '''
-module(my_db).

-behaviour(gen_server).

-export([start_link/1, query/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

start_link(Login) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Login, []).

query(Sql, Parameters) ->
    gen_server:call(?MODULE, {Sql, Parameters}, infinity).

init(Login) ->
    process_flag(trap_exit, true),
    {ok, {Login, none}}.

handle_call(Query, From, {Login, none}) ->
    case epgsql:connect(Login) of
        {ok, Db} -> handle_call(Query, From, {Login, Db});
        Error -> {reply, Error, {Login, none}}
    end;
handle_call({Sql, Parameters}, _From, {_, Db} = State) ->
    try
        {reply, epgsql:equery(Db, Sql, Parameters), State}
    catch
        %% On a closed socket, epgsql can raise an error as well as exit.
        _:Reason -> {reply, {error, Reason}, State}
    end.

handle_cast(_Message, State) -> {noreply, State}.

handle_info({'EXIT', Db, _}, {Login, Db}) -> {noreply, {Login, none}};
handle_info(_Other, State) -> {noreply, State}.
