%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks what an entity's callback has returned, and brings it into one form.
-module(holt_entity_result).

-export([parse/3]).

-export_type([action/0]).

-type action() ::
    {alarm, holt_store:due()} | {timeout, timeout()} | hibernate | {continue | stop, term()}.

%% An alarm's time fits a signed 64-bit column.
-define(IS_TIME(Ms), (is_integer(Ms) andalso Ms >= 0 andalso Ms < 1 bsl 62)).

-spec parse(module(), Callback :: atom(), Result :: term()) ->
    {ok, {reply, term()} | noreply, State :: term(), [action()]} | {error, holt_entity:failure()}.
parse(_Module, handle_call, {reply, Reply, State}) ->
    {ok, {reply, Reply}, State, []};
parse(Module, Callback, Result) ->
    try
        case {Callback, Result} of
            {handle_call, {reply, Reply, State, Actions}} ->
                {ok, {reply, Reply}, State, actions(Module, Actions)};
            {handle_call, {stop, Reason, Reply, State}} ->
                {ok, {reply, Reply}, State, [{stop, Reason}]};
            {_, {noreply, State}} ->
                {ok, noreply, State, []};
            {_, {noreply, State, Actions}} ->
                {ok, noreply, State, actions(Module, Actions)};
            {_, {stop, Reason, State}} ->
                {ok, noreply, State, [{stop, Reason}]};
            _ ->
                throw(invalid)
        end
    catch
        throw:invalid -> {error, {bad_return, Callback, Result}};
        throw:no_callback -> {error, {no_callback, handle_alarm}}
    end.

-spec actions(module(), term()) -> [action()].
actions(Module, Actions) when length(Actions) >= 0 -> [action(Module, A) || A <- Actions];
actions(Module, Action) -> [action(Module, Action)].

-spec action(module(), term()) -> action().
action(_Module, {alarm, cancel}) ->
    {alarm, none};
action(Module, {alarm, {at, At}}) when ?IS_TIME(At) ->
    _ = erlang:function_exported(Module, handle_alarm, 1) orelse throw(no_callback),
    {alarm, At};
action(Module, {alarm, Ms}) when ?IS_TIME(Ms) ->
    action(Module, {alarm, {at, os:system_time(millisecond) + Ms}});
action(_Module, Ms) when Ms =:= infinity; is_integer(Ms), Ms >= 0, Ms < 1 bsl 32 ->
    {timeout, Ms};
action(_Module, hibernate) ->
    hibernate;
action(_Module, {continue, Term}) ->
    {continue, Term};
action(_Module, _Other) ->
    throw(invalid).
