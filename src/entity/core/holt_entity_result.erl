%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks what an entity's callback has returned, and brings it into one form.
-module(holt_entity_result).

-export([parse/2]).

-export_type([action/0, time/0]).

-include("holt_entity.hrl").

%% holt_entity_callback converts a `DateTime' before the machine gets it.
-type action() ::
    {alarm, holt_entity_schedule:key(), time()}
    | {task, Name :: term(), holt_task_action:setting() | cancel}
    | {timeout, timeout()}
    | hibernate
    | save
    | {continue | stop, term()}.
-type time() :: cancel | {at, (UnixMs :: integer()) | map()} | (Ms :: non_neg_integer()).

%% An alarm's time fits a signed 64-bit column, also as the sum of two of these.
-define(IS_TIME(Ms), (is_integer(Ms) andalso Ms < 1 bsl 62)).

-spec parse(Callback :: atom(), Result :: term()) ->
    {ok, #outcome{}} | {error, holt_entity:failure()}.
parse(handle_call, {reply, Reply, Value}) ->
    {ok, #outcome{reply = {reply, Reply}, value = Value}};
parse(Callback, Result) ->
    try
        {ok, outcome(Callback, Result)}
    catch
        throw:invalid -> {error, {bad_return, Callback, holt_size:abridge(Result)}};
        throw:{bad_task, _Name, _Problem} = Why -> {error, holt_size:abridge(Why)}
    end.

-spec outcome(Callback :: atom(), Result :: term()) -> #outcome{}.
outcome(handle_call, {reply, Reply, Value, Actions}) ->
    #outcome{reply = {reply, Reply}, value = Value, actions = actions(Actions)};
outcome(handle_call, {stop, Reason, Reply, Value}) ->
    #outcome{reply = {reply, Reply}, value = Value, actions = [{stop, Reason}]};
outcome(_Callback, {noreply, Value}) ->
    #outcome{value = Value};
outcome(_Callback, {noreply, Value, Actions}) ->
    #outcome{value = Value, actions = actions(Actions)};
outcome(_Callback, {stop, Reason, Value}) ->
    #outcome{value = Value, actions = [{stop, Reason}]};
outcome(_Callback, _Other) ->
    throw(invalid).

-spec actions(term()) -> [action()].
actions(Actions) when length(Actions) >= 0 -> lists:map(fun action/1, Actions);
actions(Action) -> [action(Action)].

-spec action(term()) -> action().
action({alarm, When}) -> {alarm, unnamed, time(When)};
action({alarm, Name, When}) -> {alarm, name(Name), time(When)};
action(Ms) when Ms =:= infinity; is_integer(Ms), Ms >= 0, Ms < 1 bsl 32 -> {timeout, Ms};
action({task, Name, _} = Action) -> task(Name, Action);
action({task, Name, _, _} = Action) -> task(Name, Action);
action(hibernate) -> hibernate;
action(save) -> save;
action({continue, _} = Action) -> Action;
action(_Other) -> throw(invalid).

-spec task(Name :: term(), Action :: tuple()) -> action().
task(Name, Action) ->
    case holt_task_action:parse(Action) of
        {ok, Setting} -> {task, Name, Setting};
        {error, Problem} -> throw({bad_task, Name, Problem})
    end.

-spec name(term()) -> holt_entity_schedule:key().
name(Name) ->
    case holt_entity_key:encode(Name) of
        {invalid, _} -> throw(invalid);
        _Key -> {named, Name}
    end.

-spec time(term()) -> time().
time(cancel) -> cancel;
time({at, At}) when ?IS_TIME(At) -> {at, max(0, At)};
time({at, #{'__struct__' := 'Elixir.DateTime'}} = When) -> When;
time(Ms) when ?IS_TIME(Ms) -> max(0, Ms);
time(_Other) -> throw(invalid).
