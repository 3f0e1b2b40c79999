%% SPDX-License-Identifier: Apache-2.0
%% @doc Consistent hashing of keys to weighted members.
%%
%% Rings with the same members and weights give the same answers on every node, in whatever order
%% they were built. A member's share of the keys is proportional to its weight. Adding or removing a
%% member moves only the keys that it gains or loses.
%%
%% A ring is an immutable term that you can store, send and compare. It does not follow the cluster;
%% build one from {@link holt_cluster:beam_members/1} to hash over an instance's members. A lookup
%% takes time linear in the number of members.
%%
%% The hash is not keyed, so a client that chooses keys can choose their owner. An invalid argument
%% raises `badarg'.
%%
%% ```
%%   1> Ring = holt_ring:new([a@host, b@host, {c@host, 3}]).
%%   2> holt_ring:owner(Ring, {user, 7}).
%%   c@host
%% '''
-module(holt_ring).

-compile({parse_transform, holt_doc}).

-include("holt_badarg.hrl").

-export([new/0, new/1, add/2, add/3, remove/2, owner/2, owners/3, members/1]).

-export_type([ring/0, member/0, key/0, weight/0]).

%% The version is HOLT_RING_VERSION: a ring of another one has other owners.
-record(ring, {
    version = 1 :: 1,
    members :: tuple(),
    slots :: binary()
}).

-opaque ring() :: #ring{}.
%% A ring.

-type member() :: term().
%% Any term without functions. Members are compared with `=:='.

-type key() :: term().
%% Any term without functions.

-type weight() :: non_neg_integer().
%% An integer from 0 to 4,294,967,295. A member of weight 0 owns no keys.

-define(WEIGHT_MAX, 16#ffffffff).
-define(IS_WEIGHT(Weight), is_integer(Weight) andalso Weight >= 0 andalso Weight =< ?WEIGHT_MAX).

%% @equiv new([])
-spec new() -> ring().
new() ->
    new([]).

%% @doc Returns a ring of the given members or `{Member, Weight}' pairs.
%%
%% The default weight is 1, and a repeated member gets its last weight. A pair that ends in a number
%% is always read as a member and its weight, so give such a member an explicit weight.
%%
%% ```
%%   1> holt_ring:members(holt_ring:new([{a, 3}])).
%%   [{a, 3}]
%% '''
-spec new([member() | {member(), weight()}]) -> ring().
new(Members) ->
    ?ANSWER(build_list(Members, #{}), [Members]).

-spec build_list(term(), #{member() => weight()}) -> ring() | {invalid, holt_error:cause()}.
build_list([{Member, Weight} | Rest], Weights) when ?IS_WEIGHT(Weight) ->
    build_list(Rest, Weights#{Member => Weight});
build_list([{_, Weight} | _], _) when is_number(Weight) ->
    {invalid, not_for_a_ring};
build_list([Member | Rest], Weights) ->
    build_list(Rest, Weights#{Member => 1});
build_list([], Weights) ->
    build(Weights);
build_list(_, _) ->
    {invalid, not_for_a_ring}.

%% @equiv add(Ring, Member, 1)
-spec add(ring(), member()) -> ring().
add(Ring, Member) ->
    ?ANSWER(put_member(Ring, Member, 1), [Ring, Member]).

%% @doc Adds `Member' to the ring, or changes its weight.
%%
%% ```
%%   1> holt_ring:members(holt_ring:add(holt_ring:new([a]), a, 2)).
%%   [{a, 2}]
%% '''
-spec add(ring(), member(), weight()) -> ring().
add(Ring, Member, Weight) ->
    ?ANSWER(put_member(Ring, Member, Weight), [Ring, Member, Weight]).

-spec put_member(term(), member(), term()) -> ring() | {invalid, holt_error:cause()}.
put_member(#ring{version = 1} = Ring, Member, Weight) when ?IS_WEIGHT(Weight) ->
    build((weights(Ring))#{Member => Weight});
put_member(#ring{version = 1}, _, _) ->
    {invalid, not_a_weight};
put_member(_, _, _) ->
    {invalid, not_a_ring}.

%% @doc Removes `Member' from the ring, if present.
%%
%% ```
%%   1> holt_ring:members(holt_ring:remove(holt_ring:new([a, b]), a)).
%%   [{b, 1}]
%% '''
-spec remove(ring(), member()) -> ring().
remove(#ring{version = 1} = Ring, Member) ->
    ?ANSWER(build(maps:remove(Member, weights(Ring))), [Ring, Member]);
remove(Ring, Member) ->
    ?BADARG(not_a_ring, [Ring, Member]).

%% @doc Returns the member that owns `Key', or `undefined' if no member has a positive weight.
%%
%% ```
%%   1> holt_ring:owner(holt_ring:new([a, {b, 0}]), <<"key">>).
%%   a
%%   2> holt_ring:owner(holt_ring:new(), <<"key">>).
%%   undefined
%% '''
-spec owner(ring(), key()) -> member() | undefined.
owner(#ring{version = 1, members = Members, slots = Slots} = Ring, Key) ->
    case holt_nif:owner(Members, Slots, Key) of
        {Member} -> Member;
        none -> undefined;
        {invalid, Cause} -> ?BADARG(Cause, [Ring, Key])
    end;
owner(Ring, Key) ->
    ?BADARG(not_a_ring, [Ring, Key]).

%% @doc Returns up to `Max' distinct members for `Key': its owner, then the fallback owners in
%% order.
%%
%% Members of weight 0 are left out.
%%
%% ```
%%   1> holt_ring:owners(holt_ring:new([a@host, b@host, {c@host, 3}]), {user, 7}, 2).
%%   [c@host, a@host]
%% '''
-spec owners(ring(), key(), Max :: non_neg_integer()) -> [member()].
owners(#ring{version = 1, members = Members, slots = Slots} = Ring, Key, Max) when
    is_integer(Max), Max >= 0
->
    Owners = holt_nif:owners(Members, Slots, Key, min(Max, tuple_size(Members))),
    ?ANSWER(Owners, [Ring, Key, Max]);
owners(#ring{version = 1} = Ring, Key, Max) ->
    ?BADARG(not_a_number, [Ring, Key, Max]);
owners(Ring, Key, Max) ->
    ?BADARG(not_a_ring, [Ring, Key, Max]).

%% @doc Returns the `{Member, Weight}' pairs, from which {@link new/1} builds the same ring.
-spec members(ring()) -> [{member(), weight()}].
members(#ring{version = 1, members = Members, slots = Slots}) ->
    lists:zip(tuple_to_list(Members), [Weight || <<_:64, Weight:32/little>> <= Slots]);
members(Ring) ->
    ?BADARG(not_a_ring, [Ring]).

%%--------------------------------------------------------------------
%% Internal

-spec weights(ring()) -> #{member() => weight()}.
weights(Ring) ->
    maps:from_list(members(Ring)).

-spec build(#{member() => weight()}) -> ring() | {invalid, holt_error:cause()}.
build(Weights) ->
    case holt_nif:ring(maps:to_list(Weights)) of
        {Members, Slots} when is_tuple(Members) -> #ring{members = Members, slots = Slots};
        {invalid, Cause} -> {invalid, Cause}
    end.
