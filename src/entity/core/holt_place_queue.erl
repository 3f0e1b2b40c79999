%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Grants a number of places to entities, in the order in which they have asked.  Each has at
%% most one place, or one entry in the queue.
-module(holt_place_queue).

-export([new/1, ask/3, leave/2, grant/1, is_placed/2, waiting/2]).

-export_type([queue/0, kind/0]).

-type kind() :: alarm | cast.
-type entry() :: {Number :: non_neg_integer(), Entity :: term(), kind()}.

-record(queue, {
    free :: non_neg_integer(),
    entities = #{} :: #{term() => placed | entry()},
    entries = gb_sets:new() :: gb_sets:set(entry()),
    counts = #{alarm => 0, cast => 0} :: #{kind() => non_neg_integer()},
    next = 0 :: non_neg_integer()
}).

-opaque queue() :: #queue{}.

-spec new(Places :: pos_integer()) -> queue().
new(Places) ->
    #queue{free = Places}.

%% @doc Adds an entity that has neither a place nor an entry.
-spec ask(Entity :: term(), kind(), queue()) -> queue().
ask(Entity, Kind, #queue{entities = Entities, entries = Entries, next = Number} = Queue) ->
    Entry = {Number, Entity, Kind},
    Longer = Queue#queue{
        entities = Entities#{Entity => Entry},
        entries = gb_sets:insert(Entry, Entries),
        next = Number + 1
    },
    count(Kind, 1, Longer).

%% @doc Removes an entity, and frees its place if it has one.
-spec leave(Entity :: term(), queue()) -> queue().
leave(Entity, #queue{entities = Entities, free = Free} = Queue) ->
    case maps:take(Entity, Entities) of
        {placed, Others} -> Queue#queue{entities = Others, free = Free + 1};
        {Entry, Others} -> remove(Entry, Queue#queue{entities = Others});
        error -> Queue
    end.

%% @doc Gives the free places to the first entities in the queue, and returns those.
-spec grant(queue()) -> {Granted :: [term()], queue()}.
grant(#queue{free = Free, entities = Entities, entries = Entries} = Queue) ->
    case Free > 0 andalso not gb_sets:is_empty(Entries) of
        true ->
            {_, Entity, _} = First = gb_sets:smallest(Entries),
            Placed = Queue#queue{free = Free - 1, entities = Entities#{Entity := placed}},
            {Others, Last} = grant(remove(First, Placed)),
            {[Entity | Others], Last};
        false ->
            {[], Queue}
    end.

-spec remove(entry(), queue()) -> queue().
remove({_, _, Kind} = Entry, #queue{entries = Entries} = Queue) ->
    count(Kind, -1, Queue#queue{entries = gb_sets:delete(Entry, Entries)}).

-spec count(kind(), -1 | 1, queue()) -> queue().
count(Kind, Change, #queue{counts = Counts} = Queue) ->
    Queue#queue{counts = Counts#{Kind := map_get(Kind, Counts) + Change}}.

-spec is_placed(Entity :: term(), queue()) -> boolean().
is_placed(Entity, #queue{entities = Entities}) ->
    maps:get(Entity, Entities, none) =:= placed.

-spec waiting(kind(), queue()) -> non_neg_integer().
waiting(Kind, #queue{counts = Counts}) ->
    map_get(Kind, Counts).
