%% SPDX-License-Identifier: Apache-2.0
%% @doc `select' rejects entries by their stored bytes, and must still agree with ETS.
-module(holt_select_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

all() ->
    [random_specifications_agree_with_ets, only_candidates_are_decoded].

init_per_testcase(Case, Config) ->
    {ok, _} = application:ensure_all_started(holt),
    {ok, _} = holt_registry:start_link(#{name => Case}),
    Config.

end_per_testcase(Case, _Config) ->
    _ = [holt_registry:stop(Case) || is_pid(whereis(Case))],
    ok.

random_specifications_agree_with_ets(_Config) ->
    Name = ?FUNCTION_NAME,
    _ = rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Wrapped = lists:foldl(fun(_, Inner) -> fun() -> Inner end end, x, lists:seq(1, 40)),
    Values = [{a, Wrapped} | [term(2) || _ <- lists:seq(1, 1500)]],
    _ = [holt_registry:register(Name, {term(1), rand:uniform(300)}, Value) || Value <- Values],
    Entries = holt_registry:to_list(Name),
    Sizes = [
        begin
            Spec = [clause() || _ <- lists:seq(1, rand:uniform(2))],
            Expected = ets:match_spec_run(Entries, ets:match_spec_compile(Spec)),
            Found = holt_registry:select(Name, Spec),
            ?assertEqual({Spec, [], []}, {Spec, Expected -- Found, Found -- Expected}),
            length(Found)
        end
     || _ <- lists:seq(1, 1500)
    ],
    ?assert(length([Size || Size <- Sizes, Size > 0]) > 300).

only_candidates_are_decoded(_Config) ->
    Name = ?FUNCTION_NAME,
    _ = [{ok, _} = holt_registry:register(Name, {user, N}, {v, N}) || N <- lists:seq(1, 300)],
    Scan = fun(Spec) -> length(candidates(Name, holt_sieve:new(Spec), 0)) end,
    ?assertEqual(10, Scan([{{'_', '_', {v, '$1'}}, [{'=<', '$1', 10}], [true]}])),
    Between = [{'<', 290, '$1'}, {'<', '$1', 300}],
    ?assertEqual(9, Scan([{{{user, '$1'}, '_', '_'}, Between, [true]}])),
    ?assertEqual(0, Scan([{{{room, '_'}, '_', '_'}, [], [true]}])).

candidates(_Name, _Sieve, done) ->
    [];
candidates(Name, Sieve, Cursor) ->
    {Entries, Next} = holt_nif:next(Name, Cursor, {sieve, terms, Sieve}),
    Entries ++ candidates(Name, Sieve, Next).

clause() ->
    Key = pick(['_', '_', {pattern(1), pick(['_', '$2', 7])}]),
    Value = pattern(2),
    Bound = [Variable || Variable <- ['$1', '$2'], occurs(Variable, {Key, Value})],
    Guards = [guard(Variable) || Variable <- Bound, _ <- lists:seq(2, rand:uniform(3))],
    {{Key, '_', Value}, Guards, ['$_']}.

occurs(Atom, Tuple) when is_tuple(Tuple) ->
    lists:any(fun(Element) -> occurs(Atom, Element) end, tuple_to_list(Tuple));
occurs(Atom, Term) ->
    Atom =:= Term.

guard(Variable) ->
    Operator = pick(['<', '=<', '>', '>=', '==', '=:=', '/=']),
    Operand = pick([leaf(), {const, term(1)}]),
    Test = pick([{Operator, Variable, Operand}, {Operator, Operand, Variable}]),
    Either = {'orelse', Test, {is_atom, Variable}},
    pick([Test, Test, {'andalso', true, Test}, Either, {'not', Test}]).

pattern(Depth) ->
    case rand:uniform(3) of
        1 -> pick(['_', '$1', '$2']);
        2 when Depth > 0 -> tuple_of(fun() -> pattern(Depth - 1) end);
        _ -> pick([leaf(), '_', '$1'])
    end.

term(Depth) ->
    case rand:uniform(2) of
        1 when Depth > 0 -> tuple_of(fun() -> term(Depth - 1) end);
        _ -> leaf()
    end.

tuple_of(Make) ->
    list_to_tuple([Make() || _ <- lists:seq(2, rand:uniform(4))]).

leaf() ->
    pick(
        [a, ab, '', undefined, list_to_atom([233]), <<>>, <<"a">>, <<1:3>>, <<0:4000>>, [], "a"] ++
            [0, 1, 1.0, 255, 256, -1, 1 bsl 31 - 1, 1 bsl 31, -(1 bsl 31), -(1 bsl 31) - 1, #{}]
    ).

pick(List) ->
    lists:nth(rand:uniform(length(List)), List).
