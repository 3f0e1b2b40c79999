%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers on this node which alarms of an entity type have failed, and when each may run
%% again.  Nothing of it is stored, so a deploy tries every alarm with its new code at once.
-module(holt_alarm_table).

%% For entities
-export([failed_alarm/2, alarm_failed/4, alarm_paused/5]).
%% For holt_entity_alarms
-export([new/1, claim/4, postpone/4, is_attended/3, wake_failed/4, paused/1, purge/1]).

-type config() :: holt_entity_config:config().

%% A row is `{{failed | claimed | later, Id, Due}, Backoff | none, NotBefore, ForgetAt}', in Unix
%% milliseconds, or `{{alarm, Id}, Due, NotBefore, ForgetAt}' for an entity's own failure, or
%% `{{paused, Id, Key}, none, NotBefore, ForgetAt}' for a pause that the entity has stored.
-spec new(config()) -> ok.
new(#{backoff := Table}) ->
    Table = ets:new(Table, [named_table, public]),
    ok.

%% @doc Returns the alarm whose handler has last failed, and the earliest time at which it may run.
-spec failed_alarm(config(), Id :: term()) -> {Due :: integer(), NotBefore :: integer()} | none.
failed_alarm(#{backoff := Table}, Id) ->
    case ets:lookup(Table, {alarm, Id}) of
        [{_, Due, NotBefore, _}] -> {Due, NotBefore};
        [] -> none
    end.

%% @doc Makes an alarm pause whose handler has failed.  Only that lets requests go ahead of it.
-spec alarm_failed(config(), Id :: term(), Due :: integer(), Why :: term()) -> ok.
alarm_failed(#{backoff := Table} = Config, Id, Due, Why) ->
    ok = failed(entity, Config, Id, Due, Why),
    NotBefore = not_before(Config, {failed, Id, Due}),
    true = ets:insert(Table, {{alarm, Id}, Due, NotBefore, NotBefore}),
    note_stuck(Config, Id, Due, Why).

%% @doc Reports the failure of an alarm whose pause is in its row ({@link holt_entity_schedule}).
-spec alarm_paused(config(), Id :: term(), Alarm, Why :: term(), Figures :: map()) -> ok when
    Alarm :: {holt_entity_schedule:key(), Due :: integer()}.
alarm_paused(#{name := Name, backoff := Table} = Config, Id, {Key, Due}, Why, Figures) ->
    #{failures := Failures, backoff_ms := Ms} = Figures,
    Item = holt_entity_repair:item(Key, Due),
    NotBefore = os:system_time(millisecond) + Ms,
    true = ets:insert(Table, {{paused, Id, Key}, none, NotBefore, NotBefore}),
    ok = note_stuck(Config, Id, Item, Why, {Failures, NotBefore}),
    holt_entity_log:alarm_paused(Name, Id, Key, Why, Figures).

%% @doc Returns the entities that have stored a pause on this node, which may not be over.
-spec paused(config()) -> [Id :: term()].
paused(#{backoff := Table}) ->
    Ids = ets:select(Table, [{{{paused, '$1', '_'}, '_', '_', '_'}, [], ['$1']}]),
    maps:keys(maps:from_keys(Ids, [])).

%% @doc Makes the poller pause after it has failed to wake an entity.  If the handler has failed on
%% this node, the entity has listed that.  After a timeout the handler may still be running.
-spec wake_failed(config(), Id :: term(), Due :: integer(), Why :: term()) -> ok.
wake_failed(#{name := Name} = Config, Id, Due, Why) ->
    case holt_target_entity:is_outage({Name, Id}, Why) of
        true -> ok = failed(outage, Config, Id, Due, Why);
        false -> ok = failed(entity, Config, Id, Due, Why)
    end,
    case Why =/= timeout andalso failed_alarm(Config, Id) of
        none -> note_stuck(Config, Id, Due, Why);
        _ListedOrRunning -> ok
    end.

-spec note_stuck(config(), Id :: term(), Due :: integer(), Why :: term()) -> ok.
note_stuck(Config, Id, Due, Why) ->
    Backoff = backoff(Config, Id, Due),
    Pause = {holt_alarm_backoff:failures(Backoff), holt_alarm_backoff:not_before(Backoff)},
    note_stuck(Config, Id, {alarm, Due}, Why, Pause).

-spec note_stuck(config(), Id :: term(), holt_entity_repair:item(), Why :: term(), Pause) -> ok when
    Pause :: {Failures :: pos_integer(), NotBefore :: integer()}.
note_stuck(#{name := Name}, Id, Item, Why, {Failures, NotBefore}) ->
    Failure = #{receiver => {Name, Id}, waiting => 0, why => Why, next_attempt => NotBefore},
    holt_entity_stuck:note({{Name, Id}, Item}, Failures, Failure).

%% @doc Returns whether the caller is to wake an entity, and keeps others from it for this time.
-spec claim(config(), Id :: term(), Due :: integer(), Ms :: pos_integer()) -> boolean().
claim(#{backoff := Table} = Config, Id, Due, Ms) ->
    Now = os:system_time(millisecond),
    Times = [not_before(Config, {Kind, Id, Due}) || Kind <- [failed, claimed, later]],
    lists:max(Times) =< Now andalso
        ets:insert(Table, {{claimed, Id, Due}, none, Now + Ms, Now + Ms}).

%% @doc Keeps the pollers for this time from waking an entity that is at work on its row.
-spec postpone(config(), Id :: term(), Due :: integer(), Ms :: non_neg_integer()) -> true.
postpone(#{backoff := Table}, Id, Due, Ms) ->
    Until = os:system_time(millisecond) + Ms,
    true = ets:insert(Table, {{later, Id, Due}, none, Until, forget_at(Until)}),
    ets:delete(Table, {claimed, Id, Due}).

%% @doc Returns whether the entity of a due row is at work on it, and has no alarm that fails.
-spec is_attended(config(), Id :: term(), Due :: integer()) -> boolean().
is_attended(#{backoff := Table}, Id, Due) ->
    ets:member(Table, {later, Id, Due}) andalso not ets:member(Table, {failed, Id, Due}).

-spec failed(holt_alarm_backoff:cause(), config(), Id :: term(), Due :: integer(), term()) -> ok.
failed(Cause, #{backoff := Table, poll_ms := PollMs} = Config, Id, Due, Why) ->
    Now = os:system_time(millisecond),
    true = ets:delete(Table, {claimed, Id, Due}),
    case holt_alarm_backoff:failed(Cause, Now, {PollMs, make_ref()}, backoff(Config, Id, Due)) of
        {pause, Ms, Backoff} ->
            true = ets:insert(Table, {{failed, Id, Due}, Backoff, Now + Ms, forget_at(Now + Ms)}),
            Failures = holt_alarm_backoff:failures(Backoff),
            report(Config, Id, Why, #{count => 1, failures => Failures, backoff_ms => Ms});
        duplicate ->
            ok
    end.

-spec forget_at(NotBefore :: integer()) -> integer().
forget_at(NotBefore) ->
    NotBefore + holt_alarm_backoff:longest_ms().

%% After a timeout the handler may still be running.
-spec report(config(), Id :: term(), Why :: term(), Measurements :: map()) -> ok.
report(_Config, _Id, timeout, _Measurements) ->
    ok;
report(#{name := Name}, Id, Why, Measurements) ->
    holt_entity_log:event(Name, Id, alarm_failure, Measurements, #{reason => Why}).

-spec purge(config()) -> ok.
purge(#{backoff := Table}) ->
    IsOld = {'<', '$1', os:system_time(millisecond)},
    _ = ets:select_delete(Table, [{{'_', '_', '_', '$1'}, [IsOld], [true]}]),
    holt_entity_stuck:purge().

-spec not_before(config(), {failed | claimed | later, Id :: term(), Due :: integer()}) -> integer().
not_before(#{backoff := Table}, {_, _, Due} = Key) ->
    case ets:lookup(Table, Key) of
        [{_, _, NotBefore, _}] -> NotBefore;
        [] -> Due
    end.

-spec backoff(config(), Id :: term(), Due :: integer()) -> holt_alarm_backoff:backoff().
backoff(#{backoff := Table}, Id, Due) ->
    case ets:lookup(Table, {failed, Id, Due}) of
        [{_, Backoff, _, _}] -> Backoff;
        [] -> holt_alarm_backoff:new(Due)
    end.
