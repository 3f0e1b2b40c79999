%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers on this node which alarms of an entity type have failed, and when each may run
%% again.  Nothing of it is stored, so a deploy tries every alarm with its new code at once.
-module(holt_alarm_table).

%% For entities
-export([failed_alarm/2, alarm_failed/4]).
%% For holt_entity_alarms
-export([new/1, claim/4, postpone/4, is_attended/3, wake_failed/4, purge/1]).

-define(BACKOFF_MS_MAX, 300000).

-type config() :: holt_entity_config:config().

%% A row is `{{failed | claimed | later, Id, Due}, Failures, NotBefore, ForgetAt}', in Unix
%% milliseconds, or `{{alarm, Id}, Due, NotBefore, ForgetAt}' for an entity's own failure.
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
    ok = failed(Config, Id, Due, Why),
    {_Failures, NotBefore} = find(Config, {failed, Id, Due}),
    true = ets:insert(Table, {{alarm, Id}, Due, NotBefore, NotBefore}),
    note_stuck(Config, Id, Due, Why).

%% @doc Makes the poller pause after it has failed to wake an entity.  If the handler has failed on
%% this node, the entity has listed that.  After a timeout the handler may still be running.
-spec wake_failed(config(), Id :: term(), Due :: integer(), Why :: term()) -> ok.
wake_failed(Config, Id, Due, Why) ->
    ok = failed(Config, Id, Due, Why),
    case Why =/= timeout andalso failed_alarm(Config, Id) of
        none -> note_stuck(Config, Id, Due, Why);
        _ListedOrRunning -> ok
    end.

-spec note_stuck(config(), Id :: term(), Due :: integer(), Why :: term()) -> ok.
note_stuck(#{name := Name} = Config, Id, Due, Why) ->
    {Failures, NotBefore} = find(Config, {failed, Id, Due}),
    Failure = #{receiver => {Name, Id}, waiting => 0, why => Why, next_attempt => NotBefore},
    holt_entity_stuck:note({{Name, Id}, {alarm, Due}}, Failures, Failure).

%% @doc Returns whether the caller is to wake an entity, and keeps others from it for this time.
-spec claim(config(), Id :: term(), Due :: integer(), Ms :: pos_integer()) -> boolean().
claim(#{backoff := Table} = Config, Id, Due, Ms) ->
    Now = os:system_time(millisecond),
    Times = [element(2, find(Config, {Kind, Id, Due})) || Kind <- [failed, claimed, later]],
    lists:max(Times) =< Now andalso ets:insert(Table, {{claimed, Id, Due}, 0, Now + Ms, Now + Ms}).

%% @doc Keeps the pollers for this time from waking an entity that is at work on its row.
-spec postpone(config(), Id :: term(), Due :: integer(), Ms :: non_neg_integer()) -> true.
postpone(#{backoff := Table}, Id, Due, Ms) ->
    Until = os:system_time(millisecond) + Ms,
    true = ets:insert(Table, {{later, Id, Due}, 0, Until, Until + ?BACKOFF_MS_MAX}),
    ets:delete(Table, {claimed, Id, Due}).

%% @doc Returns whether the entity of a due row is at work on it, and has no alarm that fails.
-spec is_attended(config(), Id :: term(), Due :: integer()) -> boolean().
is_attended(#{backoff := Table}, Id, Due) ->
    ets:member(Table, {later, Id, Due}) andalso not ets:member(Table, {failed, Id, Due}).

%% Makes an alarm pause, four times as long as before.  The entity and its poller may both report
%% one failure, and only the first report counts.
-spec failed(config(), Id :: term(), Due :: integer(), Why :: term()) -> ok.
failed(#{backoff := Table, poll_ms := PollMs} = Config, Id, Due, Why) ->
    Now = os:system_time(millisecond),
    true = ets:delete(Table, {claimed, Id, Due}),
    case find(Config, {failed, Id, Due}) of
        {Failures, NotBefore} when NotBefore =< Now; Failures =:= 0 ->
            Longest = holt_backoff:pause(Failures, {PollMs, 4, ?BACKOFF_MS_MAX}),
            Ms = holt_backoff:jitter(Longest, make_ref()),
            Row = {{failed, Id, Due}, Failures + 1, Now + Ms, Now + Ms + ?BACKOFF_MS_MAX},
            true = ets:insert(Table, Row),
            report(Config, Id, Why, #{count => 1, failures => Failures + 1, backoff_ms => Ms});
        _Reported ->
            ok
    end.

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

-spec find(config(), {failed | claimed | later, Id :: term(), Due :: integer()}) ->
    {Failures :: non_neg_integer(), NotBefore :: integer()}.
find(#{backoff := Table}, {_, _, Due} = Key) ->
    case ets:lookup(Table, Key) of
        [{_, Failures, NotBefore, _}] -> {Failures, NotBefore};
        [] -> {0, Due}
    end.
