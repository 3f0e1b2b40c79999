%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities of holt_ct_entity on the test's node, in the map.
-module(holt_ct_local).

-export([set_up/1, tear_down/0, start/1, cast/2, stored_cast/3, received/1]).

-define(E, holt_ct_entity).

set_up(Config) ->
    ok = application:set_env(holt, default, false),
    {ok, _} = application:ensure_all_started(holt),
    Config.

tear_down() ->
    [gen_server:stop(Pid) || Pid <- [whereis('holt.holt_ct_entity.entities')], is_pid(Pid)],
    ok = application:stop(holt),
    application:unset_env(holt, telemetry),
    application:unset_env(holt, default).

start(Options) ->
    {ok, Pid} = holt_entity:start_link(?E, Options#{settle_ms => 1}),
    unlink(Pid).

cast(Id, Message) ->
    ok = holt_entity:cast(?E, Id, Message).

stored_cast(From, To, Message) ->
    Send = fun(_From, State) -> {reply, cast(To, Message), State#{sent => make_ref()}} end,
    ok = holt_entity:call(?E, From, Send, 30000).

%% Returns the second element of the next message with this tag.
received(Tag) ->
    receive
        {Tag, Value} -> Value
    after 30000 -> error({not_received, Tag})
    end.
