%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs a function that may block on several items at once, with one deadline.
-module(holt_parallel).

-export([map/3]).

%% @doc Returns each item with the function's result, or with `{error, timeout}' or
%% `{error, ExceptionReason}'.  No process outlives the deadline, and the caller gets no message.
-spec map(fun((Item) -> Result), [Item], Ms :: non_neg_integer()) ->
    [{Item, Result | {error, term()}}].
map(Fun, Items, Ms) ->
    Deadline = holt_deadline:new(Ms),
    Tasks = [{Item, spawn_monitor(task(Fun, Item, Ms))} || Item <- Items],
    [{Item, await(Task, holt_deadline:left(Deadline))} || {Item, Task} <- Tasks].

-dialyzer({no_return, task/3}).
-spec task(fun((Item) -> term()), Item, non_neg_integer()) -> fun(() -> no_return()).
task(Fun, Item, Ms) ->
    fun() ->
        %% The caller may be killed while it waits.
        {ok, Timer} = timer:kill_after(Ms),
        Result =
            try
                Fun(Item)
            catch
                _:Reason -> {error, Reason}
            end,
        _ = timer:cancel(Timer),
        exit({result, Result})
    end.

-spec await({pid(), reference()}, non_neg_integer()) -> term().
await({Pid, Monitor}, Ms) ->
    receive
        {'DOWN', Monitor, process, Pid, {result, Result}} -> Result;
        {'DOWN', Monitor, process, Pid, _Killed} -> {error, timeout}
    after Ms ->
        true = demonitor(Monitor, [flush]),
        true = exit(Pid, kill),
        {error, timeout}
    end.
