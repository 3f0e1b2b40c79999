%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A child of each entity type and singleton on SQLite, which keeps their file open.  Once the
%% last has stopped, the file is closed and has all states by itself.
-module(holt_sqlite_user).

-behaviour(gen_server).

-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type handle() :: holt_sqlite_connection:handle().

-spec start_link(handle()) -> gen_server:start_ret().
start_link(Handle) ->
    gen_server:start_link(?MODULE, Handle, []).

-spec init(handle()) -> {ok, handle()}.
init(Handle) ->
    _ = process_flag(trap_exit, true),
    ok = holt_sqlite_connection:join(Handle),
    {ok, Handle}.

-spec handle_call(term(), gen_server:from(), handle()) -> {reply, {error, unsupported}, handle()}.
handle_call(_Request, _From, Handle) ->
    {reply, {error, unsupported}, Handle}.

-spec handle_cast(term(), handle()) -> {noreply, handle()}.
handle_cast(_Message, Handle) ->
    {noreply, Handle}.

-spec handle_info(term(), handle()) -> {noreply, handle()}.
handle_info({holt_sqlite_connection, _Monitor, process, _Pid, _Reason}, Handle) ->
    ok = holt_sqlite_connection:join(Handle),
    {noreply, Handle};
handle_info(_Message, Handle) ->
    {noreply, Handle}.

-spec terminate(term(), handle()) -> ok.
terminate(_Reason, Handle) ->
    holt_sqlite_connection:leave(Handle).
