%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts and stops the process of a child, as an OTP supervisor does.  Runs in its keeper.
-module(holt_child_process).

-export([start/2, stop/4]).

-export_type([started/0]).

-type started() :: {ok, pid()} | {ok, pid(), Info :: term()}.

%% The exit signal of a linked process that is known to be dead arrives within this time.
-define(EXIT_MS, 1000).

%% @doc Runs the start function and links to the process.  Errors have the forms of Elixir's
%% DynamicSupervisor.
-spec start(holt_child:child(), holt_children:config()) ->
    {pid(), started()} | ignore | {error, term()}.
start(#{start := {Module, Function, Arguments}}, #{extra_arguments := Extra}) ->
    try apply(Module, Function, Extra ++ Arguments) of
        {ok, Pid} = Started when is_pid(Pid), Pid =/= self() -> linked(Pid, Started);
        {ok, Pid, _Info} = Started when is_pid(Pid), Pid =/= self() -> linked(Pid, Started);
        ignore -> ignore;
        {error, Reason} -> {error, Reason};
        Other -> {error, {bad_return, {Module, Function, Other}}}
    catch
        exit:Reason -> {error, Reason};
        error:Reason:Stack -> {error, {Reason, Stack}};
        throw:Thrown:Stack -> {error, {{nocatch, Thrown}, Stack}}
    end.

%% The start function need not have linked.
-spec linked(pid(), started()) -> {pid(), started()}.
linked(Pid, Started) ->
    true = link(Pid),
    {Pid, Started}.

%% @doc Sends the exit signal, and kills the process after its shutdown time.  `exited': the process
%% had already exited by itself.
-spec stop(pid(), Reason :: term(), holt_child:shutdown(), {Supervisor :: atom(), Id :: term()}) ->
    stopped | {exited, Reason :: term()}.
stop(Pid, _Reason, brutal_kill, Child) ->
    stop(Pid, kill, infinity, Child);
stop(Pid, Reason, Shutdown, {Name, Id}) ->
    %% An exit after the monitor counts as caused by the signal, so nothing may wait between them.
    IsForeign = Reason =/= kill andalso is_foreign(Pid),
    Monitor = monitor(process, Pid),
    _ = IsForeign andalso (Pid ! {system, {self(), Monitor}, {terminate, Reason}}),
    true = exit(Pid, Reason),
    receive
        {'DOWN', Monitor, process, Pid, noproc} -> {exited, own_reason(Pid)};
        {'DOWN', Monitor, process, Pid, _} -> stopped
    after Shutdown ->
        true = exit(Pid, kill),
        receive
            {'DOWN', Monitor, process, Pid, _} -> ok
        end,
        Offender = [{pid, Pid}, {id, Id}, {shutdown, Shutdown}],
        ok = holt_reports:failed(Name, shutdown_error, killed, Offender),
        stopped
    end.

%% An OTP process that traps exits obeys the exit signal of its parent only.
-spec is_foreign(pid()) -> boolean().
is_foreign(Pid) ->
    case node(Pid) =:= node() andalso process_info(Pid, [parent, trap_exit, initial_call]) of
        [{parent, Parent}, {trap_exit, true}, {_, {proc_lib, _, _}}] -> Parent =/= self();
        _ -> false
    end.

%% The process may have unlinked itself.
-spec own_reason(pid()) -> term().
own_reason(Pid) ->
    receive
        {'EXIT', Pid, Reason} -> Reason
    after ?EXIT_MS -> noproc
    end.
