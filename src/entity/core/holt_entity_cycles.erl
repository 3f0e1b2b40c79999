%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Knows which entities wait for the start of an entity, so that a cycle through it is found.
%%
%% A handler holds up one call, whose chain names the entities that wait for it.  `init/1', its
%% continuations, `migrate/2' and `load/1' hold up every request that has arrived, whichever of them
%% has activated the entity.  So their calls are checked against the chains of all of those
%% ({@link holt_entity_context:extend_chain/3}).
-module(holt_entity_cycles).

-export([callers/2, failure_for/3]).

-export_type([caller/0]).

-include("holt_entity.hrl").

%% The process of an entity that has made a request, and the chain of that request.
-type caller() :: {pid(), holt_entity_context:chain()}.

%% @doc Returns the entities that still wait for these requests.  A chain's times count from the
%% sending, which may have followed a long search for the process.  The request's deadline is exact.
-spec callers([holt_entity_machine:task()], NowMs :: integer()) -> [caller()].
callers(Tasks, Now) ->
    [
        {Pid, [{Entity, min(Until, Deadline)} | Further]}
     || #request{from = {Pid, _}, chain = Chain, deadline = Deadline} <- Tasks,
        [{Entity, Until} | Further] <- [Chain],
        min(Until, Deadline) > Now
    ].

%% @doc Returns the answer to a request that has waited for a start which has failed.  If the start
%% has closed a cycle, the next one may succeed.  So a call that is not an entity's is sent again.
-spec failure_for(#request{}, Why, NowMs :: integer()) -> Why | delayed when
    Why :: holt_entity:failure().
failure_for(#request{origin = call} = Request, {crashed, {{call_cycle, _}, _}} = Why, Now) ->
    case callers([Request], Now) of
        [] -> delayed;
        [_Entity] -> Why
    end;
failure_for(_Request, Why, _Now) ->
    Why.
