%% SPDX-License-Identifier: Apache-2.0
%% @doc The PostgreSQL drivers of the benchmarks, each with a pool of ten connections.
-module(bench_drivers).

%% On the conductor
-export([list/0]).
%% On a node
-export([open/2]).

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
    Query = fun(Sql, Parameters) ->
        Name = integer_to_binary(erlang:phash2(Sql)),
        #{rows := Rows} = ?POSTGREX:'query!'(Pool, Sql, Parameters, [{cache_statement, Name}]),
        {ok, Rows}
    end,
    {{'Elixir.Holt.Store.Postgres', #{query => {?POSTGREX, query, [Pool]}}}, Query}.
