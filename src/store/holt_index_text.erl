%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The forms in which a store gets an entity's id and fields.
%%
%% The rank of a value is a text whose bytes sort as the values do.  Every query compares ranks, so
%% its result depends neither on the store nor on the collation of a database.  {@link
%% holt_postgres_select:rank/1} computes the same text in SQL.
%%
%% ```
%%   bfalse, btrue    a boolean
%%   n2000...0042.5   a number plus 2e40, so that it is positive and has 41 digits before its point
%%   sopen            a string
%%   z                nil, or a missing field
%% '''
-module(holt_index_text).

-export([id/1, fields/1, value/1, json/1, rank/1, ranks_of_type/1]).

-include("core/holt_entity_index.hrl").

-define(DAY_US, 86400000000).

-spec id(Id :: term()) -> binary().
id(Id) when is_integer(Id) ->
    integer_to_binary(Id);
id(Id) ->
    case is_binary(Id) andalso io_lib:printable_unicode_list(unicode:characters_to_list(Id)) of
        true -> Id;
        false -> unicode:characters_to_binary(io_lib:format("~0tp", [Id]))
    end.

-spec fields(holt_entity_index:fields()) -> holt_store:fields().
fields(Fields) ->
    maps:map(fun(_Name, Value) -> value(Value) end, Fields).

%% @doc Writes a date or time in ISO 8601 with a fixed width, so that it sorts as a string.
-spec value(holt_entity_index:value()) -> holt_store:value().
value({date, Days}) ->
    {Year, Month, Day} = calendar:gregorian_days_to_date(Days),
    iolist_to_binary([digits(Year, 4), $-, digits(Month, 2), $-, digits(Day, 2)]);
value({time, Microseconds}) ->
    {Hour, Minute, Second} = calendar:seconds_to_time(Microseconds div 1000000),
    Clock = lists:join($:, [digits(Part, 2) || Part <- [Hour, Minute, Second]]),
    iolist_to_binary([Clock, $., digits(Microseconds rem 1000000, 6)]);
value({datetime, Microseconds}) ->
    Date = value({date, Microseconds div ?DAY_US}),
    iolist_to_binary([Date, $T, value({time, Microseconds rem ?DAY_US}), $Z]);
value(Scalar) ->
    Scalar.

-spec digits(non_neg_integer(), Width :: non_neg_integer()) -> iolist().
digits(0, 0) -> [];
digits(Number, Width) -> [digits(Number div 10, Width - 1), $0 + Number rem 10].

%% @doc Returns the text that PostgreSQL prints for these fields as `jsonb'.
-spec json(holt_store:fields()) -> binary().
json(Fields) ->
    Sorted = lists:sort([{byte_size(Name), Name, Value} || {Name, Value} <- maps:to_list(Fields)]),
    Pairs = [[$", Name, <<"\": ">>, json_value(Value)] || {_, Name, Value} <- Sorted],
    iolist_to_binary([${, lists:join(<<", ">>, Pairs), $}]).

-spec json_value(holt_store:value()) -> iodata().
json_value(nil) -> <<"null">>;
json_value(Boolean) when is_boolean(Boolean) -> atom_to_binary(Boolean);
json_value(Number) when is_number(Number) -> sum(Number, 0);
json_value(Text) -> [$", [escaped(Byte) || <<Byte>> <= Text], $"].

-spec escaped(byte()) -> byte() | iodata().
escaped($") -> <<"\\\"">>;
escaped($\\) -> <<"\\\\">>;
escaped($\b) -> <<"\\b">>;
escaped($\f) -> <<"\\f">>;
escaped($\n) -> <<"\\n">>;
escaped($\r) -> <<"\\r">>;
escaped($\t) -> <<"\\t">>;
escaped(Byte) when Byte < 32 -> io_lib:format("\\u~4.16.0b", [Byte]);
escaped(Byte) -> Byte.

-spec rank(holt_store:value()) -> holt_store:rank().
rank(nil) -> <<"z">>;
rank(Boolean) when is_boolean(Boolean) -> <<"b", (atom_to_binary(Boolean))/binary>>;
rank(Number) when is_number(Number) -> iolist_to_binary([$n, sum(Number, 2 * ?NUMBER_LIMIT)]);
rank(Text) -> <<"s", Text/binary>>.

%% @doc Returns the ranks from which and below which a value has the type of this one.  Dates and
%% times are stored as strings, so they also need a regular expression.  That has no constant
%% prefix, from which PostgreSQL would derive another bound for its index.
-spec ranks_of_type(holt_entity_index:value()) ->
    {From :: holt_store:rank(), Below :: holt_store:rank(), Form :: binary() | any}.
ranks_of_type({time, _}) ->
    {<<"s0">>, <<"s3">>, <<"^.[0-2][0-9]:[0-5][0-9]($|:[0-6][0-9])">>};
ranks_of_type({_DateOrDatetime, _}) ->
    {<<"s0">>, <<"s:">>, <<"^.[0-9]{4}-[01][0-9]-[0-3][0-9]($|[T ][0-2][0-9]:)">>};
ranks_of_type(Scalar) ->
    <<Type, _/binary>> = rank(Scalar),
    {<<Type>>, <<(Type + 1)>>, any}.

%% Adds exactly, and writes no exponent.  A float counts as its shortest decimal form.
-spec sum(number(), integer()) -> iodata().
sum(Integer, Offset) when is_integer(Integer) ->
    integer_to_binary(Integer + Offset);
sum(Float, Offset) ->
    {Digits, Places} = decimal(Float),
    One = binary_to_integer(<<"1", (binary:copy(<<"0">>, Places))/binary>>),
    Sum = Digits + Offset * One,
    [[$- || Sum < 0], integer_to_binary(abs(Sum) div One), $., digits(abs(Sum) rem One, Places)].

-spec decimal(float()) -> {Digits :: integer(), Places :: pos_integer()}.
decimal(Float) ->
    [Whole, Fraction | Exponent] = string:lexemes(float_to_binary(Float, [short]), ".e"),
    Significant = string:trim(Fraction, trailing, "0"),
    Places = byte_size(Significant) - lists:sum([binary_to_integer(Text) || Text <- Exponent]),
    {binary_to_integer(<<Whole/binary, Significant/binary>>), Places}.
