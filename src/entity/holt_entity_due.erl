%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a row next needs its entity.  The store indexes that time, and
%% {@link holt_entity_alarms} wakes the entity then: for its alarm, for casts that a lost node has
%% left, or to remove the row.
-module(holt_entity_due).

-export([of_row/2, keep_for/2, is_expired/2, is_needless/1, may_be_blank/1]).

%% An entity that lives has dealt with its casts by then.
-define(CASTS_MS, 2000).
%% A blank row keeps its horizon for longer than an outdated sender tries to deliver.
-define(LINGER_MS, 6000).
%% It keeps a reply until its caller's deadline, but no longer than this.
-define(REPLY_MS_MAX, 60000).
%% The time of a blank row has these bits set, so a listing has to read few other rows.
-define(BLANK_BITS, 255).

-type row() :: holt_entity_row:row().

-spec of_row(row(), ExpireMs :: timeout()) -> holt_store:due().
of_row(#{marks := #{blank := true}} = Row, _ExpireMs) ->
    of_blank_row(Row) bor ?BLANK_BITS;
of_row(#{alarm := Alarm, outbox := Outbox}, _ExpireMs) when map_size(Outbox) > 0 ->
    earlier(Alarm, now_ms() + ?CASTS_MS);
of_row(#{alarm := none, marks := #{changed := ChangedMs}}, ExpireMs) when is_integer(ExpireMs) ->
    ChangedMs + ExpireMs;
of_row(#{alarm := Alarm}, _ExpireMs) ->
    Alarm.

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
is_needless(#{marks := #{blank := true}} = Row) -> of_row(Row, infinity) =< now_ms();
is_needless(_Row) -> false.

%% @doc Returns whether a row that is due at this time could be blank.
-spec may_be_blank(holt_store:due()) -> boolean().
may_be_blank(none) -> false;
may_be_blank(Due) -> Due band ?BLANK_BITS =:= ?BLANK_BITS.

-spec now_ms() -> integer().
now_ms() ->
    os:system_time(millisecond).
