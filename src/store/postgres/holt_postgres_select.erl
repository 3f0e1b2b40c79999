%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Selects and counts the rows of one kind by their fields.  A query that names no field also
%% works on version 1 of the table.
%%
%% Values are parameters.  Names are part of the text, because an expression index has to match it.
-module(holt_postgres_select).

-export([select/2, count/3, doubtful/3, rank/1]).

-type handle() :: holt_postgres_query:handle().
%% SQL with its parameters in place.
-type sql() :: [sql() | binary() | byte() | {parameter, integer() | binary()}].

%% The test of holt_entity_due:may_be_blank/1.
-define(MAY_BE_BLANK, "due_ms & 255 = 255").

-spec select(handle(), holt_store:query()) -> {ok, [holt_store:row()]} | {error, term()}.
select(Handle, Query) ->
    select(Handle, Query, []).

%% @doc Counts the matching rows that certainly have a state, and the others, which are blank by
%% their time or are due by `ExpiredMs'.
-spec count(handle(), holt_store:query(), ExpiredMs :: integer()) ->
    {ok, {Certain :: non_neg_integer(), Doubtful :: non_neg_integer()}} | {error, term()}.
count(Handle, Query, ExpiredMs) ->
    Counts = ["SELECT count(*), count(*) FILTER (WHERE ", is_doubtful(ExpiredMs), ")"],
    case run(Handle, [Counts, from(Handle, Query)]) of
        {ok, [[All, Doubtful]]} -> {ok, {All - Doubtful, Doubtful}};
        Other -> holt_postgres_query:failure(Other)
    end.

%% @doc Selects the rows that {@link count/3} takes for doubtful.
-spec doubtful(handle(), holt_store:query(), ExpiredMs :: integer()) ->
    {ok, [holt_store:row()]} | {error, term()}.
doubtful(Handle, Query, ExpiredMs) ->
    select(Handle, Query, [" AND ", is_doubtful(ExpiredMs)]).

-spec is_doubtful(ExpiredMs :: integer()) -> sql().
is_doubtful(ExpiredMs) ->
    ["(" ?MAY_BE_BLANK " OR due_ms <= ", {parameter, ExpiredMs}, ")"].

%% @doc Returns the expression for {@link holt_index_text:rank/1} of a field.
-spec rank(Name :: binary()) -> iolist().
rank(Name) ->
    {ok, Name} = holt_entity_index:name(Name),
    Text = ["(fields->>'", Name, "')"],
    [
        ["(CASE jsonb_typeof(fields->'", Name, "')"],
        [" WHEN 'boolean' THEN 'b' || ", Text],
        [" WHEN 'number' THEN 'n' || (", Text, "::numeric + 2e40)::text"],
        [" WHEN 'string' THEN 's' || ", Text],
        " ELSE 'z' END) COLLATE \"C\""
    ].

-spec select(handle(), holt_store:query(), Filter :: sql()) ->
    {ok, [holt_store:row()]} | {error, term()}.
select(Handle, #{order_by := Order, 'after' := After, limit := Limit} = Query, Filter) ->
    Sql = [
        ["SELECT key, coalesce(due_ms, -1), ", rank_column(Order), ", ", read_columns(Query)],
        [from(Handle, Query), Filter, beyond(After, Order)],
        [" ORDER BY ", order(Order), " LIMIT ", {parameter, Limit}]
    ],
    case run(Handle, Sql) of
        {ok, Rows} -> {ok, [row(Columns, Query, Handle) || Columns <- Rows]};
        Error -> Error
    end.

-spec rank_column(holt_store:order()) -> sql().
rank_column(none) -> "''";
rank_column({_Direction, Name}) -> rank(Name).

%% The data of a row that may be blank saves the caller a statement.
-spec read_columns(holt_store:query()) -> sql().
read_columns(#{read := keys}) -> "CASE WHEN " ?MAY_BE_BLANK " THEN data ELSE '' END";
read_columns(#{read := data}) -> "data";
read_columns(#{read := versions}) -> "data, token, coalesce(fields::text, '')".

-spec row(Columns :: list(), holt_store:query(), handle()) -> holt_store:row().
row([Key, -1 | Columns], Query, Handle) ->
    row([Key, none | Columns], Query, Handle);
row([Key, Due, Rank, <<>>], #{read := keys}, _Handle) ->
    #{key => Key, due => Due, rank => Rank};
row([Key, Due, Rank, Placeholder | Version], Query, #{placeholder := Placeholder} = Handle) ->
    row([Key, Due, Rank, none | Version], Query, Handle);
row([Key, Due, Rank, Data], _Query, _Handle) ->
    #{key => Key, due => Due, rank => Rank, data => Data};
row([Key, Due, Rank, Data, Token, Json], _Query, _Handle) ->
    #{key => Key, due => Due, rank => Rank, data => Data, version => {Token, Json}}.

-spec from(handle(), holt_store:query()) -> sql().
from(#{kind := Kind, quoted_table := Table}, #{where := Where, order_by := Order} = Query) ->
    [
        [" FROM ", Table, " WHERE kind = ", {parameter, Kind}],
        [" AND fields IS NOT NULL" || Where =/= [] orelse Order =/= none],
        [[" AND ", condition(Condition)] || Condition <- Where, not is_implied(Condition, Query)]
    ].

%% PostgreSQL might start its scan of an index at such a bound, far before the cursor.
-spec is_implied(holt_store:condition(), holt_store:query()) -> boolean().
is_implied({Name, Operator, Bound}, #{order_by := {Direction, Name}, 'after' := {Rank, _Key}}) ->
    case {Direction, Operator} of
        {asc, '>='} -> Rank >= Bound;
        {asc, '>'} -> Rank > Bound;
        {desc, '<='} -> Rank =< Bound;
        {desc, '<'} -> Rank < Bound;
        _ -> false
    end;
is_implied(_Condition, _Query) ->
    false.

%% An index keeps its order after an equality, but not after a list.
-spec condition(holt_store:condition()) -> sql().
condition({Name, in, [Rank]}) ->
    [rank(Name), " = ", text(Rank)];
condition({Name, in, Ranks}) ->
    Quoted = [[$", re:replace(Rank, "[\"\\\\]", "\\\\&", [global]), $"] || Rank <- Ranks],
    Array = iolist_to_binary([${, lists:join($,, Quoted), $}]),
    [rank(Name), " = ANY (", text(Array), "::text[])"];
condition({Name, Operator, Rank}) when
    Operator =:= '<'; Operator =:= '<='; Operator =:= '>'; Operator =:= '>='
->
    [rank(Name), " ", atom_to_binary(Operator), " ", text(Rank)].

-spec beyond(holt_store:position() | none, holt_store:order()) -> sql().
beyond(none, _Order) ->
    [];
beyond({_Rank, Key}, none) ->
    [" AND key > ", {parameter, Key}];
beyond({Rank, Key}, {Direction, Name}) ->
    Operator = map_get(Direction, #{asc => " > ", desc => " < "}),
    [" AND (", rank(Name), ", key)", Operator, "(", text(Rank), ", ", {parameter, Key}, "::bytea)"].

-spec order(holt_store:order()) -> sql().
order(none) -> "key";
order({asc, Name}) -> [rank(Name), ", key"];
order({desc, Name}) -> [rank(Name), " DESC, key DESC"].

-spec text(binary()) -> sql().
text(Text) ->
    [{parameter, Text}, "::text"].

-spec run(handle(), sql()) -> holt_postgres_query:result().
run(Handle, Sql) ->
    {Text, Parameters} = lists:mapfoldl(fun number/2, [], lists:flatten(Sql)),
    holt_postgres_query:send_text(Handle, iolist_to_binary(Text), lists:reverse(Parameters)).

-spec number(binary() | byte() | {parameter, Value}, [Value]) -> {iodata() | byte(), [Value]}.
number({parameter, Value}, Earlier) ->
    {[$$, integer_to_binary(length(Earlier) + 1)], [Value | Earlier]};
number(Text, Earlier) ->
    {Text, Earlier}.
