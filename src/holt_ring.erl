%% SPDX-License-Identifier: Apache-2.0
%% @doc On which member does a key belong?
%%
%% ```
%%   Ring = holt_ring:new(['a@host', 'b@host', {'c@host', 3}]),
%%   holt_ring:owner(Ring, {user, 7})          %% 'c@host', with three of five keys
%%   holt_ring:owners(Ring, {user, 7}, 2)      %% and who owns it when that one is gone
%% '''
%%
%% Whoever has a ring of the same members with the same weights gets the same answers, on every
%% node, whatever order they came in.  When a member comes it takes its share of the keys from the
%% others, when it goes its share falls to them, and no other key moves.  A member owns as many
%% keys as its weight is of the sum of all weights.
%%
%% Members and keys are any terms that hold no fun, compared as by `=:='.  A ring is a value:
%% nothing runs behind it, it is kept, sent, stored and compared like any other term, and two are
%% equal that have the same members with the same weights.  It knows nothing of nodes that come and
%% go; those of an instance are {@link holt_cluster:beam_members/1}.
%%
%% Who chooses the keys can choose their owner, too: do not leave that to strangers where it
%% matters.
%%
%% Cost: `owner/2' O(members), 2 ns for each; `new/1', `add/3' and `remove/2' make a new ring.  How
%% it is done: `include/holt/ring.h'.
-module(holt_ring).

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
%% Any term without funs.
-type member() :: term().
%% Any term without funs.
-type key() :: term().
%% From 0, with which a member owns nothing, to 4294967295.
-type weight() :: non_neg_integer().

-define(WEIGHT_MAX, 16#ffffffff).
-define(IS_WEIGHT(Weight), is_integer(Weight) andalso Weight >= 0 andalso Weight =< ?WEIGHT_MAX).

%% @equiv new([])
-spec new() -> ring().
new() ->
    new([]).

%% @doc A ring of these members.
%%
%% A member without a weight weighs 1.  A pair of anything and a number is a member with its
%% weight; for a member that is itself such a pair give its weight, too, or use {@link add/2}.  Of
%% one who is there twice the last weight counts.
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

%% @doc The ring with this member, too; with this weight, if it was there.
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

%% @doc The ring without this member; the same, if it was not there.
-spec remove(ring(), member()) -> ring().
remove(#ring{version = 1} = Ring, Member) ->
    ?ANSWER(build(maps:remove(Member, weights(Ring))), [Ring, Member]);
remove(Ring, Member) ->
    ?BADARG(not_a_ring, [Ring, Member]).

%% @doc The member that owns this key; `undefined' if none has any weight.
-spec owner(ring(), key()) -> member() | undefined.
owner(#ring{version = 1, members = Members, slots = Slots} = Ring, Key) ->
    case holt_nif:owner(Members, Slots, Key) of
        {Member} -> Member;
        none -> undefined;
        {invalid, Cause} -> ?BADARG(Cause, [Ring, Key])
    end;
owner(Ring, Key) ->
    ?BADARG(not_a_ring, [Ring, Key]).

%% @doc The first members in line for this key, each once: the owner, who would own it without that
%% one, and so on.  Fewer than asked for, if fewer have any weight.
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

%% @doc All members with their weights: what {@link new/1} makes the same ring of.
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
