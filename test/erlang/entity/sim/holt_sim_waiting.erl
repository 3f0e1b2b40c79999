%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules that a cast is neither lost nor repeated, however long it waits.
-module(holt_sim_waiting).

-export([queued/2, pass_on/2, places/0, left/2, attempt_failed/3]).
-export([event/2, effect/2, accepted/2]).

-import(holt_sim, [fetch/2, update/3]).
-import(holt_sim_entity, [entity_of/1]).

-include("holt_sim.hrl").

-define(DOWN_MS, 60000).
%% An attempt that lasts so long cannot be taken for one at a target that is down.
-define(WAITED_MS, 2000).
-define(KILLS_MAX, 5).

%%--------------------------------------------------------------------
%% Not lost

queued(Id, Place) ->
    update(queued, #{}, fun(Queued) -> Queued#{Id => Place} end).

pass_on(Node, Entity) ->
    Queued = maps:to_list(get(queued)),
    [queued(Id, passed_on) || {Id, {Its, _, To}} <- Queued, {Its, To} =:= {Node, Entity}].

%% Returns where ordinary casts wait.  The run ends only when none does.  Those of a killed node
%% may be lost.
places() ->
    [
        Place
     || Place <- maps:values(fetch(queued, #{})),
        Place =:= passed_on orelse holt_sim:is_alive(element(1, Place))
    ].

attempt_failed(#request{operation = {casts, Messages}}, Failure, Ms) ->
    [put({alive_ms, Id}, holt_sim:now()) || Ms >= ?WAITED_MS, {Id, _} <- Messages],
    Count = fun(Kills) -> Kills + 1 end,
    [update({kills, Id}, 0, Count) || Failure =:= {exit, killed}, {Id, _} <- Messages];
attempt_failed(_Request, _Failure, _Ms) ->
    ok.

left(Id, How) ->
    put(queued, maps:remove(Id, get(queued))),
    case How of
        delivered ->
            ?ENSURE(holt_sim_replies:is_handled(Id), {cast_lost, Id});
        {dropped, Why} ->
            put({has_failed, Id}, true),
            ?ENSURE(may_drop(Id, Why), {cast_dropped, Id, Why})
    end.

%% A queue gives a cast up only if the entity has stayed out of reach or has kept failing to start.
%% If a clock is wrong or the row is small, the entity may be unable to tell whether it has it.
may_drop(Id, {outcome_unknown, Why}) -> may_drop(Id, Why);
may_drop(_Id, {crashed, _}) -> holt_sim:now() >= ?DOWN_MS;
may_drop(_Id, {backlog_too_large, _, _}) -> true;
may_drop(Id, nodedown) -> holt_sim:now() - fetch({alive_ms, Id}, 0) >= ?DOWN_MS;
may_drop(Id, killed) -> may_drop(Id, nodedown) orelse fetch({kills, Id}, 0) >= ?KILLS_MAX;
may_drop(_Id, reply_lost) -> is_small(state_bytes_max);
may_drop(_Id, clock_skew) ->
    is_small(row_bytes_max) orelse lists:member(clock, holt_sim:setting(faults));
may_drop(_Id, _Why) -> false.

is_small(Limit) ->
    map_get(Limit, holt_sim:setting(config)) < ?LARGE_BYTES.

%%--------------------------------------------------------------------
%% Not repeated

%% Without a crash or a failed save, a handler runs once, whether or not it changes anything.  Only
%% a later deletion or an expiry may remove its receipt.  A stop cuts a deferred call off, and its
%% caller may retry it.
accepted(#result{id = Id, deletes = Deletes, defers = Defers}, Copy) ->
    Entity = entity_of(Copy),
    case put({accepted_at, Id}, holt_sim:id()) of
        undefined ->
            ok;
        At ->
            MayRepeat =
                not holt_sim:is_graceful() orelse fetch({forgotten_at, Entity}, 0) > At orelse
                    map_get(expire_ms, holt_sim:setting(config)) < ?DOWN_MS,
            ?ENSURE(MayRepeat orelse Defers =/= false, {handled_twice, Id})
    end,
    Deletes andalso put({forgotten_at, Entity}, get({accepted_at, Id})).

event({request, #request{operation = Delete}}, Copy) when Delete =:= delete; Delete =:= erase ->
    put({forgotten_at, entity_of(Copy)}, holt_sim:id());
event({stored, _, {error, _}}, Copy) ->
    put({forgotten_at, entity_of(Copy)}, holt_sim:id());
event(_Other, _Copy) ->
    ok.

%% A deleted state does not come back with the receipts.
effect({store, #job{operation = delete}, _}, Copy) ->
    put({has_removed_row, Copy}, true);
effect({store, #job{operation = {save, Data, _}}, _}, Copy) ->
    case get({has_removed_row, Copy}) =:= true andalso holt_sim_states:row(Data) of
        #{marks := #{blank := true}, state := State} ->
            ?ENSURE(State =:= 0 orelse State =:= undefined, {deleted_state_stored, Copy});
        _ ->
            ok
    end;
effect(_Other, _Copy) ->
    ok.
