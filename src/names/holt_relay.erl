%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes the calls and casts of C programs to a names instance, so that they survive moves.
%%
%% Each program has one proxy process, which serves its requests in order and exits after it.  The
%% messages are specified in docs/internals/socket.md.
-module(holt_relay).

-behaviour(gen_server).

-include("../child/holt_if.hrl").

-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2, code_change/3]).
-export([proxy/1]).

%% The time for which a call that found a dead process waits for a successor.
-define(SUCCESSOR_MS, 5000).
-define(PAUSE_MS, 2).

-type proxies() :: #{Program :: pid() => Proxy :: pid()}.
-type from() :: {Program :: pid(), Tag :: term()}.
-type result() :: {ok | exited, term()} | not_found | not_ready | no_groups | cancelled.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{hibernate_after, 1000}]).

%% @private
-spec init([]) -> {ok, proxies()}.
init([]) ->
    {ok, #{}}.

%% @private
-spec handle_call(term(), gen_server:from(), proxies()) -> {reply, {error, unsupported}, proxies()}.
handle_call(_Request, _From, Proxies) ->
    {reply, {error, unsupported}, Proxies}.

%% @private
-spec handle_cast(term(), proxies()) -> {noreply, proxies()}.
handle_cast(_Message, Proxies) ->
    {noreply, Proxies}.

%% @private
-spec handle_info(term(), proxies()) -> {noreply, proxies()}.
handle_info({probe, Daemon}, Proxies) when is_pid(Daemon) ->
    _ = erlang:send(Daemon, {?MODULE, self()}, [noconnect]),
    {noreply, Proxies};
handle_info({request, Program, _, _, _, _, _, _} = Request, Proxies) when is_pid(Program) ->
    Proxy =
        case Proxies of
            #{Program := Known} ->
                Known;
            #{} ->
                _ = monitor(process, Program),
                proc_lib:spawn_link(?MODULE, proxy, [Program])
        end,
    Proxy ! Request,
    {noreply, Proxies#{Program => Proxy}};
handle_info({cancel, Program, Tag}, Proxies) when is_map_key(Program, Proxies) ->
    map_get(Program, Proxies) ! {cancel, Tag},
    {noreply, Proxies};
handle_info({'DOWN', _, process, Program, _}, Proxies) when is_map_key(Program, Proxies) ->
    map_get(Program, Proxies) ! stop,
    {noreply, maps:remove(Program, Proxies)};
handle_info(_Message, Proxies) ->
    {noreply, Proxies}.

%% @private
-spec code_change(term(), proxies(), term()) -> {ok, proxies()}.
code_change(_OldVersion, Proxies, _Extra) ->
    {ok, Proxies}.

%% @private
-spec proxy(Program :: pid()) -> ok.
proxy(Program) ->
    receive
        {request, Program, Tag, Operation, Instance, Name, IsKnown, Message} ->
            Result =
                case serve(Operation, Instance, Name, {Program, Tag}, Message) of
                    %% The daemon's replica and this one are about to agree.
                    not_found when IsKnown =:= true -> not_ready;
                    Other -> Other
                end,
            _ =
                Result =:= cancelled orelse Tag =:= none orelse
                    erlang:send(Program, {Tag, Result}, [noconnect]),
            ?MODULE:proxy(Program);
        stop ->
            ok;
        _Late ->
            ?MODULE:proxy(Program)
    after 1000 -> proc_lib:hibernate(?MODULE, proxy, [Program])
    end.

-spec serve(Operation :: term(), Instance :: term(), term(), from(), term()) -> result().
serve(groups, Instance, _Name, _From, _Message) ->
    IsPlain =
        is_atom(Instance) andalso holt_nif:is_open(Instance) andalso
            holt_parts:supervisor(Instance) =:= Instance,
    ?IF(IsPlain, no_groups, not_ready);
serve(Operation, Instance, Name, From, Message) ->
    case holt_parts:settings(Instance) of
        #{supervisor := Sup} when Operation =:= call ->
            call({named, Sup, Instance, Name}, From, Message);
        #{supervisor := Sup} ->
            send({named, Sup, Instance, Name}, Message);
        {invalid, _} ->
            not_ready
    end.

-spec send(holt_call:target(), term()) -> result().
send(Target, Message) ->
    case holt_call:resolve(Target) of
        none -> not_found;
        {invalid, _} -> not_ready;
        _ -> {holt_outbox:send(Target, Message), []}
    end.

%% Unlike holt_call:call/3, this names the program as the caller and ends when it cancels.
-spec call(holt_call:target(), from(), Request :: term()) -> result().
call(Target, From, Request) ->
    Result =
        case holt_outbox:is_clear(Target) andalso holt_call:resolve(Target) of
            Pid when is_pid(Pid) -> attempt(Target, Pid, From, Request);
            none -> not_found;
            {invalid, _} -> not_ready;
            _ -> again
        end,
    case Result =:= again andalso pause(From) of
        false -> Result;
        again -> call(Target, From, Request);
        cancelled -> cancelled
    end.

-spec attempt(holt_call:target(), pid(), from(), term()) -> result() | again.
attempt(Target, Pid, From, Request) ->
    Result = holt_gate:enter(Pid) andalso request(Pid, From, Request),
    ok = holt_gate:leave(),
    case Result of
        false -> again;
        {exited, noproc} -> await_successor(Target, Pid, From, holt_deadline:new(?SUCCESSOR_MS));
        _ -> Result
    end.

-dialyzer({no_improper_lists, request/3}).
-spec request(pid(), from(), term()) -> result().
request(Pid, {Program, Tag}, Request) ->
    Alias = monitor(process, Pid, [{alias, demonitor}]),
    Pid ! {'$gen_call', {Program, [alias | Alias]}, Request},
    Result =
        receive
            {[alias | Alias], Reply} -> {ok, Reply};
            {'DOWN', Alias, process, _, Reason} -> {exited, Reason};
            {cancel, Tag} -> cancelled;
            stop -> stop_later()
        end,
    _ = demonitor(Alias, [flush]),
    Result.

%% The process was dead before the request came, unless `noproc' was its exit reason.
-spec await_successor(holt_call:target(), pid(), from(), holt_deadline:deadline()) ->
    result() | again.
await_successor(Target, Pid, From, Deadline) ->
    Found = holt_call:resolve(Target),
    IsWaiting = Found =:= again orelse (Found =:= Pid andalso holt_deadline:left(Deadline) > 0),
    case IsWaiting andalso pause(From) of
        again ->
            await_successor(Target, Pid, From, Deadline);
        cancelled ->
            cancelled;
        false ->
            IsReplaced = is_pid(Found) andalso Found =/= Pid,
            ?IF(IsReplaced andalso holt_call:was_dead(Pid, ?SUCCESSOR_MS), again, {exited, noproc})
    end.

-spec pause(from()) -> again | cancelled.
pause({_Program, Tag}) ->
    receive
        {cancel, Tag} -> cancelled;
        stop -> stop_later()
    after ?PAUSE_MS -> again
    end.

%% The program's remaining casts come first.
-spec stop_later() -> cancelled.
stop_later() ->
    self() ! stop,
    cancelled.
