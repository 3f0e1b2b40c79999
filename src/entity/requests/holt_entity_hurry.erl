%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps a call from waiting for a place ({@link holt_entity_parking}) because its caller's
%% earlier casts do.
%%
%% The call stays on its own node until those are applied.  Meanwhile a process asks the entity
%% again and again to run them.  The entity remembers nothing of that, so it holds for each further
%% batch and for the entity's successor, and ends with the wait.
-module(holt_entity_hurry).

-export([during/4]).
%% For spawn
-export([init/4]).

-define(PAUSE_MS_MAX, 32).

-type address() :: holt_stored_casts:address().

%% @doc Makes a request of a process, which may be an entity.
-spec during(address(), Caller :: address() | undefined, Sender :: pid(), fun(() -> Result)) ->
    Result.
during({Type, _} = Entity, Caller, Sender, Request) ->
    MayWait = Caller =/= undefined orelse is_behind(Entity, Sender),
    case MayWait andalso holt_entity_config:find(Type) of
        #{concurrency := Places} when is_integer(Places) ->
            Pid = spawn(?MODULE, init, [self(), Entity, Caller, Sender]),
            try
                Request()
            after
                exit(Pid, kill)
            end;
        _ ->
            Request()
    end.

-spec is_behind(address(), Sender :: pid()) -> boolean().
is_behind(Entity, Sender) ->
    holt_backlog:standing({holt_target_entity, Entity}, Sender) =:= behind.

%% @private
-spec init(Owner :: pid(), address(), Caller :: address() | undefined, Sender :: pid()) -> ok.
init(Owner, Entity, Caller, Sender) ->
    loop(monitor(process, Owner), 1, Entity, Caller, Sender).

-spec loop(reference(), Ms :: pos_integer(), address(), address() | undefined, pid()) -> ok.
loop(Monitor, Ms, {Type, Id} = Entity, Caller, Sender) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after Ms ->
        Ordinary = [{node, node()} || is_behind(Entity, Sender)],
        ok = hurry(holt_nif:whereis(Type, Id), Ordinary ++ [{entity, Caller} || is_tuple(Caller)]),
        loop(Monitor, min(2 * Ms, ?PAUSE_MS_MAX), Entity, Caller, Sender)
    end.

-spec hurry(pid() | term(), [holt_entity_parking:waiting()]) -> ok.
hurry(Pid, [_ | _] = Waiting) when is_pid(Pid) ->
    _ = erlang:send(Pid, {holt_entity_server, {hurry, Waiting}}, [noconnect]),
    ok;
hurry(_Passive, _Waiting) ->
    ok.
