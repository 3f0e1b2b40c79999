%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Grants a number of places to entities, in the order in which they have asked.  Each has at
%% most one place, or one entry in the queue.
%%
%% An entity may stop while it waits, as when its state expires or a call crashes it.  Its entry
%% then stays vacant for its successor, until its turn has come.
%%
%% Tasks for which the queue is too long come back after a pause.  They get times one after another,
%% so that a few come back soon and many come back at a steady rate.
-module(holt_place_queue).

-export([new/1, ask/3, leave/2, grant/1, is_placed/2, waiting/2, put_off/3]).

-export_type([queue/0, kind/0, work/0]).

%% The shortest pause of a task that has been put off before, and the time between two such tasks.
%% Each of them costs a write if the queue is still too long.
-define(PAUSE_MS, 2000).
-define(SPACING_MS, 10).

-type kind() :: alarm | cast.
%% What an entity asks for, and the key that its successor has too.
-type work() :: {kind(), Key :: term()}.
-type number_in_line() :: non_neg_integer().

-record(queue, {
    free :: non_neg_integer(),
    entities = #{} :: #{term() => placed | number_in_line()},
    entries = gb_trees:empty() ::
        gb_trees:tree(number_in_line(), {waiting, Entity :: term(), work()} | {vacant, term()}),
    vacancies = #{} :: #{Key :: term() => number_in_line()},
    counts = #{alarm => 0, cast => 0} :: #{kind() => non_neg_integer()},
    next = 0 :: non_neg_integer(),
    %% When the last task that has been put off comes back.
    back_at = none :: integer() | none
}).

-opaque queue() :: #queue{}.

-spec new(Places :: pos_integer()) -> queue().
new(Places) ->
    #queue{free = Places}.

%% @doc Adds an entity that has neither a place nor an entry.
-spec ask(Entity :: term(), work(), queue()) -> queue().
ask(Entity, {Kind, Key} = Work, #queue{entities = Entities, vacancies = Vacancies} = Queue) ->
    Number = maps:get(Key, Vacancies, Queue#queue.next),
    Longer = Queue#queue{
        entities = Entities#{Entity => Number},
        entries = gb_trees:enter(Number, {waiting, Entity, Work}, Queue#queue.entries),
        vacancies = maps:remove(Key, Vacancies),
        next = Queue#queue.next + 1
    },
    count(Kind, 1, Longer).

%% @doc Removes an entity, and frees its place if it has one.
-spec leave(Entity :: term(), queue()) -> queue().
leave(Entity, #queue{entities = Entities, free = Free} = Queue) ->
    case maps:take(Entity, Entities) of
        {placed, Others} -> Queue#queue{entities = Others, free = Free + 1};
        {Number, Others} -> vacate(Number, Queue#queue{entities = Others});
        error -> Queue
    end.

%% Two copies of an entity leave only one vacancy.
-spec vacate(number_in_line(), queue()) -> queue().
vacate(Number, #queue{entries = Entries, vacancies = Vacancies} = Before) ->
    {{waiting, _, {Kind, Key}}, Others} = gb_trees:take(Number, Entries),
    Queue = count(Kind, -1, Before),
    case Vacancies of
        #{Key := _} ->
            Queue#queue{entries = Others};
        #{} ->
            Vacant = gb_trees:update(Number, {vacant, Key}, Entries),
            Queue#queue{entries = Vacant, vacancies = Vacancies#{Key => Number}}
    end.

%% @doc Gives the free places to the first entities in the queue, and returns those.
-spec grant(queue()) -> {Granted :: [term()], queue()}.
grant(#queue{free = Free, entities = Entities, entries = Entries} = Queue) ->
    case Free > 0 andalso not gb_trees:is_empty(Entries) andalso gb_trees:take_smallest(Entries) of
        {_, {waiting, Entity, {Kind, _}}, Later} ->
            Placed = Queue#queue{free = Free - 1, entities = Entities#{Entity := placed}},
            {Others, Last} = grant(count(Kind, -1, Placed#queue{entries = Later})),
            {[Entity | Others], Last};
        {_, {vacant, Key}, Later} ->
            Vacancies = maps:remove(Key, Queue#queue.vacancies),
            grant(Queue#queue{entries = Later, vacancies = Vacancies});
        false ->
            {[], Queue}
    end.

-spec count(kind(), -1 | 1, queue()) -> queue().
count(Kind, Change, #queue{counts = Counts} = Queue) ->
    Queue#queue{counts = Counts#{Kind := map_get(Kind, Counts) + Change}}.

-spec is_placed(Entity :: term(), queue()) -> boolean().
is_placed(Entity, #queue{entities = Entities}) ->
    maps:get(Entity, Entities, none) =:= placed.

-spec waiting(kind(), queue()) -> non_neg_integer().
waiting(Kind, #queue{counts = Counts}) ->
    map_get(Kind, Counts).

%% @doc Returns the pause of a task for which the queue is too long.
-spec put_off(MaxMs :: pos_integer(), NowMs :: integer(), queue()) -> {pos_integer(), queue()}.
put_off(MaxMs, Now, #queue{back_at = none} = Queue) ->
    put_off(MaxMs, Now, Queue#queue{back_at = Now});
put_off(MaxMs, Now, #queue{back_at = Last} = Queue) ->
    case max(?PAUSE_MS, Last + ?SPACING_MS - Now) of
        Ms when Ms =< MaxMs -> {Ms, Queue#queue{back_at = Now + Ms}};
        _Longer -> {MaxMs, Queue}
    end.
