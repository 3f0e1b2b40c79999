%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parent of a singleton that holds a lease.  It runs the start function, which may block,
%% and exits once the child has: with `{exited, Reason}', `ignore' or `{start_error, Reason}'.
%% It exits with `finished' instead of starting a child that has finished before.
%% It takes its orders from {@link holt_singleton_guard}.
-module(holt_singleton_parent).

-export([start_link/2, init/3]).

-spec start_link(holt_singleton_sup:config(), holt_store:token()) -> pid().
start_link(Config, Token) ->
    spawn_link(?MODULE, init, [self(), Config, Token]).

%% @private
-spec init(Guard :: pid(), holt_singleton_sup:config(), holt_store:token()) -> no_return().
init(Guard, Config, Token) ->
    case holt_singleton_outcome:has_finished(Config) of
        true -> exit(finished);
        false -> start(Guard, Config, Token)
    end.

-spec start(Guard :: pid(), holt_singleton_sup:config(), holt_store:token()) -> no_return().
start(Guard, #{name := Registry} = Config, Token) ->
    _ = process_flag(trap_exit, true),
    Pid =
        try holt_singleton_sup:run(Config) of
            {ok, Started} when is_pid(Started) -> Started;
            {ok, Started, _} when is_pid(Started) -> Started;
            ignore -> exit(ignore);
            Other -> exit({start_error, Other})
        catch
            _:Reason:Stack -> exit({start_error, {Reason, Stack}})
        end,
    true = link(Pid),
    ok = holt_singleton_mail:deliver(Config, Pid),
    _ = holt_nif:claim(Registry, holder, holt_value:encode(Token), Pid, new),
    Guard ! {started, self(), Pid},
    wait(Config, Guard, Pid, none).

%% `Awaited' is the reference of the gate that is closing, then of the wait for the last
%% casts, and then of the search for the child's followers.
-spec wait(holt_singleton_sup:config(), Guard :: pid(), Child :: pid(), reference() | none) ->
    no_return().
wait(Config, Guard, Pid, Awaited) ->
    receive
        {'EXIT', Pid, Reason} ->
            ok = holt_marks:note_exit(Pid, Reason),
            exit({exited, Reason});
        {Guard, {quiesce, CastsUntil}} ->
            Move = #{moving => none, below => [], linked => [], is_stop => true},
            Gate = holt_gate:close(Pid, Move),
            ok = holt_gate:admit_casts(Pid, CastsUntil, false),
            wait(Config, Guard, Pid, Gate);
        {Awaited, closed} ->
            wait(Config, Guard, Pid, flush(Config, Pid));
        {Awaited, Progress} when Progress =:= calls_open; Progress =:= cast_admitted ->
            wait(Config, Guard, Pid, Awaited);
        {Awaited, marked} ->
            Guard ! {quiet, self()},
            wait(Config, Guard, Pid, none);
        {Awaited, _Flushed} ->
            wait(Config, Guard, Pid, holt_followers:mark([Pid]));
        {Guard, stop} ->
            ok = holt_gate:refuse_casts(Pid),
            true = exit(Pid, shutdown),
            wait(Config, Guard, Pid, none);
        {'EXIT', Guard, _} ->
            %% Nothing would stop the child at the end of the lease.
            true = exit(Pid, kill),
            wait(Config, Guard, Pid, none);
        _Other ->
            wait(Config, Guard, Pid, Awaited)
    end.

%% Once the gate is closed, all casts are in the mailbox.  This process has to go on taking orders.
-spec flush(holt_singleton_sup:config(), Child :: pid()) -> reference().
flush(Config, Pid) ->
    {Parent, Ref} = {self(), make_ref()},
    _ = spawn(fun() -> Parent ! {Ref, holt_singleton_mail:flush(Config, Pid)} end),
    Ref.
