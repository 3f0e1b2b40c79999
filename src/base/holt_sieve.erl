%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Compiles a match specification into tests on stored bytes, so that a scan decodes only the
%% entries that may match. The match specification still runs on those.
%%
%% A sieve has one part per clause: the sizes of the key's and the value's tests, then the tests.
%% They follow the pattern depth first; each is a kind, a size and an argument.
-module(holt_sieve).

-export([new/1, is_variable/1]).

-define(CLAUSES_MAX, 8).
-define(INT_MIN, -16#80000000).
-define(INT_MAX, 16#7fffffff).

-type test() :: any | {tuple, byte()} | {atom | binary, binary()} | {range, integer(), integer()}.

%% @doc Returns the sieve of a valid specification, or `none' if it would reject nothing.
-spec new(ets:match_spec()) -> binary() | none.
new(Spec) ->
    Parts = [clause(Clause) || length(Spec) =< ?CLAUSES_MAX, Clause <- Spec],
    case Parts =:= [] orelse lists:member(<<0, 0>>, Parts) of
        true -> none;
        false -> iolist_to_binary(Parts)
    end.

%% @doc Returns whether a term is a numbered variable of a match specification.
-spec is_variable(term()) -> boolean().
is_variable(Atom) when is_atom(Atom) ->
    case atom_to_list(Atom) of
        [$$, Digit | Digits] -> lists:all(fun(C) -> C >= $0 andalso C =< $9 end, [Digit | Digits]);
        _ -> false
    end;
is_variable(_) ->
    false.

-spec clause(tuple()) -> binary().
clause({{Key, _Pid, Value}, Guards, _Body}) ->
    Facts = lists:flatmap(fun facts/1, Guards),
    OfKey = encode(tests(Key, Facts)),
    OfValue = encode(unless_encoded(tests(Value, Facts))),
    <<(byte_size(OfKey)), (byte_size(OfValue)), OfKey/binary, OfValue/binary>>.

%% A value that this node cannot decode reads as `{holt_encoded, Bytes}', whatever is stored.
-spec unless_encoded([test()]) -> [test()].
unless_encoded([{tuple, 2}, {atom, Name} | _] = Tests) when Name =/= <<"holt_encoded">> -> Tests;
unless_encoded([{tuple, 2}, {Kind, _} | _] = Tests) when Kind =:= tuple; Kind =:= binary -> Tests;
unless_encoded([{tuple, 2} | _]) -> [];
unless_encoded(Tests) -> Tests.

-spec tests(Pattern :: term(), Facts :: [{Variable :: atom(), test()}]) -> [test()].
tests(Tuple, Facts) when is_tuple(Tuple), tuple_size(Tuple) < 256 ->
    Elements = [tests(Element, Facts) || Element <- tuple_to_list(Tuple)],
    [{tuple, tuple_size(Tuple)} | lists:append(Elements)];
tests('_', _Facts) ->
    [any];
tests(Pattern, Facts) ->
    case is_variable(Pattern) of
        true -> [lists:foldl(fun both/2, any, proplists:get_all_values(Pattern, Facts))];
        false -> [equals(Pattern)]
    end.

-spec both(test(), test()) -> test().
both({range, Low, High}, {range, Min, Max}) -> {range, max(Low, Min), min(High, Max)};
both(Test, any) -> Test;
both(_, Test) -> Test.

%% An atom is ASCII here, so that its bytes are the same in every encoding. One that begins with a
%% dollar sign may have a meaning in a match specification.
-spec equals(term()) -> test().
equals(Atom) when is_atom(Atom) ->
    Name = atom_to_list(Atom),
    case lists:all(fun(C) -> C < 128 end, Name) andalso not lists:prefix("$", Name) of
        true -> {atom, list_to_binary(Name)};
        false -> any
    end;
equals(Binary) when is_binary(Binary), byte_size(Binary) < 256 ->
    {binary, Binary};
equals(Integer) when is_integer(Integer) ->
    range(Integer, Integer);
equals(_) ->
    any.

-spec range(integer(), integer()) -> test().
range(Low, High) ->
    {range, min(max(Low, ?INT_MIN), ?INT_MAX), max(min(High, ?INT_MAX), ?INT_MIN)}.

%% What a guard requires of single variables.
-spec facts(Guard :: term()) -> [{atom(), test()}].
facts(Guard) when element(1, Guard) =:= 'andalso'; element(1, Guard) =:= 'and' ->
    lists:flatmap(fun facts/1, tl(tuple_to_list(Guard)));
facts({Operator, Left, Right}) ->
    [{Left, compared(Operator, Right)} || is_variable(Left)] ++
        [{Right, compared(mirrored(Operator), Left)} || is_variable(Right)];
facts(_) ->
    [].

-spec compared(Operator :: term(), Operand :: term()) -> test().
compared(Operator, {const, Term}) -> compared(Operator, hd([Term || not is_tuple(Term)] ++ [[]]));
compared(Operator, Term) when Operator =:= '=:='; Operator =:= '==' -> equals(Term);
compared('<', Bound) when is_integer(Bound) -> range(?INT_MIN, Bound - 1);
compared('=<', Bound) when is_integer(Bound) -> range(?INT_MIN, Bound);
compared('>', Bound) when is_integer(Bound) -> range(Bound + 1, ?INT_MAX);
compared('>=', Bound) when is_integer(Bound) -> range(Bound, ?INT_MAX);
compared(_, _) -> any.

-spec mirrored(Operator :: term()) -> term().
mirrored('<') -> '>';
mirrored('=<') -> '>=';
mirrored('>') -> '<';
mirrored('>=') -> '=<';
mirrored(Other) -> Other.

%% Any prefix of the tests is a valid sieve, so those that do not fit are left out.
-spec encode([test()]) -> binary().
encode(Tests) ->
    Needed = lists:reverse(lists:dropwhile(fun(Test) -> Test =:= any end, lists:reverse(Tests))),
    fit([bytes(Test) || Test <- Needed], <<>>).

-spec fit([binary()], binary()) -> binary().
fit([Test | Tests], Bytes) when byte_size(Test) + byte_size(Bytes) < 256 ->
    fit(Tests, <<Bytes/binary, Test/binary>>);
fit(_, Bytes) ->
    Bytes.

-spec bytes(test()) -> binary().
bytes(any) -> <<0, 0>>;
bytes({tuple, Arity}) -> <<1, 1, Arity>>;
bytes({atom, Name}) -> <<2, (byte_size(Name)), Name/binary>>;
bytes({binary, Bytes}) -> <<3, (byte_size(Bytes)), Bytes/binary>>;
bytes({range, Low, High}) -> <<4, 8, Low:32, High:32>>.
