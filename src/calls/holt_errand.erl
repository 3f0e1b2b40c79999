%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs work in a process of its own, which goes on if its caller stops waiting.  A caller
%% stops at its deadline, and a courier also when its node recalls it ({@link holt_outbox}).
-module(holt_errand).

-export([run/3, blocking_ms/2]).
%% For spawn
-export([work/2]).

-export_type([queue/0]).

%% A courier has to notice within this time that it is recalled.
-define(RECALL_MS, 500).

%% The queue whose courier the caller is.
-type queue() :: holt_target:target() | none.
%% It gets the function that answers the caller, and returns its exit reason.
-type work() :: fun((fun((Answer :: term()) -> ok)) -> term()).
-type result() :: {ok, Answer :: term()} | {exit, Reason :: term()} | abandoned.

%% @doc Returns how long the caller may wait without a look at its queue.
-spec blocking_ms(queue(), holt_deadline:deadline()) -> non_neg_integer().
blocking_ms(none, Deadline) -> holt_deadline:left(Deadline);
blocking_ms(_Queue, Deadline) -> min(?RECALL_MS, holt_deadline:left(Deadline)).

%% @doc Waits for the answer.  Each message that is waited for has a new reference, so the caller's
%% older ones are not scanned.
-spec run(work(), queue(), holt_deadline:deadline()) -> result().
run(Work, Queue, Deadline) ->
    Alias = alias([reply]),
    {_Pid, Monitor} = spawn_opt(?MODULE, work, [Work, Alias], [{monitor, [{tag, Alias}]}]),
    Result = await(Alias, Queue, Deadline),
    _ = unalias(Alias),
    true = demonitor(Monitor),
    flush(Alias, Result).

%% @private
-spec work(work(), Alias :: reference()) -> no_return().
work(Work, Alias) ->
    Reply = fun(Answer) ->
        Alias ! {Alias, Answer},
        ok
    end,
    exit(Work(Reply)).

-spec await(Alias :: reference(), queue(), holt_deadline:deadline()) -> result().
await(Alias, Queue, Deadline) ->
    receive
        {Alias, Answer} -> {ok, Answer};
        {Alias, _Monitor, process, _, Reason} -> {exit, Reason}
    after blocking_ms(Queue, Deadline) ->
        case holt_deadline:left(Deadline) =:= 0 orelse is_recalled(Queue) of
            true -> abandoned;
            false -> await(Alias, Queue, Deadline)
        end
    end.

-spec is_recalled(queue()) -> boolean().
is_recalled(none) -> false;
is_recalled(Queue) -> holt_backlog:standing(Queue, self()) =:= recalled.

-spec flush(Alias :: reference(), result()) -> result().
flush(Alias, Result) ->
    receive
        {Alias, Late} -> flush(Alias, {ok, Late});
        {Alias, _Monitor, process, _, _} -> Result
    after 0 -> Result
    end.
