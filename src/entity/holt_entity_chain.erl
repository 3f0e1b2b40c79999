%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds a call that returns to an entity which is waiting for it.  Runs in entities.
%%
%% A call from an entity lists the entities that wait for its reply, each with the time for which it
%% still does so.  One that has given up is free to answer.
-module(holt_entity_chain).

-export([enter/2, leave/0, extend/3]).

-export_type([chain/0]).

-type entity() :: {module(), Id :: term()}.
%% The nearest caller comes first.  The times count from when the call was sent.
-type chain() :: [{entity(), Ms :: non_neg_integer()}].

%% @doc Notes the chain of the call that the calling entity is about to handle.
-spec enter(chain(), SentMs :: integer()) -> ok.
enter([], _SentMs) ->
    ok;
enter(Chain, SentMs) ->
    _ = put(?MODULE, [{Entity, SentMs + Ms} || {Entity, Ms} <- Chain]),
    ok.

-spec leave() -> ok.
leave() ->
    _ = erase(?MODULE),
    ok.

%% @doc Returns the chain of a call from one entity to another, or the cycle that it would close.
-spec extend(Caller :: entity(), Callee :: entity(), Ms :: non_neg_integer()) ->
    {ok, chain()} | {cycle, Path :: [entity()]}.
extend(Caller, Callee, Ms) ->
    Chain = [{Caller, Ms} | waiting(get(?MODULE))],
    Entities = lists:reverse([Entity || {Entity, _} <- Chain]),
    case lists:dropwhile(fun(Entity) -> Entity =/= Callee end, Entities) of
        [] -> {ok, Chain};
        Path -> {cycle, Path ++ [Callee]}
    end.

%% The entities beyond one that has given up no longer wait for this call either.
-spec waiting([{entity(), holt_deadline:deadline()}] | undefined) -> chain().
waiting([{Entity, Deadline} | Further]) ->
    case holt_deadline:left(Deadline) of
        0 -> [];
        Ms -> [{Entity, Ms} | waiting(Further)]
    end;
waiting(_None) ->
    [].
