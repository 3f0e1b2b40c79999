%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers on this node which alarms of an entity type have failed, and when each may run
%% again.  Nothing of it is stored, so a deploy tries every alarm with its new code at once.
-module(holt_alarm_backoff).

-export([new/1, not_before/3, claim/4, postpone/4, is_attended/3, failed/4, purge/1]).

-define(BACKOFF_MS_MAX, 300000).

-type config() :: holt_entity_config:config().

%% A row is `{{failed | claimed | later, Id, Due}, Failures, NotBefore, ForgetAt}', in Unix
%% milliseconds.
-spec new(config()) -> ok.
new(#{backoff := Table}) ->
    Table = ets:new(Table, [named_table, public]),
    ok.

%% @doc Returns the earliest time at which an alarm may run.
-spec not_before(config(), Id :: term(), Due :: integer()) -> integer().
not_before(Config, Id, Due) ->
    element(2, find(Config, {failed, Id, Due})).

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

%% @doc Makes an alarm pause, four times as long as before.  The entity and its poller may both
%% report one failure, and only the first report counts.
-spec failed(config(), Id :: term(), Due :: integer(), Why :: term()) -> ok.
failed(#{backoff := Table, poll_ms := PollMs} = Config, Id, Due, Why) ->
    Now = os:system_time(millisecond),
    true = ets:delete(Table, {claimed, Id, Due}),
    case find(Config, {failed, Id, Due}) of
        {Failures, NotBefore} when NotBefore =< Now; Failures =:= 0 ->
            Ms = pause(Failures, PollMs),
            Row = {{failed, Id, Due}, Failures + 1, Now + Ms, Now + Ms + ?BACKOFF_MS_MAX},
            true = ets:insert(Table, Row),
            report(Config, Id, Why, #{count => 1, failures => Failures + 1, backoff_ms => Ms});
        _Reported ->
            ok
    end.

%% The jitter spreads alarms that have failed together.
-spec pause(Failures :: non_neg_integer(), PollMs :: pos_integer()) -> pos_integer().
pause(Failures, PollMs) ->
    Ms = min(PollMs bsl min(2 * Failures, 20), ?BACKOFF_MS_MAX),
    Ms - erlang:phash2(make_ref(), max(1, Ms div 4)).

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
    ok.

-spec find(config(), {failed | claimed | later, Id :: term(), Due :: integer()}) ->
    {Failures :: non_neg_integer(), NotBefore :: integer()}.
find(#{backoff := Table}, {_, _, Due} = Key) ->
    case ets:lookup(Table, Key) of
        [{_, Failures, NotBefore, _}] -> {Failures, NotBefore};
        [] -> {0, Due}
    end.
