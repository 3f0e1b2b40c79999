%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers the processes that {@link holt_find} has seen running, until they exit.
%%
%% A name shows a process that is still in its `init', and a record shows one that has crashed until
%% its successor has started.  Only the process's node can tell, and is asked once.  One server per
%% node then monitors the process, so that further callers only read its table.
-module(holt_live_pids).

-behaviour(gen_server).

-export([has/1, add/1]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% A full connection suspends the server while it sets a monitor.  That must not hold up a caller.
-define(ADD_MS, 100).

-spec has(pid()) -> boolean().
has(Pid) ->
    try
        ets:member(?MODULE, Pid)
    catch
        error:badarg -> false
    end.

%% @doc Adds a process whose start has returned.
-spec add(pid()) -> ok.
add(Pid) ->
    try
        gen_server:call(?MODULE, {add, Pid}, ?ADD_MS)
    catch
        exit:_BusyOrStopped -> ok
    end.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, none}.
init([]) ->
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    {ok, none}.

%% @private
%% A monitor would open a connection to a node that only a relay reaches.
-spec handle_call(term(), gen_server:from(), none) -> {reply, ok | {error, unsupported}, none}.
handle_call({add, Pid}, _From, none) when is_pid(Pid) ->
    IsNew = holt_remote:is_linked(node(Pid)) andalso not has(Pid),
    _ = IsNew andalso watch(Pid),
    {reply, ok, none};
handle_call(_Request, _From, none) ->
    {reply, {error, unsupported}, none}.

-spec watch(pid()) -> true.
watch(Pid) ->
    _ = monitor(process, Pid),
    ets:insert(?MODULE, {Pid}).

%% @private
-spec handle_cast(term(), none) -> {noreply, none}.
handle_cast(_Message, none) ->
    {noreply, none}.

%% @private
-spec handle_info(term(), none) -> {noreply, none}.
handle_info({'DOWN', _Monitor, process, Pid, _Reason}, none) ->
    true = ets:delete(?MODULE, Pid),
    {noreply, none};
handle_info(_Message, none) ->
    {noreply, none}.
