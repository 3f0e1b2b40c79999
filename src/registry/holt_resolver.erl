%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs a user's conflict function, and decides in its place if it fails.
%%
%% The function runs on the node of the newer registration, which keeps the name after a failure.
%% But a function may stop the loser itself, and fail or run out of time while that process is
%% still terminating. If such a process won, the survivor would be left without the name.
-module(holt_resolver).

-export([judge/4, limit_ms/0, repeat/4]).
%% For spawn_monitor/3
-export([call/4]).

-export_type([verdict/0]).

%% How long the function may take.
-define(DECIDE_MS, 5000).
%% How long the local process may take to stop, or to show that it is not stopping.
-define(STOP_MS, 60000).

-type verdict() :: own | other | both | none.
-type result() :: {ok, verdict()} | {failed, How :: term()}.

%% @doc Returns which rival keeps the name, with `said' or with how the function failed.
-spec judge(Rule :: term(), Name :: atom(), Own :: holt_nif:rival(), Other :: holt_nif:rival()) ->
    {verdict, verdict(), said | term()}.
judge({_Module, _Function} = Rule, Name, #{pid := Pid} = Own, Other) ->
    Function = spawn_monitor(?MODULE, call, [Rule, Name, Own, Other]),
    case await(Function, Pid) of
        {ok, Verdict} -> {verdict, Verdict, said};
        {failed, How} -> {verdict, survivor(Pid), How}
    end;
judge(_Rule, _Name, _Own, _Other) ->
    {verdict, own, said}.

%% @doc Runs the function on the loser's node, so that it can stop a local process.  Returns at
%% once.  The result and any exception are ignored.
-spec repeat({module(), atom()}, atom(), Loser :: holt_nif:rival(), holt_nif:rival()) -> ok.
repeat(Rule, Name, Loser, Winner) ->
    _ = spawn(fun() ->
        {Pid, _} = Function = spawn_monitor(?MODULE, call, [Rule, Name, Loser, Winner]),
        stop(Pid, result(Function, limit_ms()))
    end),
    ok.

%% @doc Returns the longest time that {@link judge/4} waits.
-spec limit_ms() -> pos_integer().
limit_ms() ->
    ?DECIDE_MS + ?STOP_MS.

%% @private
-spec call({module(), atom()}, atom(), holt_nif:rival(), holt_nif:rival()) -> no_return().
call({Module, Function}, Name, #{key := Key, pid := Own} = OwnRival, #{pid := Other} = Rival) ->
    [First, Second] = lists:sort(fun is_older/2, [OwnRival, Rival]),
    Result =
        try Module:Function(Name, Key, claimant(First), claimant(Second)) of
            Own -> {ok, own};
            Other -> {ok, other};
            both -> {ok, both};
            none -> {ok, none};
            Garbage -> {failed, {returned, Garbage}}
        catch
            Class:Reason -> {failed, {Class, Reason}}
        end,
    exit({?MODULE, Result}).

-spec is_older(holt_nif:rival(), holt_nif:rival()) -> boolean().
is_older(#{stamp := Stamp, actor := Actor}, #{stamp := Other, actor := OtherActor}) ->
    {Stamp, Actor} =< {Other, OtherActor}.

-spec claimant(holt_nif:rival()) -> {pid(), Value :: term(), Stamp :: non_neg_integer()}.
claimant(#{pid := Pid, value := Value, stamp := Stamp}) ->
    {Pid, holt_value:decode(Value), Stamp}.

-spec await({pid(), reference()}, Own :: pid()) -> result().
await({Pid, _Monitor} = Function, Own) ->
    case result(Function, ?DECIDE_MS) of
        timeout -> stop(Pid, result(Function, extra_ms(Pid, Own)));
        Result -> Result
    end.

-spec result({pid(), reference()}, timeout()) -> result() | timeout.
result({Pid, Monitor}, TimeoutMs) ->
    receive
        {'DOWN', Monitor, process, Pid, {?MODULE, Result}} -> Result;
        {'DOWN', Monitor, process, Pid, Reason} -> {failed, {exit, Reason}}
    after TimeoutMs -> timeout
    end.

-spec stop(Function :: pid(), result() | timeout) -> result().
stop(Pid, timeout) ->
    true = exit(Pid, kill),
    {failed, {took_longer_than, ?DECIDE_MS}};
stop(_Pid, Result) ->
    Result.

%% A plain process cannot be asked whether it is stopping. So a function that monitors it, as it
%% would while it waits for the exit, gets more time.
-spec extra_ms(Function :: pid(), Own :: pid()) -> non_neg_integer().
extra_ms(Pid, Own) ->
    case process_info(Pid, monitors) of
        {monitors, Monitors} ->
            case lists:member({process, Own}, Monitors) andalso kind(Own) =:= plain of
                true -> ?STOP_MS;
                false -> 0
            end;
        undefined ->
            0
    end.

%% The system message is behind any request to stop, so a process that answers it is not stopping.
-spec survivor(Own :: pid()) -> own | other.
survivor(Own) ->
    case kind(Own) of
        dead ->
            other;
        plain ->
            own;
        otp ->
            try sys:statistics(Own, get, ?STOP_MS) of
                _ -> own
            catch
                exit:_ -> other
            end
    end.

-spec kind(pid()) -> dead | otp | plain.
kind(Pid) ->
    case node(Pid) =:= node() andalso is_process_alive(Pid) of
        true -> kind_of_call(proc_lib:translate_initial_call(Pid));
        false -> dead
    end.

-spec kind_of_call(mfa()) -> otp | plain.
kind_of_call({Module, _, _}) when Module =:= supervisor; Module =:= gen_event ->
    otp;
kind_of_call({Module, init, _}) ->
    Callbacks = [
        {handle_call, 3}, {handle_cast, 2}, {handle_info, 2}, {callback_mode, 0},
        {system_continue, 3}
    ],
    case lists:any(fun({F, A}) -> erlang:function_exported(Module, F, A) end, Callbacks) of
        true -> otp;
        false -> plain
    end;
kind_of_call(_) ->
    plain.
