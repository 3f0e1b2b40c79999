%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Shares the memory for a node's queued casts ({@link holt_outbox}) among its instances.
%%
%% The senders to an instance that is full have to wait.  Each of them has queued one more cast by
%% then, so an instance refuses casts at twice its room.
-module(holt_cast_room).

-export([new/0, add/4, total/1, is_full/2, refuses/3]).

-export_type([room/0]).

-define(INSTANCE_BYTES_MAX, (256 bsl 20)).
-define(NODE_BYTES_MAX, (384 bsl 20)).
%% Each instance has so much room, whatever the others take.
-define(RESERVED_BYTES, (16 bsl 20)).
%% A herd of senders may exceed the limit for this time.
-define(HERD_MS, 5000).

-record(room, {
    total = 0 :: non_neg_integer(),
    bytes = #{} :: #{Instance :: atom() => non_neg_integer()},
    full_since = #{} :: #{Instance :: atom() => Ms :: integer()}
}).

-opaque room() :: #room{}.

-spec new() -> room().
new() ->
    #room{}.

%% @doc Adds to what an instance takes.  A negative number frees room.
-spec add(Instance :: atom(), Bytes :: integer(), NowMs :: integer(), room()) -> room().
add(Instance, Bytes, Now, #room{total = Total, bytes = All, full_since = Since} = Room) ->
    Own = maps:get(Instance, All, 0) + Bytes,
    Next = Room#room{total = Total + Bytes, bytes = All#{Instance => Own}},
    case is_full(Instance, Next) of
        true -> Next#room{full_since = maps:merge(#{Instance => Now}, Since)};
        false -> Next#room{full_since = maps:remove(Instance, Since)}
    end.

-spec total(room()) -> Bytes :: non_neg_integer().
total(#room{total = Total}) ->
    Total.

-spec is_full(Instance :: atom(), room()) -> boolean().
is_full(Instance, Room) ->
    exceeds(1, Instance, Room).

-spec refuses(Instance :: atom(), NowMs :: integer(), room()) -> boolean().
refuses(Instance, Now, #room{full_since = Since} = Room) ->
    Now - maps:get(Instance, Since, Now) >= ?HERD_MS andalso exceeds(2, Instance, Room).

-spec exceeds(Times :: 1 | 2, Instance :: atom(), room()) -> boolean().
exceeds(Times, Instance, #room{total = Total, bytes = All}) ->
    Own = maps:get(Instance, All, 0),
    case Total > Times * ?NODE_BYTES_MAX of
        true -> Own > Times * ?RESERVED_BYTES;
        false -> Own > Times * ?INSTANCE_BYTES_MAX
    end.
