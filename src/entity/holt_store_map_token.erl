%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The tokens of {@link holt_store_map}, which decide between two states of one id.
%%
%% ```
%%   Created:64 | Lineage:64 | Saved:64        times in Unix nanoseconds
%% '''
%%
%% A state that is created after a delete has the lineage of the deleted state. For any other state
%% the lineage is the time of its creation. States of different lineages are independent.
%%
%% Release 0.3.0 saves with `max(Token + 1, Now)'. That keeps the first two fields, and leaves them
%% 0 in the states that it creates, which therefore count as the oldest.
-module(holt_store_map_token).

-export([first/1, next/1, outranks/2, is_independent/2, created/1]).

-define(BITS, 64).
-define(MASK, 16#ffffffffffffffff).

-type token() :: holt_store:token().

%% @doc Returns the token of a new state, given the last token of its deleted predecessor.
-spec first(Deleted :: token() | none) -> token().
first(none) ->
    Now = os:system_time(nanosecond),
    pack(Now, Now, Now);
first(Deleted) ->
    Now = max(os:system_time(nanosecond), saved(Deleted) + 1),
    pack(Now, lineage(Deleted), Now).

%% @doc Returns the token of the next save.
-spec next(token()) -> token().
next(Token) ->
    Token + max(1, os:system_time(nanosecond) - saved(Token)).

%% @doc Returns whether the state with the first token stays when it meets the other.
%%
%% Of independent states the one created first stays. Within a lineage a state replaces those that
%% were deleted before it, and otherwise the last save wins.
-spec outranks(token(), token()) -> boolean().
outranks(Token, Other) ->
    case {is_independent(Token, Other), created(Token), created(Other)} of
        {true, Created, OtherCreated} -> {Created, Token} < {OtherCreated, Other};
        %% Release 0.3.0 may have created its state before or after the other one.
        {false, 0, _} -> saved(Token) > saved(Other);
        {false, _, 0} -> saved(Token) > saved(Other);
        {false, _, _} -> Token > Other
    end.

-spec is_independent(token(), token()) -> boolean().
is_independent(Token, Other) ->
    lineage(Token) =/= lineage(Other).

-spec pack(integer(), integer(), integer()) -> token().
pack(Created, Lineage, Saved) ->
    (Created bsl (2 * ?BITS)) bor (Lineage bsl ?BITS) bor Saved.

%% @doc Returns the time of creation, or 0 for a state that release 0.3.0 has created.
-spec created(token()) -> integer().
created(Token) -> Token bsr (2 * ?BITS).

-spec lineage(token()) -> integer().
lineage(Token) -> (Token bsr ?BITS) band ?MASK.

-spec saved(token()) -> integer().
saved(Token) -> Token band ?MASK.
