%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Selects and counts the rows of one kind by their fields.  A query that names no field also
%% works on version 1 of the table.
%%
%% Values are parameters.  Names are part of the text, because an expression index has to match it.
-module(holt_postgres_select).

-export([select/2, count/2, count_range/2, rank/1]).

-type handle() :: holt_postgres_query:handle().
%% SQL with its parameters in place.
-type sql() :: [sql() | binary() | byte() | {parameter, integer() | binary()}].

%% The test of holt_entity_due:may_be_blank/1.
-define(MAY_BE_BLANK, "due_ms & 255 = 255").
%% If none of so many next keys matches, the matches are sorted instead, unless they are too many.
-define(NEAR_KEYS, 200).
-define(SORTED_MAX, 20000).

-spec select(handle(), holt_store:query()) -> {ok, [holt_store:row()]} | {error, term()}.
select(Handle, Query) ->
    Page = page(holt_postgres_plan:choose(Handle, Query), Handle, Query),
    case run_if_marked(Handle, Page, "'', 0, '', ''", Query) of
        {ok, []} -> holt_postgres_policy:unless_hidden({ok, []}, Handle);
        {ok, Rows} -> {ok, [row(Columns, Query, Handle) || Columns <- Rows]};
        Error -> Error
    end.

%% @doc Counts the matching rows.  SQL cannot tell whether a row is blank or has expired, so it
%% returns `doubtful' if any may.
-spec count(handle(), holt_store:query()) -> {ok, non_neg_integer() | doubtful} | {error, term()}.
count(Handle, Query) ->
    Counts = ["SELECT count(*), count(*) FILTER (WHERE ", is_doubtful(Query), ")"],
    case run_if_marked(Handle, [Counts, counted(Handle, Query)], "-1, 0", Query) of
        {ok, [[0, 0]]} -> holt_postgres_policy:unless_hidden({ok, 0}, Handle);
        {ok, [[All, 0]]} -> {ok, All};
        {ok, [[_All, _Some]]} -> {ok, doubtful};
        Other -> holt_postgres_query:failure(Other)
    end.

%% @doc Returns a page of the doubtful rows, and counts the others in the same snapshot: up to that
%% page's last key if it is full, and otherwise all.  No key begins with the byte 255.
-spec count_range(handle(), holt_store:query()) ->
    {ok, {Certain :: non_neg_integer(), [{holt_store:key(), Data :: binary()}]}} | {error, term()}.
count_range(Handle, #{limit := Limit} = Query) ->
    Last = ["(SELECT key FROM doubtful ORDER BY key OFFSET ", {parameter, Limit - 1}, ")"],
    Sql = [
        ["WITH doubtful AS (SELECT key, data", counted(Handle, Query), " AND ", is_doubtful(Query)],
        [first(Query), ") SELECT key, data, 0 FROM doubtful UNION ALL SELECT '', '', count(*)"],
        [counted(Handle, Query), " AND ", is_doubtful(Query), " IS NOT TRUE"],
        [" AND key <= coalesce(", Last, ", ", {parameter, <<255>>}, "::bytea) ORDER BY key"]
    ],
    case run(Handle, Sql) of
        {ok, [[<<>>, _, 0]]} -> holt_postgres_policy:unless_hidden({ok, {0, []}}, Handle);
        {ok, [[<<>>, _, Count] | Rows]} -> {ok, {Count, [{Key, Data} || [Key, Data, _] <- Rows]}};
        Other -> holt_postgres_query:failure(Other)
    end.

%% If a mark has changed, the result has an extra row, whose first column no other row has.
-spec run_if_marked(handle(), sql(), ExtraRow :: string(), holt_store:query()) ->
    holt_postgres_query:result().
run_if_marked(#{quoted_table := Table} = Handle, Sql, ExtraRow, #{if_marks := Marks}) ->
    IsStored = [
        [
            ["(SELECT data FROM ", Table, " WHERE kind = '$holt_types' AND key = "],
            [{parameter, Kind}, ") = ", {parameter, Mark}, "::bytea"]
        ]
     || {Kind, Mark} <- Marks
    ],
    Extra = ["SELECT ", ExtraRow, " WHERE (", lists:join(" AND ", IsStored), ") IS NOT TRUE"],
    case run(Handle, ["(", Sql, ") UNION ALL ", Extra]) of
        {ok, Rows} -> unless_extra(Rows);
        Error -> Error
    end;
run_if_marked(Handle, Sql, _ExtraRow, _Query) ->
    run(Handle, Sql).

-spec unless_extra(Rows) -> {ok, Rows} | {error, marks_changed} when Rows :: [list()].
unless_extra(Rows) ->
    case lists:any(fun([First | _]) -> First =:= <<>> orelse First =:= -1 end, Rows) of
        true -> {error, marks_changed};
        false -> {ok, Rows}
    end.

%% A sandbox does not count in SQL.
-spec counted(handle(), holt_store:query()) -> sql().
counted(Handle, Query) ->
    {First, Beyond} = holt_entity_key:sandbox_range(),
    Range = ["key >= ", {parameter, First}, "::bytea AND key < ", {parameter, Beyond}, "::bytea"],
    [from(Handle, Query), " AND (", Range, ") IS NOT TRUE"].

%% A blank row has the atom of that mark among its bytes (holt_entity_row).
-spec is_doubtful(holt_store:query()) -> sql().
is_doubtful(Query) ->
    ["(" ?MAY_BE_BLANK " AND position('blank'::bytea IN data) > 0 OR ", may_expire(Query), ")"].

-spec may_expire(holt_store:query()) -> sql().
may_expire(#{expired_ms := Ms}) when Ms >= 0 -> ["due_ms <= ", {parameter, Ms}];
may_expire(_Query) -> "false".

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

%% In the statement for `sort', the server runs only the branch that its count selects.
-spec page(holt_postgres_plan:plan(), handle(), holt_store:query()) -> sql().
page(plain, Handle, Query) ->
    statement(Handle, Query);
page({merge, Parts}, Handle, #{order_by := Order} = Query) ->
    union([part(Handle, Part, Order) || Part <- Parts], Query);
page(sort, Handle, #{'after' := After} = Query) ->
    Next = #{where => [], order_by => none, 'after' => After, limit => ?NEAR_KEYS, read => keys},
    Max = {parameter, ?SORTED_MAX},
    With = [
        ["WITH next AS (SELECT fields", from(Handle, Next), first(Next), "),"],
        [" near AS (SELECT FROM next WHERE true", conditions(Query), " LIMIT 1),"],
        [" matches AS (SELECT ", columns(Query), from(Handle, Query)],
        [" AND NOT EXISTS (TABLE near) LIMIT ", Max, "),"],
        [" walk AS (SELECT EXISTS (TABLE near) OR count(*) = ", Max, " FROM matches) "]
    ],
    Sorted = ["SELECT * FROM matches WHERE NOT (TABLE walk)", first(Query)],
    Walked = ["SELECT * FROM (", statement(Handle, Query), ") AS walked WHERE (TABLE walk)"],
    [With, union([Sorted, Walked], Query)].

%% The test of the rank shows the planner that the part is in the order of keys.  It then merges the
%% parts row by row, instead of reading a page of each.
-spec part(handle(), Part :: holt_store:query(), OfPage :: holt_store:order()) -> sql().
part(Handle, #{'after' := {Rank, _Key}} = Part, none) ->
    [
        ["SELECT * FROM (", statement(Handle, Part), ") AS part (key, due, rank)"],
        [" WHERE rank = ", text(Rank), " ORDER BY key"]
    ];
part(Handle, Part, _Order) ->
    statement(Handle, Part).

-spec union([sql()], holt_store:query()) -> sql().
union(Parts, #{order_by := Order, limit := Limit}) ->
    [
        ["SELECT * FROM (", lists:join(" UNION ALL ", [["(", Part, ")"] || Part <- Parts]), ")"],
        [" AS parts ORDER BY ", order("3", Order), " LIMIT ", {parameter, Limit}]
    ].

-spec statement(handle(), holt_store:query()) -> sql().
statement(Handle, Query) ->
    ["SELECT ", columns(Query), from(Handle, Query), first(Query)].

-spec columns(holt_store:query()) -> sql().
columns(#{order_by := Order} = Query) ->
    ["key, coalesce(due_ms, -1), ", rank_column(Order), ", ", read_columns(Query)].

-spec first(holt_store:query()) -> sql().
first(#{order_by := Order, limit := Limit} = Query) ->
    [
        [" ORDER BY ", order(rank_column(Order), Order), " LIMIT ", {parameter, Limit}],
        [[" OFFSET ", {parameter, Offset}] || #{offset := Offset} <- [Query]]
    ].

-spec rank_column(holt_store:order()) -> sql().
rank_column(none) -> "''";
rank_column({_Direction, Name}) -> rank(Name).

%% The data of a row that may be blank or have expired saves the caller a statement.
-spec read_columns(holt_store:query()) -> sql().
read_columns(#{read := keys} = Query) ->
    ["CASE WHEN " ?MAY_BE_BLANK " OR ", may_expire(Query), " THEN data ELSE '' END"];
read_columns(#{read := data}) ->
    "data";
read_columns(#{read := tokens}) ->
    "data, token, ''";
read_columns(#{read := versions}) ->
    "data, token, coalesce(fields::text, '')".

-spec row(Columns :: list(), holt_store:query(), handle()) -> holt_store:row().
row([Key, -1 | Columns], Query, Handle) ->
    row([Key, none | Columns], Query, Handle);
row([Key, Due, <<_, _/binary>> | Columns], #{order_by := none} = Query, Handle) ->
    row([Key, Due, <<>> | Columns], Query, Handle);
row([Key, Due, Rank, <<>>], #{read := keys}, _Handle) ->
    #{key => Key, due => Due, rank => Rank};
row([Key, Due, Rank, Placeholder | Version], Query, #{placeholder := Placeholder} = Handle) ->
    row([Key, Due, Rank, none | Version], Query, Handle);
row([Key, Due, Rank, Data], _Query, _Handle) ->
    #{key => Key, due => Due, rank => Rank, data => Data};
row([Key, Due, Rank, Data, Token, Json], _Query, _Handle) ->
    #{key => Key, due => Due, rank => Rank, data => Data, version => {Token, Json}}.

-spec from(handle(), holt_store:query()) -> sql().
from(#{kind := Kind, quoted_table := Table}, #{order_by := Order, 'after' := After} = Query) ->
    [" FROM ", Table, " WHERE kind = ", {parameter, Kind}, conditions(Query), beyond(After, Order)].

-spec conditions(holt_store:query()) -> sql().
conditions(#{where := Where, order_by := Order} = Query) ->
    [
        [" AND fields IS NOT NULL" || Where =/= [] orelse Order =/= none],
        [" AND fields IS NULL" || is_map_key(without_fields, Query)],
        [[" AND key <= ", {parameter, Key}] || #{last_key := Key} <- [Query]],
        [[" AND ", condition(Condition)] || Condition <- Where, not is_implied(Condition, Query)],
        [[" AND ", rank(Name), " ~ ", text(Form)] || {Name, Form} <- maps:get(forms, Query, [])]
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

-spec condition(holt_store:condition()) -> sql().
condition({Name, in, [Rank]}) ->
    [rank(Name), " = ", text(Rank)];
condition({Name, in, Ranks}) ->
    %% The server would parse a cast to an array again for each row.  A rank can have any
    %% character, but not the hash of all ranks.
    Separator = <<",", (base64:encode(erlang:md5(Ranks)))/binary>>,
    Joined = iolist_to_binary(lists:join(Separator, Ranks)),
    [rank(Name), " = ANY (string_to_array(", text(Joined), ", ", text(Separator), "))"];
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

-spec order(Rank :: sql(), holt_store:order()) -> sql().
order(_Rank, none) -> "key";
order(Rank, {asc, _Name}) -> [Rank, ", key"];
order(Rank, {desc, _Name}) -> [Rank, " DESC, key DESC"].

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
