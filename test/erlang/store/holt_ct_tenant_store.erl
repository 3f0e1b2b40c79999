%% SPDX-License-Identifier: Apache-2.0
%% @doc A store that knows only ids of the form `{Tenant, Number}', and keeps nothing.  Its option
%% `refusal' is a function that gives its answer to any other id.
-module(holt_ct_tenant_store).

-behaviour(holt_store).

-export([set/1, refusals/0]).
-export([init/2, acquire/3, save/5, renew/4, delete/3, due/4, classify/2]).

%% Sets this node's condition, which is `well', `read_only' or `down'.
set(Condition) ->
    application:set_env(?MODULE, condition, Condition).

refusals() ->
    application:get_env(?MODULE, refusals, 0).

init(#{refusal := Refusal}, _Context) ->
    {ok, Refusal}.

acquire(Refusal, Key, _LeaseMs) ->
    case holt_entity_key:decode(Key) of
        {ok, {_Tenant, _Number}} ->
            write({ok, 1, none});
        {ok, _Other} ->
            ok = application:set_env(?MODULE, refusals, refusals() + 1),
            Refusal()
    end.

save(_Refusal, _Key, Token, _Data, _Due) -> write({ok, Token}).
renew(_Refusal, _Key, _Token, _LeaseMs) -> write(ok).
delete(_Refusal, _Key, _Token) -> write(ok).

due(_Refusal, _Now, _After, _Max) ->
    case condition() of
        down -> error(down);
        _Readable -> {ok, []}
    end.

classify(_Refusal, busy) -> transient;
classify(_Refusal, _Reason) -> rejected.

write(Result) ->
    case condition() of
        well -> Result;
        Condition -> {error, Condition}
    end.

condition() ->
    application:get_env(?MODULE, condition, well).
