%% SPDX-License-Identifier: Apache-2.0
%% @doc Rings as Erlang has them.  What shares members get, and which keys move, is tested where it
%% is decided: test/c/unit/placement/test_ring.c.
-module(holt_ring_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0]).
-compile([export_all, nowarn_export_all]).

all() ->
    [
        ring_depends_on_its_members_only,
        owners_stand_in_line,
        members_without_weight_own_nothing,
        any_term_is_a_key_and_a_member,
        large_rings_are_rings,
        version_1_answers_as_ever,
        wrong_use_says_what_is_wrong,
        made_up_rings_hurt_nobody
    ].

%% Two that have the same members are equal terms, whatever has come and gone.
ring_depends_on_its_members_only(_Config) ->
    Members = [{{reg, Node}, rand:uniform(5)} || Node <- [a@x, b@x, c@y, d@y, e@z]],
    Ring = holt_ring:new(Members),
    ?assertEqual(lists:sort(Members), lists:sort(holt_ring:members(Ring))),
    ?assertEqual(Ring, holt_ring:new(lists:reverse(Members))),
    ?assertEqual(Ring, holt_ring:new(holt_ring:members(Ring))),
    Add = fun({Member, Weight}, Before) -> holt_ring:add(Before, Member, Weight) end,
    Grown = lists:foldl(Add, holt_ring:new([gone@x, {{reg, a@x}, 9}]), Members),
    ?assertNotEqual(Ring, Grown),
    ?assertEqual(Ring, holt_ring:remove(Grown, gone@x)),
    ?assertEqual(Ring, holt_ring:remove(Ring, gone@x)),
    ?assertEqual(holt_ring:new([a, b]), holt_ring:add(holt_ring:new([{a, 1}]), b)).

%% The first one is the owner; without it the second one is.
owners_stand_in_line(_Config) ->
    Ring = holt_ring:new([a, b, c, {d, 3}]),
    [
        begin
            Line = [Owner, Next | _] = holt_ring:owners(Ring, Key, 9),
            ?assertEqual([a, b, c, d], lists:sort(Line)),
            ?assertEqual([Owner, Next], holt_ring:owners(Ring, Key, 2)),
            ?assertEqual([], holt_ring:owners(Ring, Key, 0)),
            ?assertEqual(Owner, holt_ring:owner(Ring, Key)),
            ?assertEqual(Next, holt_ring:owner(holt_ring:remove(Ring, Owner), Key))
        end
     || Key <- lists:seq(1, 200)
    ].

members_without_weight_own_nothing(_Config) ->
    [
        begin
            ?assertEqual(undefined, holt_ring:owner(Ring, key)),
            ?assertEqual([], holt_ring:owners(Ring, key, 3))
        end
     || Ring <- [holt_ring:new(), holt_ring:new([]), holt_ring:new([{a, 0}, {b, 0}])]
    ],
    Ring = holt_ring:new([{a, 0}, b]),
    ?assertEqual([b], lists:usort([holt_ring:owner(Ring, Key) || Key <- lists:seq(1, 100)])).

%% Long ones, and those of which the size is not known before, too; and the ring of one node is that
%% of another.
any_term_is_a_key_and_a_member(_Config) ->
    Terms = [
        -1, 1.5, 1 bsl 3000, <<1:3>>, "", {}, self(), make_ref(), #{b => 1, a => [2 | 3]},
        <<"binary">>, binary:copy(<<"long">>, 10000), lists:seq(1, 9000), {pair, b}, {invalid, a}
    ],
    Ring = holt_ring:new(Terms),
    ?assertEqual(length(Terms), length(holt_ring:members(Ring))),
    Sent = binary_to_term(term_to_binary(Ring)),
    [
        begin
            ?assert(lists:member(holt_ring:owner(Ring, Key), Terms)),
            ?assertEqual(holt_ring:owner(Ring, Key), holt_ring:owner(Sent, Key))
        end
     || Key <- Terms
    ].

%% Of which a call takes too long for a normal scheduler.
large_rings_are_rings(_Config) ->
    Ring = holt_ring:new(lists:seq(1, 5000)),
    Line = holt_ring:owners(Ring, key, 5000),
    ?assertEqual(lists:seq(1, 5000), lists:sort(Line)),
    ?assertEqual(hd(Line), holt_ring:owner(Ring, key)).

%% As test_ring.c has it.
version_1_answers_as_ever(_Config) ->
    Nodes = [n0@host, n1@host, n2@host, n3@host, n4@host],
    Owners = fun(Ring) ->
        [
            holt_ring:owner(Ring, iolist_to_binary(["key ", integer_to_list(Key)]))
         || Key <- lists:seq(0, 15)
        ]
    end,
    Numbers = fun(Numbers) -> [lists:nth(Number + 1, Nodes) || Number <- Numbers] end,
    ?assertEqual(
        Numbers([4, 0, 2, 3, 1, 3, 0, 1, 4, 1, 1, 2, 0, 2, 0, 4]),
        Owners(holt_ring:new(Nodes))
    ),
    ?assertEqual(
        Numbers([4, 4, 2, 3, 3, 3, 3, 4, 4, 4, 1, 2, 3, 2, 3, 4]),
        Owners(holt_ring:new(lists:zip(Nodes, lists:seq(1, 5))))
    ).

wrong_use_says_what_is_wrong(_Config) ->
    Ring = holt_ring:new([a]),
    Fun = fun() -> ok end,
    Wrong = [
        {new, [a], 1, "not a list of members"},
        {new, [[a | b]], 1, "not a list of members"},
        {new, [[{a, -1}]], 1, "not a list of members"},
        {new, [[{a, 1 bsl 32}]], 1, "not a list of members"},
        {new, [[{a, 1.0}]], 1, "not a list of members"},
        {new, [[Fun]], 1, "a key cannot hold a fun"},
        {add, [Ring, b, -1], 3, "not a weight"},
        {add, [Ring, Fun], 2, "a key cannot hold a fun"},
        {add, [ring, b], 1, "not a ring"},
        {remove, [ring, b], 1, "not a ring"},
        {members, [setelement(2, Ring, 2)], 1, "not a ring"},
        {owner, [ring, key], 1, "not a ring"},
        {owner, [Ring, Fun], 2, "a key cannot hold a fun"},
        {owner, [Ring, binary:copy(<<0>>, 65536)], 2, "it takes more than"},
        {owners, [ring, key, 1], 1, "not a ring"},
        {owners, [Ring, Fun, 1], 2, "a key cannot hold a fun"},
        {owners, [Ring, key, -1], 3, "not a number"}
    ],
    [
        ?assertEqual({Function, Words}, {Function, lists:sublist(Said, length(Words))})
     || {Function, Arguments, Position, Words} <- Wrong,
        Said <- [said(Function, Arguments, Position)]
    ].

%% What is said of this argument.
said(Function, Arguments, Position) ->
    try apply(holt_ring, Function, Arguments) of
        _ -> "nothing"
    catch
        error:badarg:Stack ->
            #{Position := Text} = holt_error:format_error(badarg, Stack),
            lists:flatten(Text)
    end.

%% A ring is a term that anybody can write down: what is not whole is refused, and what is answers
%% with one of its members.
made_up_rings_hurt_nobody(_Config) ->
    Broken = [{{a}, <<>>}, {{}, <<0:96>>}, {{a}, <<0:95>>}, {[a], <<0:96>>}, {{a}, a}],
    [?assertError(badarg, holt_nif:owner(Members, Slots, key)) || {Members, Slots} <- Broken],
    [?assertError(badarg, holt_nif:ring(List)) || List <- [a, [a], [{a}], [{a, -1}], [{a, 1} | b]]],
    ?assertError(badarg, holt_nif:owners({a}, <<0:96>>, key, -1)),
    [
        begin
            Slots = rand:bytes(36),
            {Owner} = holt_nif:owner({a, b, c}, Slots, Key),
            ?assert(lists:member(Owner, [a, b, c])),
            Line = holt_nif:owners({a, b, c}, Slots, Key, 3),
            ?assertEqual([a, b, c], lists:sort(Line))
        end
     || Key <- lists:seq(1, 1000)
    ].
