%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Fits a query to the table's indexes on fields, where PostgreSQL would not use them well.
%%
%% An index keeps its order after an equality, but not after a list.  So a list becomes a query for
%% each value.  Without the index, each of those would read the table.
%%
%% For the order of keys, the planner assumes that matches are spread evenly, and walks the primary
%% key.  But the open orders, say, are the last ones there.  Another order would not do: a row whose
%% field changes between two pages would be listed twice or never.
-module(holt_postgres_plan).

-export([choose/2]).

-export_type([plan/0]).

%% `merge': these queries have the rows.  `sort': an index finds them, but in another order.
-type plan() :: plain | sort | {merge, [holt_store:query(), ...]}.
-type index() :: [Field :: binary(), ...].
%% The indexes in the form of holt_postgres_schema:index/3, and the fields of all others.
-type indexes() :: {[index()], OfOthers :: [binary()]}.

-define(PARTS_MAX, 100).
%% With a test that the index does not serve, each part may be a long scan that the server compiles.
-define(FILTERED_PARTS_MAX, 10).
%% Only the speed of a query rests on the list of indexes, which is kept for this time.
-define(INDEXES_MS, 5000).

-spec choose(holt_postgres_query:handle(), holt_store:query()) -> plan().
choose(Handle, #{where := Where, order_by := Order} = Query) ->
    case {Order, lists:max([0 | [length(Ranks) || {_, in, Ranks} <- Where]])} of
        {_, 0} -> plain;
        {{_, _}, 1} -> plain;
        _ -> plan(Query, indexes(Handle))
    end.

%% Among several indexes, only the planner knows which has the fewest matches, and what a user's own
%% index is good for.
-spec plan(holt_store:query(), indexes()) -> plan().
plan(#{where := Where, order_by := Order} = Query, {Indexes, OfOthers}) ->
    IsTested = fun(Field) -> lists:keymember(Field, 1, Where) end,
    Usable = [Index || [First | _] = Index <- Indexes, IsTested(First)],
    InOthers = lists:filter(IsTested, OfOthers),
    Tested = InOthers ++ lists:filter(IsTested, lists:append(Usable)),
    IsBest = fun(Index) -> lists:usort(Tested) -- Index =:= [] end,
    Merges = [
        Parts
     || Index <- Usable,
        IsBest(Index),
        [_ | _] = Parts <- [parts(Index, Query)],
        length(Parts) =< ?FILTERED_PARTS_MAX orelse serves_all(Index, Where)
    ],
    case Merges of
        [Parts | _] -> {merge, Parts};
        [] when Order =:= none, Usable =/= [], InOthers =:= [] -> sort;
        [] -> plain
    end.

-spec serves_all(index(), [holt_store:condition()]) -> boolean().
serves_all(Index, Where) ->
    lists:all(fun({Field, _, _}) -> lists:member(Field, Index) end, Where).

%% Returns queries that the index has in their order, if there are such.
-spec parts(index(), holt_store:query()) -> [holt_store:query()].
parts(Index, #{order_by := none} = Query) ->
    [in_order_of(lists:last(Index), Part) || Part <- split(Index, [Query])];
parts(Index, #{order_by := {_Direction, Field}} = Query) ->
    case lists:last(Index) of
        Field -> split(lists:droplast(Index), [Query]);
        _Other -> []
    end.

%% Gives each combination of these fields' values a query.  The last field's test comes first.
-spec split([Field :: binary()], [holt_store:query()]) -> [holt_store:query()].
split([Field | Fields], [#{where := Where} | _] = Queries) ->
    case [Test || {Its, in, _} = Test <- Where, Its =:= Field] of
        [{_, in, Ranks} = Test] when length(Ranks) * length(Queries) =< ?PARTS_MAX ->
            split(Fields, [
                Query#{where := [{Field, in, [Rank]} | lists:delete(Test, Tests)]}
             || #{where := Tests} = Query <- Queries, Rank <- Ranks
            ]);
        _NoneOrTooMany ->
            []
    end;
split(_Fields, Queries) ->
    Queries.

%% With a range of one value, the order is still that of keys, but only this index has it.
-spec in_order_of(Field :: binary(), holt_store:query()) -> holt_store:query().
in_order_of(Field, #{where := [{Field, in, [Rank]} | Others], 'after' := After} = Query) ->
    Position =
        case After of
            none -> {Rank, <<>>};
            {_NoRank, Key} -> {Rank, Key}
        end,
    Query#{where := [{Field, '<=', Rank} | Others], order_by := {asc, Field}, 'after' := Position}.

-spec indexes(holt_postgres_query:handle()) -> indexes().
indexes(#{table := Table, kind := Kind, facts := Facts} = Handle) ->
    Now = holt_deadline:now_ms(),
    case holt_node_facts:get({?MODULE, Table, Kind}) of
        {Facts, Until, Indexes} when Now < Until ->
            Indexes;
        _NoneOrOld ->
            Indexes = read_indexes(Handle),
            ok = holt_node_facts:put({?MODULE, Table, Kind}, {Facts, Now + ?INDEXES_MS, Indexes}),
            Indexes
    end.

%% The query itself reports a store that fails.
-spec read_indexes(holt_postgres_query:handle()) -> indexes().
read_indexes(#{quoted_table := Table} = Handle) ->
    Sql = <<
        "SELECT pg_get_indexdef(indexrelid) FROM pg_index"
        " WHERE indrelid = to_regclass($1::text) AND indisvalid"
    >>,
    Rank = "CASE jsonb_typeof\\(\\(fields -> '([^']+)'",
    OnRanks = [
        {Definition, lists:append(Fields)}
     || {ok, Rows} <- [holt_postgres_query:send_text(Handle, Sql, [Table])],
        [Definition] <- Rows,
        {match, Fields} <- [re:run(Definition, Rank, [global, {capture, all_but_first, binary}])]
    ],
    {Regular, Others} = lists:partition(fun is_regular/1, OnRanks),
    {[Fields || {_, Fields} <- Regular], [Field || {_, Fields} <- Others, Field <- Fields]}.

%% The index must have every row in the order of its fields and key, and name no field twice.
-spec is_regular({Definition :: binary(), index()}) -> boolean().
is_regular({Definition, Fields}) ->
    Form = "USING btree \\(kind(, [^,]+END\\) COLLATE \"C\")+, key\\)( WITH \\([^)]*\\))?$",
    re:run(Definition, Form) =/= nomatch andalso lists:uniq(Fields) =:= Fields.
