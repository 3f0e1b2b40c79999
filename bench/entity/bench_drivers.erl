%% SPDX-License-Identifier: Apache-2.0
%% @doc The PostgreSQL drivers of the benchmarks, each with a pool of ten connections.
-module(bench_drivers).

%% On the conductor
-export([list/0]).
%% On a node
-export([open/2, open_transactions/2]).

-export_type([driver/0, query/0]).

-define(POSTGREX, 'Elixir.Postgrex').

-type driver() :: p1_pgsql | postgrex.
-type query() :: fun((Sql :: binary(), Parameters :: list()) -> {ok, Rows :: list()}).

%% @doc Returns the drivers that can be run here, the one that most applications use last.
-spec list() -> [driver(), ...].
list() ->
    [p1_pgsql | [postgrex || bench_peers:version(postgrex) =/= none]].

%% @doc Starts the pool.  Returns a store, and a function for other statements on the same pool.
-spec open(driver(), inet:port_number()) -> {Store :: term(), query()}.
open(p1_pgsql, Port) ->
    {ok, Pool} = holt_ct_postgres:start_pool(Port),
    true = unlink(Pool),
    {holt_ct_postgres:store(#{}), fun holt_ct_postgres:query/2};
open(postgrex, Port) ->
    Pool = start_postgrex(Port),
    {{'Elixir.Holt.Store.Postgres', #{query => {?POSTGREX, query, [Pool]}}}, postgrex_query(Pool)}.

%% @doc Starts another pool.  Returns a function that runs its argument in a transaction.
-spec open_transactions(driver(), inet:port_number()) -> fun((fun((query()) -> term())) -> term()).
open_transactions(p1_pgsql, Port) ->
    Pool = spawn(fun() ->
        _ = [self() ! {free, element(1, holt_ct_postgres:connect(Port))} || _ <- lists:seq(1, 10)],
        lend()
    end),
    fun(Body) -> p1_transaction(Pool, Body) end;
open_transactions(postgrex, Port) ->
    Pool = start_postgrex(Port),
    fun(Body) -> {ok, _} = ?POSTGREX:transaction(Pool, fun(Db) -> Body(postgrex_query(Db)) end) end.

%% The mailbox holds both the free connections and the waiting callers.
-spec lend() -> no_return().
lend() ->
    Db = receive {free, Free} -> Free end,
    receive
        {borrow, From, _} -> gen:reply(From, Db)
    end,
    lend().

-spec p1_transaction(Pool :: pid(), fun((query()) -> term())) -> term().
p1_transaction(Pool, Body) ->
    {ok, Db} = gen:call(Pool, borrow, [], infinity),
    {ok, _} = pgsql:squery(Db, "BEGIN"),
    _ = Body(fun(Sql, Parameters) ->
        element(1, holt_ct_postgres:execute(Sql, Parameters, {Db, #{Sql => true}}))
    end),
    {ok, _} = pgsql:squery(Db, "COMMIT"),
    Pool ! {free, Db}.

-spec start_postgrex(inet:port_number()) -> pid().
start_postgrex(Port) ->
    {ok, _} = application:ensure_all_started(postgrex),
    {ok, Pool} = ?POSTGREX:start_link([
        {hostname, <<"127.0.0.1">>},
        {port, Port},
        {username, <<"postgres">>},
        {database, <<"postgres">>},
        {pool_size, 10},
        %% The bare statements come from more callers than the pool would let wait.
        {queue_target, 5000}
    ]),
    true = unlink(Pool),
    Pool.

-spec postgrex_query(PoolOrConnection :: term()) -> query().
postgrex_query(Pool) ->
    fun(Sql, Parameters) ->
        Name = integer_to_binary(erlang:phash2(Sql)),
        #{rows := Rows} = ?POSTGREX:'query!'(Pool, Sql, Parameters, [{cache_statement, Name}]),
        {ok, Rows}
    end.
