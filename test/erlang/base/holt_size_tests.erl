%% SPDX-License-Identifier: Apache-2.0
-module(holt_size_tests).

-include_lib("eunit/include/eunit.hrl").

%% Each term has several megabytes, so that the margin cannot hide a count that is too high.
term_that_fits_exactly_is_encoded_test_() ->
    [
        {timeout, 120, fun() ->
            Term = lists:duplicate(1 + 3000000 div erlang:external_size([Part]), Part),
            Bytes = term_to_binary(Term, [{minor_version, 2}]),
            Size = byte_size(Bytes),
            ?assert(counted(Term) =< Size),
            ?assert({ok, Bytes} =:= holt_size:encode(Term, [{minor_version, 2}], Size)),
            ?assertEqual({too_large, Size}, holt_size:encode(Term, [{minor_version, 2}], Size - 1))
        end}
     || Part <- parts()
    ].

large_parts_count_with_their_size_test() ->
    Parts = [
        list_to_atom(lists:duplicate(255, $a)),
        list_to_atom(lists:duplicate(255, 16#1F600)),
        1 bsl 8000,
        <<0:8001>>,
        closure(<<0:8000>>)
    ],
    [?assertMatch({too_large, _}, holt_size:check(lists:duplicate(1000, P), 1)) || P <- Parts].

deep_term_is_counted_whole_test() ->
    Deep = lists:foldl(fun(N, Inner) -> {[N], Inner, [N]} end, x, lists:seq(1, 100000)),
    ?assertEqual(ok, holt_size:check(Deep, byte_size(term_to_binary(Deep)))),
    ?assertMatch({too_large, _}, holt_size:check(Deep, 500000)).

only_what_every_peer_accepts_is_portable_test() ->
    Portable = [Part || Part <- parts(), holt_size:classify(Part, 1 bsl 20) =:= portable],
    ?assert(length(Portable) > 10),
    [?assertEqual(ok, holt_nif:check_value(term_to_binary(Part))) || Part <- Portable],
    <<NegativeZero/float>> = <<128, 0:56>>,
    ?assertEqual(ok, holt_size:classify(#{NegativeZero => 1}, 100)).

wide_and_long_terms_are_counted_in_parts_test_() ->
    Count = 100000,
    Elements = lists:duplicate(Count, <<0:400>>),
    Terms = [Elements, list_to_tuple(Elements), maps:from_list(lists:enumerate(Elements))],
    [
        fun() ->
            ?assertMatch({_, [_ | _]}, holt_nif:count_bytes(Term, 1 bsl 40)),
            ?assertEqual(ok, holt_size:check(Term, 55 * Count)),
            ?assertMatch({too_large, _}, holt_size:check(Term, 40 * Count))
        end
     || Term <- Terms
    ].

native_record_is_opened_test_() ->
    [
        fun() ->
            Pair = fun(_, Inner) -> record([{left, Inner}, {right, Inner}]) end,
            ?assertEqual(ok, holt_size:check(lists:foldl(Pair, x, lists:seq(1, 3)), 1000)),
            ?assertMatch({too_large, _}, holt_size:check(lists:foldl(Pair, x, lists:seq(1, 60)), 1))
        end
     || code:which(records) =/= non_existing
    ].

record(Fields) ->
    Records = records,
    Records:create(?MODULE, pair, Fields, #{is_exported => true}).

counted(Term) ->
    case holt_nif:count_bytes(Term, 1 bsl 40) of
        {Bytes, _Opaque} -> Bytes;
        Bytes -> Bytes
    end.

closure(Term) ->
    fun() -> Term end.

parts() ->
    [
        [], {}, #{}, <<>>, '', a, 'é', '\x{1F600}', 0, 255, 256, -1, 1 bsl 40, 1 bsl 63, 1 bsl 900,
        1.5, <<1:1>>, <<1:801>>, <<"binary">>, "a", lists:duplicate(1000, $a), [[a] | b],
        self(), make_ref(), hd(erlang:ports()), fun a:b/0, closure({1, "a"}),
        maps:from_keys(lists:seq(1, 100), {a, [b]}), erlang:make_tuple(300, 1)
    ].
