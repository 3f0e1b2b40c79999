%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Divides the children of a member that leaves, so that the other members end up even.
%%
%% Hashing would give a new, empty member only its part of these children.  Most of the others would
%% go to members that a rolling deploy is about to stop.  So the emptiest members, by weight, are
%% filled first.  The shares are fixed until the members change, and a child's id picks one of them.
-module(holt_shares).

-export([update/1, choose/2, divide/2]).

%% Records are scanned in the order of their hashes, so the first ones are a fair sample.
-define(SAMPLE, 8192).
-define(HASH_RANGE, 134217728).

-type load() :: {holt_nif:member(), Weight :: pos_integer(), Children :: non_neg_integer()}.
%% The fractions add up to one.
-type shares() :: [{holt_nif:member(), Fraction :: float()}].

%% @doc Computes the shares after a change of members, if this one takes no children.  Active
%% redistribution would undo any choice but that of the hash.
-spec update(Name :: atom()) -> ok.
update(Name) ->
    Config = holt_children:config(Name),
    Shares =
        case {Config, holt_attributes:takes_children(Name), holt_nif:children_members(Name)} of
            {#{redistribution := passive}, false, [_, _ | _] = Members} -> shares(Name, Members);
            _ -> []
        end,
    holt_keepers:set_fact(Config, shares, Shares).

%% The children of all members that leave count, so that two of them do not fill the same gap.
-spec shares(Name :: atom(), Members :: [tuple()]) -> shares().
shares(Name, Members) ->
    Counts = sample(Name, 0, ?SAMPLE, #{}),
    Loads = [{Member, Weight, maps:get(Member, Counts, 0)} || {Member, _, Weight, _} <- Members],
    Leaving = lists:sum([Count || {_, 0, Count} <- Loads]),
    divide(Leaving, [Load || {_, Weight, _} = Load <- Loads, Weight > 0]).

-spec sample(atom(), Cursor :: non_neg_integer() | done, Left :: integer(), Counts) -> Counts when
    Counts :: #{holt_nif:member() | undefined => pos_integer()}.
sample(_Name, Cursor, Left, Counts) when Cursor =:= done; Left =< 0 ->
    Counts;
sample(Name, Cursor, Left, Counts) ->
    Count = fun(Owner, Acc) -> Acc#{Owner => maps:get(Owner, Acc, 0) + 1} end,
    case holt_nif:children_owners(Name, Cursor) of
        {invalid, _} -> Counts;
        {Slice, Next} -> sample(Name, Next, Left - length(Slice), lists:foldl(Count, Counts, Slice))
    end.

%% @doc Returns the shares that raise the emptiest members to one level of children per weight.
-spec divide(Leaving :: non_neg_integer(), [load()]) -> shares().
divide(Leaving, Loads) when Leaving =:= 0; Loads =:= [] ->
    [];
divide(Leaving, Loads) ->
    {_, Weights, Counts} = lists:unzip3(Loads),
    Level = (Leaving + lists:sum(Counts)) / lists:sum(Weights),
    case [Load || {_, Weight, Count} = Load <- Loads, Count < Level * Weight] of
        Loads -> [{Member, (Level * Weight - Count) / Leaving} || {Member, Weight, Count} <- Loads];
        Below -> divide(Leaving, Below)
    end.

%% @doc Returns the member whose share has this child, if there are shares.
-spec choose(holt_children:config(), Id :: term()) -> [holt_nif:member()].
choose(Config, Id) ->
    case holt_keepers:fact(Config, shares) of
        %% The children of this member may have come from one end of an earlier division.
        [_ | _] = Shares -> [pick(erlang:phash2({node(), Id}, ?HASH_RANGE) / ?HASH_RANGE, Shares)];
        _ -> []
    end.

-spec pick(Point :: float(), shares()) -> holt_nif:member().
pick(Point, [{_, Fraction} | [_ | _] = Rest]) when Point >= Fraction ->
    pick(Point - Fraction, Rest);
pick(_Point, [{Member, _} | _]) ->
    Member.
