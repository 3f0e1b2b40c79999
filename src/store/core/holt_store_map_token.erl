%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The tokens of {@link holt_store_map}, which decide between two states of one id.
%%
%% ```
%%   Created:64 | Lineage:64 | Founded:64 | Saved:64      times in Unix nanoseconds
%% '''
%%
%% A state that is created after a delete has the lineage of the deleted state. For any other state
%% the lineage is the time of its creation. States of different lineages are independent.
%% `Founded' carries the age of the cluster to its other nodes ({@link holt_store_map_clock}).
%%
%% A map or a snapshot may hold tokens that are a bare time.  Their first three fields are 0, which
%% a save keeps, so such states count as the oldest.
-module(holt_store_map_token).

-export([first/3, next/2, outranks/2, is_independent/2, is_deleted/2, founded/1]).

-define(BITS, 64).
-define(MASK, 16#ffffffffffffffff).

-type token() :: holt_store:token().

%% @doc Returns the token of a new state, given the last token of its deleted predecessor.
-spec first(Deleted :: token() | none, Founded :: non_neg_integer(), Now :: integer()) -> token().
first(none, Founded, Now) ->
    pack(Now, Now, Founded);
first(Deleted, Founded, Now) ->
    pack(max(Now, saved(Deleted) + 1), lineage(Deleted), Founded).

%% @doc Returns the token of the next save.
-spec next(token(), Now :: integer()) -> token().
next(Token, Now) ->
    Token + max(1, Now - saved(Token)).

%% @doc Returns whether the state with the first token stays when it meets the other.
%%
%% Of independent states the one created first stays. Within a lineage a state replaces those that
%% were deleted before it, and otherwise the last save wins.
-spec outranks(token(), token()) -> boolean().
outranks(Token, Other) ->
    case {is_independent(Token, Other), created(Token), created(Other)} of
        {true, Created, OtherCreated} -> {Created, Token} < {OtherCreated, Other};
        %% A state without a time of creation may be older or newer than the other one.
        {false, 0, _} -> saved(Token) > saved(Other);
        {false, _, 0} -> saved(Token) > saved(Other);
        {false, _, _} -> Token > Other
    end.

-spec is_independent(token(), token()) -> boolean().
is_independent(Token, Other) ->
    lineage(Token) =/= lineage(Other).

%% @doc Returns whether a tombstone is that of this state, or of a successor of it.
-spec is_deleted(token(), Tombstone :: token() | none) -> boolean().
is_deleted(_Token, none) -> false;
is_deleted(Token, Deleted) -> not (is_independent(Token, Deleted) orelse outranks(Token, Deleted)).

-spec founded(token()) -> integer().
founded(Token) -> (Token bsr ?BITS) band ?MASK.

-spec pack(integer(), integer(), integer()) -> token().
pack(Created, Lineage, Founded) ->
    binary:decode_unsigned(<<Created:?BITS, Lineage:?BITS, Founded:?BITS, Created:?BITS>>).

-spec created(token()) -> integer().
created(Token) -> Token bsr (3 * ?BITS).

-spec lineage(token()) -> integer().
lineage(Token) -> (Token bsr (2 * ?BITS)) band ?MASK.

-spec saved(token()) -> integer().
saved(Token) -> Token band ?MASK.
