%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks and normalizes the fields that an entity's `index/1' returns, and the names and
%% values in a query.  {@link holt_index_text} turns them into text.
-module(holt_entity_index).

-export([encode/1, name/1, value/1]).

-export_type([fields/0, name/0, value/0, why/0, problem/0, type/0]).

-include("holt_entity_index.hrl").

-type fields() :: #{name() => value()}.
-type name() :: binary().
%% A float has a fraction.  Days and microseconds count from the year 0, or from midnight.
-type value() ::
    nil
    | boolean()
    | number()
    | binary()
    | {date, Days :: non_neg_integer()}
    | {time | datetime, Microseconds :: non_neg_integer()}.
%% No reason quotes a value, which may be large or secret.
-type why() ::
    {not_a_map, type()}
    | {too_many_fields, Count :: pos_integer()}
    | {bad_name, atom() | {type, type()}}
    | {field, name(), duplicate | problem()}.
-type problem() ::
    nul
    | not_utf8
    | {too_long, Bytes :: pos_integer()}
    | number_too_large
    | bad_time
    | {unsupported, type()}.
-type type() :: {struct, module()} | map | list | tuple | binary | number | atom | other.

-define(DAY_US, 86400000000).

-spec encode(term()) -> {ok, fields()} | {error, why()}.
encode(Map) when map_size(Map) > ?FIELDS_MAX -> {error, {too_many_fields, map_size(Map)}};
encode(Map) when is_map(Map) -> fields(maps:to_list(Map), #{});
encode(Other) -> {error, {not_a_map, type(Other)}}.

-spec fields([{term(), term()}], fields()) -> {ok, fields()} | {error, why()}.
fields([], Fields) ->
    {ok, Fields};
fields([{Key, Term} | Pairs], Fields) ->
    case {name(Key), value(Term)} of
        {error, _} when is_atom(Key) -> {error, {bad_name, Key}};
        {error, _} -> {error, {bad_name, {type, type(Key)}}};
        {{ok, Name}, _} when is_map_key(Name, Fields) -> {error, {field, Name, duplicate}};
        {{ok, Name}, {ok, Value}} -> fields(Pairs, Fields#{Name => Value});
        {{ok, Name}, {error, Problem}} -> {error, {field, Name, Problem}}
    end.

%% @doc Checks the name of a field.  A valid one needs no escaping in SQL or JSON.
-spec name(term()) -> {ok, name()} | error.
name(Atom) when is_atom(Atom) ->
    name(atom_to_binary(Atom));
name(<<_, _/binary>> = Name) when byte_size(Name) =< ?NAME_BYTES_MAX ->
    case is_plain(Name) of
        true -> {ok, Name};
        false -> error
    end;
name(_Other) ->
    error.

-spec is_plain(binary()) -> boolean().
is_plain(<<Char, Rest/binary>>) when
    Char >= $a, Char =< $z; Char >= $A, Char =< $Z; Char >= $0, Char =< $9; Char =:= $_; Char =:= $?
->
    is_plain(Rest);
is_plain(Rest) ->
    Rest =:= <<>>.

-spec value(term()) -> {ok, value()} | {error, problem()}.
value(Nil) when Nil =:= nil; Nil =:= undefined; Nil =:= null ->
    {ok, nil};
value(Boolean) when is_boolean(Boolean) ->
    {ok, Boolean};
value(Atom) when is_atom(Atom) ->
    value(atom_to_binary(Atom));
value(Text) when is_binary(Text), byte_size(Text) > ?TEXT_BYTES_MAX ->
    {error, {too_long, byte_size(Text)}};
value(Text) when is_binary(Text) ->
    text(Text, Text);
value(Number) when is_number(Number), abs(Number) >= ?NUMBER_LIMIT ->
    {error, number_too_large};
value(Number) when is_number(Number), Number == trunc(Number) ->
    {ok, trunc(Number)};
value(Float) when is_float(Float) ->
    {ok, Float};
value(Other) ->
    try moment(Other) of
        none -> {error, {unsupported, type(Other)}};
        Moment -> {ok, Moment}
    catch
        error:_ -> {error, bad_time}
    end.

-spec text(Rest :: binary(), binary()) -> {ok, binary()} | {error, nul | not_utf8}.
text(<<>>, Text) -> {ok, Text};
text(<<0, _/binary>>, _Text) -> {error, nul};
text(<<_/utf8, Rest/binary>>, Text) -> text(Rest, Text);
text(_Rest, _Text) -> {error, not_utf8}.

%% Raises an error for an invalid date or time.  A time without a zone counts as UTC.  Three
%% integers are a time if the first can be an hour, and otherwise a date.
-spec moment(term()) -> value() | none.
moment(#{'__struct__' := 'Elixir.Date'} = Date) ->
    {date, days(Date)};
moment(#{'__struct__' := 'Elixir.Time'} = Time) ->
    {time, microseconds(Time)};
moment(#{'__struct__' := 'Elixir.NaiveDateTime'} = Naive) ->
    datetime(Naive, Naive, 0);
moment(#{'__struct__' := 'Elixir.DateTime', utc_offset := Utc, std_offset := Summer} = Zoned) ->
    datetime(Zoned, Zoned, Utc + Summer);
moment({{_, _, _} = Date, {_, _, _} = Time}) ->
    datetime(Date, Time, 0);
moment({Hour, _, _} = Time) when is_integer(Hour), Hour < 24 ->
    {time, microseconds(Time)};
moment({Year, _, _} = Date) when is_integer(Year) ->
    {date, days(Date)};
moment(_Other) ->
    none.

-spec datetime(Date :: term(), Time :: term(), OffsetSeconds :: integer()) -> value().
datetime(Date, Time, Offset) when is_integer(Offset) ->
    Utc = days(Date) * ?DAY_US + microseconds(Time) - Offset * 1000000,
    true = Utc >= first_day(1, 1) * ?DAY_US andalso Utc < first_day(10000, 1) * ?DAY_US,
    {datetime, Utc}.

-spec days(term()) -> non_neg_integer().
days(#{calendar := 'Elixir.Calendar.ISO', year := Year, month := Month, day := Day}) ->
    days({Year, Month, Day});
days({Year, Month, Day}) when
    Year >= 1, Year =< 9999, Month >= 1, Month =< 12, is_integer(Day), Day >= 1
->
    Days = first_day(Year, Month) + Day - 1,
    true = Days < first_day(Year, Month + 1),
    Days.

%% The year is counted from March, so that its leap day comes last.
-spec first_day(Year :: non_neg_integer(), Month :: 1..14) -> non_neg_integer().
first_day(Year, Month) when Month < 3 ->
    first_day(Year - 1, Month + 12);
first_day(Year, Month) ->
    LeapDays = Year div 4 - Year div 100 + Year div 400,
    365 * Year + LeapDays + (153 * (Month - 3) + 2) div 5 + 60.

-spec microseconds(term()) -> non_neg_integer().
microseconds(#{hour := Hour, minute := Minute, second := Second, microsecond := {Micro, _}}) when
    is_integer(Micro), Micro >= 0, Micro < 1000000
->
    microseconds({Hour, Minute, Second}) + Micro;
microseconds({Hour, Minute, Second}) when
    is_integer(Hour + Minute + Second),
    Hour >= 0,
    Hour < 24,
    Minute >= 0,
    Minute < 60,
    Second >= 0,
    Second < 60
->
    ((Hour * 60 + Minute) * 60 + Second) * 1000000.

-spec type(term()) -> type().
type(#{'__struct__' := Name}) when is_atom(Name) -> {struct, Name};
type(Map) when is_map(Map) -> map;
type(List) when is_list(List) -> list;
type(Tuple) when is_tuple(Tuple) -> tuple;
type(Binary) when is_binary(Binary) -> binary;
type(Number) when is_number(Number) -> number;
type(Atom) when is_atom(Atom) -> atom;
type(_Other) -> other.
