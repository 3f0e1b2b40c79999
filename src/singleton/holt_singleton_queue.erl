%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets the singletons that share a pool on this node try for their leases one at a time, in
%% the order of their arrival.  While a lock blocks the table, the attempts hold one connection.
%%
%% Each attempt is a process, whose turn lasts until it exits.  A singleton has one attempt at a
%% time, so the queue is no longer than the number of singletons.
-module(holt_singleton_queue).

-behaviour(gen_server).

-export([await_turn/1]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% It is the turn of the first.
-type attempts() :: [pid()].

%% @doc Returns when it is the calling process's turn.  An exit signal ends the process while it
%% waits, but not during its turn: its statement would keep the connection, and may win the lease.
-spec await_turn(holt_entity_store:store()) -> ok.
await_turn(Store) ->
    Name = holt_atom:derive("", holt_entity_store:writer(Store), ".singletons"),
    Queue = holt_writer_sup:find(?MODULE, Name),
    _ = process_flag(trap_exit, true),
    Monitor = monitor(process, Queue),
    ok = gen_server:cast(Queue, {join, self()}),
    receive
        {?MODULE, turn} -> ok;
        {'EXIT', _, Reason} -> exit(Reason);
        {'DOWN', Monitor, process, _, Reason} -> exit(Reason)
    end.

-spec start_link(Name :: atom()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, attempts()}.
init([]) ->
    {ok, []}.

%% @private
-spec handle_call(term(), gen_server:from(), attempts()) ->
    {reply, {error, unsupported}, attempts()}.
handle_call(_Request, _From, Attempts) ->
    {reply, {error, unsupported}, Attempts}.

%% @private
-spec handle_cast(term(), attempts()) -> {noreply, attempts()}.
handle_cast({join, Pid}, Attempts) ->
    _ = monitor(process, Pid),
    case Attempts of
        [] -> {noreply, begin_turn([Pid])};
        [_ | _] -> {noreply, Attempts ++ [Pid]}
    end;
handle_cast(_Message, Attempts) ->
    {noreply, Attempts}.

%% @private
-spec handle_info(term(), attempts()) -> {noreply, attempts()}.
handle_info({'DOWN', _, process, Pid, _}, [Pid | Waiting]) ->
    {noreply, begin_turn(Waiting)};
handle_info({'DOWN', _, process, Pid, _}, Attempts) ->
    {noreply, lists:delete(Pid, Attempts)};
handle_info(_Message, Attempts) ->
    {noreply, Attempts}.

-spec begin_turn(attempts()) -> attempts().
begin_turn([]) ->
    [];
begin_turn([First | _] = Attempts) ->
    First ! {?MODULE, turn},
    Attempts.
