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
    %% All monitors have one new tag, so the caller's older messages are not scanned.
    Tag = make_ref(),
    Tasks = [{Item, spawn_opt(task(Fun, Item, Ms), [{monitor, [{tag, Tag}]}])} || Item <- Items],
    await_all(Tag, Tasks, Deadline).

-spec await_all(reference(), [{Item, {pid(), reference()}}], holt_deadline:deadline()) ->
    [{Item, term()}].
await_all(_Tag, [], _Deadline) ->
    [];
await_all(Tag, [{Item, {Pid, Monitor}} | Tasks], Deadline) ->
    Result =
        receive
            {Tag, Monitor, process, Pid, {result, Returned}} -> Returned;
            {Tag, Monitor, process, Pid, _Killed} -> {error, timeout}
        after holt_deadline:left(Deadline) ->
            true = demonitor(Monitor),
            true = exit(Pid, kill),
            receive
                {Tag, Monitor, process, Pid, _JustNow} -> {error, timeout}
            after 0 -> {error, timeout}
            end
        end,
    [{Item, Result} | await_all(Tag, Tasks, Deadline)].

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
