%% SPDX-License-Identifier: Apache-2.0
%% @doc Children that hang until the message `go', and children that only look as if they did.
-module(holt_ct_stuck).

-behaviour(gen_server).

-export([hurry_watcher/0, start_link/1, occupy/2]).
-export([init/1, handle_call/3, handle_cast/2]).

%% @doc Replaces the node's watcher with one that takes a second to call a child hung.
hurry_watcher() ->
    ok = supervisor:terminate_child(holt_sup, holt_hung_children),
    ok = supervisor:delete_child(holt_sup, holt_hung_children),
    Start = {holt_hung_children, start_link, [#{look_ms => 100, hung_ms => 1000}]},
    {ok, _} = supervisor:start_child(holt_sup, #{id => holt_hung_children, start => Start}),
    ok.

%% The loop is no server, although it waits in `gen_server'.
start_link(loop) ->
    Silent = spawn(timer, sleep, [infinity]),
    {ok, proc_lib:spawn_link(fun() -> gen_server:call(Silent, hello, infinity) end)};
start_link({via, _, _} = Name) ->
    gen_server:start_link(Name, ?MODULE, [], []);
start_link(_Server) ->
    gen_server:start_link(?MODULE, [], []).

%% @doc Gives the child of this name its work.
occupy(same_casts, Pid) ->
    feed(Pid, fun() -> gen_server:cast(Pid, work) end);
occupy(many_calls, Pid) ->
    feed(Pid, fun() -> gen_server:send_request(Pid, work) end);
occupy(loop, Pid) ->
    gen_server:cast(Pid, ping);
occupy(unasked, Pid) ->
    ok = gen_server:cast(Pid, hang),
    Pid ! tick,
    ok;
occupy(suspended, Pid) ->
    ok = sys:suspend(Pid),
    gen_server:cast(Pid, ping);
occupy(casts, Pid) ->
    ok = gen_server:cast(Pid, hang),
    gen_server:cast(Pid, ping);
occupy(flooded, Pid) ->
    ok = occupy(called, Pid),
    lists:foreach(fun(_) -> gen_server:cast(Pid, ping) end, lists:seq(1, 30000));
occupy(retries, Pid) ->
    ok = gen_server:cast(Pid, retry),
    ask(Pid);
occupy(_Called, Pid) ->
    ok = gen_server:cast(Pid, hang),
    ask(Pid).

ask(Pid) ->
    _ = gen_server:send_request(Pid, ping),
    ok.

%% Requests come twice as fast as the server handles them, so its mailbox never shrinks.
feed(Pid, Request) ->
    _ = spawn(fun() -> feed(monitor(process, Pid), Request, 0) end),
    ok.

feed(Monitor, Request, PauseMs) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after PauseMs ->
        _ = Request(),
        feed(Monitor, Request, 25)
    end.

init([]) ->
    {ok, []}.

handle_call(Request, _From, State) ->
    {reply, handle(Request), State}.

handle_cast(Request, State) ->
    ok = handle(Request),
    {noreply, State}.

handle(ping) -> ok;
handle(work) -> timer:sleep(50);
handle(hang) -> hang();
handle(retry) -> retry().

hang() ->
    receive
        go -> ok
    end.

retry() ->
    receive
        go -> ok
    after 5 -> retry()
    end.
