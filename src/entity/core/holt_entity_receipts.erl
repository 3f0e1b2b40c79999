%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the receipts in an entity's row ({@link holt_entity_row}) few and small.
%%
%% A ticket is the id and deadline of a request that may be repeated, and a receipt is its record.
%%
%% A caller returns its ticket when it has the reply, and the receipt then leaves the row.  One that
%% is not returned expires.  A reply for which there is no room is left out, and its ticket stays.
-module(holt_entity_receipts).

-export([find/2, add/4, without_replies/1, encode/3, is_crowded/1, is_worth_a_write/3]).

-export_type([receipts/0]).

%% A receipt outlasts its caller's deadline by this time, which covers the offset between clocks.
-define(SKEW_MS, 60000).
-define(REPLIES_BYTES_MAX, (256 bsl 10)).
%% A returned receipt that is smaller and expires sooner may stay in the row of a passive entity.
-define(SMALL_BYTES, 1024).
-define(SOON_MS, 300000).

-type row() :: holt_entity_row:row().
-type ticket() :: holt_entity_row:ticket().
-type receipts() :: #{ticket() => holt_entity_row:receipt()}.

%% @doc Returns what is known of an earlier attempt of a request.
-spec find(ticket(), row()) -> holt_entity_row:receipt() | new | expired.
find({Deadline, _} = Ticket, #{receipts := Receipts, horizon := Horizon, inbox := Inbox}) ->
    case Receipts of
        #{Ticket := Receipt} -> Receipt;
        #{} when Deadline > Horizon -> new;
        #{} -> holt_last_batches:find(Ticket, holt_entity_inbox:batches(Inbox))
    end.

%% @doc Adds receipts, and removes those that have expired.  The horizon stays before the deadline
%% of a ticket that is waiting, since a later batch from its node would otherwise expire it.
-spec add(receipts(), UnixMs :: integer(), Waiting :: integer() | none, row()) -> row().
add(New, Now, Waiting, #{receipts := Old, horizon := Horizon, inbox := Inbox} = Row) ->
    Limit = min(Now - ?SKEW_MS, Waiting),
    Expired = [Ticket || {Deadline, _} = Ticket <- maps:keys(Old), Deadline < Limit],
    Earlier = holt_entity_inbox:batches(Inbox),
    Batches = holt_last_batches:add(maps:with(Expired, Old), Horizon, Now, Earlier),
    Row#{
        inbox := holt_entity_inbox:set_batches(Batches, Inbox),
        receipts := maps:merge(maps:without(Expired, Old), New),
        horizon := lists:max([Horizon | [Deadline || {Deadline, _} <- Expired]])
    }.

%% @doc Removes the replies to calls, which may show a deleted state.  Their callers may still
%% repeat them, so the row keeps the tickets until their deadlines.  The counts of casts stay.
-spec without_replies(row()) -> row().
without_replies(#{receipts := Receipts} = Row) ->
    Calls = [Ticket || Ticket <- maps:keys(Receipts), holt_cast_ticket:origin(Ticket) =:= error],
    Bare = Row#{receipts := maps:merge(Receipts, maps:from_keys(Calls, deferred))},
    holt_entity_due:keep([Deadline || {Deadline, _} <- Calls], Bare).

%% @doc Encodes a row with the replies that fit, those of the `New' receipts first.  Only the state
%% can be too large.
-spec encode(row(), New :: receipts(), Max :: pos_integer()) ->
    {ok, binary()} | {too_large, Bytes :: pos_integer()}.
encode(#{receipts := Receipts} = Row, New, Max) ->
    case erlang:external_size(Receipts) =< ?REPLIES_BYTES_MAX andalso holt_entity_row:encode(Row) of
        Data when byte_size(Data) =< Max -> {ok, Data};
        _Larger -> encode_fewer(Row, New, Max)
    end.

-spec encode_fewer(row(), New :: receipts(), Max :: pos_integer()) ->
    {ok, binary()} | {too_large, pos_integer()}.
encode_fewer(#{receipts := Receipts} = Row, New, Max) ->
    case byte_size(holt_entity_row:encode(Row#{receipts := #{}})) of
        Bytes when Bytes > Max ->
            {too_large, Bytes};
        Bytes ->
            Tickets = maps:from_keys(maps:keys(Receipts), deferred),
            Room = Max - Bytes - erlang:external_size(Tickets),
            {Kept, Left} = keep(maps:to_list(New), Tickets, Room),
            Older = lists:reverse(lists:sort(maps:to_list(maps:without(maps:keys(New), Receipts)))),
            {All, _} = keep(Older, Kept, min(Left, ?REPLIES_BYTES_MAX)),
            {ok, holt_entity_row:encode(Row#{receipts := All})}
    end.

-spec keep([{ticket(), holt_entity_row:receipt()}], receipts(), Room :: integer()) ->
    {receipts(), Left :: integer()}.
keep([], Kept, Room) ->
    {Kept, Room};
keep([{Ticket, Receipt} | Others], Kept, Room) ->
    case Room - erlang:external_size(Receipt) of
        Left when Left >= 0 -> keep(Others, Kept#{Ticket := Receipt}, Left);
        _ -> keep(Others, Kept, Room)
    end.

%% @doc Returns whether further replies could push out one that has yet to be stored.
-spec is_crowded(row()) -> boolean().
is_crowded(#{receipts := Receipts}) ->
    map_size(Receipts) > 0 andalso 2 * erlang:external_size(Receipts) > ?REPLIES_BYTES_MAX.

%% @doc Returns whether a receipt that its caller has returned should be gone from the store before
%% the entity stops.  Its successor cannot know of the return.
-spec is_worth_a_write(ticket(), holt_entity_row:receipt(), UnixMs :: integer()) -> boolean().
is_worth_a_write({Deadline, _}, Receipt, Now) ->
    Deadline > Now + ?SOON_MS orelse erlang:external_size(Receipt) > ?SMALL_BYTES.
