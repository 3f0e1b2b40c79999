%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The ticket of a batch of ordinary casts to an entity.
%%
%% An entity may handle only the first casts of a batch, and the others then get a new ticket.  A
%% ticket names the position of its first cast, so each cast keeps its identity in any batch.
-module(holt_cast_ticket).

-export([first/1, next/1, new/2, position/2, origin/1]).

-export_type([ticket/0, position/0, series/0]).

%% The series of C programs are bare references.
-type series() :: {Origin :: term(), Unique :: term()} | reference().
%% A series of casts, and the number of those in it that come before this one.
-type position() :: {series(), Offset :: non_neg_integer()}.
%% A reference in place of the position stands for the start of its series.
-type ticket() :: {UnixDeadlineMs :: integer(), position() | reference()}.

%% @doc Returns the start of a series, given a term that no other series has.
-spec first(series()) -> position().
first(Series) ->
    {Series, 0}.

-spec next(position()) -> position().
next({Series, Offset}) ->
    {Series, Offset + 1}.

-spec new(UnixDeadlineMs :: integer(), position()) -> ticket().
new(DeadlineMs, Position) ->
    {DeadlineMs, Position}.

%% @doc Returns the position of the cast that follows so many others of a batch.
-spec position(Count :: non_neg_integer(), ticket()) -> position().
position(Count, {_DeadlineMs, {Series, Offset}}) -> {Series, Offset + Count};
position(Count, {_DeadlineMs, Reference}) -> {Reference, Count}.

%% @doc Returns what stands for the node that has begun a batch, or `error' for a call's ticket.
-spec origin(Ticket :: {integer(), term()}) -> {ok, term()} | error.
origin({_DeadlineMs, {{Origin, _Unique}, _Offset}}) -> {ok, Origin};
origin({_DeadlineMs, {Series, _Offset}}) when is_reference(Series) -> {ok, node(Series)};
origin(_Other) -> error.
