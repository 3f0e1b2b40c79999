%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Spares a busy entity the encoding of a large state for each change, when the writer is going
%% to store only the last of them.
%%
%% The entity hands over a patch instead: the last row that it has encoded, and the difference from
%% that.  Each patch stands alone, so a later one replaces an earlier one as a row does.  The
%% process of the statement makes the bytes.  The entity keeps no change back, so no reply waits for
%% a later callback.
-module(holt_entity_patch).

-export([no_base/0, make/3, encoded/3]).
%% For the process of the statement
-export([encode/1]).

-export_type([base/0]).

%% A smaller row is quickly encoded.
-define(BYTES_MIN, (32 bsl 10)).
%% A patch may have this part of its base's size.
-define(SHARE, 4).
%% To compare an element of a map takes about as long as to encode so many bytes.
-define(ELEMENT_BYTES, 48).
%% After a change that was too large for a patch, so many rows are encoded without an attempt.
-define(PAUSE_ROWS, 32).

-record(base, {
    data :: binary(),
    dumped :: term(),
    has_served = false :: boolean()
}).

-record(patch, {
    base :: binary(),
    diff :: holt_term_diff:diff(),
    %% Without its state.
    row :: holt_entity_row:row()
}).

-opaque base() :: #base{} | {paused, Rows :: pos_integer()} | none.

-spec no_base() -> base().
no_base() ->
    none.

%% @doc Returns a patch, if that is small and the row is certain to have at most `Max' bytes.
-spec make(holt_entity_row:row(), Max :: pos_integer(), base()) ->
    {ok, holt_writer_row:row(), base()} | {encode, base()}.
make(#{state := Dumped} = Row, Max, #base{data = Data} = Base) ->
    Diff = holt_term_diff:diff(Base#base.dumped, Dumped, byte_size(Data) div ?ELEMENT_BYTES),
    case holt_size:check(Diff, Max) of
        ok -> from_diff(Diff, Row, Max, Base);
        {too_large, _} -> {encode, none}
    end;
make(_Row, _Max, NoneOrPaused) ->
    {encode, NoneOrPaused}.

-spec from_diff(holt_term_diff:diff(), holt_entity_row:row(), Max :: pos_integer(), #base{}) ->
    {ok, holt_writer_row:row(), base()} | {encode, base()}.
from_diff(Diff, Row, Max, #base{data = Data} = Base) ->
    Rest = Row#{state := undefined},
    Growth = holt_term_diff:growth(Diff) + erlang:external_size(Rest),
    Bytes = byte_size(Data) + Growth,
    case ?SHARE * Growth =< byte_size(Data) andalso Bytes =< Max of
        true ->
            Patch = #patch{base = Data, diff = Diff, row = Rest},
            Deferred = holt_writer_row:deferred(fun ?MODULE:encode/1, Patch, Bytes),
            {ok, Deferred, Base#base{has_served = true}};
        false when Base#base.has_served ->
            {encode, none};
        false ->
            {encode, {paused, ?PAUSE_ROWS}}
    end.

%% @doc Notes a row that the entity has encoded itself.
-spec encoded(holt_entity_row:row(), Data :: binary(), base()) -> base().
encoded(_Row, _Data, {paused, Rows}) when Rows > 1 ->
    {paused, Rows - 1};
encoded(#{state := Dumped}, Data, _Earlier) when byte_size(Data) > ?BYTES_MIN ->
    #base{data = Data, dumped = Dumped};
encoded(_Row, _Small, _Earlier) ->
    none.

-spec encode(#patch{}) -> binary().
encode(#patch{base = Base, diff = Diff, row = Row}) ->
    {ok, #{state := Earlier}} = holt_entity_row:decode(Base),
    holt_entity_row:encode(Row#{state := holt_term_diff:patch(Diff, Earlier)}).
