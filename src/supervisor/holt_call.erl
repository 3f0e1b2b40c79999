%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls a named process, across moves, at most once.
%%
%% The request goes through the process's keeper, which acknowledges it and forwards it; the process
%% replies directly.  The keeper is also the sender of `begin_handoff', and forwards nothing during
%% a move.  So a request is either handled before the process hands over its state, or it was never
%% forwarded.  In the second case the keeper exits without an acknowledgement, and the caller tries
%% again.
-module(holt_call).

-export([call/4]).
%% For keepers
-export([forward/4]).

-type result() :: {ok, Reply :: term()} | {exit, Reason :: term()}.

%% @doc Calls the process of this name.  Waits while its record exists and it does not run.
-spec call(holt_named:settings(), Name :: term(), Request :: term(), holt_remote:timeout_ms()) ->
    result() | holt_nif:invalid().
call(#{registry := Registry, supervisor := Sup}, Name, Request, TimeoutMs) ->
    Deadline = holt_deadline:new(TimeoutMs),
    Try = fun() ->
        case holt_read:lookup(Registry, Name) of
            {invalid, Cause} -> {invalid, Cause};
            [{Pid, _}] when Pid =:= self() -> {exit, calling_self};
            [{Pid, Keeper}] when is_pid(Keeper) -> through(Keeper, Pid, Request, Deadline);
            [{Pid, _}] -> direct(Pid, Request, Deadline);
            [] -> absent(holt_child:read(Sup, Name))
        end
    end,
    holt_deadline:poll(Try, Deadline, {exit, timeout}).

-spec absent(Record :: tuple() | none) -> result() | again.
absent(none) -> {exit, noproc};
absent(_Record) -> again.

-spec direct(pid(), term(), holt_deadline:deadline()) -> result().
direct(Pid, Request, Deadline) ->
    try
        {ok, gen_server:call(Pid, Request, holt_deadline:left(Deadline))}
    catch
        exit:{Reason, {gen_server, call, _}} -> {exit, Reason}
    end.

-spec through(Keeper :: pid(), pid(), term(), holt_deadline:deadline()) -> result() | again.
through(Keeper, Pid, Request, Deadline) ->
    Alias = alias(),
    Monitors = [
        monitor(process, Pid, [{tag, Alias}]), monitor(process, Keeper, [{tag, Alias}])
    ],
    Keeper ! {forward, Pid, {self(), Alias}, Request},
    Result =
        receive
            {Alias, forwarded} -> await_reply(Alias, Pid, Deadline);
            {Alias, replaced} -> again;
            {Alias, _, process, Keeper, noconnection} -> {exit, {nodedown, node(Pid)}};
            {Alias, _, process, Keeper, _} -> again
        after holt_deadline:left(Deadline) -> {exit, timeout}
        end,
    _ = unalias(Alias),
    lists:foreach(fun erlang:demonitor/1, Monitors),
    ok = flush(Alias),
    Result.

-spec await_reply(reference(), pid(), holt_deadline:deadline()) -> result() | again.
await_reply(Alias, Pid, Deadline) ->
    receive
        {[alias | Alias], Reply} -> {ok, Reply};
        {Alias, _, process, Pid, noconnection} -> {exit, {nodedown, node(Pid)}};
        {Alias, _, process, Pid, Reason} -> {exit, Reason}
    after holt_deadline:left(Deadline) -> {exit, timeout}
    end.

-spec flush(reference()) -> ok.
flush(Alias) ->
    receive
        {Alias, _} -> flush(Alias);
        {[alias | Alias], _} -> flush(Alias);
        {Alias, _, process, _, _} -> flush(Alias)
    after 0 -> ok
    end.

%% @doc Forwards a request if the caller has addressed the child's current process.
-dialyzer({no_improper_lists, forward/4}).
-spec forward(Addressed :: pid(), Current :: term(), {pid(), reference()}, Request :: term()) -> ok.
forward(Pid, Current, {Caller, Alias}, Request) ->
    _ =
        case Pid =:= Current andalso is_process_alive(Pid) of
            true ->
                Alias ! {Alias, forwarded},
                Pid ! {'$gen_call', {Caller, [alias | Alias]}, Request};
            false ->
                Alias ! {Alias, replaced}
        end,
    ok.
