%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's pollers, in the place of holt_entity_alarms and holt_alarm_table, and the
%% rule that an alarm fires soon.  holt_alarm_backoff decides the pauses.
-module(holt_sim_alarms).

-export([start_poller/1, failed_alarm/2, alarm_failed/3, excuse/1]).

-import(holt_sim, [at/3, between/2, fetch/2]).

-include("holt_sim.hrl").

-define(POLL_MS, 2000).
-define(WAKE_MS, 5000).
%% A wake that was under way at the recovery, the pause after it, the next poll, and slow handlers.
-define(SOON_MS, 12000).

unix_ms(Node) ->
    (holt_sim:clocks(Node))#now.unix_ms.

start_poller(Node) ->
    at(between(1, ?POLL_MS), Node, fun() -> poll(Node) end).

poll(Node) ->
    Now = unix_ms(Node),
    Takers = holt_sim:takers(),
    [
        wake(Node, Entity, Due)
     || {Key, _Data, Due} <- holt_sim_store:poll(Node),
        Due =/= none andalso Due =< Now,
        {ok, Entity} <- [holt_entity_key:decode(Key)],
        lists:nth(1 + Entity rem length(Takers), Takers) =:= Node,
        fetch({postponed, Node, Entity, Due}, 0) =< Now,
        holt_alarm_backoff:not_before(backoff(Node, Entity, Due)) =< Now
    ],
    [is_timely(Entity, Now) || Entity <- lists:seq(1, holt_sim:setting(entities))],
    at(?POLL_MS, Node, fun() -> poll(Node) end).

wake(Node, Entity, Due) ->
    put({postponed, Node, Entity, Due}, unix_ms(Node) + ?WAKE_MS),
    holt_sim_client:call(Node, Entity, #request{operation = wake}, fun
        ({ok, {later, AlarmMs}}) ->
            Now = unix_ms(Node),
            Ms = lists:min([AlarmMs, max(0, Now - Due) div 2, 60000]),
            put({postponed, Node, Entity, Due}, Now + Ms);
        ({ok, _}) ->
            ok;
        ({exit, Why}) ->
            is_of_store(Why) orelse put({has_failed_wake, Entity, Due}, true),
            IsOutage = holt_entity_retry:is_outage(Why) =/= false,
            failed(hd([outage || IsOutage] ++ [entity]), Node, Entity, Due)
    end).

%%--------------------------------------------------------------------
%% Failures

backoff(Node, Entity, Due) ->
    fetch({backoff, Node, Entity, Due}, holt_alarm_backoff:new(Due)).

failed(Cause, Node, Entity, Due) ->
    erase({postponed, Node, Entity, Due}),
    Before = backoff(Node, Entity, Due),
    case holt_alarm_backoff:failed(Cause, unix_ms(Node), {?POLL_MS, holt_sim:id()}, Before) of
        {pause, Ms, Backoff} ->
            Cause =:= entity andalso
                holt_sim_pauses:alarm_paused({Node, Entity, Due}, Ms, ?POLL_MS),
            put({backoff, Node, Entity, Due}, Backoff);
        duplicate ->
            ok
    end.

failed_alarm(Node, Entity) ->
    fetch({failed_alarm, Node, Entity}, none).

%% The first pause is `poll_ms' less its jitter.
alarm_failed(Node, Entity, Due) ->
    put({has_failed_wake, Entity, Due}, true),
    IsPaused = holt_alarm_backoff:not_before(backoff(Node, Entity, Due)) > unix_ms(Node),
    failed(entity, Node, Entity, Due),
    NotBefore = holt_alarm_backoff:not_before(backoff(Node, Entity, Due)),
    ?ENSURE(IsPaused orelse NotBefore >= unix_ms(Node) + ?POLL_MS * 3 div 4, {no_pause, Entity}),
    holt_sim_schedule:failed(Node, Entity, {unnamed, Due}, NotBefore),
    put({failed_alarm, Node, Entity}, {Due, NotBefore}).

%%--------------------------------------------------------------------
%% The rule

is_of_store({outcome_unknown, Why}) -> is_of_store(Why);
is_of_store({store_error, Reason}) -> Reason =/= holt_sim_constraint:reason();
is_of_store(Why) -> Why =:= timeout orelse Why =:= fenced.

%% The entity waits for room in its backlog, and its alarm with it.
excuse(Entity) ->
    put({excused_ms, Entity}, holt_sim:now() + 5000).

%% One node's outage is that of all while the only other one stops.
is_timely(Entity, Now) ->
    Peers = holt_sim:nodes() -- [get(leaving)],
    lists:all(fun(Node) -> holt_sim_sql:outage(Node) =/= none end, Peers) andalso excuse(Entity),
    get({has_failed_wake, Entity, get({due, Entity})}) =:= true andalso excuse(Entity),
    [
        is_timely(Entity, At, {Id, NotBefore})
     || {Key, {At, Id}} <- maps:to_list((holt_sim_states:stored(Entity))#state.alarms),
        NotBefore <- [holt_sim_schedule:not_before(any, Entity, {Key, At})],
        NotBefore =< Now
    ].

is_timely(Entity, At, Attempt) ->
    holt_sim:update({due_ms, Attempt}, holt_sim:now(), fun(First) -> First end),
    Since = [get({due_ms, Attempt}), get(trouble_ms), fetch({excused_ms, Entity}, 0)],
    CalmMs = holt_sim:now() - lists:max(Since),
    IsExcused =
        get({has_failed_wake, Entity, At}) =:= true orelse
            lists:member(clock, holt_sim:setting(faults)),
    ?ENSURE(CalmMs < ?SOON_MS orelse IsExcused, {alarm_late, Attempt}).
