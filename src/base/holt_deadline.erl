%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Waiting with a deadline.
-module(holt_deadline).

-export([timeout_ms/1, now_ms/0, new/1, left/1, poll/3, within/2, without_scan/1]).

-export_type([deadline/0]).

%% Milliseconds of the monotonic clock.
-type deadline() :: integer().

-define(POLL_MS_MAX, 20).

%% A scan of so many messages costs about as much as a new process.
-define(SHORT_MAILBOX, 200).

%% The longest time that a timer takes.
-define(INFINITY_MS, 16#ffffffff).

%% @doc Checks a user's timeout, and returns it in milliseconds.
-spec timeout_ms(term()) -> non_neg_integer() | error.
timeout_ms(infinity) -> ?INFINITY_MS;
timeout_ms(Ms) when is_integer(Ms), Ms >= 0, Ms =< ?INFINITY_MS -> Ms;
timeout_ms(_) -> error.

%% @doc Returns the time on the clock of the deadlines.
-spec now_ms() -> integer().
now_ms() ->
    erlang:monotonic_time(millisecond).

%% @doc Returns the deadline so many milliseconds from now.
-spec new(non_neg_integer()) -> deadline().
new(Ms) ->
    erlang:monotonic_time(millisecond) + Ms.

%% @doc Returns the milliseconds until the deadline, or 0.
-spec left(deadline()) -> non_neg_integer().
left(Deadline) ->
    max(0, Deadline - erlang:monotonic_time(millisecond)).

%% @doc Calls `Try' while it returns `again', with growing pauses; returns `Late' at the deadline.
-spec poll(Try :: fun(() -> again | term()), deadline(), Late :: term()) -> term().
poll(Try, Deadline, Late) ->
    poll(Try, Deadline, Late, 1).

-spec poll(fun(() -> term()), deadline(), term(), pos_integer()) -> term().
poll(Try, Deadline, Late, PauseMs) ->
    case Try() of
        again ->
            case left(Deadline) of
                0 ->
                    Late;
                Left ->
                    timer:sleep(min(Left, PauseMs)),
                    poll(Try, Deadline, Late, min(2 * PauseMs, ?POLL_MS_MAX))
            end;
        Result ->
            Result
    end.

%% @doc Runs a function that has no timeout of its own, and abandons it after `Timeout'.  What it
%% has asked of other processes may still happen.
-spec within(fun(() -> Result), timeout()) -> {ok, Result} | timeout.
within(Fun, infinity) ->
    {ok, Fun()};
within(Fun, Ms) ->
    %% Every message that is waited for has this new reference, so older ones are not scanned.
    Alias = alias([reply]),
    {Pid, Monitor} = spawn_opt(fun() -> Alias ! {Alias, Fun()} end, [{monitor, [{tag, Alias}]}]),
    receive
        {Alias, Result} ->
            ok = forget(Monitor, Alias),
            {ok, Result};
        {Alias, Monitor, process, Pid, Reason} ->
            _ = unalias(Alias),
            exit(Reason)
    after Ms ->
        _ = unalias(Alias),
        ok = forget(Monitor, Alias),
        true = exit(Pid, kill),
        receive
            {Alias, Result} -> {ok, Result}
        after 0 -> timeout
        end
    end.

%% @doc Runs a function of OTP that waits for its answer without a reference, as those of `init' do.
%% It would scan the caller's mailbox, so with a long one another process runs it.
-spec without_scan(fun(() -> Result)) -> Result.
without_scan(Fun) ->
    case process_info(self(), message_queue_len) of
        {_, Length} when Length < ?SHORT_MAILBOX ->
            Fun();
        _ ->
            {ok, Result} = within(Fun, ?INFINITY_MS),
            Result
    end.

%% The option `flush' would scan the whole mailbox.
-spec forget(Monitor :: reference(), Tag :: reference()) -> ok.
forget(Monitor, Tag) ->
    true = demonitor(Monitor),
    receive
        {Tag, Monitor, process, _, _} -> ok
    after 0 -> ok
    end.
