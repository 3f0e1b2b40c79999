%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a row next needs its entity.  The store indexes that time, and
%% {@link holt_entity_alarms} wakes the entity then: for its alarm, for casts that a lost node has
%% left, or to remove the row.
-module(holt_entity_due).

-export([of_row/3, of_placeholder/0, time_of_change/1]).
-export([keep_for/2, is_expired/2, is_needless/1, may_be_blank/1]).

%% An entity that lives has dealt with its casts by then.
-define(CASTS_MS, 2000).
%% A blank row keeps its horizon for longer than an outdated sender tries to deliver.
-define(LINGER_MS, 6000).
%% It keeps a reply until its caller's deadline, but no longer than this.
-define(REPLY_MS_MAX, 60000).
%% The time of a blank row has these bits set, so a listing has to read few other rows.
-define(BLANK_BITS, 255).
%% A placeholder that its save has not filled by then is removed.
-define(PLACEHOLDER_MS, 5000).
%% The indexed time of an expiry changes so many times in `expire_ms'.
-define(EXPIRY_STEPS, 8).
%% The time of a change is rounded up by at most this share of `expire_ms', and at most this time.
-define(CHANGE_STEPS, 10000).
-define(CHANGE_MS_MAX, 1000).

-type row() :: holt_entity_row:row().

-spec of_row(row(), Id :: term(), holt_entity_config:config()) -> holt_store:due().
of_row(#{marks := #{blank := true}} = Row, _Id, _Config) ->
    of_blank_row(Row) bor ?BLANK_BITS;
of_row(#{alarm := Alarm, outbox := Outbox}, _Id, _Config) when map_size(Outbox) > 0 ->
    earlier(Alarm, now_ms() + ?CASTS_MS);
of_row(#{alarm := none, marks := #{changed := ChangedMs}}, Id, #{expire_ms := Ms} = Config) when
    is_integer(Ms)
->
    case holt_entity_store:is_postgres(map_get(store, Config)) of
        true -> of_expiry(ChangedMs + Ms, max(1, Ms div ?EXPIRY_STEPS), Id);
        false -> ChangedMs + Ms
    end;
of_row(#{alarm := Alarm}, _Id, _Config) ->
    Alarm.

%% A save that changes an indexed column costs PostgreSQL several times as much.  So the time is
%% rounded down, and the entity stores the exact one when it is woken early.  Each id has steps of
%% its own, or all rows of a step would be woken at once.
-spec of_expiry(ExactMs :: integer(), StepMs :: pos_integer(), Id :: term()) -> integer().
of_expiry(ExactMs, StepMs, Id) ->
    Offset = erlang:phash2(Id, min(StepMs, 1 bsl 32)),
    Rounded = ExactMs - (ExactMs + Offset) rem StepMs,
    case Rounded > now_ms() of
        true -> Rounded;
        false -> ExactMs
    end.

%% @doc Returns the time from which a state that changes now expires.  It ends the row, and
%% PostgreSQL logs a row up to its last changed byte, so the saves of a busy entity share one.
-spec time_of_change(ExpireMs :: pos_integer()) -> integer().
time_of_change(ExpireMs) ->
    StepMs = max(1, min(ExpireMs div ?CHANGE_STEPS, ?CHANGE_MS_MAX)),
    (now_ms() + StepMs - 1) div StepMs * StepMs.

-spec of_placeholder() -> non_neg_integer().
of_placeholder() ->
    (now_ms() + ?PLACEHOLDER_MS) bor ?BLANK_BITS.

-spec of_blank_row(row()) -> non_neg_integer().
of_blank_row(#{marks := Marks, outbox := Outbox, inbox := Inbox}) ->
    case map_size(Outbox) + holt_entity_inbox:count(Inbox) of
        0 -> max(holt_entity_inbox:closed_ms(Inbox) + ?LINGER_MS, maps:get(kept, Marks, 0));
        _ -> now_ms() + ?CASTS_MS
    end.

-spec earlier(holt_store:due(), integer()) -> integer().
earlier(none, Ms) -> Ms;
earlier(Alarm, Ms) -> min(Alarm, Ms).

%% @doc Keeps a blank row while the callers of these tickets may repeat their calls.
-spec keep_for([holt_entity_row:ticket()], row()) -> row().
keep_for([_ | _] = Tickets, #{marks := #{blank := true} = Marks} = Row) ->
    {Deadline, _} = lists:max(Tickets),
    Until = min(Deadline, now_ms() + ?REPLY_MS_MAX),
    Row#{marks := Marks#{kept => max(Until, maps:get(kept, Marks, 0))}};
keep_for(_Tickets, Row) ->
    Row.

-spec is_expired(row(), ExpireMs :: timeout()) -> boolean().
is_expired(#{alarm := none, marks := #{changed := ChangedMs}, outbox := Outbox}, ExpireMs) ->
    is_integer(ExpireMs) andalso map_size(Outbox) =:= 0 andalso ChangedMs + ExpireMs =< now_ms();
is_expired(_Row, _ExpireMs) ->
    false.

%% @doc Returns whether a row holds nothing that is still needed.
-spec is_needless(row()) -> boolean().
is_needless(#{marks := #{blank := true}} = Row) -> of_blank_row(Row) bor ?BLANK_BITS =< now_ms();
is_needless(_Row) -> false.

%% @doc Returns whether a row that is due at this time could be blank.
-spec may_be_blank(holt_store:due()) -> boolean().
may_be_blank(none) -> false;
may_be_blank(Due) -> Due band ?BLANK_BITS =:= ?BLANK_BITS.

-spec now_ms() -> integer().
now_ms() ->
    os:system_time(millisecond).
