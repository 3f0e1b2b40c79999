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

%% A write of an equal value is recognised by its bytes, also if another release has written them.
native_encoding_is_that_of_the_vm_test_() ->
    {timeout, 120, fun() ->
        _ = rand:seed(exsss, 1),
        Integers = [S * ((1 bsl B) + D) || B <- lists:seq(0, 64), D <- [-1, 0, 1], S <- [-1, 1]],
        Atoms = [list_to_atom(lists:duplicate(N, C)) || N <- [35, 36, 37, 38, 255], C <- "aé"],
        Leaves = list_to_tuple(parts() ++ Integers ++ Atoms),
        Edges = [
            Edge
         || N <- lists:seq(32700, 32780),
            Edge <- [lists:duplicate(N, $a), {<<0:N/unit:8>>, a, 1 bsl 60}, lists:seq(1, N div 5)]
        ],
        Terms = tuple_to_list(Leaves) ++ Edges ++ [term(3, Leaves) || _ <- lists:seq(1, 5000)],
        Usual = [{T, Bytes} || T <- Terms, Bytes <- [holt_nif:encode_usual(T)], Bytes =/= error],
        ?assert(length(Usual) > 3000),
        ?assertEqual([], [T || {T, Bytes} <- Usual, Bytes =/= term_to_binary(T)]),
        ?assertEqual([], [T || {T, Bytes} <- Usual, holt_nif:check_value(Bytes) =/= ok])
    end}.

term(0, Leaves) ->
    element(rand:uniform(tuple_size(Leaves)), Leaves);
term(Depth, Leaves) ->
    Parts = [term(rand:uniform(Depth) - 1, Leaves) || _ <- lists:seq(2, rand:uniform(6))],
    case rand:uniform(6) of
        1 -> Parts;
        2 -> Parts ++ term(0, Leaves);
        3 -> list_to_tuple(Parts);
        4 -> maps:from_list(lists:zip(Parts, lists:reverse(Parts)));
        5 -> maps:from_keys(lists:sublist([z, 'é', role, a, <<"k">>, 1, 1.0], Depth * 2), Parts);
        6 -> [rand:uniform(270) || _ <- Parts]
    end.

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
