%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Hands over the processes of the default instance on SIGTERM, before any application stops.
%%
%% This handler of `erl_signal_server' runs before OTP's own, which calls `init:stop/0'.  The
%% default instance would otherwise stop after the user's application, which its processes may need.
-module(holt_sigterm).

-behaviour(gen_event).

-export([install/0, uninstall/0]).
-export([init/1, handle_event/2, handle_call/2]).

-spec install() -> ok.
install() ->
    _ =
        whereis(erl_signal_server) =:= undefined orelse
            lists:member(?MODULE, gen_event:which_handlers(erl_signal_server)) orelse
            gen_event:add_handler(erl_signal_server, ?MODULE, []),
    ok.

%% @doc Removes the handler.  It does not wait, as the server may be handling a signal.  It sends a
%% request, because an event would reach the other handlers too.
-spec uninstall() -> ok.
uninstall() ->
    case whereis(erl_signal_server) of
        undefined ->
            ok;
        Server ->
            _ = gen_event:send_request(Server, ?MODULE, uninstall),
            ok
    end.

%% @private
-spec init([]) -> {ok, []}.
init([]) ->
    {ok, []}.

%% @private
-spec handle_event(term(), []) -> {ok, []}.
handle_event(sigterm, []) ->
    ok = holt_node_stop:note_request(),
    %% The log handlers of other applications stop before holt does.
    ok = holt_log_merge:flush(),
    case {application:get_env(holt, drain_on_sigterm, true), holt_parts:settings(holt_default)} of
        {true, #{supervisor := Supervisor}} -> {hand_over(Supervisor), []};
        _ -> {ok, []}
    end;
handle_event(_Signal, []) ->
    {ok, []}.

%% OTP's handler stops the node as soon as this one returns, so this one has to wait.  A signal that
%% halts the node ends the wait, and is put back for the handlers to act on.
-spec hand_over(Supervisor :: atom()) -> ok.
hand_over(Supervisor) ->
    {_, Monitor} = spawn_monitor(holt_scheduler, hand_over, [Supervisor, sigterm]),
    receive
        {'DOWN', Monitor, process, _, _} ->
            ok;
        {notify, Signal} when Signal =:= sigquit; Signal =:= sigusr1 ->
            true = demonitor(Monitor, [flush]),
            gen_event:notify(self(), Signal)
    end.

%% @private
-spec handle_call(term(), []) -> {remove_handler, ok} | {ok, {error, unsupported}, []}.
handle_call(uninstall, []) ->
    {remove_handler, ok};
handle_call(_Request, []) ->
    {ok, {error, unsupported}, []}.
