%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what a store has, without starting an entity or taking a token.  Runs in the caller.
-module(holt_entity_rows).

-export([list/2, count/2, peek/2]).

-type config() :: holt_entity_pages:config().
-type item() :: {holt_store:position(), IdOrPair :: term()}.

-define(COUNT_PAGE, 1000).

%% @doc Returns a page of ids, or of ids and states, and a cursor if more follow.
-spec list(config(), holt_entity_query:request()) -> holt_target:result().
list(Config, #{query := #{limit := Limit} = Query, cursors := Format}) ->
    Items = first(Config, Query#{limit := Limit + 1}),
    {Positions, Page} = lists:unzip(lists:sublist(Items, Limit)),
    case length(Items) > Limit of
        true -> {ok, {Page, holt_entity_cursor:encode(lists:last(Positions), Format)}};
        false -> {ok, {Page, none}}
    end.

%% Returns at least the query's limit of items, if there are so many.
-spec first(config(), holt_store:query()) -> [item()].
first(Config, #{limit := Limit} = Query) ->
    Step = fun(Entries, Earlier) ->
        Items = lists:reverse(items(Config, Query, Entries), Earlier),
        {Limit - length(Items), Items}
    end,
    case needs_scan(Config, Query) of
        true -> items(Config, Query, holt_entity_scan:first(Config, Query));
        false -> lists:reverse(holt_entity_scan:fold_selected(Config, Query, Step, []))
    end.

-spec needs_scan(config(), holt_store:query()) -> boolean().
needs_scan(Config, Query) ->
    holt_entity_query:is_by_field(Query) andalso holt_entity_scan:is_used(Config).

-spec items(config(), holt_store:query(), [holt_entity_pages:entry()]) -> [item()].
items(_Config, #{read := keys}, Entries) ->
    [{Position, holt_entity_sandbox:id(Id)} || #{id := Id, position := Position} <- Entries];
items(Config, #{read := data}, Entries) ->
    [
        {Position, {holt_entity_sandbox:id(Id), State}}
     || #{id := Id, position := Position, stored := Stored} <- Entries,
        Result <- [holt_entity_stored:state(Config, Id, Stored)],
        State <- holt_entity_stored:or_logged(Result, Config, Id)
    ].

%% @doc Returns the number of ids that {@link list/2} has for a query.
-spec count(config(), holt_entity_query:request()) -> holt_target:result().
count(#{features := Features, sandbox := IsSandbox} = Config, #{query := Given}) ->
    Query = Given#{limit := ?COUNT_PAGE},
    case needs_scan(Config, Query) of
        true -> {ok, holt_entity_scan:count(Config, Query)};
        false when is_map_key(count, Features), not IsSandbox -> {ok, count_in_sql(Config, Query)};
        false -> {ok, holt_entity_scan:fold_selected(Config, Query, fun add/2, 0)}
    end.

-spec count_in_sql(config(), holt_store:query()) -> non_neg_integer().
count_in_sql(#{store := Store} = Config, Given) ->
    Query = Given#{expired_ms => holt_entity_pages:expired_ms(Config)},
    case holt_entity_pages:answer(holt_entity_store:use_repeatedly(Store, count, [Query])) of
        doubtful -> count_ranges(Config, Query, 0);
        Count -> Count
    end.

%% A save can make a row doubtful or certain, so one statement has both kinds for a range of keys.
-spec count_ranges(config(), holt_store:query(), Earlier :: non_neg_integer()) -> non_neg_integer().
count_ranges(#{store := Store} = Config, Query, Earlier) ->
    Result = holt_entity_store:use_repeatedly(Store, count_range, [Query]),
    {Certain, Doubtful} = holt_entity_pages:answer(Result),
    WithState = [Key || {Key, Data} <- Doubtful, holt_entity_pages:decode(Config, Data) =/= none],
    Count = Earlier + Certain + length(WithState),
    case length(Doubtful) < ?COUNT_PAGE of
        true ->
            Count;
        false ->
            {Last, _Data} = lists:last(Doubtful),
            count_ranges(Config, Query#{'after' := {<<>>, Last}}, Count)
    end.

-spec add([holt_entity_pages:entry()], non_neg_integer()) -> {pos_integer(), non_neg_integer()}.
add(Entries, Count) ->
    {?COUNT_PAGE, Count + length(Entries)}.

%% @doc Returns the stored form of a state, in this node's version.
-spec peek(config(), Id :: term()) -> holt_target:result().
peek(Config, Id) ->
    Key = holt_entity_key:of_id(Id),
    case is_binary(Key) andalso holt_entity_pages:row(Config, Key) of
        false -> Key;
        none -> {ok, error};
        Stored -> found(holt_entity_stored:state(Config, Id, Stored))
    end.

-spec found({ok, term()} | {error, holt_entity:failure()}) -> holt_target:result().
found({ok, State}) -> {ok, {ok, State}};
found({error, Why}) -> {exit, Why}.
