%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The stored form of an entity.  Every later release must read every format written here.
%%
%% ```
%%   format 1:  "holt" | 1 | CRC-32 of the rest | {Version, State, Alarm, Receipts, Horizon}
%% '''
%%
%% The tuple is in the external term format.  A receipt records the reply to a request that the
%% caller may repeat, until some time after that caller's deadline.  `Horizon' is the latest
%% deadline among the receipts that have expired.  A request with an earlier deadline is refused,
%% so a wrong clock cannot make a change happen twice.  `deferred' is a receipt without its reply.
-module(holt_entity_row).

-export([encode/1, decode/1]).

-export_type([row/0, ticket/0, receipt/0]).

-type ticket() :: {DeadlineMs :: integer(), reference()}.
-type receipt() :: {reply, term()} | deferred.
-type row() :: #{
    version := non_neg_integer(),
    state := term(),
    alarm := holt_store:due(),
    receipts := #{ticket() => receipt()},
    horizon := integer()
}.

-define(FORMAT, 1).

-spec encode(row()) -> binary().
encode(#{version := Version, state := State, alarm := Alarm} = Row) ->
    #{receipts := Receipts, horizon := Horizon} = Row,
    Body = term_to_binary({Version, State, Alarm, Receipts, Horizon}, [{minor_version, 2}]),
    iolist_to_binary([<<"holt", ?FORMAT, (erlang:crc32(Body)):32>>, Body]).

-spec decode(binary()) -> {ok, row()} | {error, {newer_format, byte()} | corrupt | unknown_term}.
decode(<<"holt", ?FORMAT, Crc:32, Body/binary>>) ->
    try erlang:crc32(Body) =:= Crc andalso binary_to_term(Body) of
        {Version, State, Alarm, #{} = Receipts, Horizon} ->
            Row = #{version => Version, state => State, alarm => Alarm},
            {ok, Row#{receipts => Receipts, horizon => Horizon}};
        _ ->
            {error, corrupt}
    catch
        error:badarg -> {error, unknown_term}
    end;
decode(<<"holt", Format, _/binary>>) when Format > ?FORMAT ->
    {error, {newer_format, Format}};
decode(_Other) ->
    {error, corrupt}.
