%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks the action that sets or cancels a task.
-module(holt_task_action).

-export([parse/1, check_arguments/3]).

-export_type([setting/0, problem/0]).

%% holt_task_setup adds the request's context, and the host if the task may start on this node.
-type setting() :: #{
    call := {module(), atom(), [term()]},
    attempts := pos_integer(),
    timeout := timeout(),
    context := holt_entity_envelope:context(),
    metadata := logger:metadata() | none,
    host := holt_entity_tasks:host() | none
}.
-type problem() ::
    bad_name
    | {expected_mfa | unstorable_argument | bad_option, term()}
    | {undefined_function, mfa()}.

-define(DEFAULTS, #{
    attempts => 3, timeout => infinity, context => [], metadata => none, host => none
}).

-spec parse({task, term(), term()} | {task, term(), term(), term()}) ->
    {ok, setting() | cancel} | {error, problem()}.
parse(Action) ->
    case {holt_entity_key:encode(element(2, Action)), Action} of
        {{invalid, _}, _} -> {error, bad_name};
        {_, {task, _, cancel}} -> {ok, cancel};
        {_, {task, _, Call}} -> setting(Call, []);
        {_, {task, _, Call, Options}} -> setting(Call, Options)
    end.

-spec setting(Call :: term(), Options :: term()) -> {ok, setting()} | {error, problem()}.
setting({Module, Function, Arguments} = Call, Options) when
    is_atom(Module), is_atom(Function), length(Arguments) >= 0
->
    with_options(Options, maps:put(call, Call, ?DEFAULTS));
setting(Other, _Options) ->
    {error, {expected_mfa, Other}}.

%% The first of two options with one key wins, as in a keyword list.
-spec with_options(Options :: term(), setting()) -> {ok, setting()} | {error, problem()}.
with_options(#{} = Options, Defaults) ->
    with_options(maps:to_list(Options), Defaults);
with_options(Options, Defaults) when length(Options) >= 0 ->
    case lists:dropwhile(fun is_option/1, Options) of
        [] -> {ok, maps:merge(Defaults, maps:from_list(lists:reverse(Options)))};
        [Wrong | _] -> {error, {bad_option, Wrong}}
    end;
with_options(Other, _Defaults) ->
    {error, {bad_option, Other}}.

-spec is_option(term()) -> boolean().
is_option({attempts, Count}) -> is_integer(Count) andalso Count >= 1;
is_option({timeout, infinity}) -> true;
is_option({timeout, Ms}) -> is_integer(Ms) andalso Ms >= 1 andalso Ms < 1 bsl 32;
is_option(_Other) -> false.

%% @doc Checks that a task's arguments can be stored.  They count towards `state_bytes_max'.
-spec check_arguments(Name :: term(), setting(), Max :: pos_integer()) ->
    ok | {error, holt_entity:failure()}.
check_arguments(Name, #{call := {_Module, _Function, Arguments}}, Max) ->
    case holt_size:check(Arguments, Max) of
        ok ->
            case unstorable(Arguments) of
                none -> ok;
                Term -> {error, {bad_task, Name, {unstorable_argument, Term}}}
            end;
        {too_large, Bytes} ->
            {error, {state_too_large, Bytes, Max}}
    end.

%% Returns the first part of a term that would mean nothing after a deploy.
-spec unstorable(term()) -> pid() | port() | reference() | function() | none.
unstorable([Head | Tail]) ->
    case unstorable(Head) of
        none -> unstorable(Tail);
        Found -> Found
    end;
unstorable(Tuple) when is_tuple(Tuple) ->
    unstorable(tuple_to_list(Tuple));
unstorable(#{} = Map) ->
    unstorable(maps:to_list(Map));
%% Only `fun Module:Name/Arity' has the tag EXPORT_EXT.
unstorable(Fun) when is_function(Fun) ->
    case term_to_binary(Fun) of
        <<131, 113, _/binary>> -> none;
        _Closure -> Fun
    end;
unstorable(Handle) when is_pid(Handle); is_port(Handle); is_reference(Handle) ->
    Handle;
unstorable(_Plain) ->
    none.
