%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps two entity types of this node from having one name in one table, where they would
%% overwrite each other's states.
%%
%% The process that starts a type holds its name until the type's supervisor does.  The claim of a
%% process that has exited is free.
-module(holt_entity_claim).

-export([start/2]).

-type result() :: supervisor:startlink_ret() | {invalid, holt_error:cause()}.

%% @doc Starts a type, unless another one has its rows.  Each type has a map of its own.
-spec start(holt_entity_config:config(), fun(() -> supervisor:startlink_ret())) -> result().
start(#{features := #{replica := _}}, Start) ->
    Start();
start(#{name := Type, kind := Kind, store := Store}, Start) ->
    Key = {?MODULE, holt_entity_store:rows(Store)},
    case claim(Key, Type) of
        Type -> hold(Key, Type, Start);
        Other -> {invalid, {shared_rows, Kind, Other}}
    end.

%% Returns the type that has the claim afterwards.  While holt is stopped, there are none.
-spec claim(Key :: term(), module()) -> module().
claim(Key, Type) ->
    _ = holt_node_facts:put_new(Key, {Type, self()}),
    case holt_node_facts:get(Key) of
        {Holder, Pid} = Claim ->
            case is_process_alive(Pid) of
                true ->
                    Holder;
                false ->
                    ok = holt_node_facts:forget(Key, Claim),
                    claim(Key, Type)
            end;
        none ->
            case ets:whereis(holt_node_facts) of
                undefined -> Type;
                _JustFreed -> claim(Key, Type)
            end
    end.

-spec hold(Key :: term(), module(), fun(() -> supervisor:startlink_ret())) ->
    supervisor:startlink_ret().
hold(Key, Type, Start) ->
    try Start() of
        {ok, Supervisor} ->
            ok = holt_node_facts:put(Key, {Type, Supervisor}),
            {ok, Supervisor};
        NotStarted ->
            NotStarted
    after
        holt_node_facts:forget(Key, {Type, self()})
    end.
