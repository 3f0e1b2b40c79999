%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about the timeout that a callback returns.
-module(holt_sim_timeouts).

-export([draw/0, event/2, effect/2, accepted/2, rests/1]).

-include("holt_sim.hrl").

draw() ->
    [holt_sim:one_of([0, 50, 2000, 7000]) || holt_sim:setting(timeouts), holt_sim:chance(40)].

%% Any request but the poller's and a courier's may end the timeout.
event({request, #request{operation = Operation}}, Copy) when
    Operation =/= wake, not is_tuple(Operation) orelse element(1, Operation) =/= stream
->
    erase({timeout, Copy});
event(_Other, _Copy) ->
    ok.

%% A continuation counts as the callback that it continues.
effect({run, #run{callback = Callback, arguments = Arguments}}, Copy) ->
    (Callback =:= handle_cast orelse Arguments =:= [timeout]) andalso erase({timeout, Copy}),
    lists:member(Callback, [handle_continue, after_save, fill]) orelse put({cause, Copy}, Callback);
effect({emit, {timeout_dropped, Reason}}, Copy) ->
    IsKept = [x || {keeps_active, _} <- [erase({timeout, Copy})]] =/= [],
    ?ENSURE(not IsKept orelse Reason =/= {shutdown, idle}, {passivated_before_timeout, Copy});
effect({exit, Reason}, Copy) when Reason =:= {shutdown, idle}; Reason =:= shutdown ->
    ?ENSURE(get({timeout, Copy}) =:= undefined, {timeout_dropped_in_silence, Copy});
effect(_Other, _Copy) ->
    ok.

%% The request that has started the entity ends a timeout of its start.
accepted(#result{timeouts = [Ms]}, Copy) ->
    case get({cause, Copy}) of
        restore ->
            ok;
        Use when Use =:= handle_call; Use =:= handle_cast ->
            put({has_own_work, Copy}, true),
            put({timeout, Copy}, {keeps_active, holt_sim:now() + Ms});
        _Other ->
            put({timeout, Copy}, {may_be_dropped, holt_sim:now() + Ms})
    end;
accepted(_Result, _Copy) ->
    ok.

rests(Copy) ->
    [
        ?ENSURE(holt_sim_turns:is_armed(At, Copy), {timeout_not_armed, Copy})
     || {_Kind, At} <- [get({timeout, Copy})]
    ].
