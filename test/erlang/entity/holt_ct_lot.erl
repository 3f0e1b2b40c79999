%% SPDX-License-Identifier: Apache-2.0
%% @doc An entity whose state is a map, and whose fields are all of it but the key `note'.
-module(holt_ct_lot).

-behaviour(holt_entity).

-export([init/1, handle_call/3, handle_alarm/1, index/1, migrate/2, load/1, dump/1]).

init(_Id) -> {ok, #{}}.

handle_call({put, State}, _From, _State) -> {reply, ok, State};
handle_call({alarm, When}, _From, State) -> {reply, ok, State, {alarm, When}};
handle_call(close, _From, State) -> {reply, holt_entity:delete(?MODULE, holt_entity:id()), State};
handle_call(bid, _From, #{price := Price} = State) -> {reply, ok, State#{price := Price + 1}}.

handle_alarm(State) -> {noreply, State}.

index(#{note := raise}) -> error(raised);
index(State) -> maps:remove(note, State).

migrate(1, #{note := old}) -> error(too_old);
migrate(1, State) -> {ok, State#{migrated => holt_entity:id()}}.

load(#{note := {load, Fun}} = State) -> State#{loaded => Fun()};
load(State) -> State.

dump(State) -> maps:remove(loaded, State).
