%% SPDX-License-Identifier: Apache-2.0
%% @doc The gen_server that every library starts, names and moves in the benchmarks.
-module(bench_worker).

-behaviour(gen_server).

-export([start_link/0, start_link/1, start_with_state/0, state/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(STATE_BYTES, 1024).

-type state() :: none | binary().

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link(?MODULE, counted, []).

-spec start_link(gen_server:server_name()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link(Name, ?MODULE, counted, []).

-spec start_with_state() -> gen_server:start_ret().
start_with_state() ->
    gen_server:start_link(?MODULE, with_state, []).

-spec state() -> binary().
state() ->
    binary:copy(<<1>>, ?STATE_BYTES).

%% @private
-spec init(counted | with_state) -> {ok, state()}.
init(counted) ->
    ok = bench_children:count_start(),
    {ok, none};
init(with_state) ->
    {ok, state()}.

%% @private
-spec handle_call({atom(), begin_handoff}, gen_server:from(), state()) ->
    {reply, {resume, state()}, state()}.
handle_call({_, begin_handoff}, _From, State) ->
    {reply, {resume, State}, State}.

%% @private
-spec handle_cast({atom(), end_handoff | resolve_conflict, binary()}, state()) ->
    {noreply, state()}.
handle_cast({_, end_handoff, <<State:?STATE_BYTES/binary>>}, _) ->
    ok = bench_moves:count_arrival(),
    {noreply, State};
handle_cast({_, resolve_conflict, _}, State) ->
    {noreply, State}.

%% @private
-spec handle_info({atom(), die}, state()) -> {stop, shutdown, state()}.
handle_info({_, die}, State) ->
    {stop, shutdown, State}.
