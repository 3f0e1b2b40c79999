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

%% @doc Removes the handler.  It does not wait, as the server may be handling a signal.
-spec uninstall() -> ok.
uninstall() ->
    _ =
        whereis(erl_signal_server) =:= undefined orelse
            gen_event:notify(erl_signal_server, ?MODULE),
    ok.

%% @private
-spec init([]) -> {ok, []}.
init([]) ->
    {ok, []}.

%% @private
-spec handle_event(term(), []) -> {ok, []} | remove_handler.
handle_event(sigterm, []) ->
    _ = [
        holt_scheduler:hand_over(Supervisor, sigterm)
     || application:get_env(holt, drain_on_sigterm, true),
        #{supervisor := Supervisor} <- [holt_parts:settings(holt_default)]
    ],
    {ok, []};
handle_event(?MODULE, []) ->
    remove_handler;
handle_event(_Signal, []) ->
    {ok, []}.

%% @private
-spec handle_call(term(), []) -> {ok, {error, unsupported}, []}.
handle_call(_Request, []) ->
    {ok, {error, unsupported}, []}.
