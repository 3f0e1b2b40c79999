%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Selects a page of the rows of one kind by their fields.
%%
%% SQLite cannot seek to a pair of rank and key in an index on expressions.  So the page after a
%% cursor is read in two parts of one snapshot: the rest of the cursor's rank, and the later ranks.
-module(holt_sqlite_select).

-export([select/2]).

-import(holt_sqlite_schema, [rank/1]).

-type handle() :: holt_sqlite_connection:handle().
-type test() :: {Sql :: iodata(), [holt_sqlite_driver:parameter()]}.
-type part() :: {[test()], OrderBy :: iodata()}.

-spec select(handle(), holt_store:query()) -> {ok, [holt_store:row()]} | {error, term()}.
select(Handle, Query) ->
    Parts = parts(Query),
    holt_sqlite_connection:run(Handle, scan, fun(Db) -> {ok, read(Db, Parts, Handle, Query)} end).

-spec read(holt_sqlite_driver:db(), [part()], handle(), holt_store:query()) -> [holt_store:row()].
read(_Db, [], _Handle, _Query) ->
    [];
read(Db, [{Tests, OrderBy} | Parts], #{kind := Kind} = Handle, #{limit := Limit} = Query) ->
    {Texts, Values} = lists:unzip([{"kind = ?", [Kind]} | bounds(Query) ++ Tests]),
    Sql = [
        ["SELECT key, due, token, ", rank_column(Query), ", ", data_column(Query)],
        [" FROM holt_store", indexed_by(Handle, Query), " WHERE ", lists:join(" AND ", Texts)],
        [" ORDER BY ", OrderBy, " LIMIT ?"],
        [[" OFFSET ", integer_to_list(Offset)] || #{offset := Offset} <- [Query]]
    ],
    Parameters = [maps:get(expired_ms, Query, -1) | lists:append(Values)] ++ [Limit],
    Rows = lists:map(fun row/1, holt_sqlite_driver:query(Db, Sql, Parameters)),
    case Limit - length(Rows) of
        0 -> Rows;
        Left -> Rows ++ read(Db, Parts, Handle, Query#{limit := Left})
    end.

-spec row(holt_sqlite_driver:row()) -> holt_store:row().
row([Key, Due, _Token, Rank, none]) ->
    #{key => Key, due => Due, rank => Rank};
row([Key, Due, Token, Rank, Data]) ->
    #{key => Key, due => Due, rank => Rank, data => Data, version => Token}.

-spec rank_column(holt_store:query()) -> iodata().
rank_column(#{order_by := none}) -> "''";
rank_column(#{order_by := {_Direction, Field}}) -> rank(Field).

%% The data of a row that may have expired or be blank (holt_entity_due:may_be_blank/1) saves the
%% caller a statement.
-spec data_column(holt_store:query()) -> iodata().
data_column(#{read := Read}) ->
    ["CASE WHEN due <= ? OR due & 255 = 255 THEN data", [" ELSE data" || Read =/= keys], " END"].

-spec bounds(holt_store:query()) -> [test()].
bounds(Query) ->
    has_fields(Query) ++ [{"key <= ?", [{blob, Key}]} || #{last_key := Key} <- [Query]].

-spec has_fields(holt_store:query()) -> [test()].
has_fields(#{without_fields := true}) -> [{"ranks IS NULL", []}];
has_fields(#{where := [], order_by := none}) -> [];
has_fields(_ByField) -> [{"ranks IS NOT NULL", []}].

-spec parts(holt_store:query()) -> [part()].
parts(#{where := Where, order_by := none, 'after' := none}) ->
    [{tests(Where), "key"}];
parts(#{where := Where, order_by := none, 'after' := {_Rank, Key}}) ->
    [{[{"key > ?", [{blob, Key}]} | tests(Where)], "key"}];
parts(#{where := Where, order_by := {Direction, Field}, 'after' := none}) ->
    Way = atom_to_list(Direction),
    [{tests(Where), [rank(Field), " ", Way, ", key ", Way]}];
parts(#{where := Where, order_by := {Direction, Field}, 'after' := {Rank, Key}} = Query) ->
    Beyond = map_get(Direction, #{asc => '>', desc => '<'}),
    Needed = [Condition || Condition <- Where, not is_implied(Condition, {Field, Beyond, Rank})],
    LaterKey = {["key ", atom_to_list(Beyond), " ?"], [{blob, Key}]},
    Ties = {[LaterKey | tests([{Field, in, [Rank]} | Needed])], ["key ", atom_to_list(Direction)]},
    [Ties | parts(Query#{where := [{Field, Beyond, Rank} | Needed], 'after' := none})].

%% SQLite might start its scan at such a bound, far before the cursor.
-spec is_implied(holt_store:condition(), Cursor :: holt_store:condition()) -> boolean().
is_implied({Field, Op, Bound}, {Field, '>', Rank}) when Op =:= '>'; Op =:= '>=' ->
    Bound < Rank orelse {Op, Bound} =:= {'>=', Rank};
is_implied({Field, Op, Bound}, {Field, '<', Rank}) when Op =:= '<'; Op =:= '<=' ->
    Bound > Rank orelse {Op, Bound} =:= {'<=', Rank};
is_implied(_Condition, _Cursor) ->
    false.

-spec tests([holt_store:condition()]) -> [test()].
tests(Where) ->
    lists:map(fun test/1, Where).

-spec test(holt_store:condition()) -> test().
test({Field, in, [Rank]}) ->
    {[rank(Field), " = ?"], [Rank]};
test({Field, in, Ranks}) ->
    Object = maps:from_list([{integer_to_binary(N), Rank} || {N, Rank} <- lists:enumerate(Ranks)]),
    {[rank(Field), " IN (SELECT value FROM json_each(?))"], [holt_index_text:json(Object)]};
test({Field, Op, Rank}) when Op =:= '<'; Op =:= '<='; Op =:= '>'; Op =:= '>=' ->
    {[rank(Field), " ", atom_to_list(Op), " ?"], [Rank]}.

%% The planner has no statistics, and for a list of values it would walk all keys of the kind.
-spec indexed_by(handle(), holt_store:query()) -> iodata().
indexed_by(#{indexes := Indexes}, Query) ->
    case [{length(Fields), Fields} || {sorted, Fields} <- Indexes, has_order(Fields, Query)] of
        [] ->
            [];
        Fitting ->
            {_Longest, Fields} = lists:max(Fitting),
            [" INDEXED BY ", holt_sqlite_schema:index_name({sorted, Fields})]
    end.

%% An index that serves none of the equalities may be worse than one that the planner finds.
-spec has_order(Fields :: [binary()], holt_store:query()) -> boolean().
has_order(Fields, #{where := Where, order_by := Order}) ->
    Equal = [Field || {Field, in, _Ranks} <- Where],
    case {lists:splitwith(fun(Field) -> lists:member(Field, Equal) end, Fields), Order} of
        {{[_ | _], []}, none} -> true;
        {{[_ | _], [Last]}, {_Direction, Last}} -> true;
        _ -> false
    end.
