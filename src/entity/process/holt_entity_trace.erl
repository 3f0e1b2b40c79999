%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The debug events of an entity, for `sys:trace/2', `sys:log/2' and `sys:statistics/2'.  They
%% are those of a `gen_server' of the entity's module, so holt's own messages make none.
%%
%% A reply has its event when the callback returns.  It leaves after the save.
-module(holt_entity_trace).

-export([around/3, ignored/2]).

-include("../core/holt_entity.hrl").

-type debug() :: [sys:dbg_opt()].
-type result() :: holt_entity_callback:result().

%% @doc Runs a callback between the events of its message and of its result.
-spec around(#run{}, fun(() -> result()), debug()) -> {result(), debug()}.
around(Run, Callback, Debug) ->
    case cause(Run) of
        none ->
            {Callback(), Debug};
        Event ->
            Begun = note(Event, Debug),
            Result = Callback(),
            {Result, returned(Result, Run, Begun)}
    end.

%% @doc Notes a message for which the module has no `handle_info/2'.
-spec ignored(Message :: term(), debug()) -> debug().
ignored(Message, Debug) ->
    note({in, Message}, Debug).

-spec cause(#run{}) -> sys:system_event() | none.
cause(#run{callback = handle_call, arguments = [Message], caller = From}) ->
    {in, {'$gen_call', From, Message}};
cause(#run{callback = handle_cast, arguments = [Message]}) ->
    {in, {'$gen_cast', Message}};
cause(#run{callback = handle_info, arguments = [Message]}) ->
    {in, Message};
cause(#run{callback = handle_continue, arguments = [Term]}) ->
    {continue, Term};
cause(#run{callback = handle_alarm, arguments = [Name]}) ->
    {in, {alarm, Name}};
cause(#run{callback = handle_alarm}) ->
    {in, alarm};
cause(_Other) ->
    none.

-spec returned(result(), #run{}, debug()) -> debug().
returned({ok, #outcome{reply = {reply, Reply}, value = Value}}, #run{caller = From}, Debug) ->
    note({out, Reply, From, Value}, Debug);
returned({ok, #outcome{value = Value}}, _Run, Debug) ->
    note({noreply, Value}, Debug);
returned(_Failure, _Run, Debug) ->
    Debug.

-spec note(sys:system_event(), debug()) -> debug().
note(Event, Debug) ->
    sys:handle_debug(Debug, fun print/3, self(), Event).

-spec print(io:device(), sys:system_event(), pid()) -> ok.
print(Device, {in, {'$gen_call', {Caller, _}, Message}}, Pid) ->
    io:format(Device, "*DBG* ~p got call ~tp from ~p~n", [Pid, Message, Caller]);
print(Device, {in, {'$gen_cast', Message}}, Pid) ->
    io:format(Device, "*DBG* ~p got cast ~tp~n", [Pid, Message]);
print(Device, {in, Message}, Pid) ->
    io:format(Device, "*DBG* ~p got ~tp~n", [Pid, Message]);
print(Device, {out, Reply, {Caller, _}, Value}, Pid) ->
    io:format(Device, "*DBG* ~p sent ~tp to ~p, new state ~tp~n", [Pid, Reply, Caller, Value]);
print(Device, {noreply, Value}, Pid) ->
    io:format(Device, "*DBG* ~p new state ~tp~n", [Pid, Value]);
print(Device, Event, Pid) ->
    io:format(Device, "*DBG* ~p dbg ~tp~n", [Pid, Event]).
