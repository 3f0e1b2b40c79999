%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What an entity still knows of the batches of ordinary casts whose receipts have expired.
%%
%% A batch may wait for hours and then be repeated, when the row's horizon has long passed its
%% ticket ({@link holt_entity_row}).  But a node has only one batch under way to an entity.  So the
%% last batch of each node is enough to tell a new ticket from one that may have been applied.
%%
%% ```
%%   {holt, batches}  =>  {Floor, <<Deadline:48, Node:32, Digest:32, Count:16, ...>>}
%% '''
%%
%% `Floor' is the latest deadline among the batches that may be missing here.  A stored row may
%% lack this entry, and the horizon is the floor then.
-module(holt_last_batches).

-export([from_entries/1, to_entries/1, find/2, add/4]).

-export_type([batches/0]).

-define(KEY, {holt, batches}).
%% A row keeps so many batches of any age, and more only while they are recent.
-define(OLD_MAX, 8).
-define(RECENT_MAX, 256).
-define(RECENT_MS, 86400000).
%% In the place of a count that had no room in its row.
-define(UNKNOWN, 16#FFFF).

%% The latest batch comes first.
-type batches() :: {Floor :: integer(), Batches :: binary()} | none.
-type batch() :: {Deadline :: integer(), Node :: integer(), Digest :: binary(), Count :: integer()}.
-type ticket() :: holt_entity_row:ticket().

-spec from_entries(map()) -> batches().
from_entries(#{?KEY := {Floor, <<_/binary>>} = Batches}) when is_integer(Floor) -> Batches;
from_entries(_Entries) -> none.

-spec to_entries(batches()) -> map().
to_entries(none) -> #{};
to_entries(Batches) -> #{?KEY => Batches}.

%% @doc Returns what is known of a ticket that has no receipt, and lies before the horizon.
-spec find(ticket(), batches()) -> holt_entity_row:receipt() | new | expired.
find(_Ticket, none) ->
    expired;
find({Deadline, _} = Ticket, {Floor, Encoded}) ->
    case batch(Ticket, deferred) of
        {_, Node, Digest, _} ->
            Own = [Batch || {_, Its, _, _} = Batch <- decode(Encoded), Its =:= Node],
            case {lists:keyfind(Digest, 3, Own), Own} of
                {{Deadline, _, _, ?UNKNOWN}, _} -> deferred;
                {{Deadline, _, _, Count}, _} -> {reply, Count};
                {_, [{Later, _, _, _} | _]} when Later > Deadline -> expired;
                _ when Deadline =< Floor -> expired;
                _ -> new
            end;
        call ->
            expired
    end.

%% @doc Takes the receipts that expire in a row with this horizon.
-spec add(holt_entity_receipts:receipts(), Horizon :: integer(), UnixMs :: integer(), batches()) ->
    batches().
add(Expired, _Horizon, _Now, Batches) when map_size(Expired) =:= 0 ->
    Batches;
add(Expired, Horizon, Now, none) ->
    add(Expired, Horizon, Now, {Horizon, <<>>});
add(Expired, _Horizon, Now, {Floor, Encoded}) ->
    New = [Batch || {_, _, _, _} = Batch <- maps:values(maps:map(fun batch/2, Expired))],
    All = lists:foldl(fun replace/2, decode(Encoded), New),
    {Kept, Dropped} = limit(last_of_each_node(All), Now),
    {lists:max([Floor | [Deadline || {Deadline, _, _, _} <- Dropped]]), encode(Kept)}.

-spec batch(ticket(), holt_entity_row:receipt()) -> batch() | call.
batch({Deadline, _} = Ticket, Receipt) ->
    case holt_cast_ticket:origin(Ticket) of
        {ok, Node} ->
            <<Digest:4/binary, _/binary>> =
                erlang:md5(term_to_binary(Ticket, [{minor_version, 2}])),
            {Deadline, erlang:phash2(Node, 1 bsl 32), Digest, count(Receipt)};
        error ->
            call
    end.

-spec count(holt_entity_row:receipt()) -> non_neg_integer().
count({reply, Count}) -> min(Count, ?UNKNOWN);
count(deferred) -> ?UNKNOWN.

%% The count of a batch grows while the entity handles it.
-spec replace(batch(), [batch()]) -> [batch()].
replace({Deadline, Node, Digest, _} = Batch, All) ->
    [Batch | [Other || {D, N, G, _} = Other <- All, {D, N, G} =/= {Deadline, Node, Digest}]].

%% A node may have sent several batches in its last millisecond.
-spec last_of_each_node([batch()]) -> LatestFirst :: [batch()].
last_of_each_node(All) ->
    Sorted = lists:sort(All),
    Last = maps:from_list([{Node, Deadline} || {Deadline, Node, _, _} <- Sorted]),
    lists:reverse([B || {Deadline, Node, _, _} = B <- Sorted, Deadline =:= map_get(Node, Last)]).

-spec limit([batch()], UnixMs :: integer()) -> {Kept :: [batch()], Dropped :: [batch()]}.
limit(All, Now) ->
    Recent = [Deadline || {Deadline, _, _, _} <- All, Deadline > Now - ?RECENT_MS],
    lists:split(lists:min([max(length(Recent), ?OLD_MAX), ?RECENT_MAX, length(All)]), All).

-spec encode([batch()]) -> binary().
encode(All) ->
    <<<<Ms:48, Node:32, Digest/binary, Count:16>> || {Ms, Node, Digest, Count} <- All>>.

-spec decode(binary()) -> [batch()].
decode(Encoded) ->
    [{Ms, Node, Digest, Count} || <<Ms:48, Node:32, Digest:4/binary, Count:16>> <= Encoded].
