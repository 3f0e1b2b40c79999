%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parent of a singleton that holds a lease.  It runs the start function, which may block,
%% and exits once the child has: with `{exited, Reason}', `ignore' or `{start_error, Reason}'.
-module(holt_singleton_parent).

-export([start_link/2, kill/1, init/3]).

-spec start_link(holt_singleton_sup:config(), holt_store:token()) -> pid().
start_link(Config, Token) ->
    spawn_link(?MODULE, init, [self(), Config, Token]).

%% @doc Kills the child, also one that is still starting, and its parent.  Returns when they are
%% dead.  A child that traps exits would outlive the parent alone.
-spec kill(Parent :: pid()) -> ok.
kill(Parent) ->
    Links = [Pid || {links, All} <- [process_info(Parent, links)], Pid <- All, is_pid(Pid)],
    IsChild = fun(Pid) ->
        node(Pid) =:= node() andalso process_info(Pid, parent) =:= {parent, Parent}
    end,
    Known = [Pid || {dictionary, All} <- [process_info(Parent, dictionary)], {?MODULE, Pid} <- All],
    lists:foreach(fun kill_now/1, Known ++ lists:filter(IsChild, Links) ++ [Parent]).

-spec kill_now(pid()) -> ok.
kill_now(Pid) ->
    Monitor = monitor(process, Pid),
    true = exit(Pid, kill),
    receive
        {'DOWN', Monitor, _, _, _} -> ok
    end.

%% @private
-spec init(Lease :: pid(), holt_singleton_sup:config(), holt_store:token()) -> no_return().
init(Lease, #{id := Id, name := Registry}, Token) ->
    _ = process_flag(trap_exit, true),
    Pid =
        try holt_singleton_sup:start_child(Id) of
            {ok, Started} when is_pid(Started) -> Started;
            {ok, Started, _} when is_pid(Started) -> Started;
            ignore -> exit(ignore);
            Other -> exit({start_error, Other})
        catch
            _:Reason:Stack -> exit({start_error, {Reason, Stack}})
        end,
    true = link(Pid),
    _ = put(?MODULE, Pid),
    _ = holt_nif:claim(Registry, holder, holt_value:encode(Token), Pid, new),
    Lease ! {started, self(), Pid},
    wait(Lease, Pid, none).

%% `Awaited' is the reference of the gate that is closing, or of the barrier behind the last casts.
-spec wait(Lease :: pid(), Child :: pid(), Awaited :: reference() | none) -> no_return().
wait(Lease, Pid, Awaited) ->
    receive
        {'EXIT', Pid, Reason} ->
            ok = holt_marks:note_exit(Pid, Reason),
            exit({exited, Reason});
        {Lease, quiesce} ->
            Move = #{moving => none, below => [], linked => []},
            wait(Lease, Pid, holt_gate:close(Pid, Move));
        {Awaited, closed} ->
            wait(Lease, Pid, flush(Lease, Pid));
        {Awaited, calls_open} ->
            wait(Lease, Pid, Awaited);
        {Awaited, _Flushed} ->
            Lease ! {quiet, self()},
            wait(Lease, Pid, none);
        {Lease, stop} ->
            true = exit(Pid, shutdown),
            wait(Lease, Pid, none);
        {'EXIT', Lease, _} ->
            %% Nothing watches the deadline any more.
            true = exit(Pid, kill),
            wait(Lease, Pid, none);
        _Other ->
            wait(Lease, Pid, Awaited)
    end.

%% Once the gate is closed, all casts are in the mailbox.  Only an OTP process can show that it has
%% handled them.
-spec flush(Lease :: pid(), Child :: pid()) -> reference() | none.
flush(Lease, Pid) ->
    case holt_probe:is_otp(Pid) of
        true ->
            holt_handoff:barrier(Pid);
        false ->
            Lease ! {quiet, self()},
            none
    end.
