%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Waiting with a deadline.
-module(holt_deadline).

-export([timeout_ms/1, now_ms/0, new/1, left/1, poll/3, within/2]).

-export_type([deadline/0]).

%% Milliseconds of the monotonic clock.
-type deadline() :: integer().

-define(POLL_MS_MAX, 20).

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
    Alias = alias([reply]),
    {Pid, Monitor} = spawn_monitor(fun() -> Alias ! {Alias, Fun()} end),
    receive
        {Alias, Result} ->
            true = demonitor(Monitor, [flush]),
            {ok, Result};
        {'DOWN', Monitor, process, Pid, Reason} ->
            _ = unalias(Alias),
            exit(Reason)
    after Ms ->
        _ = unalias(Alias),
        true = demonitor(Monitor, [flush]),
        true = exit(Pid, kill),
        receive
            {Alias, Result} -> {ok, Result}
        after 0 -> timeout
        end
    end.
