%% SPDX-License-Identifier: Apache-2.0
-module(holt_entity_index_tests).

-include_lib("eunit/include/eunit.hrl").

equal_values_have_one_form_test() ->
    One = #{a => 1, b => open, c => undefined, d => 0},
    Other = #{<<"a">> => 1.0, b => <<"open">>, c => nil, d => -1 * 0.0},
    ?assertMatch({{ok, Same}, {ok, Same}}, {encode(One), encode(Other)}).

every_day_keeps_its_date_test() ->
    First = calendar:date_to_gregorian_days(1899, 1, 1),
    [
        ?assertEqual({ok, {date, Days}}, holt_entity_index:value(Date))
     || Days <- lists:seq(First, First + 103 * 366), Date <- [calendar:gregorian_days_to_date(Days)]
    ].

refusals_name_the_field_and_the_fix_test() ->
    [
        begin
            {error, Why} = encode(Result),
            ?assertNotEqual(nomatch, string:find(holt_entity_fields:explain(Why), Text), Why),
            ?assert(erlang:external_size(Why) < 100, Why)
        end
     || {Result, Text} <- [
            {[{a, 1}], "returned a list; return a map"},
            {maps:from_keys(lists:seq(1, 33), 1), "33 fields; return at most 32"},
            {#{'a b' => 1}, "the field name 'a b'; use an atom or binary"},
            {#{binary:copy(<<"a">>, 64) => 1}, "a binary that cannot name a field"},
            {#{a => 1, <<"a">> => 2}, "the field a as an atom and as a string"},
            {#{a => <<"x", 0>>}, "the field a of index/1 is a string with a NUL"},
            {#{a => <<16#ED, 16#A0, 16#80>>}, "not UTF-8"},
            {#{a => binary:copy(<<"x">>, 513)}, "513 bytes; shorten it to at most 512"},
            {#{a => -(1 bsl 2000)}, "more than 40 digits"},
            {#{a => 1.0e40}, "more than 40 digits"},
            {#{a => {2025, 2, 29}}, "an invalid date or time"},
            {#{a => {12, 60, 0}}, "an invalid date or time"},
            {#{a => erlang:timestamp()}, "an invalid date or time"},
            {#{a => "text"}, "a list; convert it to a binary string"},
            {#{a => #{'__struct__' => 'Elixir.Decimal'}}, "a Decimal struct; convert it"},
            {#{a => self()}, "a pid"}
        ]
    ].

%% A comparison of Erlang is exact, also between an integer and a float.
ranks_sort_as_numbers_do_test() ->
    _ = rand:seed(exsss, 1),
    Floats = [(rand:uniform() - 0.5) * math:pow(10, E) || E <- lists:seq(-300, 39), _ <- "abc"],
    Numbers = lists:usort(Floats ++ [trunc(Float) + Step || Float <- Floats, Step <- [-1, 1]]),
    Ranks = [holt_store:rank(Value) || N <- Numbers, {ok, Value} <- [holt_entity_index:value(N)]],
    ?assertEqual({length(Numbers), Ranks}, {length(Ranks), lists:usort(Ranks)}).

encode(Result) ->
    holt_entity_index:encode(Result).
